//! Compares the offsets that a history shows as removed with the cluster as it is now.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_doctor::RemovedFacts;
use milepost_history::{EventKind, History, Members, RemovedOffset, SKIP_LASTS_MS};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::recorded::removed::{find_recreated, needless_replays};
use milepost_kafka_admin::recorded::{committed, skips, words};
use milepost_kafka_admin::{GroupFacts, Position, Reason, commit_metadata, same_topic};
use milepost_model::Offset;

use super::retired;
use crate::log::Log;
use crate::log::events;
use crate::{Error, Session};

/// A log with more waiting offsets is not read, because some of them are surely records.
const COUNTED_OFFSETS_MAX: i64 = 1_000;

/// The offsets that groups still lack.
#[derive(Default)]
pub struct Removed {
    /// The lacking offsets of each group, in the order of their partitions.
    pub by_group: BTreeMap<String, Vec<RemovedFacts>>,
    /// The groups and partitions about which the cluster has not told enough, and why.
    pub unseen: Vec<(String, Reason)>,
}

/// Finds the removed offsets of the wanted groups that an undo can restore.
pub fn find(
    session: &Session,
    cluster: &mut Cluster,
    history: &History,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Removed, Error> {
    let mut by_group: BTreeMap<&str, Vec<RemovedOffset<'_>>> = BTreeMap::new();
    let now = session.clock.now();
    let replays = unplanned_replays(session, cluster, history)?;
    for removed in history.removed_offsets().into_iter().chain(replays) {
        // Such an offset is only a copy of a position that is stored elsewhere, and its consumer does not
        // start from the copy.
        let is_copy = commit_metadata::elsewhere([&committed(removed.position)]).is_some();
        // A reset has removed no offset, so it counts only for as long as its skips.
        let is_outdated =
            !removed.event.kind.is_removal() && now >= removed.event.time.plus_ms(SKIP_LASTS_MS);
        if is_wanted(&removed.event.group) && !is_copy && !is_outdated {
            by_group.entry(&removed.event.group).or_default().push(removed);
        }
    }
    if by_group.is_empty() {
        return Ok(Removed::default());
    }
    for offsets in by_group.values_mut() {
        offsets.sort_by_key(|removed| removed.partition);
    }

    let mut found = Removed::default();
    let names: Vec<&str> = by_group.keys().copied().collect();
    for part in names.chunks(GROUPS_AT_ONCE) {
        let groups = collect::groups(cluster, part, Detail::Members)?;
        let mut lacking = Vec::new();
        for group in &groups {
            lacking.extend(found.still_lacking(group, &by_group[group.group.as_str()]));
        }
        found.add(session, cluster, history, &lacking)?;
    }
    found.count_waiting_records(cluster)?;
    Ok(found)
}

/// Returns the replays after removals, except in groups that one of our commands has moved since.
fn unplanned_replays<'a>(
    session: &Session,
    cluster: &mut Cluster,
    history: &'a History,
) -> Result<Vec<RemovedOffset<'a>>, Error> {
    let mut replays = needless_replays(history, session.clock.now());
    let Some(since) = replays.iter().map(|removed| removed.event.time).min() else { return Ok(replays) };
    // The load of the history reports a log that cannot be read.
    let log = Log::read_or_note(&session.with_notes().0, Some(since), |operation| {
        operation.names(|name| replays.iter().any(|removed| *removed.event.group == *name))
    });
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    for (operation, subject) in events::changed(&log, cluster_id.as_deref()) {
        let moved = subject.lanes.iter().filter(|lane| lane.from != lane.to);
        let partitions: BTreeSet<_> =
            moved.filter_map(events::offsets).map(|(partition, _)| partition).collect();
        replays.retain(|RemovedOffset { event, partition, .. }| {
            *event.group != *subject.name
                || operation.time_ms < event.time.0
                || !partitions.contains(*partition)
        });
    }
    Ok(replays)
}

/// A removed offset that its group has not reached again.
struct Lacking<'a> {
    removed: RemovedOffset<'a>,
    /// Whether a member of the group has the partition.
    has_reader: bool,
    /// How far the group is below the removed offset, or 0 if it has no offset.
    repeated_records: i64,
}

impl Removed {
    /// Returns the removed offsets that the group has not reached again. It asks the group's facts, because
    /// the history may lack the newest commits. If the group's offsets could not be read, it notes that in
    /// `unseen`.
    fn still_lacking<'a>(&mut self, group: &GroupFacts, removed: &[RemovedOffset<'a>]) -> Vec<Lacking<'a>> {
        if let Some(reason) = &group.unknown {
            // A recorder's history also has the groups that this user may not describe.
            if !is_forbidden(reason) {
                self.unseen.push((group.group.clone(), reason.clone()));
            }
            return Vec::new();
        }

        let mut lacking = Vec::new();
        for removed in removed {
            let index = group.partitions.binary_search_by(|facts| facts.partition.cmp(removed.partition));
            let facts = index.ok().map(|index| &group.partitions[index]);
            let has_resumed =
                removed.event.move_in(removed.partition).is_some_and(|moved| moved.resumed.is_some());
            if is_like_uncommitted(group, removed) {
                continue;
            }
            let repeated_records = match facts.map(|facts| &facts.position) {
                None | Some(Position::Never) if !has_resumed => 0,
                Some(Position::Committed(now)) if has_resumed && now.offset < removed.position.offset => {
                    removed.position.offset.0 - now.offset.0
                }
                _ => continue,
            };
            let has_reader = facts.is_some_and(|facts| facts.member.is_some());
            lacking.push(Lacking { removed: *removed, has_reader, repeated_records });
        }
        lacking
    }

    /// Compares lacking offsets with their logs, and adds those that an undo can restore to `by_group`.
    fn add(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        history: &History,
        lacking: &[Lacking<'_>],
    ) -> Result<(), ClientError> {
        if lacking.is_empty() {
            return Ok(());
        }
        let partitions: BTreeSet<_> =
            lacking.iter().map(|lacking| lacking.removed.partition.clone()).collect();
        let topics: BTreeSet<&str> = partitions.iter().map(|partition| &*partition.topic).collect();
        let metadata = cluster.metadata(Some(&Vec::from_iter(topics)))?;
        let logs = collect::logs(cluster, partitions)?;
        let offsets: Vec<_> = lacking.iter().map(|lacking| lacking.removed).collect();
        let is_retired = retired::find(session, cluster, history, &offsets, &logs)?;

        // The search for recreated topics takes a request, so the partitions of an event share one.
        let mut recreated = BTreeMap::new();
        let mut recreated_topics = BTreeSet::new();
        for (Lacking { removed, has_reader, repeated_records }, is_retired) in lacking.iter().zip(is_retired)
        {
            let RemovedOffset { event, partition, position, is_assumed } = *removed;
            let log = match logs.get(partition) {
                Some(Ok(log)) => log,
                Some(Err(reason)) if !reason.is_gone() && !is_forbidden(reason) => {
                    self.unseen.push((partition.to_string(), reason.clone()));
                    continue;
                }
                // The topic is gone, or this user may not see it.
                _ => continue,
            };
            // An offset of a topic that was created again, or one beyond the end of its log, cannot be
            // restored.
            let topic_id = metadata.topic(&partition.topic).and_then(|topic| topic.id);
            let is_other_topic = same_topic::check(partition, position.topic_id, topic_id).is_err();
            if is_other_topic || position.offset > log.end.offset {
                recreated_topics.insert((event.id().to_string(), partition.topic.to_string()));
                continue;
            }

            let is_replay = *repeated_records > 0;
            let is_ours = event.is_ours();
            let is_intended = is_retired || is_ours;
            let has_records = is_replay || position.offset < log.end.offset;
            let is_missed = has_records && !is_intended && !session.is_throw_away(&event.group);
            if is_missed || *has_reader {
                let partitions = match recreated.entry(event.id()) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(unknown) => {
                        let of_event =
                            offsets.iter().copied().filter(|other| std::ptr::eq(other.event, event));
                        unknown.insert(find_recreated(cluster, of_event, &logs)?)
                    }
                };
                if partitions.contains_key(partition) {
                    recreated_topics.insert((event.id().to_string(), partition.topic.to_string()));
                    continue;
                }
            }

            self.by_group.entry(event.group.to_string()).or_default().push(RemovedFacts {
                topic: partition.topic.to_string(),
                partition: partition.partition,
                offset: position.offset,
                is_assumed,
                waiting_records: if is_replay { 0 } else { log.end.offset.0 - position.offset.0 },
                repeated_records: *repeated_records,
                deleted_records: (log.start.offset.0 - position.offset.0).max(0),
                has_reader: *has_reader,
                is_intended,
                is_confirmed: is_ours,
                is_deletion: event.kind == EventKind::Deletion || is_ours,
                is_throw_away: session.is_throw_away(&event.group),
                is_in_doubt: event.kind != EventKind::Expiry || event.members == Members::Active,
                has_other_topics: event
                    .moves
                    .iter()
                    .any(|moved| moved.partition.topic != removed.partition.topic),
                time: event.time,
                event: event.id().to_string(),
                cause: words::headline(event),
            });
        }

        // The start of a log does not show that its topic is new, but the offsets beside it do.
        for removed in self.by_group.values_mut() {
            removed.retain(|removed| {
                !removed.is_assumed
                    || !recreated_topics.contains(&(removed.event.clone(), removed.topic.clone()))
            });
        }
        Ok(())
    }

    /// Replaces the number of waiting offsets with that of their records, where the log tells it quickly. A
    /// consumer that stays before markers and aborted records has read everything.
    fn count_waiting_records(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let mut ranges = Vec::new();
        let mut counted = Vec::new();
        for removed in self.by_group.values_mut().flatten() {
            if removed.waiting_records == 1 && removed.deleted_records > 0 {
                // A single deleted offset was most likely a marker.
                removed.waiting_records = 0;
                removed.deleted_records = 0;
            } else if (1..=COUNTED_OFFSETS_MAX).contains(&removed.waiting_records)
                && removed.deleted_records == 0
            {
                let partition = TopicPartition::new(removed.topic.as_str(), removed.partition);
                ranges.push((partition, removed.offset..removed.offset.plus(removed.waiting_records)));
                counted.push(removed);
            }
        }

        for (removed, count) in counted.into_iter().zip(skips::count_few_records(cluster, &ranges)?) {
            match count.and_then(|count| i64::try_from(count).ok()) {
                Some(count) => removed.waiting_records = count,
                // If a single offset could not be read, it may still be a marker.
                None => removed.is_in_doubt |= removed.waiting_records == 1,
            }
        }
        Ok(())
    }
}

/// Whether an idle partition has lost the offset 0, while its group goes on in the same topic. That offset
/// has passed no record, so the partition is like one without a first commit, which `partly-committed`
/// reports.
fn is_like_uncommitted(group: &GroupFacts, removed: &RemovedOffset<'_>) -> bool {
    let RemovedOffset { event, partition, position, is_assumed } = removed;
    let mut in_topic = group.partitions.iter().filter(|facts| facts.partition.topic == partition.topic);
    !is_assumed
        && position.offset == Offset::ZERO
        && event.kind != EventKind::Deletion
        && !event.is_group_gone
        && in_topic.any(|facts| matches!(facts.position, Position::Committed(_)))
}

/// Whether the cluster has refused a request for lack of a permission.
fn is_forbidden(reason: &Reason) -> bool {
    reason.code().is_some_and(|code| code.contains("AUTHORIZATION"))
}
