//! What the server knows of an event: who caused it, where a consumer began, and what that has cost.

use milepost_history::EventKind::{Deletion, Expiry, Reset, Rewind, Start, TopicDeletion};
use milepost_model::TopicId;
use milepost_node::Principal;
use milepost_wire::ErrorCode;
use milepost_wire::messages::acknowledge_skips::{
    AcknowledgeSkipsRequest, AcknowledgeSkipsResponse, SkippedRange,
};
use milepost_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use milepost_wire::messages::delete_topics::DeleteTopicsRequest;
use milepost_wire::messages::leave_group::LeaveGroupRequest;
use milepost_wire::messages::offset_commit::OffsetCommitRequest;

use super::{delete, history, moves, set, set_as, skipped, started};
use crate::node::clocks::pass_minutes;
use crate::node::harness::{Broker, Client, batch};
use crate::node::log_capture::log_of;
use crate::node::members::join_alone;
use crate::node::ownership::{commit, commit_code, committed, fetch, offset_or_code};
use crate::node::transaction_requests::{end, init, with_transactions};
use crate::node::transactional_offsets;

const SHORT_RETENTION: &[&str] =
    &["offsets.retention.minutes=20", "offsets.retention.check.interval.ms=60000"];

/// A member commits these offsets, and leaves.
fn consume(broker: &mut Broker, group: &str, offsets: &[i64]) {
    let member_id = &join_alone(broker, group);
    for offset in offsets {
        let request =
            OffsetCommitRequest { member_id, generation_id_or_member_epoch: 1, ..commit(group, *offset) };
        assert_eq!(commit_code(&broker.ask(8, &request)), ErrorCode::None);
    }
    broker.ask(2, &LeaveGroupRequest { group_id: group, member_id, ..Default::default() });
}

/// A consumer is told that its group has no offset, and fetches on these connections.
fn come_back(broker: &mut Broker, group: &str, fetches: &[(Client, i64)]) {
    assert_eq!(offset_or_code(&broker.ask(5, &committed(group))), Ok(-1));
    for (client, offset) in fetches {
        broker.ask_on(*client, 12, &fetch(*offset, 0));
    }
}

#[test]
fn a_reader_sees_each_event_at_once_with_the_client_that_caused_it() {
    let mut broker = started(&[]);
    let ann = broker.connect_as(Principal::user("ann"));
    let log = log_of(|| {
        consume(&mut broker, "g", &[10, 20, 15, 30]);
        set_as(&mut broker, (ann, "tool"), "g", 90);
        delete(&mut broker, "g");
    });
    let history = history(&mut broker);
    let expected = [
        (Start, None, Some(10)),
        (Rewind, Some(20), Some(15)),
        (Reset, Some(30), Some(90)),
        (Deletion, Some(90), None),
    ];
    assert_eq!(moves(&history, "g"), expected);
    let actors = history.events.iter().map(|event| event.actor.clone().expect("a client caused it"));
    let actors: Vec<_> = actors
        .map(|actor| format!("{} {} {}", actor.principal.unwrap(), actor.client_id, actor.host))
        .collect();
    let test = "User:ANONYMOUS test /10.1.2.3";
    assert_eq!(actors, [test, test, "User:ann tool /10.1.2.3", test]);
    assert!(history.gaps.is_empty());
    let reset = r#"group "g" were set from outside the group by User:ann (client id "tool", host /10.1.2.3): t:0 from 30 to 90"#;
    assert!(log.contains(reset) && log.contains("were deleted by User:ANONYMOUS"), "{log}");
    let counted = broker.counters().history.unwrap().events;
    assert_eq!(counted[..4], [("start", 1), ("reset", 1), ("rewind", 1), ("deletion", 1)]);
}

#[test]
fn an_expiry_and_the_deletion_of_a_topic_are_told_apart() {
    let mut broker = started(SHORT_RETENTION);
    consume(&mut broker, "old", &[7]);
    let log = log_of(|| pass_minutes(&mut broker, 23));
    assert!(log.contains(r#"offsets of the group "old" have expired: t:0 was at 7"#), "{log}");
    set(&mut broker, "new", 8);
    broker.ask(4, &DeleteTopicsRequest { topic_names: vec!["t"], ..Default::default() });
    broker.create_topic("t", 1);
    let history = history(&mut broker);
    assert_eq!(moves(&history, "old")[1..], [(Expiry, Some(7), None)]);
    assert_eq!(moves(&history, "new")[1..], [(TopicDeletion, Some(8), None)]);
}

#[test]
fn a_consumer_that_returns_after_an_expiry_and_a_restart_gets_a_warning_and_a_certain_skip() {
    let mut broker = started(SHORT_RETENTION);
    consume(&mut broker, "g", &[91]);
    pass_minutes(&mut broker, 23);
    broker.stop();
    broker.start_again();
    let reader = broker.connect();
    let log = log_of(|| {
        come_back(&mut broker, "g", &[(reader, 277), (reader, 290)]);
        consume(&mut broker, "g", &[300]);
        broker.pass_ms(100);
    });
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("has returned")).collect();
    assert!(
        matches!(warnings[..], [one] if one.contains("WARN") && one.contains("t:0 was at 91, and it reads from 277")),
        "{log}"
    );
    assert_eq!(skipped(&mut broker), [("g".to_owned(), true, 186)]);
    broker.kill();
    assert_eq!(skipped(&mut broker), [("g".to_owned(), true, 186)]);
    set(&mut broker, "g", 91);
    assert_eq!(skipped(&mut broker), []);
}

/// The offset 91 of `g` has expired. After a restart, a client is told "no offset" for these groups and
/// fetches at 277, all before the history has begun to load. For the group `new`, more monitors ask as well
/// than a partition has room for.
fn asked_during_the_load(groups: &[&str]) -> (Broker, Client) {
    let mut broker = started(&[SHORT_RETENTION, &["offsets.load.buffer.size=1"]].concat());
    consume(&mut broker, "g", &[91]);
    pass_minutes(&mut broker, 23);
    (0..200).for_each(|number| set(&mut broker, &format!("other-{number}"), 1));
    broker.stop();
    broker.restart_unloaded();
    let mut parts = Vec::new();
    while !broker.node().is_open() {
        parts.extend(broker.step_parts());
    }
    let reader = broker.connect();
    for group in groups {
        let is_told = (0..10_000).any(|_| {
            broker.send(reader, 5, &committed(group));
            parts.extend(broker.step_parts());
            broker.answer(reader).is_some_and(|answer| offset_or_code(&answer) == Ok(-1))
        });
        assert!(is_told, "{group}");
        for number in (0..120).filter(|_| *group == "new") {
            let monitor = broker.connect();
            broker.send_as(monitor, &format!("monitor-{number}"), 5, &committed(group));
        }
        parts.extend(broker.step_parts());
    }
    broker.send(reader, 12, &fetch(277, 0));
    assert!(!parts.contains(&"the history of positions"), "the test needs a longer load");
    (broker, reader)
}

#[test]
fn a_consumer_that_returns_before_the_history_is_loaded_gets_the_same() {
    let (mut broker, _) = asked_during_the_load(&["g", "new"]);
    let log = log_of(|| {
        broker.settle();
        consume(&mut broker, "g", &[300]);
        consume(&mut broker, "new", &[300]);
        broker.pass_ms(100);
    });
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("has returned")).collect();
    assert!(matches!(warnings[..], [one] if one.contains("t:0 was at 91, and it reads from 277")), "{log}");
    assert_eq!(skipped(&mut broker), [("g".to_owned(), true, 186)]);
}

#[test]
fn too_many_answers_during_the_load_make_only_their_own_groups_doubtful() {
    for (groups, expected) in [(&["new"][..], (true, 199)), (&["new", "g"], (false, 209))] {
        let (mut broker, reader) = asked_during_the_load(groups);
        broker.settle();
        broker.answer(reader).expect("the answer to the fetch");
        come_back(&mut broker, "g", &[(reader, 290)]);
        consume(&mut broker, "g", &[300]);
        assert_eq!(skipped(&mut broker), [("g".to_owned(), expected.0, expected.1)], "{groups:?}");
    }
}

#[test]
fn fetches_of_two_programs_with_one_name_prove_no_beginning() {
    let mut broker = started(&[]);
    consume(&mut broker, "g", &[91]);
    delete(&mut broker, "g");
    let [one, other] = [(); 2].map(|()| broker.connect());
    come_back(&mut broker, "g", &[(one, 277), (other, 280)]);
    consume(&mut broker, "g", &[300]);
    assert_eq!(skipped(&mut broker), [("g".to_owned(), false, 209)]);
}

#[test]
fn the_fetch_of_another_client_proves_nothing_and_the_first_commit_gets_the_warning() {
    let mut broker = started(&[]);
    consume(&mut broker, "g", &[91]);
    delete(&mut broker, "g");
    let stranger = broker.connect_as(Principal::user("bob"));
    let log = log_of(|| {
        come_back(&mut broker, "g", &[(stranger, 277)]);
        consume(&mut broker, "g", &[300]);
        broker.pass_ms(100);
    });
    assert!(log.contains("t:0 was at 91, and it commits 300") && !log.contains("reads from"), "{log}");
    assert_eq!(skipped(&mut broker), [("g".to_owned(), false, 209)]);
}

#[test]
fn a_lag_monitor_that_also_reads_hides_no_skip() {
    let mut broker = started(&[]);
    consume(&mut broker, "g", &[10]);
    delete(&mut broker, "g");
    let (monitor, consumer) = (broker.connect_as(Principal::user("monitor")), broker.connect());
    assert_eq!(offset_or_code(&broker.ask_on(monitor, 5, &committed("g"))), Ok(-1));
    broker.ask_on(monitor, 12, &fetch(0, 0));
    come_back(&mut broker, "g", &[(consumer, 100)]);
    consume(&mut broker, "g", &[101]);
    assert_eq!(skipped(&mut broker), [("g".to_owned(), true, 90)]);
}

#[test]
fn a_reset_by_the_command_line_is_no_skip_and_others_end_after_seven_days() {
    let mut broker = started(&["offsets.retention.minutes=100000"]);
    let client = broker.main();
    for (group, client_id) in [("ours", "milepost"), ("theirs", "adminclient-1")] {
        consume(&mut broker, group, &[10]);
        set_as(&mut broker, (client, client_id), group, 50);
    }
    assert_eq!(skipped(&mut broker), [("theirs".to_owned(), false, 40)]);
    broker.pass_ms(7 * 24 * 3_600_000);
    assert_eq!(skipped(&mut broker), []);
}

#[test]
fn a_flood_of_resets_is_summed_up_in_the_log() {
    let mut broker = started(&[]);
    let log = log_of(|| {
        (0..200).rev().for_each(|offset| set(&mut broker, "g", offset));
        broker.pass_ms(100);
        broker.pass_ms(60_000);
    });
    assert!(log.matches("from outside the group").count() < 20 && log.contains("similar lines"), "{log}");
    assert_eq!(moves(&history(&mut broker), "g").len(), 200);
}

#[test]
fn a_transaction_counts_with_its_client_when_it_commits_and_an_aborted_one_leaves_no_trace() {
    let mut broker = with_transactions(&["offsets.topic.compression.codec=3"]);
    set(&mut broker, "g", 50);
    let mut producer = init(&mut broker, 5, "tx").unwrap();
    for (offset, commits) in [(5, false), (7, true)] {
        let request = transactional_offsets::commit(producer, "g", ("t", TopicId::ZERO), offset);
        assert_eq!(transactional_offsets::code(&mut broker, 5, &request), ErrorCode::None);
        assert_eq!(moves(&history(&mut broker), "g").len(), 1);
        producer = end(&mut broker, 5, producer, commits).unwrap();
    }
    let history = history(&mut broker);
    assert_eq!(moves(&history, "g"), [(Start, None, Some(50)), (Reset, Some(50), Some(7))]);
    assert_eq!(history.events[1].actor.as_ref().map(|actor| &*actor.client_id), Some("test"));
}

#[test]
fn the_metric_of_a_jump_ends_with_an_acknowledgement_its_group_or_its_topic() {
    let mut broker = started(&[]);
    broker.produce("t", 0, &batch(&["r"; 9])).unwrap();
    for group in ["a", "b", "c"] {
        consume(&mut broker, group, &[0, 9]);
    }
    assert_eq!(skipped(&mut broker).len(), 3);
    delete(&mut broker, "b");
    let ranges = vec![SkippedRange { topic: "t", partition: 0, first_offset: 0, end_offset: 9 }];
    let request = AcknowledgeSkipsRequest {
        group_id: "a",
        until_timestamp: i64::MAX,
        user: "ann",
        reason: "why",
        ranges,
    };
    assert_eq!(broker.ask(0, &request).read::<AcknowledgeSkipsResponse<'_>>().error_code, ErrorCode::None);
    broker.kill();
    assert_eq!(skipped(&mut broker), [("c".to_owned(), true, 9)]);
    broker.ask(4, &DeleteTopicsRequest { topic_names: vec!["t"], ..Default::default() });
    assert_eq!(skipped(&mut broker), []);
}

#[test]
fn a_delivery_that_the_server_has_forgotten_is_no_skip() {
    let mut broker = started(&[]);
    let client = broker.main();
    for offset in 0..200 {
        broker.produce("t", 0, &batch(&["r"])).unwrap();
        broker.send_as(client, &format!("pod-{offset}"), 12, &fetch(offset, 0));
        broker.settle();
        broker.answer(client).unwrap();
    }
    consume(&mut broker, "g", &[0, 200]);
    assert_eq!(skipped(&mut broker), []);
}

#[test]
fn records_that_an_earlier_run_fetched_ahead_hide_no_loss_to_retention() {
    let mut broker = started(&[]);
    broker.produce("t", 0, &batch(&["r"; 100])).unwrap();
    broker.ask(12, &fetch(0, 0));
    consume(&mut broker, "g", &[10]);
    broker.pass_ms(1_000);
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 60 }];
    broker.ask(
        1,
        &DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic { name: "t", partitions }],
            timeout_ms: 1_000,
        },
    );
    broker.ask(5, &committed("g"));
    broker.ask(12, &fetch(10, 0));
    broker.ask(12, &fetch(60, 0));
    set(&mut broker, "g", 100);
    assert_eq!(skipped(&mut broker), [("g".to_owned(), true, 50)]);
}

#[test]
fn a_jump_after_an_undo_counts_from_where_the_undo_went() {
    let mut broker = started(&[]);
    let ours = (broker.main(), "milepost");
    (0..5).for_each(|_| _ = broker.produce("t", 0, &batch(&["r"; 10])).unwrap());
    consume(&mut broker, "g", &[10]);
    for offset in [30, 10] {
        set_as(&mut broker, ours, "g", offset);
    }
    broker.pass_ms(100);
    broker.ask(12, &fetch(40, 0));
    set(&mut broker, "g", 43);
    assert_eq!(skipped(&mut broker), [("g".to_owned(), true, 30)]);
}
