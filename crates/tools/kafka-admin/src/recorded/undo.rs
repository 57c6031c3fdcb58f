//! Undoes an event of a group's history: finds the event, finds the positions before it, and says what the group then reads twice or
//! not at all.
//!
//! The history lists the events of a group. An event has a move for each partition that it changed, with the offsets before and after.
//! Ordinary progress is no event. An undo has four steps:
//!
//! 1. [`choose`] finds the event. The user may name it. Otherwise it is the newest event in the selected partitions that moved or
//!    removed offsets. The search passes over renewals, which move nothing, over losses to retention, which no commit can undo, and over
//!    the first commits of consumers.
//! 2. [`before`] takes the offset before each move of that event. The caller plans an ordinary reset to these offsets.
//! 3. [`leave_reread`] drops the partitions in which the event went back and the group has caught up since.
//! 4. [`effects`] compares the plan with what the group has read. The group has read the offsets between the end of each event and the
//!    beginning of the next, and from the end of the last event to its committed offset.
//!
//! ```text
//! event A   a reset from 10 to 100      the group has read 0..10
//!           the consumers go on to 120  the group has read 0..10 and 100..120
//! ```
//!
//! An undo at this point chooses A, and goes back from 120 to 10. It brings back the 90 records 10..100, and the group reads the 20
//! records 100..120 twice. Suppose that this happens instead:
//!
//! ```text
//! event B   a reset from 120 to 0
//!           the consumers go on to 30   the group has read 0..30 and 100..120
//! ```
//!
//! An undo at this point chooses B, and goes forward from 30 to 120. It passes the 70 records 30..100, which A skipped and B brought
//! back, so [`Effects`] warns of them. If the consumers had gone on to 130, they would have read everything before 120. Going back to
//! 120 would then only repeat records, so step 3 would drop the partition.
//!
//! An undo is itself a reset in the history, so a second undo takes the first undo back. If nobody is there to read the warning, the
//! caller uses [`Effects::skipped_again`] to refuse an undo that would skip the same records again.

use milepost_client::TopicPartition;
use milepost_history::{Event, EventId, EventKind, History, Skip};
use milepost_model::{Offset, Timestamp};

use super::reading::{Ranges, ReadOffsets, Split, count, intersection};
use super::{Earlier, is_selected, partition, place, words};
use crate::facts::Logs;
use crate::plan::{Move, OffsetPlan};
use crate::reason::Reason;
use crate::topic_filter::TopicFilter;
use crate::words::{counted, shown_name};

/// Finds the event to undo: the event with this id or, without an id, the newest event that can be undone in the selected partitions.
/// `is_ours` tells whether one of our commands caused an event.
///
/// # Errors
/// If there is no such event, or if the id names a loss to retention.
pub fn choose<'a>(
    history: &'a History,
    group: &'a str,
    id: Option<EventId>,
    topics: &[TopicFilter],
    is_ours: impl Fn(&Event) -> bool,
) -> Result<&'a Event, Reason> {
    let refused = |why: String| Reason::other(format!("{}: {why}", shown_name(group)));
    let mut newest_first = history.events_of(group).rev();

    if let Some(id) = id {
        let Some(event) = newest_first.find(|event| event.id() == id) else {
            return Err(refused(format!("the history has no event {id} of this group")));
        };
        if event.kind == EventKind::Overtaken {
            return Err(refused(format!("event {id} cannot be undone: retention has deleted the records")));
        }
        return Ok(event);
    }

    newest_first.find(|event| is_default_candidate(event, topics, &is_ours)).ok_or_else(|| {
        let scope = if topics.is_empty() { "" } else { " of these topics" };
        refused(format!("the history has no reset, rewind, deletion or expiry{scope} to undo"))
    })
}

/// Whether an undo that names no event may choose this one.
fn is_default_candidate(event: &Event, topics: &[TopicFilter], is_ours: impl Fn(&Event) -> bool) -> bool {
    // No commit brings back what retention has deleted, and a renewal moves no offset.
    if event.kind == EventKind::Overtaken || event.is_renewal() {
        return false;
    }

    // A first commit is usually a consumer's progress. It counts only if one of our commands added partitions to a group that had offsets.
    if event.kind == EventKind::Start {
        let is_our_addition = event.previous.is_some() && is_ours(event);
        if !is_our_addition {
            return false;
        }
    }

    event.moves.iter().any(|moved| is_selected(topics, &moved.place))
}

/// Returns the positions that the group had before an event, in the selected partitions that the event changed.
#[must_use]
pub fn before(history: &History, event: &Event, topics: &[TopicFilter]) -> Earlier {
    let mut earlier = Earlier::default();
    for moved in event.moves.iter().filter(|moved| is_selected(topics, &moved.place)) {
        let partition = partition(&moved.place);

        // A missing position means "no offset" only in an exact event. A removal always removes an offset, so there it means "unknown".
        if moved.before.is_none() && (!event.is_exact || event.kind.is_removal()) {
            let why = format!("{partition}: the history does not have the offset before the event");
            earlier.leave_out(partition, Reason::other(why));
            continue;
        }

        // If the partition had no offset, only the position after the event has the id of the topic.
        if let Some(topic_id) = moved.after.as_ref().and_then(|after| after.topic_id) {
            earlier.topic_ids.insert(partition, topic_id);
        }
        earlier.set(&moved.place, moved.before.as_ref());
    }

    earlier.leave_out_deleted(history, &event.group, event.time);
    earlier
}

/// Removes from the plan the partitions in which the event went back and the group has since read past its old offset. An undo would
/// only repeat records there. Returns the number of removed partitions.
pub fn leave_reread(history: &History, event: &Event, plan: &mut OffsetPlan) -> usize {
    let events: Vec<&Event> = history.events_of(&event.group).collect();
    let planned_count = plan.moves.len();
    plan.moves.retain(|planned| !has_caught_up(&events, event, planned));
    planned_count - plan.moves.len()
}

/// Whether `event` went back in the partition of `planned`, and the group has since passed its old offset and left nothing unread.
fn has_caught_up(events: &[&Event], event: &Event, planned: &Move) -> bool {
    let place = place(&planned.partition);
    let Some(committed) = &planned.old else { return false };
    let went_back = event.move_in(&place).is_some_and(milepost_history::Move::is_backward);
    if !went_back || committed.offset <= planned.new.offset {
        return false;
    }

    // A later event may have skipped records, which the undo would bring back.
    let read = ReadOffsets::from_events(events, &place, Some(committed.offset));
    read.split(&(planned.new.offset..committed.offset)).unread.is_empty()
}

/// What an undo means for the consumers, in sentences.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Sentences about the event and the whole plan.
    pub summary: Vec<String>,
    /// A sentence for each partition that goes back: which records it brings back, and which it repeats.
    pub replays: Vec<String>,
    /// A sentence for each partition in which retention has deleted records that the undo should bring back.
    pub gone: Vec<String>,
    /// A sentence for each partition in which the undo passes records that the group may never have read.
    pub skips: Vec<String>,
    /// A sentence for each partition whose offset the undo deletes.
    pub deletions: Vec<String>,
    /// The number of unread offsets that the plan jumps over, and that an event has skipped before.
    pub skipped_again: u64,
    /// The part of `skipped_again` that was brought back by another event than the one that is undone.
    pub brought_back_by_others: u64,
}

/// The numbers of offsets that a move back makes the group read.
#[derive(Default)]
struct ReplayCounts {
    /// The offsets that the group may never have read.
    unread: u64,
    /// The part of `unread` that the group has certainly skipped.
    certain: u64,
    /// The offsets that the group has read already.
    twice: u64,
}

/// Describes what the consumers will notice if `plan`, the undo of `event`, is applied.
#[must_use]
pub fn effects(history: &History, event: &Event, plan: &OffsetPlan, logs: &Logs) -> Effects {
    let events: Vec<&Event> = history.events_of(&event.group).collect();
    // `History::skips` leaves out skips that are too old at the given time. At time 0, none is.
    let mut certain_skips = history.skips(Timestamp(0));
    certain_skips.retain(|skip| skip.event.group == event.group && !skip.is_bound);

    let mut effects = Effects::default();
    let mut total = ReplayCounts::default();
    for planned in &plan.moves {
        let committed = planned.old.as_ref().map(|old| old.offset);
        let read = ReadOffsets::from_events(&events, &place(&planned.partition), committed);
        effects.note_gone(planned);

        match committed {
            Some(committed) if planned.new.offset < committed => {
                // If the group is beyond the end of the log, the offsets after the end have no records to repeat.
                let end = planned.log.map_or(committed, |log| committed.min(log.end.offset));
                let replayed = read.split(&(planned.new.offset..end));
                let counts = effects.note_replay(&planned.partition, &replayed, &certain_skips);
                total.add(&counts);
            }
            Some(committed) => effects.note_jump(event, planned, committed, &read),
            None => {
                let from = jump_start_without_offset(event, planned, &read);
                effects.note_jump(event, planned, from, &read);
            }
        }
    }

    for (partition, _) in &plan.forgets {
        effects.deletions.push(deletion_in_words(partition, logs));
    }

    let group = shown_name(&event.group);
    effects.summary.push(format!("{group}: undoing {}", words::headline(event)));
    if !event.is_exact {
        effects.summary.push(format!(
            "{group}: the event is not exact: commits before it may be missing, so the group goes to the last offsets that the history has"
        ));
    }
    if effects.replays.len() > 1 {
        effects.summary.push(format!("{group}: in total, the undo {}", total.in_words("", "")));
    }
    effects
}

/// Returns the offset from which an undo counts as jumping, if it restores an offset in a partition that has none.
fn jump_start_without_offset(event: &Event, planned: &Move, read: &ReadOffsets) -> Offset {
    let is_partial_removal = !event.is_group_gone && event.kind != EventKind::Expiry;
    let read_until = if is_partial_removal {
        // Somebody may have removed single offsets, as an undo does, in order to bring back the records of any earlier jump.
        read.first
    } else {
        // An earlier jump may have set the offset that the undo restores. Restoring the offset repeats that jump.
        read.read_until(planned.new.offset)
    };
    // A group that was set back may have stood at a lower offset before the removal. In that case the jump starts there.
    read.last.map_or(read_until, |last| last.min(read_until))
}

impl Effects {
    /// Notes the deleted records, if the plan had to raise the restored offset to the start of the log.
    fn note_gone(&mut self, planned: &Move) {
        let Some(clamped) = planned.clamped else { return };
        let gone = [clamped.asked..planned.new.offset];
        self.gone.push(format!(
            "{}: no undo brings back {} that retention has deleted{}",
            planned.partition,
            counted(count(&gone), "record"),
            words::offsets(&gone)
        ));
    }

    /// Notes which of the `replayed` offsets are new to the group and which it reads twice, and returns their numbers.
    fn note_replay(
        &mut self,
        partition: &TopicPartition,
        replayed: &Split,
        certain_skips: &[Skip<'_>],
    ) -> ReplayCounts {
        let certain: Ranges = certain_skips
            .iter()
            .filter(|skip| skip.place.topic == partition.topic && skip.place.partition == partition.partition)
            .flat_map(|skip| replayed.unread.iter().map(|range| intersection(range, &skip.offsets)))
            .collect();
        let counts = ReplayCounts {
            unread: count(&replayed.unread),
            certain: count(&certain),
            twice: count(&replayed.read),
        };

        let effect = counts.in_words(&words::offsets(&replayed.unread), &words::offsets(&replayed.read));
        self.replays.push(format!("{partition}: the undo {effect}"));
        counts
    }

    /// Notes the unread records that the undo of `event` passes on its way from the offset `from` to the planned offset.
    fn note_jump(&mut self, event: &Event, planned: &Move, from: Offset, read: &ReadOffsets) {
        // The records before the start of the log are gone, with or without the undo.
        let from = planned.log.map_or(from, |log| from.max(log.start.offset));
        let unread = read.split(&(from..planned.new.offset)).unread;
        if unread.is_empty() {
            return;
        }

        // No event has skipped the offsets before the group's first position, so they are not skipped "again".
        let skipped_again: Ranges =
            unread.iter().map(|range| range.start.max(read.first)..range.end).collect();
        self.skipped_again = self.skipped_again.saturating_add(count(&skipped_again));

        // The undone event brought back only the offsets from this one on. Another event has brought back the lower ones.
        let undone_move = event.move_in(&place(&planned.partition));
        let brought_back_from = match undone_move.and_then(|moved| moved.after.as_ref()) {
            Some(after) => after.offset,
            // The event removed the offset, and the partition still has none.
            None if planned.old.is_none() => from,
            // The event removed the offset, but a later commit has set the current one.
            None => planned.new.offset,
        };
        let by_others: Ranges =
            skipped_again.iter().map(|range| intersection(range, &(from..brought_back_from))).collect();
        self.brought_back_by_others = self.brought_back_by_others.saturating_add(count(&by_others));

        self.skips.push(format!(
            "{}: the undo skips {} that the group may never have read{}",
            planned.partition,
            counted(count(&unread), "record"),
            words::offsets(&unread)
        ));
    }
}

impl ReplayCounts {
    fn add(&mut self, other: &Self) {
        self.unread = self.unread.saturating_add(other.unread);
        // Two skips may cover the same offsets, so `certain` can exceed `unread`.
        self.certain = self.certain.saturating_add(other.certain.min(other.unread));
        self.twice = self.twice.saturating_add(other.twice);
    }

    /// Completes the sentence "the undo …". The arguments name the offsets behind the two numbers, and may be empty.
    fn in_words(&self, unread_offsets: &str, read_offsets: &str) -> String {
        let is_uncertain = self.certain < self.unread;
        let at_most = if is_uncertain { "up to " } else { "" };
        let at_least = if is_uncertain { "at least " } else { "" };
        let back = format!("brings back {at_most}{}{unread_offsets}", counted(self.unread, "skipped record"));
        let twice =
            format!("the group reads {at_least}{} twice{read_offsets}", counted(self.twice, "record"));

        if self.unread == 0 {
            format!("brings back no skipped record; {twice}")
        } else if self.twice > 0 {
            format!("{back}; {twice}")
        } else if is_uncertain {
            format!("{back}; the group reads the others twice")
        } else {
            format!("{back}; the group reads none twice")
        }
    }
}

/// Explains what consumers do after the undo has deleted the offset of a partition.
fn deletion_in_words(partition: &TopicPartition, logs: &Logs) -> String {
    let records = match logs.get(partition) {
        Some(Ok(log)) => counted(count(&[log.start.offset..log.end.offset]), "record"),
        Some(Err(_)) | None => "records".to_owned(),
    };
    format!(
        "{partition} had no offset, so the undo deletes it; a consumer then reads the {records} in the log with \
         auto.offset.reset=earliest, and skips them with latest"
    )
}
