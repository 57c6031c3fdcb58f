//! The procedure of every change: check again, log, pause, save, write, read back, follow.

use std::sync::Arc;

use milepost_history::EventId;
use milepost_kafka_admin::snapshot::{Header, Snapshot, StoreError, automatic_name};
use milepost_model::Timestamp;
use milepost_positions::Address;

use super::Options;
use super::collector::Collector;
use super::passed::Passed;
use super::steps::{Capture, Document, Notice, PlanDocument, Report, Steps};
use super::unread::Unread;
use crate::documents::plan::PlanFields;
use crate::forecast::PlanForecast;
use crate::log::{self, Kind, Operation, Origin, State, Subject, targets_name};
use crate::{Code, Error, Remark, Session, clock, quote};

/// The longest reason.
pub const REASON_CHARS_MAX: usize = 1_000;

/// A plan that has changed nothing yet. Dropping it gives it up.
pub struct Prepared {
    session: Session,
    options: Options,
    kind: Kind,
    /// Gets the warnings of the steps.
    collector: Arc<Collector>,
    notes: Vec<String>,
    warnings: Vec<Remark>,
    /// Whether the operation has a file.
    is_logged: bool,
    pub(super) steps: Box<dyn Steps>,
    /// The records that a skip passes.
    pub(super) passed: Option<Passed>,
    /// The id of the operation or event that it takes back.
    pub(super) undoes: Option<String>,
    /// Earlier attempts at the same undo, which this one finishes.
    pub(super) finishes: Vec<Operation>,
    /// For an undo: another event, whose skipped records it does not bring back.
    pub open_skip: Option<EventId>,
}

/// Who has confirmed a plan, and why.
#[derive(Clone, Debug)]
pub struct Approval {
    /// The person, if that is known.
    pub user: Option<String>,
    /// Where they did it.
    pub origin: Origin,
    /// Up to [`REASON_CHARS_MAX`] characters.
    pub reason: Option<String>,
}

/// What a change has done.
#[derive(Debug)]
pub struct Outcome {
    /// How far it came.
    pub state: State,
    /// The result for each position.
    pub document: PlanDocument,
    /// The way back, and the errors.
    pub report: Report,
}

impl Prepared {
    pub(super) fn new(session: &Session, options: &Options, kind: Kind, steps: impl Steps + 'static) -> Self {
        Self {
            session: session.clone(),
            options: options.clone(),
            kind,
            collector: Collector::wrap(session).1,
            notes: Vec::new(),
            warnings: Vec::new(),
            is_logged: false,
            steps: Box::new(steps),
            undoes: None,
            passed: None,
            open_skip: None,
            finishes: Vec::new(),
        }
    }

    /// Takes what the steps have reported to their collector, and will report.
    pub(super) fn with_remarks(self, collector: Arc<Collector>) -> Self {
        Self { notes: collector.end_plan(), warnings: collector.take_warnings(), collector, ..self }
    }

    /// The plan.
    pub fn document(&self) -> PlanDocument {
        let fields = PlanFields {
            clusters: self.steps.clusters(),
            warnings: self.warnings.iter().map(Into::into).collect(),
            refusals: self.refusals().iter().map(Into::into).collect(),
        };
        PlanDocument { change: self.steps.document(&Report::default()), fields }
    }

    /// What to know before the plan. Only the first call gets them.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// What may go wrong.
    pub fn warnings(&self) -> &[Remark] {
        &self.warnings
    }

    /// The records that it passes; `None` if there are none.
    pub fn unread(&self) -> Option<Unread> {
        let is_bound = matches!(self.kind, Kind::Undo | Kind::Restore);
        let mut unread = Unread::in_plan(&self.steps.document(&Report::default()), is_bound)?;
        if let Some(amount) = self.passed.as_ref().and_then(Passed::amount) {
            unread.amount = amount;
        }
        Some(unread)
    }

    /// The groups and readers that it changes. Empty if there is nothing to write.
    pub fn subjects(&self) -> Vec<Subject> {
        self.steps.subjects()
    }

    /// Whether a person should be asked first.
    pub fn needs_approval(&self) -> bool {
        !self.steps.is_harmless() && !self.subjects().is_empty()
    }

    /// Why [`Prepared::apply`] refuses it.
    pub fn refusals(&self) -> Vec<Remark> {
        let mut refusals = self.steps.refusals();
        if self.breaks_strict(&self.warnings) && !self.subjects().is_empty() {
            let message = "nothing was changed, because the plan warns of a possible loss";
            refusals.push(Remark::manual(
                Code::Strict,
                message,
                "follow that warning, or leave out --strict",
            ));
        }
        refusals
    }

    fn breaks_strict(&self, warnings: &[Remark]) -> bool {
        self.options.is_strict && warnings.iter().any(|warning| warning.code.may_lose_records())
    }

    /// The errors that a dry run shares with the change: the refusals, and what the plan leaves out.
    pub fn errors(&self) -> Vec<Error> {
        self.refusals().into_iter().map(Error::Refused).chain(self.steps.shortfalls()).collect()
    }

    /// Says that there is nothing to write, if that is because the positions are as requested.
    pub fn noop_note(&self) -> Option<&'static str> {
        match self.subjects().is_empty().then(|| self.steps.document(&Report::default()))? {
            Document::Offsets(_) | Document::Moves(_) if self.options.only_back => {
                Some("nothing to move back")
            }
            Document::Offsets(plan) if plan.groups.iter().any(|group| !group.partitions.is_empty()) => {
                Some("nothing to change: the committed offsets are already there")
            }
            Document::Moves(_) if self.steps.shortfalls().is_empty() => {
                Some("nothing to change: the positions are already there")
            }
            _ => None,
        }
    }

    /// What Kafka's groups have to read afterwards. This reads their history, so only a plan for people asks for it.
    pub fn forecasts(&mut self) -> Result<Vec<PlanForecast>, Error> {
        self.steps.forecasts()
    }

    /// Makes the change.
    ///
    /// # Errors
    /// Only if no position was written. Every later failure is in the outcome.
    pub fn apply(self, approval: Approval, notify: &mut dyn FnMut(Notice)) -> Result<Outcome, Error> {
        let collector = Arc::clone(&self.collector);
        // The steps are gone afterwards, so this includes what they say when a pause ends early.
        self.apply_steps(approval, notify).inspect_err(|_| collector.flush())
    }

    fn apply_steps(mut self, approval: Approval, notify: &mut dyn FnMut(Notice)) -> Result<Outcome, Error> {
        self.session.fail(self.refusals().into_iter().map(Error::Refused).collect())?;
        let mut report = Report::default();
        let state =
            if self.subjects().is_empty() { State::Done } else { self.run(approval, &mut report, notify)? };
        self.steps.conclude(state, &mut report);
        if report.errors.is_empty() {
            for mut earlier in std::mem::take(&mut self.finishes) {
                earlier.subjects.iter_mut().for_each(|subject| subject.state = State::Done);
                self.end(earlier, &mut report);
            }
        }

        report.warnings = self.collector.take_warnings();
        report.warnings.retain(|warning| !self.warnings.contains(warning));
        if report.errors.is_empty() && self.breaks_strict(&report.warnings) {
            report.errors.push(Error::Failed(
                "the change was made, but its result warns of a possible loss".to_owned(),
            ));
        }
        let warnings = self.warnings.iter().chain(&report.warnings).map(Into::into).collect();
        let fields = PlanFields { clusters: self.steps.clusters(), warnings, refusals: Vec::new() };
        Ok(Outcome { state, document: PlanDocument { change: self.steps.document(&report), fields }, report })
    }

    fn run(
        &mut self,
        approval: Approval,
        report: &mut Report,
        notify: &mut dyn FnMut(Notice),
    ) -> Result<State, Error> {
        self.steps.recheck(self.options.is_unattended)?;
        if self.subjects().is_empty() {
            return self.end_without_need(report);
        }
        if self.session.stop.is_set() {
            return Err(Error::Stopped);
        }

        let mut operation = self.operation(approval)?;
        let prepared = self.prepare(&mut operation, report);
        let is_needless = prepared.is_ok() && self.subjects().is_empty();
        if self.is_logged && (prepared.is_err() || is_needless) {
            for subject in &mut operation.subjects {
                subject.state = State::Unchanged;
            }
            self.end(Operation { snapshot: None, ..operation.clone() }, report);
        }
        if let Err(error) = prepared {
            report.notes.iter().for_each(|note| self.session.note(note));
            return Err(error);
        }
        if is_needless {
            return self.end_without_need(report);
        }
        Ok(self.write(operation, report, notify))
    }

    fn end_without_need(&self, report: &mut Report) -> Result<State, Error> {
        const PASSED: &str = "nothing was changed: the group has passed the target by itself";
        if self.passed.is_some() {
            return Err(Error::Failed(PASSED.to_owned()));
        }
        report.notes.push(PASSED.to_owned());
        Ok(State::Done)
    }

    /// Pauses the consumers, and saves all that is needed to go back.
    fn prepare(&mut self, operation: &mut Operation, report: &mut Report) -> Result<(), Error> {
        if self.steps.interrupts() {
            // Whoever finds the members gone must find the reason too, also if this program is killed.
            self.log(operation, !self.options.no_snapshot)?;
        }
        self.steps.pause(operation)?;
        if self.subjects().is_empty() {
            return Ok(());
        }
        if self.session.stop.is_set() {
            return Err(Error::Stopped);
        }
        if self.steps.interrupts() {
            // The history finds the commit of an operation by its time, and the pause may have taken minutes.
            operation.time_ms = clock::now().0;
        }
        operation.subjects = self.subjects();

        if let Some(passed) = &self.passed {
            passed.save(&self.session, operation, report)?;
        }
        let header = Header {
            name: operation.id.clone(),
            created: Timestamp(operation.time_ms),
            label: operation.reason.clone(),
            cluster_id: None,
        };
        let capture = if self.options.no_snapshot { None } else { self.steps.capture(header)? };
        let Some(capture) = capture else { return self.log(operation, false) };
        operation.snapshot = Some(operation.id.clone());
        operation.subjects = self.subjects();
        // The log comes first, so that no snapshot of a change that never began looks like one of an earlier version.
        self.log(operation, true)?;
        self.save(capture, report)
    }

    fn write(
        &mut self,
        mut operation: Operation,
        report: &mut Report,
        notify: &mut dyn FnMut(Notice),
    ) -> State {
        report.undo.iter().for_each(|undo| notify(Notice::Undo(undo.clone())));
        self.steps.write(notify);
        operation.subjects = self.subjects();
        let state = State::of_all(operation.subjects.iter().map(|subject| subject.state));
        report.finish.take_if(|_| state != State::Incomplete);
        if self.is_logged {
            self.end(operation.clone(), report);
        }
        if let Err(error) = self.steps.share(&operation)
            && !self.session.stop.is_set()
        {
            report.notes.push(format!(
                "others may see this change as a skip, because the history was not told of it: {error}"
            ));
        }

        self.steps.follow(&operation);
        let subjects = self.subjects();
        let state = State::of_all(subjects.iter().map(|subject| subject.state));
        if self.is_logged && subjects != operation.subjects {
            self.end(Operation { subjects, ..operation }, report);
        }
        state
    }

    fn operation(&self, Approval { user, origin, reason }: Approval) -> Result<Operation, Error> {
        if let Some(count) =
            reason.as_ref().map(|reason| reason.chars().count()).filter(|count| *count > REASON_CHARS_MAX)
        {
            return Err(Error::Usage(format!(
                "the reason has {count} characters; use at most {REASON_CHARS_MAX}"
            )));
        }
        let (now, subjects) = (clock::now(), self.subjects());
        let address = subjects[0].address.as_deref().map(Address::parse).transpose()?;
        Ok(Operation {
            id: automatic_name(
                self.kind.name(),
                address.as_ref().map_or(&subjects[0].name, Address::name),
                now,
            ),
            time_ms: now.0,
            user,
            origin: Some(origin),
            kind: self.kind,
            reason: reason.filter(|reason| !reason.trim().is_empty()),
            snapshot: None,
            undoes: self.undoes.clone(),
            state: State::Started,
            subjects,
        })
    }

    fn save(&self, capture: Capture, report: &mut Report) -> Result<(), Error> {
        let Capture { snapshot, targets, restore_flags, can_be_undone } = capture;
        let id = &snapshot.header.name;

        let store = self.session.store()?;
        let header = Header { name: targets_name(id), ..snapshot.header.clone() };
        let targets =
            (!targets.is_empty()).then_some(Snapshot { header, readers: targets, rows: Vec::new() });
        for file in targets.iter().chain([&snapshot]) {
            store.save(file).map_err(unsaved)?;
        }

        // Only Kafka's groups move while their consumers run.
        let has_group =
            self.subjects().iter().any(|subject| subject.cluster_id.is_some() || subject.address.is_none());
        let live = if self.options.live.is_some() && has_group { " --live" } else { "" };
        let flags = format!("{}{restore_flags}{live} --yes", self.session.snapshots_flag());
        let restore =
            |one: &Snapshot| quote::command("group snapshot restore", [one.header.name.as_str()], &flags);
        report.snapshot = Some(id.clone());
        (report.undo, report.finish) =
            (can_be_undone.then(|| restore(&snapshot)), targets.as_ref().map(restore));
        Ok(())
    }

    /// Logs an operation that has not ended. Whoever does without a snapshot may have no folder to write to, and gets only a note.
    fn log(&mut self, operation: &Operation, is_required: bool) -> Result<(), Error> {
        let write = if self.is_logged { log::update } else { log::create };
        match self.session.store().and_then(|store| write(&store, operation).map_err(unsaved)) {
            Ok(()) => self.is_logged = true,
            Err(error) if is_required => return Err(error),
            Err(_) => {
                self.session.note("this change is not logged, because the folder of snapshots takes no file");
            }
        }
        Ok(())
    }

    /// Logs how an operation has ended, and deletes its targets unless a restore still needs them.
    fn end(&self, mut operation: Operation, report: &mut Report) {
        operation.state = State::of_all(operation.subjects.iter().map(|subject| subject.state));
        if let Err(error) = self.session.store().and_then(|store| Ok(log::update(&store, &operation)?)) {
            report.notes.push(format!("the log does not show that {} has ended: {error}", operation.id));
        }
        if let (Ok(store), false) = (self.session.store(), operation.state == State::Incomplete) {
            match store.delete(&targets_name(&operation.id)) {
                Ok(()) | Err(StoreError::Missing(_)) => {}
                Err(error) => {
                    report.notes.push(format!("cannot delete the targets of {}: {error}", operation.id));
                }
            }
        }
    }
}

pub(super) fn unsaved(error: impl std::fmt::Display) -> Error {
    Error::Failed(format!("cannot save a snapshot, so nothing was changed: {error}"))
}
