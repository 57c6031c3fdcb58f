//! The second step of a heartbeat: a new target assignment, if the group has changed since the last one.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use milepost_model::{Timestamp, TopicId};

use super::assignor::{Candidate, PartitionCounts};
use super::record::{Assignment, ConsumerChange, TargetEpoch};
use super::soft::RefusedTarget;
use super::subscription::bump_epoch;
use super::topics::ClusterTopics;
use super::{ConsumerGroup, Draft};
use crate::decision::Decision;
use crate::hard::HardGroup;
use crate::visits::visited;

/// The interval between assignments is at least a millisecond for this many members, whatever the setting is.
/// Each assignment looks at all members, so one for each member that joins would cost their number squared.
/// Members do not rely on an assignment in the next response: the default interval is a second.
const MEMBERS_PER_INTERVAL_MS: usize = 100;

/// Creates a target assignment if one is due. If it does not fit into the memory, it stays due, and
/// [`note_refused_target`] must follow.
pub(crate) fn update_target(decision: &Decision<'_>, draft: &mut Draft<'_>) {
    if !is_target_due(decision, draft.group_id(), draft) {
        return;
    }
    let topics = decision.topics.find_all(draft.subscribed_names());
    let counts: PartitionCounts = topics.into_iter().map(|topic| (topic.id, topic.partition_count)).collect();
    let Err(more_bytes) = assign(decision, draft, &counts) else { return };
    if let Some(counts) = counts_in_use(decision, draft, &counts)
        && assign(decision, draft, &counts).is_ok()
    {
        // The records must say that the target for all partitions is still missing.
        let metadata_hash = draft.metadata_hash();
        bump_epoch(draft, metadata_hash);
    }
    let recorded = decision.hard.group(draft.group_id()).and_then(HardGroup::consumer);
    let epoch = recorded.map(ConsumerGroup::epoch).filter(|recorded| *recorded == draft.epoch());
    draft.refused_target = Some(RefusedTarget { made_at: decision.now.wall, epoch, more_bytes });
}

/// Remembers a target assignment that did not fit, so that the next heartbeats do not calculate it again.
pub(crate) fn note_refused_target(decision: &mut Decision<'_>, draft: &Draft<'_>) {
    if let Some(refused) = draft.refused_target {
        decision.soft.change_consumer(draft.group_id(), |group| group.refused_target = Some(refused));
    }
}

/// Records a target assignment of these partitions. If it does not fit into the memory, the error is the
/// number of bytes that it would add.
fn assign(decision: &Decision<'_>, draft: &mut Draft<'_>, counts: &PartitionCounts) -> Result<(), usize> {
    let nothing = Assignment::default();
    let candidates = candidates(draft, decision.topics, &nothing);
    let assignments = draft.preferred_assignor(decision.settings).assign(&candidates, counts);
    let mut changes = Vec::new();
    for (candidate, assignment) in candidates.into_iter().zip(assignments) {
        let is_new = std::ptr::eq(candidate.target, &raw const nothing);
        if is_new || matches!(&assignment, Cow::Owned(other) if other != candidate.target) {
            let assignment = Arc::new(assignment.into_owned());
            changes.push(ConsumerChange::Target(Arc::clone(candidate.member_id), Some(assignment)));
        }
    }
    if let Some(more_bytes) = draft.refused_growth_bytes(decision.margin, &changes) {
        return Err(more_bytes);
    }
    for change in changes {
        draft.write(change);
    }
    let target = TargetEpoch { epoch: draft.epoch(), made_at: Some(decision.now.wall) };
    draft.write(ConsumerChange::TargetEpoch(Some(target)));
    Ok(())
}

/// The partitions of each topic up to the last one that has a committed offset or is in a target. `None` if
/// each of them is in the target of a subscriber. Otherwise a member has left some behind, and they must not
/// wait for the memory that new partitions need.
fn counts_in_use(
    decision: &Decision<'_>,
    draft: &Draft<'_>,
    all: &PartitionCounts,
) -> Option<PartitionCounts> {
    let committed = |topic| decision.partitions_up_to_last_offset(draft.group_id(), topic);
    let mut counts: PartitionCounts =
        all.iter().map(|(&topic, &count)| (topic, count.min(committed(topic)))).collect();
    let mut assigned_count = 0;
    for candidate in candidates(draft, decision.topics, &Assignment::default()) {
        for (topic, partition) in candidate.target.iter() {
            counts.entry(topic).and_modify(|count| *count = partition.0.saturating_add(1).max(*count));
            assigned_count += i64::from(candidate.topics.contains(&topic));
        }
    }
    (assigned_count < counts.values().copied().map(i64::from).sum()).then_some(counts)
}

/// Whether the group epoch has moved on, and the last assignment is older than
/// `group.consumer.assignment.interval.ms`. So changes that come close together get one assignment. One that
/// did not fit into the memory is due again only when it fits, or in another epoch.
pub(crate) fn is_target_due(decision: &Decision<'_>, group_id: &str, group: &ConsumerGroup) -> bool {
    if group.target_epoch().epoch >= group.epoch() {
        return false;
    }
    let refused = decision.soft.consumer(group_id).and_then(|soft| soft.refused_target);
    let is_same = |refused: &RefusedTarget| refused.epoch == Some(group.epoch());
    if refused.filter(is_same).is_some_and(|same| !decision.margin.fits(group.size_bytes() + same.more_bytes))
    {
        return false;
    }
    let own = decision.topics.config_of(group_id).assignment_interval_ms;
    let interval_ms = own.unwrap_or(decision.settings.consumer_assignment_interval_ms);
    let interval_ms = interval_ms.max((group.members().len() / MEMBERS_PER_INTERVAL_MS) as u64);
    let now = decision.now.wall;
    // If the wall clock has gone back since the last assignment, the next one does not wait for it.
    let is_recent = |since: Timestamp| since <= now && now < since.plus_ms(interval_ms.cast_signed());
    !group.target_epoch().made_at.is_some_and(is_recent)
        && !refused.is_some_and(|refused| is_recent(refused.made_at))
}

/// The members, each with its last target assignment, or `nothing` if it has none. Members and targets are
/// both in the order of the member ids, so this walks through them once.
fn candidates<'a>(
    group: &'a ConsumerGroup,
    topics: &ClusterTopics,
    nothing: &'a Assignment,
) -> Vec<Candidate<'a>> {
    let mut targets = group.targets().iter().peekable();
    let mut candidates: Vec<Candidate<'_>> = Vec::with_capacity(group.members().len());
    let mut by_subscription = BTreeMap::new();
    let mut distinct: BTreeSet<Rc<BTreeSet<TopicId>>> = BTreeSet::new();
    for (member_id, member) in group.members().iter() {
        // Both maps usually share the id, which saves comparing it.
        let target = targets.next_if(|(id, _)| Arc::ptr_eq(id, member_id)).or_else(|| {
            while targets.next_if(|(id, _)| *id < member_id).is_some() {}
            targets.next_if(|(id, _)| *id == member_id)
        });
        let subscription = (member.subscribed_topics.digest(), member.subscribed_regex.as_ref());
        let shared = by_subscription.entry(subscription).or_insert_with(|| {
            let ids = Rc::new(topics.ids(visited(group.topics_of(member))));
            // Subscriptions can differ in nothing but topics that do not exist.
            distinct.insert(Rc::clone(&ids));
            Rc::clone(distinct.get(&ids).expect("it was just inserted"))
        });
        let topics = Rc::clone(shared);
        let target = target.map_or(nothing, |(_, target)| target);
        candidates.push(Candidate { member_id, instance_id: member.instance_id.as_deref(), topics, target });
    }
    candidates
}
