//! AlterPartitionReassignments (45), versions 0–1. No data moves. The server accepts any list of its brokers,
//! and refuses everything else with Kafka's codes and texts. In a cluster, the longest list for a topic gives
//! the whole topic its replication factor.

use milepost_model::Offset;
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse,
};

use super::{Context, Handled};
use crate::errors::Refusal;
use crate::node::Node;
use crate::node::durable::ChangeResult;
use crate::request::RequestKey;

/// The results of a request, until the answer leaves.
struct Reassigned {
    allows_factor_change: bool,
    denied: Option<ErrorCode>,
    topics: Vec<ReassignedTopic>,
}

struct ReassignedTopic {
    name: String,
    /// The index and the result of each partition.
    partitions: Vec<(i32, Result<(), Refusal>)>,
}

impl ReassignedTopic {
    fn refuse_accepted(&mut self, refusal: &Refusal) {
        for (_, result) in self.partitions.iter_mut().filter(|(_, result)| result.is_ok()) {
            *result = Err(refusal.clone());
        }
    }
}

impl ChangeResult for Reassigned {
    fn refuse(&mut self, code: ErrorCode) {
        for topic in &mut self.topics {
            topic.refuse_accepted(&code.into());
        }
    }
}

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &AlterPartitionReassignmentsRequest<'_>,
) -> Handled {
    let denied = node.access(context.key).cluster().err();
    let mut topics = Vec::new();
    let mut last_record = None;
    for asked in &request.topics {
        let check = |partition: &ReassignablePartition| match denied {
            Some(code) => Err(code.into()),
            None => check_partition(node, context, asked.name, partition),
        };
        let partitions =
            asked.partitions.iter().map(|partition| (partition.partition_index, check(partition)));
        let mut topic = ReassignedTopic { name: asked.name.to_owned(), partitions: partitions.collect() };

        if let Some(factor) = requested_factor(asked, &topic) {
            match store_factor(node, context, request, asked.name, factor) {
                Ok(record) => last_record = record.or(last_record),
                Err(refusal) => topic.refuse_accepted(&refusal),
            }
        }
        topics.push(topic);
    }

    let reassigned =
        Reassigned { allows_factor_change: request.allow_replication_factor_change, denied, topics };
    let deadline = context.disk_deadline(request.timeout_ms);
    node.finish_changes(context, last_record, deadline, vec![reassigned], finish);
    Ok(())
}

/// The length of the longest accepted list of replicas.
fn requested_factor(asked: &ReassignableTopic<'_>, checked: &ReassignedTopic) -> Option<i16> {
    let accepted = asked.partitions.iter().zip(&checked.partitions).filter(|(_, (_, result))| result.is_ok());
    let longest = accepted.filter_map(|(partition, _)| partition.replicas.as_ref().map(Vec::len)).max()?;
    i16::try_from(longest).ok()
}

/// Gives a topic this replication factor. Returns the position of the record, if one is needed.
fn store_factor(
    node: &mut Node,
    context: Context<'_>,
    request: &AlterPartitionReassignmentsRequest<'_>,
    name: &str,
    factor: i16,
) -> Result<Option<Offset>, Refusal> {
    if !node.cluster().stores_replication_factors() {
        return Ok(None);
    }
    let topic = node.metadata().topic(node.access(context.key).topic(name)?)?;
    if !request.allow_replication_factor_change {
        let present = node.cluster().replica_count(topic.replication_factor);
        if present == factor {
            return Ok(None);
        }
        let why = format!("the request would change the replication factor from {present} to {factor}");
        return Err(Refusal::with_message(ErrorCode::InvalidReplicationFactor, why));
    }

    let record = node
        .controller()
        .change_topic(&topic, context.now, |topic| topic.replication_factor = Some(factor))?;
    Ok(Some(record))
}

/// Answers once the records are durable.
fn finish(node: &mut Node, key: &RequestKey, results: &[Reassigned]) {
    let reassigned = results.first().expect("the handler passes one result for the whole request");
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: reassigned.allows_factor_change,
        error_code: reassigned.denied.unwrap_or(ErrorCode::None),
        responses: reassigned.topics.iter().map(topic_response).collect(),
        ..AlterPartitionReassignmentsResponse::default()
    };
    node.respond(key, &response);
}

fn topic_response(topic: &ReassignedTopic) -> ReassignableTopicResponse<'_> {
    let partitions = topic.partitions.iter().map(|(index, result)| {
        let refusal = result.as_ref().err();
        ReassignablePartitionResponse {
            partition_index: *index,
            error_code: refusal.map_or(ErrorCode::None, |refusal| refusal.code),
            error_message: refusal.and_then(|refusal| refusal.message.as_deref()),
        }
    });
    ReassignableTopicResponse { name: &topic.name, partitions: partitions.collect() }
}

/// Checks one partition in Kafka's order.
fn check_partition(
    node: &Node,
    context: Context<'_>,
    name: &str,
    asked: &ReassignablePartition,
) -> Result<(), Refusal> {
    let unknown = |why| Refusal::with_message(ErrorCode::UnknownTopicOrPartition, why);
    let topic = node.metadata().topic(node.access(context.key).topic(name)?).map_err(|code| match code {
        ErrorCode::UnknownTopicOrPartition => unknown(format!("Unable to find a topic named {name}.")),
        code => code.into(),
    })?;
    let index = asked.partition_index;
    topic.partition(index).map_err(|_| unknown(format!("Unable to find partition {name}:{index}.")))?;
    let Some(replicas) = &asked.replicas else {
        return Err(ErrorCode::NoReassignmentInProgress.into());
    };
    let refused = |why: String| {
        let why = format!("The manual partition assignment includes {why}");
        Err(Refusal::with_message(ErrorCode::InvalidReplicaAssignment, why))
    };
    let mut sorted = replicas.clone();
    sorted.sort_unstable();
    let Some(&first) = sorted.first() else {
        return refused("an empty replica list.".to_owned());
    };
    if node.placement().accepts_replicas(replicas) {
        return Ok(());
    }

    if let Some(broker) = sorted.iter().find(|broker| !node.placement().answers_for(**broker)) {
        return refused(format!("broker {broker}, but no such broker is registered."));
    }
    let twice = sorted.windows(2).find(|pair| pair[0] == pair[1]).map_or(first, |pair| pair[0]);
    refused(format!("the broker {twice} more than once."))
}
