//! Asks whether logs still have what they had in a leader epoch.
//!
//! rdkafka has no call for that, but its client checks the epoch of a seek. So a second client seeks, and
//! reports a truncation as an error.
//!
//! The check is impossible for a commit without a leader epoch, such as one that was made during a rebalance,
//! or before the consumer had read any record.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::{ClientContext, TopicPartitionList};

use super::call::Call;
use super::context::Client;
use super::lists::partition_offsets;
use super::settings::{CALL_TIMEOUT, Settings};
use crate::Partition;

const POLL_TIMEOUT: Duration = Duration::from_millis(5);

/// Returns the partitions whose logs are known to reach the offsets in `list`, within the leader epochs that
/// its elements carry.
pub(super) fn intact_logs<C: ClientContext + 'static>(
    member: &Client<C>,
    settings: &Settings,
    list: TopicPartitionList,
) -> KafkaResult<BTreeSet<Partition>> {
    let mut config = settings.helper_config();
    config.set("auto.offset.reset", "error").set("enable.partition.eof", "true");
    config.set("fetch.wait.max.ms", "10").set("queued.min.messages", "1");
    let client: Arc<Client<C>> = Arc::new(config.create_with_context(member.context().for_helper())?);

    let mut queues = Vec::new();
    for (partition, _) in partition_offsets(&list) {
        if let Some(queue) = client.split_partition_queue(partition.topic(), partition.index()) {
            queues.push((partition, queue));
        }
    }

    // An assignment checks no epoch. The seek does, and discards whatever the client has fetched before it.
    client.assign(&list)?;
    let sought = partition_offsets(&client.seek_partitions(list, CALL_TIMEOUT)?);
    queues.retain(|(partition, _)| sought.iter().any(|(other, _)| other == partition));

    let deadline = Instant::now() + CALL_TIMEOUT;
    let mut intact = BTreeSet::new();
    while !queues.is_empty() && Instant::now() < deadline {
        // The main queue has the callbacks for logins. The client retries after its errors.
        if let Some(Err(error)) = client.poll(POLL_TIMEOUT) {
            log::debug!("the check of leader epochs continues after an error: {error}");
        }
        queues.retain(|(partition, queue)| {
            let Some(polled) = queue.poll(Duration::ZERO) else { return true };
            if matches!(polled, Ok(_) | Err(KafkaError::PartitionEOF(_))) {
                intact.insert(partition.clone());
            }
            false
        });
    }

    // Closing a client may block, so another thread drops it.
    drop(queues);
    if let Err(error) = Call::start("consumer-close", || drop(client)) {
        log::warn!("{error}");
    }
    Ok(intact)
}
