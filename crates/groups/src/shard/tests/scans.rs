//! Regular expressions that need several steps for all topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_model::{Now, Shard, TopicId};

use super::{Driven, START, first_heartbeat, later};
use crate::{
    ClusterTopics, ConsumerChange, ConsumerGroupHeartbeat, GroupSettings, Record, Request, ResolvedRegex,
    visits,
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
