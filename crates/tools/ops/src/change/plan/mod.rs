//! Turns a request into a plan.

mod by_record;
mod copy;
mod copy_reader;
mod delete;
mod filtered;
mod flink_copy;
mod import;
mod later_change;
mod replay_window;
mod reset;
mod restore;
mod restore_choice;
mod retention;
mod skip;
mod skip_message;
mod skip_records;
mod skip_several;
mod stuck_partition;
mod undo;
mod undo_doubt;
mod undo_share;
mod way_back;

use milepost_kafka_admin::Target;
use milepost_kafka_admin::formats::OffsetFile;
use milepost_kafka_admin::plan::Unchanged;
use milepost_kafka_admin::plan::delete_offsets::{self, Gone, Unsubscribed};
use milepost_kafka_admin::shown_name;
use milepost_model::Timestamp;
use milepost_model::words::format_duration;
use regex::Regex;

use super::collector::Collector;
use super::init_offsets::TopicGrowth;
use super::members::MembersChange;
use super::protection::ProtectionChange;
use super::replay::Replay;
use super::verdict::Named;
use crate::change::{Begin, MissingMembers, Options, Prepared, Request, Reset};
use crate::log::{self, Kind};
use crate::{Code, Error, Remark, Remedy, Session, pattern, quote};

/// Plans a change, without changing anything. The plan keeps the notes and warnings. If planning fails, the
/// session gets them.
pub fn plan(session: &Session, request: Request, options: &Options) -> Result<Prepared, Error> {
    let (mut session, collector) = Collector::wrap(session);
    session.is_urgent = is_urgent(&request);
    let prepared = plan_with_warnings(&session, request, options).inspect_err(|_| collector.flush())?;
    Ok(prepared.with_remarks(collector))
}

/// Whether the request may be the answer to an outage, and has a safe plan without `__consumer_offsets`.
fn is_urgent(request: &Request) -> bool {
    match request {
        Request::Reset(reset) => reset.unchanged != Unchanged::Renewed,
        Request::Skip { .. } | Request::Pause { .. } | Request::InitOffsets(_) => true,
        _ => false,
    }
}

/// Plans a request, and adds what all kinds share: the live move, and the warnings about likely mistakes and
/// skipped records.
fn plan_with_warnings(session: &Session, request: Request, options: &Options) -> Result<Prepared, Error> {
    let mut options = options.clone();
    if request.is_always_live() {
        options.live.get_or_insert_default();
    }
    if let Some(live) = &mut options.live {
        live.begin = options.begin;
    }
    // The log of operations finds its files by the times in their ids, and allows only for this long a wait
    // after such a time.
    if let Some(MissingMembers::WaitFor(limit)) = options.live.map(|live| live.missing_members)
        && limit.as_millis() > log::WAIT_MAX_MS.unsigned_abs().into()
    {
        return Err(Error::Usage(format!(
            "cannot wait {} for members; use at most an hour",
            format_duration(limit)
        )));
    }
    if let Request::Reset(Reset { selection, .. }) | Request::Delete(selection) = &request
        && selection.only_excludes()
    {
        return Err(Error::Usage(
            "--exclude alone selects nothing to change; add --all-groups, or a filter such as --match"
                .to_owned(),
        ));
    }
    warn_of_mistakes(session, &request);
    let expression = expression_of(&request).cloned();
    let named = Named::by(session, &request);
    let implied_begin = if options.only_back { None } else { implied_begin(&request) };
    // The renewer has judged the group itself, and nobody reads its plan.
    let needs_review = !matches!(request, Request::Renew { .. });

    let mut prepared = plan_by_kind(session, request, &options)?;
    if let Some(expression) = &expression {
        warn_of_match_within_word(session, expression, &prepared);
    }
    if prepared.is_undo() {
        prepared.begin_like_undo();
    }
    if needs_review {
        prepared.review(implied_begin, named)?;
    }
    prepared.allow_live()?;
    Ok(prepared)
}

/// Returns where the target of a reset puts a partition, if that does not depend on the partition.
fn implied_begin(request: &Request) -> Option<Begin> {
    let Request::Reset(reset) = request else { return None };
    match Target::parse(&reset.target, Timestamp::default()) {
        Ok(Target::Earliest) => Some(Begin::Earliest),
        Ok(Target::Latest) => Some(Begin::Latest),
        _ => None,
    }
}

/// Warns of a request that may reach other groups, or connect in another way, than its author means.
fn warn_of_mistakes(session: &Session, request: &Request) {
    if let Some(expression) = expression_of(request)
        && let Some(meant) = pattern::meant_by_shell_pattern(expression.as_str())
    {
        let message = format!(
            "{} looks like a shell pattern, but it is a regular expression, which matches anywhere in a name",
            quote::quoted(expression.as_str())
        );
        session.warn(Remark::new(Code::ShellPattern, message, Remedy::Match(meant)));
    }

    session.warn_of_unread_security();
}

fn expression_of(request: &Request) -> Option<&Regex> {
    let (Request::Reset(Reset { selection, .. }) | Request::Delete(selection)) = request else { return None };
    selection.filter.pattern.as_ref()
}

/// Kafka's own expressions match whole names, so their users do not expect `test-.*` to find `latest-prices`.
fn warn_of_match_within_word(session: &Session, expression: &Regex, prepared: &Prepared) {
    // A shell pattern has its warning already.
    if pattern::meant_by_shell_pattern(expression.as_str()).is_some() {
        return;
    }
    let subjects = prepared.subjects();
    let stray = subjects.iter().find(|subject| pattern::matches_only_within_word(expression, &subject.name));
    if let Some(subject) = stray {
        let message = format!(
            "{} also matches {}, because a regular expression matches anywhere in a name",
            quote::quoted(expression.as_str()),
            shown_name(&subject.name)
        );
        session.warn(Remark::new(Code::ShellPattern, message, Remedy::Match(format!("^({expression})"))));
    }
}

fn plan_by_kind(session: &Session, request: Request, options: &Options) -> Result<Prepared, Error> {
    match request {
        Request::Reset(reset) => reset::plan(session, &reset, options),
        Request::Create { group, target } => reset::plan_create(session, &group, &target, options),
        Request::Import(mut import) => {
            if let OffsetFile::Snapshot(snapshot) = &mut import.file {
                crate::snapshots::leave_out_share_groups(session, snapshot);
            }
            import::plan(session, import, options)
        }
        Request::Copy { from, from_profile, to, mapping } => {
            copy::plan(session, [from, to], from_profile, &mapping, options)
        }
        Request::Undo { name, event } => undo::plan(session, &name, event, options),
        Request::Undelete(group) => undo::plan_undelete(session, &group, Unchanged::Skipped, options),
        Request::Restore { snapshot, names } => restore::plan(session, &snapshot, &names, options),
        Request::RestoreGroup { snapshot, group } => restore::plan_group(session, &snapshot, group, options),
        Request::DeleteOffsets { group, unsubscribed, gone, deletion } => {
            let choice = delete_offsets::Choice {
                named: options.topics.clone(),
                unsubscribed: unsubscribed.then_some(Unsubscribed),
                gone: gone.then_some(Gone),
            };
            delete::plan_offsets(session, &group, &choice, deletion, options)
        }
        Request::Retention { group, own } => retention::plan(session, &group, own, options),
        Request::Renew { group, lifetime_ms, needs_retention_time } => {
            retention::plan_renewal(session, &group, lifetime_ms, needs_retention_time, options)
        }
        Request::RestoreExpired(group) => undo::plan_undelete(session, &group, Unchanged::Renewed, options),
        Request::Protect(protect) => {
            check_new_name(&protect.group)?;
            let change = ProtectionChange::plan(session, &protect)?;
            Ok(Prepared::new(session, options, Kind::Protect, change))
        }
        Request::Skip { name, offsets } => skip::plan(session, &name, &offsets, options),
        Request::ReplayWindow { group, from, until } => {
            replay_window::plan(session, &group, [&from, &until], options)
        }
        Request::Replay { group, event, without_bad_record } => {
            let change = Replay::plan(session, &group, event, without_bad_record, options)?;
            Ok(Prepared::new(session, options, Kind::Replay, change))
        }
        Request::Pause { group, duration } => {
            let change = MembersChange::plan_pause(session, &group, duration)?;
            Ok(Prepared::new(session, options, Kind::Pause, change))
        }
        Request::RemoveMembers { group, members } => {
            let change = MembersChange::plan_removal(session, &group, &members)?;
            Ok(Prepared::new(session, options, Kind::RemoveMembers, change))
        }
        Request::InitOffsets(request) => {
            let change = TopicGrowth::plan(session, request, options.live)?;
            Ok(Prepared::new(session, options, Kind::InitOffsets, change))
        }
        Request::Delete(selection) => delete::plan(session, &selection, options),
    }
}

/// Refuses an empty name for a new group, which is probably an unset variable of a shell.
fn check_new_name(group: &str) -> Result<(), Error> {
    if group.is_empty() {
        return Err(Error::Usage(
            "the name of the new group is empty; if it comes from a shell variable, check that the variable is set"
                .to_owned(),
        ));
    }
    Ok(())
}
