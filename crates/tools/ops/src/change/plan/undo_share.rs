//! Plans the undo of a share group. No history sees its start offsets, so it restores the snapshot of the
//! last logged operation.
//!
//! An *operation* is an entry in the log of milepost's own changes, and its *subjects* are the groups or
//! readers that it changes. Each lane of a subject is one partition. The `forgets` of a plan are the offsets
//! that it deletes.

use milepost_client::Cluster;
use milepost_history::EventId;
use milepost_kafka_admin::plan::{Move, OffsetPlan, Shift};
use milepost_kafka_admin::snapshot::Snapshot;
use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{GroupFacts, shown_name};
use milepost_model::Timestamp;

use super::way_back::{change_undone_by, warn_of_second_undo};
use super::{restore, way_back};
use crate::change::verdict::Named;
use crate::change::{Options, Prepared};
use crate::log::{Kind, Log, Operation, State, events};
use crate::{Code, Error, Remark, Session};

/// Plans the undo if the group is a share group, or was one at its last operation and is gone. Returns `None`
/// for any other group.
pub(super) fn plan(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
    id: Option<EventId>,
    options: &Options,
) -> Result<Option<Prepared>, Error> {
    let may_be_deleted_share = id.is_none() && group.absence().is_some();
    if !group.is_share() && !may_be_deleted_share {
        return Ok(None);
    }
    if let Some(id) = id {
        return Err(Error::Usage(format!(
            "--event {id}: a share group has no history; restore the snapshot of a change that `milepost group operations` lists"
        )));
    }
    let name = &group.group;
    let shown = shown_name(name);

    // Notes about unreadable files are dropped while it is open whether this is a share group at all.
    let log_session = if group.is_share() { session.clone() } else { session.with_notes().0 };
    let log = Log::read_or_note(&log_session, None, |operation| operation.names(|subject| subject == name));
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let mut changes: Vec<_> = events::changed(&log, cluster_id.as_deref())
        .filter(|(_, subject)| subject.name == *name && !subject.lanes.is_empty())
        .collect();

    // An undo that has not finished is not taken back. This one repeats it, so it looks for the change
    // before.
    let mut unfinished_attempts = Vec::new();
    while let Some((attempt, _)) =
        changes.pop_if(|(operation, subject)| operation.kind == Kind::Undo && subject.state != State::Done)
    {
        unfinished_attempts.push(attempt.clone());
    }
    let last = changes.pop().map(|(operation, _)| operation);
    let before_last = changes.last().map(|(operation, _)| way_back::moves_of(operation, name));

    // For a group that is gone, only the snapshot tells which kind it was.
    let found = with_snapshot(session, name, last);
    let was_share = found
        .as_ref()
        .is_ok_and(|(_, snapshot)| snapshot.rows.iter().any(|row| row.group == *name && row.is_share()));
    if !group.is_share() && !was_share {
        return Ok(None);
    }
    let (last, snapshot) = found?;
    session.note(&format!(
        "{shown}: taking back the {} of {}; milepost cannot see whether another tool has moved this share group since",
        last.kind.name(),
        write_time(Timestamp(last.time_ms))
    ));

    let (change, _) = restore::plan_for_groups(session, &snapshot, std::slice::from_ref(name), options)?;
    let ends_rescue = change.plans.iter().any(|plan| ends_rescue(plan, last, before_last.as_ref()));
    if ends_rescue && options.is_unattended {
        let message = format!("{shown}: nothing was changed, because the undo may skip records again");
        let remedy = format!("to do it anyway, leave out --yes, or restore the snapshot {}", last.id);
        return Err(Error::Refused(Remark::manual(Code::SkipsAgain, message, remedy)));
    }

    warn_of_second_undo(session, &shown, Some(last), change_undone_by(last), id);

    let mut prepared = Prepared::new(session, options, Kind::Undo, change);
    prepared.named = Some(Named::by_undo(ends_rescue));
    prepared.undoes = Some(last.id.clone());
    prepared.finishes = unfinished_attempts;
    Ok(Some(prepared))
}

/// Returns the last operation of a group together with its snapshot. It fails if either is missing.
fn with_snapshot<'a>(
    session: &Session,
    group: &str,
    last: Option<&'a Operation>,
) -> Result<(&'a Operation, Snapshot), Error> {
    let failed = |why: &str| {
        Error::Failed(format!("{}: {why}; use `milepost group reset` with a time", shown_name(group)))
    };
    let last = last.ok_or_else(|| {
        failed("a share group has no history, and milepost has logged no change of it here")
    })?;
    let name = last.snapshot.as_ref().ok_or_else(|| failed("its last change has saved no snapshot"))?;
    Ok((last, session.store()?.load(name)?))
}

/// Whether the plan passes over records that the last operation has brought back. `before_last` is the change
/// before that operation.
fn ends_rescue(plan: &OffsetPlan, last: &Operation, before_last: Option<&way_back::Moves>) -> bool {
    let mut forward = plan.moves.iter().filter(|planned| matches!(plan.shift(planned), Shift::Skips(1..)));

    // An undo or a restore is meant to bring records back, so any move forward counts. So does the deletion
    // of a start offset, after which a share group skips to the end by default.
    if last.is_undo() || last.kind == Kind::Restore {
        return forward.next().is_some() || !plan.forgets.is_empty();
    }

    // Any other operation has brought records back only if the change before it had skipped them.
    let Some(before_last) = before_last else { return false };
    forward.any(|planned| is_before_earlier_target(planned, before_last))
}

/// Whether an `earlier` change has moved this partition forward, and the group is now back before the target
/// of that move.
fn is_before_earlier_target(planned: &Move, earlier: &way_back::Moves) -> bool {
    let Some(&[from, Some(to)]) = earlier.get(&planned.partition) else { return false };
    // Without a start offset, the group may not have read any record of the partition. So that counts as
    // before every offset.
    let was_forward = from.is_none_or(|from| from < to);
    let is_back = planned.old.as_ref().is_none_or(|present| present.offset < to);
    was_forward && is_back
}
