//! Decides what one webhook hears, and when. Pure.
//!
//! It keeps what the receiver has heard, and a message is the difference to the present. So nothing queues up for a dead receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::Alert;
use super::witness::{Evidence, Outcome, Witness};
use crate::model::Acknowledged;

/// How long an alert must last, and stay away, before that is news.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) begin_after_ms: i64,
    pub(super) end_after_ms: i64,
}

/// An alert as the receiver has heard it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Heard {
    pub(super) alert: Alert,
    pub(super) since_ms: i64,
    /// When it was last sent.
    told_ms: i64,
    /// The worst that has become of its records since it began.
    fate: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Begins,
    /// It is more severe, or has another skip.
    Worsens,
    Ends(Outcome),
    Acknowledged(Acknowledged),
}

/// A line of a message.
#[derive(Clone, Debug)]
pub(super) struct News {
    pub(super) kind: Kind,
    pub(super) alert: Arc<Alert>,
    /// When the alert began.
    pub(super) since_ms: i64,
    /// When this change was first and last seen.
    seen_ms: (i64, i64),
}

pub(super) struct Tracker {
    timing: Timing,
    heard: BTreeMap<u64, Heard>,
    news: BTreeMap<u64, News>,
    /// The beginnings of alerts that have just vanished. One that returns soon does not wait again, or it could flap unheard for ever.
    paused: BTreeMap<u64, (i64, i64)>,
    /// For heard alerts: the time of the first evidence of their absence, and the worst outcome since.
    absent_since: BTreeMap<u64, (i64, Outcome)>,
    /// For those that are less severe than was heard: since when.
    milder_since: BTreeMap<u64, i64>,
}

impl Tracker {
    pub(super) fn new(timing: Timing, heard: Vec<Heard>) -> Self {
        let heard = heard.into_iter().map(|one| (one.alert.id, one)).collect();
        Self {
            timing,
            heard,
            news: BTreeMap::new(),
            paused: BTreeMap::new(),
            absent_since: BTreeMap::new(),
            milder_since: BTreeMap::new(),
        }
    }

    pub(super) fn heard(&self) -> Vec<&Heard> {
        self.heard.values().collect()
    }

    /// Takes the present alerts. `is_wanted` says which are severe enough to begin, and `witness` explains those that are missing.
    pub(super) fn observe<'a>(
        &mut self,
        alerts: impl Iterator<Item = &'a Arc<Alert>>,
        is_wanted: impl Fn(&Alert) -> bool,
        witness: &Witness<'_>,
        now_ms: i64,
    ) {
        for heard in self.heard.values_mut() {
            if let Some(fate) = witness.fate(&heard.alert) {
                // The log may go on to delete what the reader has passed by now.
                heard.alert.positions.clear();
                heard.fate = heard.fate.max(fate);
            }
        }
        let (mut before, mut present) = (std::mem::take(&mut self.news), BTreeSet::new());
        let lasting = before.values().filter(|one| one.alert.is_lasting && one.kind == Kind::Begins);
        let lasting: Vec<Arc<Alert>> = lasting.map(|one| Arc::clone(&one.alert)).collect();
        let milder_before = std::mem::take(&mut self.milder_since);
        for alert in alerts.cloned().chain(lasting).filter(|alert| present.insert(alert.id)) {
            if let Some(heard) = self.heard.get_mut(&alert.id).filter(|_| alert.lane.is_some()) {
                heard.alert.lane.clone_from(&alert.lane);
                heard.alert.positions.clone_from(&alert.positions);
            }
            // After a time at a lower severity, a return to the higher one is news again.
            if let Some(heard) =
                self.heard.get_mut(&alert.id).filter(|heard| alert.severity < heard.alert.severity)
            {
                let since_ms = *self
                    .milder_since
                    .entry(alert.id)
                    .or_insert(*milder_before.get(&alert.id).unwrap_or(&now_ms));
                if now_ms - since_ms >= self.timing.end_after_ms {
                    heard.alert.severity = alert.severity;
                }
            }
            let (kind, since_ms) = match self.heard.get(&alert.id) {
                None if is_wanted(&alert) => (Kind::Begins, None),
                Some(heard)
                    if alert.severity > heard.alert.severity
                        // A reader that keeps losing records has a skip every few seconds.
                        || (!alert.events.is_subset(&heard.alert.events)
                            && now_ms - heard.told_ms >= self.timing.end_after_ms) =>
                {
                    (Kind::Worsens, Some(heard.since_ms))
                }
                _ => continue,
            };
            let earlier = before.remove(&alert.id).filter(|one| one.kind == kind).map(|one| one.seen_ms);
            let first_ms = earlier.or(self.paused.remove(&alert.id)).map_or(now_ms, |seen| seen.0);
            let since_ms = since_ms.or(alert.holds_since_ms).unwrap_or(first_ms);
            self.news.insert(alert.id, News { kind, alert, since_ms, seen_ms: (first_ms, now_ms) });
        }
        let mut absent_since = BTreeMap::new();
        for (id, heard) in self.heard.iter().filter(|(id, _)| !present.contains(id)) {
            let kind = match witness.about(&heard.alert) {
                Evidence::None => continue,
                Evidence::Acknowledged(by) => Kind::Acknowledged(by),
                Evidence::Absent(time_ms, outcome) => {
                    let (first_ms, earlier) =
                        self.absent_since.get(id).copied().unwrap_or((time_ms, heard.fate));
                    absent_since.insert(*id, (first_ms, outcome.max(earlier)));
                    if time_ms - first_ms < self.timing.end_after_ms {
                        continue;
                    }
                    Kind::Ends(outcome.max(earlier))
                }
            };
            let news = before.remove(id).filter(|one| one.kind == kind).unwrap_or_else(|| News {
                kind,
                alert: Arc::new(heard.alert.clone()),
                since_ms: heard.since_ms,
                seen_ms: (now_ms, now_ms),
            });
            self.news.insert(*id, news);
        }
        self.absent_since = absent_since;
        let vanished = before.into_iter().filter(|(_, one)| matches!(one.kind, Kind::Begins | Kind::Worsens));
        self.paused.extend(vanished.map(|(id, one)| (id, one.seen_ms)));
        self.paused.retain(|_, (_, last_ms)| now_ms - *last_ms < self.timing.begin_after_ms);
    }

    /// The lines of the message that is due now, the worst first.
    ///
    /// Each is ripe after its delay. It then waits as long again for others that ripen meanwhile, so that a flood is one message.
    pub(super) fn due(&self, now_ms: i64) -> Vec<News> {
        let times = |one: &News| {
            let loss_ms = one.alert.loss_ms.filter(|_| matches!(one.kind, Kind::Begins | Kind::Worsens));
            // A near loss leaves no time to wait.
            let delay_ms = loss_ms.map_or(i64::MAX, |ms| ms.saturating_sub(one.seen_ms.0) / 8);
            let delay_ms = delay_ms.clamp(0, self.timing.begin_after_ms);
            (one.seen_ms.0 + delay_ms, one.seen_ms.0 + 2 * delay_ms)
        };
        let Some(latest_ms) = self.news.values().map(|one| times(one).1).min() else { return Vec::new() };
        if self.news.values().map(|one| times(one).0).any(|ripe_ms| now_ms < ripe_ms && ripe_ms <= latest_ms)
        {
            return Vec::new();
        }
        let mut due: Vec<News> = self.news.values().filter(|one| times(one).0 <= now_ms).cloned().collect();
        due.sort_by_cached_key(|one| {
            let Alert { severity, loss_ms, cluster, reader, .. } = &*one.alert;
            let is_over = matches!(one.kind, Kind::Ends(_) | Kind::Acknowledged(_));
            (is_over, std::cmp::Reverse(*severity), *loss_ms, cluster.clone(), reader.clone())
        });
        due
    }

    /// The receiver has accepted these lines.
    pub(super) fn delivered(&mut self, lines: &[News]) {
        for News { kind, alert, since_ms, seen_ms } in lines {
            self.news.remove(&alert.id);
            let before = self.heard.remove(&alert.id);
            if matches!(kind, Kind::Begins | Kind::Worsens) {
                let mut alert = Alert::clone(alert);
                let fate = before.as_ref().map_or(Outcome::Cleared, |before| before.fate);
                alert.severity =
                    before.map_or(alert.severity, |before| before.alert.severity.max(alert.severity));
                self.heard.insert(alert.id, Heard { alert, since_ms: *since_ms, told_ms: seen_ms.1, fate });
            }
        }
    }
}
