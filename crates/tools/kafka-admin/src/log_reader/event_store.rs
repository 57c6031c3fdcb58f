//! Keeps the events that a machine has read, in a file for each partition of `__consumer_offsets`. Unlike the
//! cache, these files have facts that compaction removes from the cluster.
//!
//! Callers use the file of a partition only after the cluster has answered their own Fetch for it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use milepost_client::Metadata;
use milepost_history::{FormatError, Query, Reader, Remembered};
use milepost_model::{PartitionIndex, Timestamp};
use twox_hash::XxHash64;

use super::PartitionEvents;
use crate::history::kept::HistoryError;
use crate::history::offsets_log::{self, TOPIC};
use crate::snapshot::Store;

const FILE_BYTES_MAX: u64 = 64 << 20;

/// The remembered events of one log, as one set of credentials has read them.
#[derive(Clone, Debug)]
pub struct EventStore {
    folder: PathBuf,
    cluster_id: String,
}

impl EventStore {
    /// Finds the store below `root`. `credentials` names them without any secret, and in the same way in each
    /// release. `metadata` is that of `__consumer_offsets`.
    #[must_use]
    pub fn new(root: &Path, credentials: &str, metadata: &Metadata) -> Self {
        let cluster_id = offsets_log::cluster_id(metadata).to_owned();
        let topic_id = metadata.topic(TOPIC).and_then(|topic| topic.id).map(|id| id.0).unwrap_or_default();
        let key = [&topic_id[..], cluster_id.as_bytes(), b"\0", credentials.as_bytes()].concat();
        Self { folder: root.join(format!("{:016x}", XxHash64::oneshot(0, &key))), cluster_id }
    }

    fn path(&self, partition: PartitionIndex) -> PathBuf {
        self.folder.join(format!("{partition}.events"))
    }

    /// Returns the events of a partition, if any are remembered.
    ///
    /// # Errors
    /// If the file cannot be read, is damaged, or is of a later release.
    pub fn read(&self, partition: PartitionIndex) -> Result<Option<Remembered>, HistoryError> {
        let path = self.path(partition);
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            Err(source) => return Err(HistoryError::Io { path, source }),
        }
        match Remembered::decode(&bytes, &self.cluster_id) {
            Ok(remembered) => Ok(Some(remembered)),
            Err(source) => Err(HistoryError::Format { place: path.display().to_string(), source }),
        }
    }

    /// Adds the events of a new reading to those of the earlier ones.
    ///
    /// # Errors
    /// If the file cannot be read or written. One that is of a later release stays as it is.
    pub fn update(&self, read: &PartitionEvents, now: Timestamp) -> Result<(), HistoryError> {
        let path = self.path(read.partition);
        let mut is_damaged = false;
        let earlier = match self.read(read.partition) {
            Err(HistoryError::Format { source, .. }) if !matches!(source, FormatError::Newer(_)) => {
                is_damaged = true;
                None
            }
            earlier => earlier?,
        };

        let mut reader = Reader::new(Query::default());
        for chunk in &read.chunks {
            reader.take(chunk).map_err(|source| HistoryError::Format { place: TOPIC.into(), source })?;
        }
        if let Some(earlier) = &earlier {
            reader.add_remembered(earlier);
        }
        let remembered = reader.into_remembered(read.partition, read.next, now);

        let is_unchanged = earlier.map_or(remembered.is_empty(), |earlier| !remembered.supersedes(&earlier));
        if is_unchanged && !is_damaged {
            return Ok(());
        }
        let written = if remembered.is_empty() {
            fs::remove_file(&path)
        } else {
            self.write(&path, &remembered.encode(&self.cluster_id))
        };
        written.map_err(|source| HistoryError::Io { path, source })
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        Store::at(self.folder.clone()).write(path, true, |out| out.write_all(bytes))
    }
}
