//! Collects the facts for the rules of `doctor`. It needs only permissions to describe, and reports what it could not read.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{
    self, GroupDescription, GroupKind, Pending, Retention, SuspectCommits, Suspicion,
};
use milepost_client::tasks::{self, Background, Wanted};
use milepost_client::topics::{self, Settings};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition, servers};
use milepost_doctor as doctor;
use milepost_history::Skip;
use milepost_model::PartitionIndex;

use crate::collect::{self, Detail, GROUPS_AT_ONCE};
use crate::facts::{GroupFacts, PartitionFacts, Position};
use crate::lag::PositionStatus;
use crate::ledger::Ledger;
use crate::offsets_topic::{Layout, OffsetsTopic, TOPIC as OFFSETS_TOPIC};
use crate::reason::{Cause, Reason};
use crate::recorded;
use crate::words::few;

/// The error of brokers for an offset that an open transaction is about to change.
const UNSTABLE: &str = "UNSTABLE_OFFSET_COMMIT";
/// The error of brokers for a topic that the user may not describe.
const FORBIDDEN_TOPIC: &str = "TOPIC_AUTHORIZATION_FAILED";
const MINUTE_MS: i64 = 60_000;
/// How many of the groups and topics are named that a broker gave no answer about.
const NAMES_SHOWN: usize = 5;

/// The collected facts, and the gaps in them.
#[derive(Debug, Default)]
pub struct Checkup {
    /// The known facts.
    pub facts: doctor::Facts,
    /// Why facts are missing, except for brokers that did not answer. Each message has its position in the order of discovery, and
    /// its cause.
    refused: BTreeMap<String, (usize, Cause)>,
    /// Groups that do not exist.
    pub absent: BTreeSet<String>,
    /// The groups and topics that a broker gave no answer about, by the error of that broker.
    unanswered: BTreeMap<String, BTreeSet<String>>,
    /// `None` if it is unusable.
    offsets_topic: Option<OffsetsTopic>,
}

/// Collects the facts about a cluster and these groups. Changes nothing.
///
/// # Errors
/// If the cluster does not answer.
pub fn gather(cluster: &mut Cluster, names: &[String]) -> Result<Checkup, ClientError> {
    gather_with(cluster, names, &mut |_, _| Ok(()))
}

/// As [`gather`], with an observer.
///
/// # Errors
/// Also those of the observer.
pub fn gather_with(
    cluster: &mut Cluster,
    names: &[String],
    observer: collect::Observer<'_>,
) -> Result<Checkup, ClientError> {
    let mut checkup = Checkup::default();
    checkup.look_at_cluster(cluster)?;
    checkup.look_at_store(cluster)?;
    checkup.look_at_server(cluster)?;
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for part in names.chunks(GROUPS_AT_ONCE) {
        let groups = collect::groups(cluster, part, Detail::Members)?;
        observer(cluster, &groups)?;
        checkup.look_at_groups(cluster, part, groups)?;
    }
    checkup.look_at_retentions(cluster)?;
    checkup.look_at_holds(cluster)?;
    checkup.look_at_topics(cluster)?;
    Ok(checkup)
}

/// A group's own retention, if it has one, as the rules take it.
#[must_use]
pub fn retention(own: Option<Retention>) -> doctor::Retention {
    match own {
        None => doctor::Retention::OfCluster,
        Some(Retention::Minutes(minutes)) => doctor::Retention::OwnMs(i64::from(minutes) * MINUTE_MS),
        Some(Retention::Forever) => doctor::Retention::Forever,
    }
}

/// `background` has only the stalled tasks.
fn server_facts(background: &Background) -> doctor::ServerFacts {
    let stalled = background.tasks.iter().map(|task| doctor::StalledTask {
        name: task.name.clone(),
        waiting_ms: task.waiting_ms,
        error: task.present_error().map(str::to_owned),
    });
    let journal = doctor::Usage { bytes: background.journal_bytes, max_bytes: background.journal_max_bytes };
    let checkpoint = |max_bytes| doctor::Usage { bytes: background.checkpoint_bytes, max_bytes };
    let memory = background
        .state_max_bytes
        .map(|max_bytes| doctor::Usage { bytes: background.state_bytes, max_bytes });
    doctor::ServerFacts {
        stalled_tasks: stalled.collect(),
        full_journal: background.refuses_producers.then_some(journal),
        large_checkpoint: background.near_checkpoint_limit().map(checkpoint),
        full_memory: if background.is_memory_full { memory } else { None },
    }
}

impl Checkup {
    /// Notes that facts about `what` are missing.
    pub fn miss(&mut self, what: &str, reason: Reason) {
        if let Some(code) = reason.code().filter(|_| reason.is_of_absent_coordinator()) {
            let message = format!("their coordinator is not ready [{code}]");
            self.unanswered.entry(message).or_default().insert(what.to_owned());
            return;
        }
        match reason.cause {
            Cause::Unreachable => {
                self.unanswered.entry(reason.message).or_default().insert(what.to_owned());
            }
            Cause::Refused(_) | Cause::Other => {
                let place = self.refused.len();
                self.refused.entry(reason.message).or_insert((place, reason.cause));
            }
        }
    }

    /// The missing facts, and why. Everything that one broker did not answer is a single reason.
    #[must_use]
    pub fn unseen(&self) -> Vec<Reason> {
        let mut refused: Vec<_> = self.refused.iter().collect();
        refused.sort_by_key(|(_, (place, _))| *place);
        let reason = |(message, (_, cause)): (&String, &(usize, Cause))| Reason {
            message: message.clone(),
            cause: cause.clone(),
        };
        let mut unseen: Vec<Reason> = refused.into_iter().map(reason).collect();
        for (message, what) in &self.unanswered {
            let named: Vec<&str> = what.iter().map(String::as_str).take(NAMES_SHOWN).collect();
            let more = match what.len() - named.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let message = format!("{}{more}: {message}", named.join(", "));
            unseen.push(Reason { message, cause: Cause::Unreachable });
        }
        unseen
    }

    fn look_at_cluster(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let metadata = cluster.metadata(Some(&[OFFSETS_TOPIC]))?;
        // With a topic, a cluster of milepost also lists its absent servers.
        let brokers = cluster.metadata(Some(&[]))?.brokers;
        let broker = brokers.first();
        let facts = &mut self.facts.cluster;
        facts.brokers = brokers.len();
        facts.address = broker.map(|broker| broker.address.to_string()).unwrap_or_default();
        let settings = match topics::settings_of_a_broker(cluster, &brokers) {
            Some(Ok(settings)) => settings,
            Some(Err(ClientError::Stopped)) => return Err(ClientError::Stopped),
            Some(Err(error)) => {
                self.miss("broker settings", Reason::from(error));
                Settings::new()
            }
            None => Settings::new(),
        };
        // The topic is created with the first commit, so it may not exist yet.
        match OffsetsTopic::in_metadata(cluster, &metadata).map_err(Reason::from) {
            Ok(topic) => self.offsets_topic = Some(topic),
            Err(reason) if reason.is_gone() => {}
            Err(reason) => self.miss(OFFSETS_TOPIC, reason),
        }
        self.note_brokers(Layout::find(cluster, &metadata)?, &settings);
        self.facts.cluster.offsets_topic =
            self.topics(cluster, &[OFFSETS_TOPIC], &metadata)?.remove(OFFSETS_TOPIC);
        Ok(())
    }

    /// A setting that the brokers do not report stays unknown.
    fn note_brokers(&mut self, layout: Layout, settings: &Settings) {
        let facts = &mut self.facts.cluster;
        facts.is_milepost = settings.keys().any(|name| name.starts_with("milepost."));
        let number = |name: &str| settings.get(name).and_then(|value| value.parse::<i64>().ok());
        facts.offsets_retention_ms =
            number("offsets.retention.minutes").map(|minutes| minutes.saturating_mul(MINUTE_MS));
        facts.metadata_max_bytes = number("offset.metadata.max.bytes");
        facts.offsets_partitions =
            number("offsets.topic.num.partitions").and_then(|count| usize::try_from(count).ok());
        facts.is_redpanda = layout == Layout::Redpanda;
        if facts.is_redpanda {
            let words = "the health of __consumer_offsets, and when offsets expire: Redpanda differs from Kafka there";
            self.miss(OFFSETS_TOPIC, Reason::other(words));
        }
    }

    fn look_at_store(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        match servers::status(cluster) {
            Ok(status) => {
                self.facts.cluster.store_has_standby = status.store_has_standby;
                self.facts.cluster.is_store_unreachable = !status.is_store_reachable;
            }
            // Only a milepost cluster has a store.
            Err(ClientError::NoVersion { .. }) => {}
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => self.miss("the store", Reason::from(error)),
        }
        Ok(())
    }

    fn look_at_server(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        match tasks::background(cluster, Wanted::Stalled) {
            Ok(background) => {
                self.facts.cluster.server = background.as_ref().map(server_facts).unwrap_or_default();
            }
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => self.miss("background tasks", Reason::from(error)),
        }
        Ok(())
    }

    fn look_at_groups(
        &mut self,
        cluster: &mut Cluster,
        names: &[&str],
        collected: Vec<crate::GroupFacts>,
    ) -> Result<(), ClientError> {
        let mut stable = groups::committed(cluster, names, Pending::Refused)?;
        for group in collected {
            let pending: BTreeSet<_> = match stable.remove(&group.group) {
                Some(Ok(commits)) => {
                    let is_pending = |error: &ClientError| Reason::from(error).code() == Some(UNSTABLE);
                    let refused =
                        commits.into_iter().filter(|(_, commit)| commit.as_ref().is_err_and(is_pending));
                    refused.map(|(one, _)| one).collect()
                }
                // The group's own error is reported below.
                Some(Err(_)) | None => BTreeSet::new(),
            };
            let description = group.description.as_ref().and_then(|description| description.as_ref().err());
            for reason in group.unknown.iter().chain(description) {
                self.miss(&group.group, reason.clone());
            }
            if group.known().is_some_and(|description| !description.exists()) {
                self.miss(&group.group, Reason::no_such_group(&group.group));
                self.absent.insert(group.group);
                continue;
            }
            for one in &group.partitions {
                let log =
                    one.log.as_ref().err().filter(|reason| group.unknown.is_none() && !reason.is_gone());
                match log {
                    // Report a topic that the user may not describe once, not for each partition.
                    Some(reason) if reason.code() == Some(FORBIDDEN_TOPIC) => {
                        let message =
                            reason.message.replace(&one.partition.to_string(), &one.partition.topic);
                        self.miss(&one.partition.topic, Reason { message, cause: reason.cause.clone() });
                    }
                    // A rule of `doctor` reports these.
                    Some(reason) if reason.is_offline() => {}
                    Some(reason) => self.miss(&one.partition.to_string(), reason.clone()),
                    None => {}
                }
            }
            self.facts.groups.push(group_facts(&group, &pending));
        }
        Ok(())
    }

    /// Asks only about groups that have settings, so that nobody needs the right to read the settings of the others.
    fn look_at_retentions(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if !self.facts.cluster.is_milepost {
            return Ok(());
        }
        let special = groups::with_settings(cluster)?;
        let names = self.facts.groups.iter().map(|group| group.group.as_str());
        let names: Vec<&str> = names.filter(|name| special.contains(*name)).collect();
        let mut found = groups::retention(cluster, &names)?;
        for index in 0..self.facts.groups.len() {
            let Some((name, found)) = found.remove_entry(&self.facts.groups[index].group) else { continue };
            self.facts.groups[index].retention = match found {
                Ok(found) => retention(found.and_then(groups::GroupRetention::of_group)),
                Err(error) => {
                    self.miss(&name, Reason::from(error));
                    doctor::Retention::Unknown
                }
            };
        }
        Ok(())
    }

    fn look_at_holds(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let holds = groups::holds(cluster);
        let holds = self.or_missed("protected groups", holds)?;
        for group in &mut self.facts.groups {
            if let Some(hold @ &groups::Hold { max_bytes, unread_bytes, given_up_offsets, is_disk_low, .. }) =
                holds.get(&group.group)
            {
                group.hold = Some(doctor::HoldFacts {
                    topics: hold.topics.keys().cloned().collect(),
                    max_bytes,
                    held_bytes: hold.held().bytes,
                    unread_bytes,
                    given_up_offsets,
                    is_disk_low,
                });
                group.retention = doctor::Retention::Forever;
            }
        }
        Ok(())
    }

    /// Notes an error as missing facts about `what`.
    ///
    /// # Errors
    /// [`ClientError::Stopped`].
    pub fn or_missed<T: Default>(
        &mut self,
        what: &str,
        result: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        match result {
            Ok(_) | Err(ClientError::Stopped) => result,
            Err(error) => {
                self.miss(what, error.into());
                Ok(T::default())
            }
        }
    }

    /// Adds the commits of members that the coordinators have found suspect.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn look_at_suspect_commits(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        // The reason why a group has no state is reported already.
        let described = self.facts.groups.iter().filter(|group| group.state.is_some());
        let names: Vec<&str> = described.map(|group| group.group.as_str()).collect();
        let mut found = groups::suspect_commits(cluster, &names)?;
        for index in 0..self.facts.groups.len() {
            match found.remove_entry(&self.facts.groups[index].group) {
                Some((_, Ok(found))) => {
                    self.facts.groups[index].suspects = found.into_iter().map(suspect).collect();
                }
                Some((name, Err(error))) => self.miss(&name, Reason::from(error)),
                None => {}
            }
        }
        Ok(())
    }

    /// The partitions of `__consumer_offsets` with the records of the collected groups, and of those that do not exist.
    #[must_use]
    pub fn homes(&self) -> BTreeSet<PartitionIndex> {
        let Some(topic) = self.offsets_topic else { return BTreeSet::new() };
        let groups = self.facts.groups.iter().map(|group| &group.group).chain(&self.absent);
        groups.map(|group| topic.partition_of(group)).collect()
    }

    /// The cluster's `__consumer_offsets`; `None` if it is unusable.
    #[must_use]
    pub const fn offsets_topic(&self) -> Option<OffsetsTopic> {
        self.offsets_topic
    }

    /// Adds the facts of an earlier collection, `ms` milliseconds before this one.
    pub fn note_earlier(&mut self, before: Self, ms: i64) {
        self.facts.earlier = Some(doctor::Earlier::new(ms, before.facts.groups));
    }

    /// Adds the facts from the records of `__consumer_offsets`. Only the partitions in `whole` were read to their end.
    pub fn note(&mut self, ledger: &Ledger, whole: &BTreeSet<PartitionIndex>) {
        let Some(topic) = self.offsets_topic else { return };
        let mut unseen = Vec::new();
        for group in &mut self.facts.groups {
            if !whole.contains(&topic.partition_of(&group.group)) {
                continue;
            }
            let has_offsets = group
                .partitions
                .iter()
                .any(|partition| matches!(partition.position, doctor::Position::Committed { .. }));
            if has_offsets && !ledger.has_group(&group.group) && self.facts.earlier.is_none() {
                unseen.push(group.group.clone());
            }
            let rounds = ledger.rounds(&group.group);
            (group.empty_since, group.rounds_without_progress) =
                (rounds.empty_since, rounds.without_progress);
            for one in &mut group.partitions {
                let partition = TopicPartition::new(one.topic.as_str(), one.partition);
                one.commits = ledger.commit(&group.group, &partition).copied();
            }
        }
        self.facts.logs = ledger.logs(|group| topic.partition_of(group));
        self.facts.logs.retain(|log| whole.contains(&log.partition));
        if !unseen.is_empty() {
            let groups = few(unseen.iter().map(String::as_str));
            self.miss(OFFSETS_TOPIC, Reason::other(recorded::words::unseen_history(&groups)));
        }
    }

    /// Adds the records that the groups have skipped.
    ///
    /// # Errors
    /// [`ClientError::Stopped`].
    pub fn note_skips(&mut self, cluster: &mut Cluster, skips: &[Skip<'_>]) -> Result<(), ClientError> {
        let mut by_group: BTreeMap<&str, Vec<doctor::SkipFacts>> = BTreeMap::new();
        for skip in skips {
            by_group.entry(&skip.event.group).or_default().push(recorded::skips::facts(skip));
        }
        for group in &mut self.facts.groups {
            group.skips = by_group.remove(group.group.as_str()).unwrap_or_default();
        }
        recorded::skips::count_records_left(cluster, &mut self.facts.groups)
    }

    /// Collects facts about the existing topics for which groups have committed offsets.
    fn look_at_topics(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let partitions = self.facts.groups.iter().flat_map(|group| &group.partitions);
        let mut names: BTreeSet<String> = BTreeSet::new();
        for partition in partitions {
            if partition.log != doctor::Log::Gone && !names.contains(&partition.topic) {
                names.insert(partition.topic.clone());
            }
        }
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        if !names.is_empty() {
            let metadata = cluster.metadata(Some(&names))?;
            self.facts.topics = self.topics(cluster, &names, &metadata)?;
        }
        Ok(())
    }

    fn topics(
        &mut self,
        cluster: &mut Cluster,
        names: &[&str],
        metadata: &Metadata,
    ) -> Result<BTreeMap<String, doctor::TopicFacts>, ClientError> {
        let present: Vec<&str> = names
            .iter()
            .copied()
            .filter(|name| metadata.topic(name).is_some_and(|topic| !topic.partitions.is_empty()))
            .collect();
        let mut found = BTreeMap::new();
        for (name, settings) in topics::settings_of_topics(cluster, &present)? {
            let settings = settings.unwrap_or_else(|error| {
                self.miss(&name, Reason::from(error));
                Settings::new()
            });
            let partitions = metadata.topic(&name).into_iter().flat_map(|topic| &topic.partitions);
            let partitions = partitions.map(|one| doctor::Replicas {
                partition: one.index,
                all: one.replicas.len(),
                in_sync: one.in_sync.len(),
                has_leader: one.leader.is_some(),
            });
            let facts = doctor::TopicFacts {
                cleanup_policy: settings.get("cleanup.policy").cloned(),
                retention_ms: settings.get("retention.ms").and_then(|value| value.parse().ok()),
                has_size_limit: settings.get("retention.bytes").is_some_and(|value| !value.starts_with('-')),
                min_in_sync: settings.get("min.insync.replicas").and_then(|value| value.parse().ok()),
                segment_bytes: settings.get("segment.bytes").and_then(|value| value.parse().ok()),
                partitions: partitions.collect(),
            };
            found.insert(name, facts);
        }
        Ok(found)
    }
}

/// A group as the rules take it. An open transaction is about to change its offsets in the partitions `pending`.
#[must_use]
pub fn group_facts(group: &GroupFacts, pending: &BTreeSet<TopicPartition>) -> doctor::GroupFacts {
    let known = group.known();
    let partitions =
        group.partitions.iter().map(|facts| partition(facts, pending.contains(&facts.partition))).collect();
    doctor::GroupFacts {
        group: group.group.clone(),
        state: known.map(|description| description.state.clone()),
        members: known.map(|description| description.members.len()),
        subscribed: known.and_then(GroupDescription::subscribed),
        kind: known.and_then(kind),
        guest: known.and_then(GroupDescription::guest).map(|one| (one.member_id.clone(), one.host.clone())),
        elsewhere: group.elsewhere(),
        epoch: known.and_then(|description| description.epochs).map(|epochs| epochs.group),
        members_behind: known.map(members_behind).unwrap_or_default(),
        partitions,
        ..doctor::GroupFacts::default()
    }
}

fn suspect(commits: SuspectCommits) -> doctor::SuspectFacts {
    doctor::SuspectFacts {
        suspicion: match commits.suspicion {
            Suspicion::ForeignStored => doctor::Suspicion::ForeignStored,
            Suspicion::ForeignRefused => doctor::Suspicion::ForeignRefused,
            Suspicion::Rewind => doctor::Suspicion::Rewind,
        },
        count: commits.count,
        time: commits.time,
        member_id: commits.member_id,
        topic: commits.partition.topic.to_string(),
        partition: commits.partition.partition,
        offset: commits.offset,
        before: commits.before,
    }
}

/// Members that have not reached the epoch of the group. A member that is temporarily away has a negative epoch.
fn members_behind(description: &GroupDescription) -> BTreeMap<String, i32> {
    let Some(epochs) = description.epochs else { return BTreeMap::new() };
    let behind = description.members.iter().filter_map(|member| {
        let epoch = member.epoch.filter(|epoch| (0..epochs.group).contains(epoch))?;
        Some((member.member_id.clone(), epoch))
    });
    behind.collect()
}

/// The kind of a group, as far as the expiry of its offsets depends on it.
#[must_use]
pub fn kind(description: &GroupDescription) -> Option<doctor::GroupKind> {
    match (&description.kind, description.protocol_type.as_str()) {
        (GroupKind::Classic, "") => Some(doctor::GroupKind::OffsetsOnly),
        (GroupKind::Classic, "consumer") => Some(doctor::GroupKind::Classic),
        (GroupKind::Classic, "connect") => Some(doctor::GroupKind::Connect),
        (GroupKind::Classic, _) => Some(doctor::GroupKind::ClassicOther),
        (GroupKind::Consumer | GroupKind::Streams, _) => Some(doctor::GroupKind::Consumer),
        (GroupKind::Share | GroupKind::Other(_), _) => None,
    }
}

fn partition(one: &PartitionFacts, is_pending: bool) -> doctor::PartitionFacts {
    let position = match &one.position {
        _ if is_pending => doctor::Position::Pending,
        Position::Committed(committed) => doctor::Position::Committed {
            offset: committed.offset,
            leader_epoch: committed.leader_epoch,
            metadata: committed.metadata.clone(),
        },
        Position::Never => doctor::Position::Never,
        Position::Negative => doctor::Position::Negative,
        // The rules only check committed offsets.
        Position::Share(_) | Position::Unknown(_) => doctor::Position::Unknown,
    };
    let log = match &one.log {
        _ if one.standing() == PositionStatus::Gone => doctor::Log::Gone,
        Ok(log) => doctor::Log::Ends {
            start: log.start.offset,
            end: log.end.offset,
            leader_epoch: log.end.leader_epoch,
        },
        Err(reason) if reason.is_offline() => doctor::Log::Offline,
        Err(_) => doctor::Log::Unknown,
    };
    doctor::PartitionFacts {
        topic: one.partition.topic.to_string(),
        partition: one.partition.partition,
        position,
        log,
        has_reader: one.member.is_some(),
        commits: None,
    }
}
