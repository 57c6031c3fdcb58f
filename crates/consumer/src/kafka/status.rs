//! What a consumer shows for logs and metrics.

use std::time::Duration;

use crate::{Counts, PartitionStatus};

/// The progress of a consumer, and its totals since the start.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// The partitions that it reads.
    pub partitions: Vec<PartitionStatus>,
    /// How many of them wait for their records in work, before the consumer gives them up.
    pub draining_partitions: usize,
    /// The totals of its tracker.
    pub counts: Counts,
    /// Records or batches that failed or were dropped unfinished.
    pub failed_work: u64,
    /// Batches that the database refused, because another consumer or an operator had changed the row.
    pub fenced_batches: u64,
    /// Commits that failed for a passing reason.
    pub retriable_commits: u64,
    /// Commits that the group refused, because it did not know the member or its generation.
    pub fenced_commits: u64,
    /// Partitions that the consumer lost without a last commit.
    pub lost_partitions: u64,
    /// How long the last commit took.
    pub commit_latency: Option<Duration>,
}
