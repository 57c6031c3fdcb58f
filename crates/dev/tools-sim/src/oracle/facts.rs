//! Checks the facts with which an alert explains itself, against what was produced and processed.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::alerts::Alert;
use super::change::{Change, number_after, partitions_in_text};
use super::ledger::{Commit, Ledger, Record};
use crate::time::{MINUTE, SECOND};

/// A present rate must have held over one of these times before the alert.
const WINDOWS_MINUTES: [i64; 6] = [2, 3, 4, 5, 6, 7];
/// An earlier rate must have held over one of these times.
const USUAL_WINDOWS_MINUTES: [i64; 3] = [10, 20, 40];

/// Whether the event has happened that a rule reports as a fact. The rules about waiting report none.
pub(super) fn has_happened(alert: &Alert, ledgers: &[&Ledger], changes: &[Change]) -> bool {
    let any_commit = |test: fn(&Commit) -> bool| ledgers.iter().flat_map(|ledger| &ledger.commits).any(test);
    match alert.rule.as_str() {
        "moved-back" => was_moved_back(alert, changes),
        "lost-offsets" => {
            any_commit(|commit| commit.offset.is_none()) || ledgers.iter().any(|ledger| ledger.is_recreated)
        }
        "beyond-log-end" => any_commit(|commit| commit.offset.is_some_and(|offset| offset > commit.log.end)),
        "below-log-start" => {
            ledgers.iter().any(|ledger| ledger.has_short_retention || ledger.has_lost_records)
        }
        _ => true,
    }
}

/// Whether a change has moved the group back from the offset that the alert names, and at least as far.
fn was_moved_back(alert: &Alert, changes: &[Change]) -> bool {
    let Some(stated) = number_after(&alert.cost, "went back by ") else { return false };
    let rows =
        changes.iter().filter(|change| change.begin_ms <= alert.time_ms).flat_map(|change| &change.moves);
    // A consumer whose offset was deleted may start over.
    let backward: Vec<(i64, i64)> = rows
        .filter_map(|row| Some((row.old?, row.new.unwrap_or(0))))
        .filter(|(old, new)| new < old)
        .collect();
    // The group may have committed a few records between the last poll and the change.
    let is_named = |old: i64| number_after(&alert.cost, " from ").is_some_and(|from| (old - from).abs() <= 5);
    backward.iter().any(|(old, _)| is_named(*old))
        && backward.iter().map(|(old, new)| old - new).sum::<i64>() >= stated
}

/// Whether all that the alert says about the commits in other partitions is true.
pub(super) fn are_commits_true(alert: &Alert, ledgers: &[&Ledger]) -> bool {
    alert.cost.split("; ").all(|clause| {
        if clause.contains("no partition has advanced")
            && clause.contains("although")
            && alert.rule == "stuck"
        {
            let lately_ms = alert.time_ms - 3 * MINUTE..alert.time_ms - 2 * MINUTE;
            let records = ledgers.iter().flat_map(|ledger| &ledger.records);
            return !records
                .filter_map(|record| record.finished_ms)
                .any(|time_ms| lately_ms.contains(&time_ms));
        }
        if clause.contains("still commits in") || clause.contains("other members commit") {
            return ledgers
                .iter()
                .any(|ledger| may_have_read(ledger, alert.time_ms - 10 * MINUTE..=alert.time_ms));
        }
        true
    })
}

/// Whether this period has a commit that may be a consumer's. A tool's looks the same, unless it goes back.
fn may_have_read(ledger: &Ledger, period_ms: RangeInclusive<i64>) -> bool {
    let mut commits = ledger.commits.iter().filter(|commit| period_ms.contains(&commit.time_ms));
    commits.any(|commit| {
        let before = ledger.last_offset_before(commit.partition, commit.time_ms);
        commit.offset.is_some_and(|offset| before.unwrap_or(0) <= offset)
    })
}

/// Whether the rates that the alert gives are near the true ones. They are averages over times that it does
/// not name, so the records cannot refute them.
pub(super) fn are_rates_near(alert: &Alert, ledgers: &[&Ledger]) -> bool {
    let mut clauses = alert.cost.split("; ");
    clauses.all(|clause| ledgers.iter().all(|ledger| is_change_true(clause, ledger, alert.time_ms)))
}

/// Checks a clause such as "writes to orders:2 rose from 1 to 25 a second". Other clauses pass.
fn is_change_true(clause: &str, ledger: &Ledger, now_ms: i64) -> bool {
    let words: Vec<&str> = clause.split(' ').collect();
    let [kind @ ("writes" | "reads"), _, name, _, "from", before, "to", after, ..] = words[..] else {
        return true;
    };
    if name.split(':').next() != Some(&ledger.topic) {
        return true;
    }
    let (Ok(before), Ok(after)) = (before.parse::<f64>(), after.parse::<f64>()) else { return false };

    let named = partitions_in_text(name, &ledger.topic);
    let records =
        || ledger.records.iter().filter(|record| named.is_empty() || named.contains(&record.partition));
    let arrivals_ms: Vec<i64> = records().map(|record| record.arrived_ms).collect();
    let deliveries_ms: Vec<i64> =
        records().flat_map(|record| &record.deliveries).map(|delivery| delivery.time_ms).collect();
    let fits =
        |times_ms: &[i64]| WINDOWS_MINUTES.iter().any(|minutes| has_rate(times_ms, after, now_ms, *minutes));
    let fits_reads = |passes_ms: Vec<i64>| fits(&[deliveries_ms.clone(), passes_ms].concat());

    let is_present = if kind == "writes" {
        fits(&arrivals_ms)
    } else {
        fits_reads(silent_passes_ms(records(), ledger.is_compacted))
            || fits_reads(silent_passes_ms(records().rev(), ledger.is_compacted))
    };
    let was_usual =
        |minutes| (2..120).any(|ago| has_rate(&arrivals_ms, before, now_ms - ago * MINUTE, minutes));
    let was_earlier = USUAL_WINDOWS_MINUTES.into_iter().any(was_usual);
    is_present && was_earlier
}

/// Rates count offsets. A consumer passes markers, and aborted or compacted records, with its next record.
/// It may also commit beyond them at once, which the reversed `records` give.
fn silent_passes_ms<'a>(
    records: impl DoubleEndedIterator<Item = &'a Record>,
    is_compacted: bool,
) -> Vec<i64> {
    let mut next_delivery_ms = BTreeMap::new();
    let mut next_offsets = BTreeMap::new();
    let mut passes_ms = Vec::new();
    for record in records.rev() {
        let next_offset = next_offsets.insert(record.partition, record.offset).unwrap_or(record.offset);
        for _marker in 1..record.offset.abs_diff(next_offset) {
            passes_ms.extend(next_delivery_ms.get(&record.partition));
        }
        if let Some(delivery) = record.deliveries.first() {
            next_delivery_ms.insert(record.partition, delivery.time_ms);
        } else if is_compacted || record.is_aborted {
            passes_ms.extend(next_delivery_ms.get(&record.partition));
        }
    }
    passes_ms
}

/// Whether these times have about this rate in the minutes before `until_ms`. Rates also count markers.
fn has_rate(times_ms: &[i64], rate: f64, until_ms: i64, minutes: i64) -> bool {
    let period_ms = until_ms - minutes * MINUTE..until_ms;
    let count = times_ms.iter().filter(|time_ms| period_ms.contains(time_ms)).count() as f64;
    let stated = rate * (minutes * MINUTE / SECOND) as f64;
    (count * 0.7 - 2.0..=count * 1.5 + 2.0).contains(&stated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_rate_is_noticed() {
        let seconds = (0..1200).step_by(10).chain(1200..1800);
        let records =
            seconds.map(|second| Record { arrived_ms: second * SECOND, ..Record::default() }).collect();
        let ledger = Ledger { topic: "t".to_owned(), records, ..Ledger::default() };
        for (clause, is_true) in [
            ("writes to t:0 rose from 0.1 to 1 a second", true),
            ("writes to t:1 rose from 0.1 to 1 a second", false),
            ("writes to t rose from 0.1 to 3 a second", false),
            ("reads of t fell from 1 to 0.5 a second", false),
        ] {
            assert_eq!(is_change_true(clause, &ledger, 30 * MINUTE), is_true, "{clause}");
        }
    }
}
