//! An owner on a store far away, the loss of its ownership, and a second instance that takes over under load.

use milepost_batch::BatchView;
use milepost_engine::Pace;
use milepost_shared_store::StoreFaults;
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use milepost_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milepost_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};
use milepost_wire::messages::produce::ProduceResponse;

use crate::node::harness::{Broker, Client, Frame, batch, produce_request};
use crate::node::slow_store::{FarStore, TIMEOUT_MS};

pub(crate) fn create_topic(far: &mut FarStore, name: &str) {
    let topic = CreatableTopic { name, num_partitions: 1, replication_factor: 1, ..Default::default() };
    let frame = far.ask(0, 7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    assert_eq!(frame.read::<CreateTopicsResponse<'_>>().topics[0].error_code, ErrorCode::None);
}

pub(crate) fn commit(group_id: &str, offset: i64) -> OffsetCommitRequest<'_> {
    let partition = OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
    let topic = OffsetCommitRequestTopic { name: "t", partitions: vec![partition], ..Default::default() };
    OffsetCommitRequest { group_id, topics: vec![topic], ..Default::default() }
}

pub(crate) fn committed(group_id: &str) -> OffsetFetchRequest<'_> {
    let topics = vec![OffsetFetchRequestTopic { name: "t", partition_indexes: vec![0] }];
    OffsetFetchRequest { group_id, topics: Some(topics), ..Default::default() }
}

pub(crate) fn fetch(offset: i64, max_wait_ms: i32) -> FetchRequest<'static> {
    let partition =
        FetchPartition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "t", partitions: vec![partition], ..Default::default() };
    FetchRequest { max_wait_ms, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

pub(crate) fn commit_code(frame: &Frame) -> ErrorCode {
    frame.read::<OffsetCommitResponse<'_>>().topics[0].partitions[0].error_code
}

fn produce_code(frame: &Frame) -> ErrorCode {
    frame.read::<ProduceResponse<'_>>().responses[0].partition_responses[0].error_code
}

pub(crate) fn fetch_code(frame: &Frame) -> ErrorCode {
    frame.read::<FetchResponse<'_>>().responses[0].partitions[0].error_code
}

/// The error code of the response, or the offset.
pub(crate) fn offset_or_code(frame: &Frame) -> Result<i64, ErrorCode> {
    let response: OffsetFetchResponse<'_> = frame.read();
    match response.error_code {
        ErrorCode::None => Ok(response.topics[0].partitions[0].committed_offset),
        code => Err(code),
    }
}

/// All values of the topic.
fn values(far: &mut FarStore, broker: usize) -> Vec<String> {
    let (mut values, mut offset) = (Vec::new(), 0);
    loop {
        // The broker may have to download them.
        let frame = far.ask(broker, 11, &fetch(offset, 2_000));
        let response: FetchResponse<'_> = frame.read();
        let data = &response.responses[0].partitions[0];
        assert_eq!(data.error_code, ErrorCode::None);
        let mut bytes = data.records.expect("never null");
        if bytes.is_empty() {
            return values;
        }
        while let Ok((batch, rest)) = BatchView::parse(bytes) {
            let records = batch.records().expect("an intact batch");
            let value =
                |value: Option<&[u8]>| String::from_utf8_lossy(value.unwrap_or_default()).into_owned();
            values.extend((&records).into_iter().map(|record| value(record.expect("a whole record").value)));
            (offset, bytes) = (batch.next_offset().0, rest);
        }
    }
}

#[test]
fn a_replaced_owner_answers_everybody_who_waits_and_can_take_over_again() {
    let mut far = FarStore::start(1, StoreFaults::default());
    create_topic(&mut far, "t");
    assert_eq!(commit_code(&far.ask(0, 8, &commit("g", 1))), ErrorCode::None);
    let clients = [(); 5].map(|()| far.brokers[0].connect());
    let [fetcher, producer, committer, creator, idempotent] = clients;
    far.brokers[0].send(fetcher, 11, &fetch(0, 60_000));
    let second = far.start_another();
    // The old owner doesn't know yet, and takes these.
    let bytes = batch(&["late"]);
    far.brokers[0].send(producer, 9, &produce_request("t", 0, &bytes));
    far.brokers[0].send(committer, 8, &commit("g", 2));
    let topic =
        CreatableTopic { name: "new", num_partitions: 1, replication_factor: 1, ..Default::default() };
    far.brokers[0].send(
        creator,
        7,
        &CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() },
    );
    far.brokers[0].send(idempotent, 4, &InitProducerIdRequest::default());
    far.pass_ms(500);
    assert!(!far.brokers[0].is_owner());
    let frames = clients.map(|client| far.brokers[0].answer(client).expect("nobody waits for ever"));
    let [fetched, produced, committed_late, created, given] = &frames;
    assert_eq!(fetch_code(fetched), ErrorCode::NotLeaderOrFollower);
    assert_eq!(produce_code(produced), ErrorCode::NotLeaderOrFollower);
    assert_eq!(commit_code(committed_late), ErrorCode::NotCoordinator);
    assert_eq!(created.read::<CreateTopicsResponse<'_>>().topics[0].error_code, ErrorCode::NotController);
    assert_eq!(given.read::<InitProducerIdResponse>().error_code, ErrorCode::CoordinatorNotAvailable);

    refuses_with_the_codes_of_a_former_owner(&mut far);
    assert_eq!(offset_or_code(&far.ask(second, 5, &committed("g"))), Ok(1));

    far.acquire(0);
    far.pass_ms(500);
    assert_eq!(commit_code(&far.ask(0, 8, &commit("g", 3))), ErrorCode::None);
    assert_eq!(offset_or_code(&far.ask(0, 5, &committed("g"))), Ok(3));
    assert_eq!(produce_code(&far.ask(0, 9, &produce_request("t", 0, &bytes))), ErrorCode::None);
}

#[test]
fn a_server_answers_while_another_thread_opens_the_logs() {
    let mut far = FarStore::start(1, StoreFaults::default());
    create_topic(&mut far, "t");
    assert_eq!(commit_code(&far.ask(0, 8, &commit("g", 1))), ErrorCode::None);
    far.start_another();
    assert_eq!(commit_code(&far.ask(0, 8, &commit("g", 2))), ErrorCode::NotCoordinator);
    let engine = far.take_over();
    far.brokers[0].acquire_beside(engine, |broker| {
        assert!(!broker.is_owner());
        assert_eq!(offset_or_code(&broker.ask(5, &committed("g"))), Err(ErrorCode::NotCoordinator));
    });
    far.pass_ms(500);
    assert_eq!(offset_or_code(&far.ask(0, 5, &committed("g"))), Ok(1));
}

/// Broker 0 still names the topics that it knows, without leaders, and sends clients to look for the new
/// owner.
fn refuses_with_the_codes_of_a_former_owner(far: &mut FarStore) {
    let frame = far.ask(0, 9, &MetadataRequest { topics: None, ..Default::default() });
    let response: MetadataResponse<'_> = frame.read();
    let topic = response.topics.iter().find(|topic| topic.name == Some("t")).expect("it is known");
    assert_eq!(topic.partitions[0].error_code, ErrorCode::LeaderNotAvailable);
    assert_eq!(topic.partitions[0].leader_id, -1);
    // Newer clients would stay with a broker that the response names as the leader.
    let mut by_id = fetch(0, 500);
    (by_id.topics[0].topic, by_id.topics[0].topic_id) = ("", topic.topic_id);
    let frame = far.ask(0, 16, &by_id);
    assert_eq!(fetch_code(&frame), ErrorCode::NotLeaderOrFollower);
    let response: FetchResponse<'_> = frame.read();
    assert_eq!(response.responses[0].partitions[0].current_leader.leader_id, -1);
    assert!(response.node_endpoints.is_empty());
    let frame = far.ask(0, 4, &FindCoordinatorRequest { coordinator_keys: vec!["g"], ..Default::default() });
    let response: FindCoordinatorResponse<'_> = frame.read();
    assert_eq!(response.coordinators[0].error_code, ErrorCode::CoordinatorNotAvailable);
    let frame = far.ask(0, 4, &HeartbeatRequest { group_id: "g", ..Default::default() });
    assert_eq!(frame.read::<HeartbeatResponse>().error_code, ErrorCode::NotCoordinator);
    assert_eq!(offset_or_code(&far.ask(0, 5, &committed("g"))), Err(ErrorCode::NotCoordinator));
    assert_eq!(fetch_code(&far.ask(0, 11, &fetch(0, 500))), ErrorCode::NotLeaderOrFollower);
    let bytes = batch(&["late"]);
    // The new owner may have added the second partition.
    for partition in [0, 1] {
        let frame = far.ask(0, 9, &produce_request("t", partition, &bytes));
        assert_eq!(produce_code(&frame), ErrorCode::NotLeaderOrFollower);
    }
}

/// As on a machine that takes the journal over from another one: no segment file is local.
#[test]
fn an_owner_downloads_the_metadata_before_it_leads_partitions() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    assert_eq!(broker.produce("t", 0, &batch(&["a"])), Ok(0));
    broker.stop();
    broker.disk.forget_local_files();
    broker.disk.set_pace(Pace::Held);
    broker.start_again();
    assert!(!broker.is_owner());
    let client = broker.connect();
    broker.send(client, 11, &fetch(0, 60_000));
    broker.pass_ms(60_000);
    assert!(!broker.is_owner() && broker.answer(client).is_none(), "the download is still running");
    broker.disk.complete_downloads();
    broker.settle();
    assert!(broker.is_owner());
    broker.disk.set_pace(Pace::AtOnce);
    broker.disk.complete();
    broker.settle();
    let frame = broker.answer(client).expect("the record is downloaded too");
    assert_eq!(fetch_code(&frame), ErrorCode::None);
    assert_eq!(broker.produce("t", 0, &batch(&["b"])), Ok(1));
}

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Commit,
    Produce,
    ReadBack,
}

/// A client that works on and looks for the owner when it is refused.
struct Worker {
    group: String,
    action: Action,
    /// The broker that it asks, and its connection there.
    broker: usize,
    connection: Client,
    asked_at_ms: u64,
    /// The number that it commits or produces.
    number: i64,
    acknowledged: i64,
    /// The acknowledged offset when it asked.
    floor: i64,
}

impl Worker {
    fn send(&mut self, far: &mut FarStore) {
        (self.asked_at_ms, self.floor) = (far.now_ms(), self.acknowledged);
        let broker = &mut far.brokers[self.broker];
        match self.action {
            Action::Commit => broker.send(self.connection, 8, &commit(&self.group, self.number)),
            Action::ReadBack => broker.send(self.connection, 5, &committed(&self.group)),
            Action::Produce => {
                let bytes = batch(&[&format!("{}-{}", self.group, self.number)]);
                broker.send(self.connection, 9, &produce_request("t", 0, &bytes));
            }
        }
    }

    /// Handles the response, if there is one. Adds the values that are acknowledged to `stored`.
    fn work(&mut self, far: &mut FarStore, owner: usize, stored: &mut Vec<String>) {
        let Some(frame) = far.brokers[self.broker].answer(self.connection) else {
            let waited_ms = far.now_ms() - self.asked_at_ms;
            assert!(waited_ms <= TIMEOUT_MS, "{:?} of {} waits for ever", self.action, self.group);
            return;
        };
        let code = match self.action {
            Action::Commit => commit_code(&frame),
            Action::Produce => produce_code(&frame),
            Action::ReadBack => match offset_or_code(&frame) {
                Ok(offset) => {
                    assert!(
                        offset >= self.floor,
                        "{}: {offset} after {} was acknowledged",
                        self.group,
                        self.floor
                    );
                    ErrorCode::None
                }
                Err(code) => code,
            },
        };
        if code == ErrorCode::None {
            match self.action {
                Action::Commit => self.acknowledged = self.number,
                Action::Produce => stored.push(format!("{}-{}", self.group, self.number)),
                Action::ReadBack => self.number += 1,
            }
            self.action = match self.action {
                Action::Commit => Action::Produce,
                Action::Produce => Action::ReadBack,
                Action::ReadBack => Action::Commit,
            };
        } else {
            assert!(code.is_retriable(), "a client would give up on {code}");
            if self.broker != owner {
                self.broker = owner;
                self.connection = far.brokers[owner].connect();
            }
        }
        self.send(far);
    }
}

/// Eight clients work while two brokers take over from each other.
fn take_over_under_load(seed: u64) {
    let mut far = FarStore::start(seed, StoreFaults::many());
    create_topic(&mut far, "t");
    let mut workers: Vec<Worker> = (0..8)
        .map(|number| Worker {
            group: format!("g{number}"),
            action: Action::Commit,
            broker: 0,
            connection: far.brokers[0].connect(),
            asked_at_ms: 0,
            number: 0,
            acknowledged: -1,
            floor: -1,
        })
        .collect();
    for worker in workers.iter_mut() {
        worker.send(&mut far);
    }
    let (mut owner, mut stored) = (0, Vec::new());
    for round in 0..4 {
        for _ in 0..150 + seed % 7 {
            far.pass_ms(10);
            for worker in workers.iter_mut() {
                worker.work(&mut far, owner, &mut stored);
            }
        }
        match round {
            0 => owner = far.start_another(),
            1 | 2 => {
                owner = 1 - owner;
                far.acquire(owner);
            }
            _ => {}
        }
    }
    far.store.configure(StoreFaults::default());
    far.pass_ms(2_000);
    let found = values(&mut far, owner);
    assert!(stored.len() > 30, "{} acknowledged records are too few to show anything", stored.len());
    for value in &stored {
        assert!(found.contains(value), "the acknowledged record {value} is lost");
    }
    for worker in &workers {
        let offset = offset_or_code(&far.ask(owner, 5, &committed(&worker.group)));
        assert!(offset.is_ok_and(|offset| offset >= worker.acknowledged), "{}: {offset:?}", worker.group);
    }
}

#[test]
fn a_second_instance_takes_over_under_load() {
    (1..=6).for_each(take_over_under_load);
}

#[test]
fn a_start_after_a_stop_reads_no_round_that_the_last_checkpoint_covers() {
    let mut far = FarStore::start(1, StoreFaults::default());
    create_topic(&mut far, "t");
    for offset in 1..=300 {
        assert_eq!(commit_code(&far.ask(0, 8, &commit("g", offset))), ErrorCode::None);
    }
    far.brokers[0].begin_stop();
    let deadline_ms = far.now_ms() + TIMEOUT_MS;
    while far.brokers[0].phase() != milepost_node::Phase::Stopped {
        assert!(far.now_ms() < deadline_ms, "the node does not stop");
        far.pass_ms(1);
    }
    far.brokers.clear();

    let before = far.store.requests();
    let successor = far.start_another();
    let requests = far.store.requests() - before;
    assert!(requests < 100, "{requests} requests");
    far.pass_ms(2_000);
    assert_eq!(offset_or_code(&far.ask(successor, 5, &committed("g"))), Ok(300));
}
