//! Whether a reader is outside its baseline, which it is long before it gets a finding.

use super::HOUR_MS;
use super::behaviour::{Behaviour, TopicBehaviour};
use super::lane::{BEHIND_MIN_MS, Pace, UNKNOWN_STANDSTILL_MS, behind_after_ms};
use super::observation::{Holder, LaneObservation, Observation, Presence, Waiting};

/// Why a reader is outside its baseline. If several reasons hold, the last one in this list is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delay {
    /// Records wait for longer than usual.
    LongWait,
    /// An open transaction blocks records.
    HeldBack,
    /// Records wait in a lane that nothing reads.
    Unattended,
    /// The reader has gone far back, and has not reached its old positions again.
    MovedBack,
}

/// Returns `None` for a reader within its baseline. `behaviour` must have noted `observation`.
pub(super) fn find(observation: &Observation<'_>, behaviour: &Behaviour) -> Option<Delay> {
    if behaviour.rewinds.as_ref().is_some_and(|rewinds| rewinds.large().is_some()) {
        return Some(Delay::MovedBack);
    }

    let mut delay = None;
    for lanes in observation.lanes.chunk_by(|lane, next| lane.source == next.source) {
        let Some(source) = behaviour.sources.get(lanes[0].source) else { continue };
        // A reader that never commits may have read every record.
        if !source.has_commits(lanes) {
            continue;
        }
        for lane in lanes.iter().filter(|lane| is_late(lane, source, behaviour, observation.time_ms)) {
            let reason = if observation.presence == Presence::Gone || lane.holder == Holder::Nobody {
                Delay::Unattended
            } else if lane.waiting == Waiting::HeldBack {
                Delay::HeldBack
            } else {
                Delay::LongWait
            };
            delay = delay.max(Some(reason));
        }
    }
    delay
}

fn is_late(lane: &LaneObservation<'_>, source: &TopicBehaviour, behaviour: &Behaviour, now_ms: i64) -> bool {
    let Some(state) = source.lanes.get(&lane.index()) else { return false };
    if state.is_behind(&source.rhythm, now_ms) {
        return true;
    }

    // At the first looks, an old record may be a backfill that has just arrived.
    let is_watched = behaviour.watched_since_ms.is_some_and(|since_ms| now_ms - since_ms >= BEHIND_MIN_MS);
    if state.wait.is_none() || !is_watched {
        return false;
    }

    // The rhythm also learns a slow decline. The limit of a backlog is from before the decline began.
    let mut allowed_ms = behind_after_ms(&source.rhythm);
    if let Some(backlog) = &source.backlog
        && backlog.limit_ms < UNKNOWN_STANDSTILL_MS
    {
        allowed_ms = allowed_ms.min(backlog.limit_ms / 2);
    }
    // With many lanes, the rhythm learns a new delay within seconds. That is too soon to call it usual.
    let is_delay_new = source.rhythm.undelayed_ms.is_some_and(|time_ms| now_ms - time_ms < HOUR_MS);
    if is_delay_new && state.pace != Pace::Slow {
        allowed_ms = BEHIND_MIN_MS;
    }
    state.time_lag_ms(lane, now_ms) > allowed_ms
}

impl Behaviour {
    /// Returns the longest wait of a record, which is at least as long as the looks have seen it wait.
    pub(crate) fn longest_wait_ms(&self, observation: &Observation<'_>) -> Option<i64> {
        let wait_ms = |lane: &LaneObservation<'_>| {
            let state = self.lane(lane.source, lane.index())?;
            if state.wait.is_none() || lane.is_uncommitted {
                return None;
            }
            Some(state.time_lag_ms(lane, observation.time_ms))
        };
        observation.lanes.iter().filter_map(wait_ms).max()
    }
}
