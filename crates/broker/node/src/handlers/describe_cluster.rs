//! DescribeCluster (60), versions 0–2: the brokers of the cluster.

use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use super::{Context, Handled};
use crate::access::Resource;
use crate::node::Node;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &DescribeClusterRequest) -> Handled {
    let error = if request.endpoint_type == BROKERS {
        ErrorCode::None
    } else if context.key.version == 0 {
        ErrorCode::InvalidRequest
    } else if request.endpoint_type == CONTROLLERS {
        ErrorCode::MismatchedEndpointType
    } else {
        ErrorCode::UnsupportedEndpointType
    };

    let placement = node.placement();
    let brokers = placement.brokers(context.key.session.listener).map(|broker| DescribeClusterBroker {
        broker_id: broker.id,
        host: broker.host,
        port: broker.port,
        rack: placement.rack(broker.id),
        ..DescribeClusterBroker::default()
    });
    let response = DescribeClusterResponse {
        error_code: error,
        endpoint_type: request.endpoint_type,
        cluster_id: node.metadata().cluster_id().unwrap_or(""),
        controller_id: placement.controller_id(),
        brokers: if error == ErrorCode::None { brokers.collect() } else { Vec::new() },
        cluster_authorized_operations: node
            .access(context.key)
            .operations_if(request.include_cluster_authorized_operations, Resource::Cluster),
        ..DescribeClusterResponse::default()
    };
    node.respond(context.key, &response);
    Ok(())
}
