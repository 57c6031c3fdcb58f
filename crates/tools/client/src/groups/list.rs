//! Lists all groups of a cluster. Every broker returns the groups that it coordinates.

use std::collections::{BTreeMap, BTreeSet};

use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::{ApiKey, ErrorCode};

use super::list_inputs::ListFilter;
use super::{GroupKind, unlisted};
use crate::address::Address;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::history::is_milepost;
use crate::metadata::{self, Broker, Metadata, OFFSETS_TOPIC};

/// The first version that filters by state and returns states.
const STATES_FROM: i16 = 4;
/// The first version that filters by type and returns types.
const TYPES_FROM: i16 = 5;
/// Bounds the vanished groups that pile up while a broker refuses every list.
const MISSING_GROUPS_MAX: usize = 100_000;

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
    /// Whether the user's ACLs kept the client from checking that every coordinator was ready.
    pub is_unconfirmed: bool,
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
        let metadata = await_brokers(cluster, &[], deadline)?;
        ask_each(cluster, &metadata.brokers, filter, deadline)?
    } else {
        ask_kafka(cluster, filter, deadline)?
    };

    for group in listed.groups.values() {
        cluster.remember_coordinator(&group.group, &group.coordinator);
    }
    Ok(listed)
}

/// Asks the brokers of a Kafka cluster, and asks again if they may have left groups out. See [`unlisted`].
fn ask_kafka(cluster: &mut Cluster, filter: &ListFilter, deadline: Deadline) -> Result<Listed, ClientError> {
    let metadata = offsets_topic_metadata(cluster, deadline)?;
    let mut listed = ask_each(cluster, &metadata.brokers, filter, deadline)?;
    // A cluster that lists nothing may be starting, so it gets time to elect its leaders.
    if !listed.groups.is_empty() {
        listed.refused.extend(check_leaders(&metadata).err());
    }

    let expected = cluster.known().earlier_lists.expected.get(filter).cloned();
    let is_first_list = expected.is_none();
    let mut names_to_check: BTreeSet<String> =
        expected.into_iter().flatten().filter(|name| !listed.groups.contains_key(name)).collect();
    let seems_empty = listed.groups.is_empty() && listed.refused.is_empty();
    if is_first_list || seems_empty {
        match unlisted::probes(cluster, &metadata, &listed.groups.keys().cloned().collect())? {
            Some(probes) => names_to_check.extend(probes),
            None => listed.is_unconfirmed = true,
        }
    }

    let may_lack_groups = listed.is_unconfirmed || !names_to_check.is_empty();
    if may_lack_groups && listed.refused.is_empty() {
        match list_again(cluster, &names_to_check, filter, &mut listed) {
            Ok(()) => {}
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => listed.refused.push(error),
        }
    }

    let mut expected: BTreeSet<String> = listed.groups.keys().cloned().collect();
    if !listed.refused.is_empty() {
        expected.extend(names_to_check.into_iter().take(MISSING_GROUPS_MAX));
    }
    cluster.known().earlier_lists.expected.insert(filter.clone(), expected);
    Ok(listed)
}

/// Returns the brokers, and `__consumer_offsets` if the user may describe it.
fn offsets_topic_metadata(cluster: &mut Cluster, deadline: Deadline) -> Result<Metadata, ClientError> {
    // Brokers log each denied request, so a hidden topic is not requested with every list.
    let topics: &[&str] = if cluster.known().earlier_lists.is_topic_hidden { &[] } else { &[OFFSETS_TOPIC] };
    let metadata = await_brokers(cluster, topics, deadline)?;
    if metadata.topic(OFFSETS_TOPIC).is_some_and(|topic| topic.error == ErrorCode::TopicAuthorizationFailed) {
        cluster.known().earlier_lists.is_topic_hidden = true;
    }
    Ok(metadata)
}

/// Waits for the coordinators of these names, and adds the groups that the brokers list then.
fn list_again(
    cluster: &mut Cluster,
    names: &BTreeSet<String>,
    filter: &ListFilter,
    listed: &mut Listed,
) -> Result<(), ClientError> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // The listed groups must not wait for an offline partition.
    if !listed.groups.is_empty() {
        unlisted::check_coordinators(cluster, &names)?;
    }
    unlisted::await_coordinators(cluster, &names)?;

    // Brokers may have joined during the wait.
    let metadata = offsets_topic_metadata(cluster, cluster.deadline())?;
    let second = ask_each(cluster, &metadata.brokers, filter, cluster.deadline())?;
    listed.groups.extend(second.groups);
    listed.refused.extend(second.refused);
    check_leaders(&metadata)
}

/// Checks that each partition of `__consumer_offsets` has a leader. Otherwise no broker lists its groups.
fn check_leaders(metadata: &Metadata) -> Result<(), ClientError> {
    // The topic may be hidden, or not exist yet.
    let Ok(offsets_topic) = metadata.existing_topic(OFFSETS_TOPIC) else { return Ok(()) };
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
    let until = cluster.known().silent_brokers.until(deadline, cluster.clock().instant());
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
                cluster.known().silent_brokers.give_up(cluster.clock().instant());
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
