//! DescribeProducers (61), version 0: the idempotent producers that each partition knows.

use milepost_log::ActiveProducer;
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};

use super::{Context, Handled};
use crate::connections::elements::AnswerSize;
use crate::node::Node;
use crate::topics;

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &DescribeProducersRequest<'_>,
) -> Handled {
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut size = AnswerSize::default();
    for topic in &request.topics {
        let partitions = topic.partition_indexes.iter().map(|index| {
            let partition = describe(node, context, topic.name, *index);
            size.add::<ProducerState>(partition.active_producers.len(), 0);
            node.check_answer(size).map(|()| partition)
        });
        topics.push(TopicResponse { name: topic.name, partitions: partitions.collect::<Result<_, _>>()? });
    }
    let response = DescribeProducersResponse { topics, ..DescribeProducersResponse::default() };
    node.respond(context.key, &response);
    Ok(())
}

fn describe(node: &Node, context: Context<'_>, name: &str, index: i32) -> PartitionResponse<'static> {
    match producers(node, context, name, index) {
        Ok(active_producers) => {
            PartitionResponse { partition_index: index, active_producers, ..PartitionResponse::default() }
        }
        Err(error_code) => PartitionResponse {
            partition_index: index,
            error_code,
            error_message: Some(error_code.name()),
            ..PartitionResponse::default()
        },
    }
}

fn producers(
    node: &Node,
    context: Context<'_>,
    name: &str,
    index: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    topics::check_name(name).map_err(|_| ErrorCode::InvalidTopicException)?;
    let topic = node.metadata().topic(node.access(context.key).topic(name)?)?;
    let log = node.partitions().log(&topic.partition(index)?)?;
    Ok(log.active_producers().map(state).collect())
}

fn state(producer: ActiveProducer) -> ProducerState {
    ProducerState {
        producer_id: producer.identity.id.0,
        producer_epoch: i32::from(producer.identity.epoch.0),
        last_sequence: producer.last_sequence.unwrap_or(-1),
        last_timestamp: producer.last_timestamp.0,
        coordinator_epoch: producer.coordinator_epoch.unwrap_or(-1),
        current_txn_start_offset: producer.transaction_start.map_or(-1, |first| first.0),
    }
}
