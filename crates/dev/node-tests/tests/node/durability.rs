//! What outlives a crash, how a stop goes, and what a full disk changes.

use milepost_engine::{Pace, Space};
use milepost_node::Phase;
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
};
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use milepost_wire::messages::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use milepost_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milepost_wire::messages::join_group::JoinGroupResponse;
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};
use milepost_wire::messages::produce::ProduceResponse;

use crate::node::harness::{Broker, Client, batch, produce_request};
use crate::node::members::{AT_ONCE, heartbeat, join, join_alone};

fn commit_request(position: i64) -> OffsetCommitRequest<'static> {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: position, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t", partitions, ..Default::default() }];
    OffsetCommitRequest { group_id: "g", topics, ..OffsetCommitRequest::default() }
}

fn commit(broker: &mut Broker, position: i64) -> ErrorCode {
    let frame = broker.ask(8, &commit_request(position));
    frame.read::<OffsetCommitResponse<'_>>().topics[0].partitions[0].error_code
}

fn offset_fetch_request(group_id: &str) -> OffsetFetchRequest<'_> {
    let topics = vec![OffsetFetchRequestTopic { name: "t", partition_indexes: vec![0] }];
    OffsetFetchRequest { group_id, topics: Some(topics), ..OffsetFetchRequest::default() }
}

fn committed(broker: &mut Broker) -> i64 {
    committed_by(broker, "g")
}

fn committed_by(broker: &mut Broker, group_id: &str) -> i64 {
    let frame = broker.ask(5, &offset_fetch_request(group_id));
    frame.read::<OffsetFetchResponse<'_>>().topics[0].partitions[0].committed_offset
}

fn fetch_request(offset: i64, max_wait_ms: i32) -> FetchRequest<'static> {
    let partition =
        FetchPartition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        topics: vec![FetchTopic { topic: "t", partitions: vec![partition], ..FetchTopic::default() }],
        ..FetchRequest::default()
    }
}

/// High watermark and bytes that a fetch from the beginning finds.
fn fetched(broker: &mut Broker) -> (i64, usize) {
    let frame = broker.ask(12, &fetch_request(0, 0));
    let response: FetchResponse<'_> = frame.read();
    let data = &response.responses[0].partitions[0];
    (data.high_watermark, data.records.expect("never null").len())
}

#[test]
fn a_crash_keeps_everything_acknowledged_and_nothing_else() {
    let mut broker = Broker::start(&[AT_ONCE]);
    let id = broker.create_topic("t", 1);
    let bytes = batch(&["a"]);
    for round in 0..10 {
        assert_eq!(broker.produce("t", 0, &bytes), Ok(round));
        assert_eq!(commit(&mut broker, round + 1), ErrorCode::None);
        // These are in flight when the power goes, and nobody is told that they landed.
        broker.disk.set_pace(Pace::Held);
        let client = broker.main();
        broker.send(client, 9, &produce_request("t", 0, &bytes));
        broker.send(client, 8, &commit_request(1000));
        broker.settle();
        assert!(broker.answer(client).is_none());
        broker.disk.set_pace(Pace::AtOnce);
        broker.crash();
        assert_eq!(fetched(&mut broker).0, round + 1);
        assert_eq!(committed(&mut broker), round + 1);
    }
    let frame = broker.ask(12, &MetadataRequest { topics: None, ..MetadataRequest::default() });
    let topics = frame.read::<MetadataResponse<'_>>().topics;
    assert_eq!((topics[1].name, topics[1].topic_id), (Some("t"), id));
}

#[test]
fn a_kill_keeps_everything_acknowledged() {
    let mut broker = Broker::start(&[AT_ONCE]);
    broker.create_topic("t", 1);
    let member = join_alone(&mut broker, "live");
    assert_eq!(broker.produce("t", 0, &batch(&["a"])), Ok(0));
    assert_eq!(commit(&mut broker, 1), ErrorCode::None);
    let before = fetched(&mut broker);
    broker.kill();
    assert_eq!(fetched(&mut broker), before);
    assert_eq!(committed(&mut broker), 1);
    assert_eq!(heartbeat(&mut broker, "live", &member, 1), ErrorCode::None, "members stay");
}

#[test]
fn a_stop_answers_everyone_who_waits() {
    let mut broker = Broker::start(&["group.initial.rebalance.delay.ms=3000"]);
    broker.create_topic("t", 1);
    let [joiner, consumer, producer, committer] = [(); 4].map(|()| broker.connect());
    broker.send(joiner, 3, &join("live", ""));
    broker.send(consumer, 12, &fetch_request(0, 30_000));
    broker.settle();
    broker.disk.set_pace(Pace::Held);
    let bytes = batch(&["a"]);
    broker.send(producer, 9, &produce_request("t", 0, &bytes));
    broker.send(committer, 8, &commit_request(7));
    broker.settle();
    broker.disk.set_pace(Pace::AtOnce);
    broker.disk.complete();
    broker.stop();
    let frame = broker.answer(joiner).expect("an answer");
    assert_eq!(frame.read::<JoinGroupResponse<'_>>().error_code, ErrorCode::NotCoordinator);
    let frame = broker.answer(consumer).expect("an answer");
    let response: FetchResponse<'_> = frame.read();
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::None);
    let frame = broker.answer(producer).expect("an answer");
    let response: ProduceResponse<'_> = frame.read();
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
    let frame = broker.answer(committer).expect("an answer");
    assert_eq!(frame.read::<OffsetCommitResponse<'_>>().topics[0].partitions[0].error_code, ErrorCode::None);
    assert!(!broker.accepts_more(joiner), "nothing is admitted any more");
    broker.start_again();
    assert_eq!((fetched(&mut broker).0, committed(&mut broker)), (1, 7));
}

#[test]
fn a_stop_waits_for_the_disk_without_spinning() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    broker.disk.set_pace(Pace::Held);
    let client = broker.main();
    let bytes = batch(&["a"]);
    broker.send(client, 9, &produce_request("t", 0, &bytes));
    broker.settle();
    broker.begin_stop();
    assert!(!broker.step(), "there is nothing to do until the disk is done");
    assert_eq!(broker.phase(), Phase::Stopping);
    assert!(broker.answer(client).is_none());
    broker.disk.complete();
    broker.step();
    assert!(broker.answer(client).is_some());
}

#[test]
fn a_stop_waits_for_a_disk_that_is_behind_with_its_segments() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    broker.disk.begin_backlog();
    let client = broker.main();
    broker.send(client, 9, &produce_request("t", 0, &batch(&["a"])));
    broker.begin_stop();
    broker.settle();
    assert!(broker.answer(client).is_none());
    broker.disk.complete();
    broker.stop();
    let frame = broker.answer(client).expect("an answer");
    let response: ProduceResponse<'_> = frame.read();
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::None);
}

#[test]
fn a_poisoned_disk_ends_the_node_and_acknowledges_nothing() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    broker.disk.set_pace(Pace::Held);
    let client = broker.main();
    let bytes = batch(&["a"]);
    broker.send(client, 9, &produce_request("t", 0, &bytes));
    broker.settle();
    broker.disk.poison("the device is gone");
    broker.step();
    assert!(matches!(broker.phase(), Phase::Failed(_)));
    assert!(broker.answer(client).is_none());
    assert!(!broker.accepts_more(client));
}

#[test]
fn a_full_disk_refuses_writes_serves_the_rest_and_heals() {
    let mut broker = Broker::start(&[AT_ONCE]);
    broker.create_topic("t", 1);
    let member = join_alone(&mut broker, "live");
    let bytes = batch(&["a"]);
    assert_eq!(broker.produce("t", 0, &bytes), Ok(0));
    assert_eq!(commit(&mut broker, 1), ErrorCode::None);
    let before = fetched(&mut broker);

    broker.set_space(Space::Full);
    assert_eq!(broker.produce("t", 0, &bytes), Err(ErrorCode::KafkaStorageError));
    assert_eq!(commit(&mut broker, 2), ErrorCode::CoordinatorNotAvailable);
    let topics = vec![CreatableTopic {
        name: "u",
        num_partitions: 1,
        replication_factor: 1,
        ..CreatableTopic::default()
    }];
    let frame = broker.ask(7, &CreateTopicsRequest { topics, ..CreateTopicsRequest::default() });
    assert_eq!(frame.read::<CreateTopicsResponse<'_>>().topics[0].error_code, ErrorCode::KafkaStorageError);
    assert_eq!(fetched(&mut broker), before);
    assert_eq!(committed(&mut broker), 1, "nothing is stored that was refused");
    assert_eq!(heartbeat(&mut broker, "live", &member, 1), ErrorCode::None);

    broker.set_space(Space::Ready);
    assert_eq!(broker.produce("t", 0, &bytes), Ok(1));
    assert_eq!(commit(&mut broker, 2), ErrorCode::None);
    broker.crash();
    assert_eq!((fetched(&mut broker).0, committed(&mut broker)), (2, 2));
}

/// A node whose disk became full under load: commit 2 of `g` was in flight, commit 3 waited for the next
/// round, and commit 4 had just arrived. The group `idle` is in the same shard and has committed 7.
fn filled_while_committing() -> (Broker, [Client; 3]) {
    let mut broker = Broker::start(&["offsets.topic.num.partitions=1"]);
    broker.create_topic("t", 1);
    broker.ask(8, &OffsetCommitRequest { group_id: "idle", ..commit_request(7) });
    let clients = [broker.connect(), broker.connect(), broker.connect()];
    broker.disk.set_pace(Pace::Held);
    for (client, position) in clients.into_iter().zip(2..) {
        broker.settle();
        broker.send(client, 8, &commit_request(position));
    }
    broker.disk.complete();
    broker.disk.set_pace(Pace::AtOnce);
    broker.set_space(Space::Full);
    (broker, clients)
}

#[test]
fn commits_that_wait_for_space_do_not_block_other_groups_of_their_shard() {
    let (mut broker, _) = filled_while_committing();
    assert_eq!(committed_by(&mut broker, "idle"), 7);
    assert_eq!(commit(&mut broker, 5), ErrorCode::CoordinatorNotAvailable, "a new commit is refused at once");
}

#[test]
fn commits_that_wait_for_space_time_out_and_hide_the_offsets_of_their_group_until_they_are_durable() {
    const COMMIT_TIMEOUT_MS: u64 = 5_000;
    let (mut broker, clients) = filled_while_committing();
    let reader = broker.main();
    broker.send(reader, 5, &offset_fetch_request("g"));
    broker.pass_ms(COMMIT_TIMEOUT_MS);
    let codes = clients.map(|client| {
        let frame = broker.answer(client).expect("an answer");
        frame.read::<OffsetCommitResponse<'_>>().topics[0].partitions[0].error_code
    });
    let timed_out = ErrorCode::CoordinatorNotAvailable;
    assert_eq!(codes, [ErrorCode::None, timed_out, timed_out]);
    let frame = broker.answer(reader).expect("the request timed out");
    assert_eq!(frame.read::<OffsetFetchResponse<'_>>().error_code, ErrorCode::NotCoordinator);

    broker.set_space(Space::Ready);
    assert_eq!(committed(&mut broker), 4);
    broker.crash();
    assert_eq!(committed(&mut broker), 4);
}

#[test]
fn work_that_waits_for_room_waits_quietly() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    let client = broker.main();
    let bytes = batch(&["a"]);
    // The node does not know yet that the disk is full, so it takes this.
    broker.disk.set_space(Space::Full);
    broker.send(client, 9, &produce_request("t", 0, &bytes));
    assert!(!broker.step(), "a step would find the disk as full as this one did");
    let next = broker.next_deadline().expect("it looks again");
    assert!(next.ms_since(broker.now().monotonic) <= 500);
    assert!(broker.answer(client).is_none());
    broker.set_space(Space::Ready);
    let frame = broker.answer(client).expect("there is room again");
    let code = frame.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::None);
}

#[test]
fn a_crash_between_a_topics_deletion_and_its_offsets_leaves_nothing_to_inherit() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    assert_eq!(commit(&mut broker, 7), ErrorCode::None);
    broker.disk.set_pace(Pace::Held);
    let client = broker.main();
    broker.send(client, 1, &DeleteTopicsRequest { topic_names: vec!["t"], ..Default::default() });
    broker.settle();
    broker.disk.complete();
    // The deletion is durable and answered; the tombstones of its offsets are in flight when the power goes.
    broker.settle();
    let frame = broker.answer(client).expect("the deletion is durable");
    assert_eq!(frame.read::<DeleteTopicsResponse<'_>>().responses[0].error_code, ErrorCode::None);
    broker.disk.set_pace(Pace::AtOnce);
    broker.crash();
    assert_eq!(broker.counters().census.offsets, 0, "they were written again");
    broker.create_topic("t", 1);
    assert_eq!(committed(&mut broker), -1, "the new topic begins without a position");
}

#[test]
fn a_node_stops_on_a_full_disk_and_says_what_it_could_not_keep() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    assert_eq!(broker.produce("t", 0, &batch(&["kept"])), Ok(0));
    let client = broker.main();
    let bytes = batch(&["a"]);
    broker.disk.set_space(Space::Full);
    broker.send(client, 9, &produce_request("t", 0, &bytes));
    broker.settle();
    broker.stop();
    let frame = broker.answer(client).expect("an answer");
    let code = frame.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::KafkaStorageError);
    broker.disk.set_space(Space::Ready);
    broker.start_again();
    assert_eq!(fetched(&mut broker).0, 1);
}

#[test]
fn a_folder_remembers_how_many_coordinators_it_has() {
    let mut broker = Broker::start(&[]);
    let frame = broker.ask(12, &MetadataRequest { topics: None, ..MetadataRequest::default() });
    assert_eq!(frame.read::<MetadataResponse<'_>>().topics[0].partitions.len(), 3);
    broker.stop();
    let refused = broker.restart_with("offsets.topic.num.partitions=4").unwrap_err();
    assert!(refused.contains("cannot be changed"), "{refused}");
}

/// One request of each kind that waits for the metadata log, each of its own client.
fn ask_for_metadata(broker: &mut Broker) -> [Client; 5] {
    let clients = [(); 5].map(|()| broker.connect());
    let topics =
        vec![CreatableTopic { name: "u", num_partitions: 1, replication_factor: 1, ..Default::default() }];
    broker.send(clients[0], 7, &CreateTopicsRequest { topics, timeout_ms: 5_000, ..Default::default() });
    let request = DeleteTopicsRequest { topic_names: vec!["t"], timeout_ms: 5_000, ..Default::default() };
    broker.send(clients[1], 5, &request);
    let topics = vec![CreatePartitionsTopic { name: "grows", count: 2, assignments: None }];
    broker.send(clients[2], 3, &CreatePartitionsRequest { topics, timeout_ms: 5_000, validate_only: false });
    let configs = vec![AlterableConfig { name: "retention.ms", config_operation: 0, value: Some("1") }];
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "altered", configs }];
    broker.send(clients[3], 1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
    broker.send(clients[4], 4, &InitProducerIdRequest::default());
    broker.settle();
    clients
}

/// What they are told.
fn told(broker: &mut Broker, clients: [Client; 5]) -> [Option<ErrorCode>; 5] {
    let [created, deleted, grown, altered, producer] = clients.map(|client| broker.answer(client));
    [
        created.map(|frame| frame.read::<CreateTopicsResponse<'_>>().topics[0].error_code),
        deleted.map(|frame| frame.read::<DeleteTopicsResponse<'_>>().responses[0].error_code),
        grown.map(|frame| frame.read::<CreatePartitionsResponse<'_>>().results[0].error_code),
        altered.map(|frame| frame.read::<IncrementalAlterConfigsResponse<'_>>().responses[0].error_code),
        producer.map(|frame| frame.read::<InitProducerIdResponse>().error_code),
    ]
}

fn with_topics() -> Broker {
    // Otherwise CreatePartitions waits for the coordinators first.
    let mut broker = Broker::start(&["milepost.init.offsets.enable=false"]);
    for topic in ["t", "grows", "altered"] {
        broker.create_topic(topic, 1);
    }
    broker
}

#[test]
fn a_stop_answers_who_waits_for_the_metadata_log() {
    let mut broker = with_topics();
    // The node does not know yet that the disk is full, so it takes these.
    broker.disk.set_space(Space::Full);
    let clients = ask_for_metadata(&mut broker);
    assert_eq!(told(&mut broker, clients), [None; 5]);
    broker.stop();
    let failed = Some(ErrorCode::KafkaStorageError);
    let no_id = Some(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(told(&mut broker, clients), [failed, failed, failed, failed, no_id]);
}

#[test]
fn who_waits_for_the_metadata_log_waits_no_longer_than_it_said() {
    let mut broker = with_topics();
    broker.disk.set_pace(Pace::Held);
    let clients = ask_for_metadata(&mut broker);
    broker.pass_ms(4_999);
    assert_eq!(told(&mut broker, clients), [None; 5]);
    broker.pass_ms(1);
    let late = Some(ErrorCode::RequestTimedOut);
    assert_eq!(told(&mut broker, clients), [late, late, late, None, None]);
    // These requests do not say how long they wait.
    broker.pass_ms(25_000);
    let no_id = Some(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(told(&mut broker, clients), [None, None, None, late, no_id]);
    broker.disk.set_pace(Pace::AtOnce);
    broker.disk.complete();
    broker.settle();
    assert_eq!(told(&mut broker, clients), [None; 5], "each is answered once");
}

/// The server reports long parts of a step by these names.
#[test]
fn each_part_of_a_step_has_a_name() {
    let mut broker = Broker::start(&[]);
    let idle = [
        "writing segments and checkpoints",
        "answering requests",
        "deadlines of groups",
        "deadlines of transactions",
        "writing markers",
        "creating and deleting logs",
        "loading coordinators",
        "answering requests",
        "writing the records of coordinators",
        "answering requests",
        "writing the journal",
        "compaction",
        "stopping",
    ];
    let mut parts = broker.step_parts();
    parts.dedup();
    assert_eq!(parts, idle);
    let client = broker.main();
    broker.send(client, 5, &CreateTopicsRequest::default());
    assert!(!broker.step_parts().contains(&"changes of topics"), "nothing is created");
    let topic = CreatableTopic { name: "t", num_partitions: 1, replication_factor: 1, ..Default::default() };
    broker.send(client, 5, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    assert!(broker.step_parts().contains(&"changes of topics"));
}
