//! Takes an event back: which one, to which positions, and what the group then reads twice or not at all.

use std::ops::Range;

use milepost_client::TopicPartition;
use milepost_history::{Event, EventId, EventKind, History, Skip};
use milepost_model::{Offset, Timestamp};

use super::reading::{Ranges, Reading, common, count};
use super::{Earlier, is_meant, partition, place, words};
use crate::facts::Logs;
use crate::plan::{Move, OffsetPlan};
use crate::reason::Reason;
use crate::topic_filter::TopicFilter;
use crate::words::{counted, shown_name};

/// The event with this id. Without an id, the last one that changed these partitions and is neither a renewal nor a start. A start counts if a
/// command of ours (`is_ours`) added partitions to a group that had offsets.
///
/// # Errors
/// If there is none, or it has changed no committed offset.
pub fn choose<'a>(
    history: &'a History,
    group: &'a str,
    id: Option<EventId>,
    topics: &[TopicFilter],
    is_ours: impl Fn(&Event) -> bool,
) -> Result<&'a Event, Reason> {
    let refused = |why: String| Reason::other(format!("{}: {why}", shown_name(group)));
    let mut events = history.events_of(group).rev();
    let Some(id) = id else {
        let is_candidate = |event: &&Event| {
            event.kind != EventKind::Overtaken
                && !event.is_renewal()
                && (event.kind != EventKind::Start || (event.previous.is_some() && is_ours(event)))
                && event.moves.iter().any(|one| is_meant(topics, &one.place))
        };
        let of_these = if topics.is_empty() { "" } else { " of these topics" };
        return events.find(is_candidate).ok_or_else(|| {
            refused(format!("the history has no reset, rewind, deletion or expiry{of_these} to undo"))
        });
    };
    match events.find(|event| event.id() == id) {
        None => Err(refused(format!("the history has no event {id} of this group"))),
        Some(event) if event.kind == EventKind::Overtaken => {
            Err(refused(format!("event {id} cannot be undone: retention has deleted the records")))
        }
        Some(event) => Ok(event),
    }
}

/// The positions before an event.
#[must_use]
pub fn before(history: &History, event: &Event, topics: &[TopicFilter]) -> Earlier {
    let mut earlier = Earlier::default();
    for moved in event.moves.iter().filter(|one| is_meant(topics, &one.place)) {
        let one = partition(&moved.place);
        if moved.before.is_none() && (!event.is_exact || event.kind.is_removal()) {
            let why = format!("{one}: the history does not have the offset before the event");
            earlier.leave_out(one, Reason::other(why));
            continue;
        }
        // Where there was no offset, only the later one has the id of the topic.
        earlier.topic_ids.extend(moved.after.as_ref().and_then(|after| after.topic_id).map(|id| (one, id)));
        earlier.set(&moved.place, moved.before.as_ref());
    }
    earlier.leave_out_deleted(history, &event.group, event.time);
    earlier
}

/// Takes the partitions out of the undo of a rewind in which the group has read everything again. Returns their number.
pub fn leave_reread(history: &History, event: &Event, plan: &mut OffsetPlan) -> usize {
    let events: Vec<&Event> = history.events_of(&event.group).collect();
    let count = plan.moves.len();
    plan.moves.retain(|planned| {
        let place = place(&planned.partition);
        let is_rewind = event.move_in(&place).is_some_and(milepost_history::Move::is_backward);
        let Some(now) = planned.old.as_ref().map(|old| old.offset) else { return true };
        if !is_rewind || now <= planned.new.offset {
            return true;
        }
        // A later event may have skipped records that the undo brings back.
        let (_, unread) = Reading::of(&events, &place, Some(now)).split(&(planned.new.offset..now));
        !unread.is_empty()
    });
    count - plan.moves.len()
}

/// What an undo means for the consumers, in sentences.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// About the event and the whole plan.
    pub summary: Vec<String>,
    /// For each partition that goes back: what it brings back, and what it repeats.
    pub replays: Vec<String>,
    /// For each partition whose records retention has deleted.
    pub gone: Vec<String>,
    /// For each partition in which the undo passes records that the group may never have read.
    pub skips: Vec<String>,
    /// For each partition whose offset the undo deletes.
    pub deletions: Vec<String>,
    /// The number of unread offsets that the plan jumps over, and that an event has skipped before.
    pub skipped_again: u64,
    /// The part of `skipped_again` that another event has brought back, and not the one that is undone.
    pub brought_back_by_others: u64,
}

/// The sums of a plan.
#[derive(Default)]
struct Sums {
    unread: u64,
    /// The part of `unread` that the group has certainly skipped.
    certain: u64,
    twice: u64,
}

/// What the plan that undoes this event means.
#[must_use]
pub fn effects(history: &History, event: &Event, plan: &OffsetPlan, logs: &Logs) -> Effects {
    let events: Vec<&Event> = history.events_of(&event.group).collect();
    // At the beginning of time, no skip is too old.
    let mut skips = history.skips(Timestamp(0));
    skips.retain(|skip| skip.event.group == event.group && !skip.is_bound);
    let (mut effects, mut total) = (Effects::default(), Sums::default());
    for moved in &plan.moves {
        let old = moved.old.as_ref().map(|old| old.offset);
        let reading = Reading::of(&events, &place(&moved.partition), old);
        effects.note_gone(moved);
        match (old, reading.last) {
            (Some(old), _) if moved.new.offset < old => {
                let end = moved.log.map_or(old, |log| old.min(log.end.offset));
                effects.note_replay(
                    &moved.partition,
                    reading.split(&(moved.new.offset..end)),
                    &skips,
                    &mut total,
                );
            }
            (Some(old), _) => effects.note_jump(event, moved, old, &reading),
            // An earlier jump may have set the restored offset. A partial removal, such as an undo, may also have been meant to bring
            // back the records of an earlier jump.
            (None, last) => {
                let is_partial = !event.is_group_gone && event.kind != EventKind::Expiry;
                let read_until =
                    if is_partial { reading.first } else { reading.read_until(moved.new.offset) };
                effects.note_jump(
                    event,
                    moved,
                    last.map_or(read_until, |last| last.min(read_until)),
                    &reading,
                );
            }
        }
    }
    effects.deletions.extend(plan.forgets.iter().map(|(one, _)| without_offset(one, logs)));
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

impl Effects {
    fn note_gone(&mut self, moved: &Move) {
        let Some(clamped) = moved.clamped else { return };
        let gone = [clamped.asked..moved.new.offset];
        self.gone.push(format!(
            "{}: no undo brings back {} that retention has deleted{}",
            moved.partition,
            counted(count(&gone), "record"),
            words::offsets(&gone)
        ));
    }

    fn note_replay(
        &mut self,
        one: &TopicPartition,
        (read, unread): (Ranges, Ranges),
        skips: &[Skip<'_>],
        total: &mut Sums,
    ) {
        let of_place = skips
            .iter()
            .filter(|skip| (&skip.place.topic, skip.place.partition) == (&one.topic, one.partition));
        let certain: Ranges =
            of_place.flat_map(|skip| unread.iter().map(|range| common(range, &skip.offsets))).collect();
        let sums = Sums { unread: count(&unread), certain: count(&certain), twice: count(&read) };
        self.replays.push(format!(
            "{one}: the undo {}",
            sums.in_words(&words::offsets(&unread), &words::offsets(&read))
        ));
        total.unread = total.unread.saturating_add(sums.unread);
        total.certain = total.certain.saturating_add(sums.certain.min(sums.unread));
        total.twice = total.twice.saturating_add(sums.twice);
    }

    fn note_jump(&mut self, event: &Event, moved: &Move, from: Offset, reading: &Reading) {
        let from = moved.log.map_or(from, |log| from.max(log.start.offset));
        let (_, unread) = reading.split(&(from..moved.new.offset));
        if unread.is_empty() {
            return;
        }
        let since_first = |range: &Range<Offset>| range.start.max(reading.first)..range.end;
        let again: Ranges = unread.iter().map(since_first).collect();
        self.skipped_again = self.skipped_again.saturating_add(count(&again));
        let own_from = match event.move_in(&place(&moved.partition)).and_then(|one| one.after.as_ref()) {
            Some(after) => after.offset,
            // The removal is still in effect.
            None if moved.old.is_none() => from,
            None => moved.new.offset,
        };
        let of_others: Ranges = again.iter().map(|range| common(range, &(from..own_from))).collect();
        self.brought_back_by_others = self.brought_back_by_others.saturating_add(count(&of_others));
        self.skips.push(format!(
            "{}: the undo skips {} that the group may never have read{}",
            moved.partition,
            counted(count(&unread), "record"),
            words::offsets(&unread)
        ));
    }
}

impl Sums {
    fn in_words(&self, of_unread: &str, of_read: &str) -> String {
        let (at_most, at_least) = if self.certain < self.unread { ("up to ", "at least ") } else { ("", "") };
        let back = format!("brings back {at_most}{}{of_unread}", counted(self.unread, "skipped record"));
        let twice = format!("the group reads {at_least}{} twice{of_read}", counted(self.twice, "record"));
        match (self.unread, self.twice) {
            (0, _) => format!("brings back no skipped record; {twice}"),
            (_, 0) if self.certain < self.unread => format!("{back}; the group reads the others twice"),
            (_, 0) => format!("{back}; the group reads none twice"),
            _ => format!("{back}; {twice}"),
        }
    }
}

fn without_offset(one: &TopicPartition, logs: &Logs) -> String {
    let records = match logs.get(one) {
        Some(Ok(log)) => counted(count(&[log.start.offset..log.end.offset]), "record"),
        Some(Err(_)) | None => "records".to_owned(),
    };
    format!(
        "{one} had no offset, so the undo deletes it; a consumer then reads the {records} in the log with \
         auto.offset.reset=earliest, and skips them with latest"
    )
}
