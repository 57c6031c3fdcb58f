//! Deletes the committed offsets of groups for some partitions.

use std::collections::BTreeMap;

use milepost_model::PartitionIndex;
use milepost_wire::ErrorCode;
use milepost_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic, OffsetDeleteResponse,
};

use super::each::{PerGroup, each_group};
use crate::cluster::Cluster;
use crate::connection::Answer;
use crate::error::ClientError;
use crate::leaders::PerPartition;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request.
const PARTITIONS_PER_REQUEST: usize = 1000;

/// Deletes the offsets of each group in its partitions, which must be sorted, in one round trip.
///
/// # Errors
/// If the cluster does not answer. A group has its own error if its coordinator does not answer, or refuses
/// the whole group.
pub fn delete_offsets(
    cluster: &mut Cluster,
    partitions: &BTreeMap<&str, Vec<TopicPartition>>,
) -> Result<PerGroup<PerPartition<()>>, ClientError> {
    let names: Vec<&str> = partitions.keys().copied().collect();
    each_group(cluster, &names, |connection, groups, deadline, found| {
        let parts = |group: &str| partitions[group].chunks(PARTITIONS_PER_REQUEST);
        for &group in groups {
            connection.send_each(parts(group).map(|part| request(group, part)), deadline)?;
        }
        for &group in groups {
            let mut deleted = PerPartition::new();
            let mut outcome = Ok(());
            for _ in parts(group) {
                outcome = outcome.and(read(connection.receive(deadline)?, group, &mut deleted));
            }
            for partition in &partitions[group] {
                let missing = || Err(ClientError::incomplete("OffsetDelete", partition));
                deleted.entry(partition.clone()).or_insert_with(missing);
            }
            found.insert(group.to_owned(), outcome.map(|()| deleted));
        }
        Ok(())
    })
}

fn request<'a>(group: &'a str, part: &'a [TopicPartition]) -> OffsetDeleteRequest<'a> {
    let topics = by_topic(part.iter().map(|partition| (partition, ()))).into_iter().map(|(name, indexes)| {
        let partitions =
            indexes.into_iter().map(|(index, ())| OffsetDeleteRequestPartition { partition_index: index.0 });
        OffsetDeleteRequestTopic { name, partitions: partitions.collect() }
    });
    OffsetDeleteRequest { group_id: group, topics: topics.collect() }
}

fn read(answer: Answer<'_>, group: &str, deleted: &mut PerPartition<()>) -> Result<(), ClientError> {
    let answer: OffsetDeleteResponse<'_> = answer.decode()?;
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
