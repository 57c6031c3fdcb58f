//! Turns the events that recorders wrote into the events that people see.
//!
//! A recorder writes each change as soon as it has read it, so one action of a person or a consumer can leave
//! several events. The reader has the later events too, and joins or drops the pieces.
//!
//! A *move* is what an event did to one partition. In an *overtaking*, the start of a log has passed a
//! group's offset; its move goes from that offset to the start of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::{Offset, Timestamp};

use crate::delivery::Delivery;
use crate::event::{Event, EventKind, Move, Resumed};
use crate::position::{RecordId, TopicPartition};

/// Events of one kind and actor for different partitions are joined if they are this close. A request may
/// fill several batches.
pub const PARTS_WITHIN_MS: i64 = 2_000;

/// A command of ours sends fewer partitions than this in a single request. After such a small event, a later
/// request is another command.
const LARGE_MOVES: usize = 100;

/// The order of events, field by field. Events with equal keys are copies that different recorders wrote.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    time: Timestamp,
    record: Option<RecordId>,
    /// An overtaking comes before the commit with which the group leaves it.
    is_commit: bool,
    is_jump: bool,
    is_self_assigned: bool,
    group: Arc<str>,
    first_partition: Option<TopicPartition>,
}

impl SortKey {
    fn new(event: &Event) -> Self {
        Self {
            time: event.time,
            record: event.record,
            is_commit: event.kind != EventKind::Overtaken,
            is_jump: event.kind == EventKind::Jump,
            is_self_assigned: event.kind == EventKind::SelfAssigned,
            group: Arc::clone(&event.group),
            first_partition: event.moves.first().map(|moved| moved.partition.clone()),
        }
    }
}

/// Sorts events, and drops the copies that several recorders wrote. Among copies it prefers an exact one, and
/// then one with an actor.
pub(super) fn sorted_without_copies(mut events: Vec<Event>) -> Vec<Event> {
    events.sort_by_cached_key(|event| (SortKey::new(event), !event.is_exact, event.actor.is_none()));
    events.dedup_by(|later, earlier| SortKey::new(later) == SortKey::new(earlier));
    events
}

/// The earlier events of one group that a later event may still complete. Each number is an index into the
/// list of joined events.
#[derive(Default)]
struct Open {
    /// All events of the group so far.
    events: Vec<usize>,
    /// For each partition: the event that has removed its offset.
    removed: BTreeMap<TopicPartition, usize>,
    /// For each partition: the event which says that the start of the log has passed its offset.
    overtaken: BTreeMap<TopicPartition, usize>,
    /// For each partition: the last event, if it has set a negative offset. Consumers treat a negative offset
    /// as no offset.
    unset: BTreeMap<TopicPartition, usize>,
}

impl Open {
    /// Notes the partitions that an event leaves without a usable offset. `index` is where the event will be
    /// in the joined list.
    fn note_unusable_offsets(&mut self, event: &Event, index: usize) {
        for moved in &event.moves {
            let becomes_negative =
                moved.offsets().is_some_and(|(before, after)| before >= Offset::ZERO && after < Offset::ZERO);
            if event.kind.is_removal() {
                self.removed.insert(moved.partition.clone(), index);
            } else if event.kind == EventKind::Overtaken {
                self.overtaken.insert(moved.partition.clone(), index);
            } else if becomes_negative {
                self.unset.insert(moved.partition.clone(), index);
            }
        }
    }
}

/// Joins the parts of an event, and joins a removal or an overtaking with the first commit after it. Drops
/// the progress of consumers that use `assign()`. The events must be sorted.
pub(super) fn join(events: Vec<Event>) -> Vec<Event> {
    let mut joined: Vec<Event> = Vec::new();
    let mut groups: BTreeMap<Arc<str>, Open> = BTreeMap::new();
    for mut event in events {
        let open = groups.entry(Arc::clone(&event.group)).or_default();
        match event.kind {
            EventKind::SelfAssigned => {
                retract_resets(&event, open, &mut joined);
                continue;
            }
            EventKind::Overtaken => event.moves.retain(|moved| !extend_overtaking(moved, open, &mut joined)),
            _ => attach_first_commits(&mut event, open, &mut joined),
        }
        if event.moves.is_empty() {
            continue;
        }

        if let Some(&last) = open.events.last()
            && is_later_part(&joined[last], &event)
        {
            open.note_unusable_offsets(&event, last);
            append_part(&mut joined[last], event);
        } else {
            open.note_unusable_offsets(&event, joined.len());
            open.events.push(joined.len());
            joined.push(event);
        }
    }

    // A retraction may have emptied earlier events.
    joined.retain(|event| !event.moves.is_empty());
    joined
}

/// Adds a later part to an event. The moves stay sorted by partition, because lookups search them by
/// bisection.
fn append_part(whole: &mut Event, mut part: Event) {
    if part.kind == EventKind::Deletion {
        whole.kind = EventKind::Deletion;
    }
    whole.is_exact &= part.is_exact;
    whole.is_group_gone = part.is_group_gone;
    whole.operation = whole.operation.max(part.operation);
    whole.moves.append(&mut part.moves);
    whole.moves.sort_by(|left, right| left.partition.cmp(&right.partition));
}

fn move_in_mut<'a>(event: &'a mut Event, partition: &TopicPartition) -> Option<&'a mut Move> {
    let index = event.index_of_move(partition)?;
    Some(&mut event.moves[index])
}

/// Whether `later` has further partitions of the same action as `earlier`.
fn is_later_part(earlier: &Event, later: &Event) -> bool {
    let is_same_kind = earlier.kind == later.kind || are_parts_of_deletion(earlier, later);
    let is_alike = is_same_kind && earlier.actor == later.actor && earlier.members == later.members;
    if !is_alike || earlier.moves.is_empty() || later.time > earlier.time.plus_ms(PARTS_WITHIN_MS) {
        return false;
    }

    // Two of our commands can follow each other quickly. Without actors, only the direction tells an undo
    // from the next reset. If those two were one event, the undo of that event would skip records again.
    let goes_back = |event: &Event| event.moves.iter().any(Move::is_backward);
    let may_be_other_command =
        later.is_own() || (later.actor.is_none() && goes_back(earlier) != goes_back(later));
    if may_be_other_command && later.time != earlier.time && earlier.moves.len() < LARGE_MOVES {
        return false;
    }

    // One action changes each partition once, so a repeated partition shows a second action.
    later.moves.iter().all(|moved| earlier.index_of_move(&moved.partition).is_none())
}

/// Whether two removals are parts of one deletion, although their kinds differ. A recorder that has to guess
/// the kind calls a part a deletion only if it leaves no offset in its topics.
fn are_parts_of_deletion(earlier: &Event, later: &Event) -> bool {
    let may_be_deletion = |event: &Event| matches!(event.kind, EventKind::Deletion | EventKind::Removal);
    let may_be_split = later.time == earlier.time || earlier.moves.len() >= LARGE_MOVES;
    may_be_deletion(earlier) && may_be_deletion(later) && may_be_split
}

/// Stores each commit of `event` as [`Move::resumed`] in the earlier event that had left its partition
/// without a usable offset. The moves of a start are then taken out of `event`. A reset keeps its moves, and
/// so stays an event of its own.
fn attach_first_commits(event: &mut Event, open: &mut Open, joined: &mut [Event]) {
    let Event { kind, time, members, .. } = *event;
    let has_own_client = event.has_own_client();
    event.moves.retain_mut(|moved| {
        let Some(position) = &moved.after else { return true };
        let is_removed = open.removed.contains_key(&moved.partition);
        // To consumers, the offset stays removed.
        if is_removed && position.offset < Offset::ZERO {
            return kind != EventKind::Start;
        }
        let resumed = Resumed {
            time,
            position: position.clone(),
            began: moved.began,
            delivery: moved.delivery,
            members,
            is_ours: moved.is_ours || has_own_client,
        };
        let unset = open.unset.remove(&moved.partition);
        let overtaken = open.overtaken.remove(&moved.partition);
        // A start has an offset before it only if a consumer could not use that offset.
        let is_by_consumer = matches!(kind, EventKind::Start | EventKind::Jump) && moved.before.is_some();

        // The commit replaces a negative offset.
        if let Some(index) = unset
            && let Some(negative) = move_in_mut(&mut joined[index], &moved.partition)
            && negative.after == moved.before
        {
            negative.resumed = Some(resumed);
            return !is_by_consumer;
        }

        let was_negative = moved.offset_before().is_some_and(|before| before < Offset::ZERO);
        if is_by_consumer && !(is_removed && was_negative) {
            // The commit replaces an offset that the start of the log has passed.
            if let Some(index) = overtaken
                && let Some(overtaking) = move_in_mut(&mut joined[index], &moved.partition)
                && overtaking.offset_before() == moved.offset_before()
            {
                overtaking.resumed = Some(resumed);
                return false;
            }
            // Without an earlier event, such a start is ordinary progress, but a jump is worth showing.
            return kind == EventKind::Jump;
        }

        // The commit follows a removal. The removal has the offset before, so it is judged for skips instead
        // of this commit.
        let Some(index) = open.removed.remove(&moved.partition) else { return true };
        moved.is_new_log = false;
        moved.delivery = Delivery::Unknown;
        if let Some(removal) = move_in_mut(&mut joined[index], &moved.partition) {
            removal.resumed = Some(resumed);
        }
        kind != EventKind::Start
    });
}

/// Merges the move of an overtaking into an earlier overtaking, if the group is still within the offsets that
/// were deleted then. Returns whether it has merged them.
fn extend_overtaking(moved: &Move, open: &Open, joined: &mut [Event]) -> bool {
    let Some(&index) = open.overtaken.get(&moved.partition) else { return false };
    let Some(earlier) = move_in_mut(&mut joined[index], &moved.partition) else { return false };
    let Some((earlier_offset, earlier_log_start)) = earlier.offsets() else { return false };
    if !moved.offset_before().is_some_and(|offset| (earlier_offset..earlier_log_start).contains(&offset)) {
        return false;
    }

    // The group has gone on with records that it had fetched, so its loss begins later. Retention may also
    // have deleted more since.
    earlier.before.clone_from(&moved.before);
    if moved.offset_after().is_some_and(|log_start| log_start > earlier_log_start) {
        earlier.after.clone_from(&moved.after);
    }
    true
}

/// Takes back the resets that have turned out to be the first commits of a consumer that uses `assign()`.
/// `self_assigned` is the event [`EventKind::SelfAssigned`], whose `previous` is the time at which those
/// commits began. A move stays if it may have skipped records.
fn retract_resets(self_assigned: &Event, open: &Open, joined: &mut [Event]) {
    let mut overtaken = BTreeSet::new();
    for event in open.events.iter().map(|index| &joined[*index]) {
        if event.kind == EventKind::Overtaken {
            overtaken
                .extend(event.moves.iter().map(|moved| (moved.partition.clone(), moved.offset_before())));
        }
    }
    // A committer that steadily passes records which it was not given is a mirror: its group reads from
    // another cluster.
    let is_mirror = self_assigned.moves.iter().any(|moved| moved.delivery.is_miss());
    let may_have_skipped = |moved: &Move| {
        moved.is_ours
            || moved.is_jump()
            || moved.is_new_log
            || (moved.delivery.is_miss() && !is_mirror)
            || overtaken.contains(&(moved.partition.clone(), moved.offset_before()))
    };

    for index in open.events.iter().rev() {
        let event = &mut joined[*index];
        if self_assigned.previous.is_some_and(|began| event.time < began) {
            break;
        }
        if may_be_progress_of_same_client(event, self_assigned) {
            event.moves.retain(may_have_skipped);
        }
    }
}

/// Whether an event that was recorded as a reset may be ordinary progress of the consumer whose steady
/// commits `self_assigned` reports.
fn may_be_progress_of_same_client(event: &Event, self_assigned: &Event) -> bool {
    if event.kind != EventKind::Reset
        || event.is_from_operation()
        || event.moves.iter().any(Move::is_backward)
    {
        return false;
    }

    // Client ids tell two committers apart only if both events name their client.
    if let (Some(actor), Some(steady_actor)) = (&event.actor, &self_assigned.actor)
        && actor.client_id != steady_actor.client_id
    {
        return false;
    }

    // A consumer usually commits leader epochs and a tool does not, so a difference points to another
    // committer.
    let commits_epochs = |event: &Event| event.moves.iter().any(Move::has_epoch_after);
    commits_epochs(event) == commits_epochs(self_assigned)
}
