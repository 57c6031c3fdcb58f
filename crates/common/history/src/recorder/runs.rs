//! Decides which changes are events. A *run* is the commits, or the tombstones, of one group that follow each other in a batch.
//!
//! | who commits | a lower offset | a higher offset | a first offset |
//! | --- | --- | --- | --- |
//! | a member | rewind | progress | start |
//! | somebody outside | reset | reset | reset; start if the group never had members |
//! | somebody outside, steadily | rewind | progress | start |
//!
//! The records do not tell a tool from a consumer that uses `assign()`. The consumer shows itself by committing again and again. A tool
//! shows itself to the driver, or by a commit without a leader epoch where the consumer had one; its commits are always resets.
//!
//! During a live move, the guest and the members beside it can commit. Unless the driver knows the client, such a commit is a reset
//! of a group with members ([`Event::is_in_live_move`]).
//!
//! Progress is a jump if the driver knows that the group was not given the records.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_model::{Offset, Timestamp};

use super::Cause;
use super::commits::{Applier, At};
use super::progress::Step;
use super::removals::Removal;
use crate::delivery::Delivery;
use crate::format::Kind;
use crate::optional_time::OptionalTime;
use crate::tier::{HOUR_MS, Rate};
use crate::{Event, EventKind, Members, Move, Position};

/// The recorder assumes a consumer with `assign()` after this number of outside commits for one partition without a rewind.
const STEADY_COMMITS: u8 = 5;
/// The recorder drops that assumption after this time without a commit.
const STEADY_PAUSE_MS: i64 = HOUR_MS;
/// A run ends when its changes take about this much. The reader joins the events again.
const RUN_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Change {
    pub(super) moved: Move,
    pub(super) was_overtaken: bool,
}

#[derive(Debug, Default)]
pub(super) struct Run {
    /// The group, and whether the records are tombstones. `None` between runs.
    of: Option<(usize, bool)>,
    at: At,
    previous: Option<Timestamp>,
    pub(super) committer: Committer,
    changes: Vec<Change>,
    pub(super) steps: Vec<Step>,
    bytes: usize,
    /// Whether any change is a step back or a first commit, or follows an overtaking.
    is_notable: bool,
    longest_streak: u8,
    /// The last commit in the topics of the removed offsets.
    pub(super) last_commit: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Committer {
    #[default]
    Member,
    Outsider,
    SelfAssigned,
    Tool,
    /// The guest of a live move, or a member beside it.
    GuestOrMember,
}

impl Run {
    #[inline]
    pub(super) fn push(&mut self, change: Change) {
        let Move { place, before, after, .. } = &change.moved;
        let metadata = |one: &Option<Position>| {
            one.as_ref().and_then(|one| one.metadata.as_ref()).map_or(0, |text| text.len())
        };
        self.bytes += 80 + place.topic.len() + metadata(before) + metadata(after);
        self.is_notable |= has_no_offset(before)
            || change.was_overtaken
            || change.moved.delivery.is_miss()
            || change.moved.is_backward();
        let may_be_member = matches!(self.committer, Committer::Member | Committer::GuestOrMember);
        let drops_epoch = !may_be_member && has_epoch(before) && after.is_some() && !has_epoch(after);
        let has_not_read = self.committer == Committer::SelfAssigned
            && change.moved.delivery.is_miss()
            && !change.moved.is_jump();
        if drops_epoch || has_not_read {
            self.committer = Committer::Tool;
        }
        self.changes.push(change);
    }

    /// The streak of a partition after a commit.
    #[inline]
    pub(super) fn streak_after(&mut self, streak: u8, is_backward: bool) -> u8 {
        if self.committer != Committer::Outsider || is_backward {
            return 0;
        }
        let streak = streak.saturating_add(1);
        self.longest_streak = self.longest_streak.max(streak);
        streak
    }
}

impl Applier<'_> {
    /// Lets the next change join the current run, or begins another.
    #[inline]
    pub(super) fn continue_run(&mut self, index: usize, is_removal: bool, at: At) {
        if self.run.of != Some((index, is_removal)) || self.run.bytes > RUN_BYTES_MAX {
            self.finish_run();
            self.begin_run(index, is_removal, at);
        }
        let series = &mut self.groups.at(index).series;
        (series.time, series.record) = (series.time.max(at.time), at.record.or(series.record));
    }

    fn begin_run(&mut self, index: usize, is_removal: bool, at: At) {
        let group = self.groups.at(index);
        let series = &mut group.series;
        // While the recorder catches up, the times of the records set the pace. A sample must not have half of a transaction.
        for rate in Rate::ALL {
            if let Some(since) = series.chains[rate as usize].unsampled_since.get()
                && at.time >= since.plus_ms(self.settings.interval_ms(rate).cast_signed() * 3 / 2)
                && at.record != series.record
            {
                self.outbox.push_sample(rate, Kind::GroupSample, &group.name, series);
            }
        }
        let is_after_pause = at.time > series.time.plus_ms(STEADY_PAUSE_MS);
        series.membership.is_self_assigned &= !is_after_pause;
        let committer = match series.membership.members() {
            Members::Active => Committer::Member,
            _ if at.record.is_some_and(|record| self.context.is_by_tool(record)) => Committer::Tool,
            _ if series.membership.has_members_beside_guest() => Committer::GuestOrMember,
            _ if series.membership.is_self_assigned => Committer::SelfAssigned,
            _ => Committer::Outsider,
        };
        if committer == Committer::Outsider && (is_after_pause || !group.streak_since.is_some()) {
            group.streak_since = OptionalTime::some(at.time);
            series.lists.iter_mut().for_each(|list| list.slots.end_streaks());
        }
        if !is_removal
            && series.membership.classic == Some(false)
            && !series.membership.has_commit_since_empty
        {
            series.membership.has_commit_since_empty = true;
            series.note_change();
        }
        let previous = (!series.lists.is_empty()).then_some(series.time);
        let run = &mut *self.run;
        (run.of, run.at, run.previous, run.committer) = (Some((index, is_removal)), at, previous, committer);
        (run.bytes, run.is_notable, run.longest_streak, run.last_commit) = (0, false, 0, None);
    }

    #[inline]
    pub(super) fn finish_run(&mut self) {
        let Some((index, is_removal)) = self.run.of.take() else { return };
        if is_removal
            || self.run.is_notable
            || matches!(self.run.committer, Committer::Outsider | Committer::Tool | Committer::GuestOrMember)
        {
            self.write_events(index, is_removal);
        }
        self.run.changes.clear();
        self.run.steps.clear();
    }

    #[cold]
    fn write_events(&mut self, index: usize, is_removal: bool) {
        let changes = std::mem::take(&mut self.run.changes);
        let overtaken = changes.iter().filter(|change| change.was_overtaken);
        let returned: BTreeSet<_> = overtaken.clone().map(|change| change.moved.place.clone()).collect();
        let overtaken = overtaken.filter_map(|change| self.overtaken(&change.moved)).collect();
        self.write(index, EventKind::Overtaken, overtaken);
        let moves = joined(changes.into_iter().map(|change| change.moved).collect());
        if is_removal {
            self.groups.note_if_gone(index);
            self.groups.at(index).streak_since = OptionalTime::NONE;
            self.groups.at(index).series.membership.is_self_assigned = false;
            let kind = self.kind_of_removal(index, &moves);
            let series = &mut self.groups.at(index).series;
            series.membership.has_own_expiry &= !series.lists.is_empty();
            return self.write(index, kind, moves);
        }
        if self.run.committer == Committer::GuestOrMember {
            let has_read_all = moves.iter().all(|moved| moved.delivery == Delivery::All);
            if !has_read_all {
                self.write(index, EventKind::Reset, moves);
            }
            return;
        }
        let has_backward = moves.iter().any(Move::is_backward);
        let group = self.groups.at(index);
        let is_new = group.series.membership.members() == Members::Never
            && moves.iter().all(|one| one.before.is_none());
        // Most groups commit all their partitions at once, and need no room for more.
        if self.run.previous.is_none() {
            group.series.lists.iter_mut().for_each(|list| list.slots.shrink_to_fit());
        }
        let is_by_tool = self.run.committer == Committer::Tool;
        if (is_by_tool || self.run.committer == Committer::Outsider) && !self.source.is_uncertain && !is_new {
            let ends_streak = has_backward || is_by_tool;
            // A person who steps over bad records commits several times too, but without a leader epoch.
            group.is_after_tool =
                is_by_tool || (group.is_after_tool && !moves.iter().any(|one| has_epoch(&one.after)));
            group.series.membership.is_self_assigned = false;
            let may_be_person = (group.is_after_tool || group.series.membership.members() == Members::Empty)
                && !moves.iter().any(|one| has_epoch(&one.after) || one.delivery == Delivery::All);
            let is_steady = !ends_streak
                && self.run.longest_streak
                    >= if may_be_person || moves.iter().any(|one| one.delivery.is_miss()) {
                        Move::LONG_ROW
                    } else {
                        STEADY_COMMITS
                    };
            if ends_streak {
                group.streak_since = OptionalTime::NONE;
            }
            if !is_steady {
                return self.write(index, EventKind::Reset, moves);
            }
            (self.run.previous, group.series.membership.is_self_assigned) = (group.streak_since.take(), true);
            group.series.note_change();
            self.write(index, EventKind::SelfAssigned, moves.first().cloned().into_iter().collect());
        }
        // A tool may have moved the group of a consumer that uses `assign()`; its undo needs all partitions.
        let needs_all = has_backward && self.run.committer == Committer::SelfAssigned;
        let (rewinds, mut starts): (Vec<Move>, Vec<Move>) =
            moves.into_iter().partition(|one| one.before.is_some() && (needs_all || one.is_backward()));
        let is_outsider = self.run.committer == Committer::Outsider;
        let is_jump = |one: &mut Move| {
            one.before.is_some() && one.delivery.is_miss() && (!is_outsider || one.is_jump())
        };
        let jumps = starts.extract_if(.., is_jump).collect();
        // After an overtaking, `auto.offset.reset` decides where a consumer begins, as it does without an offset.
        starts.retain(|one| has_no_offset(&one.before) || returned.contains(&one.place));
        self.write(index, EventKind::Start, starts);
        self.write(index, EventKind::Jump, jumps);
        self.write(index, EventKind::Rewind, rewinds);
    }

    /// What the start of the log had passed when a group moved on.
    fn overtaken(&self, moved: &Move) -> Option<Move> {
        let (before, after) = moved.offsets()?;
        let until = self.logs.start(&moved.place.topic, moved.place.partition)?.min(after);
        (until > before)
            .then(|| Move::new(moved.place.clone(), moved.before.clone(), Some(Position::at(until))))
    }

    /// Guesses the cause of a removal. [`Applier::write`] replaces it if the driver knows.
    fn kind_of_removal(&mut self, index: usize, moves: &[Move]) -> EventKind {
        let group = self.groups.at(index);
        let Some(last_commit) = self.run.last_commit else { return EventKind::Removal };
        if self.source.is_uncertain {
            return EventKind::Removal;
        }
        let removal = Removal {
            time: self.run.at.time,
            last_commit,
            retention_ms: self.context.offsets_retention_ms(&group.name),
            is_polled: self.run.at.record.is_none(),
        };
        let has_whole_topics = moves.iter().all(|moved| group.series.find(&moved.place.topic).is_err());
        match removal.was_due(group) {
            Some(true) => EventKind::Expiry,
            Some(false) if has_whole_topics => EventKind::Deletion,
            // The other partitions of the topic may have had later commits.
            Some(false) | None => EventKind::Removal,
        }
    }

    fn write(&mut self, index: usize, kind: EventKind, moves: Vec<Move>) {
        let Some(place) = moves.first().map(|first| first.place.clone()) else { return };
        let group = self.groups.at(index);
        let is_in_live_move = kind == EventKind::Reset && self.run.committer == Committer::GuestOrMember;
        let mut event = Event {
            group: Arc::clone(&group.name),
            kind,
            time: self.run.at.time,
            previous: self.run.previous,
            record: self.run.at.record,
            members: if is_in_live_move { Members::Active } else { group.series.membership.members() },
            is_exact: !self.source.is_uncertain
                && self.run.at.record.is_some()
                && moves.iter().all(|one| one.before.is_some() || one.after.is_some()),
            is_group_gone: group.series.lists.is_empty(),
            actor: None,
            moves,
        };
        if self.source.has_recorded(&event) {
            return;
        }
        match event
            .record
            .filter(|_| kind != EventKind::Overtaken)
            .and_then(|record| self.context.cause(&group.name, &place, record))
        {
            Some(Cause::Client(actor)) => {
                event.actor = Some(actor);
                event.kind = if kind.is_removal() { EventKind::Deletion } else { kind };
            }
            Some(Cause::Expiry) if kind.is_removal() => event.kind = EventKind::Expiry,
            Some(Cause::TopicDeleted) if kind.is_removal() => event.kind = EventKind::TopicDeletion,
            _ => {}
        }
        for first in event.moves.iter_mut().filter(|one| one.before.is_none() && one.after.is_some()) {
            if let Some(began) = self.context.began_at(&group.name, &first.place, event.actor.as_ref()) {
                (first.began, first.delivery) = (Some(began), Delivery::Unknown);
            }
        }
        // A later recorder takes a written event to mean that all gaps before it are written too.
        if let Some(gap) = self.source.unwritten_gap.take() {
            self.outbox.push_gap(&gap);
        }
        let is_of_consumer = matches!(kind, EventKind::Rewind | EventKind::Overtaken | EventKind::Jump)
            || (kind == EventKind::Start && event.moves.iter().all(|one| one.before.is_some()));
        let quota = if is_of_consumer { group.quotas.of_consumers() } else { &mut group.quotas.general };
        if self.outbox.push_event(&event, quota) {
            self.context.on_event(&event);
        }
    }
}

#[inline]
fn has_epoch(position: &Option<Position>) -> bool {
    position.as_ref().is_some_and(|position| position.leader_epoch.is_some())
}

/// One move for each partition, in order. Several requests can share a batch.
fn joined(mut moves: Vec<Move>) -> Vec<Move> {
    moves.sort_by(|one, other| one.place.cmp(&other.place));
    moves.dedup_by(|later, earlier| {
        let is_same = later.place == earlier.place;
        if is_same {
            earlier.after = later.after.take();
            if later.delivery.is_miss() {
                earlier.began = later.began;
                earlier.delivery =
                    if later.delivery == Delivery::ToOthers { later.delivery } else { Delivery::Part };
            } else if earlier.delivery == Delivery::All {
                earlier.delivery = later.delivery;
            }
            earlier.began = earlier.began.min(earlier.after.as_ref().map(|after| after.offset));
        }
        is_same
    });
    moves
}

/// Consumers take a negative offset for none.
#[inline]
fn has_no_offset(position: &Option<Position>) -> bool {
    position.as_ref().is_none_or(|position| position.offset < Offset::ZERO)
}
