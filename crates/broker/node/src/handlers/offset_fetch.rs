//! OffsetFetch (9), versions 1–10: the committed offsets of groups.
//!
//! "Never committed" is a success with offset −1. That number exists only here. An error of the coordinator
//! is on each partition in version 1, on the response in versions 2–7, and on the group from version 8 on. A
//! request for very many groups takes turns.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use milepost_coordinator::Refusal;
use milepost_groups::{
    CommittedOffset, Epoch, FetchedTopic, GroupError, OffsetFetch, PartitionToFetch, PartitionsToFetch,
    Reply, Request, Stability,
};
use milepost_model::{Offset, PartitionIndex, Timestamp, TopicId};
use milepost_wire::ErrorCode;
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};

use super::{Context, Handled};
use crate::access::GroupRequest;
use crate::connections::elements::{AnswerSize, Elements};
use crate::errors;
use crate::node::Node;
use crate::node::parking::Paged;
use crate::request::RequestKey;
use crate::schedule::coordinators::{GroupResult, GroupResults};

/// The first version that asks for several groups.
const GROUPS_FROM: i16 = 8;
/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 10;
/// The first version with an error of its own beside the partitions'.
const ERROR_FROM: i16 = 2;

/// A group costs as much of a turn as this many partitions, and each of its topics a quarter of that.
const PARTITIONS_PER_GROUP: usize = 16;

/// A request for more groups than one turn takes.
struct Fetching {
    left: VecDeque<AskedGroup>,
    left_bytes: usize,
    stability: Stability,
    encoded: Elements,
}

/// The groups of one turn. Shared, because the requests to the coordinators borrow the names that the
/// response repeats.
#[derive(Clone, Debug)]
struct Asked(Rc<Vec<AskedGroup>>);

#[derive(Debug)]
struct AskedGroup {
    group_id: String,
    /// Set if the client may not describe the group.
    denied: Option<ErrorCode>,
    /// The id of the member that asks, if the group is a consumer group.
    member_id: Option<String>,
    /// The epoch of the member that asks, if the group is a consumer group.
    member_epoch: Option<Epoch>,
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
    /// The topic's current id, which the coordinator compares with the id that is stored with each offset.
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

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &OffsetFetchRequest<'_>) -> Handled {
    let key = context.key;
    let groups = asked_groups(context.key.version, request);
    node.note_offset_fetch(key);
    let stability = if request.require_stable { Stability::RequireStable } else { Stability::CommittedNow };
    if turn_length(node, groups.iter()) < groups.len() {
        let left_bytes = groups.iter().map(AskedGroup::size_bytes).sum();
        return Fetching { left: groups.into(), left_bytes, stability, encoded: Elements::default() }
            .next_part(node, context);
    }
    if !node.cluster().is_store_reachable() {
        // All groups are refused, and a proof would take until the store answers.
        node.waive_proof(key);
    }
    let asked = Asked::permitted(node, key, groups);
    let shared = asked.clone();
    node.ask_all(context.now, key, shared.requests(node, key, stability), move |node, _, key, results| {
        note_missing(node, key, &asked, &results);
        finish(node, key, &asked, results);
    });
    Ok(())
}

/// Returns how many of `groups` the next turn takes. A group is never split, so the last group may exceed the
/// turn's budget.
fn turn_length<'a>(node: &Node, groups: impl Iterator<Item = &'a AskedGroup>) -> usize {
    let mut budget = node.turns().fetched_groups.saturating_mul(PARTITIONS_PER_GROUP);
    let mut length = 0;
    for group in groups {
        if budget == 0 {
            break;
        }
        let topic_costs =
            group.topics.iter().flatten().map(|topic| PARTITIONS_PER_GROUP / 4 + topic.partitions.len());
        budget = budget.saturating_sub(PARTITIONS_PER_GROUP + topic_costs.sum::<usize>());
        length += 1;
    }
    length
}

impl Paged for Fetching {
    fn held_bytes(&self) -> usize {
        self.left_bytes + self.encoded.size_bytes()
    }

    fn next_part(mut self, node: &mut Node, context: Context<'_>) -> Handled {
        let groups: Vec<_> = self.left.drain(..turn_length(node, self.left.iter())).collect();
        self.left_bytes -= groups.iter().map(AskedGroup::size_bytes).sum::<usize>();
        let asked = Asked::permitted(node, context.key, groups);
        let shared = asked.clone();
        let requests = shared.requests(node, context.key, self.stability);
        node.ask_in_turn(context, self, requests, move |mut this, node, context, results| {
            let key = context.key;
            note_missing(node, key, &asked, &results);
            let found = found_groups(node, key, &asked, results);
            check_size(node, AnswerSize::encoded(this.encoded.size_bytes()), &found)?;
            this.encoded.add(&groups_to_wire(&asked, &found), key.version);
            if this.left.is_empty() {
                node.respond_with_elements(key, &OffsetFetchResponse::default(), this.encoded);
            } else {
                node.next_turn(context, this);
            }
            Ok(())
        });
        Ok(())
    }
}

impl Asked {
    /// Marks each group and topic with whether the client may describe it at this moment, and looks up the
    /// topics.
    fn permitted(node: &Node, key: &RequestKey, mut groups: Vec<AskedGroup>) -> Self {
        let access = node.access(key);
        let metadata = node.metadata();
        for group in &mut groups {
            group.denied = access.group(&group.group_id).err();
            for topic in group.topics.iter_mut().flatten() {
                topic.known = if key.version >= TOPIC_IDS_FROM {
                    metadata.topic_by_id(access, topic.id).map(|found| {
                        topic.name.clone_from(&found.name);
                        Known { id: Some(found.id) }
                    })
                } else {
                    // A name means the topic that has it now. An offset of an earlier topic of that name,
                    // whose removal a crash prevented, does not count. If no topic has the name, all offsets
                    // that are left count.
                    access
                        .topic(&topic.name)
                        .map(|permit| Known { id: metadata.topic(permit).ok().map(|found| found.id) })
                };
            }
        }
        Self(Rc::new(groups))
    }

    /// The requests to the coordinators of the groups that the client may describe.
    fn requests<'a>(
        &'a self,
        node: &Node,
        key: &'a RequestKey,
        stability: Stability,
    ) -> Vec<GroupRequest<'a>> {
        let access = node.access(key);
        let request = |group: &'a AskedGroup| {
            let permit = access.group(&group.group_id).ok()?;
            Some(permit.ask(|group_id| Request::OffsetFetch(group.request(group_id, stability))))
        };
        self.0.iter().filter(|group| group.denied.is_none()).filter_map(request).collect()
    }
}

/// Tells the history which of the named partitions have no offset. A consumer then begins where its settings
/// say.
fn note_missing(node: &mut Node, key: &RequestKey, asked: &Asked, results: &GroupResults) {
    for (group, result) in asked.0.iter().filter(|group| group.denied.is_none()).zip(results) {
        let Ok(Reply::OffsetFetch(offsets)) = result else { continue };
        let topics = group.topics.iter().flatten().filter(|topic| topic.known.is_ok());
        let named = topics
            .flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.name, PartitionIndex(*index))));
        // Usually no offset is missing, and then no name needs a look.
        let end = offsets.iter().rposition(|offset| matches!(offset, Ok(None))).map_or(0, |last| last + 1);
        let results = offsets[..end].iter().zip(named);
        let missing = results.filter_map(|(offset, named)| matches!(offset, Ok(None)).then_some(named));
        node.note_missing_offsets(key, &group.group_id, missing);
    }
}

impl AskedGroup {
    fn size_bytes(&self) -> usize {
        let topic_bytes =
            |topic: &AskedTopic| size_of_val(topic) + topic.name.len() + size_of_val(&topic.partitions[..]);
        size_of_val(self) + self.group_id.len() + self.topics.iter().flatten().map(topic_bytes).sum::<usize>()
    }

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
            member_id: self.member_id.as_deref(),
            member_epoch: self.member_epoch,
        }
    }
}

/// Copies the groups of a request. Every group and topic counts as denied until [`Asked::permitted`] has
/// checked the rights.
fn asked_groups(version: i16, request: &OffsetFetchRequest<'_>) -> Vec<AskedGroup> {
    let denied = Some(ErrorCode::GroupAuthorizationFailed);
    let topic = |name: &str, id, partitions: &[i32]| AskedTopic {
        name: name.to_owned(),
        id,
        known: Err(ErrorCode::TopicAuthorizationFailed),
        partitions: partitions.to_vec(),
    };
    if version < GROUPS_FROM {
        let topics = request.topics.as_ref().map(|topics| {
            topics
                .iter()
                .map(|requested| topic(requested.name, TopicId::ZERO, &requested.partition_indexes))
                .collect()
        });
        return vec![AskedGroup {
            group_id: request.group_id.to_owned(),
            denied,
            member_id: None,
            member_epoch: None,
            topics,
        }];
    }
    let group = |group: &OffsetFetchRequestGroup<'_>| AskedGroup {
        group_id: group.group_id.to_owned(),
        denied,
        member_id: group.member_id.map(str::to_owned),
        member_epoch: (group.member_epoch >= 0).then_some(Epoch(group.member_epoch)),
        topics: group.topics.as_ref().map(|topics| {
            topics
                .iter()
                .map(|requested| topic(requested.name, requested.topic_id, &requested.partition_indexes))
                .collect()
        }),
    };
    let repeated = repeated(&request.groups);
    let mut groups = Vec::with_capacity(request.groups.len() - repeated.len());
    let asked = request.groups.iter().enumerate().filter(|(index, _)| !repeated.contains(index));
    groups.extend(asked.map(|(_, requested)| group(requested)));
    groups
}

/// The indexes of the entries that ask again for all offsets of a group. They get no answer, so that a short
/// request cannot ask for those offsets a million times.
fn repeated(groups: &[OffsetFetchRequestGroup<'_>]) -> BTreeSet<usize> {
    let asking_for_all = groups.iter().enumerate().filter(|(_, group)| group.topics.is_none());
    // Other clients wait during this step, and sorting is faster than a set.
    let mut names: Vec<_> = asking_for_all.map(|(index, group)| (group.group_id, index)).collect();
    names.sort_unstable();
    names.windows(2).filter(|pair| pair[0].0 == pair[1].0).map(|pair| pair[1].1).collect()
}

/// Returns the result for each group. `results` has an entry for each group that was not denied, in order.
fn found_groups(node: &Node, key: &RequestKey, asked: &Asked, results: GroupResults) -> Vec<Found> {
    let mut results = results.into_iter();
    let mut answer_group = |group: &AskedGroup| match group.denied {
        Some(code) => refused(key.version, group, code),
        None => found(node, key, group, results.next().expect("one result for each permitted group")),
    };
    asked.0.iter().map(&mut answer_group).collect()
}

/// The response from version 8 on.
fn groups_to_wire<'a>(asked: &'a Asked, found: &'a [Found]) -> OffsetFetchResponse<'a> {
    let groups = asked.0.iter().zip(found).map(|(group, found)| group_to_wire(group, found)).collect();
    OffsetFetchResponse { groups, ..OffsetFetchResponse::default() }
}

/// Checks that the answer still fits with these groups. A request can repeat a partition whose offset has
/// long metadata.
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
        return node.close_if_invalid(key.connection, Err(refusal));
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
            let mut topics = named_topics(group, results.into_iter());
            start_protected(node, key, group, &mut topics);
            Found { error: ErrorCode::None, topics }
        }
        Ok(Reply::OffsetFetchAll(topics)) => {
            Found { error: ErrorCode::None, topics: all_topics(node, key, topics) }
        }
        Ok(Reply::OffsetFetchRefused(error)) => refused(version, group, errors::group_error_code(error)),
        Ok(other) => panic!("a coordinator answered OffsetFetch with {other:?}"),
        Err(refusal) => refused(version, group, fetch_refusal_code(refusal)),
    }
}

/// Gives a protected group the log start in place of a missing offset, and in place of an offset whose record
/// is deleted. So `auto.offset.reset` does not apply, which could skip the records that are left. This is
/// done only for requests that name their partitions, as those of consumers do.
fn start_protected(node: &Node, key: &RequestKey, group: &AskedGroup, topics: &mut [FoundTopic]) {
    let (Some(holds), Ok(permit)) = (node.holds(), node.access(key).group(&group.group_id)) else { return };
    for topic in topics {
        let Some(log_start) = holds.starts(&permit, &topic.name) else { continue };
        for (index, result) in &mut topic.partitions {
            let (Ok(committed), Some(start)) = (result, log_start(*index)) else { continue };
            let is_deleted =
                |committed: &CommittedOffset| (Offset::ZERO..start).contains(&committed.offset());
            if committed.as_ref().is_none_or(is_deleted) {
                *committed = Some(CommittedOffset::new(start, Timestamp(0)));
            }
        }
    }
}

/// KAFKA-17267: older clients treat a timeout as fatal, so it is reported as another error.
fn fetch_refusal_code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::TimedOut | Refusal::NoSpace | Refusal::Busy => ErrorCode::NotCoordinator,
        other => errors::runtime_error_code(other),
    }
}

fn named_topics(
    group: &AskedGroup,
    mut results: impl Iterator<Item = Result<Option<CommittedOffset>, GroupError>>,
) -> Vec<FoundTopic> {
    let mut found_topic = |topic: &AskedTopic| FoundTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic
            .partitions
            .iter()
            .map(|index| match topic.known {
                Ok(_) => {
                    let result = results.next().expect("one result for each partition asked");
                    (*index, result.map_err(errors::group_error_code))
                }
                Err(code) => (*index, Err(code)),
            })
            .collect(),
    };
    group.topics.iter().flatten().map(&mut found_topic).collect()
}

/// Everything a group has committed. Versions with topic ids leave out deleted topics, which have none.
fn all_topics(node: &Node, key: &RequestKey, topics: Vec<FetchedTopic>) -> Vec<FoundTopic> {
    let visible_topic = |topic: FetchedTopic| {
        let found = node.access(key).topic(&topic.topic).and_then(|permit| node.metadata().topic(permit));
        let id = found.ok().map(|found| found.id);
        if key.version >= TOPIC_IDS_FROM && id.is_none() {
            return None;
        }
        let partitions: Vec<_> = topic
            .partitions
            .into_iter()
            .filter(|partition| is_for_current_topic(id, &partition.offset))
            .map(|partition| {
                (partition.partition.0, partition.offset.map(Some).map_err(errors::group_error_code))
            })
            .collect();
        if partitions.is_empty() {
            return None;
        }
        Some(FoundTopic { name: topic.topic.to_string(), id: id.unwrap_or(TopicId::ZERO), partitions })
    };
    topics.into_iter().filter_map(visible_topic).collect()
}

/// Whether an offset was committed for the topic that now has the name. If no topic has the name, every
/// offset counts.
fn is_for_current_topic(current: Option<TopicId>, offset: &Result<CommittedOffset, GroupError>) -> bool {
    let stored = offset.as_ref().ok().and_then(CommittedOffset::topic_id);
    match (current, stored) {
        (Some(current), Some(stored)) => current == stored,
        _ => true,
    }
}

/// The result for a group that is refused as a whole. Version 1 has no field for that, so it repeats the
/// error on each partition.
fn refused(version: i16, group: &AskedGroup, error: ErrorCode) -> Found {
    if version >= ERROR_FROM {
        return Found { error, topics: Vec::new() };
    }
    let refused_topic = |topic: &AskedTopic| FoundTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.iter().map(|index| (*index, Err(error))).collect(),
    };
    Found { error, topics: group.topics.iter().flatten().map(refused_topic).collect() }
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
