//! Decides which partitions an undo moves, and where to. It leaves alone what is repaired already, so it is
//! safe to run late or twice.
//!
//! A *removal* is a deletion or an expiry of offsets. A *skip* is a range of offsets that a group has passed
//! without reading, and has not gone back to.
//!
//! A partition that had no offset goes to its log start if it belongs to the event, or if `group skip` gave
//! it its first offset. Any other first offset is deleted again, unless a reset put it at the log start, or
//! the event is not exact. A partition whose topic was recreated since the event is left out.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::{
    Certainty, Event, EventKind, Fate, History, Members, Move, Position, SKIP_LASTS_MS, Step, Timeline,
    Timelines,
};
use milepost_model::Offset;

use super::{Earlier, removed, topic_deletions};
use crate::facts::Logs;
use crate::plan::OffsetPlan;
use crate::reason::Reason;
use crate::same_topic;
use crate::topic_filter::{TopicFilter, is_selected};

/// What an undo takes back in one partition.
#[derive(Clone, Copy, Debug)]
struct Part<'a> {
    timeline: &'a Timeline<'a>,
    step: &'a Step<'a>,
    later: &'a [Step<'a>],
    /// Where the consumer should have begun, if the offset before the event is of no use.
    log_start: Option<Offset>,
}

/// The partitions of an undo.
#[derive(Debug)]
pub struct Scope<'a> {
    chosen: &'a Event,
    parts: BTreeMap<TopicPartition, Part<'a>>,
}

impl<'a> Scope<'a> {
    /// Finds the selected partitions of an event. Kafka lets each offset expire at its own time, so the undo
    /// of a removal also covers the other offsets that have expired during the same stop.
    #[must_use]
    pub fn new(timelines: &'a Timelines<'a>, chosen: &Step<'a>, topics: &[TopicFilter]) -> Self {
        let mut parts = BTreeMap::new();
        for (partition, timeline) in timelines.iter().filter(|(partition, _)| is_selected(topics, partition))
        {
            for (index, step) in timeline.steps.iter().enumerate() {
                let is_foreign = !chosen.is_ours() && !step.is_ours();
                let is_related = is_foreign
                    && may_expire_with(step.event, chosen.event)
                    && is_same_stop(step.event, step.moved, chosen.event);
                if !is_related && !is_same_change(step, chosen) {
                    continue;
                }
                let log_start = if is_foreign { missed_log_start(step) } else { None };
                let part = Part { timeline, step, later: &timeline.steps[index + 1..], log_start };
                parts.insert(partition.clone(), part);
                // The oldest skip has the lowest offset, from which the group gets the later ones too.
                if part.has_skipped(Offset::ZERO) {
                    break;
                }
            }
        }
        Self { chosen: chosen.event, parts }
    }

    /// Returns the offsets that the event has set in partitions that had none.
    #[must_use]
    pub fn first_offsets(&self) -> BTreeMap<TopicPartition, Offset> {
        let firsts = self.parts.iter().filter(|(_, part)| part.step.from.is_none());
        firsts
            .filter_map(|(partition, part)| Some((partition.clone(), part.step.moved.after.as_ref()?.offset)))
            .collect()
    }

    /// Returns the positions to which the undo goes.
    #[must_use]
    pub fn earlier(&self, history: &History) -> Earlier {
        let deletions = topic_deletions(history, &self.chosen.group);
        let mut earlier = Earlier::default();
        for (partition, part) in &self.parts {
            let Part { step: Step { event, moved, .. }, log_start, .. } = part;
            if let Some(log_start) = log_start {
                let topic_id = moved.next_position().and_then(|next| next.topic_id);
                earlier.set(&moved.partition, Some(&Position { topic_id, ..Position::at(*log_start) }));
                continue;
            }
            // A missing position means "no offset" only in an exact event that has removed none.
            if moved.before.is_none() && (!event.is_exact || event.kind.is_removal()) {
                let why = format!("{partition}: the history does not have the offset before the event");
                earlier.leave_out(partition.clone(), Reason::other(why));
                continue;
            }

            // If the partition had no offset, only the position after the event has the id of the topic.
            if let Some(topic_id) = moved.after.as_ref().and_then(|after| after.topic_id) {
                earlier.topic_ids.insert(partition.clone(), topic_id);
            }
            earlier.set(&moved.partition, part.position_before());
            earlier.leave_out_if_deleted(&deletions, &moved.partition, event.time);
        }
        earlier
    }

    /// Returns the partitions whose removed offset belongs to an earlier topic of the same name.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn recreated(
        &self,
        cluster: &mut Cluster,
        logs: &Logs,
    ) -> Result<BTreeMap<TopicPartition, Reason>, ClientError> {
        let parts = self.parts.values().filter(|part| part.log_start.is_none());
        let offsets = parts.filter_map(|part| removed::removed_offset(part.step.event, part.step.moved));
        removed::find_recreated(cluster, offsets, logs)
    }

    /// Takes the partitions that need no undo out of the plan, and returns their number. The moves in
    /// `to_retry` stay, because the history cannot tell whether an earlier undo has held there.
    pub fn leave_settled(&self, plan: &mut OffsetPlan, to_retry: &BTreeSet<TopicPartition>) -> usize {
        // An old expiry in a topic that is gone or was recreated must not fail the undo.
        plan.left_out.retain(|left_out| {
            let is_outdated = left_out.why.is_gone() || same_topic::is_recreation(&left_out.why);
            !is_outdated || std::ptr::eq(self.parts[&left_out.partition].step.event, self.chosen)
        });

        let planned_count = plan.moves.len() + plan.forgets.len();
        plan.moves.retain(|planned| {
            let committed = planned.old.as_ref().map(|old| old.offset);
            to_retry.contains(&planned.partition)
                || self.parts[&planned.partition].is_needed(committed, planned.new.offset)
        });
        plan.forgets.retain(|(partition, _)| {
            let Part { step, later, .. } = self.parts[partition];
            later.iter().all(|later| later.moved.after.is_some() && later.to >= step.to)
        });
        planned_count - plan.moves.len() - plan.forgets.len()
    }
}

impl Part<'_> {
    /// If a reset had left an invalid offset, the undo goes to the one before that.
    fn position_before(&self) -> Option<&Position> {
        let previous = self.timeline.steps.iter().rev().nth(self.later.len() + 1);
        // To our commands a negative offset is none, so they have set a first offset.
        let is_first = self.step.is_ours() && self.step.is_forward() && !self.step.event.kind.is_removal();
        if let Some(Step { moved: Move { before: Some(before), after: Some(after), .. }, .. }) = previous
            && Some(after.offset) == self.step.from
            && self.step.leaves_invalid_offset()
            && !is_first
        {
            return Some(before);
        }
        self.step.moved.before.as_ref()
    }

    fn is_needed(&self, committed: Option<Offset>, target: Offset) -> bool {
        let Self { timeline, step, later, log_start } = *self;
        let passed = target..step.to.unwrap_or(target);
        let is_skipped_again = timeline.skips().iter().any(|skip| {
            let overlaps = skip.offsets.start.max(passed.start) < skip.offsets.end.min(passed.end);
            overlaps && !skip.is_deleted && skip.evidence != Certainty::Unverified
        });
        if self.has_skipped(target) || is_skipped_again {
            return true;
        }
        // A move to the start of a log has no other purpose than to bring back a skip, or to prevent one.
        if log_start.is_some() {
            return step.moved.is_assumed && committed.is_none();
        }
        // The offset is gone again, and the history has not seen that.
        if committed.is_none() && later.last().is_none_or(|last| last.to.is_some()) {
            return true;
        }
        // Another repair has replaced a negative offset, and may have gone further back.
        let was_negative = step.moved.after.as_ref().is_some_and(|after| after.offset < Offset::ZERO);
        if was_negative
            && committed.is_some()
            && later.iter().any(|later| later.is_ours() && later.from != later.to)
        {
            return false;
        }
        if step.event.kind.is_removal() {
            // If the history lacks the first commit after the removal, that commit may have skipped records.
            let is_below = committed.is_some_and(|committed| committed < target);
            return step.to.is_none() || (is_below && removed::is_replaying(step, later));
        }

        // A move is undone once the group has been taken back to its old offset.
        let mut later_offsets = later
            .iter()
            .filter(|later| later.is_change() || later.moved.is_backward())
            .filter_map(|later| later.to);
        if !passed.is_empty() {
            // A consumer that could not use the new offset may have begun again at the start of the log.
            let has_fallen_back = later.first().is_some_and(|next| {
                let may_be_consumer = next.event.kind == EventKind::Rewind || !next.is_change();
                may_be_consumer && !next.is_ours() && next.from == step.to && next.moved.is_backward()
            });
            let is_replaying =
                has_fallen_back && committed < Some(target) && !later[1..].iter().any(Step::is_change);
            return is_replaying || !later_offsets.any(|offset| offset <= target);
        }
        // Retention has deleted all that the step has passed, so going back would only repeat records.
        let was_skip = self.position_before().zip(step.to).is_some_and(|(before, to)| before.offset < to);
        if was_skip && committed.is_some_and(|committed| committed >= target) {
            return false;
        }
        // A rewind is also over once the group has read beyond its old offset.
        let has_read_on = committed.is_some_and(|committed| {
            target < committed && timeline.ranges().select(&(target..committed), Fate::is_missed).is_empty()
        });
        !has_read_on && !later_offsets.any(|offset| offset == target)
    }

    /// Whether the step has left a skip of records from this offset on.
    fn has_skipped(&self, from: Offset) -> bool {
        let skips = self.timeline.skips();
        skips.iter().any(|skip| {
            std::ptr::eq(skip.event, self.step.event) && !skip.is_deleted && from < skip.offsets.end
        })
    }
}

/// Whether a step belongs to the chosen event. A recorder can write one command of ours as several events.
#[must_use]
pub fn is_same_change(step: &Step<'_>, chosen: &Step<'_>) -> bool {
    let is_same_operation =
        step.is_ours() && chosen.event.operation.is_some_and(|time| step.event.operation == Some(time));
    std::ptr::eq(step.event, chosen.event) || is_same_operation
}

/// Whether `event` may be an expiry that belongs to the undo of `chosen`.
fn may_expire_with(event: &Event, chosen: &Event) -> bool {
    // A group that has long run without a topic has retired it.
    let is_retired = event.members == Members::Active && event.time.plus_ms(SKIP_LASTS_MS) < chosen.time;
    matches!(event.kind, EventKind::Expiry | EventKind::Removal)
        && matches!(chosen.kind, EventKind::Expiry | EventKind::Removal | EventKind::Deletion)
        && !is_retired
}

/// Whether the group still lacks an expired offset, or has lacked it together with those of `chosen`.
fn is_same_stop(expiry: &Event, moved: &Move, chosen: &Event) -> bool {
    if moved.before.is_none() {
        return false;
    }
    let Some(resumed) = &moved.resumed else { return true };
    let mut returns = chosen.moves.iter().filter_map(|moved| moved.resumed.as_ref());
    resumed.time >= chosen.time && returns.all(|back| back.time >= expiry.time)
}

/// Returns the start of the log if retention has passed the group's offset, or if the log is newer than that.
pub(super) fn missed_log_start(step: &Step<'_>) -> Option<Offset> {
    let Step { event, moved, .. } = step;
    if event.kind == EventKind::Overtaken {
        return moved.after.as_ref().map(|log_start| log_start.offset);
    }
    // A tool's first commit is taken back like any other, unless it has passed records that nobody got. Polls
    // do not prove that there was no offset before it, so their undo deletes none.
    let is_plain_reset =
        step.from.is_none() && event.kind == EventKind::Reset && event.is_exact && !moved.delivery.is_miss();
    (step.enters_new_log() && step.to.is_some() && !is_plain_reset).then_some(Offset::ZERO)
}
