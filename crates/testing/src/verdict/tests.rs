use milepost_model::{PartitionIndex, TopicId, TopicPartition};

use super::judge::{Faults, Logs, judge};
use super::ledger::{Commit, Ledger, Way};
use super::{Kind, Question};
use crate::Error;
use crate::ranges::Ranges;

const AT: TopicPartition = TopicPartition { topic: TopicId([1; 16]), partition: PartitionIndex(0) };

/// One partition with this number of records.
struct Log(i64);

impl Logs for Log {
    fn topic(&self, _: TopicId) -> Option<(&str, usize)> {
        Some(("t", 1))
    }

    fn records(&mut self, _: TopicPartition, except: &Ranges) -> Result<Option<(i64, Ranges)>, Error> {
        Ok(Some((0, Ranges::of(0..self.0).without(except))))
    }
}

fn delivered(count: i64) -> Ledger {
    let mut ledger = Ledger::default();
    ledger.note_fetch("c", AT, 0..count, Ranges::of(0..count));
    ledger
}

fn commit(ledger: &mut Ledger, offset: i64, way: Way, written_at: i64) {
    ledger.note_commit("g", AT, Some(Commit { offset, way }), written_at);
}

fn failures(ledger: &Ledger, count: i64) -> Vec<(Kind, u64)> {
    let faults = Faults { injected: &[], rebalancing: 0 };
    let findings = judge(ledger, &mut Log(count), faults, &Question::default()).unwrap().findings;
    findings.iter().filter(|one| one.fails).map(|one| (one.kind, one.count)).collect()
}

#[test]
fn records_in_a_row_take_no_memory_and_too_many_gaps_fail_the_verdict() {
    const COUNT: i64 = 2000;
    for (step, expected) in [(1, vec![]), (2, vec![(Kind::Incomplete, 0)])] {
        let mut ledger = delivered(COUNT);
        ledger.leave_room(16 << 10);
        for offset in (0..COUNT).step_by(step) {
            ledger.note_processed("g", AT, offset);
            commit(&mut ledger, offset + 1, Way::Plain, offset);
        }
        assert_eq!(failures(&ledger, COUNT), expected);
        let account = &ledger.groups["g"].accounts[&AT];
        assert!(account.processed.range_count() + account.commits.len() < 400);
    }
}

#[test]
fn reports_may_follow_their_transaction_but_not_stay_away() {
    let mut ledger = delivered(4);
    commit(&mut ledger, 2, Way::InTransaction, 0);
    ledger.note_processed("g", AT, 0);
    assert_eq!(failures(&ledger, 4), [(Kind::Unfinished, 3)]);
    commit(&mut ledger, 4, Way::InTransaction, 1);
    (2..4).for_each(|offset| ledger.note_processed("g", AT, offset));
    assert_eq!(failures(&ledger, 4), [(Kind::NeverProcessed, 1)]);
}

#[test]
fn a_transaction_goes_back_only_if_its_record_is_the_newer_one() {
    let mut ledger = delivered(4);
    commit(&mut ledger, 4, Way::Plain, 8);
    commit(&mut ledger, 1, Way::InTransaction, 7);
    assert_eq!(failures(&ledger, 4), []);
    commit(&mut ledger, 1, Way::InTransaction, 9);
    assert_eq!(failures(&ledger, 4), [(Kind::WentBack, 3)]);
}

#[test]
fn the_highest_offset_overflows_nothing() {
    let mut ledger = delivered(1);
    commit(&mut ledger, i64::MAX, Way::Plain, 0);
    commit(&mut ledger, 0, Way::Plain, 1);
    assert_eq!(failures(&ledger, 1), [(Kind::WentBack, i64::MAX.unsigned_abs())]);
}
