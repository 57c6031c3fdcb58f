//! Decides which partitions an undo moves, and where to. It leaves alone what is repaired already, so it is
//! safe to run late or twice.
//!
//! A *removal* is a deletion or an expiry of offsets. A *skip* is a range of offsets that a group has passed
//! without reading, and has not gone back to.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::{
    Event, EventKind, Evidence, History, Members, Move, Place, Position, SKIP_LASTS_MS, Skip,
};
use milepost_model::{Offset, Timestamp};

use super::choice::Author;
use super::reading::{ReadOffsets, intersection};
use super::{Earlier, is_selected, next_position, partition, removed};
use crate::facts::Logs;
use crate::plan::OffsetPlan;
use crate::reason::Reason;
use crate::topic_filter::TopicFilter;

/// What an undo takes back in one partition.
#[derive(Clone, Copy, Debug)]
struct Part<'a> {
    event: &'a Event,
    moved: &'a Move,
    /// Where the consumer should have begun, if the offset before the event is of no use.
    log_start: Option<Offset>,
}

/// The partitions of an undo.
#[derive(Debug)]
pub struct Scope<'a> {
    history: &'a History,
    chosen: &'a Event,
    events: Vec<&'a Event>,
    skips: BTreeMap<&'a Place, Vec<Skip<'a>>>,
    parts: BTreeMap<TopicPartition, Part<'a>>,
}

impl<'a> Scope<'a> {
    /// Finds the selected partitions of an event. Kafka lets each offset expire at its own time, so the undo
    /// of a removal also covers the other offsets that have expired during the same stop.
    pub fn new(
        history: &'a History,
        chosen: &'a Event,
        topics: &[TopicFilter],
        author: impl Fn(&Event) -> Author,
    ) -> Self {
        let events: Vec<&Event> = history.events_of(&chosen.group).collect();
        let mut scope = Self { history, chosen, events, skips: BTreeMap::new(), parts: BTreeMap::new() };
        // At time 0, no skip is too old.
        for skip in history.skips(Timestamp(0)) {
            if skip.event.group == chosen.group && !skip.is_deleted {
                scope.skips.entry(skip.place).or_default().push(skip);
            }
        }

        let is_foreign = author(chosen) == Author::Other;
        for event in history.events_of(&chosen.group) {
            let is_chosen = std::ptr::eq(event, chosen);
            let is_related = is_foreign && author(event) == Author::Other && may_expire_with(event, chosen);
            if !is_chosen && !is_related {
                continue;
            }
            // The history joins a tool's reset with a commit that follows within seconds. Only the consumer
            // sends leader epochs, and its progress needs no undo.
            let has_tool = is_foreign
                && event.kind == EventKind::Reset
                && event
                    .moves
                    .iter()
                    .any(|moved| has_epoch(moved.before.as_ref()) && !has_epoch(moved.after.as_ref()));
            for moved in event.moves.iter().filter(|moved| is_selected(topics, &moved.place)) {
                let is_progress =
                    has_tool && event.members == Members::Never && has_epoch(moved.after.as_ref());
                if is_progress && !moved.is_backward() && !scope.skips.contains_key(&moved.place) {
                    continue;
                }
                let partition = partition(&moved.place);
                // The oldest skip has the lowest offset, from which the group gets the later ones too.
                let has_older_skip =
                    scope.parts.get(&partition).is_some_and(|older| scope.has_skipped(older, Offset::ZERO));
                if !has_older_skip && (is_chosen || is_same_stop(event, moved, chosen)) {
                    let log_start = if is_foreign { missed_log_start(event, moved) } else { None };
                    scope.parts.insert(partition, Part { event, moved, log_start });
                }
            }
        }
        scope
    }

    /// Returns the positions to which the undo goes.
    #[must_use]
    pub fn earlier(&self) -> Earlier {
        let mut earlier = Earlier::default();
        for (partition, Part { event, moved, log_start }) in &self.parts {
            if let Some(log_start) = log_start {
                let topic_id = next_position(moved).and_then(|next| next.topic_id);
                earlier.set(&moved.place, Some(&Position { topic_id, ..Position::at(*log_start) }));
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
            earlier.set(&moved.place, moved.before.as_ref());
        }

        // The start of a new log is valid although the old log was deleted.
        let has_log_start = |partition: &TopicPartition| self.parts[partition].log_start.is_some();
        let starts: Vec<_> =
            earlier.positions.extract_if(.., |partition, _| has_log_start(partition)).collect();
        let since = self.parts.values().map(|part| part.event.time).min().unwrap_or(self.chosen.time);
        earlier.leave_out_deleted(self.history, &self.chosen.group, since);
        earlier.positions.extend(starts);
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
        let offsets = parts.filter_map(|part| removed::removed_offset(part.event, part.moved));
        removed::find_recreated(cluster, offsets, logs)
    }

    /// Takes the partitions that need no undo out of the plan, and returns their number. The moves in
    /// `to_retry` stay, because the history cannot tell whether an earlier undo has held there.
    pub fn leave_settled(&self, plan: &mut OffsetPlan, to_retry: &BTreeSet<TopicPartition>) -> usize {
        // An old expiry in a topic that is gone must not fail the undo.
        plan.left_out.retain(|left_out| {
            !left_out.why.is_gone() || std::ptr::eq(self.parts[&left_out.partition].event, self.chosen)
        });

        let planned_count = plan.moves.len() + plan.forgets.len();
        plan.moves.retain(|planned| {
            let committed = planned.old.as_ref().map(|old| old.offset);
            to_retry.contains(&planned.partition)
                || self.is_needed(&self.parts[&planned.partition], committed, planned.new.offset)
        });
        plan.forgets.retain(|(partition, _)| {
            self.later_moves(&self.parts[partition]).all(|later| later.after.is_some())
        });
        planned_count - plan.moves.len() - plan.forgets.len()
    }

    fn is_needed(&self, part: &Part<'_>, committed: Option<Offset>, target: Offset) -> bool {
        let Part { event, moved, log_start } = *part;
        let passed = target..next_position(moved).map_or(target, |next| next.offset);
        let is_skipped_again = self.skips_in(part).any(|skip| {
            skip.evidence != Evidence::Unverified && !intersection(&skip.offsets, &passed).is_empty()
        });
        if self.has_skipped(part, target) || is_skipped_again {
            return true;
        }
        // The offset is gone again, and the history has not seen that.
        if committed.is_none()
            && self.later_moves(part).next().is_none_or(|last| next_position(last).is_some())
        {
            return log_start.is_none();
        }
        // A move to the start of a log has no other purpose than to bring back a skip.
        if log_start.is_some() {
            return false;
        }
        if event.kind.is_removal() {
            // If the history lacks the first commit after the removal, that commit may have skipped records.
            let is_below = committed.is_some_and(|committed| committed < target);
            return moved.resumed.is_none()
                || (is_below && removed::is_replaying(&self.events, event, moved));
        }

        // A move is undone once the group has been taken back to its old offset.
        let mut later_offsets = self.later_moves(part).filter_map(next_position).map(|next| next.offset);
        if !passed.is_empty() {
            return !later_offsets.any(|offset| offset <= target);
        }

        !later_offsets.any(|offset| offset == target) && self.is_rewind_in_effect(moved, committed, target)
    }

    /// Whether the group is still below its old offset, or has passed unread records after it.
    fn is_rewind_in_effect(&self, moved: &Move, committed: Option<Offset>, target: Offset) -> bool {
        let Some(committed) = committed.filter(|committed| *committed > target) else { return true };
        let read = ReadOffsets::from_events(&self.events, &moved.place, Some(committed));
        !read.split(&(target..committed)).unread.is_empty()
    }

    /// Whether the part's own event has left a skip of records from this offset on.
    fn has_skipped(&self, part: &Part<'_>, from: Offset) -> bool {
        self.skips_in(part).any(|skip| std::ptr::eq(skip.event, part.event) && from < skip.offsets.end)
    }

    fn skips_in(&self, part: &Part<'_>) -> impl Iterator<Item = &Skip<'a>> {
        self.skips.get(&part.moved.place).into_iter().flatten()
    }

    /// Returns the later commits and removals in the partition.
    fn later_moves(&self, part: &Part<'_>) -> impl Iterator<Item = &'a Move> {
        let later = self.events.iter().copied().rev().take_while(|event| !std::ptr::eq(*event, part.event));
        later
            .filter(|event| event.kind != EventKind::Overtaken)
            .filter_map(|event| event.move_in(&part.moved.place))
    }
}

fn has_epoch(position: Option<&Position>) -> bool {
    position.is_some_and(|position| position.leader_epoch.is_some())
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
fn missed_log_start(event: &Event, moved: &Move) -> Option<Offset> {
    if event.kind == EventKind::Overtaken {
        return moved.after.as_ref().map(|log_start| log_start.offset);
    }
    let next = next_position(moved)?;
    let is_new_log = match &moved.before {
        Some(before) => event.kind == EventKind::TopicDeletion || before.is_of_other_topic(next),
        // A tool's first commit is taken back like any other, unless it has passed records that nobody got.
        None => moved.is_new_log && (event.kind != EventKind::Reset || moved.delivery.is_miss()),
    };
    is_new_log.then_some(Offset::ZERO)
}
