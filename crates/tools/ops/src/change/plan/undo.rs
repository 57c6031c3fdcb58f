//! Plans `group undo`, which takes back one event of a history, and `group undelete`, which only restores
//! offsets that are gone.
//!
//! An undo is an ordinary reset whose targets are the positions before the event. So it can take back the
//! move of any tool, not only ours. For a Kafka group, the plan takes these steps:
//!
//! 1. **Choose the event:** the one that `--event` names, or else the group's last. In `kafka-admin`,
//!    `recorded/choice.rs` finds it, and `recorded/undo.rs` explains how the history tells read records from
//!    skipped ones.
//! 2. **Ask the log of operations** whether one of our commands has caused the event. If a newer event may be
//!    missing, `undo_doubt.rs` refuses the undo.
//! 3. **Plan the reset** from the group's present offsets to those before the event. A partition that had no
//!    offset loses its offset.
//! 4. **Report the effects:** which records come back, which repeat, and which retention has deleted.
//! 5. **Guard scripts.** An undo is an event too, so a second undo takes back the first. Without a person who
//!    reads the plan (`--yes`), an undo that would skip records again is refused, unless `--event` names the
//!    very event that has brought them back.
//!
//! `prepared.rs` then applies the plan like any other: it saves a snapshot, commits, and logs an operation
//! that names what it undoes.
//!
//! ```text
//! event A   somebody resets orders:0 from 100 to 500     the group skips 100..500
//!           the group reads on, and commits 620
//! undo      takes back A, with the plan 620 -> 100       400 skipped records come back, and 500..620 repeat
//!           this commit is event B, and the group reads on to 150
//! undo      takes back B, with the plan 150 -> 620       150..500 would be skipped again: a person gets a warning, and --yes a refusal
//! ```
//!
//! A reader in another system takes the same steps, but `recorded/readers.rs` finds its event, and its
//! adapter plans the move. A share group has no history, so `undo_share.rs` restores the snapshot of its last
//! operation.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{Cluster, TopicPartition};
use milepost_history::{Event, EventId, EventKind, Evidence, History, Members};
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{EpochSource, OffsetPlan, Presence, Unchanged};
use milepost_kafka_admin::recorded::choice::{self, Author};
use milepost_kafka_admin::recorded::scope::Scope;
use milepost_kafka_admin::recorded::undo::{self, Effects};
use milepost_kafka_admin::recorded::{partition, removed, words};
use milepost_kafka_admin::{TopicFilter, counted, gather, shown_name};

use milepost_systems::kafka::logs::partition_of;

use super::undo_doubt::{
    refuse_after_doubtful_advance, refuse_after_unfinished_change, report_unproven_reading, warn_of_own_skip,
};
use crate::addresses::{check_one, is_kafka};
use crate::change::groups::GroupChange;
use crate::change::readers::{Choice, ReaderChange};
use crate::change::{Options, Prepared, passed};
use crate::log::events::{self, Causes};
use crate::log::{Kind, Operation, State};
use crate::pipeline::{Pipeline, resolve_group};
use crate::recorded::{Found, past, readers};
use crate::{Code, Error, Remark, Remedy, Session};

/// The remedy for a refused undo that would skip records which another event has brought back.
const CONFIRM: &str = "to do it anyway, leave out --yes and confirm the plan, or use `milepost group reset`";
/// The remedy for a warning that the undo skips records.
const CHECK: &str = "check that nobody needs them";
/// The most partitions for which a plan says what comes back. With more, it has only the total.
const REPLAYS_SHOWN_MAX: usize = 3;

/// Plans the undo of the event `id`, or else of the last event, for a Kafka group or a reader in another
/// system.
pub(super) fn plan(
    session: &Session,
    name: &str,
    id: Option<EventId>,
    options: &Options,
) -> Result<Prepared, Error> {
    if let Some(pipeline) = Pipeline::resolve(session, &[name.to_owned()])?
        && !is_kafka(&pipeline.addresses[0])
    {
        return plan_for_reader(&pipeline, id, options);
    }
    options.check_for_groups()?;
    let (session, name) = resolve_group(session, name)?;
    plan_for_group(&session, &name, id, options)
}

/// Plans the undo of a reader in another system than Kafka.
fn plan_for_reader(pipeline: &Pipeline, id: Option<EventId>, options: &Options) -> Result<Prepared, Error> {
    let session = &pipeline.session;
    let address = &pipeline.addresses[0];
    check_one(address)?;

    let id_text = id.map(|id| id.to_string());
    let (event, unfinished_attempts) = readers::to_undo(session, address, id_text.as_deref())?;
    note_undo_of_undo(session, &address.to_string(), event.operation.as_ref());
    if let Some(operation) = &event.operation
        && operation.kind == Kind::Skip
        && passed::was_deleted(session, operation)
    {
        let remedy = format!("{}.records beside the snapshots has a copy", operation.id);
        session.warn(Remark::manual(
            Code::Irreversible,
            "no undo brings back a message that the skip has deleted",
            remedy,
        ));
    }

    let wanted = vec![(address.clone(), milepost_positions::Target::Saved(event.before.clone()))];
    let change = ReaderChange::plan(pipeline, options, wanted, Choice::Named)?;

    // A script may skip records again only if it names the event, and no command of ours has moved the reader
    // since.
    let is_deliberate = id.is_some() && !event.is_superseded;
    if options.is_unattended && !is_deliberate && change.steps().any(|step| event.is_skipped_again(step)) {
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
    prepared.undoes = Some(event.operation.map_or(event.id, |operation| operation.id));
    prepared.finishes = unfinished_attempts;
    Ok(prepared)
}

/// Tells a user who may expect a second undo to go further back that it takes back the first.
fn note_undo_of_undo(session: &Session, name: &str, undone: Option<&Operation>) {
    if undone.is_some_and(Operation::is_undo) {
        session.note(&format!(
            "{name}: this takes back an undo; to go further back, choose an earlier event with --event"
        ));
    }
}

/// Plans the undo of the event `id` of a Kafka group, or else of its last event.
fn plan_for_group(
    session: &Session,
    name: &str,
    id: Option<EventId>,
    options: &Options,
) -> Result<Prepared, Error> {
    let mut cluster = session.connect_reusing_metadata()?;
    let group = gather::group(&mut cluster, name)?;
    if let Some(prepared) = super::undo_share::plan(session, &mut cluster, &group, id, options)? {
        return Ok(prepared);
    }
    if let Some(reason) = group.keeps_no_offsets() {
        return Err(reason.into());
    }

    // Step 1: choose the event.
    let found = load_history(session, &mut cluster, name, id)?;
    let history = &found.history;
    let causes = Causes::read(session, &mut cluster, history)?;
    let author = |event: &Event| causes.author(event);
    let chosen = choice::choose(history, name, id, &options.topics, author);
    past::note_gap_after(session, history, name, chosen.as_ref().ok().map(|event| event.time));
    if chosen.is_err() && !found.is_current {
        past::offer_stops(session, history, &group);
        refuse_after_unfinished_change(session, &mut cluster, name, None)?;
    }
    // If the group itself cannot be read, that explains more than a missing event.
    let event = chosen.map_err(|why| group.unknown.clone().unwrap_or(why))?;

    // Step 2: ask the log of operations.
    let cause = causes.operation_behind(event);
    if id.is_none() && event.record.is_none() {
        refuse_after_unfinished_change(session, &mut cluster, name, Some((event, &causes)))?;
    }

    // Step 3: plan the reset.
    let scope = Scope::new(history, event, &options.topics, author);
    let mut earlier = scope.earlier();
    if let Some(operation) = cause
        && id.is_none()
        && options.topics.is_empty()
        && event.kind == EventKind::Reset
    {
        // A recorder takes two commands within seconds for one event. A plain undo takes back only the
        // partitions of the last command.
        let changed = partitions_changed_by(operation, name);
        earlier.positions.retain(|partition, _| changed.contains(partition));
    }
    TopicFilter::check_used(&options.topics, &earlier.partitions().collect()).map_err(Error::Usage)?;
    earlier.check_topics(&mut cluster)?;
    let mut facts = gather::reset(&mut cluster, &group, earlier.partitions().cloned().collect())?;
    facts.left_out.extend(scope.recreated(&mut cluster, &facts.logs)?);
    facts.left_out.extend(earlier.left_out);
    let mut plan = reset::plan(&facts, &Destination::Earlier(earlier.positions), Metadata::Kept);

    let undoes = cause.map_or_else(|| event.id().to_string(), |operation| operation.id.clone());
    // If a consumer has overwritten our last undo, the history takes that commit for reading.
    let last_operation = history.events_of(name).rev().find_map(|event| causes.operation_behind(event));
    let last_attempt = last_operation.filter(|last| last.undoes.as_ref() == Some(&undoes));
    let to_retry = last_attempt.map(|attempt| partitions_in_doubt(attempt, name)).unwrap_or_default();
    let mut settled = plan.moves.clone();
    let settled_count = scope.leave_settled(&mut plan, &to_retry);
    let needed = plan.all_partitions();
    settled.retain(|planned| !needed.contains(&planned.partition));
    if id.is_none() {
        refuse_after_doubtful_advance(session, &found, &group, (event, &causes), &plan, options)?;
    }

    // Step 4: report the effects.
    let effects = report_effects(session, history, event, &plan);
    if settled_count > 0 {
        session.note(&format!(
            "{}: nothing to undo in {}, because that is done already, or the group has read those records again",
            shown_name(name),
            counted(settled_count, "partition")
        ));
    }
    report_unproven_reading(session, &found, &plan, &settled);
    let open_skip = if id.is_none() {
        note_open_skip(session, &mut cluster, history, event, &plan, options)?
    } else {
        None
    };
    note_undo_of_undo(session, &shown_name(name), cause);
    if id.is_none() && author(event) == Author::Other {
        warn_of_uncertain_event(session, history, event, open_skip);
        warn_of_own_skip(session, history, event, &causes);
    }
    if id.is_some() && event.kind == EventKind::Deletion {
        warn_of_ended_replay(session, &plan);
    }

    // Step 5: guard scripts.
    if options.is_unattended {
        refuse_repeated_skip(event, &effects, id.is_some())?;
    }

    let change = GroupChange::new(session, cluster, vec![plan])?;
    let mut prepared = Prepared::new(session, options, Kind::Undo, change);
    prepared.open_skip = open_skip;
    prepared.undoes = Some(undoes);
    Ok(prepared)
}

/// Loads the history of a group. Without an `id`, it refuses a history that is behind, and so may lack the
/// last event.
fn load_history(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
    id: Option<EventId>,
) -> Result<Found, Error> {
    let found = past::load(session, cluster, &past::want_events(group));
    // Without a history, a snapshot may still help the user.
    if matches!(found, Err(Error::Failed(_))) {
        refuse_after_unfinished_change(session, cluster, group, None)?;
    }

    let mut found = found?;
    match id {
        Some(id) => found.history.suspect_stop(group, id),
        None => past::require_last_event(&found, group)?,
    }
    Ok(found)
}

fn partitions_changed_by(operation: &Operation, group: &str) -> BTreeSet<TopicPartition> {
    let subjects = operation.subjects.iter().filter(|subject| subject.name == group);
    subjects.flat_map(|subject| &subject.lanes).filter_map(|change| partition_of(&change.lane)).collect()
}

/// Returns the partitions in which the move of an incomplete operation may not have held.
fn partitions_in_doubt(operation: &Operation, group: &str) -> BTreeSet<TopicPartition> {
    let subjects = operation
        .subjects
        .iter()
        .filter(|subject| subject.name == group && subject.state == State::Incomplete);
    let lanes = subjects.flat_map(|subject| &subject.lanes).filter(|change| !change.has_known_result);
    lanes.filter_map(|change| partition_of(&change.lane)).collect()
}

/// Warns if the last event may not be the one that the user means, so that skipped records would stay unread.
fn warn_of_uncertain_event(session: &Session, history: &History, event: &Event, open_skip: Option<EventId>) {
    let group = shown_name(&event.group);
    if let Some(skip) = open_skip {
        let message = format!("{group}: the records that the event {skip} has skipped stay unread");
        session.warn(Remark::manual(Code::UncertainEvent, message, "undo that event instead"));
    } else if choice::may_be_progress(history, event) {
        let who = if event.members == Members::Never {
            "a consumer without membership"
        } else {
            "a job that ran between two polls"
        };
        let message = format!("{group}: the event {} may be an ordinary commit of {who}", event.id());
        let remedy = "find the reset in `milepost group history`, and name it with --event";
        session.warn(Remark::manual(Code::UncertainEvent, message, remedy));
    }
}

/// Warns if the undo of a deletion moves forward. The command may stem from an alert that is older than the
/// replay, and people delete groups in order to fill a sink again.
fn warn_of_ended_replay(session: &Session, plan: &OffsetPlan) {
    let (_, passed_records) = plan.records();
    if passed_records > 0 {
        let records = counted(passed_records, "record");
        let message = format!("{}: the undo ends a replay that has {records} left", shown_name(&plan.group));
        session.warn(Remark::manual(Code::SkipsRecords, message, CHECK));
    }
}

/// Reports what the plan means for the consumers.
fn report_effects(session: &Session, history: &History, event: &Event, plan: &OffsetPlan) -> Effects {
    let effects = undo::effects(history, event, plan);
    let replays = if effects.replays.len() <= REPLAYS_SHOWN_MAX { &effects.replays[..] } else { &[] };
    for sentence in effects.summary.iter().chain(replays) {
        session.note(sentence);
    }

    let warnings = [
        (Code::Retention, &effects.gone, "get them from their source"),
        (Code::SkipsRecords, &effects.skips, CHECK),
    ];
    for (code, messages, remedy) in warnings {
        for message in messages {
            session.warn(Remark::manual(code, message, remedy));
        }
    }
    effects
}

/// Names the oldest unconfirmed skip whose records the undo of the last event does not bring back. Returns
/// the event of that skip.
fn note_open_skip(
    session: &Session,
    cluster: &mut Cluster,
    history: &History,
    last: &Event,
    plan: &OffsetPlan,
    options: &Options,
) -> Result<Option<EventId>, Error> {
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let targets: BTreeMap<_, _> =
        plan.moves.iter().map(|planned| (&planned.partition, planned.new.offset)).collect();

    // If the log of operations cannot be read, the note may name a confirmed reset, which does no harm.
    let mut open = events::unconfirmed_skips(session, history, cluster_id.as_deref())
        .unwrap_or_else(|_| history.unconfirmed_skips(session.clock.now(), &[]));
    open.retain(|skip| {
        let partition = partition(skip.place);
        let is_brought_back = targets.get(&partition).is_some_and(|target| *target <= skip.offsets.start);
        skip.evidence != Evidence::Unverified
            && !skip.is_deleted
            && skip.event.id() != last.id()
            && options.takes(&partition)
            && !is_brought_back
    });

    let Some(event) = open.iter().map(|skip| skip.event).min_by_key(|event| event.time) else {
        return Ok(None);
    };
    let group = shown_name(&event.group);
    let command = past::undo_command(session, event, matches!(plan.presence, Presence::Members { .. }));
    session.note(&format!(
        "{group}: this does not bring back the records that {} passed over; for those, run: {command}",
        words::headline(event)
    ));
    Ok(Some(event.id()))
}

/// Refuses an undo that would skip records again, for a caller who would not see the warning. `is_named` says
/// that `--event` was given.
///
/// A script that runs twice would otherwise undo its own undo. And the undo of a later skip could repeat an
/// earlier one.
fn refuse_repeated_skip(event: &Event, effects: &Effects, is_named: bool) -> Result<(), Error> {
    if effects.skipped_again == 0 {
        return Ok(());
    }
    // A user who names an event accepts losing the records that it brought back, but not those of other
    // events.
    let affects_other_events = effects.brought_back_by_others > 0;
    if is_named && !affects_other_events {
        return Ok(());
    }

    let remedy = if affects_other_events {
        Remedy::Manual(CONFIRM.to_owned())
    } else {
        Remedy::Event(event.id().to_string())
    };
    let message = format!(
        "{}: nothing was changed, because the undo would skip {} again",
        shown_name(&event.group),
        counted(effects.skipped_again, "record")
    );
    Err(Error::Refused(Remark::new(Code::SkipsAgain, message, remedy)))
}

/// Plans to restore the deleted or expired offsets of a group. It never overwrites an offset that the group
/// has.
pub(super) fn plan_undelete(
    session: &Session,
    name: &str,
    unchanged: Unchanged,
    options: &Options,
) -> Result<Prepared, Error> {
    let (session, name) = &resolve_group(session, name)?;
    let mut cluster = session.connect_reusing_metadata()?;
    let wanted = past::want_events(name);
    let found = past::load(session, &mut cluster, &wanted)?;
    past::require_last_event(&found, name)?;
    let group = gather::group_to_write(&mut cluster, name)??;

    let mut removed = removed::removed_offsets(&found.history, &group, &options.topics);
    let name = shown_name(name);
    session.note_few(&removed.skipped);
    // The group has committed again since the removal, and has skipped records with that. Only an undo moves
    // it back.
    if let Some(event) = removed.to_undo {
        let has_members = group.known().is_some_and(|known| !known.members.is_empty());
        let command = past::undo_command(session, event, has_members);
        session.note(&format!("{name}: to bring the skipped records back, run: {command}"));
    }
    if removed.earlier.partitions().next().is_none() {
        past::note_gap_after(session, &found.history, &group.group, None);
        // The renewer must not take somebody else's restore for a renewal.
        let may_do_nothing = unchanged == Unchanged::Skipped && removed.to_undo.is_none();
        if may_do_nothing && removed::is_restored(&found.history, &group, &options.topics) {
            session.note(&format!("{name}: nothing to restore, because that is done already"));
            let change = GroupChange::new(session, cluster, Vec::new())?;
            return Ok(Prepared::new(session, options, Kind::Undelete, change));
        }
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
    let lacking =
        found.history.removed_offsets().into_iter().filter(|removed| *removed.event.group == *group.group);
    facts.left_out.extend(removed::find_recreated(&mut cluster, lacking, &facts.logs)?);
    facts.left_out.extend(removed.earlier.left_out);
    let restored = removed
        .earlier
        .positions
        .into_iter()
        .filter_map(|(partition, committed)| Some((partition, committed?)));
    let destination = Destination::Given(restored.collect(), EpochSource::AsGiven);
    let mut plan = reset::plan(&facts, &destination, Metadata::Kept);
    plan.unchanged = unchanged;

    let change = GroupChange::new(session, cluster, vec![plan])?;
    Ok(Prepared::new(session, options, Kind::Undelete, change))
}
