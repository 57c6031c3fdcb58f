//! What all commands that change positions do around `ops`: they show the plan, ask, and print the result.

use std::io::IsTerminal;

use clap::Args;
use milepost_kafka_admin::{TopicFilter, few, shown_name};
use milepost_ops::Session;
use milepost_ops::change::{self, Approval, Document, Options, Prepared, Request};
use milepost_ops::log::Origin;
use milepost_positions::Consent;

use super::readers::MoveFlags;
use super::{plan_view, words};
use crate::cluster_flags::{ClusterFlags, RecordedFlags, SAFETY_HEADING as HEADING, StoreFlags};
use crate::failure::{Failure, say, say_above};
use crate::report::{IfEmpty, ReportFlags};
use crate::table::Surface;
use crate::visible::visible;
use crate::{confirm, output, terminal};

/// The flags of every change.
#[derive(Debug, Args)]
pub(super) struct ChangeFlags {
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short, help_heading = HEADING)]
    yes: bool,
    /// Show the plan, but change nothing
    #[arg(long, conflicts_with = "yes", help_heading = HEADING)]
    dry_run: bool,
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
        self.run_with(&self.session()?, request, topics, moves, None)
    }

    pub(super) fn session(&self) -> Result<Session, Failure> {
        self.cluster.session_with(&self.recorded, &self.store)
    }

    pub(super) fn run_with(
        &self,
        session: &Session,
        request: Request,
        topics: &[TopicFilter],
        moves: &MoveFlags,
        live: Option<change::Live>,
    ) -> Result<(), Failure> {
        let options = Options {
            topics: topics.to_vec(),
            lanes: moves.lanes.clone(),
            consent: Consent { irreversible: moves.irreversible, recreate: moves.recreate },
            no_snapshot: self.no_snapshot,
            is_unattended: self.yes,
            live,
        };
        let why_empty =
            if let Request::Delete(selection) = &request { Some(selection.why_empty()) } else { None };
        let mut prepared = self.plan(session, request, &options)?;
        let (document, is_noop, refusals) =
            (prepared.document(), prepared.subjects().is_empty(), prepared.refusals());
        plan_view::check_columns(&self.report, &document)?;
        // By address, a refused change shows its plan too.
        if self.dry_run || is_noop || (!refusals.is_empty() && matches!(document, Document::Moves(_))) {
            let if_empty =
                why_empty.filter(|_| prepared.errors().is_empty()).map_or(IfEmpty::Reported, IfEmpty::Say);
            plan_view::show_plan(&self.report, &mut prepared, &document, if_empty)?;
            prepared.noop_note().into_iter().for_each(say);
        }
        // A dry run has the same exit code as the change.
        if self.dry_run {
            return Failure::of_all(prepared.errors());
        }
        Failure::of_all(refusals)?;
        if prepared.needs_approval() {
            self.show_and_ask(session, &mut prepared, &document)?;
        }
        let approval = Approval {
            user: Some(terminal::user(session)),
            origin: Origin::CommandLine,
            reason: self.reason.clone(),
        };
        let outcome = prepared.apply(approval, &mut |notice| self.tell(&notice.to_string()))?;
        let shown = if is_noop { Ok(()) } else { plan_view::show_outcome(&self.report, &outcome) };
        outcome.report.notes.iter().for_each(|note| say(note));
        outcome.report.keepers.iter().for_each(|line| self.tell(line));
        Failure::of_all(outcome.report.errors).and(shown)
    }

    /// Plans the request. A person at a terminal may choose the undo of an open skip instead of that of the last event.
    fn plan(&self, session: &Session, request: Request, options: &Options) -> Result<Prepared, Failure> {
        let undone = if let Request::Undo { name, .. } = &request { Some(name.clone()) } else { None };
        let prepared = change::plan(session, request, options)?;
        let is_asked = !self.yes && !self.dry_run && std::io::stdin().is_terminal();
        let Some((name, event)) = undone.zip(prepared.open_skip).filter(|_| is_asked) else {
            return Ok(prepared);
        };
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

    fn show_and_ask(
        &self,
        session: &Session,
        prepared: &mut Prepared,
        document: &Document,
    ) -> Result<(), Failure> {
        // The result of a deletion repeats its plan.
        let is_deletion = matches!(document, Document::Deletions(_) | Document::Keepers(_));
        if self.report.is_for_people() && !(is_deletion && self.yes) {
            output::print(&plan_view::text(prepared, document, Surface::of_stdout())?)?;
        } else if !self.yes {
            // Standard output is for the document at the end.
            let text = plan_view::text(prepared, document, Surface::of_stderr())?;
            if !text.is_empty() {
                say_above("the plan:", &text);
            }
        }
        if self.yes {
            return Ok(());
        }
        let subjects = prepared.subjects();
        let names = few(subjects.iter().map(|one| one.address.as_deref().unwrap_or(&one.name)));
        let question = match (document, &subjects[..]) {
            (Document::Offsets(_), _) => format!("Change the committed offsets of {names}?"),
            (Document::Moves(_), _) => format!("Move {names}?"),
            (Document::Deletions(_), [one]) => {
                format!("Delete {} and its committed offsets?", shown_name(&one.name))
            }
            (Document::Deletions(_), all) => {
                format!("Delete {} groups and their committed offsets?", all.len())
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
        confirm::ask(
            &question,
            if is_deletion { "nothing was deleted" } else { "nothing was changed" },
            &session.stop,
        )
    }

    /// Prints a line that the user must get. It goes to standard error if standard output is for a document, or fails.
    fn tell(&self, line: &str) {
        if !self.report.is_for_people() || output::print(&format!("{}\n", visible(line))).is_err() {
            say(line);
        }
    }
}

pub(super) fn reason(text: &str) -> Result<String, String> {
    if text.chars().count() > change::REASON_CHARS_MAX {
        return Err(format!("use at most {} characters", change::REASON_CHARS_MAX));
    }
    Ok(text.to_owned())
}
