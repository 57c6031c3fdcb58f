//! CreatePartitions (37), versions 0–3: adds partitions to topics. `__consumer_offsets` cannot grow: its
//! number of partitions determines the coordinator of each group.
//!
//! The request is checked twice: before the groups get their starts in the new partitions, and afterwards,
//! when it is written.

mod starts;

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{Instant, Offset, PartitionIndex, TopicId, TopicPartition};
use milepost_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use milepost_wire::{ErrorCode, RequestBody};

use super::{Context, Handled};
use crate::access::PermittedTopic;
use crate::errors::Refusal;
use crate::node::Node;
use crate::node::durable::ChangeResult;
use crate::request::RequestKey;
use crate::topics;

/// The result for one topic, until the answer leaves.
#[derive(Debug)]
struct Grown {
    name: String,
    result: Result<(), Refusal>,
}

impl ChangeResult for Grown {
    fn refuse(&mut self, code: ErrorCode) {
        self.result.refuse(code);
    }
}

/// For each topic whose groups were to get starts, whether they have.
type Started = BTreeMap<TopicId, Result<(), Refusal>>;

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &CreatePartitionsRequest<'_>,
) -> Handled {
    let deadline = context.disk_deadline(request.timeout_ms);
    let mut growing = Vec::new();
    let checked = for_each_topic(node, context, request, |node, topic, count| {
        node.controller().plan_change(topic, context.now, |topic| topic.partition_count = count)?;
        growing.push((topic.id, count));
        Ok(())
    });
    if request.validate_only || growing.is_empty() {
        finish(node, context.key, &checked);
    } else if node.settings().inits_offsets {
        return starts::commit(node, context, growing, deadline);
    } else {
        let started = growing.iter().map(|(id, _)| (*id, Ok(()))).collect();
        grow(node, context, request, &started, deadline);
    }
    Ok(())
}

/// Continues when the coordinators have answered.
fn grow_after_starts(node: &mut Node, context: Context<'_>, started: &Started, deadline: Instant) -> Handled {
    let (context, RequestBody::CreatePartitions(request)) = context.decode()? else {
        unreachable!("the same frame was a CreatePartitions")
    };
    grow(node, context, &request, started, deadline);
    Ok(())
}

fn grow(
    node: &mut Node,
    context: Context<'_>,
    request: &CreatePartitionsRequest<'_>,
    started: &Started,
    deadline: Instant,
) {
    let mut written: Vec<(TopicPartition, Offset)> = Vec::new();
    let grown = for_each_topic(node, context, request, |node, topic, count| {
        let Some(starts) = started.get(&topic.id) else {
            // Admin clients try again on this code.
            return Err(Refusal::with_message(ErrorCode::NotController, "the topic has just changed"));
        };
        starts.clone()?;
        let record =
            node.controller().change_topic(topic, context.now, |topic| topic.partition_count = count)?;
        written.push((TopicPartition { topic: topic.id, partition: PartitionIndex(count - 1) }, record));
        Ok(())
    });
    node.finish_new_partitions(context, &written, deadline, grown, finish);
}

/// Checks the topics of a request. Calls `accept` with each valid one and its new number of partitions.
fn for_each_topic(
    node: &mut Node,
    context: Context<'_>,
    request: &CreatePartitionsRequest<'_>,
    mut accept: impl FnMut(&mut Node, &PermittedTopic<'_>, i32) -> Result<(), Refusal>,
) -> Vec<Grown> {
    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<&str> =
        request.topics.iter().map(|topic| topic.name).filter(|name| !seen.insert(*name)).collect();
    let added = request
        .topics
        .iter()
        .filter(|topic| !repeated.contains(topic.name))
        .map(|topic| added_partitions(node, context, topic))
        .sum();
    let size = topics::check_partitions_of_request(added);
    let mut grown: Vec<Grown> = Vec::new();
    let mut done = BTreeSet::new();
    for topic in request.topics.iter().filter(|topic| done.insert(topic.name)) {
        let result = if let Err(too_many) = &size {
            Err(too_many.clone())
        } else if repeated.contains(topic.name) {
            Err(Refusal::with_message(ErrorCode::InvalidRequest, "the request contains the topic twice"))
        } else {
            check(node, context, topic).and_then(|permitted| accept(node, &permitted, topic.count))
        };
        grown.push(Grown { name: topic.name.to_owned(), result });
    }
    grown
}

/// The partitions that a topic would get. 0: the topic does not exist, or is refused for another reason.
fn added_partitions(node: &Node, context: Context<'_>, asked: &CreatePartitionsTopic<'_>) -> i64 {
    let permit = node.access(context.key).topic(asked.name);
    let present = permit.and_then(|permit| node.metadata().topic(permit)).map(|topic| topic.partition_count);
    present.map_or(0, |present| (i64::from(asked.count) - i64::from(present)).max(0))
}

fn check<'k>(
    node: &Node,
    context: Context<'k>,
    asked: &CreatePartitionsTopic<'k>,
) -> Result<PermittedTopic<'k>, Refusal> {
    let topic = node.metadata().topic(node.access(context.key).topic(asked.name)?)?;
    if topic.is_internal {
        let what = if topic.name == topics::OFFSETS_TOPIC { "groups" } else { "transactional ids" };
        let name = &topic.name;
        let why = format!(
            "the number of partitions of {name} cannot be changed: it would move {what} to other coordinators"
        );
        return Err(Refusal::with_message(ErrorCode::InvalidPartitions, why));
    }
    if asked.count <= topic.partition_count {
        let why = format!("topic {:?} already has {} partitions", asked.name, topic.partition_count);
        return Err(Refusal::with_message(ErrorCode::InvalidPartitions, why));
    }
    let added = asked.count - topic.partition_count;
    if let Some(assignments) = &asked.assignments {
        let fits = usize::try_from(added).is_ok_and(|added| added == assignments.len());
        if !fits
            || assignments.iter().any(|assignment| !node.placement().accepts_replicas(&assignment.broker_ids))
        {
            let why = "the assignment must contain this broker, and no other, for each new partition";
            return Err(Refusal::with_message(ErrorCode::InvalidReplicaAssignment, why));
        }
    }
    Ok(topic)
}

/// Answers once the records are durable.
fn finish(node: &mut Node, key: &RequestKey, grown: &[Grown]) {
    let results = grown
        .iter()
        .map(|topic| CreatePartitionsTopicResult {
            name: &topic.name,
            error_code: topic.result.as_ref().err().map_or(ErrorCode::None, |refusal| refusal.code),
            error_message: topic.result.as_ref().err().and_then(|refusal| refusal.message.as_deref()),
        })
        .collect();
    node.respond(key, &CreatePartitionsResponse { results, ..CreatePartitionsResponse::default() });
}
