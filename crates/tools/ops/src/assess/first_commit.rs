//! Notices a first commit that may have jumped over records which waited without one.

use super::DAY_MS;
use super::lane::{BEHIND_MIN_MS, LaneState};
use super::observation::{LaneObservation, LanePosition};
use super::wait::LateStart;

/// Follows a lane through its first commit, and remembers for a day which records that may have jumped over.
pub(super) fn follow_start(
    state: &mut LaneState,
    lane: &LaneObservation<'_>,
    position: LanePosition<'_>,
    is_over_lag_limit: bool,
    now_ms: i64,
) {
    if state.is_uncommitted {
        note_new_owner(state, lane, is_over_lag_limit);
    }
    if lane.is_uncommitted {
        return;
    }
    // Nobody knows where the reader began, so its first commit teaches nothing.
    if state.is_uncommitted {
        let late_start = state.late_start.take();
        *state = LaneState::new(position);
        state.late_start = late_start;
    }

    let Some(start) = &mut state.late_start else { return };
    let committed_ms = *start.committed_ms.get_or_insert(now_ms);
    let is_among_waiting_records = position.number.is_some_and(|offset| offset < start.offsets.end);
    if is_among_waiting_records || now_ms - committed_ms >= DAY_MS {
        state.late_start = None;
    }
}

fn note_new_owner(state: &mut LaneState, lane: &LaneObservation<'_>, is_over_lag_limit: bool) {
    let Some(wait) = &state.wait else { return };
    let Some((end, _)) = state.end else { return };
    let has_new_owner = match lane.owner() {
        Some(owner) => state.owner != Some(owner),
        // A member can come, commit and leave between two looks.
        None => state.owner.is_none() && !lane.is_uncommitted,
    };
    // A member that leaves commits the fresh records that it has read.
    let were_left = wait.unattended_ms > 0 || wait.waited_ms >= BEHIND_MIN_MS;
    if has_new_owner && were_left && state.mark < end {
        let had_finding = wait.has_finding()
            || is_over_lag_limit
            || state.late_start.as_ref().is_some_and(|start| start.had_finding);
        state.late_start =
            Some(Box::new(LateStart { offsets: state.mark..end, committed_ms: None, had_finding }));
    }
}
