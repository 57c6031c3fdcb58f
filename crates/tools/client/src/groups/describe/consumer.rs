//! Consumer groups (KIP-848).

use milepost_model::PartitionIndex;
use milepost_wire::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedAssignment, DescribedConsumerGroup,
    DescribedConsumerGroupMember,
};

use super::{Assigned, CONSUMER, GroupDescription, GroupEpochs, MemberDescription, record_outcome, sorted};
use crate::connection::Answer;
use crate::error::ClientError;
use crate::groups::GroupKind;
use crate::groups::each::PerGroup;
use crate::topic_partition::TopicPartition;

pub(super) fn request<'a>(groups: &[&'a str]) -> ConsumerGroupDescribeRequest<'a> {
    ConsumerGroupDescribeRequest { group_ids: groups.to_vec(), include_authorized_operations: false }
}

pub(super) fn read(answer: Answer<'_>, found: &mut PerGroup<GroupDescription>) -> Result<(), ClientError> {
    let answer: ConsumerGroupDescribeResponse<'_> = answer.decode()?;
    for group in &answer.groups {
        record_outcome(found, group.group_id, group.error_code, group.error_message, || consumer(group));
    }
    Ok(())
}

fn consumer(group: &DescribedConsumerGroup<'_>) -> GroupDescription {
    let member = |member: &DescribedConsumerGroupMember<'_>| {
        let by_pattern = member.subscribed_topic_regex.is_some_and(|pattern| !pattern.is_empty());
        let names = member.subscribed_topic_names.iter().map(|name| (*name).to_owned());
        MemberDescription {
            member_id: member.member_id.to_owned(),
            instance_id: member.instance_id.map(str::to_owned),
            client_id: member.client_id.to_owned(),
            host: member.client_host.to_owned(),
            epoch: Some(member.member_epoch),
            subscribed: if by_pattern { None } else { Some(names.collect()) },
            assigned: assigned(&member.assignment),
            target: Some(assigned(&member.target_assignment)),
            work: None,
        }
    };
    GroupDescription {
        kind: GroupKind::Consumer,
        state: group.group_state.to_owned(),
        protocol_type: CONSUMER.to_owned(),
        assignor: group.assignor_name.to_owned(),
        epochs: Some(GroupEpochs { group: group.group_epoch, assignment: group.assignment_epoch }),
        topology: None,
        members: sorted(group.members.iter().map(member)),
    }
}

pub(super) fn assigned(assignment: &DescribedAssignment<'_>) -> Assigned {
    let partitions = assignment.topic_partitions.iter().flat_map(|topic| {
        topic.partitions.iter().map(|index| TopicPartition::new(topic.topic_name, PartitionIndex(*index)))
    });
    partitions.collect()
}
