//! Adds milepost's own changes to a history that lacks them, or has seen them only in polls.
//!
//! A poll sees a change together with the progress around it. If a command moves a group from 100 to 10,
//! polls may show a rewind from 95 to 30, or nothing. The command knows better, so its event takes that
//! place.
//!
//! Polls of a stopped group see each move. If they still show 100 after that command, something has moved the
//! group there again before the next poll, and the reader adds that reset.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::Timestamp;

use super::{Reader, events};
use crate::acknowledgement::Acknowledgement;
use crate::confirmed::{CLOCK_SKEW_MS, CONFIRMED_WITHIN_MS};
use crate::event::{Actor, Event, EventKind, Move, OWN_CLIENT_ID};
use crate::position::{Members, Place, Position};

/// A command takes its time, saves a snapshot, and commits about this soon.
const WRITE_DELAY_MS: i64 = 2_000;

impl Event {
    /// The event of a change that a command of milepost has made.
    #[must_use]
    pub fn from_operation(group: &str, time: Timestamp, mut moves: Vec<Move>) -> Self {
        moves.sort_by(|left, right| left.place.cmp(&right.place));
        let kind = if moves.iter().all(|moved| moved.after.is_none()) {
            EventKind::Deletion
        } else if moves.iter().all(|moved| moved.before.is_none()) {
            EventKind::Start
        } else {
            EventKind::Reset
        };
        let actor = Some(Actor { client_id: OWN_CLIENT_ID.to_owned(), ..Actor::default() });
        Self { is_exact: true, actor, ..Self::new(group, kind, time, Members::Empty, moves) }
    }
}

impl Reader {
    /// Adds these events of [`Event::from_operation`], and the changes that other machines have noted in the
    /// history. Call it after the last chunk. Until `logged_until`, the history comes from
    /// `__consumer_offsets`. `polled_until` is the last known poll of a recorder that polls.
    pub fn add_operations(
        &mut self,
        mut operations: Vec<Event>,
        logged_until: Option<Timestamp>,
        polled_until: Option<Timestamp>,
    ) {
        let local: BTreeSet<_> =
            operations.iter().map(|event| (Arc::clone(&event.group), event.time)).collect();
        for plan in self.history.acknowledgements.iter().filter(|noted| noted.until.is_none()) {
            if !local.contains(&(Arc::clone(&plan.group), plan.time)) {
                operations.push(shared_operation(plan));
            }
        }
        operations.sort_by_key(|event| event.time);

        // Each group has its operations and its recorded events.
        let mut groups: BTreeMap<Arc<str>, (Vec<Event>, Vec<Event>)> = BTreeMap::new();
        for operation in operations {
            groups.entry(Arc::clone(&operation.group)).or_default().0.push(operation);
        }
        for event in std::mem::take(&mut self.events) {
            match groups.get_mut(&event.group) {
                Some((_, recorded)) => {
                    self.history.note_source(&event.group, event.record);
                    recorded.push(event);
                }
                None => self.events.push_back(event),
            }
        }

        for (mut own, recorded) in groups.into_values() {
            let mut recorded = events::sorted_without_copies(recorded);
            self.keep_missing(&mut own, &recorded, logged_until);
            if let Some(until) = polled_until {
                let unseen =
                    (0..own.len()).filter_map(|index| self.unseen_return(&own[index..], &recorded, until));
                let unseen: Vec<_> = unseen.flatten().collect();
                recorded.extend(unseen);
                recorded.sort_by_key(|event| event.time);
            }
            replace_copies(&mut own, &mut recorded);
            self.events.extend(recorded.into_iter().chain(own).filter(|event| !event.moves.is_empty()));
        }
    }

    /// Returns the rewind of the first `own` operation and the step back, where polls have shown neither.
    fn unseen_return(
        &self,
        own: &[Event],
        recorded: &[Event],
        polled_until: Timestamp,
    ) -> Option<[Event; 2]> {
        let Event { group, time, moves, .. } = own.first()?;
        let next_poll = time.plus_ms(CLOCK_SKEW_MS);
        let (earlier, later) = recorded.split_at(recorded.partition_point(|event| event.time <= *time));
        let was_stopped =
            earlier.last().is_some_and(|last| last.is_polled() && last.members == Members::Empty);
        // A consumer with `assign()` can catch up without any event.
        let is_blind = recorded.iter().any(|event| event.kind == EventKind::SelfAssigned)
            || self.history.has_gap_between(group, *time, next_poll);
        if !was_stopped || is_blind {
            return None;
        }

        // The true times are unknown. These are part of the events' ids, so they must stay as released.
        let [mut rewind, mut reset] = [1, 2].map(|ms| Event {
            previous: Some(time.plus_ms(ms - 1)),
            ..Event::new(group, EventKind::Reset, time.plus_ms(ms), Members::Empty, Vec::new())
        });
        for moved in moves.iter().filter(|moved| moved.is_backward()) {
            let Move { place, after: target, .. } = moved;
            let Some(polled) = earlier.iter().rev().find_map(|event| event.move_in(place)) else { continue };
            let matters = |event: &&Event| event.members == Members::Active || event.move_in(place).is_some();
            let next = later.iter().find(matters).into_iter().chain(own[1..].iter().find(matters));
            let has_stood_still = match next.min_by_key(|event| event.time) {
                Some(next) if next.is_end_of_stop() => next.time > time.plus_ms(WRITE_DELAY_MS),
                Some(next) if next.members == Members::Active || shows_move(next, moved) => false,
                Some(next) => next.time.min(polled_until) > next_poll,
                None => polled_until > next_poll,
            };
            let mut changes =
                later.iter().filter(|event| !event.is_end_of_stop() && event.move_in(place).is_some());
            let shows_late =
                changes.next().is_some_and(|next| next.members == Members::Active && shows_move(next, moved));
            if has_stood_still && !shows_late && polled.offset_after() == moved.offset_before() {
                rewind.moves.push(Move::new(place.clone(), polled.after.clone(), target.clone()));
                let mut step = Move::new(place.clone(), target.clone(), polled.after.clone());
                step.forget_pace();
                reset.moves.push(step);
            }
        }
        Some([rewind, reset])
    }

    /// Keeps the moves that `__consumer_offsets` has not shown.
    fn keep_missing(&self, own: &mut Vec<Event>, recorded: &[Event], logged_until: Option<Timestamp>) {
        let logged = events::join(recorded.iter().filter(|event| event.record.is_some()).cloned().collect());
        // In a group without membership, that log shows a move forward just like a commit of the consumer.
        let hides_moves = recorded.iter().any(|event| event.kind == EventKind::SelfAssigned);

        own.retain_mut(|Event { group, time, moves, .. }| {
            let time = *time;
            let has_gap = self.history.has_gap_between(group, time, time);
            let is_covered = logged_until.is_some_and(|until| time <= until) && !has_gap;
            // There, first offsets are also an event of their own, but an undo needs the whole command.
            let mut starts = logged.iter().filter(|event| hides_moves && event.kind == EventKind::Start);
            let is_split = moves.iter().any(|moved| moved.before.is_some())
                && starts.any(|start| moves.iter().any(|moved| shows(start, moved, time)));
            moves.retain(|moved| {
                let may_be_missing = !is_covered || (hides_moves && moved.is_forward());
                is_split || (may_be_missing && !logged.iter().any(|event| shows(event, moved, time)))
            });
            !moves.is_empty()
        });
    }
}

/// Whether the next change in a partition proves that a move back has held.
fn shows_move(change: &Event, moved: &Move) -> bool {
    let Some(next) = change.move_in(&moved.place) else { return false };
    if change.is_from_operation() {
        return next.offset_before() == moved.offset_after();
    }
    // A clock that is behind, or a long time between two polls, makes the move itself show late.
    next.is_backward() && next.offset_before() == moved.offset_before()
}

fn shared_operation(plan: &Acknowledgement) -> Event {
    let moves = plan.ranges.iter().map(|range| {
        Move::new(range.place.clone(), range.from.map(Position::at), Some(Position::at(range.to)))
    });
    Event::from_operation(&plan.group, plan.time, moves.collect())
}

fn is_near(time: Timestamp, other: Timestamp) -> bool {
    time.0.abs_diff(other.0) <= CONFIRMED_WITHIN_MS.unsigned_abs()
}

/// Whether a joined event has the move that a command made at this time.
fn shows(event: &Event, own: &Move, time: Timestamp) -> bool {
    let Some(moved) = event.move_in(&own.place) else { return false };
    if let Some(resumed) = &moved.resumed
        && is_near(resumed.time, time)
        && Some(resumed.position.offset) == own.offset_after()
    {
        return true;
    }
    let knows_enough = moved.before.is_some() || own.before.is_none();
    // During a replay, a consumer with `assign()` can commit the command's offset too.
    let is_other_commit = event.members == Members::Never
        && own.before.is_some()
        && moved.offset_before() != own.offset_before()
        && (event.time.0 - time.0).abs() > WRITE_DELAY_MS;
    knows_enough
        && !is_other_commit
        && is_near(event.time, time)
        && moved.offset_after() == own.offset_after()
}

/// Takes out of the recorded events what the operations explain. Both are sorted by time.
fn replace_copies(own: &mut [Event], recorded: &mut [Event]) {
    // For each partition: how many of the operations lie before its last recorded move.
    let mut passed: BTreeMap<Place, usize> = BTreeMap::new();
    for event in recorded {
        if matches!(event.kind, EventKind::Overtaken | EventKind::SelfAssigned) {
            continue;
        }
        let earlier_count = own.partition_point(|operation| operation.time <= event.time);
        let is_stop = event.is_stop();
        let mut moves = std::mem::take(&mut event.moves);
        let mut previous = event.previous;
        let mut explained = 0;
        moves.retain_mut(|moved| {
            if is_stop && !moved.is_forward() {
                return true;
            }
            let first = passed.get(&moved.place).copied();
            let Some(index) = find_operation(own, first.unwrap_or(0), earlier_count, event, moved) else {
                let passed = passed.entry(moved.place.clone()).or_default();
                // No operation from before a removal explains the first commit after it.
                if moved.after.is_none() {
                    *passed = own
                        .partition_point(|operation| operation.time.plus_ms(WRITE_DELAY_MS) < event.time)
                        .max(*passed);
                }
                return true;
            };
            // The recorder may write the same advance again, as a jump.
            passed.insert(moved.place.clone(), if is_stop { index } else { index + 1 });

            // The recorder has begun after the operation, and only finds the offset.
            let is_first_sight = first.is_none() && moved.before.is_none();
            let has_rest = subtract(&mut own[index], event, moved) && !is_first_sight;
            explained += own[index].move_in(&moved.place).map_or(0, advance);
            if has_rest && previous.is_some() {
                // The group has had the offset at which the rest begins only since the operation.
                previous = previous.max(Some(own[index].time));
            }
            if is_stop {
                moved.before.clone_from(&moved.after);
                moved.began = moved.offset_after();
            }
            has_rest || is_stop
        });
        let is_only_reading = event.kind == EventKind::Rewind && !moves.iter().any(Move::is_backward);
        if is_only_reading || (event.kind == EventKind::Jump && is_explained(&moves, explained)) {
            moves.clear();
        }
        event.moves = moves;
        event.previous = previous;
    }
}

fn advance(moved: &Move) -> i64 {
    moved.offsets().map_or(0, |(before, after)| (after.0 - before.0).max(0))
}

/// Whether the `rest` of a jump is ordinary reading beside our own moves, which have passed `explained`
/// offsets. The recorder has judged only the sum of all partitions.
fn is_explained(rest: &[Move], explained: i64) -> bool {
    !rest.iter().any(Move::drops_epoch) && rest.iter().map(advance).sum::<i64>() < explained
}

/// Finds the operation from the index `first` on that a recorded move includes.
fn find_operation(
    own: &[Event],
    first: usize,
    earlier_count: usize,
    event: &Event,
    moved: &Move,
) -> Option<usize> {
    // The clocks of two machines differ, so a move with the very same offsets may also seem to be earlier.
    let is_same = |index: &usize| {
        let Some(own_move) = own[*index].move_in(&moved.place) else { return false };
        let is_start_compacted = event.record.is_some() && moved.before.is_none();
        (is_start_compacted || own_move.offset_before() == moved.offset_before())
            && own_move.offset_after() == moved.offset_after()
            && event.time.0.abs_diff(own[*index].time.0) <= CLOCK_SKEW_MS.unsigned_abs()
    };
    let last = (first..earlier_count).rfind(|index| own[*index].move_in(&moved.place).is_some());
    // An operation that a later one has replaced cannot explain the present offset.
    let same = (last.unwrap_or(first)..own.len()).find(is_same);
    if same.is_some() || !event.is_polled() {
        return same;
    }

    let last = last?;
    let own_move = own[last].move_in(&moved.place)?;
    // Polls that have seen a change since the operation have taken its move for progress.
    let has_same_direction = own_move.is_forward() == moved.is_forward() && moved.after.is_some();
    let slack_ms = if has_same_direction { CLOCK_SKEW_MS } else { WRITE_DELAY_MS };
    let is_seen = event.previous.is_some_and(|previous| previous > own[last].time.plus_ms(slack_ms));
    let has_old_offset = match (moved.offset_before(), own_move.offset_before()) {
        (Some(polled), Some(old)) => polled <= old && Some(polled) != own_move.offset_after(),
        (None, _) => own_move.after.is_some(),
        (Some(_), None) => false,
    };
    // If several commands fall between two polls, the polled move begins where the first of them began.
    let began_there = |earlier: &Event| {
        let is_unseen =
            event.previous.is_some_and(|previous| previous <= earlier.time.plus_ms(WRITE_DELAY_MS));
        is_unseen
            && earlier.move_in(&moved.place).is_some_and(|own| own.offset_before() == moved.offset_before())
    };
    let spans_several =
        moved.offset_before() != own_move.offset_after() && own[first..last].iter().any(began_there);
    ((has_old_offset || spans_several) && !is_seen).then_some(last)
}

/// Lets a recorded move begin where the operation has left the group. Returns whether the rest is an event.
fn subtract(operation: &mut Event, event: &Event, moved: &mut Move) -> bool {
    let Some(index) = operation.index_of_move(&moved.place) else { return true };
    // The recorder's clock orders the other events.
    operation.time = operation
        .time
        .max(event.previous.map_or(operation.time, |time| time.plus_ms(1)))
        .min(event.time.plus_ms(-1));
    let own = &mut operation.moves[index];
    // A recorder knows the leader epochs and the metadata, which the operation may lack.
    if own.offset_before() == moved.offset_before() {
        own.before.clone_from(&moved.before);
    }
    if own.offset_after() == moved.offset_after() {
        own.after.clone_from(&moved.after);
        operation.is_group_gone |= event.is_group_gone;
        return false;
    }

    moved.before.clone_from(&own.after);
    let Some((target, polled)) = moved.offsets() else { return true };
    match event.kind {
        EventKind::Start | EventKind::Rewind => polled < target,
        // Our own move explains a jump if it is the larger part.
        EventKind::Jump => own.offset_before().is_none_or(|old| polled.0 - target.0 > target.0 - old.0),
        EventKind::Reset if event.is_polled() => {
            moved.forget_pace();
            true
        }
        _ => true,
    }
}
