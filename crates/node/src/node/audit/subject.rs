//! Settings that are compared before and after a request.

use std::collections::BTreeMap;

use milepost_metadata::ClientEntity;
use milepost_model::PartitionIndex;

use crate::audit::{Change, Value};
use crate::node::Node;
use crate::topics;

/// A partition as Kafka writes it.
pub(super) fn partition_name(topic: &str, index: i32) -> String {
    format!("{topic}-{index}")
}

/// Whose settings a request may change.
pub(super) enum Subject {
    /// A topic: the number of its partitions, and its settings.
    Topic(String),
    /// The settings of a group.
    Group(String),
    /// The settings of a broker, or of all brokers if it is empty.
    Broker(String),
    /// The limits of some clients.
    Clients(ClientEntity),
    /// Where a partition begins.
    Start(String, PartitionIndex),
}

/// Values by name.
#[derive(Default)]
pub(super) struct Settings(BTreeMap<String, Value>);

impl Settings {
    /// What must change to get from these settings to others.
    pub(super) fn changes_to(mut self, new: Self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (name, new) in new.0 {
            let old = self.0.remove(&name);
            if old.as_ref() != Some(&new) {
                changes.push(Change { name, old, new: Some(new) });
            }
        }
        let removed = self.0.into_iter().map(|(name, old)| Change { name, old: Some(old), new: None });
        changes.extend(removed);
        changes
    }
}

impl Node {
    /// The settings that are durable.
    pub(super) fn settings_of(&self, subject: &Subject) -> Settings {
        let texts = |configs: &BTreeMap<String, String>| {
            configs.iter().map(|(name, value)| (name.clone(), Value::Text(value.clone()))).collect()
        };
        let image = self.image();
        let found: Option<BTreeMap<String, Value>> = match subject {
            Subject::Topic(name) => image.topic(name).map(|topic| {
                let mut settings: BTreeMap<_, _> = texts(&topic.configs);
                settings.insert("partitions".to_owned(), Value::Number(topic.partition_count.into()));
                settings
            }),
            Subject::Group(id) => image.configs_of_group(id).map(|set| texts(&set.configs)),
            Subject::Broker(id) => image.configs_of_broker(id).map(|set| texts(&set.configs)),
            Subject::Clients(entity) => image.quotas_of(entity).map(|quotas| texts(&quotas.limits)),
            Subject::Start(name, partition) => image.topic(name).and_then(|topic| {
                let log = self.ownership.as_ref()?.logs.log(topics::partition(topic, partition.0)?)?;
                let start = Value::Number(log.log_start_offset().0);
                Some([(partition_name(name, partition.0), start)].into())
            }),
        };
        Settings(found.unwrap_or_default())
    }
}
