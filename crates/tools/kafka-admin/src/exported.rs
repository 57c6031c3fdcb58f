//! Collects the groups and topics of any cluster for metrics.
//!
//! What cannot be read is missing and counted. A broker that does not answer hides its own groups and
//! partitions, and no others.
//!
//! A *skip* is a number of records that a group has passed without reading them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::{ClientError, Cluster, Metadata, PartitionMetadata, TopicPartition};
use milepost_metrics::{Broker, Collected, Group, GroupPartition, GroupTopic, Skipped, Topic};

use crate::collect;
use crate::expiries::Expiries;
use crate::facts::{GroupFacts, LogFacts, Logs, PartitionFacts, Position};
use crate::lag::Lag;
use crate::reason::Reason;

/// The most reasons that are kept. A broker that does not answer can hide thousands of groups and partitions.
const REASONS_MAX: usize = 10;

/// The groups and topics of a cluster.
#[derive(Debug)]
pub struct Exported {
    /// The metrics of everything that could be read.
    pub collected: Collected,
    /// How many groups and partitions could not be read.
    pub missing: usize,
    /// The first reasons why something could not be read, each once.
    pub reasons: Vec<Reason>,
}

/// Turns the facts about groups into metrics while another function collects them.
pub struct Collecting<'a> {
    exported: Exported,
    skips: BTreeMap<&'a str, Vec<&'a Skipped>>,
    expiries: &'a mut Expiries,
    /// The groups since the last [`Collecting::flush`].
    groups: Vec<Group>,
}

impl<'a> Collecting<'a> {
    /// Begins a poll that yields at most `series_max` series about groups and topics.
    pub fn new(skipped: &'a [Skipped], series_max: usize, expiries: &'a mut Expiries) -> Self {
        let mut skips: BTreeMap<&str, Vec<&Skipped>> = BTreeMap::new();
        for skip in skipped {
            skips.entry(&skip.group).or_default().push(skip);
        }
        let exported = Exported { collected: Collected::new(series_max), missing: 0, reasons: Vec::new() };
        Self { exported, skips, expiries, groups: Vec::new() }
    }

    /// Adds groups with their skips, in any order.
    pub fn add(&mut self, groups: &[GroupFacts]) {
        for facts in groups {
            for skip in self.skips.remove(facts.group.as_str()).unwrap_or_default() {
                // A skip is exported only while the group still has the topic, or may have it.
                let has_topic = facts.partitions.iter().any(|known| known.partition.topic == skip.topic);
                if has_topic || facts.unknown.is_some() {
                    self.exported.collected.add_skipped(skip.clone());
                }
            }

            if let Some(mut group) = self.exported.group_metrics(facts) {
                self.expiries.complete(&mut group);
                self.groups.push(group);
            }
        }
    }

    /// Passes the added groups on to the metrics, which apply the limit of series. The groups go in the order
    /// of their names, so that each poll leaves out the same series.
    pub fn flush(&mut self) {
        self.groups.sort_by(|left, right| left.group.cmp(&right.group));
        for group in self.groups.drain(..) {
            self.exported.collected.add_group(group);
        }
    }

    /// Adds the brokers and all topics, and ends the poll.
    ///
    /// # Errors
    /// If the cluster does not answer at all.
    pub fn finish(mut self, cluster: &mut Cluster) -> Result<Exported, ClientError> {
        self.flush();

        let metadata = cluster.metadata(None)?;
        let brokers = metadata
            .brokers
            .iter()
            .map(|broker| Broker { id: broker.id, address: broker.address.to_string() });
        self.exported.collected.brokers = brokers.collect();

        // The ends of the logs come last, so that no group seems to be ahead of its log.
        let mut with_leader = BTreeSet::new();
        for topic in &metadata.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.leader.is_some()) {
                with_leader.insert(TopicPartition::new(topic.name.as_str(), partition.index));
            }
        }
        let logs = collect::logs(cluster, with_leader)?;
        self.exported.add_topics(&metadata, &logs);
        Ok(self.exported)
    }
}

impl Exported {
    /// Returns the metrics of a group. Returns `None` if the group could not be read, or was deleted since it
    /// was listed.
    fn group_metrics(&mut self, facts: &GroupFacts) -> Option<Group> {
        let description = match (&facts.unknown, &facts.description) {
            (Some(reason), _) | (None, Some(Err(reason))) => {
                self.note_missing(reason.clone());
                return None;
            }
            (None, Some(Ok(description))) if description.exists() => description,
            (None, _) => return None,
        };

        let mut topics = Vec::new();
        for in_topic in facts.partitions.chunk_by(|left, right| left.partition.topic == right.partition.topic)
        {
            // A topic that the group never committed to has no lag, although the group may have subscribed to
            // it.
            if in_topic.iter().any(|partition| partition.position.next().is_some()) {
                let partitions =
                    in_topic.iter().filter_map(|partition| self.position_metrics(partition)).collect();
                topics.push(GroupTopic::new(Arc::clone(&in_topic[0].partition.topic), partitions));
            }
        }
        Some(Group {
            group: facts.group.as_str().into(),
            protocol: description.kind.name().into(),
            state: description.state.as_str().into(),
            members: description.members.len(),
            topics,
        })
    }

    /// Returns the offset and lag of a group in a partition. Returns `None` if the offset is unknown, or the
    /// partition does not exist any more.
    fn position_metrics(&mut self, facts: &PartitionFacts) -> Option<GroupPartition> {
        if let Position::Unknown(reason) = &facts.position {
            self.note_missing(reason.clone());
            return None;
        }
        if facts.log.as_ref().is_err_and(Reason::is_gone) {
            return None;
        }
        let lag = match facts.lag() {
            Lag::Behind(count) => Some(count),
            // A group beyond the end of the log has no record left to read.
            Lag::BeyondEnd(_) => Some(0),
            Lag::Never => None,
            Lag::Unknown(reason) => {
                self.note_missing(reason);
                None
            }
        };
        let offset = facts.position.next().map(|offset| offset.0);
        Some(GroupPartition { partition: facts.partition.partition.0, offset, lag })
    }

    /// Adds the metrics of all topics. A log whose ends could not be read counts as missing.
    fn add_topics(&mut self, metadata: &Metadata, logs: &Logs) {
        for topic in &metadata.topics {
            let partitions = topic.partitions.iter().map(|partition| {
                let log = logs.get(&TopicPartition::new(topic.name.as_str(), partition.index));
                if let Some(Err(reason)) = log {
                    self.note_missing(reason.clone());
                }
                partition_metrics(partition, log.and_then(|log| log.as_ref().ok()))
            });
            let partitions = partitions.collect();
            self.collected.add_topic(Topic { topic: topic.name.as_str().into(), partitions });
        }
    }

    fn note_missing(&mut self, reason: Reason) {
        self.missing += 1;
        if self.reasons.len() < REASONS_MAX && !self.reasons.contains(&reason) {
            self.reasons.push(reason);
        }
    }
}

fn partition_metrics(
    partition: &PartitionMetadata,
    log: Option<&LogFacts>,
) -> milepost_metrics::TopicPartition {
    milepost_metrics::TopicPartition {
        partition: partition.index.0,
        start: log.map(|log| log.start.offset.0),
        end: log.map(|log| log.end.offset.0),
        leader: partition.leader,
        // In Kafka, the first replica in the list is the preferred leader.
        preferred_leader: partition.replicas.first().copied(),
        replicas: partition.replicas.len(),
        in_sync: partition.in_sync.len(),
    }
}
