//! Leaves a group, so that the others need not wait for the session timeout.

use milepost_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use milepost_wire::{ApiKey, ErrorCode};

use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;

/// The first version with several members in one request.
const MEMBERS_FROM: i16 = 3;

/// Leaves the group. It is not an error if the group has already removed the member.
pub(super) fn leave(
    connection: &mut Connection,
    group: &str,
    member_id: &str,
    deadline: Deadline,
) -> Result<(), ClientError> {
    let version = connection.version(ApiKey::LeaveGroup)?;
    let mut request = LeaveGroupRequest { group_id: group, ..LeaveGroupRequest::default() };
    if version >= MEMBERS_FROM {
        request.members = vec![MemberIdentity { member_id, ..MemberIdentity::default() }];
    } else {
        request.member_id = member_id;
    }
    let answer: LeaveGroupResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    let member_code = answer.members.first().map_or(ErrorCode::None, |member| member.error_code);
    let code = if answer.error_code == ErrorCode::None { member_code } else { answer.error_code };
    match code {
        ErrorCode::None | ErrorCode::UnknownMemberId => Ok(()),
        code => Err(ClientError::refused(format!("cannot leave group {group}"), code, None)),
    }
}
