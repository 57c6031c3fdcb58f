//! Targets and plans.

use milepost_model::Timestamp;
use milepost_positions::{Address, Effect, Measure, Plan, Problem, Undo, Unit};
use serde_json::{Value, json};

use super::super::answers::{Message, Time};
use super::super::plan::Move;
use super::super::reader::{Facts, Log, sequence_after};
use super::super::{keepers, seek};
use super::readers::read;
use super::{SECOND_NS, done};

fn planned(of_stream: &Value, of_consumer: &Value, to: u64) -> Result<Plan, Problem> {
    let reader = read(of_stream, of_consumer);
    let facts: Facts = reader.native.get().unwrap();
    let log: Log = reader.lanes[0].native.get().unwrap();
    let from = sequence_after(&reader.lanes[0].position).unwrap();
    let lowest = facts.config.opt_start_seq;
    Move { stream: "A", log: &log, facts: &facts, from, to, lowest, is_restore: false }.plan()
}

fn exact(amount: u64) -> Option<Measure> {
    Some(Measure::exact(amount, Unit::Messages))
}

#[test]
fn a_plan_counts_around_open_messages() {
    let to = |next| planned(&json!({}), &json!({}), next).unwrap();
    let effects = [1, 4, 9, 15, 21].map(|next| to(next).steps[0].effect);
    let expected = [
        Effect::Replays(exact(3)),
        Effect::Replays(exact(5)),
        Effect::Skips(Some(Measure::at_most(2, Unit::Messages))),
        Effect::Skips(exact(6)),
        Effect::Skips(exact(12)),
    ];
    assert_eq!(effects, expected);
    assert!(to(9).notes[0].contains("up to 2 messages will come again") && to(15).notes.is_empty());
    assert!(matches!(to(15).undo, Undo::Partial(words) if words.starts_with("5 messages")));
    assert!(planned(&json!({}), &done(3, &json!({})), 4).unwrap().is_noop());
}

#[test]
fn the_retention_decides_about_the_undo() {
    let with = |retention: &str, cluster: Option<&str>, to| {
        let stream = json!({ "config": { "retention": retention }, "cluster": { "name": cluster } });
        let plan = planned(&stream, &done(3, &json!({})), to).unwrap();
        (plan.steps[0].deletes, plan.keeper.is_some(), plan.undo == Undo::Exact)
    };
    assert_eq!(with("limits", None, 8), (None, false, true));
    assert_eq!(with("interest", None, 8), (exact(4), true, true));
    assert_eq!(with("interest", None, 1), (None, true, true));
    assert_eq!(with("workqueue", None, 8), (None, false, true));
    assert_eq!(with("workqueue", Some("c"), 8), (exact(4), false, false));
}

#[test]
fn a_plan_names_the_messages_that_were_given_up() {
    let failing = done(7, &json!({ "config": { "max_deliver": 2 }, "num_redelivered": 2 }));
    let on = |retention: &str, to| {
        planned(&json!({ "config": { "retention": retention }, "cluster": { "name": "c" } }), &failing, to)
            .unwrap()
    };
    for (to, deletes) in [(9, 3), (6, 2)] {
        let plan = on("interest", to);
        assert_eq!(plan.steps[0].deletes, Some(Measure::at_most(deletes, Unit::Messages)));
        assert!(plan.keeper.unwrap().contains("from 1 on") && matches!(plan.undo, Undo::Partial(_)));
        assert!(matches!(on("workqueue", to).undo, Undo::Impossible(_)));
    }
    assert_eq!([on("workqueue", 1).undo, on("limits", 9).undo], [Undo::Exact, Undo::Exact]);
}

#[test]
fn a_plan_heeds_the_limits_of_the_stream() {
    let fitted = |config: Value, policy: &str, to| {
        let stream = json!({ "config": super::merged(json!({ "retention": "interest" }), &config), "state": { "consumer_count": 1 } });
        let mut plan = planned(&stream, &done(3, &json!({ "config": { "deliver_policy": policy } })), to)?;
        let stream = serde_json::from_value(super::stream(&stream)).unwrap();
        let account = serde_json::from_value(json!({ "limits": { "max_consumers": -1 } })).unwrap();
        keepers::apply_consumer_limits(
            &mut plan,
            &Address::parse("nats://h/A/c").unwrap(),
            &stream,
            Ok(account),
        )
        .map(|()| plan)
    };
    let most = |count: u64| json!({ "max_consumers": count });
    assert_eq!(fitted(most(3), "all", 8).unwrap().room.unwrap().free, 1);
    for plan in [fitted(most(2), "all", 8), fitted(most(3), "new", 8)].map(Result::unwrap) {
        assert!(matches!((plan.undo, plan.keeper), (Undo::Impossible(_), None)));
    }
    assert!(fitted(most(1), "all", 2).unwrap_err().message.contains("after a move back"));
    assert!(fitted(most(1), "new", 8).unwrap_err().message.contains("a trial"));
    let brief = fitted(json!({ "consumer_limits": { "inactive_threshold": 60 * SECOND_NS } }), "all", 8);
    assert!(matches!(brief.unwrap().undo, Undo::Partial(words) if words.contains("after 1m")));
    let small = fitted(json!({ "discard": "new", "max_msgs": 30 }), "all", 8).unwrap();
    assert!(small.keeper.unwrap().contains("producers fail when the stream reaches max_msgs (20 of 30"));
}

#[test]
fn a_move_to_the_present_position_frees_open_messages() {
    let blocked = json!({ "num_ack_pending": 7 });
    assert_eq!(planned(&json!({}), &blocked, 4).unwrap().steps[0].effect, Effect::Replays(exact(7)));
}

#[test]
fn a_plan_names_the_superseded_messages_that_come() {
    let plan =
        planned(&json!({}), &done(3, &json!({ "config": { "deliver_policy": "last_per_subject" } })), 6)
            .unwrap();
    assert_eq!(plan.steps[0].effect, Effect::Skips(Some(Measure::at_most(2, Unit::Messages))));
    assert!(plan.notes[0].contains("last_per_subject has left out, from 6 on"));
}

#[test]
fn a_consumer_is_recreated_only_where_no_reset_exists() {
    let server = |version: &str| json!({ "config": { "metadata": { "_nats.ver": version } } });
    let why = |version, config: Value, to| {
        planned(&server(version), &done(9, &json!({ "config": config })), to)
            .unwrap()
            .recreates
            .unwrap_or_default()
    };
    let from_8 = json!({ "deliver_policy": "by_start_sequence", "opt_start_seq": 8 });
    assert_eq!([why("2.14.0-RC.1", json!({}), 5), why("3.0.0", from_8.clone(), 8)], ["", ""]);
    assert!(why("2.15.3", from_8, 7).contains("before its own start (8)"));
    assert!(why("2.15.3", json!({ "deliver_policy": "new" }), 5).contains("deliver_policy new"));
    assert!(why("2.12.4", json!({}), 5).contains("opt_start_seq 5"));
    assert!(why("2.12.4", json!({}), 1).contains("stays the same"));
    let queue = super::merged(server("2.12.4"), &json!({ "config": { "retention": "workqueue" } }));
    assert!(planned(&queue, &done(0, &json!({})), 5).unwrap_err().message.contains("work queue"));
}

fn log(last_seq: u64, is_filtered: bool) -> Log {
    let log: Log = read(&json!({}), &json!({})).lanes[0].native.get().unwrap();
    Log { last_seq, messages: last_seq, is_filtered, ..log }
}

/// The messages with these sequences, each with ten times that as its time.
fn lookup(all: &[u64]) -> impl FnMut(u64) -> Result<Option<Message>, Problem> {
    move |from| {
        let found = all.get(all.partition_point(|seq| *seq < from));
        Ok(found.map(|seq| Message { seq: *seq, time: Time(Timestamp(i64::try_from(seq * 10).unwrap())) }))
    }
}

#[test]
fn a_time_is_found_across_gaps() {
    let all = [1, 2, 9, 10, 17];
    for time in 0..220 {
        let found = seek::since(&log(20, false), Timestamp(time), &mut lookup(&all)).unwrap();
        assert!(
            all.iter().all(|seq| (*seq >= found) == (i64::try_from(seq * 10).unwrap() >= time)),
            "{time}"
        );
    }
}

#[test]
fn a_shift_counts_only_the_messages_of_the_consumer() {
    let by = |count| seek::shifted(&log(20, true), 10, count, &mut lookup(&[1, 2, 9, 12, 17])).unwrap();
    assert_eq!([-4, -3, -2, -1, 0].map(by), [None, Some(1), Some(2), Some(9), Some(10)]);
    assert_eq!([1, 2, 3, i64::MAX, i64::MIN].map(by), [Some(13), Some(18), None, None, None]);
    let dense = |count| seek::shifted(&log(20, false), 10, count, &mut lookup(&[])).unwrap();
    assert_eq!([-10, -9, 11, 12].map(dense), [None, Some(1), Some(21), None]);
    let many: Vec<u64> = (1..30_000).collect();
    let refusal = seek::shifted(&log(30_000, true), 1, 20_000, &mut lookup(&many)).unwrap_err();
    assert!(refusal.message.contains(&seek::COUNTED_MAX.to_string()));
}
