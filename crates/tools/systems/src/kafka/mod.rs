//! Kafka's groups in the model. The adapter only reads: `ops` moves a group in the same way by name and by address.

pub mod commits;
pub mod logs;

use std::collections::BTreeSet;

use milepost_client::groups::{self, Committed, GroupDescription, ListFilter};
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

/// Kafka. `doctor` applies its own rules to a cluster, which are more than these.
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

/// The brokers of an address, as `--bootstrap` takes them.
#[must_use]
pub fn bootstrap(address: &Address) -> String {
    address.hosts_with(9092).join(",")
}

/// An error of the client as a problem.
pub fn problem(reason: impl Into<Reason>) -> Problem {
    let Reason { message, cause } = reason.into();
    let cause = match cause {
        milepost_kafka_admin::Cause::Unreachable => Cause::Unreachable,
        milepost_kafka_admin::Cause::Refused(code) if code.ends_with("AUTHORIZATION_FAILED") => Cause::Denied,
        milepost_kafka_admin::Cause::Refused(_) | milepost_kafka_admin::Cause::Other => Cause::Other,
    };
    Problem { cause, message }
}

/// What a commit has beside its offset.
#[derive(Default, Serialize, Deserialize)]
struct Commit {
    leader_epoch: Option<i32>,
    metadata: String,
}

/// A group's own fields.
#[derive(Serialize, Deserialize)]
struct Group {
    never_had_members: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_share: bool,
}

/// Whether a reader of this system is a share group.
#[must_use]
pub fn is_share(group: &Reader) -> bool {
    group.native.get::<Group>().is_some_and(|group| group.is_share)
}

/// Whether a reader of this system has only commits, as after `assign()`.
#[must_use]
pub fn never_had_members(group: &Reader) -> bool {
    group.native.get::<Group>().is_some_and(|group| group.never_had_members)
}

/// Whether a lane of this system has a commit without a leader epoch. Those of milepost and of most consumers have one.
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
///
/// # Errors
/// As [`Adapter::read`].
pub fn read(cluster: &mut Cluster, address: &Address) -> Result<Listing, Problem> {
    let mut listing = Listing::new(SYSTEM.name, address, Vec::new());
    let mut names = address.path.clone();
    if names.is_empty() {
        let listed = groups::list(cluster, &ListFilter::default()).map_err(problem)?;
        names.extend(listed.groups.into_keys());
        listing.missing.extend(listed.refused.into_iter().map(problem));
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for part in names.chunks(GROUPS_AT_ONCE) {
        let found = collect::groups(cluster, part, Detail::Members).map_err(problem)?;
        let topics: BTreeSet<&str> = found.iter().flat_map(GroupFacts::topics).collect();
        let metadata = cluster.metadata(Some(&Vec::from_iter(topics))).map_err(problem)?;
        for group in &found {
            match (&group.unknown, group.absence()) {
                (Some(reason), _) => listing.missing.push(problem(reason.clone())),
                (None, Some(_)) if address.path.is_empty() => {}
                (None, Some(reason)) => return Err(Problem::not_found(reason.message)),
                (None, None) => listing.readers.push(reader(address, group, &metadata)),
            }
        }
    }
    Ok(listing)
}

/// What identifies the data of a partition: the id of its topic, or that of the cluster on old brokers.
pub fn source(partition: &TopicPartition, metadata: &milepost_client::Metadata) -> Option<String> {
    let topic_id = metadata.topic(&partition.topic).and_then(|topic| topic.id);
    topic_id.map(|id| id.to_string()).or_else(|| metadata.cluster_id.clone())
}

fn reader(address: &Address, group: &GroupFacts, metadata: &milepost_client::Metadata) -> Reader {
    let activity = match Presence::of(group.description.as_ref()) {
        Presence::Members { count, .. } => {
            Activity::Active(format!("the group has {}", counted(count, "member")))
        }
        Presence::Empty | Presence::Absent => Activity::Idle,
        Presence::Unknown(reason) => Activity::Unknown(reason.message),
    };
    let lane = |one: &PartitionFacts| {
        let position = match (&one.position, one.position.next()) {
            (milepost_kafka_admin::Position::Unknown(reason), _) => Position::Unknown(reason.message.clone()),
            (_, next) => at(next),
        };

        let mut lane = Lane {
            source: source(&one.partition, metadata),
            native: one.position.committed().map(native).unwrap_or_default(),
            ..logs::lane(&one.partition, position)
        };
        logs::set_log(&mut lane, one.log.as_ref());
        lane
    };
    let lanes = group.partitions.iter().map(lane).collect();
    let own = |known: &GroupDescription| {
        Native::of(&Group { never_had_members: known.never_had_members(), is_share: group.is_share() })
    };
    let native = group.known().map(own).unwrap_or_default();
    Reader { address: address.with_path([&group.group]), activity, lanes, native }
}

/// An offset as a position.
pub fn at(offset: Option<Offset>) -> Position {
    offset.map_or(Position::Never, |offset| Position::At(logs::place(offset)))
}

/// A commit as a saved lane. `source` is the id of its topic.
pub fn saved_lane(
    partition: &TopicPartition,
    commit: Option<&Committed>,
    source: Option<String>,
) -> SavedLane {
    let (position, native) =
        (at(commit.map(|commit| commit.offset)), commit.map(native).unwrap_or_default().json());
    SavedLane { name: logs::name(partition), source, position, done: Vec::new(), native }
}

fn native(committed: &Committed) -> Native {
    Native::of(&Commit {
        leader_epoch: committed.leader_epoch.map(|epoch| epoch.0),
        metadata: committed.metadata.clone(),
    })
}

/// The commit in a saved lane.
pub fn committed(lane: &SavedLane) -> Option<Committed> {
    let Commit { leader_epoch, metadata } = Commit::deserialize(&lane.native).unwrap_or_default();
    Some(Committed {
        offset: logs::offset_of(&lane.position)?,
        leader_epoch: leader_epoch.map(LeaderEpoch),
        metadata,
    })
}
