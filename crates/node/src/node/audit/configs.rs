//! Settings of topics, groups and brokers that were changed.

use milepost_wire::messages::alter_configs::AlterConfigsRequest;
use milepost_wire::messages::incremental_alter_configs::IncrementalAlterConfigsRequest;

use super::draft::{Draft, What};
use super::subject::Subject;
use super::topics;
use crate::audit::Resource;
use crate::config_changes::ResourceType;
use crate::node::Node;

pub(super) fn replaced(node: &Node, request: &AlterConfigsRequest<'_>) -> Vec<Draft> {
    let resources = request.resources.iter().filter(|_| !request.validate_only);
    resources.map(|resource| draft(node, resource.resource_type, resource.resource_name)).collect()
}

pub(super) fn altered(node: &Node, request: &IncrementalAlterConfigsRequest<'_>) -> Vec<Draft> {
    let resources = request.resources.iter().filter(|_| !request.validate_only);
    resources.map(|resource| draft(node, resource.resource_type, resource.resource_name)).collect()
}

/// The resource with settings that a request or a response names.
pub(super) fn resource(code: i8, name: &str) -> Resource {
    let kind = match ResourceType::from_code(code) {
        Some(ResourceType::Topic) => return Resource::topic(name),
        Some(ResourceType::Group) => return Resource::group(name),
        Some(ResourceType::Broker) => "broker",
        Some(ResourceType::BrokerLogger) => "broker-logger",
        Some(ResourceType::ClientMetrics) => "client-metrics",
        None => "unknown",
    };
    Resource::new(kind, name)
}

fn draft(node: &Node, code: i8, name: &str) -> Draft {
    match ResourceType::from_code(code) {
        Some(ResourceType::Topic) => topics::draft(node, name),
        Some(ResourceType::Group) => {
            let subject = Subject::Group(name.to_owned());
            let before = node.settings_of(&subject);
            Draft { resource: Resource::group(name), what: What::Compared(subject, before) }
        }
        Some(ResourceType::Broker) => {
            let subject = Subject::Broker(name.to_owned());
            let before = node.settings_of(&subject);
            Draft { resource: resource(code, name), what: What::Compared(subject, before) }
        }
        // The others cannot change while the server runs.
        Some(ResourceType::BrokerLogger | ResourceType::ClientMetrics) | None => {
            Draft { resource: resource(code, name), what: What::Nothing }
        }
    }
}
