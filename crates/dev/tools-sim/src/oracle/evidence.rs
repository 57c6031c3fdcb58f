//! Compares what the alerts about a group say with what has happened to its records.

use std::collections::BTreeSet;

use super::alerts::{self, Alert, Harm};
use super::change::{Change, partitions_in_text};
use super::ledger::{Ledger, Record};
use super::{Failure, Symptom};
use crate::time::MINUTE;

/// A record that is processed sooner than this is no reason for an alert, even during an incident.
const WAIT_MS_MIN: i64 = 2 * MINUTE;
/// An alert may still begin this long after its cause has ended.
const DELAY_MS_MAX: i64 = 5 * MINUTE;

/// What a story knows at its end.
pub(crate) struct Evidence<'a> {
    pub(crate) ledgers: Vec<&'a Ledger>,
    pub(crate) changes: &'a [Change],
    pub(crate) trouble_since_ms: Option<i64>,
    /// Since when the story may have taken offsets or unread records from the group.
    pub(crate) loss_since_ms: Option<i64>,
}

impl Evidence<'_> {
    pub(crate) fn false_alarms(&self, alerts: &[Alert]) -> Vec<Failure> {
        let untrue = alerts::beginnings(alerts).filter(|alert| !self.supports(alert));
        untrue.map(|alert| Failure::new(Symptom::Accused, &alert.rule, &alert.cost)).collect()
    }

    /// Finds the alerts of waiting records that have left no alert open, although the reader has not moved.
    pub(crate) fn early_ends(&self, alerts: &[Alert]) -> Vec<Failure> {
        let mut failures = Vec::new();
        for begin in alerts::beginnings(alerts).filter(|alert| Harm::Waiting.is_announced_by(&alert.rule)) {
            let mut later = alerts.iter().filter(|alert| alert.time_ms > begin.time_ms);
            let Some(end) = later.find(|alert| alert.rule == begin.rule && alert.status == "ends") else {
                continue;
            };
            let heard = alerts.partition_point(|alert| alert.time_ms <= end.time_ms);
            if !alerts::open(&alerts[..heard]).is_empty() {
                continue;
            }

            let still_waits = |record: &Record| {
                record.arrived_ms < begin.time_ms && !record.was_processed_before(end.time_ms)
            };
            let stands = |ledger: &Ledger, partition| {
                ledger.records_in(partition).any(still_waits)
                    && !ledger.was_read_during(partition, begin.time_ms..end.time_ms)
            };
            if self.any_partition(begin, stands) {
                failures.push(Failure::new(Symptom::EndedEarly, &begin.rule, "the records still wait"));
            }
        }
        failures
    }

    fn supports(&self, alert: &Alert) -> bool {
        let time_ms = alert.time_ms;
        if self.trouble_since_ms.is_none_or(|since_ms| time_ms < since_ms) {
            return false;
        }
        if alerts::claims_loss(&alert.rule) {
            return self.loss_since_ms.is_some_and(|since_ms| since_ms <= time_ms)
                || self.any_partition(alert, |ledger, partition| self.has_lost(ledger, partition, time_ms));
        }
        if Harm::Waiting.is_announced_by(&alert.rule) {
            return self.any_partition(alert, |ledger, partition| {
                ledger.records_in(partition).any(|record| was_waiting(record, time_ms))
            });
        }
        true
    }

    /// Whether a command has skipped records or deleted the offset, or a member has found no valid offset.
    fn has_lost(&self, ledger: &Ledger, partition: i32, time_ms: i64) -> bool {
        let earlier = self.changes.iter().filter(|change| change.begin_ms <= time_ms);
        let mut rows = earlier.filter_map(|change| change.move_in(&ledger.topic, partition));
        if rows.any(|row| row.new.is_none_or(|new| new > row.old.unwrap_or(0))) {
            return true;
        }

        // A stopped group notices its loss only after the alert. A start in an empty partition loses nothing.
        let Some(first) = ledger.records_in(partition).next() else { return false };
        ledger
            .fallbacks
            .iter()
            .any(|fallback| fallback.partition == partition && fallback.time_ms > first.arrived_ms)
    }

    /// Tests the partitions that the alert names, or all partitions if it names none.
    fn any_partition(&self, alert: &Alert, test: impl Fn(&Ledger, i32) -> bool) -> bool {
        let named = |ledger: &Ledger| partitions_in_text(&alert.cost, &ledger.topic);
        let names_none = self.ledgers.iter().all(|ledger| named(ledger).is_empty());
        self.ledgers.iter().any(|ledger| {
            let partitions: BTreeSet<i32> = if names_none {
                ledger.records.iter().map(|record| record.partition).collect()
            } else {
                named(ledger)
            };
            partitions.into_iter().any(|partition| test(ledger, partition))
        })
    }
}

fn was_waiting(record: &Record, time_ms: i64) -> bool {
    if record.arrived_ms > time_ms || record.is_aborted {
        return false;
    }
    let Some(last) = record.deliveries.last() else { return true };
    last.time_ms >= record.arrived_ms + WAIT_MS_MIN && last.time_ms + DELAY_MS_MAX >= time_ms
}
