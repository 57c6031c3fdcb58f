//! Finds milepost's own changes in a history, and adds those that it lacks.
//!
//! A recorded move is ours if an operation has exactly its offsets. This is the only place that compares the
//! two. Polls see a change together with the progress around it, so `split.rs` takes those apart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::Timestamp;

use super::split::{self, CONFIRMED_WITHIN_MS};
use super::{Reader, events};
use crate::acknowledgement::Acknowledgement;
use crate::event::{Actor, Event, EventKind, Move, OWN_CLIENT_ID};
use crate::position::{Members, Position};

/// What an operation of ours has done to one group.
#[derive(Clone, Debug)]
pub struct OwnChange {
    /// The event of [`Event::from_operation`]. Its moves include renewals.
    pub event: Event,
    /// Whether the event takes the place of a recorded one that is missing. That needs a complete operation.
    pub may_be_added: bool,
}

impl Event {
    /// The event of a change that a command of milepost has made.
    #[must_use]
    pub fn from_operation(group: &str, time: Timestamp, mut moves: Vec<Move>) -> Self {
        moves.sort_by(|left, right| left.partition.cmp(&right.partition));
        let changes: Vec<_> = moves.iter().filter(|moved| !moved.stays()).collect();
        let kind = if changes.is_empty() {
            EventKind::Reset
        } else if changes.iter().all(|moved| moved.after.is_none()) {
            EventKind::Deletion
        } else if changes.iter().all(|moved| moved.before.is_none()) {
            EventKind::Start
        } else {
            EventKind::Reset
        };
        let actor = Some(Actor { client_id: OWN_CLIENT_ID.to_owned(), ..Actor::default() });
        let event = Self::new(group, kind, time, Members::Empty, moves);
        Self { is_exact: true, actor, operation: Some(time), ..event }
    }
}

impl Reader {
    /// Takes the changes of this machine, and the plans that other machines have shared in the history.
    pub(super) fn add_operations(&mut self, mut changes: Vec<OwnChange>) {
        let key = |change: &OwnChange| (Arc::clone(&change.event.group), change.event.time);
        let shared = self.history.acknowledgements.iter().filter(|noted| noted.until.is_none());
        let mut shared: Vec<_> = shared.map(shared_change).collect();

        // The local operation knows more than its shared plan, unless only the plan may be added.
        let addable: BTreeSet<_> = changes.iter().filter(|change| change.may_be_added).map(key).collect();
        shared.retain(|plan| !addable.contains(&key(plan)));
        let shared_keys: BTreeSet<_> = shared.iter().map(key).collect();
        // A plan has neither deletions nor renewals, so those stay.
        for change in changes.iter_mut().filter(|change| shared_keys.contains(&key(change))) {
            change.event.moves.retain(|moved| moved.after.is_none() || moved.stays());
        }
        changes.append(&mut shared);
        changes.sort_by_key(|change| change.event.time);

        // Each group has its changes and its recorded events.
        let mut groups: BTreeMap<Arc<str>, (Vec<OwnChange>, Vec<Event>)> = BTreeMap::new();
        for change in changes {
            groups.entry(Arc::clone(&change.event.group)).or_default().0.push(change);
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

        for (changes, recorded) in groups.into_values() {
            self.add_to_group(changes, events::sorted_without_copies(recorded));
        }
    }

    fn add_to_group(&mut self, changes: Vec<OwnChange>, mut recorded: Vec<Event>) {
        // In a group without membership, that log shows a move forward just like a commit of the consumer.
        let hides_advances = recorded.iter().any(|event| event.kind == EventKind::SelfAssigned);

        let mut missing = Vec::new();
        for OwnChange { mut event, may_be_added } in changes {
            let time = event.time;
            let is_logged = self.history.is_logged(&event.group, &(time..=time));

            event.moves.retain(|own| {
                if own.stays() {
                    split::note_renewal(&mut recorded, own, time);
                }
                // An operation knows more than the polls that have seen it, so it takes their place.
                let replaces_polls = may_be_added && !own.stays();
                let is_recorded = mark_exact(&mut recorded, own, time, replaces_polls);
                replaces_polls && !is_recorded && (!is_logged || (hides_advances && own.is_forward()))
            });
            if !event.moves.is_empty() {
                missing.push(event);
            }
        }

        split::around_operations(&mut missing, &mut recorded);
        self.events.extend(recorded.into_iter().chain(missing).filter(|event| !event.moves.is_empty()));
    }
}

fn shared_change(plan: &Acknowledgement) -> OwnChange {
    let moves = plan.ranges.iter().map(|range| {
        Move::new(range.partition.clone(), range.from.map(Position::at), Some(Position::at(range.to)))
    });
    OwnChange { event: Event::from_operation(&plan.group, plan.time, moves.collect()), may_be_added: true }
}

/// Marks the recorded move that has exactly the offsets of our own, and is nearest to its time. Returns
/// whether there is one.
fn mark_exact(recorded: &mut [Event], own: &Move, time: Timestamp, ignores_polls: bool) -> bool {
    let is_same = |event: &&mut Event| {
        if matches!(event.kind, EventKind::Overtaken | EventKind::SelfAssigned) {
            return false;
        }
        // A stop has the partitions that stayed, whether or not anybody has committed there.
        if (ignores_polls && event.is_polled()) || (own.stays() && event.is_stop()) {
            return false;
        }
        let Some(moved) = event.move_in(&own.partition) else { return false };
        !moved.is_ours
            && moved.usable_before() == own.usable_before()
            && moved.offset_after() == own.offset_after()
    };
    let first = recorded.partition_point(|event| event.time < time.plus_ms(-CONFIRMED_WITHIN_MS));
    let near =
        recorded[first..].iter_mut().take_while(|event| event.time <= time.plus_ms(CONFIRMED_WITHIN_MS));
    let Some(event) = near.filter(is_same).min_by_key(|event| event.time.0.abs_diff(time.0)) else {
        return false;
    };

    let index = event.index_of_move(&own.partition).expect("the event has the partition");
    event.moves[index].is_ours = true;
    event.operation = Some(time);
    true
}
