//! The one measurement of how a reader is doing: lag, rates, catch-up, and the time until a loss.
//!
//! `watch`, `doctor`, `forecast`, the exporter and the page each give their facts to a [`Monitor`], and show the [`ReaderStatus`] that it
//! returns. A monitor with a [`Memory`] also passes each look to [`crate::assess`], and has its findings. The findings about settings and
//! skips take a pass over the history, so [`crate::doctor`] gives them at a slower pace.

mod groups;
mod memory;
mod observations;
mod readers;
mod retentions;
mod status;
#[cfg(test)]
mod tests;
mod timeline;

use milepost_client::groups::Committed;
use milepost_kafka_admin::Position;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use milepost_client::groups::{Hold, holds};
use milepost_client::{ClientError, Cluster};
use milepost_doctor::Finding;
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::plan::Presence;
use milepost_kafka_admin::watch::{Coverage, Watched};
use milepost_kafka_admin::{GroupFacts, Reason, RecordTimes, TopicFilter};
use milepost_positions::rules::Survey;
use milepost_positions::{Address, keeper};

use crate::addresses::is_kafka;
use crate::clock;
use crate::pipeline::{Pipeline, Poll};
use crate::select::Selection;
use crate::silent::{Outages, Silent};
use readers::EarlierPolls;
use retentions::Retentions;

pub use memory::{Memory, Owner};
pub use status::{
    Bound, CatchUp, Lag, Lane, Measured, Member, NEAR_MS, Point, ReaderStatus, When, Why, name_of, sums,
};

/// The most groups that are watched. Their history still fits into memory beside other programs.
pub const READERS_MAX: usize = 50_000;

/// The groups to poll.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// All groups if it selects nothing.
    pub selection: Selection,
    /// Only these topics or partitions.
    pub topics: Vec<TopicFilter>,
}

/// The end of a poll of groups.
#[derive(Debug)]
pub struct Ended {
    /// Whether every group was listed.
    pub coverage: Coverage,
    /// Why groups or facts are missing, a sentence for each cause.
    pub gaps: Vec<String>,
    /// The reasons behind those, named groups that do not exist, and brokers that did not answer.
    pub errors: Vec<Reason>,
}

/// Remembers between polls what rates and trends need: of the groups of one Kafka cluster, and of readers with addresses.
pub struct Monitor {
    begun: Instant,
    watched: Watched,
    times: RecordTimes,
    retentions: Retentions,
    /// `None` until this poll has asked.
    holds: Option<BTreeMap<String, Hold>>,
    /// For each group, the largest unread part of a log with retention.
    shares: BTreeMap<String, i64>,
    earlier: EarlierPolls,
    /// For the groups among readers with addresses, by server.
    clusters: BTreeMap<String, (Option<Cluster>, Monitor)>,
    /// Why this poll lacks retentions or records.
    problem: Option<Reason>,
    keeps_lags: bool,
    memory: Memory,
    is_assessing: bool,
}

impl Default for Monitor {
    fn default() -> Self {
        Self {
            begun: Instant::now(),
            watched: Watched::default(),
            times: RecordTimes::watching(),
            retentions: Retentions::default(),
            holds: None,
            shares: BTreeMap::new(),
            earlier: EarlierPolls::default(),
            clusters: BTreeMap::new(),
            problem: None,
            keeps_lags: true,
            memory: Memory::default(),
            is_assessing: false,
        }
    }
}

impl Monitor {
    /// A monitor for a caller that does not show the past lags of [`Monitor::groups`], which take 2 KB for each group.
    pub fn without_lags() -> Self {
        Self { keeps_lags: false, ..Self::default() }
    }

    /// The same monitor, which also has findings.
    #[must_use]
    pub fn assessing(self, memory: Memory) -> Self {
        Self { memory, is_assessing: true, ..self }
    }

    /// What it knows about the behaviour of its readers.
    pub const fn memory(&self) -> &Memory {
        &self.memory
    }

    /// The same, to add to it.
    pub const fn memory_mut(&mut self) -> &mut Memory {
        &mut self.memory
    }

    /// The findings of the last look at each reader.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        let of_clusters = self.clusters.values().flat_map(|(_, monitor)| monitor.memory.findings());
        self.memory.findings().chain(of_clusters)
    }

    /// Notes a poll that has failed as a whole. The findings stay, and the time does not count against any reader.
    pub fn fail_poll(&mut self) {
        self.memory.end_poll(Coverage::Partial, clock::now().0);
    }

    /// Forgets the earlier polls, except for the behaviour of the readers.
    pub fn forget_rates(&mut self) {
        self.watched = Watched::default();
        self.earlier = EarlierPolls::default();
    }

    /// Polls groups, and passes their statuses on in parts of some hundred, with all that is known of groups so far.
    pub fn poll_groups(
        &mut self,
        cluster: &mut Cluster,
        scope: &Scope,
        each: impl FnMut(Vec<ReaderStatus>, &Watched),
    ) -> Result<Ended, ClientError> {
        self.poll_groups_with(cluster, scope, |_| {}, each)
    }

    /// The same. `on_facts` gets each part as the cluster has told it.
    pub fn poll_groups_with(
        &mut self,
        cluster: &mut Cluster,
        scope: &Scope,
        mut on_facts: impl FnMut(&[GroupFacts]),
        mut each: impl FnMut(Vec<ReaderStatus>, &Watched),
    ) -> Result<Ended, ClientError> {
        let (mut names, refused) = scope.selection.names_or_all(cluster)?;
        let coverage = if refused.is_empty() { Coverage::Whole } else { Coverage::Partial };
        let mut errors: Vec<Reason> = refused.iter().map(Reason::from).collect();
        let mut outages = Outages::default();
        for error in &refused {
            outages.note_unlisted(error);
        }
        if names.len() > READERS_MAX {
            let reason = Reason::other(format!(
                "watching the first {READERS_MAX} of {} groups; group watch --match selects others",
                names.len()
            ));
            outages.note_other(&reason);
            errors.push(reason);
            names.truncate(READERS_MAX);
        }
        // A poll looks up the age of only some records, so it begins with the groups that are nearest to retention.
        names.sort_by_cached_key(|name| Reverse(self.shares.get(name).copied()));
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut silent = Silent::default();
        self.begin_poll();
        for part in names.chunks(GROUPS_AT_ONCE) {
            let mut groups = collect::groups(cluster, part, Detail::Members)?;
            on_facts(&groups);
            outages.note_groups(cluster, &groups);
            for group in &mut groups {
                let is_absent = group.partitions.is_empty()
                    && Presence::of(group.description.as_ref()) == Presence::Absent;
                errors.extend(
                    (is_absent && scope.selection.is_by_name()).then(|| Reason::no_such_group(&group.group)),
                );
                silent.note_whole(group);
                group.partitions.retain(|one| {
                    scope.topics.is_empty() || scope.topics.iter().any(|topic| topic.takes(&one.partition))
                });
            }
            self.shares.extend(
                groups
                    .iter()
                    .map(|group| (group.group.clone(), groups::unread_share(&self.retentions, group))),
            );
            let statuses = self.observe_groups(cluster, groups)?;
            each(statuses, &self.watched);
        }
        let gaps = self.end_poll(coverage, outages);
        errors.extend(self.problem.take().into_iter().chain(silent.reasons()));
        Ok(Ended { coverage, gaps, errors })
    }

    /// Begins a poll whose facts the caller collects itself.
    pub fn begin_poll(&mut self) {
        self.renew_lookups();
        self.holds = None;
        self.shares.clear();
        self.problem = None;
    }

    /// Allows as many lookups as a poll has, for a further look at some groups.
    pub fn renew_lookups(&mut self) {
        self.times.begin_refresh(clock::now());
        self.retentions.begin_poll();
    }

    /// The statuses of groups whose facts were just read, in any order. It adds the retention of their topics, and the age of some next records.
    ///
    /// # Errors
    /// Only after a stop. If the cluster does not answer, the statuses say what is not known, and [`Monitor::problem`] why.
    pub fn observe_groups(
        &mut self,
        cluster: &mut Cluster,
        mut groups: Vec<GroupFacts>,
    ) -> Result<Vec<ReaderStatus>, ClientError> {
        let (at, now) = (self.begun.elapsed(), clock::now());
        self.place_protected(cluster, &mut groups);
        let learned = self.retentions.learn(cluster, &groups, now);
        groups.sort_by_cached_key(|group| Reverse(groups::unread_share(&self.retentions, group)));
        for error in
            [learned, self.times.add_to(cluster, &mut groups, now)].into_iter().filter_map(Result::err)
        {
            match error {
                ClientError::Stopped => return Err(error),
                error => self.problem = Some(error.into()),
            }
        }
        let status = |facts: &GroupFacts| {
            let watched = self.watched.note(at, facts.clone());
            let hold = self.holds.as_ref().and_then(|holds| holds.get(&facts.group));
            let mut status = groups::status(&|one| self.retentions.of(one, now), hold, facts, watched, now);
            if self.is_assessing {
                let observation = observations::of_group(facts, &self.retentions, hold, now);
                status.is_behind = self.memory.assess(&facts.group, &observation).is_behind;
            }
            watched.near_loss_ms = status.near_loss_ms();
            if !self.keeps_lags {
                watched.lags.clear();
            }
            status
        };
        Ok(groups.iter().map(status).collect())
    }

    /// For a group without lag, or one for whose rates there is no room. Its rhythm is learned all the same.
    pub fn assess_without_status(&mut self, facts: &GroupFacts) {
        let hold = self.holds.as_ref().and_then(|holds| holds.get(&facts.group));
        self.memory
            .assess(&facts.group, &observations::of_group(facts, &self.retentions, hold, clock::now()));
    }

    /// Puts protected groups at the start of the logs in which they have no offset, as the server does.
    pub fn place_protected(&mut self, cluster: &mut Cluster, groups: &mut [GroupFacts]) {
        let holds = self.holds.get_or_insert_with(|| {
            holds(cluster).map_err(|error| self.problem = Some(error.into())).unwrap_or_default()
        });
        for group in groups {
            let Some(hold) = holds.get(&group.group) else { continue };
            for one in
                group.partitions.iter_mut().filter(|one| hold.topics.contains_key(&*one.partition.topic))
            {
                if let (Position::Never, Ok(log)) = (&one.position, &one.log) {
                    one.position = Position::Committed(Committed {
                        offset: log.start.offset,
                        leader_epoch: None,
                        metadata: String::new(),
                    });
                }
            }
        }
    }

    /// The hold of a group in this poll.
    pub fn hold_of(&self, group: &str) -> Option<&Hold> {
        self.holds.as_ref()?.get(group)
    }

    /// Why such a poll lacks retentions or records, beside a missing right.
    pub fn problem(&self) -> Option<&Reason> {
        self.problem.as_ref()
    }

    /// Ends such a poll. After a whole one, the monitor forgets the groups that it did not get. Returns why facts are missing.
    pub fn end_poll(&mut self, coverage: Coverage, mut outages: Outages) -> Vec<String> {
        self.watched.end_poll(coverage);
        let unlisted = self.memory.end_poll(coverage, clock::now().0);
        if let Some(problem) = &self.problem {
            outages.note_other(problem);
        }
        if let Some(lack) = self.memory.take_lack_of_room() {
            outages.note_other(&Reason::other(lack));
        }
        outages.sentences(unlisted)
    }

    /// Kafka's own facts and figures behind the statuses of groups.
    pub fn groups(&self) -> &Watched {
        &self.watched
    }

    /// The statuses of readers with addresses, in the order of [`Poll::readers`].
    pub fn observe_readers(&mut self, poll: &Arc<Poll>) -> Vec<ReaderStatus> {
        let mut statuses = self.earlier.statuses(poll);
        if self.is_assessing {
            self.assess_readers(poll, &mut statuses);
        }
        statuses
    }

    fn assess_readers(&mut self, poll: &Poll, statuses: &mut [ReaderStatus]) {
        let survey = Survey::new(poll.time, &poll.listings);
        let mut losses: BTreeMap<String, Vec<Finding>> = BTreeMap::new();
        for finding in poll.listings.iter().flat_map(|listing| observations::losses_in(listing, &survey)) {
            losses.entry(finding.subject.group.clone().unwrap_or_default()).or_default().push(finding);
        }

        for ((system, reader), status) in poll.readers().zip(statuses) {
            // A keeper is meant to stand still, and Kafka's groups are judged under their names.
            if keeper::made(&reader.address).is_some() || is_kafka(&reader.address) {
                continue;
            }
            let name = reader.address.to_string();
            let misplaced = losses.remove(&name).unwrap_or_default();
            let observation = observations::of_reader(&name, system, reader, misplaced, poll.time);
            status.is_behind = self.memory.assess(&status.name, &observation).is_behind;
        }

        let coverage = if poll.errors().is_empty() { Coverage::Whole } else { Coverage::Partial };
        self.memory.end_poll(coverage, poll.time.0);
    }

    /// The same for a poll that may have `kafka://` addresses. It reads those groups again, so that they have the status of their names.
    /// If that fails, their loss stays unknown, and the next call connects again.
    pub fn observe_addresses(
        &mut self,
        pipeline: &Pipeline,
        poll: &Arc<Poll>,
        topics: &[TopicFilter],
    ) -> Vec<ReaderStatus> {
        let mut statuses = self.observe_readers(poll);
        let mut servers: BTreeMap<String, (&Address, BTreeMap<String, usize>)> = BTreeMap::new();
        for (index, address) in
            poll.readers().map(|(_, reader)| &reader.address).enumerate().filter(|(_, one)| is_kafka(one))
        {
            servers
                .entry(address.server())
                .or_insert((address, BTreeMap::new()))
                .1
                .insert(address.name().to_owned(), index);
        }
        for (server, (address, indexes)) in servers {
            let (kept, mut monitor) =
                self.clusters.remove(&server).unwrap_or_else(|| (None, self.for_cluster(&server)));
            let Some(mut cluster) =
                kept.or_else(|| pipeline.kafka_session(address).connect_for_steps_of(pipeline.timeout).ok())
            else {
                monitor.fail_poll();
                self.clusters.insert(server, (None, monitor));
                continue;
            };
            let selection = Selection { names: indexes.keys().cloned().collect(), ..Selection::default() };
            let polled = monitor.poll_groups(
                &mut cluster,
                &Scope { selection, topics: topics.to_vec() },
                |part, _| {
                    for status in part {
                        let index = indexes[&status.name];
                        statuses[index] = status;
                    }
                },
            );
            if polled.is_err() {
                monitor.fail_poll();
            }
            self.clusters.insert(server, (polled.is_ok().then_some(cluster), monitor));
        }
        statuses
    }

    /// A monitor for the groups that addresses name in this cluster.
    fn for_cluster(&self, server: &str) -> Self {
        if !self.is_assessing {
            return Self::default();
        }
        Self::default().assessing(self.memory.sibling(Owner::Cluster(server)))
    }
}
