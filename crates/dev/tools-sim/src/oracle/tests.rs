use serde_json::json;

use super::change::{Change, Move, Origin, names};
use super::ledger::{Delivery, Ledger, Record};
use super::{Symptom, records};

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

/// Judges the record at offset 5 of `orders:0`, which the consumer has processed at these times.
fn symptoms(times_ms: &[i64], changes: &[Change]) -> Vec<Symptom> {
    let deliveries = times_ms.iter().map(|&time_ms| Delivery { time_ms, partition: 0, offset: 5 }).collect();
    let record = Record { offset: 5, committed_ms: Some(0), deliveries, ..Record::default() };
    let ledger = Ledger { topic: "orders".to_owned(), is_compacted: false, records: vec![record] };
    records::judge(&ledger, changes, 0).iter().map(|failure| failure.symptom).collect()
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
}

#[test]
fn a_warning_covers_only_the_partitions_that_it_names() {
    let named = |warning| (0..3).filter(|index| names(&warning, "orders", *index)).collect::<Vec<_>>();
    assert_eq!(named(json!({ "message": "orders:1 and 2 more" })), [1]);
    assert_eq!(named(json!({ "message": "orders:0,2: no offset" })), [0, 2]);
    assert_eq!(named(json!({ "partitions": [{ "topic": "orders", "partition": 2 }] })), [2]);
    assert_eq!(named(json!({ "message": "orders: short retention" })), [0, 1, 2]);
    assert!(named(json!({ "message": "refunds:0" })).is_empty());
}
