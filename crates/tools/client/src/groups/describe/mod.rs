//! Describes groups with their members and assignments.

mod classic;
mod consumer;
mod share;
mod streams;
mod work;

use std::collections::{BTreeMap, BTreeSet};

use milepost_records::consumer_protocol::is_guest;
use milepost_wire::{ApiKey, ErrorCode};

pub use streams::{StreamsTopology, Subtopology};
pub use work::{ConnectWorker, ConnectorTasks, StreamsMember, StreamsTasks, Tasks, Work};

use super::each::{PerGroup, each_group};
use super::{Commits, GroupKind, Pending};
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::offset_fetch::{self, Wanted};
use crate::topic_partition::TopicPartition;

/// The number of groups in one request.
const GROUPS_PER_REQUEST: usize = 50;
/// So few groups are asked for as every kind at once.
const EVERY_KIND_GROUPS_MAX: usize = 10;
/// The protocol type of consumers, whose subscriptions and assignments have a known format.
const CONSUMER: &str = "consumer";
/// The protocol type of workers of Kafka Connect. Their group has no committed offsets.
const CONNECT: &str = milepost_records::connect_protocol::PROTOCOL_TYPE;
/// The state of a classic group that does not exist.
const DEAD: &str = "Dead";

/// Adds a broker's answer about one group to `found`. If the group is not of the requested kind, `found`
/// stays as it is.
fn record_outcome(
    found: &mut PerGroup<GroupDescription>,
    group: &str,
    code: ErrorCode,
    message: Option<&str>,
    describe: impl FnOnce() -> GroupDescription,
) {
    let outcome = match code {
        ErrorCode::None => Ok(describe()),
        // The group is of another kind or does not exist, or the broker does not support this kind. A group
        // of this kind cannot have an empty id.
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion | ErrorCode::InvalidGroupId => return,
        code => Err(ClientError::refused(group, code, message)),
    };
    found.insert(group.to_owned(), outcome);
}

/// The partitions of a member.
pub type Assigned = BTreeSet<TopicPartition>;

/// The description of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The protocol of the group.
    pub kind: GroupKind,
    /// Its state, with Kafka's name; `Dead` if the group does not exist.
    pub state: String,
    /// The protocol type of its members; empty for a group with committed offsets alone.
    pub protocol_type: String,
    /// The assignor, if it is known.
    pub assignor: String,
    /// The epochs, if the broker assigns the partitions: in a consumer, share or streams group.
    pub epochs: Option<GroupEpochs>,
    /// The topology of a streams group.
    pub topology: Option<StreamsTopology>,
    /// Its members, by id.
    pub members: Vec<MemberDescription>,
}

/// The epochs of a group whose partitions the broker assigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEpochs {
    /// The group epoch. It increases when members or their subscriptions change.
    pub group: i32,
    /// The epoch of the latest assignment.
    pub assignment: i32,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// Its id.
    pub member_id: String,
    /// The instance id of a static member.
    pub instance_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The address from which it connects.
    pub host: String,
    /// Its member epoch, if the broker assigns the partitions.
    pub epoch: Option<i32>,
    /// The topics that it subscribes to. `None` if unknown: the member uses a pattern or another protocol
    /// type, or the group is rebalancing.
    pub subscribed: Option<BTreeSet<String>>,
    /// Its assigned partitions.
    pub assigned: Assigned,
    /// Its target assignment, in a consumer or streams group.
    pub target: Option<Assigned>,
    /// Its other work, if it does more than read partitions.
    pub work: Option<Work>,
}

impl GroupDescription {
    /// Whether the group exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.state != DEAD
    }

    /// Whether the group has only committed offsets. It gets a protocol type from its first member, and keeps
    /// it.
    #[must_use]
    pub fn never_had_members(&self) -> bool {
        self.exists()
            && self.kind == GroupKind::Classic
            && self.protocol_type.is_empty()
            && self.members.is_empty()
    }

    /// The command of milepost that pauses the group, if there is one.
    #[must_use]
    pub fn guest(&self) -> Option<&MemberDescription> {
        self.members.iter().find(|member| is_guest(&member.member_id))
    }

    /// Its members without a guest.
    pub fn consumers(&self) -> impl Iterator<Item = &MemberDescription> {
        self.members.iter().filter(|member| !is_guest(&member.member_id))
    }

    /// Whether the members are workers of Kafka Connect.
    #[must_use]
    pub fn is_connect(&self) -> bool {
        self.protocol_type == CONNECT
    }

    /// The topics that at least one member subscribes to. `None` if they are unknown for any member.
    #[must_use]
    pub fn subscribed(&self) -> Option<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        for member in &self.members {
            all.extend(member.subscribed.clone()?);
        }
        Some(all)
    }
}

/// Describes groups of any protocol. A group that does not exist is `Dead`.
///
/// # Errors
/// If the cluster does not answer. Each group has its own error.
pub fn describe(cluster: &mut Cluster, groups: &[&str]) -> Result<PerGroup<GroupDescription>, ClientError> {
    each_group(cluster, groups, |connection, groups, deadline, found| {
        let mut described = PerGroup::new();
        let sent = send(connection, groups, deadline)?;
        receive(connection, sent, deadline, &mut described)?;
        ask_newer(connection, sent, deadline, &mut described)?;
        *found = described;
        Ok(())
    })
}

/// The description and the committed offsets of a group. Either may fail alone.
#[derive(Debug)]
pub struct GroupState {
    /// As [`describe`] returns it.
    pub description: Result<GroupDescription, ClientError>,
    /// If a transaction is open, these are the offsets from before it.
    pub commits: Result<Commits, ClientError>,
}

/// Describes groups, and asks for their offsets right behind that, in the same round trip. So a group that
/// is described without members has no later commit of a member.
///
/// # Errors
/// If the cluster does not answer.
pub fn states(cluster: &mut Cluster, groups: &[&str]) -> Result<BTreeMap<String, GroupState>, ClientError> {
    let answers = each_group(cluster, groups, |connection, groups, deadline, found| {
        let sent = send(connection, groups, deadline)?;
        let fetch_count = offset_fetch::send(connection, groups, Wanted::All, Pending::Passed, deadline)?;
        let mut described = PerGroup::new();
        let mut committed = PerGroup::new();
        receive(connection, sent, deadline, &mut described)?;
        offset_fetch::receive(connection, fetch_count, groups, Wanted::All, deadline, &mut committed)?;
        ask_newer(connection, sent, deadline, &mut described)?;

        for (group, description) in described {
            let Some(commits) = committed.remove(&group) else { continue };
            let state = match (description, commits) {
                (Err(error), _) | (_, Err(error)) if error.is_transient() => Err(error),
                (description, commits) => Ok(GroupState { description, commits }),
            };
            found.insert(group, state);
        }
        Ok(())
    })?;

    let failed = |error: ClientError| GroupState { description: Err(error.clone()), commits: Err(error) };
    Ok(answers.into_iter().map(|(group, state)| (group, state.unwrap_or_else(failed))).collect())
}

/// As [`describe`], for one group.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn describe_one(cluster: &mut Cluster, group: &str) -> Result<GroupDescription, ClientError> {
    let missing = || ClientError::incomplete("DescribeGroups", group);
    describe(cluster, &[group])?.remove(group).ok_or_else(missing)?
}

/// The numbers of requests for each kind of group.
#[derive(Clone, Copy, Default)]
struct Sent {
    consumer: usize,
    classic: usize,
    share: usize,
    streams: usize,
}

/// Asks for each group as a consumer group and as a classic one. A needless request costs less than a second
/// round trip.
fn send(connection: &mut Connection, groups: &[&str], deadline: Deadline) -> Result<Sent, ClientError> {
    let parts = groups.chunks(GROUPS_PER_REQUEST);
    let mut sent = Sent::default();
    if connection.version(ApiKey::ConsumerGroupDescribe).is_ok() {
        sent.consumer = connection.send_each(parts.clone().map(consumer::request), deadline)?;
    }
    sent.classic = connection.send_each(parts.map(classic::request), deadline)?;
    if groups.len() <= EVERY_KIND_GROUPS_MAX {
        send_newer(connection, groups, deadline, &mut sent)?;
    }
    Ok(sent)
}

fn send_newer(
    connection: &mut Connection,
    groups: &[&str],
    deadline: Deadline,
    sent: &mut Sent,
) -> Result<(), ClientError> {
    let parts = groups.chunks(GROUPS_PER_REQUEST);
    if connection.version(ApiKey::ShareGroupDescribe).is_ok() {
        sent.share = connection.send_each(parts.clone().map(share::request), deadline)?;
    }
    if connection.version(ApiKey::StreamsGroupDescribe).is_ok() {
        sent.streams = connection.send_each(parts.map(streams::request), deadline)?;
    }
    Ok(())
}

fn receive(
    connection: &mut Connection,
    sent: Sent,
    deadline: Deadline,
    found: &mut PerGroup<GroupDescription>,
) -> Result<(), ClientError> {
    connection.receive_each(sent.consumer, deadline, |answer| consumer::read(answer, found))?;
    connection.receive_each(sent.classic, deadline, |answer| classic::read(answer, found))?;

    let mut newer = PerGroup::new();
    connection.receive_each(sent.share, deadline, |answer| share::read(answer, &mut newer))?;
    connection.receive_each(sent.streams, deadline, |answer| streams::read(answer, &mut newer))?;
    for group in absent_groups(found) {
        found.extend(newer.remove_entry(&group));
    }
    Ok(())
}

/// Asks for the groups that were not found yet as share and streams groups, unless that is `sent` already. A
/// broker without the API has no such groups. If it supports only unknown versions of the API, it may have
/// some, and nothing is known about them.
fn ask_newer(
    connection: &mut Connection,
    sent: Sent,
    deadline: Deadline,
    found: &mut PerGroup<GroupDescription>,
) -> Result<(), ClientError> {
    if sent.share + sent.streams == 0 {
        let absent = absent_groups(found);
        let mut sent = Sent::default();
        send_newer(connection, &Vec::from_iter(absent.iter().map(String::as_str)), deadline, &mut sent)?;
        receive(connection, sent, deadline, found)?;
    }

    for api in [ApiKey::ShareGroupDescribe, ApiKey::StreamsGroupDescribe] {
        if connection.has(api)
            && let Err(error) = connection.version(api)
        {
            found.extend(absent_groups(found).into_iter().map(|group| (group, Err(error.clone()))));
        }
    }
    Ok(())
}

fn absent_groups(found: &PerGroup<GroupDescription>) -> Vec<String> {
    let absent = found.iter().filter(|(_, outcome)| outcome.as_ref().is_ok_and(|known| !known.exists()));
    absent.map(|(group, _)| group.clone()).collect()
}

fn sorted(members: impl Iterator<Item = MemberDescription>) -> Vec<MemberDescription> {
    let mut members: Vec<MemberDescription> = members.collect();
    members.sort_by(|left, right| left.member_id.cmp(&right.member_id));
    members
}
