//! Plans a change for the page, and keeps the plan until the click.
//!
//! A [`Subject`] is the reader to change, with the person's session. A *live* move changes the offsets of a
//! group while its consumers run.

use std::time::Duration;

use milepost_kafka_admin::plan::reset::Metadata;
use milepost_kafka_admin::plan::{Deletion, Unchanged};
use milepost_kafka_admin::{Target, TopicFilter};
use milepost_model::words::format_duration;
use milepost_ops::change::{
    self, Approval, Document, MissingMembers, Notice, Options, Prepared, Request, Reset,
};
use milepost_ops::select::Selection;
use milepost_ops::{Code, Error, Remark, Session, quote};
use milepost_positions::Consent;

use super::setup::Subject;
use super::{records, topics};
use crate::change_request::{Begin, BusyMembers, Delete};
use crate::{Apply, Cause, Change, ChangeRequest, Grant, Problem, Reach};

/// A person waits for the result, so the page watches a live move for less time than a command.
const WATCH: Duration = Duration::from_secs(15);

/// Plans the change that a person asks for.
///
/// Returns the description of the plan. If the grant allows it and nothing speaks against the plan, it also
/// returns the function that applies the plan. A failure of the planning is part of the description; only an
/// invalid request is an error.
pub(super) fn plan(
    mut subject: Subject,
    asked: &ChangeRequest,
    grant: &Grant,
) -> Result<(Change, Option<Apply>), Problem> {
    let Grant { reach, may_apply, .. } = *grant;
    check_grant(&subject, asked, grant)?;

    let mut lanes = topics::named_by(&subject, asked, reach)?;
    if !grant.may_add_topics && subject.is_group() {
        let own_topics = topics::own_topics(&subject, asked)?;
        if asked.lane.is_none() {
            for topic in lanes.extract_if(.., |topic| !own_topics.contains(topic)) {
                let note = format!("{topic} is left out, because the group has no offset there");
                subject.session.reporter.note(&note);
            }
        }
        subject.session.writable_topics = Some(own_topics);
        refuse_new_topics(&subject.session, lanes.iter().map(String::as_str))?;
    }

    // A change has the client id of the commands, by which the server knows that a person has confirmed it.
    subject.session.identity.client_id = None;
    let request = ops_request(&subject, asked, &lanes, reach)?;
    let options = ops_options(&subject, asked, &lanes)?;

    let begins_at_start = asked.begin.is_some();
    let command = equivalent_command(&subject, asked, &lanes);
    let mut change = Change { command, begins_at_start, ..Change::default() };
    let prepared = prepare(&subject.session, request, &options, may_apply, &mut change);
    change.notes = take_notes(&subject, &change);
    change.error = prepared.as_ref().err().map(Error::to_string);

    let Ok(Some(prepared)) = prepared else { return Ok((change, None)) };
    let command = change.command.clone();
    let on_click: Apply = Box::new(move |approval, on_snapshot| {
        let mut applied = Change { command, begins_at_start, ..Change::default() };
        let result = apply(&subject.session, prepared, approval, on_snapshot, &mut applied);
        if let Err(Error::Refused(refusal)) = &result {
            applied.is_outdated = refusal.code == Code::Outdated;
            applied.remedies = vec![refusal.remedy.clone()];
        }
        applied.error = result.err().map(|error| error.to_string());
        applied.notes = take_notes(&subject, &applied);
        applied
    });
    Ok((change, Some(on_click)))
}

/// Refuses a request that would show records or a snapshot which the person may not see.
fn check_grant(subject: &Subject, asked: &ChangeRequest, grant: &Grant) -> Result<(), Problem> {
    // No ACL or role guards a snapshot.
    let may_see_everything = subject.session.identity.login.is_none() && grant.reach == Reach::Everything;
    if let Some(snapshot) = &asked.snapshot
        && !may_see_everything
        && !grant.is_own_snapshot
    {
        return Err(forbidden_target(snapshot));
    }

    if asked.skip.is_none() {
        return Ok(());
    }
    let Some(permit) = &grant.records else {
        return Err(Problem::with_cause(Cause::Forbidden, "a skip needs the right to see records"));
    };
    if subject.is_group() {
        // Without a partition, the planner would look for the record in all topics.
        let lane =
            asked.lane.as_deref().ok_or_else(|| Problem::invalid("a skip needs lane=TOPIC:PARTITION"))?;
        records::permitted_lane(subject, permit, lane)?;
    }
    Ok(())
}

/// Refuses lanes outside the topics to which roles confine the session.
fn refuse_new_topics<'a>(session: &Session, lanes: impl Iterator<Item = &'a str>) -> Result<(), Error> {
    let Some(own_topics) = &session.writable_topics else { return Ok(()) };
    for lane in lanes {
        let TopicFilter { topic, .. } = lane.parse().map_err(Error::Usage)?;
        if !own_topics.contains(&topic) {
            return Err(Error::Failed(format!(
                "the group has no offset in the topic {topic:?}, and roles forbid a first one here; \
                 choose one of its topics, or use the command line"
            )));
        }
    }
    Ok(())
}

/// Makes the plan, and describes it in `change`. Returns the plan only if it may be applied.
fn prepare(
    session: &Session,
    request: Request,
    options: &Options,
    may_apply: bool,
    change: &mut Change,
) -> Result<Option<Prepared>, Error> {
    let mut prepared = change::plan(session, request, options)?;
    // A plan also gives offsets to partitions that the request does not name.
    let subjects = prepared.subjects();
    let written = subjects.iter().flat_map(|subject| &subject.lanes).filter(|lane| lane.to.is_some());
    refuse_new_topics(session, written.map(|lane| lane.lane.as_str()))?;
    describe(session, &mut prepared, change)?;

    let is_applicable = may_apply && !subjects.is_empty() && prepared.refusals().is_empty();
    if !is_applicable {
        session.fail(prepared.errors())?;
        return Ok(None);
    }

    // Without refusals, the errors only say what the plan leaves out. The rest can be applied, so they become
    // notes.
    for error in prepared.errors() {
        session.reporter.note(&error.to_string());
    }
    Ok(Some(prepared))
}

/// Returns all that a command would have said on standard error so far. The warnings come last.
fn take_notes(subject: &Subject, change: &Change) -> Vec<String> {
    let mut notes = subject.notes.take();
    notes.extend(change.warnings.iter().map(ToString::to_string));
    notes
}

/// Fills `change` with the description of a plan, and reports the plan's notes to the session.
fn describe(session: &Session, prepared: &mut Prepared, change: &mut Change) -> Result<(), Error> {
    for note in prepared.take_notes() {
        session.reporter.note(&note);
    }

    change.warnings = Remark::fold(prepared.warnings());
    change.remedies = prepared.refusals().into_iter().map(|refusal| refusal.remedy).collect();
    change.unread = prepared.unread().map(|unread| unread.amount);
    // The page changes one reader at a time, so there is at most one forecast.
    change.forecast = prepared.forecasts()?.pop().map(|forecast| forecast.message);

    let document = prepared.document();
    if let Document::Moves(moves) = &document.change {
        for reader in &moves.readers {
            for sentence in reader.sentences() {
                session.reporter.note(&sentence);
            }
        }
    }
    change.document = Some(document);

    if let Some(note) = prepared.noop_note() {
        session.reporter.note(note);
    }
    Ok(())
}

/// Applies a plan, and fills `change` with the result. After an error, `change` still has whatever was done.
fn apply(
    session: &Session,
    prepared: Prepared,
    approval: Approval,
    on_snapshot: &dyn Fn(&str),
    change: &mut Change,
) -> Result<(), Error> {
    let outcome = prepared.apply(approval, &mut |notice| match notice {
        Notice::Keeper(_) => session.reporter.note(&notice.to_string()),
        // The report of the outcome has the command for the undo too.
        Notice::Undo { snapshot, .. } => on_snapshot(&snapshot),
    })?;

    let report = outcome.report;
    change.document = Some(outcome.document);
    change.snapshot = report.snapshot;
    change.undo = report.undo;
    change.warnings = Remark::fold(&report.warnings);
    change.resend = report.resend;

    for note in report.notes.iter().chain(&report.keepers) {
        session.reporter.note(note);
    }
    session.fail(report.errors)
}

/// Translates what the person asks for into a request of `ops`. It must be exactly one of a deletion, a skip,
/// a target, an event and a snapshot. In the errors, "the address" is the URL that the person has opened.
fn ops_request(
    subject: &Subject,
    asked: &ChangeRequest,
    lanes: &[String],
    reach: Reach,
) -> Result<Request, Problem> {
    if asked.delete.is_some() {
        return deletion_request(subject, asked);
    }

    let name = subject.name.clone();
    if let Some(offset) = &asked.skip {
        if asked.target.is_some() || asked.event.is_some() || asked.snapshot.is_some() {
            return Err(Problem::new("the address names a skip and another change; give only one"));
        }
        return Ok(Request::Skip { name, offsets: vec![offset.clone()] });
    }

    match (asked.target.clone(), &asked.event, asked.snapshot.clone()) {
        (Some(target), None, None) => {
            check_target(&subject.session, &target, reach)?;
            Ok(Request::Reset(Reset {
                selection: Selection::named(&name),
                target,
                all_topics: lanes.is_empty(),
                metadata: Metadata::Cleared,
                unchanged: Unchanged::Skipped,
            }))
        }
        (None, Some(event), None) => {
            let event =
                event.parse().map_err(|why| Problem::new(format!("invalid event {event:?}: {why}")))?;
            Ok(Request::Undo { name, event: Some(event) })
        }
        // A snapshot can have readers of the same name elsewhere. `RestoreGroup` takes only the group in this
        // session's cluster.
        (None, None, Some(snapshot)) if subject.is_group() => {
            Ok(Request::RestoreGroup { snapshot, group: name })
        }
        // In other systems, the name is the reader's whole address, which is unambiguous.
        (None, None, Some(snapshot)) => Ok(Request::Restore { snapshot, names: vec![name] }),
        _ => Err(Problem::new("the address names no change; give a target, such as to=earliest")),
    }
}

/// Translates a deletion. Only `delete=group` removes a whole group, so that a missing topic never does.
fn deletion_request(subject: &Subject, asked: &ChangeRequest) -> Result<Request, Problem> {
    if !subject.is_group() {
        return Err(Problem::new(
            "the web UI deletes only Kafka groups and their offsets; use the command line",
        ));
    }
    let only_deletion =
        ChangeRequest { delete: asked.delete, lane: asked.lane.clone(), ..ChangeRequest::default() };
    if *asked != only_deletion {
        return Err(Problem::new("the address names a deletion and another change; give only one"));
    }

    match (asked.delete, &asked.lane) {
        (Some(Delete::Group), None) => Ok(Request::Delete(Selection::named(&subject.name))),
        (Some(Delete::Offsets), Some(_)) => Ok(Request::DeleteOffsets {
            group: subject.name.clone(),
            unsubscribed: false,
            gone: false,
            deletion: Deletion::ByPartition,
        }),
        _ => Err(Problem::new("give delete=group without a topic, or delete=offsets with lane=TOPIC")),
    }
}

/// Translates the flags and the lane that the person asks for into options of `ops`.
fn ops_options(subject: &Subject, asked: &ChangeRequest, lanes: &[String]) -> Result<Options, Problem> {
    if asked.no_undo && subject.is_group() {
        return Err(Problem::new(
            "a Kafka group needs no keeper, so it always gets an undo; leave out no_undo",
        ));
    }
    let mut options = Options {
        only_back: asked.only_back,
        no_snapshot: asked.no_undo,
        consent: Consent { irreversible: asked.force || asked.no_undo, recreate: asked.force },
        ..Options::default()
    };

    if let Some(conditions) = &asked.if_at {
        if asked.target.is_none() {
            return Err(Problem::new("only a reset to a target can have a condition"));
        }
        options.if_at =
            conditions.split(',').map(str::parse).collect::<Result<_, _>>().map_err(Problem::new)?;
    }

    options.begin = asked.begin.map(|Begin::Earliest| change::Begin::Earliest);
    if asked.is_live() {
        let missing_members = match asked.members {
            None => MissingMembers::default(),
            Some(BusyMembers::Wait) => MissingMembers::WaitFor(MissingMembers::LONG_WAIT),
            Some(BusyMembers::Dead) => MissingMembers::AreDead,
        };
        options.live = Some(change::Live::new(Some(WATCH), missing_members));
    }

    for lane in lanes {
        if subject.is_group() {
            options.topics.push(lane.parse().map_err(Problem::new)?);
        } else {
            options.lanes.push(lane.clone());
        }
    }
    Ok(options)
}

/// Returns the command that makes the same change, or `None` if no shell can pass its operands.
fn equivalent_command(subject: &Subject, asked: &ChangeRequest, lanes: &[String]) -> Option<String> {
    let name = subject.name.as_str();
    let (command, operands) = if let Some(target) = &asked.target {
        ("group reset", vec![name, target])
    } else if let Some(snapshot) = &asked.snapshot {
        ("group snapshot restore", vec![snapshot, name])
    } else if asked.skip.is_some() {
        ("group skip", vec![name])
    } else if asked.delete == Some(Delete::Group) {
        ("group delete", vec![name])
    } else if asked.delete == Some(Delete::Offsets) {
        ("group delete-offsets", vec![name])
    } else {
        ("group undo", vec![name])
    };

    let flags = command_flags(subject, asked, lanes);
    if !operands.iter().copied().all(quote::can_be_passed) {
        return None;
    }
    Some(quote::command(command, operands, &flags))
}

/// Returns the flags of [`equivalent_command`], each with a space before it.
fn command_flags(subject: &Subject, asked: &ChangeRequest, lanes: &[String]) -> String {
    let session = &subject.session;
    let is_reset = asked.target.is_some();

    let mut flags = session.cluster_flags();
    if let Some(timeout) = session.timeout {
        flags += &format!(" --timeout {}", timeout.as_secs_f64());
    }
    if let Some(offset) = &asked.skip {
        flags += &quote::flag("--offset", offset);
    }
    if let Some(event) = &asked.event {
        flags += &quote::flag("--event", event);
    }

    for lane in lanes {
        let flag = if subject.is_group() { "--topic" } else { "--lane" };
        flags += &quote::flag(flag, lane);
    }
    if lanes.is_empty() && subject.is_group() && is_reset {
        flags += " --all-topics";
    }

    if let Some(conditions) = &asked.if_at {
        flags += &quote::flag("--if-at", conditions);
    }
    if asked.no_undo {
        flags += " --no-snapshot";
    }
    if asked.no_undo || asked.force {
        flags += " --irreversible";
    }
    if asked.force {
        flags += " --recreate";
    }
    if asked.live {
        flags += " --live";
    }
    match asked.members {
        Some(BusyMembers::Wait) if asked.is_live() => {
            flags += &quote::flag("--wait-for-members", &format_duration(MissingMembers::LONG_WAIT));
        }
        Some(BusyMembers::Dead) if asked.is_live() => flags += " --assume-dead",
        _ => {}
    }
    if asked.only_back && is_reset {
        flags += " --only-back";
    }
    if asked.begin == Some(Begin::Earliest) {
        flags += " --begin-at earliest";
    }

    flags += &session.history_flag();
    flags += &session.snapshots_flag();
    flags
}

/// Refuses a target that could reveal offsets which the person may not see.
///
/// Neither the cluster's ACLs nor the page's roles guard files, snapshots and kept histories, so the page
/// must guard them here.
fn check_target(session: &Session, text: &str, reach: Reach) -> Result<(), Problem> {
    let has_profile_login = session.identity.login.is_none();
    let may_see_everything = has_profile_login && reach == Reach::Everything;
    match Target::parse(text, session.clock.now()) {
        Ok(Target::File(_)) => Err(Problem::new(format!(
            "invalid target {text:?}: the web UI reads no files; use the command line"
        ))),
        Ok(Target::Snapshot(_)) if !may_see_everything => Err(forbidden_target(text)),
        Ok(Target::Position(past)) if past.group.is_some() && !may_see_everything => {
            Err(forbidden_target(text))
        }
        // The cluster checks a person's own login when the other group is read, but it knows nothing of the
        // page's roles.
        Ok(Target::Group(_)) if reach == Reach::Limited => Err(forbidden_target(text)),
        // The planner refuses a target that is invalid in the reader's system.
        _ => Ok(()),
    }
}

/// The refusal of a target that may have the offsets of other people's groups.
fn forbidden_target(text: &str) -> Problem {
    Problem::new(format!(
        "invalid target {text:?}: it may have offsets that you may not see; go back to a time or an event instead"
    ))
}
