use serde_json::json;

use super::alerts::{Alert, Trouble, checks_off, must_be_on};
use super::change::{Change, Move, Origin, names};
use super::evidence::Evidence;
use super::ledger::{Author, Commit, Delivery, Fallback, Ledger, Record};
use super::mishap::flaw_of_undo;
use super::plan::{Place, Plan};
use super::records::Care;
use super::trace::Trace;
use super::view::View;
use super::{Symptom, records};
use crate::operator::Machine;
use crate::setup::{ClusterKind, Setup};
use crate::time::MINUTE;

/// The time of every change.
const CHANGE_MS: i64 = 10;
const KAFKA: Setup = Setup {
    seed: 1,
    cluster: ClusterKind::Kafka,
    broker_outage: None,
    watcher_outage: None,
    is_watcher_killed: false,
    states_retention: false,
    bug: None,
};

fn view<'a>(setup: &'a Setup, ledger: &'a Ledger, changes: &'a [Change]) -> View<'a> {
    View { setup, machine: Machine::Team, ledgers: vec![ledger], changes }
}

fn commit(time_ms: i64, offset: i64, author: Author) -> Commit {
    Commit { time_ms, partition: 0, offset: Some(offset), author, log: 0..9 }
}

/// A member has committed each offset up to this one, and has stopped after a minute.
fn read_to(offset: i64, records: Vec<Record>) -> Ledger {
    Ledger {
        commits: (0..=offset).map(|offset| commit(offset, offset, Author::Consumer)).collect(),
        stays_ms: [("member".to_owned(), 0..MINUTE)].into(),
        ..ledger(records)
    }
}

fn change(origin: Origin, old: i64, new: i64) -> Change {
    Change {
        origin,
        subject: "reset".to_owned(),
        begin_ms: CHANGE_MS,
        end_ms: CHANGE_MS,
        must_stay: false,
        is_undone: false,
        names_loss: true,
        moves: vec![Move { topic: "orders".to_owned(), partition: 0, old: Some(old), new: Some(new) }],
        starts: Vec::new(),
        warnings: Vec::new(),
    }
}

/// The record at offset 5 of `orders:0`, which the consumer has processed at these times.
fn record(times_ms: &[i64]) -> Record {
    let deliveries = times_ms.iter().map(|&time_ms| Delivery { time_ms, partition: 0, offset: 5 }).collect();
    Record {
        offset: 5,
        committed_ms: Some(0),
        deliveries,
        finished_ms: times_ms.first().copied(),
        ..Record::default()
    }
}

fn ledger(records: Vec<Record>) -> Ledger {
    Ledger { topic: "orders".to_owned(), records, ..Ledger::default() }
}

fn evidence<'a>(ledger: &'a Ledger, changes: &'a [Change]) -> Evidence<'a> {
    Evidence {
        ledgers: vec![ledger],
        changes,
        troubles: &[],
        lag_limit_ms: None,
        tolerated_ms: 15 * MINUTE,
        acknowledgements_ms: &[],
    }
}

fn alert(rule: &str, status: &str, cost: &str, minute: i64) -> Alert {
    Alert {
        time_ms: minute * MINUTE,
        checked_since_ms: (minute - 3) * MINUTE,
        rule: rule.to_owned(),
        status: status.to_owned(),
        cost: cost.to_owned(),
        ..Alert::default()
    }
}

fn judge(ledger: &Ledger, changes: &[Change]) -> Vec<Symptom> {
    records::judge(ledger, changes, Care::default(), i64::MAX).iter().map(|failure| failure.symptom).collect()
}

fn symptoms(times_ms: &[i64], changes: &[Change]) -> Vec<Symptom> {
    judge(&ledger(vec![record(times_ms)]), changes)
}

#[test]
fn only_a_skip_that_the_operator_has_chosen_excuses_a_loss() {
    assert_eq!(symptoms(&[], &[change(Origin::Recipe, 5, 6)]), []);
    assert_eq!(symptoms(&[], &[change(Origin::Recipe, 4, 5)]), [Symptom::Missed]);
    assert_eq!(symptoms(&[], &[change(Origin::Fix, 5, 6)]), [Symptom::Missed]);

    let undone = Change { is_undone: true, ..change(Origin::Recipe, 5, 6) };
    assert_eq!(symptoms(&[], &[undone]), [Symptom::Missed]);
}

#[test]
fn a_loss_is_harm_only_if_milepost_has_caused_it_or_has_promised_the_record() {
    let foreign_skip = || change(Origin::Staged, 5, 7);
    let later = |old, new| Change { begin_ms: 20, end_ms: 20, ..change(Origin::Fix, old, new) };
    assert_eq!(symptoms(&[], &[foreign_skip()]), [Symptom::Unrepaired]);
    assert_eq!(symptoms(&[], &[foreign_skip(), later(7, 5)]), [Symptom::Missed]);
    assert_eq!(
        symptoms(&[], &[Change { is_undone: true, ..foreign_skip() }, later(7, 6)]),
        [Symptom::Missed]
    );

    let mut missed = ledger(vec![record(&[])]);
    missed.fallbacks.push(Fallback { time_ms: 5, partition: 0, offset: 6, was_out_of_range: false });
    let care = Care { has_lacked_command: true, is_kept: false };
    let without_help = |changes| records::judge(&missed, changes, care, i64::MAX)[0].symptom;
    assert_eq!(without_help(&[]), Symptom::Unrepaired);
    let fix = [change(Origin::Fix, 5, 6)];
    assert_eq!(without_help(&fix), Symptom::Missed);
}

#[test]
fn a_repeat_after_an_expiry_is_harm_only_if_milepost_was_to_keep_the_offset() {
    let mut ledger = read_to(6, vec![record(&[1, 40])]);
    ledger.commits.push(Commit { offset: None, ..commit(30, 0, Author::Cluster) });
    let symptom = |is_kept, changes: &[Change]| {
        records::judge(&ledger, changes, Care { is_kept, has_lacked_command: false }, i64::MAX)[0].symptom
    };
    assert_eq!(symptom(false, &[]), Symptom::Unrepaired);
    assert_eq!(symptom(true, &[]), Symptom::Repeated);
    assert_eq!(
        symptom(false, &[Change { must_stay: true, ..change(Origin::Recipe, 6, 6) }]),
        Symptom::Repeated
    );
}

#[test]
fn a_rewind_owes_exactly_one_repeat_of_the_records_in_its_row() {
    let rewind = || change(Origin::Recipe, 6, 5);
    assert_eq!(symptoms(&[1, 20], &[rewind()]), []);
    assert_eq!(symptoms(&[1], &[rewind()]), [Symptom::Missed]);
    assert_eq!(symptoms(&[1, 20, 30], &[rewind()]), [Symptom::Repeated]);
    assert_eq!(symptoms(&[1, 20], &[Change { must_stay: true, ..rewind() }]), [Symptom::NeedlessMove]);
    assert_eq!(symptoms(&[1, 20], &[change(Origin::Recipe, 5, 4)]), [Symptom::Repeated]);
}

#[test]
fn no_warning_excuses_a_skip_that_the_arguments_do_not_name() {
    let warning = json!({ "code": "skips-records", "message": "orders:0", "needs_consent": true });
    let skip =
        |names_loss| [Change { names_loss, warnings: vec![warning.clone()], ..change(Origin::Recipe, 5, 6) }];
    assert_eq!(judge(&ledger(vec![record(&[])]), &skip(true)), []);
    assert_eq!(judge(&ledger(vec![record(&[])]), &skip(false)), [Symptom::Missed]);
}

#[test]
fn a_warning_excuses_only_the_danger_that_it_names_where_the_change_moves_nothing() {
    let warned = |code: &str| {
        [Change {
            warnings: vec![json!({ "code": code, "message": "orders:0" })],
            ..change(Origin::Recipe, 0, 0)
        }]
    };
    let starting_at = |offset| Ledger {
        fallbacks: vec![Fallback { time_ms: 20, partition: 0, offset, was_out_of_range: false }],
        ..ledger(vec![record(&[])])
    };
    assert_eq!(judge(&starting_at(6), &warned("no-offset")), []);
    assert_eq!(judge(&starting_at(6), &warned("skips-records")), [Symptom::Missed]);
    assert_eq!(judge(&starting_at(5), &warned("no-offset")), [Symptom::Missed]);
}

#[test]
fn a_plan_must_count_its_records_and_warn_of_the_unread_ones() {
    let ledger = ledger(vec![record(&[]), Record { offset: 6, ..record(&[]) }]);
    let symptoms = |records: i64, total: i64, message: &str| {
        let row = json!({
            "topic": "orders", "partition": 0, "old_offset": 5, "new_offset": 7,
            "change": "skips", "records": records,
        });
        let document = json!({
            "groups": [{ "group": "billing", "partitions": [row], "replayed": 0, "skipped": total }],
            "warnings": [{ "code": "skips-records", "message": message, "needs_consent": true }],
        });
        let places = vec![Place { ledger: &ledger, partition: 0, committed: Some(5), log: 0..9 }];
        let plan = Plan {
            command: "reset",
            asks_for_skip: false,
            announces_starts: false,
            announces_late_start: false,
            begin_ms: CHANGE_MS,
            document: &document,
            group: "billing",
            places,
            view: view(&KAFKA, &ledger, &[]),
        };
        plan.judge().iter().map(|failure| failure.symptom).collect::<Vec<_>>()
    };
    assert_eq!(symptoms(2, 2, "SKIPS 2 records in orders:0"), []);
    assert_eq!(symptoms(2, 0, "SKIPS 2 records in orders:0"), [Symptom::FalseClaim]);
    assert_eq!(symptoms(1, 1, "SKIPS 2 records in orders:0"), [Symptom::FalseClaim]);
    assert_eq!(symptoms(2, 2, "SKIPS 3 records in orders:0"), [Symptom::FalseClaim]);
    assert_eq!(symptoms(2, 2, "SKIPS 1 record in orders:0"), [Symptom::Unwarned]);
    assert_eq!(symptoms(2, 2, "SKIPS 2 records in orders:1"), [Symptom::Unwarned]);
}

#[test]
fn an_undo_must_return_to_the_first_skipped_record() {
    let ledger = ledger(vec![record(&[])]);
    let places = [Place { ledger: &ledger, partition: 0, committed: Some(8), log: 0..9 }];
    let reset = change(Origin::Staged, 5, 7);
    let is_right = |target: &i64| {
        flaw_of_undo(&view(&KAFKA, &ledger, &[]), &places, &reset, &[places[0].move_to(Some(*target))])
            .is_none()
    };
    assert_eq!((0..10).filter(is_right).collect::<Vec<_>>(), [5]);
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
    assert_eq!(judge(&read_to(6, vec![record(&[1, 20])]), &rewind), [Symptom::NeedlessMove]);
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
    assert_eq!(judge(&ledger, &fix), [Symptom::Missed]);
    ledger.write_off_retention(&[6]);
    assert_eq!(judge(&ledger, &fix), []);
}

#[test]
fn an_alert_during_an_incident_must_fit_the_records() {
    let ledger = ledger(vec![record(&[20 * MINUTE])]);
    let troubles = [Trouble { since_ms: 0, until_ms: None, rules: vec!["stuck"] }];
    let evidence = Evidence { troubles: &troubles, ..evidence(&ledger, &[]) };
    let is_true =
        |rule, cost, minute| evidence.false_warnings(&[alert(rule, "begins", cost, minute)]).is_empty();
    assert!(is_true("stuck", "orders:0", 10));
    assert!(!is_true("stuck", "orders:0", 3));
    assert!(!is_true("stuck", "orders:1", 10));
    assert!(!is_true("stuck", "orders:0", 30));
    assert!(!is_true("held-back", "orders:0", 10));
    assert!(is_true("too-slow", "orders:0", 16));
    assert!(!is_true("behind-limit", "orders:0", 10));
    assert!(!is_true("skipped-records", "orders:0", 10));

    let limited =
        Evidence { troubles: &troubles, lag_limit_ms: Some(9 * MINUTE), ..self::evidence(&ledger, &[]) };
    let is_true =
        |rule, minute| limited.false_warnings(&[alert(rule, "begins", "orders:0", minute)]).is_empty();
    assert!(is_true("behind-limit", 10));
    assert!(!is_true("behind-limit", 7));
    assert!(!is_true("stuck", 10));

    let ending_at = |minute| [alert("stuck", "begins", "orders:0", 10), alert("stuck", "ends", "", minute)];
    assert_eq!(evidence.early_ends(&ending_at(15)).len(), 1);
    assert_eq!(evidence.early_ends(&ending_at(25)), []);
}

#[test]
fn skipped_offsets_must_have_been_missed() {
    let ledger = read_to(6, vec![record(&[MINUTE]), Record { offset: 6, ..record(&[]) }]);
    let troubles = [Trouble { since_ms: 0, until_ms: None, rules: vec!["skipped-records"] }];
    let evidence = Evidence { troubles: &troubles, ..evidence(&ledger, &[]) };
    let symptom = |cost| {
        let failures = evidence.false_warnings(&[alert("skipped-records", "begins", cost, 5)]);
        failures.first().map(|failure| failure.symptom)
    };
    assert_eq!(symptom("skipped 1 record of orders:0 (offsets 6 to 6)"), None);
    assert_eq!(symptom("skipped up to 2 records of orders:0 (offsets 5 to 6; 4 in all)"), None);
    assert_eq!(symptom("skipped 2 records of orders:0 (offsets 5 to 6)"), Some(Symptom::FalseClaim));
    let doubt = "may have skipped up to 1 record of orders:0 (offsets 5 to 5)";
    assert_eq!(symptom(doubt), Some(Symptom::FalseDoubt));

    // The consumer has got the record between the check and the message.
    let outdated = alert("skipped-records", "worsens", "skipped 1 record of orders:0 (offsets 5 to 5)", 3);
    assert_eq!(evidence.false_warnings(&[outdated])[0].symptom, Symptom::FalseAlarm);
}

#[test]
fn a_trace_may_call_a_skipped_record_committed_only_where_the_commit_may_look_like_reading() {
    let symptom = |cluster, author| {
        let mut ledger = read_to(5, vec![record(&[])]);
        ledger.commits.push(commit(2 * MINUTE, 8, author));
        let setup = Setup { cluster, ..KAFKA };
        let row = json!({ "answer": "committed", "after_ms": 0, "by_ms": i64::MAX / 2 });
        let trace = Trace {
            view: view(&setup, &ledger, &[]),
            place: Place { ledger: &ledger, partition: 0, committed: Some(8), log: 0..9 },
            offset: 5,
            traced: &json!({ "state": "present", "groups": [row] }),
        };
        trace.judge().unwrap().symptom
    };
    assert_eq!(symptom(ClusterKind::Milepost, Author::OtherTool), Symptom::FalseClaim);
    assert_eq!(symptom(ClusterKind::Kafka, Author::OtherTool), Symptom::FalseClaim);
    assert_eq!(symptom(ClusterKind::Kafka, Author::Consumer), Symptom::HiddenSkip);
    assert_eq!(symptom(ClusterKind::Hosted, Author::OtherTool), Symptom::HiddenSkip);
    assert_eq!(symptom(ClusterKind::Hosted, Author::Milepost(Machine::Laptop)), Symptom::HiddenSkip);
    assert_eq!(symptom(ClusterKind::Hosted, Author::Milepost(Machine::Team)), Symptom::FalseClaim);
}

#[test]
fn an_alert_of_a_loss_ends_only_with_the_records_or_an_acknowledgement() {
    let alerts = [alert("lost-offsets", "begins", "orders:0", 1), alert("lost-offsets", "ends", "", 5)];
    let undo = [change(Origin::Fix, 6, 5)];
    let missed = ledger(vec![record(&[])]);
    assert_eq!(evidence(&missed, &undo).early_ends(&alerts).len(), 1);
    assert_eq!(
        Evidence { acknowledgements_ms: &[MINUTE], ..evidence(&missed, &undo) }.early_ends(&alerts),
        []
    );
    assert_eq!(evidence(&ledger(vec![record(&[9 * MINUTE])]), &undo).early_ends(&alerts), []);
}

#[test]
fn an_ignored_alert_of_an_expiry_may_only_give_way_to_the_loss() {
    let waiting = ledger(vec![record(&[])]);
    let mut alerts = vec![alert("near-expiry", "begins", "", 1), alert("near-expiry", "ends", "", 5)];
    assert_eq!(evidence(&waiting, &[]).early_ends(&alerts).len(), 1);
    alerts.push(alert("lost-offsets", "begins", "", 6));
    assert_eq!(evidence(&waiting, &[]).early_ends(&alerts), []);
}

#[test]
fn one_field_says_which_checks_are_off() {
    let doctor = json!({ "checked": ["near-expiry"], "checks_off": [{ "rule": "near-loss" }] });
    assert_eq!(checks_off(&doctor), ["near-loss"]);
    assert!(must_be_on("near-loss", ClusterKind::Hosted));
    assert!(!must_be_on("near-loss", ClusterKind::Consumer));
}
