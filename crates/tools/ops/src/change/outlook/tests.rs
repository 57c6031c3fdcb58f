use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_client::offsets::{Bounds, Found};
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{OffsetPlan, Presence};
use milepost_kafka_admin::{GroupFacts, PartitionFacts, Position, gather};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::facts::Shortened;
use super::{Expiries, Facts, check};
use crate::Code;
use crate::log::Kind;

/// Version 2 of the metadata of Kafka Streams, with a stream time of 1.
const STREAMS_METADATA: &str = "AgAAAAAAAAAB";

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(index))
}

/// Each log has the offsets from 2 to 9, and a transaction is open from 8 on.
fn group(offsets: &[Option<i64>], metadata: &str) -> GroupFacts {
    let found = |offset| Found { offset: Offset(offset), timestamp: None, leader_epoch: None };
    let committed =
        |offset| Committed { offset: Offset(offset), leader_epoch: None, metadata: metadata.to_owned() };
    let partitions = (0..).zip(offsets).map(|(index, offset)| PartitionFacts {
        partition: partition(index),
        position: offset.map(committed).map_or(Position::Never, Position::Committed),
        log: Ok(Bounds { start: found(2), end: found(10), stable_end: Some(Offset(8)) }),
        member: None,
        next_record: None,
        is_covered_by_commit: false,
    });
    GroupFacts { group: "g".to_owned(), description: None, unknown: None, partitions: partitions.collect() }
}

fn move_first_partition(group: &GroupFacts, offset: i64) -> OffsetPlan {
    let facts = reset::Facts {
        group: group.group.clone(),
        presence: Presence::Empty,
        committed: gather::committed(group),
        left_out: [].into(),
        scope: [partition(0)].into(),
        logs: [(partition(0), group.partitions[0].log.clone())].into(),
    };
    reset::plan(&facts, &Destination::At(Offset(offset)), Metadata::Cleared)
}

fn facts<'a>(kind: Kind, group: &'a GroupFacts, plan: &'a OffsetPlan) -> Facts<'a> {
    Facts { plan: Some(plan), ..Facts::new(kind, group) }
}

fn codes(facts: &Facts<'_>) -> Vec<Code> {
    let outlook = check(facts);
    outlook.warnings.iter().chain(&outlook.refusals).map(|remark| remark.code).collect()
}

#[test]
fn a_note_names_each_partition_that_is_left_to_the_reset_policy() {
    let group = group(&[None, None, Some(5), Some(1), Some(11)], "");
    let mut plan = move_first_partition(&group, 2);
    let outlook = check(&facts(Kind::Reset, &group, &plan));
    assert!(outlook.warnings[0].message.contains("in t:1,3,4;"), "{outlook:?}");

    plan.moves[0].new.offset = Offset(1);
    let outlook = check(&facts(Kind::Restore, &group, &plan));
    assert!(outlook.warnings[0].message.starts_with("g t:0: offset 1 is outside the log"), "{outlook:?}");
}

#[test]
fn a_shorter_retention_is_safe_only_if_all_offsets_are_known_to_last() {
    let group = group(&[Some(5)], "");
    for (expiry_ms, is_complete, is_risky) in
        [(600_000, true, true), (600_001, true, false), (600_001, false, true)]
    {
        let mut facts = Facts::new(Kind::Retention, &group);
        let expiries = vec![Timestamp(expiry_ms)];
        facts.shortened = Some(Shortened { now: Timestamp(0), expiries, is_complete, unseen: None });
        let outlook = check(&facts);
        assert_eq!((outlook.may_expire_at_once, outlook.warnings.len()), (is_risky, usize::from(is_risky)));
    }
}

#[test]
fn a_deleted_offset_is_a_warning_only_if_records_wait() {
    for (offset, expected) in [(9, vec![Code::NoOffset]), (10, vec![])] {
        let group = group(&[Some(offset), None], "");
        let mut plan = OffsetPlan::new("g", Presence::Empty);
        plan.forgets.extend(gather::committed(&group));
        assert_eq!(codes(&facts(Kind::DeleteOffsets, &group, &plan)), expected);
    }
}

#[test]
fn an_undo_that_deletes_an_offset_at_the_end_warns_of_the_whole_log() {
    let group = group(&[Some(10), Some(10)], "");
    let mut plan = move_first_partition(&group, 5);
    plan.forgets.extend(gather::committed(&group).pop_last());
    let outlook = check(&facts(Kind::Undo, &group, &plan));
    assert!(outlook.warnings[0].message.contains("skips up to 8 waiting records"), "{outlook:?}");
}

#[test]
fn an_unchanged_offset_with_waiting_records_must_not_expire_soon() {
    for (offset, expiry_ms, expected) in [(5, 24, vec![Code::Expiring]), (5, 25, vec![]), (10, 24, vec![])] {
        let group = group(&[Some(5), Some(offset)], "");
        let plan = move_first_partition(&group, 3);
        let times = [(partition(1), Timestamp(expiry_ms))].into();
        let expiries = Expiries { now: Timestamp(0), retention_ms: Some(100), times, may_be_overdue: false };
        assert_eq!(codes(&Facts { expiries, ..facts(Kind::Reset, &group, &plan) }), expected);
    }
}

#[test]
fn an_empty_partition_without_an_offset_gets_no_note() {
    let mut group = group(&[Some(10), None], "");
    let log = group.partitions[1].log.as_mut().unwrap();
    log.end = log.start;
    for kind in [Kind::Retention, Kind::Reset, Kind::Import] {
        let outlook = check(&Facts { promised_ms: Some(100), ..Facts::new(kind, &group) });
        assert!(outlook.warnings.is_empty() && outlook.notes.is_empty(), "{outlook:?}");
    }
}

#[test]
fn a_rewind_must_not_end_at_a_record_that_is_about_to_expire() {
    let group = group(&[Some(10)], "");
    let mut plan = move_first_partition(&group, 2);
    let until = [("t".to_owned(), Timestamp(50))].into();
    for (written_ms, expected) in [(50, vec![Code::Retention]), (51, vec![])] {
        plan.moves[0].span.from = Some(Timestamp(written_ms));
        assert_eq!(
            codes(&Facts { expiring_until: Some(&until), ..facts(Kind::Reset, &group, &plan) }),
            expected
        );
    }
}

#[test]
fn records_must_last_as_long_as_the_promise() {
    let group = group(&[Some(10)], "");
    for (retention_ms, expected) in [(99, vec![Code::Expiring]), (100, vec![])] {
        let record_retentions_ms = &[("t".to_owned(), retention_ms)].into();
        let facts =
            Facts { promised_ms: Some(100), record_retentions_ms, ..Facts::new(Kind::Retention, &group) };
        assert_eq!(codes(&facts), expected);
    }
}

#[test]
fn only_a_rewind_spoils_the_state_of_a_streams_application() {
    let spoils = |group: &GroupFacts, offset, may_have_state, is_undo| {
        let plan = move_first_partition(group, offset);
        codes(&Facts { may_have_state, is_undo, ..facts(Kind::Reset, group, &plan) }) == [Code::StreamsState]
    };
    let mut group = group(&[Some(5)], STREAMS_METADATA);
    assert!(spoils(&group, 3, true, false) && spoils(&group, 3, true, true));
    assert!(!spoils(&group, 3, false, false) && !spoils(&group, 7, true, false));

    // The application has not run since a move forward.
    group.partitions[0].position = Position::Committed(move_first_partition(&group, 7).moves[0].new.clone());
    assert!(group.is_streams() && spoils(&group, 3, true, false) && !spoils(&group, 5, true, true));
}

#[test]
fn only_a_group_that_reads_uncommitted_records_skips_into_an_open_transaction() {
    for (offset, expected) in [(7, vec![]), (8, vec![Code::OpenTransaction]), (9, vec![])] {
        let group = group(&[Some(offset)], "");
        assert_eq!(codes(&facts(Kind::Skip, &group, &move_first_partition(&group, offset + 1))), expected);
    }
}
