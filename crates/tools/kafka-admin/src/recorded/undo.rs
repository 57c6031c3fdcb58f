//! Says what a group reads twice or not at all after an undo, by the ranges of its timelines. The ranges
//! also have transaction markers and compacted records, so each count is an upper bound.

use std::ops::Range;

use milepost_client::TopicPartition;
use milepost_history::{Author, Event, Step, Timeline, Timelines};
use milepost_model::Offset;

use super::{count, words};
use crate::plan::{Move, OffsetPlan};
use crate::words::{counted, shown_name};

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
    /// The number of unread offsets that the plan jumps over, without those from before the group began.
    pub skipped_again: u64,
    /// The part of `skipped_again` that was brought back by another event than the one that is undone.
    pub brought_back_by_others: u64,
}

/// Describes what the consumers will notice if `plan`, the undo of the `chosen` step's event, is applied. If
/// that event `is_undo`, somebody has wanted its unknown ranges back, so they count as skipped.
#[must_use]
pub fn effects(timelines: &Timelines<'_>, chosen: &Step<'_>, plan: &OffsetPlan, is_undo: bool) -> Effects {
    let event = chosen.event;
    let mut effects = Effects::default();
    let mut brought_back = Vec::new();
    let mut repeated = Vec::new();
    let mut unknown_count = 0;
    for planned in &plan.moves {
        let timeline = &timelines[&planned.partition];
        let ranges = timeline.ranges();
        effects.note_gone(planned);

        let from = match planned.old.as_ref().map(|old| old.offset) {
            Some(committed) if planned.new.offset < committed => {
                // The offsets after the end of the log have no records to repeat.
                let end = planned.log.map_or(committed, |log| committed.min(log.end.offset));
                let unread = ranges.maybe_unread(&(planned.new.offset..end));
                let read = ranges.read(&(planned.new.offset..end));
                effects.replays.push(replay_in_words(&planned.partition, &unread, &read));
                brought_back.extend(unread);
                repeated.extend(read);
                continue;
            }
            Some(committed) => committed,
            // Our commands remove single offsets in order to bring back all records before them.
            None if chosen.by == Author::Us && !event.is_group_gone => {
                let all = Offset::ZERO..planned.new.offset;
                if is_undo { all.start } else { ranges.since_first(&all).start }
            }
            None => timeline.position(),
        };
        // The records before the start of the log are gone, with or without the undo.
        let passed = planned.log.map_or(from, |log| from.max(log.start.offset))..planned.new.offset;
        let unread = if is_undo { ranges.maybe_unread(&passed) } else { ranges.at_risk(&passed) };
        unknown_count += unproven_count(timeline, &passed) - count(&unread);
        effects.skips.extend(skip_in_words(&planned.partition, &unread));
        let since_first = ranges.since_first(&passed);
        let skipped = if is_undo { ranges.maybe_unread(&since_first) } else { ranges.unread(&since_first) };
        effects.count_skipped_again(event, planned, &skipped);
    }

    let group = shown_name(&event.group);
    let total = match (count(&brought_back), count(&repeated)) {
        (0, 0) => String::new(),
        (0, twice) => format!(" recovers nothing, and repeats up to {}", counted(twice, "record")),
        (back, 0) => format!(" recovers up to {}", counted(back, "record")),
        (back, twice) => format!(
            " recovers up to {}, and repeats up to {}",
            counted(back, "record"),
            counted(twice, "other")
        ),
    };
    effects.summary.push(format!("{group}: undoing {}{total}", words::headline(event)));
    if !event.is_exact {
        effects.summary.push(format!(
            "{group}: the event is not exact: commits before it may be missing, so the group goes to the last offsets that the history has"
        ));
    }
    effects.summary.extend(unknown_in_words(&event.group, unknown_count));
    effects
}

/// Counts the offsets that the history does not show as read, including those from before it began.
#[must_use]
pub fn unproven_count(timeline: &Timeline<'_>, offsets: &Range<Offset>) -> u64 {
    let history_start = timeline.steps.first().and_then(|first| first.from).unwrap_or_default();
    let assumed = timeline.ranges().read(&(offsets.start..offsets.end.min(history_start)));
    count(&assumed) + count(&timeline.ranges().maybe_unread(offsets))
}

/// Says that an undo passes this many offsets which the group has only probably read. That is no warning.
#[must_use]
pub fn unknown_in_words(group: &str, count: u64) -> Option<String> {
    let group = shown_name(group);
    let records = counted(count, "record");
    (count > 0).then(|| format!("{group}: the undo passes {records} that the history does not show as read"))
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

    /// Counts the skipped records that the undo of `event` passes.
    fn count_skipped_again(&mut self, event: &Event, planned: &Move, skipped: &[Range<Offset>]) {
        self.skipped_again = self.skipped_again.saturating_add(count(skipped));

        // The undone event brought back only the offsets from this one on. Another event has brought back the
        // lower ones.
        let undone_move = event.move_in(&planned.partition);
        let after = undone_move.and_then(|moved| moved.after.as_ref());
        let brought_back_from = match after.filter(|after| after.offset >= Offset::ZERO) {
            Some(after) => after.offset,
            // The event removed the offset, and the partition still has none.
            None if planned.old.is_none() => Offset::ZERO,
            // The event removed the offset, but a later commit has set the current one.
            None => planned.new.offset,
        };
        let by_others: Vec<_> =
            skipped.iter().map(|range| range.start..range.end.min(brought_back_from)).collect();
        self.brought_back_by_others = self.brought_back_by_others.saturating_add(count(&by_others));
    }
}

/// Says that an undo passes these offsets, if there are any.
#[must_use]
pub fn skip_in_words(partition: &TopicPartition, unread: &[Range<Offset>]) -> Option<String> {
    if unread.is_empty() {
        return None;
    }
    let records = counted(count(unread), "record");
    let offsets = words::offsets(unread);
    Some(format!("{partition}: the undo skips up to {records} that the group may never have read{offsets}"))
}

fn replay_in_words(partition: &TopicPartition, unread: &[Range<Offset>], read: &[Range<Offset>]) -> String {
    let back = match count(unread) {
        0 => "no skipped record".to_owned(),
        back => format!("up to {}{}", counted(back, "skipped record"), words::offsets(unread)),
    };
    let twice = match count(read) {
        0 => String::new(),
        twice => format!("; it repeats up to {}{}", counted(twice, "other"), words::offsets(read)),
    };
    format!("{partition}: the undo brings back {back}{twice}")
}
