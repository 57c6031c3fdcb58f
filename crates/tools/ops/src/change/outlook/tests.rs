use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_client::offsets::{Bounds, Found};
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{LeftOut, OffsetPlan, Presence};
use milepost_kafka_admin::{GroupFacts, PartitionFacts, Position, Reason, gather};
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
    Facts { plan: Some(plan), ..Facts::new(kind, group, String::new()) }
}

fn codes(facts: &Facts<'_>) -> Vec<Code> {
    let outlook = check(facts);
    outlook.warnings.iter().chain(&outlook.refusals).map(|remark| remark.code).collect()
}

#[test]
fn a_warning_names_each_partition_that_is_left_to_the_reset_policy() {
    let group = group(&[None, None, Some(5), Some(1), Some(11)], "");
    let mut plan = move_first_partition(&group, 2);
    let outlook = check(&facts(Kind::Reset, &group, &plan));
    assert!(outlook.warnings[0].message.contains("in t:1,3,4;"), "{outlook:?}");

    plan.moves[0].new.offset = Offset(1);
    let outlook = check(&facts(Kind::Restore, &group, &plan));
    assert!(outlook.warnings[0].message.starts_with("t:0: offset 1 is outside the log"), "{outlook:?}");
}

#[test]
fn a_shorter_retention_is_safe_only_if_all_offsets_are_known_to_last() {
    let group = group(&[Some(5)], "");
    for (expiry_ms, is_complete, is_risky) in
        [(600_000, true, true), (600_001, true, false), (600_001, false, true)]
    {
        let mut facts = Facts::new(Kind::Retention, &group, String::new());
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
fn a_restore_that_deletes_an_offset_without_waiting_records_gives_a_note() {
    let group = group(&[Some(10), Some(10)], "");
    let mut plan = move_first_partition(&group, 5);
    plan.forgets.extend(gather::committed(&group).pop_last());
    let outlook = check(&facts(Kind::Restore, &group, &plan));
    assert!(outlook.warnings.is_empty(), "{outlook:?}");
    assert!(outlook.notes[0].ends_with("earliest --topic t:1 --if-at invalid"), "{outlook:?}");
}

#[test]
fn the_command_for_many_partitions_leaves_out_one_that_has_failed() {
    let group = group(&[None; 13], "");
    let mut plan = move_first_partition(&group, 2);
    let warning = |plan: &OffsetPlan| check(&facts(Kind::Copy, &group, plan)).warnings[0].to_string();
    assert!(warning(&plan).contains("--topic t --if-at"), "{}", warning(&plan));

    plan.left_out.push(LeftOut { partition: partition(12), why: Reason::other("no leader") });
    assert!(warning(&plan).contains("--topic t:1,2,3,4,5,6,7,8,9,10,11 --if-at"), "{}", warning(&plan));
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
fn a_retention_needs_an_offset_in_an_empty_partition_too() {
    let mut group = group(&[Some(10), None], "");
    let log = group.partitions[1].log.as_mut().unwrap();
    log.end = log.start;
    let mut facts = Facts::new(Kind::Retention, &group, String::new());
    facts.promised_ms = Some(100);
    assert_eq!(codes(&facts), [Code::NoOffset]);
    facts.kind = Kind::Reset;
    assert_eq!(codes(&facts), []);
}

#[test]
fn a_rewind_must_not_end_at_a_record_that_is_about_to_expire() {
    let group = group(&[Some(10)], "");
    let mut plan = move_first_partition(&group, 2);
    let until = [("t".to_owned(), Timestamp(50))].into();
    for (written_ms, expected) in [(50, vec![Code::Expiring]), (51, vec![])] {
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
        let mut facts = Facts::new(Kind::Retention, &group, String::new());
        facts.promised_ms = Some(100);
        facts.record_retentions_ms.insert("t".to_owned(), retention_ms);
        assert_eq!(codes(&facts), expected);
    }
}

#[test]
fn a_stopped_streams_application_is_known_by_its_metadata() {
    let group = group(&[Some(5)], STREAMS_METADATA);
    assert_eq!(codes(&facts(Kind::Reset, &group, &move_first_partition(&group, 3))), [Code::StreamsState]);
    assert_eq!(codes(&facts(Kind::Reset, &group, &move_first_partition(&group, 5))), []);
}

#[test]
fn each_move_of_a_stopped_streams_application_warns() {
    let mut group = group(&[Some(5)], STREAMS_METADATA);
    for offset in [3, 7, 2] {
        let plan = move_first_partition(&group, offset);
        assert_eq!(codes(&facts(Kind::Reset, &group, &plan)), [Code::StreamsState]);
        assert_ne!(plan.moves[0].new.metadata, STREAMS_METADATA);
        group.partitions[0].position = Position::Committed(plan.moves[0].new.clone());
    }
}

#[test]
fn only_a_group_that_reads_uncommitted_records_skips_into_an_open_transaction() {
    for (offset, expected) in [(7, vec![]), (8, vec![Code::OpenTransaction]), (9, vec![])] {
        let group = group(&[Some(offset)], "");
        assert_eq!(codes(&facts(Kind::Skip, &group, &move_first_partition(&group, offset + 1))), expected);
    }
}
