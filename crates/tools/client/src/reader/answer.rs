//! Decodes a Fetch response, partition by partition.

use std::sync::Arc;

use milepost_model::{Offset, PartitionIndex};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{AbortedTransaction, FetchResponse, PartitionData};

use crate::connection::Answer;
use crate::error::ClientError;
use crate::isolation::Isolation;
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

/// What a reader needs of a response.
#[derive(Debug, Default)]
pub(super) struct Received {
    pub(super) results: Vec<PartitionResult>,
    /// The ends of the logs that have returned nothing, although neither a quota nor a limit of size was in
    /// the way.
    pub(super) empty: Vec<(TopicPartition, Offset)>,
    pub(super) is_throttled: bool,
}

/// Decodes a response.
pub(super) fn read(answer: Answer<'_>, isolation: Isolation) -> Result<Received, ClientError> {
    let response: FetchResponse<'_> = answer.decode()?;
    let is_throttled = response.throttle_time_ms > 0;
    let mut received = Received { results: partition_results(&response)?, empty: Vec::new(), is_throttled };
    if is_throttled {
        return Ok(received);
    }

    for topic in &response.responses {
        for result in topic.partitions.iter().filter(|result| result.error_code == ErrorCode::None) {
            // Only the first batch of a response may exceed the limits, so later partitions may lack room.
            if !result.records.unwrap_or_default().is_empty() {
                return Ok(received);
            }
            let partition = TopicPartition::new(topic.topic, PartitionIndex(result.partition_index));
            received.empty.push((partition, readable_end(result, isolation)));
        }
    }
    Ok(received)
}

/// Returns where a log ends for a reader. The offset is negative if the broker has not told it.
pub(crate) fn readable_end(result: &PartitionData<'_>, isolation: Isolation) -> Offset {
    let is_stable = isolation == Isolation::ReadCommitted && result.last_stable_offset >= 0;
    Offset(if is_stable { result.last_stable_offset } else { result.high_watermark })
}

/// Returns the results of the partitions that have new data or an error.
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
