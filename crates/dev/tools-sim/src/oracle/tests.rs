use serde_json::json;

use super::alerts::Alert;
use super::change::{Change, Move, Origin, names};
use super::evidence::Evidence;
use super::ledger::{Delivery, Ledger, Record};
use super::{Symptom, records};
use crate::time::MINUTE;

/// The time of every change.
const CHANGE_MS: i64 = 10;

fn change(origin: Origin, old: i64, new: i64) -> Change {
    Change {
        origin,
        subject: "reset".to_owned(),
        begin_ms: CHANGE_MS,
        end_ms: CHANGE_MS,
        must_stay: false,
        is_undo: false,
        moves: vec![Move { topic: "orders".to_owned(), partition: 0, old: Some(old), new: Some(new) }],
        warnings: Vec::new(),
    }
}

/// The record at offset 5 of `orders:0`, which the consumer has processed at these times.
fn record(times_ms: &[i64]) -> Record {
    let deliveries = times_ms.iter().map(|&time_ms| Delivery { time_ms, partition: 0, offset: 5 }).collect();
    Record { offset: 5, committed_ms: Some(0), deliveries, ..Record::default() }
}

fn ledger(records: Vec<Record>) -> Ledger {
    Ledger { topic: "orders".to_owned(), records, ..Ledger::default() }
}

fn judge(ledger: &Ledger, changes: &[Change]) -> Vec<Symptom> {
    records::judge(ledger, changes, i64::MAX).iter().map(|failure| failure.symptom).collect()
}

fn symptoms(times_ms: &[i64], changes: &[Change]) -> Vec<Symptom> {
    judge(&ledger(vec![record(times_ms)]), changes)
}

#[test]
fn only_a_skip_that_the_operator_has_chosen_excuses_a_loss() {
    assert_eq!(symptoms(&[], &[change(Origin::Recipe, 5, 6)]), []);
    assert_eq!(symptoms(&[], &[change(Origin::Recipe, 4, 5)]), [Symptom::Missed]);
    assert_eq!(symptoms(&[], &[change(Origin::Fix, 5, 6)]), [Symptom::FixLostRecords]);

    let idle_undo = Change { is_undo: true, ..change(Origin::Recipe, 6, 6) };
    assert_eq!(symptoms(&[], &[change(Origin::Recipe, 5, 6), idle_undo]), [Symptom::Missed]);
}

#[test]
fn a_rewind_owes_exactly_one_repeat_and_a_renewal_none() {
    let rewind = || change(Origin::Recipe, 6, 5);
    assert_eq!(symptoms(&[1, 20], &[rewind()]), []);
    assert_eq!(symptoms(&[1], &[rewind()]), [Symptom::Missed]);
    assert_eq!(symptoms(&[1, 20, 30], &[rewind()]), [Symptom::Repeated]);
    assert_eq!(symptoms(&[1, 20], &[Change { must_stay: true, ..rewind() }]), [Symptom::Repeated]);
}

#[test]
fn a_warning_excuses_a_loss_only_if_strict_refuses_it() {
    let warned = |may_lose_records: bool| Change {
        warnings: vec![json!({ "message": "orders:0", "may_lose_records": may_lose_records })],
        ..change(Origin::Recipe, 0, 0)
    };
    assert_eq!(symptoms(&[], &[warned(true)]), []);
    assert_eq!(symptoms(&[], &[warned(false)]), [Symptom::Missed]);

    let after_resuming = Record { offset: 6, arrived_ms: 30, ..record(&[]) };
    assert_eq!(judge(&ledger(vec![record(&[20]), after_resuming]), &[warned(true)]), [Symptom::Missed]);
}

#[test]
fn a_warning_covers_only_the_partitions_that_it_names() {
    let named = |warning| (0..3).filter(|index| names(&warning, "orders", *index)).collect::<Vec<_>>();
    assert_eq!(named(json!({ "message": "orders:1 and 2 more" })), [1]);
    assert_eq!(named(json!({ "message": "orders:0,2: no offset" })), [0, 2]);
    assert_eq!(named(json!({ "partitions": [{ "topic": "orders", "partition": 2 }] })), [2]);
    assert_eq!(named(json!({ "message": "orders: short retention" })), [0, 1, 2]);
    assert!(named(json!({ "message": "refunds:0", "remedy_value": "--topic orders" })).is_empty());
}

#[test]
fn a_fix_may_rewind_only_for_a_missed_record() {
    let rewind = [change(Origin::Fix, 6, 4)];
    assert_eq!(symptoms(&[1, 20], &rewind), [Symptom::FixRepeatedRecords]);
    let missed = Record { offset: 4, ..record(&[20]) };
    assert_eq!(judge(&ledger(vec![missed, record(&[1, 20])]), &rewind), []);
}

#[test]
fn no_plan_excuses_a_record_that_the_operator_has_asked_for() {
    let owed = Record { owed_since_ms: Some(0), ..record(&[]) };
    assert_eq!(judge(&ledger(vec![owed]), &[change(Origin::Recipe, 5, 6)]), [Symptom::Missed]);
}

#[test]
fn retention_excuses_only_the_records_that_it_has_deleted() {
    let mut ledger = ledger(vec![record(&[])]);
    let fix = [change(Origin::Fix, 0, 6)];
    ledger.write_off_retention(&[5]);
    assert_eq!(judge(&ledger, &fix), [Symptom::FixLostRecords]);
    ledger.write_off_retention(&[6]);
    assert_eq!(judge(&ledger, &fix), []);
}

#[test]
fn an_alert_during_an_incident_must_fit_the_records() {
    let ledger = ledger(vec![record(&[20 * MINUTE])]);
    let evidence =
        Evidence { ledgers: vec![&ledger], changes: &[], trouble_since_ms: Some(0), loss_since_ms: None };
    let alert = |rule: &str, status: &str, cost: &str, minute: i64| Alert {
        time_ms: minute * MINUTE,
        rule: rule.to_owned(),
        status: status.to_owned(),
        cost: cost.to_owned(),
        ..Alert::default()
    };
    let is_true =
        |rule, cost, minute| evidence.false_alarms(&[alert(rule, "begins", cost, minute)]).is_empty();
    assert!(is_true("stuck", "orders:0", 10));
    assert!(!is_true("stuck", "orders:1", 10));
    assert!(!is_true("stuck", "orders:0", 30));
    assert!(!is_true("skipped-records", "orders:0", 10));

    let ending_at = |minute| [alert("stuck", "begins", "orders:0", 10), alert("stuck", "ends", "", minute)];
    assert_eq!(evidence.early_ends(&ending_at(15)).len(), 1);
    assert_eq!(evidence.early_ends(&ending_at(25)), []);
}
