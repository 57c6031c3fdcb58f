//! Topics that were created, deleted or got more partitions, and records that were deleted.

use milepost_model::PartitionIndex;
use milepost_wire::messages::create_partitions::CreatePartitionsRequest;
use milepost_wire::messages::create_topics::CreateTopicsRequest;
use milepost_wire::messages::delete_records::DeleteRecordsRequest;
use milepost_wire::messages::delete_topics::DeleteTopicsRequest;

use crate::audit::Resource;
use crate::audit::draft::{Draft, What};
use crate::audit::drafts::before::Before;
use crate::audit::subject::Subject;

/// The topic may change, or begin or cease to exist.
pub(in crate::audit) fn draft(before: &Before<'_>, name: &str) -> Draft {
    let subject = Subject::Topic(name.to_owned());
    let old = before.stored.settings_of(&subject);
    Draft { resource: Resource::topic(name), what: What::Compared(subject, old) }
}

pub(crate) fn created(before: &Before<'_>, request: &CreateTopicsRequest<'_>) -> Vec<Draft> {
    if request.validate_only {
        return Vec::new();
    }
    request.topics.iter().map(|topic| draft(before, topic.name)).collect()
}

pub(crate) fn grown(before: &Before<'_>, request: &CreatePartitionsRequest<'_>) -> Vec<Draft> {
    if request.validate_only {
        return Vec::new();
    }
    request.topics.iter().map(|topic| draft(before, topic.name)).collect()
}

pub(crate) fn deleted(before: &Before<'_>, request: &DeleteTopicsRequest<'_>) -> Vec<Draft> {
    // Before version 6 there are only names.
    let by_name = request.topic_names.iter().map(|name| draft(before, name));
    let by_either = request.topics.iter().map(|topic| {
        match (topic.name, before.stored.image.topic_by_id(topic.topic_id)) {
            (Some(name), _) => draft(before, name),
            (None, Some(found)) => draft(before, &found.name),
            (None, None) => {
                Draft { resource: Resource::topic(topic.topic_id.to_string()), what: What::Nothing }
            }
        }
    });
    by_name.chain(by_either).collect()
}

pub(crate) fn truncated(before: &Before<'_>, request: &DeleteRecordsRequest<'_>) -> Vec<Draft> {
    let partitions = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.name, partition.partition_index)));
    let draft = |(topic, index): (&str, i32)| {
        let subject = Subject::Start(topic.to_owned(), PartitionIndex(index));
        let old = before.stored.settings_of(&subject);
        Draft { resource: Resource::topic(topic), what: What::Compared(subject, old) }
    };
    partitions.map(draft).collect()
}
