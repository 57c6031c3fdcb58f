//! What the audit log compares before and after a request. It needs no permit.

use std::collections::BTreeMap;

use milepost_groups::Groups;
use milepost_log::LogSet;
use milepost_metadata::{MetadataImage, MetadataLog};

use super::event::Value;
use super::subject::{Settings, Subject, partition_name};
use crate::owner::shards::Shards;
use crate::topics;

/// A view of the stored state.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub(super) image: &'a MetadataImage,
    /// `None` without an ownership.
    owned: Option<(&'a MetadataLog, &'a LogSet, &'a Shards)>,
}

impl<'a> Stored<'a> {
    pub(crate) fn new(
        image: &'a MetadataImage,
        owned: Option<(&'a MetadataLog, &'a LogSet, &'a Shards)>,
    ) -> Self {
        Self { image, owned }
    }

    pub(super) fn metadata(self) -> Option<&'a MetadataLog> {
        Some(self.owned?.0)
    }

    /// The coordinator's state of a group. `None` while it is being loaded.
    pub(super) fn groups_of(self, group_id: &str) -> Option<&'a Groups> {
        self.owned?.2.shard_for_group(group_id)
    }

    /// The settings that are durable.
    pub(super) fn settings_of(self, subject: &Subject) -> Settings {
        let texts = |configs: &BTreeMap<String, String>| {
            configs.iter().map(|(name, value)| (name.clone(), Value::Text(value.clone()))).collect()
        };
        let image = self.image;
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
                let log = self.owned?.1.log(topics::partition(topic, partition.0)?)?;
                let start = Value::Number(log.log_start_offset().0);
                Some([(partition_name(name, partition.0), start)].into())
            }),
        };
        Settings(found.unwrap_or_default())
    }
}
