//! DescribeQuorum (55), versions 0–2: the controller is the only voter of the metadata log, and leads it.

use milepost_log::PartitionLog;
use milepost_metadata::METADATA_PARTITION;
use milepost_model::TopicId;
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, QuorumListener, QuorumNode, QuorumPartitionRequest,
    QuorumPartitionResponse, QuorumTopicResponse, ReplicaState,
};

use super::{Context, Handled};
use crate::node::Node;

/// Kafka's name of the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &DescribeQuorumRequest<'_>) -> Handled {
    let permit = match node.access(context.key).cluster() {
        Ok(permit) => permit,
        Err(error_code) => {
            let response = DescribeQuorumResponse { error_code, ..DescribeQuorumResponse::default() };
            node.respond(context.key, &response);
            return Ok(());
        }
    };
    let log = if asks_for_metadata_alone(request) { node.partitions().metadata_log(&permit) } else { None };
    let placement = node.placement();
    let listeners = placement.controller_listeners().iter().filter_map(|listener| {
        let advertised = listener.advertised.as_ref()?;
        Some(QuorumListener { name: &listener.name, host: &advertised.host, port: advertised.port })
    });
    let member = QuorumNode { node_id: placement.controller_id(), listeners: listeners.collect() };
    let partition = |asked: &QuorumPartitionRequest| match log {
        Some(log) => leads(node, context, log),
        None => QuorumPartitionResponse {
            partition_index: asked.partition_index,
            error_code: ErrorCode::UnknownTopicOrPartition,
            error_message: Some("This server does not host this topic-partition."),
            ..QuorumPartitionResponse::default()
        },
    };
    let topics = request.topics.iter().map(|topic| QuorumTopicResponse {
        topic_name: topic.topic_name,
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    let response = DescribeQuorumResponse {
        topics: topics.collect(),
        nodes: if log.is_some() { vec![member] } else { Vec::new() },
        ..DescribeQuorumResponse::default()
    };
    node.respond(context.key, &response);
    Ok(())
}

/// As in Kafka, a request that names another partition too gets an error for all of them.
fn asks_for_metadata_alone(request: &DescribeQuorumRequest<'_>) -> bool {
    match &request.topics[..] {
        [topic] => {
            topic.topic_name == METADATA_TOPIC
                && matches!(topic.partitions[..], [QuorumPartitionRequest { partition_index: 0 }])
        }
        _ => false,
    }
}

fn leads(node: &Node, context: Context<'_>, log: &PartitionLog) -> QuorumPartitionResponse<'static> {
    let now = context.now.wall.0;
    let own = ReplicaState {
        replica_id: node.placement().controller_id(),
        replica_directory_id: TopicId::ZERO,
        log_end_offset: log.log_end_offset().0,
        last_fetch_timestamp: now,
        last_caught_up_timestamp: now,
    };
    QuorumPartitionResponse {
        partition_index: METADATA_PARTITION.partition.0,
        leader_id: node.placement().controller_id(),
        leader_epoch: node.partitions().leader_epoch().0,
        high_watermark: log.high_watermark().0,
        current_voters: vec![own],
        ..QuorumPartitionResponse::default()
    }
}
