//! Protected groups: what retention keeps, where they start, and who may protect them.

use milepost_node::Principal;
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_acls::AclCreation;
use milepost_wire::messages::describe_holds::{DescribeHoldsRequest, DescribeHoldsResponse};
use milepost_wire::messages::incremental_alter_configs::IncrementalAlterConfigsResponse;

use crate::node::acls;
use crate::node::altering_configs::{incremental, resource};
use crate::node::harness::{Broker, batch};
use crate::node::membership::{founded, me};
use crate::node::ownership::{commit, committed, offset_or_code};
use crate::node::transaction_requests::fetch;

const SEGMENT: usize = 1_100_000;

fn protect(broker: &mut Broker, group: &str, topics: &str, bytes: usize) -> ErrorCode {
    let bytes = bytes.to_string();
    let changes = [("milepost.protected.topics", 0, Some(topics)), ("milepost.hold.bytes", 0, Some(&bytes))];
    broker
        .ask(1, &incremental(vec![resource(32, group, &changes)]))
        .read::<IncrementalAlterConfigsResponse<'_>>()
        .responses[0]
        .error_code
}

/// Two partitions with four segments of one record. All are past their retention at the next check.
fn filled() -> Broker {
    filled_with(&[])
}

fn filled_with(more: &[&str]) -> Broker {
    let settings = [
        "log.segment.bytes=1200000",
        "message.max.bytes=1200000",
        "log.retention.bytes=0",
        "offsets.retention.minutes=1",
    ];
    let mut broker = Broker::start(&[&settings, more].concat());
    broker.create_topic("t", 2);
    for index in 0..8 {
        broker.produce("t", index % 2, &batch(&[&"x".repeat(SEGMENT - 1000)])).unwrap();
    }
    broker
}

/// The first offsets that a consumer gets after a check of retention.
fn starts(broker: &mut Broker) -> [i64; 2] {
    broker.pass_ms(300_001);
    [0, 1].map(|index| {
        (0..4)
            .find(|offset| {
                let frame = broker.ask(12, &fetch("t", index, *offset, 0));
                frame.read::<milepost_wire::messages::fetch::FetchResponse<'_>>().responses[0].partitions[0]
                    .error_code
                    == ErrorCode::None
            })
            .unwrap_or(4)
    })
}

/// The held offsets in each visible topic of each hold.
fn held(broker: &mut Broker) -> Vec<Vec<i64>> {
    let frame = broker.ask(0, &DescribeHoldsRequest::default());
    frame
        .read::<DescribeHoldsResponse<'_>>()
        .holds
        .iter()
        .map(|hold| hold.topics.iter().map(|topic| topic.held_offsets).collect())
        .collect()
}

#[test]
fn retention_waits_for_the_slowest_group_up_to_its_limit_also_while_offsets_load() {
    let mut broker = filled();
    for (group, offset) in [("a", 1), ("b", 3)] {
        broker.ask(8, &commit(group, offset));
        assert_eq!(protect(&mut broker, group, "t", 7 * SEGMENT), ErrorCode::None);
    }
    broker.restart_unloaded();
    starts(&mut broker);
    assert_eq!((starts(&mut broker), held(&mut broker)), ([1, 0], vec![vec![7], vec![5]]));
    protect(&mut broker, "a", "", 0);
    assert_eq!(starts(&mut broker), [3, 0]);
    protect(&mut broker, "b", "t", 3 * SEGMENT);
    assert_eq!((starts(&mut broker), starts(&mut broker)), ([3, 2], [3, 2]));
    broker.ask(8, &commit("b", 4));
    // This check comes before the history has judged the commit, which could be a skip.
    assert_eq!(starts(&mut broker), [3, 2]);
    assert_eq!(starts(&mut broker), [4, 2]);
}

#[test]
fn above_the_cap_the_largest_hold_gives_way_and_its_group_starts_at_what_is_left() {
    let mut broker = filled_with(&[&format!("milepost.holds.max.bytes={}", 8 * SEGMENT)]);
    for (group, offset) in [("far", 0), ("near", 3)] {
        broker.ask(8, &commit(group, offset));
        assert_eq!(protect(&mut broker, group, "t", 8 * SEGMENT), ErrorCode::None);
    }
    // The first check only counts: `far` wants eight segments, and `near` five. Each then gets four.
    assert_eq!(starts(&mut broker), [0, 0]);
    let [first, second] = starts(&mut broker);
    assert_eq!((first.min(1), second > 0), (0, true));

    protect(&mut broker, "far", "t", 0);
    assert_eq!(starts(&mut broker)[0], 3);
    assert_eq!(offset_or_code(&broker.ask(5, &committed("far"))), Ok(3));
}

#[test]
fn a_group_starts_at_the_beginning_and_keeps_its_offsets_until_the_protection_ends() {
    let mut broker = filled();
    let later = |broker: &mut Broker| {
        (0..30).for_each(|_| broker.pass_ms(120_000));
        offset_or_code(&broker.ask(5, &committed("g")))
    };
    protect(&mut broker, "g", "t", 8 * SEGMENT);
    assert_eq!(later(&mut broker), Ok(0));
    broker.ask(8, &commit("g", 2));
    assert_eq!(later(&mut broker), Ok(2));
    protect(&mut broker, "g", "", 0);
    assert_eq!(later(&mut broker), Ok(-1));
}

#[test]
fn a_hold_needs_a_size_within_the_cap() {
    let mut broker = founded(&[]);
    broker.replace_with(me(), &["milepost.holds.max.bytes=10"]).unwrap();
    let steps = [("a", 6), ("b", 10), ("b", 11), ("c", 10)];
    assert_eq!(
        steps.map(|(group, bytes)| protect(&mut broker, group, "t", bytes) == ErrorCode::None),
        [true, true, false, true]
    );
}

#[test]
fn a_client_holds_only_topics_that_it_may_alter_and_sees_only_what_it_may_describe() {
    const ALL: i8 = 2;
    let mut broker = acls::start();
    let rule = |resource_type, resource_name| AclCreation {
        resource_type,
        resource_name,
        operation: ALL,
        ..acls::rule()
    };
    acls::create(&mut broker, vec![rule(3, "g"), rule(2, "t")]);
    for group in ["g", "other"] {
        protect(&mut broker, group, "secret", 5);
    }
    let alice = broker.connect_as(Principal::user("alice"));
    broker.set_main(alice);
    for (topics, bytes) in [("secret", 6), ("secret,u", 5)] {
        assert_eq!(protect(&mut broker, "g", topics, bytes), ErrorCode::TopicAuthorizationFailed);
    }
    assert_eq!(
        (protect(&mut broker, "g", "secret,t", 5), held(&mut broker)),
        (ErrorCode::None, vec![vec![0]])
    );
}
