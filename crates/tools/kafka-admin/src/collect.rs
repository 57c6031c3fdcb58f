//! Collects facts from a cluster: first committed offsets, then the ends of logs, so that the order never
//! causes a negative lag.
//!
//! This needs only permissions to describe, and changes nothing. A command states its [`Needs`] for all its
//! groups, and [`gather`] asks in three *waves*, each one round trip to all brokers: the groups, the
//! partitions of their topics, and the logs. Callers that may have very many groups use [`in_parts`].

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use milepost_client::groups::{
    self, Commits, GroupDescription, GroupKind, GroupState, Pending, PerGroup, ShareOffsets,
};
use milepost_client::offsets::{self, Found, Moment};
use milepost_client::{Branch, ClientError, Cluster, Metadata, TopicPartition};
use milepost_model::{Offset, Timestamp};

use crate::facts::{GroupFacts, LogFacts, Logs, PartitionFacts, Position};
use crate::reason::Reason;
use crate::record_times::RecordTimes;
use crate::topic_filter::{TopicFilter, is_selected};

/// How many groups are collected together: enough to fill batched requests, and few enough to keep the memory
/// for them small.
pub const GROUPS_AT_ONCE: usize = 500;
/// How many parts of that size are being collected at a time. With ten partitions in each group, a part takes
/// about 3 MB.
const PARTS_AT_ONCE: usize = 2;

/// The most partitions whose records are looked up beside other requests. A broker answers in order, so more
/// could keep those waiting until they time out.
pub const LOOKUPS_BESIDE_MAX: usize = 64;
/// An assessment takes the facts of a group for present ones, so they are collected again after this time.
pub const STALE_AFTER: Duration = Duration::from_secs(5);

/// The facts to collect about a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// The group's offsets and lag, its state and members, and every partition of its topics, including those
    /// without a committed offset.
    Members,
    /// All of that, and also the next record to read, which must be fetched, with its age at this time.
    Times(Timestamp),
}

/// What a command needs from a cluster.
#[derive(Clone, Debug, Default)]
pub struct Needs<'a> {
    /// The groups, with the logs of all topics that they read.
    pub groups: &'a [&'a str],
    /// Further topics whose logs are needed.
    pub topics: BTreeSet<String>,
    /// A time to look up in the chosen partitions. If none is chosen, it is looked up in those in which a
    /// group has an offset or a member.
    pub time: Option<(Timestamp, &'a [TopicFilter])>,
}

/// The answer to some [`Needs`].
#[derive(Debug, Default)]
pub struct Gathered {
    /// The groups, by name.
    pub groups: BTreeMap<String, GroupFacts>,
    /// The metadata of all their topics, and of the further ones.
    pub metadata: Metadata,
    /// The logs of those topics. They were asked for after the offsets of the groups.
    pub logs: Logs,
    /// The first record at the needed time or later; `None` if there is none.
    pub at_time: BTreeMap<TopicPartition, Result<Option<Found>, Reason>>,
}

impl Gathered {
    /// Returns a group that was needed.
    #[must_use]
    pub fn group(&self, name: &str) -> &GroupFacts {
        self.groups.get(name).expect("the needs have named the group")
    }

    /// Gathers those of these groups that are still missing.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn add_groups(&mut self, cluster: &mut Cluster, names: &[&str]) -> Result<(), ClientError> {
        let missing: Vec<&str> =
            names.iter().copied().filter(|name| !self.groups.contains_key(*name)).collect();
        self.extend(gather(cluster, &Needs { groups: &missing, ..Needs::default() })?);
        Ok(())
    }

    /// Gathers the logs of those of these topics that are still missing.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn add_topics<'a>(
        &mut self,
        cluster: &mut Cluster,
        topics: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), ClientError> {
        let missing: Vec<&str> =
            topics.into_iter().filter(|topic| self.metadata.topic(topic).is_none()).collect();
        self.renew_topics(cluster, missing)
    }

    /// Gathers the logs of these topics again, as a plan must after a step that may have taken minutes.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn renew_topics<'a>(
        &mut self,
        cluster: &mut Cluster,
        topics: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), ClientError> {
        let topics = topics.into_iter().map(str::to_owned).collect();
        self.extend(gather(cluster, &Needs { topics, ..Needs::default() })?);
        Ok(())
    }

    fn extend(&mut self, later: Self) {
        self.groups.extend(later.groups);
        if later.metadata.topics.is_empty() {
            return;
        }
        for facts in self.groups.values_mut().flat_map(|group| &mut group.partitions) {
            if let Some(log) = later.logs.get(&facts.partition) {
                facts.log.clone_from(log);
            }
        }
        self.logs.extend(later.logs);

        let mut earlier = std::mem::replace(&mut self.metadata, later.metadata).topics;
        earlier.retain(|topic| self.metadata.topic(&topic.name).is_none());
        self.metadata.topics.extend(earlier);
        self.metadata.topics.sort_by(|left, right| left.name.cmp(&right.name));
    }

    /// Gives a group the partitions of those of these topics in which it has none. A topic that cannot be
    /// described adds nothing.
    pub fn add_partitions_to(&self, group: &mut GroupFacts, topics: &BTreeSet<String>) {
        if group.unknown.is_some() {
            return;
        }
        let known: BTreeSet<&str> = group.partitions.iter().map(|facts| &*facts.partition.topic).collect();
        let missing = topics.iter().filter(|topic| !known.contains(topic.as_str()));
        let partitions: Vec<_> =
            missing.flat_map(|topic| self.metadata.partitions_of(topic).unwrap_or_default()).collect();
        for partition in partitions {
            group
                .partitions
                .push(PartitionFacts { log: self.log(&partition), ..PartitionFacts::unasked(partition) });
        }
        group.partitions.sort_by(|left, right| left.partition.cmp(&right.partition));
    }

    /// Returns the logs of these partitions. One that its topic lacks gets the reason.
    pub fn logs_of<'a>(&self, partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Logs {
        partitions.into_iter().map(|partition| (partition.clone(), self.log(partition))).collect()
    }

    /// Returns the log of a partition, or why it has none.
    ///
    /// # Errors
    /// If the partition does not exist, or cannot be read.
    pub fn log(&self, partition: &TopicPartition) -> Result<LogFacts, Reason> {
        if let Some(log) = self.logs.get(partition) {
            return log.clone();
        }
        let error = self.metadata.leader(&partition.topic, partition.partition).err();
        Err(error
            .map_or_else(|| Reason::other(format!("{partition}: its log was not looked up")), Reason::from))
    }
}

/// Asks for all that a command needs. An error of one group or partition does not affect the others.
///
/// # Errors
/// If the cluster does not answer.
pub fn gather(cluster: &mut Cluster, needs: &Needs<'_>) -> Result<Gathered, ClientError> {
    let names = Vec::from_iter(BTreeSet::from_iter(needs.groups.iter().copied()));
    let (mut groups, metadata) = groups_without_logs(cluster, &names, &needs.topics)?;
    let mut partitions = partitions_of_groups(&groups);
    partitions.extend(
        metadata.topics.iter().flat_map(|topic| metadata.partitions_of(&topic.name).unwrap_or_default()),
    );

    let timed =
        needs.time.map(|(_, chosen)| timed_partitions(&groups, &partitions, chosen)).unwrap_or_default();
    let search = |cluster: &mut Cluster| match needs.time {
        Some((time, _)) => offsets::look_up_all(cluster, timed.iter().cloned(), Moment::Time(time)),
        None => Ok(BTreeMap::new()),
    };
    let (logs, found) = thread::scope(|scope| {
        let beside = (1..=LOOKUPS_BESIDE_MAX).contains(&timed.len()).then(|| cluster.spawn(scope, search));
        let logs = logs(cluster, partitions)?;
        Ok::<_, ClientError>((logs, beside.map_or_else(|| search(cluster), Branch::join)?))
    })?;
    set_logs(cluster, &mut groups, &logs)?;

    let mut at_time = BTreeMap::new();
    for (partition, found) in found {
        let found = match (found, logs.get(&partition)) {
            // The record has arrived after the log was asked for its end.
            (Ok(Some(found)), Some(Ok(log))) if found.offset > log.end.offset => Ok(Some(log.end)),
            (found, _) => found.map_err(Reason::from),
        };
        at_time.insert(partition, found);
    }
    let groups = groups.into_iter().map(|group| (group.group.clone(), group)).collect();
    Ok(Gathered { groups, metadata, logs, at_time })
}

/// A search by time may read remote storage, so only the partitions that may move get one.
fn timed_partitions(
    groups: &[GroupFacts],
    all: &BTreeSet<TopicPartition>,
    chosen: &[TopicFilter],
) -> BTreeSet<TopicPartition> {
    if chosen.is_empty() {
        return groups.iter().flat_map(GroupFacts::used_partitions).cloned().collect();
    }
    all.iter().filter(|partition| is_selected(chosen, partition)).cloned().collect()
}

/// Collects groups that a plan has seen before, as they are now. Their `earlier` facts tell which logs are
/// needed, so one round trip is enough unless they have moved. The answer for the `further` topics is
/// renewed too.
///
/// # Errors
/// If the cluster does not answer.
pub fn again(
    cluster: &mut Cluster,
    names: &[&str],
    earlier: &[&GroupFacts],
    further: &[&str],
) -> Result<Vec<GroupFacts>, ClientError> {
    let mut topics: BTreeSet<&str> = earlier.iter().flat_map(|group| group.topics()).collect();
    topics.extend(further);
    let partitions = partitions_of_groups(earlier.iter().copied());
    let (mut groups, mut metadata, mut known_logs) = thread::scope(|scope| {
        let metadata = cluster.spawn(scope, |cluster| cluster.fresh_metadata(Some(&Vec::from_iter(topics))));
        let logs = cluster.spawn(scope, |cluster| logs(cluster, partitions));
        let groups = positions(cluster, names)?;
        Ok::<_, ClientError>((groups, metadata.join()?, logs.join()?))
    })?;

    let topics: BTreeSet<&str> = groups.iter().flat_map(GroupFacts::topics).collect();
    if topics.iter().any(|topic| metadata.topic(topic).is_none()) {
        metadata = cluster.fresh_metadata(Some(&Vec::from_iter(topics)))?;
    }
    add_uncommitted_partitions(&mut groups, &metadata);

    // The end of a log may be older than an offset that was committed in the same moment.
    let is_outdated = |facts: &&PartitionFacts| match known_logs.get(&facts.partition) {
        Some(Ok(log)) => facts.position.next().is_some_and(|next| next > log.end.offset),
        Some(Err(_)) => false,
        None => true,
    };
    let outdated = groups.iter().flat_map(|group| &group.partitions).filter(is_outdated);
    let outdated: BTreeSet<TopicPartition> = outdated.map(|facts| facts.partition.clone()).collect();
    known_logs.extend(logs(cluster, outdated)?);
    set_logs(cluster, &mut groups, &known_logs)?;
    Ok(groups)
}

/// Some groups, and when their offsets were read at the latest.
#[derive(Debug)]
pub struct Part {
    /// The groups.
    pub groups: Vec<GroupFacts>,
    /// When the last answer about them arrived.
    pub collected: Timestamp,
}

/// Collects any number of groups with [`Detail::Members`], and passes them on in order, in parts of
/// [`GROUPS_AT_ONCE`]. The next parts are collected meanwhile.
///
/// # Errors
/// The first error of `take`, or that the cluster does not answer.
pub fn in_parts<E>(
    cluster: &mut Cluster,
    names: &[&str],
    convert_error: impl Fn(ClientError) -> E,
    take: impl FnMut(&mut Cluster, Part) -> Result<(), E>,
) -> Result<(), E> {
    let collect_part = |cluster: &mut Cluster, names: &[&str]| {
        let groups = groups(cluster, names, Detail::Members)?;
        Ok(Part { groups, collected: cluster.clock().now() })
    };
    ask_in_parts(cluster, names, collect_part, convert_error, take)
}

/// Works like [`in_parts`], for any question about groups.
///
/// # Errors
/// The first error of `ask` or `take`.
pub fn ask_in_parts<T: Send, E>(
    cluster: &mut Cluster,
    names: &[&str],
    ask: impl Fn(&mut Cluster, &[&str]) -> Result<T, ClientError> + Sync,
    convert_error: impl Fn(ClientError) -> E,
    mut take: impl FnMut(&mut Cluster, T) -> Result<(), E>,
) -> Result<(), E> {
    cluster.spawn_each(names.chunks(GROUPS_AT_ONCE), PARTS_AT_ONCE, ask, |cluster, answer| {
        take(cluster, answer.map_err(&convert_error)?)
    })
}

/// Collects facts about groups, in the order of `names`. An error of one group does not affect the others.
///
/// # Errors
/// If the cluster does not answer.
pub fn groups(cluster: &mut Cluster, names: &[&str], detail: Detail) -> Result<Vec<GroupFacts>, ClientError> {
    let (mut gathered, _) = groups_without_logs(cluster, names, &BTreeSet::new())?;
    let logs = logs(cluster, partitions_of_groups(&gathered))?;
    set_logs(cluster, &mut gathered, &logs)?;

    if let Detail::Times(now) = detail {
        // The caller has asked for the times, so the number of lookups has no limit.
        let is_asked = true;
        RecordTimes::new(is_asked).add_to(cluster, &mut gathered, now)?;
    }
    Ok(gathered)
}

/// Collects facts like [`groups()`], but only about the partitions of these topics.
///
/// # Errors
/// If the cluster does not answer.
pub fn groups_in_topics(
    cluster: &mut Cluster,
    names: &[&str],
    topics: &[String],
) -> Result<Vec<GroupFacts>, ClientError> {
    let (mut gathered, _) = groups_without_logs(cluster, names, &BTreeSet::new())?;
    for group in &mut gathered {
        group.partitions.retain(|facts| topics.iter().any(|topic| **topic == *facts.partition.topic));
    }
    let logs = logs(cluster, partitions_of_groups(&gathered))?;
    set_logs(cluster, &mut gathered, &logs)?;
    Ok(gathered)
}

/// Returns the groups with all partitions of their topics, and the metadata of those and the `further`
/// topics.
fn groups_without_logs(
    cluster: &mut Cluster,
    names: &[&str],
    further: &BTreeSet<String>,
) -> Result<(Vec<GroupFacts>, Metadata), ClientError> {
    let mut gathered = positions(cluster, names)?;
    let mut topics: BTreeSet<&str> = gathered.iter().flat_map(GroupFacts::topics).collect();
    topics.extend(further.iter().map(String::as_str));
    if topics.is_empty() {
        return Ok((gathered, Metadata::default()));
    }
    let metadata = cluster.metadata(Some(&Vec::from_iter(topics)))?;
    add_uncommitted_partitions(&mut gathered, &metadata);
    Ok((gathered, metadata))
}

/// Returns the groups with the partitions in which they have an offset or a member.
fn positions(cluster: &mut Cluster, names: &[&str]) -> Result<Vec<GroupFacts>, ClientError> {
    let mut states = groups::states(cluster, names)?;
    let mut gathered: Vec<GroupFacts> = Vec::with_capacity(names.len());
    for name in names {
        let GroupState { description, commits } = states.remove(*name).unwrap_or_else(|| {
            let error =
                ClientError::Incomplete { what: "DescribeGroups".to_owned(), lacks: (*name).to_owned() };
            GroupState { description: Err(error.clone()), commits: Err(error) }
        });
        let description = description.map_err(Reason::from);
        gathered.push(without_logs((*name).to_owned(), Some(description), commits.map_err(Reason::from)));
    }
    add_share_offsets(cluster, &mut gathered)?;
    Ok(gathered)
}

fn partitions_of_groups<'a>(groups: impl IntoIterator<Item = &'a GroupFacts>) -> BTreeSet<TopicPartition> {
    groups.into_iter().flat_map(|group| &group.partitions).map(|facts| facts.partition.clone()).collect()
}

fn set_logs(cluster: &mut Cluster, gathered: &mut [GroupFacts], logs: &Logs) -> Result<(), ClientError> {
    for group in &mut *gathered {
        for facts in &mut group.partitions {
            if let Some(log) = logs.get(&facts.partition) {
                facts.log.clone_from(log);
            }
        }
        drop_nonexistent_streams_partitions(group);
    }
    note_covering_commits(cluster, gathered)
}

/// Asks again for the offsets of the groups that are below the start of a log. Kafka Streams deletes the
/// records of a repartition topic as soon as it has committed them, before the commit shows.
fn note_covering_commits(cluster: &mut Cluster, gathered: &mut [GroupFacts]) -> Result<(), ClientError> {
    let below_start = gathered.iter().filter(|group| !starts_beyond_offsets(group).is_empty());
    let names: Vec<&str> = below_start.map(|group| group.group.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }

    let answers = groups::committed(cluster, &names, Pending::Refused)?;
    for group in gathered {
        let Some(answer) = answers.get(&group.group) else { continue };
        let covered = covered_by_commits(answer.as_ref(), &starts_beyond_offsets(group));
        for facts in &mut group.partitions {
            facts.is_covered_by_commit = covered.contains(&facts.partition);
        }
    }
    Ok(())
}

/// Does the same for partitions without an offset, whose logs have passed where the group is assumed to be.
/// `starts` has their first offsets.
///
/// # Errors
/// If the cluster does not answer.
pub fn note_covering_first_commits(
    cluster: &mut Cluster,
    group: &mut GroupFacts,
    starts: &BTreeMap<TopicPartition, Offset>,
) -> Result<(), ClientError> {
    let partitions: Vec<TopicPartition> = starts.keys().cloned().collect();
    for answer in groups::committed_in(cluster, &group.group, &partitions, Pending::Refused)?.values() {
        let covered = covered_by_commits(answer.as_ref(), starts);
        for facts in &mut group.partitions {
            facts.is_covered_by_commit |= covered.contains(&facts.partition);
        }
    }
    Ok(())
}

/// Returns the starts of the logs that have passed the committed offsets of a group.
fn starts_beyond_offsets(group: &GroupFacts) -> BTreeMap<TopicPartition, Offset> {
    let mut starts = BTreeMap::new();
    for facts in &group.partitions {
        if let (Some(committed), Ok(log)) = (facts.position.committed(), &facts.log)
            && committed.offset < log.start.offset
        {
            starts.insert(facts.partition.clone(), log.start.offset);
        }
    }
    starts
}

/// Returns the partitions in which a group has reached these `starts`, or in which that is still open.
/// `stable` is the answer to a request with [`Pending::Refused`].
pub(crate) fn covered_by_commits(
    stable: Result<&Commits, &ClientError>,
    starts: &BTreeMap<TopicPartition, Offset>,
) -> BTreeSet<TopicPartition> {
    let mut covered = BTreeSet::new();
    for (partition, start) in starts {
        let is_covered = match stable.map(|commits| commits.get(partition)) {
            Ok(Some(Ok(Some(committed)))) => committed.offset >= *start,
            Ok(Some(Ok(None)) | None) => false,
            // UNSTABLE_OFFSET_COMMIT is transient, and does not tell the pending offset.
            Ok(Some(Err(error))) | Err(error) => error.is_transient(),
        };
        if is_covered {
            covered.insert(partition.clone());
        }
    }
    covered
}

/// Fetches the start offsets of the share groups among these groups, and adds them to their facts.
fn add_share_offsets(cluster: &mut Cluster, gathered: &mut [GroupFacts]) -> Result<(), ClientError> {
    let names: Vec<&str> =
        gathered.iter().filter(|group| group.is_share()).map(|group| group.group.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }

    let mut found: PerGroup<ShareOffsets> = groups::share_offsets(cluster, &names)?;
    for group in gathered {
        match found.remove(&group.group) {
            None => {}
            Some(Err(error)) => group.unknown = Some(error.into()),
            Some(Ok(starts)) => set_start_offsets(group, starts),
        }
    }
    Ok(())
}

/// Replaces the positions of a share group with its start offsets. A known partition without a start offset
/// counts as not begun.
fn set_start_offsets(group: &mut GroupFacts, starts: ShareOffsets) {
    let mut partitions = BTreeMap::new();
    for mut facts in std::mem::take(&mut group.partitions) {
        facts.position = Position::Share(None);
        partitions.insert(facts.partition.clone(), facts);
    }

    for (partition, start) in starts {
        let facts = partitions.entry(partition.clone()).or_insert_with(|| PartitionFacts::unasked(partition));
        facts.position = match start {
            Ok(start) => Position::Share(start),
            Err(error) => Position::Unknown(error.into()),
        };
    }
    group.partitions = partitions.into_values().collect();
}

/// Adds the partitions of the groups' topics that have no committed offset. Otherwise records that wait there
/// would be overlooked.
fn add_uncommitted_partitions(gathered: &mut [GroupFacts], metadata: &Metadata) {
    let mut by_topic = BTreeMap::new();
    for topic in &metadata.topics {
        by_topic.insert(topic.name.clone(), metadata.partitions_of(&topic.name).map_err(Reason::from));
    }
    for group in gathered {
        add_missing_partitions(group, &by_topic);
    }
}

/// Adds to a group the partitions of its topics that it lacks, and keeps its partitions sorted.
fn add_missing_partitions(
    group: &mut GroupFacts,
    by_topic: &BTreeMap<String, Result<Vec<TopicPartition>, Reason>>,
) {
    let position = match &group.unknown {
        Some(reason) => Position::Unknown(reason.clone()),
        None if group.is_share() => Position::Share(None),
        None => Position::Never,
    };

    let mut missing = Vec::new();
    for topic in group.topics() {
        // A topic that cannot be described keeps only the partitions that are known already.
        let Some(Ok(partitions)) = by_topic.get(topic) else { continue };
        for partition in partitions {
            if group.partitions.binary_search_by(|known| known.partition.cmp(partition)).is_err() {
                missing.push(PartitionFacts {
                    position: position.clone(),
                    ..PartitionFacts::unasked(partition.clone())
                });
            }
        }
    }

    if !missing.is_empty() {
        group.partitions.extend(missing);
        group.partitions.sort_by(|left, right| left.partition.cmp(&right.partition));
    }
}

/// Removes the partitions of a streams group that neither exist nor have an offset. The partitions of such a
/// group are derived from the tasks of its members, and a topic may have fewer partitions than its
/// subtopology has tasks.
fn drop_nonexistent_streams_partitions(group: &mut GroupFacts) {
    if group.known().is_some_and(|known| known.kind == GroupKind::Streams) {
        group.partitions.retain(|facts| {
            facts.position != Position::Never || !facts.log.as_ref().is_err_and(Reason::is_gone)
        });
    }
}

/// Returns the partitions of these topics for a group without offsets in them. A topic that cannot be
/// described has none.
///
/// # Errors
/// If the cluster does not answer.
pub fn without_offsets(
    cluster: &mut Cluster,
    topics: &BTreeSet<String>,
) -> Result<Vec<PartitionFacts>, ClientError> {
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let partitions = partitions_of(cluster, topics)?.into_values().flatten().flatten();
    let logs = logs(cluster, partitions)?.into_iter();
    Ok(logs.map(|(partition, log)| PartitionFacts { log, ..PartitionFacts::unasked(partition) }).collect())
}

/// Fetches the first and last offsets of these logs.
///
/// # Errors
/// If the cluster does not answer.
pub fn logs(
    cluster: &mut Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> Result<Logs, ClientError> {
    let found = offsets::bounds(cluster, partitions)?;
    Ok(found.into_iter().map(|(partition, found)| (partition, found.map_err(Reason::from))).collect())
}

/// Fetches all partitions of these topics. A topic that does not exist gets the reason instead.
///
/// # Errors
/// If the cluster does not answer.
pub fn partitions_of(
    cluster: &mut Cluster,
    topics: &BTreeSet<String>,
) -> Result<BTreeMap<String, Result<Vec<TopicPartition>, Reason>>, ClientError> {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let metadata = cluster.metadata(Some(&names))?;
    Ok(topics.iter().map(|name| (name.clone(), metadata.partitions_of(name).map_err(Reason::from))).collect())
}

/// Combines the description and the committed offsets of a group. The ends of the logs are added later.
fn without_logs(
    group: String,
    mut description: Option<Result<GroupDescription, Reason>>,
    commits: Result<Commits, Reason>,
) -> GroupFacts {
    let (commits, unknown) = match commits {
        Ok(commits) => (commits, None),
        Err(reason) => (Commits::new(), Some(reason)),
    };

    // Some clusters, such as Event Hubs, call every group without members Dead. A group that has offsets
    // exists nevertheless.
    if let Some(Ok(description)) = &mut description
        && !description.exists()
        && commits.values().any(|commit| matches!(commit, Ok(Some(_))))
    {
        "Empty".clone_into(&mut description.state);
    }

    // An assigned partition belongs to the group even if it has no committed offset.
    let owners = match &description {
        Some(Ok(description)) => owners(description),
        _ => BTreeMap::new(),
    };
    let without_commit = unknown.clone().map_or(Position::Never, Position::Unknown);
    let mut positions: BTreeMap<TopicPartition, Position> =
        owners.keys().map(|partition| (partition.clone(), without_commit.clone())).collect();

    for (partition, commit) in commits {
        let position = match commit {
            Ok(Some(committed)) => Position::Committed(committed),
            Ok(None) => Position::Negative,
            Err(error) => Position::Unknown(Reason::from(error)),
        };
        positions.insert(partition, position);
    }

    let partitions = positions.into_iter().map(|(partition, position)| PartitionFacts {
        member: owners.get(&partition).copied().flatten(),
        position,
        ..PartitionFacts::unasked(partition)
    });
    GroupFacts { group, description, unknown, partitions: partitions.collect() }
}

/// Returns each assigned partition with the index of its member. Several members of a share group may read
/// the same partition, which then has no single owner.
fn owners(description: &GroupDescription) -> BTreeMap<TopicPartition, Option<usize>> {
    let mut owners = BTreeMap::new();
    for (index, member) in description.members.iter().enumerate() {
        for partition in &member.assigned {
            let is_shared = description.kind == GroupKind::Share && owners.contains_key(partition);
            owners.insert(partition.clone(), if is_shared { None } else { Some(index) });
        }
    }
    owners
}

#[cfg(test)]
mod tests {
    use milepost_client::groups::Committed;
    use milepost_model::{Offset, PartitionIndex};

    use super::*;

    #[test]
    fn a_dead_group_with_offsets_exists() {
        let exists = |commits: Commits| {
            let dead = GroupDescription {
                kind: GroupKind::Classic,
                state: "Dead".to_owned(),
                protocol_type: String::new(),
                assignor: String::new(),
                epochs: None,
                topology: None,
                members: Vec::new(),
            };
            without_logs("g".to_owned(), Some(Ok(dead)), Ok(commits)).known().unwrap().exists()
        };
        let committed = Committed { offset: Offset(7), leader_epoch: None, metadata: String::new() };
        assert!(exists(Commits::from([(TopicPartition::new("t", PartitionIndex(0)), Ok(Some(committed)))])));
        assert!(!exists(Commits::new()));
    }
}
