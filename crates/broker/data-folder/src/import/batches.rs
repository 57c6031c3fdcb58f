//! The batches in the folder of a partition, segment by segment. Each is checked as it is read.
//!
//! This module trusts no length and no checksum, and holds at most one batch. An import stops at the first
//! invalid one. The command line, which only shows the content of a folder, skips an invalid batch.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};

use milepost_batch::BatchView;
use milepost_model::Offset;

use super::ImportError;

/// How many bytes of a segment are read at once.
const READ_BYTES: usize = 256 << 10;
/// The size of the base offset and the length of a batch, which come first.
const PREFIX_BYTES: usize = 12;

/// An incomplete batch at the end of the last segment. An unclean stop leaves such an end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornEnd {
    /// The segment.
    pub path: PathBuf,
    /// The end of the last complete batch.
    pub position: u64,
}

/// The batches of one partition.
#[derive(Debug)]
pub struct Batches {
    segments: VecDeque<(Offset, PathBuf)>,
    open: Option<OpenSegment>,
    buffer: Vec<u8>,
    /// Whether the buffer contains a complete batch of the open segment.
    is_read: bool,
    /// The start of the log, from its first segment and the checkpoint of the broker.
    log_start: Offset,
    /// The end of the part that was read. After the last batch, it is at least the start of the last segment.
    end: Offset,
    torn: Option<TornEnd>,
}

#[derive(Debug)]
struct OpenSegment {
    path: PathBuf,
    reader: BufReader<File>,
    position: u64,
    size_bytes: u64,
}

/// A partition's folder.
pub(super) struct SourcePartition {
    pub(super) path: PathBuf,
    /// The log start offset from the broker's checkpoint. DeleteRecords moves it.
    pub(super) log_start: Option<Offset>,
}

impl Batches {
    pub(super) fn open(partition: &SourcePartition) -> Result<Self, ImportError> {
        let mut batches = Self::from_folder(&partition.path)?;
        if let Some(checkpointed_start) = partition.log_start {
            batches.log_start = batches.log_start.max(checkpointed_start);
        }
        Ok(batches)
    }

    /// The batches of all segments in this folder.
    ///
    /// # Errors
    /// The folder cannot be read, or its broker was interrupted while it replaced segments.
    pub fn from_folder(folder: &Path) -> Result<Self, ImportError> {
        let mut segments = Vec::new();
        for entry in fs::read_dir(folder).map_err(ImportError::read(folder))? {
            let path = entry.map_err(ImportError::read(folder))?.path();
            if path.extension() == Some(OsStr::new("swap")) {
                return Err(ImportError::HalfCleaned(path));
            }
            if let Some(base) = base_offset(&path) {
                segments.push((base, path));
            }
        }
        segments.sort();
        Ok(Self::from_segments(segments))
    }

    /// The batches of one segment.
    #[must_use]
    pub fn from_file(path: &Path) -> Self {
        Self::from_segments(vec![(base_offset(path).unwrap_or(Offset::ZERO), path.to_owned())])
    }

    fn from_segments(segments: Vec<(Offset, PathBuf)>) -> Self {
        let log_start = segments.first().map_or(Offset::ZERO, |(base, _)| *base);
        Self {
            segments: segments.into(),
            open: None,
            buffer: Vec::new(),
            is_read: false,
            log_start,
            end: Offset::ZERO,
            torn: None,
        }
    }

    pub(super) fn log_start(&self) -> Offset {
        self.log_start
    }

    pub(super) fn end(&self) -> Offset {
        self.end.max(self.log_start)
    }

    /// The incomplete batch at the end of the last segment, once it was reached.
    #[must_use]
    pub fn torn(&self) -> Option<&TornEnd> {
        self.torn.as_ref()
    }

    /// Continues after an error: after the invalid batch if its end is known, otherwise with the next
    /// segment.
    pub fn pass_over(&mut self) {
        if !self.is_read {
            self.open = None;
        }
    }

    /// The next batch, complete and with a valid checksum, and its segment. `None` at the end.
    ///
    /// # Errors
    /// A segment cannot be read, contains something else than batches, or its offsets do not continue those
    /// before it.
    pub fn next_batch(&mut self) -> Result<Option<(BatchView<'_>, &Path)>, ImportError> {
        self.is_read = false;
        loop {
            if self.open.is_none() && !self.open_next()? {
                return Ok(None);
            }
            if self.read_batch()? {
                break;
            }
            self.open = None;
        }
        self.is_read = true;

        let segment = self.open.as_ref().expect("a batch was read from it");
        let position = segment.position - self.buffer.len() as u64;
        let damaged = |reason: &dyn std::fmt::Display| ImportError::damaged(&segment.path, position, reason);
        let (batch, _) = BatchView::parse(&self.buffer).map_err(|error| damaged(&error))?;
        if !batch.crc_matches() {
            return Err(damaged(&"the batch is corrupt (checksum mismatch)"));
        }
        if batch.base_offset() < self.end || batch.last_offset_delta() < 0 {
            let base = batch.base_offset();
            return Err(damaged(&format!("offset {base} follows offset {}", self.end.plus(-1))));
        }
        self.end = batch.next_offset();
        Ok(Some((batch, &segment.path)))
    }

    /// Opens the next segment. Returns false if there is none.
    fn open_next(&mut self) -> Result<bool, ImportError> {
        let Some((base, path)) = self.segments.pop_front() else { return Ok(false) };
        if base < self.end {
            let reason = format!("the segment starts below offset {}, where the previous one ends", self.end);
            return Err(ImportError::damaged(&path, 0, reason));
        }
        self.end = base;
        let file = File::open(&path).map_err(ImportError::read(&path))?;
        let size_bytes = file.metadata().map_err(ImportError::read(&path))?.len();
        let reader = BufReader::with_capacity(READ_BYTES, file);
        self.open = Some(OpenSegment { path, reader, position: 0, size_bytes });
        Ok(true)
    }

    /// Reads one batch into the buffer. Returns false at the end of the segment.
    fn read_batch(&mut self) -> Result<bool, ImportError> {
        let segment = self.open.as_mut().expect("the caller opened it");
        let left = segment.size_bytes - segment.position;
        if left == 0 {
            return Ok(false);
        }

        let size_bytes = segment.batch_size(&mut self.buffer, left)?;
        let Some(size_bytes) = size_bytes.filter(|size_bytes| *size_bytes <= left) else {
            // The file ends in the middle of the batch. An unclean stop explains that only in the last
            // segment.
            let torn = TornEnd { path: segment.path.clone(), position: segment.position };
            if !self.segments.is_empty() {
                return Err(ImportError::damaged(&torn.path, torn.position, "the last batch is incomplete"));
            }
            self.torn = Some(torn);
            // The rest counts as read.
            segment.position = segment.size_bytes;
            return Ok(false);
        };

        let whole = usize::try_from(size_bytes).expect("a length of 31 bits");
        self.buffer.resize(whole, 0);
        let rest = &mut self.buffer[PREFIX_BYTES..];
        segment.reader.read_exact(rest).map_err(ImportError::read(&segment.path))?;
        segment.position += size_bytes;
        Ok(true)
    }
}

impl OpenSegment {
    /// Reads the prefix of the next batch, and returns the length of the batch. `None` if the prefix is
    /// incomplete.
    fn batch_size(&mut self, buffer: &mut Vec<u8>, left: u64) -> Result<Option<u64>, ImportError> {
        if left < PREFIX_BYTES as u64 {
            return Ok(None);
        }
        buffer.resize(PREFIX_BYTES, 0);
        self.reader.read_exact(buffer).map_err(ImportError::read(&self.path))?;
        let length = i32::from_be_bytes(buffer[8..].try_into().expect("the prefix ends with four bytes"));
        match u64::try_from(length) {
            Ok(length) if length > 0 => Ok(Some(length + PREFIX_BYTES as u64)),
            _ => {
                Err(ImportError::damaged(&self.path, self.position, format!("invalid batch length {length}")))
            }
        }
    }
}

/// The base offset of a segment. `None` if the file is no segment.
fn base_offset(path: &Path) -> Option<Offset> {
    let name = path.file_name()?.to_str()?.strip_suffix(".log")?;
    let is_number = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number {
        return None;
    }
    name.parse().ok().map(Offset)
}
