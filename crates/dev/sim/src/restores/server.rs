//! A server on a disk that can be backed up and replaced, and requests that wait for its answer.

use std::sync::Arc;

use milepost_batch::BatchView;
use milepost_engine::{
    DocumentReader, FileSystem, LocalEngine, LocalSettings, SimulatedFileSystem, restore_epoch,
};
use milepost_log::{read_covered, read_files};
use milepost_model::{Instant, Now, ProducerEpoch, ProducerId, ProducerIdentity, Timestamp};
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::find_coordinator::FindCoordinatorRequest;
use milepost_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use milepost_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use milepost_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use milepost_wire::{ErrorCode, Request};

use crate::bugs::PlantedBug;
use crate::check::{Checked, Violation, promise};
use crate::link::{Answer, Link, failed};
use crate::rng::Rng;
use crate::servers::{NEVER_MS, Servers};
use crate::world::{CALM_STEPS_MAX, START_MS, World};

const TOPIC: &str = "orders";
const TIMEOUT_MS: i32 = 60_000;
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// The type of key in FindCoordinator.
const TRANSACTION: i8 = 1;
/// How long a start takes.
const START_TAKES_MS: u64 = 1000;

/// A batch of one record in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) checksum: u32,
    pub(super) leader_epoch: i32,
}

impl Stored {
    /// The first batch, and the bytes behind it.
    pub(super) fn parse(bytes: &[u8]) -> Checked<(Self, &[u8])> {
        let (batch, rest) = BatchView::parse(bytes).map_err(failed("a batch cannot be read"))?;
        Ok((Self { checksum: batch.crc(), leader_epoch: batch.leader_epoch().0 }, rest))
    }
}

pub(super) struct Server {
    pub(super) now: Now,
    servers: Servers,
    bug: Option<PlantedBug>,
    disk: SimulatedFileSystem,
    running: Option<Link>,
    starts: u32,
}

impl Server {
    pub(super) fn new(seed: u64, bug: Option<PlantedBug>) -> Checked<Self> {
        let mut servers = Servers::choose(seed, &mut Rng::new(seed, "settings"), NEVER_MS)?;
        if let Some(bug) = bug {
            servers.plant(bug);
        }
        let now = Now { monotonic: Instant(0), wall: Timestamp(START_MS) };
        Ok(Self { now, servers, bug, disk: SimulatedFileSystem::new(seed), running: None, starts: 0 })
    }

    fn pass_ms(&mut self, ms: u64) {
        self.now =
            Now { monotonic: self.now.monotonic.plus_ms(ms), wall: self.now.wall.plus_ms(ms.cast_signed()) };
    }

    /// Kills the server if it runs, and starts it.
    pub(super) fn start(&mut self) -> Checked {
        self.running = None;
        self.starts += 1;
        self.pass_ms(START_TAKES_MS);
        let has_clock = self.bug != Some(PlantedBug::RestoreEpochsRepeated);
        let settings = LocalSettings {
            read_covered: Some(read_covered),
            restore_epoch: if has_clock { restore_epoch(self.now.wall.0) } else { 0 },
            ..LocalSettings::small()
        };
        let engine = LocalEngine::open(Arc::new(self.disk.clone()), settings).map_err(failed("no engine"))?;
        let (node, _) = self.servers.start(engine, self.starts, self.now).map_err(failed("no node"))?;
        self.running = Some(Link::new(node));
        Ok(())
    }

    pub(super) fn back_up(&self) -> Checked<SimulatedFileSystem> {
        let backup = SimulatedFileSystem::new(self.starts.into());
        let to: Arc<dyn FileSystem> = Arc::new(backup.clone());
        let reader = DocumentReader { covered: read_covered, files: read_files };
        LocalEngine::copy_simulated(&self.disk.copy(), &to, reader).map_err(failed("no backup"))?;
        Ok(backup)
    }

    /// The server is lost with its disk. The next one gets this disk after a while.
    pub(super) fn replace_disk(&mut self, disk: SimulatedFileSystem, after_ms: u64) {
        (self.running, self.disk) = (None, disk);
        self.pass_ms(after_ms);
    }

    fn ask<'a>(&mut self, version: i16, request: &impl Request<'a>) -> Checked<Answer> {
        self.running.as_mut().expect("the server was started").send(version, request)?;
        for _ in 0..CALM_STEPS_MAX {
            self.pass_ms(1);
            if let Some(answer) = self.running.as_mut().expect("the server was started").step(self.now)? {
                return Ok(answer);
            }
        }
        Err(Violation::new("a request is not answered".to_owned()))
    }

    pub(super) fn create_topic(&mut self) -> Checked {
        let topic = CreatableTopic {
            name: TOPIC,
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: TIMEOUT_MS,
            ..CreateTopicsRequest::default()
        };
        let code = self.ask(7, &request)?.read::<CreateTopicsResponse<'_>>()?.topics[0].error_code;
        promise!(code == ErrorCode::None, "the topic cannot be created: {code}");
        Ok(())
    }

    pub(super) fn leader_epoch(&mut self) -> Checked<i32> {
        let answer = self.ask(12, &MetadataRequest { topics: None, ..MetadataRequest::default() })?;
        let response: MetadataResponse<'_> = answer.read()?;
        let partition = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        partition
            .map(|partition| partition.leader_epoch)
            .ok_or_else(|| Violation::new("no topic is listed".to_owned()))
    }

    pub(super) fn init_producer(&mut self, transactional_id: Option<&str>) -> Checked<ProducerIdentity> {
        for _ in 0..CALM_STEPS_MAX {
            if let Some(id) = transactional_id {
                let find = FindCoordinatorRequest {
                    key_type: TRANSACTION,
                    coordinator_keys: vec![id],
                    ..FindCoordinatorRequest::default()
                };
                // It creates the coordinators. Until they exist, the next request fails.
                self.ask(4, &find)?;
            }
            let request = InitProducerIdRequest {
                transactional_id,
                transaction_timeout_ms: TIMEOUT_MS,
                ..InitProducerIdRequest::default()
            };
            let given: InitProducerIdResponse = self.ask(4, &request)?.read()?;
            if !World::is_coordinator_trouble(given.error_code) {
                promise!(given.error_code == ErrorCode::None, "no producer id: {}", given.error_code);
                let (id, epoch) = (ProducerId(given.producer_id), ProducerEpoch(given.producer_epoch));
                return Ok(ProducerIdentity { id, epoch });
            }
        }
        Err(Violation::new("the coordinator does not load".to_owned()))
    }

    /// The result and the offset.
    pub(super) fn produce(&mut self, batch: &[u8]) -> Checked<(ErrorCode, i64)> {
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch) }];
        let topic_data =
            vec![TopicProduceData { name: TOPIC, partition_data, ..TopicProduceData::default() }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
        let answer = self.ask(9, &request)?;
        let response: ProduceResponse<'_> = answer.read()?;
        let result = &response.responses[0].partition_responses[0];
        Ok((result.error_code, result.base_offset))
    }

    /// Everything from this offset on.
    pub(super) fn fetch(&mut self, mut fetch_offset: i64) -> Checked<Vec<Stored>> {
        let mut found = Vec::new();
        for _ in 0..CALM_STEPS_MAX {
            let partition = FetchPartition {
                fetch_offset,
                partition_max_bytes: FETCH_BYTES_MAX,
                ..FetchPartition::default()
            };
            let topics =
                vec![FetchTopic { topic: TOPIC, partitions: vec![partition], ..FetchTopic::default() }];
            let answer = self.ask(12, &FetchRequest { topics, ..FetchRequest::default() })?;
            let response: FetchResponse<'_> = answer.read()?;
            let data = &response.responses[0].partitions[0];
            promise!(data.error_code == ErrorCode::None, "offset {fetch_offset}: {}", data.error_code);
            let mut bytes = data.records.unwrap_or_default();
            while !bytes.is_empty() {
                let (stored, rest) = Stored::parse(bytes)?;
                found.push(stored);
                (bytes, fetch_offset) = (rest, fetch_offset + 1);
            }
            if fetch_offset >= data.high_watermark {
                return Ok(found);
            }
        }
        Err(Violation::new("the log cannot be read to its end".to_owned()))
    }

    pub(super) fn end_of_epoch(&mut self, leader_epoch: i32) -> Checked<usize> {
        let partitions =
            vec![OffsetForLeaderPartition { leader_epoch, ..OffsetForLeaderPartition::default() }];
        let request = OffsetForLeaderEpochRequest {
            topics: vec![OffsetForLeaderTopic { topic: TOPIC, partitions }],
            ..OffsetForLeaderEpochRequest::default()
        };
        let answer = self.ask(4, &request)?;
        let end = answer.read::<OffsetForLeaderEpochResponse<'_>>()?.topics[0].partitions[0].end_offset;
        usize::try_from(end).map_err(|_| Violation::new(format!("epoch {leader_epoch} has no end")))
    }
}
