//! Committed offsets that were not committed by a member of the group, and offsets that were deleted.

use milepost_model::{PartitionIndex, TopicId};
use milepost_wire::messages::offset_commit::OffsetCommitRequest;
use milepost_wire::messages::offset_delete::OffsetDeleteRequest;
use milepost_wire::messages::txn_offset_commit::TxnOffsetCommitRequest;

use crate::audit::draft::{Draft, What};
use crate::audit::drafts::before::Before;
use crate::audit::subject::partition_name;
use crate::audit::{Change, Resource, Value};

/// Members commit in a generation or an epoch. Without one, a person or a program moves the group.
pub(crate) fn committed(before: &Before<'_>, request: &OffsetCommitRequest<'_>) -> Vec<Draft> {
    if request.generation_id_or_member_epoch >= 0 {
        return Vec::new();
    }
    let offsets = request.topics.iter().flat_map(|topic| {
        let name = topic_name(before, topic.name, topic.topic_id);
        topic
            .partitions
            .iter()
            .map(move |partition| (name, partition.partition_index, Some(partition.committed_offset)))
    });
    drafts(before, request.group_id, offsets)
}

/// The same in a transaction.
pub(crate) fn committed_in_transaction(
    before: &Before<'_>,
    request: &TxnOffsetCommitRequest<'_>,
) -> Vec<Draft> {
    if request.generation_id_or_member_epoch >= 0 {
        return Vec::new();
    }
    let offsets = request.topics.iter().flat_map(|topic| {
        let name = topic_name(before, topic.name, topic.topic_id);
        topic
            .partitions
            .iter()
            .map(move |partition| (name, partition.partition_index, Some(partition.committed_offset)))
    });
    drafts(before, request.group_id, offsets)
}

pub(crate) fn deleted(before: &Before<'_>, request: &OffsetDeleteRequest<'_>) -> Vec<Draft> {
    let topics = request.topics.iter();
    let offsets = topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name, partition.partition_index, None))
    });
    drafts(before, request.group_id, offsets)
}

/// Returns the name of a topic in a request. Newer versions leave the name empty, and give the topic's id.
fn topic_name<'a>(before: &Before<'a>, name: &'a str, id: TopicId) -> &'a str {
    if !name.is_empty() {
        return name;
    }
    before.stored.image.topic_by_id(id).map_or(name, |found| &found.name)
}

/// `offsets`: topic, partition and new offset.
fn drafts<'a>(
    before: &Before<'_>,
    group_id: &str,
    offsets: impl Iterator<Item = (&'a str, i32, Option<i64>)>,
) -> Vec<Draft> {
    let groups = before.stored.groups_of(group_id);
    let resource = Resource::group(group_id);
    let draft = |(topic, index, new): (&str, i32, Option<i64>)| {
        let old = groups.and_then(|groups| groups.committed_offset(group_id, topic, PartitionIndex(index)));
        let old = old.map(|offset| Value::Number(offset.0));
        let new = new.map(Value::Number);
        let change = Change { name: partition_name(topic, index), old, new };
        Draft { resource: resource.clone(), what: What::Asked(vec![change]) }
    };
    offsets.map(draft).collect()
}
