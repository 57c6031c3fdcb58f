//! What all commands that change positions do around `ops`: they show the plan, ask, and print the result.

use clap::Args;
use milepost_kafka_admin::{TopicFilter, few, shown_name};
use milepost_model::words::format_ms;
use milepost_ops::change::{
    self, Approval, Begin, Document, Live, MissingMembers, Notice, Options, Outcome, PlanDocument, Prepared,
    Request,
};
use milepost_ops::log::{Origin, State};
use milepost_ops::{Code, Error, Remark, Remedy, Session};

use super::readers::MoveFlags;
use super::refusal::Attempt;
use super::{partitions_view, plan_view};
use crate::cluster_flags::{ClusterFlags, RecordedFlags, SAFETY_HEADING as HEADING, StoreFlags};
use crate::consent::AcceptFlags;
use crate::failure::{Failure, say, say_above, say_all};
use crate::host;
use crate::other_tools;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Headings, Surface};
use crate::terminal::say_warnings;
use crate::typed::TypedCommand;
use crate::visible::visible;
use crate::{confirm, output, terminal};

/// The flags of every change.
#[derive(Debug, Args)]
pub(crate) struct ChangeFlags {
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short, help_heading = HEADING)]
    pub(crate) yes: bool,
    /// Show the plan, but change nothing
    #[arg(long, conflicts_with = "yes", help_heading = HEADING)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) accept: AcceptFlags,
    /// Why you make the change; `milepost group operations` shows it
    #[arg(long, value_name = "TEXT", value_parser = parse_reason, help_heading = HEADING, hide_short_help = true)]
    pub(crate) reason: Option<String>,
    /// Save no snapshot; only a Kafka group's history can undo the change
    #[arg(long, help_heading = HEADING, hide_short_help = true)]
    pub(crate) no_snapshot: bool,
    #[command(flatten)]
    pub(crate) store: StoreFlags,
    #[command(flatten)]
    pub(crate) recorded: RecordedFlags,
    #[command(flatten)]
    pub(crate) report: ReportFlags,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
}

impl ChangeFlags {
    pub(super) fn run(
        &self,
        request: Request,
        topics: &[TopicFilter],
        moves: &MoveFlags,
    ) -> Result<(), Failure> {
        self.run_with(&self.session()?, request, moves.options(topics))
    }

    pub(crate) fn session(&self) -> Result<Session, Failure> {
        let mut session = self.cluster.session_for_change(&self.recorded, &self.store)?;
        session.is_brief = self.report.is_default_table();
        Ok(session)
    }

    /// How long a live change waits for busy members by default. A person can end the wait.
    pub(super) fn missing_members(&self) -> MissingMembers {
        if self.yes { MissingMembers::default() } else { MissingMembers::WaitFor(MissingMembers::LONG_WAIT) }
    }

    /// Plans the change, shows the plan, asks for confirmation, applies the change and prints the result.
    ///
    /// These flags replace the corresponding fields of `options`.
    #[expect(clippy::needless_pass_by_value, reason = "every command hands over its request")]
    pub(crate) fn run_with(
        &self,
        session: &Session,
        request: Request,
        options: Options,
    ) -> Result<(), Failure> {
        let mut options = Options {
            no_snapshot: self.no_snapshot,
            is_unattended: self.yes,
            accepted: self.accept.accept.clone(),
            is_like_kafka: other_tools::is_kafkas_tool(),
            ..options
        };
        loop {
            let Some(outdated) = self.run_once(session, &request, &mut options)? else { return Ok(()) };
            if self.yes {
                return Err(Error::Refused(outdated).into());
            }
            say(&outdated.message);
        }
    }

    /// Makes one plan, and applies it. Returns the refusal of a plan that has become outdated meanwhile.
    fn run_once(
        &self,
        session: &Session,
        request: &Request,
        options: &mut Options,
    ) -> Result<Option<Remark>, Failure> {
        let why_empty = match request {
            Request::Delete(selection) => Some(selection.why_empty()),
            _ => None,
        };
        let mut prepared = self.plan(session, request, options)?;
        let document = prepared.document();
        let is_noop = prepared.is_noop();
        let refusals = prepared.refusals();
        plan_view::check_columns(&self.report, &document.change)?;

        // A refused change shows its plan too, if it moves readers by address or if the refusal is about its
        // rows.
        let is_move_by_address = matches!(document.change, Document::Moves(_));
        let shows_refused_plan =
            refusals.iter().any(|refusal| is_about_rows(refusal.code) || is_move_by_address);
        let is_plan_the_result = self.dry_run || is_noop || shows_refused_plan;
        let needs_confirmation = refusals.is_empty() && prepared.needs_approval();

        if !is_noop {
            self.show_clusters(&document)?;
        }
        say_all(prepared.take_notes());
        if is_plan_the_result {
            let if_empty = match why_empty {
                Some(why_empty) if prepared.errors().is_empty() => IfEmpty::Say(why_empty),
                _ => IfEmpty::Reported,
            };
            plan_view::show_plan(&self.report, &mut prepared, &document, if_empty)?;
            if let Some(note) = prepared.noop_note() {
                say(note);
            }
        } else if needs_confirmation {
            self.show_plan_to_confirm(&mut prepared, &document)?;
        }
        say_warnings(prepared.warnings());

        // A dry run has the same exit code as the change.
        if !refusals.is_empty() {
            return Err(Attempt::new(session, request, options).refuse_plan(&prepared));
        }
        if self.dry_run {
            return Failure::report_all(prepared.errors()).map(|()| None);
        }
        if needs_confirmation && !self.yes {
            ask_for_confirmation(session, &prepared, &document)?;
        }

        let approval = Approval {
            user: Some(terminal::user(session)),
            origin: Origin::CommandLine,
            reason: self.reason.clone(),
        };
        let outcome =
            match prepared.apply(approval, &mut |notice| self.tell_before_write(&notice, &document.change)) {
                Err(Error::Refused(refusal)) if refusal.code == Code::Outdated => return Ok(Some(refusal)),
                Err(Error::Refused(refusal)) => {
                    return Err(Attempt::new(session, request, options).refuse(&refusal));
                }
                result => result?,
            };

        // The user must get the undo command and the errors of the change, even if the result cannot be
        // printed.
        let printed = if is_noop { Ok(()) } else { plan_view::show_outcome(&self.report, &outcome) };
        self.tell_after_write(&outcome);
        // A pause learns only during its write that a member stays busy.
        if let [Error::Refused(refusal)] = &outcome.report.errors[..] {
            return Err(Attempt::new(session, request, options).refuse(refusal));
        }
        let is_unsettled = outcome.report.is_unsettled;
        Failure::report_all(outcome.report.errors)
            .map_err(|failure| if is_unsettled { failure.unsettled() } else { failure })?;
        printed.map(|()| None)
    }

    /// Prints the first line of a plan, which names the clusters. JSON and YAML have a field for the clusters
    /// instead.
    fn show_clusters(&self, document: &PlanDocument) -> Result<(), Failure> {
        let line = plan_view::clusters(&document.fields.clusters);
        if self.report.is_default_table() && self.report.headings() == Headings::Shown {
            return output::print(&format!("{}\n", visible(&line)));
        }
        if self.report.is_for_people() || !(self.yes || self.dry_run) {
            say(&line);
        }
        Ok(())
    }

    fn tell_before_write(&self, notice: &Notice, document: &Document) {
        if matches!(notice, Notice::Undo { .. }) && self.prints_undo_last(document) {
            return;
        }
        self.tell(&notice.to_string());
    }

    /// Whether the undo command is printed after the result, and not before the write.
    ///
    /// A change may take several steps, and a user who kills it halfway must have the undo command already.
    /// A single commit in Kafka is either written or not, so there the undo command can wait.
    fn prints_undo_last(&self, document: &Document) -> bool {
        let has_several_steps = match document {
            Document::Moves(_) => true,
            Document::Offsets(change) => change.has_further_moves(),
            _ => false,
        };
        self.report.is_for_people() && !has_several_steps
    }

    fn tell_after_write(&self, Outcome { report, document, state, .. }: &Outcome) {
        if let Some(undo) = &report.undo
            && *state != State::Unchanged
            && self.prints_undo_last(&document.change)
        {
            self.tell(&format!("undo: {undo}"));
        }
        if let Some(resend) = &report.resend {
            self.tell(&format!("to send the other skipped records to a TOPIC: {resend}"));
        }
        say_all(&report.notes);
        for line in &report.keepers {
            self.tell(line);
        }
        say_warnings(&report.warnings);
    }

    /// Plans the request. A person at a terminal is asked for the choices that the plan needs.
    fn plan(&self, session: &Session, request: &Request, options: &mut Options) -> Result<Prepared, Failure> {
        let mut prepared = plan_or_refuse(session, request, options)?;
        let can_ask = !self.yes && !self.dry_run && host::is_terminal(&std::io::stdin());
        if !can_ask {
            return Ok(prepared);
        }

        // The plan and its question then say that the consumers are interrupted.
        let needs_live = prepared.refusals().iter().any(|refusal| refusal.remedy == Remedy::Live);
        if needs_live && TypedCommand::new().is_some_and(|typed| typed.with(&["--live"]).is_valid()) {
            options.live = Some(Live::new(None, self.missing_members()));
            prepared = plan_or_refuse(session, request, options)?;
        }

        let refusals = prepared.refusals();
        if !refusals.is_empty() && refusals.iter().all(|refusal| refusal.code == Code::NeedsBegin) {
            options.begin = Some(ask_where_to_begin(session, &refusals)?);
            return plan_or_refuse(session, request, options);
        }

        // An undo takes back the last event by default, but the group may have an open skip in another.
        let (Request::Undo { name, .. }, Some(event)) = (request, prepared.open_skip) else {
            return Ok(prepared);
        };
        // The notes describe the open skip, so they come before the question.
        say_all(prepared.take_notes());
        let question = format!("Plan the undo of {event} instead?");
        match confirm::ask(&question, "nothing was changed", &session.stop) {
            Ok(()) => {
                plan_or_refuse(session, &Request::Undo { name: name.clone(), event: Some(event) }, options)
            }
            // Ctrl-C ends the command, whereas "no" keeps the first plan.
            Err(failure) if session.stop.is_set() => Err(failure),
            Err(_) => Ok(prepared),
        }
    }

    fn show_plan_to_confirm(&self, prepared: &mut Prepared, document: &PlanDocument) -> Result<(), Failure> {
        // The result of a deletion repeats its plan.
        if self.yes && is_deletion(&document.change) {
            return Ok(());
        }
        if self.report.is_for_people() {
            output::print(&plan_view::text(
                &self.report,
                prepared,
                &document.change,
                Surface::for_stdout(),
            )?)?;
            // A forecast takes round trips, and helps only somebody who has yet to decide.
            return if self.yes { Ok(()) } else { output::print(&plan_view::forecasts(prepared)?) };
        }
        if self.yes {
            return Ok(());
        }
        // Standard output is for the document at the end.
        let text = plan_view::text(&self.report, prepared, &document.change, Surface::for_stderr())?
            + &plan_view::forecasts(prepared)?;
        if !text.is_empty() {
            say_above("the plan:", &text);
        }
        Ok(())
    }

    /// Prints a line that the user must get. It goes to standard error if standard output is for a document,
    /// or fails.
    fn tell(&self, line: &str) {
        if !self.report.is_for_people() || output::print(&format!("{}\n", visible(line))).is_err() {
            say(line);
        }
    }
}

fn plan_or_refuse(session: &Session, request: &Request, options: &Options) -> Result<Prepared, Failure> {
    change::plan(session, request.clone(), options).map_err(|error| match error {
        Error::Refused(refusal) => Attempt::new(session, request, options).refuse(&refusal),
        Error::Failed(_) => error.before_write().into(),
        other => other.into(),
    })
}

const fn is_about_rows(code: Code) -> bool {
    matches!(code, Code::NotAccepted | Code::NeedsBegin | Code::NoTarget)
}

fn ask_where_to_begin(session: &Session, refusals: &[Remark]) -> Result<Begin, Failure> {
    say_all(refusals.iter().map(|refusal| &refusal.message));
    let prompt = "Type earliest to read them, however old, or latest to read only new ones:";
    match confirm::answer(prompt, &session.stop)?.as_str() {
        "earliest" => Ok(Begin::Earliest),
        "latest" => Ok(Begin::Latest),
        _ => Err(Failure::Failed("nothing was changed".to_owned())),
    }
}

const fn is_deletion(document: &Document) -> bool {
    matches!(document, Document::Deletions(_) | Document::Keepers(_))
}

fn ask_for_confirmation(session: &Session, prepared: &Prepared, plan: &PlanDocument) -> Result<(), Failure> {
    let document = &plan.change;
    let addresses: Vec<&str> = plan.fields.clusters.iter().map(|cluster| cluster.address.as_str()).collect();
    let cluster = addresses.join(" and ");
    let subjects = prepared.subjects();
    let names = few(subjects.iter().map(|subject| subject.address.as_deref().unwrap_or(&subject.name)));
    let skipping =
        prepared.unread().map(|unread| format!(", and SKIP {}", unread.amount)).unwrap_or_default();
    let question = match (document, &subjects[..]) {
        (Document::Offsets(_), _) if prepared.deletes_offsets() => {
            format!("Delete these committed offsets of {names} on {cluster}{skipping}?")
        }
        (Document::Offsets(_), _) if prepared.interrupts() => {
            format!("Change the committed offsets of {names} while its consumers run{skipping}?")
        }
        (Document::Offsets(_), _) => format!("Change the committed offsets of {names}{skipping}?"),
        (Document::Moves(plan), _) if plan.readers.iter().any(|reader| reader.keeper.is_some()) => {
            format!("Move {names} with a keeper{skipping}?")
        }
        (Document::Moves(_), _) => format!("Move {names}{skipping}?"),
        (Document::Deletions(_), [only]) => {
            format!("Delete {} and its committed offsets on {cluster}?", shown_name(&only.name))
        }
        (Document::Deletions(_), all) => {
            format!("Delete {} groups and their committed offsets on {cluster}?", all.len())
        }
        (Document::Retention(_), [only]) if !only.lanes.is_empty() => {
            format!("Commit the offsets of {names} again, with this retention?")
        }
        (Document::Retention(_), _) => format!("Shorten the retention of {names}?"),
        (Document::Members(plan), _) => match plan.pause_ms {
            Some(ms) => format!("Pause {names} for {}?", format_ms(ms)),
            None => format!("Remove these members from {names}?"),
        },
        (Document::Partitions(plan), _) => partitions_view::question(plan),
        (Document::Protection(_), _) => format!("Change the protection of {names}?"),
        (Document::Keepers(_), _) => format!(
            "Release {names} on {cluster}? Its move can then no longer be undone, and the records that only it holds are deleted."
        ),
    };
    let otherwise = if is_deletion(document) { "nothing was deleted" } else { "nothing was changed" };
    confirm::ask(&question, otherwise, &session.stop)
}

pub(crate) fn parse_reason(text: &str) -> Result<String, String> {
    if text.chars().count() > change::REASON_CHARS_MAX {
        return Err(format!("use at most {} characters", change::REASON_CHARS_MAX));
    }
    Ok(text.to_owned())
}
