//! What a recorded [`History`] means for an administrator: earlier positions, skips, progress, and events in
//! words. Only the checks for recreated topics and the counting of skipped records ask a cluster. Everything
//! else is pure.
//!
//! An *event* is a change of a group's offsets that is no ordinary progress, such as a reset. It has a *move*
//! for each partition that it changed.

pub mod choice;
pub mod long_stops;
pub mod passage;
pub mod past;
pub mod progress;
pub mod removed;
pub mod scope;
pub mod skips;
#[cfg(test)]
mod tests;
pub mod uncommitted;
pub mod undo;
pub mod words;

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_client::groups::Committed;
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::{EventKind, History, Position};
use milepost_model::{Offset, Timestamp, TopicId};

use crate::reason::Reason;
use crate::same_topic;

/// Positions that a group had, and to which it can go back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Earlier {
    /// The committed offsets; `None` for a partition that had none.
    pub positions: BTreeMap<TopicPartition, Option<Committed>>,
    /// Partitions whose position is unknown, or is not valid any more.
    pub left_out: BTreeMap<TopicPartition, Reason>,
    /// The ids that the topics had then, where the history knows them.
    topic_ids: BTreeMap<TopicPartition, TopicId>,
}

impl Earlier {
    /// Returns all partitions, including the ones that are left out.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.positions.keys().chain(self.left_out.keys())
    }

    /// Leaves out the partitions whose topic was deleted and created again, which shows in a different topic
    /// id.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn check_topics(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        for (partition, why) in same_topic::find_recreated(cluster, &self.topic_ids)? {
            self.leave_out(partition, why);
        }
        Ok(())
    }

    /// Sets the earlier position of a partition, and remembers the id of its topic. `None` means that the
    /// partition had no offset.
    fn set(&mut self, partition: &TopicPartition, position: Option<&Position>) {
        if let Some(topic_id) = position.and_then(|position| position.topic_id) {
            self.topic_ids.insert(partition.clone(), topic_id);
        }
        self.positions.insert(partition.clone(), position.map(committed));
    }

    fn leave_out(&mut self, partition: TopicPartition, why: Reason) {
        self.positions.remove(&partition);
        self.left_out.insert(partition, why);
    }

    /// Leaves out a partition whose topic was deleted at `since` or later. [`Self::check_topics`] is not
    /// enough for that, because a commit does not always have the id of its topic.
    fn leave_out_if_deleted(
        &mut self,
        deletions: &BTreeMap<&str, Timestamp>,
        partition: &TopicPartition,
        since: Timestamp,
    ) {
        if deletions.get(&*partition.topic).is_some_and(|time| *time >= since) {
            let why =
                format!("{partition}: the topic was deleted since, and with it the records of this offset");
            self.leave_out(partition.clone(), Reason::other(why));
        }
    }
}

/// Returns when each topic of a group was last deleted.
fn topic_deletions<'a>(history: &'a History, group: &'a str) -> BTreeMap<&'a str, Timestamp> {
    let deletions = history.events_of(group).filter(|event| event.kind == EventKind::TopicDeletion);
    deletions
        .flat_map(|event| event.moves.iter().map(|moved| (&*moved.partition.topic, event.time)))
        .collect()
}

/// Converts a position of the history to the commit that would set it.
#[must_use]
pub fn committed(position: &Position) -> Committed {
    let metadata = position.metadata.as_deref().unwrap_or_default().to_owned();
    Committed { offset: position.offset, leader_epoch: position.leader_epoch, metadata }
}

/// Returns the number of offsets in these ranges.
#[must_use]
pub fn count(ranges: &[Range<Offset>]) -> u64 {
    let lengths =
        ranges.iter().filter(|range| !range.is_empty()).map(|range| range.end.0.abs_diff(range.start.0));
    lengths.fold(0, u64::saturating_add)
}
