//! The recorded commits of a Kafka group, as the looks that a process which polls would have taken. A *look*
//! is one observation of a reader.

use std::sync::Arc;

use milepost_model::PartitionIndex;
use milepost_positions::{Measure, Unit};
use milepost_records::consumer_protocol::is_guest;

use super::observation::{
    GroupState, LaneObservation, LanePosition, Observation, Presence, System, Waiting, short_ids,
};
use super::turnover::Turnover;

/// Samples that are further apart than this say nothing about how long records have waited in between.
const SAMPLES_APART_MAX_MS: i64 = 90_000;

/// What is recorded about a group. Every list is in the order of time.
#[derive(Clone, Debug, Default)]
pub struct Past {
    /// The partitions, in the order of their topics.
    pub lanes: Vec<LanePast>,
    /// The latest changes of the group's members. Nothing is known about the time before the first.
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
    /// When the present offset was committed, if that is known.
    pub reached_ms: Option<i64>,
    /// Samples of the end of the log, each as a time and an offset.
    pub ends: Vec<(i64, u64)>,
}

/// A committed offset at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastPosition {
    /// The time.
    pub time_ms: i64,
    /// The offset.
    pub offset: u64,
    /// Whether the group stayed at its previous position until this time. Between two mere samples, it may
    /// have committed many times.
    pub is_next_commit: bool,
}

/// The members of a group from one time on.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The time.
    pub time_ms: i64,
    /// The ids of the members.
    pub member_ids: Vec<Arc<str>>,
}

impl Membership {
    /// Returns the ids of the members, without the guest as which milepost pauses or moves the group.
    fn consumer_ids(&self) -> impl Iterator<Item = &str> {
        self.member_ids.iter().map(|id| &**id).filter(|id| !is_guest(id))
    }

    fn is_paused(&self) -> bool {
        self.member_ids.iter().any(|id| is_guest(id))
    }
}

/// A recorded move forward.
#[derive(Clone, Copy)]
pub(super) struct PastAdvance {
    pub(super) time_ms: i64,
    pub(super) step: u64,
}

impl Past {
    /// Returns the members that have joined and left, or `None` if no change is recorded.
    pub(super) fn turnover(&self) -> Option<Turnover> {
        let mut turnover: Option<Turnover> = None;
        for (earlier, later) in self.memberships.iter().zip(self.memberships.iter().skip(1)) {
            let before = short_ids(earlier.consumer_ids());
            let after = short_ids(later.consumer_ids());
            if before != after {
                turnover.get_or_insert_default().note(&before, &after, later.time_ms);
            }
        }
        turnover
    }

    /// Returns the times of the looks to replay: each time at which something is known to have changed, and
    /// the moment before it.
    pub(super) fn look_times(&self) -> Vec<i64> {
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

        // Before the first recorded position, there is nothing to look at.
        let first_positions = self.lanes.iter().filter_map(|lane| lane.positions.first());
        let Some(first_ms) = first_positions.map(|position| position.time_ms).min() else {
            return Vec::new();
        };
        times.retain(|time_ms| *time_ms >= first_ms);
        times.sort_unstable();
        times.dedup();
        times
    }

    /// Returns what a look at the group would have shown at `time_ms`.
    pub(super) fn observation(&self, time_ms: i64) -> Observation<'_> {
        let first_later = self.memberships.partition_point(|membership| membership.time_ms <= time_ms);
        let membership = self.memberships[..first_later].last();
        let presence = match membership {
            None => Presence::Untold,
            Some(membership) if membership.member_ids.is_empty() => Presence::Gone,
            Some(_) => Presence::Running,
        };
        Observation {
            reader: "",
            system: System::Kafka,
            time_ms,
            presence,
            member_ids: membership.into_iter().flat_map(Membership::consumer_ids).collect(),
            lanes: self.lanes.iter().map(|lane| lane.observation(time_ms, self.until_ms)).collect(),
            misplaced: Vec::new(),
            group: GroupState {
                is_paused: membership.is_some_and(Membership::is_paused),
                ..GroupState::default()
            },
            description: None,
            own_moves: &[],
        }
    }
}

impl LanePast {
    pub(super) fn last_advance(&self) -> Option<PastAdvance> {
        let mut pairs = self.positions.iter().zip(self.positions.iter().skip(1));
        let (earlier, later) = pairs.rfind(|(earlier, later)| earlier.offset < later.offset)?;
        Some(PastAdvance { time_ms: later.time_ms, step: later.offset - earlier.offset })
    }

    /// The offset to which the last recorded commit has gone back, if it was a rewind.
    pub(super) fn rewound_to(&self) -> Option<u64> {
        let [.., earlier, last] = self.positions[..] else { return None };
        (last.offset < earlier.offset).then_some(last.offset)
    }

    /// The last time at which the log is known to have ended at or before the last position.
    pub(super) fn last_time_without_lag_ms(&self) -> Option<i64> {
        let position = self.positions.last()?.offset;
        self.ends.iter().rfind(|(_, end)| *end <= position).map(|(time_ms, _)| *time_ms)
    }

    /// Returns, for each position, the times of the three samples of the end around the arrival of the record
    /// at that position.
    fn arrival_times(&self) -> impl Iterator<Item = i64> {
        self.positions.iter().flat_map(|position| {
            let first_with_record = self.ends.partition_point(|(_, end)| *end <= position.offset);
            let around = self.ends.iter().skip(first_with_record.saturating_sub(1)).take(3);
            around.map(|(time_ms, _)| *time_ms).filter(|time_ms| *time_ms > position.time_ms)
        })
    }

    /// Returns what a look at this partition would have shown at `time_ms`. `until_ms` is [`Past::until_ms`].
    fn observation(&self, time_ms: i64, until_ms: Option<i64>) -> LaneObservation<'_> {
        let unread = LaneObservation::unread(&self.topic, Some(self.partition));
        let first_later = self.positions.partition_point(|point| point.time_ms <= time_ms);
        let (earlier, later) = self.positions.split_at(first_later);
        let Some(last) = earlier.last() else { return unread };
        let position = Some(LanePosition { number: Some(last.offset), text: None });

        let has_stayed = match later.first() {
            Some(next) => next.is_next_commit || next.offset == last.offset,
            None => until_ms.is_some(),
        };
        if last.time_ms < time_ms && !has_stayed {
            // The group may have moved since the last sample. A long time between samples must not look like
            // one long wait, so such a look ends the wait.
            let is_far_apart =
                later.first().is_some_and(|next| next.time_ms - last.time_ms > SAMPLES_APART_MAX_MS);
            if is_far_apart {
                return LaneObservation { position, waiting: Waiting::NotDue, ..unread };
            }
            return unread;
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

    /// Estimates the end of the log at `time_ms`, when the group was at `position`. Returns `None` if it is
    /// not known whether a record waited.
    ///
    /// A wait that has ended with `next_commit` is taken to be long, so that no baseline is too strict.
    /// The present wait is taken to be short, so that no finding comes too early.
    fn end_at(&self, time_ms: i64, position: u64, next_commit: Option<&PastPosition>) -> Option<u64> {
        let count_until = self.ends.partition_point(|(sampled_ms, _)| *sampled_ms <= time_ms);
        let count_before = self.ends.partition_point(|(sampled_ms, _)| *sampled_ms < time_ms);
        let sample_before = self.ends[..count_until].last();
        let sample_after = self.ends.get(count_before);

        // If even the next sample shows no record at the position, none has waited at this time.
        if sample_after.is_some_and(|(_, end)| *end <= position) {
            return Some(position);
        }

        // The present wait counts only from the first sample that shows its record.
        let Some(next_commit) = next_commit else {
            return sample_before.map(|(_, end)| *end).filter(|end| *end > position);
        };
        // Without samples on both sides, all records of the next commit are taken to have waited.
        let (Some((before_ms, end_before)), Some((after_ms, end_after))) = (sample_before, sample_after)
        else {
            return Some(next_commit.offset.max(position + 1));
        };

        let part = (time_ms - before_ms) as f64 / (after_ms - before_ms).max(1) as f64;
        let interpolated = end_before + (end_after.saturating_sub(*end_before) as f64 * part) as u64;
        // Just before a commit, all of its records are in the log. Earlier, two offsets are needed to count
        // as a waiting record.
        let is_about_to_commit = next_commit.time_ms - time_ms <= 1;
        let at_least = if is_about_to_commit { next_commit.offset } else { (position + 2).min(*end_after) };
        Some(interpolated.max(at_least).max(position + 1))
    }
}
