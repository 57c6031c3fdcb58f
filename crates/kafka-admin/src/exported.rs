//! Collects the groups and topics of any cluster for metrics.
//!
//! What cannot be read is missing and counted. A broker that does not answer hides its own groups and partitions, and no others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::{ClientError, Cluster, Metadata, PartitionMetadata, TopicPartition};
use milepost_metrics::{Broker, Collected, Group, GroupPartition, GroupTopic, Skipped, Topic};

use crate::collect::{self, Detail, GROUPS_AT_ONCE};
use crate::expiries::Expiries;
use crate::facts::{GroupFacts, LogFacts, Logs, PartitionFacts, Position};
use crate::lag::Lag;
use crate::reason::Reason;

/// The most reasons that are kept. A broker that does not answer can hide thousands of groups and partitions.
const REASONS_MAX: usize = 10;

/// The groups and topics of a cluster.
#[derive(Debug)]
pub struct Exported {
    /// What is known of them.
    pub collected: Collected,
    /// How many groups and partitions could not be read.
    pub missing: usize,
    /// The first reasons for that, each once.
    pub reasons: Vec<Reason>,
}

/// Collects these groups with their skips, and all topics. There will be no more than `series_max` series about them.
///
/// # Errors
/// If the cluster does not answer at all.
pub fn collect(
    cluster: &mut Cluster,
    groups: &[&str],
    skipped: &[Skipped],
    series_max: usize,
    expiries: &mut Expiries,
    observer: collect::Observer<'_>,
) -> Result<Exported, ClientError> {
    let collected = Collected::new(series_max);
    let mut skips: BTreeMap<&str, Vec<&Skipped>> = BTreeMap::new();
    skipped.iter().for_each(|one| skips.entry(&one.group).or_default().push(one));
    let mut exported = Exported { collected, missing: 0, reasons: Vec::new() };
    for part in groups.chunks(GROUPS_AT_ONCE) {
        let found = collect::groups(cluster, part, Detail::Members)?;
        observer(cluster, &found)?;
        for facts in found {
            let is_open = |one: &&Skipped| {
                facts.unknown.is_some()
                    || facts.partitions.iter().any(|known| known.partition.topic == one.topic)
            };
            for one in skips.remove(facts.group.as_str()).into_iter().flatten().filter(is_open) {
                exported.collected.add_skipped(one.clone());
            }
            exported.add_group(facts, expiries);
        }
    }
    expiries.end_poll();
    // The ends of the logs come last, so that no group seems to be ahead of its log.
    let metadata = cluster.metadata(None)?;
    let address = |broker: &milepost_client::Broker| broker.address.to_string();
    let brokers = metadata.brokers.iter().map(|broker| Broker { id: broker.id, address: address(broker) });
    exported.collected.brokers = brokers.collect();
    let led = metadata.topics.iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
        led.map(|partition| TopicPartition::new(topic.name.as_str(), partition.index))
    });
    let logs = collect::logs(cluster, led.collect::<BTreeSet<_>>())?;
    exported.add_topics(&metadata, &logs);
    Ok(exported)
}

impl Exported {
    fn add_group(&mut self, facts: GroupFacts, expiries: &mut Expiries) {
        let reason = facts.unknown.clone();
        let description = match (reason, facts.description) {
            (Some(reason), _) | (None, Some(Err(reason))) => return self.note_missing(reason),
            (None, None) => return,
            // It was deleted since the list was made.
            (None, Some(Ok(description))) if !description.exists() => return,
            (None, Some(Ok(description))) => description,
        };
        let mut topics = Vec::new();
        for of_topic in facts.partitions.chunk_by(|left, right| left.partition.topic == right.partition.topic)
        {
            // A topic that the group never committed to has no lag, although the group may have subscribed to it.
            if of_topic.iter().any(|one| one.position.next().is_some()) {
                let partitions = of_topic.iter().filter_map(|one| self.partition(one)).collect();
                topics.push(GroupTopic::new(Arc::clone(&of_topic[0].partition.topic), partitions));
            }
        }
        let mut group = Group {
            group: facts.group.into(),
            protocol: description.kind.name().into(),
            state: description.state.into(),
            members: description.members.len(),
            topics,
        };
        expiries.complete(&mut group);
        self.collected.add_group(group);
    }

    /// The position of a group in a partition; `None` if it is not known, or the partition does not exist any more.
    fn partition(&mut self, one: &PartitionFacts) -> Option<GroupPartition> {
        if let Position::Unknown(reason) = &one.position {
            self.note_missing(reason.clone());
            return None;
        }
        if one.log.as_ref().is_err_and(Reason::is_gone) {
            return None;
        }
        let lag = match one.lag() {
            Lag::Behind(count) => Some(count),
            Lag::BeyondEnd(_) => Some(0),
            Lag::Never => None,
            Lag::Unknown(reason) => {
                self.note_missing(reason);
                None
            }
        };
        let offset = one.position.next().map(|offset| offset.0);
        Some(GroupPartition { partition: one.partition.partition.0, offset, lag })
    }

    fn add_topics(&mut self, metadata: &Metadata, logs: &Logs) {
        for topic in &metadata.topics {
            let partitions = topic.partitions.iter().map(|partition| {
                let log = logs.get(&TopicPartition::new(topic.name.as_str(), partition.index));
                if let Some(Err(reason)) = log {
                    self.note_missing(reason.clone());
                }
                measured(partition, log.and_then(|log| log.as_ref().ok()))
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

fn measured(partition: &PartitionMetadata, log: Option<&LogFacts>) -> milepost_metrics::TopicPartition {
    milepost_metrics::TopicPartition {
        partition: partition.index.0,
        start: log.map(|log| log.start.offset.0),
        end: log.map(|log| log.end.offset.0),
        leader: partition.leader,
        preferred_leader: partition.replicas.first().copied(),
        replicas: partition.replicas.len(),
        in_sync: partition.in_sync.len(),
    }
}
