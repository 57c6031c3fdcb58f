//! Kafka's groups in the model, for commands that show them beside the readers of other systems. The adapter
//! only reads: a command that changes `kafka://HOST/GROUP` turns it into a name and brokers.

pub mod commits;
pub mod logs;

use std::collections::BTreeSet;

use milepost_client::groups::{self, Committed, ListFilter};
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::plan::Presence;
use milepost_kafka_admin::{GroupFacts, PartitionFacts, Reason, counted};
use milepost_model::{LeaderEpoch, Offset};
use milepost_positions::rules::shared;
use milepost_positions::{
    Activity, Adapter, Address, Cause, Effort, Lane, Listing, Native, Position, Problem, Reader, SavedLane,
};
use serde::{Deserialize, Serialize};

use crate::{Context, Moves, Opened, System};

/// The description of Kafka. `doctor` applies its own rules to a cluster, which are more than the rules
/// listed here.
pub const SYSTEM: System = System {
    name: "kafka",
    schemes: &["kafka"],
    path: &["GROUP"],
    has_user: false,
    options: &[],
    settings: &[],
    rules: &[shared::BELOW_LOG_START, shared::BEYOND_LOG_END],
    trouble: |_| None,
    moves: Moves::Reset(
        "`earliest`, `latest`, `-100`, `+1`, an offset, `@-1h` for the records of an hour ago, or `position@-1h` for where it was then",
    ),
    open,
};

fn open(address: &Address, context: &Context) -> Opened {
    if address.hosts.is_empty() {
        return Err(Problem::invalid("the address has no broker; write kafka://HOST:PORT/GROUP"));
    }
    Ok(Box::new(Kafka { address: address.clone(), context: context.clone(), cluster: None }))
}

/// Returns the brokers of an address, as `--bootstrap` takes them.
#[must_use]
pub fn bootstrap(address: &Address) -> String {
    address.hosts_with_ports(9092).join(",")
}

/// Converts an error of the Kafka client to a problem.
pub fn problem(reason: impl Into<Reason>) -> Problem {
    let Reason { message, cause } = reason.into();
    let cause = match cause {
        milepost_kafka_admin::Cause::Unreachable => Cause::Unreachable,
        milepost_kafka_admin::Cause::Incomplete => Cause::CutShort,
        milepost_kafka_admin::Cause::Refused(code) if code.ends_with("AUTHORIZATION_FAILED") => Cause::Denied,
        milepost_kafka_admin::Cause::Refused(_)
        | milepost_kafka_admin::Cause::NoOrigin
        | milepost_kafka_admin::Cause::Other => Cause::Other,
    };
    Problem { cause, message }
}

/// Kafka's own fields of a lane: what a commit has beside its offset.
#[derive(Default, Serialize, Deserialize)]
struct Commit {
    leader_epoch: Option<i32>,
    metadata: String,
}

/// Kafka's own fields of a reader.
#[derive(Serialize, Deserialize)]
struct Group {
    never_had_members: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_share: bool,
}

/// Whether a reader with offsets of Kafka has taken records before them that it has not processed, as a Flink
/// job with unaligned checkpoints does.
#[must_use]
pub fn has_in_flight_data(reader: &Reader) -> bool {
    #[derive(Deserialize)]
    struct InFlight {
        has_in_flight_data: bool,
    }
    reader.native.get::<InFlight>().is_some_and(|facts| facts.has_in_flight_data)
}

/// Whether a Kafka group is a share group.
#[must_use]
pub fn is_share(group: &Reader) -> bool {
    group.native.get::<Group>().is_some_and(|group| group.is_share)
}

/// Whether a Kafka group has commits but never had members, as with consumers that use `assign()`.
#[must_use]
pub fn never_had_members(group: &Reader) -> bool {
    group.native.get::<Group>().is_some_and(|group| group.never_had_members)
}

/// Whether a lane of a Kafka group has a commit without a leader epoch. The commits of milepost and of most
/// consumers have an epoch.
#[must_use]
pub fn is_committed_without_epoch(lane: &Lane) -> bool {
    lane.native.get::<Commit>().is_some_and(|commit| commit.leader_epoch.is_none())
}

struct Kafka {
    address: Address,
    context: Context,
    cluster: Option<Cluster>,
}

impl Kafka {
    /// Returns the connection, which is made at the first use.
    fn cluster(&mut self) -> Result<&mut Cluster, Problem> {
        if self.cluster.is_none() {
            self.cluster = (self.context.connect_kafka)(Some(&bootstrap(&self.address)))?;
        }
        self.cluster.as_mut().ok_or_else(|| Problem::invalid("no Kafka cluster is named"))
    }
}

impl Adapter for Kafka {
    fn read(&mut self, _: Effort) -> Result<Listing, Problem> {
        let address = self.address.clone();
        read(self.cluster()?, &address)
    }
}

/// Reads the groups at or below an address.
fn read(cluster: &mut Cluster, address: &Address) -> Result<Listing, Problem> {
    let mut listing = Listing::new(SYSTEM.name, address, Vec::new());
    let is_whole_cluster = address.path.is_empty();
    let mut names = address.path.clone();
    if is_whole_cluster {
        let listed = groups::list(cluster, &ListFilter::default()).map_err(problem)?;
        names.extend(listed.groups.into_keys());
        listing.missing.extend(listed.refused.into_iter().map(problem));
    }

    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for chunk in names.chunks(GROUPS_AT_ONCE) {
        let groups = collect::groups(cluster, chunk, Detail::Members).map_err(problem)?;
        let topics: BTreeSet<&str> = groups.iter().flat_map(GroupFacts::topics).collect();
        let metadata = cluster.metadata(Some(&Vec::from_iter(topics))).map_err(problem)?;

        for group in &groups {
            if let Some(reason) = &group.unknown {
                listing.missing.push(problem(reason.clone()));
            } else if let Some(reason) = group.absence() {
                // A listed group may have been deleted since the list. Only a group that the address names
                // must exist.
                if !is_whole_cluster {
                    return Err(Problem::not_found(reason.message));
                }
            } else {
                listing.readers.push(build_reader(address, group, &metadata));
            }
        }
    }
    Ok(listing)
}

/// Returns what identifies the data of a partition: the id of its topic, or on old brokers the id of the
/// cluster.
fn source(partition: &TopicPartition, metadata: &milepost_client::Metadata) -> Option<String> {
    let topic_id = metadata.topic(&partition.topic).and_then(|topic| topic.id);
    topic_id.map(|id| id.to_string()).or_else(|| metadata.cluster_id.clone())
}

fn build_reader(address: &Address, group: &GroupFacts, metadata: &milepost_client::Metadata) -> Reader {
    let activity = match Presence::from_description(group.description.as_ref()) {
        Presence::Members { count, .. } => {
            Activity::Active(format!("the group has {}", counted(count, "member")))
        }
        Presence::Empty | Presence::Absent => Activity::Idle,
        Presence::Unknown(reason) => Activity::Unknown(reason.message),
    };
    let lanes = group.partitions.iter().map(|facts| build_lane(facts, metadata)).collect();
    let native = match group.known() {
        Some(description) => Native::from_facts(&Group {
            never_had_members: description.never_had_members(),
            is_share: group.is_share(),
        }),
        None => Native::default(),
    };
    Reader { address: address.with_path([&group.group]), activity, lanes, native }
}

fn build_lane(facts: &PartitionFacts, metadata: &milepost_client::Metadata) -> Lane {
    let position = match &facts.position {
        milepost_kafka_admin::Position::Unknown(reason) => Position::Unknown(reason.message.clone()),
        known => offset_to_position(known.next()),
    };
    let mut lane = Lane {
        source: source(&facts.partition, metadata),
        native: commit_fields(facts.position.committed()),
        ..logs::lane(&facts.partition, position)
    };
    logs::compare_with_log(&mut lane, facts.log.as_ref());
    if facts.is_covered_by_commit {
        lane.standing = milepost_positions::PositionStatus::Within;
    }
    lane
}

/// Converts an offset to a position. Without an offset, that is [`Position::Never`].
fn offset_to_position(offset: Option<Offset>) -> Position {
    offset.map_or(Position::Never, |offset| Position::At(logs::place(offset)))
}

/// Returns the leader epoch and the metadata of a commit as a lane's own fields. Without a commit, there are
/// no fields.
fn commit_fields(commit: Option<&Committed>) -> Native {
    let Some(commit) = commit else { return Native::default() };
    Native::from_facts(&Commit {
        leader_epoch: commit.leader_epoch.map(|epoch| epoch.0),
        metadata: commit.metadata.clone(),
    })
}

/// Converts a saved lane back to a commit, or returns `None` if the lane has no offset.
pub fn commit_in_saved_lane(lane: &SavedLane) -> Option<Committed> {
    let offset = logs::offset_of(&lane.position)?;
    // A lane from a history has no own fields, and so no epoch and no metadata.
    let Commit { leader_epoch, metadata } = Commit::deserialize(&lane.native).unwrap_or_default();
    Some(Committed { offset, leader_epoch: leader_epoch.map(LeaderEpoch), metadata })
}
