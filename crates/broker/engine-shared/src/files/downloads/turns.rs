//! The order in which waiting downloads begin: one of each reader, in a circle.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use milepost_engine::{DownloadId, Reader};

/// Where a download joins the queue of its reader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    Usual,
    /// The reader has another file of the same segment already, and a small cache would evict that during a long wait.
    CompletesSegment,
}

#[derive(Default)]
pub(super) struct Turns {
    /// No queue is empty.
    queues: BTreeMap<Reader, VecDeque<DownloadId>>,
    last_reader: Reader,
    count: usize,
}

impl Turns {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn add(&mut self, reader: Reader, download: DownloadId, urgency: Urgency) {
        let queue = self.queues.entry(reader).or_default();
        match urgency {
            Urgency::Usual => queue.push_back(download),
            Urgency::CompletesSegment => queue.push_front(download),
        }
        self.count += 1;
    }

    pub(super) fn take_next(&mut self) -> Option<DownloadId> {
        let later = self.queues.range((Bound::Excluded(self.last_reader), Bound::Unbounded));
        let (reader, _) = later.chain(&self.queues).next()?;
        self.last_reader = *reader;

        let queue = self.queues.get_mut(&self.last_reader)?;
        let download = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&self.last_reader);
        }
        self.count -= 1;
        Some(download)
    }
}
