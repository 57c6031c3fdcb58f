//! SyncGroup of a member of a consumer group that uses the classic protocol: it gets its assignment.

use std::sync::Arc;

use milepost_model::Ticket;
use milepost_records::offsets::consumer_group::MemberState;

use super::classic_member::{ClassicMemberView, validate_classic_member};
use super::classic_protocol_bytes;
use crate::classic::CONSUMER;
use crate::consumer::ConsumerGroup;
use crate::decision::Decision;
use crate::hard::HardGroup;
use crate::request::{AwaitedRequest, SyncGroup};
use crate::{GroupError, Reply, Synced};

/// Handles SyncGroup for a consumer group.
pub(crate) fn sync_group(
    decision: &mut Decision<'_>,
    ticket: Ticket,
    hard: &HardGroup,
    group: &ConsumerGroup,
    request: &SyncGroup<'_>,
) {
    let synced = sync(decision, hard, group, request);
    decision.answer(Some(hard), ticket, Reply::SyncGroup(synced));
}

fn sync(
    decision: &mut Decision<'_>,
    hard: &HardGroup,
    group: &ConsumerGroup,
    request: &SyncGroup<'_>,
) -> Result<Synced, GroupError> {
    let member_id = request.member_id;
    let instance_id = request.group_instance_id;
    let member = validate_classic_member(group, member_id, instance_id, request.generation)?;
    check_protocol(&member, request)?;
    // A member that is giving up partitions does that before it learns of the new target.
    let is_behind = group.target_epoch().epoch > member.current.epoch;
    if is_behind && member.current.state != MemberState::UnrevokedPartitions {
        return Err(member.request_rejoin(decision, hard));
    }
    decision.soft.change_consumer(hard.id(), |group| group.note_request(member.id, AwaitedRequest::Sync));
    member.keep_session(decision, hard);
    let subscription = member.classic.protocols.first().map(|(_, metadata)| metadata);
    let subscription = subscription.map_or(&[][..], |metadata| metadata);
    let assigned = member.current.assigned.partitions();
    Ok(Synced {
        protocol_type: request.protocol_type.map(Arc::from),
        protocol: request.protocol.map(Arc::from),
        assignment: classic_protocol_bytes::encode(&assigned, decision.topics, subscription),
    })
}

fn check_protocol(member: &ClassicMemberView<'_>, request: &SyncGroup<'_>) -> Result<(), GroupError> {
    let known = member.classic.protocols.first().map(|(name, _)| &**name);
    let is_other_type = request.protocol_type.is_some_and(|asked| asked != CONSUMER);
    let is_other_protocol = request.protocol.is_some_and(|asked| Some(asked) != known);
    if is_other_type || is_other_protocol { Err(GroupError::InconsistentGroupProtocol) } else { Ok(()) }
}
