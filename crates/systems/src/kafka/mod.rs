//! Kafka's groups in the model. The work is that of `admin`, so an address moves a group exactly as its name does.

pub mod commits;
pub mod logs;

use std::collections::{BTreeMap, BTreeSet};

use milepost_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_admin::plan::reset::{self, Destination, Metadata};
use milepost_admin::plan::{OffsetPlan, Presence};
use milepost_admin::{GroupFacts, PartitionFacts, Reason, counted, execute, gather};
use milepost_client::groups::{self, Committed, GroupDescription, ListFilter};
use milepost_client::{Cluster, TopicPartition};
use milepost_model::{LeaderEpoch, Offset};
use milepost_positions::rules::shared;
use milepost_positions::{
    Activity, Adapter, Address, Cause, Effect, Effort, Lane, Listing, Measure, Native, Plan, Position,
    Problem, Reader, Saved, SavedLane, Step, Target, Undo, Unit,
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
        "`earliest`, `latest`, `-100`, an offset, `@-1h` for the records of an hour ago, or `position@-1h` for where it was then",
    ),
    open,
};

fn open(address: &Address, context: &Context) -> Opened {
    if address.hosts.is_empty() {
        return Err(Problem::invalid("the address has no broker; write kafka://HOST:PORT/GROUP"));
    }
    Ok(Box::new(Kafka { address: address.clone(), context: context.clone(), cluster: None, planned: None }))
}

/// The brokers of an address, as `--bootstrap` takes them.
#[must_use]
pub fn bootstrap(address: &Address) -> String {
    address.hosts_with(9092).join(",")
}

/// An error of the client as a problem.
pub fn problem(reason: impl Into<Reason>) -> Problem {
    let Reason { words, cause } = reason.into();
    let cause = match cause {
        milepost_admin::Cause::Unreachable => Cause::Unreachable,
        milepost_admin::Cause::Refused(code) if code.ends_with("AUTHORIZATION_FAILED") => Cause::Denied,
        milepost_admin::Cause::Refused(_) | milepost_admin::Cause::Other => Cause::Other,
    };
    Problem { cause, words }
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
    /// The last plan in full.
    planned: Option<OffsetPlan>,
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
        let cluster = self.cluster()?;
        let mut listing = Listing::new(SYSTEM.name, &address, Vec::new());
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
                    (None, Some(reason)) => return Err(Problem::not_found(reason.words)),
                    (None, None) => listing.readers.push(reader(&address, group, &metadata)),
                }
            }
        }
        Ok(listing)
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        let cluster = self.cluster()?;
        let group =
            gather::group_to_write(cluster, reader.address.name()).map_err(problem)?.map_err(problem)?;
        let lanes = reader.lanes.iter().filter(|lane| lane.position != Position::Never);
        let mut scope: BTreeSet<TopicPartition> =
            lanes.filter_map(|lane| logs::partition_of(&lane.name)).collect();
        let destination = match target {
            Target::Earliest => Destination::Start,
            Target::Latest => Destination::End,
            Target::Shift(count) => Destination::Shift(*count),
            Target::Since(time) => gather::since(cluster, &scope, *time).map_err(problem)?,
            Target::Place(text) => {
                Destination::At(Offset(text.parse().ok().filter(|offset| *offset >= 0).ok_or_else(|| {
                    Problem::invalid(format!("invalid target {text:?}: expected an offset"))
                })?))
            }
            Target::File(_) => {
                return Err(Problem::invalid("for a file, name the group and use --bootstrap"));
            }
            Target::Saved(saved) => {
                check_topics(cluster, saved)?;
                let mut earlier: BTreeMap<_, _> =
                    scope.iter().map(|partition| (partition.clone(), None)).collect();
                earlier.extend(
                    saved
                        .lanes
                        .iter()
                        .filter_map(|lane| Some((logs::partition_of(&lane.name)?, committed(lane)))),
                );
                scope = earlier.keys().cloned().collect();
                Destination::Earlier(earlier)
            }
        };
        let facts = gather::reset(cluster, &group, scope).map_err(problem)?;
        let mut planned = reset::plan(&facts, &destination, Metadata::Cleared);
        if let Some(left_out) = planned.left_out.first() {
            return Err(problem(left_out.why.clone()));
        }
        execute::complete(cluster, &mut planned).map_err(problem)?;
        let plan = plan(&planned, matches!(target, Target::Place(_)));
        self.planned = Some(planned);
        Ok(plan)
    }

    fn apply(&mut self, _: &Reader, _: &Target, _: &Plan) -> Result<(), Problem> {
        let planned = self.planned.take().ok_or_else(|| Problem::other("there is no plan"))?;
        let outcomes = execute::write(self.cluster()?, &planned).map_err(problem)?;
        outcomes.into_iter().try_for_each(|outcome| outcome.result.map_err(problem))
    }
}

/// A group loses its offsets with their topic, so its lanes no longer tell that the topic is another one.
fn check_topics(cluster: &mut Cluster, saved: &Saved) -> Result<(), Problem> {
    let partitions: Vec<TopicPartition> =
        saved.lanes.iter().filter_map(|lane| logs::partition_of(&lane.name)).collect();
    let topics: BTreeSet<&str> = partitions.iter().map(|partition| &*partition.topic).collect();
    let metadata = cluster.metadata(Some(&Vec::from_iter(topics))).map_err(problem)?;
    let existing = partitions.iter().filter(|partition| metadata.existing_topic(&partition.topic).is_ok());
    let lanes =
        existing.map(|one| Lane { source: source(one, &metadata), ..logs::lane(one, Position::Never) });
    Target::Saved(saved.clone()).check(&Reader { lanes: lanes.collect(), ..Reader::absent(&saved.address) })
}

/// Old brokers have no ids for topics.
fn source(partition: &TopicPartition, metadata: &milepost_client::Metadata) -> Option<String> {
    let topic_id = metadata.topic(&partition.topic).and_then(|topic| topic.id);
    topic_id.map(|id| id.to_string()).or_else(|| metadata.cluster_id.clone())
}

fn reader(address: &Address, group: &GroupFacts, metadata: &milepost_client::Metadata) -> Reader {
    let activity = match Presence::of(group.description.as_ref()) {
        Presence::Members { count, .. } => {
            Activity::Active(format!("the group has {}", counted(count, "member")))
        }
        Presence::Empty | Presence::Absent => Activity::Idle,
        Presence::Unknown(reason) => Activity::Unknown(reason.words),
    };
    let lane = |one: &PartitionFacts| {
        let position = match (&one.position, one.position.next()) {
            (milepost_admin::Position::Unknown(reason), _) => Position::Unknown(reason.words.clone()),
            (_, next) => at(next),
        };
        let commit = |committed: &Committed| {
            let leader_epoch = committed.leader_epoch.map(|epoch| epoch.0);
            Native::of(&Commit { leader_epoch, metadata: committed.metadata.clone() })
        };
        let mut lane = Lane {
            source: source(&one.partition, metadata),
            native: one.position.committed().map(commit).unwrap_or_default(),
            ..logs::lane(&one.partition, position)
        };
        logs::set_log(&mut lane, one.log.as_ref());
        lane
    };
    let lanes = group.partitions.iter().map(lane).collect();
    let own = |known: &GroupDescription| Native::of(&Group { never_had_members: known.never_had_members() });
    let native = group.known().map(own).unwrap_or_default();
    Reader { address: address.with_path([&group.group]), activity, lanes, native }
}

fn at(offset: Option<Offset>) -> Position {
    offset.map_or(Position::Never, |offset| Position::At(logs::place(offset)))
}

fn committed(lane: &SavedLane) -> Option<Committed> {
    let Commit { leader_epoch, metadata } = Commit::deserialize(&lane.native).unwrap_or_default();
    Some(Committed {
        offset: logs::offset_of(&lane.position)?,
        leader_epoch: leader_epoch.map(LeaderEpoch),
        metadata,
    })
}

/// A typed offset beyond the end stays as it was asked, so that the shared check refuses it.
fn plan(planned: &OffsetPlan, is_typed: bool) -> Plan {
    let mut plan = Plan::new(Vec::new(), Undo::Exact);
    plan.notes.extend(
        planned
            .elsewhere()
            .map(|one| format!("{}. This change does not reach it; {}", one.says(), one.how_to_move())),
    );
    for one in &planned.moves {
        let (name, old) = (logs::name(&one.partition), one.old.as_ref().map(|old| old.offset));
        let mut new = one.new.offset;
        match one.clamped.map(|clamped| clamped.asked) {
            Some(asked) if is_typed && asked > new => new = asked,
            Some(asked) => {
                plan.notes.push(format!("offset {asked} is outside the log of {name}; using {new}"));
            }
            None => {}
        }
        let distance = old.map(|old| Measure::exact(old.0.abs_diff(new.0), Unit::Offsets));
        let mut step = Step::new(&name, &at(old), at(Some(new)), distance);
        if step.effect == Effect::Nothing && one.changes() {
            step.effect = Effect::Changes;
        }
        plan.steps.push(step);
    }
    let forgotten = planned.forgets.iter();
    plan.steps.extend(
        forgotten.map(|(one, old)| Step::new(&logs::name(one), &at(Some(old.offset)), Position::Never, None)),
    );
    plan
}
