//! Statistics of groups from the log of committed offsets: the time and the number of commits of each
//! partition, and whether the offset has moved.
//!
//! The log is compacted, so it may have fewer commits than were made.
//!
//! A *series* is a group's commits in a row since its members last changed, which can reveal a consumer
//! without membership. A [`Trace`] has a group's latest moves and members. *Rounds* are the rebalances of a
//! classic group.

mod builder;
mod group;
mod offset;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::TopicPartition;
use milepost_doctor::{CommitFacts, LogFacts};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use crate::offsets_topic::TOPIC;
use crate::outside::OutsideCommit;
use crate::reason::Reason;
use crate::trace::Trace;
pub(crate) use builder::LedgerBuilder;
pub use group::RemovedTopic;
use group::{GroupLedger, Rounds};
pub use offset::Replaced;

/// The statistics of the groups in some partitions of the log.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    groups: BTreeMap<Arc<str>, Arc<GroupLedger>>,
    logs: Vec<LogFacts>,
    left_out: usize,
    damage: Vec<Reason>,
}

impl Ledger {
    /// Adds what was read of a partition. After the log has got more partitions, a group can have records in
    /// two of them, and `is_home` says whether this is the present one.
    pub(crate) fn add(
        &mut self,
        partition: PartitionIndex,
        builder: &LedgerBuilder,
        is_home: impl Fn(&str) -> bool,
    ) {
        let mut live = 0;
        for (name, group) in &builder.groups {
            live += group.all_stats().count();
            if !self.groups.contains_key(name) || is_home(name) {
                self.groups.insert(Arc::clone(name), Arc::clone(group));
            }
        }

        let &LedgerBuilder { bytes, records, unreadable, last_unreadable, .. } = builder;
        if bytes > 0 {
            self.logs.push(LogFacts { partition, bytes, records, live, unreadable, last_unreadable });
        }
        self.left_out += builder.left_out();
        if let Some(damage) = &builder.damage {
            self.damage.push(Reason::other(format!("{TOPIC}:{partition}: skipped: {damage}")));
        }
    }

    /// Returns why records that were read are missing here.
    pub(crate) fn problems(&self) -> Vec<Reason> {
        let mut problems = self.damage.clone();
        if self.is_full() {
            problems.push(Reason::incomplete(format!(
                "{} commits in {TOPIC} were ignored, because there are too many; check fewer groups at a time",
                self.left_out
            )));
        }
        problems
    }

    /// Whether there was no memory for some offsets.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.left_out > 0
    }

    /// Returns the latest moves and members of a group.
    #[must_use]
    pub fn trace(&self, group: &str) -> Option<Trace> {
        Some(self.groups.get(group)?.trace())
    }

    /// Returns the offsets of a group that have certainly expired, and were not deleted.
    #[must_use]
    pub fn expired(&self, group: &str, retention_ms: i64) -> BTreeMap<TopicPartition, Offset> {
        self.groups.get(group).map(|group| group.expired(retention_ms)).unwrap_or_default()
    }

    /// Returns the topics that have lost all their offsets while a group was reading them. The caller must
    /// check that they were deleted. `subscribed` has the topics of its present members, if they are known.
    #[must_use]
    pub fn topics_removed_in_use(
        &self,
        group: &str,
        subscribed: Option<&BTreeSet<String>>,
    ) -> Vec<RemovedTopic> {
        self.groups.get(group).map(|known| known.topics_removed_in_use(group, subscribed)).unwrap_or_default()
    }

    /// Returns the ids of all groups, including those that no longer exist.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.groups.keys().map(|name| &**name)
    }

    /// Returns what the present offset of a partition has replaced.
    #[must_use]
    pub fn replaced(&self, group: &str, partition: &TopicPartition) -> Option<Replaced> {
        self.groups.get(group)?.stats(&partition.topic, partition.partition)?.replaced
    }

    /// Returns since when a classic group that has had members is empty. The expiry of its offsets counts
    /// from then.
    #[must_use]
    pub fn empty_since(&self, group: &str) -> Option<Timestamp> {
        self.groups.get(group)?.empty_since()
    }

    /// Returns the statistics of a group's commits in each partition.
    pub fn commits(&self, group: &str) -> impl Iterator<Item = &CommitFacts> {
        self.groups.get(group).into_iter().flat_map(|group| group.all_stats()).map(|stats| &stats.facts)
    }

    /// Whether somebody outside has committed for a group more than once, the last time at `since` or later.
    #[must_use]
    pub fn is_committing(&self, group: &str, since: Timestamp) -> bool {
        self.groups.get(group).is_some_and(|group| group.series.has_repeated_since(since))
    }

    /// Whether the log has had a commit of this group.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|group| group.has_committed())
    }

    /// Returns when a group without members last committed an offset or had a member, as far as that is
    /// known. Commits that only protect the group do not count.
    #[must_use]
    pub fn last_use(&self, group: &str) -> Option<Timestamp> {
        self.groups.get(group)?.last_use()
    }

    /// Returns the time of the last commit, if a consumer still seems to commit for a group without being its
    /// member.
    #[must_use]
    pub fn outside_commit(&self, group: &str, now: Timestamp) -> Option<OutsideCommit> {
        self.groups.get(group)?.series.going_on(now)
    }

    /// Returns the statistics of a group's commits in one partition.
    #[must_use]
    pub fn commit(&self, group: &str, partition: &TopicPartition) -> Option<&CommitFacts> {
        Some(&self.groups.get(group)?.stats(&partition.topic, partition.partition)?.facts)
    }

    pub(crate) fn rounds(&self, group: &str) -> Rounds {
        self.groups.get(group).map(|group| group.rounds).unwrap_or_default()
    }

    /// Returns the facts about each partition of the log that has records.
    pub(crate) fn logs(&self) -> &[LogFacts] {
        &self.logs
    }
}
