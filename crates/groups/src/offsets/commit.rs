//! OffsetCommit, the most frequent request: one record for each offset, and one lookup for each topic.

use std::sync::Arc;

use milepost_model::{Room, Ticket, Timestamp};
use milepost_records::MAX_STRING_BYTES;

use crate::classic::{self, ClassicView};
use crate::consumer::{self, ConsumerGroup};
use crate::decision::Decision;
use crate::hard::{HardGroup, is_same};
use crate::request::{MissingGroup, OffsetCommit, OffsetToCommit};
use crate::settings::SHORT_METADATA_BYTES;
use crate::view::GroupView;
use crate::{
    CommittedOffset, GroupError, GroupState, Member, OffsetRecord, OffsetRefused, Record, Reply, sizes,
};

/// Handles OffsetCommit.
pub(crate) fn offset_commit(decision: &mut Decision<'_>, ticket: Ticket, request: &OffsetCommit<'_>) {
    let hard = decision.hard.group(request.group_id);
    let committer = match hard.map(|group| decision.view(group)) {
        _ if request.group_id.len() > MAX_STRING_BYTES => Err(GroupError::InvalidGroupId),
        None => check_missing(request),
        Some(GroupView::Consumer(group)) => check_consumer(decision, group, request),
        Some(GroupView::Classic(view)) => check_classic(&view, request),
    };
    let session_ms = match committer {
        Ok(Committer::Member(member)) => Some(member.session_ms()),
        Ok(Committer::Outsider) => None,
        Err(error) => {
            decision.outcome.counts.note_refused_commit(error);
            decision.answer(hard, ticket, Reply::OffsetCommit(Err(error)));
            return;
        }
    };
    if let (Some(session_ms), Some(member_id)) = (session_ms, request.member_id) {
        classic::keep_session(decision, request.group_id, member_id, session_ms);
    }
    let group = hard.map_or_else(|| request.group_id.into(), |hard| Arc::clone(hard.id()));
    let expire_timestamp = request.retention_ms.map(|retention_ms| decision.now.wall.plus_ms(retention_ms));
    let refused = record_offsets(decision, hard, &group, &request.offsets, expire_timestamp);
    decision.answer(hard, ticket, Reply::OffsetCommit(Ok(refused)));
}

/// The sender of a commit.
enum Committer<'a> {
    /// A member of the current generation. The commit keeps its session.
    Member(&'a Member),
    /// A client without a session here: an administrator, a consumer that assigns itself, or a member of a consumer group.
    Outsider,
}

/// A commit from outside group management creates a group. Its member id does not matter.
fn check_missing<'a>(request: &OffsetCommit<'_>) -> Result<Committer<'a>, GroupError> {
    match (request.generation, request.missing_group) {
        (None, _) => Ok(Committer::Outsider),
        (Some(_), MissingGroup::GroupIdNotFound) => Err(GroupError::GroupIdNotFound),
        (Some(_), MissingGroup::IllegalGeneration) => Err(GroupError::IllegalGeneration),
    }
}

/// As in Kafka, one partition that the member may not commit refuses the whole request. Offsets that are refused by themselves do not
/// count.
fn check_consumer<'a>(
    decision: &Decision<'_>,
    group: &ConsumerGroup,
    request: &OffsetCommit<'_>,
) -> Result<Committer<'a>, GroupError> {
    let scope = consumer::check_commit(group, request)?;
    for offset in &request.offsets {
        if check_offset(decision, offset).is_ok() {
            scope.check(offset.topic_id, offset.partition)?;
        }
    }
    Ok(Committer::Outsider)
}

fn check_classic<'a>(
    view: &ClassicView<'a>,
    request: &OffsetCommit<'_>,
) -> Result<Committer<'a>, GroupError> {
    let state = view.state();
    if request.generation.is_none() && state == GroupState::Empty {
        // Consumers that assign themselves may send their instance id (KAFKA-14201).
        return Ok(Committer::Outsider);
    }
    // While the group has members, this also refuses commits from outside: no member has an empty id.
    let member_id = request.member_id.unwrap_or_default();
    let member = view.validate_member(member_id, request.group_instance_id)?;
    if request.generation != Some(view.generation()) {
        return Err(GroupError::IllegalGeneration);
    }
    // A restart would hand out a generation again that no record contains, so nothing may be committed under it: before its
    // SyncGroup, as in Kafka, and also if the group began to rebalance again before that.
    if state == GroupState::CompletingRebalance || view.is_generation_unrecorded() {
        return Err(GroupError::RebalanceInProgress);
    }
    Ok(Committer::Member(member))
}

/// Records offsets. Returns those that are refused by themselves.
pub(super) fn record_offsets(
    decision: &mut Decision<'_>,
    hard: Option<&HardGroup>,
    group: &Arc<str>,
    offsets: &[OffsetToCommit<'_>],
    expire_timestamp: Option<Timestamp>,
) -> Vec<OffsetRefused> {
    let now = decision.now.wall;
    let mut refused = Vec::new();
    let mut topic: Option<(&str, Arc<str>)> = None;
    decision.outcome.records.reserve(offsets.len());
    for (index, offset) in offsets.iter().enumerate() {
        if let Err(error) = check_offset(decision, offset) {
            refused.push(OffsetRefused { index, error });
            continue;
        }
        if decision.room != Room::Plenty && !has_memory(decision, hard, offset, expire_timestamp) {
            refused.push(OffsetRefused { index, error: GroupError::NoMemoryForOffset });
            continue;
        }
        let topic = match &topic {
            Some((name, shared)) if is_same(name, offset.topic) => Arc::clone(shared),
            _ => {
                Arc::clone(&topic.insert((offset.topic, decision.hard.shared_topic_of(hard, offset.topic))).1)
            }
        };
        decision.outcome.records.push(offset_record(group, topic, offset, now, expire_timestamp));
    }
    refused
}

/// Whether a server that is short of memory stores the offset: it must replace one. Longer metadata needs the reserve.
#[cold]
fn has_memory(
    decision: &Decision<'_>,
    hard: Option<&HardGroup>,
    offset: &OffsetToCommit<'_>,
    expire_timestamp: Option<Timestamp>,
) -> bool {
    let Some(before) = hard.and_then(|group| group.committed(offset.topic, offset.partition)) else {
        return false;
    };
    let bytes = sizes::detail(committed(offset, decision.now.wall, expire_timestamp).detail());
    // The earlier offsets of the request are not replayed yet, and each may have grown as much.
    let grown_bytes = decision.hard.size_bytes() + (decision.outcome.records.len() + 1) * bytes;
    decision.room != Room::Exhausted
        || bytes <= sizes::detail(before.detail())
        || (offset.metadata.len() <= SHORT_METADATA_BYTES
            && decision.soft.margins.fits_short_metadata(grown_bytes))
}

/// Checks whether a record can hold the offset.
#[inline(always)]
pub(crate) fn check_offset(decision: &Decision<'_>, offset: &OffsetToCommit<'_>) -> Result<(), GroupError> {
    if offset.topic.len() > MAX_STRING_BYTES {
        return Err(GroupError::InvalidRequest);
    }
    let max_units = decision.settings.offset_metadata_max_units;
    // A string has at least as many bytes as UTF-16 units, so short ones need not be counted.
    let metadata = offset.metadata;
    if metadata.len() > MAX_STRING_BYTES
        || (metadata.len() > max_units && metadata.encode_utf16().count() > max_units)
    {
        return Err(GroupError::OffsetMetadataTooLarge);
    }
    Ok(())
}

/// The record of a committed offset.
#[inline(always)]
pub(crate) fn offset_record(
    group: &Arc<str>,
    topic: Arc<str>,
    offset: &OffsetToCommit<'_>,
    now: Timestamp,
    expire_timestamp: Option<Timestamp>,
) -> Record {
    Record::Offset(OffsetRecord {
        group: Arc::clone(group),
        topic,
        partition: offset.partition,
        committed: Some(committed(offset, now, expire_timestamp)),
    })
}

#[inline(always)]
fn committed(
    offset: &OffsetToCommit<'_>,
    now: Timestamp,
    expire_timestamp: Option<Timestamp>,
) -> CommittedOffset {
    let committed = CommittedOffset::new(offset.offset, now)
        .with_leader_epoch(offset.leader_epoch)
        .with_topic_id(offset.topic_id);
    if offset.metadata.is_empty() && expire_timestamp.is_none() {
        return committed;
    }
    committed.with_metadata(offset.metadata).with_expire_timestamp(expire_timestamp)
}
