//! OffsetFetch (9), versions 1–10: the committed offsets of groups.
//!
//! "Never committed" is a success with offset −1. That number exists only here. An error of the coordinator is on each partition in
//! version 1, on the response in versions 2–7, and on the group from version 8 on.

mod turns;

use std::collections::BTreeSet;
use std::rc::Rc;

use milepost_coordinator::Refusal;
use milepost_groups::{
    CommittedOffset, Epoch, FetchedTopic, GroupError, OffsetFetch, PartitionToFetch, PartitionsToFetch,
    Reply, Request, Stability,
};
use milepost_model::{Now, PartitionIndex, TopicId};
use milepost_wire::ErrorCode;
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};

use super::{Context, Handled};
use crate::errors;
use crate::node::{AnswerSize, GroupResult, GroupResults, Node, RequestKey};

/// The first version that asks for several groups.
const GROUPS_FROM: i16 = 8;
/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 10;
/// The first version with an error of its own beside the partitions'.
const ERROR_FROM: i16 = 2;

/// The request, group by group. Shared, because the requests to the coordinators borrow the names that the response repeats.
#[derive(Clone, Debug)]
struct Asked(Rc<Vec<AskedGroup>>);

#[derive(Debug)]
struct AskedGroup {
    group_id: String,
    /// Set if the client may not describe the group.
    denied: Option<ErrorCode>,
    /// The id and epoch of the member that asks, if the group is a consumer group.
    member: (Option<String>, Option<Epoch>),
    /// `None`: everything the group has committed.
    topics: Option<Vec<AskedTopic>>,
}

#[derive(Debug)]
struct AskedTopic {
    name: String,
    id: TopicId,
    /// An error if the topic's id is unknown or the client may not describe the topic.
    known: Result<Known, ErrorCode>,
    partitions: Vec<i32>,
}

/// A topic whose offsets the coordinator returns. A topic that is named need not exist.
#[derive(Debug)]
struct Known {
    /// The coordinator compares it with the stored id.
    id: Option<TopicId>,
}

/// The result for one group, from which the response of every version is built.
struct Found {
    error: ErrorCode,
    topics: Vec<FoundTopic>,
}

struct FoundTopic {
    name: String,
    id: TopicId,
    partitions: Vec<(i32, Result<Option<CommittedOffset>, ErrorCode>)>,
}

pub(crate) fn handle(node: &mut Node, context: Context<'_>, mut request: OffsetFetchRequest<'_>) -> Handled {
    // All offsets of a group only once, so that a short request cannot ask for them a million times.
    let mut seen = BTreeSet::new();
    request.groups.retain(|group| group.topics.is_some() || seen.insert(group.group_id));
    if turns::are_needed(&request) {
        return turns::begin(node, context, request);
    }
    ask(node, context.now, context.key, &request, |node, _, key, asked, results| {
        finish(node, key, asked, results);
    });
    Ok(())
}

/// Asks the coordinators of the groups that the client may describe.
fn ask(
    node: &mut Node,
    now: Now,
    key: &RequestKey,
    request: &OffsetFetchRequest<'_>,
    then: impl FnOnce(&mut Node, Now, &RequestKey, &Asked, GroupResults) + 'static,
) {
    let asked = Asked(Rc::new(asked_groups(node, key, request)));
    let stability = if request.require_stable { Stability::RequireStable } else { Stability::CommittedNow };
    let groups = Rc::clone(&asked.0);
    let access = node.access(key);
    let permitted = groups.iter().filter(|group| group.denied.is_none());
    let parts = permitted
        .filter_map(|group| {
            let permit = access.group(&group.group_id).ok()?;
            Some(permit.ask(|group_id| Request::OffsetFetch(group.request(group_id, stability))))
        })
        .collect();
    node.ask_all(now, key, parts, move |node, now, key, results| {
        note_missing(node, key, &asked, &results);
        then(node, now, key, &asked, results);
    });
}

/// Tells the history of the named partitions without an offset. A consumer then begins where its settings say.
fn note_missing(node: &mut Node, key: &RequestKey, asked: &Asked, results: &GroupResults) {
    for (group, result) in asked.0.iter().filter(|group| group.denied.is_none()).zip(results) {
        let Ok(Reply::OffsetFetch(offsets)) = result else { continue };
        let topics = group.topics.iter().flatten().filter(|topic| topic.known.is_ok());
        let named = topics
            .flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.name, PartitionIndex(*index))));
        let missing =
            named.zip(offsets).filter_map(|(named, offset)| matches!(offset, Ok(None)).then_some(named));
        node.note_missing_offsets(key, &group.group_id, missing);
    }
}

impl AskedGroup {
    fn request<'a>(&'a self, group_id: &'a str, stability: Stability) -> OffsetFetch<'a> {
        let partitions = match &self.topics {
            None => PartitionsToFetch::All,
            Some(topics) => {
                let mut partitions = Vec::new();
                for topic in topics {
                    let Ok(known) = &topic.known else { continue };
                    partitions.extend(topic.partitions.iter().map(|index| PartitionToFetch {
                        topic: &topic.name,
                        topic_id: known.id,
                        partition: PartitionIndex(*index),
                    }));
                }
                PartitionsToFetch::Named(partitions)
            }
        };
        OffsetFetch {
            group_id,
            partitions,
            stability,
            member_id: self.member.0.as_deref(),
            member_epoch: self.member.1,
        }
    }
}

fn asked_groups(node: &Node, key: &RequestKey, request: &OffsetFetchRequest<'_>) -> Vec<AskedGroup> {
    let (version, access) = (key.version, node.access(key));
    // A name means the topic that has it now. An offset of an earlier topic of that name, whose removal a crash prevented, does not
    // count. If no topic has the name, all offsets that are left count.
    let by_name = |name: &str, partitions: &[i32]| AskedTopic {
        name: name.to_owned(),
        id: TopicId::ZERO,
        known: access.topic(name).map(|permit| Known { id: node.topic(permit).ok().map(|topic| topic.id) }),
        partitions: partitions.to_vec(),
    };
    if version < GROUPS_FROM {
        let topics = request.topics.as_ref().map(|topics| {
            topics.iter().map(|topic| by_name(topic.name, &topic.partition_indexes)).collect::<Vec<_>>()
        });
        let denied = access.group(request.group_id).err();
        let group_id = request.group_id.to_owned();
        return vec![AskedGroup { group_id, denied, member: (None, None), topics }];
    }
    let by_id = |id: TopicId, partitions: &[i32]| {
        let found = node.topic_by_id(key, id);
        AskedTopic {
            name: found.as_ref().map(|topic| topic.name.clone()).unwrap_or_default(),
            id,
            known: found.map(|topic| Known { id: Some(topic.id) }),
            partitions: partitions.to_vec(),
        }
    };
    let group = |group: &OffsetFetchRequestGroup<'_>| AskedGroup {
        group_id: group.group_id.to_owned(),
        denied: access.group(group.group_id).err(),
        member: (
            group.member_id.map(str::to_owned),
            (group.member_epoch >= 0).then_some(Epoch(group.member_epoch)),
        ),
        topics: group.topics.as_ref().map(|topics| {
            let one = |topic: &OffsetFetchRequestTopics<'_>| {
                if version >= TOPIC_IDS_FROM {
                    by_id(topic.topic_id, &topic.partition_indexes)
                } else {
                    by_name(topic.name, &topic.partition_indexes)
                }
            };
            topics.iter().map(one).collect()
        }),
    };
    request.groups.iter().map(group).collect()
}

fn found_groups(node: &Node, key: &RequestKey, asked: &Asked, results: GroupResults) -> Vec<Found> {
    let mut results = results.into_iter();
    let mut one = |group: &AskedGroup| match group.denied {
        Some(code) => refused(key.version, group, code),
        None => found(node, key, group, results.next().expect("one result for each permitted group")),
    };
    asked.0.iter().map(&mut one).collect()
}

/// The response from version 8 on.
fn groups_to_wire<'a>(asked: &'a Asked, found: &'a [Found]) -> OffsetFetchResponse<'a> {
    let groups = asked.0.iter().zip(found).map(|(group, found)| group_to_wire(group, found)).collect();
    OffsetFetchResponse { groups, ..OffsetFetchResponse::default() }
}

/// Checks that the answer still fits with these groups. A request can repeat a partition whose offset has long metadata.
fn check_size(node: &Node, mut size: AnswerSize, found: &[Found]) -> Handled {
    for topic in found.iter().flat_map(|group| &group.topics) {
        let metadata_bytes = topic.partitions.iter().map(|(_, offset)| to_wire(offset).2.len()).sum();
        size.add::<OffsetFetchResponsePartitions<'_>>(topic.partitions.len(), metadata_bytes);
    }
    node.check_answer(size)
}

fn finish(node: &mut Node, key: &RequestKey, asked: &Asked, results: GroupResults) {
    let found = found_groups(node, key, asked, results);
    if let Err(refusal) = check_size(node, AnswerSize::default(), &found) {
        return node.handled_later(key.connection, Err(refusal));
    }
    if key.version >= GROUPS_FROM {
        node.respond(key, &groups_to_wire(asked, &found));
        return;
    }
    let found = found.first().expect("a request of these versions names one group");
    let response = OffsetFetchResponse {
        topics: found.topics.iter().map(topic_to_wire).collect(),
        error_code: found.error,
        ..OffsetFetchResponse::default()
    };
    node.respond(key, &response);
}

fn found(node: &Node, key: &RequestKey, group: &AskedGroup, result: GroupResult) -> Found {
    let version = key.version;
    match result {
        Ok(Reply::OffsetFetch(results)) => {
            Found { error: ErrorCode::None, topics: named_topics(group, results.into_iter()) }
        }
        Ok(Reply::OffsetFetchAll(topics)) => {
            Found { error: ErrorCode::None, topics: all_topics(node, key, topics) }
        }
        Ok(Reply::OffsetFetchRefused(error)) => refused(version, group, errors::of_group(error)),
        Ok(other) => panic!("a coordinator answered OffsetFetch with {other:?}"),
        Err(refusal) => refused(version, group, of_runtime(refusal)),
    }
}

/// KAFKA-17267: older clients treat a timeout as fatal, so it is reported as another error.
fn of_runtime(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::TimedOut | Refusal::NoSpace | Refusal::Busy => ErrorCode::NotCoordinator,
        other => errors::of_runtime(other),
    }
}

fn named_topics(
    group: &AskedGroup,
    mut results: impl Iterator<Item = Result<Option<CommittedOffset>, GroupError>>,
) -> Vec<FoundTopic> {
    let mut one = |topic: &AskedTopic| FoundTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic
            .partitions
            .iter()
            .map(|index| match topic.known {
                Ok(_) => {
                    let result = results.next().expect("one result for each partition asked");
                    (*index, result.map_err(errors::of_group))
                }
                Err(code) => (*index, Err(code)),
            })
            .collect(),
    };
    group.topics.iter().flatten().map(&mut one).collect()
}

/// Everything a group has committed. Versions with topic ids leave out deleted topics, which have none.
fn all_topics(node: &Node, key: &RequestKey, topics: Vec<FetchedTopic>) -> Vec<FoundTopic> {
    let one = |topic: FetchedTopic| {
        let found = node.access(key).topic(&topic.topic).and_then(|permit| node.topic(permit));
        let id = found.ok().map(|found| found.id);
        if key.version >= TOPIC_IDS_FROM && id.is_none() {
            return None;
        }
        let partitions: Vec<_> = topic
            .partitions
            .into_iter()
            .filter(|partition| is_of_topic(id, &partition.offset))
            .map(|partition| (partition.partition.0, partition.offset.map(Some).map_err(errors::of_group)))
            .collect();
        if partitions.is_empty() {
            return None;
        }
        Some(FoundTopic { name: topic.topic.to_string(), id: id.unwrap_or(TopicId::ZERO), partitions })
    };
    topics.into_iter().filter_map(one).collect()
}

/// Whether an offset was committed for the topic that now has the name. If no topic has the name, every offset counts.
fn is_of_topic(current: Option<TopicId>, offset: &Result<CommittedOffset, GroupError>) -> bool {
    let stored = offset.as_ref().ok().and_then(CommittedOffset::topic_id);
    current.zip(stored).is_none_or(|(current, stored)| current == stored)
}

fn refused(version: i16, group: &AskedGroup, error: ErrorCode) -> Found {
    if version >= ERROR_FROM {
        return Found { error, topics: Vec::new() };
    }
    let one = |topic: &AskedTopic| FoundTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.iter().map(|index| (*index, Err(error))).collect(),
    };
    Found { error, topics: group.topics.iter().flatten().map(one).collect() }
}

/// Offset, leader epoch, metadata and error code on the wire.
fn to_wire(offset: &Result<Option<CommittedOffset>, ErrorCode>) -> (i64, i32, &str, ErrorCode) {
    match offset {
        Ok(Some(offset)) => {
            let epoch = offset.leader_epoch().map_or(-1, |epoch| epoch.0);
            (offset.offset().0, epoch, offset.metadata(), ErrorCode::None)
        }
        Ok(None) => (-1, -1, "", ErrorCode::None),
        Err(code) => (-1, -1, "", *code),
    }
}

fn group_to_wire<'a>(group: &'a AskedGroup, found: &'a Found) -> OffsetFetchResponseGroup<'a> {
    let partition = |(index, offset): &'a (i32, Result<Option<CommittedOffset>, ErrorCode>)| {
        let (committed_offset, committed_leader_epoch, metadata, error_code) = to_wire(offset);
        OffsetFetchResponsePartitions {
            partition_index: *index,
            committed_offset,
            committed_leader_epoch,
            metadata: Some(metadata),
            error_code,
        }
    };
    let topics = found
        .topics
        .iter()
        .map(|topic| OffsetFetchResponseTopics {
            name: &topic.name,
            topic_id: topic.id,
            partitions: topic.partitions.iter().map(partition).collect(),
        })
        .collect();
    OffsetFetchResponseGroup { group_id: &group.group_id, topics, error_code: found.error }
}

fn topic_to_wire(topic: &FoundTopic) -> OffsetFetchResponseTopic<'_> {
    let partitions = topic.partitions.iter().map(|(index, offset)| {
        let (committed_offset, committed_leader_epoch, metadata, error_code) = to_wire(offset);
        OffsetFetchResponsePartition {
            partition_index: *index,
            committed_offset,
            committed_leader_epoch,
            metadata: Some(metadata),
            error_code,
        }
    });
    OffsetFetchResponseTopic { name: &topic.name, partitions: partitions.collect() }
}
