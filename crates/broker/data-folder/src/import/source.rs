//! The content of a Kafka broker's folder: the partitions, their topics and their ids.
//!
//! This module reads names and the small text files beside the segments, and changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use milepost_model::{Offset, PartitionIndex, TopicId};

use super::batches::SourcePartition;
use super::kraft::{KafkaMetadata, TopicConfigs};
use super::{Import, ImportError, Incomplete, NoMetadata, Scope, Unclean};
use milepost_config::{Values, topics};
use milepost_metadata::OFFSETS_TOPIC;

/// Kafka's internal topics that are not imported.
const LEFT_OUT: [&str; 2] = ["__transaction_state", "__share_group_state"];
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The maximum size of a text file beside the segments.
const TEXT_FILE_BYTES_MAX: u64 = 64 << 20;

/// The topics in the folder.
pub(super) struct Source {
    pub(super) cluster_id: Option<String>,
    pub(super) node_id: Option<String>,
    /// `None` if the folder has no metadata log, or only the offsets are imported.
    pub(super) metadata: Option<KafkaMetadata>,
    pub(super) offsets: SourceTopic,
    /// Users' topics, by name.
    pub(super) topics: Vec<SourceTopic>,
    /// Kafka's internal topics that are not imported.
    pub(super) left_out: Vec<String>,
}

/// A topic with all its partitions.
pub(super) struct SourceTopic {
    pub(super) name: String,
    /// `None` if the topic is older than topic ids.
    pub(super) id: Option<TopicId>,
    /// In order, from 0 on, without gaps.
    pub(super) partitions: Vec<SourcePartition>,
    /// `None` if its settings are unknown.
    pub(super) configs: Option<TopicConfigs>,
}

impl Source {
    /// All topics to be imported, `__consumer_offsets` first.
    pub(super) fn all(&self) -> impl Iterator<Item = &SourceTopic> {
        std::iter::once(&self.offsets).chain(&self.topics)
    }
}

/// Whether a folder looks like the data folder of a Kafka broker. A data folder of milepost has folders of
/// partitions too, but also a journal.
#[must_use]
pub fn is_brokers_folder(folder: &Path) -> bool {
    !super::is_data_folder(folder)
        && (folder.join("meta.properties").exists() || folder.join("__consumer_offsets-0").exists())
}

/// Finds the topics in a folder.
pub(super) fn find(import: &Import, defaults: &Values) -> Result<Source, ImportError> {
    let &Import { from: ref folder, scope, unclean, no_metadata, .. } = import;
    if super::is_data_folder(folder) {
        return Err(ImportError::Ours(folder.clone()));
    }
    let cluster_id = meta_property(folder, "cluster.id")?;
    let node_id = meta_property(folder, "node.id")?;
    // Folders of partitions alone do not show how their broker stopped.
    if cluster_id.is_some() && unclean == Unclean::Refuse && !folder.join(".kafka_cleanshutdown").exists() {
        return Err(ImportError::Unclean(folder.clone()));
    }

    let log_starts = log_starts(folder)?;
    let mut found: BTreeMap<String, BTreeMap<i32, SourcePartition>> = BTreeMap::new();
    for entry in fs::read_dir(folder).map_err(ImportError::read(folder))? {
        let entry = entry.map_err(ImportError::read(folder))?;
        let file_name = entry.file_name();
        let Some((topic, index)) = file_name.to_str().and_then(partition_of) else { continue };
        if entry.path().is_dir() {
            let log_start = log_starts.get(&(topic.to_owned(), index)).copied();
            let partition = SourcePartition { path: entry.path(), log_start };
            found.entry(topic.to_owned()).or_default().insert(index, partition);
        }
    }

    let partition_counts: BTreeMap<String, usize> =
        found.iter().map(|(topic, partitions)| (topic.clone(), partitions.len())).collect();
    let offsets = found.remove(OFFSETS_TOPIC).ok_or_else(|| ImportError::NoOffsets(folder.clone()))?;
    let offsets = check_topic(OFFSETS_TOPIC.to_owned(), offsets)?;

    found.remove(METADATA_TOPIC);
    let metadata = if scope == Scope::Everything { KafkaMetadata::read(folder)? } else { None };
    if scope == Scope::Everything && metadata.is_none() && no_metadata == NoMetadata::Refuse {
        return Err(ImportError::NoKraft(folder.clone()));
    }

    let mut topics = Vec::new();
    let mut left_out = Vec::new();
    for (name, partitions) in found {
        if LEFT_OUT.contains(&name.as_str()) {
            left_out.push(name);
        } else if scope == Scope::Everything {
            let mut topic = check_topic(name, partitions)?;
            if let (Some(metadata), Some(id)) = (&metadata, topic.id) {
                topic.configs = metadata.topic_configs(id, defaults);
            }
            // The log is older than the topic, or belongs to another cluster.
            if topic.configs.is_none() && no_metadata == NoMetadata::Refuse {
                return Err(ImportError::NotInKraft(topic.name));
            }
            topics.push(topic);
        }
    }
    if let Some(metadata) = &metadata
        && import.incomplete == Incomplete::Refuse
    {
        check_complete(metadata, &partition_counts)?;
    }
    Ok(Source { cluster_id, node_id, metadata, offsets, topics, left_out })
}

/// Fails if Kafka had a topic or a last partition on another disk or broker, which leaves no gap in the
/// folder.
fn check_complete(
    metadata: &KafkaMetadata,
    partition_counts: &BTreeMap<String, usize>,
) -> Result<(), ImportError> {
    for (topic, last) in metadata.last_partitions().filter(|(topic, _)| !LEFT_OUT.contains(topic)) {
        let count = partition_counts.get(topic).copied().unwrap_or(0);
        let missing = PartitionIndex(i32::try_from(count).unwrap_or(i32::MAX));
        if missing <= last {
            return Err(ImportError::NotInFolder { topic: topic.to_owned(), missing });
        }
    }
    Ok(())
}

/// The topic and the partition of a folder such as `topic-7`. `None` for other names, also for the rest of a
/// deletion or a move (`….…-delete`, `-future`, `-stray`).
fn partition_of(folder: &str) -> Option<(&str, i32)> {
    let (topic, index) = folder.rsplit_once('-')?;
    let is_number = !index.is_empty() && index.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || topics::check_name(topic).is_err() {
        return None;
    }
    Some((topic, index.parse().ok()?))
}

/// Makes a topic of the partitions that were found. Fails if a partition is missing, or if the partitions
/// have different topic ids.
fn check_topic(name: String, found: BTreeMap<i32, SourcePartition>) -> Result<SourceTopic, ImportError> {
    let last = found.last_key_value().map_or(0, |(last, _)| *last);
    if let Some(missing) = (0..=last).find(|index| !found.contains_key(index)) {
        return Err(ImportError::MissingPartition {
            topic: name,
            missing: PartitionIndex(missing),
            last: PartitionIndex(last),
        });
    }

    let partitions: Vec<_> = found.into_values().collect();
    let mut id = None;
    for (index, partition) in partitions.iter().enumerate() {
        let path = partition.path.join("partition.metadata");
        let present = topic_id(&path)?;
        if index > 0 && present != id {
            let reason = format!("the partitions of {name} have different topic ids");
            return Err(ImportError::TopicId { path, reason });
        }
        id = present;
    }
    Ok(SourceTopic { name, id, partitions, configs: None })
}

/// The topic id in a file `partition.metadata`. `None` if the file does not exist.
fn topic_id(path: &Path) -> Result<Option<TopicId>, ImportError> {
    let Some(text) = read_text(path)? else { return Ok(None) };
    let id_text = text.lines().find_map(|line| line.strip_prefix("topic_id:"));
    match id_text.and_then(|text| text.trim().parse::<TopicId>().ok()) {
        Some(id) if !id.is_zero() => Ok(Some(id)),
        _ => {
            Err(ImportError::TopicId { path: path.to_owned(), reason: "the file has no topic id".to_owned() })
        }
    }
}

/// A value of the file `meta.properties`, if the folder contains it.
fn meta_property(folder: &Path, name: &str) -> Result<Option<String>, ImportError> {
    let text = read_text(&folder.join("meta.properties"))?.unwrap_or_default();
    let value = text.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='));
    Ok(value.map(|value| value.trim().to_owned()).filter(|value| !value.is_empty()))
}

/// Reads the file `log-start-offset-checkpoint`: a version, a count, then a line for each partition.
fn log_starts(folder: &Path) -> Result<BTreeMap<(String, i32), Offset>, ImportError> {
    let path = folder.join("log-start-offset-checkpoint");
    let text = read_text(&path)?.unwrap_or_default();

    let mut starts = BTreeMap::new();
    let mut position = 0;
    for line in text.lines().skip(2).filter(|line| !line.trim().is_empty()) {
        position += line.len() as u64 + 1;
        let words: Vec<&str> = line.split_whitespace().collect();
        if let [topic, index, offset] = words[..]
            && let Ok(index) = index.parse()
            && let Ok(offset) = offset.parse()
        {
            starts.insert((topic.to_owned(), index), Offset(offset));
        } else {
            return Err(ImportError::damaged(&path, position, format!("invalid log start offset {line:?}")));
        }
    }
    Ok(starts)
}

/// Returns the text of a file, or `None` if the file does not exist.
fn read_text(path: &Path) -> Result<Option<String>, ImportError> {
    match milepost_properties::input::read_text(path, TEXT_FILE_BYTES_MAX) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(ImportError::read(path)(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_of_partitions_are_told_by_their_last_dash() {
        assert_eq!(partition_of("a-b-12"), Some(("a-b", 12)));
        assert_eq!(partition_of("__consumer_offsets-0"), Some((OFFSETS_TOPIC, 0)));
        for other in
            ["", "a", "a-", "-1", "a-x", "t-0.0123456789abcdef0123456789abcdef-delete", "a b-1", "a-+1"]
        {
            assert_eq!(partition_of(other), None, "{other}");
        }
    }
}
