//! Whether a lane stands still only because its member works off a backlog in other lanes.
//!
//! Such a member serves its lanes in turns, and a turn can take long. The excuse ends when the member shows
//! that it passes the lane over.

use super::lane::{BEHIND_MIN_MS, STANDSTILL_MS, Turn};
use super::observation::LaneObservation;
use super::wait::Wait;

/// Whether these turns of other lanes explain the wait in `lane`. For a reader that shows no members,
/// `standing_without_members` is the number of its lanes that stand still.
pub(super) fn explain(
    turns: &[Turn],
    lane: &LaneObservation<'_>,
    wait: &Wait,
    standing_without_members: Option<usize>,
) -> bool {
    let owner = lane.owner();
    let mut is_explained = false;
    let mut served_again = 0;
    // An unnamed owner may be any member.
    for turn in turns.iter().filter(|turn| turn.owner.is_none() || owner.is_none() || turn.owner == owner) {
        // These records arrived long after the member could have begun with the waiting one.
        if turn.wait_max_ms.is_some_and(|wait_ms| wait_ms < wait.back_ms - STANDSTILL_MS) {
            continue;
        }
        // Kafka Streams takes the oldest records first, from any number of lanes.
        if let (Some(age_ms), Some(own_age_ms)) = (turn.age_ms, lane.age_ms)
            && age_ms - own_age_ms > BEHIND_MIN_MS
        {
            return true;
        }

        is_explained = true;
        let was_served = turn.previous_ms.is_some_and(|previous_ms| previous_ms > wait.since_ms);
        if was_served && turn.owner == owner && (owner.is_some() || standing_without_members.is_some()) {
            served_again += 1;
        }
    }

    // A member that keeps serving several lanes side by side takes no turns. Unseen programs that take turns
    // each leave a lane standing for the one that they serve.
    is_explained && served_again <= standing_without_members.unwrap_or(1)
}
