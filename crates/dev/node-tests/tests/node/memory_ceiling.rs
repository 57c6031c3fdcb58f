//! `milepost.memory.max.bytes`: a full server refuses what is new, and serves what it has.

use milepost_model::Room;
use milepost_wire::ErrorCode;
use milepost_wire::ErrorCode::{GroupMaxSizeReached, InvalidCommitOffsetSize, PolicyViolation};
use milepost_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use milepost_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
};
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use milepost_wire::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use milepost_wire::messages::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::sync_group::SyncGroupResponse;

use crate::node::consumer_groups::{beat, joining, staying};
use crate::node::harness::{Broker, batch, numbered_batch};
use crate::node::log_capture::log_of;
use crate::node::members::{AT_ONCE, heartbeat, join, join_alone, sync};
use crate::node::{transaction_requests, transactional_offsets};

/// The state gets half of it.
pub(crate) const SMALLEST: &str = "milepost.memory.max.bytes=16777216";
pub(crate) const STATE_BYTES: usize = 8 << 20;
const OK: ErrorCode = ErrorCode::None;
/// The partitions of the topic `wide`.
const WIDE: i32 = 50;

/// Commits the first partitions of `wide`. Returns their codes.
pub(crate) fn commit(broker: &mut Broker, group_id: &str, count: i32, metadata: &str) -> Vec<ErrorCode> {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some(metadata),
        ..OffsetCommitRequestPartition::default()
    };
    let partitions = (0..count).map(partition).collect();
    let topics = vec![OffsetCommitRequestTopic { name: "wide", partitions, ..Default::default() }];
    let frame = broker.ask(8, &OffsetCommitRequest { group_id, topics, ..Default::default() });
    let response: OffsetCommitResponse<'_> = frame.read();
    response.topics[0].partitions.iter().map(|partition| partition.error_code).collect()
}

/// Creates groups of 200 KB until the server refuses one. Returns their ids.
fn fill(broker: &mut Broker) -> Vec<String> {
    let metadata = "m".repeat(4_000);
    let ids = (0..200).map(|number| format!("large-{number}"));
    let ids: Vec<_> = ids.take_while(|id| commit(broker, id, WIDE, &metadata)[0] == OK).collect();
    assert_eq!(broker.counters().room, Room::Reserve);
    ids
}

fn create_topic(broker: &mut Broker, name: &str, num_partitions: i32) -> ErrorCode {
    let topic = CreatableTopic { name, num_partitions, replication_factor: 1, ..Default::default() };
    let frame = broker.ask(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    let response: CreateTopicsResponse<'_> = frame.read();
    let result = &response.topics[0];
    assert!(result.error_message.is_none_or(|why| why.contains("milepost.memory.max.bytes")));
    result.error_code
}

fn join_code(broker: &mut Broker, request: &JoinGroupRequest<'_>) -> ErrorCode {
    broker.ask(5, request).read::<JoinGroupResponse<'_>>().error_code
}

/// Asks for one new thing of each kind.
fn add_one_of_each(broker: &mut Broker) -> [ErrorCode; 8] {
    let topics = vec![CreatePartitionsTopic { name: "t", count: 3, assignments: None }];
    let grown = broker.ask(3, &CreatePartitionsRequest { topics, ..Default::default() });
    [
        commit(broker, "new-simple", 1, "")[0],
        commit(broker, "simple", 2, "")[1],
        join_code(broker, &join("new-classic", "")),
        beat(broker, 1, &joining("new-modern", "m", "t")).0,
        create_topic(broker, "new", 1),
        grown.read::<CreatePartitionsResponse<'_>>().results[0].error_code,
        broker.produce("t", 0, &numbered_batch(901, 0, 0, &["a"])).err().unwrap_or(OK),
        transaction_requests::init(broker, 4, "new").err().unwrap_or(OK),
    ]
}

const ALL_REFUSED: [ErrorCode; 8] = [
    InvalidCommitOffsetSize,
    InvalidCommitOffsetSize,
    GroupMaxSizeReached,
    GroupMaxSizeReached,
    PolicyViolation,
    PolicyViolation,
    PolicyViolation,
    ErrorCode::CoordinatorNotAvailable,
];

/// The clients that were there before the memory was full.
struct Residents {
    member_id: String,
    generation: i32,
    epoch: i32,
    sequence: i32,
}

impl Residents {
    fn arrive(ceiling: &str) -> (Broker, Self) {
        let mut broker = transaction_requests::with_transactions(&[AT_ONCE, ceiling]);
        broker.create_topic("wide", WIDE);
        let member_id = join_alone(&mut broker, "classic");
        let (_, epoch, _) = beat(&mut broker, 1, &joining("modern", "m", "t"));
        let mut residents = Self { member_id, generation: 1, epoch, sequence: 0 };
        residents.work(&mut broker);
        (broker, residents)
    }

    /// Each of them does all that it usually does.
    fn work(&mut self, broker: &mut Broker) {
        assert_eq!(commit(broker, "simple", 1, "same"), [OK]);
        assert_eq!(join_code(broker, &join("classic", &self.member_id)), OK);
        self.generation += 1;
        let synced = broker.ask(5, &sync("classic", &self.member_id, self.generation));
        assert_eq!(synced.read::<SyncGroupResponse<'_>>().error_code, OK);
        assert_eq!(heartbeat(broker, "classic", &self.member_id, self.generation), OK);
        let (code, epoch, _) = beat(broker, 1, &staying("modern", "m", self.epoch));
        assert_eq!(code, OK);
        self.epoch = epoch;
        assert!(broker.produce("t", 0, &numbered_batch(900, 0, self.sequence, &["a"])).is_ok());
        self.sequence += 1;
        assert!(broker.produce("t", 1, &batch(&["a"])).is_ok());
        let producer = transaction_requests::init(broker, 4, "old").expect("the transactional id exists");
        assert_eq!(transaction_requests::add_offsets(broker, 3, producer, "simple"), OK);
        let pending = transactional_offsets::commit(producer, "simple", ("wide", Default::default()), 7);
        assert_eq!(transactional_offsets::code(broker, 3, &pending), OK);
        assert!(transaction_requests::end(broker, 3, producer, false).is_ok());
    }
}

#[test]
fn a_full_server_refuses_what_is_new_and_accepts_it_after_deletions() {
    let log = log_of(|| {
        let (mut broker, mut residents) = Residents::arrive(SMALLEST);
        let large = fill(&mut broker);
        assert!(broker.counters().stored.total_bytes() < STATE_BYTES);
        assert_eq!(add_one_of_each(&mut broker), ALL_REFUSED);
        let refused = broker.ask(1, &joining("new-modern", "m", "t"));
        let why = refused.read::<ConsumerGroupHeartbeatResponse<'_>>().error_message;
        assert!(why.is_some_and(|why| why.contains("milepost.memory.max.bytes")), "{why:?}");
        residents.work(&mut broker);

        let groups_names = large.iter().take(3).map(String::as_str).collect();
        let deleted = broker.ask(2, &DeleteGroupsRequest { groups_names });
        assert!(
            deleted.read::<DeleteGroupsResponse<'_>>().results.iter().all(|result| result.error_code == OK)
        );
        let accepted = [OK, OK, ErrorCode::MemberIdRequired, OK, OK, OK, OK, OK];
        assert_eq!(add_one_of_each(&mut broker), accepted);
        // The log has only one line a minute.
        fill(&mut broker);
        let request = DeleteTopicsRequest { topic_names: vec!["wide"], ..Default::default() };
        assert_eq!(broker.ask(5, &request).read::<DeleteTopicsResponse<'_>>().responses[0].error_code, OK);
        broker.pass_ms(60_000);
        assert!(broker.counters().stored.total_bytes() < 100_000);
    });
    let lines: Vec<_> = log.lines().filter(|line| line.contains("owner::memory")).collect();
    let [full, topic, free] = lines[..] else { panic!("{lines:#?}") };
    assert!(topic.contains("refused partitions"), "{topic}");
    assert!(full.contains("WARN") && full.contains("raise milepost.memory.max.bytes"), "{full}");
    assert!(free.contains("free memory again"), "{free}");
}

#[test]
fn existing_groups_can_grow_until_the_reserve_is_used() {
    log_of(|| {
        let (mut broker, mut residents) = Residents::arrive(SMALLEST);
        let small: Vec<_> = (0..10).map(|number| format!("small-{number}")).collect();
        for id in small.iter() {
            drop(commit(&mut broker, id, WIDE, ""));
        }
        fill(&mut broker);
        assert_eq!(beat(&mut broker, 1, &joining("modern", "restarted", "wide")).0, OK);
        assert_eq!(join_code(&mut broker, &join("small-0", "")), ErrorCode::MemberIdRequired);

        let metadata = "m".repeat(4_000);
        let codes: Vec<_> = small.iter().map(|id| commit(&mut broker, id, WIDE, &metadata)[0]).collect();
        assert_eq!((codes[0], codes[9]), (OK, InvalidCommitOffsetSize));
        assert!(broker.counters().stored.total_bytes() < STATE_BYTES + 250_000, "at most one request more");
        assert_eq!(beat(&mut broker, 1, &joining("modern", "another", "t")).0, GroupMaxSizeReached);
        assert_eq!(join_code(&mut broker, &join("classic", "")), GroupMaxSizeReached);
        residents.work(&mut broker);
    });
}

#[test]
fn a_server_starts_above_its_ceiling_and_serves_what_it_has() {
    let log = log_of(|| {
        let (mut broker, mut residents) = Residents::arrive("milepost.memory.max.bytes=25165824");
        fill(&mut broker);
        let before = broker.counters();
        broker.kill_and_set(&[AT_ONCE, SMALLEST]);
        let after = broker.counters();
        assert_eq!((after.room, after.census), (Room::Exhausted, before.census));
        assert_eq!(after.stored, before.stored, "a load counts the same");
        assert_eq!(add_one_of_each(&mut broker), ALL_REFUSED);
        residents.work(&mut broker);
        // The load has reached the reserve first, and that was the line of this minute.
        broker.pass_ms(60_000);
    });
    assert!(log.contains("refusing new groups, members"));
}

#[test]
fn members_count_before_a_record_has_them() {
    log_of(|| {
        let mut broker = Broker::start(&[SMALLEST]);
        let metadata = vec![0; 1 << 20];
        let protocols = vec![JoinGroupRequestProtocol { name: "range", metadata: &metadata }];
        let request = JoinGroupRequest { protocols, ..join("g", "") };
        let waiting = (0..20).take_while(|_| {
            let client = broker.connect();
            broker.send(client, 3, &request);
            broker.settle();
            let answer = broker.answer(client);
            broker.disconnect(client);
            answer.is_none()
        });
        // Each counts twice, in its session and in the record to come.
        assert_eq!(waiting.count(), 4);
    });
}

#[test]
fn partitions_that_do_not_fit_are_refused_although_there_is_room() {
    let log = log_of(|| {
        let mut broker = Broker::start(&[SMALLEST]);
        assert_eq!(create_topic(&mut broker, "huge", 10_000), PolicyViolation);
        assert_eq!(create_topic(&mut broker, "huge", 10), OK);
        let topics = vec![CreatePartitionsTopic { name: "huge", count: 10_000, assignments: None }];
        let checked =
            broker.ask(3, &CreatePartitionsRequest { topics, validate_only: true, ..Default::default() });
        assert_eq!(checked.read::<CreatePartitionsResponse<'_>>().results[0].error_code, PolicyViolation);
    });
    assert!(log.contains("refused partitions") && !log.contains("the memory is full"), "{log}");
}

#[test]
fn a_transaction_that_commits_a_new_offset_gets_a_code_that_is_not_fatal() {
    log_of(|| {
        let (mut broker, _) = Residents::arrive(SMALLEST);
        fill(&mut broker);
        let producer =
            transaction_requests::init(&mut broker, 4, "old").expect("the transactional id exists");
        assert_eq!(transaction_requests::add_offsets(&mut broker, 3, producer, "simple"), OK);
        let pending = transactional_offsets::commit(producer, "simple", ("t", Default::default()), 7);
        assert_eq!(
            transactional_offsets::code(&mut broker, 3, &pending),
            ErrorCode::CoordinatorLoadInProgress
        );
    });
}

#[test]
fn what_expires_counts_no_longer() {
    let mut broker = transaction_requests::with_transactions(&[AT_ONCE, "offsets.retention.minutes=10080"]);
    broker.create_topic("wide", WIDE);
    let empty = broker.counters().stored;
    commit(&mut broker, "simple", WIDE, "metadata");
    join_alone(&mut broker, "classic");
    beat(&mut broker, 1, &joining("modern", "m", "t"));
    assert!(broker.produce("t", 0, &numbered_batch(900, 0, 0, &["a"])).is_ok());
    assert!(transaction_requests::init(&mut broker, 4, "old").is_ok());
    let used = broker.counters().stored;
    assert!(used.groups_bytes > 0 && used.producers_bytes > 0 && used.transactions_bytes > 0, "{used:?}");
    (0..20).for_each(|_| broker.pass_ms(24 * 3_600_000));
    assert_eq!(broker.counters().stored, empty);
}
