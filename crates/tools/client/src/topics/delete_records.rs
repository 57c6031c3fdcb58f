//! Deletes the oldest records of a partition.

use std::collections::BTreeMap;

use milepost_model::Offset;
use milepost_wire::ApiKey;
use milepost_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::leaders::each_partition;
use crate::topic_partition::TopicPartition;

/// Deletes the records before an offset.
///
/// # Errors
/// If the leader refuses, or does not answer.
pub fn delete_records(
    cluster: &mut Cluster,
    log: &TopicPartition,
    before: Offset,
) -> Result<(), ClientError> {
    let asked = BTreeMap::from([(log.clone(), ())]);
    let found = each_partition(cluster, &asked, |connection, _, deadline, found| {
        let version = connection.version(ApiKey::DeleteRecords)?;
        let partitions = vec![DeleteRecordsPartition { partition_index: log.partition.0, offset: before.0 }];
        let topics = vec![DeleteRecordsTopic { name: &log.topic, partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: deadline.left_ms(connection.clock()) };
        let answer: DeleteRecordsResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
        if let Some(result) = answer.topics.iter().flat_map(|topic| &topic.partitions).next() {
            found.insert(log.clone(), ClientError::check_code(log.to_string(), result.error_code, None));
        }
        Ok(())
    })?;
    found.into_values().collect()
}
