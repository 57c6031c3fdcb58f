//! Thousands of waits that end at the same moment: each step continues only some of them.

use milepost_engine::Pace;
use milepost_shared_store::StoreFaults;
use milepost_wire::Request;
use milepost_wire::messages::delete_topics::DeleteTopicsRequest;

use crate::node::harness::{Broker, Client, batch, produce_request};
use crate::node::membership::{founded, me};
use crate::node::ownership::{committed, fetch};
use crate::node::slow_store::FarStore;
use crate::node::transaction_requests::{
    decide, init, produce, transactional_batch, transactional_produce, with_transactions,
};

const MANY: usize = 2_500;
/// The entries of a budget, and those that each kind of work gets at least.
const PER_STEP_MAX: usize = 1_100;

fn with_topic() -> Broker {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    broker
}

/// New clients that have each sent the request.
fn senders<'a, R: Request<'a>>(broker: &mut Broker, count: usize, version: i16, request: &R) -> Vec<Client> {
    let clients: Vec<_> = (0..count).map(|_| broker.connect()).collect();
    for client in clients.iter() {
        broker.send(*client, version, request);
    }
    clients
}

fn answered(broker: &mut Broker, clients: &[Client]) -> usize {
    clients.iter().filter_map(|client| broker.answer(*client)).count()
}

/// Takes steps for as long as the node reports more work. They must answer all clients, and none of them too
/// many.
fn assert_answered_in_steps(broker: &mut Broker, clients: &[Client]) {
    assert_eq!(answered(broker, clients), 0, "they wait");
    let (mut counts, mut has_more) = (Vec::new(), true);
    while has_more {
        has_more = broker.step();
        counts.push(answered(broker, clients));
    }
    assert_eq!(counts.iter().sum::<usize>(), clients.len(), "{counts:?}");
    assert!(counts.iter().all(|count| *count <= PER_STEP_MAX), "{counts:?}");
}

/// Time passes without a step after the requests have begun to wait.
fn wait_ms(broker: &mut Broker, ms: u64) {
    broker.settle();
    broker.sent_after_ms(ms);
}

#[test]
fn fetches_expire_in_steps() {
    let mut broker = with_topic();
    let clients = senders(&mut broker, MANY, 11, &fetch(0, 500));
    wait_ms(&mut broker, 500);
    assert_answered_in_steps(&mut broker, &clients);
}

#[test]
fn a_record_wakes_fetches_in_steps() {
    let mut broker = with_topic();
    let clients = senders(&mut broker, MANY, 11, &fetch(0, 500));
    senders(&mut broker, 1, 9, &produce_request("t", 0, &batch(&["a"])));
    assert_answered_in_steps(&mut broker, &clients);
}

#[test]
fn the_deletion_of_a_topic_ends_fetches_in_steps() {
    let mut broker = with_topic();
    let clients = senders(&mut broker, MANY, 11, &fetch(0, 500));
    senders(
        &mut broker,
        1,
        5,
        &DeleteTopicsRequest { topic_names: vec!["t"], ..DeleteTopicsRequest::default() },
    );
    assert_answered_in_steps(&mut broker, &clients);
}

#[test]
fn a_hundred_consumers_get_a_record_in_the_step_that_writes_it() {
    let mut broker = with_topic();
    let clients = senders(&mut broker, 100, 11, &fetch(0, 500));
    senders(&mut broker, 1, 9, &produce_request("t", 0, &batch(&["a"])));
    broker.step();
    assert_eq!(answered(&mut broker, &clients), 100);
}

/// Each record wakes the older fetches again, and they use more than the budget of a step.
#[test]
fn fetches_that_never_find_enough_do_not_keep_another_waiting() {
    let mut broker = with_topic();
    let mut greedy = fetch(0, 500);
    greedy.min_bytes = 1 << 20;
    senders(&mut broker, MANY, 11, &greedy);
    let modest = senders(&mut broker, 1, 11, &fetch(0, 500));
    for _ in 0..3 {
        senders(&mut broker, 1, 9, &produce_request("t", 0, &batch(&["a"])));
        broker.step();
    }
    assert_eq!(answered(&mut broker, &modest), 1);
}

#[test]
fn waits_for_the_disk_expire_in_steps() {
    let mut broker = with_topic();
    broker.disk.set_pace(Pace::Held);
    let clients = senders(&mut broker, MANY, 9, &produce_request("t", 0, &batch(&["a"])));
    wait_ms(&mut broker, 30_000);
    assert_answered_in_steps(&mut broker, &clients);
}

#[test]
fn waits_for_an_earlier_transaction_expire_in_steps() {
    let mut broker = with_transactions(&[]);
    let producer = init(&mut broker, 5, "a").expect("a producer");
    produce(&mut broker, 12, producer, (0, 0), "x").expect("it is added");
    let next = decide(&mut broker, producer, true);
    let bytes = transactional_batch(next, 0, &["y"]);
    let clients = senders(&mut broker, MANY, 12, &transactional_produce(next, "t", 0, &bytes));
    wait_ms(&mut broker, 100);
    assert_answered_in_steps(&mut broker, &clients);
}

#[test]
fn waits_for_a_proof_of_ownership_expire_in_steps() {
    // The clock of the store stands still from here on, so it answers nothing.
    let mut broker = FarStore::start(1, StoreFaults::default()).brokers.remove(0);
    let clients = senders(&mut broker, MANY, 5, &committed("g"));
    wait_ms(&mut broker, 5_000);
    assert_answered_in_steps(&mut broker, &clients);
}

#[test]
fn waits_for_a_shard_end_in_steps_when_it_is_loaded_or_their_time_is_up() {
    for waited_ms in [0, 1_000] {
        let mut broker = founded(&[]);
        broker.replace_unloaded(me(), &[]).unwrap();
        let clients = senders(&mut broker, MANY, 5, &committed("g"));
        broker.sent_after_ms(waited_ms);
        assert_answered_in_steps(&mut broker, &clients);
    }
}
