//! Share groups (KIP-932).

use milepost_wire::messages::share_group_describe::{
    DescribedShareGroup, DescribedShareGroupMember, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};

use super::{GroupDescription, GroupEpochs, MemberDescription, consumer, record_outcome, sorted};
use crate::connection::Answer;
use crate::error::ClientError;
use crate::groups::GroupKind;
use crate::groups::each::PerGroup;

/// The protocol type in listings.
const SHARE: &str = "share";

pub(super) fn request<'a>(groups: &[&'a str]) -> ShareGroupDescribeRequest<'a> {
    ShareGroupDescribeRequest { group_ids: groups.to_vec(), include_authorized_operations: false }
}

pub(super) fn read(answer: Answer<'_>, found: &mut PerGroup<GroupDescription>) -> Result<(), ClientError> {
    let answer: ShareGroupDescribeResponse<'_> = answer.decode()?;
    for group in &answer.groups {
        record_outcome(found, group.group_id, group.error_code, group.error_message, || share(group));
    }
    Ok(())
}

fn share(group: &DescribedShareGroup<'_>) -> GroupDescription {
    GroupDescription {
        kind: GroupKind::Share,
        state: group.group_state.to_owned(),
        protocol_type: SHARE.to_owned(),
        assignor: group.assignor_name.to_owned(),
        epochs: Some(GroupEpochs { group: group.group_epoch, assignment: group.assignment_epoch }),
        topology: None,
        members: sorted(group.members.iter().map(member)),
    }
}

fn member(member: &DescribedShareGroupMember<'_>) -> MemberDescription {
    MemberDescription {
        member_id: member.member_id.to_owned(),
        instance_id: None,
        client_id: member.client_id.to_owned(),
        host: member.client_host.to_owned(),
        epoch: Some(member.member_epoch),
        subscribed: Some(member.subscribed_topic_names.iter().map(|name| (*name).to_owned()).collect()),
        assigned: consumer::assigned(&member.assignment),
        target: None,
        work: None,
    }
}
