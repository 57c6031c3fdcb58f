//! Finds the groups that a loss in `__consumer_offsets` has moved. No record shows such a move: only a sample
//! has the lost commit.

use milepost_model::Timestamp;

use super::Recorder;
use super::quotas::Quota;
use crate::event::{Actor, Event, EventKind, Move};
use crate::series::Series;

/// An event with this many moves fits a chunk, also with the longest metadata. The reader joins the events
/// again.
const MOVES_MAX: usize = 100;

impl Recorder {
    /// Returns the resets from the positions of this recorder, which was restored from samples, to those of
    /// `remaining`, a recorder that has read what is left of the log.
    pub fn lost_commits(&mut self, remaining: &Self, actor: &Actor, time: Timestamp) -> Vec<Event> {
        let mut events = Vec::new();
        for group in (0..remaining.groups.places()).filter_map(|index| remaining.groups.get(index)) {
            let Some(index) = self.groups.find(&group.name) else { continue };
            let sampled = &self.groups.at(index).series;
            let members = group.series.membership.members();
            for moves in lost_moves(sampled, &group.series).chunks(MOVES_MAX) {
                // The event is not exact, because commits after the sample may be lost too.
                let reset = Event::new(&group.name, EventKind::Reset, time, members, moves.to_vec());
                events.push(Event { previous: Some(sampled.time), actor: Some(actor.clone()), ..reset });
            }
        }
        events
    }

    /// Writes an event of which only the driver knows. It does not count against the quota of its group.
    pub fn mark_event(&mut self, event: &Event) {
        self.outbox.now = event.time;
        self.outbox.push_event(event, &mut Quota::default(), event.moves.len());
    }
}

/// Returns a move for each partition whose last remaining commit is older than the sample, and has another
/// offset than the sample.
fn lost_moves(sampled: &Series, remaining: &Series) -> Vec<Move> {
    let Some(sampled_record) = sampled.record else { return Vec::new() };
    let has_records_after_sample = remaining.record.is_some_and(|record| record > sampled_record);

    let mut moves = Vec::new();
    for list in &remaining.lists {
        for slot in 0..list.slots.len() {
            // A commit after the sample has replaced whatever was lost.
            if list.slots.written(slot) > sampled_record.offset {
                continue;
            }
            let Some((list_index, sampled_slot)) = sampled.find_slot(&list.name, list.slots.partition(slot))
            else {
                continue;
            };

            let before = sampled.lists[list_index].position(sampled_slot);
            let offset = list.slots.offset(slot);
            // A transaction can write its commit before a sample, and end after it. That is progress.
            let may_be_progress = offset > before.offset && has_records_after_sample;
            if offset != before.offset && !may_be_progress {
                moves.push(Move::new(list.topic_partition(slot), Some(before), Some(list.position(slot))));
            }
        }
    }
    moves
}
