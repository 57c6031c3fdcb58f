//! Runs commands for the page, from their own flags and with their own code.
//!
//! A change is one run of `group reset`, `group undo` or `group snapshot restore`. It waits at its question while the page shows its
//! plan, so what it then writes is that plan.

use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use clap::Parser;
use milepost_admin::Target;
use milepost_positions::Address;
use milepost_ui::{Apply, Change, Document, Problem, Wish};
use serde_json::Value;

use super::source::{Principal, problem};
use crate::cluster_flags::ClusterFlags;
use crate::commands::doctor::{self, Checked, Doctor};
use crate::commands::group::{self, Group};
use crate::embedded::{self, Ask, Identity, Told};
use crate::failure::Failure;
use crate::pipeline::Pipeline;
use crate::{clock, quote};

/// How long a plan waits for its answer.
const PLAN_LIFETIME: Duration = Duration::from_secs(600);
/// That of a main thread, which the commands usually have.
const STACK_BYTES: usize = 8 << 20;

/// A reader as commands name it.
pub(super) struct Subject<'a> {
    pub(super) operand: String,
    pub(super) flags: &'a ClusterFlags,
    /// `None` for a group.
    pub(super) address: Option<Address>,
}

#[derive(Parser)]
enum Parsed {
    #[command(subcommand)]
    Group(Box<Group>),
    Doctor(Box<Doctor>),
}

/// A command line in parts.
#[derive(Clone)]
struct Line {
    name: &'static str,
    operands: Vec<String>,
    flags: Vec<(&'static str, Option<String>)>,
}

impl Line {
    fn new(name: &'static str, operands: &[&str], cluster: &ClusterFlags) -> Self {
        let operands = operands.iter().map(|operand| (*operand).to_owned()).collect();
        Self { name, operands, flags: Vec::new() }.with_all(cluster.pairs())
    }

    fn with(mut self, flag: &'static str, value: Option<&str>) -> Self {
        self.flags.push((flag, value.map(str::to_owned)));
        self
    }

    fn with_all(self, pairs: impl IntoIterator<Item = (&'static str, String)>) -> Self {
        pairs.into_iter().fold(self, |line, (flag, value)| line.with(flag, Some(&value)))
    }

    /// With the flags for the history and the snapshots.
    fn with_past(self, principal: &Principal) -> Self {
        self.with_all(principal.setup.recorded.pair()).with_all(principal.setup.store.pair())
    }

    /// As a person would type it; `None` if no shell can pass it.
    fn typed(&self) -> Option<String> {
        let flag = |(name, value): &(&str, Option<String>)| {
            value.as_ref().map_or_else(|| format!(" {name}"), |value| quote::flag(name, value))
        };
        let flags: String = self.flags.iter().map(flag).collect();
        let can_be_typed = self.operands.iter().all(|operand| quote::can_be_passed(operand));
        can_be_typed.then(|| quote::command(self.name, self.operands.iter().map(String::as_str), &flags))
    }

    /// No value can become a flag.
    fn parse(&self) -> Result<Parsed, Failure> {
        let flag = |(name, value): &(&str, Option<String>)| {
            value.as_ref().map_or_else(|| (*name).to_owned(), |value| format!("{name}={value}"))
        };
        let words = ["milepost"].into_iter().chain(self.name.split(' ')).map(str::to_owned);
        let words =
            words.chain(self.flags.iter().map(flag)).chain(["--format=json".to_owned(), "--".to_owned()]);
        Parsed::try_parse_from(words.chain(self.operands.clone())).map_err(|error| {
            let text = error.to_string();
            Failure::Usage(text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned())
        })
    }

    fn run(&self) -> Result<(), Failure> {
        match self.parse()? {
            Parsed::Group(mut command) => group::run(&mut command),
            Parsed::Doctor(command) => doctor::run(&command),
        }
    }
}

/// What the thread of a command reports.
enum Event {
    Asks(Told),
    Ended(Result<(), Failure>, Told),
}

/// Starts a command. It gets the answer to its question from `answer`.
fn start(line: Line, identity: Identity, answer: Option<Receiver<()>>) -> Result<Receiver<Event>, Problem> {
    let (sender, events) = mpsc::channel();
    let work = move || {
        let asks = sender.clone();
        let ask = answer.map(|answer| {
            Box::new(move |told| {
                asks.send(Event::Asks(told)).is_ok() && answer.recv_timeout(PLAN_LIFETIME).is_ok()
            }) as Ask
        });
        let (result, told) = embedded::run(identity, ask, || line.run());
        // Nobody waits for the end of a plan that was given up.
        let _ = sender.send(Event::Ended(result, told));
    };
    let started = thread::Builder::new().name("command".to_owned()).stack_size(STACK_BYTES).spawn(work);
    started.map(|_| events).map_err(|error| Problem::new(format!("cannot start a thread: {error}")))
}

fn end(events: &Receiver<Event>) -> (Result<(), Failure>, Told) {
    match events.recv() {
        Ok(Event::Ended(result, told)) => (result, told),
        Ok(Event::Asks(_)) | Err(_) => {
            (Err(Failure::Failed("the command has failed; this is a bug".to_owned())), Told::default())
        }
    }
}

pub(super) fn document(
    principal: &Principal,
    subject: &Subject<'_>,
    document: &Document,
) -> Result<Value, Problem> {
    let line = |name| Line::new(name, &[&subject.operand], subject.flags);
    let line = match document {
        Document::Describe => line("group describe"),
        Document::Members => line("group members"),
        Document::History => line("group history").with_past(principal),
        Document::Forecast => line("group forecast").with_past(principal),
        Document::Peek(lane) => line("group peek").with_all(lane.clone().map(|lane| ("--topic", lane))),
        Document::Doctor => line("doctor").with_past(principal),
    };
    let (result, told) = end(&start(line, principal.reading(), None)?);
    // A document names what it lacks, so it counts even if the command fails after it.
    serde_json::from_slice(&told.output).map_err(|error| match result {
        Err(failure) => problem(failure),
        Ok(()) => Problem::new(format!("the command wrote no document: {error}")),
    })
}

fn check(
    principal: &Principal,
    line: Line,
    work: impl FnOnce(&Doctor) -> Result<Checked, Failure>,
) -> Result<Checked, Problem> {
    let checked = || match line.with_past(principal).parse()? {
        Parsed::Doctor(doctor) => work(&doctor),
        Parsed::Group(_) => unreachable!("the line is one of doctor"),
    };
    let (checked, told) = embedded::run(principal.reading(), None, checked);
    let mut checked = checked.map_err(problem)?;
    checked.notes = told.messages;
    Ok(checked)
}

pub(super) fn check_cluster(
    principal: &Principal,
    flags: &ClusterFlags,
    group: Option<&str>,
) -> Result<Checked, Problem> {
    check(principal, Line::new("doctor", group.as_slice(), flags), Doctor::check_cluster)
}

pub(super) fn check_readers(principal: &Principal, pipeline: &Pipeline) -> Result<Checked, Problem> {
    check(principal, Line::new("doctor", &[], &principal.setup.flags), |doctor| {
        doctor.check_readers(pipeline)
    })
}

pub(super) fn plan(
    principal: &Principal,
    subject: &Subject<'_>,
    wish: &Wish,
    may_apply: bool,
) -> Result<(Change, Option<Apply>), Problem> {
    let line = line_of(principal, subject, wish)?;
    let (command, identity) = (line.typed(), Identity { client_id: None, ..principal.reading() });
    let (yes, answer) = mpsc::channel();
    let events = if may_apply {
        start(line, identity, Some(answer))?
    } else {
        start(line.with("--dry-run", None), identity, None)?
    };
    let planned = |told: Told, error| Change {
        command,
        document: told.plan,
        forecast: told.forecast,
        notes: told.messages,
        error,
    };
    match events.recv() {
        Ok(Event::Asks(told)) => {
            let apply = move || match yes.send(()) {
                Ok(()) => applied(end(&events)),
                Err(_) => Change {
                    error: Some("nothing was changed: the plan is too old; plan again".to_owned()),
                    ..Change::default()
                },
            };
            Ok((planned(told, None), Some(Box::new(apply))))
        }
        Ok(Event::Ended(result, told)) => {
            Ok((planned(told, result.err().map(|failure| problem(failure).words)), None))
        }
        Err(_) => Err(Problem::new("the command has failed; this is a bug")),
    }
}

fn applied((result, mut told): (Result<(), Failure>, Told)) -> Change {
    // The document has that command too.
    told.messages.retain(|message| !message.starts_with("undo: "));
    let error = result.err().map(|failure| problem(failure).words);
    Change {
        document: serde_json::from_slice(&told.output).ok(),
        notes: told.messages,
        error,
        ..Change::default()
    }
}

fn line_of(principal: &Principal, subject: &Subject<'_>, wish: &Wish) -> Result<Line, Problem> {
    let (name, flags, is_group) = (subject.operand.as_str(), subject.flags, subject.address.is_none());
    let mut line = match (&wish.target, &wish.event, &wish.snapshot) {
        (Some(target), None, None) => {
            check_target(principal, target)?;
            let line = Line::new("group reset", &[name, target], flags);
            if is_group && wish.lane.is_none() { line.with("--all-topics", None) } else { line }
        }
        (None, Some(event), None) => Line::new("group undo", &[name], flags).with("--event", Some(event)),
        (None, None, Some(snapshot)) if !principal.may_restore(snapshot) => return Err(others(snapshot)),
        (None, None, Some(snapshot)) => {
            let loaded = principal.setup.store.store().map_err(problem)?.load(snapshot);
            // The command would take the name of a group for that of a reader in any other system.
            if loaded.is_ok_and(|loaded| loaded.readers.is_empty() != is_group) {
                return Err(Problem::new(format!("the snapshot {snapshot} belongs to another system")));
            }
            Line::new("group snapshot restore", &[snapshot, name], flags)
        }
        _ => return Err(Problem::new("the address names no change; give a target, such as to=earliest")),
    };
    line = line.with_all(wish.lane.clone().map(|lane| (if is_group { "--topic" } else { "--lane" }, lane)));
    if wish.is_drastic {
        line = line.with("--irreversible", None).with("--recreate", None);
    }
    Ok(line.with_past(principal))
}

/// Files, snapshots and kept histories know no rights, so people get only what the cluster lets them see.
fn check_target(principal: &Principal, text: &str) -> Result<(), Problem> {
    let is_shared = principal.login.is_none();
    match Target::parse(text, clock::now()) {
        Ok(Target::File(_)) => Err(Problem::new(format!(
            "invalid target {text:?}: the page reads no files; use the command line"
        ))),
        Ok(Target::Snapshot(_)) if !is_shared => Err(others(text)),
        Ok(Target::Position(past)) if past.group.is_some() && !is_shared => Err(others(text)),
        _ => Ok(()),
    }
}

fn others(text: &str) -> Problem {
    Problem::new(format!(
        "invalid target {text:?}: it may have offsets that you may not see; use the command line"
    ))
}
