//! Deletes the committed offsets of a group for some partitions.

use milepost_model::PartitionIndex;
use milepost_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic, OffsetDeleteResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::leaders::PerPartition;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request.
const PARTITIONS_PER_REQUEST: usize = 1000;

/// Deletes the group's offsets for these partitions, which must be sorted.
///
/// # Errors
/// If the coordinator does not answer, or refuses the whole group.
pub fn delete_offsets(
    cluster: &mut Cluster,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<PerPartition<()>, ClientError> {
    let mut deleted = PerPartition::new();
    for part in partitions.chunks(PARTITIONS_PER_REQUEST) {
        let deadline = cluster.deadline();
        cluster.with(Target::Coordinator(group), deadline, |connection| {
            ask(connection, group, part, deadline, &mut deleted)
        })?;
    }
    for partition in partitions {
        if !deleted.contains_key(partition) {
            deleted.insert(partition.clone(), Err(ClientError::incomplete("OffsetDelete", partition)));
        }
    }
    Ok(deleted)
}

fn ask(
    connection: &mut Connection,
    group: &str,
    part: &[TopicPartition],
    deadline: Deadline,
    deleted: &mut PerPartition<()>,
) -> Result<(), ClientError> {
    let version = connection.version(ApiKey::OffsetDelete)?;
    let topics = by_topic(part.iter().map(|partition| (partition, ()))).into_iter().map(|(name, indexes)| {
        let partitions =
            indexes.into_iter().map(|(index, ())| OffsetDeleteRequestPartition { partition_index: index.0 });
        OffsetDeleteRequestTopic { name, partitions: partitions.collect() }
    });
    let request = OffsetDeleteRequest { group_id: group, topics: topics.collect() };
    let answer: OffsetDeleteResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    if answer.error_code != ErrorCode::None {
        return Err(ClientError::refused(format!("offsets of group {group}"), answer.error_code, None));
    }
    for topic in &answer.topics {
        for result in &topic.partitions {
            let partition = TopicPartition::new(topic.name, PartitionIndex(result.partition_index));
            let outcome = ClientError::check_code(partition.to_string(), result.error_code, None);
            deleted.insert(partition, outcome);
        }
    }
    Ok(())
}
