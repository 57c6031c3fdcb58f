//! `bench produce`: producers write batches as fast as the server accepts them.

use std::time::{Duration, Instant};

use milepost_batch::{BatchBuilder, BatchOptions, Codec};
use milepost_model::{Offset, Timestamp};
use milepost_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use milepost_wire::{ApiKey, DecodeError, EncodeError, ErrorCode, decode_response, encode_request};

use crate::client::{CLIENT_ID, Client};
use crate::cluster;
use crate::error::BenchError;
use crate::load::{Arrived, Load, Next, Traffic};
use crate::report::{self, Report, Verdict};
use crate::tally::{Outcome, Tally};

/// The last version in which requests name topics; later ones have their ids.
const PRODUCE_VERSION_MAX: i16 = 12;
/// How long the server may wait for replicas.
const PRODUCE_TIMEOUT_MS: i32 = 30_000;

/// The flags of `produce`.
#[derive(Debug, clap::Args)]
pub(crate) struct Produce {
    /// Address of any broker of the cluster
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap: String,
    /// Partitions of the topic, each with its own connection
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions: u32,
    /// Batches in flight on each connection
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    in_flight: u32,
    /// Bytes of the value of each record
    #[arg(long, default_value_t = 1000, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    record_bytes: u32,
    /// Records in each batch
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    records: u32,
    /// Seconds to measure
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Seconds to run before measuring
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(0..=3600))]
    warm_up_seconds: u64,
    /// Topic to write to, created if it does not exist [default: bench-produce-PARTITIONS]
    #[arg(long)]
    topic: Option<String>,
}

/// Measures and reports.
pub(crate) fn run(produce: &Produce) -> Result<Report, BenchError> {
    let mut client = Client::connect(&produce.bootstrap)?;
    let topic = produce.topic.clone().unwrap_or_else(|| format!("bench-produce-{}", produce.partitions));
    let batch = batch(produce.records, produce.record_bytes, Codec::None);
    let bytes = batch.len();
    let (traffic, leaders) = Producing::prepare(&mut client, topic, produce.partitions, batch)?;
    let mut load = Load::open(&leaders, produce.in_flight as usize, traffic)?;
    if produce.warm_up_seconds > 0 {
        load.run(Duration::from_secs(produce.warm_up_seconds))?;
    }
    let measured = load.run(Duration::from_secs(produce.seconds))?;
    let tally = &measured.tally;
    let mut text = String::new();
    let shape = format!(
        "; {} connections, {} in flight, {bytes} bytes per batch",
        produce.partitions, produce.in_flight
    );
    report::rate(&mut text, "batches", tally.requests(), measured.time, &shape);
    report::rate(&mut text, "records", tally.requests() * u64::from(produce.records), measured.time, "");
    report::rate(&mut text, "bytes", tally.units(), measured.time, "");
    report::load(&mut text, tally, measured.shares);
    Ok(Report { text, verdict: Verdict::from_tally(tally) })
}

/// A batch of equal records.
pub(crate) fn batch(records: u32, record_bytes: u32, codec: Codec) -> Vec<u8> {
    batch_with_keys(records, record_bytes, codec, |_| None)
}

/// A batch in which each record has the key that `key_of` returns for its index.
pub(crate) fn batch_with_keys(
    records: u32,
    record_bytes: u32,
    codec: Codec,
    key_of: impl Fn(u32) -> Option<String>,
) -> Vec<u8> {
    let timestamp = wall_time();
    let mut builder = BatchBuilder::new(BatchOptions { codec, ..BatchOptions::default() });
    for index in 0..records {
        let value = value(index, record_bytes as usize);
        let key = key_of(index).map(String::into_bytes);
        // A full batch has fewer records. The report shows its size.
        if builder.append(timestamp, key.as_deref(), Some(&value), &[]).is_err() {
            break;
        }
    }
    builder.build(Offset(0))
}

/// The time of a record that is created now.
pub(crate) fn wall_time() -> Timestamp {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(now.as_millis()).unwrap_or(0))
}

/// A value like those of real topics, which compresses to a third or a quarter: JSON with numbers and names
/// that differ.
fn value(record: u32, size_bytes: usize) -> Vec<u8> {
    let mut text = String::with_capacity(size_bytes + 80);
    for field in 0.. {
        let hash = (u64::from(record) << 32 | field).wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let (user, amount) = (hash >> 40, hash % 1000);
        text.push_str(&format!(r#"{{"id":{field},"user":"u{user:x}","amount":{amount},"state":"open"}}"#));
        if text.len() >= size_bytes {
            break;
        }
    }
    text.truncate(size_bytes);
    text.into_bytes()
}

/// The same batches again and again. Each connection has a partition of its own.
pub(crate) struct Producing {
    version: i16,
    topic: String,
    /// At least one. All have the same size.
    batches: Vec<Vec<u8>>,
}

impl Producing {
    /// Creates the topic, and returns the address of the leader of each partition.
    pub(crate) fn prepare(
        client: &mut Client,
        topic: String,
        partitions: u32,
        batch: Vec<u8>,
    ) -> Result<(Self, Vec<String>), BenchError> {
        cluster::create_topic(client, &topic, partitions)?;
        let leaders = cluster::leaders(client, &topic, partitions)?;
        let version = client.version(ApiKey::Produce, PRODUCE_VERSION_MAX)?;
        Ok((Self { version, topic, batches: vec![batch] }, leaders))
    }

    /// Sends these batches in turn instead. They must have the same size.
    pub(crate) fn with_batches(self, batches: Vec<Vec<u8>>) -> Self {
        Self { batches, ..self }
    }

    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }

    /// Appends the request for one partition to `out`.
    pub(crate) fn encode(
        &self,
        partition: usize,
        correlation_id: i32,
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        let batch = &self.batches[correlation_id.unsigned_abs() as usize % self.batches.len()];
        self.encode_batch(partition, batch, correlation_id, out)
    }

    /// The same with another batch than the prepared ones.
    pub(crate) fn encode_batch(
        &self,
        partition: usize,
        batch: &[u8],
        correlation_id: i32,
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        let index = i32::try_from(partition).unwrap_or(i32::MAX);
        let partition = PartitionProduceData { index, records: Some(batch) };
        let topic = TopicProduceData {
            name: &self.topic,
            partition_data: vec![partition],
            ..TopicProduceData::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: PRODUCE_TIMEOUT_MS,
            topic_data: vec![topic],
            ..ProduceRequest::default()
        };
        encode_request(out, &request, self.version, correlation_id, Some(CLIENT_ID))
    }

    /// The outcome of such a request, in bytes.
    pub(crate) fn decode(&self, frame: &[u8]) -> Result<Outcome, DecodeError> {
        let (_, response): (i32, ProduceResponse<'_>) = decode_response(frame, self.version)?;
        let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let code = partition.map_or(ErrorCode::UnknownServerError, |partition| partition.error_code);
        let outcome = Outcome::from_code(code);
        let units = if outcome.error.is_none() { self.batches[0].len() as u64 } else { 0 };
        Ok(Outcome { units, ..outcome })
    }
}

impl Traffic for Producing {
    fn request(
        &mut self,
        connection: usize,
        correlation_id: i32,
        _now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        self.encode(connection, correlation_id, out)?;
        Ok(Next::Send)
    }

    fn response(&mut self, response: Arrived<'_>, tally: &mut Tally) -> Result<(), DecodeError> {
        tally.add(response.latency(), &self.decode(response.frame)?);
        Ok(())
    }
}
