//! OffsetDelete.

use std::collections::BTreeSet;

use milepost_model::Ticket;

use crate::decision::Decision;
use crate::hard::HardGroup;
use crate::request::OffsetDelete;
use crate::tombstones::offset_tombstone;
use crate::{GroupError, GroupState, Reply};

/// Handles OffsetDelete.
pub(crate) fn offset_delete(decision: &mut Decision<'_>, ticket: Ticket, request: &OffsetDelete<'_>) {
    let hard = decision.hard.group(request.group_id);
    let result = if request.group_id.is_empty() {
        Err(GroupError::InvalidGroupId)
    } else if let Some(group) = hard {
        delete(decision, group, request)
    } else {
        Err(GroupError::GroupIdNotFound)
    };
    decision.answer(hard, ticket, Reply::OffsetDelete(result));
}

fn delete(
    decision: &mut Decision<'_>,
    group: &HardGroup,
    request: &OffsetDelete<'_>,
) -> Result<Vec<Result<(), GroupError>>, GroupError> {
    let view = decision.view(group);
    let is_of_consumers = view.is_of_consumers();
    if view.state() != GroupState::Empty && !is_of_consumers {
        return Err(GroupError::NonEmptyGroup);
    }
    let subscribed = view.subscribed_topics();
    // Consumers with an unknown subscription may subscribe to any topic.
    let is_subscribed =
        |topic: &str| subscribed.as_ref().map_or(is_of_consumers, |topics| topics.contains(topic));
    let mut results = Vec::with_capacity(request.partitions.len());
    let mut deleted = BTreeSet::new();
    let mut tombstones = Vec::new();
    for asked in &request.partitions {
        if is_subscribed(asked.topic) {
            results.push(Err(GroupError::GroupSubscribedToTopic));
            continue;
        }
        results.push(Ok(()));
        let exists = group.committed(asked.topic, asked.partition).is_some()
            || decision.hard.has_pending(group, asked.topic, asked.partition);
        if exists && deleted.insert((asked.topic, asked.partition)) {
            let topic = decision.hard.shared_topic(asked.topic);
            tombstones.push(offset_tombstone(group, &topic, asked.partition));
        }
    }
    decision.outcome.counts.offset_deletions += tombstones.len() as u64;
    decision.outcome.records.extend(tombstones);
    Ok(results)
}
