//! What a tracker shows for logs and metrics.

use std::time::Instant;

use crate::partition::Partition;

/// The progress of an assigned partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionStatus {
    /// The partition.
    pub partition: Partition,
    /// The end of the finished prefix. `None` until the tracker knows where the partition starts.
    pub position: Option<i64>,
    /// The offset that is known to be committed.
    pub committed: Option<i64>,
    /// The number of delivered records that are not finished.
    pub unfinished: usize,
    /// The record that holds the position back.
    pub oldest: Option<Unfinished>,
}

/// The oldest unfinished record of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfinished {
    /// Its offset.
    pub offset: i64,
    /// When it was delivered.
    pub delivered_at: Instant,
    /// The number of records that were delivered after it, finished or not.
    pub records_behind: usize,
    /// Whether its token was dropped. Then it never finishes in this assignment.
    pub dropped: bool,
}

/// Totals since the tracker was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Records that got a token.
    pub delivered: u64,
    /// Deliveries that left out offsets, as compaction, transactions and retention cause.
    pub gaps: u64,
    /// Deliveries that were refused because the partition was already past their offset.
    pub overlaps: u64,
    /// Calls of [`crate::Tracker::rewind`].
    pub rewinds: u64,
    /// Commits that were begun.
    pub commits_begun: u64,
    /// Commits that were confirmed.
    pub commits_confirmed: u64,
}
