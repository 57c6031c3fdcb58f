//! Lists and describes topics.

use std::thread;

use milepost_model::{Offset, PartitionIndex, TopicId};

use crate::cluster::{Cluster, Target};
use crate::error::ClientError;
use crate::leaders::PerPartition;
use crate::metadata::{Metadata, TopicMetadata};
use crate::offsets::{self, Bounds};
use crate::topic_partition::TopicPartition;
use crate::topics::configs::{self, TopicConfig};

/// A topic with its partitions and settings.
#[derive(Clone, Debug)]
pub struct TopicDescription {
    /// Its name.
    pub name: String,
    /// Its id, if the broker reports it.
    pub id: Option<TopicId>,
    /// Whether it is an internal topic.
    pub is_internal: bool,
    /// Its partitions, by number.
    pub partitions: Vec<PartitionDescription>,
    /// Its settings that differ from the defaults, by name, or why they are not known.
    pub configs: Result<Vec<TopicConfig>, ClientError>,
}

/// A partition with its replicas and offsets.
#[derive(Clone, Debug)]
pub struct PartitionDescription {
    /// Its number.
    pub index: PartitionIndex,
    /// Id of the leader, if there is one.
    pub leader: Option<i32>,
    /// Ids of the replicas.
    pub replicas: Vec<i32>,
    /// Ids of the in-sync replicas.
    pub in_sync: Vec<i32>,
    /// Log start offset and high watermark. `None` if the partition has no leader.
    pub offsets: Option<(Offset, Offset)>,
}

/// All topics, by name.
///
/// # Errors
/// If the cluster does not answer.
pub fn list(cluster: &mut Cluster) -> Result<Vec<TopicMetadata>, ClientError> {
    Ok(cluster.metadata(None)?.topics)
}

/// The result for a list of topics, in its order.
#[derive(Debug, Default)]
pub struct Described {
    /// The topics that exist.
    pub topics: Vec<TopicDescription>,
    /// Why other topics, and settings and partitions of existing topics, cannot be read.
    pub refused: Vec<ClientError>,
}

/// Describes these topics. An error for one does not hide the others, nor the rest of the same topic.
///
/// # Errors
/// If the cluster does not answer.
pub fn describe(cluster: &mut Cluster, names: &[&str]) -> Result<Described, ClientError> {
    let metadata = cluster.metadata(Some(names))?;
    let mut described = Described::default();
    let mut present = Vec::with_capacity(names.len());
    let mut with_leader = Vec::new();
    for name in names {
        match metadata.existing_topic(name) {
            Ok(topic) => {
                present.push(topic);
                with_leader.extend(metadata.partitions_of(name)?);
            }
            Err(error) => described.refused.push(error),
        }
    }
    with_leader.retain(|partition| metadata.leader(&partition.topic, partition.partition).is_ok());

    let present_names: Vec<&str> = present.iter().map(|topic| topic.name.as_str()).collect();
    let (bounds, settings) = thread::scope(|scope| {
        let settings = cluster.spawn(scope, |cluster| {
            let deadline = cluster.deadline();
            cluster.with(Target::Any, deadline, |connection| {
                configs::own_settings(connection, &present_names, deadline)
            })
        });
        Ok::<_, ClientError>((offsets::bounds(cluster, with_leader)?, settings.join()?))
    })?;

    for (topic, configs) in present.into_iter().zip(settings) {
        described.refused.extend(configs.as_ref().err().cloned());
        described.topics.push(TopicDescription {
            name: topic.name.clone(),
            id: topic.id,
            is_internal: topic.is_internal,
            partitions: describe_partitions(&metadata, topic, &bounds, &mut described.refused),
            configs,
        });
    }
    Ok(described)
}

/// Describes the partitions of a topic. The errors of single partitions are added to `refused`.
fn describe_partitions(
    metadata: &Metadata,
    topic: &TopicMetadata,
    bounds: &PerPartition<Bounds>,
    refused: &mut Vec<ClientError>,
) -> Vec<PartitionDescription> {
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for partition in &topic.partitions {
        let mut offsets = None;
        match bounds.get(&TopicPartition::new(topic.name.as_str(), partition.index)) {
            Some(Ok(bounds)) => offsets = Some((bounds.start.offset, bounds.end.offset)),
            Some(Err(error)) => refused.push(error.clone()),
            None => refused.extend(metadata.leader(&topic.name, partition.index).err()),
        }
        partitions.push(PartitionDescription {
            index: partition.index,
            leader: partition.leader,
            replicas: partition.replicas.clone(),
            in_sync: partition.in_sync.clone(),
            offsets,
        });
    }
    partitions
}
