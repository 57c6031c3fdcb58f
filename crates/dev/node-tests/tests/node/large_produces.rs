//! A Produce of many megabytes: each step appends only some of its batches.

use milepost_model::Instant;
use milepost_node::Principal;
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_acls::AclCreation;
use milepost_wire::messages::describe_groups::DescribeGroupsRequest;
use milepost_wire::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use milepost_wire::messages::produce::{PartitionProduceData, ProduceRequest, ProduceResponse};

use crate::node::acls::{self, DENY, WRITE, rule};
use crate::node::harness::{Broker, batch, numbered_batch, produce_request};
use crate::node::large_batches::produced;
use crate::node::quotas::{CLIENT_ID, alter};
use crate::node::transaction_requests::{
    add, committed_values, end, init, transactional_batch, with_transactions,
};

const PARTITIONS: usize = 16;

/// A turn appends one batch with this value.
fn value() -> String {
    "x".repeat(1_000_000)
}

fn started() -> Broker {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 16);
    broker
}

/// The same batch for each of the first partitions.
fn to_each<'a>(topic: &'a str, partitions: usize, records: &'a [u8]) -> ProduceRequest<'a> {
    let mut request = produce_request(topic, 0, records);
    let data = (0..).take(partitions).map(|index| PartitionProduceData { index, records: Some(records) });
    request.topic_data[0].partition_data = data.collect();
    request
}

/// The partitions of `t` that have durable records.
fn filled(broker: &mut Broker) -> usize {
    let frame = broker.ask(4, &DescribeLogDirsRequest { topics: None });
    let response: DescribeLogDirsResponse<'_> = frame.read();
    let topics = response.results.iter().flat_map(|folder| &folder.topics).filter(|topic| topic.name == "t");
    topics.flat_map(|topic| &topic.partitions).filter(|partition| partition.partition_size > 0).count()
}

#[test]
fn a_step_appends_about_a_megabyte_and_later_requests_wait() {
    let mut broker = started();
    let client = broker.connect();
    let (first, next) = (numbered_batch(7, 0, 0, &[&value()]), numbered_batch(7, 0, 1, &["next"]));
    broker.send(client, 9, &to_each("t", PARTITIONS, &first));
    broker.send(client, 9, &produce_request("t", 15, &next));
    let mut steps = 0;
    while !broker.accepts_more(client) {
        assert!(broker.step(), "the request needs another step");
        steps += 1;
    }
    assert_eq!(steps, PARTITIONS - 1);
    broker.settle();
    assert_eq!(produced(&mut broker, client), [Ok(0); PARTITIONS]);
    assert_eq!(produced(&mut broker, client), [Ok(1)]);
    broker.send(client, 9, &to_each("t", PARTITIONS, &first));
    broker.settle();
    assert_eq!(produced(&mut broker, client), [Ok(0); PARTITIONS], "each is a duplicate");
}

#[test]
fn thousands_of_small_batches_take_several_steps() {
    let mut broker = started();
    let (client, small) = (broker.main(), batch(&["x"]));
    let mut request = to_each("t", 1, &small);
    request.topic_data = vec![request.topic_data[0].clone(); 2_000];
    broker.send(client, 9, &request);
    assert!(!broker.accepts_more(client));
    broker.settle();
    assert_eq!(produced(&mut broker, client), (0..2_000).map(Ok).collect::<Vec<_>>());
}

#[test]
fn a_request_of_a_megabyte_needs_no_further_step() {
    let mut broker = started();
    let client = broker.main();
    broker.send(client, 9, &to_each("t", PARTITIONS, &batch(&[&"x".repeat(65_536)])));
    assert!(broker.accepts_more(client));
}

#[test]
fn a_client_that_leaves_loses_the_other_batches_unless_it_expected_no_answer() {
    for (acks, expected) in [(-1, 1), (0, PARTITIONS)] {
        let mut broker = started();
        let (client, records) = (broker.connect(), batch(&[&value()]));
        broker.send(client, 9, &ProduceRequest { acks, ..to_each("t", PARTITIONS, &records) });
        broker.disconnect(client);
        let steps = (0..100).take_while(|_| broker.step()).count();
        assert!(steps >= expected - 1, "{steps} steps");
        assert_eq!(filled(&mut broker), expected);
    }
}

#[test]
fn each_turn_needs_its_permits() {
    let mut broker = acls::start();
    broker.create_topic("ordered", 16);
    acls::create(&mut broker, vec![AclCreation { operation: WRITE, ..rule() }]);
    let alice = broker.connect_as(Principal::user("alice"));
    broker.send(alice, 9, &to_each("ordered", PARTITIONS, &batch(&[&value()])));
    acls::create(&mut broker, vec![AclCreation { operation: WRITE, permission_type: DENY, ..rule() }]);
    let results = produced(&mut broker, alice);
    assert_eq!([results[0], results[PARTITIONS - 1]], [Ok(0), Err(ErrorCode::TopicAuthorizationFailed)]);
}

#[test]
fn no_batch_follows_the_marker_of_a_transaction_that_ends_between_two_turns() {
    let mut broker = with_transactions(&[]);
    broker.create_topic("wide", 16);
    let producer = init(&mut broker, 4, "x").expect("a producer");
    (0..16).for_each(|index| assert_eq!(add(&mut broker, 3, producer, "wide", index), ErrorCode::None));
    let (client, records) = (broker.connect(), transactional_batch(producer, 0, &[&value()]));
    broker.send(
        client,
        9,
        &ProduceRequest { transactional_id: Some("x"), ..to_each("wide", PARTITIONS, &records) },
    );
    broker.step();
    end(&mut broker, 3, producer, false).expect("it ends");
    let results = produced(&mut broker, client);
    assert_eq!([results[0], results[PARTITIONS - 1]], [Ok(0), Err(ErrorCode::InvalidTxnState)]);
}

#[test]
fn each_turn_adds_or_finds_its_partitions_in_the_transaction() {
    let mut broker = with_transactions(&[]);
    let producer = init(&mut broker, 5, "x").expect("a producer");
    let (client, records) = (broker.connect(), transactional_batch(producer, 0, &[&value()]));
    broker.send(client, 12, &ProduceRequest { transactional_id: Some("x"), ..to_each("t", 2, &records) });
    broker.settle();
    assert_eq!(produced(&mut broker, client), [Ok(0); 2]);
    end(&mut broker, 5, producer, true).expect("it ends");
    assert!(committed_values(&mut broker, 1) == [value()]);
}

#[test]
fn a_stop_completes_the_request_and_the_end_of_the_ownership_refuses_it() {
    for resigns in [false, true] {
        let mut broker = started();
        let client = broker.main();
        broker.send(client, 9, &to_each("t", PARTITIONS, &batch(&[&value()])));
        // It takes every other turn, and nothing waits for the disk after those.
        let (other, names) = (broker.connect(), vec!["g"; 20_000]);
        broker.send(other, 5, &DescribeGroupsRequest { groups: names, ..Default::default() });
        broker.step();
        if resigns {
            broker.resign("other");
        } else {
            broker.stop();
        }
        broker.settle();
        let expected = if resigns { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(0) };
        assert_eq!(produced(&mut broker, client), [expected; PARTITIONS]);
    }
}

/// The batches are duplicates, so nothing waits for the disk between the turns.
#[test]
fn a_hand_over_waits_for_the_last_turn() {
    let mut broker = started();
    let (client, records) = (broker.main(), numbered_batch(7, 0, 0, &[&value()]));
    broker.ask(9, &to_each("t", 2, &records));
    assert!(broker.node().is_settled());
    broker.send(client, 9, &to_each("t", 2, &records));
    assert!(!broker.node().is_settled());
    broker.settle();
    assert!(broker.node().is_settled());
}

#[test]
fn the_time_of_later_turns_counts_towards_the_limit_of_the_client() {
    let mut broker = started();
    alter(&mut broker, &[CLIENT_ID], "request_percentage", Some(1.0));
    let (client, now, records) = (broker.main(), broker.now(), batch(&[&value()]));
    broker.send(client, 9, &to_each("t", 2, &records));
    // Each look at this clock takes 200 ms.
    let time = std::cell::Cell::new(now.monotonic);
    let clock = || -> Instant { time.replace(time.get().plus_ms(200)) };
    broker.node().step(now, &clock, &mut |_| {});
    broker.settle();
    assert!(broker.answer(client).unwrap().read::<ProduceResponse<'_>>().throttle_time_ms > 0);
}
