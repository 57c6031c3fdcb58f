//! Where a group reads, and what is known about it at a moment.

use std::sync::Arc;

pub use milepost_model::named::TopicPartition;
use milepost_model::{LeaderEpoch, Offset, PartitionIndex, TopicId};

crate::save_fields!(TopicPartition { topic, partition });

/// A committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The next offset to read. Clients may commit any number.
    pub offset: Offset,
    /// The leader epoch of the last consumed record.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The metadata of the commit, unless it is empty.
    pub metadata: Option<Arc<str>>,
    /// The id of the topic, if a commit had it.
    pub topic_id: Option<TopicId>,
}

crate::save_fields!(Position { offset, leader_epoch, metadata, topic_id });

impl Position {
    /// An offset of which nothing else is known.
    #[must_use]
    pub fn at(offset: Offset) -> Self {
        Self { offset, ..Self::default() }
    }

    /// Whether the two positions are known to belong to different topics with one name.
    #[must_use]
    pub fn is_of_other_topic(&self, other: &Self) -> bool {
        match (self.topic_id, other.topic_id) {
            (Some(own_id), Some(other_id)) => own_id != other_id,
            _ => false,
        }
    }
}

/// Whether a group has members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Members {
    /// The group never had members: only tools, or consumers that use `assign()`, have committed.
    Never,
    /// The group has had members, but has none.
    Empty,
    /// The group has members.
    Active,
}

/// The start and the end of the log of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnds {
    /// The first offset that the log has.
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
}

/// A record of `__consumer_offsets`. A commit in a transaction has the id of its marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    /// The partition of `__consumer_offsets`.
    pub source: PartitionIndex,
    /// The offset in it.
    pub offset: Offset,
}

crate::save_fields!(RecordId { source, offset });
