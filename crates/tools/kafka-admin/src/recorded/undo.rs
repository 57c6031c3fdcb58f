//! Says what a group reads again after an undo, by the ranges of its timelines. The ranges
//! also have transaction markers and compacted records, so each count is an upper bound.

use std::ops::Range;

use milepost_client::TopicPartition;
use milepost_history::{Certainty, Event, Fate, Step, Timeline, Timelines};
use milepost_model::Offset;

use super::scope::{self, is_same_change};
use super::{count, words};
use crate::plan::{Move, OffsetPlan};
use crate::target::write_time;
use crate::words::{counted, few, shown_name};

/// What an undo means for the consumers, in sentences.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Sentences about the event and the whole plan.
    pub summary: Vec<String>,
    /// A sentence for each partition that goes back: which records it brings back, and which it repeats.
    pub replays: Vec<String>,
    /// A sentence for each partition in which retention has deleted records that the undo should bring back.
    pub gone: Vec<String>,
}

/// Describes what the consumers get again if `plan`, the undo of the `chosen` step's event, is applied.
#[must_use]
pub fn effects(timelines: &Timelines<'_>, chosen: &Step<'_>, plan: &OffsetPlan) -> Effects {
    let event = chosen.event;
    let mut effects = Effects::default();
    let mut brought_back = Vec::new();
    let mut repeated = Vec::new();
    let mut waiting = Vec::new();
    let mut unchecked_count = 0;
    for planned in &plan.moves {
        let ranges = timelines[&planned.partition].ranges();
        effects.note_gone(planned);
        if let (None, Some(log)) = (&planned.old, planned.log) {
            waiting.push(planned.new.offset..log.end.offset);
        }

        let Some(old) = planned.old.as_ref().filter(|old| planned.new.offset < old.offset) else { continue };
        // The offsets after the end of the log have no records to repeat.
        let again = planned.new.offset..planned.log.map_or(old.offset, |log| old.offset.min(log.end.offset));
        let unread = ranges.select(&again, |fate| !fate.is_read());
        let read = ranges.select(&again, Fate::is_read);
        effects.replays.push(replay_in_words(&planned.partition, &unread, &read));
        unchecked_count += count(&ranges.select(&again, |fate| fate == Fate::Passed(Certainty::Unverified)));
        brought_back.extend(unread);
        repeated.extend(read);
    }

    // A consumer that has skipped in some partitions has done so too where it has yet to commit.
    if count(&brought_back) > 0 {
        brought_back.extend(waiting);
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
    if let Some(repeats) = repeats_since_poll(event) {
        effects.summary.push(format!("{group}: the undo repeats {repeats}"));
    } else if !event.is_exact {
        effects.summary.push(format!(
            "{group}: the event is not exact: commits before it may be missing, so the group goes to the last offsets that the history has"
        ));
    }
    if unchecked_count > 0 {
        let records = counted(unchecked_count, "record");
        effects
            .summary
            .push(format!("{group}: the group may already have read {records} that the undo recovers"));
    }
    effects.summary.extend(starts_in_words(timelines, chosen, plan));
    effects
}

/// Says what may repeat in the partitions that go to the start of their logs for lack of an earlier offset.
fn starts_in_words(timelines: &Timelines<'_>, chosen: &Step<'_>, plan: &OffsetPlan) -> Option<String> {
    let had_no_offset =
        |step: &Step<'_>| step.moved.is_assumed || (step.from.is_none() && is_same_change(step, chosen));
    let mut partitions = Vec::new();
    let mut offsets = Vec::new();
    for Move { partition, old, new, log, .. } in &plan.moves {
        let Some(log) = log.filter(|log| log.start.offset == new.offset) else { continue };
        let end = old.as_ref().map_or(log.end.offset, |old| old.offset.min(log.end.offset));
        if timelines[partition].steps.iter().any(had_no_offset) && new.offset < end {
            partitions.push(partition.to_string());
            offsets.push(new.offset..end);
        }
    }
    if partitions.is_empty() {
        return None;
    }
    Some(format!(
        "{}: no earlier offset is known in {}, so the group goes to the start there; if it has read them after all, up to {} repeat",
        shown_name(&plan.group),
        few(partitions.iter().map(String::as_str)),
        counted(count(&offsets), "record")
    ))
}

/// Returns the offset from which the event of the `chosen` step has brought records back in the partition of
/// a move. Another event has brought back the lower ones.
#[must_use]
pub fn brought_back_from(timeline: &Timeline<'_>, chosen: &Step<'_>, planned: &Move) -> Offset {
    let undone = timeline.steps.iter().rfind(|step| is_same_change(step, chosen));
    let after = undone.and_then(|step| step.moved.after.as_ref());
    match after.filter(|after| after.offset >= Offset::ZERO) {
        Some(after) => after.offset,
        // The event removed the offset, and the partition still has none.
        None if planned.old.is_none() => Offset::ZERO,
        // The event removed the offset, but a later commit has set the current one.
        None => planned.new.offset,
    }
}

/// Returns the offsets over which the undo of an event takes a group back in one partition.
#[must_use]
pub fn way_back(timeline: &Timeline<'_>, event: &Event) -> Range<Offset> {
    let position = timeline.position();
    let Some(step) = timeline.steps.iter().find(|step| std::ptr::eq(step.event, event)) else {
        return position..position;
    };
    scope::missed_log_start(step).or(step.from).unwrap_or_default()..position
}

/// Returns the most records that a group gets a second time after the undo of an event.
#[must_use]
pub fn repeats<'a>(timelines: impl IntoIterator<Item = &'a Timeline<'a>>, event: &Event) -> u64 {
    let mut repeated = Vec::new();
    for timeline in timelines {
        let is_unread = |fate| matches!(fate, Fate::Passed(Certainty::Certain) | Fate::Ahead);
        repeated.extend(timeline.ranges().select(&way_back(timeline, event), |fate| !is_unread(fate)));
    }
    count(&repeated)
}

/// Says what the undo of a removal repeats if only a command's poll has seen the offsets before it. That may
/// be weeks ago, so no count is known.
#[must_use]
pub fn repeats_since_poll(event: &Event) -> Option<String> {
    if !event.is_between_commands || !event.kind.is_removal() {
        return None;
    }
    let polled = event.previous?;
    Some(format!("all that the group has read since this machine saw its offsets at {}", write_time(polled)))
}

impl Effects {
    /// Notes the deleted records, if the plan had to raise the restored offset to the start of the log.
    fn note_gone(&mut self, planned: &Move) {
        let Some(clamped) = planned.clamped else { return };
        let gone = [clamped.asked..planned.new.offset];
        self.gone.push(format!(
            "{}: no undo brings back {} that the log no longer has{}",
            planned.partition,
            counted(count(&gone), "record"),
            words::offsets(&gone)
        ));
    }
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
