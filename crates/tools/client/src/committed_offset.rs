//! A committed offset, as all modules of this crate read and write it.

use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use milepost_wire::messages::offset_commit::OffsetCommitRequestPartition;

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Committed {
    /// The next offset to read.
    pub offset: Offset,
    /// The leader epoch of the record before it, if the commit had one.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The metadata of the commit, usually empty.
    pub metadata: String,
}

impl Committed {
    /// The offset in the form of an OffsetCommit request.
    pub(crate) fn in_request(&self, index: PartitionIndex) -> OffsetCommitRequestPartition<'_> {
        OffsetCommitRequestPartition {
            partition_index: index.0,
            committed_offset: self.offset.0,
            committed_leader_epoch: self.leader_epoch.map_or(-1, |epoch| epoch.0),
            committed_metadata: Some(&self.metadata),
        }
    }
}

/// How to treat offsets that an open transaction is about to change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pending {
    /// Return the offsets from before the transaction.
    Passed,
    /// Return the error UNSTABLE_OFFSET_COMMIT for the partition.
    Refused,
}
