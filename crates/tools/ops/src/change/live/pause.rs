//! The time for which a guest keeps the partitions from the consumers of a group.
//!
//! The *guest* is the member with which milepost joins the group. A partition is *exposed* while the group
//! has no usable offset there, because a removed consumer then forgets its position. To *pin* a partition is
//! to commit a first offset in it.
//!
//! A pause ends early if the command loses its terminal, the first member with `group.protocol=consumer`
//! joins a classic group, or a group with that protocol gains a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::groups::{Committed, GroupDescription, GroupKind, MemberDescription, describe_one};
use milepost_client::guest::{Committer, Guest, Purpose};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_kafka_admin::{PartitionFacts, Position, counted, gather, shown_name};
use milepost_model::Offset;
use milepost_model::words::format_duration;

use super::running::RunningGroup;
use super::{POLL_INTERVAL, committed};
use crate::change::request::MissingMembers;
use crate::change::words::with_others;
use crate::{Code, Error, PlantedBug, Remark, Remedy, Session};

/// How long the members get to notice their removal: more than two heartbeat intervals of either protocol.
const RETURN_TIMEOUT: Duration = Duration::from_secs(12);
/// For how long the members must be back without a commit. Some clients join again in the background, and go
/// on committing the records of their old batch.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// A guest in a running group. Dropping the pause makes the guest leave, which frees the group.
pub(in crate::change) struct Pause {
    session: Session,
    group: String,
    guest: Guest,
    begun: Instant,
}

impl Pause {
    /// Starts the guest, which removes the members. Returns `None` if the group cannot have a guest.
    pub(in crate::change) fn begin(
        session: &Session,
        cluster: &Cluster,
        running: &RunningGroup,
        purpose: Purpose,
    ) -> Result<Option<Self>, Error> {
        let Some(protocol) = running.protocol.clone() else { return Ok(None) };
        let guest = Guest::start(cluster, &running.group, protocol, purpose, running.topics.clone())?;
        Ok(Some(Self {
            session: session.clone(),
            group: running.group.clone(),
            guest,
            begun: session.clock.instant(),
        }))
    }

    /// Waits until no member is busy, because a removed member works on until it notices. It also commits a
    /// start in partitions without an offset.
    pub(in crate::change) fn settle(
        &self,
        cluster: &mut Cluster,
        running: &mut RunningGroup,
        policy: MissingMembers,
    ) -> Result<(), Error> {
        self.check(cluster)?;
        self.pin(cluster, &running.pinned.clone(), running)?;
        self.wait_for_members(cluster, running, policy)?;
        self.pin(cluster, &running.chosen.clone(), running)
    }

    /// A member is busy until it has joined again, and while its commits change an offset. If one stays busy,
    /// this refuses the change.
    fn wait_for_members(
        &self,
        cluster: &mut Cluster,
        running: &RunningGroup,
        policy: MissingMembers,
    ) -> Result<(), Error> {
        let group = shown_name(&self.group);
        let clock = &self.session.clock;
        let (limit, mut assumes_dead) = match policy {
            MissingMembers::WaitFor(limit) => (limit, false),
            MissingMembers::AreDead => (MissingMembers::DEFAULT_WAIT, true),
        };
        let mut offsets = committed(cluster, &self.group)?;
        let mut quiet_since = clock.instant();
        let mut is_announced = false;
        loop {
            let waited = clock.since(self.begun);
            let is_overdue = waited >= RETURN_TIMEOUT;
            let description = self.check(cluster)?;
            let missing = missing_members(running, &description);
            assumes_dead |= is_overdue && missing.is_some() && self.session.reporter.is_told_to_go_on();
            let earlier = std::mem::replace(&mut offsets, committed(cluster, &self.group)?);
            let has_commit =
                has_moved(&earlier, &offsets) && !self.session.planted.is(PlantedBug::CommitsInPauseIgnored);

            let busy = match missing {
                Some(missing) if !(assumes_dead && is_overdue) => {
                    Some((missing, "has not come back", Remedy::AssumeDead))
                }
                _ if has_commit => Some(("a member".to_owned(), "still commits", Remedy::WaitForMembers)),
                _ => None,
            };
            // A classic group should also have finished its rebalance, but that gets only the usual time.
            let is_rebalancing = description.kind == GroupKind::Classic && description.state != "Stable";
            if busy.is_some() || (is_rebalancing && !is_overdue) {
                quiet_since = clock.instant();
            }
            if clock.since(quiet_since) >= QUIET_TIME {
                return Ok(());
            }

            if let Some((member, what, remedy)) = busy {
                let limit_text = format_duration(limit);
                if waited >= limit {
                    let message = format!(
                        "{group}: {member} {what} after {limit_text}; until it has finished, another member may work beside it"
                    );
                    return Err(Error::Refused(Remark::new(Code::MemberBusy, message, remedy)));
                }
                if is_overdue && !is_announced {
                    self.session.status(&format!(
                        "{group}: waiting up to {limit_text} for {member}, which may still be working"
                    ));
                    is_announced = true;
                }
            }
            cluster.pause(POLL_INTERVAL)?;
        }
    }

    /// Commits these offsets where the group has committed nothing since, so that they are exposed no more.
    fn pin(
        &self,
        cluster: &mut Cluster,
        offsets: &BTreeMap<TopicPartition, Offset>,
        running: &mut RunningGroup,
    ) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let now = committed(cluster, &self.group)?;
        let starts =
            offsets.iter().filter(|(partition, _)| now.get(partition) == running.committed.get(partition));
        self.commit_starts(cluster, starts.map(|(partition, offset)| (partition.clone(), *offset)))?;
        running.exposed.retain(|partition, _| !offsets.contains_key(partition));
        Ok(())
    }

    /// Protects the partitions without an offset that the group has gained during a long pause.
    ///
    /// It commits the start of each one that is empty, or that `before`, the metadata from before the pause,
    /// does not have. For any other partition that the group subscribes to, it notes the end of the log in
    /// `running.exposed`.
    pub(in crate::change) fn pin_new(
        &self,
        cluster: &mut Cluster,
        running: &mut RunningGroup,
        before: &Metadata,
    ) -> Result<(), Error> {
        let group = gather::group(cluster, &self.group)?;
        let now = cluster.metadata(Some(&Vec::from_iter(group.topics())))?;
        let consumers = group.known().into_iter().flat_map(GroupDescription::consumers);
        let subscribed: BTreeSet<&str> =
            consumers.flat_map(|member| member.subscribed.iter().flatten()).map(String::as_str).collect();

        let mut starts = BTreeMap::new();
        for PartitionFacts { partition, position, log, .. } in &group.partitions {
            if *position != Position::Never {
                continue;
            }
            let Ok(log) = log else { continue };
            let is_subscribed = subscribed.contains(&*partition.topic);
            let is_empty = log.start.offset == log.end.offset;
            if is_new_partition(partition, before, &now) || (is_subscribed && is_empty) {
                starts.insert(partition.clone(), log.start.offset);
                // The partition counts as exposed until the commit has succeeded.
                running.exposed.insert(partition.clone(), log.start.offset);
            } else if is_subscribed {
                running.exposed.entry(partition.clone()).or_insert(log.end.offset);
            }
        }

        self.commit_starts(cluster, starts.clone().into_iter())?;
        if !starts.is_empty() {
            let partitions = counted(starts.len(), "new partition");
            self.session.note(&format!("{}: committed the start of {partitions}", shown_name(&self.group)));
        }
        running.exposed.retain(|partition, _| !starts.contains_key(partition));
        Ok(())
    }

    /// Commits these offsets as the guest. It fails if the cluster refuses any of them.
    fn commit_starts(
        &self,
        cluster: &mut Cluster,
        starts: impl Iterator<Item = (TopicPartition, Offset)>,
    ) -> Result<(), Error> {
        let starts: BTreeMap<_, _> = starts
            .map(|(partition, offset)| {
                (partition, Committed { offset, leader_epoch: None, metadata: String::new() })
            })
            .collect();
        if starts.is_empty() {
            return Ok(());
        }
        for result in self.committer().commit(cluster, &self.group, &starts)?.into_values() {
            result?;
        }
        Ok(())
    }

    /// Checks that the pause holds: the guest is a member, and no consumer has a partition. Returns the
    /// group's description.
    pub(in crate::change) fn check(&self, cluster: &mut Cluster) -> Result<GroupDescription, Error> {
        let failed = |why: String| {
            Error::Failed(format!("{}: cannot keep the group paused: {why}", shown_name(&self.group)))
        };
        match self.guest.check(cluster) {
            Err(ClientError::Stopped) => return Err(Error::Stopped),
            checked => checked.map_err(|error| failed(error.to_string()))?,
        }
        let now = describe_one(cluster, &self.group)?;
        if now.guest().is_none() {
            return Err(failed("milepost was removed from it".to_owned()));
        }
        if let Some(partition) = now.consumers().find_map(|member| member.assigned.first()) {
            return Err(failed(format!("a consumer was assigned {partition}")));
        }
        Ok(now)
    }

    pub(in crate::change) fn committer(&self) -> Committer<'_> {
        Committer::Guest(&self.guest)
    }
}

/// Whether a commit has changed an offset. A commit of the same offset shows no work.
fn has_moved(
    earlier: &BTreeMap<TopicPartition, Committed>,
    now: &BTreeMap<TopicPartition, Committed>,
) -> bool {
    now.iter().any(|(partition, commit)| earlier.get(partition).is_none_or(|old| old.offset != commit.offset))
}

/// Whether a partition was created between two answers of metadata. A topic with another id was deleted and
/// recreated.
fn is_new_partition(partition: &TopicPartition, before: &Metadata, now: &Metadata) -> bool {
    let Some(old_topic) = before.topic(&partition.topic) else { return true };
    let is_recreated = now.topic(&partition.topic).is_some_and(|topic| topic.id != old_topic.id);
    is_recreated || !old_topic.partitions.iter().any(|old| old.index == partition.partition)
}

/// Names the members that have not joined again, as in "member app on 10.0.0.1 and 2 more members". Returns
/// `None` if all are back.
///
/// Members return with new ids, so only their instances, clients and hosts tell them apart. A count would not
/// do: a deployment can add a member while a busy one is away.
fn missing_members(running: &RunningGroup, now: &GroupDescription) -> Option<String> {
    let is_same = |old: &MemberDescription, new: &MemberDescription| {
        old.instance_id == new.instance_id && old.client_id == new.client_id && old.host == new.host
    };
    let mut missing: Vec<&MemberDescription> = running.description.members.iter().collect();
    // Among members that look alike, one with partitions is more likely to be the busy one. So those are
    // sorted last, and matched last.
    missing.sort_by_key(|member| !member.assigned.is_empty());
    for member in now.consumers() {
        if let Some(index) = missing.iter().position(|old| is_same(old, member)) {
            missing.remove(index);
        }
    }
    let member = missing.last()?;
    let name = member.instance_id.as_ref().unwrap_or(&member.client_id);
    let first = format!("member {} on {}", shown_name(name), member.host.trim_start_matches('/'));
    Some(with_others(first, missing.len() - 1, "more member"))
}

impl Drop for Pause {
    fn drop(&mut self) {
        if let Err(error) = self.guest.leave() {
            self.session.note(&format!(
                "{}: milepost could not leave the group, so the consumers get their partitions when its session has timed out: {error}",
                shown_name(&self.group)
            ));
        }
    }
}
