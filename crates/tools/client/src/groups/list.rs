//! Lists all groups of a cluster. Every broker returns the groups that it coordinates.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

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
use crate::metadata::{self, Metadata, OFFSETS_TOPIC};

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

impl Listed {
    /// Adds later answers, which replace what is known of their groups.
    fn add(&mut self, later: Self) {
        self.groups.extend(later.groups);
        self.refused.extend(later.refused);
        self.is_unconfirmed |= later.is_unconfirmed;
    }
}

/// Asks all brokers at the same time. If one does not answer, only its own groups are missing. In a cluster
/// of milepost, only the owner of the journal is asked.
///
/// # Errors
/// If the cluster does not answer at all.
pub fn list(cluster: &mut Cluster, filter: &ListFilter) -> Result<Listed, ClientError> {
    list_with(cluster, filter, |error| error, |_, _| Ok(()))
}

/// Works like [`list`], and passes each group to `take` as soon as it is known. So the work on the groups
/// shares its round trips with the check for groups that a Kafka cluster has left out.
///
/// `take` is called with the groups of the first list, in the order of their names, and once more if the
/// check finds others. The result may have a later state of a group.
///
/// # Errors
/// The first error of `take`, or that the cluster does not answer at all.
pub fn list_with<E>(
    cluster: &mut Cluster,
    filter: &ListFilter,
    convert_error: impl Fn(ClientError) -> E,
    mut take: impl FnMut(&mut Cluster, &[&GroupListing]) -> Result<(), E>,
) -> Result<Listed, E> {
    let (mut listed, kafka_metadata) = first_list(cluster, filter).map_err(&convert_error)?;
    let first_groups = Vec::from_iter(listed.groups.values());
    remember_coordinators(cluster, &first_groups);
    let Some(metadata) = kafka_metadata else {
        take(cluster, &first_groups)?;
        return Ok(listed);
    };

    let second = thread::scope(|scope| {
        let second = cluster.spawn(scope, |cluster| look_for_unlisted(cluster, filter, &metadata, &listed));
        take(cluster, &first_groups)?;
        second.join().map_err(&convert_error)
    })?;
    let mut second_groups = Vec::from_iter(second.groups.values());
    remember_coordinators(cluster, &second_groups);
    second_groups.retain(|group| !listed.groups.contains_key(&group.group));
    if !second_groups.is_empty() {
        take(cluster, &second_groups)?;
    }
    listed.add(second);
    Ok(listed)
}

fn remember_coordinators(cluster: &mut Cluster, groups: &[&GroupListing]) {
    for group in groups {
        cluster.remember_coordinator(&group.group, &group.coordinator);
    }
}

/// Asks each broker once. Also returns the metadata of a Kafka cluster, whose list needs a check.
fn first_list(cluster: &mut Cluster, filter: &ListFilter) -> Result<(Listed, Option<Metadata>), ClientError> {
    let deadline = cluster.deadline();
    let is_milepost_cluster =
        cluster.with(Target::Any, deadline, |connection| Ok(connection.has(ApiKey::DescribeServers)))?;
    if is_milepost_cluster {
        await_brokers(cluster, &[], deadline)?;
        return Ok((ask_owner(cluster, filter, deadline)?, None));
    }
    if is_milepost(cluster)? {
        let metadata = await_brokers(cluster, &[], deadline)?;
        return Ok((ask_each(cluster, addresses(&metadata), filter, deadline)?, None));
    }

    let metadata = offsets_topic_metadata(cluster, deadline)?;
    let mut listed = ask_each(cluster, addresses(&metadata), filter, deadline)?;
    // A cluster that lists nothing may be starting, so it gets time to elect its leaders.
    if !listed.groups.is_empty() {
        listed.refused.extend(check_leaders(&metadata).err());
    }
    Ok((listed, Some(metadata)))
}

fn addresses(metadata: &Metadata) -> impl Iterator<Item = Address> {
    metadata.brokers.iter().map(|broker| broker.address.clone())
}

/// Asks the brokers of a Kafka cluster again if they may have left groups out of the `first` list, and
/// returns what must be added to it. See [`unlisted`].
fn look_for_unlisted(
    cluster: &mut Cluster,
    filter: &ListFilter,
    metadata: &Metadata,
    first: &Listed,
) -> Result<Listed, ClientError> {
    let mut second = Listed::default();
    let expected = cluster.known().earlier_lists.expected.get(filter).cloned();
    let is_first_list = expected.is_none();
    let mut names_to_check: BTreeSet<String> =
        expected.into_iter().flatten().filter(|name| !first.groups.contains_key(name)).collect();
    let seems_empty = first.groups.is_empty() && first.refused.is_empty();
    if is_first_list || seems_empty {
        match unlisted::probes(cluster, metadata, &first.groups.keys().cloned().collect())? {
            Some(probes) => names_to_check.extend(probes),
            None => second.is_unconfirmed = true,
        }
    }

    let may_lack_groups = second.is_unconfirmed || !names_to_check.is_empty();
    if may_lack_groups && first.refused.is_empty() {
        match list_again(cluster, &names_to_check, filter, first, &mut second) {
            Ok(()) => {}
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => second.refused.push(error),
        }
    }

    let mut expected: BTreeSet<String> = first.groups.keys().chain(second.groups.keys()).cloned().collect();
    if !first.refused.is_empty() || !second.refused.is_empty() {
        expected.extend(names_to_check.into_iter().take(MISSING_GROUPS_MAX));
    }
    cluster.known().earlier_lists.expected.insert(filter.clone(), expected);
    Ok(second)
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

/// Waits for the coordinators of these names, and adds to `second` the groups that the brokers list then.
fn list_again(
    cluster: &mut Cluster,
    names: &BTreeSet<String>,
    filter: &ListFilter,
    first: &Listed,
    second: &mut Listed,
) -> Result<(), ClientError> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // The listed groups must not wait for an offline partition.
    if !first.groups.is_empty() {
        unlisted::check_coordinators(cluster, &names)?;
    }
    let coordinators = unlisted::await_coordinators(cluster, &names)?;

    thread::scope(|scope| {
        // Brokers may have joined or left during the wait. The coordinators have just answered, so only the
        // other brokers need new metadata.
        let other_brokers = cluster.spawn(scope, |cluster| {
            cluster.stop_reusing_metadata();
            let metadata = offsets_topic_metadata(cluster, cluster.deadline())?;
            let others = addresses(&metadata).filter(|address| !coordinators.contains(address));
            let mut listed = ask_each(cluster, others, filter, cluster.deadline())?;
            listed.refused.extend(check_leaders(&metadata).err());
            Ok::<_, ClientError>(listed)
        });
        second.add(ask_each(cluster, coordinators.iter().cloned(), filter, cluster.deadline())?);
        second.add(other_brokers.join()?);
        Ok(())
    })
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
    brokers: impl IntoIterator<Item = Address>,
    filter: &ListFilter,
    deadline: Deadline,
) -> Result<Listed, ClientError> {
    let until = cluster.known().silent_brokers.until(deadline, cluster.clock());
    let mut backoff = Backoff::default();
    let mut pending: BTreeMap<Address, ()> = brokers.into_iter().map(|address| (address, ())).collect();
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
