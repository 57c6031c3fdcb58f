//! Keeps the batches of logs that are read again and again, and that compaction never changes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use milepost_model::Offset;

use crate::reader::Fetched;
use crate::topic_partition::TopicPartition;

/// The most bytes of one log. The oldest batches make room.
const LOG_BYTES_MAX: usize = 8 << 20;
/// A copy that lacks more offsets than this is dropped, because few readers want all that has come since.
const BEHIND_MAX: i64 = 256;

/// Batches that one login has fetched. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct BatchCache(Arc<Mutex<BTreeMap<TopicPartition, CachedLog>>>);

#[derive(Debug, Default)]
struct CachedLog {
    by_base_offset: BTreeMap<Offset, Vec<u8>>,
    bytes: usize,
}

impl BatchCache {
    /// Returns from where a log with these offsets must be fetched and added before its copy is used.
    /// That repeats one batch, which shows that the log is still the same, and may still be read.
    #[must_use]
    pub fn resume_at(&self, log: &TopicPartition, offsets: &Range<Offset>) -> Option<Offset> {
        self.with(log, |cached| {
            let last = *cached.by_base_offset.last_key_value()?.0;
            if offsets.contains(&last) && offsets.end.0 - last.0 <= BEHIND_MAX {
                return Some(last);
            }
            *cached = CachedLog::default();
            None
        })
    }

    /// Returns the batch that begins at this offset.
    #[must_use]
    pub fn get(&self, log: &TopicPartition, offset: Offset) -> Option<Fetched> {
        let bytes = self.with(log, |cached| cached.by_base_offset.get(&offset).cloned())?;
        Fetched::new(log.clone(), offset, bytes).ok()?
    }

    /// Keeps these batches.
    pub fn add(&self, fetched: &Fetched) {
        self.with(fetched.partition(), |cached| {
            for batch in fetched.batches() {
                match cached.by_base_offset.get(&batch.base_offset()) {
                    Some(known) if known.as_slice() == batch.bytes() => continue,
                    // The log was truncated, or its topic was created again.
                    Some(_) => *cached = CachedLog::default(),
                    None => {}
                }
                cached.bytes += batch.bytes().len();
                cached.by_base_offset.insert(batch.base_offset(), batch.bytes().to_vec());
            }
            while cached.bytes > LOG_BYTES_MAX
                && let Some((_, oldest)) = cached.by_base_offset.pop_first()
            {
                cached.bytes -= oldest.len();
            }
        });
    }

    fn with<T>(&self, log: &TopicPartition, work: impl FnOnce(&mut CachedLog) -> T) -> T {
        let mut logs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        work(logs.entry(log.clone()).or_default())
    }
}
