//! Regular expressions that need several steps for all topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_model::{Now, Shard, TopicId};

use super::{Driven, START, commit, first_heartbeat, later, load, to_commit};
use crate::{
    ClusterTopics, ConsumerChange, ConsumerGroupHeartbeat, GroupSettings, Record, Request, ResolvedRegex,
    VisibleTopics, visits,
};

fn topics(version: i64, names: impl Iterator<Item = String>) -> Arc<ClusterTopics> {
    let topics = names.zip(1_u128..).map(|(name, id)| (name.into(), TopicId(id.to_be_bytes()), 1));
    Arc::new(ClusterTopics::new(version, topics))
}

fn with_numbered_topics(count: usize) -> Driven {
    let mut driven = Driven::new(GroupSettings::default());
    driven.shard.on_metadata_changed(&topics(1, (0..count).map(|number| format!("topic-{number}"))));
    driven
}

fn subscribe(driven: &mut Driven, group_id: &str, regex: &str) {
    let heartbeat = ConsumerGroupHeartbeat {
        group_id,
        subscribed_topics: None,
        subscribed_regex: Some(regex),
        ..first_heartbeat("m")
    };
    let _ = driven.handle(START, Request::ConsumerGroupHeartbeat(heartbeat));
}

/// The results that one step records, by their expression.
fn step(driven: &mut Driven, now: Now) -> BTreeMap<Arc<str>, Arc<ResolvedRegex>> {
    let records = driven.step(now).into_iter().flat_map(|outcome| outcome.records);
    let results = records.filter_map(|record| match record {
        Record::Consumer(record) => match record.change {
            ConsumerChange::Regex(regex, result) => Some((regex, result?)),
            _ => None,
        },
        _ => None,
    });
    results.collect()
}

#[test]
fn a_step_looks_at_a_bounded_number_of_topics() {
    let mut driven = with_numbered_topics(100_000);
    // Only one of the groups can keep its matcher. The other one waits.
    subscribe(&mut driven, "g", ".*000");
    subscribe(&mut driven, "h", r"topic-\d*777");
    let mut results = BTreeMap::new();
    // Both begin.
    (0..3).for_each(|ms| results.extend(step(&mut driven, later(ms))));
    for (now, complete) in [(later(2), 1), (later(12), 2)] {
        while driven.has_due_work(now) {
            visits::take();
            results.extend(step(&mut driven, now));
            let visits = visits::take();
            assert!(visits < 20_000, "{visits}");
        }
        assert_eq!(results.len(), complete);
    }
    assert_eq!(results.values().map(|result| result.topics.len()).collect::<Vec<_>>(), [99, 100]);
}

#[test]
fn a_topic_that_is_created_during_a_scan_is_found_by_the_next() {
    let mut driven = with_numbered_topics(15_000);
    subscribe(&mut driven, "g", "a|topic-9");
    assert!(step(&mut driven, START).is_empty());
    driven.shard.on_metadata_changed(&topics(2, ["a".to_owned()].into_iter()));
    assert_eq!(step(&mut driven, START)["a|topic-9"].version, 1);
}

#[test]
fn no_offset_expires_before_the_topics_of_an_expression_are_known() {
    let mut driven = with_numbered_topics(100_000);
    load(&mut driven.shard);
    let _ = driven.handle(START, commit("g", vec![to_commit("topic-9", 1)]));
    let now = later(8 * 86_400_000);
    let heartbeat = ConsumerGroupHeartbeat {
        group_id: "g",
        subscribed_topics: None,
        subscribed_regex: Some(".*-9"),
        ..first_heartbeat("m")
    };
    let _ = driven.handle(now, Request::ConsumerGroupHeartbeat(heartbeat));
    while driven.has_due_work(now) {
        driven.step(now);
    }
    assert_eq!(driven.shard.offset_count(), 1);
}

#[test]
fn a_scan_ends_when_its_expression_has_no_subscriber() {
    let mut driven = with_numbered_topics(15_000);
    subscribe(&mut driven, "g", "topic-8");
    assert!(step(&mut driven, START).is_empty());
    subscribe(&mut driven, "g", "topic-1");
    let mut results = BTreeMap::new();
    while driven.has_due_work(START) {
        results.extend(step(&mut driven, START));
    }
    assert_eq!(results.into_keys().collect::<Vec<_>>(), ["topic-1".into()]);
}

/// Runs the next job for one turn of two names, and hands it in. Returns whether there was one.
fn take_turn(driven: &mut Driven) -> bool {
    let Some(mut job) = driven.shard.take_scan_job() else { return false };
    let mut answers = [true, false].into_iter();
    job.run(&mut || answers.next().unwrap());
    driven.shard.finish_scan_job(job);
    true
}

#[test]
fn a_costly_expression_is_evaluated_by_a_job_in_turns() {
    let mut driven = with_numbered_topics(5);
    subscribe(&mut driven, "g", r"\pL{5}-[124]");
    for _ in 0..3 {
        assert!(step(&mut driven, START).is_empty() && !driven.has_due_work(START));
        // Heartbeats neither add a job nor let it begin again.
        subscribe(&mut driven, "g", r"\pL{5}-[124]");
        assert!(step(&mut driven, START).is_empty());
        assert!(take_turn(&mut driven));
    }
    assert!(!take_turn(&mut driven));
    subscribe(&mut driven, "g", r"\pL{5}-[124]");
    let topics = &step(&mut driven, START)[r"\pL{5}-[124]"].topics;
    assert_eq!(*topics, ["topic-1".into(), "topic-2".into(), "topic-4".into()].into());
}

#[test]
fn a_job_ends_when_its_expression_has_no_subscriber() {
    let mut driven = with_numbered_topics(5);
    subscribe(&mut driven, "g", r"\pL");
    assert!(step(&mut driven, START).is_empty() && take_turn(&mut driven));
    subscribe(&mut driven, "g", "topic-1");
    assert_eq!(step(&mut driven, START).len(), 1);
    assert!(!take_turn(&mut driven));
}

#[test]
fn the_result_of_a_job_under_old_permissions_is_dropped() {
    let mut driven = with_numbered_topics(2);
    subscribe(&mut driven, "g", r"\pL+-.");
    assert!(step(&mut driven, START).is_empty());
    let mut old = driven.shard.take_scan_job().unwrap();
    let is_visible = Arc::new(|name: &str| name == "topic-1");
    let heartbeat = ConsumerGroupHeartbeat {
        subscribed_topics: None,
        subscribed_regex: Some(r"\pL+-."),
        visible_topics: VisibleTopics::Permitted { rules_version: 1, is_visible },
        ..first_heartbeat("m")
    };
    let _ = driven.handle(START, Request::ConsumerGroupHeartbeat(heartbeat));
    assert!(step(&mut driven, START).is_empty());
    old.run(&mut || true);
    driven.shard.finish_scan_job(old);
    assert!(step(&mut driven, START).is_empty() && take_turn(&mut driven));
    assert_eq!(step(&mut driven, START)[r"\pL+-."].topics, ["topic-1".into()].into());
}

#[test]
fn groups_beyond_the_queue_of_jobs_get_theirs_at_a_later_heartbeat() {
    let mut driven = with_numbered_topics(1);
    for expected in [64, 6, 0] {
        (0..70).for_each(|number| subscribe(&mut driven, &format!("g{number}"), "a{2}"));
        while driven.has_due_work(START) {
            step(&mut driven, START);
        }
        assert_eq!(std::iter::from_fn(|| take_turn(&mut driven).then_some(())).count(), expected);
    }
}

#[test]
fn the_shard_does_not_compile_an_expression_that_its_caller_has_checked() {
    let mut driven = with_numbered_topics(1);
    let heartbeat = ConsumerGroupHeartbeat {
        subscribed_regex: Some(r"\pL("),
        regex_check: Some(Ok(())),
        ..first_heartbeat("m")
    };
    let _ = driven.handle(START, Request::ConsumerGroupHeartbeat(heartbeat));
    assert!(driven.shard.has_regex("g", r"\pL("));
    assert!(step(&mut driven, START).is_empty() && take_turn(&mut driven));
    assert!(step(&mut driven, START)[r"\pL("].topics.is_empty());
}
