//! Joins a generation of a group: JoinGroup, the assignment if this member is the leader, and SyncGroup.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_model::{Generation, PartitionIndex};
use milepost_records::consumer_protocol::{
    AssignedTopic, Assignment, encode_subscription, subscribed_topics,
};
use milepost_records::{DecodeError, EncodeError};
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use milepost_wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};
use milepost_wire::{ApiKey, ErrorCode};

use super::assignor::{self, Assignments, Subscriptions};
use super::{GroupOptions, wire_ms};
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::topic_partition::TopicPartition;

/// The protocol type of consumer groups.
const CONSUMERS: &str = "consumer";
/// The maximum duration of a rebalance. It depends on the slowest member, which may be another program.
const JOIN_TIMEOUT: Duration = Duration::from_secs(600);
/// How many normal refusals a member answers at once. After that it pauses before each attempt, because the
/// coordinator may refuse it for ever.
const REFUSALS_AT_ONCE: u32 = 10;
/// The maximum size of all assignments that a leader sends. Brokers store them in one record.
const ASSIGNMENTS_BYTES_MAX: usize = 16 << 20;

/// The membership in a generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Membership {
    /// The generation.
    pub(super) generation: Generation,
    /// The member id from the coordinator.
    pub(super) member_id: String,
    /// The assigned partitions.
    pub(super) partitions: Vec<TopicPartition>,
}

/// The answer to JoinGroup after a rebalance.
struct Joined {
    generation: Generation,
    member_id: String,
    protocol: String,
    /// The subscriptions of all members, if this one is the leader.
    subscriptions: Option<Subscriptions>,
}

/// How one attempt to join has ended, unless its error is final.
enum Attempt {
    Joined(Membership),
    /// The coordinator asks the member to join again with this member id, which is a normal step of the
    /// protocol.
    Rejoin(String),
    /// A temporary error, such as a coordinator that has moved.
    Failed(ClientError),
}

/// The coordinator's answer to JoinGroup or SyncGroup, unless it is an error.
enum Step<T> {
    Accepted(T),
    /// The member must join again with this member id.
    Rejoin(String),
}

/// Joins the next generation with this member id, or as a new member if it is empty. The id is updated at
/// once, so that a member that stops waiting can still leave.
pub(super) fn join(
    cluster: &mut Cluster,
    options: &GroupOptions,
    topics: &[String],
    member_id: &mut String,
) -> Result<Membership, ClientError> {
    let deadline = Deadline::after(cluster.clock(), JOIN_TIMEOUT);
    // Temporary errors must end within the time of an operation. Waiting for other members may take longer.
    let mut retry_deadline = cluster.deadline();
    let mut retry_backoff = Backoff::default();
    let mut backoff = Backoff::default();
    let mut refusals = 0;
    loop {
        match attempt(cluster, options, topics, member_id, deadline)? {
            Attempt::Joined(membership) => {
                member_id.clone_from(&membership.member_id);
                return Ok(membership);
            }
            Attempt::Rejoin(id) => {
                *member_id = id;
                refusals += 1;
                if refusals > REFUSALS_AT_ONCE {
                    let error = ClientError::refused(group(options), ErrorCode::RebalanceInProgress, None);
                    backoff.wait(deadline, cluster.options(), error)?;
                }
                retry_deadline = cluster.deadline();
                retry_backoff = Backoff::default();
            }
            Attempt::Failed(error) => {
                cluster.forget(Target::Coordinator(&options.group));
                retry_backoff.wait(retry_deadline, cluster.options(), error)?;
            }
        }
    }
}

/// Sends JoinGroup, assigns the partitions if this member is the leader, and sends SyncGroup. An `Err` is
/// final.
fn attempt(
    cluster: &mut Cluster,
    options: &GroupOptions,
    topics: &[String],
    member_id: &str,
    deadline: Deadline,
) -> Result<Attempt, ClientError> {
    let target = Target::Coordinator(&options.group);
    let joined = cluster
        .connection(target, deadline)
        .and_then(|connection| join_once(connection, options, topics, member_id, deadline));
    let joined = match joined {
        Ok(Step::Accepted(joined)) => joined,
        Ok(Step::Rejoin(id)) => return Ok(Attempt::Rejoin(id)),
        Err(error) if error.is_transient() => return Ok(Attempt::Failed(error)),
        Err(error) => return Err(error),
    };

    let assignments = match &joined.subscriptions {
        Some(subscriptions) => assign_partitions(cluster, subscriptions)?,
        None => Assignments::new(),
    };

    let synced = cluster
        .connection(target, deadline)
        .and_then(|connection| sync_once(connection, options, &joined, &assignments, deadline));
    match synced {
        Ok(Step::Accepted(partitions)) => Ok(Attempt::Joined(Membership {
            generation: joined.generation,
            member_id: joined.member_id,
            partitions,
        })),
        Ok(Step::Rejoin(id)) => Ok(Attempt::Rejoin(id)),
        Err(error) if error.is_transient() => Ok(Attempt::Failed(error)),
        Err(error) => Err(error),
    }
}

/// The member id for the next attempt, or `None` if the code is a real error. `given` is the id in the
/// coordinator's answer.
fn next_member_id(code: ErrorCode, given: &str, current: &str) -> Option<String> {
    match code {
        ErrorCode::MemberIdRequired => Some(given.to_owned()),
        ErrorCode::UnknownMemberId => Some(String::new()),
        ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => Some(current.to_owned()),
        _ => None,
    }
}

fn join_once(
    connection: &mut Connection,
    options: &GroupOptions,
    topics: &[String],
    member_id: &str,
    deadline: Deadline,
) -> Result<Step<Joined>, ClientError> {
    let version = connection.version(ApiKey::JoinGroup)?;
    let metadata =
        encode_subscription(topics.iter().map(String::as_str)).map_err(|error| unwritable(&error))?;
    let request = JoinGroupRequest {
        group_id: &options.group,
        session_timeout_ms: wire_ms(options.session_timeout),
        rebalance_timeout_ms: wire_ms(options.rebalance_timeout),
        member_id,
        protocol_type: CONSUMERS,
        protocols: vec![JoinGroupRequestProtocol { name: assignor::NAME, metadata: &metadata }],
        ..JoinGroupRequest::default()
    };
    let answer: JoinGroupResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    if answer.error_code != ErrorCode::None {
        return match next_member_id(answer.error_code, answer.member_id, member_id) {
            Some(id) => Ok(Step::Rejoin(id)),
            None => Err(ClientError::refused(group(options), answer.error_code, None)),
        };
    }

    let is_leader = answer.leader == answer.member_id;
    let subscriptions = if is_leader {
        Some(read_subscriptions(&answer).map_err(|error| unreadable(options, &error))?)
    } else {
        None
    };
    Ok(Step::Accepted(Joined {
        generation: Generation(answer.generation_id),
        member_id: answer.member_id.to_owned(),
        protocol: answer.protocol_name.unwrap_or(assignor::NAME).to_owned(),
        subscriptions,
    }))
}

fn read_subscriptions(answer: &JoinGroupResponse<'_>) -> Result<Subscriptions, DecodeError> {
    let mut subscriptions = Subscriptions::new();
    for member in &answer.members {
        let topics = subscribed_topics(member.metadata)?;
        subscriptions.insert(member.member_id.to_owned(), topics.into_iter().map(str::to_owned).collect());
    }
    Ok(subscriptions)
}

/// Does the leader's work: looks up the subscribed topics, and assigns the partitions of those that exist.
fn assign_partitions(
    cluster: &mut Cluster,
    subscriptions: &Subscriptions,
) -> Result<Assignments, ClientError> {
    let mut names: Vec<&str> = subscriptions.values().flatten().map(String::as_str).collect();
    names.sort_unstable();
    names.dedup();
    let metadata = cluster.metadata(Some(&names))?;
    let existing = metadata.topics.iter().filter(|topic| topic.error == ErrorCode::None);
    let partitions: BTreeMap<String, usize> =
        existing.map(|topic| (topic.name.clone(), topic.partitions.len())).collect();
    Ok(assignor::assign(subscriptions, &partitions))
}

fn sync_once(
    connection: &mut Connection,
    options: &GroupOptions,
    joined: &Joined,
    assignments: &Assignments,
    deadline: Deadline,
) -> Result<Step<Vec<TopicPartition>>, ClientError> {
    let version = connection.version(ApiKey::SyncGroup)?;
    let assignments = encode_assignments(options, assignments)?;
    let request = SyncGroupRequest {
        group_id: &options.group,
        generation_id: joined.generation.0,
        member_id: &joined.member_id,
        protocol_type: Some(CONSUMERS),
        protocol_name: Some(&joined.protocol),
        assignments: assignments
            .iter()
            .map(|(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment })
            .collect(),
        ..SyncGroupRequest::default()
    };
    let answer: SyncGroupResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    if answer.error_code != ErrorCode::None {
        return match next_member_id(answer.error_code, "", &joined.member_id) {
            Some(id) => Ok(Step::Rejoin(id)),
            None => Err(ClientError::refused(group(options), answer.error_code, None)),
        };
    }
    let assignment = Assignment::decode(answer.assignment).map_err(|error| unreadable(options, &error))?;
    let mut partitions = Vec::new();
    for topic in &assignment.partitions {
        partitions.extend(topic.partitions.iter().map(|index| TopicPartition::new(topic.topic, *index)));
    }
    partitions.sort();
    Ok(Step::Accepted(partitions))
}

fn encode_assignments<'a>(
    options: &GroupOptions,
    assignments: &'a Assignments,
) -> Result<Vec<(&'a str, Vec<u8>)>, ClientError> {
    let assigned = |(topic, partitions): (&'a String, &Vec<PartitionIndex>)| AssignedTopic {
        topic,
        partitions: partitions.clone(),
    };
    let mut encoded = Vec::with_capacity(assignments.len());
    for (member, member_topics) in assignments {
        let partitions = member_topics.iter().map(assigned).collect();
        let assignment = Assignment { partitions, user_data: None };
        encoded.push((member.as_str(), assignment.encode().map_err(|error| unwritable(&error))?));
    }
    let bytes: usize = encoded.iter().map(|(_, assignment)| assignment.len()).sum();
    if bytes > ASSIGNMENTS_BYTES_MAX {
        return Err(ClientError::refused(group(options), ErrorCode::MessageTooLarge, None));
    }
    Ok(encoded)
}

fn group(options: &GroupOptions) -> String {
    format!("group {}", options.group)
}

fn unwritable(error: &EncodeError) -> ClientError {
    ClientError::refused("JoinGroup", ErrorCode::InvalidRequest, Some(&error.to_string()))
}

fn unreadable(options: &GroupOptions, error: &DecodeError) -> ClientError {
    let message = format!("cannot read the subscription of another member: {error}");
    ClientError::refused(group(options), ErrorCode::InconsistentGroupProtocol, Some(&message))
}
