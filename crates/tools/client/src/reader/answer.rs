//! Decodes a Fetch response, partition by partition.

use std::sync::Arc;

use milepost_model::PartitionIndex;
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{AbortedTransaction, FetchResponse};

use crate::connection::Answer;
use crate::error::ClientError;
use crate::topic_partition::TopicPartition;

/// The result for one partition.
#[derive(Debug)]
pub(crate) enum PartitionResult {
    /// Batches. The last one may be truncated.
    Records {
        /// The partition.
        partition: TopicPartition,
        /// The bytes, never empty.
        bytes: Vec<u8>,
        /// The aborted transactions in their range, for a reader of committed records.
        aborted: Vec<AbortedTransaction>,
    },
    /// An error instead of batches.
    Refused {
        /// The partition.
        partition: TopicPartition,
        /// The error code.
        code: ErrorCode,
    },
}

/// Decodes a response. Omits partitions without new data.
pub(crate) fn read(answer: Answer<'_>) -> Result<Vec<PartitionResult>, ClientError> {
    partition_results(&answer.decode()?)
}

/// As [`read`], for a decoded response.
pub(crate) fn partition_results(answer: &FetchResponse<'_>) -> Result<Vec<PartitionResult>, ClientError> {
    if answer.error_code != ErrorCode::None {
        return Err(ClientError::refused("Fetch", answer.error_code, None));
    }
    let mut results = Vec::new();
    for topic in &answer.responses {
        let name: Arc<str> = topic.topic.into();
        for result in &topic.partitions {
            let partition = TopicPartition::new(Arc::clone(&name), PartitionIndex(result.partition_index));
            match (result.error_code, result.records.unwrap_or_default()) {
                (ErrorCode::None, []) => {}
                (ErrorCode::None, bytes) => {
                    let aborted = result.aborted_transactions.clone().unwrap_or_default();
                    results.push(PartitionResult::Records { partition, bytes: bytes.to_vec(), aborted });
                }
                (code, _) => results.push(PartitionResult::Refused { partition, code }),
            }
        }
    }
    Ok(results)
}
