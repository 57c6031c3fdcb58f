//! What clients have fetched, committed and reported, in bounded memory.
//!
//! A Fetch names no group. So the ledger keeps fetches by client id, and the client ids of each group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milepost_model::{TopicId, TopicPartition};
use milepost_wire::ErrorCode;

use super::account::{Account, Commit, widen};
use super::members::{BeganAtEnd, Claim, Members, Moment, Start, Terms, Visit};
use super::work::Pace;
use super::{Kind, Mistake};
use crate::ranges::Ranges;

/// About the most memory of a ledger. A full one takes nothing more, and its verdict fails.
const BYTES_MAX: usize = 64 << 20;
/// The memory of a range in a tree whose nodes are half empty.
const RANGE_BYTES: usize = 48;
/// The memory of a group, an account or a reader with its first nodes, without its name.
const ENTRY_BYTES: usize = 3 << 10;
/// The memory of the claim to a partition, with the ids of two members.
const CLAIM_BYTES: usize = 512;

/// What the clients with one id have fetched from a partition.
#[derive(Default)]
pub(super) struct Reads {
    /// The lowest and the highest offset that they have asked for.
    pub(super) positions: Option<(i64, i64)>,
    /// All offsets in the responses, also those of markers and gaps.
    pub(super) covered: Ranges,
    pub(super) delivered: Ranges,
    pub(super) again: Ranges,
}

impl Reads {
    pub(super) fn add(&mut self, other: &Self) {
        if let Some((lowest, highest)) = other.positions {
            widen(&mut self.positions, lowest);
            widen(&mut self.positions, highest);
        }
        self.again.add(&other.again);
        self.again.add(&other.delivered.and(&self.delivered));
        self.delivered.add(&other.delivered);
        self.covered.add(&other.covered);
    }

    fn bytes(&self) -> usize {
        RANGE_BYTES * (self.covered.range_count() + self.delivered.range_count() + self.again.range_count())
    }
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) client_ids: BTreeSet<String>,
    /// The topics in the assignments of its members.
    pub(super) topics: BTreeSet<TopicId>,
    pub(super) accounts: BTreeMap<TopicPartition, Account>,
    pub(super) members: Members,
    pub(super) pace: Pace,
    /// Whether a member has given up some partitions and kept others.
    pub(super) has_revoked_partly: bool,
    /// When a commit last failed with an error that client libraries pass on.
    pub(super) refusal: Option<(u64, ErrorCode)>,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(super) reads: BTreeMap<TopicPartition, BTreeMap<String, Reads>>,
    pub(super) groups: BTreeMap<String, Group>,
    /// Why the ledger takes no more.
    pub(super) given_up: Option<String>,
    bytes: usize,
    /// The time of the observations that follow.
    pub(super) now: Moment,
    /// When a group last came further, or test mode last held it up.
    progress_ms: Option<u64>,
    /// The last event after which client libraries repeat commits.
    pub(super) disturbance: Option<(u64, &'static str)>,
}

fn bytes_of(account: &Account) -> usize {
    let (ranges, text_bytes) = account.size();
    RANGE_BYTES * ranges + text_bytes
}

/// The value of a name. A new one counts towards `bytes`.
fn named<'a, T: Default>(map: &'a mut BTreeMap<String, T>, name: &str, bytes: &mut usize) -> &'a mut T {
    map.entry(name.to_owned()).or_insert_with(|| {
        *bytes += ENTRY_BYTES + name.len();
        T::default()
    })
}

impl Ledger {
    pub(crate) fn set_time(&mut self, now_ms: u64) {
        self.now.ms = now_ms;
    }

    /// A timer of the server was late by this much.
    pub(crate) fn note_lag(&mut self, lag_ms: u64) {
        self.now.lag_ms += lag_ms;
    }

    pub(crate) fn has_members(&self) -> bool {
        self.groups.values().any(|group| group.members.connected().next().is_some())
    }

    pub(crate) fn note_progress(&mut self) {
        self.progress_ms = Some(self.now.ms);
    }

    /// For how long nothing has come further. 0 before the first consumer.
    pub(crate) fn idle_ms(&self) -> u64 {
        self.progress_ms.filter(|_| !self.groups.is_empty()).map_or(0, |then_ms| self.now.ms - then_ms)
    }

    pub(crate) fn give_up(&mut self, why: String) {
        self.given_up.get_or_insert(why);
    }

    #[cfg(test)]
    pub(super) fn leave_room(&mut self, bytes: usize) {
        self.bytes = BYTES_MAX - bytes;
    }

    /// Whether the ledger takes another observation.
    pub(crate) fn is_open(&mut self) -> bool {
        if self.bytes > BYTES_MAX {
            self.give_up(format!(
                "the observations exceed {} MiB; reset the server between tests",
                BYTES_MAX >> 20
            ));
        }
        self.given_up.is_none()
    }

    /// A client has joined a group or committed for it.
    pub(crate) fn note_client(&mut self, group: &str, client_id: &str) {
        if self.is_open()
            && named(&mut self.groups, group, &mut self.bytes).client_ids.insert(client_id.to_owned())
        {
            self.bytes += 2 * RANGE_BYTES + client_id.len();
            self.note_progress();
        }
    }

    fn members(&mut self, group: &str) -> Option<&mut Members> {
        self.groups.get_mut(group).map(|group| &mut group.members)
    }

    /// A client without a membership asks for one.
    pub(crate) fn note_join(&mut self, group: &str, visit: Visit, terms: Terms) {
        let now = self.now;
        if let Some(members) = self.members(group) {
            members.note_join(visit.connection, terms, now);
        }
    }

    /// The coordinator has accepted a request of a member, or of a client without a member id.
    pub(crate) fn note_member(&mut self, group: &str, visit: Visit, member: &str) {
        self.note_connection(group, visit, member);
        let now = self.now;
        match self.members(group) {
            Some(members) if member.is_empty() => members.note_outsider(visit.connection),
            Some(members) => members.note_member(visit.connection, member, now),
            None => {}
        }
    }

    pub(crate) fn note_owned(&mut self, group: &str, member: &str, owned: &BTreeSet<TopicPartition>) {
        if let Some(members) = self.members(group) {
            members.note_owned(member, owned);
        }
    }

    pub(crate) fn note_leave(&mut self, group: &str, visit: Visit) {
        let now = self.now;
        if let Some(members) = self.members(group) {
            members.note_leave(visit, now.ms);
        }
    }

    pub(crate) fn note_closed(&mut self, connection: u64) {
        let mut was_member = false;
        for group in self.groups.values_mut() {
            was_member |= group.members.note_closed(connection);
        }
        if was_member {
            self.note_disturbance("the end of a member's connection");
        }
    }

    /// All members must find their coordinator again. Their old connections may stay open, and say nothing more about them.
    pub(crate) fn note_new_coordinator(&mut self, cause: &'static str) {
        self.groups.values_mut().for_each(|group| group.members.forget_connections());
        self.note_disturbance(cause);
        self.note_progress();
    }

    /// Test mode removes or delays members, so the end of the present memberships is not their fault.
    pub(crate) fn excuse_members(&mut self) {
        self.groups.values_mut().for_each(|group| group.members.excuse());
        self.note_progress();
    }

    /// The process of the consumer has ended.
    pub(crate) fn note_consumer_ended(&mut self) {
        for account in self.groups.values_mut().flat_map(|group| group.accounts.values_mut()) {
            self.bytes -= bytes_of(account);
            account.note_consumer_ended();
            self.bytes += bytes_of(account);
        }
    }

    /// A member gets its whole assignment, after the request with the number `since` has arrived.
    pub(crate) fn note_assignment(
        &mut self,
        name: &str,
        member: &str,
        assigned: &BTreeSet<TopicPartition>,
        since: u64,
    ) {
        if !self.is_open() {
            return;
        }
        let group = named(&mut self.groups, name, &mut self.bytes);
        let before = group.members.in_use_by(member);
        for at in before.difference(assigned) {
            group.members.claims.entry(*at).and_modify(|claim| claim.is_in_use = false);
        }

        for at in assigned {
            group.topics.insert(at.topic);
            if !group.members.claims.contains_key(at) {
                self.bytes += CLAIM_BYTES;
            }
            group.members.assign(*at, member, since);
            if !before.contains(at)
                && let Some(account) = group.accounts.get_mut(at)
            {
                self.bytes -= bytes_of(account);
                account.note_assigned();
                self.bytes += bytes_of(account);
            }
        }

        if !before.is_subset(assigned) && !before.is_disjoint(assigned) {
            group.has_revoked_partly = true;
            self.note_buffered(name, Mistake::DropsKeptRecords, &|at| {
                before.contains(&at) && assigned.contains(&at)
            });
        }
    }

    /// Gives all partitions of a group to one member.
    pub(crate) fn note_taken(&mut self, group: &str, member: &str, since: u64) {
        if let Some(members) = self.members(group) {
            let partitions: Vec<_> = members.claims.keys().copied().collect();
            partitions.into_iter().for_each(|at| members.assign(at, member, since));
        }
    }

    /// The claims of a client's groups to a partition, each with its account.
    fn claims_of<'a>(
        &'a mut self,
        client_id: &'a str,
        at: TopicPartition,
    ) -> impl Iterator<Item = (&'a mut Claim, Option<&'a mut Account>)> {
        let groups = self.groups.values_mut().filter(move |group| group.client_ids.contains(client_id));
        groups
            .filter_map(move |group| Some((group.members.claims.get_mut(&at)?, group.accounts.get_mut(&at))))
    }

    /// A client has asked for an offset of a log. `end` is the answer if it asked for the end.
    pub(crate) fn note_listed(&mut self, client_id: &str, at: TopicPartition, end: Option<i64>) {
        for (claim, account) in self.claims_of(client_id, at) {
            claim.start = match (claim.start, end) {
                (Start::Unknown, Some(end)) if account.as_deref().and_then(Account::committed).is_none() => {
                    Start::AskedForEnd(end)
                }
                (Start::Unknown | Start::AskedForEnd(_), None) => Start::AskedForOther,
                (start, _) => start,
            };
        }
    }

    /// A client has fetched from an offset. This comes before [`Ledger::note_fetch`], and also for a partition without news.
    pub(crate) fn note_position(&mut self, client_id: &str, at: TopicPartition, offset: i64, visit: Visit) {
        let readers = self.reads.get(&at).into_iter().flat_map(BTreeMap::values);
        let is_repeated = readers.filter_map(|reads| reads.delivered.end()).any(|end| offset < end);
        for (claim, mut account) in
            self.claims_of(client_id, at).filter(|(claim, _)| claim.since < visit.number)
        {
            account.iter_mut().for_each(|account| account.note_position(offset));
            if claim.start.has_fetched() {
                continue;
            }
            if claim.start == Start::AskedForEnd(offset) && offset > 0 {
                let is_after_loss =
                    account.is_some_and(|one| one.blames.contains_key(&(Kind::OffsetLost, None)));
                if claim.began_at_end.is_none_or(|earlier| !earlier.is_after_loss) {
                    claim.began_at_end = Some(BeganAtEnd { offset, is_after_loss });
                }
            }
            claim.start = if is_repeated { Start::Repeated(offset) } else { Start::Continued };
        }
    }

    /// Whether the owner of a partition has left its group while this fetch waited.
    pub(crate) fn is_abandoned(&mut self, client_id: &str, at: TopicPartition, visit: Visit) -> bool {
        self.claims_of(client_id, at).any(|(claim, _)| claim.owner.is_none() && visit.number < claim.since)
    }

    /// `covered` reaches from the position of the fetch to the next one.
    pub(crate) fn note_fetch(
        &mut self,
        client_id: &str,
        at: TopicPartition,
        covered: Range<i64>,
        delivered: Ranges,
    ) {
        if !self.is_open() {
            return;
        }
        if let Some(first) = delivered.first() {
            let groups = self.groups.values_mut().filter(|group| group.client_ids.contains(client_id));
            for group in groups {
                group.pace.note_delivery(delivered.count(), self.now.ms);
                if let Some(account) = group.accounts.get_mut(&at) {
                    account.credit.take_if(|credit| first < *credit);
                }
            }
        }
        let reads = named(self.reads.entry(at).or_default(), client_id, &mut self.bytes);
        let is_progress = delivered.end() > reads.delivered.end();
        self.bytes -= reads.bytes();
        let positions = Some((covered.start, covered.start));
        reads.add(&Reads { positions, covered: Ranges::of(covered), delivered, again: Ranges::default() });
        self.bytes += reads.bytes();
        if is_progress {
            self.note_progress();
        }
    }

    /// A record of `__consumer_offsets` at the offset `written_at` has taken effect. `None` is a tombstone.
    pub(crate) fn note_commit(
        &mut self,
        group: &str,
        at: TopicPartition,
        commit: Option<Commit>,
        written_at: i64,
    ) {
        let account = self.groups.get(group).and_then(|group| group.accounts.get(&at));
        if account.and_then(Account::committed) != commit.map(|commit| commit.offset) {
            self.note_progress();
            if let Some(group) = self.groups.get_mut(group) {
                group.members.timeouts_in_a_row = 0;
                group.pace.note_commit();
            }
        }
        self.change(group, at, &|account, claim| {
            if let Some((commit, mistake)) = commit.zip(claim.and_then(|claim| claim.handing_over)) {
                account.risk(
                    mistake,
                    account.committed().max(account.processed.end()).unwrap_or(0)..commit.offset,
                );
            }
            account.commit(commit, written_at);
        });
    }

    /// The offset is that of a record.
    pub(crate) fn note_processed(&mut self, group: &str, at: TopicPartition, offset: i64) {
        self.note_progress();
        self.change(group, at, &|account, _| account.process(offset));
        if let Some(group) = self.groups.get_mut(group) {
            group.pace.note_report(self.now.ms);
        }
    }

    pub(super) fn change(
        &mut self,
        group: &str,
        at: TopicPartition,
        change: &dyn Fn(&mut Account, Option<&mut Claim>),
    ) {
        if self.is_open() {
            let group = named(&mut self.groups, group, &mut self.bytes);
            let account = group.accounts.entry(at).or_insert_with(|| {
                self.bytes += ENTRY_BYTES;
                Account::default()
            });
            self.bytes -= bytes_of(account);
            change(account, group.members.claims.get_mut(&at));
            self.bytes += bytes_of(account);
        }
    }

    /// What the members of a group have joined with.
    pub(crate) fn terms(&self, group: &str) -> Option<Terms> {
        self.groups.get(group)?.members.terms
    }

    /// Whether a group has a committed offset now.
    pub(crate) fn has_offsets(&self, group: &str) -> bool {
        let mut accounts = self.groups.get(group).into_iter().flat_map(|group| group.accounts.values());
        accounts.any(|account| account.committed().is_some_and(|offset| offset > 0))
    }

    /// Whether a client has got records of this partition.
    pub(crate) fn is_read(&self, at: TopicPartition) -> bool {
        self.reads
            .get(&at)
            .into_iter()
            .flat_map(BTreeMap::values)
            .any(|reads| reads.delivered.end().is_some())
    }

    /// Whether the ledger has anything about a topic.
    pub(crate) fn mentions(&self, topic: TopicId) -> bool {
        self.groups
            .values()
            .any(|group| group.topics.contains(&topic) || group.accounts.keys().any(|at| at.topic == topic))
    }
}
