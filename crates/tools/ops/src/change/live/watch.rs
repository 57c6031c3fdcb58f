//! Watches the commits of a group after a live move.
//!
//! The *verdict* of a partition is what those commits have shown, such as that the move has held or was
//! overwritten. The *guest* is the member with which milepost joins a running group, to keep all partitions
//! from its consumers.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::describe_one;
use milepost_client::{Cluster, TopicPartition, record_counts};
use milepost_kafka_admin::execute::Outcome;
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::plan::watch::{Look, Readers, Verdict, Watch};
use milepost_kafka_admin::{Reason, collect, counted, shown_name};

use super::committed;
use super::pause::Pause;
use super::running::RunningGroup;
use crate::{Code, Error, Remark, Session};

/// The watches of the moved partitions of one group.
#[derive(Default)]
pub(super) struct Watches {
    partitions: BTreeMap<TopicPartition, Watch>,
    has_members: bool,
    /// The host of another command that has paused the group. Its commits say nothing about this move.
    other_guest: Option<String>,
}

impl Watches {
    /// Watches the partitions that were written.
    pub(super) fn new(plan: &OffsetPlan, outcomes: &[Outcome]) -> Self {
        let written: BTreeSet<_> = outcomes
            .iter()
            .filter(|outcome| outcome.result.is_ok())
            .map(|outcome| &outcome.partition)
            .collect();
        let mut partitions = BTreeMap::new();
        for planned in plan.written().filter(|planned| written.contains(&planned.partition)) {
            let old = planned.old.as_ref().map(|old| old.offset);
            partitions.insert(planned.partition.clone(), Watch::new(old, planned.new.offset));
        }
        Self { partitions, has_members: true, other_guest: None }
    }

    pub(super) fn covers(&self, partition: &TopicPartition) -> bool {
        self.partitions.contains_key(partition)
    }

    pub(super) fn is_undecided(&self) -> bool {
        self.any_partition(|watch| !watch.is_decided())
    }

    pub(super) fn lacks_result(&self) -> bool {
        self.any_partition(|watch| !watch.has_result())
    }

    pub(super) fn may_be_verified(&self) -> bool {
        self.has_members && self.any_partition(Watch::may_be_verified)
    }

    /// Whether a commit is still due in some partition. A group without members makes none.
    pub(super) fn awaits_commit(&self) -> bool {
        self.has_members && self.any_partition(Watch::awaits_commit)
    }

    pub(super) fn has_returned(&self) -> bool {
        self.any_partition(|watch| matches!(watch.verdict, Verdict::Returned(_)))
    }

    pub(super) fn has_unassigned(&self) -> bool {
        self.any_partition(|watch| watch.verdict == Verdict::Unassigned)
    }

    /// Once another command has paused the group, no partition is worth waiting for.
    fn any_partition(&self, predicate: impl Fn(&Watch) -> bool) -> bool {
        self.other_guest.is_none() && self.partitions.values().any(predicate)
    }

    /// Reads the offsets and members of the group once, and updates the verdict of each partition. `pause` is
    /// our own, while it lasts.
    pub(super) fn look(
        &mut self,
        cluster: &mut Cluster,
        group: &str,
        pause: Option<&Pause>,
    ) -> Result<(), Error> {
        if self.other_guest.is_some() {
            return Ok(());
        }

        // This reads the offsets before the members, so that the list includes each member that has
        // committed.
        let offsets = committed(cluster, group)?;
        let description = match pause {
            Some(pause) => pause.check(cluster)?,
            None => describe_one(cluster, group)?,
        };
        // Our own guest has left, so this one belongs to another command.
        if pause.is_none()
            && let Some(guest) = description.guest()
        {
            self.other_guest = Some(guest.host.trim_start_matches('/').to_owned());
            return Ok(());
        }
        self.has_members = description.consumers().next().is_some();

        let undecided = self.partitions.iter().filter(|(_, watch)| !watch.is_decided());
        let logs = collect::logs(cluster, undecided.map(|(partition, _)| partition.clone()))?;
        let assigned: BTreeSet<_> = description.consumers().flat_map(|member| &member.assigned).collect();
        let if_unassigned = if pause.is_some() { Readers::Paused } else { Readers::Unknown };
        for (partition, watch) in &mut self.partitions {
            watch.see(Look {
                committed: offsets.get(partition).map(|committed| committed.offset),
                readers: if assigned.contains(partition) { Readers::Assigned } else { if_unassigned },
                end: logs.get(partition).and_then(|log| Some(log.as_ref().ok()?.end.offset)),
            });
        }
        Ok(())
    }

    /// Turns the outcome of each overwritten partition into an error.
    ///
    /// A consumer's next commit may still correct a late one. So a watch that has ended early (`is_complete`
    /// is false) fails only the partitions whose verdict is final.
    pub(super) fn fail_overwritten(&self, group: &str, outcomes: &mut [Outcome], is_complete: bool) {
        for Outcome { partition, result, .. } in outcomes {
            let Some(watch) = self.partitions.get(partition) else { continue };
            let Verdict::Overwritten(offset) = watch.verdict else { continue };
            if is_complete || watch.is_decided() {
                let offset = offset.map_or("none".to_owned(), |offset| offset.to_string());
                *result = Err(Reason::other(format!(
                    "{} {partition}: the move did not hold, the offset became {offset}; if the program goes on from there, \
                     stop it and move it again, unless `milepost group history` shows that somebody else has moved it",
                    shown_name(group)
                )));
            }
        }
    }

    pub(super) fn verdicts(&self) -> BTreeMap<TopicPartition, Verdict> {
        self.partitions.iter().map(|(partition, watch)| (partition.clone(), watch.verdict)).collect()
    }

    /// Says what has become of the group during the watch.
    pub(super) fn warn(&self, session: &Session, running: &RunningGroup) {
        let group = shown_name(&running.group);
        if let Some(host) = &self.other_guest {
            let message = format!(
                "{group}: another command of milepost on {host} has paused the group since this move"
            );
            return session.warn(Remark::note(Code::OtherCommand, message));
        }

        if !self.has_members {
            let message = format!(
                "{group}: the offsets were written, but the group had {} and has none, so its programs may have ended",
                counted(running.description.members.len(), "member")
            );
            session.warn(Remark::note(Code::MembersGone, message));
        }
    }

    /// Warns where the commits since a rewind still seem to be late ones.
    pub(super) fn warn_of_late_commits(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        group: &str,
    ) -> Result<(), Error> {
        if !self.has_returned() {
            return Ok(());
        }
        let ranges: Vec<_> = self
            .partitions
            .iter()
            .filter_map(|(partition, watch)| Some((partition.clone(), watch.after_doubtful_commit()?)))
            .collect();
        let counts = record_counts::in_ranges(cluster, &ranges, 0)?;
        // Most consumers never commit past the marker of the last transaction.
        for ((partition, _), _) in ranges.iter().zip(counts).filter(|(_, count)| *count != Some(0)) {
            let message = format!(
                "{} {partition}: the commits since the rewind seem to come from records that were polled before it, and a restart would then lose the rewind",
                shown_name(group)
            );
            let remedy = "let the consumer run until its log shows the repeated records";
            session.warn(Remark::manual(Code::LateCommit, message, remedy));
        }
        Ok(())
    }
}
