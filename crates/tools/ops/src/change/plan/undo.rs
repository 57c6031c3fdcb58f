//! Plans `group undo`, which takes back one event of a history, and `group undelete`, which only restores
//! offsets that are gone.
//!
//! An undo is an ordinary reset to the positions before the event, so it can take back the move of any tool.
//! It has three rules:
//!
//! 1. *Choose* the last step that the history's table marks for a plain undo, and list the later steps that
//!    are not checked. `undo_doubt.rs` says when it asks instead.
//! 2. *Return* to the offset before that step, wherever its range is still unread, its replay still runs, or
//!    the offset is missing.
//! 3. *Warn* of a move forward, by the verdict that judges every move.
//!
//! An undo is an event too, so a second undo takes back the first, and always warns of that. Without a person
//! who reads the plan (`--yes`), an undo that would skip records again is refused, unless one's own last
//! change or the event of `--event` has brought them back.
//!
//! A reader in another system takes the same steps, but `recorded/readers.rs` finds its event, and its
//! adapter plans the move. A share group has no history, so `undo_share.rs` restores the snapshot of its last
//! operation.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{Cluster, TopicPartition};
use milepost_history::{Certainty, Event, EventId, EventKind, Step};
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{EpochSource, OffsetPlan, Unchanged};
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::recorded::choice;
use milepost_kafka_admin::recorded::passage::{ForwardMove, forward_moves};
use milepost_kafka_admin::recorded::scope::{Scope, is_same_change};
use milepost_kafka_admin::recorded::undo::{self, Effects};
use milepost_kafka_admin::recorded::{removed, words};
use milepost_kafka_admin::{GroupFacts, Reason, TopicFilter, counted, gather, shown_name};

use milepost_systems::kafka::logs::partition_of;

use super::later_change;
use super::reset::spare_repartition_topics;
use super::undo_doubt::{GroupPast, check_dropped_removals, refuse_after_unfinished_change};
use super::way_back::{self, change_undone_by, warn_of_second_undo};
use crate::addresses::{check_one, is_kafka};
use crate::change::gathering;
use crate::change::gathering::Reads;
use crate::change::groups::GroupChange;
use crate::change::readers::{Choice, ReaderChange};
use crate::change::verdict::{Named, verdict};
use crate::change::{Options, Prepared};
use crate::log::events::Causes;
use crate::log::{Kind, Operation, State, series};
use crate::pipeline::{Pipeline, check_groups};
use crate::recorded::{Found, past, polls, readers};
use crate::{Code, Error, Remark, Remedy, Session, quote};

/// The remedy for a refused undo that would skip records which another event has brought back.
const CONFIRM: &str = "to do it anyway, leave out --yes and confirm the plan, or use `milepost group reset`";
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
    check_groups(session, &[name])?;
    plan_for_group(session, name, id, options)
}

/// Plans the undo of a reader in another system than Kafka.
fn plan_for_reader(pipeline: &Pipeline, id: Option<EventId>, options: &Options) -> Result<Prepared, Error> {
    let session = &pipeline.session;
    let address = &pipeline.addresses[0];
    check_one(address)?;

    let id_text = id.map(|id| id.to_string());
    let (event, unfinished_attempts) = readers::to_undo(session, address, id_text.as_deref())?;
    let cause = event.operation.as_ref();
    warn_of_second_undo(session, &address.to_string(), cause, cause.and_then(change_undone_by), id);
    if let Some(operation) = &event.operation
        && operation.kind == Kind::Skip
    {
        super::skip_message::check_undo(pipeline, address, &operation.id)?;
    }

    let wanted = vec![(address.clone(), milepost_positions::Target::Saved(event.before.clone()))];
    let change = ReaderChange::plan(pipeline, options, wanted, Choice::Named)?;

    // A script may skip records again only if it names the event, and no command of ours has moved the reader
    // since.
    let is_deliberate = id.is_some() && !event.is_superseded;
    let skips_again = change.steps().any(|step| event.is_skipped_again(step));
    if options.is_unattended && !is_deliberate && skips_again {
        let remedy =
            if event.is_superseded { Remedy::Manual(CONFIRM.to_owned()) } else { Remedy::Event(event.id) };
        let message = format!("{address}: the undo may skip records again");
        return Err(Error::Refused(Remark::new(Code::SkipsAgain, message, remedy)));
    }

    let mut prepared = Prepared::new(session, options, Kind::Undo, change);
    prepared.named = Some(Named::by_undo(skips_again));
    prepared.undoes = Some(event.operation.map_or(event.id, |operation| operation.id));
    prepared.finishes = unfinished_attempts;
    Ok(prepared)
}

/// Plans the undo of the event `id` of a Kafka group, or else of its last event.
fn plan_for_group(
    session: &Session,
    name: &str,
    id: Option<EventId>,
    options: &Options,
) -> Result<Prepared, Error> {
    let (mut cluster, mut gathered) = gathering::one_group(session, name, &[])?;
    let group = gathered.group(name).clone();
    if let Some(prepared) = super::undo_share::plan(session, &mut cluster, &group, id, options)? {
        return Ok(prepared);
    }
    if let Some(reason) = group.keeps_no_offsets() {
        return Err(reason.into());
    }

    let found = load_history(session, &mut cluster, &group, id)?;
    let history = &found.history;
    let causes = Causes::read(session, &mut cluster, history)?;
    let timelines = found.timelines(&group);
    let past = GroupPast { session, group: &group, found: &found, causes: &causes, timelines, options };
    let chosen = choose(&past, &mut cluster, id)?;
    let event = chosen.event;
    let cause = causes.operation_behind(event);
    refuse_new_partitions(name, cause)?;
    if id.is_none() && event.record.is_none() {
        refuse_after_unfinished_change(session, &mut cluster, name, Some((event, &causes)))?;
    }

    let scope = Scope::new(&past.timelines, &chosen, &options.topics);
    let mut earlier = scope.earlier(history);
    if let Some(operation) = cause
        && id.is_none()
        && options.topics.is_empty()
        && event.kind == EventKind::Reset
    {
        // A recorder takes two commands within seconds for one event. A plain undo takes back only the
        // partitions of the last command.
        let changed = way_back::moves_of(operation, name);
        earlier.positions.retain(|partition, _| changed.contains_key(partition));
    }
    TopicFilter::check_used(&options.topics, &earlier.partitions().collect()).map_err(Error::Usage)?;
    let firsts = scope.first_offsets();
    gathered.renew_topics(
        &mut cluster,
        earlier.partitions().chain(firsts.keys()).map(|partition| &*partition.topic),
    )?;
    earlier.check_topics(&mut cluster)?;
    let mut facts = gather::reset(&gathered, &group, earlier.partitions().cloned().collect());
    facts.left_out.extend(scope.recreated(&mut cluster, &facts.logs)?);
    facts.left_out.extend(earlier.left_out);
    let mut plan = reset::plan(&facts, &Destination::Earlier(earlier.positions), Metadata::Kept);

    let undoes = causes.undo_id(event);
    // If a consumer has overwritten our last undo, the history takes that commit for reading.
    let last_operation = history.events_of(name).rev().find_map(|event| causes.operation_behind(event));
    let last_attempt = last_operation.filter(|last| last.undoes.as_ref() == Some(&undoes));
    let to_retry = last_attempt.map(|attempt| partitions_in_doubt(attempt, name)).unwrap_or_default();
    let settled_count = scope.leave_settled(&mut plan, &to_retry);
    let kind = cause.map(|cause| cause.kind);
    let mut read_topics = BTreeSet::new();
    if kind.is_some() || event.kind == EventKind::Reset {
        let by_group = [(name.to_owned(), firsts.clone())].into();
        let read = way_back::topics_read_before(
            session,
            &mut cluster,
            &gathered,
            kind.unwrap_or(Kind::Reset),
            &by_group,
        )?;
        read_topics.extend(read.into_values().flatten());
    }
    way_back::spare_first_offsets(session, &gathered, &mut plan, &firsts, kind, &read_topics);
    // Without an offset, Kafka Streams skips nothing in a repartition topic. A reset or a skip does, and no
    // rewind of the input brings those records back, so their undo must cover that topic.
    if event.kind.is_removal() && options.topics.is_empty() {
        spare_repartition_topics(session, &mut plan);
    }
    let shortfall = past.check_dropped_events(event, &plan, id.is_some())?;
    past.check_vanished_offsets(&chosen, &plan, id.is_some())?;
    past.check_later_steps(&chosen, &plan, id.is_some())?;
    report_later_change(&past, &chosen, &plan);

    let undone = past.undone_by(&chosen);
    let named = Named::by_undo(undone.is_some() || causes.is_undo(event));
    report_effects(session, &undo::effects(&past.timelines, &chosen, &plan));
    if settled_count > 0 {
        session.note(&format!(
            "{}: nothing to undo in {}, because that is done already, the group has read those records again, or they are deleted",
            shown_name(name),
            counted(settled_count, "partition")
        ));
    }
    let open_skip = if id.is_none() { report_open_skip(&past, &chosen, &plan) } else { None };
    if !plan.is_noop() {
        let repeated = undone.map(words::headline).or_else(|| cause.and_then(change_undone_by));
        warn_of_second_undo(session, &shown_name(name), cause, repeated, id);
    }
    if options.is_unattended && (id.is_some() || !causes.is_own_change(event)) {
        refuse_repeated_skip(&past, &chosen, &plan, named, id.is_some())?;
    }

    let mut change = GroupChange::new(session, cluster, gathered, vec![plan])?;
    change.reads =
        Reads::Known(Reading::of_members(&group).unwrap_or_else(|| Reading::of_stopped(history, &group)));
    change.history = Some(found.history);
    let mut prepared = Prepared::new(session, options, Kind::Undo, change);
    prepared.open_skip = open_skip;
    prepared.shortfall = shortfall;
    prepared.named = Some(named);
    prepared.undoes = Some(undoes);
    Ok(prepared)
}

/// Refuses to take back `topic alter`. The partitions stay, so the group needs its offsets
/// there.
fn refuse_new_partitions(group: &str, cause: Option<&Operation>) -> Result<(), Error> {
    let Some(topic) = cause.and_then(|operation| operation.topic.as_ref()) else { return Ok(()) };
    let message = format!(
        "{}: that change has started the group in new partitions of {}, and its undo could only skip records",
        shown_name(group),
        topic.name
    );
    Err(Error::Refused(Remark::manual(Code::Irreversible, message, "choose an earlier change with --event")))
}

/// Chooses the event. If there is none to choose, it offers those that may have been a reset.
fn choose<'a>(past: &GroupPast<'a>, cluster: &mut Cluster, id: Option<EventId>) -> Result<Step<'a>, Error> {
    let GroupPast { session, group, found, causes, timelines, options } = past;
    let name = shown_name(&group.group);
    let chosen = choice::choose(timelines, id, &options.topics, |event| causes.is_undo(event));
    past::note_gap_after(
        session,
        &found.history,
        &group.group,
        chosen.as_ref().ok().map(|step| step.event.time),
    );
    if chosen.is_err() {
        past::offer(session, group, timelines, &choice::unchecked_steps(timelines, &options.topics));
        // A consumer that skips by itself, as after retention has passed it, leaves no change to choose.
        if id.is_none() && group.unknown.is_none() && found.is_followed() {
            let flags = session.history_flag() + &session.cluster_flags();
            let command = quote::command("doctor", [group.group.as_str()], &flags);
            session.note(&format!("{name}: if it has missed records, look for a fix with `{command}`"));
        }
        if !found.is_current() {
            refuse_after_unfinished_change(session, cluster, &group.group, None)?;
        }
        if id.is_none() && found.is_local() {
            offer_reset_to_time(session, group);
        }
    }
    // If the group itself cannot be read, that explains more than a missing event.
    let chosen =
        chosen.map_err(|why| group.unknown.clone().unwrap_or(Reason::other(format!("{name}: {why}"))))?;

    if id.is_none() && !chosen.is_change() {
        let message =
            format!("{name}: the event {} may be an ordinary commit of a consumer", chosen.event.id());
        session.warn(Remark::manual(
            Code::UncertainEvent,
            message,
            "if it is the reset, name it with --event",
        ));
    }
    if id.is_some() {
        return Ok(chosen);
    }

    // The moves of one command are one change. The undo of a skip goes back to the first record that the log
    // still has.
    let partition = &chosen.moved.partition;
    let facts = group.partitions.iter().find(|facts| facts.partition == *partition);
    let log_start = facts.and_then(|facts| facts.log.as_ref().ok()).map(|log| log.start.offset);
    let is_deleted =
        |step: &Step<'_>| step.is_forward() && step.to.zip(log_start).is_some_and(|(to, start)| to <= start);
    let earlier_steps = series::earlier_steps(session, causes, &timelines[partition], chosen.event);
    Ok(earlier_steps.into_iter().find(|step| !is_deleted(step)).unwrap_or(chosen))
}

/// Loads the history of a group. Without an `id`, it refuses a history that is behind, and so may lack the
/// last event.
fn load_history(
    session: &Session,
    cluster: &mut Cluster,
    facts: &GroupFacts,
    id: Option<EventId>,
) -> Result<Found, Error> {
    let group = facts.group.as_str();
    polls::poll_again(session, cluster, facts)?;
    let found = past::load_events(session, cluster, group, id);
    // Without a history, a snapshot or the times of the records may still help the user.
    if matches!(found, Err(Error::Failed(_))) {
        refuse_after_unfinished_change(session, cluster, group, None)?;
        offer_reset_to_time(session, facts);
    }

    let found = found?;
    if id.is_none() {
        past::require_last_event(&found, group)?;
    }
    Ok(found)
}

fn offer_reset_to_time(session: &Session, group: &GroupFacts) {
    let live = if group.has_members() { " --live" } else { "" };
    let flags = format!(" --topic TOPIC{live}{}{}", group.begin_flag(), session.cluster_flags());
    session.note(&format!(
        "{}: to read again from a time before the first missed record, such as 2026-01-27T09:00Z, run: {}",
        shown_name(&group.group),
        quote::command("group reset", [&group.group, "@TIME"], &flags)
    ));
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

/// Warns if the undo takes back a later change too. For a loss that is still open, that is only a note,
/// because the undo is its only repair, and brings back the records of later skips with it.
fn report_later_change(past: &GroupPast<'_>, chosen: &Step<'_>, plan: &OffsetPlan) {
    let GroupPast { session, found, causes, timelines, .. } = past;
    let cause = causes.operation_behind(chosen.event);
    let own_targets = cause.map(|cause| series::further_targets(session, cause)).unwrap_or_default();
    let is_undone = |_: &TopicPartition, step: &Step<'_>| is_same_change(step, chosen);
    let Some(warning) = later_change::in_history(timelines, plan, &own_targets, is_undone) else {
        return;
    };

    let open_skips = found.history.unconfirmed_skips(session.clock.now());
    let is_open_skip = open_skips.iter().any(|skip| skip.event.id() == chosen.event.id());
    if is_open_skip || (chosen.event.kind.is_removal() && !chosen.is_ours()) {
        session.note(&warning.message);
    } else {
        session.warn(warning);
    }
}

/// Reports what the plan means for the consumers.
fn report_effects(session: &Session, effects: &Effects) {
    let replays = if effects.replays.len() <= REPLAYS_SHOWN_MAX { &effects.replays[..] } else { &[] };
    for sentence in &effects.summary {
        session.note(sentence);
    }
    for sentence in replays {
        session.detail(sentence);
    }

    for message in &effects.gone {
        session.warn(Remark::note(Code::Expiring, message));
    }
}

/// Names the unconfirmed skips whose records the undo of the last event does not bring back. Returns the
/// event of the oldest.
fn report_open_skip(past: &GroupPast<'_>, last: &Step<'_>, plan: &OffsetPlan) -> Option<EventId> {
    let GroupPast { session, found: Found { history, .. }, timelines, options, .. } = past;
    let targets: BTreeMap<_, _> =
        plan.moves.iter().map(|planned| (&planned.partition, planned.new.offset)).collect();

    // If the log of operations cannot be read, the note may name a confirmed reset, which does no harm.
    let mut open = history.unconfirmed_skips(session.clock.now());
    open.retain(|skip| {
        let is_brought_back = targets.get(skip.partition).is_some_and(|target| *target <= skip.offsets.start);
        skip.evidence != Certainty::Unverified
            && !skip.is_deleted
            && skip.event.id() != last.event.id()
            && options.takes(skip.partition)
            && !is_brought_back
    });

    // The undo of the oldest skip in a partition brings back the later ones there too.
    open.dedup_by_key(|skip| skip.partition);
    let events: BTreeMap<_, _> =
        open.iter().map(|skip| ((skip.event.time, skip.event.id()), skip.event)).collect();
    let oldest = *events.values().next()?;
    let group = shown_name(&oldest.group);
    let advice = |event: &&Event| {
        format!(
            "{group}: this does not bring back the records that {} passed over; for those, {}",
            words::headline(event),
            past::undo_advice(session, timelines, event, past.group.has_members())
        )
    };
    session.note_few(&events.values().map(advice).collect::<Vec<_>>());

    if !last.is_ours() {
        let message = format!("{group}: any records that the event {} has skipped stay unread", oldest.id());
        let is_covered = |partition: &&TopicPartition| {
            open.iter().any(|skip| skip.partition == *partition && std::ptr::eq(skip.event, oldest))
        };
        let remedy = if events.len() == 1 && targets.keys().all(is_covered) {
            "undo that event instead".to_owned()
        } else {
            format!("undo each event by its id, this one with --event {}", last.event.id())
        };
        session.warn(Remark::manual(Code::UncertainEvent, message, remedy));
    }
    Some(oldest.id())
}

/// Refuses an undo that would skip records again, for a caller who would not see the warning. `is_named` says
/// that `--event` was given.
///
/// A script that runs twice would otherwise undo its own undo. And the undo of a later skip could repeat an
/// earlier one.
fn refuse_repeated_skip(
    past: &GroupPast<'_>,
    chosen: &Step<'_>,
    plan: &OffsetPlan,
    named: Named,
    is_named: bool,
) -> Result<(), Error> {
    let event = chosen.event;
    let mut skipped_count = 0;
    let mut first_place = None;
    let mut affects_other_events = false;
    for forward in forward_moves(plan, past.group) {
        let timeline = &past.timelines[&forward.planned.partition];
        let passage = forward.passage(Some(timeline));
        if verdict(&passage, named) != Some(Code::SkipsRecords) {
            continue;
        }
        skipped_count += if named == Named::Undo { passage.passed.missed } else { passage.passed.unread() };
        let offsets = forward.doubtful_offsets(timeline).unwrap_or_default();
        first_place.get_or_insert_with(|| format!("{}{offsets}", forward.planned.partition));

        let end = undo::brought_back_from(timeline, chosen, forward.planned);
        let offsets = forward.offsets.start..end.clamp(forward.offsets.start, forward.offsets.end);
        let earlier_part = ForwardMove { offsets, ..forward }.passage(Some(timeline));
        affects_other_events |= verdict(&earlier_part, named) == Some(Code::SkipsRecords);
    }
    let Some(first_place) = first_place else { return Ok(()) };

    // A user who names an event accepts losing the records that it brought back, but not those of other
    // events.
    if is_named && !affects_other_events {
        return Ok(());
    }

    let remedy = if affects_other_events {
        Remedy::Manual(CONFIRM.to_owned())
    } else {
        Remedy::Event(event.id().to_string())
    };
    let message = format!(
        "{}: the undo would skip {} again, first in {first_place}",
        shown_name(&event.group),
        counted(skipped_count, "record")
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
    check_groups(session, &[name])?;
    let (mut cluster, mut gathered) = gathering::one_group(session, name, &[])?;
    let group = gathered.group(name).clone();
    gather::check_writable(&group)?;
    polls::poll_again(session, &mut cluster, &group)?;
    let found = past::load_events(session, &mut cluster, name, None)?;
    past::require_last_event(&found, name)?;

    let mut removed = removed::removed_offsets(&found.history, &group, &options.topics);
    let shortfall = check_dropped_removals(session, &found.history, name);
    let name = shown_name(name);
    session.note_few(&removed.skipped);
    // The group has committed again since the removal, and has skipped records with that. Only an undo moves
    // it back.
    if let Some(event) = removed.to_undo {
        let advice = past::undo_advice(session, &found.timelines(&group), event, group.has_members());
        session.note(&format!("{name}: the removal has skipped records; to bring them back, {advice}"));
    }
    if removed.earlier.partitions().next().is_none() {
        past::note_gap_after(session, &found.history, &group.group, None);
        // The renewer must not take somebody else's restore for a renewal.
        let may_do_nothing =
            unchanged == Unchanged::Skipped && removed.to_undo.is_none() && shortfall.is_none();
        if may_do_nothing && removed::is_restored(&found.history, &group, &options.topics) {
            session.note(&format!("{name}: nothing to restore, because that is done already"));
            let change = GroupChange::new(session, cluster, gathered, Vec::new())?;
            return Ok(Prepared::new(session, options, Kind::Undelete, change));
        }
        return Err(Error::Failed(match removed.to_undo {
            Some(_) => {
                format!("{name}: undelete does not overwrite committed offsets")
            }
            None => format!("{name}: no deleted or expired offsets found"),
        }));
    }

    TopicFilter::check_used(&options.topics, &removed.earlier.partitions().collect())
        .map_err(Error::Usage)?;
    gathered.renew_topics(&mut cluster, removed.earlier.partitions().map(|partition| &*partition.topic))?;
    removed.earlier.check_topics(&mut cluster)?;
    session.note_few(&removed.times);

    let mut facts = gather::reset(&gathered, &group, removed.earlier.partitions().cloned().collect());
    let mut lacking = found.history.removed_offsets();
    lacking.retain(|removed| *removed.event.group == *group.group);
    facts.left_out.extend(removed::find_recreated(&mut cluster, lacking.iter().copied(), &facts.logs)?);
    // Only a person may decide that the group reads a recreated topic from its start.
    if unchanged == Unchanged::Renewed {
        facts.left_out.extend(removed::in_recreated_topics(&lacking));
    }
    facts.left_out.extend(removed.earlier.left_out);
    let restored = removed
        .earlier
        .positions
        .into_iter()
        .filter_map(|(partition, committed)| Some((partition, committed?)));
    let destination = Destination::Given(restored.collect(), EpochSource::AsGiven);
    let mut plan = reset::plan(&facts, &destination, Metadata::Kept);
    plan.unchanged = unchanged;

    let mut change = GroupChange::new(session, cluster, gathered, vec![plan])?;
    change.history = Some(found.history);
    let mut prepared = Prepared::new(session, options, Kind::Undelete, change);
    prepared.shortfall = shortfall;
    Ok(prepared)
}
