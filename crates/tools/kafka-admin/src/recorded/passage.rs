//! Says what a plan passes in each partition: where the group stands, and what has become of the offsets on
//! its way. It asks no cluster.

use std::ops::Range;

use milepost_history::{Certainty, EventKind, Fate, Step, Timeline};
use milepost_model::Offset;

use super::words;
use crate::facts::{GroupFacts, Position};
use crate::plan::{Move, OffsetPlan, Presence, Shift};

/// Where a group stands in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At its committed offset, or at the start of the log if retention has passed that.
    Valid,
    /// At the start of the log, because it has offsets only in other partitions.
    Missing,
    /// At the start of the log, because an offset beyond the end does not show what it has read.
    BeyondEnd,
    /// Nowhere, because it has no offsets at all.
    NewGroup,
}

/// How many of the passed offsets have each fate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fates {
    /// The history shows that the group has read them.
    pub read: u64,
    /// The group had left them behind before its history began, or before it lost its offset.
    pub assumed: u64,
    /// No history shows whether the group has read them.
    pub unchecked: u64,
    /// The group has skipped them, or has never come to them.
    pub missed: u64,
}

impl Fates {
    /// Returns how many are not known to be read.
    #[must_use]
    pub const fn unread(self) -> u64 {
        self.assumed + self.unchecked + self.missed
    }

    /// Returns how many there are.
    #[must_use]
    pub const fn total(self) -> u64 {
        self.read + self.unread()
    }
}

/// What a move passes in one partition, or in one lane of another system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passage {
    /// Where the reader stands.
    pub start: Start,
    /// What has become of the offsets from there to the target.
    pub passed: Fates,
    /// Whether the reader stood at the target before it was rewound, or lost its offset.
    pub is_return: bool,
    /// Whether somebody has deleted the group's offset at the target, and a consumer has come back since.
    pub is_refilling: bool,
}

impl Passage {
    /// The passage of a reader with a valid position, whose past is otherwise unknown.
    #[must_use]
    pub const fn over(passed: Fates) -> Self {
        Self { start: Start::Valid, passed, is_return: false, is_refilling: false }
    }
}

/// A move whose target lies after the place at which its group stands.
#[derive(Clone, Debug)]
pub struct ForwardMove<'a> {
    /// The move.
    pub planned: &'a Move,
    /// Where the group stands.
    pub start: Start,
    /// The passed offsets that the log still has. For a share group, only their number is right.
    pub offsets: Range<Offset>,
    /// Whether the group has members.
    pub is_running: bool,
}

/// Returns the moves of a plan that pass offsets. `group` is the plan's group before the change.
pub fn forward_moves<'a>(
    plan: &'a OffsetPlan,
    group: &GroupFacts,
) -> impl Iterator<Item = ForwardMove<'a>> + use<'a> {
    let has_offsets = group.partitions.iter().any(|facts| facts.position != Position::Never);
    // A skip names a record and no start, so it passes the records before that even in a group without
    // offsets.
    let has_place = has_offsets || plan.is_protected || plan.is_forward_only;
    plan.moves.iter().filter_map(move |planned| ForwardMove::new(plan, planned, has_place))
}

impl<'a> ForwardMove<'a> {
    fn new(plan: &OffsetPlan, planned: &'a Move, has_place: bool) -> Option<Self> {
        let target = planned.log.map_or(planned.new.offset, |log| planned.new.offset.min(log.end.offset));
        let is_moved = planned.old.as_ref().is_none_or(|old| old.offset != planned.new.offset);
        let is_running = matches!(plan.presence, Presence::Members { .. });
        // Without a usable start offset, a share group begins at the end by default.
        let lacks_offset = plan.share.is_none() && (planned.is_late_first() || planned.is_late_return());
        if !lacks_offset {
            let Shift::Skips(count @ 1..) = plan.shift(planned) else { return None };
            return Some(Self {
                planned,
                start: Start::Valid,
                offsets: target.plus(-count)..target,
                is_running,
            });
        }

        let offsets = planned.log?.start.offset..target;
        if !is_moved || offsets.is_empty() {
            return None;
        }
        let start = match planned.old {
            Some(_) => Start::BeyondEnd,
            None if has_place => Start::Missing,
            None => Start::NewGroup,
        };
        Some(Self { planned, start, offsets, is_running })
    }

    /// Finds the fates of the passed offsets in the group's timeline for the partition.
    #[must_use]
    pub fn passage(&self, timeline: Option<&Timeline<'_>>) -> Passage {
        let Some(timeline) = timeline else {
            let passed = Fates { unchecked: length(&self.offsets), ..Fates::default() };
            return Passage { start: self.start, ..Passage::over(passed) };
        };

        let count = |offsets: &Range<Offset>, has_fate: fn(Fate) -> bool| -> u64 {
            timeline.ranges().select(offsets, has_fate).iter().map(length).sum()
        };
        let ahead = self.left_behind_until(timeline)..self.offsets.end;
        // A group also loses its offset when its topic is recreated, and has then read other records.
        let read =
            if self.start == Start::Valid { count(&self.offsets, |fate| fate == Fate::Read) } else { 0 };
        let missed = count(&ahead, Fate::is_missed);
        let unchecked =
            count(&ahead, |fate| matches!(fate, Fate::Passed(Certainty::Unverified) | Fate::BeforeBeginning));
        let assumed = length(&self.offsets) - read - missed - unchecked;

        Passage {
            start: self.start,
            passed: Fates { read, assumed, unchecked, missed },
            is_return: timeline.steps.iter().any(|step| self.returns_from(step)),
            is_refilling: timeline.steps.iter().any(|step| self.refills_since(step)),
        }
    }

    /// Names the passed offsets that the timeline shows as missed or not checked, as in " (offsets 3 to 7)".
    #[must_use]
    pub fn doubtful_offsets(&self, timeline: &Timeline<'_>) -> Option<String> {
        let ahead = self.left_behind_until(timeline)..self.offsets.end;
        let doubtful = timeline.ranges().select(&ahead, |fate| fate != Fate::Read && !fate.is_too_early());
        if doubtful.is_empty() { None } else { Some(words::offsets(&doubtful)) }
    }

    /// A group that has lost its offset had left the earlier offsets behind, with all its old skips. But
    /// people delete a single offset with our commands in order to get those records.
    fn left_behind_until(&self, timeline: &Timeline<'_>) -> Offset {
        let is_own_deletion =
            |step: &Step<'_>| step.is_ours() && step.moved.after.is_none() && !step.event.is_group_gone;
        if self.start == Start::Valid || timeline.steps.last().is_some_and(is_own_deletion) {
            return self.offsets.start;
        }
        timeline.position().clamp(self.offsets.start, self.offsets.end)
    }

    /// Whether this step has taken the group away from the move's target, to where it is now or further back.
    fn returns_from(&self, step: &Step<'_>) -> bool {
        if step.from != Some(self.planned.new.offset) {
            return false;
        }
        match (&self.planned.old, step.to) {
            (Some(old), Some(to)) => to <= old.offset,
            (Some(_), None) => false,
            (None, _) => true,
        }
    }

    /// People delete offsets in order to fill a sink again.
    fn refills_since(&self, step: &Step<'_>) -> bool {
        let is_deletion = matches!(step.event.kind, EventKind::Deletion | EventKind::Removal);
        let has_committed =
            self.start == Start::Valid || (self.start == Start::Missing && step.event.is_group_gone);
        is_deletion && step.from == Some(self.planned.new.offset) && (self.is_running || has_committed)
    }
}

fn length(offsets: &Range<Offset>) -> u64 {
    offsets.end.0.abs_diff(offsets.start.0)
}
