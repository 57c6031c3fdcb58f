//! The logs of topics follow the metadata: they are created, get their settings and are deleted, some partitions in each step.
//!
//! A partition without a log has no leader yet, and clients ask again. A client that creates a topic gets the response when all of its
//! partitions have logs. What a crash leaves of a deleted topic is removed at the next start.

use std::sync::Arc;

use milepost_engine::Space;
use milepost_metadata::Topic;
use milepost_model::{Budget, Now, Offset, PartitionIndex, TopicPartition};

use super::Node;
use super::durable_waits::Edge;
use super::ownership::Ownership;
use super::topic_logs::{TopicLogs, log_config};
use crate::topics::{self, TRANSACTIONS_TOPIC};
use milepost_config::Values;

#[cfg(test)]
mod tests;

/// The result of opening the logs of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opened {
    /// All exist and have their settings.
    All,
    /// The disk has no room for one. A later step tries again.
    NoRoom,
}

impl Ownership {
    /// Creates the missing logs of a topic from this partition on, and gives all of them their settings. `None`: the budget is exceeded,
    /// and a later step continues.
    pub(super) fn open_logs(
        &mut self,
        topic: &Topic,
        first: i32,
        values: &Values,
        budget: &mut Budget<'_>,
    ) -> Option<Opened> {
        let (kind, config) = log_config(topic, values);
        for (partition, directory) in topic.partitions_from(first) {
            if !budget.take() {
                self.topic_logs.opening.push_front((topic.id, partition.partition.0));
                return None;
            }
            if self.logs.log(partition).is_some() {
                // This needs no room on the disk.
                self.logs.configure(partition, kind, config.clone());
            } else if let Err(error) = self.logs.create_partition(partition, &directory, kind, config.clone())
            {
                tracing::warn!("cannot open partition {directory} yet: {error}");
                self.topic_logs.unopened.insert(topic.id);
                return Some(Opened::NoRoom);
            }
        }
        Some(Opened::All)
    }

    /// Continues with the logs of new and changed topics. Returns the next topic whose turn is over; `None` if there is none, or if the
    /// budget is exceeded.
    fn open_next_topic(&mut self, values: &Values, budget: &mut Budget<'_>) -> Option<(Arc<Topic>, Opened)> {
        while !budget.is_exceeded()
            && let Some((id, first)) = self.topic_logs.next_to_open(self.metadata.image())
        {
            // A topic may have been deleted meanwhile.
            if let Some(topic) = self.metadata.image().topic_by_id(id).cloned()
                && let Some(opened) = self.open_logs(&topic, first, values, budget)
            {
                return Some((topic, opened));
            }
        }
        None
    }

    /// The next partition of a deleted topic; `None` if there is none, or if the budget is exceeded.
    fn next_to_delete(&mut self, budget: &mut Budget<'_>) -> Option<TopicPartition> {
        let deleting = &mut self.topic_logs.deleting;
        while let Some((topic, next)) = deleting.front_mut() {
            if *next < topic.partition_count {
                let partition = TopicPartition { topic: topic.id, partition: PartitionIndex(*next) };
                let is_affordable = budget.take();
                *next += i32::from(is_affordable);
                return is_affordable.then_some(partition);
            }
            deleting.pop_front();
        }
        None
    }
}

impl Node {
    /// Continues with the logs of new, changed and deleted topics, as far as the budget allows.
    pub(super) fn update_topic_logs(&mut self, now: Now, budget: &mut Budget<'_>) {
        let Some(owned) = &mut self.ownership else { return };
        if owned.logs.space() != Space::Full {
            let TopicLogs { opening, unopened, .. } = &mut owned.topic_logs;
            opening.extend(std::mem::take(unopened).into_iter().map(|id| (id, 0)));
        }
        if !owned.topic_logs.has_work() {
            return;
        }
        budget.begin_next_work();
        while let Some(owned) = &mut self.ownership
            && let Some((topic, opened)) = owned.open_next_topic(&self.settings.values, budget)
        {
            let is_awaited = topic.name == TRANSACTIONS_TOPIC && owned.transactions.is_none();
            if is_awaited && opened == Opened::All {
                self.open_transaction_coordinators(&topic);
            }
            // The client that created the topic also gets the response if there is no room for the logs yet.
            if let Some(last) = topics::partition(&topic, topic.partition_count - 1) {
                self.finish_disk_waits(now, last, Edge::Log, Offset(1));
            }
        }
        budget.begin_next_work();
        while let Some(partition) = self.ownership.as_mut().and_then(|owned| owned.next_to_delete(budget)) {
            self.delete_log(now, partition);
        }
    }

    /// Deletes the log of a partition, and answers those who wait for it.
    fn delete_log(&mut self, now: Now, partition: TopicPartition) {
        let Some(owned) = &mut self.ownership else { return };
        owned.logs.delete_partition(partition);
        let complete = owned.waits.forget_partition(partition);
        complete.into_iter().for_each(|wait| wait.finish(self, now));
        self.forget_markers(now, partition);
    }
}
