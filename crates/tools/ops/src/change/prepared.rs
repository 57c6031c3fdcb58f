//! The procedure of every change: check again, log, pause, save, write, read back, follow.
//!
//! An *operation* is an entry in the log of milepost's own changes, and its *subjects* are the groups or
//! readers that it changes. Its *targets* are a second snapshot with the planned positions, whose restore
//! finishes an incomplete move.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_history::EventId;
use milepost_kafka_admin::snapshot::{Header, Snapshot, StoreError, automatic_name};
use milepost_model::Timestamp;
use milepost_positions::Address;

use super::collector::Collector;
use super::group_warnings::expects_new_group;
use super::passed::PassedRecords;
use super::steps::{Capture, Intent, Notice, PlanDocument, Report, Steps};
use super::verdict::{Named, Totals, Unread};
use super::{Begin, Options};
use crate::documents::plan::PlanFields;
use crate::forecast::PlanForecast;
use crate::log::{self, Kind, Operation, Origin, State, Subject, targets_name};
use crate::{Code, Effect, Error, PlantedBug, Remark, Session, quote};

/// The longest reason.
pub const REASON_CHARS_MAX: usize = 1_000;

/// A plan that has changed nothing yet. Dropping it gives it up.
pub struct Prepared {
    session: Session,
    options: Options,
    kind: Kind,
    /// Collects the warnings that the steps report.
    collector: Arc<Collector>,
    notes: Vec<String>,
    warnings: Vec<Remark>,
    /// The refusals that the steps have reported while they planned.
    refused: Vec<Remark>,
    /// The warnings that say only what the user has asked for. Scripts may rely on their codes, so documents
    /// have them.
    expected: Vec<Remark>,
    /// Whether the log of operations has a file for this change.
    is_logged: bool,
    pub(super) steps: Box<dyn Steps>,
    /// The records that a skip passes.
    pub(super) passed: Option<PassedRecords>,
    /// The id of the operation or event that this change takes back.
    pub(super) undoes: Option<String>,
    /// Earlier attempts at the same undo, which this change finishes.
    pub(super) finishes: Vec<Operation>,
    /// For an undo: another event, whose skipped records the undo does not bring back.
    pub open_skip: Option<EventId>,
    /// For an undo that may leave partitions out: the error with which it ends, even if it writes all that it
    /// has planned.
    pub(super) shortfall: Option<String>,
    /// What an undo names, if its planner knows better than the request.
    pub(super) named: Option<Named>,
    /// What the plan skips.
    unread: Option<Unread>,
}

/// Who has confirmed a plan, and why.
#[derive(Clone, Debug)]
pub struct Approval {
    /// The person, if that is known.
    pub user: Option<String>,
    /// Where the person has confirmed the plan.
    pub origin: Origin,
    /// Why the change is made, in up to [`REASON_CHARS_MAX`] characters.
    pub reason: Option<String>,
}

/// What a change has done.
#[derive(Debug)]
pub struct Outcome {
    /// How far the change came.
    pub state: State,
    /// The groups and readers, with the positions that the write has found.
    pub(super) subjects: Vec<Subject>,
    /// The result for each position.
    pub document: PlanDocument,
    /// The command that undoes the change, and its notes and errors.
    pub report: Report,
}

impl Prepared {
    pub(super) fn new(session: &Session, options: &Options, kind: Kind, steps: impl Steps + 'static) -> Self {
        // `with_remarks` replaces this empty collector with the one to which the steps report.
        let (_, collector) = Collector::wrap(session);
        Self {
            session: session.clone(),
            options: options.clone(),
            kind,
            collector,
            notes: Vec::new(),
            warnings: Vec::new(),
            refused: Vec::new(),
            expected: Vec::new(),
            is_logged: false,
            steps: Box::new(steps),
            undoes: None,
            passed: None,
            open_skip: None,
            shortfall: None,
            named: None,
            unread: None,
            finishes: Vec::new(),
        }
    }

    /// Takes the notes and warnings of the plan from the collector of the steps, and keeps the collector for
    /// later warnings.
    pub(super) fn with_remarks(self, collector: Arc<Collector>) -> Self {
        let is_expected = |warning: &Remark| warning.code == Code::NewGroup && expects_new_group(self.kind);
        let mut warnings = collector.take_warnings();
        let expected = warnings.extract_if(.., |warning| is_expected(warning)).collect();
        let refused = warnings.extract_if(.., |warning| warning.code.effect() == Effect::Refusal).collect();
        Self { notes: collector.end_plan(), warnings, refused, expected, collector, ..self }
    }

    /// Checks what the consumers get after the change, and reports that to the session. `implied_begin` is
    /// where the target itself puts every partition.
    pub(super) fn review(&mut self, implied_begin: Option<Begin>, named: Option<Named>) -> Result<(), Error> {
        let options = &self.options;
        let writes_whole_topics =
            matches!(self.kind, Kind::Reset | Kind::Create | Kind::Copy | Kind::Import | Kind::Restore);
        let is_conditional = !options.if_at.is_empty() || options.once_since.is_some();
        let moves = self.steps.review(&Intent {
            kind: self.kind,
            undoes: self.undoes.as_deref(),
            covers_topics: writes_whole_topics
                && !is_conditional
                && !self.is_undo()
                && !options.is_like_kafka,
            begin: options.begin.or(implied_begin),
            named: self.named.or(named),
            options,
        })?;

        let totals = Totals { moves: &moves, kind: self.kind };
        self.session.note_few(&totals.notes());
        for warning in totals.warnings() {
            self.session.warn(warning);
        }
        self.unread = totals.unread();
        Ok(())
    }

    /// Whether the change takes back an event or an operation.
    pub(super) fn is_undo(&self) -> bool {
        self.undoes.is_some() || self.kind == Kind::Undelete
    }

    /// An undo must work as it was printed, and is meant to bring records back. So where it interrupts a
    /// group without a usable offset, it begins at the start.
    pub(super) fn begin_like_undo(&mut self) {
        self.options.begin.get_or_insert(Begin::Earliest);
    }

    /// Allows the change of groups with members, if the options ask for that.
    pub(super) fn allow_live(&mut self) -> Result<(), Error> {
        let Some(live) = &mut self.options.live else { return Ok(()) };
        live.begin = self.options.begin;
        self.steps.allow_live(*live)
    }

    /// Returns the plan as a document.
    pub fn document(&self) -> PlanDocument {
        let fields = PlanFields {
            clusters: self.steps.clusters(),
            warnings: self.expected.iter().chain(&self.warnings).map(Into::into).collect(),
            refusals: self.refusals().iter().map(Into::into).collect(),
        };
        PlanDocument { change: self.steps.document(&Report::default()), fields }
    }

    /// Returns the notes that a person should read before the plan. Only the first call gets them.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Returns the warnings of the plan.
    pub fn warnings(&self) -> &[Remark] {
        &self.warnings
    }

    /// Whether the request is to delete committed offsets.
    pub fn deletes_offsets(&self) -> bool {
        self.kind == Kind::DeleteOffsets
    }

    /// Returns the unread records that the plan passes, or `None` if there are none.
    pub fn unread(&self) -> Option<Unread> {
        let mut unread = self.unread.clone()?;
        if let Some(amount) = self.passed.as_ref().and_then(PassedRecords::amount) {
            unread.amount = amount;
        }
        Some(unread)
    }

    /// Returns the groups and readers that the plan changes. The list is empty if there is nothing to write.
    pub fn subjects(&self) -> Vec<Subject> {
        self.steps.subjects()
    }

    /// Whether there is nothing to write.
    pub fn is_noop(&self) -> bool {
        self.steps.is_noop()
    }

    /// Whether the change interrupts running consumers.
    pub fn interrupts(&self) -> bool {
        self.steps.interrupts()
    }

    /// Whether a person should be asked first.
    pub fn needs_approval(&self) -> bool {
        !self.steps.is_harmless() && !self.is_noop()
    }

    /// Returns the reasons for which [`Prepared::apply`] refuses the plan.
    pub fn refusals(&self) -> Vec<Remark> {
        let mut refusals = self.steps.refusals();
        refusals.extend(Remark::fold(&self.refused));
        if refusals.is_empty() {
            let codes: BTreeSet<Code> = self.unaccepted().iter().map(|warning| warning.code).collect();
            refusals.extend(Remark::not_accepted(codes));
        }
        refusals
    }

    /// Returns the warnings that need consent and lack it, in a change that no person confirms.
    pub fn unaccepted(&self) -> Vec<&Remark> {
        // Even with nothing to write, a repeated `topic alter` fails while a reader lacks its start.
        let is_harmless = self.is_noop() && self.kind != Kind::InitOffsets;
        if !self.options.is_unattended || is_harmless {
            return Vec::new();
        }
        self.warnings.iter().filter(|warning| self.lacks_consent(warning)).collect()
    }

    fn lacks_consent(&self, warning: &Remark) -> bool {
        let is_accepted = self.options.accepted.contains(&warning.code)
            || self.options.is_like_kafka
            || self.session.planted.is(PlantedBug::ConsentAssumed);
        warning.needs_consent() && !is_accepted
    }

    /// The errors that a dry run shares with the change: what the plan leaves out, and then the refusals.
    pub fn errors(&self) -> Vec<Error> {
        let mut errors = self.steps.shortfalls();
        errors.extend(self.shortfall.clone().map(Error::Failed));
        errors.extend(self.refusals().into_iter().map(Error::Refused));
        errors
    }

    /// Returns a note that there is nothing to write, if the reason is that the positions are already as
    /// requested.
    pub fn noop_note(&self) -> Option<&'static str> {
        if !self.is_noop() || !self.refused.is_empty() || self.shortfall.is_some() {
            return None;
        }
        if self.options.only_back {
            return Some("nothing to move back");
        }
        self.steps.is_at_target().then_some("nothing to change: the positions are already there")
    }

    /// Estimates what Kafka's groups have to read afterwards. This reads their history, so only a plan for
    /// people asks for it.
    pub fn forecasts(&mut self) -> Result<Vec<PlanForecast>, Error> {
        self.steps.forecasts()
    }

    /// Makes the change.
    ///
    /// # Errors
    /// Only if no position was written. Every later failure is in the outcome.
    pub fn apply(self, approval: Approval, notify: &mut dyn FnMut(Notice)) -> Result<Outcome, Error> {
        self.apply_move(approval, notify).map_err(Error::before_write)
    }

    /// As [`Prepared::apply`], for a move that may follow others of the same command.
    pub(super) fn apply_move(
        self,
        approval: Approval,
        notify: &mut dyn FnMut(Notice),
    ) -> Result<Outcome, Error> {
        let collector = Arc::clone(&self.collector);
        // `apply_steps` drops the steps before the flush, so the caller also gets their notes about a pause
        // that has ended early.
        self.apply_steps(approval, notify).inspect_err(|_| collector.flush())
    }

    /// Does the work of `apply`: refuses or runs the plan, and builds its outcome.
    fn apply_steps(mut self, approval: Approval, notify: &mut dyn FnMut(Notice)) -> Result<Outcome, Error> {
        if let Some(refusal) = self.refusals().pop() {
            return Err(Error::Refused(refusal));
        }

        let planned_error_count = self.errors().len();
        let mut report = Report::default();
        let state = if self.is_noop() { State::Done } else { self.run(approval, &mut report, notify)? };
        self.steps.conclude(state, &mut report);
        if state == State::Unchanged {
            report.undo = None;
        } else {
            report.errors.extend(self.shortfall.take().map(Error::Failed));
        }

        // A successful undo completes the earlier attempts at it, so the next undo does not take it up again.
        if report.errors.is_empty() {
            for mut attempt in std::mem::take(&mut self.finishes) {
                for subject in &mut attempt.subjects {
                    subject.state = State::Done;
                }
                attempt.state = State::Done;
                self.log_end(&attempt, &mut report);
            }
        }

        // The report has only the warnings that the plan has not shown. The document has all.
        report.warnings = self.collector.take_warnings();
        report.warnings.retain(|warning| !self.warnings.contains(warning));
        let is_new = |warning: &Remark| self.warnings.iter().all(|shown| shown.code != warning.code);
        let has_doubt = report.warnings.iter().any(|warning| self.lacks_consent(warning) && is_new(warning));
        if has_doubt && state != State::Unchanged {
            let message = "the change was made, but a warning speaks against its result";
            report.errors.insert(0, Error::Failed(message.to_owned()));
        }

        // What a plan leaves out fails its dry run too, but must not look like a mere lost connection.
        let subjects = self.subjects();
        let is_written =
            state != State::Unchanged && subjects.iter().any(|subject| !subject.lanes.is_empty());
        let has_new_error = report.errors.len() > planned_error_count
            || report.errors.iter().any(|error| matches!(error, Error::Unreachable(_)));
        report.is_unsettled = is_written && (state == State::Incomplete || has_new_error);

        let warnings =
            self.expected.iter().chain(&self.warnings).chain(&report.warnings).map(Into::into).collect();
        let fields = PlanFields { clusters: self.steps.clusters(), warnings, refusals: Vec::new() };
        let document = PlanDocument { change: self.steps.document(&report), fields };
        Ok(Outcome { state, subjects, document, report })
    }

    /// Takes a plan that has something to write from the second check to the read-back. Returns how far the
    /// change came.
    fn run(
        &mut self,
        approval: Approval,
        report: &mut Report,
        notify: &mut dyn FnMut(Notice),
    ) -> Result<State, Error> {
        self.steps.recheck(self.options.is_unattended)?;
        if self.is_noop() {
            return self.report_target_passed(report);
        }
        if self.session.stop.is_set() {
            return Err(Error::Stopped);
        }

        let mut operation = self.new_operation(approval)?;
        if let Err(error) = self.pause_and_save(&mut operation, report) {
            self.log_unchanged(operation, report);
            // An error has no report, so the notes go to the session.
            for note in &report.notes {
                self.session.note(note);
            }
            return Err(error);
        }
        // A running group may have read past its target before the pause stopped it.
        if self.is_noop() {
            self.log_unchanged(operation, report);
            return self.report_target_passed(report);
        }

        Ok(self.write_and_follow(operation, report, notify))
    }

    /// Ends a change that has become needless. For a skip this is an error, and for any other move a success
    /// with a note.
    fn report_target_passed(&self, report: &mut Report) -> Result<State, Error> {
        const PASSED: &str = "the group has passed the target by itself";
        let is_skip = self.passed.is_some();
        if is_skip {
            return Err(Error::Failed(PASSED.to_owned()));
        }
        report.notes.push(format!("{}: {PASSED}", Error::UNCHANGED));
        Ok(State::Done)
    }

    /// Pauses the consumers, logs the operation, and saves all that is needed to go back.
    fn pause_and_save(&mut self, operation: &mut Operation, report: &mut Report) -> Result<(), Error> {
        if self.steps.interrupts() {
            // Whoever finds the members gone must find the reason too, also if this program is killed. The
            // entry is required unless the user does without a snapshot, and so may have no folder to write
            // to.
            self.log_started(operation, !self.options.no_snapshot)?;
        }
        self.steps.pause(operation)?;
        // The pause has updated the plan, which may have nothing left to write.
        if self.is_noop() {
            return Ok(());
        }
        if self.session.stop.is_set() {
            return Err(Error::Stopped);
        }
        if self.steps.interrupts() {
            // The history finds the commit of an operation by its time, and the pause may have taken minutes.
            operation.time_ms = self.session.clock.now().0;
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
        // Without a snapshot, the change goes on even if it cannot be logged.
        let Some(capture) = capture else { return self.log_started(operation, false) };

        operation.snapshot = Some(operation.id.clone());
        operation.subjects = self.subjects();
        // The log comes first. A snapshot without an operation would count as a change with an unknown end.
        self.log_started(operation, true)?;
        self.save_snapshot(capture, report)
    }

    /// Writes the change, logs its result, and watches whether the consumers follow it. Returns the state
    /// after the watch.
    fn write_and_follow(
        &mut self,
        mut operation: Operation,
        report: &mut Report,
        notify: &mut dyn FnMut(Notice),
    ) -> State {
        // The person gets the undo before the write, in case this program is killed during it.
        if let Some(undo) = &report.undo {
            notify(Notice::Undo { snapshot: operation.id.clone(), command: undo.clone() });
        }
        self.steps.write(notify);

        operation.subjects = self.subjects();
        operation.state = self.steps.state();
        if operation.state != State::Incomplete {
            report.finish = None;
        }
        if self.is_logged {
            self.log_end(&operation, report);
        }
        if let Err(error) = self.steps.share(&operation)
            && !self.session.stop.is_set()
        {
            report.notes.push(format!(
                "others may see this change as a skip, because the history was not told of it: {error}"
            ));
        }

        // The watch may find that a consumer has overwritten the move. The log then needs a correction.
        self.steps.follow(&operation);
        let subjects = self.subjects();
        let state = self.steps.state();
        if self.is_logged && subjects != operation.subjects {
            self.log_end(&Operation { state, subjects, ..operation }, report);
        }
        state
    }

    /// Makes the log entry for this change. Its id has the kind, the name of the topic or of the first group
    /// or reader, and the time.
    fn new_operation(&self, Approval { user, origin, reason }: Approval) -> Result<Operation, Error> {
        let count = reason.as_ref().map_or(0, |reason| reason.chars().count());
        if count > REASON_CHARS_MAX {
            return Err(Error::Usage(format!(
                "the reason has {count} characters; use at most {REASON_CHARS_MAX}"
            )));
        }

        let now = self.session.clock.now();
        let subjects = self.subjects();
        let topic = self.steps.grown_topic();
        let name = if let Some(topic) = &topic {
            topic.name.clone()
        } else if let Some(address) = &subjects[0].address {
            Address::parse(address)?.name().to_owned()
        } else {
            subjects[0].name.clone()
        };
        Ok(Operation {
            id: automatic_name(self.kind.name(), &name, now),
            time_ms: now.0,
            user,
            origin: Some(origin),
            kind: self.kind,
            reason: reason.filter(|reason| !reason.trim().is_empty()),
            snapshot: None,
            undoes: self.undoes.clone(),
            state: State::Started,
            subjects,
            topic,
        })
    }

    /// Saves the positions before the change, and the targets if there are any. The report gets the commands
    /// that restore them.
    fn save_snapshot(&self, capture: Capture, report: &mut Report) -> Result<(), Error> {
        let Capture { snapshot, targets, undo_flags, finish_flags, can_be_undone } = capture;
        let id = &snapshot.header.name;
        let has_targets = !targets.is_empty();

        let store = self.session.store()?;
        if has_targets {
            let header = Header { name: targets_name(id), ..snapshot.header.clone() };
            store.save(&Snapshot { header, readers: targets, rows: Vec::new() }).map_err(cannot_save)?;
        }
        store.save(&snapshot).map_err(cannot_save)?;

        // Only Kafka's groups move while their consumers run.
        let has_group =
            self.subjects().iter().any(|subject| subject.cluster_id.is_some() || subject.address.is_none());
        let live = if self.options.live.is_some() && has_group { " --live" } else { "" };
        let restore_command = |name: &str, flags: &str| {
            let flags = format!("{}{flags}{live}", self.session.snapshots_flag());
            quote::command("group snapshot restore", [name], &flags)
        };

        report.snapshot = Some(id.clone());
        report.undo = can_be_undone.then(|| restore_command(id, &undo_flags));
        report.finish = has_targets.then(|| restore_command(&targets_name(id), &finish_flags) + " --yes");
        Ok(())
    }

    /// Logs an operation that has not ended. A failure is only a note unless `is_required`, because a user
    /// who does without a snapshot may have no folder to write to.
    fn log_started(&mut self, operation: &Operation, is_required: bool) -> Result<(), Error> {
        let write = if self.is_logged { log::update } else { log::create };
        match self.session.store().and_then(|store| write(&store, operation).map_err(cannot_save)) {
            Ok(()) => self.is_logged = true,
            Err(error) if is_required => return Err(error),
            Err(_) => {
                self.session.note("this change is not logged, because the folder of snapshots takes no file");
            }
        }
        Ok(())
    }

    /// Logs that an operation has ended before its write, if the log has the operation at all.
    fn log_unchanged(&self, mut operation: Operation, report: &mut Report) {
        if !self.is_logged {
            return;
        }
        for subject in &mut operation.subjects {
            subject.state = State::Unchanged;
        }
        operation.state = State::Unchanged;
        operation.snapshot = None;
        self.log_end(&operation, report);
    }

    /// Logs how an operation has ended, and deletes its targets unless a restore still needs them.
    fn log_end(&self, operation: &Operation, report: &mut Report) {
        if let Err(error) = self.session.store().and_then(|store| Ok(log::update(&store, operation)?)) {
            report.notes.push(format!("the log does not show that {} has ended: {error}", operation.id));
        }

        // A restore of the targets finishes an incomplete move.
        if operation.state == State::Incomplete {
            return;
        }
        let Ok(store) = self.session.store() else { return };
        match store.delete(&targets_name(&operation.id)) {
            Ok(()) | Err(StoreError::Missing(_)) => {}
            Err(error) => {
                report.notes.push(format!("cannot delete the targets of {}: {error}", operation.id));
            }
        }
    }
}

fn cannot_save(error: impl std::fmt::Display) -> Error {
    Error::Failed(format!("cannot save a snapshot: {error}"))
}
