//! Describes groups with their members and assignments.

mod classic;
mod consumer;
mod share;
mod streams;
mod work;

use std::collections::BTreeSet;

use milepost_records::consumer_protocol::is_guest;
use milepost_wire::{ApiKey, ErrorCode};

pub use streams::{StreamsTopology, Subtopology};
pub use work::{ConnectWorker, ConnectorTasks, StreamsMember, StreamsTasks, Tasks, Work};

use super::GroupKind;
use super::each::{PerGroup, each_group};
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::topic_partition::TopicPartition;

/// The number of groups in one request.
const GROUPS_PER_REQUEST: usize = 50;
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

/// Describes groups of any protocol: first as consumer groups, then the others as classic groups, and
/// the remaining ones as share and streams groups. A group that does not exist is `Dead`.
///
/// # Errors
/// If the cluster does not answer. Each group has its own error.
pub fn describe(cluster: &mut Cluster, groups: &[&str]) -> Result<PerGroup<GroupDescription>, ClientError> {
    let is_single = groups.len() == 1;
    each_group(cluster, groups, |connection, groups, deadline, found| {
        match connection.version(ApiKey::ConsumerGroupDescribe) {
            // For a single group, a needless request costs less than a second round trip.
            Ok(version) if is_single => {
                let classic_version = connection.version(ApiKey::DescribeGroups)?;
                connection.send(&consumer::request(groups), version, deadline)?;
                connection.send(&classic::request(groups), classic_version, deadline)?;
                consumer::read(connection.receive(deadline)?, found)?;
                classic::read(connection.receive(deadline)?, found)?;
            }
            Ok(_) => {
                consumer::ask(connection, groups, deadline, found)?;
                let rest: Vec<&str> =
                    groups.iter().copied().filter(|group| !found.contains_key(*group)).collect();
                classic::ask(connection, &rest, deadline, found)?;
            }
            Err(_) => classic::ask(connection, groups, deadline, found)?,
        }
        ask_newer(connection, ApiKey::ShareGroupDescribe, share::ask, groups, deadline, found)?;
        ask_newer(connection, ApiKey::StreamsGroupDescribe, streams::ask, groups, deadline, found)
    })
}

/// As [`describe`], for one group.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn describe_one(cluster: &mut Cluster, group: &str) -> Result<GroupDescription, ClientError> {
    let missing = || ClientError::incomplete("DescribeGroups", group);
    describe(cluster, &[group])?.remove(group).ok_or_else(missing)?
}

type Ask = fn(&mut Connection, &[&str], Deadline, &mut PerGroup<GroupDescription>) -> Result<(), ClientError>;

/// Requests the groups that were not found yet as groups of a newer kind. A broker without the API has no
/// such groups. If it supports only unknown versions of the API, it may have some, and nothing is known about
/// them.
fn ask_newer(
    connection: &mut Connection,
    api: ApiKey,
    ask: Ask,
    groups: &[&str],
    deadline: Deadline,
    found: &mut PerGroup<GroupDescription>,
) -> Result<(), ClientError> {
    let is_absent = |group: &str| matches!(found.get(group), Some(Ok(known)) if !known.exists());
    let absent: Vec<&str> = groups.iter().copied().filter(|group| is_absent(group)).collect();
    if absent.is_empty() || !connection.has(api) {
        return Ok(());
    }
    if let Err(error) = connection.version(api) {
        found.extend(absent.into_iter().map(|group| (group.to_owned(), Err(error.clone()))));
        return Ok(());
    }
    ask(connection, &absent, deadline, found)
}

fn sorted(members: impl Iterator<Item = MemberDescription>) -> Vec<MemberDescription> {
    let mut members: Vec<MemberDescription> = members.collect();
    members.sort_by(|left, right| left.member_id.cmp(&right.member_id));
    members
}
