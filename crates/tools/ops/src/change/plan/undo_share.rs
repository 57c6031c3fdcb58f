//! Plans the undo of a share group. No history sees its start offsets, so it restores the snapshot of the
//! last logged operation.
//!
//! An *operation* is an entry in the log of milepost's own changes, and its *subjects* are the groups or
//! readers that it changes.

use milepost_client::Cluster;
use milepost_history::EventId;
use milepost_kafka_admin::snapshot::Snapshot;
use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{GroupFacts, shown_name};
use milepost_model::Timestamp;

use super::way_back::{change_undone_by, warn_of_second_undo};
use super::{restore, way_back};
use crate::change::verdict::Named;
use crate::change::{Options, Prepared};
use crate::log::{Kind, Log, Operation, State, events};
use crate::{Error, Session};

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
    let follows_skip = changes.last().is_some_and(|(earlier, _)| has_move_forward(earlier, name));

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
    warn_of_second_undo(session, &shown, Some(last), change_undone_by(last), id);

    let mut prepared = Prepared::new(session, options, Kind::Undo, change);
    // An undo, a restore, and the change after a skip are meant to bring records back.
    prepared.named = Some(Named::by_undo(last.is_undo() || last.kind == Kind::Restore || follows_skip));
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

/// Without a start offset, the group may not have read any record of the partition. So a first offset counts
/// as a move forward too.
fn has_move_forward(operation: &Operation, group: &str) -> bool {
    way_back::moves_of(operation, group)
        .values()
        .any(|[from, to]| to.is_some_and(|to| from.is_none_or(|from| from < to)))
}
