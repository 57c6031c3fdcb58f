//! The events that a machine has read in one partition of `__consumer_offsets`, as a row of chunks. The last
//! entry is a cursor, which says how far the partition was read.

use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::cursor::{Cursor, SourceCursor};
use super::{ChunkHeader, Entry, FormatError, Kind, Opened, events, seal};
use crate::event::Event;
use crate::tier::Tier;

/// A chunk ends after the entry that reaches this size.
const CHUNK_BYTES: usize = 256 << 10;
/// A reading without new events is stored at this interval at most, because a busy log grows all the time.
const PROGRESS_INTERVAL_MS: u64 = 300_000;

/// The events that a reading has found in one partition of `__consumer_offsets`. A later reading needs them
/// once compaction has removed their records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    pub(crate) source: PartitionIndex,
    /// The offset after the last record that was read.
    pub(crate) next: Offset,
    pub(crate) read_at: Timestamp,
    /// The events as a recorder writes them, the oldest first.
    pub(crate) events: Vec<Event>,
}

impl Remembered {
    /// Whether there is no event.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Whether this reading is worth storing in place of an earlier one.
    #[must_use]
    pub fn supersedes(&self, earlier: &Self) -> bool {
        let is_due = self.read_at.0.abs_diff(earlier.read_at.0) >= PROGRESS_INTERVAL_MS;
        self.events != earlier.events || (is_due && self.next != earlier.next)
    }

    /// Returns the stored form.
    #[must_use]
    pub fn encode(&self, cluster_id: &str) -> Vec<u8> {
        // No entry depends on another one, so the writer needs no number.
        let chunk = |entries: &[u8]| seal(Tier::Events, self.read_at, 0, cluster_id, entries).bytes;
        let mut bytes = Vec::new();
        let mut entries = Vec::new();
        for event in &self.events {
            let mut body = Vec::new();
            events::encode_event(event, &mut body);
            Entry { kind: Kind::Event, name: &event.group, body: &body }.put(&mut entries);
            if entries.len() >= CHUNK_BYTES {
                bytes.extend(chunk(&std::mem::take(&mut entries)));
            }
        }

        let read =
            SourceCursor { source: self.source, next: self.next, resume: self.next, is_uncertain: false };
        let mut body = Vec::new();
        Cursor { time: self.read_at, sources: vec![read], ..Cursor::default() }.encode(&mut body);
        Entry { kind: Kind::Cursor, name: "", body: &body }.put(&mut entries);
        bytes.extend(chunk(&entries));
        bytes
    }

    /// Reads what [`Remembered::encode`] has written.
    ///
    /// # Errors
    /// If the bytes are damaged, newer than this version, or of another cluster.
    pub fn decode(mut bytes: &[u8], cluster_id: &str) -> Result<Self, FormatError> {
        const CUT: FormatError = FormatError::Damaged("its end is missing");
        let mut events = Vec::new();
        let mut cursor = Cursor::default();
        while !bytes.is_empty() {
            let header = ChunkHeader::parse(bytes)?;
            let (chunk, rest) = bytes.split_at_checked(header.size_bytes).ok_or(CUT)?;
            let opened = Opened::new(chunk, Some(cluster_id))?;
            opened.for_each(|entry| {
                match entry.kind {
                    Kind::Event => events.push(events::decode_event(entry)?),
                    Kind::Cursor => cursor = Cursor::decode(entry.body)?,
                    _ => {}
                }
                Ok(())
            })?;
            bytes = rest;
        }

        let SourceCursor { source, next, .. } = cursor.sources.pop().ok_or(CUT)?;
        Ok(Self { source, next, read_at: cursor.time, events })
    }
}
