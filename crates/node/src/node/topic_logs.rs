//! The topics whose logs do not follow the metadata yet, and the settings that logs get.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use milepost_log::{LogKind, PartitionConfig};
use milepost_metadata::{MetadataImage, Topic};
use milepost_model::TopicId;

use milepost_config::{TopicSettings, Values, partition_config};

/// The kind and the settings of a topic's logs.
pub(super) fn log_config(topic: &Topic, values: &Values) -> (LogKind, PartitionConfig) {
    let kind = if topic.is_internal { LogKind::Internal } else { LogKind::User };
    (kind, partition_config(&TopicSettings::new(&topic.configs, values)))
}

/// The changes of topics that have not reached all of their logs.
#[derive(Debug, Default)]
pub(super) struct TopicLogs {
    /// New and changed topics, each with the next partition whose log is created or gets its settings.
    pub(super) opening: VecDeque<(TopicId, i32)>,
    /// Topics with a log for which there was no room.
    pub(super) unopened: BTreeSet<TopicId>,
    /// Deleted topics, each with the next partition whose log is deleted.
    pub(super) deleting: VecDeque<(Arc<Topic>, i32)>,
    /// While all topics get new settings of the broker: the topic that gets them next. They follow the order of their names.
    reopening: Option<Arc<Topic>>,
}

impl TopicLogs {
    /// A topic is new, or has more partitions or other settings.
    pub(super) fn open(&mut self, topic: TopicId) {
        self.opening.push_back((topic, 0));
    }

    /// The settings of the broker have changed. A topic that is created later gets them anyway.
    pub(super) fn open_all(&mut self, image: &MetadataImage) {
        self.reopening = image.topic_after(None).cloned();
    }

    /// Removes the next topic to open, with its next partition. Single topics come first, because clients wait for them.
    pub(super) fn next_to_open(&mut self, image: &MetadataImage) -> Option<(TopicId, i32)> {
        self.opening.pop_front().or_else(|| {
            let topic = self.reopening.take()?;
            self.reopening = image.topic_after(Some(&topic.name)).cloned();
            Some((topic.id, 0))
        })
    }

    /// A topic is deleted.
    pub(super) fn delete(&mut self, topic: Arc<Topic>) {
        self.deleting.push_back((topic, 0));
    }

    /// Whether the next step has something to do.
    pub(super) fn has_work(&self) -> bool {
        !self.opening.is_empty() || !self.deleting.is_empty() || self.reopening.is_some()
    }
}
