//! The wait for the members of a paused group. A member is *busy* until it has joined again, and while its
//! commits change an offset.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milepost_client::groups::{Committed, GroupDescription, GroupKind, MemberDescription};
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::shown_name;
use milepost_model::words::format_duration;

use super::committed;
use super::running::RunningGroup;
use crate::change::request::MissingMembers;
use crate::change::words::with_others;
use crate::{Code, Error, PlantedBug, Remark, Remedy, Session};

/// How long the members get to notice their removal: more than two heartbeat intervals of either protocol.
const RETURN_TIMEOUT: Duration = Duration::from_secs(12);
/// For how long the members must be back without a commit. Some clients join again in the background, and go
/// on committing the records of their old batch.
const QUIET_TIME: Duration = Duration::from_secs(3);

pub(super) struct MemberWait<'a> {
    session: &'a Session,
    /// When the pause has begun.
    begun: Instant,
    limit: Duration,
    assumes_dead: bool,
    /// The committed offsets at the last poll. The first poll has none.
    offsets: Option<BTreeMap<TopicPartition, Committed>>,
    quiet_since: Instant,
    is_announced: bool,
}

impl<'a> MemberWait<'a> {
    pub(super) fn new(session: &'a Session, begun: Instant, policy: MissingMembers) -> Self {
        let (limit, assumes_dead) = match policy {
            MissingMembers::WaitFor(limit) => (limit, false),
            MissingMembers::AreDead => (MissingMembers::DEFAULT_WAIT, true),
        };
        let quiet_since = session.clock.instant();
        Self { session, begun, limit, assumes_dead, offsets: None, quiet_since, is_announced: false }
    }

    /// Returns whether no member has been busy for a while. If one stays busy, this refuses the change.
    pub(super) fn poll(
        &mut self,
        cluster: &mut Cluster,
        running: &RunningGroup,
        description: &GroupDescription,
    ) -> Result<bool, Error> {
        let session = self.session;
        let waited = session.clock.since(self.begun);
        let is_overdue = waited >= RETURN_TIMEOUT;
        let mut missing = missing_members(running, description);
        if is_overdue && missing.is_some() {
            self.assumes_dead |= session.reporter.is_told_to_go_on();
            missing.take_if(|_| self.assumes_dead);
        }
        let offsets = committed(cluster, &running.group)?;
        let has_commit = self.offsets.as_ref().is_some_and(|earlier| has_moved(earlier, &offsets))
            && !session.planted.is(PlantedBug::CommitsInPauseIgnored);
        self.offsets = Some(offsets);

        // A classic group should also have finished its rebalance, but that gets only the usual time.
        let is_rebalancing = description.kind == GroupKind::Classic && description.state != "Stable";
        let is_busy = missing.is_some() || has_commit;
        if is_busy || (is_rebalancing && !is_overdue) {
            self.quiet_since = session.clock.instant();
        }
        if !is_busy {
            return Ok(session.clock.since(self.quiet_since) >= QUIET_TIME);
        }

        let group = shown_name(&running.group);
        let limit = format_duration(self.limit);
        let member = missing.as_deref().unwrap_or("a member");
        if waited >= self.limit {
            let (what, remedy) = if missing.is_some() {
                ("has not come back", Remedy::AssumeDead)
            } else {
                ("still commits", Remedy::WaitForMembers)
            };
            let message = format!(
                "{group}: {member} {what} after {limit}; until it has finished, another member may work beside it"
            );
            return Err(Error::Refused(Remark::new(Code::MemberBusy, message, remedy)));
        }
        if is_overdue && !self.is_announced {
            session
                .status(&format!("{group}: waiting up to {limit} for {member}, which may still be working"));
            self.is_announced = true;
        }
        Ok(false)
    }
}

/// Whether a commit has changed an offset. A commit of the same offset shows no work.
fn has_moved(
    earlier: &BTreeMap<TopicPartition, Committed>,
    now: &BTreeMap<TopicPartition, Committed>,
) -> bool {
    now.iter().any(|(partition, commit)| earlier.get(partition).is_none_or(|old| old.offset != commit.offset))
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
