//! Converts the users' choices of where to begin to offsets.

use std::collections::BTreeMap;

use milepost_model::{Offset, Timestamp};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::offsets::{self, Bounds};
use crate::topic_partition::TopicPartition;

/// Where to begin in every partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the first record.
    Earliest,
    /// After the last record.
    Latest,
    /// At this offset, which must exist or be the end of the log.
    At(Offset),
    /// This many offsets before the end, or at the first record if there are fewer.
    BeforeEnd(i64),
    /// At the first record at this time or later, or after the last record if there is none.
    Since(Timestamp),
}

/// The first offset to read in each of these partitions.
///
/// # Errors
/// [`ClientError::OutOfRange`] if a partition does not have the requested offset, and any error of
/// [`bounds`].
pub fn positions(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    start: Start,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let logs = bounds(cluster, partitions)?;
    positions_in(cluster, &logs, start)
}

/// The first and last offsets of these partitions.
///
/// # Errors
/// If a partition does not exist, or its leader does not answer in time.
pub fn bounds(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Bounds>, ClientError> {
    let found = offsets::bounds(cluster, partitions.iter().cloned())?;
    found.into_iter().map(|(partition, bounds)| Ok((partition, bounds?))).collect()
}

/// Like [`positions`], in logs with known bounds. Only a time takes a request.
///
/// # Errors
/// Those of [`positions`].
pub fn positions_in(
    cluster: &mut Cluster,
    logs: &BTreeMap<TopicPartition, Bounds>,
    start: Start,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let mut since = BTreeMap::new();
    if let Start::Since(time) = start {
        let asked = logs.keys().map(|partition| (partition.clone(), vec![time])).collect();
        for (partition, found) in offsets::look_up_times(cluster, &asked)? {
            since.insert(partition, found?.pop().flatten().map(|found| found.offset));
        }
    }
    let position = |(partition, log): (&TopicPartition, &Bounds)| {
        let first = log.start.offset;
        let end = log.end.offset;
        let offset = match start {
            Start::Earliest => first,
            Start::Latest => end,
            Start::At(offset) if (first..=end).contains(&offset) => offset,
            Start::At(offset) => {
                return Err(ClientError::OutOfRange {
                    partition: partition.to_string(),
                    asked: offset.0,
                    start: first.0,
                    end: end.0,
                });
            }
            Start::BeforeEnd(count) => Offset(end.0.saturating_sub(count)).max(first),
            Start::Since(_) => since.get(partition).copied().flatten().unwrap_or(end),
        };
        Ok((partition.clone(), offset))
    };
    logs.iter().map(position).collect()
}

/// All partitions of these topics, or only the one with this number.
///
/// # Errors
/// If a topic or the partition does not exist, or has no leader for too long.
pub fn partitions(
    cluster: &mut Cluster,
    topics: &[String],
    only: Option<milepost_model::PartitionIndex>,
) -> Result<Vec<TopicPartition>, ClientError> {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let metadata = cluster.topics_with_leaders(&names)?;
    let mut partitions = Vec::new();
    for name in names {
        if let Some(partition) = only {
            metadata.leader(name, partition)?;
            partitions.push(TopicPartition::new(name, partition));
        } else {
            let topic_partitions = metadata.topic(name).into_iter().flat_map(|topic| &topic.partitions);
            partitions.extend(topic_partitions.map(|partition| TopicPartition::new(name, partition.index)));
        }
    }
    partitions.sort();
    partitions.dedup();
    Ok(partitions)
}
