//! The output of `milepost import`.

use std::path::PathBuf;

use milepost_data_folder::import::{Imported, Mode};
use serde::Serialize;

/// What was imported, or would be.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Import {
    /// Whether the data folder or the store was written; false in a dry run.
    written: bool,
    /// Cluster id of the broker; null if its folder does not name one.
    cluster_id: Option<String>,
    /// Format level at which a cluster begins with this data.
    format_level: i16,
    /// Number of groups.
    groups: usize,
    /// Number of committed offsets.
    committed_offsets: usize,
    /// Number of partitions of `__consumer_offsets` that were read.
    offsets_partitions: usize,
    /// The topics.
    topics: Vec<Topic>,
    /// Number of ACLs.
    acls: usize,
    /// Number of SCRAM users.
    users: usize,
    /// Topics whose settings are unknown; they keep all records.
    topics_without_settings: Vec<String>,
    /// Settings of topics that milepost does not accept.
    skipped_settings: Vec<SkippedSetting>,
    /// Number of bytes that were read.
    bytes: u64,
    /// Number of transactions that did not end; their offsets stay pending.
    open_transactions: usize,
    /// Topics that do not exist, although offsets are committed for them.
    missing_topics: Vec<String>,
    /// Internal topics that were not imported.
    left_out: Vec<String>,
    /// Files that end with an incomplete batch.
    torn_ends: Vec<TornEnd>,
}

/// A topic.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Topic {
    /// Topic name.
    name: String,
    /// Number of partitions.
    partitions: usize,
}

/// A setting of a topic that was not imported.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SkippedSetting {
    /// Topic name.
    topic: String,
    /// Name of the setting.
    name: String,
}

/// An incomplete batch at the end of a file.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TornEnd {
    /// Path of the file.
    file: PathBuf,
    /// Position in bytes where the batch begins.
    position: u64,
}

impl Import {
    pub(crate) fn new(mode: Mode, imported: &Imported) -> Self {
        let topics = imported.topics.iter();
        let topics = topics.map(|(name, partitions)| Topic { name: name.clone(), partitions: *partitions });
        let torn_ends = imported.torn_ends.iter();
        let torn_ends = torn_ends.map(|torn| TornEnd { file: torn.path.clone(), position: torn.position });
        let skipped = imported.skipped_settings.iter().cloned();
        Self {
            written: mode == Mode::Write,
            cluster_id: imported.cluster_id.clone(),
            format_level: imported.format_level,
            groups: imported.groups,
            committed_offsets: imported.committed_offsets,
            offsets_partitions: imported.offsets_partitions,
            topics: topics.collect(),
            acls: imported.acls,
            users: imported.users,
            topics_without_settings: imported.topics_without_settings.clone(),
            skipped_settings: skipped.map(|(topic, name)| SkippedSetting { topic, name }).collect(),
            bytes: imported.bytes,
            open_transactions: imported.open_transactions,
            missing_topics: imported.missing_topics.clone(),
            left_out: imported.left_out.clone(),
            torn_ends: torn_ends.collect(),
        }
    }
}
