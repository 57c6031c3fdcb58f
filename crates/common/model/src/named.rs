//! A partition with the name of its topic, as clients and the history know it.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use crate::PartitionIndex;

/// A partition of a topic. Cheap to clone: the name is shared.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// The number of the partition.
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// Creates a reference to a partition.
    #[must_use]
    pub fn new(topic: impl Into<Arc<str>>, partition: PartitionIndex) -> Self {
        Self { topic: topic.into(), partition }
    }
}

/// Orders by topic, and then by number. Maps with millions of partitions mostly compare two that share their
/// name.
impl Ord for TopicPartition {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.topic, &other.topic) {
            return self.partition.cmp(&other.partition);
        }
        str::cmp(&self.topic, &other.topic).then(self.partition.cmp(&other.partition))
    }
}

impl PartialOrd for TopicPartition {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for TopicPartition {
    /// Writes `TOPIC:PARTITION`, which `--topic` accepts. Kafka's `orders-0` could also be the name of a
    /// topic.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.topic, self.partition)
    }
}
