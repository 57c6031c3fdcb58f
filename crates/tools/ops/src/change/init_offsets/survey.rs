//! Finds the groups that read a topic, and decides whether and how each one gets its offsets.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, GroupDescription, GroupKind, GroupState};
use milepost_client::guest::{self, Protocol};
use milepost_client::{ClientError, Cluster, TopicPartition, topics};
use milepost_kafka_admin::collect::{self, Detail};
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::outside::Outside;
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::{GroupFacts, PartitionFacts, Position, Reason, counted, few, gather, shown_name};

use super::start::{GroupStart, reset_to_start, with_name};
use super::unconfirmed::Unconfirmed;
use crate::change::live::{GROUPS_MAX, RunningGroup};
use crate::change::request::Live;
use crate::change::stopped::StoppedGroups;
use crate::change::{expiry, outside};
use crate::documents::init_offsets::{LeftOutGroup, Method};
use crate::inspect::streams;
use crate::recorded::reading;
use crate::select::{Filter, Selection};
use crate::{Code, Error, Remark, Session, quote};

const STREAMS: &str = "a Kafka Streams application, whose state depends on the number of partitions";
const BY_SERVER: &str = "the server commits its starts";

/// What the command is to do.
pub(super) struct Scope {
    pub(super) topic: String,
    pub(super) added: BTreeSet<TopicPartition>,
    /// Only partitions that exist.
    pub(super) unconfirmed: Unconfirmed,
    /// The groups of all unfinished operations, whether or not this command finishes them.
    pub(super) unfinished_groups: BTreeSet<String>,
    /// Whether the partitions exist already, and the operation log does not say who has added them.
    pub(super) is_added_by_others: bool,
    /// The groups whose last known subscription has the topic.
    pub(super) subscribers: BTreeSet<String>,
    pub(super) excluded: Vec<String>,
    pub(super) live: Option<Live>,
}

impl Scope {
    /// Collects the groups that may need offsets. It fails if a broker does not list its groups.
    pub(super) fn groups(&self, session: &Session, cluster: &mut Cluster) -> Result<Vec<GroupFacts>, Error> {
        let mut found = Vec::new();
        let mut add_groups = |cluster: &mut Cluster, names: &[&str]| {
            let collect_part = |cluster: &mut Cluster, names: &[&str]| self.candidates(cluster, names);
            collect::ask_in_parts(cluster, names, collect_part, Error::from, |_, mut groups| {
                groups.retain(|group| {
                    self.is_reader(group) || group.unknown.is_some() || hides_its_topics(group)
                });
                found.append(&mut groups);
                Ok(())
            })
        };
        if !self.added.is_empty() || self.is_added_by_others {
            session.fail(Filter::default().list_with(cluster, add_groups)?.refused)?;
        } else {
            add_groups(cluster, &self.unconfirmed.keys().map(String::as_str).collect::<Vec<_>>())?;
        }
        found.sort_by(|left, right| left.group.cmp(&right.group));
        Ok(found)
    }

    /// Collects these groups, except those that are known to use only other topics, whose logs then need no
    /// lookup.
    fn candidates(&self, cluster: &mut Cluster, names: &[&str]) -> Result<Vec<GroupFacts>, ClientError> {
        let states = groups::states(cluster, names)?;
        let may_read = |name: &&str| {
            let Some(GroupState { description: Ok(description), commits: Ok(commits) }) = states.get(*name)
            else {
                return true;
            };
            self.unconfirmed.contains_key(*name)
                || self.subscribers.contains(*name)
                || description.kind == GroupKind::Share
                || self.may_subscribe(description)
                || commits.keys().any(|partition| *partition.topic == *self.topic)
        };
        let candidates: Vec<&str> = names.iter().copied().filter(may_read).collect();
        collect::groups(cluster, &candidates, Detail::Members)
    }

    fn may_subscribe(&self, description: &GroupDescription) -> bool {
        let mut assigned = description.members.iter().flat_map(|member| &member.assigned);
        assigned.any(|partition| *partition.topic == *self.topic)
            || description.subscribed().is_none_or(|topics| topics.contains(&self.topic))
    }

    /// Returns the groups that use `assign()`, and ignore a partition with records.
    fn partial_readers(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<BTreeSet<String>, Error> {
        let candidates: Vec<GroupFacts> =
            groups.iter().filter(|group| self.may_be_partly_read_by(group)).cloned().collect();
        // A restored group has no members either, so only the history tells the two apart.
        let session = Session { is_urgent: false, ..session.clone() };
        let readings = reading::find(&session, cluster, &candidates, false)?;
        let assigning =
            candidates.into_iter().zip(readings).filter(|(_, reading)| *reading == Reading::Assigned);
        Ok(assigning.map(|(group, _)| group.group).collect())
    }

    /// After an unfinished operation, a missing offset says nothing about the consumer.
    fn may_be_partly_read_by(&self, group: &GroupFacts) -> bool {
        let never_had_members = group.known().is_some_and(|known| {
            known.kind == GroupKind::Classic && known.protocol_type.is_empty() && known.members.is_empty()
        });
        never_had_members
            && !self.unfinished_groups.contains(&group.group)
            && self.partitions(group).any(|facts| facts.position == Position::Never && has_records(facts))
    }

    /// Whether a milepost server that initialises offsets does all that the group needs. It does that for
    /// consumers that join their group and have committed in the topic.
    fn can_leave_to_server(&self, group: &GroupFacts) -> bool {
        let has_consumers = group
            .known()
            .is_some_and(|known| known.kind == GroupKind::Consumer || known.protocol_type == "consumer");
        has_consumers
            && !self.unconfirmed.contains_key(&group.group)
            && self.partitions(group).any(|facts| facts.position.committed().is_some())
    }

    fn partitions<'a>(&self, group: &'a GroupFacts) -> impl Iterator<Item = &'a PartitionFacts> {
        group.partitions.iter().filter(|facts| *facts.partition.topic == *self.topic)
    }

    /// Warns if a group lacks offsets, except in empty partitions that a member reads already.
    fn warn_of_missing_offsets(&self, session: &Session, group: &GroupFacts) {
        let missing: BTreeSet<TopicPartition> = self
            .partitions(group)
            .filter(|facts| {
                facts.position == Position::Never && (facts.member.is_none() || has_records(facts))
            })
            .map(|facts| facts.partition.clone())
            .collect();
        if missing.is_empty() {
            return;
        }
        let message = format!(
            "{} has no offset in {}, and may skip records there; to read them, run",
            shown_name(&group.group),
            counted(missing.len(), "partition")
        );
        let remedy = reset_to_start(session, &group.group, &missing, " --if-at invalid");
        session.warn(Remark::new(Code::Uninitialised, message, remedy));
    }

    /// Whether a group has an offset, an assignment or a subscription in the topic, or had one when an
    /// unfinished operation began.
    pub(super) fn is_reader(&self, group: &GroupFacts) -> bool {
        let is_unconfirmed = self.unconfirmed.contains_key(&group.group) && group.absence().is_none();
        let is_stopped_subscriber =
            self.subscribers.contains(&group.group) && !group.has_members() && group.absence().is_none();
        is_unconfirmed || is_stopped_subscriber || group.topics().contains(self.topic.as_str())
    }
}

/// Returns the groups whose last known subscription has this topic.
pub(super) fn find_subscribers(
    session: &Session,
    cluster: &mut Cluster,
    topic: &str,
) -> Result<BTreeSet<String>, Error> {
    // The survey reports a broker that does not list its groups.
    let (names, _) = Selection::default().names_or_all(cluster)?;
    let mut subscriptions = reading::last_subscriptions(session, cluster, &names)?;
    subscriptions.retain(|_, topics| topics.contains(topic));
    Ok(subscriptions.into_keys().collect())
}

fn has_records(facts: &PartitionFacts) -> bool {
    facts.log.as_ref().is_ok_and(|log| log.start.offset < log.end.offset)
}

/// A classic group shows no subscriptions while it rebalances. Without offsets, nothing else names its
/// topics.
fn hides_its_topics(group: &GroupFacts) -> bool {
    let Some(known) = group.known() else { return group.partitions.is_empty() };
    let has_classic_consumers = known.kind == GroupKind::Classic && known.protocol_type == "consumer";
    has_classic_consumers && known.subscribed().is_none() && group.partitions.is_empty()
}

/// What becomes of each group.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) starts: Vec<GroupStart>,
    pub(super) left_out: Vec<LeftOutGroup>,
    pub(super) refusals: Vec<Remark>,
}

impl Survey {
    pub(super) fn take(session: &Session, cluster: &mut Cluster, scope: &Scope) -> Result<Self, Error> {
        let groups = scope.groups(session, cluster)?;
        let holds = groups::holds(cluster)?;
        let partial_readers = scope.partial_readers(session, cluster, &groups)?;
        for name in &scope.excluded {
            if !scope.added.is_empty() && !groups.iter().any(|group| group.group == *name) {
                let message = format!("{} is excluded, but does not read {}", shown_name(name), scope.topic);
                session.warn(Remark::manual(Code::UnmatchedExclusion, message, "check its name"));
            }
        }

        let mut broken_applications = BTreeMap::new();
        let mut server_inits_offsets = false;
        if !scope.added.is_empty() {
            server_inits_offsets = topics::inits_offsets(cluster)?;
            broken_applications = streams::broken_by_growth(cluster, &scope.topic)?;
        }

        let mut survey = Self::default();
        let mut needing_offsets = Vec::new();
        for group in groups {
            let name = group.group.as_str();
            let is_left_to_server = server_inits_offsets && scope.can_leave_to_server(&group);
            if scope.excluded.contains(&group.group) {
                survey.leave_out(name, if is_left_to_server { BY_SERVER } else { "excluded" });
                if let Some(failure) = broken_applications.get(name) {
                    session.note(failure);
                }
            } else if let Some(failure) = broken_applications.get(name) {
                survey.refuse_for_application(name, failure);
            } else if holds.get(name).is_some_and(|hold| hold.topics.contains_key(scope.topic.as_str())) {
                survey.leave_out(name, "protected, so it starts at the first record anyway");
            } else if is_left_to_server {
                survey.leave_out(name, BY_SERVER);
            } else if scope.is_added_by_others {
                if reason_to_spare(scope, &group).is_none() && group.elsewhere().is_none() {
                    scope.warn_of_missing_offsets(session, &group);
                }
            } else if let Some(reason) = reason_to_spare(scope, &group) {
                survey.spare(session, name, reason);
            } else if group.elsewhere().is_some() {
                survey.leave_out(name, "keeps its position outside Kafka");
            } else if partial_readers.contains(name) {
                survey.leave_out(name, "never had members, and reads only some partitions");
            } else {
                needing_offsets.push(group);
            }
        }

        let checks =
            cluster.map_at_once(&needing_offsets, |cluster, group| check_group(cluster, scope, group));
        let mut planned_groups = Vec::new();
        for (group, check) in needing_offsets.into_iter().zip(checks) {
            match check.map(|(start, activity)| survey.plan_group(session, scope, &group, start, activity)) {
                Ok(Some(start)) => {
                    survey.starts.push(start);
                    planned_groups.push(group);
                }
                Ok(None) => survey.spare(session, &group.group, STREAMS),
                Err(Error::Failed(why)) => survey.refuse(&group.group, &why),
                Err(error) => return Err(error),
            }
        }
        survey.left_out.sort_by(|left, right| left.group.cmp(&right.group));
        survey.check_stopped(session, cluster, &planned_groups)?;
        Ok(survey)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.starts.iter().any(|start| start.name() == name)
            || self.left_out.iter().any(|left| left.group == name)
    }

    /// Lists a few of the groups that meet a condition, or returns `None` if none does.
    pub(super) fn names(&self, is_wanted: impl Fn(&GroupStart) -> bool) -> Option<String> {
        let names: Vec<&str> =
            self.starts.iter().filter(|start| is_wanted(start)).map(GroupStart::name).collect();
        if names.is_empty() { None } else { Some(few(names)) }
    }

    fn leave_out(&mut self, name: &str, reason: &str) {
        self.left_out.push(LeftOutGroup { group: name.to_owned(), reason: reason.to_owned() });
    }

    /// Leaves out a group that milepost must not change, with a warning.
    fn spare(&mut self, session: &Session, name: &str, reason: &str) {
        self.leave_out(name, reason);
        let message = format!("{} gets no offsets, and may skip records", shown_name(name));
        session.warn(Remark::manual(
            Code::Uninitialised,
            message,
            "check where it starts in a new partition",
        ));
    }

    /// Refuses the whole change for a group that needs offsets and cannot get them, because nothing removes
    /// the partitions again.
    fn refuse(&mut self, name: &str, why: &str) {
        self.leave_out(name, "cannot be changed");
        let remedy = format!("to go on without this group, add{}", quote::flag("--exclude-group", name));
        self.refusals.push(Remark::manual(Code::CannotInitialise, with_name(name, why), remedy));
    }

    /// Refuses the whole change for a Kafka Streams application that would not start again.
    fn refuse_for_application(&mut self, name: &str, failure: &str) {
        self.leave_out(name, STREAMS);
        let remedy = format!("to add the partitions anyway, add{}", quote::flag("--exclude-group", name));
        self.refusals.push(Remark::manual(Code::BreaksStreams, failure, remedy));
    }

    /// Chooses how a group gets its offsets. Returns `None` for a Kafka Streams application that only its
    /// coordinator has revealed.
    fn plan_group(
        &self,
        session: &Session,
        scope: &Scope,
        group: &GroupFacts,
        mut start: GroupStart,
        activity: Activity,
    ) -> Option<GroupStart> {
        let running = match activity {
            Activity::Running(running) => running,
            Activity::Stopped => return Some(start),
            Activity::StoppedAndUnchecked => {
                session.note("cannot check the permission to commit, because that needs Kafka 2.4");
                return Some(start);
            }
        };

        let paused_count = self.starts.iter().filter(|other| other.method == Method::Pause).count();
        start.method = match running.protocol.as_ref()? {
            Protocol::Classic(_) if start.rewound.is_empty() && paused_count < GROUPS_MAX => Method::Pause,
            _ => Method::LiveMove,
        };
        running.announce_starts(session);

        // A new group looks like one that never commits, and must not lose records. So both get offsets.
        if scope.partitions(group).all(|facts| facts.position.committed().is_none()) {
            let message = format!(
                "{} has not committed in {}; if it never does, each restart or rebalance replays the new partitions",
                shown_name(&group.group),
                scope.topic
            );
            session.warn(Remark::note(Code::RepeatsFinished, message));
        }
        Some(start)
    }

    /// Gives the new offsets of stopped groups the offset retention that their other offsets have, and warns
    /// of consumers that use `assign()`. `groups` has the group of each start.
    fn check_stopped(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<(), Error> {
        let names: Vec<&str> = self.starts.iter().map(GroupStart::name).collect();
        let stopped = StoppedGroups::among(groups).with_commits(session, cluster, None)?;
        let retentions = offsets_log::retentions_within_log(cluster, &names);

        // The remarks of these two steps are about moves. This change brings no expiry nearer.
        let (silent, _) = session.with_notes();
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let committing = outside::warn(&silent, cluster_id.as_deref(), &stopped);
        let mut plans: Vec<_> = self.starts.iter().map(|start| start.plan.clone()).collect();
        expiry::settle(
            &silent,
            cluster,
            &stopped,
            &retentions,
            &mut plans,
            groups,
            expiry::Choice::Automatic,
        )?;

        for (start, plan) in self.starts.iter_mut().zip(plans) {
            start.plan = plan;
            let name = shown_name(start.name());
            let effect = "and ignores the offset if it finds a new partition first";
            match committing.get(start.name()) {
                Some(Outside::Committing(_)) => {
                    let message = format!("{name}: a consumer without membership seems to run, {effect}");
                    session.warn(Remark::manual(Code::Uninitialised, message, "stop it for this change"));
                }
                Some(Outside::Unknown) => {
                    let message = format!("{name}: a consumer without membership may run, {effect}");
                    session.warn(Remark::note(Code::CommitsUnknown, message));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns why milepost must not commit for a group.
fn reason_to_spare(scope: &Scope, group: &GroupFacts) -> Option<&'static str> {
    if group.is_share() {
        Some("a share group, which has no committed offsets")
    } else if group.is_streams() {
        Some(STREAMS)
    } else if group.unknown.is_none() && !scope.is_reader(group) {
        Some("has no offsets, and does not show its topics just now")
    } else {
        None
    }
}

/// Whether a group has members.
enum Activity {
    Running(Box<RunningGroup>),
    Stopped,
    /// The brokers are too old to tell whether the user may commit.
    StoppedAndUnchecked,
}

/// Plans the offsets of a group, and checks that the user may commit them.
fn check_group(
    cluster: &mut Cluster,
    scope: &Scope,
    group: &GroupFacts,
) -> Result<(GroupStart, Activity), Error> {
    let rewound = scope.unconfirmed.get(&group.group).cloned().unwrap_or_default();
    let mut start = GroupStart::new(group, rewound, &scope.added);
    start.update(cluster, &gather::committed(group))?;

    let written = start.plan.all_partitions();
    let begin = scope.live.and_then(|live| live.begin);
    if let Some(running) = RunningGroup::find(cluster, group, &written, begin)? {
        return Ok((start, Activity::Running(Box::new(running))));
    }
    let Err(error) = guest::check_rights(cluster, &group.group, &[&scope.topic]) else {
        return Ok((start, Activity::Stopped));
    };
    match Reason::from(&error).code() {
        Some("UNSUPPORTED_VERSION") => Ok((start, Activity::StoppedAndUnchecked)),
        Some("GROUP_AUTHORIZATION_FAILED") => {
            Err(Error::Failed("a commit needs Read on the group [GROUP_AUTHORIZATION_FAILED]".to_owned()))
        }
        _ => Err(error.into()),
    }
}
