//! Regular expressions that the node leaves to other threads.

use milepost_node::{Job, JobQueue};
use milepost_shared_store::StoreFaults;
use milepost_wire::ErrorCode;
use milepost_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};

use crate::node::consumer_groups::{beat, joining, staying};
use crate::node::harness::{Broker, Client, Hurried};
use crate::node::slow_store::FarStore;
use crate::node::transaction_requests::{init, with_transactions};

const COSTLY: &str = r"\pL{6}";

fn subscribing<'a>(
    group_id: &'a str,
    member_id: &'a str,
    regex: &'a str,
) -> ConsumerGroupHeartbeatRequest<'a> {
    ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(regex),
        ..joining(group_id, member_id, "")
    }
}

/// A server whose jobs the test runs.
fn start() -> Broker {
    let mut broker = Broker::start(&[]);
    broker.create_topic("orders", 2);
    broker.hold_checks();
    broker
}

/// Sends a heartbeat on a new connection.
fn subscribe(broker: &mut Broker, group_id: &str, member_id: &str, regex: &str) -> Client {
    let client = broker.connect();
    broker.send(client, 1, &subscribing(group_id, member_id, regex));
    broker.settle();
    client
}

fn code(broker: &mut Broker, client: Client) -> Option<ErrorCode> {
    Some(broker.answer(client)?.read::<ConsumerGroupHeartbeatResponse<'_>>().error_code)
}

fn take_job(broker: &mut Broker) -> Job {
    broker.take_job(|queue| queue == JobQueue::Patterns).expect("a job")
}

/// Runs a job for a turn of one name, and hands it in.
fn finish(broker: &mut Broker, mut job: Job) {
    job.run(&Hurried::default());
    broker.finish_job(job);
}

/// Returns whether there was a job.
fn take_turn(broker: &mut Broker) -> bool {
    broker.take_job(|queue| queue == JobQueue::Patterns).map(|job| finish(broker, job)).is_some()
}

fn group_count(broker: &mut Broker) -> usize {
    broker.ask(4, &ListGroupsRequest::default()).read::<ListGroupsResponse<'_>>().groups.len()
}

#[test]
fn a_heartbeat_and_the_requests_behind_it_wait_for_the_check_and_the_group_for_the_scan() {
    let mut broker = start();
    let client = subscribe(&mut broker, "g", "m", COSTLY);
    broker.send(client, 1, &staying("g", "m", 1));
    broker.settle();
    assert_eq!((code(&mut broker, client), group_count(&mut broker)), (None, 0));
    assert!(take_turn(&mut broker));
    assert_eq!([(); 2].map(|()| code(&mut broker, client)), [Some(ErrorCode::None); 2]);

    assert_eq!(beat(&mut broker, 1, &staying("g", "m", 1)), (ErrorCode::None, 1, None));
    while take_turn(&mut broker) {}
    assert_eq!(beat(&mut broker, 1, &staying("g", "m", 1)), (ErrorCode::None, 2, Some(2)));
}

#[test]
fn a_loaded_group_leaves_the_scan_for_new_topics_to_a_job() {
    let mut broker = start();
    subscribe(&mut broker, "g", "m", COSTLY);
    while take_turn(&mut broker) {}
    assert_eq!(beat(&mut broker, 1, &staying("g", "m", 1)), (ErrorCode::None, 2, Some(2)));
    broker.crash();
    broker.create_topic("offers", 1);
    broker.pass_ms(11_000);
    for _ in 0..2 {
        assert_eq!(beat(&mut broker, 1, &staying("g", "m", 2)), (ErrorCode::None, 2, None));
    }
    while take_turn(&mut broker) {}
    assert_eq!(beat(&mut broker, 1, &staying("g", "m", 2)), (ErrorCode::None, 3, Some(3)));
}

#[test]
fn cheap_expressions_need_no_job() {
    let mut broker = start();
    let client = subscribe(&mut broker, "g", "m", "ord.*");
    assert_eq!(code(&mut broker, client), Some(ErrorCode::None));
    assert_eq!(beat(&mut broker, 1, &staying("g", "m", 1)), (ErrorCode::None, 2, Some(2)));
    assert!(!take_turn(&mut broker));
}

#[test]
fn members_with_the_same_expression_share_one_check() {
    let mut broker = start();
    let [a, other, b] = [("a", COSTLY), ("other", "a{2}"), ("b", COSTLY)]
        .map(|(member_id, regex)| subscribe(&mut broker, "g", member_id, regex));
    assert!(take_turn(&mut broker));
    let late = subscribe(&mut broker, "g", "late", COSTLY);
    assert_eq!([a, b, late].map(|client| code(&mut broker, client)), [Some(ErrorCode::None); 3]);
    assert_eq!(code(&mut broker, other), None);
}

#[test]
fn an_invalid_expression_is_refused_before_anything_is_written() {
    let mut broker = start();
    let clients = ["a", "b"].map(|member_id| subscribe(&mut broker, "g", member_id, r"\pL("));
    assert!(take_turn(&mut broker));
    assert_eq!(
        clients.map(|client| code(&mut broker, client)),
        [Some(ErrorCode::InvalidRegularExpression); 2]
    );
    assert_eq!(group_count(&mut broker), 0);
}

#[test]
fn a_flood_is_refused_and_takes_turns_with_scans() {
    let mut broker = start();
    subscribe(&mut broker, "g", "m", COSTLY);
    assert!(take_turn(&mut broker));
    let flood: Vec<_> =
        (0..65).map(|number| subscribe(&mut broker, "h", "m", &format!("({{{number}"))).collect();
    assert_eq!(code(&mut broker, flood[64]), Some(ErrorCode::CoordinatorNotAvailable));
    // Each of the two topics takes a turn.
    (0..4).for_each(|_| assert!(take_turn(&mut broker)));
    assert_eq!(flood[..64].iter().filter_map(|client| code(&mut broker, *client)).count(), 2);
    assert_eq!(beat(&mut broker, 1, &staying("g", "m", 1)), (ErrorCode::None, 2, Some(2)));
}

#[test]
fn the_heartbeat_of_a_client_that_left_has_no_effect() {
    let mut broker = start();
    let clients = ["g", "h"].map(|group_id| subscribe(&mut broker, group_id, "m", COSTLY));
    let job = take_job(&mut broker);
    for client in clients {
        broker.disconnect(client);
    }
    finish(&mut broker, job);
    assert!(!take_turn(&mut broker));
    assert_eq!(group_count(&mut broker), 0);
}

#[test]
fn a_heartbeat_is_refused_before_its_client_gives_up_and_has_no_effect_later() {
    let mut broker = start();
    let client = subscribe(&mut broker, "g", "m", COSTLY);
    let job = take_job(&mut broker);
    broker.pass_ms(4_900);
    assert_eq!(code(&mut broker, client), None);
    broker.pass_ms(200);
    assert_eq!(code(&mut broker, client), Some(ErrorCode::CoordinatorNotAvailable));
    finish(&mut broker, job);
    assert!(broker.accepts_more(client));
    assert_eq!(group_count(&mut broker), 0);
}

#[test]
fn one_connection_cannot_fill_the_queue() {
    let mut broker = with_transactions(&[]);
    init(&mut broker, 5, "a").expect("a producer");
    broker.hold_checks();
    let flooder = broker.connect();
    for number in 0..64 {
        let pattern = format!("a{{{number}}}");
        let request =
            ListTransactionsRequest { transactional_id_pattern: Some(&pattern), ..Default::default() };
        broker.send(flooder, 2, &request);
    }
    broker.settle();
    let member = subscribe(&mut broker, "g", "m", COSTLY);
    (0..2).for_each(|_| assert!(take_turn(&mut broker)));
    assert_eq!(code(&mut broker, member), Some(ErrorCode::None));
}

#[test]
fn a_stop_does_not_wait_for_a_job() {
    let mut broker = start();
    let client = subscribe(&mut broker, "g", "m", COSTLY);
    let job = take_job(&mut broker);
    broker.stop();
    assert_eq!(code(&mut broker, client), Some(ErrorCode::NotCoordinator));
    finish(&mut broker, job);
}

#[test]
fn an_owner_that_is_replaced_refuses_the_requests_that_wait() {
    let mut far = FarStore::start(1, StoreFaults::default());
    far.pass_ms(500);
    far.brokers[0].hold_checks();
    let client = subscribe(&mut far.brokers[0], "g", "m", COSTLY);
    let job = take_job(&mut far.brokers[0]);
    far.start_another();
    // A write shows the old owner that it is replaced.
    subscribe(&mut far.brokers[0], "h", "m", "cheap");
    far.pass_ms(1_000);
    assert_eq!(code(&mut far.brokers[0], client), Some(ErrorCode::NotCoordinator));
    finish(&mut far.brokers[0], job);
}

#[test]
fn listings_of_transactions_take_turns() {
    let mut broker = with_transactions(&[]);
    for id in ["a-1", "bb-1", "c-1"] {
        init(&mut broker, 5, id).expect("a producer");
    }
    broker.hold_checks();
    let [valid, invalid] = [r"\pL{2}-1", r"\pL("].map(|pattern| {
        let client = broker.connect();
        broker.send(
            client,
            2,
            &ListTransactionsRequest { transactional_id_pattern: Some(pattern), ..Default::default() },
        );
        broker.settle();
        client
    });
    (0..2).for_each(|_| assert!(take_turn(&mut broker)));
    let frame = broker.answer(invalid).expect("it had the second turn");
    assert_eq!(frame.read::<ListTransactionsResponse<'_>>().error_code, ErrorCode::InvalidRegularExpression);
    for _ in 0..2 {
        assert!(broker.answer(valid).is_none() && take_turn(&mut broker));
    }
    let frame = broker.answer(valid).expect("all ids are compared");
    let listed = frame.read::<ListTransactionsResponse<'_>>().transaction_states;
    assert_eq!(listed.iter().map(|state| state.transactional_id).collect::<Vec<_>>(), ["bb-1"]);
}

#[test]
fn a_driver_without_threads_runs_the_jobs_itself() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("orders", 2);
    assert_eq!(beat(&mut broker, 1, &subscribing("g", "m", COSTLY)), (ErrorCode::None, 1, Some(0)));
    assert_eq!(beat(&mut broker, 1, &staying("g", "m", 1)), (ErrorCode::None, 2, Some(2)));
}
