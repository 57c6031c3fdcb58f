//! Rewrites the messages of one broker, so that clients see several brokers at the ports of a proxy.

use milepost_model::partition_for;
use milepost_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use milepost_wire::messages::find_coordinator::FindCoordinatorResponse;
use milepost_wire::messages::list_groups::ListGroupsResponse;
use milepost_wire::messages::metadata::{MetadataResponse, MetadataResponseBroker};

use super::OFFSETS_PARTITIONS;

pub(super) const HOST: &str = "127.0.0.1";
/// The id of the real broker, as DescribeConfigs names it.
const REAL_BROKER: &str = "1";
const BROKER_RESOURCE: i8 = 4;
const REPLICAS_MAX: usize = 3;

/// The brokers that clients see. Their ids begin with 1.
pub(super) struct ShownBrokers {
    pub(super) ports: Vec<u16>,
}

impl ShownBrokers {
    fn leader_of(&self, partition: i32) -> i32 {
        partition % self.ports.len() as i32 + 1
    }

    fn coordinator_of(&self, group: &str) -> i32 {
        self.leader_of(partition_for(group, OFFSETS_PARTITIONS).0)
    }

    fn port_of(&self, broker: i32) -> i32 {
        self.ports[broker as usize - 1].into()
    }

    pub(super) fn spread_partitions(&self, response: &mut MetadataResponse<'_>) {
        let broker =
            |node_id| MetadataResponseBroker { node_id, host: HOST, port: self.port_of(node_id), rack: None };
        response.brokers = (1..=self.ports.len() as i32).map(broker).collect();

        let replicas = self.ports.len().min(REPLICAS_MAX);
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for partition in partitions.filter(|partition| partition.leader_id >= 0) {
            let index = partition.partition_index;
            partition.leader_id = self.leader_of(index);
            partition.replica_nodes = (index..).take(replicas).map(|next| self.leader_of(next)).collect();
            partition.isr_nodes.clone_from(&partition.replica_nodes);
        }
    }

    /// Before version 4, the response is about `asked_group`, and does not name it.
    pub(super) fn spread_coordinators(&self, response: &mut FindCoordinatorResponse<'_>, asked_group: &str) {
        if !response.host.is_empty() {
            response.node_id = self.coordinator_of(asked_group);
            response.port = self.port_of(response.node_id);
        }
        for coordinator in response.coordinators.iter_mut().filter(|coordinator| coordinator.node_id >= 0) {
            coordinator.node_id = self.coordinator_of(coordinator.key);
            coordinator.port = self.port_of(coordinator.node_id);
        }
    }

    pub(super) fn keep_groups_of(&self, broker: i32, response: &mut ListGroupsResponse<'_>) {
        response.groups.retain(|group| self.coordinator_of(group.group_id) == broker);
    }
}

/// Kafka describes the settings of a broker only under its own id.
pub(super) fn name_real_broker(request: &mut DescribeConfigsRequest<'_>, shown_broker: &str) {
    for resource in &mut request.resources {
        if resource.resource_type == BROKER_RESOURCE && resource.resource_name == shown_broker {
            resource.resource_name = REAL_BROKER;
        }
    }
}

pub(super) fn name_shown_broker<'a>(response: &mut DescribeConfigsResponse<'a>, shown_broker: &'a str) {
    for result in &mut response.results {
        if result.resource_type == BROKER_RESOURCE && result.resource_name == REAL_BROKER {
            result.resource_name = shown_broker;
        }
    }
}
