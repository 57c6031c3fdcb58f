//! Settings of topics, groups and brokers that were changed.

use milepost_wire::messages::alter_configs::AlterConfigsRequest;
use milepost_wire::messages::incremental_alter_configs::IncrementalAlterConfigsRequest;

use super::topics;
use crate::audit::Resource;
use crate::audit::draft::{Draft, What};
use crate::audit::drafts::before::Before;
use crate::audit::subject::Subject;
use crate::config_changes::ResourceType;

pub(crate) fn replaced(before: &Before<'_>, request: &AlterConfigsRequest<'_>) -> Vec<Draft> {
    if request.validate_only {
        return Vec::new();
    }
    request
        .resources
        .iter()
        .map(|resource| draft(before, resource.resource_type, resource.resource_name))
        .collect()
}

pub(crate) fn altered(before: &Before<'_>, request: &IncrementalAlterConfigsRequest<'_>) -> Vec<Draft> {
    if request.validate_only {
        return Vec::new();
    }
    request
        .resources
        .iter()
        .map(|resource| draft(before, resource.resource_type, resource.resource_name))
        .collect()
}

/// The resource with settings that a request or a response names.
pub(in crate::audit) fn resource(code: i8, name: &str) -> Resource {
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

fn draft(before: &Before<'_>, code: i8, name: &str) -> Draft {
    match ResourceType::from_code(code) {
        Some(ResourceType::Topic) => topics::draft(before, name),
        Some(ResourceType::Group) => {
            let subject = Subject::Group(name.to_owned());
            let old = before.stored.settings_of(&subject);
            Draft { resource: Resource::group(name), what: What::Compared(subject, old) }
        }
        Some(ResourceType::Broker) => {
            let subject = Subject::Broker(name.to_owned());
            let old = before.stored.settings_of(&subject);
            Draft { resource: resource(code, name), what: What::Compared(subject, old) }
        }
        // The others cannot change while the server runs.
        Some(ResourceType::BrokerLogger | ResourceType::ClientMetrics) | None => {
            Draft { resource: resource(code, name), what: What::Nothing }
        }
    }
}
