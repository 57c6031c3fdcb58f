//! Plans the undo of a share group. No history sees its start offsets, so it restores the snapshot of the last logged operation.

use milepost_client::Cluster;
use milepost_history::EventId;
use milepost_kafka_admin::plan::{OffsetPlan, Shift};
use milepost_kafka_admin::recorded::partition;
use milepost_kafka_admin::snapshot::Snapshot;
use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{GroupFacts, shown_name};
use milepost_model::Timestamp;

use super::restore;
use crate::change::{Options, Prepared};
use crate::log::{Kind, Log, Operation, State, Subject, events};
use crate::{Code, Error, Remark, Session};

/// `None` unless the group is a share group, or was one at its last operation and is gone.
pub(super) fn plan(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
    id: Option<EventId>,
    options: &Options,
) -> Result<Option<Prepared>, Error> {
    if !group.is_share() && (id.is_some() || group.absence().is_none()) {
        return Ok(None);
    }
    let (name, shown) = (&group.group, shown_name(&group.group));
    if let Some(id) = id {
        return Err(Error::Usage(format!(
            "--event {id}: a share group has no history; restore the snapshot of a change that `milepost group operations` lists"
        )));
    }
    // The names of files would tell a person with a login of other people's groups.
    let is_quiet = session.identity.login.is_some() || !group.is_share();
    let log = Log::read_or_note(&if is_quiet { session.with_notes().0 } else { session.clone() }, None);
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let mut changes: Vec<_> = events::changed(&log, cluster_id.as_deref())
        .filter(|(_, subject)| subject.name == *name && !subject.lanes.is_empty())
        .collect();
    let mut unfinished = Vec::new();
    while let Some((undo, _)) =
        changes.pop_if(|(one, subject)| one.kind == Kind::Undo && subject.state != State::Done)
    {
        unfinished.push(undo.clone());
    }
    let found = with_snapshot(session, name, changes.pop().map(|(operation, _)| operation));
    let was_share =
        |snapshot: &Snapshot| snapshot.rows.iter().any(|row| row.group == *name && row.is_share());
    if !group.is_share() && !found.as_ref().is_ok_and(|(_, snapshot)| was_share(snapshot)) {
        return Ok(None);
    }
    let (last, snapshot) = found?;
    session.note(&format!(
        "{shown}: taking back the {} of {}; milepost cannot see whether another tool has moved this share group since",
        last.kind.name(),
        write_time(Timestamp(last.time_ms))
    ));
    let change = restore::of_groups(session, &snapshot, std::slice::from_ref(name), options)?;
    if change.plans.iter().any(|plan| skips_again(plan, last, changes.last().map(|(_, subject)| *subject))) {
        if options.is_unattended {
            let message = format!("{shown}: nothing was changed, because the undo may skip records again");
            let remedy = format!("to do it anyway, leave out --yes, or restore the snapshot {}", last.id);
            return Err(Error::Refused(Remark::manual(Code::SkipsAgain, message, remedy)));
        }
        let message =
            format!("{shown}: this may skip records that the {} has brought back", last.kind.name());
        session.warn(Remark::manual(Code::SkipsRecords, message, "check that nobody needs them"));
    }
    let mut prepared = Prepared::new(session, options, Kind::Undo, change);
    (prepared.undoes, prepared.finishes) = (Some(last.id.clone()), unfinished);
    Ok(Some(prepared))
}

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

/// Whether the plan passes over records that the last operation has brought back.
fn skips_again(plan: &OffsetPlan, last: &Operation, before_last: Option<&Subject>) -> bool {
    let mut forward = plan.moves.iter().filter(|one| matches!(plan.shift(one), Shift::Skips(1..)));
    if last.is_undo() || last.kind == Kind::Restore {
        return forward.next().is_some() || !plan.forgets.is_empty();
    }
    let earlier: Vec<_> =
        before_last.iter().flat_map(|subject| &subject.lanes).filter_map(events::offsets).collect();
    forward.any(|one| {
        let now = one.old.as_ref().map(|old| old.offset);
        earlier.iter().any(|(place, [from, to])| partition(place) == one.partition && from < to && now < *to)
    })
}
