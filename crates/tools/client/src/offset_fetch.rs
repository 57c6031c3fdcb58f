//! OffsetFetch in all its versions: the committed offsets of groups, for all modules of this crate.
//!
//! It does not interpret the answer: each partition has its offset, no offset, or its
//! error. `group` and `groups` call it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::committed_offset::{Committed, Pending};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::groups::PerGroup;
use crate::sentinel::non_negative;
use crate::topic_partition::{TopicPartition, by_topic};

/// The first version in which null means all topics.
const ALL_TOPICS_FROM: i16 = 2;
/// The first version in which the broker can refuse offsets with an open transaction.
const STABLE_FROM: i16 = 7;
/// The first version with several groups in one request.
const GROUPS_FROM: i16 = 8;
/// The number of groups in one request. A group may have thousands of partitions, and the answer is one
/// frame.
const GROUPS_PER_REQUEST: usize = 50;

/// The result for each partition; `None` if no offset is committed.
pub(crate) type Offsets = BTreeMap<TopicPartition, Result<Option<Committed>, ClientError>>;

/// The partitions of a group to request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wanted<'a> {
    /// All partitions with a committed offset.
    All,
    /// These partitions.
    Named(&'a [TopicPartition]),
}

/// Requests groups from their coordinator.
pub(crate) fn ask(
    connection: &mut Connection,
    groups: &[&str],
    wanted: Wanted<'_>,
    pending: Pending,
    deadline: Deadline,
    found: &mut PerGroup<Offsets>,
) -> Result<(), ClientError> {
    let count = send(connection, groups, wanted, pending, deadline)?;
    receive(connection, count, groups, wanted, deadline, found)
}

/// Sends the requests of [`ask`], and returns their number.
pub(crate) fn send(
    connection: &mut Connection,
    groups: &[&str],
    wanted: Wanted<'_>,
    pending: Pending,
    deadline: Deadline,
) -> Result<usize, ClientError> {
    let version = connection.version(ApiKey::OffsetFetch)?;
    if version < ALL_TOPICS_FROM && matches!(wanted, Wanted::All) {
        let what = format!("{} cannot list all offsets of a group", connection.address());
        return Err(ClientError::refused(what, ErrorCode::UnsupportedVersion, None));
    }
    let require_stable = version >= STABLE_FROM && pending == Pending::Refused;
    let names = partitions_by_topic(wanted);
    if version >= GROUPS_FROM {
        let requests = groups.chunks(GROUPS_PER_REQUEST).map(|part| OffsetFetchRequest {
            groups: part.iter().map(|group| group_request(group, names.as_deref())).collect(),
            require_stable,
            ..OffsetFetchRequest::default()
        });
        return connection.send_each(requests, deadline);
    }
    let requests = groups.iter().map(|group| OffsetFetchRequest {
        group_id: group,
        topics: names.as_deref().map(topics_of_one_group),
        require_stable,
        ..OffsetFetchRequest::default()
    });
    connection.send_each(requests, deadline)
}

/// Receives the answers to [`send`].
pub(crate) fn receive(
    connection: &mut Connection,
    count: usize,
    groups: &[&str],
    wanted: Wanted<'_>,
    deadline: Deadline,
    found: &mut PerGroup<Offsets>,
) -> Result<(), ClientError> {
    let has_groups = connection.version(ApiKey::OffsetFetch)? >= GROUPS_FROM;
    // The answers have the order of the requests.
    let mut asked = groups.iter();
    connection.receive_each(count, deadline, |answer| {
        let answer = answer.decode()?;
        if has_groups {
            read_groups(&answer, wanted, found);
        } else if let Some(group) = asked.next() {
            found.insert((*group).to_owned(), read_single_group(&answer, group, wanted));
        }
        Ok(())
    })
}

/// The partitions by topic; `None` means all.
fn partitions_by_topic(wanted: Wanted<'_>) -> Option<Vec<(&str, Vec<i32>)>> {
    let Wanted::Named(partitions) = wanted else { return None };
    let topics = by_topic(partitions.iter().map(|partition| (partition, ())));
    let indexes =
        |partitions: Vec<(PartitionIndex, ())>| partitions.into_iter().map(|(index, ())| index.0).collect();
    Some(topics.into_iter().map(|(name, partitions)| (name, indexes(partitions))).collect())
}

fn group_request<'a>(
    group_id: &'a str,
    names: Option<&[(&'a str, Vec<i32>)]>,
) -> OffsetFetchRequestGroup<'a> {
    let topic = |(name, indexes): &(&'a str, Vec<i32>)| OffsetFetchRequestTopics {
        name,
        partition_indexes: indexes.clone(),
        ..OffsetFetchRequestTopics::default()
    };
    OffsetFetchRequestGroup {
        group_id,
        topics: names.map(|names| names.iter().map(topic).collect()),
        ..OffsetFetchRequestGroup::default()
    }
}

fn topics_of_one_group<'a>(names: &[(&'a str, Vec<i32>)]) -> Vec<OffsetFetchRequestTopic<'a>> {
    let topic = |(name, indexes): &(&'a str, Vec<i32>)| OffsetFetchRequestTopic {
        name,
        partition_indexes: indexes.clone(),
    };
    names.iter().map(topic).collect()
}

/// The result for a group with an error. Kafka answers for a group that does not exist with no offsets, other
/// brokers with an error.
fn offsets_after_error(group: &str, code: ErrorCode, wanted: Wanted<'_>) -> Result<Offsets, ClientError> {
    match (code, wanted) {
        (ErrorCode::GroupIdNotFound, Wanted::All) => Ok(Offsets::new()),
        (ErrorCode::GroupIdNotFound, Wanted::Named(partitions)) => {
            Ok(partitions.iter().map(|partition| (partition.clone(), Ok(None))).collect())
        }
        _ => Err(ClientError::refused(format!("offsets of group {group}"), code, None)),
    }
}

/// Reads a response of a version that has several groups.
fn read_groups(answer: &OffsetFetchResponse<'_>, wanted: Wanted<'_>, found: &mut PerGroup<Offsets>) {
    // The groups share the names of their topics, which saves memory and comparisons.
    let mut names: BTreeSet<Arc<str>> = BTreeSet::new();
    for group in &answer.groups {
        let outcome = match group.error_code {
            ErrorCode::None => {
                let mut offsets = Offsets::new();
                for topic in &group.topics {
                    let name = names.get(topic.name).cloned().unwrap_or_else(|| topic.name.into());
                    names.insert(Arc::clone(&name));
                    for result in &topic.partitions {
                        let partition =
                            TopicPartition::new(Arc::clone(&name), PartitionIndex(result.partition_index));
                        let committed = read_committed(
                            result.committed_offset,
                            result.committed_leader_epoch,
                            result.metadata,
                        );
                        insert_offset(&mut offsets, partition, result.error_code, committed);
                    }
                }
                Ok(offsets)
            }
            code => offsets_after_error(group.group_id, code, wanted),
        };
        found.insert(group.group_id.to_owned(), outcome);
    }
}

/// Reads a response of a version that has only one group.
fn read_single_group(
    answer: &OffsetFetchResponse<'_>,
    group: &str,
    wanted: Wanted<'_>,
) -> Result<Offsets, ClientError> {
    if answer.error_code != ErrorCode::None {
        return offsets_after_error(group, answer.error_code, wanted);
    }
    let mut offsets = Offsets::new();
    for topic in &answer.topics {
        for result in &topic.partitions {
            let partition = TopicPartition::new(topic.name, PartitionIndex(result.partition_index));
            let committed =
                read_committed(result.committed_offset, result.committed_leader_epoch, result.metadata);
            insert_offset(&mut offsets, partition, result.error_code, committed);
        }
    }
    Ok(offsets)
}

/// Returns `None` for a negative offset, which means that nothing is committed.
fn read_committed(offset: i64, leader_epoch: i32, metadata: Option<&str>) -> Option<Committed> {
    Some(Committed {
        offset: Offset(non_negative(offset)?),
        leader_epoch: non_negative(leader_epoch).map(LeaderEpoch),
        metadata: metadata.unwrap_or_default().to_owned(),
    })
}

fn insert_offset(
    offsets: &mut Offsets,
    partition: TopicPartition,
    code: ErrorCode,
    committed: Option<Committed>,
) {
    let outcome = match code {
        ErrorCode::None => Ok(committed),
        ErrorCode::GroupIdNotFound => Ok(None),
        code => Err(ClientError::refused(partition.to_string(), code, None)),
    };
    offsets.insert(partition, outcome);
}
