//! Plans the restore of a snapshot.
//!
//! A snapshot has either `rows` with the offsets of Kafka groups in one cluster, or `readers` with addresses
//! in any system.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{Committed, GroupDescription};
use milepost_client::{Cluster, Metadata, TopicPartition};
use milepost_history::History;
use milepost_kafka_admin::collect::{Gathered, Needs};
use milepost_kafka_admin::plan::{OffsetPlan, restore};
use milepost_kafka_admin::snapshot::{Header, Snapshot};
use milepost_kafka_admin::{GroupFacts, Position, Reason, TopicFilter, gather, shown_name};
use milepost_model::Offset;
use milepost_positions::{Address, Target};
use milepost_systems::kafka::logs::partition_lane_name;

use super::later_change;
use super::restore_choice::{Chosen, choose};
use super::way_back;
use crate::change::gathering;
use crate::change::groups::GroupChange;
use crate::change::live::is_ends_name;
use crate::change::readers::{Choice, ReaderChange};
use crate::change::steps::Steps;
use crate::change::verdict::Named;
use crate::change::{Options, Prepared};
use crate::log::{self, Kind, LaneChange, Log, Operation, State, events, series};
use crate::pipeline::{KafkaGroups, Pipeline};
use crate::{Error, Remark, Session, snapshots};

/// Plans the restore of the snapshot `name`: for the groups and readers in `names`, or for all that it has.
pub(super) fn plan(
    session: &Session,
    name: &str,
    names: &[String],
    options: &Options,
) -> Result<Prepared, Error> {
    let snapshot = session.store()?.load(name)?;
    let change = match choose(session, &snapshot, names)? {
        Chosen::Groups(groups) => {
            let KafkaGroups { session, names } = *groups;
            let (change, named) = plan_for_groups(&session, &snapshot, &names, options)?;
            return into_prepared(&session, name, options, change, named);
        }
        Chosen::Readers(mut readers) => {
            for saved in &mut readers {
                saved.is_target = log::is_targets_name(name);
                saved.time = Some(snapshot.header.created);
            }
            let addresses: Vec<Address> = readers.iter().map(|saved| saved.address.clone()).collect();
            let pipeline = Pipeline::with(session, addresses.clone())?;
            for saved in readers.iter().filter(|saved| saved.is_before_skip) {
                super::skip_message::check_undo(&pipeline, &saved.address, name)?;
            }
            let wanted = addresses.into_iter().zip(readers.into_iter().map(Target::Saved)).collect();
            ReaderChange::plan(&pipeline, options, wanted, Choice::InSnapshot)?
        }
    };
    into_prepared(session, name, options, change, None)
}

/// Plans the restore of one group in the session's cluster from the snapshot `name`.
pub(super) fn plan_group(
    session: &Session,
    name: &str,
    group: String,
    options: &Options,
) -> Result<Prepared, Error> {
    let snapshot = session.store()?.load(name)?;
    let (change, named) = plan_for_groups(session, &snapshot, &[group], options)?;
    into_prepared(session, name, options, change, named)
}

/// Wraps the steps of a restore. If an operation has saved the snapshot `name`, the restore is logged as its
/// undo.
fn into_prepared(
    session: &Session,
    name: &str,
    options: &Options,
    steps: impl Steps + 'static,
    named: Option<Named>,
) -> Result<Prepared, Error> {
    let mut prepared = Prepared::new(session, options, Kind::Restore, steps);
    prepared.named = named;
    if log::has(&session.store()?, name) {
        prepared.undoes = Some(name.to_owned());
    }
    Ok(prepared)
}

/// Plans the restore of the named Kafka groups of a snapshot, or of all its groups. If the restore is the
/// undo of an operation, this also returns what it names.
pub(super) fn plan_for_groups(
    session: &Session,
    snapshot: &Snapshot,
    names: &[String],
    options: &Options,
) -> Result<(GroupChange, Option<Named>), Error> {
    options.check_for_groups()?;
    let saved_names: BTreeSet<&str> = snapshot.rows.iter().map(|row| row.group.as_str()).collect();
    let mut cluster = gathering::connect(
        session,
        &Vec::from_iter(
            saved_names
                .into_iter()
                .filter(|name| names.is_empty() || names.iter().any(|named| named == name)),
        ),
        [],
    )?;
    let snapshot = snapshots::as_groups(&mut cluster, snapshot)?;
    let groups = chosen_offsets(&snapshot, names, options)?;
    let whole_groups = snapshot.whole_groups();
    let mut topic_ids = snapshot.topic_ids();
    // For each group whose kind was saved: whether it was a share group.
    let was_share: BTreeMap<&str, bool> = snapshot
        .rows
        .iter()
        .filter(|row| row.kind.is_some())
        .map(|row| (row.group.as_str(), row.is_share()))
        .collect();

    // The restore of a share group discards its acknowledgements, also where its start offsets stay. So the
    // user must clearly mean it: by naming groups, with a snapshot that has only share groups, or with the
    // snapshot of an operation.
    let takes_shares = !names.is_empty()
        || groups.keys().all(|group| was_share.get(group) == Some(&true))
        || log::has(&session.store()?, &snapshot.header.name);

    let deadlines = snapshot.kept_until();
    let header = &snapshot.header;
    let log = log_since(session, header)?;
    let restored = restored_lanes(log.as_ref(), &header.name, header.cluster_id.as_deref());
    let topics =
        groups.values().flat_map(BTreeMap::keys).map(|partition| partition.topic.to_string()).collect();
    let needs = Needs { groups: &Vec::from_iter(groups.keys().copied()), topics, time: None };
    let gathered = gathering::gather(&mut cluster, &needs)?;
    let mut plans = Vec::new();
    for (group, mut partitions) in groups {
        let now = gathered.group(group);
        let is_share = was_share.get(group).copied().unwrap_or_else(|| now.is_share());
        if is_share && !takes_shares && !partitions.is_empty() {
            session.note(&format!(
                "{}: left out, because it is a share group; name it to restore it",
                shown_name(group)
            ));
            continue;
        }
        if let Some(reason) = obstacle(now, is_share, !partitions.is_empty()) {
            // A group that nobody has named, and that has no offsets in the snapshot, must not prevent
            // restoring the others.
            if partitions.is_empty() && names.is_empty() {
                session.note(&reason.message);
                continue;
            }
            return Err(reason.into());
        }
        if let Some(reason) = &now.unknown {
            return Err(reason.clone().into());
        }

        // If the snapshot has the whole group, there was no offset in any other partition. The restore
        // deletes those added since.
        if whole_groups.contains(group) {
            for facts in &now.partitions {
                if facts.position != Position::Never && options.takes(&facts.partition) {
                    partitions.entry(facts.partition.clone()).or_insert(None);
                }
            }
        }

        let is_deletion =
            operation_of(log.as_ref(), &header.name).is_some_and(|operation| operation.kind == Kind::Delete);
        if is_deletion && !is_share {
            start_added_partitions(&gathered.metadata, now, options, &mut partitions);
        }

        let ids = topic_ids.remove(group).unwrap_or_default();
        let facts = gather::restore(&gathered, now, partitions, &ids);
        let mut plan = restore::plan(&facts);
        if is_share {
            gather::as_share(&mut cluster, now, &mut plan)?;
        } else if let Some(lanes) = restored.get(group) {
            keep_progress(session, &mut plan, lanes, &snapshot.header.name);
        }
        if is_ends_name(&header.name) {
            choose_saved_ends(&mut plan);
        }
        plan.kept_until = deadlines.get(group).copied();
        plans.push(plan);
    }

    let touched: Vec<TopicPartition> = plans.iter().flat_map(OffsetPlan::all_partitions).collect();
    TopicFilter::check_used(&options.topics, &touched.iter().collect()).map_err(Error::Usage)?;
    let mut named = None;
    let mut history = None;
    if let Some(log) = &log
        && let Some(operation) = operation_of(Some(log), &header.name)
    {
        take_back(session, &mut cluster, &gathered, &mut plans, operation)?;
        history = way_back::history_for(session, &mut cluster, &plans)?;
        named = Some(Named::by_undo(operation.is_undo()));
        warn_of_later_changes(session, (log, history.as_ref()), &plans, operation, header);
    }
    let mut change = GroupChange::new(session, cluster, gathered, plans)?;
    change.history = history;
    Ok((change, named))
}

/// Until the pause that has saved these ends, the consumers had read there without a commit.
fn choose_saved_ends(plan: &mut OffsetPlan) {
    let uncommitted = plan.moves.iter().filter(|planned| planned.is_late_first() || planned.is_late_return());
    plan.chosen_starts = uncommitted.map(|planned| planned.partition.clone()).collect();
}

/// Adds the start of each partition that the topics have got while the group was deleted, because nobody
/// could commit it then.
fn start_added_partitions(
    metadata: &Metadata,
    now: &GroupFacts,
    options: &Options,
    saved: &mut BTreeMap<TopicPartition, Option<Committed>>,
) {
    let topics: BTreeSet<_> = saved.keys().map(|partition| partition.topic.clone()).collect();
    let committed = gather::committed(now);
    for topic in topics.iter().filter_map(|name| metadata.topic(name)) {
        for listed in &topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), listed.index);
            if options.takes(&partition) && !committed.contains_key(&partition) {
                let start = Committed { offset: Offset::ZERO, leader_epoch: None, metadata: String::new() };
                saved.entry(partition).or_insert(Some(start));
            }
        }
    }
}

/// Warns of the changes after an operation that the restore of its snapshot takes back too.
fn warn_of_later_changes(
    session: &Session,
    (log, history): (&Log, Option<&History>),
    plans: &[OffsetPlan],
    operation: &Operation,
    header: &Header,
) {
    let own_targets = series::further_targets(session, operation);
    for plan in plans.iter().filter(|plan| !plan.is_noop()) {
        let logged = later_change::in_log(log, header.cluster_id.as_deref(), plan, operation, &own_targets);
        if let Some(warning) = logged.or_else(|| recorded_after(history?, plan, operation, &own_targets)) {
            session.warn(warning);
        }
    }
}

/// Warns of a change after an operation that only the history has, such as one on another machine.
fn recorded_after(
    history: &History,
    plan: &OffsetPlan,
    operation: &Operation,
    own_targets: &BTreeSet<Offset>,
) -> Option<Remark> {
    let moves = way_back::moves_of(operation, &plan.group);
    // The clocks of this machine and the broker may differ, so the offsets identify the operation.
    later_change::in_history(&history.timelines(&plan.group), plan, own_targets, |partition, step| {
        moves.get(partition) == Some(&[step.from, step.to])
    })
}

fn operation_of<'a>(log: Option<&'a Log>, snapshot: &str) -> Option<&'a Operation> {
    log?.operations.iter().find(|operation| operation.id == snapshot)
}

/// Treats the restore of an operation's snapshot as its undo.
fn take_back(
    session: &Session,
    cluster: &mut Cluster,
    gathered: &Gathered,
    plans: &mut [OffsetPlan],
    operation: &Operation,
) -> Result<(), Error> {
    let mut by_group = BTreeMap::new();
    for plan in plans.iter().filter(|plan| plan.share.is_none()) {
        let firsts =
            way_back::moves_of(operation, &plan.group).into_iter().filter(|(_, [from, _])| from.is_none());
        let firsts = firsts.filter_map(|(partition, [_, to])| Some((partition, to?))).collect();
        by_group.insert(plan.group.clone(), firsts);
    }
    let mut read_topics =
        way_back::topics_read_before(session, cluster, gathered, operation.kind, &by_group)?;

    for plan in plans.iter_mut().filter(|plan| plan.share.is_none()) {
        let topics = read_topics.remove(&plan.group).unwrap_or_default();
        let firsts = &by_group[&plan.group];
        way_back::spare_first_offsets(session, gathered, plan, firsts, Some(operation.kind), &topics);
        if let Some(warning) = later_change::in_first_offsets(plan, firsts) {
            session.warn(warning);
        }
        if matches!(operation.kind, Kind::Delete | Kind::DeleteOffsets) {
            // A deletion has given no offset, so any new one is the group's own.
            plan.forgets.clear();
        }
    }
    Ok(())
}

/// Returns the log of operations since a snapshot, or `None` if no operation has saved the snapshot.
fn log_since(session: &Session, header: &Header) -> Result<Option<Log>, Error> {
    if !log::has(&session.store()?, &header.name) {
        return Ok(None);
    }
    Ok(Some(Log::read(session, Some(header.created), |_| true)?))
}

/// For the snapshot of an operation: the lanes of each group that need no move back, because their last
/// logged change has undone that operation, or is that operation's own rewind.
fn restored_lanes(
    log: Option<&Log>,
    snapshot: &str,
    cluster_id: Option<&str>,
) -> BTreeMap<String, BTreeSet<String>> {
    let mut restored: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let Some(log) = log else { return restored };

    for (operation, subject) in events::changed(log, cluster_id) {
        let is_undo = operation.undoes.as_deref() == Some(snapshot) && subject.state == State::Done;
        let lanes = restored.entry(subject.name.clone()).or_default();
        for change in &subject.lanes {
            if is_undo || (operation.id == snapshot && is_rewind(change)) {
                lanes.insert(change.lane.clone());
            } else if change.from != change.to {
                lanes.remove(&change.lane);
            }
        }
    }
    restored
}

fn is_rewind(change: &LaneChange) -> bool {
    matches!(events::offsets(change), Some((_, [Some(from), Some(to)])) if to < from)
}

/// Leaves a group where it has read on beyond the snapshot, so that a printed undo may run late or twice.
fn keep_progress(session: &Session, plan: &mut OffsetPlan, restored: &BTreeSet<String>, snapshot: &str) {
    let is_restored = |partition: &TopicPartition| restored.contains(&partition_lane_name(partition));
    let touched_count = plan.touched().len();
    plan.forgets.retain(|(partition, _)| !is_restored(partition));
    plan.moves.retain(|planned| {
        let has_gone_on = planned.old.as_ref().is_some_and(|old| old.offset > planned.new.offset);
        !(has_gone_on && is_restored(&planned.partition))
    });

    if plan.touched().len() < touched_count {
        session.note(&format!(
            "{}: the change was undone before or its replay is over, and the group has moved on, so it stays; \
             milepost takes that for reading, and if another tool has moved the group, reset it to snapshot:{snapshot} with --all-topics",
            shown_name(&plan.group)
        ));
    }
}

/// Returns why the saved offsets do not fit the group as it is `now`. `is_share` says whether they are those
/// of a share group.
fn obstacle(now: &GroupFacts, is_share: bool, has_partitions: bool) -> Option<Reason> {
    if !is_share {
        return now.keeps_no_offsets();
    }
    let reason = |why: &str| Some(Reason::other(format!("{}: {why}", shown_name(&now.group))));

    // A snapshot of version 1 has no start offsets, and its restore must not delete those that the group has.
    if !has_partitions {
        return reason("the snapshot has no start offsets of this share group to restore");
    }
    if !now.is_share() && now.known().is_some_and(GroupDescription::exists) {
        return reason(
            "it was a share group, and is now of another kind; to restore the share group, delete this one first",
        );
    }
    None
}

/// Saved offsets by group and partition. `None` means that the partition had no offset.
type SavedOffsets<'a> = BTreeMap<&'a str, BTreeMap<TopicPartition, Option<Committed>>>;

/// Returns the saved offsets of the named groups and the chosen partitions. Without names, it returns those
/// of all groups.
fn chosen_offsets<'a>(
    snapshot: &'a Snapshot,
    names: &[String],
    options: &Options,
) -> Result<SavedOffsets<'a>, Error> {
    let mut groups = snapshot.groups();
    if let Some(missing) = names.iter().find(|group| !groups.contains_key(group.as_str())) {
        return Err(Error::Failed(format!("the snapshot has no group {}", shown_name(missing))));
    }
    if !names.is_empty() {
        groups.retain(|group, _| names.iter().any(|named| named == group));
    }
    for partitions in groups.values_mut() {
        partitions.retain(|partition, _| options.takes(partition));
    }
    Ok(groups)
}
