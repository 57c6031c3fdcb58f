//! Requests with very many records or partitions.

use milepost_batch::Codec;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use milepost_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};

use super::{Stalling, expect_successes};
use crate::client::Client;
use crate::cluster;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::{Prepared, Rounds, Scale, Workload};
use crate::error::BenchError;
use crate::produce;

const TOPIC: &str = "bench-stall";
const RECORD_BYTES: u32 = 1000;
/// Few partitions with large batches.
const DEEP: Batches = Batches { partitions: 16, records: 1000 };
/// Many partitions with small batches.
const WIDE: Batches = Batches { partitions: 5000, records: 1 };
/// The last versions in which requests name topics. Both servers support them.
const PRODUCE_VERSION: i16 = 12;
const FETCH_VERSION: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 7;

pub(crate) const PRODUCE: Workload = Workload {
    name: "stall-produce",
    description: "A client produces 1 MB to each of 16 partitions in one request, while another one sends a small request every \
                  millisecond.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Cold,
    settings: &[],
    prepare: |server, scale| producing(server, DEEP.at(scale)),
};

pub(crate) const PRODUCE_WIDE: Workload = Workload {
    name: "stall-produce-wide",
    description: "The same with 1 KB for each of 5,000 partitions.",
    prepare: |server, scale| producing(server, WIDE.at(scale)),
    ..PRODUCE
};

pub(crate) const FETCH: Workload = Workload {
    name: "stall-fetch",
    description: "The same with a request that fetches 1 MB from each of 16 partitions.",
    prepare: |server, scale| fetching(server, DEEP.at(scale)),
    ..PRODUCE
};

pub(crate) const SEARCH: Workload = Workload {
    name: "stall-list-offsets",
    description: "The same with a request that searches 5,000 partitions by time.",
    prepare: |server, scale| searching(server, WIDE.at(scale)),
    ..PRODUCE
};

/// One batch for each partition of the topic.
#[derive(Clone, Copy)]
struct Batches {
    partitions: u32,
    records: u32,
}

impl Batches {
    fn at(self, scale: Scale) -> Self {
        Self { partitions: scale.apply(self.partitions), ..self }
    }

    fn indexes(self) -> impl Iterator<Item = i32> {
        (0..).take(self.partitions as usize)
    }

    /// Creates the topic, produces once, and returns the batch.
    fn create(self, server: &Server) -> Result<Vec<u8>, BenchError> {
        let mut client = Client::connect(server.address())?;
        cluster::create_topic(&mut client, TOPIC, self.partitions)?;
        cluster::leaders(&mut client, TOPIC, self.partitions)?;
        let batch = produce::batch(self.records, RECORD_BYTES, Codec::None);
        // Kafka names the leaders before they have created their logs.
        cluster::when_ready(|| self.produce(&mut client, &batch))?;
        Ok(batch)
    }

    fn produce(self, client: &mut Client, batch: &[u8]) -> Result<(), BenchError> {
        let partition_data =
            self.indexes().map(|index| PartitionProduceData { index, records: Some(batch) }).collect();
        let topic_data = vec![TopicProduceData { name: TOPIC, partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        let response: ProduceResponse<'_> = client.call(&request, PRODUCE_VERSION)?;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        expect_successes(self.partitions, partitions.map(|partition| partition.error_code))
    }
}

fn producing(server: &Server, batches: Batches) -> Prepared {
    let batch = batches.create(server)?;
    Stalling::boxed(server, move |client| batches.produce(client, &batch))
}

fn fetching(server: &Server, batches: Batches) -> Prepared {
    batches.create(server)?;
    Stalling::boxed(server, move |client| {
        let first =
            |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
        let partitions = batches.indexes().map(first).collect();
        let topics = vec![FetchTopic { topic: TOPIC, partitions, ..FetchTopic::default() }];
        let request = FetchRequest { topics, ..FetchRequest::default() };
        let response: FetchResponse<'_> = client.call(&request, FETCH_VERSION)?;
        let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
        expect_successes(batches.partitions, partitions().map(|partition| partition.error_code))?;
        let filled =
            partitions().filter(|partition| partition.records.is_some_and(|bytes| !bytes.is_empty()));
        expect_successes(batches.partitions, filled.map(|partition| partition.error_code))
    })
}

fn searching(server: &Server, batches: Batches) -> Prepared {
    batches.create(server)?;
    Stalling::boxed(server, move |client| {
        let search =
            |partition_index| ListOffsetsPartition { partition_index, timestamp: 1, ..Default::default() };
        let topic = ListOffsetsTopic { name: TOPIC, partitions: batches.indexes().map(search).collect() };
        let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let response: ListOffsetsResponse<'_> = client.call(&request, LIST_OFFSETS_VERSION)?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        expect_successes(batches.partitions, partitions.map(|partition| partition.error_code))
    })
}
