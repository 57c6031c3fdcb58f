//! What the ledger knows about one group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::TopicPartition;
use milepost_doctor::DeletedTopic;
use milepost_history::save_fields;
use milepost_model::{Generation, Offset, PartitionIndex, Timestamp};
use milepost_records::offsets::GroupMetadataValue;

use super::offset::{Commit, OffsetStats, Removal, Replaced};
use crate::outside::Series;
use crate::trace::{Depth, Memberships, Timeouts, Trace};

/// A group that commits in a topic this shortly before its deletion, or ends this soon after, was reading it.
const IN_USE_MS: i64 = 600_000;

/// A topic that has lost all its offsets while a group was reading it.
#[derive(Clone, Debug)]
pub struct RemovedTopic {
    /// What that means, if the topic was deleted.
    pub(crate) deleted: DeletedTopic,
    /// The partition with the highest of the offsets.
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
}

/// Facts about a classic group from its own records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rounds {
    generation: Option<Generation>,
    /// The time at which the group became empty, if it is empty.
    pub(crate) empty_since: Option<Timestamp>,
    /// The number of rebalances since one of the group's offsets last moved forward.
    pub(crate) without_progress: u32,
    /// Whether the group has had members. Otherwise each offset expires by the time of its commit.
    has_protocol: bool,
}

save_fields!(Rounds { generation, empty_since, without_progress, has_protocol });

/// A group's offsets in one topic, sorted by partition.
#[derive(Clone, Debug)]
struct TopicOffsets {
    name: Arc<str>,
    partitions: Vec<(PartitionIndex, Box<OffsetStats>)>,
}

save_fields!(TopicOffsets { name, partitions });

impl TopicOffsets {
    #[inline]
    fn find(&self, partition: PartitionIndex) -> Result<usize, usize> {
        // Most groups have an offset in each partition.
        let guess = partition.0.unsigned_abs() as usize;
        if self.partitions.get(guess).is_some_and(|(index, _)| *index == partition) {
            return Ok(guess);
        }
        self.partitions.binary_search_by_key(&partition, |(index, _)| *index)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct GroupLedger {
    /// Sorted by name. A topic stays after the removal of its offsets.
    topics: Vec<TopicOffsets>,
    /// The last removal in each partition that has no offset.
    removals: BTreeMap<(Arc<str>, PartitionIndex), Removal>,
    pub(super) rounds: Rounds,
    /// The commits since the members last changed. A series outlives the deletion of its group, as its
    /// consumer does.
    pub(super) series: Series,
    memberships: Memberships,
    pub(super) timeouts: Timeouts,
}

save_fields!(GroupLedger { topics, removals, rounds, series, memberships, timeouts });

/// Returns the value that all members have.
fn common(mut values: impl Iterator<Item = Option<i32>>) -> Option<i64> {
    let first = values.next()?;
    if values.all(|value| value == first) { first.map(i64::from) } else { None }
}

impl GroupLedger {
    #[inline]
    fn find_topic(&self, name: &[u8]) -> Result<usize, usize> {
        self.topics.binary_search_by(|topic| topic.name.as_bytes().cmp(name))
    }

    /// Adds a commit for a partition that has an offset, and returns the record that the commit replaces.
    /// Without such an offset, it changes nothing.
    #[inline]
    pub(super) fn update(
        &mut self,
        topic: &[u8],
        partition: PartitionIndex,
        commit: Commit,
        depth: Depth,
    ) -> Option<Offset> {
        let topic_index = self.find_topic(topic).ok()?;
        let topic = &mut self.topics[topic_index];
        let index = topic.find(partition).ok()?;
        let (_, stats) = &mut topic.partitions[index];
        let before = stats.last_commit();
        stats.add(commit, self.rounds.empty_since.is_some(), depth);

        // A series should reveal a consumer. A consumer does not go back, and does not renew offsets with an
        // expiry time, as a tool does.
        let is_renewal = commit.expires.is_some() && commit.offset == before.offset;
        if commit.offset >= before.offset && !is_renewal {
            self.series.add(commit.time, before.time);
        }
        if commit.offset > before.offset {
            self.rounds.without_progress = 0;
        }
        Some(before.record)
    }

    /// Adds the commit for a partition without an offset.
    pub(super) fn insert(&mut self, name: &str, partition: PartitionIndex, commit: Commit, depth: Depth) {
        let topic_index = self.find_topic(name.as_bytes()).unwrap_or_else(|index| {
            self.topics.reserve_exact(1);
            self.topics.insert(index, TopicOffsets { name: name.into(), partitions: Vec::new() });
            index
        });
        let topic = &mut self.topics[topic_index];
        if let Err(index) = topic.find(partition) {
            let removal = self.removals.remove(&(Arc::clone(&topic.name), partition));
            let replaced = if removal.is_some() { Some(Replaced::Removal) } else { None };
            topic.partitions.insert(index, (partition, Box::new(OffsetStats::before(commit, replaced))));
        }
        self.update(name.as_bytes(), partition, commit, depth);
    }

    /// Whether the partition has an offset or a removal.
    pub(super) fn has_entry(&self, topic: &str, partition: PartitionIndex) -> bool {
        let has_removal = !self.removals.is_empty() && self.removals.contains_key(&(topic.into(), partition));
        has_removal || self.stats(topic, partition).is_some()
    }

    /// Applies the tombstone of an offset, and returns the record that it replaces.
    pub(super) fn remove(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        time: Timestamp,
    ) -> Option<Offset> {
        let mut commit = None;
        if let Ok(topic_index) = self.find_topic(topic.as_bytes())
            && let Ok(index) = self.topics[topic_index].find(partition)
        {
            let (_, stats) = self.topics[topic_index].partitions.remove(index);
            commit = Some(stats.last_commit());
        }
        self.removals
            .insert((topic.into(), partition), Removal { time, commit, empty_since: self.empty_since() });
        commit.map(|commit| commit.record)
    }

    /// Takes the new state of a classic group: notes its members, counts a rebalance, and ends the series of
    /// commits.
    pub(super) fn note_classic_state(
        &mut self,
        state: &GroupMetadataValue<'_>,
        time: Timestamp,
        depth: Depth,
    ) {
        let has_members = !state.members.is_empty();
        self.memberships.replace(time, state.members.iter().map(|member| member.member_id), depth);
        self.series = Series::default();
        if has_members {
            self.timeouts = Timeouts {
                session_ms: common(state.members.iter().map(|member| Some(member.session_timeout_ms))),
                poll_interval_ms: common(state.members.iter().map(|member| member.rebalance_timeout_ms)),
            };
        }

        let rounds = &mut self.rounds;
        let has_rebalanced =
            has_members && rounds.generation.is_some_and(|previous| previous != state.generation);
        if has_rebalanced {
            rounds.without_progress += 1;
        }
        rounds.generation = Some(state.generation);
        rounds.has_protocol = state.protocol_type.is_some();
        rounds.empty_since = if has_members { None } else { state.current_state_timestamp };
    }

    pub(super) fn memberships_mut(&mut self) -> &mut Memberships {
        &mut self.memberships
    }

    pub(super) fn has_committed(&self) -> bool {
        !self.topics.is_empty()
    }

    pub(super) fn stats(&self, topic: &str, partition: PartitionIndex) -> Option<&OffsetStats> {
        let topic = &self.topics[self.find_topic(topic.as_bytes()).ok()?];
        let (_, stats) = &topic.partitions[topic.find(partition).ok()?];
        Some(stats)
    }

    pub(super) fn all_stats(&self) -> impl Iterator<Item = &OffsetStats> {
        self.topics.iter().flat_map(|topic| &topic.partitions).map(|(_, stats)| &**stats)
    }

    /// Returns the time of the last member or commit. The start of an added partition counts only if the
    /// group has nothing else, and a renewal counts as the commit that it repeats.
    pub(super) fn last_use(&self) -> Option<Timestamp> {
        let mut last_use = self.rounds.empty_since;
        let mut last_start = None;
        for (partition, stats) in self.topics.iter().flat_map(|topic| &topic.partitions) {
            let facts = &stats.facts;
            // A tool that gives a whole topic its first offsets commits in partition 0 too.
            let is_start = partition.0 > 0 && facts.offset == Offset::ZERO && facts.commits == 1;
            if is_start {
                last_start = last_start.max(Some(facts.last));
            } else if facts.expires.is_some() {
                last_use = last_use.max(Some(facts.reached));
            } else {
                last_use = last_use.max(Some(facts.last));
            }
        }
        last_use.or(last_start)
    }

    pub(super) fn empty_since(&self) -> Option<Timestamp> {
        if self.rounds.has_protocol { self.rounds.empty_since } else { None }
    }

    /// A deletion leaves the same tombstones as an expiry, but it also takes offsets that are not due yet. So
    /// a removal counts as an expiry only if all offsets that were removed at the same time were due.
    pub(super) fn expired(&self, retention_ms: i64) -> BTreeMap<TopicPartition, Offset> {
        let deletions = self.removals.values().filter(|removal| !removal.was_due(retention_ms));
        let deletion_times: BTreeSet<Timestamp> = deletions.map(|removal| removal.time).collect();

        let mut expired = BTreeMap::new();
        for ((topic, partition), removal) in &self.removals {
            if let Some(commit) = removal.commit
                && !deletion_times.contains(&removal.time)
            {
                expired.insert(TopicPartition::new(Arc::clone(topic), *partition), commit.offset);
            }
        }
        expired
    }

    /// Returns the topics that have lost all their offsets while the group was reading them.
    pub(super) fn topics_removed_in_use(
        &self,
        group: &str,
        subscribed: Option<&BTreeSet<String>>,
    ) -> Vec<RemovedTopic> {
        if self.removals.is_empty() {
            return Vec::new();
        }
        let memberships = self.memberships.to_vec();
        let emptied = memberships.last().filter(|(_, members)| members.is_empty()).map(|(time, _)| *time);

        let mut removed: Vec<RemovedTopic> = Vec::new();
        for ((topic, partition), removal) in &self.removals {
            let has_offsets = self
                .find_topic(topic.as_bytes())
                .is_ok_and(|index| !self.topics[index].partitions.is_empty());
            let offset = removal.commit.map_or(Offset::ZERO, |commit| commit.offset);
            let has_higher =
                removed.last().is_some_and(|last| *last.deleted.topic == **topic && last.offset >= offset);
            if has_offsets || has_higher {
                continue;
            }
            let members_then = memberships.iter().rfind(|(time, _)| *time <= removal.time);
            if members_then.is_none_or(|(_, members)| members.is_empty()) {
                continue;
            }

            let has_just_committed =
                removal.commit.is_some_and(|commit| removal.time.0 - commit.time.0 < IN_USE_MS);
            let has_ended = emptied.is_some_and(|emptied| emptied.0 - removal.time.0 < IN_USE_MS);
            let is_in_use = match subscribed {
                // A group that runs on may have given the topic up, even just before the deletion.
                Some(topics) if !topics.is_empty() => topics.contains(&**topic),
                _ => has_just_committed || has_ended,
            };
            if is_in_use {
                removed.pop_if(|last| *last.deleted.topic == **topic);
                let deleted = DeletedTopic {
                    group: group.to_owned(),
                    topic: topic.to_string(),
                    time: removal.time,
                    emptied,
                    is_recreated: false,
                };
                removed.push(RemovedTopic { deleted, partition: *partition, offset });
            }
        }
        removed
    }

    pub(super) fn trace(&self) -> Trace {
        let mut moves = BTreeMap::new();
        for topic in &self.topics {
            for (partition, stats) in &topic.partitions {
                moves.insert(TopicPartition::new(Arc::clone(&topic.name), *partition), stats.moves.to_vec());
            }
        }
        Trace { moves, memberships: self.memberships.to_vec(), timeouts: self.timeouts }
    }
}
