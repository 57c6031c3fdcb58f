//! The responses of the bare server in a rebalance of the classic protocol.
//!
//! It answers each request at once. No member is the leader, none waits for the others, and nothing is written. So it does less than any real
//! coordinator: only the three round trips that the protocol requires of a new member (KIP-394).

use milepost_wire::messages::join_group::JoinGroupResponse;
use milepost_wire::messages::leave_group::LeaveGroupResponse;
use milepost_wire::messages::sync_group::SyncGroupResponse;
use milepost_wire::{EncodeError, ErrorCode, RequestBody, RequestHeader, encode_response};

use crate::compare::members::REBALANCING_GROUP;

/// Appends the response to `out`. `None`: the request does not belong to a measured rebalance.
pub(super) fn answer(
    header: &RequestHeader<'_>,
    body: &RequestBody<'_>,
    out: &mut Vec<u8>,
) -> Option<Result<(), EncodeError>> {
    let (version, id) = (header.api_version, header.correlation_id);
    Some(match body {
        RequestBody::JoinGroup(join) if join.group_id.starts_with(REBALANCING_GROUP) => {
            let error_code =
                if join.member_id.is_empty() { ErrorCode::MemberIdRequired } else { ErrorCode::None };
            let response =
                JoinGroupResponse { error_code, member_id: "member", ..JoinGroupResponse::default() };
            encode_response(out, &response, version, id)
        }
        RequestBody::SyncGroup(sync) if sync.group_id.starts_with(REBALANCING_GROUP) => {
            encode_response(out, &SyncGroupResponse::default(), version, id)
        }
        RequestBody::LeaveGroup(leave) if leave.group_id.starts_with(REBALANCING_GROUP) => {
            encode_response(out, &LeaveGroupResponse::default(), version, id)
        }
        _ => return None,
    })
}
