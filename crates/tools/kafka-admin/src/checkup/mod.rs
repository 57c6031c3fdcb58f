//! Collects the facts for the rules of `doctor`. It needs only permissions to describe, and reports what it
//! could not read.

mod cluster;
mod convert;
mod reading;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use milepost_client::groups::{self, Pending, Retention};
use milepost_client::topics::{self, Settings};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_doctor as doctor;
use milepost_history::Skip;
use milepost_model::{PartitionIndex, Timestamp};

use crate::collect::{self, Detail, GROUPS_AT_ONCE};
use crate::facts::{GroupFacts, PartitionFacts};
use crate::ledger::Ledger;
use crate::offsets_topic::{OffsetsTopic, TOPIC as OFFSETS_TOPIC};
use crate::reason::{Cause, Reason};
use crate::recorded;
use crate::words::few;
use cluster::ClusterAnswers;

pub use cluster::Holds;
pub use convert::{group_facts, kind};
pub use writes::Writes;

/// How many groups a check or a poll collects together. It takes one such part after the other, and not
/// several at a time as [`collect::in_parts`] does, because a log that seems to go back counts as truncated.
pub const GROUPS_PER_PART: usize = 4 * GROUPS_AT_ONCE;

/// The error of brokers for an offset that an open transaction is about to change.
const UNSTABLE: &str = "UNSTABLE_OFFSET_COMMIT";
/// The error of brokers for a topic that the user may not describe.
const FORBIDDEN_TOPIC: &str = "TOPIC_AUTHORIZATION_FAILED";
const MINUTE_MS: i64 = 60_000;
/// The most groups and topics that are named in the message about a broker that did not answer.
const NAMES_SHOWN: usize = 5;

/// Facts without which milepost works, though with fewer checks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Withheld {
    /// The records of `__consumer_offsets`.
    OffsetsTopic,
    /// The settings of the brokers, and the state of a milepost server.
    Cluster,
    /// The settings of this topic.
    TopicSettings(String),
}

/// The collected facts, and the gaps in them.
#[derive(Debug, Default)]
pub struct Checkup {
    /// The known facts.
    pub facts: doctor::Facts,
    /// Why facts are missing, except for brokers that did not answer. Each message has its position in the
    /// order of discovery, and its cause.
    refused: BTreeMap<String, (usize, Cause)>,
    /// What a consumer's rights do not cover or a service hides, each with the message of its refusal.
    pub withheld: BTreeMap<Withheld, BTreeSet<String>>,
    /// Groups that do not exist.
    pub absent: BTreeSet<String>,
    /// The groups and topics that a broker gave no answer about, by the error of that broker.
    unanswered: BTreeMap<String, BTreeSet<String>>,
    /// The cluster's `__consumer_offsets`, or `None` if it does not exist or cannot be used.
    offsets_topic: Option<OffsetsTopic>,
}

/// The settings of topics by name, each with its own error.
pub type TopicSettings = BTreeMap<String, Result<Settings, ClientError>>;

/// Some groups that a checkup has just collected, and what else it knows about them.
#[derive(Debug)]
pub struct Seen<'a> {
    /// The groups.
    pub groups: &'a [GroupFacts],
    /// When the last answer about them arrived.
    pub collected: Timestamp,
    /// The settings of those of their topics that no earlier part has had.
    pub settings: &'a TopicSettings,
    /// The holds of all groups.
    pub holds: &'a Holds,
}

/// Collects the facts about a cluster and these groups. Changes nothing.
///
/// # Errors
/// If the cluster does not answer.
pub fn gather(cluster: &mut Cluster, names: &[String]) -> Result<Checkup, ClientError> {
    gather_with(cluster, names, |_, _| Ok(()))
}

/// Collects like [`gather`], and shows each part of the groups to an observer, so that nobody asks for their
/// facts twice.
///
/// # Errors
/// If the cluster does not answer, or the observer fails.
pub fn gather_with(
    cluster: &mut Cluster,
    names: &[String],
    mut observer: impl FnMut(&mut Cluster, &Seen<'_>) -> Result<(), ClientError>,
) -> Result<Checkup, ClientError> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut parts = names.chunks(GROUPS_PER_PART);
    let mut settings = TopicSettings::new();

    let (answers, mut next_part) = thread::scope(|scope| {
        let answers = cluster.spawn(scope, |cluster| ClusterAnswers::ask(cluster, &names));
        let first_part = parts.next().map(|names| Part::collect(cluster, names, &settings)).transpose()?;
        Ok::<_, ClientError>((answers.join()?, first_part))
    })?;
    let mut checkup = Checkup::default();
    checkup.note_cluster(cluster, &answers)?;

    while let Some(mut part) = next_part {
        part.renew_if_stale(cluster)?;
        observer(
            cluster,
            &Seen {
                groups: &part.groups,
                collected: part.collected,
                settings: &part.settings,
                holds: &answers.holds,
            },
        )?;
        settings.extend(part.settings);
        checkup.note_groups(part.groups, &part.pending);
        next_part = parts.next().map(|names| Part::collect(cluster, names, &settings)).transpose()?;
    }

    // The first commit creates the topic, so a cluster with offsets and without the topic hides it.
    let mut partitions = checkup.facts.groups.iter().flat_map(|group| &group.partitions);
    let has_offsets = partitions.any(|facts| matches!(facts.position, doctor::Position::Committed { .. }));
    if has_offsets
        && checkup.offsets_topic.is_none()
        && OffsetsTopic::find(cluster).is_err_and(|error| Reason::from(error).is_gone())
    {
        checkup.withheld.entry(Withheld::OffsetsTopic).or_default();
    }
    checkup.note_retentions(answers)?;
    checkup.look_at_topics(cluster, settings)?;
    Ok(checkup)
}

/// For each group, the partitions in which an open transaction is about to change its offset.
type PendingOffsets = BTreeMap<String, BTreeSet<TopicPartition>>;

/// The answers about some of the groups.
struct Part {
    groups: Vec<GroupFacts>,
    collected: Timestamp,
    pending: PendingOffsets,
    settings: TopicSettings,
}

impl Part {
    /// Collects groups, and the settings of their topics that are not `known`.
    fn collect(cluster: &mut Cluster, names: &[&str], known: &TopicSettings) -> Result<Self, ClientError> {
        let (groups, collected, (pending, mut settings)) = thread::scope(|scope| {
            let beside = cluster.spawn(scope, |cluster| pending_and_settings(cluster, names, known));
            let groups = collect::groups(cluster, names, Detail::Members)?;
            let collected = cluster.clock().now();
            Ok::<_, ClientError>((groups, collected, beside.join()?))
        })?;

        // Members may also read topics in which their group has no offset.
        let readable = groups.iter().flat_map(|group| &group.partitions).filter(|facts| facts.log.is_ok());
        let mut unasked: BTreeSet<&str> = readable.map(|facts| &*facts.partition.topic).collect();
        settings.retain(|topic, _| unasked.remove(topic.as_str()));
        unasked.retain(|topic| !known.contains_key(*topic));
        settings.extend(topics::settings_of_topics(cluster, &Vec::from_iter(unasked))?);
        Ok(Self { groups, collected, pending, settings })
    }

    /// Collects the groups again if the questions beside them have taken long.
    fn renew_if_stale(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let age_ms = u64::try_from(cluster.clock().now().0 - self.collected.0).unwrap_or(0);
        if Duration::from_millis(age_ms) <= collect::STALE_AFTER {
            return Ok(());
        }
        let names: Vec<&str> = self.groups.iter().map(|group| group.group.as_str()).collect();
        self.groups = collect::groups(cluster, &names, Detail::Members)?;
        self.collected = cluster.clock().now();
        Ok(())
    }
}

/// Converts a group's own retention, if it has one, to the form that the rules take.
#[must_use]
pub fn retention(own: Option<Retention>) -> doctor::Retention {
    match own {
        None => doctor::Retention::OfCluster,
        Some(Retention::Minutes(minutes)) => doctor::Retention::OwnMs(i64::from(minutes) * MINUTE_MS),
        Some(Retention::Forever) => doctor::Retention::Forever,
    }
}

impl Checkup {
    /// Notes that facts about `what` are missing.
    pub fn miss(&mut self, what: &str, reason: Reason) {
        // This error concerns all groups of a coordinator, so they are reported together, like the groups of
        // an unreachable broker.
        if reason.is_coordinator_unavailable()
            && let Some(code) = reason.code()
        {
            let message = format!("their coordinator is not ready [{code}]");
            self.unanswered.entry(message).or_default().insert(what.to_owned());
            return;
        }

        match reason.cause {
            Cause::Unreachable => {
                self.unanswered.entry(reason.message).or_default().insert(what.to_owned());
            }
            Cause::Refused(_) | Cause::Incomplete | Cause::NoOrigin | Cause::Other => {
                let rank = self.refused.len();
                self.refused.entry(reason.message).or_insert((rank, reason.cause));
            }
        }
    }

    /// As [`Checkup::miss`], for facts that a cluster may well withhold.
    pub fn miss_optional(&mut self, facts: Withheld, what: &str, reason: Reason) {
        if reason.code().is_some_and(|code| code.contains("AUTHORIZATION") || code == "POLICY_VIOLATION") {
            self.withheld.entry(facts).or_default().insert(reason.message.clone());
        }
        self.miss(what, reason);
    }

    /// Returns the reasons why facts are missing. Everything that one broker did not answer makes a single
    /// reason.
    #[must_use]
    pub fn unseen(&self) -> Vec<Reason> {
        let mut refused: Vec<_> = self.refused.iter().collect();
        refused.sort_by_key(|(_, (rank, _))| *rank);

        let mut unseen = Vec::new();
        for (message, (_, cause)) in refused {
            unseen.push(Reason { message: message.clone(), cause: cause.clone() });
        }
        for (message, subjects) in &self.unanswered {
            let named: Vec<&str> = subjects.iter().map(String::as_str).take(NAMES_SHOWN).collect();
            let more = match subjects.len() - named.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let message = format!("{}{more}: {message}", named.join(", "));
            unseen.push(Reason { message, cause: Cause::Unreachable });
        }
        unseen
    }

    /// Adds the collected groups to the facts, and notes what is unknown about them.
    fn note_groups(&mut self, groups: Vec<GroupFacts>, pending: &PendingOffsets) {
        for group in groups {
            if let Some(reason) = &group.unknown {
                self.miss(&group.group, reason.clone());
            }
            if let Some(Err(reason)) = &group.description {
                self.miss(&group.group, reason.clone());
            }
            if group.known().is_some_and(|description| !description.exists()) {
                self.miss(&group.group, Reason::no_such_group(&group.group));
                self.absent.insert(group.group);
                continue;
            }

            if group.unknown.is_none() {
                for facts in &group.partitions {
                    self.note_unknown_log(facts);
                }
            }
            self.facts
                .groups
                .push(group_facts(&group, pending.get(&group.group).unwrap_or(&BTreeSet::new())));
        }
    }

    /// Notes why the ends of a partition's log are unknown, if they are.
    fn note_unknown_log(&mut self, facts: &PartitionFacts) {
        let Err(reason) = &facts.log else { return };
        // Rules of `doctor` report logs that are gone or offline.
        if reason.is_gone() || reason.is_offline() {
            return;
        }

        let partition = &facts.partition;
        if reason.code() == Some(FORBIDDEN_TOPIC) {
            // A topic that the user may not describe is reported once, not for each partition.
            let message = reason.message.replace(&partition.to_string(), &partition.topic);
            self.miss(&partition.topic, Reason { message, cause: reason.cause.clone() });
        } else {
            self.miss(&partition.to_string(), reason.clone());
        }
    }

    /// Returns the value of `result`. After an error, it notes that facts about `what` are missing, and
    /// returns the default.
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

    /// Returns the partitions of `__consumer_offsets` that hold the records of the requested groups,
    /// including the absent ones.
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

    /// Adds the facts from the records of `__consumer_offsets`. Only the partitions that were `read_to_end`
    /// count.
    pub fn note(&mut self, ledger: &Ledger, read_to_end: &BTreeSet<PartitionIndex>) {
        let Some(topic) = self.offsets_topic else { return };
        let mut without_records = Vec::new();
        for group in &mut self.facts.groups {
            if !read_to_end.contains(&topic.partition_of(&group.group)) {
                continue;
            }

            // If a group has offsets but no records, the cluster keeps its offsets somewhere else. A second
            // collection reuses the ledger of the first, so there the group may just have begun to commit in
            // between.
            let has_offsets = group
                .partitions
                .iter()
                .any(|partition| matches!(partition.position, doctor::Position::Committed { .. }));
            if has_offsets && !ledger.has_group(&group.group) && self.facts.earlier.is_none() {
                without_records.push(group.group.clone());
            }

            let rounds = ledger.rounds(&group.group);
            group.empty_since = rounds.empty_since;
            group.rounds_without_progress = rounds.without_progress;
            for facts in &mut group.partitions {
                let partition = TopicPartition::new(facts.topic.as_str(), facts.partition);
                facts.commits = ledger.commit(&group.group, &partition).copied();
            }
        }

        self.facts.logs = ledger.logs().to_vec();
        if !without_records.is_empty() {
            let groups = few(without_records.iter().map(String::as_str));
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

    /// Collects facts about the existing topics for which groups have committed offsets. `settings` has
    /// the topics with a readable log.
    fn look_at_topics(
        &mut self,
        cluster: &mut Cluster,
        mut settings: TopicSettings,
    ) -> Result<(), ClientError> {
        let partitions = self.facts.groups.iter().flat_map(|group| &group.partitions);
        let mut names: BTreeSet<String> = BTreeSet::new();
        for partition in partitions {
            if partition.log != doctor::Log::Gone && !names.contains(&partition.topic) {
                names.insert(partition.topic.clone());
            }
        }
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        if names.is_empty() {
            return Ok(());
        }

        let metadata = cluster.metadata(Some(&names))?;
        let mut unasked = present_topics(&names, &metadata);
        settings.retain(|name, _| unasked.binary_search(&name.as_str()).is_ok());
        unasked.retain(|name| !settings.contains_key(*name));
        settings.extend(topics::settings_of_topics(cluster, &unasked)?);
        self.facts.topics = self.topic_facts(&metadata, settings);
        Ok(())
    }

    /// Returns the settings and replicas of the topics in `settings`.
    fn topic_facts(
        &mut self,
        metadata: &Metadata,
        settings: TopicSettings,
    ) -> BTreeMap<String, doctor::TopicFacts> {
        self.facts.cluster.leaderless.extend(convert::leaderless(metadata));

        let mut found = BTreeMap::new();
        for (name, settings) in settings {
            let settings = settings.unwrap_or_else(|error| {
                self.miss_optional(Withheld::TopicSettings(name.clone()), &name, Reason::from(error));
                Settings::new()
            });
            let partitions = metadata.topic(&name).into_iter().flat_map(|topic| &topic.partitions);
            let partitions = partitions.map(|partition| doctor::Replicas {
                partition: partition.index,
                all: partition.replicas.len(),
                in_sync: partition.in_sync.len(),
                has_leader: partition.leader.is_some(),
            });
            let facts = doctor::TopicFacts {
                cleanup_policy: settings.get("cleanup.policy").cloned(),
                retention_ms: settings.get("retention.ms").and_then(|value| value.parse().ok()),
                // A negative `retention.bytes` means that there is no limit.
                has_size_limit: settings.get("retention.bytes").is_some_and(|value| !value.starts_with('-')),
                min_in_sync: settings.get("min.insync.replicas").and_then(|value| value.parse().ok()),
                segment_bytes: settings.get("segment.bytes").and_then(|value| value.parse().ok()),
                partitions: partitions.collect(),
            };
            found.insert(name, facts);
        }
        found
    }
}

/// Returns those of the named topics that have partitions, in the same order.
fn present_topics<'a>(names: &[&'a str], metadata: &Metadata) -> Vec<&'a str> {
    let is_present = |name: &&str| metadata.topic(name).is_some_and(|topic| !topic.partitions.is_empty());
    names.iter().copied().filter(is_present).collect()
}

/// Returns the pending offsets of groups, and the settings of the topics in which they have offsets, unless
/// those are `known`.
fn pending_and_settings(
    cluster: &mut Cluster,
    names: &[&str],
    known: &TopicSettings,
) -> Result<(PendingOffsets, TopicSettings), ClientError> {
    // With this option, brokers refuse to tell the offsets that an open transaction is about to change.
    let stable_offsets = groups::committed(cluster, names, Pending::Refused)?;
    let is_pending = |error: &ClientError| Reason::from(error).code() == Some(UNSTABLE);

    let mut pending = PendingOffsets::new();
    let mut topics = BTreeSet::new();
    for (group, commits) in stable_offsets {
        // The facts of the group have its own error.
        let Ok(commits) = commits else { continue };
        for (partition, commit) in commits {
            if commit.as_ref().is_err_and(is_pending) {
                pending.entry(group.clone()).or_default().insert(partition.clone());
            }
            topics.insert(partition.topic);
        }
    }

    let unknown: Vec<&str> =
        topics.iter().map(|topic| &**topic).filter(|topic| !known.contains_key(*topic)).collect();
    Ok((pending, topics::settings_of_topics(cluster, &unknown)?))
}
