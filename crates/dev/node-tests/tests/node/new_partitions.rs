//! A group starts at the beginning of each partition that is added to its topic.

use milepost_engine::{Pace, Space};
use milepost_history::EventKind;
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
};

use crate::node::clocks::pass_days;
use crate::node::consumer_groups::{beat, joining};
use crate::node::consuming::{PROTOCOLS, Protocol, offset, partition_count, start_and_stop, unread, write};
use crate::node::harness::{Broker, Frame};
use crate::node::history::history;
use crate::node::members::AT_ONCE;
use crate::node::ownership::commit;

fn with_stopped_group(settings: &[&str], protocol: Protocol) -> Broker {
    let mut broker = Broker::start(&[&[AT_ONCE], settings].concat());
    broker.create_topic("t", 1);
    start_and_stop(&mut broker, "g", protocol);
    broker
}

fn growing(count: i32) -> CreatePartitionsRequest<'static> {
    let topics = vec![CreatePartitionsTopic { name: "t", count, assignments: None }];
    CreatePartitionsRequest { topics, timeout_ms: 30_000, ..Default::default() }
}

fn code(frame: &Frame) -> ErrorCode {
    frame.read::<CreatePartitionsResponse<'_>>().results[0].error_code
}

fn grow(broker: &mut Broker, count: i32) -> ErrorCode {
    code(&broker.ask(3, &growing(count)))
}

#[test]
fn a_stopped_group_gets_the_first_records_of_new_partitions_unless_the_setting_is_off() {
    for protocol in PROTOCOLS {
        for (is_on, expected) in [(true, &["one", "two"][..]), (false, &[])] {
            let mut broker =
                with_stopped_group(&[&format!("milepost.init.offsets.enable={is_on}")], protocol);
            assert_eq!(grow(&mut broker, 3), ErrorCode::None);
            write(&mut broker, 1, "one");
            write(&mut broker, 2, "two");
            broker.crash();
            assert_eq!(unread(&mut broker, "g"), expected, "{protocol:?}");
        }
    }
}

#[test]
fn only_a_group_that_subscribes_to_the_topic_and_has_offsets_there_gets_starts() {
    let mut broker = with_stopped_group(&[], Protocol::Consumer);
    broker.create_topic("another", 1);
    for (group, topic) in [("running", "t"), ("moved-on", "another")] {
        start_and_stop(&mut broker, group, Protocol::Consumer);
        beat(&mut broker, 1, &joining(group, "next", topic));
    }
    beat(&mut broker, 1, &joining("never-commits", "m", "t"));
    broker.ask(8, &commit("assigns", 0));

    broker.ask(3, &CreatePartitionsRequest { validate_only: true, ..growing(2) });
    assert_eq!(offset(&mut broker, "g", 1), -1);
    assert_eq!(grow(&mut broker, 2), ErrorCode::None);
    let offsets =
        ["g", "running", "moved-on", "never-commits", "assigns"].map(|group| offset(&mut broker, group, 1));
    assert_eq!(offsets, [0, 0, -1, -1, -1]);
}

#[test]
fn many_starts_take_several_turns_and_the_history_calls_them_no_reset() {
    let mut broker = with_stopped_group(&["offsets.topic.num.partitions=1"], Protocol::Classic);
    let groups: Vec<String> = (0..40).map(|number| format!("g{number}")).collect();
    for group in &groups {
        start_and_stop(&mut broker, group, Protocol::Consumer);
    }
    assert_eq!(grow(&mut broker, 300), ErrorCode::None);
    for group in &groups {
        assert!((1..300).all(|partition| offset(&mut broker, group, partition) == 0), "{group}");
    }
    broker.pass_ms(10_000);
    let history = history(&mut broker);
    assert!(history.events.iter().any(|event| event.kind == EventKind::Start));
    assert!(history.events.iter().all(|event| event.kind != EventKind::Reset));
}

#[test]
fn partitions_wait_for_their_starts_also_while_offsets_load() {
    let mut broker = with_stopped_group(&[], Protocol::Classic);
    broker.restart_unloaded();
    assert_eq!(grow(&mut broker, 2), ErrorCode::None);
    write(&mut broker, 1, "first");
    assert_eq!(unread(&mut broker, "g"), ["first"]);

    broker.set_space(Space::Full);
    assert_eq!(grow(&mut broker, 3), ErrorCode::KafkaStorageError);
    assert_eq!(partition_count(&mut broker), 2);
}

#[test]
fn a_crash_between_the_starts_and_their_partitions_leaves_offsets_for_a_day() {
    let mut broker = with_stopped_group(&[], Protocol::Classic);
    let admin = broker.connect();
    broker.disk.set_pace(Pace::Held);
    broker.send(admin, 3, &growing(2));
    broker.settle();
    broker.disk.complete();
    broker.settle();
    assert!(broker.answer(admin).is_none());
    broker.disk.crash();
    broker.disk.set_pace(Pace::AtOnce);
    broker.kill();
    assert_eq!((partition_count(&mut broker), offset(&mut broker, "g", 1)), (1, 0));

    pass_days(&mut broker, 2);
    assert_eq!([0, 1].map(|partition| offset(&mut broker, "g", partition)), [0, -1]);
}
