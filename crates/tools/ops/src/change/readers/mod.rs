//! The steps of a move of readers in other systems than Kafka.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo.
//!
//! If the records at the old position have been deleted since the reset, the undo either goes to the oldest
//! remaining record, or changes nothing. In both cases it exits with code 1.
//!
//! A move of several readers needs their address on the command line. Listing the address in a profile is not
//! enough, so a script that resets Kafka groups cannot move replication slots by accident.

mod planning;
mod reader_move;
#[cfg(test)]
mod tests;
mod warnings;
mod writing;

use std::collections::BTreeSet;

use milepost_kafka_admin::snapshot::{Header, Snapshot};
use milepost_positions::{
    Cause, Consent, Effect, Obstacle, ObstacleKind, Plan, Problem, Record, Saved, Step, Undo, keeper,
    mask_passwords,
};
use milepost_systems::Workers;

use crate::change::steps::{Capture, Document, Intent, Notice, Report, Steps};
use crate::change::verdict::{Judged, judge_lanes};
use crate::change::{Options, keepers};
use crate::documents::plan::ClusterName;
use crate::documents::positions::changes::Moves;
use crate::log::{LaneChange, State, Subject};
use crate::pipeline::Pipeline;
use crate::{Code, Error, Remark, Remedy};
use reader_move::Move;

pub(super) use planning::Choice;

/// How many readers are planned, checked, written or read back at the same time.
const READERS_AT_ONCE: usize = 32;

pub(super) struct ReaderChange {
    pipeline: Pipeline,
    options: Options,
    moves: Vec<Move>,
    /// What went wrong during the write; `None` until it begins.
    problems: Option<Vec<Problem>>,
}

impl ReaderChange {
    /// Returns the planned step of each lane of each reader.
    pub(super) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.moves.iter().flat_map(|planned| &planned.plan.steps)
    }

    /// Returns the records that a skip passes.
    pub(super) fn skipped(&self) -> impl Iterator<Item = &Record> {
        self.moves.iter().flat_map(|planned| &planned.plan.skip).flat_map(|skip| &skip.records)
    }

    /// Whether any of the moves cannot be undone.
    pub(super) fn is_irreversible(&self) -> bool {
        self.moves.iter().any(|planned| matches!(planned.plan.undo, Undo::Impossible(_)))
    }

    /// Describes a move and its state for the log of operations.
    fn subject(&self, planned: &Move) -> Subject {
        let is_written = self.problems.is_some();
        let state = if is_written { planned.state() } else { State::Started };
        let address = planned.reader.address.to_string();
        let lanes = planned.plan.changes().map(logged_lane).collect();
        Subject { name: address.clone(), address: Some(address), cluster_id: None, state, lanes }
    }

    /// Returns the flags of the command that undoes the move. They accept no loss, because only the undo's
    /// own plan can show one.
    fn undo_flags(&self) -> String {
        // The undo of a skip may need `--recreate` although the skip did not.
        let mut consent = self.options.consent;
        if self.moves.iter().any(|planned| planned.plan.undo_recreates) {
            consent.recreate = true;
        }

        let mut codes = BTreeSet::new();
        if self.moves.iter().any(|planned| planned.plan.undo_needs_keeper) {
            codes.insert(Code::Keeper);
        }
        self.restore_flags(consent, &codes)
    }

    /// Returns the flags of the command that finishes the move. They repeat all that the user has accepted,
    /// by a flag or by confirming the plan.
    fn finish_flags(&self) -> String {
        let mut codes: BTreeSet<Code> = self.options.accepted.iter().copied().collect();
        for planned in &self.moves {
            let remarks = warnings::for_plan(&planned.reader.address, &planned.plan);
            codes.extend(remarks.iter().filter(|remark| remark.needs_consent()).map(|remark| remark.code));
        }
        self.restore_flags(self.options.consent, &codes)
    }

    /// Returns the flags of a restore that has this consent, and accepts these codes.
    fn restore_flags(&self, consent: Consent, codes: &BTreeSet<Code>) -> String {
        let mut flags = self.pipeline.login_flags();
        if consent.recreate {
            flags.push_str(" --recreate");
        }
        if consent.irreversible {
            flags.push_str(" --irreversible");
        }
        if !codes.is_empty() {
            let names: Vec<&str> = codes.iter().copied().map(Code::name).collect();
            flags.push_str(" --accept ");
            flags.push_str(&names.join(","));
        }
        flags
    }

    /// Releases the keepers of restored positions, if the readers are known to hold their data themselves
    /// again.
    fn release_used_keepers(&self, report: &mut Report) {
        // After the restore of some lanes, the keeper still holds the data of the others.
        if !self.options.lanes().is_all() {
            return;
        }

        let mut used = Vec::new();
        for planned in &self.moves {
            let Some(address) = planned.saved_keeper() else { continue };
            if planned.plan.keeper_stays.is_some() {
                let command = keepers::command(&address, &self.pipeline);
                report
                    .keepers
                    .push(format!("the old keeper stays, and can fill the disk; to release it: {command}"));
            } else {
                used.push(address);
            }
        }

        let pipeline = &self.pipeline;
        let releases =
            Workers::new(READERS_AT_ONCE).map(&used, |address| keepers::release(pipeline, address));
        for (address, release) in used.iter().zip(releases) {
            let command = keepers::command(address, pipeline);
            match release {
                Ok(()) => report.keepers.push(format!("released the keeper {address}")),
                // A keeper that is gone needs no release.
                Err(problem) if problem.cause == Cause::NotFound => {}
                Err(problem) => report.errors.push(Error::Failed(format!(
                    "the positions are restored, but the keeper remains: {problem}; release it with {command}"
                ))),
            }
        }
    }

    /// Reports a change whose read-back has found every lane at its target.
    fn report_success(&self, report: &mut Report) {
        // The read-back decides, so a problem of the write is only a note, unless it says that a part of the
        // move is missing.
        let (missing, harmless): (Vec<_>, Vec<_>) =
            self.problems.iter().flatten().cloned().partition(|problem| problem.cause == Cause::Incomplete);
        for problem in harmless {
            report.notes.push(format!("the move has worked, although: {}", mask_passwords(&problem.message)));
        }

        // A restore that has failed may be tried again, which needs its keeper.
        let shortfalls = self.shortfalls();
        if missing.is_empty() && shortfalls.is_empty() {
            self.release_used_keepers(report);
        } else {
            for address in self.moves.iter().filter_map(Move::saved_keeper) {
                let command = keepers::command_that_asks(&address, &self.pipeline);
                report.keepers.push(format!("the old keeper stays if it exists; to release it: {command}"));
            }
        }

        report.errors.extend(missing.into_iter().map(Error::from));
        report.errors.extend(shortfalls);
    }

    /// Reports a change that has moved nothing or only a part, with the commands that finish or undo it.
    fn report_failure(&self, state: State, report: &mut Report) {
        if state == State::Unchanged {
            report.undo = None;
            report.notes.push("nothing was moved".to_owned());
        } else {
            report.notes.push("the move is incomplete".to_owned());
        }
        if let Some(finish) = &report.finish {
            report.notes.push(format!("to finish it: {finish}"));
        }
        if let Some(undo) = report.unattended_undo() {
            report.notes.push(format!("to undo it: {undo}"));
        }

        report.errors.extend(self.problems.iter().flatten().cloned().map(Error::from));
        if self.pipeline.session.stop.is_set() {
            report.errors.push(Error::Stopped);
        } else if report.errors.is_empty() {
            report.errors.push(Error::Failed(
                "the system accepted the move, but the read-back found other positions".to_owned(),
            ));
        }
    }
}

impl Steps for ReaderChange {
    fn document(&self, report: &Report) -> Document {
        let moves = self.moves.iter().map(|planned| planned.document(&self.pipeline)).collect();
        let commands = [report.snapshot.clone(), report.unattended_undo(), report.finish.clone()];
        Document::Moves(Moves::new(moves, commands, report.records.as_deref()))
    }

    fn subjects(&self) -> Vec<Subject> {
        self.moves
            .iter()
            .filter(|planned| !planned.plan.is_noop())
            .map(|planned| self.subject(planned))
            .collect()
    }

    fn review(&mut self, intent: &Intent<'_>) -> Result<Vec<Judged>, Error> {
        let Some(named) = intent.named else { return Ok(Vec::new()) };
        let steps = self.moves.iter().flat_map(|planned| {
            planned
                .plan
                .steps
                .iter()
                .map(|step| (planned.reader.address.to_string(), step, logged_lane(step)))
        });
        Ok(judge_lanes(&self.pipeline.session, steps, named))
    }

    fn clusters(&self) -> Vec<ClusterName> {
        ClusterName::for_addresses(self.moves.iter().map(|planned| &planned.reader.address))
    }

    fn refusals(&self) -> Vec<Remark> {
        let mut refusals = Vec::new();
        for planned in &self.moves {
            if let Err(obstacle) = planned.plan.check(&planned.reader, self.options.consent) {
                refusals.push(refusal(planned, &obstacle));
            }
        }
        if let Err(problem) = Plan::check_room(self.moves.iter().map(|planned| &planned.plan)) {
            refusals.push(Remark::manual(Code::NoRoom, problem.message, "raise it, or move fewer readers"));
        }
        refusals
    }

    fn shortfalls(&self) -> Vec<Error> {
        let mut errors = Vec::new();
        for planned in &self.moves {
            if let Some(problem) = planned.plan.shortfall(&planned.target) {
                errors.push(problem.about(&planned.reader.address).into());
            }
        }
        errors
    }

    fn is_at_target(&self) -> bool {
        self.shortfalls().is_empty()
    }

    fn recheck(&mut self, _: bool) -> Result<(), Error> {
        Workers::new(READERS_AT_ONCE).try_map(changed(&mut self.moves), |planned| {
            planned.recheck(&self.options).map_err(|problem| problem.about(&planned.reader.address))
        })?;
        Ok(())
    }

    /// Collects the positions and the targets of the readers that change.
    ///
    /// It also names the keepers, which are extra readers that hold the data that an undo needs. The snapshot
    /// must have their names before they are made.
    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        let mut readers = Vec::new();
        let mut targets = Vec::new();
        for (index, planned) in changed(&mut self.moves).enumerate() {
            let needs_keeper = planned.plan.keeper.is_some();
            planned.keeper = needs_keeper.then(|| keeper::name(header.created, index));
            readers.push(Saved {
                is_partial: planned.is_partial,
                is_before_skip: planned.plan.skip.is_some(),
                keeper: planned.keeper.clone(),
                ..Saved::from_reader(&planned.reader)
            });
            targets.push(planned.plan.targets(&planned.reader));
        }

        // The targets serve to finish an incomplete move. A single lane moves wholly or not at all, so it
        // needs none.
        let lane_count: usize = targets.iter().map(|saved| saved.lanes.len()).sum();
        if lane_count == 1 {
            targets.clear();
        }

        let can_be_undone =
            changed(&mut self.moves).any(|planned| !matches!(planned.plan.undo, Undo::Impossible(_)));
        Ok(Some(Capture {
            snapshot: Snapshot { header, readers, rows: Vec::new() },
            targets,
            undo_flags: self.undo_flags(),
            finish_flags: self.finish_flags(),
            can_be_undone,
        }))
    }

    fn write(&mut self, notify: &mut dyn FnMut(Notice)) {
        let moves = changed(&mut self.moves).collect();
        self.problems = Some(writing::write_all(moves, &self.pipeline, notify));
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        if state == State::Done {
            self.report_success(report);
        } else {
            self.report_failure(state, report);
        }
    }
}

fn logged_lane(step: &Step) -> LaneChange {
    let mut lane = LaneChange::from_positions(&step.lane, &step.from, &step.to);
    // Only the adapter knows the direction of a move to a policy such as `LATEST`, or to Debezium's offset.
    if matches!(step.effect, Effect::Skips(_)) && !step.to.is_same(&step.from) {
        lane.skips_to = Some(step.to.clone());
    }
    lane
}

/// Turns an obstacle to a move into a refusal with its remedy.
fn refusal(planned: &Move, obstacle: &Obstacle) -> Remark {
    let message = format!("{}: {}", planned.reader.address, mask_passwords(&obstacle.message));
    match obstacle.kind {
        ObstacleKind::Unknown => Remark::manual(Code::Unknown, message, "remove that cause, and try again"),
        ObstacleKind::BeyondEnd => Remark::manual(Code::BeyondEnd, message, "check the target"),
        ObstacleKind::Active => Remark::manual(Code::Running, message, "stop it first"),
        ObstacleKind::Recreates => Remark::new(Code::Recreates, message, Remedy::Recreate),
        ObstacleKind::Irreversible => Remark::new(Code::Irreversible, message, Remedy::Irreversible),
    }
}

/// Returns the moves that write something.
fn changed(moves: &mut [Move]) -> impl Iterator<Item = &mut Move> {
    moves.iter_mut().filter(|planned| !planned.plan.is_noop())
}
