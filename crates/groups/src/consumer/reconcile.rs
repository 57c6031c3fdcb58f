//! The third step of a heartbeat: the member moves towards its target assignment. First it gives up partitions, then it gets those that
//! others have given up. So a partition never has two owners.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_model::TopicId;
use milepost_records::offsets::consumer_group::MemberState;

use super::record::{Assignment, ConsumerChange, CurrentAssignment, Epoch, OwnedPartitions};
use super::{ConsumerGroup, Draft};
use crate::GroupError;
use crate::decision::Decision;
use crate::planted_bug::{Planted, PlantedBug};

/// The partitions that a member says it owns; `None`: it does not say.
pub(crate) type Reported<'a> = Option<&'a Assignment>;

/// Whether the current request changes the member's subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubscriptionChange {
    AsBefore,
    Changed,
}

/// Moves the member as far as possible, and records that. Returns its assignment afterwards.
pub(crate) fn reconcile(
    draft: &mut Draft<'_>,
    decision: &Decision<'_>,
    member_id: &Arc<str>,
    subscription: SubscriptionChange,
    reported: Reported<'_>,
) -> Result<Arc<CurrentAssignment>, GroupError> {
    let current = draft.current(member_id);
    let target = draft.target_epoch().epoch;
    if subscription == SubscriptionChange::AsBefore && current.is_reconciled_to(target) {
        return Ok(current);
    }
    let change = |next: &Arc<_>| ConsumerChange::Current(Arc::clone(member_id), Some(Arc::clone(next)));
    let reconciliation = Reconciliation::new(draft, decision, member_id, &current, reported);
    let mut next = Arc::new(reconciliation.next(subscription)?);
    if !draft.has_memory_for(decision.margin, [&change(&next)]) {
        // An error would end a member that cannot join again. So it waits, as if others still had its new partitions.
        next = Arc::new(Reconciliation { may_take: false, ..reconciliation }.next(subscription)?);
    }
    if next == current {
        return Ok(current);
    }
    draft.write(change(&next));
    Ok(next)
}

struct Reconciliation<'a> {
    group: &'a ConsumerGroup,
    current: &'a CurrentAssignment,
    target_epoch: Epoch,
    /// The target assignment without topics that the member does not subscribe to.
    target: Assignment,
    subscribed: BTreeSet<TopicId>,
    reported: Reported<'a>,
    /// Whether there is memory for further partitions.
    may_take: bool,
    planted: Planted,
}

impl<'a> Reconciliation<'a> {
    fn new(
        group: &'a ConsumerGroup,
        decision: &Decision<'_>,
        member_id: &str,
        current: &'a CurrentAssignment,
        reported: Reported<'a>,
    ) -> Self {
        let member = group.member(member_id);
        let subscribed =
            member.map(|member| decision.topics.ids(group.topics_of(member))).unwrap_or_default();
        let target = group.target(member_id).into_iter().flat_map(|target| target.iter());
        Self {
            group,
            current,
            target_epoch: group.target_epoch().epoch,
            target: target.filter(|(topic, _)| subscribed.contains(topic)).collect(),
            subscribed,
            reported,
            may_take: true,
            planted: decision.settings.planted,
        }
    }

    fn next(&self, subscription: SubscriptionChange) -> Result<CurrentAssignment, GroupError> {
        match self.current.state {
            MemberState::Stable if self.current.epoch != self.target_epoch => {
                Ok(self.advance(self.current.epoch))
            }
            MemberState::UnrevokedPartitions if !self.still_owns(&self.current.pending_revocation) => {
                Ok(self.advance(self.current.epoch))
            }
            MemberState::Stable | MemberState::UnrevokedPartitions => Ok(match subscription {
                SubscriptionChange::Changed => self.drop_unsubscribed(),
                SubscriptionChange::AsBefore => self.current.clone(),
            }),
            MemberState::UnreleasedPartitions => Ok(self.advance(self.current.epoch)),
            // A newer broker wrote this state. A member that owns nothing starts again.
            MemberState::Unknown(_) if self.reported.is_some_and(Assignment::is_empty) => {
                Ok(self.advance(self.target_epoch))
            }
            MemberState::Unknown(_) => Err(GroupError::FencedMemberEpoch),
        }
    }

    /// Whether the member may still read some of these partitions. It may if it does not say what it owns.
    fn still_owns(&self, partitions: &OwnedPartitions) -> bool {
        if self.planted.is(PlantedBug::RevocationNotAwaited) {
            return false;
        }
        self.reported.is_none_or(|reported| {
            partitions.iter().any(|(topic, partition, _)| reported.contains(topic, partition))
        })
    }

    /// Gives up the partitions that are not in the target, then takes those of the target that are free.
    fn advance(&self, epoch: Epoch) -> CurrentAssignment {
        let mut assigned = OwnedPartitions::default();
        let mut revoked = OwnedPartitions::default();
        for (topic, partition, since) in self.current.assigned.iter() {
            let is_kept = self.target.contains(topic, partition);
            let into = if is_kept { &mut assigned } else { &mut revoked };
            into.insert(topic, partition, since);
        }
        if !revoked.is_empty() && self.still_owns(&revoked) {
            return CurrentAssignment {
                state: MemberState::UnrevokedPartitions,
                assigned,
                pending_revocation: revoked,
                ..self.current.moved_to(epoch)
            };
        }
        let mut state = MemberState::Stable;
        for (topic, partition) in self.target.iter() {
            if assigned.epoch(topic, partition).is_some() {
                continue;
            }
            if !self.may_take || self.group.is_held_by_others(self.current, topic, partition) {
                state = MemberState::UnreleasedPartitions;
            } else {
                assigned.insert(topic, partition, self.target_epoch);
            }
        }
        CurrentAssignment {
            state,
            assigned,
            pending_revocation: OwnedPartitions::default(),
            ..self.current.moved_to(self.target_epoch)
        }
    }

    /// Takes away the partitions that the member no longer subscribes to, without waiting for the next target.
    fn drop_unsubscribed(&self) -> CurrentAssignment {
        let mut assigned = OwnedPartitions::default();
        let mut revoked = self.current.pending_revocation.clone();
        let mut has_dropped = false;
        for (topic, partition, since) in self.current.assigned.iter() {
            let is_kept = self.subscribed.contains(&topic);
            has_dropped |= !is_kept;
            let into = if is_kept { &mut assigned } else { &mut revoked };
            into.insert(topic, partition, since);
        }
        if !has_dropped {
            return self.current.clone();
        }
        let moved = self.current.moved_to(self.current.epoch);
        if self.still_owns(&revoked) {
            let state = MemberState::UnrevokedPartitions;
            return CurrentAssignment { state, assigned, pending_revocation: revoked, ..moved };
        }
        CurrentAssignment { assigned, ..moved }
    }
}
