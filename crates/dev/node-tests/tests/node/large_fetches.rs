//! Fetches of many bytes or partitions: each step reads only a part, and the response is the same as from one
//! step.

use milepost_engine::Pace;
use milepost_node::Principal;
use milepost_wire::messages::create_acls::AclCreation;
use milepost_wire::messages::delete_topics::DeleteTopicsRequest;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::metadata::MetadataRequest;
use milepost_wire::{ApiKey, ErrorCode};

use crate::node::fetching::base_offsets;
use crate::node::harness::{Broker, Client, Frame, all_versions, batch, produce_request};
use crate::node::{acls, quotas, transaction_requests};

const MIB: i32 = 1 << 20;
/// The budget of a step, and the piece that exceeds it.
const STEP_BYTES_MAX: u64 = (2 << 20) + (64 << 10);
/// Three batches with a value of this size fit a piece.
const VALUE_BYTES: usize = 300_000;
/// More partitions than a step looks at.
const WIDE: i32 = 10_000;

/// A fetch of partitions from their beginning.
fn fetch(topic: &str, indexes: impl IntoIterator<Item = i32>, partition_max_bytes: i32) -> FetchRequest<'_> {
    let fetch_partition =
        |partition| FetchPartition { partition, partition_max_bytes, ..FetchPartition::default() };
    let topic = FetchTopic {
        topic,
        partitions: indexes.into_iter().map(fetch_partition).collect(),
        ..FetchTopic::default()
    };
    FetchRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..FetchRequest::default() }
}

fn fill(broker: &mut Broker, topic: &str, indexes: std::ops::Range<i32>, batches: usize) {
    let bytes = batch(&[&"x".repeat(VALUE_BYTES)]);
    for index in indexes {
        (0..batches).for_each(|_| _ = broker.produce(topic, index, &bytes).expect("a good batch"));
    }
}

/// A broker that has these batches of `t` in its files, and one more partition that is empty.
fn filled(settings: &[&str], partitions: i32, batches: usize) -> Broker {
    let mut broker = Broker::start_without_tail(settings);
    broker.create_topic("t", partitions + 1);
    fill(&mut broker, "t", 0..partitions, batches);
    broker
}

fn sent(broker: &mut Broker, request: &FetchRequest<'_>) -> Client {
    let client = broker.connect();
    broker.send(client, 12, request);
    client
}

/// The offsets of the batches of each partition.
fn offsets(frame: &Frame) -> Vec<Vec<i64>> {
    let response: FetchResponse<'_> = frame.read();
    response.responses.iter().flat_map(|topic| &topic.partitions).map(base_offsets).collect()
}

fn counts(broker: &mut Broker, client: Client) -> Vec<usize> {
    offsets(&broker.answer(client).expect("a response")).iter().map(Vec::len).collect()
}

fn read_bytes(broker: &Broker) -> u64 {
    broker.disk.file_accesses().read_bytes
}

#[test]
fn all_fetches_together_read_a_bounded_amount_in_a_step() {
    let mut broker = filled(&[], 4, 10);
    let mut before = read_bytes(&broker);
    let requests = [fetch("t", 0..4, MIB), fetch("t", 0..4, i32::MAX), fetch("t", 0..1, 2 * MIB)];
    let clients: Vec<_> = requests.iter().cycle().take(6).map(|request| sent(&mut broker, request)).collect();
    let mut has_more = true;
    loop {
        let now = read_bytes(&broker);
        assert!(now - before <= STEP_BYTES_MAX, "{} bytes", now - before);
        before = now;
        if !has_more {
            break;
        }
        has_more = broker.step();
    }
    let expected = [vec![vec![0, 1, 2]; 4], vec![Vec::from_iter(0..10); 4], vec![Vec::from_iter(0..6)]];
    for (client, expected) in clients.into_iter().zip(expected.iter().cycle()) {
        assert_eq!(&offsets(&broker.answer(client).expect("a response")), expected);
    }
}

#[test]
fn a_response_of_several_steps_is_right_in_every_version_and_in_its_place() {
    let mut broker = Broker::start(&[]);
    let topic_id = broker.create_topic("t", 4);
    fill(&mut broker, "t", 1..3, 5);
    let client = broker.main();
    for version in all_versions(ApiKey::Fetch) {
        let mut request = fetch("t", [0, 1, 9, 2, 3], i32::MAX);
        request.topics[0].topic_id = topic_id;
        // The large response waits behind one that waits for a record.
        broker.send(client, 12, &fetch("t", [0], MIB));
        broker.send(client, version, &request);
        broker.send(client, 12, &MetadataRequest::default());
        broker.settle();
        broker.pass_ms(500);
        let frames = [(); 3].map(|()| broker.answer(client).expect("a response"));
        let all = Vec::from_iter(0..5);
        assert_eq!(offsets(&frames[1]), [vec![], all.clone(), vec![], all, vec![]]);
    }
}

#[test]
fn the_limits_hold_for_batches_that_are_larger_than_a_piece() {
    let mut broker = Broker::start_without_tail(&["message.max.bytes=2000000"]);
    broker.create_topic("t", 2);
    let bytes = batch(&[&"x".repeat(1_500_000)]);
    for index in [0, 0, 0, 1] {
        broker.produce("t", index, &bytes).expect("a good batch");
    }
    for (max_bytes, expected) in [(1, [1, 0]), (1_200_000, [1, 0]), (4_400_000, [2, 0]), (6_100_000, [3, 1])]
    {
        let client = sent(&mut broker, &FetchRequest { max_bytes, ..fetch("t", 0..2, i32::MAX) });
        broker.settle();
        assert_eq!(counts(&mut broker, client), expected, "{max_bytes}");
    }
}

#[test]
fn a_response_that_is_almost_full_does_not_read_the_batches_that_do_not_fit() {
    let mut broker = filled(&[], 20, 1);
    let before = read_bytes(&broker);
    let client = sent(&mut broker, &FetchRequest { max_bytes: 590_000, ..fetch("t", 0..20, MIB) });
    broker.settle();
    assert_eq!(counts(&mut broker, client).iter().sum::<usize>(), 1);
    assert!(read_bytes(&broker) - before < 590_000, "{} bytes", read_bytes(&broker) - before);
}

#[test]
fn a_consumer_at_the_end_does_not_wait_for_those_that_catch_up() {
    let mut broker = filled(&[], 1, 12);
    let at_end = sent(&mut broker, &fetch("t", [1], MIB));
    let behind = [(); 4].map(|()| sent(&mut broker, &fetch("t", [0], i32::MAX)));
    (0..4).for_each(|_| _ = broker.step());
    let producer = broker.connect();
    broker.send(producer, 9, &produce_request("t", 1, &batch(&["a"])));
    broker.step();
    assert!(broker.answer(producer).is_some());
    assert_eq!(counts(&mut broker, at_end), [1]);
    assert!(behind.iter().all(|client| broker.answer(*client).is_none()));
}

#[test]
fn the_oldest_paused_fetch_is_completed_first() {
    let mut broker = filled(&[], 1, 12);
    let first = sent(&mut broker, &fetch("t", [0], i32::MAX));
    broker.sent_after_ms(1);
    let second = sent(&mut broker, &fetch("t", [0], i32::MAX));
    (0..4).for_each(|_| _ = broker.step());
    assert_eq!(counts(&mut broker, first), [12]);
    assert!(broker.answer(second).is_none());
}

#[test]
fn new_fetches_do_not_keep_a_large_one_waiting() {
    let mut broker = filled(&[], 1, 12);
    let large = sent(&mut broker, &fetch("t", [0], i32::MAX));
    for _ in 0..3 {
        (0..2).for_each(|_| _ = sent(&mut broker, &fetch("t", [0], MIB)));
        broker.step();
    }
    assert_eq!(counts(&mut broker, large), [12]);
}

/// It names the empty partition again and again, which costs as much as different ones.
fn wide() -> FetchRequest<'static> {
    fetch("t", std::iter::once(0).chain((1..WIDE).map(|_| 1)), MIB)
}

#[test]
fn empty_partitions_count_for_the_budget_also_when_the_time_is_up() {
    let mut broker = filled(&[], 1, 0);
    let clients = [(); 3].map(|()| sent(&mut broker, &wide()));
    broker.settle();
    assert!(clients.iter().all(|client| broker.answer(*client).is_none()), "they wait for a record");
    broker.sent_after_ms(500);
    let steps = (1..).find(|_| !broker.step()).expect("an end");
    assert!(steps >= 3 * WIDE / 4_096, "{steps} steps");
    assert!(clients.iter().all(|client| counts(&mut broker, *client).len() == 10_000));
}

#[test]
fn a_record_for_a_partition_that_was_read_already_wakes_the_fetch() {
    let mut broker = filled(&[], 1, 0);
    let client = sent(&mut broker, &wide());
    broker.produce("t", 0, &batch(&["a"])).expect("a good batch");
    assert_eq!(counts(&mut broker, client)[0], 1);
}

#[test]
fn a_download_for_a_partition_that_was_read_already_wakes_the_fetch() {
    let mut broker = filled(&[], 1, 0);
    broker.produce("t", 0, &batch(&["a"])).expect("a good batch");
    broker.disk.set_pace(Pace::Held);
    broker.disk.forget_local_files();
    let client = sent(&mut broker, &wide());
    broker.step();
    broker.disk.complete_downloads();
    broker.settle();
    assert_eq!(counts(&mut broker, client)[0], 1);
}

#[test]
fn a_session_reads_last_what_a_large_response_contained() {
    let mut broker = filled(&[], 5, 3);
    let full = FetchRequest { session_epoch: 0, max_bytes: 1, ..fetch("t", 0..5, MIB) };
    let session_id = broker.ask(12, &full).read::<FetchResponse<'_>>().session_id;
    let next = |session_epoch| FetchRequest {
        session_id,
        session_epoch,
        topics: Vec::new(),
        max_bytes: 2_800_000,
        ..full.clone()
    };
    for (epoch, expected) in [(1, [0, 1, 2]), (2, [3, 4, 0])] {
        let frame = broker.ask(12, &next(epoch));
        let response: FetchResponse<'_> = frame.read();
        let indexes: Vec<_> =
            response.responses[0].partitions.iter().map(|data| data.partition_index).collect();
        assert_eq!((indexes, offsets(&frame)), (expected.to_vec(), vec![vec![0, 1, 2]; 3]));
    }
    let overtaken = sent(&mut broker, &next(3));
    assert!(!broker.accepts_more(overtaken), "it is paused");
    broker.ask(12, &next(4));
    let frame = broker.answer(overtaken).expect("a response");
    assert_eq!(frame.read::<FetchResponse<'_>>().error_code, ErrorCode::InvalidFetchSessionEpoch);
    assert!(broker.accepts_more(overtaken));
}

#[test]
fn a_partition_ends_with_the_first_piece_that_has_an_aborted_transaction() {
    let mut broker = transaction_requests::with_transactions(&[]);
    let mut producer = transaction_requests::init(&mut broker, 5, "a").expect("a producer");
    let value = "x".repeat(VALUE_BYTES);
    for _ in 0..2 {
        for sequence in 0..4 {
            transaction_requests::produce(&mut broker, 12, producer, (0, sequence), &value)
                .expect("it is added");
        }
        producer = transaction_requests::end(&mut broker, 5, producer, false).expect("it ends");
    }
    transaction_requests::produce(&mut broker, 12, producer, (0, 0), "open").expect("it is added");
    let mut read_from = |fetch_offset| {
        let mut request = FetchRequest { isolation_level: 1, ..fetch("t", [0], i32::MAX) };
        request.topics[0].partitions[0].fetch_offset = fetch_offset;
        let frame = broker.ask(12, &request);
        let response: FetchResponse<'_> = frame.read();
        let aborted = response.responses[0].partitions[0].aborted_transactions.iter().flatten();
        (offsets(&frame).concat(), aborted.map(|aborted| aborted.first_offset).collect::<Vec<_>>())
    };
    assert_eq!(read_from(0), (vec![0, 1, 2], vec![0]));
    assert_eq!(read_from(3), (vec![3, 4, 5, 6], vec![0, 5]));
}

#[test]
fn a_paused_fetch_needs_its_permission_again() {
    let mut broker = acls::start();
    broker.create_topic("ord", 12);
    fill(&mut broker, "ord", 0..12, 3);
    acls::create(&mut broker, vec![acls::rule()]);
    let alice = broker.connect_as(Principal::user("alice"));
    broker.send(alice, 12, &fetch("ord", 0..12, MIB));
    acls::create(&mut broker, vec![AclCreation { permission_type: acls::DENY, ..acls::rule() }]);
    let frame = broker.answer(alice).expect("a response");
    let response: FetchResponse<'_> = frame.read();
    let codes = [0, 11].map(|index| response.responses[0].partitions[index].error_code);
    assert_eq!(codes, [ErrorCode::None, ErrorCode::TopicAuthorizationFailed]);
}

#[test]
fn a_paused_fetch_keeps_its_pieces_of_a_deleted_topic() {
    let mut broker = filled(&[], 1, 15);
    let client = sent(&mut broker, &fetch("t", [0], i32::MAX));
    broker.ask(5, &DeleteTopicsRequest { topic_names: vec!["t"], ..DeleteTopicsRequest::default() });
    assert!((3..15).contains(&counts(&mut broker, client)[0]));
}

#[test]
fn a_stop_answers_paused_fetches_with_what_they_have() {
    let mut broker = filled(&[], 8, 3);
    let client = sent(&mut broker, &fetch("t", 0..8, MIB));
    broker.begin_stop();
    broker.step();
    let counts = counts(&mut broker, client);
    assert_eq!((counts.len(), counts[0], counts[7]), (8, 3, 0));
}

/// The bytes of records that four clients get, which all ask for 6 MB at once.
fn fetched_by_four(broker: &mut Broker) -> usize {
    let clients = [(); 4].map(|()| sent(broker, &fetch("t", [0], i32::MAX)));
    broker.settle_without_sending();
    broker.pass_ms(500);
    clients.iter().map(|client| counts(broker, *client)[0] * VALUE_BYTES).sum()
}

#[test]
fn paused_fetches_share_the_memory_for_answers() {
    // Answers get a quarter of it.
    let mut broker = filled(&["queued.max.request.bytes=32000000"], 1, 20);
    for _ in 0..2 {
        let bytes = fetched_by_four(&mut broker);
        assert!((7_000_000..=8_000_000).contains(&bytes), "{bytes}");
    }
}

#[test]
fn paused_fetches_share_the_limit_of_their_user() {
    let mut broker = filled(&[], 1, 20);
    quotas::alter(&mut broker, &[("user", None)], "consumer_byte_rate", Some(800_000.0));
    let bytes = fetched_by_four(&mut broker);
    assert!((7_000_000..=8_000_000).contains(&bytes), "{bytes}");
}

/// A server without an ownership cannot let a fetch wait.
#[test]
fn a_fetch_of_a_topic_without_partitions_does_not_wait() {
    let mut broker = filled(&[], 0, 0);
    let client = sent(&mut broker, &fetch("t", [], MIB));
    broker.settle();
    assert!(counts(&mut broker, client).is_empty());
}
