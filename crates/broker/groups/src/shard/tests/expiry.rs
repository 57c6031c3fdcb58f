//! The search for expired offsets costs a bounded number of looks at entries in each step, also within one
//! group.

use std::cell::Cell;

use milepost_model::{Budget, ClockWatch, Offset, PartitionIndex, Shard, TopicId, TopicPartition};

use super::{Driven, START, commit, later, load, to_commit};
use crate::decision::GroupOutcome;
use crate::request::DeleteGroups;
use crate::{ClusterTopics, GroupSettings, OffsetToCommit, Record, Request};

#[test]
fn a_sweep_continues_within_a_group_with_many_offsets() {
    let mut driven = Driven::new(GroupSettings::default());
    assert_eq!(load(&mut driven.shard), 1);
    let topics: Vec<String> = (0..2_500).map(|number| format!("t{number:04}")).collect();
    let all = || topics.iter().map(|topic| to_commit(topic, 1)).collect();
    let _ = driven.handle(START, commit("g", all()));
    let now = later(8 * 86_400_000);
    let removed = |outcomes: &[GroupOutcome]| {
        let records = outcomes.iter().flat_map(|outcome| &outcome.records);
        let groups = records.clone().filter(|record| matches!(record, Record::Group(_))).count();
        (records.count() - groups, groups)
    };
    assert_eq!(removed(&driven.step(now)), (999, 0), "the group itself is an entry too");
    // Offsets may come and go between two steps, before and after the place that the sweep has reached.
    let _ = driven.handle(now, commit("g", vec![to_commit(&topics[2_499], 2), to_commit(&topics[0], 2)]));
    assert_eq!(removed(&driven.step(now)), (999, 0));
    assert_eq!(removed(&driven.step(now)), (501, 0), "two offsets are new, so the group stays");
    assert!(!driven.has_due_work(now));
    assert_eq!((driven.shard.group_count(), driven.shard.offset_count()), (1, 2));
    let _ = driven.handle(now, commit("g", all()));
    let last = later(16 * 86_400_000);
    let steps: Vec<_> = std::iter::from_fn(|| {
        let outcomes = driven.has_due_work(last).then(|| driven.step(last));
        outcomes.map(|outcomes| removed(&outcomes))
    })
    .collect();
    assert_eq!(steps, [(999, 0), (999, 0), (502, 1)]);
    assert_eq!(driven.shard.group_count(), 0);
}

#[test]
fn a_sweep_continues_after_a_group_that_was_deleted_meanwhile() {
    let mut driven = Driven::new(GroupSettings::default());
    assert_eq!(load(&mut driven.shard), 1);
    let topics: Vec<String> = (0..1_500).map(|number| format!("t{number:04}")).collect();
    let _ = driven.handle(START, commit("a", topics.iter().map(|topic| to_commit(topic, 1)).collect()));
    let _ = driven.handle(START, commit("b", vec![to_commit("t", 1)]));
    let now = later(8 * 86_400_000);
    driven.step(now);
    let _ = driven.handle(now, Request::DeleteGroups(DeleteGroups { group_ids: vec!["a"] }));
    assert_eq!(driven.shard.group_count(), 1);
    driven.step(now);
    assert_eq!(driven.shard.group_count(), 0, "b has expired");
    assert!(!driven.has_due_work(now));
}

#[test]
fn a_sweep_advances_even_if_a_group_takes_the_whole_budget_before_its_first_offset() {
    let mut driven = Driven::new(GroupSettings::default());
    load(&mut driven.shard);
    let offset = |index| OffsetToCommit { partition: PartitionIndex(index), ..to_commit("t", 1) };
    let _ = driven.handle(START, commit("g", (0..1_000).map(offset).collect()));
    let now = later(8 * 86_400_000);
    for _step in 0..4 {
        let outcome = driven.shard.on_deadline(
            now,
            ClockWatch::for_new_data(START).look(now),
            &|_| None,
            &mut Budget::new(1),
        );
        let _ = driven.apply(outcome);
    }
    assert_eq!(driven.shard.offset_count(), 0);
}

#[test]
fn a_million_kept_offsets_add_nothing_to_the_longest_step() {
    const PARTITIONS: i32 = 10_000;
    let mut driven =
        Driven::new(GroupSettings { retention_within_log_ms: Some(i64::MAX), ..GroupSettings::default() });
    driven
        .shard
        .on_metadata_changed(&ClusterTopics::new(1, [("t".into(), TopicId([1; 16]), PARTITIONS)]).into());
    load(&mut driven.shard);
    let offset = |index| OffsetToCommit { partition: PartitionIndex(index), ..to_commit("t", 1) };
    for number in 0..100 {
        let _ = driven.handle(START, commit(&format!("g{number}"), (0..PARTITIONS).map(offset).collect()));
    }

    let now = later(8 * 86_400_000);
    let clock = ClockWatch::for_new_data(START).look(now);
    let lookups = Cell::new(0);
    // In the worst case, only the last offset of each group lies within its log.
    let log_range = |log: TopicPartition| {
        lookups.set(lookups.get() + 1);
        Some(Offset(if log.partition.0 == PARTITIONS - 1 { 0 } else { 2 })..=Offset(5))
    };
    let mut steps = 0;
    while driven.has_due_work(now) {
        let outcome = driven.shard.on_deadline(now, clock, &log_range, &mut Budget::default());
        assert!(outcome.records.is_empty());
        assert!(lookups.take() <= 1_250, "a lookup counts against the budget of its step");
        steps += 1;
    }
    assert!(steps >= 1_000, "a step visits at most 1000 offsets, as without the rule: {steps} steps");
    assert_eq!(driven.shard.offset_count(), 1_000_000);
}
