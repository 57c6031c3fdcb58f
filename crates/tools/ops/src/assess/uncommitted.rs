//! Gives a position to each partition in which a group has no commit, so that it is judged like any other.
//!
//! That position is where the log ended when the group was first seen to read the topic. The group must read
//! the later records, whatever its `auto.offset.reset` is.

use milepost_model::PartitionIndex;
use milepost_positions::{Measure, Unit};

use super::behaviour::{Behaviour, TopicBehaviour};
use super::lane::LaneState;
use super::observation::{LaneObservation, LanePosition, Observation, Waiting, has_commits};
use super::wait::FAILURES_APART_MAX_MS;
use super::wording;

/// A partition without a commit, as an earlier look has shown it.
pub(super) struct Vanished {
    topic: String,
    partition: PartitionIndex,
    end: u64,
}

/// Returns the partitions of a group that has never committed, and whose members have just left.
/// Kafka names no topic for such a group, but it may be between two crashes.
pub(super) fn vanished(observation: &Observation<'_>, behaviour: &Behaviour) -> Vec<Vanished> {
    let has_just_left = observation.member_ids.len() < behaviour.member_ids.len()
        || observation.time_ms - behaviour.members_changed_ms <= FAILURES_APART_MAX_MS;
    if !observation.lanes.is_empty() || !has_just_left {
        return Vec::new();
    }

    let mut vanished = Vec::new();
    for (topic, source) in &behaviour.sources {
        for (index, state) in &source.lanes {
            if !state.is_uncommitted {
                return Vec::new();
            }
            let Some((end, _)) = state.end else { continue };
            vanished.push(Vanished { topic: topic.clone(), partition: PartitionIndex(*index), end });
        }
    }
    vanished
}

/// Returns the observation with those positions, or `None` if the group has committed everywhere.
pub(super) fn place<'a>(
    observation: &Observation<'a>,
    vanished: &'a [Vanished],
    behaviour: &mut Behaviour,
) -> Option<Observation<'a>> {
    if vanished.is_empty() && !observation.lanes.iter().any(|lane| lane.is_uncommitted) {
        return None;
    }
    let mut placed = observation.clone();
    placed.lanes.extend(vanished.iter().map(|lane| LaneObservation {
        is_uncommitted: true,
        end: Some(lane.end),
        ..LaneObservation::unread(&lane.topic, Some(lane.partition))
    }));

    for lanes in placed.lanes.chunk_by_mut(|lane, next| lane.source == next.source) {
        let has_commits = has_commits(lanes);
        let source = behaviour.sources.entry(lanes[0].source.to_owned()).or_default();
        for lane in lanes.iter_mut().filter(|lane| lane.is_uncommitted) {
            place_lane(lane, source, observation.time_ms);
            // A reader that never commits may have read every record.
            if has_commits {
                placed.misplaced.extend(wording::loss_without_commit(observation, lane));
            } else {
                lane.margins.clear();
            }
        }
    }
    Some(placed)
}

fn place_lane(lane: &mut LaneObservation<'_>, source: &mut TopicBehaviour, now_ms: i64) {
    let Some(end) = lane.end else { return };
    let has_begun = source.assigned_ms.is_some();
    let is_added = source.lanes.last_key_value().is_some_and(|(last, _)| *last < lane.index());

    let state = source.lanes.entry(lane.index()).or_default();
    if !state.is_uncommitted || !has_begun || state.mark > end {
        // All records of a partition that was added later have arrived since the group began.
        let first = if has_begun && is_added { lane.start.unwrap_or(end).min(end) } else { end };
        *state = LaneState::new(LanePosition { number: Some(first), text: None });
        state.is_uncommitted = true;
    }

    let lag = end - state.mark;
    lane.position = Some(LanePosition { number: Some(state.mark), text: None });
    lane.lag = Some(Measure::exact(lag, Unit::Offsets));
    match lag {
        // The observation says whether an open transaction has further records.
        0 => {}
        // A single offset may be the marker of a transaction.
        1 => lane.waiting = Waiting::Perhaps,
        _ => lane.waiting = Waiting::Record,
    }

    let waited_ms = state.wait.as_ref().map_or(0, |wait| now_ms - wait.since_ms);
    for margin in &mut lane.margins {
        margin.left -= waited_ms;
    }
}
