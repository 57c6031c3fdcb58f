//! Groups with the classic protocol: consumers, workers of Kafka Connect, and other programs.

use milepost_records::connect_protocol::{self, WorkerAssignment, WorkerState};
use milepost_records::consumer_protocol::{Assignment, subscribed_topics};
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};

use super::{
    CONSUMER, ConnectWorker, ConnectorTasks, DEAD, GroupDescription, MemberDescription, Work, sorted,
};
use crate::connection::Answer;
use crate::error::ClientError;
use crate::groups::GroupKind;
use crate::groups::each::PerGroup;
use crate::topic_partition::TopicPartition;

pub(super) fn request<'a>(groups: &[&'a str]) -> DescribeGroupsRequest<'a> {
    DescribeGroupsRequest { groups: groups.to_vec(), ..DescribeGroupsRequest::default() }
}

/// Adds the groups of an answer that `found` lacks.
pub(super) fn read(answer: Answer<'_>, found: &mut PerGroup<GroupDescription>) -> Result<(), ClientError> {
    let answer: DescribeGroupsResponse<'_> = answer.decode()?;
    for group in &answer.groups {
        let outcome = match group.error_code {
            ErrorCode::None => Ok(classic(group)),
            ErrorCode::GroupIdNotFound => Ok(absent()),
            code => Err(ClientError::refused(group.group_id, code, group.error_message)),
        };
        found.entry(group.group_id.to_owned()).or_insert(outcome);
    }
    Ok(())
}

/// The description of a group that does not exist.
fn absent() -> GroupDescription {
    GroupDescription {
        kind: GroupKind::Classic,
        state: DEAD.to_owned(),
        protocol_type: String::new(),
        assignor: String::new(),
        epochs: None,
        topology: None,
        members: Vec::new(),
    }
}

fn classic(group: &DescribedGroup<'_>) -> GroupDescription {
    let is_consumer = group.protocol_type == CONSUMER;
    let is_connect = group.protocol_type == connect_protocol::PROTOCOL_TYPE;
    let members = group.members.iter().map(|member| MemberDescription {
        work: if is_connect { worker(member).map(Work::Connect) } else { None },
        ..classic_member(member, is_consumer)
    });
    GroupDescription {
        kind: GroupKind::Classic,
        state: group.group_state.to_owned(),
        protocol_type: group.protocol_type.to_owned(),
        assignor: group.protocol_data.to_owned(),
        epochs: None,
        topology: None,
        members: sorted(members),
    }
}

/// Describes a member. Only consumers have metadata in a known format. Other bytes are ignored without an
/// error.
fn classic_member(member: &DescribedGroupMember<'_>, is_consumer: bool) -> MemberDescription {
    let subscribed = if is_consumer && !member.member_metadata.is_empty() {
        subscribed_topics(member.member_metadata).ok()
    } else {
        None
    };
    let assignment = if is_consumer { Assignment::decode(member.member_assignment).ok() } else { None };
    let assigned = assignment.iter().flat_map(|assignment| &assignment.partitions).flat_map(|topic| {
        topic.partitions.iter().map(|partition| TopicPartition::new(topic.topic, *partition))
    });
    MemberDescription {
        member_id: member.member_id.to_owned(),
        instance_id: member.group_instance_id.map(str::to_owned),
        client_id: member.client_id.to_owned(),
        host: member.client_host.to_owned(),
        epoch: None,
        subscribed: subscribed.map(|topics| topics.into_iter().map(str::to_owned).collect()),
        assigned: assigned.collect(),
        target: None,
        work: None,
    }
}

/// The assignment of a worker of Kafka Connect; `None` while the group rebalances, because it is unknown
/// then.
fn worker(member: &DescribedGroupMember<'_>) -> Option<ConnectWorker> {
    let state = WorkerState::decode(member.member_metadata).ok()?;
    let assignment = WorkerAssignment::decode(member.member_assignment).ok()?;
    let assigned = assignment.iter().flat_map(|assignment| &assignment.assigned).map(|work| ConnectorTasks {
        connector: work.connector.to_owned(),
        runs_connector: work.runs_connector,
        tasks: work.tasks.clone(),
    });
    Some(ConnectWorker {
        version: state.version,
        url: state.url.to_owned(),
        config_offset: state.config_offset,
        assigned: assigned.collect(),
        leader: assignment.map(|assignment| assignment.leader.to_owned()),
    })
}
