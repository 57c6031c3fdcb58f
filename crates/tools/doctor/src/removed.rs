//! The facts about offsets that a group had, and has no longer.

use milepost_model::{Offset, PartitionIndex, Timestamp};

/// An offset that has expired or was deleted.
#[derive(Clone, Debug)]
pub struct RemovedFacts {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// What the group had committed.
    pub offset: Offset,
    /// Whether the group had committed nothing, so that the offset is the start of the log.
    pub is_assumed: bool,
    /// The most records that were written from that offset on.
    pub waiting_records: i64,
    /// How many of these retention has deleted.
    pub deleted_records: i64,
    /// How far the group is below that offset, if it has begun again there. No records count as waiting then.
    pub repeated_records: i64,
    /// Whether somebody has deleted the offset.
    pub is_deletion: bool,
    /// Whether a member has the partition now.
    pub has_reader: bool,
    /// Whether the removal was meant: somebody confirmed it in a plan, or the group has long left the topic
    /// unread.
    pub is_intended: bool,
    /// Whether somebody confirmed it in a plan. The group may be meant to read again, so no fix undoes it.
    pub is_confirmed: bool,
    /// Whether the group was made for one run.
    pub is_throw_away: bool,
    /// Whether the event has also removed offsets of other topics.
    pub has_other_topics: bool,
    /// Whether it may be harmless: the removal may have been a deletion, or the only offset that waits may be
    /// a marker.
    pub is_in_doubt: bool,
    /// When it was removed.
    pub time: Timestamp,
    /// The id of the event.
    pub event: String,
    /// A description of the event, for messages.
    pub cause: String,
}

impl RemovedFacts {
    /// Whether somebody must restore this offset. The finding about lost offsets shows only such offsets.
    #[must_use]
    pub const fn is_needed(&self) -> bool {
        let may_return = !self.is_intended && !self.is_throw_away;
        if self.repeated_records > 0 {
            return may_return;
        }
        self.waiting_records > 0 && ((self.has_reader && !self.is_confirmed) || may_return)
    }
}

/// Somebody moved a group just before milepost renewed its offset, so the renewal took that move back.
#[derive(Clone, Debug)]
pub struct OverwrittenFacts {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset that the renewal wrote.
    pub renewed: Offset,
    /// The offset of the move; `None` if it was a deletion.
    pub wanted: Option<Offset>,
    /// When the renewal began.
    pub time: Timestamp,
    /// The id of the renewal's event, if the history has one.
    pub event: Option<String>,
}

/// A topic that was deleted while a group was reading it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The group, which need not exist any more.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// When the group's offsets were deleted with the topic.
    pub time: Timestamp,
    /// When the last member left afterwards, if the group has none now.
    pub emptied: Option<Timestamp>,
    /// Whether a new topic has its name.
    pub is_recreated: bool,
}
