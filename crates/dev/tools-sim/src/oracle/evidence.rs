//! Compares what the alerts about a group say with what has happened to its records.

use std::collections::{BTreeMap, BTreeSet};

use super::alerts::{self, Alert, Claim, DELIVERY_MS_MAX, NEWS_MS, Trouble};
use super::change::{Change, number_after, offsets_in_text, partitions_in_text};
use super::ledger::{Ledger, Record};
use super::{Failure, Symptom, facts};
use crate::time::MINUTE;

/// A record that is processed sooner than this is not near its loss, even with the shortest retention.
const NEAR_LOSS_MS_MIN: i64 = 7 * MINUTE;
/// An alert may still begin this long after its cause has ended.
const DELAY_MS_MAX: i64 = 5 * MINUTE;

/// What a story knows at its end.
pub(crate) struct Evidence<'a> {
    pub(crate) ledgers: Vec<&'a Ledger>,
    pub(crate) changes: &'a [Change],
    pub(crate) troubles: &'a [Trouble],
    pub(crate) lag_limit_ms: Option<i64>,
    /// No shorter wait may warn without a trouble, because it is brief, or usual for the application.
    pub(crate) tolerated_ms: i64,
    /// When the team has accepted its losses.
    pub(crate) acknowledgements_ms: &'a [i64],
}

impl Evidence<'_> {
    /// Finds the warnings that are false, or that need nobody to act.
    pub(crate) fn false_warnings(&self, alerts: &[Alert]) -> Vec<Failure> {
        let mut failures = Vec::new();
        for alert in alerts.iter().filter(|alert| alert.status != "ends") {
            if let Some(symptom) = self.symptom_of_warning(alert) {
                failures.push(Failure::new(symptom, &alert.rule, &alert.cost));
            }
        }
        failures
    }

    fn symptom_of_warning(&self, alert: &Alert) -> Option<Symptom> {
        match alert.claim() {
            Some(Claim::MayHave) => return self.is_outdated(alert).then_some(Symptom::FalseDoubt),
            Some(Claim::Skipped) => return self.symptom_of_skip(alert),
            None => {}
        }
        // A later message repeats the facts of an earlier time.
        if alert.status != "begins" {
            return None;
        }
        if !facts::has_happened(alert, &self.ledgers, self.changes)
            || !facts::are_commits_true(alert, &self.ledgers)
        {
            return Some(Symptom::FalseClaim);
        }
        if !self.calls_for(alert) {
            return Some(Symptom::FalseAlarm);
        }
        if facts::are_rates_near(alert, &self.ledgers) { None } else { Some(Symptom::PoorEstimate) }
    }

    fn symptom_of_skip(&self, alert: &Alert) -> Option<Symptom> {
        if !self.has_skipped(alert, alert.checked_since_ms) {
            return Some(Symptom::FalseClaim);
        }
        let is_needless = alert.status == "begins" && !self.is_permitted(alert);
        if is_needless || self.is_outdated(alert) { Some(Symptom::FalseAlarm) } else { None }
    }

    /// Whether the consumer has got the records of a skip well before its alert.
    fn is_outdated(&self, alert: &Alert) -> bool {
        !self.has_skipped(alert, alert.time_ms - DELIVERY_MS_MAX)
    }

    /// Whether the consumer lacked the records of the alert at this time: all, or with "up to" at least one.
    fn has_skipped(&self, alert: &Alert, time_ms: i64) -> bool {
        let Some(offsets) = offsets_in_text(&alert.cost).pop() else { return false };
        let is_missed = |record: &Record| !record.was_finished_before(time_ms);
        self.any_partition(alert, |ledger, partition| {
            let mut named = ledger
                .records_in(partition)
                .filter(|record| offsets.contains(&record.offset) && !record.is_aborted);
            let Some(count) = number_after(&alert.cost, "skipped ") else { return named.any(is_missed) };
            let named: Vec<&Record> = named.collect();
            (ledger.is_compacted || count == named.len() as i64) && named.into_iter().all(is_missed)
        })
    }

    /// Finds the alerts that have begun again without a new trouble or change.
    pub(crate) fn second_beginnings(&self, alerts: &[Alert]) -> Vec<Failure> {
        let troubles_ms = self.troubles.iter().map(|trouble| trouble.since_ms);
        let news_ms: Vec<i64> = troubles_ms.chain(self.changes.iter().map(|change| change.end_ms)).collect();
        let mut begun_ms = BTreeMap::new();
        let mut failures = Vec::new();
        for alert in alerts::beginnings(alerts) {
            let Some(first_ms) = begun_ms.insert(&alert.rule, alert.time_ms) else { continue };
            // Each deployment may exceed a short lag limit.
            let is_repeat = self.is_permitted(alert)
                && !news_ms.iter().any(|time_ms| (first_ms..alert.time_ms).contains(time_ms));
            if is_repeat {
                failures.push(Failure::new(Symptom::AlertBeganTwice, &alert.rule, &alert.cost));
            }
        }
        failures
    }

    /// Finds the alerts that have ended before their danger, and that no other alert has replaced.
    pub(crate) fn early_ends(&self, alerts: &[Alert]) -> Vec<Failure> {
        let mut failures = Vec::new();
        for begin in alerts::beginnings(alerts) {
            let mut later = alerts.iter().filter(|alert| alert.time_ms > begin.time_ms);
            let Some(end) = later.find(|alert| alert.rule == begin.rule && alert.status == "ends") else {
                continue;
            };
            if let Some(danger) = self.lasting_danger(alerts, begin, end.time_ms) {
                failures.push(Failure::new(Symptom::AlertEndedEarly, &begin.rule, danger));
            }
        }
        failures
    }

    fn lasting_danger(&self, alerts: &[Alert], begin: &Alert, end_ms: i64) -> Option<&'static str> {
        let (heard, later) = alerts.split_at(alerts.partition_point(|alert| alert.time_ms <= end_ms));
        let open = alerts::open(heard);
        let stands = self.stands(begin, end_ms);
        if alerts::claims_wait(&begin.rule) {
            if stands && open.is_empty() {
                return Some("the records still wait");
            }
            if begin.rule != "near-loss" {
                return None;
            }
        }

        // Only an alert of a loss can replace an alert of a past or coming loss.
        let soon = alerts::beginnings(later).filter(|alert| alert.time_ms <= end_ms + DELAY_MS_MAX);
        let is_replaced = open.iter().chain(soon).any(|alert| alerts::claims_loss(&alert.rule));
        let period_ms = begin.time_ms - DELAY_MS_MAX..=end_ms;
        if is_replaced || self.acknowledgements_ms.iter().any(|time_ms| period_ms.contains(time_ms)) {
            return None;
        }
        if stands && !self.changes.iter().any(|change| period_ms.contains(&change.begin_ms)) {
            return Some("nobody has read the records or changed the offsets");
        }
        if alerts::claims_loss(&begin.rule) && self.misses_for_good(begin) {
            return Some("the consumer never gets the records");
        }
        None
    }

    /// Whether records wait in a partition that nobody has read between the alert and this time.
    fn stands(&self, begin: &Alert, end_ms: i64) -> bool {
        self.any_partition(begin, |ledger, partition| {
            let still_waits = |record: &Record| {
                record.arrived_ms < begin.time_ms
                    && !record.was_processed_before(end_ms)
                    && ledger.is_needed(record)
            };
            ledger.records_in(partition).any(still_waits)
                && !ledger.was_read_during(partition, begin.time_ms..end_ms)
        })
    }

    /// Whether the consumer never gets a good record from before the alert, which a command could have saved.
    fn misses_for_good(&self, alert: &Alert) -> bool {
        self.any_partition(alert, |ledger, partition| {
            let earlier = ledger.records_in(partition).filter(|record| record.arrived_ms < alert.time_ms);
            let mut missed = earlier.filter(|record| record.deliveries.is_empty());
            missed.any(|record| !record.is_bad && !record.is_written_off && ledger.is_needed(record))
        })
    }

    fn is_permitted(&self, alert: &Alert) -> bool {
        self.troubles.iter().any(|trouble| {
            let period_ms = trouble.since_ms..=trouble.until_ms.unwrap_or(i64::MAX);
            period_ms.contains(&alert.time_ms) && trouble.rules.contains(&alert.rule.as_str())
        })
    }

    /// Whether the team wants to hear of a warning whose facts are true.
    fn calls_for(&self, alert: &Alert) -> bool {
        if alert.rule == "moved-back" {
            return true;
        }
        let has_waited = |alert: &Alert, least_ms: i64| {
            self.any_partition(alert, |ledger, partition| {
                ledger.records_in(partition).any(|record| has_waited(record, alert.time_ms, least_ms))
            })
        };
        // The team has asked to hear of every wait beyond its limit, and of no other that costs only time.
        if alert.rule == "behind-limit" {
            let Some(limit_ms) = self.lag_limit_ms else { return false };
            let is_behind =
                |alert: &Alert, least_ms| has_waited(alert, least_ms) || self.replays_older(alert, least_ms);
            // The finding lasts down to three quarters of the limit, and names the worst partition.
            let about_group = Alert { cost: String::new(), ..alert.clone() };
            return is_behind(&about_group, limit_ms) && is_behind(alert, limit_ms / 4 * 3);
        }
        if alert.rule == "partly-committed" && !self.is_permitted(alert) {
            let was_committed = |first: &Record| first.was_finished_before(alert.time_ms - DELIVERY_MS_MAX);
            return self.any_partition(alert, |ledger, partition| {
                ledger.records_in(partition).next().is_some_and(|first| !was_committed(first))
            });
        }
        if !alerts::claims_wait(&alert.rule) {
            return self.is_permitted(alert);
        }
        if alert.rule == "near-loss" {
            return self.is_permitted(alert) && has_waited(alert, NEAR_LOSS_MS_MIN);
        }

        // Each wait that is long for this application may warn, whatever has caused it.
        let least_ms = if self.is_permitted(alert) { NEWS_MS } else { self.tolerated_ms };
        let lacks_commit = self.any_partition(alert, |ledger, partition| {
            ledger.records_in(partition).any(|record| has_awaited_commit(record, alert.time_ms, least_ms))
        });
        let is_long = lacks_commit || has_waited(alert, least_ms) || self.replays_older(alert, least_ms);
        self.lag_limit_ms.is_none() && is_long
    }

    /// Whether the group has gone back to a record of this age, and had not long read it again.
    fn replays_older(&self, alert: &Alert, age_ms: i64) -> bool {
        self.any_partition(alert, |ledger, partition| {
            let rewinds = self.changes.iter().filter_map(|change| {
                let row = change.move_in(&ledger.topic, partition)?;
                Some((change.begin_ms, row.new?..row.old?))
            });
            let fallbacks = ledger.fallbacks.iter().filter(|fallback| fallback.partition == partition);
            let returns =
                rewinds.chain(fallbacks.map(|fallback| (fallback.time_ms, fallback.offset..i64::MAX)));
            returns.filter(|(time_ms, _)| *time_ms <= alert.time_ms).any(|(time_ms, offsets)| {
                let since_ms = time_ms..alert.time_ms - DELAY_MS_MAX;
                ledger.records_in(partition).any(|record| {
                    offsets.contains(&record.offset)
                        && record.was_processed_before(time_ms)
                        && record.arrived_ms + age_ms <= alert.time_ms + DELIVERY_MS_MAX
                        && !record.deliveries.iter().any(|delivery| since_ms.contains(&delivery.time_ms))
                })
            })
        })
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

/// Whether the record was about `least_ms` old at this time, and the consumer had not long been done with it.
fn has_waited(record: &Record, time_ms: i64, least_ms: i64) -> bool {
    let done_ms = record.deliveries.last().map_or(time_ms, |last| last.time_ms.min(time_ms));
    done_ms + DELIVERY_MS_MAX >= record.arrived_ms + least_ms
        && done_ms + DELAY_MS_MAX >= time_ms
        && (!record.is_aborted || record.arrived_ms + least_ms + DELAY_MS_MAX >= time_ms)
}

/// Whether a processed record was `least_ms` old at this time, and had not long been committed.
fn has_awaited_commit(record: &Record, time_ms: i64, least_ms: i64) -> bool {
    let done_ms = record.finished_ms.map_or(time_ms, |finished_ms| finished_ms.min(time_ms));
    !record.deliveries.is_empty()
        && done_ms >= record.arrived_ms + least_ms
        && done_ms + DELIVERY_MS_MAX >= time_ms
}
