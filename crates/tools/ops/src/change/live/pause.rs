//! The time for which a guest keeps the partitions from the consumers of a group.
//!
//! The *guest* is the member with which milepost joins the group. A partition is *exposed* while the group
//! has no usable offset there, because a removed consumer then forgets its position. To *pin* a partition is
//! to commit a first offset in it.
//!
//! A pause ends early if the command loses its terminal, the first member with `group.protocol=consumer`
//! joins a classic group, or a group with that protocol gains a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use milepost_client::groups::{Committed, GroupDescription, describe_one};
use milepost_client::guest::{Committer, Guest, Purpose};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_kafka_admin::{PartitionFacts, Position, counted, gather, shown_name};
use milepost_model::Offset;

use super::busy::MemberWait;
use super::running::RunningGroup;
use super::{POLL_INTERVAL, committed};
use crate::change::request::MissingMembers;
use crate::{Error, Session};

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

    /// Waits until no member of these groups is busy, because a removed member works on until it notices. It
    /// also commits a start in partitions without an offset.
    pub(in crate::change) fn settle(
        cluster: &mut Cluster,
        groups: &mut [(&Self, &mut RunningGroup)],
        policy: MissingMembers,
    ) -> Result<(), Error> {
        let mut waits = Vec::new();
        for &mut (pause, ref mut running) in &mut *groups {
            pause.check(cluster)?;
            pause.pin(cluster, &running.pinned.clone(), running)?;
            waits.push(MemberWait::new(&pause.session, pause.begun, policy));
        }

        loop {
            let mut is_quiet = true;
            for (wait, (pause, running)) in waits.iter_mut().zip(&*groups) {
                let description = pause.check(cluster)?;
                is_quiet &= wait.poll(cluster, running, &description)?;
            }
            if is_quiet {
                break;
            }
            cluster.pause(POLL_INTERVAL)?;
        }

        for (pause, running) in groups {
            pause.pin(cluster, &running.chosen.clone(), running)?;
        }
        Ok(())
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

/// Whether a partition was created between two answers of metadata. A topic with another id was deleted and
/// recreated.
fn is_new_partition(partition: &TopicPartition, before: &Metadata, now: &Metadata) -> bool {
    let Some(old_topic) = before.topic(&partition.topic) else { return true };
    let is_recreated = now.topic(&partition.topic).is_some_and(|topic| topic.id != old_topic.id);
    is_recreated || !old_topic.partitions.iter().any(|old| old.index == partition.partition)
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
