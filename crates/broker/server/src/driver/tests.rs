//! The driver over a real node, without sockets.

use milepost_batch::{BatchBuilder, BatchOptions};
use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_model::Offset;
use milepost_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milepost_wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use milepost_wire::{Request, encode_request};

use super::*;
use crate::{SystemClock, SystemRandom};
use milepost_config::Loader;
use milepost_config::log_settings;
use milepost_node::Session;
use milepost_node::{Admission, Node};

/// A server that has done all it can do without other threads.
pub(crate) fn start(disk: &MemoryDisk, flags: &[&str]) -> Rc<Shared> {
    let mut loader = Loader::default();
    loader.flag("offsets.topic.num.partitions=1").unwrap();
    for flag in flags.iter() {
        loader.flag(flag).unwrap();
    }
    let settings = loader.finish().unwrap();
    let (engine, logs, clock) =
        (MemoryEngine::open(disk).unwrap(), log_settings(&settings), SystemClock::default());
    let (node, _) = Node::start(engine, settings, logs, Box::new(SystemRandom), clock.now()).unwrap();
    let shared = Shared::new(node, clock, Vec::new(), None).unwrap();
    settle(&shared);
    shared
}

fn settle(shared: &Shared) {
    while step(shared) {}
}

/// Passes a request of a new connection to the node.
fn admit<'a>(shared: &Shared, version: i16, request: &impl Request<'a>) {
    let mut frame = Vec::new();
    encode_request(&mut frame, request, version, 1, None).unwrap();
    let mut node = shared.node.borrow_mut();
    let connection = node.connect(Session::default());
    assert_eq!(node.admit(shared.clock.now(), connection, &frame[4..]), Admission::Admitted);
}

fn create_topic(shared: &Shared, num_partitions: i32) {
    let topic = CreatableTopic { name: "t", num_partitions, replication_factor: 1, ..Default::default() };
    admit(shared, 7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    settle(shared);
}

fn run_tasks(main: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, main);
}

#[test]
fn requests_give_extra_steps_to_a_cleaner_that_is_behind() {
    let flags = ["log.cleanup.policy=compact", "log.segment.bytes=1048576", "log.cleaner.backoff.ms=0"];
    let shared = start(&MemoryDisk::new(), &flags);
    create_topic(&shared, 1);
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(shared.clock.now().wall, Some(b"key"), Some(&vec![0; 1_000_000]), &[]).unwrap();
    let batch = builder.build(Offset::ZERO);
    let data = PartitionProduceData { index: 0, records: Some(&batch) };
    let topic = TopicProduceData { name: "t", partition_data: vec![data], ..Default::default() };
    let produce =
        ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
    (0..28).for_each(|_| admit(&shared, 9, &produce));
    step(&shared);
    let is_behind = || shared.node.borrow_mut().catch_up_cleaning(shared.clock.now());
    run_tasks(async {
        note_admitted(&shared, EARLY_STEP_BYTES).await;
        assert!(is_behind(), "a small request pays for only a few steps");
        note_admitted(&shared, batch.len()).await;
        assert!(!is_behind());
    });
}

#[test]
fn another_thread_decompresses_a_large_batch_of_a_load() {
    let disk = MemoryDisk::new();
    let first = start(&disk, &["offsets.topic.compression.codec=2"]);
    create_topic(&first, 300);
    let metadata = "x".repeat(4_000);
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some(&metadata),
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "t",
        partitions: (0..300).map(partition).collect(),
        ..Default::default()
    };
    admit(&first, 9, &OffsetCommitRequest { group_id: "g", topics: vec![topic], ..Default::default() });
    settle(&first);
    disk.crash();
    drop(first);

    let shared = start(&disk, &[]);
    let loading = || shared.node.borrow_mut().counters().partitions.loading;
    assert_eq!(loading(), 1, "the steps leave the batch alone");
    run_tasks(async {
        deliver(&shared);
        let loaded = async {
            while loading() > 0 {
                shared.work.notified().await;
                settle(&shared);
            }
        };
        // Only a failure waits this long.
        tokio::time::timeout(std::time::Duration::from_secs(60), loaded).await.expect("the load ends");
    });
    assert_eq!(shared.node.borrow_mut().counters().census.offsets, 300);
}

#[test]
fn one_other_thread_compiles_costly_regular_expressions() {
    let shared = start(&MemoryDisk::new(), &[]);
    for regex in ["a{1}", "a{2}", "a{3}"] {
        let heartbeat = ConsumerGroupHeartbeatRequest {
            group_id: regex,
            member_id: "m",
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some(regex),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        admit(&shared, 1, &heartbeat);
    }
    settle(&shared);
    let groups = || shared.node.borrow_mut().counters().census.groups.values().sum::<u64>();
    assert_eq!(groups(), 0, "the steps leave the expressions alone");
    run_tasks(async {
        let joined = async {
            while groups() < 3 {
                deliver(&shared);
                assert!(shared.node.borrow_mut().take_job().is_none(), "one expression at a time");
                shared.work.notified().await;
                settle(&shared);
            }
        };
        // Only a failure waits this long.
        tokio::time::timeout(std::time::Duration::from_secs(60), joined).await.expect("all members join");
    });
}
