//! What a recorded [`History`] means for an administrator: earlier positions, skips, progress, and events in
//! words. Only the checks for recreated topics and the counting of skipped records ask a cluster. Everything
//! else is pure.
//!
//! An *event* is a change of a group's offsets that is no ordinary progress, such as a reset. It has a *move*
//! for each partition that it changed. A *place* is the history's name for a partition.

pub mod choice;
pub mod past;
pub mod progress;
mod reading;
pub mod removed;
pub mod scope;
pub mod skips;
#[cfg(test)]
mod tests;
pub mod undo;
pub mod words;

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::{EventKind, History, Move, Place, Position};
use milepost_model::{Timestamp, TopicId};

use crate::reason::Reason;
use crate::same_topic;
use crate::topic_filter::TopicFilter;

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
    fn set(&mut self, place: &Place, position: Option<&Position>) {
        let partition = partition(place);
        if let Some(topic_id) = position.and_then(|position| position.topic_id) {
            self.topic_ids.insert(partition.clone(), topic_id);
        }
        self.positions.insert(partition, position.map(committed));
    }

    fn leave_out(&mut self, partition: TopicPartition, why: Reason) {
        self.positions.remove(&partition);
        self.left_out.insert(partition, why);
    }

    /// Leaves out the topics that were deleted at `since` or later. [`Self::check_topics`] is not enough for
    /// that, because a commit does not always have the id of its topic.
    fn leave_out_deleted(&mut self, history: &History, group: &str, since: Timestamp) {
        let deleted_topics: BTreeSet<&str> = history
            .events_of(group)
            .filter(|event| event.kind == EventKind::TopicDeletion && event.time >= since)
            .flat_map(|event| &event.moves)
            .map(|moved| &*moved.place.topic)
            .collect();

        let deleted =
            self.positions.extract_if(.., |partition, _| deleted_topics.contains(&*partition.topic));
        for (partition, _) in deleted {
            let why =
                format!("{partition}: the topic was deleted since, and with it the records of this offset");
            self.left_out.insert(partition, Reason::other(why));
        }
    }
}

/// Converts the history's name for a partition to the client's.
#[must_use]
pub fn partition(place: &Place) -> TopicPartition {
    TopicPartition::new(place.topic.clone(), place.partition)
}

/// Converts a position of the history to the commit that would set it.
#[must_use]
pub fn committed(position: &Position) -> Committed {
    let metadata = position.metadata.as_deref().unwrap_or_default().to_owned();
    Committed { offset: position.offset, leader_epoch: position.leader_epoch, metadata }
}

/// Converts the client's name for a partition to the history's.
fn place(partition: &TopicPartition) -> Place {
    Place::new(partition.topic.clone(), partition.partition)
}

/// Whether the user's filters select this partition. Without filters, all partitions are selected.
fn is_selected(topics: &[TopicFilter], place: &Place) -> bool {
    topics.is_empty() || topics.iter().any(|topic| topic.takes(&partition(place)))
}

/// Returns the position with which the group went on after a move. After a removal or a loss to retention,
/// that is its next commit.
fn next_position(moved: &Move) -> Option<&Position> {
    match &moved.resumed {
        Some(resumed) => Some(&resumed.position),
        None => moved.after.as_ref(),
    }
}
