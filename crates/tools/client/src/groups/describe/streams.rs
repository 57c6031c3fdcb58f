//! Streams groups (KIP-1071).

use std::collections::BTreeSet;

use milepost_model::PartitionIndex;
use milepost_wire::messages::streams_group_describe::{
    DescribedStreamsGroup, DescribedStreamsGroupMember, StreamsAssignment, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse, StreamsSubtopology, StreamsTaskIds,
};

use super::{
    Assigned, GroupDescription, GroupEpochs, MemberDescription, StreamsMember, StreamsTasks, Tasks, Work,
    record_outcome, sorted,
};
use crate::connection::Answer;
use crate::error::ClientError;
use crate::groups::GroupKind;
use crate::groups::each::PerGroup;
use crate::topic_partition::TopicPartition;

/// The protocol type in listings.
const STREAMS: &str = "streams";

/// The topology of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsTopology {
    /// The topology epoch, which increases when the application changes.
    pub epoch: i32,
    /// Its subtopologies. `None` while source topics are missing or do not match.
    pub subtopologies: Option<Vec<Subtopology>>,
}

/// A subtopology, with one task for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subtopology {
    /// Its name.
    pub id: String,
    /// The source topics of the user.
    pub sources: Vec<String>,
    /// The repartition topics that it reads.
    pub repartition_sources: Vec<String>,
    /// The repartition topics that it writes.
    pub repartition_sinks: Vec<String>,
    /// The changelog topics of its state stores.
    pub changelogs: Vec<String>,
}

impl Subtopology {
    /// All topics that it reads.
    fn reads(&self) -> impl Iterator<Item = &String> {
        self.sources.iter().chain(&self.repartition_sources)
    }
}

pub(super) fn request<'a>(groups: &[&'a str]) -> StreamsGroupDescribeRequest<'a> {
    StreamsGroupDescribeRequest { group_ids: groups.to_vec(), ..StreamsGroupDescribeRequest::default() }
}

pub(super) fn read(answer: Answer<'_>, found: &mut PerGroup<GroupDescription>) -> Result<(), ClientError> {
    let answer: StreamsGroupDescribeResponse<'_> = answer.decode()?;
    for group in &answer.groups {
        record_outcome(found, group.group_id, group.error_code, group.error_message, || streams(group));
    }
    Ok(())
}

fn streams(group: &DescribedStreamsGroup<'_>) -> GroupDescription {
    let topology = group.topology.as_ref().map(|topology| StreamsTopology {
        epoch: topology.epoch,
        subtopologies: topology.subtopologies.as_ref().map(|all| all.iter().map(subtopology).collect()),
    });
    let subtopologies = topology.as_ref().and_then(|topology| topology.subtopologies.as_deref());
    GroupDescription {
        kind: GroupKind::Streams,
        state: group.group_state.to_owned(),
        protocol_type: STREAMS.to_owned(),
        assignor: group.assignor_name.unwrap_or_default().to_owned(),
        epochs: Some(GroupEpochs { group: group.group_epoch, assignment: group.assignment_epoch }),
        members: sorted(group.members.iter().map(|described| member(described, subtopologies))),
        topology,
    }
}

fn subtopology(described: &StreamsSubtopology<'_>) -> Subtopology {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    Subtopology {
        id: described.subtopology_id.to_owned(),
        sources: names(&described.source_topics),
        repartition_sources: described
            .repartition_source_topics
            .iter()
            .map(|topic| topic.name.to_owned())
            .collect(),
        repartition_sinks: names(&described.repartition_sink_topics),
        changelogs: described.state_changelog_topics.iter().map(|topic| topic.name.to_owned()).collect(),
    }
}

fn member(
    member: &DescribedStreamsGroupMember<'_>,
    subtopologies: Option<&[Subtopology]>,
) -> MemberDescription {
    let target = tasks(&member.target_assignment);
    let tasks = tasks(&member.assignment);
    let subscribed: Option<BTreeSet<String>> = subtopologies
        .map(|subtopologies| subtopologies.iter().flat_map(Subtopology::reads).cloned().collect());
    MemberDescription {
        member_id: member.member_id.to_owned(),
        instance_id: member.instance_id.map(str::to_owned),
        client_id: member.client_id.to_owned(),
        host: member.client_host.to_owned(),
        epoch: Some(member.member_epoch),
        subscribed,
        assigned: input_partitions(&tasks.active, subtopologies.unwrap_or_default()),
        target: subtopologies.map(|subtopologies| input_partitions(&target.active, subtopologies)),
        work: Some(Work::Streams(StreamsMember {
            topology_epoch: member.topology_epoch,
            process_id: member.process_id.to_owned(),
            tasks,
            target,
        })),
    }
}

fn tasks(assignment: &StreamsAssignment<'_>) -> StreamsTasks {
    let by_subtopology = |tasks: &[StreamsTaskIds<'_>]| -> Tasks {
        tasks.iter().map(|task| (task.subtopology_id.to_owned(), task.partitions.clone())).collect()
    };
    StreamsTasks {
        active: by_subtopology(&assignment.active_tasks),
        standby: by_subtopology(&assignment.standby_tasks),
        warmup: by_subtopology(&assignment.warmup_tasks),
    }
}

/// The partitions that belong to these tasks: the partition with the same number in every topic that the
/// subtopology reads. Some topics may have fewer partitions, which is not known here.
fn input_partitions(tasks: &Tasks, subtopologies: &[Subtopology]) -> Assigned {
    let mut partitions = Assigned::new();
    for (id, numbers) in tasks {
        let matching = subtopologies.iter().filter(|subtopology| subtopology.id == *id);
        for topic in matching.flat_map(Subtopology::reads) {
            partitions.extend(
                numbers.iter().map(|number| TopicPartition::new(topic.as_str(), PartitionIndex(*number))),
            );
        }
    }
    partitions
}
