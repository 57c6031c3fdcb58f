//! The work of a group while it goes on. A sweep finds the moments for its faults here, and learns what occasions the test has given.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{TopicId, TopicPartition};

use super::Mistake;
use super::account::{Account, only};
use super::ledger::{Group, Ledger};
use super::members::{Claim, name_of};
use crate::ranges::Ranges;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pace {
    /// The number of reported records, with repetitions.
    pub(crate) reports: u64,
    /// That number when a committed offset last changed.
    pub(crate) reports_at_commit: u64,
    /// The most reports between two commits. The server sees no polls, so this is its guess at the size of one.
    pub(crate) batch_max: u64,
    /// The time in which delivered records waited for their reports.
    pub(crate) work_ms: u64,
    /// The number of delivered records, with repetitions.
    pub(crate) deliveries: u64,
    /// When the work for the next report began.
    pub(crate) since_ms: Option<u64>,
}

impl Pace {
    pub(super) fn note_delivery(&mut self, count: u64, now_ms: u64) {
        if self.deliveries <= self.reports {
            self.since_ms = Some(now_ms);
        }
        self.deliveries += count;
    }

    pub(super) fn note_report(&mut self, now_ms: u64) {
        self.reports += 1;
        self.work_ms += now_ms - self.since_ms.replace(now_ms).unwrap_or(now_ms);
    }

    /// Whether the consumer commits in batches, and has come exactly this far with both reports and commits.
    pub(crate) fn has_ended_batch_at(self, reports: u64) -> bool {
        self.batch_max > 1 && self.reports == reports && self.reports_at_commit == reports
    }

    pub(super) fn note_commit(&mut self) {
        self.batch_max = self.batch_max.max(self.reports - self.reports_at_commit);
        self.reports_at_commit = self.reports;
    }
}

impl Group {
    fn reported_partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.accounts.iter().filter(|(_, account)| account.processed.end().is_some()).map(|(at, _)| *at)
    }

    pub(super) fn reported_topics(&self) -> BTreeSet<TopicId> {
        self.reported_partitions().map(|at| at.topic).collect()
    }
}

impl Ledger {
    pub(crate) fn group_names(&self) -> impl Iterator<Item = &str> {
        self.groups.keys().map(String::as_str)
    }

    pub(crate) fn pace(&self, group: &str) -> Pace {
        self.groups.get(group).map(|group| group.pace).unwrap_or_default()
    }

    pub(crate) fn reported_partitions(&self, group: &str) -> Vec<TopicPartition> {
        self.groups.get(group).into_iter().flat_map(Group::reported_partitions).collect()
    }

    /// Whether a group has this client, and was assigned this partition.
    pub(crate) fn is_assigned(&self, group: &str, client_id: &str, at: TopicPartition) -> bool {
        let group = self.groups.get(group);
        group.is_some_and(|group| {
            group.client_ids.contains(client_id) && group.members.claims.contains_key(&at)
        })
    }

    pub(crate) fn is_committed(&self, group: &str, at: TopicPartition, offset: i64) -> bool {
        self.groups.get(group).and_then(|group| group.accounts.get(&at)?.committed()) > Some(offset)
    }

    /// The number of records that are delivered, and neither reported nor committed.
    pub(crate) fn waiting(&self, group: &str) -> u64 {
        self.waiting_by_partition(group).values().map(Ranges::count).sum()
    }

    /// The records that are delivered, and neither reported nor committed. It leaves out partitions without such records.
    pub(crate) fn waiting_by_partition(&self, group: &str) -> BTreeMap<TopicPartition, Ranges> {
        let mut waiting = BTreeMap::new();
        let Some(group) = self.groups.get(group) else { return waiting };
        let topics = group.reported_topics();
        let untouched = Account::default();
        let partitions: BTreeSet<_> = group.members.claims.keys().chain(group.accounts.keys()).collect();
        for at in partitions.into_iter().filter(|at| topics.is_empty() || topics.contains(&at.topic)) {
            let account = group.accounts.get(at).unwrap_or(&untouched);
            let mut delivered = Ranges::default();
            for reads in self.reads.get(at).into_iter().flat_map(BTreeMap::values) {
                delivered.add(&reads.delivered);
            }
            let committed = Ranges::of(0..account.committed().unwrap_or(0));
            let offsets = delivered.without(&committed).without(&account.processed);
            if offsets.count() > 0 {
                waiting.insert(*at, offsets);
            }
        }
        waiting
    }

    pub(crate) fn has_revoked_partly(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|group| group.has_revoked_partly)
    }

    /// Whether a member has kept partitions through a rebalance, but never with waiting records that it could have dropped.
    pub(crate) fn has_kept_only_finished_partitions(&self, group: &str) -> bool {
        let Some(group) = self.groups.get(group) else { return false };
        let had_records = |account: &Account| account.buffered.contains_key(&Mistake::DropsKeptRecords);
        group.has_revoked_partly && !group.accounts.values().any(had_records)
    }

    /// Whether a client has fetched past an offset that no record has.
    pub(crate) fn has_seen_gap(&self) -> bool {
        let mut all = self.reads.values().flat_map(BTreeMap::values);
        all.any(|reads| reads.covered.without(&reads.delivered).count() > 0)
    }

    /// The partitions of a group that none of these members owns, and another one does.
    pub(crate) fn owned_by_others(&self, group: &str, members: &[String]) -> BTreeSet<TopicPartition> {
        let members: Vec<_> = members.iter().map(|member| name_of(member)).collect();
        let claims = self.groups.get(group).into_iter().flat_map(|group| &group.members.claims);
        let is_of_other = |claim: &Claim| claim.owner.as_ref().is_some_and(|owner| !members.contains(owner));
        claims.filter(|(_, claim)| is_of_other(claim)).map(|(at, _)| *at).collect()
    }

    /// Whether records lack their reports, and pass only because the process ended after their transaction.
    pub(crate) fn has_excused_records(&self, group: &str) -> bool {
        let Some(group) = self.groups.get(group) else { return false };
        let topics = group.reported_topics();
        group.accounts.iter().filter(|(at, _)| topics.contains(&at.topic)).any(|(at, account)| {
            let missing = account.excused.without(&account.processed);
            let mut readers = self.reads.get(at).into_iter().flat_map(BTreeMap::values);
            readers.any(|reads| reads.delivered.and(&missing).count() > 0)
        })
    }

    /// Whether a group has processed and committed all that it has got.
    pub(crate) fn has_caught_up(&self, name: &str) -> bool {
        let mut accounts = self.groups.get(name).into_iter().flat_map(|group| group.accounts.values());
        self.waiting(name) == 0 && accounts.all(|account| account.processed.end() <= account.committed())
    }

    /// The members of a group are about to give up their partitions in an orderly way, which is the occasion for this mistake.
    pub(crate) fn note_hand_over(&mut self, group: &str, mistake: Mistake) {
        let claims =
            self.groups.get_mut(group).into_iter().flat_map(|group| group.members.claims.values_mut());
        claims.for_each(|claim| claim.handing_over = Some(mistake));
    }

    /// The process that owns these partitions is about to get SIGTERM. The other members may have to give up theirs too.
    pub(crate) fn note_scale_in(&mut self, group: &str, partitions: &BTreeSet<TopicPartition>) {
        let Some(group) = self.groups.get_mut(group) else { return };
        for (at, claim) in &mut group.members.claims {
            let mistake =
                if partitions.contains(at) { Mistake::CommitAtShutdown } else { Mistake::CommitAtRebalance };
            claim.handing_over = Some(mistake);
        }
    }

    /// The process that owned these partitions has ended, while another one goes on.
    pub(crate) fn note_owner_ended(&mut self, group: &str, partitions: &BTreeSet<TopicPartition>) {
        for at in partitions {
            self.change(group, *at, &|account, _| account.excuse_last_transaction());
        }
    }

    /// Test mode has refused the report of these records.
    pub(crate) fn note_failed(&mut self, group: &str, failed: &[(TopicPartition, i64)]) {
        for (at, offset) in failed {
            self.change(group, *at, &|account, _| account.risk(Mistake::CommitAfterFailure, only(*offset)));
        }
        let is_other_partition = |at| failed.iter().all(|(failed_at, _)| *failed_at != at);
        self.note_buffered(group, Mistake::CommitAfterFailure, &is_other_partition);
    }

    /// The consumer has an occasion to drop the waiting records of the selected partitions by this mistake.
    pub(super) fn note_buffered(
        &mut self,
        group: &str,
        mistake: Mistake,
        is_selected: &dyn Fn(TopicPartition) -> bool,
    ) {
        for (at, offsets) in self.waiting_by_partition(group) {
            if is_selected(at) {
                self.change(group, at, &|account, _| {
                    account.buffered.entry(mistake).or_default().add(&offsets);
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_new_records_is_no_work() {
        let mut pace = Pace::default();
        for now_ms in [1000, 6000] {
            pace.note_delivery(1, now_ms);
            pace.note_delivery(1, now_ms + 5);
            pace.note_report(now_ms + 10);
            pace.note_report(now_ms + 20);
        }
        assert_eq!(pace.work_ms, 40);
    }

    #[test]
    fn only_a_commit_of_several_records_ends_a_batch() {
        for (batch, expected) in [(1, false), (2, false), (3, true), (5, false)] {
            let mut pace = Pace::default();
            for count in 1..=3 {
                pace.note_report(0);
                if count % batch == 0 {
                    pace.note_commit();
                }
            }
            assert_eq!(pace.has_ended_batch_at(3), expected);
        }
    }
}
