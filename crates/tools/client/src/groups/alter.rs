//! Commits offsets for a group. From outside, the coordinator accepts this only while the group has no members, and creates the group
//! if it does not exist.

use std::collections::BTreeMap;

use milepost_model::PartitionIndex;
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use super::commits::Committed;
use super::remove::{Removal, call_after};
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::leaders::PerPartition;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request. All of them are one batch in the coordinator's log, whose size the cluster
/// limits (max.message.bytes, by default 1 MiB). With the longest metadata, each needs four kilobytes.
const PARTITIONS_A_REQUEST: usize = 1000;
/// The size of the metadata in one request.
const METADATA_A_REQUEST_BYTES: usize = 256 << 10;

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

/// Commits these offsets for the group. If one request cannot be sent, the following ones are skipped and have the same error.
///
/// # Errors
/// [`ClientError::Stopped`] if the stop came during the first request, whose offsets may be stored. Later errors
/// are in the result of each partition.
pub fn alter(
    cluster: &mut Cluster,
    group: &str,
    offsets: &BTreeMap<TopicPartition, Committed>,
) -> Result<PerPartition<()>, ClientError> {
    alter_as(cluster, group, Sender::Outside(None), offsets)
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

pub(crate) fn alter_as(
    cluster: &mut Cluster,
    group: &str,
    sender: Sender<'_>,
    offsets: &BTreeMap<TopicPartition, Committed>,
) -> Result<PerPartition<()>, ClientError> {
    let mut altered = PerPartition::new();
    for part in parts(offsets) {
        let deadline = cluster.deadline();
        let outcome = cluster.with(Target::Coordinator(group), deadline, |connection| {
            commit(connection, group, sender, &part, deadline, &mut altered)
        });
        match outcome {
            Err(ClientError::Stopped) if altered.is_empty() => return Err(ClientError::Stopped),
            Err(error) => {
                refuse_others(&mut altered, offsets, |_| error.clone());
                return Ok(altered);
            }
            Ok(()) => {}
        }
    }
    refuse_others(&mut altered, offsets, |one| ClientError::Incomplete {
        what: "OffsetCommit".to_owned(),
        lacks: one.to_string(),
    });
    Ok(altered)
}

/// Adds an error for each offset without a result.
fn refuse_others(
    altered: &mut PerPartition<()>,
    offsets: &BTreeMap<TopicPartition, Committed>,
    error: impl Fn(&TopicPartition) -> ClientError,
) {
    for one in offsets.keys() {
        if !altered.contains_key(one) {
            altered.insert(one.clone(), Err(error(one)));
        }
    }
}

type Part<'a> = Vec<(&'a TopicPartition, &'a Committed)>;

fn parts(offsets: &BTreeMap<TopicPartition, Committed>) -> Vec<Part<'_>> {
    let mut parts: Vec<Part<'_>> = Vec::new();
    let mut bytes = 0;
    for entry in offsets {
        bytes += entry.1.metadata.len();
        match parts.last_mut() {
            Some(part) if part.len() < PARTITIONS_A_REQUEST && bytes <= METADATA_A_REQUEST_BYTES => {
                part.push(entry);
            }
            _ => {
                bytes = entry.1.metadata.len();
                parts.push(vec![entry]);
            }
        }
    }
    parts
}

fn commit(
    connection: &mut Connection,
    group: &str,
    sender: Sender<'_>,
    part: &Part<'_>,
    deadline: Deadline,
    altered: &mut PerPartition<()>,
) -> Result<(), ClientError> {
    let version = match sender {
        Sender::Retaining(_) => connection.version_up_to(ApiKey::OffsetCommit, RETENTION_VERSION_MAX)?,
        Sender::Outside(_) | Sender::Member(..) => connection.version(ApiKey::OffsetCommit)?,
    };
    let mut topics = Vec::new();
    for (name, of_it) in by_topic(part.iter().copied()) {
        let partitions = of_it.into_iter().map(|(index, committed)| committed.in_request(index));
        topics.push(OffsetCommitRequestTopic {
            name,
            partitions: partitions.collect(),
            ..Default::default()
        });
    }
    let mut request = OffsetCommitRequest { group_id: group, topics, ..OffsetCommitRequest::default() };
    let removal = match sender {
        Sender::Outside(removal) => removal,
        Sender::Retaining(retention_ms) => {
            request.retention_time_ms = retention_ms;
            None
        }
        Sender::Member(id, generation) => {
            (request.member_id, request.generation_id_or_member_epoch) = (id, generation);
            None
        }
    };
    let answer: OffsetCommitResponse<'_> =
        call_after(connection, (group, removal), &request, version, deadline)?.decode()?;
    let mut transient = None;
    for topic in &answer.topics {
        for one in &topic.partitions {
            let place = TopicPartition::new(topic.name, PartitionIndex(one.partition_index));
            let outcome = ClientError::of_code(place.to_string(), one.error_code, None);
            if let Err(error) = &outcome
                && is_of_the_whole(error)
            {
                transient.get_or_insert_with(|| error.clone());
            }
            altered.insert(place, outcome);
        }
    }
    transient.map_or(Ok(()), Err)
}

/// Whether the whole request can be repeated, because the coordinator has changed or is not ready yet.
fn is_of_the_whole(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
        )
    )
}
