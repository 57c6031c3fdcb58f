//! Commits offset 0 in partitions that a topic is about to get, so that no consumer with
//! `auto.offset.reset=latest` skips their first records (ADR 63).
//!
//! Say that `orders` grows from 2 to 4 partitions. Each group that consumes it gets the offset 0 in
//! partitions 2 and 3. The server adds the partitions only afterwards, so nobody can have committed anything
//! there.

use std::ops::Bound;
use std::sync::Arc;

use milepost_model::{DependsOn, Offset, PartitionIndex, Room, SteadyTime, Ticket, TopicId};

use crate::consumer::ClusterTopics;
use crate::decision::Decision;
use crate::hard::{Hard, HardGroup, TopicOffsets};
use crate::view::GroupView;
use crate::{CommitStarts, CommittedOffset, GroupState, OffsetRecord, Record, Reply, Starts, StartsPosition};

/// A start whose partition does not exist after this time is left over from a request that has failed.
const LEFTOVER_AFTER_MS: i64 = 86_400_000;

/// Handles a request for the next part.
pub(crate) fn commit_starts(decision: &mut Decision<'_>, ticket: Ticket, request: &CommitStarts<'_>) {
    let mut position = request.from.clone();
    let mut entries = 0;
    while let Some(&(id, partition_count)) = request.topics.get(position.topics_done)
        && entries < request.entries_max
    {
        let entries_left = request.entries_max - entries;
        entries += start_next_group(decision, id, partition_count, &mut position, entries_left).max(1);
    }

    let starts = if decision.room != Room::Plenty && !decision.outcome.records.is_empty() {
        decision.outcome.records.clear();
        Starts::NoMemory
    } else if position.topics_done < request.topics.len() {
        Starts::Continue(position)
    } else {
        Starts::Complete
    };
    // A group may have been left out because of a record that is not durable yet.
    decision.outcome.answer(ticket, Reply::CommitStarts(starts), DependsOn::ShardEnd);
}

/// Records up to `count_max` starts of the next group, and moves the position. Returns their number.
fn start_next_group(
    decision: &mut Decision<'_>,
    id: TopicId,
    partition_count: i32,
    position: &mut StartsPosition,
    count_max: usize,
) -> usize {
    let (hard, topics) = (decision.hard, decision.topics);
    let next = topics.name(id).and_then(|name| {
        Some((name, topics.topic(name)?, next_group(hard, name, position.last_group.as_ref())?))
    });
    let Some((name, topic, group)) = next else {
        *position = StartsPosition { topics_done: position.topics_done + 1, ..StartsPosition::default() };
        return 0;
    };

    // Another request may have added partitions meanwhile. Their offsets are the consumers' own by now.
    let mut first = topic.partition_count;
    if let Some((unfinished_id, partition)) = position.unfinished.take()
        && unfinished_id == *group.id()
    {
        first = first.max(partition);
    }
    let Some(earlier) = first_offset(topics, group, name).filter(|_| consumes(&decision.view(group), name))
    else {
        position.last_group = Some(Arc::clone(group.id()));
        return 0;
    };

    // A group that is kept by the retention time of its commits must not lose its starts earlier.
    let start = CommittedOffset::new(Offset::ZERO, decision.now.wall)
        .with_topic_id(Some(id))
        .with_expire_timestamp(earlier.expire_timestamp());
    let mut partitions = first..partition_count;
    let mut count = 0;
    for partition in partitions.by_ref().take(count_max) {
        decision.outcome.records.push(Record::Offset(OffsetRecord {
            group: Arc::clone(group.id()),
            topic: Arc::clone(name),
            partition: PartitionIndex(partition),
            committed: Some(start.clone()),
        }));
        count += 1;
    }
    match partitions.next() {
        Some(partition) => position.unfinished = Some((Arc::clone(group.id()), partition)),
        None => position.last_group = Some(Arc::clone(group.id())),
    }
    count
}

/// The group after `last` that may have offsets in the topic.
fn next_group<'a>(hard: &'a Hard, topic: &str, last: Option<&Arc<str>>) -> Option<&'a HardGroup> {
    if !hard.may_have_offsets_in(topic) {
        return None;
    }
    let Some(few_ids) = hard.few_groups_of([topic].into_iter()) else {
        return hard.group(&hard.next_group_id(last)?);
    };
    let after = last.map_or(Bound::Unbounded, |last| Bound::Excluded(&**last));
    few_ids.range::<str, _>((after, Bound::Unbounded)).find_map(|group_id| hard.group(group_id))
}

/// The first offset of a group in the topic that has this name now.
fn first_offset(topics: &ClusterTopics, group: &HardGroup, name: &str) -> Option<CommittedOffset> {
    let offsets = group.offsets_in(name).iter().find(|offsets| topics.topic_of(offsets).is_some())?;
    offsets.iter().next().map(|(_, committed)| committed)
}

/// Whether the group's consumers subscribe to the topic, or may have done so when they stopped. No record
/// keeps the subscription of a group without members.
fn consumes(view: &GroupView<'_>, topic: &str) -> bool {
    if !view.is_of_consumers() {
        return false;
    }
    let is_settled = match view {
        GroupView::Classic(_) => view.state() == GroupState::Stable,
        GroupView::Consumer(group) => {
            view.state() == GroupState::Stable && group.subscribed_regexes().next().is_none()
        }
    };
    !is_settled || view.subscribed_topics().is_none_or(|topics| topics.contains(topic))
}

/// Whether an offset is a start in a partition that was never added, as after a crash between the two.
pub(crate) fn is_leftover_start(
    topics: &ClusterTopics,
    offsets: &TopicOffsets,
    partition: PartitionIndex,
    committed: &CommittedOffset,
    time: SteadyTime,
) -> bool {
    committed.offset() == Offset::ZERO
        && offsets.topic_id().is_some()
        && time.has_reached(committed.commit_timestamp().plus_ms(LEFTOVER_AFTER_MS))
        && topics.topic_of(offsets).is_some_and(|topic| partition.0 >= topic.partition_count)
}
