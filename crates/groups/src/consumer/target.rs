//! The second step of a heartbeat: a new target assignment, if the group has changed since the last one.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use milepost_model::Timestamp;

use super::assignor::{Candidate, PartitionCounts};
use super::record::{Assignment, ConsumerChange, ConsumerMember, TargetEpoch};
use super::topics::ClusterTopics;
use super::{ConsumerGroup, Draft};
use crate::decision::Decision;

/// The interval between assignments is at least a millisecond for this many members, whatever the setting is. Each assignment looks at all
/// members, so one for each member that joins would cost their number squared. Members do not rely on an assignment in the next response:
/// the default interval is a second.
const MEMBERS_PER_INTERVAL_MS: usize = 100;

/// Creates a target assignment if one is due. If it does not fit into the memory, the last one stays, and the next heartbeat tries again.
pub(crate) fn update_target(decision: &Decision<'_>, draft: &mut Draft<'_>) {
    if !is_target_due(decision, draft.group_id(), draft) {
        return;
    }
    let topics = decision.topics;
    let nothing = Assignment::default();
    let candidates = candidates(draft, topics, &nothing);
    let counts: PartitionCounts = draft
        .subscribed_topics()
        .into_iter()
        .filter_map(|name| topics.topic(name))
        .map(|topic| (topic.id, topic.partition_count))
        .collect();
    let assignments = draft.preferred_assignor(decision.settings).assign(&candidates, &counts);
    let mut changes = Vec::new();
    for (candidate, assignment) in candidates.into_iter().zip(assignments) {
        let is_new = std::ptr::eq(candidate.target, &raw const nothing);
        if is_new || matches!(&assignment, Cow::Owned(other) if other != candidate.target) {
            let assignment = Arc::new(assignment.into_owned());
            changes.push(ConsumerChange::Target(Arc::clone(candidate.member_id), Some(assignment)));
        }
    }
    if !draft.has_memory_for(decision.margin, &changes) {
        return;
    }
    changes.into_iter().for_each(|change| draft.write(change));
    let target = TargetEpoch { epoch: draft.epoch(), made_at: Some(decision.now.wall) };
    draft.write(ConsumerChange::TargetEpoch(Some(target)));
}

/// Whether the group epoch has moved on, and the last assignment is older than `group.consumer.assignment.interval.ms`. So changes that
/// come close together get one assignment.
pub(crate) fn is_target_due(decision: &Decision<'_>, group_id: &str, group: &ConsumerGroup) -> bool {
    if group.target_epoch().epoch >= group.epoch() {
        return false;
    }
    let own = decision.topics.config_of(group_id).assignment_interval_ms;
    let interval_ms = own.unwrap_or(decision.settings.consumer_assignment_interval_ms);
    let interval_ms = interval_ms.max((group.members().len() / MEMBERS_PER_INTERVAL_MS) as u64);
    let now = decision.now.wall;
    // If the wall clock has gone back since the last assignment, the next one does not wait for it.
    let is_recent = |since: Timestamp| since <= now && now < since.plus_ms(interval_ms.cast_signed());
    !group.target_epoch().made_at.is_some_and(is_recent)
}

/// The members, each with its last target assignment, or `nothing` if it has none. Members and targets are both in the order of the member
/// ids, so this walks through them once.
fn candidates<'a>(
    group: &'a ConsumerGroup,
    topics: &ClusterTopics,
    nothing: &'a Assignment,
) -> Vec<Candidate<'a>> {
    let are_alike = group.has_one_subscription();
    let mut targets = group.targets().iter().peekable();
    let mut candidates: Vec<Candidate<'_>> = Vec::with_capacity(group.members().len());
    let mut before: Option<&ConsumerMember> = None;
    for (member_id, member) in group.members().iter() {
        // Both maps usually share the id, which saves comparing it.
        let target = targets.next_if(|(id, _)| Arc::ptr_eq(id, member_id)).or_else(|| {
            while targets.next_if(|(id, _)| *id < member_id).is_some() {}
            targets.next_if(|(id, _)| *id == member_id)
        });
        let topics = match candidates.last() {
            Some(last) if are_alike || before.is_some_and(|before| before.subscribes_like(member)) => {
                Rc::clone(&last.topics)
            }
            _ => Rc::new(topics.ids(group.topics_of(member))),
        };
        before = Some(member);
        let target = target.map_or(nothing, |(_, target)| target);
        candidates.push(Candidate { member_id, instance_id: member.instance_id.as_deref(), topics, target });
    }
    candidates
}
