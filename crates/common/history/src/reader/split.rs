//! Splits a polled move at the operations of ours that lie between its two polls.
//!
//! An operation reads the offset before it writes, so it counts as one more poll:
//!
//! ```text
//! the polls show        95 ------------------------> 510
//! the operation has           100 -----> 500
//! the history gets      95 -> 100 -----> 500 ------> 510
//! ```
//!
//! The operation becomes an event, the polled event keeps the last part, and the first part goes into an
//! earlier copy of the polled event. The first move after a gap in the log is split in the same way.

use std::collections::{BTreeMap, VecDeque};

use milepost_model::Timestamp;

use crate::event::{Event, EventKind, Move};
use crate::position::{Members, TopicPartition};

/// How far the time of an operation may be from the time of its commit. The two come from different clocks.
pub const CONFIRMED_WITHIN_MS: i64 = 5 * 60_000;
/// How far the clocks of a command and a recorder may differ, with the time until the command commits.
pub const CLOCK_SKEW_MS: i64 = 30_000;

/// For each partition: the indexes of the operations that no recorded move has come to yet, the oldest first.
type Queues = BTreeMap<TopicPartition, VecDeque<usize>>;

/// Notes a renewal at this time in the polled advance that has seen it in place of the commit before.
pub(super) fn note_renewal(recorded: &mut [Event], renewal: &Move, time: Timestamp) {
    let first = recorded.partition_point(|event| event.time < time);
    for event in &mut recorded[first..] {
        if event.previous.is_some_and(|previous| time.plus_ms(CLOCK_SKEW_MS) < previous) {
            return;
        }
        if !event.is_polled() {
            continue;
        }
        let Some(index) = event.index_of_move(&renewal.partition) else { continue };
        let moved = &mut event.moves[index];
        moved.precedes_ours |= moved.offset_after() == renewal.offset_after();
    }
}

/// Takes out of the recorded events what the operations explain. Both are sorted by time.
pub(super) fn around_operations(operations: &mut [Event], recorded: &mut Vec<Event>) {
    let mut queues = Queues::new();
    for (index, operation) in operations.iter().enumerate() {
        for moved in &operation.moves {
            queues.entry(moved.partition.clone()).or_default().push_back(index);
        }
    }

    let mut first_parts = Vec::new();
    for index in 0..recorded.len() {
        let (earlier, [event, later @ ..]) = recorded.split_at_mut(index) else { continue };
        if event.is_exact || matches!(event.kind, EventKind::Overtaken | EventKind::SelfAssigned) {
            continue;
        }
        let Some(first_part) = split_event(event, later, operations, &mut queues) else { continue };

        // A recorder writes an overtaking again with the commit that ends it, which is now an operation.
        let of_same_poll = earlier.iter_mut().rev().take_while(|other| other.time == event.time);
        for overtaking in of_same_poll.filter(|other| other.kind == EventKind::Overtaken) {
            overtaking.time = first_part.time;
        }
        first_parts.push(first_part);
    }
    recorded.append(&mut first_parts);
}

/// Leaves the last parts in the event. Returns the event of the first parts, if any operation is within.
fn split_event(
    event: &mut Event,
    later: &[Event],
    operations: &mut [Event],
    queues: &mut Queues,
) -> Option<Event> {
    let is_stop = event.is_stop();
    let is_around_stop = event.is_around_stop();
    // A recorder stores no advance of members or of steady commits, so such a part is no step either.
    let is_by_consumer =
        event.kind == EventKind::Rewind || (event.members == Members::Active && !is_around_stop);
    let is_reading = |part: &Move| is_by_consumer && part.is_forward();

    let mut first_parts = Vec::new();
    let mut last_parts = Vec::new();
    let mut times = Vec::new();
    for mut moved in event.moves.clone() {
        let within = match queues.get_mut(&moved.partition) {
            Some(queue) if !moved.stays() => take_within(queue, operations, event, &moved, later),
            _ => Vec::new(),
        };
        let (Some(&first), Some(&last)) = (within.first(), within.last()) else {
            last_parts.push(moved);
            continue;
        };
        order_between_polls(operations, &within, event);
        times.extend([operations[first].time, operations[last].time]);

        first_parts.extend(first_part(&moved, own_move(&mut operations[first], &moved.partition)));
        let own = own_move(&mut operations[last], &moved.partition);
        let is_explained = own.offset_after() == moved.offset_after();
        if is_explained {
            // A recorder knows the leader epoch and the metadata, which the operation may lack.
            own.after.clone_from(&moved.after);
        }
        moved.before.clone_from(&own.after);
        operations[last].is_group_gone |= is_explained && event.is_group_gone;

        // A stop stays even without an advance, because the offsets expire from its time.
        if is_stop || !(is_explained || is_reading(&moved)) {
            last_parts.push(moved);
        }
    }
    first_parts.retain(|part| !is_reading(part));

    let kind = if is_around_stop { EventKind::Stop } else { EventKind::Reset };
    let time = times.iter().min()?.plus_ms(-1);
    let earlier = Event { kind, time, is_group_gone: false, moves: first_parts, ..event.clone() };
    event.moves = last_parts;
    if event.kind == EventKind::Rewind && !event.moves.iter().any(Move::is_backward) {
        event.moves.clear();
    }
    // Without a dropped leader epoch, the rest of a jump is an ordinary stop.
    if is_around_stop && !event.moves.iter().any(Move::drops_epoch) {
        event.kind = EventKind::Stop;
    }
    // The group has had the offsets at which the last parts begin only since the operations.
    if event.previous.is_some() {
        event.previous = times.into_iter().max();
    }
    Some(earlier)
}

fn own_move<'a>(operation: &'a mut Event, partition: &TopicPartition) -> &'a mut Move {
    let index = operation.index_of_move(partition).expect("a queue has only the operations of its partition");
    &mut operation.moves[index]
}

/// Returns the way from the first poll to the offset that our operation has found, if the two differ.
fn first_part(polled: &Move, own: &mut Move) -> Option<Move> {
    let polled_offset = polled.usable_before()?;
    if polled_offset == own.usable_before()? {
        own.before.clone_from(&polled.before);
        return None;
    }
    Some(Move { after: own.before.clone(), precedes_ours: true, ..polled.clone() })
}

/// Removes the operations until the later poll of a move from the queue, and returns those after its earlier
/// poll.
fn take_within(
    queue: &mut VecDeque<usize>,
    operations: &mut [Event],
    event: &Event,
    polled: &Move,
    later: &[Event],
) -> Vec<usize> {
    // The clocks of two machines differ, so an operation with the very offsets may seem to be later. It then
    // belongs to the nearer of this change and the next.
    let latest_exact = event.time.plus_ms(CONFIRMED_WITHIN_MS);
    let mut soon = later.iter().take_while(|next| next.time <= latest_exact);
    let is_change = |next: &&Event| next.move_in(&polled.partition).is_some_and(|moved| !moved.stays());
    let latest_exact =
        soon.find(is_change).map_or(latest_exact, |next| Timestamp(event.time.0.midpoint(next.time.0)));

    let mut within: Vec<usize> = Vec::new();
    let mut offset = polled.usable_before();
    let mut last_recent = None;
    let mut last_exact = None;
    while let Some(&index) = queue.front() {
        let time = operations[index].time;
        let own = own_move(&mut operations[index], &polled.partition);
        let is_exact = own.usable_before() == offset && own.offset_after() == polled.offset_after();
        let latest = if is_exact { latest_exact } else { event.time };
        if latest < time {
            break;
        }

        queue.pop_front();
        if !within.is_empty() || follows_first_poll(own, time, event, polled) {
            offset = own.offset_after();
            within.push(index);
        }
        if event.previous.is_none_or(|previous| previous <= time.plus_ms(CLOCK_SKEW_MS)) {
            last_recent = Some(index);
        }
        last_exact = (is_exact && event.time <= time.plus_ms(CONFIRMED_WITHIN_MS)).then_some(index);
    }
    // Likewise, the last operation may seem to be earlier than both polls.
    if within.is_empty() {
        within.extend(last_exact);
    }

    // A command takes its time before it commits. A poll in between still shows the offset that it has found.
    if let Some(last) = last_recent {
        let own = own_move(&mut operations[last], &polled.partition);
        if own.usable_before() == polled.offset_after() && own.offset_after() != polled.offset_after() {
            operations[last].time = event.time.plus_ms(1);
            within.pop();
            queue.push_front(last);
        }
    }
    within
}

/// Whether an operation at this time has committed after the earlier poll of a move.
fn follows_first_poll(own: &Move, time: Timestamp, event: &Event, polled: &Move) -> bool {
    let Some(polled_offset) = polled.usable_before() else {
        return own.usable_before().is_none() || own.offset_after() == polled.offset_after();
    };
    let Some(previous) = event.previous else { return false };
    // Shortly before the poll, only the offsets tell whether the command had committed by then.
    let had_not_committed = own.usable_before().is_some_and(|found| polled_offset <= found)
        && own.offset_after() != Some(polled_offset);
    previous < time || (had_not_committed && previous <= time.plus_ms(CLOCK_SKEW_MS))
}

/// Moves the times of these operations between the two polls, because the recorder's clock orders the events.
fn order_between_polls(operations: &mut [Event], within: &[usize], event: &Event) {
    // One millisecond stays free for the first parts.
    let mut earliest = event.previous.map_or(Timestamp(i64::MIN), |previous| previous.plus_ms(2));
    for index in within {
        let operation = &mut operations[*index];
        operation.time = operation.time.max(earliest).min(event.time.plus_ms(-1));
        earliest = operation.time.plus_ms(1);
    }
}
