//! What clients have fetched, committed and reported, in bounded memory.
//!
//! A Fetch names no group. So the ledger keeps fetches by client id, and the client ids of each group. For
//! each partition, a group has an `Account` of its commits and reports, and an `Ownership` that says which
//! member was last given the partition.
//!
//! A *report* is the test's message that its consumer has processed a record. A *disturbance* is an event,
//! such as a lost connection, after which client libraries repeat commits by themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milepost_model::{TopicId, TopicPartition};
use milepost_wire::ErrorCode;

use super::Mistake;
use super::account::{Account, Bounds, Commit};
use super::members::{Arrival, BeganAtEnd, JoinSettings, Members, Moment, Ownership, Start};
use super::output::Writes;
use super::trail::{Event, Trail};
use super::work::Pace;
use crate::ranges::Ranges;

/// About the most memory of a ledger. A full one takes nothing more, and its verdict fails.
const BYTES_MAX: usize = 64 << 20;
/// The memory of a range in a tree whose nodes are half empty.
const RANGE_BYTES: usize = 48;
/// The memory of a group, an account or a reader with its first nodes, without its name.
const ENTRY_BYTES: usize = 3500;
/// The memory of the ownership of a partition, with the ids of two members.
const OWNERSHIP_BYTES: usize = 512;

/// What the clients with one id have fetched from a partition.
#[derive(Default)]
pub(super) struct Reads {
    /// The lowest and the highest offset that they have asked for.
    pub(super) positions: Option<Bounds>,
    /// All offsets in the responses, also those of markers and gaps.
    pub(super) covered: Ranges,
    /// The offsets of the records in the responses.
    pub(super) delivered: Ranges,
    /// The offsets of the records that were delivered more than once.
    pub(super) again: Ranges,
    pub(super) trail: Trail,
    /// Whether they have checked a position by its leader epoch.
    pub(super) has_checked_epoch: bool,
    /// Whether the log was truncated, and they have not fetched from an offset within it since.
    pub(super) is_adrift: bool,
}

impl Reads {
    /// Merges other reads into these. A record that both have counts as delivered again.
    pub(super) fn add(&mut self, other: &Self) {
        if let Some(positions) = other.positions {
            Bounds::widen(&mut self.positions, positions.lowest);
            Bounds::widen(&mut self.positions, positions.highest);
        }
        self.again.add(&other.again);
        self.again.add(&other.delivered.intersection(&self.delivered));
        self.delivered.add(&other.delivered);
        self.covered.add(&other.covered);
    }

    /// The offsets that fetches have passed without getting a record, such as those of the markers of
    /// transactions.
    pub(super) fn gaps(&self) -> Ranges {
        self.covered.without(&self.delivered)
    }

    fn bytes(&self) -> usize {
        RANGE_BYTES * (self.covered.range_count() + self.delivered.range_count() + self.again.range_count())
    }
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) client_ids: BTreeSet<String>,
    /// The names and versions that these clients have told.
    pub(super) software: BTreeSet<String>,
    /// The topics in the assignments of its members.
    pub(super) topics: BTreeSet<TopicId>,
    /// The names in the subscriptions of its members. These topics need not exist yet.
    pub(super) subscription: BTreeSet<String>,
    /// The topics whose records must be reported, even if the group reports none of them.
    pub(super) due_topics: BTreeSet<TopicId>,
    pub(super) accounts: BTreeMap<TopicPartition, Account>,
    pub(super) members: Members,
    pub(super) pace: Pace,
    /// Whether a member has given up some partitions and kept others.
    pub(super) has_revoked_partly: bool,
    /// When a commit last failed with an error that client libraries pass on to the application, and that
    /// error.
    pub(super) refusal: Option<(u64, ErrorCode)>,
}

#[derive(Default)]
pub(crate) struct Ledger {
    /// The fetches of each partition, by client id.
    pub(super) reads: BTreeMap<TopicPartition, BTreeMap<String, Reads>>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) writes: Writes,
    /// For each truncated log: from its last cut to the highest end that it had before a cut.
    pub(super) truncations: BTreeMap<TopicPartition, Range<i64>>,
    /// Why the ledger takes no more observations, if it has stopped.
    pub(super) given_up: Option<String>,
    /// An estimate of the ledger's memory. Each change subtracts the size of an entry before, and adds it
    /// afterwards.
    bytes: usize,
    /// The time of the observations that follow.
    pub(super) now: Moment,
    /// When a group last came further, or test mode last held it up.
    progress_ms: Option<u64>,
    /// The time and the description of the last event after which client libraries repeat commits.
    pub(super) disturbance: Option<(u64, &'static str)>,
}

/// Estimates the memory of an account.
fn account_bytes(account: &Account) -> usize {
    RANGE_BYTES * account.range_count() + account.text_bytes()
}

/// Returns the entry with this name, and creates it if it is missing. The memory of a new entry is added to
/// `bytes`.
fn get_or_create<'a, T: Default>(
    map: &'a mut BTreeMap<String, T>,
    name: &str,
    bytes: &mut usize,
) -> &'a mut T {
    map.entry(name.to_owned()).or_insert_with(|| {
        *bytes += ENTRY_BYTES + name.len();
        T::default()
    })
}

impl Ledger {
    pub(crate) fn set_time(&mut self, now_ms: u64) {
        self.now.ms = now_ms;
    }

    /// Notes that a timer of the server was late by this much.
    pub(crate) fn note_lag(&mut self, lag_ms: u64) {
        self.now.lag_ms += lag_ms;
    }

    /// Whether any group has a member whose connection is open.
    pub(crate) fn has_members(&self) -> bool {
        self.groups.values().any(|group| group.members.connected().next().is_some())
    }

    /// Restarts the time that `idle_ms` counts.
    pub(crate) fn note_progress(&mut self) {
        self.progress_ms = Some(self.now.ms);
    }

    /// For how long no group has come further. It is 0 before the first consumer.
    pub(crate) fn idle_ms(&self) -> u64 {
        if self.groups.is_empty() {
            return 0;
        }
        self.progress_ms.map_or(0, |then_ms| self.now.ms - then_ms)
    }

    /// Stops taking observations. The verdict then fails with the first reason.
    pub(crate) fn give_up(&mut self, why: String) {
        self.given_up.get_or_insert(why);
    }

    #[cfg(test)]
    pub(super) fn leave_room(&mut self, bytes: usize) {
        self.bytes = BYTES_MAX - bytes;
    }

    /// Whether the ledger takes another observation. It gives up here if it has exceeded its memory.
    pub(crate) fn is_open(&mut self) -> bool {
        if self.bytes > BYTES_MAX {
            self.give_up(format!(
                "the observations exceed {} MiB; reset the server between tests",
                BYTES_MAX >> 20
            ));
        }
        self.given_up.is_none()
    }

    /// Notes that a client has joined a group or committed for it. Its fetches count for that group.
    pub(crate) fn note_client(&mut self, group: &str, client_id: &str, software: Option<String>) {
        if !self.is_open() {
            return;
        }
        let group = get_or_create(&mut self.groups, group, &mut self.bytes);
        if let Some(software) = software
            && group.software.insert(software)
        {
            self.bytes += OWNERSHIP_BYTES;
        }
        let is_new_client = group.client_ids.insert(client_id.to_owned());
        if is_new_client {
            self.bytes += 2 * RANGE_BYTES + client_id.len();
            self.note_progress();
        }
    }

    pub(crate) fn note_subscription(&mut self, group: &str, topics: &[&str]) {
        if !self.is_open() {
            return;
        }
        let group = get_or_create(&mut self.groups, group, &mut self.bytes);
        for topic in topics {
            if group.subscription.insert((*topic).to_owned()) {
                self.bytes += 2 * RANGE_BYTES + topic.len();
            }
        }
    }

    fn members(&mut self, group: &str) -> Option<&mut Members> {
        self.groups.get_mut(group).map(|group| &mut group.members)
    }

    /// The account of a group in a partition, if the group has committed or reported anything there.
    pub(super) fn account(&self, group: &str, topic_partition: TopicPartition) -> Option<&Account> {
        self.groups.get(group)?.accounts.get(&topic_partition)
    }

    /// The fetches of a partition, one entry for each client id.
    pub(super) fn partition_reads(&self, topic_partition: TopicPartition) -> impl Iterator<Item = &Reads> {
        self.reads.get(&topic_partition).into_iter().flat_map(BTreeMap::values)
    }

    /// Notes that a client without a membership asks for one.
    pub(crate) fn note_join(&mut self, group: &str, arrival: Arrival, join_settings: JoinSettings) {
        let now = self.now;
        if let Some(members) = self.members(group) {
            members.note_join(arrival.connection, join_settings, now);
        }
    }

    /// Notes that the coordinator has accepted a request of a member, or of a client with an empty member id.
    pub(crate) fn note_member(&mut self, group: &str, arrival: Arrival, member: &str) {
        self.note_connection(group, arrival, member);
        let now = self.now;
        let Some(members) = self.members(group) else { return };
        if member.is_empty() {
            members.note_outsider(arrival.connection);
        } else {
            members.note_member(arrival.connection, member, now);
        }
    }

    /// Notes which partitions a joining member says that it still has.
    pub(crate) fn note_owned(&mut self, group: &str, member: &str, owned: &BTreeSet<TopicPartition>) {
        if let Some(members) = self.members(group) {
            members.note_owned(member, owned);
        }
    }

    pub(crate) fn note_leave(&mut self, group: &str, arrival: Arrival) {
        let now = self.now;
        if let Some(members) = self.members(group) {
            members.note_leave(arrival, now.ms);
        }
    }

    /// Notes the end of a connection. If it was a member's, the client library may repeat the commits that
    /// were on it.
    pub(crate) fn note_closed(&mut self, connection: u64) {
        self.writes.test_connections.remove(&connection);
        let mut was_member = false;
        for group in self.groups.values_mut() {
            if group.members.note_closed(connection) {
                was_member = true;
            }
        }
        if was_member {
            self.note_disturbance("the end of a member's connection");
        }
    }

    /// Notes that all members must find their coordinator again. Their old connections may stay open, but say
    /// nothing more about them.
    pub(crate) fn note_new_coordinator(&mut self, cause: &'static str) {
        for group in self.groups.values_mut() {
            group.members.forget_connections();
        }
        self.note_disturbance(cause);
        self.note_progress();
    }

    /// Notes that test mode removes or delays members, so the end of the present memberships is not their
    /// fault.
    pub(crate) fn excuse_members(&mut self) {
        for group in self.groups.values_mut() {
            group.members.excuse();
        }
        self.note_progress();
    }

    /// Notes in all accounts that the process of the consumer has ended.
    pub(crate) fn note_consumer_ended(&mut self) {
        for account in self.groups.values_mut().flat_map(|group| group.accounts.values_mut()) {
            self.bytes -= account_bytes(account);
            account.note_consumer_ended();
            self.bytes += account_bytes(account);
        }
    }

    /// Notes that a member gets its whole assignment, after the request with the number `since` has arrived.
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
        let group = get_or_create(&mut self.groups, name, &mut self.bytes);
        let before = group.members.in_use_by(member);
        for revoked in before.difference(assigned) {
            if let Some(ownership) = group.members.ownerships.get_mut(revoked) {
                ownership.is_in_use = false;
            }
        }

        for topic_partition in assigned {
            group.topics.insert(topic_partition.topic);
            if !group.members.ownerships.contains_key(topic_partition) {
                self.bytes += OWNERSHIP_BYTES;
            }
            group.members.assign(*topic_partition, member, since);
            // A member keeps its position in a partition that it had. In a new one, it must start at the
            // committed offset.
            if !before.contains(topic_partition)
                && let Some(account) = group.accounts.get_mut(topic_partition)
            {
                self.bytes -= account_bytes(account);
                account.note_assigned();
                self.bytes += account_bytes(account);
            }
        }

        // A consumer that loses some partitions and keeps others may drop the buffered records of both kinds
        // by mistake.
        let loses_some = !before.is_subset(assigned);
        let keeps_some = !before.is_disjoint(assigned);
        if loses_some && keeps_some {
            group.has_revoked_partly = true;
            let is_kept =
                |topic_partition| before.contains(&topic_partition) && assigned.contains(&topic_partition);
            self.note_buffered(name, Mistake::DropsKeptRecords, &is_kept);
        }
    }

    /// Gives all partitions of a group to one member. The scenario `lost-partition` uses this for its
    /// imaginary rival.
    pub(crate) fn note_taken(&mut self, group: &str, member: &str, since: u64) {
        let Some(members) = self.members(group) else { return };
        let partitions: Vec<_> = members.ownerships.keys().copied().collect();
        for topic_partition in partitions {
            members.assign(topic_partition, member, since);
        }
    }

    /// The ownership of a partition in each group that has this client, together with that group's account.
    fn ownerships_for_client<'a>(
        &'a mut self,
        client_id: &'a str,
        topic_partition: TopicPartition,
    ) -> impl Iterator<Item = (&'a mut Ownership, Option<&'a mut Account>)> {
        let groups = self.groups.values_mut().filter(move |group| group.client_ids.contains(client_id));
        groups.filter_map(move |group| {
            let ownership = group.members.ownerships.get_mut(&topic_partition)?;
            Some((ownership, group.accounts.get_mut(&topic_partition)))
        })
    }

    /// Notes that a client has asked for an offset of a log. `end` is the answer if it asked for the end, and
    /// `None` otherwise.
    ///
    /// This is the evidence for a consumer that starts at the latest offset: its group has no offset, it asks
    /// only for the end, and it then fetches from there.
    pub(crate) fn note_listed(&mut self, client_id: &str, topic_partition: TopicPartition, end: Option<i64>) {
        for (ownership, account) in self.ownerships_for_client(client_id, topic_partition) {
            let has_offset = account.is_some_and(|account| account.committed().is_some());
            match (ownership.start, end) {
                // A client applies `auto.offset.reset` at its start if its group has no offset.
                (Start::Unknown, Some(end)) if !has_offset => ownership.start = Start::AskedForEnd(end),
                (Start::Unknown | Start::AskedForEnd(_), None) => ownership.start = Start::AskedForOther,
                _ => {}
            }
        }
    }

    /// Notes that a client has fetched from an offset. This comes before [`Ledger::note_fetch`], and also for
    /// a partition without news.
    pub(crate) fn note_position(
        &mut self,
        client_id: &str,
        topic_partition: TopicPartition,
        offset: i64,
        arrival: Arrival,
    ) {
        // A fetch below the newest record that any client has got reads records again.
        let is_repeated = self
            .partition_reads(topic_partition)
            .filter_map(|reads| reads.delivered.end())
            .any(|end| offset < end);

        for (ownership, mut account) in self.ownerships_for_client(client_id, topic_partition) {
            // A fetch that arrived before the assignment says nothing about the new owner.
            if arrival.number <= ownership.since {
                continue;
            }
            if let Some(account) = &mut account {
                account.note_position(offset);
            }

            // Only the first fetch after the assignment shows where the owner starts.
            if ownership.start.has_fetched() {
                continue;
            }
            // The end of an empty log is also its beginning, so a start at 0 skips nothing.
            if ownership.start == Start::AskedForEnd(offset) && offset > 0 {
                let is_after_loss = account.is_some_and(|account| account.has_lost_offset());
                // The first start after a lost offset is the strongest evidence, so no later one replaces it.
                if ownership.began_at_end.is_none_or(|earlier| !earlier.is_after_loss) {
                    ownership.began_at_end = Some(BeganAtEnd { offset, is_after_loss });
                }
            }
            ownership.start = if is_repeated { Start::Repeated(offset) } else { Start::Continued };
        }
    }

    /// Whether the owner of a partition has left its group while this fetch waited. Its client then usually
    /// drops the answer.
    pub(crate) fn is_abandoned(
        &mut self,
        client_id: &str,
        topic_partition: TopicPartition,
        arrival: Arrival,
    ) -> bool {
        self.ownerships_for_client(client_id, topic_partition)
            .any(|(ownership, _)| ownership.owner.is_none() && arrival.number < ownership.since)
    }

    /// Notes the records in the answer to a fetch. `covered` reaches from the position of the fetch to the
    /// client's next position.
    pub(crate) fn note_fetch(
        &mut self,
        client_id: &str,
        topic_partition: TopicPartition,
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
                // A group that reads records below its former commit again has to commit them again.
                if let Some(account) = group.accounts.get_mut(&topic_partition)
                    && account.former_commit.is_some_and(|former| first < former)
                {
                    account.former_commit = None;
                }
            }
        }

        let reads = get_or_create(self.reads.entry(topic_partition).or_default(), client_id, &mut self.bytes);
        let event = match (delivered.first(), delivered.end()) {
            (Some(first), Some(end)) => Event::Records { first, last: end - 1 },
            _ => Event::Nothing(covered.start),
        };
        reads.trail.push(event, self.now.ms);
        reads.is_adrift = false;

        // Records that the client had got before are no progress.
        let is_progress = delivered
            .end()
            .is_some_and(|end| reads.delivered.end().is_none_or(|earlier_end| earlier_end < end));
        let fetch = Reads {
            positions: Some(Bounds { lowest: covered.start, highest: covered.start }),
            covered: Ranges::from_range(covered),
            delivered,
            ..Reads::default()
        };
        self.bytes -= reads.bytes();
        reads.add(&fetch);
        self.bytes += reads.bytes();
        if is_progress {
            self.note_progress();
        }
    }

    /// Notes an answer without records to a client that reads a partition.
    pub(crate) fn note_fetch_event(
        &mut self,
        client_id: &str,
        topic_partition: TopicPartition,
        event: Event,
    ) {
        let reads = get_or_create(self.reads.entry(topic_partition).or_default(), client_id, &mut self.bytes);
        reads.trail.push(event, self.now.ms);
        if matches!(event, Event::EpochEnd(_)) {
            reads.has_checked_epoch = true;
        }
    }

    /// The fetches of a partition by the clients of a group. If those have none, the group may fetch with any
    /// other client.
    pub(super) fn reads_for(&self, group: &str, topic_partition: TopicPartition) -> Vec<&Reads> {
        let Some(by_client) = self.reads.get(&topic_partition) else { return Vec::new() };
        let client_ids = self.groups.get(group).into_iter().flat_map(|group| &group.client_ids);
        let own: Vec<_> = client_ids.filter_map(|client_id| by_client.get(client_id)).collect();
        if own.is_empty() { by_client.values().collect() } else { own }
    }

    /// Whether a truncation has taken this offset from a log.
    pub(crate) fn was_truncated(&self, topic_partition: TopicPartition, offset: i64) -> bool {
        self.truncations.get(&topic_partition).is_some_and(|lost| lost.contains(&offset))
    }

    /// Whether a group can mean only a truncated record by this offset, because it has not fetched the offset
    /// again.
    fn means_truncated_record(&self, group: &str, topic_partition: TopicPartition, offset: i64) -> bool {
        self.was_truncated(topic_partition, offset)
            && !self.reads_for(group, topic_partition).iter().any(|reads| reads.covered.contains(offset))
    }

    /// Notes that the record of `__consumer_offsets` at the offset `written_at` has taken effect. A `commit`
    /// of `None` is a tombstone.
    pub(crate) fn note_commit(
        &mut self,
        group: &str,
        topic_partition: TopicPartition,
        mut commit: Option<Commit>,
        written_at: i64,
    ) {
        let old_offset = self.account(group, topic_partition).and_then(Account::committed);
        if let Some(commit) = &mut commit {
            let now_ms = self.now.ms;
            self.update_account(group, topic_partition, &|account, _| {
                account.last_commits.push(Event::Committed(commit.offset), now_ms);
            });

            // A consumer may commit truncated records before it can know of the truncation. That commit
            // passes no new record. Its client may have fetched the new records ahead by then.
            let last = commit.offset.saturating_sub(1);
            let is_old_work =
                self.account(group, topic_partition).is_some_and(|account| account.truncated.contains(last))
                    && self.pace(group).reports > 0
                    && !self.has_reported_new_record(group, topic_partition);
            if is_old_work || self.means_truncated_record(group, topic_partition, last) {
                commit.offset = self.truncations[&topic_partition].start.max(old_offset.unwrap_or(0));
            }
        }

        // A commit that repeats the committed offset is no progress.
        let new_offset = commit.map(|commit| commit.offset);
        if old_offset != new_offset {
            self.note_progress();
            if let Some(group) = self.groups.get_mut(group) {
                // A new offset shows that the group gets work done between its timeouts.
                group.members.timeouts_in_a_row = 0;
                group.pace.note_commit();
            }
        }

        let reports = self.pace(group).reports;
        self.update_account(group, topic_partition, &|account, ownership| {
            account.reports_at_last_commit = reports;
            // A commit during a hand-over may pass records that the owner never processes. Those beyond both
            // its last commit and its last report would then be lost by the hand-over.
            if let Some(commit) = commit
                && let Some(mistake) = ownership.and_then(|ownership| ownership.handing_over)
            {
                let reached = account.committed().unwrap_or(0).max(account.processed.end().unwrap_or(0));
                account.note_risk(mistake, reached..commit.offset);
            }
            account.commit(commit, written_at);
        });
    }

    /// Notes the report that a group has processed the record at this offset.
    pub(crate) fn note_processed(&mut self, group: &str, topic_partition: TopicPartition, offset: i64) {
        self.note_progress();
        let now_ms = self.now.ms;
        let is_truncated = self.means_truncated_record(group, topic_partition, offset);
        let report_number = self.pace(group).reports + 1;
        self.update_account(group, topic_partition, &|account, _| {
            account.last_report_number = report_number;
            account.last_reported = Some(offset);
            account.last_reports.push(Event::Records { first: offset, last: offset }, now_ms);
            if !is_truncated {
                account.process(offset);
            }
        });
        if let Some(group) = self.groups.get_mut(group) {
            group.pace.note_report(self.now.ms);
        }
    }

    /// Calls `update` with the account of a group in a partition, which is created if it is missing, and with
    /// the partition's ownership. It keeps the estimate of the memory right, and does nothing if the ledger
    /// has given up.
    pub(super) fn update_account(
        &mut self,
        group: &str,
        topic_partition: TopicPartition,
        update: &dyn Fn(&mut Account, Option<&mut Ownership>),
    ) {
        if !self.is_open() {
            return;
        }
        let group = get_or_create(&mut self.groups, group, &mut self.bytes);
        let account = group.accounts.entry(topic_partition).or_insert_with(|| {
            self.bytes += ENTRY_BYTES;
            Account::default()
        });

        self.bytes -= account_bytes(account);
        update(account, group.members.ownerships.get_mut(&topic_partition));
        self.bytes += account_bytes(account);
    }

    /// The settings with which a member of the group has last joined.
    pub(crate) fn join_settings(&self, group: &str) -> Option<JoinSettings> {
        self.groups.get(group)?.members.join_settings
    }

    /// The software names of a group's clients, and then their client ids.
    pub(crate) fn client_names(&self, group: &str) -> impl Iterator<Item = &String> {
        self.groups.get(group).into_iter().flat_map(|group| group.software.iter().chain(&group.client_ids))
    }

    /// Whether a group has a committed offset above 0 at present, so that an expiry would cost it some
    /// progress.
    pub(crate) fn has_offsets(&self, group: &str) -> bool {
        let Some(group) = self.groups.get(group) else { return false };
        group.accounts.values().filter_map(Account::committed).any(|offset| offset > 0)
    }

    /// Whether any client has got records of this partition.
    pub(crate) fn is_read(&self, topic_partition: TopicPartition) -> bool {
        self.partition_reads(topic_partition).any(|reads| !reads.delivered.is_empty())
    }

    /// Whether any group was assigned this topic, or has an account in it. The verdict then needs its name
    /// even after its deletion.
    pub(crate) fn mentions(&self, topic: TopicId) -> bool {
        self.groups.values().any(|group| {
            group.topics.contains(&topic)
                || group.accounts.keys().any(|topic_partition| topic_partition.topic == topic)
        })
    }
}
