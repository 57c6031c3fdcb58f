//! Reports the groups of which it is not known which topics they read.

use milepost_kafka_admin::{GroupFacts, Reason, few};

/// The groups whose topics could not be read. Such a group must not look like one that reads nothing.
#[derive(Default)]
pub(crate) struct UnknownTopics {
    groups: Vec<String>,
    first_reason: Option<Reason>,
}

impl UnknownTopics {
    /// Adds a group if its offsets or its members are not known.
    pub(crate) fn note(&mut self, group: &GroupFacts) {
        let description_error = group.description.as_ref().and_then(|description| description.as_ref().err());
        if let Some(reason) = group.unknown.as_ref().or(description_error) {
            self.groups.push(group.group.clone());
            self.first_reason.get_or_insert_with(|| reason.clone());
        }
    }

    /// Returns one error for all those groups.
    pub(crate) fn into_reason(self) -> Option<Reason> {
        let reason = self.first_reason?;
        let names = few(self.groups.iter().map(String::as_str));
        Some(Reason { message: format!("cannot tell the topics of {names}: {}", reason.message), ..reason })
    }
}
