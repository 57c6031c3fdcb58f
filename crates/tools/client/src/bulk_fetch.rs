//! Reads much of some partitions in rounds, on the connections of a [`Cluster`].
//!
//! A *round* is one Fetch to each leader, all at the same time. No Fetch waits for new records. The size of a
//! round follows the speed of the link, so that a round takes about a second at most, and a broker that has
//! asked for a pause gets no Fetch until the pause is over.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use milepost_model::{Offset, PartitionIndex};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::{ApiKey, ErrorCode};

use crate::address::Address;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::leaders::{Asked, PerPartition, Retries, each_partition_with};
use crate::reader::Fetched;
use crate::topic_partition::{TopicPartition, by_topic};

/// The size of a round, over all brokers: at first, at least and at most.
const ROUND_BYTES_FIRST: usize = 4 << 20;
const ROUND_BYTES_MIN: usize = 128 << 10;
const ROUND_BYTES_MAX: usize = 32 << 20;
/// The most records in the answer of one broker. Only its first batch may be larger.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// A full round that is quicker than this doubles the next one. After any other, the size grows slowly.
const QUICK_ROUND: Duration = Duration::from_millis(600);
/// A round that is slower than this halves the next one.
const SLOW_ROUND: Duration = Duration::from_millis(1_500);
/// This many partitions can fill an answer. So the first ones are finished early, and several threads can
/// decode an answer.
const PARTITIONS_PER_ANSWER: usize = 4;
/// The allocator reuses smaller buffers by itself.
const SPARE_BYTES_MIN: usize = 128 << 10;

/// What to fetch from a partition.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    /// The first offset.
    pub from: Offset,
    /// The size of the wanted batches, or `None` for as much as the round allows.
    pub bytes: Option<usize>,
}

/// What a round has brought of one partition. `end` is the high watermark.
#[derive(Debug)]
#[expect(missing_docs, reason = "the comment above describes the fields")]
pub enum Portion {
    /// Whole batches.
    Batches { fetched: Fetched, end: Offset },
    /// The log has no batch from the offset on.
    Empty { end: Offset },
    /// The answer had no room for a batch of this partition.
    NoRoom { end: Offset },
    /// The offset is outside the log.
    OutOfRange,
    /// The broker throttles this client, or has not answered within the caller's time.
    Postponed,
}

/// Remembers the speed of the link, and the pauses that brokers have asked for.
#[derive(Debug)]
pub struct BulkFetcher {
    round_bytes: usize,
    /// At most one entry for each broker.
    throttled_until: Mutex<BTreeMap<Address, Instant>>,
    /// The large buffers of the last round. The next round uses or frees them.
    spare_buffers: Mutex<Vec<Vec<u8>>>,
}

impl Default for BulkFetcher {
    fn default() -> Self {
        Self {
            round_bytes: ROUND_BYTES_FIRST,
            throttled_until: Mutex::default(),
            spare_buffers: Mutex::default(),
        }
    }
}

/// What the requests of one round share.
struct Round<'a> {
    fetcher: &'a BulkFetcher,
    clock: Clock,
    partition_count: usize,
    give_up: Option<Deadline>,
}

impl BulkFetcher {
    /// Fetches one round. An answer that has not arrived at `give_up` is postponed. A temporary error is
    /// retried only briefly, so that a dead broker does not hold up the partitions of the others.
    ///
    /// # Errors
    /// If the cluster does not answer. Each partition has its own error.
    pub fn fetch(
        &mut self,
        cluster: &mut Cluster,
        ranges: &BTreeMap<TopicPartition, Range>,
        give_up: Option<Deadline>,
    ) -> Result<PerPartition<Portion>, ClientError> {
        let clock = cluster.clock().clone();
        let begun = clock.instant();
        self.throttled().retain(|_, until| *until > begun);
        let throttled_before = self.throttled().len();

        let round = Round { fetcher: self, clock: clock.clone(), partition_count: ranges.len(), give_up };
        let portions = each_partition_with(
            cluster,
            ranges,
            Retries::Brief,
            |connection, ranges, deadline, portions| round.ask(connection, ranges, deadline, portions),
        )?;

        self.spare_buffers().clear();

        let bytes: usize = portions.values().flatten().map(Portion::size_bytes).sum();
        let took = clock.since(begun);
        let is_throttled = self.throttled().len() > throttled_before;
        if is_throttled || took > SLOW_ROUND {
            self.round_bytes = (self.round_bytes / 2).max(ROUND_BYTES_MIN);
        } else if bytes >= self.round_bytes / PARTITIONS_PER_ANSWER / 2 {
            let growth = if took < QUICK_ROUND { self.round_bytes } else { self.round_bytes / 8 };
            self.round_bytes = (self.round_bytes + growth).min(ROUND_BYTES_MAX);
        }

        for (address, until) in self.throttled().iter() {
            if is_throttled && *until > begun + took + SLOW_ROUND {
                cluster.disconnect(address);
            }
        }
        Ok(portions)
    }

    /// Takes back batches that the caller is done with. Page faults in new buffers would take a fifth of the
    /// time of a long reading.
    pub fn recycle(&mut self, fetched: Fetched) {
        let buffer = fetched.into_buffer();
        if buffer.len() >= SPARE_BYTES_MIN.max(buffer.capacity() / 2) {
            self.spare_buffers().push(buffer);
        }
    }

    fn copy(&self, bytes: &[u8]) -> Vec<u8> {
        let spare = if bytes.len() >= SPARE_BYTES_MIN { self.spare_buffers().pop() } else { None };
        let mut buffer = spare.unwrap_or_default();
        buffer.clear();
        buffer.reserve_exact(bytes.len());
        buffer.extend_from_slice(bytes);
        buffer
    }

    fn spare_buffers(&self) -> MutexGuard<'_, Vec<Vec<u8>>> {
        self.spare_buffers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn throttled(&self) -> MutexGuard<'_, BTreeMap<Address, Instant>> {
        self.throttled_until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Portion {
    /// The size of the batches.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        if let Self::Batches { fetched, .. } = self { fetched.size_bytes() } else { 0 }
    }
}

impl Round<'_> {
    /// Fetches from one broker.
    fn ask(
        &self,
        connection: &mut Connection,
        ranges: &[Asked<'_, Range>],
        deadline: Deadline,
        portions: &mut PerPartition<Portion>,
    ) -> Result<(), ClientError> {
        let postponed = ranges.iter().map(|(partition, _)| ((*partition).clone(), Ok(Portion::Postponed)));
        let address = connection.address().clone();
        if self.fetcher.throttled().contains_key(&address) {
            portions.extend(postponed);
            return Ok(());
        }

        let version = connection.version(ApiKey::Fetch)?;
        connection.send(&self.request(ranges), version, deadline)?;
        let time_left = |deadline: Deadline| deadline.left(&self.clock).unwrap_or_default();
        let answer = match self.give_up {
            Some(give_up) if time_left(give_up) < time_left(deadline) => {
                connection.receive_if_there(give_up)?
            }
            _ => Some(connection.receive(deadline)?),
        };
        let Some(answer) = answer else {
            portions.extend(postponed);
            return Ok(());
        };

        let response: FetchResponse<'_> = answer.decode()?;
        ClientError::check_code("Fetch", response.error_code, None)?;
        if response.throttle_time_ms > 0 {
            let pause = Duration::from_millis(response.throttle_time_ms.unsigned_abs().into());
            self.fetcher.throttled().insert(address, self.clock.instant() + pause);
            // Kafka leaves the partitions out of a throttled answer.
            portions.extend(postponed);
        }
        read(self.fetcher, &response, ranges, portions);
        Ok(())
    }

    fn request<'a>(&self, ranges: &[Asked<'a, Range>]) -> FetchRequest<'a> {
        let share_bytes =
            (self.fetcher.round_bytes / self.partition_count * ranges.len()).min(ANSWER_BYTES_MAX);
        let partition_bytes = share_bytes / ranges.len().clamp(1, PARTITIONS_PER_ANSWER);
        let are_sizes_given = ranges.iter().all(|(_, range)| range.bytes.is_some());
        let on_the_wire = |bytes: usize| i32::try_from(bytes.max(1)).unwrap_or(i32::MAX);

        let partition = |(index, range): (PartitionIndex, &Range)| FetchPartition {
            partition: index.0,
            fetch_offset: range.from.0,
            partition_max_bytes: on_the_wire(range.bytes.unwrap_or(partition_bytes)),
            ..FetchPartition::default()
        };
        let topics = by_topic(ranges.iter().copied()).into_iter().map(|(topic, ranges)| FetchTopic {
            topic,
            partitions: ranges.into_iter().map(partition).collect(),
            ..FetchTopic::default()
        });
        FetchRequest {
            max_wait_ms: 0,
            min_bytes: 1,
            max_bytes: on_the_wire(if are_sizes_given { ANSWER_BYTES_MAX } else { share_bytes }),
            topics: topics.collect(),
            ..FetchRequest::default()
        }
    }
}

/// Adds the portions of an answer.
fn read(
    fetcher: &BulkFetcher,
    response: &FetchResponse<'_>,
    ranges: &[Asked<'_, Range>],
    portions: &mut PerPartition<Portion>,
) {
    let ranges: BTreeMap<&TopicPartition, &Range> = ranges.iter().copied().collect();
    // Only the first batch of an answer may exceed the limits, so only an answer without any records shows
    // that a log has none.
    let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
    let has_records = results.any(|result| !result.records.unwrap_or_default().is_empty());

    for topic in &response.responses {
        for result in &topic.partitions {
            let partition = TopicPartition::new(topic.topic, PartitionIndex(result.partition_index));
            let Some(range) = ranges.get(&partition) else { continue };
            let refused = |code| Err(ClientError::refused(partition.to_string(), code, None));
            let end = Offset(result.high_watermark);
            let bytes = result.records.unwrap_or_default();

            let portion = match result.error_code {
                ErrorCode::None => match Fetched::new(partition.clone(), range.from, fetcher.copy(bytes)) {
                    Ok(Some(fetched)) => Ok(Portion::Batches { fetched, end }),
                    Ok(None) if response.throttle_time_ms > 0 => Ok(Portion::Postponed),
                    Ok(None) if !has_records => Ok(Portion::Empty { end }),
                    Ok(None) => Ok(Portion::NoRoom { end }),
                    Err(error) => Err(error),
                },
                ErrorCode::OffsetOutOfRange => Ok(Portion::OutOfRange),
                // If a broker does not know the partition, another one may have become its leader.
                ErrorCode::UnknownTopicOrPartition => refused(ErrorCode::NotLeaderOrFollower),
                code => refused(code),
            };
            portions.insert(partition, portion);
        }
    }
}
