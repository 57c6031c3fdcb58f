//! The steps of a move of readers with addresses.

mod live;
mod one;
mod planning;

use std::collections::BTreeMap;

use milepost_kafka_admin::outside::Outside;
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::snapshot::{Header, Snapshot};
use milepost_positions::{Cause, Obstacle, ObstacleKind, Plan, Problem, Record, Saved, Step, Undo, keeper};

use super::request::Live;
use crate::change::groups::GroupChange;
use crate::change::steps::{Capture, Document, Notice, Report, Steps};
use crate::change::{Options, keepers};
use crate::documents::plan::ClusterName;
use crate::documents::positions::changes::Moves;
use crate::forecast::PlanForecast;
use crate::log::{LaneChange, Operation, State, Subject};
use crate::pipeline::Pipeline;
use crate::{Code, Error, Remark, Remedy};
use milepost_kafka_admin::plan::watch::Verdict;
use one::{Move, Writer};

pub(super) use planning::Choice;

pub(super) struct ReaderChange {
    pipeline: Pipeline,
    options: Options,
    moves: Vec<Move>,
    /// The plans of the moves in Kafka, by server.
    pub(super) clusters: BTreeMap<String, GroupChange>,
    /// What went wrong during the write; `None` until it begins.
    problems: Option<Vec<Problem>>,
}

impl ReaderChange {
    pub(super) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.moves.iter().flat_map(|one| &one.plan.steps)
    }

    /// The records that a skip passes.
    pub(super) fn skipped(&self) -> impl Iterator<Item = &Record> {
        self.moves.iter().flat_map(|one| &one.plan.skip).flat_map(|skip| &skip.records)
    }

    /// Whether no undo brings back what it skips.
    pub(super) fn is_irreversible(&self) -> bool {
        self.moves.iter().any(|planned| matches!(planned.plan.undo, Undo::Impossible(_)))
    }

    /// The change of a Kafka cluster that has the plan of this move, and that plan.
    fn group_of(&self, one: &Move) -> Option<(&GroupChange, &OffsetPlan)> {
        let Writer::Group(index) = one.writer else { return None };
        let cluster = &self.clusters[&one.reader.address.server()];
        Some((cluster, &cluster.plans[index]))
    }

    /// Releases the keepers of restored positions, if the readers are known to hold their data themselves again.
    fn release_used(&self, report: &mut Report) {
        for one in self.moves.iter().filter(|_| self.options.lanes().is_all()) {
            let Some(address) = one.saved_keeper() else { continue };
            let command = keepers::command(&address, &self.pipeline);
            if one.plan.keeper_stays.is_some() {
                report
                    .keepers
                    .push(format!("the old keeper stays, and can fill the disk; to release it: {command}"));
                continue;
            }
            match keepers::release(&self.pipeline, &address) {
                Ok(()) => report.keepers.push(format!("released the keeper {address}")),
                Err(problem) if problem.cause == Cause::NotFound => {}
                Err(problem) => report.errors.push(Error::Failed(format!(
                    "the positions are restored, but the keeper remains: {problem}; release it with {command}"
                ))),
            }
        }
    }
}

impl Steps for ReaderChange {
    fn document(&self, report: &Report) -> Document {
        let of_one = |one: &Move| {
            let mut shown = one.document(&self.pipeline);
            shown.may_be_overwritten = self.group_of(one).is_some_and(|(_, plan)| may_be_overwritten(plan));
            shown
        };
        let commands = [&report.snapshot, &report.undo, &report.finish].map(Option::clone);
        Document::Moves(Moves::new(
            self.moves.iter().map(of_one).collect(),
            commands,
            report.records.as_deref(),
        ))
    }

    fn subjects(&self) -> Vec<Subject> {
        let subject = |one: &Move| {
            let state = if self.problems.is_some() { one.state() } else { State::Started };
            let address = one.reader.address.to_string();
            if let Some((cluster, plan)) = self.group_of(one) {
                return Subject { address: Some(address), state, ..cluster.subject(plan) };
            }
            let lanes = one
                .plan
                .changes()
                .map(|step| LaneChange::of_positions(&step.lane, &step.from, &step.to))
                .collect();
            Subject { name: address.clone(), address: Some(address), cluster_id: None, state, lanes }
        };
        self.moves.iter().filter(|one| !one.plan.is_noop()).map(subject).collect()
    }

    fn clusters(&self) -> Vec<ClusterName> {
        let others = self.moves.iter().filter(|planned| matches!(planned.writer, Writer::Adapter(_)));
        let mut clusters = ClusterName::of_addresses(others.map(|planned| &planned.reader.address));
        clusters.extend(self.clusters.values().flat_map(Steps::clusters));
        clusters
    }

    fn refusals(&self) -> Vec<Remark> {
        let mut refusals = Vec::new();
        for planned in &self.moves {
            if let Err(obstacle) = planned.plan.check(&planned.reader, self.options.consent) {
                refusals.push(refusal(planned, obstacle));
            }
        }
        if let Err(problem) = Plan::check_room(self.moves.iter().map(|planned| &planned.plan)) {
            refusals.push(Remark::manual(Code::NoRoom, problem.message, "raise it, or move fewer readers"));
        }
        refusals
    }

    fn shortfalls(&self) -> Vec<Error> {
        let shortfall = |one: &Move| Some(one.plan.shortfall(&one.target)?.about(&one.reader.address).into());
        self.moves
            .iter()
            .filter_map(shortfall)
            .chain(self.clusters.values().flat_map(Steps::shortfalls))
            .collect()
    }

    fn forecasts(&mut self) -> Result<Vec<PlanForecast>, Error> {
        let mut all = Vec::new();
        for cluster in self.clusters.values_mut() {
            all.extend(cluster.forecasts()?);
        }
        Ok(all)
    }

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        self.clusters.values_mut().try_for_each(|cluster| cluster.allow_live(live))?;
        self.moves.iter_mut().try_for_each(|one| live::refresh(one, &mut self.clusters))
    }

    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error> {
        let is_live = self.options.live.is_some();
        for one in changed(&mut self.moves).filter(|one| !is_live || matches!(one.writer, Writer::Adapter(_)))
        {
            let checked = one.recheck(&mut self.clusters, &self.options);
            checked
                .map_err(|problem| problem.about(format!("nothing was changed: {}", one.reader.address)))?;
        }
        self.clusters.values_mut().try_for_each(|cluster| cluster.recheck(is_unattended))
    }

    fn interrupts(&self) -> bool {
        self.clusters.values().any(Steps::interrupts)
    }

    fn pause(&mut self, operation: &Operation) -> Result<(), Error> {
        if self.options.live.is_none() {
            return Ok(());
        }
        self.clusters.values_mut().try_for_each(|cluster| cluster.pause(operation))?;
        self.moves.iter_mut().try_for_each(|planned| live::refresh(planned, &mut self.clusters))
    }

    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        let (mut readers, mut targets) = (Vec::new(), Vec::new());
        for (index, one) in changed(&mut self.moves).enumerate() {
            one.keeper = one.plan.keeper.is_some().then(|| keeper::name(header.created, index));
            readers.push(Saved {
                is_partial: one.is_partial,
                is_before_skip: one.plan.skip.is_some(),
                keeper: one.keeper.clone(),
                ..Saved::of(&one.reader)
            });
            targets.push(one.plan.targets(&one.reader));
        }
        // A single lane moves wholly or not at all.
        if targets.iter().map(|saved| saved.lanes.len()).sum::<usize>() == 1 {
            targets.clear();
        }
        let undo_recreates = self.moves.iter().any(|planned| planned.plan.undo_recreates);
        let consents = [
            (self.options.consent.recreate || undo_recreates, " --recreate"),
            (self.options.consent.irreversible, " --irreversible"),
        ];
        let mut restore_flags = self.pipeline.login_flags();
        restore_flags.extend(consents.iter().filter(|(is_given, _)| *is_given).map(|(_, flag)| *flag));
        let can_be_undone = changed(&mut self.moves).any(|one| !matches!(one.plan.undo, Undo::Impossible(_)));
        Ok(Some(Capture {
            snapshot: Snapshot { header, readers, rows: Vec::new() },
            targets,
            restore_flags,
            can_be_undone,
        }))
    }

    /// A problem or a stop ends it before the next reader.
    fn write(&mut self, notify: &mut dyn FnMut(Notice)) {
        let problems = self.problems.insert(Vec::new());
        for one in changed(&mut self.moves) {
            if problems.is_empty() && !self.pipeline.session.stop.is_set() {
                let found = one.write(&self.pipeline, &mut self.clusters, notify);
                problems.extend(found.into_iter().map(|problem| problem.about(&one.reader.address)));
            }
        }
        self.clusters.values_mut().for_each(GroupChange::resume);
    }

    fn follow(&mut self, operation: &Operation) {
        self.clusters.values_mut().for_each(|cluster| cluster.follow(operation));
        for one in self.moves.iter_mut().filter(|_| self.options.live.is_some()) {
            self.problems.get_or_insert_default().extend(live::overwritten(one, &self.clusters));
        }
    }

    fn share(&mut self, operation: &Operation) -> Result<(), Error> {
        self.clusters.values_mut().try_for_each(|cluster| cluster.share(operation))
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        let problems = self.problems.iter().flatten().cloned();
        if state == State::Done {
            let (missing, harmless): (Vec<_>, Vec<_>) =
                problems.partition(|problem| problem.cause == Cause::Incomplete);
            report
                .notes
                .extend(harmless.iter().map(|problem| format!("the move has worked, although: {problem}")));
            if missing.is_empty() {
                self.release_used(report);
            }
            report.errors.extend(missing.into_iter().map(Error::from).chain(self.shortfalls()));
            report.errors.extend(self.clusters.values().filter_map(|cluster| cluster.interruption.clone()));
            return;
        }
        report.undo.take_if(|_| state == State::Unchanged);
        report.notes.push(
            if state == State::Unchanged { "nothing was moved" } else { "the move is incomplete" }.to_owned(),
        );
        report.notes.extend(report.finish.iter().map(|finish| format!("to finish it: {finish}")));
        report.notes.extend(report.undo.iter().map(|undo| format!("to undo it: {undo}")));
        report.errors.extend(problems.map(Error::from));
        if self.pipeline.session.stop.is_set() {
            report.errors.push(Error::Stopped);
        } else if report.errors.is_empty() {
            report.errors.push(Error::Failed(
                "the system accepted the move, but the read-back found other positions".to_owned(),
            ));
        }
    }
}

fn may_be_overwritten(plan: &OffsetPlan) -> bool {
    if plan.outside != Outside::NotSeen {
        return true;
    }
    let Some(verdicts) = &plan.verdicts else { return false };
    !plan.touched().iter().all(|partition| {
        matches!(verdicts.get(partition), Some(Verdict::Held(_) | Verdict::Passed(_) | Verdict::AtEnd))
    })
}

fn refusal(planned: &Move, obstacle: Obstacle) -> Remark {
    let message = Problem::other(obstacle.message).about(&planned.reader.address).message;
    match obstacle.kind {
        ObstacleKind::Unknown => {
            Remark::manual(Code::Unknown, message, "check the rights of milepost, and try again")
        }
        ObstacleKind::BeyondEnd => Remark::manual(Code::BeyondEnd, message, "use latest"),
        ObstacleKind::Active if matches!(planned.writer, Writer::Group(_)) => {
            Remark::new(Code::Running, message, Remedy::Live)
        }
        ObstacleKind::Active => Remark::manual(Code::Running, message, "stop it first"),
        ObstacleKind::Recreates => Remark::new(Code::Recreates, message, Remedy::Recreate),
        ObstacleKind::Irreversible => Remark::new(Code::Irreversible, message, Remedy::Irreversible),
    }
}

fn changed(all: &mut [Move]) -> impl Iterator<Item = &mut Move> {
    all.iter_mut().filter(|one| !one.plan.is_noop())
}
