//! Writes records to one topic. All in-sync replicas acknowledge each of them.
//!
//! The producer is idempotent: a batch that is sent again because its answer was lost is stored once. The
//! records of a partition keep their order, although several of its batches are in flight; `queue` explains
//! how. The caller goes on adding records meanwhile, until [`BUFFERED_BYTES_MAX`] are waiting.

mod batch;
mod partitioner;
mod queue;
mod send;

use std::collections::BTreeMap;
use std::thread;

use milepost_batch::Codec;
use milepost_model::{PartitionIndex, ProducerEpoch, ProducerId, ProducerIdentity};
use milepost_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milepost_wire::{ApiKey, ErrorCode};

pub use batch::OutgoingRecord;
pub use partitioner::Partitioning;

use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::metadata::Metadata;
use batch::Packing;
use queue::{PartitionQueue, WINDOW};
use send::Traffic;

/// The size of a full batch, before compression. It is a little below the default limit of a topic, because
/// compression can enlarge records.
const BATCH_BYTES: usize = 1_000_000;
/// The most closed batches of a partition: its window, and one that is ready to follow.
const CLOSED_BATCHES_MAX: usize = WINDOW + 1;
/// The size of all waiting batches above which the caller must wait for answers. It is checked whenever a
/// batch closes, so the open batches can add [`OPEN_BYTES_MAX`] and one record.
const BUFFERED_BYTES_MAX: usize = 12 << 20;
/// The size of all open batches at which they are sent although they are not full, as with many partitions.
const OPEN_BYTES_MAX: usize = BUFFERED_BYTES_MAX / 2;
/// The maximum size of a record. By default brokers accept requests of up to 100 MiB.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// The options of a producer.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProducerOptions {
    /// The compression of batches.
    pub codec: Codec,
    /// How the partition of a record is chosen.
    pub partitioning: Partitioning,
}

/// The results of all records so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// The number of acknowledged records.
    pub acknowledged: u64,
    /// The number of refused records.
    pub failed: u64,
    /// The reason for the first refusal.
    pub first_failure: Option<String>,
}

/// Writes records to one topic.
#[derive(Debug)]
pub struct Producer {
    topic: String,
    partitioning: Partitioning,
    packing: Packing,
    identity: Option<ProducerIdentity>,
    metadata: Metadata,
    queues: BTreeMap<PartitionIndex, PartitionQueue>,
    partition_count: i32,
    /// The next partition for records without a key.
    next_keyless_partition: i32,
    /// The size of the open batches in all queues.
    open_bytes: usize,
    traffic: Traffic,
    delivery: Delivery,
}

impl Producer {
    /// Looks the topic up and requests a producer id, in one round trip.
    ///
    /// # Errors
    /// If the topic or the partition does not exist, or the cluster does not answer.
    pub fn open(cluster: &mut Cluster, topic: &str, options: ProducerOptions) -> Result<Self, ClientError> {
        let (metadata, identity) = thread::scope(|scope| {
            let metadata = cluster.spawn(scope, |cluster| cluster.topics_with_leaders(&[topic]));
            let identity = identity(cluster);
            (metadata.join(), identity)
        });
        let metadata = metadata?;
        // An offline partition may be available again before the records are sent.
        if let Partitioning::Fixed(partition) = options.partitioning
            && let Err(error) = metadata.leader(topic, partition)
            && !error.is_offline()
        {
            return Err(error);
        }
        let count = metadata.topic(topic).map_or(0, |topic| topic.partitions.len());
        let partition_count = i32::try_from(count).unwrap_or(i32::MAX);
        let identity = identity?;
        cluster.connect_ahead();

        // Each producer begins with another partition, so that many short runs also use all of them.
        let next_keyless_partition = match identity {
            Some(identity) => identity.id.0.rem_euclid(i64::from(partition_count.max(1))) as i32,
            None => 0,
        };
        Ok(Self {
            topic: topic.to_owned(),
            partitioning: options.partitioning,
            packing: Packing { codec: options.codec, bytes_max: BATCH_BYTES },
            identity,
            metadata,
            queues: BTreeMap::new(),
            partition_count,
            next_keyless_partition,
            open_bytes: 0,
            traffic: Traffic::default(),
            delivery: Delivery::default(),
        })
    }

    /// Adds a record. Sends its partition's batch if that is full, and waits only if too many are unanswered.
    ///
    /// # Errors
    /// [`ClientError::RecordTooLarge`]: the record was not added. Other errors come from [`Producer::flush`].
    pub fn send(&mut self, cluster: &mut Cluster, record: OutgoingRecord) -> Result<(), ClientError> {
        self.send_to(cluster, None, record)
    }

    /// Like [`Producer::send`], but the caller can choose the partition.
    ///
    /// # Errors
    /// Any error of [`Producer::send`], and an error if the partition does not exist.
    #[expect(clippy::needless_pass_by_value, reason = "callers build a record only to send it")]
    pub fn send_to(
        &mut self,
        cluster: &mut Cluster,
        partition: Option<PartitionIndex>,
        record: OutgoingRecord,
    ) -> Result<(), ClientError> {
        let bytes = record.size_bytes();
        if bytes > RECORD_BYTES_MAX {
            return Err(ClientError::RecordTooLarge { bytes, max: RECORD_BYTES_MAX });
        }
        let partition = self.choose_partition(partition, &record)?;
        let queue = self.queues.entry(partition).or_insert_with(|| {
            PartitionQueue::new(format!("{}:{partition}", self.topic), self.identity, cluster.clock().clone())
        });

        self.open_bytes -= queue.open_bytes();
        let has_closed_batch = queue.add(&record, self.packing);
        self.open_bytes += queue.open_bytes();
        if self.open_bytes >= OPEN_BYTES_MAX {
            self.close_batches(|_| true);
        } else if !has_closed_batch {
            return Ok(());
        }
        self.advance(cluster, |producer| producer.has_room(partition))
    }

    /// Whether the caller may add records after one for this partition has closed a batch.
    fn has_room(&self, partition: PartitionIndex) -> bool {
        self.queues[&partition].closed_batches() <= CLOSED_BATCHES_MAX
            && self.buffered_bytes() <= BUFFERED_BYTES_MAX
    }

    fn buffered_bytes(&self) -> usize {
        self.open_bytes + self.queues.values().map(PartitionQueue::closed_bytes).sum::<usize>()
    }

    fn close_batches(&mut self, is_due: impl Fn(&PartitionQueue) -> bool) {
        for queue in self.queues.values_mut().filter(|queue| is_due(queue)) {
            self.open_bytes -= queue.open_bytes();
            queue.close();
        }
    }

    fn choose_partition(
        &mut self,
        wanted: Option<PartitionIndex>,
        record: &OutgoingRecord,
    ) -> Result<PartitionIndex, ClientError> {
        if let Some(partition) = wanted {
            if !(0..self.partition_count).contains(&partition.0) {
                let what = format!("{}:{partition}", self.topic);
                return Err(ClientError::refused(what, ErrorCode::UnknownTopicOrPartition, None));
            }
            return Ok(partition);
        }
        Ok(match (self.partitioning, &record.key) {
            (Partitioning::Fixed(partition), _) => partition,
            (Partitioning::ByKey, Some(key)) => partitioner::partition_for_key(key, self.partition_count),
            (Partitioning::ByKey, None) => {
                let partition = PartitionIndex(self.next_keyless_partition);
                self.next_keyless_partition = (self.next_keyless_partition + 1) % self.partition_count.max(1);
                partition
            }
        })
    }

    /// Sends all waiting records, and waits until each is acknowledged or refused.
    ///
    /// # Errors
    /// If some records are neither acknowledged nor refused within the time of an operation. Refused records
    /// are not an error here. [`Producer::delivery`] counts them.
    pub fn flush(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.close_batches(|_| true);
        self.advance(cluster, |producer| producer.queues.values().all(|queue| queue.closed_batches() == 0))
    }

    /// Takes the answers that have arrived, and sends the records of each partition that then waits for none.
    /// A caller whose input has paused repeats this while records are [waiting](Producer::waiting).
    ///
    /// # Errors
    /// Those of [`Producer::flush`].
    pub fn send_waiting(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.advance(cluster, |_| true)?;
        self.close_batches(|queue| queue.closed_batches() == 0);
        self.advance(cluster, |producer| producer.buffered_bytes() <= BUFFERED_BYTES_MAX)
    }

    /// The results of all records so far.
    #[must_use]
    pub fn delivery(&self) -> &Delivery {
        &self.delivery
    }

    /// The number of records that are neither acknowledged nor refused.
    #[must_use]
    pub fn waiting(&self) -> u64 {
        self.queues.values().map(PartitionQueue::records).sum::<usize>() as u64
    }
}

/// Requests a producer id. Returns `None` if the client is not authorized to get one. Batches that are sent
/// again may then be stored twice.
fn identity(cluster: &mut Cluster) -> Result<Option<ProducerIdentity>, ClientError> {
    let deadline = cluster.deadline();
    match cluster.with(Target::Any, deadline, |connection| init_producer_id(connection, deadline)) {
        Ok(identity) => Ok(Some(identity)),
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(None),
        Err(error) => Err(error),
    }
}

fn init_producer_id(
    connection: &mut Connection,
    deadline: Deadline,
) -> Result<ProducerIdentity, ClientError> {
    let version = connection.version(ApiKey::InitProducerId)?;
    let request =
        InitProducerIdRequest { transaction_timeout_ms: i32::MAX, ..InitProducerIdRequest::default() };
    let answer: InitProducerIdResponse = connection.call(&request, version, deadline)?.decode()?;
    if answer.error_code != ErrorCode::None {
        return Err(ClientError::refused("producer id", answer.error_code, None));
    }
    Ok(ProducerIdentity { id: ProducerId(answer.producer_id), epoch: ProducerEpoch(answer.producer_epoch) })
}
