//! Consumers that read records as soon as they are written.

use std::collections::VecDeque;
use std::time::Instant;

use milepost_batch::{BatchView, Codec};
use milepost_measure::Metric;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::{DecodeError, EncodeError, ErrorCode, decode_response, encode_request};

use crate::client::{CLIENT_ID, Client};
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::{Prepared, Rounds, Running, Workload};
use crate::error::BenchError;
use crate::load::{Arrived, Next, Traffic};
use crate::produce::{self, Producing};
use crate::schedule::{Pace, Schedule};
use crate::tally::{Outcome, Tally};

/// The last version in which requests name topics. Both servers support it.
const FETCH_VERSION: i16 = 12;
/// The defaults of Kafka's consumers.
const MAX_WAIT_MS: i32 = 500;
const PARTITION_BYTES_MAX: i32 = 1 << 20;
/// Records in each batch, and the bytes of each.
pub(super) const RECORDS: u32 = 16;
pub(super) const RECORD_BYTES: u32 = 1000;
/// The most batches of a partition that are written or being written, and not read yet.
pub(super) const UNREAD_MAX: usize = 5;

pub(super) const ONE_PARTITION: Workload = Workload {
    name: "tail-1",
    description: "A producer writes batches of 16 records of 1,000 bytes to one partition, and a consumer reads them at once. At most 5 \
                  batches are on their way. Latencies are from producer to consumer; a request is a batch.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 1),
};

pub(super) const MANY_PARTITIONS: Workload = Workload {
    name: "tail-16",
    description: "The same with 16 partitions, each with its own producer and consumer.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server, 16),
};

pub(super) const ENCRYPTED: Workload = Workload {
    name: "tail-16-tls",
    description: "The same with 16 partitions and TLS.",
    protocol: Protocol::Tls,
    ..MANY_PARTITIONS
};

fn prepare(server: &Server, partitions: u32) -> Prepared {
    let mut client = Client::connect(server.address())?;
    let traffic = Tail::prepare(&mut client, format!("bench-tail-{partitions}"), partitions)?;
    Running::boxed(server, &traffic.addresses(), UNREAD_MAX, traffic, Metric::MegabytesPerSecond)
}

/// Connection 2 × n is the producer of partition n, and the next one its consumer.
pub(super) struct Tail {
    producing: Producing,
    partitions: Vec<Partition>,
    /// With `None`, producers write as fast as their consumers read.
    pace: Option<Pace>,
    /// Producers that may write again.
    unblocked: Vec<usize>,
}

/// A partition that only this program writes to, so the offsets of its batches are known in advance.
#[derive(Default)]
struct Partition {
    /// The address of its leader.
    leader: String,
    /// When its batches are due, if the rate is fixed.
    schedule: Option<Schedule>,
    /// The end offset of each batch that is not read yet, and when its latency began.
    unread: VecDeque<(i64, Instant)>,
    /// The offset of the next batch that is written.
    end: i64,
    /// The offset that the consumer reads next.
    position: i64,
    is_fetching: bool,
}

impl Tail {
    /// Creates the topic unless it exists.
    pub(super) fn prepare(client: &mut Client, topic: String, partitions: u32) -> Result<Self, BenchError> {
        let batch = produce::batch(RECORDS, RECORD_BYTES, Codec::None);
        let (producing, leaders) = Producing::prepare(client, topic, partitions, batch)?;
        let partitions =
            leaders.into_iter().map(|leader| Partition { leader, ..Partition::default() }).collect();
        Ok(Self { producing, partitions, pace: None, unblocked: Vec::new() })
    }

    /// From the next run on, each producer writes at this pace, however far its consumer is behind.
    pub(super) fn set_pace(&mut self, pace: Pace) {
        self.pace = Some(pace);
    }

    /// The producers write these batches in turn. Each must have [`RECORDS`] records.
    pub(super) fn with_batches(self, batches: Vec<Vec<u8>>) -> Self {
        Self { producing: self.producing.with_batches(batches), ..self }
    }

    /// The address of each connection.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.partitions
            .iter()
            .flat_map(|partition| [partition.leader.clone(), partition.leader.clone()])
            .collect()
    }

    fn fetch(&self, index: usize, correlation_id: i32, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let partition = FetchPartition {
            partition: i32::try_from(index).unwrap_or(i32::MAX),
            fetch_offset: self.partitions[index].position,
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic: self.producing.topic(),
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        let request = FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        encode_request(out, &request, FETCH_VERSION, correlation_id, Some(CLIENT_ID))
    }

    fn fetched(&mut self, index: usize, response: Arrived<'_>, tally: &mut Tally) -> Result<(), DecodeError> {
        let fetched: FetchResponse<'_> = decode_response(response.frame, FETCH_VERSION)?.1;
        let found = fetched.responses.first().and_then(|topic| topic.partitions.first());
        let code = found.map_or(fetched.error_code, |partition| partition.error_code);
        if code != ErrorCode::None {
            tally.add(response.latency(), &Outcome::from_code(code));
        }
        let partition = &mut self.partitions[index];
        partition.is_fetching = false;
        let mut rest = found.and_then(|partition| partition.records).unwrap_or_default();
        // The last batch may be cut off. It is read again.
        while let Ok((batch, behind)) = BatchView::parse(rest) {
            partition.position = batch.next_offset().0;
            let units = batch.size_bytes() as u64;
            while let Some((_, sent)) = partition.unread.pop_front_if(|(end, _)| *end <= partition.position) {
                tally.add(response.now.saturating_duration_since(sent), &Outcome { units, error: None });
            }
            rest = behind;
        }
        self.unblocked.push(2 * index);
        Ok(())
    }
}

impl Traffic for Tail {
    fn start(&mut self, now: Instant) {
        // Batches that were left over when the last run ended did not wait for the server.
        for (_, sent) in self.partitions.iter_mut().flat_map(|partition| &mut partition.unread) {
            *sent = now;
        }

        let count = self.partitions.len();
        for (index, partition) in self.partitions.iter_mut().enumerate() {
            partition.schedule = self.pace.map(|pace| Schedule::staggered(now, pace, index, count));
        }
    }

    fn request(
        &mut self,
        connection: usize,
        correlation_id: i32,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        let index = connection / 2;
        if connection % 2 == 1 {
            if self.partitions[index].is_fetching {
                return Ok(Next::Idle);
            }
            self.fetch(index, correlation_id, out)?;
            self.partitions[index].is_fetching = true;
            return Ok(Next::Send);
        }
        let partition = &mut self.partitions[index];
        let latency_begin = match &mut partition.schedule {
            Some(schedule) => match schedule.take(now) {
                Ok(begin) => begin,
                Err(next) => return Ok(next),
            },
            None if partition.unread.len() >= UNREAD_MAX => return Ok(Next::Idle),
            None => now,
        };
        partition.end += i64::from(RECORDS);
        partition.unread.push_back((partition.end, latency_begin));
        self.producing.encode(index, correlation_id, out)?;
        Ok(Next::Send)
    }

    fn response(&mut self, response: Arrived<'_>, tally: &mut Tally) -> Result<(), DecodeError> {
        if response.connection % 2 == 1 {
            return self.fetched(response.connection / 2, response, tally);
        }
        let outcome = self.producing.decode(response.frame)?;
        if outcome.error.is_some() {
            tally.add(response.latency(), &outcome);
        }
        Ok(())
    }

    fn unblocked(&mut self) -> Option<usize> {
        self.unblocked.pop()
    }

    fn is_done(&self) -> bool {
        let has_read_all = |partition: &Partition| {
            partition.schedule.is_some_and(|schedule| schedule.has_ended()) && partition.unread.is_empty()
        };
        self.partitions.iter().all(has_read_all)
    }
}
