//! Commits offsets for a group. From outside, the coordinator accepts this only while the group has no
//! members, and creates the group if it does not exist.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use milepost_model::PartitionIndex;
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use super::each::each_group;
use super::remove::{Removal, call_after};
use crate::cluster::{Cluster, Target};
use crate::committed_offset::Committed;
use crate::connection::{Answer, Connection};
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::leaders::PerPartition;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request. All of them are one batch in the coordinator's log, whose size
/// the cluster limits (max.message.bytes, by default 1 MiB). With the longest metadata, each needs four
/// kilobytes.
const PARTITIONS_PER_REQUEST: usize = 1000;
/// The size of the metadata in one request.
const METADATA_PER_REQUEST_BYTES: usize = 256 << 10;

/// The last version of OffsetCommit with a retention time. It has no leader epoch.
const RETENTION_VERSION_MAX: i16 = 4;

/// Who commits.
#[derive(Clone, Copy)]
pub(crate) enum Sender<'a> {
    /// Somebody outside, who may remove members first.
    Outside(Option<&'a Removal<'a>>),
    /// Somebody outside, who asks the cluster to keep the offsets for this many milliseconds.
    Retaining(i64),
    /// The member with this id, and this generation or epoch.
    Member(&'a str, i32),
}

impl Sender<'_> {
    fn version(self, connection: &Connection) -> Result<i16, ClientError> {
        match self {
            Self::Retaining(_) => connection.version_up_to(ApiKey::OffsetCommit, RETENTION_VERSION_MAX),
            Self::Outside(_) | Self::Member(..) => connection.version(ApiKey::OffsetCommit),
        }
    }
}

/// A commit for a group without members.
#[derive(Clone, Copy, Debug)]
pub struct OutsideCommit<'a> {
    /// The new offsets.
    pub offsets: &'a BTreeMap<TopicPartition, Committed>,
    /// For how long the cluster is to keep them. Such a commit has no leader epochs.
    pub retention_ms: Option<i64>,
}

/// Commits these offsets for one group, as [`alter_many`] does.
///
/// # Errors
/// [`ClientError::Stopped`] if no partition has an answer. Other errors are in the result of each partition.
pub fn alter(
    cluster: &mut Cluster,
    group: &str,
    offsets: &BTreeMap<TopicPartition, Committed>,
) -> Result<PerPartition<()>, ClientError> {
    alter_one(cluster, group, OutsideCommit { offsets, retention_ms: None })
}

/// Like [`alter`], with or without a retention time.
pub(crate) fn alter_one(
    cluster: &mut Cluster,
    group: &str,
    commit: OutsideCommit<'_>,
) -> Result<PerPartition<()>, ClientError> {
    let results = alter_many(cluster, &[(group, commit)].into()).remove(group).unwrap_or_default();
    let is_stopped = |result: &Result<(), ClientError>| matches!(result, Err(ClientError::Stopped));
    if !results.is_empty() && results.values().all(is_stopped) {
        Err(ClientError::Stopped)
    } else {
        Ok(results)
    }
}

/// Commits for all these groups in one round trip. Each partition gets a result. After an error that is no
/// refusal, such as a stop, its offset may be stored.
pub fn alter_many(
    cluster: &mut Cluster,
    commits: &BTreeMap<&str, OutsideCommit<'_>>,
) -> BTreeMap<String, PerPartition<()>> {
    let names: Vec<&str> = commits.keys().copied().collect();
    // The results outlast the attempt, so that a retry sends only what has none.
    let altered: BTreeMap<&str, Mutex<PerPartition<()>>> =
        names.iter().map(|name| (*name, Mutex::default())).collect();
    let results_of = |group: &str| altered[group].lock().unwrap_or_else(PoisonError::into_inner);
    let end_of_work = cluster.end_of_work;

    let mut outcomes = each_group(cluster, &names, |connection, groups, deadline, found| {
        let clock = connection.clock().clone();
        // Kafka makes one commit of a connection durable before it reads the next, so each gets its own time.
        let next_deadline = || Deadline::no_later_than(&clock, end_of_work, deadline.whole());
        let mut sent = Vec::new();
        for &group in groups {
            let OutsideCommit { offsets, retention_ms } = commits[group];
            let sender = retention_ms.map_or(Sender::Outside(None), Sender::Retaining);
            let version = match sender.version(connection) {
                Ok(version) => version,
                Err(error) => {
                    found.insert(group.to_owned(), Err(error));
                    continue;
                }
            };
            let parts = split_into_requests(
                offsets.iter().filter(|(partition, _)| !results_of(group).contains_key(*partition)),
            );
            for part in &parts {
                connection.send(&request(group, sender, part), version, next_deadline())?;
            }
            sent.push((group, parts.len()));
        }

        for (group, request_count) in sent {
            let mut outcome = Ok(());
            for _ in 0..request_count {
                let answer = connection.receive(next_deadline())?;
                outcome = outcome.and(read(answer, &mut results_of(group)));
            }
            found.insert(group.to_owned(), outcome);
        }
        Ok(())
    });

    let mut by_group = BTreeMap::new();
    for (group, commit) in commits {
        let error = match &mut outcomes {
            Ok(outcomes) => outcomes.remove(*group).and_then(Result::err),
            Err(error) => Some(error.clone()),
        };
        let mut results = std::mem::take(&mut *results_of(group));
        fail_remaining(&mut results, commit.offsets, error.as_ref());
        by_group.insert((*group).to_owned(), results);
    }
    by_group
}

/// Checks that the coordinator of a group takes a commit with a retention time.
///
/// # Errors
/// [`ClientError::NoVersion`] if it does not, or another one if the cluster does not answer.
pub fn check_retention_commits(cluster: &mut Cluster, group: &str) -> Result<(), ClientError> {
    let deadline = cluster.deadline();
    cluster.with(Target::Coordinator(group), deadline, |connection| {
        connection.version_up_to(ApiKey::OffsetCommit, RETENTION_VERSION_MAX).map(drop)
    })
}

/// Like [`alter`], for a member or after a removal of members, and one request after the other.
pub(crate) fn alter_as(
    cluster: &mut Cluster,
    group: &str,
    sender: Sender<'_>,
    offsets: &BTreeMap<TopicPartition, Committed>,
) -> Result<PerPartition<()>, ClientError> {
    let mut altered = PerPartition::new();
    for part in split_into_requests(offsets.iter()) {
        let deadline = cluster.deadline();
        let outcome = cluster.with(Target::Coordinator(group), deadline, |connection| {
            let version = sender.version(connection)?;
            let removal = if let Sender::Outside(removal) = sender { removal } else { None };
            let request = request(group, sender, &part);
            read(call_after(connection, group, removal, &request, version, deadline)?, &mut altered)
        });
        match outcome {
            Err(ClientError::Stopped) if altered.is_empty() => return Err(ClientError::Stopped),
            Err(error) => {
                fail_remaining(&mut altered, offsets, Some(&error));
                return Ok(altered);
            }
            Ok(()) => {}
        }
    }
    fail_remaining(&mut altered, offsets, None);
    Ok(altered)
}

/// Gives each offset without a result the error of its request, or else one about the incomplete answer.
fn fail_remaining(
    altered: &mut PerPartition<()>,
    offsets: &BTreeMap<TopicPartition, Committed>,
    error: Option<&ClientError>,
) {
    for partition in offsets.keys() {
        if !altered.contains_key(partition) {
            let error = error.cloned().unwrap_or_else(|| ClientError::incomplete("OffsetCommit", partition));
            altered.insert(partition.clone(), Err(error));
        }
    }
}

/// The offsets of one request.
type Part<'a> = Vec<(&'a TopicPartition, &'a Committed)>;

/// Splits offsets so that each request keeps the limits on partitions and on metadata. A request has at least
/// one offset.
fn split_into_requests<'a>(
    offsets: impl Iterator<Item = (&'a TopicPartition, &'a Committed)>,
) -> Vec<Part<'a>> {
    let mut parts: Vec<Part<'_>> = Vec::new();
    let mut metadata_bytes = 0;
    for (partition, committed) in offsets {
        metadata_bytes += committed.metadata.len();
        if let Some(part) = parts.last_mut()
            && part.len() < PARTITIONS_PER_REQUEST
            && metadata_bytes <= METADATA_PER_REQUEST_BYTES
        {
            part.push((partition, committed));
        } else {
            metadata_bytes = committed.metadata.len();
            parts.push(vec![(partition, committed)]);
        }
    }
    parts
}

fn request<'a>(group: &'a str, sender: Sender<'a>, part: &Part<'a>) -> OffsetCommitRequest<'a> {
    let mut topics = Vec::new();
    for (name, topic_offsets) in by_topic(part.iter().copied()) {
        let partitions = topic_offsets.into_iter().map(|(index, committed)| committed.in_request(index));
        topics.push(OffsetCommitRequestTopic {
            name,
            partitions: partitions.collect(),
            ..Default::default()
        });
    }
    let mut request = OffsetCommitRequest { group_id: group, topics, ..OffsetCommitRequest::default() };
    match sender {
        Sender::Outside(_) => {}
        Sender::Retaining(retention_ms) => request.retention_time_ms = retention_ms,
        Sender::Member(id, generation) => {
            request.member_id = id;
            request.generation_id_or_member_epoch = generation;
        }
    }
    request
}

/// Adds the results of one OffsetCommit to `altered`. An error of the coordinator is returned instead, so
/// that the caller retries.
fn read(answer: Answer<'_>, altered: &mut PerPartition<()>) -> Result<(), ClientError> {
    let answer: OffsetCommitResponse<'_> = answer.decode()?;
    let mut transient = None;
    for topic in &answer.topics {
        for result in &topic.partitions {
            let partition = TopicPartition::new(topic.name, PartitionIndex(result.partition_index));
            match ClientError::check_code(partition.to_string(), result.error_code, None) {
                Err(error) if is_coordinator_error(&error) => transient = transient.or(Some(error)),
                outcome => _ = altered.insert(partition, outcome),
            }
        }
    }
    match transient {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Whether the whole request can be repeated, because the coordinator has changed or is not ready yet.
fn is_coordinator_error(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
        )
    )
}
