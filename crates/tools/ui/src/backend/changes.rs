//! Plans a change for the page, and keeps the plan until the click.

use std::time::Duration;

use milepost_kafka_admin::Target;
use milepost_kafka_admin::plan::Unchanged;
use milepost_kafka_admin::plan::reset::Metadata;
use milepost_ops::change::{self, Approval, Document, Notice, Options, Prepared, Request, Reset};
use milepost_ops::select::Selection;
use milepost_ops::{Error, Remark, Session, clock, quote};
use milepost_positions::Consent;

use super::setup::Subject;
use crate::source::Begin;
use crate::{Apply, Change, ChangeRequest, Problem, Reach};

/// A browser waits for the result, so the page watches a live move for less time than a command.
const WATCH: Duration = Duration::from_secs(15);

pub(super) fn plan(
    mut subject: Subject,
    asked: &ChangeRequest,
    reach: Reach,
    may_apply: bool,
) -> Result<(Change, Option<Apply>), Problem> {
    // A change has the client id of the commands, by which the server knows that a person has confirmed it.
    subject.session.identity.client_id = None;
    let (request, options) = (request(&subject, asked, reach)?, options(&subject, asked)?);
    let mut change = Change { command: command(&subject, asked), ..Change::default() };
    let planned = change::plan(&subject.session, request, &options).and_then(|mut prepared| {
        describe(&subject.session, &mut prepared, &mut change)?;
        if may_apply && !prepared.subjects().is_empty() && prepared.refusals().is_empty() {
            prepared.errors().iter().for_each(|error| subject.session.reporter.note(&error.to_string()));
            return Ok(Some(prepared));
        }
        subject.session.fail(prepared.errors()).map(|()| None)
    });
    change.notes = notes(&subject, &change);
    change.error = planned.as_ref().err().map(Error::to_string);
    let command = change.command.clone();
    let on_click = |prepared| -> Apply {
        Box::new(move |approval| {
            let mut change = Change { command, ..Change::default() };
            let error =
                apply(&subject.session, prepared, approval, &mut change).err().map(|error| error.to_string());
            Change { notes: notes(&subject, &change), error, ..change }
        })
    };
    Ok((change, planned.ok().flatten().map(on_click)))
}

/// All that a command says on standard error. The warnings come last.
fn notes(subject: &Subject, change: &Change) -> Vec<String> {
    let mut notes = subject.notes.take();
    notes.extend(change.warnings.iter().map(ToString::to_string));
    notes
}

fn describe(session: &Session, prepared: &mut Prepared, change: &mut Change) -> Result<(), Error> {
    prepared.take_notes().iter().for_each(|note| session.reporter.note(note));
    change.warnings = Remark::fold(prepared.warnings());
    change.remedies = prepared.refusals().into_iter().map(|refusal| refusal.remedy).collect();
    change.unread = prepared.unread().map(|unread| unread.amount);
    change.forecast = prepared.forecasts()?.pop().map(|forecast| forecast.message);
    if let Document::Moves(moves) = &change.document.insert(prepared.document()).change {
        for one in &moves.readers {
            one.sentences().iter().for_each(|sentence| session.reporter.note(sentence));
        }
    }
    prepared.noop_note().into_iter().for_each(|note| session.reporter.note(note));
    Ok(())
}

fn apply(
    session: &Session,
    prepared: Prepared,
    approval: Approval,
    change: &mut Change,
) -> Result<(), Error> {
    let outcome = prepared.apply(approval, &mut |notice| match notice {
        Notice::Keeper(_) => session.reporter.note(&notice.to_string()),
        // The outcome has it too.
        Notice::Undo(_) => {}
    })?;
    let report = outcome.report;
    (change.document, change.snapshot, change.undo) = (Some(outcome.document), report.snapshot, report.undo);
    change.warnings = Remark::fold(&report.warnings);
    change.resend = report.resend;
    report.notes.iter().chain(&report.keepers).for_each(|note| session.reporter.note(note));
    session.fail(report.errors)
}

fn request(subject: &Subject, asked: &ChangeRequest, reach: Reach) -> Result<Request, Problem> {
    let name = subject.name.clone();
    if asked.skip.is_some() && (asked.target.is_some() || asked.event.is_some() || asked.snapshot.is_some()) {
        return Err(Problem::new("the address names a skip and another change; give only one"));
    }
    if asked.skip.is_some() {
        return Ok(Request::Skip { name, offset: asked.skip.clone() });
    }
    Ok(match (asked.target.clone(), &asked.event, asked.snapshot.clone()) {
        (Some(target), None, None) => {
            check_target(&subject.session, &target, reach)?;
            Request::Reset(Reset {
                selection: Selection::one(&name),
                target,
                all_topics: asked.lane.is_none(),
                metadata: Metadata::Cleared,
                unchanged: Unchanged::Skipped,
            })
        }
        (None, Some(event), None) => {
            let event =
                event.parse().map_err(|why| Problem::new(format!("invalid event {event:?}: {why}")))?;
            Request::Undo { name, event: Some(event) }
        }
        (None, None, Some(snapshot)) if subject.address.is_none() => {
            Request::RestoreGroup { snapshot, group: name }
        }
        (None, None, Some(snapshot)) => Request::Restore { snapshot, names: vec![name] },
        _ => return Err(Problem::new("the address names no change; give a target, such as to=earliest")),
    })
}

fn options(subject: &Subject, asked: &ChangeRequest) -> Result<Options, Problem> {
    let begin = asked.begin.map(|begin| match begin {
        Begin::Earliest => change::Begin::Earliest,
        Begin::Latest => change::Begin::Latest,
    });
    let is_live = asked.live || asked.skip.is_some();
    let mut options = Options {
        only_back: asked.only_back,
        consent: Consent { irreversible: asked.force, recreate: asked.force },
        live: is_live.then(|| change::Live { watch: Some(WATCH), begin, ..change::Live::default() }),
        ..Options::default()
    };
    match (&asked.lane, &subject.address) {
        (Some(lane), None) => options.topics.push(lane.parse().map_err(Problem::new)?),
        (lane, _) => options.lanes.extend(lane.clone()),
    }
    Ok(options)
}

/// The command that does the same; `None` if no shell can pass it.
fn command(Subject { name, session, address, .. }: &Subject, asked: &ChangeRequest) -> Option<String> {
    let mut flags = session.cluster_flags();
    flags.extend(session.timeout.map(|timeout| format!(" --timeout {}", timeout.as_secs_f64())));
    let (command, operands) = match (&asked.target, &asked.snapshot) {
        (Some(target), _) => ("group reset", vec![name, target]),
        (_, Some(snapshot)) => ("group snapshot restore", vec![snapshot, name]),
        _ if asked.skip.is_some() => ("group skip", vec![name]),
        _ => ("group undo", vec![name]),
    };
    flags.extend(asked.skip.iter().map(|offset| quote::flag("--offset", offset)));
    flags.extend(asked.event.iter().map(|event| quote::flag("--event", event)));
    match &asked.lane {
        Some(lane) => flags += &quote::flag(if address.is_none() { "--topic" } else { "--lane" }, lane),
        None => flags.extend((address.is_none() && asked.target.is_some()).then_some(" --all-topics")),
    }
    flags.extend(asked.force.then_some(" --irreversible --recreate"));
    flags.extend(asked.live.then_some(" --live"));
    flags.extend((asked.only_back && asked.target.is_some()).then_some(" --only-back"));
    flags.extend(asked.begin.map(|begin| match begin {
        Begin::Earliest => " --begin-at earliest",
        Begin::Latest => " --begin-at latest",
    }));
    flags.extend([session.history_flag(), session.snapshots_flag()]);
    let operands = operands.iter().map(|operand| operand.as_str());
    operands.clone().all(quote::can_be_passed).then(|| quote::command(command, operands, &flags))
}

/// Files, snapshots and kept histories know no rights, so people get only what the cluster and their roles let them see.
fn check_target(session: &Session, text: &str, reach: Reach) -> Result<(), Problem> {
    let is_shared = session.identity.login.is_none() && reach == Reach::Everything;
    match Target::parse(text, clock::now()) {
        Ok(Target::File(_)) => Err(Problem::new(format!(
            "invalid target {text:?}: the page reads no files; use the command line"
        ))),
        Ok(Target::Snapshot(_)) if !is_shared => Err(of_others(text)),
        Ok(Target::Position(past)) if past.group.is_some() && !is_shared => Err(of_others(text)),
        Ok(Target::Group(_)) if reach == Reach::Limited => Err(of_others(text)),
        _ => Ok(()),
    }
}

pub(super) fn of_others(text: &str) -> Problem {
    Problem::new(format!(
        "invalid target {text:?}: it may have offsets that you may not see; use the command line"
    ))
}
