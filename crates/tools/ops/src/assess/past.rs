//! The behaviour of a Kafka group that nobody has watched, from its recorded commits. They are replayed as looks, so `doctor` learns
//! and judges exactly as a process that polls does.

use std::sync::Arc;

use milepost_model::PartitionIndex;
use milepost_positions::{Measure, Unit};

use super::behaviour::{Behaviour, Source};
use super::observation::{LaneObservation, Observation, Place, Presence, System, Waiting};
use super::verdict;

/// Samples that are further apart than this say nothing about how long records have waited in between.
const SAMPLES_APART_MAX_MS: i64 = 90_000;

/// What is recorded about a group. Every list is in the order of time.
#[derive(Clone, Debug, Default)]
pub struct Past {
    /// In the order of their topics.
    pub lanes: Vec<LanePast>,
    /// The latest changes of its members. Nothing is known about the time before.
    pub memberships: Vec<Membership>,
    /// Until when the positions are known to have stayed at their last points.
    pub until_ms: Option<i64>,
}

/// One partition.
#[derive(Clone, Debug, Default)]
pub struct LanePast {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// Where the group was.
    pub positions: Vec<PastPosition>,
    /// Times, each with the end of the log.
    pub ends: Vec<(i64, u64)>,
}

/// A committed offset at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastPosition {
    /// The time.
    pub time_ms: i64,
    /// The offset.
    pub offset: u64,
    /// Whether the group stayed at the point before until this moment. Between two samples, it may have committed many times.
    pub is_next_commit: bool,
}

/// The members of a group from one time on.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The time.
    pub time_ms: i64,
    /// Their ids.
    pub member_ids: Vec<Arc<str>>,
}

impl Behaviour {
    /// Adds what the record of a group shows. What the looks have taught stays, where they know more.
    pub fn add_past(&mut self, past: &Past) {
        let mut replayed = Self::default();
        for time_ms in past.times() {
            let observation = past.observation(time_ms);
            replayed.note(&observation);
            // A recorded stall must not become a habit either.
            replayed.watched_since_ms = Some(0);
            verdict::judge(&observation, &mut replayed, None);
        }
        // The replay has guessed at some ends of the logs. A bound on the time until a loss must not rest on a guess.
        for lane in &past.lanes {
            let state = replayed
                .sources
                .get_mut(&lane.topic)
                .and_then(|source| source.lanes.get_mut(&lane.partition.0));
            if let Some(state) = state {
                state.arrived_after_ms = lane.last_time_without_lag_ms();
            }
        }
        self.has_past = true;
        if replayed.observed_ms().is_none() {
            return;
        }

        let watched = std::mem::replace(self, replayed);
        self.has_past = true;
        self.continue_looks_of(&watched);
        self.over_limit_since_ms = watched.over_limit_since_ms;
        self.last_findings = watched.last_findings;
        if watched.stops.learned_ms() > self.stops.learned_ms() {
            let replayed_stops = std::mem::replace(&mut self.stops, watched.stops);
            self.stops.take_present(&replayed_stops);
        }

        // The next look decides which findings hold, with all that is known by then.
        let waits = self
            .sources
            .values_mut()
            .flat_map(|source| source.lanes.values_mut())
            .filter_map(|lane| lane.wait.as_deref_mut());
        for wait in waits {
            wait.is_stuck = false;
            wait.is_stopped = false;
        }
        for (name, watched_source) in watched.sources {
            self.sources.entry(name).or_default().add_watched(watched_source);
        }
    }
}

impl Source {
    fn add_watched(&mut self, watched: Self) {
        if watched.rhythm.is_known() || self.lanes.is_empty() {
            self.rhythm = watched.rhythm;
        }
        self.is_dropped = watched.is_dropped;
        for (index, watched_lane) in watched.lanes {
            let Some(lane) = self.lanes.get_mut(&index) else {
                self.lanes.insert(index, watched_lane);
                continue;
            };
            lane.add_watched(watched_lane);
        }
    }
}

impl Past {
    /// The times at which something is known to have changed, each with the moment before.
    fn times(&self) -> Vec<i64> {
        let mut times: Vec<i64> = self.until_ms.into_iter().collect();
        for membership in &self.memberships {
            times.extend([membership.time_ms - 1, membership.time_ms]);
        }
        for lane in &self.lanes {
            for position in &lane.positions {
                times.extend([position.time_ms - 1, position.time_ms]);
            }
            times.extend(lane.arrival_times());
        }

        let first_ms =
            self.lanes.iter().filter_map(|lane| lane.positions.first()).map(|first| first.time_ms).min();
        times.retain(|time_ms| first_ms.is_some_and(|first_ms| *time_ms >= first_ms));
        times.sort_unstable();
        times.dedup();
        times
    }

    fn observation(&self, time_ms: i64) -> Observation<'_> {
        let earlier = self.memberships.partition_point(|membership| membership.time_ms <= time_ms);
        let member_ids = self.memberships[..earlier].last().map(|membership| &membership.member_ids);
        let presence = match member_ids {
            None => Presence::Untold,
            Some(ids) if ids.is_empty() => Presence::Gone,
            Some(_) => Presence::Running,
        };
        Observation {
            reader: "",
            system: System::Kafka,
            time_ms,
            presence,
            member_ids: member_ids.into_iter().flatten().map(|id| &**id).collect(),
            lanes: self.lanes.iter().map(|lane| lane.observation(time_ms, self.until_ms)).collect(),
            misplaced: Vec::new(),
        }
    }
}

impl LanePast {
    /// The last time at which the log is known to have ended at or before the last position.
    fn last_time_without_lag_ms(&self) -> Option<i64> {
        let position = self.positions.last()?.offset;
        self.ends.iter().rfind(|(_, end)| *end <= position).map(|(time_ms, _)| *time_ms)
    }

    /// For each position, the samples of the end between which its record arrived.
    fn arrival_times(&self) -> impl Iterator<Item = i64> {
        self.positions.iter().flat_map(|position| {
            let first_with = self.ends.partition_point(|(_, end)| *end <= position.offset);
            let around = self.ends.iter().skip(first_with.saturating_sub(1)).take(3);
            around.map(|(time_ms, _)| *time_ms).filter(|time_ms| *time_ms > position.time_ms)
        })
    }

    fn observation(&self, time_ms: i64, until_ms: Option<i64>) -> LaneObservation<'_> {
        let unread = LaneObservation::unread(&self.topic, Some(self.partition));
        let (earlier, later) =
            self.positions.split_at(self.positions.partition_point(|point| point.time_ms <= time_ms));
        let Some(last) = earlier.last() else { return unread };
        let has_stayed = match later.first() {
            Some(next) => next.is_next_commit || next.offset == last.offset,
            None => until_ms.is_some(),
        };
        let position = Some(Place { number: Some(last.offset), text: None });
        if last.time_ms < time_ms && !has_stayed {
            let is_far_apart =
                later.first().is_some_and(|next| next.time_ms - last.time_ms > SAMPLES_APART_MAX_MS);
            return if is_far_apart {
                LaneObservation { position, waiting: Waiting::NotDue, ..unread }
            } else {
                unread
            };
        }

        let next_commit = later.iter().find(|point| point.offset != last.offset);
        let end = self.end_at(time_ms, last.offset, next_commit);
        let waiting = match end.map(|end| end - last.offset) {
            None => Waiting::NotDue,
            Some(0) => Waiting::Nothing,
            // A single offset may be the marker of a transaction.
            Some(1) => Waiting::Perhaps,
            Some(_) => Waiting::Record,
        };
        LaneObservation {
            position,
            end,
            waiting,
            lag: end.map(|end| Measure::exact(end - last.offset, Unit::Offsets)),
            ..unread
        }
    }

    /// The end of the log, as far as it is safe to assume. A wait that has ended is taken to be long, so that the rhythm is not too
    /// strict. The present wait is taken to be short, so that no finding comes too early. `None`: it is not known whether a record waited.
    fn end_at(&self, time_ms: i64, position: u64, next_commit: Option<&PastPosition>) -> Option<u64> {
        let before = self.ends[..self.ends.partition_point(|(sampled_ms, _)| *sampled_ms <= time_ms)].last();
        let after = self.ends.get(self.ends.partition_point(|(sampled_ms, _)| *sampled_ms < time_ms));
        if after.is_some_and(|(_, end)| *end <= position) {
            return Some(position);
        }

        let Some(next_commit) = next_commit else {
            return before.map(|(_, end)| *end).filter(|end| *end > position);
        };
        let (Some((before_ms, before)), Some((after_ms, after))) = (before, after) else {
            return Some(next_commit.offset.max(position + 1));
        };
        let part = (time_ms - before_ms) as f64 / (after_ms - before_ms).max(1) as f64;
        let between = before + (after.saturating_sub(*before) as f64 * part) as u64;
        let is_about_to_commit = next_commit.time_ms - time_ms <= 1;
        let at_least = if is_about_to_commit { next_commit.offset } else { (position + 2).min(*after) };
        Some(between.max(at_least).max(position + 1))
    }
}
