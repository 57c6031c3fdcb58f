//! The one measurement of how a reader is doing: lag, rates, catch-up, and the time until a loss.
//!
//! The [`crate::watcher`] and `forecast` give their facts to a [`Monitor`], and show the [`ReaderStatus`]
//! that it returns. A monitor with a [`Memory`] also passes each observation to [`milepost_assess`], and
//! keeps the findings. The findings about settings and skips take a pass over the history, so
//! [`crate::doctor`] gives them at a slower pace.
//!
//! The module `loss` explains how the time until a loss is found.
//!
//! A *hold* is a setting of milepost's own server that keeps the unread records of a group beyond their
//! retention. Such a group is *protected*. A *keeper* is a reader that milepost has made only to keep a
//! system from deleting records.

mod ages;
mod brief;
mod deletions;
mod first_commits;
mod groups;
mod lagging;
mod looking;
mod loss;
mod memory;
mod observations;
mod own_moves;
mod readers;
mod retentions;
mod status;
#[cfg(test)]
mod tests;
mod timeline;
mod transactions;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::groups::{Committed, Hold, holds};
use milepost_client::{ClientError, Clock, Cluster, TopicPartition};
use milepost_doctor::Finding;
use milepost_kafka_admin::checkup::{GROUPS_PER_PART, Holds, Seen};
use milepost_kafka_admin::collect::{self, Detail};
use milepost_kafka_admin::plan::Presence;
use milepost_kafka_admin::watch::{self, Coverage, Watched};
use milepost_kafka_admin::{GroupFacts, PartitionFacts, Position, Reason, RecordTimes, TopicFilter};
use milepost_model::{Offset, Timestamp};
use milepost_positions::rules::Survey;
use milepost_positions::{Address, keeper};

use crate::KeptConnection;
use crate::addresses::is_kafka;
use crate::pipeline::{Pipeline, Poll};
use crate::select::Selection;
use crate::silent::{Outages, SilentBrokers};
use lagging::Room;
use milepost_assess::{LimitSource, Past};
use readers::EarlierPolls;
use retentions::Retentions;
use transactions::Producers;

pub(crate) use brief::brief_status;
pub use groups::{lane_name, member};
pub(crate) use looking::LOOKS_PER_ROUND;
pub use memory::{Memory, Owner};
pub use status::{
    Bound, CatchUp, Lag, Lane, Measured, Member, NEAR_MS, Point, ReaderStatus, When, Why,
    position_and_end_sums, reader_name,
};

/// The maximum number of watched groups. Their history still fits into memory beside other programs.
pub const READERS_MAX: usize = 50_000;

/// The groups to poll.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// An empty selection stands for all groups.
    pub selection: Selection,
    /// If this is not empty, the poll covers only these topics or partitions.
    pub topics: Vec<TopicFilter>,
}

/// What a finished poll of groups lacks.
#[derive(Debug)]
pub struct Ended {
    /// Whether every group was listed.
    pub coverage: Coverage,
    /// Whether every group was listed, and none was selected.
    pub is_empty: bool,
    /// Why groups or facts are missing, a sentence for each cause.
    pub gaps: Vec<String>,
    /// The errors behind the gaps, the named groups that do not exist, and the brokers that did not answer.
    pub errors: Vec<Reason>,
    /// How many of the errors say that the list of groups is incomplete.
    pub listing_failures: usize,
    /// How many groups that may have lag got no status, because there was no room for their rates.
    pub without_room: usize,
}

impl Default for Ended {
    /// Returns the end of a poll that has listed nothing.
    fn default() -> Self {
        Self {
            coverage: Coverage::Partial,
            is_empty: false,
            gaps: Vec::new(),
            errors: Vec::new(),
            listing_failures: 0,
            without_room: 0,
        }
    }
}

/// Measures the groups of one Kafka cluster, and readers with addresses. Between polls, it remembers what
/// rates and trends need.
pub struct Monitor {
    clock: Clock,
    begun: Instant,
    watched: Watched,
    times: RecordTimes,
    retentions: Retentions,
    producers: Producers,
    /// The holds by group. This is `None` until the present poll has asked the cluster for them.
    holds: Option<BTreeMap<String, Hold>>,
    /// For each group, the largest unread part of a log with retention, in thousandths.
    unread_shares: BTreeMap<String, i64>,
    earlier_polls: EarlierPolls,
    /// The clusters that `kafka://` addresses have named, by server.
    clusters: BTreeMap<String, AddressedCluster>,
    /// Why this poll lacks retentions or records.
    problem: Option<Reason>,
    detail: StatusDetail,
    memory: Memory,
    is_assessing: bool,
    /// This is `None` unless the monitor looks around groups by itself.
    rounds: Option<looking::Rounds>,
    /// What the observations have shown of the groups that a person has asked about.
    samples: BTreeMap<String, Past>,
    /// The last further look at each of those groups, with its time.
    last_looks: BTreeMap<String, (Instant, GroupFacts)>,
}

/// How much a monitor keeps of the groups. Less detail takes less memory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StatusDetail {
    WithLags,
    WithoutLags,
    OnlyLagging,
}

/// A Kafka cluster whose groups are watched through `kafka://` addresses.
struct AddressedCluster {
    connection: KeptConnection,
    monitor: Monitor,
}

/// The groups of one Kafka cluster among the readers of a poll.
struct AddressedGroups<'a> {
    /// The address of the first group, which tells how to connect.
    address: &'a Address,
    /// For the id of each group, its index in [`Poll::readers`].
    indexes: BTreeMap<String, usize>,
}

impl Monitor {
    /// Makes a monitor that only measures.
    pub fn new(clock: &Clock) -> Self {
        Self {
            clock: clock.clone(),
            begun: clock.instant(),
            watched: Watched::default(),
            times: RecordTimes::watching(),
            retentions: Retentions::default(),
            producers: Producers::default(),
            holds: None,
            unread_shares: BTreeMap::new(),
            earlier_polls: EarlierPolls::default(),
            clusters: BTreeMap::new(),
            problem: None,
            detail: StatusDetail::WithLags,
            memory: Memory::default(),
            is_assessing: false,
            rounds: None,
            samples: BTreeMap::new(),
            last_looks: BTreeMap::new(),
        }
    }

    /// Leaves out the past lags of [`Monitor::groups`], which take 2 KB for each group.
    #[must_use]
    pub fn without_lags(self) -> Self {
        Self { detail: StatusDetail::WithoutLags, ..self }
    }

    /// Gives statuses only to groups that may have lag. A poll then takes any number of groups, in the order
    /// of their names.
    #[must_use]
    pub fn only_for_lagging(self) -> Self {
        Self { detail: StatusDetail::OnlyLagging, ..self }
    }

    /// Makes each poll finish its lookups of retention, and those of the groups with a limit on their lag. A
    /// command that ends cannot leave them to the next poll.
    #[must_use]
    pub(crate) fn exhaustive(mut self) -> Self {
        self.retentions.is_exhaustive = true;
        self
    }

    pub(crate) fn is_only_for_lagging(&self) -> bool {
        self.detail == StatusDetail::OnlyLagging
    }

    /// Makes this monitor assess each reader, so that it has findings too.
    #[must_use]
    pub fn assessing(self, memory: Memory) -> Self {
        Self { memory, is_assessing: true, ..self }
    }

    /// Returns what the monitor knows about the behaviour of its readers.
    pub const fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Returns the monitor's memory of its readers, so that the caller can add to it.
    pub const fn memory_mut(&mut self) -> &mut Memory {
        &mut self.memory
    }

    /// Returns the findings of the last observation of each reader.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        let cluster_findings = self.clusters.values().flat_map(|cluster| cluster.monitor.memory.findings());
        self.memory.findings().chain(cluster_findings)
    }

    /// Notes a poll that has failed as a whole. The findings stay, and the time does not count against any
    /// reader.
    pub(crate) fn fail_poll(&mut self) {
        self.watched.end_poll(Coverage::Partial);
        self.memory.end_poll(Coverage::Partial, self.clock.now().0);
    }

    /// Forgets the earlier polls, except for the behaviour of the readers.
    pub(crate) fn forget_rates(&mut self) {
        self.watched = Watched::default();
        self.earlier_polls = EarlierPolls::default();
    }

    /// Polls groups in parts. `on_statuses` gets the statuses of each part, and all that is
    /// known of groups so far. `on_facts` gets each part as the cluster has reported it.
    pub(crate) fn poll_groups(
        &mut self,
        cluster: &mut Cluster,
        scope: &Scope,
        mut on_facts: impl FnMut(&mut Cluster, &[GroupFacts]),
        mut on_statuses: impl FnMut(Vec<ReaderStatus>, &Watched),
    ) -> Result<Ended, ClientError> {
        let (mut names, listing_errors) = scope.selection.names_or_all(cluster)?;
        self.memory.identify(cluster)?;
        let coverage = if listing_errors.is_empty() { Coverage::Whole } else { Coverage::Partial };
        let mut errors: Vec<Reason> = listing_errors.iter().map(Reason::from).collect();
        let mut outages = Outages::default();
        for error in &listing_errors {
            outages.note_unlisted(error);
        }

        if names.len() > READERS_MAX && !self.is_only_for_lagging() {
            let reason = Reason::other(format!(
                "watching the first {READERS_MAX} of {} groups; group watch --match selects others",
                names.len()
            ));
            outages.note_other(&reason);
            errors.push(reason);
            names.truncate(READERS_MAX);
        }
        let listing_failures = errors.len();

        // A poll looks up the age of only some records, so it begins with the groups that are nearest to
        // retention.
        if !self.is_only_for_lagging() {
            names.sort_by_cached_key(|name| Reverse(self.unread_shares.get(name).copied()));
        }
        let names: Vec<&str> = names.iter().map(String::as_str).collect();

        let mut silent_brokers = SilentBrokers::default();
        let mut room = Room::default();
        self.begin_poll();
        for part in names.chunks(GROUPS_PER_PART) {
            let mut groups = collect::groups(cluster, part, Detail::Members)?;
            on_facts(cluster, &groups);
            outages.note_groups(cluster, &groups);

            for group in &mut groups {
                // Kafka describes a group that does not exist as an empty one, so a mistyped name would pass
                // unnoticed.
                let is_absent = group.partitions.is_empty()
                    && Presence::from_description(group.description.as_ref()) == Presence::Absent;
                if is_absent && scope.selection.is_by_name() {
                    errors.push(Reason::no_such_group(&group.group));
                }
                silent_brokers.note_whole(group);

                if !scope.topics.is_empty() {
                    group
                        .partitions
                        .retain(|facts| scope.topics.iter().any(|topic| topic.takes(&facts.partition)));
                }
                self.unread_shares.insert(group.group.clone(), groups::unread_share(&self.retentions, group));
            }

            if self.is_only_for_lagging() {
                groups = self.keep_lagging(cluster, groups, &mut room)?;
            }
            let statuses = self.observe_groups(cluster, groups)?;
            on_statuses(statuses, &self.watched);
        }

        let gaps = self.end_poll(coverage, outages);
        errors.extend(self.problem.take());
        errors.extend(silent_brokers.reasons());
        let is_empty = names.is_empty() && listing_errors.is_empty();
        Ok(Ended { coverage, is_empty, gaps, errors, listing_failures, without_room: room.groups_left_out })
    }

    /// Reads these groups again within the present poll, and passes them to the assessment.
    pub(crate) fn look_at(&mut self, cluster: &mut Cluster, names: &[&str]) -> Result<(), ClientError> {
        for part in names.chunks(GROUPS_PER_PART) {
            let groups = collect::groups(cluster, part, Detail::Members)?;
            self.keep_last_looks(&groups);
            self.observe_groups(cluster, groups)?;
        }
        Ok(())
    }

    /// Begins a poll whose facts the caller collects itself.
    pub(crate) fn begin_poll(&mut self) {
        self.renew_lookups();
        if let Some(rounds) = &mut self.rounds {
            rounds.begin_poll();
        }
        self.holds = None;
        self.last_looks.clear();
        self.unread_shares.clear();
        self.problem = None;
    }

    /// Refills the budget that a poll has for lookups of times, so that the caller can observe some groups a
    /// second time.
    pub(crate) fn renew_lookups(&mut self) {
        self.producers.begin_poll();
        self.times.begin_refresh(self.clock.now());
        self.retentions.begin_poll(self.clock.instant());
    }

    /// Returns the statuses of groups whose facts were just read, in any order.
    /// It asks the cluster for the retention of their topics, and for the age of some next records.
    ///
    /// # Errors
    /// Only after a stop. If the cluster does not answer, the statuses say what is not known, and
    /// [`Monitor::problem`] why.
    pub(crate) fn observe_groups(
        &mut self,
        cluster: &mut Cluster,
        mut groups: Vec<GroupFacts>,
    ) -> Result<Vec<ReaderStatus>, ClientError> {
        let elapsed = self.clock.since(self.begun);
        let now = self.clock.now();

        self.place_protected(cluster, &mut groups);
        self.note_pending_first_commits(cluster, &mut groups)?;
        self.learn_about_unread_records(cluster, &mut groups, now)?;

        let statuses = groups.iter().map(|facts| self.observe_group(facts, elapsed, now)).collect();
        self.look_around_warnings(cluster, &groups)?;
        Ok(statuses)
    }

    /// Measures and assesses one group. `elapsed` is the time since this monitor began.
    fn observe_group(&mut self, facts: &GroupFacts, elapsed: Duration, now: Timestamp) -> ReaderStatus {
        self.note_sample(facts);
        let mut measured = facts.clone();
        if self.is_only_for_lagging() {
            // A partition without a commit is assessed, but takes no room for rates.
            measured.partitions.retain(|partition| partition.position != Position::Never);
        }
        let watched = self.watched.note(elapsed, measured);
        let hold = self.holds.as_ref().and_then(|holds| holds.get(&facts.group));
        let retention = |partition: &PartitionFacts| self.retentions.at_position(partition, now);
        let mut status = groups::status(&retention, hold, facts, watched, now);

        if self.is_assessing {
            let observation =
                observations::observe_group(facts, &self.retentions, &self.producers, hold, now);
            let assessment = self.memory.assess(&facts.group, &observation);
            status.add_assessment(assessment);
            if let Some(left_ms) = assessment.catch_up_ms {
                let left = Duration::from_millis(left_ms.unsigned_abs());
                watched.figures.catch_up = Some(watch::CatchUp::After(left));
            }
            let behaviour = self.memory.behaviour(&facts.group);
            let waited_ms = behaviour.and_then(|behaviour| behaviour.longest_wait_ms(&observation));
            status.seen_wait_ms = groups::seen_wait_ms(facts, &status, waited_ms);
            if self.rounds.is_some() {
                status.fact = brief::fact_with_rates(facts, &self.memory, &status);
            }
        }
        watched.near_loss_ms = status.near_loss_ms();
        if self.detail == StatusDetail::WithLags {
            status.headline = self.memory.headline(&facts.group, None);
            watched.headline.clone_from(&status.headline);
            for (partition, rates) in &mut watched.partitions {
                rates.headline = self.memory.headline(&facts.group, Some(partition)).map(Box::new);
            }
        } else {
            watched.lags.clear();
        }
        status
    }

    /// Asks the cluster for the limits, ages and open transactions that concern these groups, and reorders
    /// the groups. It fails only after a stop.
    fn learn_about_unread_records(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut Vec<GroupFacts>,
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let limits_result = self.retentions.learn_limits(cluster, groups, now);
        self.note_problem(limits_result)?;
        // Only some next records are fetched, so the groups that are nearest to retention come first.
        groups.sort_by_cached_key(|group| Reverse(groups::unread_share(&self.retentions, group)));
        self.add_ages(cluster, groups, now)?;

        if self.is_assessing {
            self.producers.learn(cluster, groups, &self.memory)?;
        }
        Ok(())
    }

    /// Keeps an error as the problem of this poll. Only a stop is returned.
    fn note_problem(&mut self, result: Result<(), ClientError>) -> Result<(), ClientError> {
        match result {
            Ok(()) => {}
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => self.problem = Some(error.into()),
        }
        Ok(())
    }

    /// Assesses a group that needs no status, because it has no lag or there is no room for its rates. Its
    /// baselines are learned all the same.
    pub(crate) fn assess_without_status(&mut self, facts: &GroupFacts) {
        let hold = self.hold_of(&facts.group);
        let observation =
            observations::observe_group(facts, &self.retentions, &self.producers, hold, self.clock.now());
        self.memory.assess(&facts.group, &observation);
    }

    /// Takes the holds and the settings of topics from a checkup, so that the poll need not ask for them.
    pub(crate) fn take_limits(&mut self, cluster: &Cluster, seen: &Seen<'_>) {
        if self.holds.is_none() {
            self.take_holds(seen.holds.clone());
        }
        // A topic that is left without settings is asked for again, which reports the failure.
        _ = self.retentions.take_settings(cluster, seen.settings);
    }

    fn take_holds(&mut self, holds: Holds) {
        self.holds = Some(holds.unwrap_or_else(|error| {
            self.problem = Some(error.into());
            BTreeMap::new()
        }));
    }

    /// Puts protected groups at the start of the logs in which they have no offset, as the server does.
    pub(crate) fn place_protected(&mut self, cluster: &mut Cluster, groups: &mut [GroupFacts]) {
        if self.holds.is_none() {
            self.take_holds(holds(cluster));
        }

        for group in groups {
            let Some(hold) = self.hold_of(&group.group) else { continue };
            for facts in &mut group.partitions {
                if !hold.topics.contains_key(&*facts.partition.topic) {
                    continue;
                }
                if let (Position::Never, Ok(log)) = (&facts.position, &facts.log) {
                    facts.position = position_at(log.start.offset);
                }
            }
        }
    }

    /// Returns how the limits of a partition are known, or `None` if they are not.
    pub(crate) fn limit_source(&self, partition: &TopicPartition) -> Option<LimitSource> {
        self.retentions.deletion(partition)?;
        Some(self.retentions.source(partition))
    }

    /// Returns the hold that protects a group from retention, as this poll has read it.
    pub(crate) fn hold_of(&self, group: &str) -> Option<&Hold> {
        self.holds.as_ref()?.get(group)
    }

    /// Returns why the present poll lacks retentions or records. A missing permission does not count as a
    /// problem.
    pub(crate) fn problem(&self) -> Option<&Reason> {
        self.problem.as_ref()
    }

    /// Ends the poll that [`Monitor::begin_poll`] has begun, and returns a sentence for each cause of missing
    /// facts. After a whole poll, the monitor forgets the groups that it did not get.
    pub(crate) fn end_poll(&mut self, coverage: Coverage, mut outages: Outages) -> Vec<String> {
        self.watched.end_poll(coverage);
        let unlisted_groups = self.memory.end_poll(coverage, self.clock.now().0);

        if let Some(problem) = &self.problem {
            outages.note_other(problem);
        }
        if let Some(lack) = self.memory.take_lack_of_room() {
            outages.note_other(&Reason::other(lack));
        }
        outages.sentences(unlisted_groups)
    }

    /// Returns Kafka's own facts and figures behind the statuses of groups.
    pub fn groups(&self) -> &Watched {
        &self.watched
    }

    /// Returns the statuses of readers with addresses, in the order of [`Poll::readers`].
    pub(crate) fn observe_readers(&mut self, poll: &Arc<Poll>) -> Vec<ReaderStatus> {
        let mut statuses = self.earlier_polls.statuses(poll);
        if self.is_assessing {
            self.assess_readers(poll, &mut statuses);
        }
        statuses
    }

    /// Passes each reader of a poll to the assessment, and notes in its status whether it is behind.
    fn assess_readers(&mut self, poll: &Poll, statuses: &mut [ReaderStatus]) {
        let survey = Survey::new(poll.time, &poll.listings);
        let mut losses_by_reader: BTreeMap<String, Vec<Finding>> = BTreeMap::new();
        for listing in &poll.listings {
            for finding in observations::losses_in(listing, &survey) {
                let reader = finding.subject.group.clone().unwrap_or_default();
                losses_by_reader.entry(reader).or_default().push(finding);
            }
        }

        for ((system, reader), status) in poll.readers().zip(statuses) {
            // A keeper is meant to stand still, and Kafka's groups are judged under their names.
            if keeper::creation_time(&reader.address).is_some() || is_kafka(&reader.address) {
                continue;
            }
            let name = reader.address.to_string();
            let misplaced = losses_by_reader.remove(&name).unwrap_or_default();
            let observation = observations::observe_reader(&name, system, reader, misplaced, poll.time);
            let assessment = self.memory.assess(&status.name, &observation);
            status.add_assessment(assessment);
            status.headline = self.memory.headline(&name, None);
        }

        let coverage = if poll.errors().is_empty() { Coverage::Whole } else { Coverage::Partial };
        self.memory.end_poll(coverage, poll.time.0);
    }

    /// Works like [`Monitor::observe_readers`] for a poll that may have `kafka://` addresses.
    ///
    /// It reads those groups again, so that a group has the same status by its address as by its name. If
    /// that fails, the time until their loss stays unknown, and the next call connects again. `on_facts` gets
    /// the groups as the cluster has reported them, with the server of their addresses.
    pub(crate) fn observe_addresses(
        &mut self,
        pipeline: &Pipeline,
        poll: &Arc<Poll>,
        topics: &[TopicFilter],
        mut on_facts: impl FnMut(&str, &mut Cluster, &[GroupFacts]),
    ) -> Vec<ReaderStatus> {
        let mut statuses = self.observe_readers(poll);

        for (server, AddressedGroups { address, indexes }) in kafka_groups_by_server(poll) {
            let AddressedCluster { connection, monitor } = self.addressed_cluster(pipeline, address);
            let selection = Selection { names: indexes.keys().cloned().collect(), ..Selection::default() };
            let scope = Scope { selection, topics: topics.to_vec() };
            let polled = connection.with(|cluster| {
                monitor.poll_groups(
                    cluster,
                    &scope,
                    |cluster, groups| on_facts(&server, cluster, groups),
                    |part, _| {
                        for status in part {
                            let index = indexes[&status.name];
                            statuses[index] = status;
                        }
                    },
                )
            });
            if polled.is_err() {
                monitor.fail_poll();
            }
        }
        statuses
    }

    /// Returns the connection over which [`Monitor::observe_addresses`] reads the cluster of an address.
    pub(crate) fn connection_to(&mut self, pipeline: &Pipeline, address: &Address) -> &mut KeptConnection {
        &mut self.addressed_cluster(pipeline, address).connection
    }

    fn addressed_cluster(&mut self, pipeline: &Pipeline, address: &Address) -> &mut AddressedCluster {
        let server = address.server();
        let cluster = self.clusters.remove(&server).unwrap_or_else(|| AddressedCluster {
            connection: KeptConnection::new(&pipeline.kafka_session(address), pipeline.timeout),
            monitor: self.monitor_for_cluster(&server, &pipeline.kafka_session(address)),
        });
        self.clusters.entry(server).or_insert(cluster)
    }

    /// Makes a monitor for the groups that addresses name in the cluster at `server`.
    fn monitor_for_cluster(&self, server: &str, session: &crate::Session) -> Self {
        if !self.is_assessing {
            return Self::new(&self.clock);
        }
        let memory = self.memory.with_same_settings(Owner::Cluster { brokers: server, selection: "" });
        Self::new(&self.clock).assessing(memory.with_flags(crate::doctor::FixFlags::for_cluster(session)))
    }
}

/// Returns the readers of a poll that have `kafka://` addresses, by the server of their cluster.
fn kafka_groups_by_server(poll: &Poll) -> BTreeMap<String, AddressedGroups<'_>> {
    let mut by_server = BTreeMap::new();
    for (index, (_, reader)) in poll.readers().enumerate() {
        let address = &reader.address;
        if is_kafka(address) {
            let groups = by_server
                .entry(address.server())
                .or_insert(AddressedGroups { address, indexes: BTreeMap::new() });
            groups.indexes.insert(address.name().to_owned(), index);
        }
    }
    by_server
}

fn position_at(offset: Offset) -> Position {
    Position::Committed(Committed { offset, leader_epoch: None, metadata: String::new() })
}
