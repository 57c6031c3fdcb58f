//! Lists all groups of a cluster. Every broker returns the groups that it coordinates.

use std::collections::{BTreeMap, BTreeSet};

use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::{ApiKey, ErrorCode};

use super::GroupKind;
use super::commits::committed;
use crate::address::Address;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Target};
use crate::committed_offset::Pending;
use crate::connection::Connection;
use crate::coordinators;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::history::is_milepost;
use crate::metadata::{self, Broker, Metadata, OFFSETS_TOPIC, TopicMetadata};

/// The first version that filters by state and returns states.
const STATES_FROM: i16 = 4;
/// The first version that filters by type and returns types.
const TYPES_FROM: i16 = 5;
/// The group about which a client asks if it knows no other. It need not exist.
const PROBE_GROUP: &str = "milepost-probe";

/// The groups to list. An empty list matches all.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// States, with Kafka's names in upper or lower case.
    pub states: Vec<String>,
    /// Types, with Kafka's names in upper or lower case.
    pub kinds: Vec<String>,
}

/// A group in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// The group id.
    pub group: String,
    /// Its type, if the broker reports it or has only one.
    pub kind: Option<GroupKind>,
    /// The protocol type of its members: `consumer`, `connect`, …; empty for a group with committed offsets
    /// alone.
    pub protocol_type: String,
    /// Its state, if the broker reports it.
    pub state: Option<String>,
    /// The address of its coordinator.
    pub coordinator: Address,
}

/// The answers of all brokers.
#[derive(Debug, Default)]
pub struct Listed {
    /// The groups, by id.
    pub groups: BTreeMap<String, GroupListing>,
    /// Why groups may be missing: a broker has not listed its groups, or some have no coordinator.
    pub refused: Vec<ClientError>,
}

/// Asks all brokers at the same time. If one does not answer, only its own groups are missing. In a cluster
/// of milepost, only the owner of the journal is asked.
///
/// # Errors
/// If the cluster does not answer at all.
pub fn list(cluster: &mut Cluster, filter: &ListFilter) -> Result<Listed, ClientError> {
    let deadline = cluster.deadline();
    let is_milepost_cluster =
        cluster.with(Target::Any, deadline, |connection| Ok(connection.has(ApiKey::DescribeServers)))?;
    let listed = if is_milepost_cluster {
        await_brokers(cluster, &[], deadline)?;
        ask_owner(cluster, filter, deadline)?
    } else if is_milepost(cluster)? {
        let brokers = await_brokers(cluster, &[], deadline)?.brokers;
        ask_each(cluster, &brokers, filter, deadline)?
    } else {
        ask_kafka(cluster, filter, deadline)?
    };

    if let Some(group) = listed.groups.keys().next() {
        cluster.listed_group = Some(group.clone());
    }
    for group in listed.groups.values() {
        cluster.remember_coordinator(&group.group, &group.coordinator);
    }
    Ok(listed)
}

/// Asks the brokers of a Kafka cluster, and notices the groups that no broker coordinates.
fn ask_kafka(cluster: &mut Cluster, filter: &ListFilter, deadline: Deadline) -> Result<Listed, ClientError> {
    // Brokers log each denied request, so a hidden topic is not requested with every list.
    let was_hidden = cluster.expected_groups.is_some();
    let topics: &[&str] = if was_hidden { &[] } else { &[OFFSETS_TOPIC] };
    let mut metadata = await_brokers(cluster, topics, deadline)?;
    let mut listed = ask_each(cluster, &metadata.brokers, filter, deadline)?;
    if listed.groups.is_empty() && listed.refused.is_empty() {
        listed = confirm_empty_list(cluster, &mut metadata, filter)?;
    }

    if let Ok(topic) = metadata.existing_topic(OFFSETS_TOPIC) {
        listed.refused.extend(check_leaders(&metadata, topic).err());
    } else if was_hidden || offsets_topic_has_error(&metadata, ErrorCode::TopicAuthorizationFailed) {
        check_vanished_groups(cluster, &mut listed)?;
    }
    Ok(listed)
}

fn offsets_topic_has_error(metadata: &Metadata, code: ErrorCode) -> bool {
    metadata.topic(OFFSETS_TOPIC).is_some_and(|topic| topic.error == code)
}

/// Checks that each partition of `__consumer_offsets` has a leader. Otherwise no broker lists its groups.
fn check_leaders(metadata: &Metadata, offsets_topic: &TopicMetadata) -> Result<(), ClientError> {
    let leaderless: Vec<String> = offsets_topic
        .partitions
        .iter()
        .filter(|partition| metadata.leader(OFFSETS_TOPIC, partition.index).is_err())
        .map(|partition| partition.index.to_string())
        .collect();
    if leaderless.is_empty() {
        return Ok(());
    }
    let what = format!("groups in {OFFSETS_TOPIC}:{}", leaderless.join(","));
    Err(ClientError::refused(what, ErrorCode::CoordinatorNotAvailable, None))
}

/// Adds an error to the list if a group of an earlier list is missing and has no coordinator. A deleted group
/// still has one. To a user who may not describe `__consumer_offsets`, only this shows an offline partition.
fn check_vanished_groups(cluster: &mut Cluster, listed: &mut Listed) -> Result<(), ClientError> {
    let mut vanished = cluster.expected_groups.clone().unwrap_or_default();
    vanished.retain(|group| !listed.groups.contains_key(group));

    // While a broker does not answer, all vanished groups stay expected, because they may be its groups.
    if !vanished.is_empty() && listed.refused.is_empty() {
        let names: Vec<&str> = vanished.iter().map(String::as_str).collect();
        let deadline = cluster.deadline();
        let mut found = cluster
            .with(Target::Any, deadline, |connection| coordinators::find(connection, &names, deadline))?;
        found.retain(|_, coordinator| coordinator.as_ref().is_err_and(ClientError::is_transient));
        vanished.retain(|group| found.contains_key(group));
        listed.refused.extend(found.into_values().find_map(Result::err));
    }

    let expected: BTreeSet<String> = listed.groups.keys().cloned().chain(vanished).collect();
    cluster.expected_groups = Some(expected);
    Ok(())
}

/// Lists the groups again once a coordinator is ready, and renews `metadata`. A Kafka broker that has just
/// started lists no groups, without an error. Only a request about one group gets `NOT_COORDINATOR` then, and
/// so waits.
fn confirm_empty_list(
    cluster: &mut Cluster,
    metadata: &mut Metadata,
    filter: &ListFilter,
) -> Result<Listed, ClientError> {
    // A cluster without the topic has no groups, and a request about a group would create the topic.
    if offsets_topic_has_error(metadata, ErrorCode::UnknownTopicOrPartition) {
        return Ok(Listed::default());
    }

    let group = cluster.listed_group.clone().unwrap_or_else(|| PROBE_GROUP.to_owned());
    let answer = committed(cluster, &[&group], Pending::Passed)?.remove(&group);
    if let Some(Err(error)) = answer
        && error.is_transient()
    {
        return Ok(Listed { refused: vec![error], ..Listed::default() });
    }

    // Partitions may have got their leaders during the wait.
    if metadata.existing_topic(OFFSETS_TOPIC).is_ok() {
        *metadata = await_brokers(cluster, &[OFFSETS_TOPIC], cluster.deadline())?;
    }
    // If the user may not describe the group, nothing but a second list can tell.
    ask_each(cluster, &metadata.brokers, filter, cluster.deadline())
}

/// Returns the metadata of these topics once it names brokers. A starting broker with ZooKeeper names none
/// until its controller has reached it, which must not look like a cluster without groups.
fn await_brokers(
    cluster: &mut Cluster,
    topics: &[&str],
    deadline: Deadline,
) -> Result<Metadata, ClientError> {
    let mut backoff = Backoff::default();
    loop {
        let metadata = cluster.metadata(Some(topics))?;
        if !metadata.brokers.is_empty() {
            return Ok(metadata);
        }
        cluster.forget(Target::Any);
        let error = ClientError::refused("the cluster is starting", ErrorCode::BrokerNotAvailable, None);
        backoff.wait(deadline, cluster.options(), error)?;
    }
}

/// Asks the owner of a milepost cluster's journal, which the metadata names as the controller.
fn ask_owner(cluster: &mut Cluster, filter: &ListFilter, deadline: Deadline) -> Result<Listed, ClientError> {
    let answer = cluster.with(Target::Controller, deadline, |connection| {
        let groups = ask(connection, filter, deadline)?;
        if !groups.is_empty() {
            return Ok(groups);
        }

        // A server that has just handed over lists nothing, so an empty list counts only if this server is
        // still the owner.
        let owner = metadata::ask(connection, Some(&[]), deadline)?.controller;
        if owner.is_some_and(|owner| owner != *connection.address()) {
            let what = format!("groups of {}", connection.address());
            return Err(ClientError::refused(what, ErrorCode::NotCoordinator, None));
        }
        Ok(groups)
    });
    let mut listed = Listed::default();
    match answer {
        Ok(groups) => {
            listed.groups.extend(groups.into_iter().map(|listing| (listing.group.clone(), listing)));
        }
        Err(ClientError::Stopped) => return Err(ClientError::Stopped),
        Err(error) => listed.refused.push(error),
    }
    Ok(listed)
}

/// Asks all brokers, and asks those with temporary errors again until the deadline.
fn ask_each(
    cluster: &mut Cluster,
    brokers: &[Broker],
    filter: &ListFilter,
    deadline: Deadline,
) -> Result<Listed, ClientError> {
    let until = cluster.silent_brokers.until(deadline, cluster.clock().instant());
    let mut backoff = Backoff::default();
    let mut pending: BTreeMap<Address, ()> =
        brokers.iter().map(|broker| (broker.address.clone(), ())).collect();
    let mut listed = Listed::default();
    while !pending.is_empty() {
        let answers = cluster.at_once(
            &pending,
            deadline,
            |connection, (), deadline, found: &mut Vec<GroupListing>| {
                *found = ask(connection, filter, deadline)?;
                Ok(())
            },
        )?;
        let mut failed = BTreeMap::new();
        for (address, (groups, outcome)) in pending.into_keys().zip(answers) {
            listed.groups.extend(groups.into_iter().map(|listing| (listing.group.clone(), listing)));
            match outcome {
                Err(error) if error.is_transient() => {
                    failed.insert(address, error);
                }
                Err(error) => listed.refused.push(error),
                Ok(()) => {}
            }
        }

        let Some(error) = failed.values().next().cloned() else { break };
        match backoff.wait(until, cluster.options(), error) {
            Ok(()) => pending = failed.into_keys().map(|address| (address, ())).collect(),
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            // There is no time for another round, so the groups of the failed brokers stay missing.
            Err(_) => {
                cluster.silent_brokers.give_up(cluster.clock().instant());
                listed.refused.extend(failed.into_values());
                break;
            }
        }
    }
    Ok(listed)
}

fn ask(
    connection: &mut Connection,
    filter: &ListFilter,
    deadline: Deadline,
) -> Result<Vec<GroupListing>, ClientError> {
    let version = connection.version(ApiKey::ListGroups)?;
    let address = connection.address().clone();
    let too_old = |what: &str| {
        Err(ClientError::refused(
            format!("{address} cannot filter groups by {what}"),
            ErrorCode::UnsupportedVersion,
            None,
        ))
    };
    if version < STATES_FROM && !filter.states.is_empty() {
        return too_old("state");
    }
    if version < TYPES_FROM && !filter.kinds.is_empty() {
        return too_old("type");
    }
    // The other types of groups all came with ConsumerGroupHeartbeat or after it.
    let only_kind =
        if connection.has(ApiKey::ConsumerGroupHeartbeat) { None } else { Some(GroupKind::Classic) };
    let request = ListGroupsRequest {
        states_filter: filter.states.iter().map(String::as_str).collect(),
        types_filter: filter.kinds.iter().map(String::as_str).collect(),
    };
    let answer: ListGroupsResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    if answer.error_code != ErrorCode::None {
        return Err(ClientError::refused(format!("groups of {address}"), answer.error_code, None));
    }
    let groups = answer.groups.iter().map(|listing| GroupListing {
        group: listing.group_id.to_owned(),
        kind: if version >= TYPES_FROM {
            Some(GroupKind::from_name(listing.group_type))
        } else {
            only_kind.clone()
        },
        protocol_type: listing.protocol_type.to_owned(),
        state: (version >= STATES_FROM).then(|| listing.group_state.to_owned()),
        coordinator: address.clone(),
    });
    Ok(groups.collect())
}
