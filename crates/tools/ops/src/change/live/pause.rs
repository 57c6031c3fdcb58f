//! The time for which a guest keeps the partitions from the consumers of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::groups::{Committed, GroupDescription, GroupKind, MemberDescription, describe_one};
use milepost_client::guest::{Committer, Guest, Purpose};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_kafka_admin::{PartitionFacts, Position, counted, gather, shown_name};
use milepost_model::Offset;

use super::running::Running;
use super::{POLL_INTERVAL, committed, in_words};
use crate::change::request::MissingMembers;
use crate::change::unread::with_others;
use crate::{Code, Error, Remark, Remedy, Session};

/// How long the members get to notice their removal: more than two heartbeat intervals of either protocol.
const RETURN_TIMEOUT: Duration = Duration::from_secs(12);

/// Dropping it frees the group.
pub(in crate::change) struct Pause {
    session: Session,
    group: String,
    guest: Guest,
    begun: Instant,
}

impl Pause {
    /// Begins to remove the members. `None` if the group cannot have a guest.
    pub(in crate::change) fn begin(
        session: &Session,
        cluster: &Cluster,
        running: &Running,
        purpose: Purpose,
    ) -> Result<Option<Self>, Error> {
        let Some(protocol) = running.protocol.clone() else { return Ok(None) };
        let guest = Guest::start(cluster, &running.group, protocol, purpose, running.topics.clone())?;
        Ok(Some(Self {
            session: session.clone(),
            group: running.group.clone(),
            guest,
            begun: Instant::now(),
        }))
    }

    /// Waits until the members are back without partitions, because a removed member works on until it notices. Returns the
    /// names of those that it goes on without, unless they are known to be dead.
    pub(in crate::change) fn settle(
        &self,
        cluster: &mut Cluster,
        running: &mut Running,
        policy: MissingMembers,
    ) -> Result<Option<String>, Error> {
        self.check(cluster)?;
        self.pin(cluster, &running.pinned, &mut running.exposed)?;
        let missing = self.follow_policy(cluster, running, policy)?;
        self.pin(cluster, &running.chosen, &mut running.exposed)?;
        Ok(missing)
    }

    fn follow_policy(
        &self,
        cluster: &mut Cluster,
        running: &Running,
        policy: MissingMembers,
    ) -> Result<Option<String>, Error> {
        let limit = if let MissingMembers::WaitFor(limit) = policy { limit } else { RETURN_TIMEOUT };
        let Some(missing) = self.wait_for_members(cluster, running, limit.min(RETURN_TIMEOUT))? else {
            return Ok(None);
        };

        let group = shown_name(&self.group);
        match policy {
            MissingMembers::AreDead => Ok(None),
            MissingMembers::Warn => {
                let message = format!("{group}: {missing} did not come back in time, and may have worked on");
                self.session.warn(Remark::new(Code::MemberMissing, message, Remedy::WaitForMembers));
                Ok(Some(missing))
            }
            MissingMembers::WaitFor(_) => {
                if self.begun.elapsed() < limit {
                    self.session.status(&format!(
                        "{group}: waiting up to {} for {missing}, which may still be working",
                        in_words(limit)
                    ));
                }
                let Some(missing) = self.wait_for_members(cluster, running, limit)? else { return Ok(None) };
                let message = format!(
                    "{group}: no offset was moved, because {missing} did not come back within {}; until it does, another member may work beside it",
                    in_words(limit)
                );
                Err(Error::Refused(Remark::new(Code::MemberMissing, message, Remedy::AssumeDead)))
            }
        }
    }

    /// Names the members that are still missing at this time after the removal. `None` if none is, or the user says to go on.
    fn wait_for_members(
        &self,
        cluster: &mut Cluster,
        running: &Running,
        limit: Duration,
    ) -> Result<Option<String>, Error> {
        loop {
            let now = self.check(cluster)?;
            let missing = missing_members(running, &now);
            // Some clients repeat a failed commit as soon as they have joined.
            cluster.pause(POLL_INTERVAL)?;

            let is_stable = now.kind != GroupKind::Classic || now.state == "Stable";
            let waited = self.begun.elapsed();
            if missing.is_none() && (is_stable || waited >= RETURN_TIMEOUT) {
                return Ok(None);
            }
            if limit > RETURN_TIMEOUT && self.session.reporter.is_told_to_go_on() {
                return Ok(None);
            }
            if waited >= limit {
                return Ok(missing);
            }
        }
    }

    /// Commits these offsets where the group still has none.
    fn pin(
        &self,
        cluster: &mut Cluster,
        offsets: &BTreeMap<TopicPartition, Offset>,
        exposed: &mut BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let now = committed(cluster, &self.group)?;
        let starts = offsets.iter().filter(|(partition, _)| !now.contains_key(partition));
        self.commit_starts(cluster, starts.map(|(partition, offset)| (partition.clone(), *offset)))?;
        exposed.retain(|partition, _| !offsets.contains_key(partition));
        Ok(())
    }

    /// Gives the group the start of each partition that it has gained, if that is empty or was created since `before`. Others are exposed.
    pub(in crate::change) fn pin_new(
        &self,
        cluster: &mut Cluster,
        running: &mut Running,
        before: &Metadata,
    ) -> Result<(), Error> {
        let group = gather::group(cluster, &self.group)?;
        let now = cluster.metadata(Some(&Vec::from_iter(group.topics())))?;
        let is_new = |one: &TopicPartition| {
            !before.topic(&one.topic).is_some_and(|topic| {
                now.topic(&one.topic).is_none_or(|now| now.id == topic.id)
                    && topic.partitions.iter().any(|old| old.index == one.partition)
            })
        };
        let consumers = group.known().into_iter().flat_map(GroupDescription::consumers);
        let subscribed: BTreeSet<&str> =
            consumers.flat_map(|one| one.subscribed.iter().flatten()).map(String::as_str).collect();
        let mut starts = BTreeMap::new();
        for PartitionFacts { partition, log, .. } in
            group.partitions.iter().filter(|one| one.position == Position::Never)
        {
            let (Ok(log), is_read) = (log, subscribed.contains(&*partition.topic)) else { continue };
            if is_new(partition) || (is_read && log.start.offset == log.end.offset) {
                starts.insert(partition.clone(), log.start.offset);
                running.exposed.insert(partition.clone(), log.start.offset);
            } else if is_read {
                running.exposed.entry(partition.clone()).or_insert(log.end.offset);
            }
        }
        self.commit_starts(cluster, starts.clone().into_iter())?;
        if !starts.is_empty() {
            let partitions = counted(starts.len(), "new partition");
            self.session.note(&format!("{}: committed the start of {partitions}", shown_name(&self.group)));
        }
        running.exposed.retain(|one, _| !starts.contains_key(one));
        Ok(())
    }

    fn commit_starts(
        &self,
        cluster: &mut Cluster,
        starts: impl Iterator<Item = (TopicPartition, Offset)>,
    ) -> Result<(), Error> {
        let starts: BTreeMap<_, _> = starts
            .map(|(one, offset)| (one, Committed { offset, leader_epoch: None, metadata: String::new() }))
            .collect();
        if starts.is_empty() {
            return Ok(());
        }
        self.committer()
            .commit(cluster, &self.group, &starts)?
            .into_values()
            .try_for_each(|result| result)?;
        Ok(())
    }

    /// Fails if a consumer may have a partition.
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

    pub(super) fn committer(&self) -> Committer<'_> {
        Committer::Guest(&self.guest)
    }
}

/// Names the members that have not joined again. They return with new ids, so only their clients and hosts tell them apart.
/// A count would not do: a deployment can add a member while a busy one is away.
pub(in crate::change) fn missing_members(running: &Running, now: &GroupDescription) -> Option<String> {
    let is_same = |old: &MemberDescription, new: &MemberDescription| {
        old.instance_id == new.instance_id && old.client_id == new.client_id && old.host == new.host
    };
    let mut missing: Vec<&MemberDescription> = running.description.members.iter().collect();
    // A member with partitions is more likely to be the busy one.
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
