use milepost_client::offsets::Bounds;
use milepost_model::{LeaderEpoch, PartitionIndex, Timestamp};

use super::*;
use crate::plan::{Shift, SpanEnd};
use milepost_client::stamps::Stamp;

fn t(index: i32) -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(index))
}

fn found(offset: i64, epoch: i32) -> Found {
    Found { offset: Offset(offset), timestamp: None, leader_epoch: Some(LeaderEpoch(epoch)) }
}

fn committed(offset: i64, epoch: Option<i32>, metadata: &str) -> Committed {
    Committed { offset: Offset(offset), leader_epoch: epoch.map(LeaderEpoch), metadata: metadata.to_owned() }
}

/// Two partitions with records 10 to 99. The group has committed offset 50 in the first.
fn facts() -> Facts {
    let log = Bounds { start: found(10, 1), end: found(100, 7), stable_end: Some(Offset(100)) };
    Facts {
        group: "g".to_owned(),
        presence: Presence::Empty,
        committed: BTreeMap::from([(t(0), committed(50, Some(3), "state"))]),
        left_out: BTreeMap::new(),
        scope: BTreeSet::from([t(0), t(1)]),
        logs: BTreeMap::from([(t(0), Ok(log)), (t(1), Ok(log))]),
    }
}

fn news(destination: &Destination) -> Vec<(Committed, Option<i64>)> {
    let plan = plan(&facts(), destination, Metadata::Cleared);
    plan.moves
        .into_iter()
        .map(|planned| (planned.new, planned.clamped.map(|clamped| clamped.asked.0)))
        .collect()
}

#[test]
fn the_ends_have_the_leader_epochs_of_the_log() {
    assert_eq!(news(&Destination::Start)[0], (committed(10, Some(1), ""), None));
    assert_eq!(news(&Destination::End)[1], (committed(100, Some(7), ""), None));
}

#[test]
fn the_leader_epoch_of_another_offset_must_be_looked_up() {
    let mut plan = plan(&facts(), &Destination::At(Offset(60)), Metadata::Cleared);
    assert_eq!(plan.moves[0].new, committed(60, None, ""));
    let lacking: Vec<_> = plan.without_epoch().map(|(place, _)| place).collect();
    assert_eq!(lacking, [(t(0), Offset(60)), (t(1), Offset(60))]);
    plan.set_epochs(&BTreeMap::from([
        ((t(0), Offset(60)), LeaderEpoch(4)),
        ((t(1), Offset(59)), LeaderEpoch(3)),
    ]));
    assert_eq!(plan.moves[0].new, committed(60, Some(4), ""));
    assert_eq!(plan.moves[1].new, committed(60, None, ""), "without a lookup, no epoch is written");
}

#[test]
fn an_offset_outside_of_the_log_is_moved_to_its_nearest_end_and_reported() {
    assert_eq!(news(&Destination::At(Offset(5)))[0], (committed(10, Some(1), ""), Some(5)));
    assert_eq!(news(&Destination::At(Offset(500)))[0], (committed(100, Some(7), ""), Some(500)));
    assert_eq!(news(&Destination::Shift(1000))[0], (committed(100, Some(7), ""), Some(1050)));
}

#[test]
fn a_shift_needs_a_committed_offset() {
    let plan = plan(&facts(), &Destination::Shift(-5), Metadata::Cleared);
    assert_eq!(plan.moves.len(), 1);
    assert_eq!((plan.moves[0].new.offset, plan.moves[0].shift()), (Offset(45), Shift::Replays(5)));
    assert_eq!(plan.left_out[0].partition, t(1));
    assert!(plan.left_out[0].why.message.contains("no committed offset"), "{:?}", plan.left_out);
}

#[test]
fn a_time_after_the_last_record_means_the_end() {
    let there = BTreeMap::from([(t(0), Ok(Some(found(70, 5)))), (t(1), Ok(None))]);
    let news = news(&Destination::Found(there));
    assert_eq!(news, [(committed(70, Some(5), ""), None), (committed(100, Some(7), ""), None)]);
}

#[test]
fn a_given_offset_keeps_its_epoch_and_metadata_unless_it_is_moved() {
    let given = BTreeMap::from([(t(0), committed(42, Some(2), "m")), (t(1), committed(200, Some(9), "m"))]);
    let news = news(&Destination::Given(given, EpochSource::Log));
    assert_eq!(news[0], (committed(42, Some(2), "m"), None));
    assert_eq!(news[1], (committed(100, Some(7), ""), Some(200)));
}

#[test]
fn metadata_is_cleared_or_kept() {
    let at = Destination::At(Offset(60));
    assert_eq!(plan(&facts(), &at, Metadata::Cleared).moves[0].new.metadata, "");
    assert_eq!(plan(&facts(), &at, Metadata::Kept).moves[0].new.metadata, "state");
}

#[test]
fn a_missing_or_unstable_partition_is_left_out_and_does_not_affect_others() {
    let mut facts = facts();
    facts.logs.insert(t(0), Err(Reason::other("gone")));
    facts.scope.insert(t(2));
    facts.logs.insert(t(2), facts.logs[&t(1)].clone());
    facts.left_out.insert(t(2), Reason::other("unstable"));
    let plan = plan(&facts, &Destination::Start, Metadata::Cleared);
    assert_eq!(plan.moves.iter().map(|planned| planned.partition.clone()).collect::<Vec<_>>(), [t(1)]);
    let why: Vec<&str> = plan.left_out.iter().map(|left_out| left_out.why.message.as_str()).collect();
    assert_eq!(why, ["gone", "unstable"]);
}

#[test]
fn only_records_in_the_log_are_counted() {
    let mut facts = facts();
    facts.committed.insert(t(0), committed(3, None, ""));
    facts.committed.insert(t(1), committed(150, None, ""));
    let plan = plan(&facts, &Destination::At(Offset(60)), Metadata::Cleared);
    // The first offset is 3, but the log begins at 10. The second one is 150, but the log ends at 100.
    assert_eq!(
        plan.moves.iter().map(Move::shift).collect::<Vec<_>>(),
        [Shift::Skips(50), Shift::Replays(40)]
    );
    assert_eq!(plan.records(), (40, 50));
}

#[test]
fn the_time_span_is_that_of_the_records_in_between() {
    let mut plan = plan(&facts(), &Destination::At(Offset(60)), Metadata::Cleared);
    let ends = |end| Vec::from_iter(plan.moves.iter().map(|planned| planned.span_end(end)));
    assert_eq!(ends(SpanEnd::From), [Some(Offset(50)), None]);
    assert_eq!(ends(SpanEnd::To), [Some(Offset(59)), None]);
    let stamp = Stamp { offset: Offset(50), timestamp: Some(Timestamp(7)) };
    plan.set_spans(&BTreeMap::from([((t(0), Offset(50)), stamp)]));
    assert_eq!(plan.moves[0].span, Span { from: Some(Timestamp(7)), to: None });
    assert!(plan_is_void(&Destination::Shift(0)));
}

fn plan_is_void(destination: &Destination) -> bool {
    let mut facts = facts();
    facts.committed.insert(t(0), committed(50, None, ""));
    plan(&facts, destination, Metadata::Cleared).is_noop()
}

#[test]
fn an_offset_without_an_epoch_gets_none_unless_it_is_moved() {
    let given = BTreeMap::from([(t(0), committed(60, None, "")), (t(1), committed(500, None, ""))]);
    let lacking = |source| {
        let plan = plan(&facts(), &Destination::Given(given.clone(), source), Metadata::Cleared);
        let lacking: Vec<TopicPartition> =
            plan.without_epoch().map(|((partition, _), _)| partition).collect();
        (lacking, plan.moves[1].new.leader_epoch)
    };
    assert_eq!(lacking(EpochSource::AsGiven), (vec![], Some(LeaderEpoch(7))));
    assert_eq!(lacking(EpochSource::Log), (vec![t(0)], Some(LeaderEpoch(7))));
}

#[test]
fn each_kind_of_move_leaves_kafka_streams_its_blank_metadata() {
    let with_time = "AgAAAYvP5WgA";
    let mut facts = facts();
    facts.scope = BTreeSet::from([t(0)]);
    facts.committed.insert(t(0), committed(50, None, with_time));
    let from_file = Destination::Given([(t(0), committed(20, None, ""))].into(), EpochSource::Log);
    let deleted_since = Destination::Earlier([(t(0), Some(committed(5, None, with_time)))].into());
    for destination in [Destination::Start, from_file, deleted_since] {
        assert_eq!(plan(&facts, &destination, Metadata::Cleared).moves[0].new.metadata, "Af//////////");
    }

    let mut skip = plan(&facts, &Destination::Shift(1), Metadata::Cleared);
    skip.keeps_finished = true;
    skip.carry_finished();
    assert_eq!(skip.moves[0].new.metadata, "Af//////////");
}
