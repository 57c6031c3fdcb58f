//! What recovery did. The library has its own type for it, because programs may list all its fields, so it
//! can never get another one.

use milepost_engine::TornTail;
use milepost_model::TopicPartition;

/// What recovery did when a folder was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The number of partitions.
    pub partitions: usize,
    /// Journal rounds replayed since the last checkpoint.
    pub rounds_replayed: u64,
    /// Batches restored from the journal.
    pub batches_restored: u64,
    /// Bytes of these batches.
    pub bytes_restored: u64,
    /// The truncated end of the journal: an interrupted write, or a damaged last one.
    pub torn_tail: Option<TornTail>,
    /// Offline partitions, each with the reason.
    pub offline: Vec<(TopicPartition, String)>,
    /// The number of unused segment files that were removed.
    pub files_removed: u64,
}

impl RecoveryReport {
    pub(crate) fn from_log(report: milepost_log::RecoveryReport) -> Self {
        Self {
            partitions: report.partitions,
            rounds_replayed: report.rounds_replayed,
            batches_restored: report.batches_restored,
            bytes_restored: report.bytes_restored,
            torn_tail: report.torn_tail,
            offline: report.offline,
            files_removed: report.files_removed,
        }
    }
}
