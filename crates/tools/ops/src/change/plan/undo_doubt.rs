//! Refuses to undo the history's last event while a newer one may be missing. The undo would report success,
//! and leave the records that the user means unread. For the same reason, the undo of an event that may be
//! incomplete needs consent, and ends with an error.

use std::collections::BTreeMap;

use milepost_client::Cluster;
use milepost_history::{
    self as history, Event, EventKind, GapReason, History, Members, PARTS_WITHIN_MS, PlainUndo, Position,
    SKIP_LASTS_MS, Step, Timelines, Verdict,
};
use milepost_kafka_admin::plan::{Move, OffsetPlan};
use milepost_kafka_admin::recorded::{choice, words};
use milepost_kafka_admin::{GroupFacts, gather, shown_name};
use milepost_model::{Offset, Timestamp};

use crate::change::Options;
use crate::log::events::{self, Causes};
use crate::log::{Kind, Log, State};
use crate::recorded::{Found, past};
use crate::{Code, Error, Remark, Session, quote};

/// Fails if the group's last logged change since a time is unfinished, and so may be missing in the history.
/// A note then names the command that restores its snapshot.
pub(super) fn refuse_after_unfinished_change(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
    last_event: Option<(&Event, &Causes)>,
) -> Result<(), Error> {
    // The names of files would tell a person with a login of other people's groups.
    if session.identity.login.is_some() {
        return Ok(());
    }
    let since: Option<Timestamp> = last_event.map(|(event, _)| event.time.plus_ms(1));
    let log = Log::read_or_note(session, since, |operation| operation.names(|name| name == group));
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let changes = events::changed(&log, cluster_id.as_deref());
    let moves = changes.filter(|(operation, subject)| {
        subject.name == group && operation.kind != Kind::Retention && !subject.lanes.is_empty()
    });
    let Some((operation, subject)) = moves.last() else { return Ok(()) };

    if let Some((event, causes)) = last_event {
        let cause = causes.operation_behind(event).map(|cause| &cause.id);
        let is_retry =
            operation.undoes.as_ref().is_some_and(|id| Some(id) == cause || *id == event.id().to_string());
        if subject.state == State::Done || cause == Some(&operation.id) || is_retry {
            return Ok(());
        }
    }
    let name = shown_name(group);
    if let Some(snapshot) = operation.snapshot.as_deref() {
        let flags = session.snapshots_flag() + &session.cluster_flags();
        let command = quote::command("group snapshot restore", [snapshot, group], &flags);
        session
            .note(&format!("{name}: to take back the last change that milepost has logged here: {command}"));
    }
    if last_event.is_none() {
        return Ok(());
    }
    Err(Error::Failed(format!(
        "{name}: the history lacks the last change; to undo an earlier one, add --event"
    )))
}

/// The first part of an event that a recorder has split has at least this many partitions.
const WIDE_MOVES_MIN: usize = 100;
/// The end of a time that has no end.
const FOREVER: Timestamp = Timestamp(i64::MAX);

/// Whether the group's quota may have dropped events, or parts of one, between these times, and
/// `__consumer_offsets` no longer has them.
fn may_lack_events(history: &History, group: &str, from: Timestamp, until: Timestamp) -> bool {
    let mut gaps = history.gaps_of(group).filter(|gap| gap.reason == GapReason::NoisyGroup);
    gaps.any(|gap| history.may_lack_events(group, gap.from.unwrap_or(from).max(from), gap.until.min(until)))
}

/// Whether damage or a lack of memory may have taken parts of an event. Only a wide event has parts, and its
/// last part follows the gap at once.
fn may_have_lost_parts(history: &History, event: &Event) -> bool {
    let earliest_part = event.time.plus_ms(-PARTS_WITHIN_MS);
    let latest_part = event.time.plus_ms(PARTS_WITHIN_MS);
    let mut gaps = history.gaps_of(&event.group).filter(|gap| gap.overlaps(earliest_part, latest_part));
    let is_cut = gaps.any(|gap| {
        matches!(gap.reason, GapReason::Memory | GapReason::Damaged)
            && (event.moves.len() >= WIDE_MOVES_MIN || gap.until <= latest_part)
    });
    is_cut && history.may_lack_events(&event.group, earliest_part, latest_part)
}

/// Asks for consent to restore what may be only a part. Returns the error with which the change ends.
fn warn_of_incomplete_event(session: &Session, group: &str) -> String {
    let name = shown_name(group);
    let message = format!(
        "{name}: the history has a gap at this event, so a part of it, or a later one, may be missing"
    );
    session.warn(Remark::manual(Code::IncompleteEvent, message, "check that the plan has all partitions"));
    format!(
        "{name}: the undo may be incomplete; check the other partitions, and restore them from a snapshot or reset them to a time"
    )
}

/// Warns if the history may lack removals that `group undelete` should restore. Returns the error with which
/// the change then ends.
pub(super) fn check_dropped_removals(session: &Session, history: &History, group: &str) -> Option<String> {
    let unrestored = history.removed_offsets().into_iter().map(|removed| removed.event);
    let oldest = unrestored.filter(|event| *event.group == *group).min_by_key(|event| event.time);
    let removal = oldest.or_else(|| history.events_of(group).rfind(|event| event.kind.is_removal()))?;
    let earliest_part = removal.time.plus_ms(-PARTS_WITHIN_MS);
    if !may_lack_events(history, group, earliest_part, FOREVER)
        && !history.hides_topic_since(group, earliest_part)
    {
        return None;
    }
    Some(warn_of_incomplete_event(session, group))
}

/// What an undo knows about its group.
pub(super) struct GroupPast<'a> {
    pub(super) session: &'a Session,
    pub(super) group: &'a GroupFacts,
    pub(super) found: &'a Found,
    pub(super) causes: &'a Causes,
    pub(super) timelines: Timelines<'a>,
    pub(super) options: &'a Options,
}

impl<'a> GroupPast<'a> {
    /// Returns the event that a step has taken back, if it is an undo. The log of operations says that of our
    /// own. Another one shows by restoring the very commit from before an earlier step.
    pub(super) fn undone_by(&self, step: &Step<'_>) -> Option<&'a Event> {
        if let Some(cause) = self.causes.operation_behind(step.event) {
            let mut events =
                self.timelines.values().flat_map(|timeline| &timeline.steps).map(|step| step.event);
            let undone = cause.undoes.as_ref()?;
            return events.find(|event| self.causes.undo_id(event) == *undone);
        }
        let steps = self.timelines[&step.moved.partition].steps.iter();
        let mut earlier =
            steps.filter(|earlier| earlier.event.time < step.event.time && earlier.from != earlier.to);
        let restored = step.moved.after.as_ref().filter(|after| after.offset >= Offset::ZERO)?;
        // Users do not undo normal consumption, so a reset to the offset before it is not an undo.
        let is_reading =
            |earlier: &Step<'_>| earlier.claim.is_some_and(|claim| claim.verdict == Verdict::Read);
        let restores =
            |earlier: &&Step<'_>| earlier.moved.before.as_ref() == Some(restored) && !is_reading(earlier);
        // A consumer passes an earlier offset by chance.
        if step.event.kind == EventKind::Jump && step.event.is_exact {
            return None;
        }
        // A tool that repeats a reset after our undo restores a commit too, but that is no undo.
        earlier.rfind(restores).map(|earlier| earlier.event).filter(|event| !self.causes.is_undo(event))
    }

    /// Fails unless the event `is_named`, if the group's quota may have dropped a later event. If the event
    /// itself may be incomplete, it warns instead, and returns the error with which the undo ends.
    pub(super) fn check_dropped_events(
        &self,
        event: &Event,
        plan: &OffsetPlan,
        is_named: bool,
    ) -> Result<Option<String>, Error> {
        let history = &self.found.history;
        let earliest_part = event.time.plus_ms(-PARTS_WITHIN_MS);
        let latest_part = event.time.plus_ms(PARTS_WITHIN_MS);
        // The log of operations has all partitions of a command.
        let may_be_incomplete = !event.is_from_operation()
            && (may_lack_events(history, &event.group, earliest_part, latest_part)
                || may_have_lost_parts(history, event)
                || history.hides_topic_since(&event.group, earliest_part));

        let may_lack_last = !is_named && may_lack_events(history, &event.group, event.time, FOREVER);
        if may_lack_last && (plan.is_noop() || !may_be_incomplete) {
            let why =
                "the group has caused more events than the history keeps, so its last change may be missing";
            return Err(self.refusal(why, event));
        }
        Ok(may_be_incomplete.then(|| warn_of_incomplete_event(self.session, &event.group)))
    }

    /// Offsets that have vanished are a newer event, and nobody knows how far the group had read by then. So
    /// a plain undo fails, and that of a named event warns.
    pub(super) fn check_vanished_offsets(
        &self,
        chosen: &Step<'_>,
        plan: &OffsetPlan,
        is_named: bool,
    ) -> Result<(), Error> {
        let has_vanished = |planned: &Move| {
            let last = self.timelines[&planned.partition].steps.last();
            planned.old.is_none()
                && last.and_then(|last| last.to).is_some_and(|offset| offset >= Offset::ZERO)
        };
        if self.found.is_current() || !plan.moves.iter().any(has_vanished) {
            return Ok(());
        }
        let why = "its offsets were deleted or have expired since the last known change, and the undo would repeat all that it has read since";
        if !is_named {
            return Err(self.refusal(why, chosen.event));
        }
        let message = format!("{}: {why}", shown_name(&plan.group));
        self.session.warn(Remark::manual(Code::UncertainEvent, message, "to avoid that, reset it to a time"));
        Ok(())
    }

    /// Lists the steps after the chosen one that are not checked. Unless the event `is_named`, it fails if
    /// the present offsets show a newer change, or if such steps follow another tool's change that is over a
    /// week old.
    pub(super) fn check_later_steps(
        &self,
        chosen: &Step<'_>,
        plan: &OffsetPlan,
        is_named: bool,
    ) -> Result<(), Error> {
        let Self { session, group, timelines, found, .. } = self;
        let unrecorded = self.unrecorded_steps(chosen.event, plan);
        // A recorder that runs has seen the reading, and lacks only the last seconds.
        let is_followed = found.is_followed_lately(session.clock.now());
        let stays =
            |planned: &&Move| planned.old.as_ref().is_some_and(|old| old.offset == planned.new.offset);
        let staying = plan.moves.iter().filter(stays).map(|planned| planned.partition.clone()).collect();
        let planned = &plan.all_partitions() - &staying;
        let is_listed = |(moved, undo): &&(history::Move, PlainUndo)| {
            *undo == PlainUndo::Yes || !(is_followed || planned.contains(&moved.partition))
        };
        let notes = unrecorded.iter().filter(is_listed).filter_map(|(moved, _)| self.way_back(moved));
        session.note_few(&notes.collect::<Vec<_>>());
        if is_named {
            return Ok(());
        }

        let mut later = choice::unchecked_steps(timelines, &self.options.topics);
        later.retain(|step| step.event.time > chosen.event.time);
        past::offer(session, group, timelines, &later);

        let has_newer_change = unrecorded.iter().any(|(_, undo)| *undo == PlainUndo::Yes);
        let time = chosen.moved.resumed.as_ref().map_or(chosen.event.time, |resumed| resumed.time);
        let is_old = session.clock.now() > time.plus_ms(SKIP_LASTS_MS);
        let is_in_doubt = is_old && !(later.is_empty() && unrecorded.is_empty());
        if !has_newer_change && !is_in_doubt {
            return Ok(());
        }

        let why = "milepost cannot tell whether another tool has moved the group since the last known change";
        if has_newer_change || !self.causes.is_own_change(chosen.event) {
            return Err(self.refusal(why, chosen.event));
        }
        let message = format!("{}: {why}", shown_name(&plan.group));
        session.warn(Remark::manual(Code::UncertainEvent, message, "check that you mean that change"));
        Ok(())
    }

    /// Takes the present offsets for one more poll, if no history covers the time since the last event.
    /// Returns the moves that are a change, or are not checked.
    fn unrecorded_steps(&self, last: &Event, plan: &OffsetPlan) -> Vec<(history::Move, PlainUndo)> {
        let Self { group, found, .. } = self;
        let has_gap = found.history.gaps_of(&group.group).any(|gap| gap.until > last.time);
        if found.is_current() && !(last.is_from_operation() && has_gap) {
            return Vec::new();
        }
        let members = if group.has_members() { Members::Active } else { Members::Empty };
        let poll = Event::new(&group.group, EventKind::Reset, self.session.clock.now(), members, Vec::new());
        let committed = gather::committed(group);
        let logs = plan.moves.iter().filter_map(|planned| Some((&planned.partition, planned.log?)));
        let ends: BTreeMap<_, _> = logs.map(|(partition, log)| (partition, log.end.offset)).collect();

        let mut steps = Vec::new();
        for (partition, points) in found.history.points_of(&group.group) {
            let Some(known) = points.last().and_then(|point| point.position.as_ref()) else { continue };
            let (Some(present), Some(timeline)) = (committed.get(partition), self.timelines.get(partition))
            else {
                continue;
            };
            if known.offset == present.offset || !self.options.takes(partition) {
                continue;
            }
            let present = Position { leader_epoch: present.leader_epoch, ..Position::at(present.offset) };
            let moved = history::Move::new(partition.clone(), Some(known.clone()), Some(present));
            let Some(claim) = timeline.claim_of_poll(&poll, &moved, ends.get(partition).copied()) else {
                continue;
            };
            if matches!(claim.undo, PlainUndo::Yes | PlainUndo::IfOnlyStep) {
                steps.push((moved, claim.undo));
            }
        }
        steps
    }

    /// Says that the group may have been moved forward, with the command that goes back.
    fn way_back(&self, moved: &history::Move) -> Option<String> {
        let (start, end) = moved.offsets().filter(|(start, end)| start < end)?;
        let live = self.group.live_flags();
        let topic = quote::flag("--topic", &moved.partition.to_string());
        let flags = format!("{topic} --if-at {end}{live}{}", self.session.cluster_flags());
        let command = quote::command("group reset", [self.group.group.as_str(), &start.to_string()], &flags);
        Some(format!(
            "{} {}: no history shows how the group came from {start} to {end}; if something has moved it there, run: {command}",
            shown_name(&self.group.group),
            moved.partition
        ))
    }

    fn refusal(&self, why: &str, last: &Event) -> Error {
        // The undo of an undo skips records again, and `--event` would switch off the guard against that.
        let older = if self.causes.is_undo(last) {
            "the last known change is itself an undo; `milepost group history` lists the events".to_owned()
        } else {
            let advice = past::undo_advice(self.session, &self.timelines, last, self.group.has_members());
            format!("if you mean {}, {advice}", words::headline(last))
        };
        Error::Failed(format!("{}: {why}; {older}", shown_name(&self.group.group)))
    }
}
