//! What the web UI's own polls have shown of each lane of one reader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::packed_number::PackedNumber;

/// The most polls that are kept. The older they are, the further apart they lie.
const POLLS_MAX: usize = 240;
const AGE_MAX_MS: i64 = 86_400_000;
/// Polling has paused if a poll comes this many times later than the one before did, and after at least
/// [`PAUSE_MIN_MS`].
const PAUSE_FACTOR: i64 = 4;
const PAUSE_MIN_MS: i64 = 45_000;
/// Even a large cluster is polled more often than this.
const PAUSE_MAX_MS: i64 = 360_000;
const ALERTS_MAX: usize = 50;
/// A record reaches its log within this time after its producer has dated it.
const CLOCK_SLACK_MS: i64 = 5_000;
/// A shorter standstill may be only the time between two commits.
const STANDING_MIN_MS: i64 = 20_000;

/// What one poll showed of one lane.
#[derive(Clone, Copy)]
pub(crate) struct PolledLane {
    pub(crate) position: PackedNumber,
    pub(crate) end: PackedNumber,
    pub(crate) lag: PackedNumber,
}

/// What lies between a poll and the one before, the worst last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Break {
    None,
    /// Nobody had the web UI open.
    Pause,
    /// The reader could not be read.
    Failure,
}

#[derive(Clone)]
pub(super) struct Poll {
    pub(super) time_ms: i64,
    pub(super) follows: Break,
    pub(super) time_lag_ms: Option<i64>,
    /// The name of each of `lanes`. Successive polls share the list while it stays the same.
    pub(super) names: Arc<[String]>,
    pub(super) lanes: Arc<[PolledLane]>,
}

impl Poll {
    fn lanes_by_name(&self) -> BTreeMap<&str, PolledLane> {
        self.names.iter().map(String::as_str).zip(self.lanes.iter().copied()).collect()
    }
}

/// The first poll that showed a warning or a critical finding.
#[derive(Clone, Copy, Debug)]
pub struct Alert {
    pub(crate) time_ms: i64,
    pub(crate) rule: &'static str,
    pub(crate) is_critical: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Polls {
    /// The oldest first.
    pub(super) kept: Vec<Poll>,
    pub(crate) alerts: Vec<Alert>,
    /// The rule of each serious finding in the last poll, and whether the finding was critical.
    firing: BTreeSet<(&'static str, bool)>,
    has_failed: bool,
    /// Whether the system measures lags in milliseconds.
    pub(crate) is_lag_a_time: bool,
}

impl Polls {
    pub(crate) fn last_ms(&self) -> Option<i64> {
        Some(self.kept.last()?.time_ms)
    }

    /// Returns the names of the lanes in the last poll.
    pub(crate) fn lane_names(&self) -> &[String] {
        self.kept.last().map_or(&[], |last| &last.names)
    }

    /// Returns the end of a lane at the first poll that is clearly later than a time.
    pub(crate) fn end_soon_after(&self, lane: &str, time_ms: i64) -> Option<u64> {
        let poll = self.kept.iter().find(|poll| poll.time_ms > time_ms + CLOCK_SLACK_MS)?;
        poll.lanes[poll.names.iter().position(|name| name == lane)?].end.get()
    }

    /// Returns the lanes whose position has not moved for a while, although records have waited. A single
    /// offset does not count, because it may be the marker of a transaction.
    pub(crate) fn standing_lanes(&self) -> BTreeSet<String> {
        let (Some(first), Some(last)) = (self.kept.first(), self.kept.last()) else { return BTreeSet::new() };
        let Some(earlier) = self.kept.iter().rfind(|poll| last.time_ms - poll.time_ms >= STANDING_MIN_MS)
        else {
            return BTreeSet::new();
        };
        let at_first = first.lanes_by_name();
        let at_earlier = earlier.lanes_by_name();

        let mut standing = BTreeSet::new();
        for (name, now) in last.lanes_by_name() {
            let Some(then) = at_earlier.get(name) else { continue };
            // Without a commit, only the records that the polls have seen arrive are known to wait.
            let arrived = || then.end.get()?.checked_sub(at_first.get(name)?.end.get()?);
            let waiting = if then.position.get().is_some() { then.lag.get() } else { arrived() };
            if then.position.get() == now.position.get() && waiting.is_some_and(|count| count > 1) {
                standing.insert(name.to_owned());
            }
        }
        standing
    }

    pub(crate) const fn note_failure(&mut self) {
        self.has_failed = true;
    }

    /// Adds a poll, unless a later one is there already.
    pub(crate) fn add(&mut self, time_ms: i64, time_lag_ms: Option<i64>, lanes: &[(&str, PolledLane)]) {
        if self.last_ms().is_some_and(|last_ms| last_ms >= time_ms) {
            return;
        }
        let new_names = lanes.iter().map(|(name, _)| *name);
        let names = match self.kept.last() {
            Some(last) if last.names.iter().eq(new_names.clone()) => Arc::clone(&last.names),
            _ => new_names.map(str::to_owned).collect(),
        };
        let lanes = lanes.iter().map(|(_, lane)| *lane).collect();
        self.kept.push(Poll { time_ms, follows: self.break_before(time_ms), time_lag_ms, names, lanes });
        self.has_failed = false;

        let expired = self.kept.partition_point(|poll| time_ms - poll.time_ms > AGE_MAX_MS);
        self.kept.drain(..expired);
        if self.kept.len() > POLLS_MAX {
            self.thin_out(time_ms);
        }
    }

    fn break_before(&self, time_ms: i64) -> Break {
        if self.has_failed {
            return Break::Failure;
        }
        let (last, usual_ms) = match &self.kept[..] {
            [] => return Break::Pause,
            [last] => (last, 0),
            [.., earlier, last] => (last, last.time_ms - earlier.time_ms),
        };
        let limit_ms = (usual_ms * PAUSE_FACTOR).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS);
        if time_ms - last.time_ms > limit_ms { Break::Pause } else { Break::None }
    }

    /// Drops the poll whose neighbours are closest for their age.
    fn thin_out(&mut self, now_ms: i64) {
        let loss = |index: &usize| {
            let before_ms = self.kept[index - 1].time_ms;
            (self.kept[index + 1].time_ms - before_ms) * 10_000 / (now_ms - before_ms)
        };
        let Some(index) = (1..self.kept.len() - 1).min_by_key(loss) else { return };
        let dropped = self.kept.remove(index);
        self.kept[index].follows = self.kept[index].follows.max(dropped.follows);
    }

    /// Notes the serious findings of a poll, each as its rule and whether it is critical.
    pub(crate) fn note_findings(&mut self, time_ms: i64, firing: BTreeSet<(&'static str, bool)>) {
        for &(rule, is_critical) in firing.difference(&self.firing) {
            self.alerts.push(Alert { time_ms, rule, is_critical });
        }
        self.alerts.drain(..self.alerts.len().saturating_sub(ALERTS_MAX));
        self.firing = firing;
    }

    /// Returns the two successive polls around a time: the last one until then, and the first one after it.
    pub(super) fn around(&self, time_ms: i64) -> Option<(&Poll, &Poll)> {
        let next = self.kept.partition_point(|poll| poll.time_ms <= time_ms);
        Some((&self.kept[next.checked_sub(1)?], self.kept.get(next)?))
    }

    /// Returns the lag in time that the polls have measured, if they ran at this time.
    pub(super) fn time_lag_ms(&self, time_ms: i64) -> Option<f64> {
        let Some((before, after)) = self.around(time_ms) else {
            let last = self.kept.last().filter(|last| last.time_ms == time_ms)?;
            return Some(last.time_lag_ms? as f64);
        };
        if after.follows != Break::None {
            return None;
        }
        let share = (time_ms - before.time_ms) as f64 / (after.time_ms - before.time_ms) as f64;
        Some(before.time_lag_ms? as f64 * (1.0 - share) + after.time_lag_ms? as f64 * share)
    }
}
