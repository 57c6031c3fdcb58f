//! Refuses to undo the history's last event while a newer one may be missing. The undo would report success,
//! and leave the records that the user means unread.

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_client::{Cluster, TopicPartition};
use milepost_history::{Author, Event, Members, SKIP_LASTS_MS, Step, Timelines};
use milepost_kafka_admin::plan::{Move, OffsetPlan, Presence};
use milepost_kafka_admin::recorded::choice;
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::{GroupFacts, few, gather, shown_name, snapshot};
use milepost_model::{Offset, Timestamp};
use milepost_systems::kafka::{commit_in_saved_lane, logs};

use crate::addresses::is_kafka;
use crate::change::Options;
use crate::log::events::{self, Causes};
use crate::log::recorded::load_snapshot;
use crate::log::{Kind, Log, State};
use crate::recorded::{Found, past};
use crate::{Code, Error, Remark, Remedy, Session, quote};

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
    let log = Log::read_or_note(session, since);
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

/// What an undo knows about its group.
pub(super) struct GroupPast<'a> {
    pub(super) session: &'a Session,
    pub(super) group: &'a GroupFacts,
    pub(super) found: &'a Found,
    pub(super) causes: &'a Causes,
    pub(super) timelines: Timelines<'a>,
    pub(super) options: &'a Options,
}

/// The way from the history's last offset in a partition, if it has one, to the present offset.
struct UnrecordedStep {
    partition: TopicPartition,
    from: Option<Offset>,
    to: Offset,
    by: Author,
}

impl GroupPast<'_> {
    /// An undo on another machine shows only by restoring the very commit before a step.
    pub(super) fn may_be_undo(&self, Step { event, moved, .. }: &Step<'_>) -> bool {
        let mut earlier =
            self.timelines[&moved.place].steps.iter().filter(|step| step.event.time < event.time);
        let restores = earlier.any(|step| step.is_forward() && step.moved.before == moved.after);
        self.causes.is_undo(event) || (restores && !self.causes.is_own_change(event))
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
        if self.found.is_current || !plan.moves.iter().any(has_vanished) {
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

    /// Names the steps after the last known change that may be resets. Fails if one of them probably is, or
    /// if that change is over and not one's own.
    pub(super) fn check_later_steps(&self, chosen: &Step<'_>, plan: &OffsetPlan) -> Result<(), Error> {
        let Self { session, group, found, .. } = self;
        let time = chosen.moved.resumed.as_ref().map_or(chosen.event.time, |resumed| resumed.time);
        let is_old = session.clock.now() > time.plus_ms(SKIP_LASTS_MS);
        let is_over = is_old || (self.causes.is_undo(chosen.event) && plan.is_noop());

        let mut unknown = choice::unknown_steps(&self.timelines, &self.options.topics);
        unknown.retain(|step| step.event.time > chosen.event.time && (is_old || step.by != Author::Consumer));
        let mut unrecorded = self.unrecorded_steps(chosen, plan);
        let is_in_doubt = is_over && !(unknown.is_empty() && unrecorded.is_empty());
        let must_ask = unrecorded.iter().any(|step| step.by.is_tool())
            || (is_in_doubt && !self.causes.is_own_change(chosen.event));
        let why = "milepost cannot tell whether another tool has moved the group since the last known change";
        let may_mean_other = plan.is_noop() && unknown.iter().any(|step| step.by == Author::Unknown);
        if (is_in_doubt || may_mean_other) && !must_ask {
            let message = format!("{}: {why}", shown_name(&plan.group));
            session.warn(Remark::manual(Code::UncertainEvent, message, "check that you mean that change"));
        } else if !must_ask {
            // Without a history, all reading is unrecorded, so only what stays in doubt gets a line.
            unrecorded.retain(|step| step.by == Author::Unknown);
            unrecorded.retain(|step| chosen.event.move_in(&step.partition).is_none());
        }
        past::offer(session, group, unknown.iter().map(|step| step.event));
        self.note_unrecorded(unrecorded, plan);
        if !must_ask {
            return Ok(());
        }

        if unknown.is_empty() {
            past::offer_stops(session, &found.history, group);
        }
        Err(self.refusal(why, chosen.event))
    }

    fn note_unrecorded(&self, steps: Vec<UnrecordedStep>, plan: &OffsetPlan) {
        let mut notes = Vec::new();
        let mut unseen = Vec::new();
        for UnrecordedStep { partition, from, to, .. } in steps {
            match from.filter(|from| *from < to) {
                Some(from) => {
                    notes.push(unproven_reading(self.session, plan, &partition, from..to).to_string());
                }
                None => unseen.push(partition.to_string()),
            }
        }
        if !unseen.is_empty() {
            notes.push(format!(
                "{}: no history has the earlier offsets of {}; if those were moved, reset them to a time",
                shown_name(&plan.group),
                few(unseen.iter().map(String::as_str))
            ));
        }
        self.session.note_few(&notes);
    }

    /// Returns the steps from the history's last offsets to the present ones, if no history covers that time.
    fn unrecorded_steps(&self, chosen: &Step<'_>, plan: &OffsetPlan) -> Vec<UnrecordedStep> {
        let last = chosen.event;
        let Self { session, group, found, .. } = self;
        let has_gap = found.history.gaps_of(&group.group).any(|gap| gap.until > last.time);
        if found.is_current && !(last.is_from_operation() && has_gap) {
            return Vec::new();
        }
        let snapshot = self.causes.operation_behind(last).and_then(|cause| load_snapshot(session, cause));
        let have_others_moved = snapshot.as_ref().is_none_or(|saved| has_moved_elsewhere(group, last, saved));
        let members = if group.has_members() { Members::Active } else { Members::Empty };
        let epochs = self.timelines[&chosen.moved.place].epochs;
        let points: BTreeMap<_, _> = found.history.points_of(&group.group).collect();
        let logs = plan.moves.iter().filter_map(|planned| Some((&planned.partition, planned.log?)));
        let ends: BTreeMap<_, _> = logs.map(|(partition, log)| (partition, log.end.offset)).collect();

        let mut steps = Vec::new();
        for (partition, present) in gather::committed(group) {
            let last_move = last.move_in(&partition);
            // After a removal, the last known offset is the removed one.
            let known = points
                .get(&partition)
                .and_then(|points| points.iter().rev().find_map(|point| point.position.as_ref()));
            // A consumer goes back by itself if its offset is removed, or beyond the end of the log.
            let mut from = known.map(|known| known.offset);
            let is_removed = last_move.is_some_and(|moved| moved.next_position().is_none());
            if is_removed || from.zip(ends.get(&partition)).is_some_and(|(from, end)| from > *end) {
                from = from.map(|from| from.min(present.offset));
            }
            let has_moved = from != Some(present.offset) && (last_move.is_some() || have_others_moved);
            if !has_moved || !self.options.takes(&partition) {
                continue;
            }
            let to = present.offset;
            let by = epochs.author_since(from, to, present.leader_epoch.is_some(), members);
            steps.push(UnrecordedStep { partition, from, to, by });
        }

        // An offset of 0 belongs to an idle partition, unless nothing else explains that others have moved.
        let is_idle = |step: &UnrecordedStep| step.from.is_none() && step.to == Offset::ZERO;
        let is_other = |step: &UnrecordedStep| last.move_in(&step.partition).is_none();
        if snapshot.is_none() || steps.iter().any(|step| !is_idle(step) && is_other(step)) {
            steps.retain(|step| !is_idle(step));
        }
        // A recorder that runs has seen the reading, and lacks only the last seconds.
        if !found.is_current && found.is_followed_lately(session.clock.now()) {
            steps.retain(|step| step.by != Author::LikelyConsumer);
        }
        steps
    }

    fn refusal(&self, why: &str, last: &Event) -> Error {
        // The undo of an undo skips records again, and `--event` would switch off the guard against that.
        let older = if self.causes.is_undo(last) {
            "the last known change is itself an undo; `milepost group history` lists the events".to_owned()
        } else {
            let command = past::undo_command(self.session, last, self.group.has_members());
            format!("to undo only {}, run: {command}", words::headline(last))
        };
        Error::Failed(format!(
            "{}: nothing was changed, because {why}; {older}",
            shown_name(&self.group.group)
        ))
    }

    /// Says where a plan takes commits for reading, although no `__consumer_offsets` shows that.
    /// `settled` has the moves that the undo has left out as done.
    pub(super) fn report_unproven_reading(&self, chosen: &Step<'_>, plan: &OffsetPlan, settled: &[Move]) {
        if self.found.is_current {
            return;
        }
        let mut notes = Vec::new();
        for Move { partition, old, new, .. } in settled {
            let Some(present) = old.as_ref().filter(|present| present.offset > new.offset) else { continue };
            let remark = unproven_reading(self.session, plan, partition, new.offset..present.offset);
            // After a rewind, and where a recorder has seen no reset, reading is to be expected.
            if plan.is_noop() && !chosen.moved.is_backward() && !self.found.is_followed() {
                self.session.warn(remark);
            } else {
                notes.push(remark.to_string());
            }
        }
        self.session.note_few(&notes);
    }
}

/// Whether an offset that the event has left alone differs from what the snapshot before the event has saved.
/// Without a history, reading there looks just like a reset.
fn has_moved_elsewhere(group: &GroupFacts, event: &Event, saved: &snapshot::Snapshot) -> bool {
    let mut offsets: Vec<(TopicPartition, Option<Offset>)> = Vec::new();
    let mut others_checksum = None;
    for row in saved.rows.iter().filter(|row| row.group == group.group) {
        others_checksum = row.others_checksum;
        let Some(snapshot::Place { partition, committed, .. }) = &row.place else { continue };
        offsets.push((partition.clone(), committed.as_ref().map(|committed| committed.offset)));
    }
    // A change by address has saved a reader, which has no checksum.
    let readers = saved
        .readers
        .iter()
        .filter(|reader| is_kafka(&reader.address) && reader.address.name() == group.group);
    for lane in readers.flat_map(|reader| &reader.lanes) {
        let Some(partition) = logs::partition_of(&lane.name) else { continue };
        offsets.push((partition, commit_in_saved_lane(lane).map(|committed| committed.offset)));
    }

    let mut present = gather::committed(group);
    for (partition, saved_offset) in offsets {
        let offset = present.remove(&partition).map(|present| present.offset);
        if event.move_in(&partition).is_none() && offset != saved_offset {
            return true;
        }
    }
    snapshot::checksum(&present) != others_checksum
}

/// Says that the group may have been moved over these offsets, with the command that goes back.
fn unproven_reading(
    session: &Session,
    plan: &OffsetPlan,
    partition: &TopicPartition,
    offsets: Range<Offset>,
) -> Remark {
    let Range { start, end } = offsets;
    let message = format!(
        "{} {partition}: milepost cannot prove that the group has read from {start} to {end}; if something has moved it there, run",
        shown_name(&plan.group)
    );
    let live = if matches!(plan.presence, Presence::Members { .. }) { " --live" } else { "" };
    let flags = format!(
        "{} --if-at {end}{live}{}",
        quote::flag("--topic", &partition.to_string()),
        session.cluster_flags()
    );
    let command = quote::command("group reset", [plan.group.as_str(), &start.to_string()], &flags);
    Remark::new(Code::UncertainEvent, message, Remedy::Command(command))
}
