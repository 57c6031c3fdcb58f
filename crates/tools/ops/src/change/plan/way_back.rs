//! What the undo of an event shares with the restore of the snapshot that an operation has saved.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_history::{EventId, History};
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::plan::{EpochSource, Move, OffsetPlan, Shift, Span};
use milepost_kafka_admin::{GroupFacts, few, shown_name};
use milepost_model::Offset;

use crate::log::events;
use crate::log::{Kind, Operation};
use crate::recorded::{self, OffsetsLog, Wanted, reading};
use crate::{Code, Error, Remark, Session};

/// The offsets of a group before and after an operation.
pub(super) type Moves = BTreeMap<TopicPartition, [Option<Offset>; 2]>;

pub(super) fn moves_of(operation: &Operation, group: &str) -> Moves {
    let subjects = operation.subjects.iter().filter(|subject| subject.name == group);
    subjects.flat_map(|subject| &subject.lanes).filter_map(events::offsets).collect()
}

/// Avoids deleting the `first_offsets` that a change has given to a group, which needs another permission and
/// stopped consumers. One at the start of its log has passed no record, and stays. One that has passed
/// records in one of the `read_topics` goes to the start of the log, from where its plan has counted.
pub(super) fn spare_first_offsets(
    session: &Session,
    gathered: &Gathered,
    plan: &mut OffsetPlan,
    first_offsets: &FirstOffsets,
    kind: Option<Kind>,
    read_topics: &BTreeSet<String>,
) {
    // The undo of a creation must remove the group.
    let is_creation = plan.moves.is_empty()
        && read_topics.is_empty()
        && !matches!(kind, None | Some(Kind::Reset | Kind::Skip));
    if first_offsets.is_empty() || is_creation {
        return;
    }
    let mut kept = Vec::new();
    for (partition, log) in gathered.logs_of(first_offsets.keys()) {
        // The plan itself reports a log that cannot be read.
        let Ok(log) = log else { continue };
        let is_this = |forgotten: &mut (TopicPartition, Committed)| forgotten.0 == partition;
        // Offset 0 was the start of the log, even if retention has moved that since.
        if [Offset(0), log.start.offset].contains(&first_offsets[&partition]) {
            kept.extend(plan.forgets.extract_if(.., is_this).map(|_| partition.to_string()));
            plan.left_out.retain(|left_out| left_out.partition != partition);
        } else if (kind == Some(Kind::Skip) || read_topics.contains(&*partition.topic))
            && let Some((partition, old)) = plan.forgets.extract_if(.., is_this).next()
        {
            let new = Committed { offset: log.start.offset, leader_epoch: None, metadata: String::new() };
            plan.moves.push(Move {
                partition,
                old: Some(old),
                new,
                epoch: EpochSource::Log,
                clamped: None,
                log: Some(log),
                span: Span::default(),
            });
        }
    }
    if !kept.is_empty() {
        let kept = format!("keeps its first offset in {}", few(kept.iter().map(String::as_str)));
        session.note(&format!("{}: {kept}; `group delete-offsets` removes it", shown_name(&plan.group)));
    }
    plan.moves.sort_by(|left, right| left.partition.cmp(&right.partition));
}

/// The offsets that a change has set in partitions that had none.
pub(super) type FirstOffsets = BTreeMap<TopicPartition, Offset>;

/// Returns for each group the topics that it would also read without the first offsets of a change.
pub(super) fn topics_read_before(
    session: &Session,
    cluster: &mut Cluster,
    gathered: &Gathered,
    kind: Kind,
    by_group: &BTreeMap<String, FirstOffsets>,
) -> Result<BTreeMap<String, BTreeSet<String>>, Error> {
    if !matches!(kind, Kind::Reset | Kind::Copy | Kind::Import) {
        return Ok(BTreeMap::new());
    }
    let names = by_group.iter().filter(|(_, firsts)| !firsts.is_empty()).map(|(name, _)| name.as_str());
    let groups: Vec<GroupFacts> = names.map(|name| gathered.group(name).clone()).collect();

    let readings = reading::find(session, cluster, &groups, true)?;
    let mut topics = BTreeMap::new();
    for (mut group, reading) in groups.into_iter().zip(readings) {
        let firsts = &by_group[&group.group];
        group
            .partitions
            .retain(|facts| facts.position.next().is_some() && !firsts.contains_key(&facts.partition));
        let was_created = kind != Kind::Reset && group.partitions.is_empty();
        if !was_created {
            topics.insert(group.group.clone(), reading.topics(&group));
        }
    }
    Ok(topics)
}

/// Names the change that an operation has taken back, if it is an undo.
pub(super) fn change_undone_by(operation: &Operation) -> Option<String> {
    if !operation.is_undo() {
        return None;
    }
    Some(operation.undoes.as_ref().map_or("the change before it".to_owned(), |id| format!("the change {id}")))
}

/// Warns a user who retries an undo, or expects a second one to go further back, of the `repeated` change.
/// `cause` is the operation that is taken back. Without one, only the offsets look like those of an undo.
/// `id` is the event that the user has named.
pub(super) fn warn_of_second_undo(
    session: &Session,
    name: &str,
    cause: Option<&Operation>,
    repeated: Option<String>,
    id: Option<EventId>,
) {
    let Some(change) = repeated else { return };
    let undone = if cause.is_some() { "an undo" } else { "an undo or another return to earlier offsets" };
    let message = format!("{name}: this takes back {undone}, and so repeats {change}");
    session.warn(match id {
        Some(_) => Remark::note(Code::NamedRepeat, message),
        None => Remark::manual(
            Code::RepeatsChange,
            message,
            "to go further back, choose an earlier event with --event",
        ),
    });
}

/// Loads the history of the groups that these plans change. A restore must work without one.
pub(super) fn history_for(
    session: &Session,
    cluster: &mut Cluster,
    plans: &[OffsetPlan],
) -> Result<Option<History>, Error> {
    let changed = plans.iter().filter(|plan| !plan.is_noop());
    let groups: BTreeSet<String> = changed.map(|plan| plan.group.clone()).collect();
    if groups.is_empty() {
        return Ok(None);
    }
    let has_forward_move = plans.iter().flat_map(|plan| &plan.moves).any(is_forward);
    // A move back loses nothing, so it says nothing about a history that is missing.
    let session = if has_forward_move { session.clone() } else { session.with_notes().0 };
    let wanted = Wanted { groups: Some(groups), offsets_log: OffsetsLog::IfNeeded, ..Wanted::default() };
    match recorded::load(&session, cluster, &wanted) {
        Ok(found) => Ok(Some(found.history)),
        Err(Error::Failed(why)) => {
            session.note(&why);
            Ok(None)
        }
        Err(other) => Err(other),
    }
}

fn is_forward(planned: &Move) -> bool {
    matches!(planned.shift(), Shift::Skips(1..))
}
