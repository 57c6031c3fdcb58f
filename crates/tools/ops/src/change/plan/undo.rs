//! Plans an undo, and the part of it that `undelete` does.
//!
//! An undo is an event too, so a second one takes back the first. Without a person who reads the plan, it must not skip records again.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::Cluster;
use milepost_history::{Event, EventId, EventKind, Evidence, History};
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{EpochSource, OffsetPlan, Unchanged};
use milepost_kafka_admin::recorded::undo::{self, Effects};
use milepost_kafka_admin::recorded::{partition, removed, skips, words};
use milepost_kafka_admin::{Logs, TopicFilter, counted, gather, shown_name};
use milepost_model::Timestamp;
use milepost_systems::kafka::logs::partition_of;

use crate::addresses::{check_one, is_kafka};
use crate::change::groups::GroupChange;
use crate::change::readers::{Choice, ReaderChange};
use crate::change::{Options, Prepared, passed};
use crate::log::events::{self, Causes};
use crate::log::{Kind, Log, Operation};
use crate::pipeline::{Pipeline, resolve_group};
use crate::recorded::{past, readers};
use crate::{Code, Error, Remark, Remedy, Session, clock, quote};

/// The way past a refusal if another event has brought the records back.
const CONFIRM: &str = "to do it anyway, leave out --yes and confirm the plan, or use `milepost group reset`";
const CHECK: &str = "check that nobody needs them";
/// With more partitions, a plan has only the total of what comes back.
const REPLAYS_SHOWN_MAX: usize = 3;

pub(super) fn plan(
    session: &Session,
    name: &str,
    id: Option<EventId>,
    options: &Options,
) -> Result<Prepared, Error> {
    if let Some(pipeline) =
        Pipeline::of(session, &[name.to_owned()])?.filter(|one| !is_kafka(&one.addresses[0]))
    {
        return of_reader(&pipeline, id, options);
    }
    options.check_for_groups()?;
    let (session, name) = resolve_group(session, name)?;
    of_group(&session, &name, id, options)
}

fn of_reader(pipeline: &Pipeline, id: Option<EventId>, options: &Options) -> Result<Prepared, Error> {
    let (session, address) = (&pipeline.session, &pipeline.addresses[0]);
    check_one(address)?;
    let (event, unfinished) = readers::to_undo(session, address, id.map(|id| id.to_string()).as_deref())?;
    note_repeated(session, &address.to_string(), event.operation.as_ref());
    if let Some(skip) = event.operation.as_ref().filter(|operation| operation.kind == Kind::Skip)
        && passed::was_deleted(session, skip)
    {
        let remedy = format!("{}.records beside the snapshots has a copy", skip.id);
        session.warn(Remark::manual(
            Code::Irreversible,
            "no undo brings back a message that the skip has deleted",
            remedy,
        ));
    }
    let wanted = vec![(address.clone(), milepost_positions::Target::Saved(event.before.clone()))];
    let change = ReaderChange::plan(pipeline, options, wanted, Choice::Named)?;
    let is_named = id.is_some() && !event.is_superseded;
    if options.is_unattended && !is_named && change.steps().any(|step| event.is_skipped_again(step)) {
        let remedy =
            if event.is_superseded { Remedy::Manual(CONFIRM.to_owned()) } else { Remedy::Event(event.id) };
        let message = format!("{address}: nothing was changed, because the undo may skip records again");
        return Err(Error::Refused(Remark::new(Code::SkipsAgain, message, remedy)));
    }
    let mut prepared = Prepared::new(session, options, Kind::Undo, change);
    if let Some(unread) = prepared.unread() {
        let message = format!("the undo SKIPS {} in {}", unread.amount, unread.place);
        session.warn(Remark::manual(Code::SkipsRecords, message, CHECK));
    }
    (prepared.undoes, prepared.finishes) =
        (Some(event.operation.map_or(event.id, |operation| operation.id)), unfinished);
    Ok(prepared)
}

fn note_repeated(session: &Session, name: &str, undone: Option<&Operation>) {
    if undone.is_some_and(Operation::is_undo) {
        session.note(&format!(
            "{name}: this takes back an undo; to go further back, choose an earlier event with --event"
        ));
    }
}

/// The log may know of a change that no history has.
/// Returns whether it has one since this time.
fn note_last_change(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
    since: Option<Timestamp>,
) -> Result<bool, Error> {
    if session.identity.login.is_some() {
        return Ok(false);
    }
    let (log, cluster_id) = (Log::read_or_note(session, since), cluster.metadata(Some(&[]))?.cluster_id);
    let last = events::changed(&log, cluster_id.as_deref())
        .filter(|(operation, subject)| {
            subject.name == group
                && operation.kind != Kind::Retention
                && (operation.snapshot.is_some() || !subject.lanes.is_empty())
        })
        .last();
    if let Some(snapshot) = last.and_then(|(operation, _)| operation.snapshot.as_deref()) {
        let command = quote::command(
            "group snapshot restore",
            [snapshot, group],
            &(session.snapshots_flag() + &session.cluster_flags()),
        );
        session.note(&format!(
            "{}: to take back the last change that milepost has logged here: {command}",
            shown_name(group)
        ));
    }
    Ok(last.is_some())
}

fn of_group(
    session: &Session,
    name: &str,
    id: Option<EventId>,
    options: &Options,
) -> Result<Prepared, Error> {
    let mut cluster = session.connect()?;
    let group = gather::group(&mut cluster, name)?;
    if let Some(prepared) = super::undo_share::plan(session, &mut cluster, &group, id, options)? {
        return Ok(prepared);
    }
    session.fail(Vec::from_iter(group.keeps_no_offsets()))?;
    let found = past::load(session, &mut cluster, &past::events_of(name));
    let has_events = found.as_ref().is_ok_and(|found| {
        found.history.events_of(name).any(|event| event.record.is_some() || event.kind != EventKind::Start)
    });
    if !has_events && matches!(found, Ok(_) | Err(Error::Failed(_))) {
        note_last_change(session, &mut cluster, name, None)?;
    }
    let found = found?;
    if id.is_none() {
        past::require_last_event(&found, name)?;
    }
    let causes = Causes::read(session, &mut cluster, &found.history)?;
    let chosen = undo::choose(&found.history, name, id, &options.topics, |event| {
        event.is_own() || causes.of(event).is_some()
    });
    past::note_gap_after(session, &found.history, name, chosen.as_ref().ok().map(|event| event.time));
    let event = chosen.map_err(|why| group.unknown.clone().unwrap_or(why))?;
    // A recorder that polls takes a live move forward for progress.
    if id.is_none()
        && event.record.is_none()
        && causes.of(event).is_none_or(|cause| cause.time_ms < event.time.0)
        && note_last_change(session, &mut cluster, name, Some(event.time))?
    {
        return Err(Error::Failed(format!(
            "{}: the history lacks the last change; to undo an earlier one, add --event",
            shown_name(name)
        )));
    }
    let mut earlier = undo::before(&found.history, event, &options.topics);
    if let Some(operation) = causes
        .of(event)
        .filter(|_| id.is_none() && options.topics.is_empty() && event.kind == EventKind::Reset)
    {
        // A recorder takes two commands within seconds for one event.
        let subjects = operation.subjects.iter().filter(|subject| subject.name == name);
        let own: BTreeSet<_> =
            subjects.flat_map(|subject| &subject.lanes).filter_map(|lane| partition_of(&lane.lane)).collect();
        earlier.positions.retain(|one, _| own.contains(one));
    }
    TopicFilter::check_used(&options.topics, &earlier.partitions().collect()).map_err(Error::Usage)?;
    earlier.check_topics(&mut cluster)?;
    let mut facts = gather::reset(&mut cluster, &group, earlier.partitions().cloned().collect())?;
    facts.left_out.extend(earlier.left_out);
    let mut plan = reset::plan(&facts, &Destination::Earlier(earlier.positions), Metadata::Kept);
    let effects = settle_effects(session, &found.history, event, &mut plan, &facts.logs);
    let open_skip = if id.is_none() {
        note_open_skip(session, &mut cluster, &found.history, event, &plan, options)?
    } else {
        None
    };

    note_repeated(session, &shown_name(name), causes.of(event));
    if options.is_unattended {
        refuse_unseen_skip(event, &effects, id.is_some())?;
    }
    let mut prepared =
        Prepared::new(session, options, Kind::Undo, GroupChange::new(session, cluster, vec![plan])?);
    prepared.open_skip = open_skip;
    prepared.undoes =
        Some(causes.of(event).map_or_else(|| event.id().to_string(), |operation| operation.id.clone()));
    Ok(prepared)
}

/// Leaves out what needs no undo, and reports what the rest means for the consumers.
fn settle_effects(
    session: &Session,
    history: &History,
    event: &Event,
    plan: &mut OffsetPlan,
    logs: &Logs,
) -> Effects {
    let reread_count = undo::leave_reread(history, event, plan);
    let effects = undo::effects(history, event, plan, logs);
    let replays = if effects.replays.len() <= REPLAYS_SHOWN_MAX { &effects.replays[..] } else { &[] };
    for sentence in effects.summary.iter().chain(replays) {
        session.note(sentence);
    }
    if reread_count > 0 {
        let partitions = counted(reread_count, "partition");
        session.note(&format!(
            "{}: nothing to undo in {partitions}, because the group has read those records again",
            shown_name(&event.group)
        ));
    }

    let warnings = [
        (Code::Retention, &effects.gone, "get them from their source"),
        (Code::SkipsRecords, &effects.skips, CHECK),
        (Code::NoOffset, &effects.deletions, "to keep the offset, choose the other partitions with --topic"),
    ];
    for (code, messages, remedy) in warnings {
        for message in messages {
            session.warn(Remark::manual(code, message, remedy));
        }
    }
    effects
}

/// Names the oldest open skip that the undo of the last event leaves.
fn note_open_skip(
    session: &Session,
    cluster: &mut Cluster,
    history: &History,
    last: &Event,
    plan: &OffsetPlan,
    options: &Options,
) -> Result<Option<EventId>, Error> {
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let targets: BTreeMap<_, _> = plan.moves.iter().map(|one| (&one.partition, one.new.offset)).collect();
    // Without the log of operations it may name a confirmed reset, which does no harm.
    let mut open = events::unconfirmed_skips(session, history, cluster_id.as_deref())
        .unwrap_or_else(|_| history.unconfirmed_skips(clock::now(), &[]));
    open.retain(|skip| {
        let one = partition(skip.place);
        skip.evidence != Evidence::Unverified
            && skips::is_undoable(skip)
            && skip.event.id() != last.id()
            && (options.topics.is_empty() || options.topics.iter().any(|topic| topic.takes(&one)))
            && targets.get(&one).is_none_or(|target| *target > skip.offsets.start)
    });
    let Some(event) = open.iter().map(|skip| skip.event).min_by_key(|event| event.time) else {
        return Ok(None);
    };
    let (group, command) = (shown_name(&event.group), past::undo_command(session, event));
    session.note(&format!(
        "{group}: this does not bring back the records that {} passed over; for those, run: {command}",
        words::headline(event)
    ));
    Ok(Some(event.id()))
}

/// A script that runs twice would undo its own undo, the undo of a later skip would repeat an earlier one, and nobody would see the warning.
fn refuse_unseen_skip(event: &Event, effects: &Effects, is_named: bool) -> Result<(), Error> {
    if effects.skipped_again == 0 || (is_named && effects.brought_back_by_others == 0) {
        return Ok(());
    }
    let remedy = if effects.brought_back_by_others == 0 {
        Remedy::Event(event.id().to_string())
    } else {
        Remedy::Manual(CONFIRM.to_owned())
    };
    let message = format!(
        "{}: nothing was changed, because the undo would skip {} again",
        shown_name(&event.group),
        counted(effects.skipped_again, "record")
    );
    Err(Error::Refused(Remark::new(Code::SkipsAgain, message, remedy)))
}

pub(super) fn plan_undelete(
    session: &Session,
    name: &str,
    unchanged: Unchanged,
    options: &Options,
) -> Result<Prepared, Error> {
    let (session, name) = &resolve_group(session, name)?;
    let mut cluster = session.connect()?;
    let wanted = past::events_of(name);
    let found = past::load(session, &mut cluster, &wanted)?;
    past::require_last_event(&found, name)?;
    let group = gather::group_to_write(&mut cluster, name)?.map_err(Error::from)?;
    let mut removed = removed::of_group(&found.history, &group, &options.topics);
    let name = shown_name(name);
    session.note_few(&removed.skipped);
    if let Some(event) = removed.to_undo {
        let command = past::undo_command(session, event);
        session.note(&format!(
            "{name}: to bring the skipped records back, stop the consumers or add --live, and run: {command}"
        ));
    }
    if removed.earlier.partitions().next().is_none() {
        past::note_gap_after(session, &found.history, &group.group, None);
        return Err(Error::Failed(match removed.to_undo {
            Some(_) => {
                format!("{name}: nothing was changed, because undelete does not overwrite committed offsets")
            }
            None => format!("{name}: no deleted or expired offsets found"),
        }));
    }
    TopicFilter::check_used(&options.topics, &removed.earlier.partitions().collect())
        .map_err(Error::Usage)?;
    removed.earlier.check_topics(&mut cluster)?;
    session.note_few(&removed.times);
    let mut facts = gather::reset(&mut cluster, &group, removed.earlier.partitions().cloned().collect())?;
    facts.left_out.extend(removed.earlier.left_out);
    let restored =
        removed.earlier.positions.into_iter().filter_map(|(one, committed)| Some((one, committed?)));
    let mut plan =
        reset::plan(&facts, &Destination::Given(restored.collect(), EpochSource::AsGiven), Metadata::Kept);
    plan.unchanged = unchanged;
    Ok(Prepared::new(session, options, Kind::Undelete, GroupChange::new(session, cluster, vec![plan])?))
}
