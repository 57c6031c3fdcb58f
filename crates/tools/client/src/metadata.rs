//! The metadata of a cluster: its brokers, its topics, and the leaders of partitions.

use std::cmp::Ordering;

use milepost_model::{LeaderEpoch, PartitionIndex, TopicId};
use milepost_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::address::Address;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::sentinel::non_negative;
use crate::topic_partition::TopicPartition;

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The first version in which a client can prevent the creation of missing topics.
const SAYS_WHETHER_TO_CREATE_FROM: i16 = 4;

/// A broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// Its id.
    pub id: i32,
    /// Its advertised address.
    pub address: Address,
    /// Its rack or zone.
    pub rack: Option<String>,
}

/// The metadata in one answer.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    /// The id of the cluster.
    pub cluster_id: Option<String>,
    /// The available brokers, by id.
    pub brokers: Vec<Broker>,
    /// The controller, which creates and deletes topics.
    pub controller: Option<Address>,
    /// The requested topics, ordered by name.
    pub topics: Vec<TopicMetadata>,
}

/// A topic, or why it is not available.
#[derive(Clone, Debug)]
pub struct TopicMetadata {
    /// Its name.
    pub name: String,
    /// Its id, if the broker reports it.
    pub id: Option<TopicId>,
    /// Whether it is an internal topic.
    pub is_internal: bool,
    /// [`ErrorCode::None`], or why there are no partitions here.
    pub error: ErrorCode,
    /// Its partitions, by number.
    pub partitions: Vec<PartitionMetadata>,
}

/// A partition.
#[derive(Clone, Debug)]
pub struct PartitionMetadata {
    /// Its number.
    pub index: PartitionIndex,
    /// The id of the leader, if there is one.
    pub leader: Option<i32>,
    /// The leader epoch, if the broker reports it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The ids of the replicas.
    pub replicas: Vec<i32>,
    /// The ids of the in-sync replicas.
    pub in_sync: Vec<i32>,
    /// The ids of offline replicas, if the broker reports them.
    pub offline: Vec<i32>,
}

impl PartitionMetadata {
    /// Whether the partition has no leader because no broker can use a replica.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.leader.is_none()
            && !self.replicas.is_empty()
            && self.replicas.iter().all(|broker| self.offline.contains(broker))
    }
}

impl Metadata {
    /// Returns a copy that is only about the brokers.
    pub(crate) fn without_topics(&self) -> Self {
        Self {
            cluster_id: self.cluster_id.clone(),
            brokers: self.brokers.clone(),
            controller: self.controller.clone(),
            topics: Vec::new(),
        }
    }

    /// The address of a broker.
    #[must_use]
    pub fn broker(&self, id: i32) -> Option<&Address> {
        look_up(&self.brokers, |broker| broker.id.cmp(&id)).map(|broker| &broker.address)
    }

    /// The metadata of a topic.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&TopicMetadata> {
        look_up(&self.topics, |topic| topic.name.as_str().cmp(name))
    }

    /// The metadata of a topic that must exist.
    ///
    /// # Errors
    /// If it does not exist, or the user may not describe it.
    pub fn existing_topic(&self, name: &str) -> Result<&TopicMetadata, ClientError> {
        let Some(topic) = self.topic(name) else {
            return Err(ClientError::refused(name, ErrorCode::UnknownTopicOrPartition, None));
        };
        ClientError::check_code(name, topic.error, None)?;
        Ok(topic)
    }

    /// All partitions of a topic.
    ///
    /// # Errors
    /// If the topic does not exist.
    pub fn partitions_of(&self, name: &str) -> Result<Vec<TopicPartition>, ClientError> {
        let partitions = &self.existing_topic(name)?.partitions;
        Ok(partitions.iter().map(|partition| TopicPartition::new(name, partition.index)).collect())
    }

    /// The address of the leader of a partition.
    ///
    /// # Errors
    /// If the topic or partition does not exist, or has no leader now.
    pub fn leader(&self, topic: &str, partition: PartitionIndex) -> Result<&Address, ClientError> {
        let what = || format!("{topic}:{partition}");
        let refused = |code| Err(ClientError::refused(what(), code, None));
        let Some(found) = self.topic(topic) else { return refused(ErrorCode::UnknownTopicOrPartition) };
        if found.error != ErrorCode::None {
            return refused(found.error);
        }
        let Some(partition) = look_up(&found.partitions, |candidate| candidate.index.cmp(&partition)) else {
            return refused(ErrorCode::UnknownTopicOrPartition);
        };
        if partition.is_offline() {
            return Err(ClientError::Offline { partition: what() });
        }
        let address = partition.leader.and_then(|leader| self.broker(leader));
        address.ok_or_else(|| ClientError::refused(what(), ErrorCode::LeaderNotAvailable, None))
    }
}

/// Finds an entry in a sorted list. A linear search would be slow, because callers do this for each
/// partition.
fn look_up<T>(sorted: &[T], mut compare: impl FnMut(&T) -> Ordering) -> Option<&T> {
    let counted = |entry: &T| {
        #[cfg(test)]
        tests::COMPARISONS.with(|count| count.set(count.get() + 1));
        compare(entry)
    };
    sorted.binary_search_by(counted).ok().map(|index| &sorted[index])
}

/// Requests topics from one broker; `None` means all of them. Never creates a topic, if the broker supports
/// that.
pub(crate) fn ask(
    connection: &mut Connection,
    topics: Option<&[&str]>,
    deadline: Deadline,
) -> Result<Metadata, ClientError> {
    let version = connection.version(ApiKey::Metadata)?;
    let request = MetadataRequest {
        topics: topics.map(|names| {
            names
                .iter()
                .map(|name| MetadataRequestTopic { name: Some(name), ..MetadataRequestTopic::default() })
                .collect()
        }),
        allow_auto_topic_creation: version < SAYS_WHETHER_TO_CREATE_FROM,
        ..MetadataRequest::default()
    };
    let answer: MetadataResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    if answer.error_code != ErrorCode::None {
        return Err(ClientError::refused("the cluster's metadata", answer.error_code, None));
    }
    Ok(read(&answer))
}

fn read(answer: &MetadataResponse<'_>) -> Metadata {
    let mut brokers = Vec::new();
    for broker in &answer.brokers {
        if let Some(address) = Address::advertised(broker.host, broker.port) {
            brokers.push(Broker { id: broker.node_id, address, rack: broker.rack.map(str::to_owned) });
        }
    }
    brokers.sort_by_key(|broker| broker.id);
    let mut topics: Vec<TopicMetadata> = answer.topics.iter().filter_map(topic).collect();
    topics.sort_by(|left, right| left.name.cmp(&right.name));
    let controller = brokers.iter().find(|broker| broker.id == answer.controller_id);
    Metadata {
        cluster_id: answer.cluster_id.map(str::to_owned),
        controller: controller.map(|broker| broker.address.clone()),
        brokers,
        topics,
    }
}

fn topic(answer: &MetadataResponseTopic<'_>) -> Option<TopicMetadata> {
    let mut partitions: Vec<PartitionMetadata> = answer.partitions.iter().map(partition).collect();
    partitions.sort_by_key(|partition| partition.index);
    Some(TopicMetadata {
        name: answer.name?.to_owned(),
        id: if answer.topic_id.is_zero() { None } else { Some(answer.topic_id) },
        is_internal: answer.is_internal,
        error: answer.error_code,
        partitions,
    })
}

fn partition(answer: &MetadataResponsePartition) -> PartitionMetadata {
    PartitionMetadata {
        index: PartitionIndex(answer.partition_index),
        leader: non_negative(answer.leader_id),
        leader_epoch: non_negative(answer.leader_epoch).map(LeaderEpoch),
        replicas: answer.replica_nodes.clone(),
        in_sync: answer.isr_nodes.clone(),
        offline: answer.offline_replicas.clone(),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use milepost_wire::messages::metadata::MetadataResponseBroker;

    use super::*;

    thread_local! {
        pub(super) static COMPARISONS: Cell<usize> = const { Cell::new(0) };
    }

    /// A cluster with this number of topics, each with the same number of partitions, in an arbitrary order.
    fn cluster(topics: i32) -> Metadata {
        let names: Vec<String> = (0..topics).map(|number| format!("topic-{number}")).collect();
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: partition_index,
            ..MetadataResponsePartition::default()
        };
        let topic = |name| MetadataResponseTopic {
            name: Some(name),
            partitions: (0..topics).rev().map(partition).collect(),
            ..MetadataResponseTopic::default()
        };
        let broker =
            |node_id| MetadataResponseBroker { node_id, host: "h", port: 9092, ..Default::default() };
        read(&MetadataResponse {
            brokers: (0..topics).rev().map(broker).collect(),
            topics: names.iter().rev().map(|name| topic(name)).collect(),
            ..MetadataResponse::default()
        })
    }

    #[test]
    fn a_leader_is_found_without_a_linear_search() {
        const EACH: i32 = 500;
        let metadata = cluster(EACH);
        for number in [0, 1, 17, EACH - 1] {
            COMPARISONS.set(0);
            let leader = metadata.leader(&format!("topic-{number}"), PartitionIndex(number));
            assert!(leader.is_ok(), "{leader:?}");
            // Three lists of 500 entries, with a binary search in each.
            let comparisons = COMPARISONS.get();
            assert!((3..=3 * 10).contains(&comparisons), "{comparisons} comparisons");
        }
        assert!(metadata.leader("topic-1", PartitionIndex(EACH)).is_err());
        assert!(metadata.leader("topic", PartitionIndex(0)).is_err());
    }
}
