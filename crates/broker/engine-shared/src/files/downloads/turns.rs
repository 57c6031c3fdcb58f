//! The order of downloads: one of each client, in a circle. The server gets every second turn, because
//! commits wait while it loads groups.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use milepost_engine::{DownloadId, Reader};

/// Where a download joins the queue of its reader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    Usual,
    /// The reader has some of the segment already, which takes room or is evicted during a long wait.
    CompletesSegment,
}

#[derive(Default)]
pub(super) struct Turns {
    /// No queue is empty.
    queues: BTreeMap<Reader, VecDeque<DownloadId>>,
    last_reader: Reader,
    last_client: Reader,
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

    /// The reader whose turn it is, among the eligible ones.
    pub(super) fn next_reader(&self, is_eligible: impl Fn(&Reader) -> bool) -> Option<Reader> {
        let server = self.queues.range(..=Reader::Server).map(|(reader, _)| *reader).find(&is_eligible);
        let after = |reader| self.queues.range((Bound::Excluded(reader), Bound::Unbounded));
        let clients = after(self.last_client).chain(after(Reader::Server));
        let client = clients.map(|(reader, _)| *reader).find(&is_eligible);
        if self.last_reader == Reader::Server { client.or(server) } else { server.or(client) }
    }

    /// Uses the turn of this reader.
    pub(super) fn take(&mut self, reader: Reader) -> Option<DownloadId> {
        self.last_reader = reader;
        if reader != Reader::Server {
            self.last_client = reader;
        }

        let queue = self.queues.get_mut(&reader)?;
        let download = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&reader);
        }
        self.count -= 1;
        Some(download)
    }
}
