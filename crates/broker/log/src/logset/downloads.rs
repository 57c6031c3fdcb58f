//! Readers that wait for a download of old batches.

use std::collections::{BTreeMap, BTreeSet};

use milepost_engine::{DownloadId, Reader};
use milepost_model::TopicPartition;

use super::LogSet;

/// The partitions with a read that failed because of a running download.
pub(super) type Downloads = BTreeMap<DownloadId, BTreeSet<TopicPartition>>;

impl LogSet {
    /// Runs the reads of a client, whose downloads take turns with those of other readers.
    pub fn for_reader<T>(&mut self, reader: Reader, read: impl FnOnce(&mut Self) -> T) -> T {
        self.store.set_reader(reader);
        let result = read(self);
        self.store.set_reader(Reader::Server);
        result
    }

    /// How many of the newest downloads a reader can expect to stay local.
    #[must_use]
    pub fn local_downloads(&self) -> usize {
        self.store.local_downloads()
    }

    /// A read of this partition has to wait for a download.
    pub(super) fn note_download(&mut self, id: TopicPartition, download: DownloadId) {
        self.upkeep.downloads.entry(download).or_default().insert(id);
    }

    /// The partitions whose failed reads can be repeated, in order.
    pub(super) fn poll_downloads(&mut self) -> Vec<TopicPartition> {
        let ended = self.store.take_downloaded().into_iter();
        let partitions = ended.filter_map(|download| self.upkeep.downloads.remove(&download)).flatten();
        partitions.collect::<BTreeSet<_>>().into_iter().collect()
    }
}
