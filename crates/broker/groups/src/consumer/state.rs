//! A consumer group as its records say it. Each key of the log is one entry here. The index follows from the
//! entries, so a compacted log gives the same group.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_model::{PartitionIndex, TopicId};

use super::index::Index;
use super::record::{
    Assignment, ConsumerChange, ConsumerMember, CurrentAssignment, Epoch, GroupEpoch, ResolvedRegex,
    TargetEpoch,
};
use super::topics::ClusterTopics;
use super::{Assignor, sizes};
use crate::shared_map::SharedMap;
use crate::{GroupSettings, GroupState};

/// The hard state of one consumer group. A copy is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerGroup {
    group: Option<GroupEpoch>,
    old_topics: Option<Arc<[u8]>>,
    members: SharedMap<Arc<str>, Arc<ConsumerMember>>,
    target_epoch: Option<TargetEpoch>,
    targets: SharedMap<Arc<str>, Arc<Assignment>>,
    currents: SharedMap<Arc<str>, Arc<CurrentAssignment>>,
    regexes: SharedMap<Arc<str>, Arc<ResolvedRegex>>,
    index: Index,
    /// About how much memory the entries of the four maps take.
    entries_bytes: usize,
}

impl ConsumerGroup {
    /// Applies one change. Only the replay of a record and a draft may do so.
    pub(crate) fn apply(&mut self, change: ConsumerChange) {
        match change {
            ConsumerChange::Group(group) => self.group = group,
            ConsumerChange::OldTopics(topics) => self.old_topics = topics,
            ConsumerChange::TargetEpoch(target) => self.target_epoch = target,
            ConsumerChange::Member(id, member) => {
                if let Some(epoch) = self.reconciled_epoch(&id) {
                    self.index.reconciled.remove(&epoch);
                }
                if let Some(before) = self.members.get(&id) {
                    self.index.remove_member(&id, before);
                }
                if let Some(member) = &member {
                    self.index.add_member(&id, member);
                }
                set(&mut self.members, Arc::clone(&id), member, &mut self.entries_bytes, sizes::member);
                if let Some(epoch) = self.reconciled_epoch(&id) {
                    self.index.reconciled.add(&epoch);
                }
            }
            ConsumerChange::Target(id, target) => {
                set(&mut self.targets, id, target, &mut self.entries_bytes, sizes::target);
            }
            ConsumerChange::Current(id, current) => {
                if let Some(epoch) = self.reconciled_epoch(&id) {
                    self.index.reconciled.remove(&epoch);
                }
                if let Some(before) = self.currents.get(&id) {
                    self.index.remove_assignment(before);
                }
                if let Some(current) = &current {
                    self.index.add_assignment(current);
                }
                set(&mut self.currents, Arc::clone(&id), current, &mut self.entries_bytes, sizes::current);
                if let Some(epoch) = self.reconciled_epoch(&id) {
                    self.index.reconciled.add(&epoch);
                }
            }
            ConsumerChange::Regex(regex, resolved) => {
                set(&mut self.regexes, regex, resolved, &mut self.entries_bytes, sizes::regex);
            }
        }
    }

    /// The epoch whose assignment a member has reached; `None` if it is on its way, or there is no such
    /// member.
    fn reconciled_epoch(&self, member_id: &str) -> Option<Epoch> {
        self.members.get(member_id)?;
        match self.currents.get(member_id) {
            Some(current) => current.reconciled_epoch(),
            None => CurrentAssignment::default().reconciled_epoch(),
        }
    }

    /// About how much memory it takes, with the sessions of its members.
    pub(crate) fn size_bytes(&self) -> usize {
        let names = self.index.topics.key_count() + self.index.classic_protocols.key_count();
        sizes::GROUP_BYTES
            + self.entries_bytes
            + names * sizes::ENTRY_BYTES
            + self.old_topics.as_ref().map_or(0, |topics| topics.len())
    }

    /// Whether no record says anything about it.
    pub(crate) fn is_gone(&self) -> bool {
        self.group.is_none()
            && self.old_topics.is_none()
            && self.target_epoch.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.currents.is_empty()
            && self.regexes.is_empty()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.group.map_or(Epoch::FIRST, |group| group.epoch)
    }

    pub(crate) fn metadata_hash(&self) -> i64 {
        self.group.map_or(0, |group| group.metadata_hash)
    }

    pub(crate) fn target_epoch(&self) -> TargetEpoch {
        self.target_epoch.unwrap_or(TargetEpoch { epoch: Epoch::FIRST, made_at: None })
    }

    pub(crate) fn has_old_topics(&self) -> bool {
        self.old_topics.is_some()
    }

    pub(crate) fn members(&self) -> &SharedMap<Arc<str>, Arc<ConsumerMember>> {
        &self.members
    }

    pub(crate) fn member(&self, member_id: &str) -> Option<&Arc<ConsumerMember>> {
        self.members.get(member_id)
    }

    /// The member with this group instance id.
    pub(crate) fn static_member(&self, instance_id: &str) -> Option<(&Arc<str>, &Arc<ConsumerMember>)> {
        let member_id = self.index.instances.get(instance_id)?.first()?;
        self.members.get_key_value(member_id)
    }

    /// What a member has; nothing, if it is new.
    pub(crate) fn current(&self, member_id: &str) -> Arc<CurrentAssignment> {
        self.currents.get(member_id).cloned().unwrap_or_default()
    }

    pub(crate) fn target(&self, member_id: &str) -> Option<&Arc<Assignment>> {
        self.targets.get(member_id)
    }

    /// The target assignments of all members.
    pub(crate) fn targets(&self) -> &SharedMap<Arc<str>, Arc<Assignment>> {
        &self.targets
    }

    /// The regular expressions that have been evaluated.
    pub(crate) fn regexes(&self) -> &SharedMap<Arc<str>, Arc<ResolvedRegex>> {
        &self.regexes
    }

    /// The regular expressions that members subscribe to.
    pub(crate) fn subscribed_regexes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.index.regexes.keys()
    }

    /// Whether a member subscribes to a regular expression whose topics are not known yet.
    pub(crate) fn has_unresolved_regex(&self) -> bool {
        self.subscribed_regexes().any(|regex| self.regexes.get(regex).is_none())
    }

    /// How many members subscribe to a regular expression.
    pub(crate) fn subscriber_count(&self, regex: &str) -> usize {
        self.index.regexes.count(regex)
    }

    /// The topics that a member subscribes to, by name and by its regular expression.
    pub(crate) fn topics_of<'a>(&'a self, member: &'a ConsumerMember) -> impl Iterator<Item = &'a Arc<str>> {
        let resolved = member.subscribed_regex.as_ref().and_then(|regex| self.regexes.get(regex));
        member.subscribed_topics.iter().chain(resolved.into_iter().flat_map(|resolved| &resolved.topics))
    }

    /// The topics that any member subscribes to.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&Arc<str>> {
        self.subscribed_names().collect()
    }

    /// The same in no order, and with repetitions.
    pub(super) fn subscribed_names(&self) -> impl Iterator<Item = &Arc<str>> {
        let resolved = self.subscribed_regexes().filter_map(|regex| self.regexes.get(regex));
        self.index.topics.keys().chain(resolved.flat_map(|resolved| &resolved.topics))
    }

    /// The hash of the topics that any member subscribes to.
    pub(crate) fn hash_of_topics(&self, topics: &ClusterTopics) -> i64 {
        topics.hash_of(self.subscribed_names())
    }

    /// The assignor that most members prefer. If no member has a preference it is the first in the settings,
    /// and of equal ones the earlier.
    pub(crate) fn preferred_assignor(&self, settings: &GroupSettings) -> Assignor {
        let votes = |assignor: &Assignor| self.index.assignors.count(assignor.name());
        let first = settings.consumer_assignors.first().copied().unwrap_or(Assignor::Uniform);
        settings
            .consumer_assignors
            .iter()
            .copied()
            .fold((first, votes(&first)), |(best, most), assignor| match votes(&assignor) {
                more if more > most => (assignor, more),
                _ => (best, most),
            })
            .0
    }

    /// Whether a member other than the one with this assignment holds a partition, or must still give it up.
    pub(crate) fn is_held_by_others(
        &self,
        own: &CurrentAssignment,
        topic: TopicId,
        partition: PartitionIndex,
    ) -> bool {
        self.index.holders.count(&(topic, partition)) > own.hold_count(topic, partition)
    }

    /// How many members use the classic protocol.
    pub(crate) fn classic_member_count(&self) -> usize {
        self.index.classic_members
    }

    /// Whether all members that use the classic protocol support this one.
    pub(crate) fn is_common_classic_protocol(&self, name: &str) -> bool {
        self.index.classic_protocols.count(name) == self.index.classic_members
    }

    /// The state of the group.
    pub(crate) fn state(&self) -> GroupState {
        let target = self.target_epoch().epoch;
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch() > target {
            GroupState::Assigning
        } else if self.index.reconciled.count(&target) == self.members.len() {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// The changes that remove every record of the group, in Kafka's order. Each member gets all of its
    /// tombstones, whether it has a record of that type yet or not.
    pub(crate) fn tombstones(&self) -> Vec<ConsumerChange> {
        let all = |ids: BTreeSet<&Arc<str>>, tombstone: fn(Arc<str>) -> ConsumerChange| {
            ids.into_iter().cloned().map(tombstone).collect::<Vec<_>>()
        };
        let members = || self.members.keys();
        let currents = self.currents.keys().chain(members()).collect();
        let targets = self.targets.keys().chain(members()).collect();
        let mut tombstones = all(currents, |id| ConsumerChange::Current(id, None));
        tombstones.extend(all(targets, |id| ConsumerChange::Target(id, None)));
        tombstones.push(ConsumerChange::TargetEpoch(None));
        tombstones.extend(all(members().collect(), |id| ConsumerChange::Member(id, None)));
        tombstones.extend(all(self.regexes.keys().collect(), |regex| ConsumerChange::Regex(regex, None)));
        tombstones.push(ConsumerChange::OldTopics(None));
        tombstones.push(ConsumerChange::Group(None));
        tombstones
    }
}

/// Sets or removes an entry, and keeps `size_bytes` up to date.
fn set<T>(
    entries: &mut SharedMap<Arc<str>, Arc<T>>,
    key: Arc<str>,
    value: Option<Arc<T>>,
    size_bytes: &mut usize,
    size: fn(&str, &T) -> usize,
) {
    *size_bytes += value.as_ref().map_or(0, |value| size(&key, value));
    *size_bytes -= entries.get(&key).map_or(0, |before| size(&key, before));
    match value {
        Some(value) => entries.insert(key, value),
        None => entries.remove(&key),
    }
}
