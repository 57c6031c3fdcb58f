//! The first records of every data folder: the cluster's id and the topic of committed offsets.
//!
//! The broker and the embedded library both create a new folder with them, so each can open the other's
//! folders. Settings and randomness come in as arguments.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_log::{CleanupPolicy, LogSet, PartitionConfig};
use milepost_model::{Now, PartitionIndex, TopicId, TopicPartition};

use crate::image::{MetadataRecord, Topic};
use crate::metadata_log::{HISTORY_TOPIC, METADATA_PARTITION, MetadataLog, ProposeError};

/// The topic that holds committed offsets and groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The default number of partitions of [`OFFSETS_TOPIC`] (`offsets.topic.num.partitions`).
pub const DEFAULT_OFFSETS_PARTITIONS: i32 = 50;
/// The default size of its segments (`offsets.topic.segment.bytes`).
pub const DEFAULT_OFFSETS_SEGMENT_BYTES: u32 = 100 << 20;

/// Builds a random (version 4) UUID from sixteen random bytes, as Kafka creates topic ids.
#[must_use]
pub fn random_uuid(mut bytes: [u8; 16]) -> TopicId {
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    TopicId(bytes)
}

/// [`OFFSETS_TOPIC`] as a new folder gets it.
#[must_use]
pub fn new_offsets_topic(id: TopicId, partition_count: i32, segment_bytes: &str) -> Topic {
    let configs = BTreeMap::from([
        ("cleanup.policy".to_owned(), "compact".to_owned()),
        ("compression.type".to_owned(), "producer".to_owned()),
        ("segment.bytes".to_owned(), segment_bytes.to_owned()),
    ]);
    Topic {
        id,
        name: OFFSETS_TOPIC.to_owned(),
        partition_count,
        replication_factor: None,
        is_internal: true,
        configs,
    }
}

/// The settings of the partitions of [`OFFSETS_TOPIC`], for callers without a broker's defaults.
#[must_use]
pub fn offsets_partition_config(topic: &Topic) -> PartitionConfig {
    let configured = topic.configs.get("segment.bytes").and_then(|bytes| bytes.parse().ok());
    PartitionConfig {
        segment_bytes: configured.unwrap_or_else(|| u64::from(DEFAULT_OFFSETS_SEGMENT_BYTES)),
        cleanup: CleanupPolicy::Compact,
        ..PartitionConfig::default()
    }
}

/// Whether the first records existed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstRecords {
    /// The topic of committed offsets exists.
    Present,
    /// The topic was proposed just now. Create its partitions together with it. If a crash keeps them but
    /// loses the topic, the next start removes them ([`MetadataLog::remove_orphans`]).
    Proposed,
}

impl Topic {
    /// The topic's partitions, each with its default folder name.
    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, String)> {
        self.partitions_from(0)
    }

    /// The same from the partition with this index on.
    pub fn partitions_from(&self, first: i32) -> impl Iterator<Item = (TopicPartition, String)> {
        (first..self.partition_count).map(|index| {
            let partition = TopicPartition { topic: self.id, partition: PartitionIndex(index) };
            (partition, format!("{}-{index}", self.name))
        })
    }
}

impl MetadataLog {
    /// Removes logs without a topic. They remain if a crash comes between the deletion of a topic and the
    /// removal of its logs.
    pub fn remove_orphans(&self, logs: &mut LogSet) {
        for id in logs.partitions() {
            self.remove_if_orphan(logs, id);
        }
    }

    /// The same for one log.
    pub fn remove_if_orphan(&self, logs: &mut LogSet, id: TopicPartition) {
        if self.is_orphan(id) {
            tracing::info!("deleting partition {id}: its topic was deleted");
            logs.delete_partition(id);
        }
    }

    /// Whether a log has no topic, and is none of the server's own.
    #[must_use]
    pub fn is_orphan(&self, id: TopicPartition) -> bool {
        id != METADATA_PARTITION && id.topic != HISTORY_TOPIC && self.image().topic_by_id(id.topic).is_none()
    }

    /// Proposes the missing records: the cluster's id, which `new_cluster_id` creates, and the topic of
    /// committed offsets.
    ///
    /// # Errors
    /// [`ProposeError`].
    pub fn propose_first_records<Id: ToString>(
        &mut self,
        logs: &mut LogSet,
        offsets: &Arc<Topic>,
        new_cluster_id: impl FnOnce() -> Id,
        now: Now,
    ) -> Result<FirstRecords, ProposeError> {
        let mut records = Vec::new();
        if self.image().cluster_id().is_none() {
            records.push(MetadataRecord::ClusterId(new_cluster_id().to_string()));
        }
        let is_new = self.image().topic(OFFSETS_TOPIC).is_none();
        if is_new {
            records.push(MetadataRecord::Topic(Arc::clone(offsets)));
        }
        if !records.is_empty() {
            self.propose(logs, records, now)?;
        }
        Ok(if is_new { FirstRecords::Proposed } else { FirstRecords::Present })
    }
}
