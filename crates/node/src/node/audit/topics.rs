//! Topics that were created, deleted or got more partitions, and records that were deleted.

use milepost_model::PartitionIndex;
use milepost_wire::ApiKey;
use milepost_wire::messages::create_partitions::CreatePartitionsRequest;
use milepost_wire::messages::create_topics::CreateTopicsRequest;
use milepost_wire::messages::delete_records::DeleteRecordsRequest;
use milepost_wire::messages::delete_topics::DeleteTopicsRequest;

use super::draft::{Draft, What};
use super::subject::{Settings, Subject};
use crate::audit::{Event, Resource};
use crate::node::{Node, RequestKey};

/// The topic may change, or begin or cease to exist.
pub(super) fn draft(node: &Node, name: &str) -> Draft {
    let subject = Subject::Topic(name.to_owned());
    let before = node.settings_of(&subject);
    Draft { resource: Resource::topic(name), what: What::Compared(subject, before) }
}

pub(super) fn created(node: &Node, request: &CreateTopicsRequest<'_>) -> Vec<Draft> {
    let topics = request.topics.iter().filter(|_| !request.validate_only);
    topics.map(|topic| draft(node, topic.name)).collect()
}

pub(super) fn grown(node: &Node, request: &CreatePartitionsRequest<'_>) -> Vec<Draft> {
    let topics = request.topics.iter().filter(|_| !request.validate_only);
    topics.map(|topic| draft(node, topic.name)).collect()
}

pub(super) fn deleted(node: &Node, request: &DeleteTopicsRequest<'_>) -> Vec<Draft> {
    // Before version 6 there are only names.
    let by_name = request.topic_names.iter().map(|name| draft(node, name));
    let by_either =
        request.topics.iter().map(|topic| match (topic.name, node.image().topic_by_id(topic.topic_id)) {
            (Some(name), _) => draft(node, name),
            (None, Some(found)) => draft(node, &found.name),
            (None, None) => {
                Draft { resource: Resource::topic(topic.topic_id.to_string()), what: What::Nothing }
            }
        });
    by_name.chain(by_either).collect()
}

pub(super) fn truncated(node: &Node, request: &DeleteRecordsRequest<'_>) -> Vec<Draft> {
    let partitions = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.name, partition.partition_index)));
    let draft = |(topic, index): (&str, i32)| {
        let subject = Subject::Start(topic.to_owned(), PartitionIndex(index));
        let before = node.settings_of(&subject);
        Draft { resource: Resource::topic(topic), what: What::Compared(subject, before) }
    };
    partitions.map(draft).collect()
}

impl Node {
    /// A Metadata request creates a topic. Its response does not tell that, so the event waits for the topic.
    pub(crate) fn audit_auto_created(&self, key: &RequestKey, name: &str) {
        if let Some(mut trail) = self.audit.trail() {
            let client = trail.client(key);
            trail.auto_created.push((client, name.to_owned()));
        }
    }

    /// Adds an event for each topic that Metadata requests created and that is durable now.
    pub(super) fn note_auto_created(&self) {
        let Some(mut trail) = self.audit.trail() else { return };
        for (client, name) in std::mem::take(&mut trail.auto_created) {
            let settings = self.settings_of(&Subject::Topic(name.clone()));
            let changes = Settings::default().changes_to(settings);
            if !changes.is_empty() {
                let event = trail.event(client, ApiKey::Metadata, Resource::topic(name));
                trail.add(Event { changes, ..event });
            } else if self.ownership.as_ref().is_some_and(|owned| owned.metadata.is_pending(&name)) {
                trail.auto_created.push((client, name));
            }
        }
    }
}
