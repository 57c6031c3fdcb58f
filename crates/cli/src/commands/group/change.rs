//! What all commands that change positions do around `ops`: they show the plan, ask, and print the result.

use std::io::IsTerminal;

use clap::Args;
use milepost_kafka_admin::{TopicFilter, few, shown_name};
use milepost_ops::change::{
    self, Approval, Document, Notice, Options, Outcome, PlanDocument, Prepared, Request,
};
use milepost_ops::log::Origin;
use milepost_ops::{Code, Error, Session};

use super::readers::MoveFlags;
use super::{plan_view, words};
use crate::cluster_flags::{ClusterFlags, RecordedFlags, SAFETY_HEADING as HEADING, StoreFlags};
use crate::failure::{Failure, say, say_above};
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Headings, Surface};
use crate::terminal::say_warnings;
use crate::visible::visible;
use crate::{confirm, output, terminal};

/// The flags of every change.
#[derive(Debug, Args)]
pub(super) struct ChangeFlags {
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short, help_heading = HEADING)]
    pub(super) yes: bool,
    /// Show the plan, but change nothing
    #[arg(long, conflicts_with = "yes", help_heading = HEADING)]
    dry_run: bool,
    /// Refuse a plan, and fail a result, that warns of a possible loss
    #[arg(long, help_heading = HEADING, hide_short_help = true)]
    strict: bool,
    /// Why you make the change; `milepost group operations` shows it
    #[arg(long, value_name = "TEXT", value_parser = reason, help_heading = HEADING, hide_short_help = true)]
    reason: Option<String>,
    /// Do not save a snapshot first; the change cannot be undone then
    #[arg(long, help_heading = HEADING, hide_short_help = true)]
    no_snapshot: bool,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    pub(super) report: ReportFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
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

    pub(super) fn session(&self) -> Result<Session, Failure> {
        self.cluster.session_for_change(&self.recorded, &self.store)
    }

    /// The flags of this struct complete the options.
    pub(super) fn run_with(
        &self,
        session: &Session,
        request: Request,
        options: Options,
    ) -> Result<(), Failure> {
        let options = Options {
            no_snapshot: self.no_snapshot,
            is_unattended: self.yes,
            is_strict: self.strict,
            ..options
        };
        let why_empty =
            if let Request::Delete(selection) = &request { Some(selection.why_empty()) } else { None };
        let mut prepared = self.plan(session, request, &options)?;
        let document = prepared.document();
        let is_noop = prepared.subjects().is_empty();
        let refusals = prepared.refusals();
        plan_view::check_columns(&self.report, &document.change)?;

        // By address, and with --strict, a refused change shows its plan too.
        let shows_refused = refusals
            .iter()
            .any(|refusal| refusal.code == Code::Strict || matches!(document.change, Document::Moves(_)));
        let is_plan_the_result = self.dry_run || is_noop || shows_refused;
        let is_asked = refusals.is_empty() && prepared.needs_approval();
        if !is_noop {
            self.show_clusters(&document)?;
        }
        prepared.take_notes().iter().for_each(|note| say(note));
        if is_plan_the_result {
            let if_empty =
                why_empty.filter(|_| prepared.errors().is_empty()).map_or(IfEmpty::Reported, IfEmpty::Say);
            plan_view::show_plan(&self.report, &mut prepared, &document, if_empty)?;
            prepared.noop_note().into_iter().for_each(say);
        } else if is_asked {
            self.show_plan_to_confirm(&mut prepared, &document)?;
        }
        say_warnings(prepared.warnings());

        // A dry run has the same exit code as the change.
        if self.dry_run {
            return Failure::of_all(prepared.errors());
        }
        Failure::of_all(refusals.into_iter().map(Error::Refused).collect())?;
        if is_asked && !self.yes {
            ask(session, &prepared, &document.change)?;
        }

        let approval = Approval {
            user: Some(terminal::user(session)),
            origin: Origin::CommandLine,
            reason: self.reason.clone(),
        };
        let outcome =
            prepared.apply(approval, &mut |notice| self.tell_before_write(&notice, &document.change))?;
        let shown = if is_noop { Ok(()) } else { plan_view::show_outcome(&self.report, &outcome) };
        self.tell_after_write(&outcome);
        Failure::of_all(outcome.report.errors).and(shown)
    }

    /// The first line of a plan. Documents have a field for it.
    fn show_clusters(&self, document: &PlanDocument) -> Result<(), Failure> {
        let line = plan_view::clusters(&document.fields.clusters);
        if self.report.is_for_any_words() && self.report.headings() == Headings::Shown {
            return output::print(&format!("{}\n", visible(&line)));
        }
        if self.report.is_for_people() || !(self.yes || self.dry_run) {
            say(&line);
        }
        Ok(())
    }

    fn tell_before_write(&self, notice: &Notice, document: &Document) {
        if !matches!(notice, Notice::Undo(_)) || !self.prints_undo_last(document) {
            self.tell(&notice.to_string());
        }
    }

    /// A move in another system takes several steps, and whoever kills it needs the undo. One commit is written or not.
    fn prints_undo_last(&self, document: &Document) -> bool {
        self.report.is_for_people() && !matches!(document, Document::Moves(_))
    }

    fn tell_after_write(&self, Outcome { report, document, .. }: &Outcome) {
        if let Some(undo) = report.undo.as_ref().filter(|_| self.prints_undo_last(&document.change)) {
            self.tell(&Notice::Undo(undo.clone()).to_string());
        }
        if let Some(resend) = &report.resend {
            self.tell(&format!("to send the other skipped records to a TOPIC: {resend}"));
        }
        report.notes.iter().for_each(|note| say(note));
        report.keepers.iter().for_each(|line| self.tell(line));
        say_warnings(&report.warnings);
    }

    /// Plans the request. A person at a terminal may choose the undo of an open skip instead of that of the last event.
    fn plan(&self, session: &Session, request: Request, options: &Options) -> Result<Prepared, Failure> {
        let undone = if let Request::Undo { name, .. } = &request { Some(name.clone()) } else { None };
        let mut prepared = change::plan(session, request, options)?;
        let is_asked = !self.yes && !self.dry_run && std::io::stdin().is_terminal();
        let Some((name, event)) = undone.zip(prepared.open_skip).filter(|_| is_asked) else {
            return Ok(prepared);
        };
        // The notes name that event, and the question needs them.
        prepared.take_notes().iter().for_each(|note| say(note));
        match confirm::ask(
            &format!("Plan the undo of {event} instead?"),
            "nothing was changed",
            &session.stop,
        ) {
            Ok(()) => Ok(change::plan(session, Request::Undo { name, event: Some(event) }, options)?),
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
            return output::print(&plan_view::text(
                &self.report,
                prepared,
                &document.change,
                Surface::of_stdout(),
            )?);
        }
        if self.yes {
            return Ok(());
        }
        // Standard output is for the document at the end.
        let text = plan_view::text(&self.report, prepared, &document.change, Surface::of_stderr())?;
        if !text.is_empty() {
            say_above("the plan:", &text);
        }
        Ok(())
    }

    /// Prints a line that the user must get. It goes to standard error if standard output is for a document, or fails.
    fn tell(&self, line: &str) {
        if !self.report.is_for_people() || output::print(&format!("{}\n", visible(line))).is_err() {
            say(line);
        }
    }
}

const fn is_deletion(document: &Document) -> bool {
    matches!(document, Document::Deletions(_) | Document::Keepers(_))
}

fn ask(session: &Session, prepared: &Prepared, document: &Document) -> Result<(), Failure> {
    let subjects = prepared.subjects();
    let names = few(subjects.iter().map(|subject| subject.address.as_deref().unwrap_or(&subject.name)));
    let skipping =
        prepared.unread().map(|unread| format!(", and SKIP {}", unread.amount)).unwrap_or_default();
    let question = match (document, &subjects[..]) {
        (Document::Offsets(_), _) => format!("Change the committed offsets of {names}{skipping}?"),
        (Document::Moves(_), _) => format!("Move {names}{skipping}?"),
        (Document::Deletions(_), [only]) => {
            format!("Delete {} and its committed offsets?", shown_name(&only.name))
        }
        (Document::Deletions(_), all) => format!("Delete {} groups and their committed offsets?", all.len()),
        (Document::Retention(_), [only]) if !only.lanes.is_empty() => {
            format!("Commit the offsets of {names} again, with this retention?")
        }
        (Document::Retention(_), _) => format!("Shorten the retention of {names}?"),
        (Document::Members(plan), _) => match plan.pause_ms {
            Some(ms) => format!("Pause {names} for {}?", words::duration(ms)),
            None => format!("Remove these members from {names}?"),
        },
        (Document::Protection(_), _) => format!("Change the protection of {names}?"),
        (Document::Keepers(_), _) => format!(
            "Release {names}? Its move can then no longer be undone, and the records that only it holds are deleted."
        ),
    };
    let otherwise = if is_deletion(document) { "nothing was deleted" } else { "nothing was changed" };
    confirm::ask(&question, otherwise, &session.stop)
}

pub(super) fn reason(text: &str) -> Result<String, String> {
    if text.chars().count() > change::REASON_CHARS_MAX {
        return Err(format!("use at most {} characters", change::REASON_CHARS_MAX));
    }
    Ok(text.to_owned())
}
