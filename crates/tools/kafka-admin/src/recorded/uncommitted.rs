//! Asks the cluster which partitions without an offset belong to the events of a history.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, Commits, Pending};
use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::{History, Uncommitted};
use milepost_model::{Offset, Timestamp};

use crate::collect;
use crate::same_topic;

/// Adds to each deletion, expiry and reset the partitions that had no offset, but records when the group
/// returned.
///
/// # Errors
/// If the cluster does not answer.
pub fn add_to(cluster: &mut Cluster, history: &mut History) -> Result<(), ClientError> {
    history.add_recreated_partitions();
    let topics = history.topics_of_causes();
    if topics.is_empty() {
        return Ok(());
    }
    let metadata = cluster.metadata(Some(&topics.iter().map(|topic| &**topic).collect::<Vec<_>>()))?;
    let mut partitions = BTreeMap::new();
    for topic in topics {
        // The plans and checks that need a topic report why it cannot be described.
        if let Ok(in_topic) = metadata.partitions_of(&topic) {
            partitions.insert(topic, in_topic);
        }
    }

    let mut found = history.uncommitted(&partitions);
    found.retain(|Uncommitted { partition, topic_id, .. }| {
        let present_id = metadata.topic(&partition.topic).and_then(|topic| topic.id);
        same_topic::check(partition, *topic_id, present_id).is_ok()
    });
    drop_committed(cluster, &mut found)?;
    if !found.is_empty() {
        history.add_uncommitted(with_records(cluster, found)?);
    }
    Ok(())
}

/// Drops the partitions of which the history knows nothing, unless they have no offset now.
fn drop_committed(cluster: &mut Cluster, found: &mut Vec<Uncommitted>) -> Result<(), ClientError> {
    let unproven = found.iter().filter(|uncommitted| !uncommitted.is_proven);
    let names: BTreeSet<&str> = unproven.map(|uncommitted| &*uncommitted.group).collect();
    let committed = groups::committed(cluster, &Vec::from_iter(names), Pending::Passed)?;

    found.retain(|Uncommitted { group, partition, is_proven, .. }| {
        let lacks_offset = |commits: &Commits| !commits.contains_key(partition);
        *is_proven || committed.get(&**group).is_some_and(|commits| commits.as_ref().is_ok_and(lacks_offset))
    });
    Ok(())
}

/// Returns the partitions that had records in time, each with the start of its log.
fn with_records(
    cluster: &mut Cluster,
    found: Vec<Uncommitted>,
) -> Result<Vec<(Uncommitted, Offset)>, ClientError> {
    let partitions: BTreeSet<_> = found.iter().map(|uncommitted| uncommitted.partition.clone()).collect();
    let mut starts = BTreeMap::new();
    for (partition, log) in collect::logs(cluster, partitions)? {
        match log {
            Ok(log) if log.start.offset < log.end.offset => starts.insert(partition, log.start.offset),
            Ok(_) => continue,
            Err(reason) if reason.is_gone() || reason.code() == Some("TOPIC_AUTHORIZATION_FAILED") => {
                continue;
            }
            // The partition stays, so that an undo fails there, and does not pass for complete.
            Err(_) => starts.insert(partition, Offset::ZERO),
        };
    }

    let timed =
        found.iter().filter(|found| found.returned.is_some() && starts.contains_key(&found.partition));
    let first_times = first_times(cluster, timed.map(|found| found.partition.clone()).collect())?;
    let mut with_records = Vec::new();
    for uncommitted in found {
        let Some(start) = starts.get(&uncommitted.partition) else { continue };
        let times = first_times.get(&uncommitted.partition).zip(uncommitted.returned);
        if times.is_none_or(|(first, returned)| *first <= returned) {
            with_records.push((uncommitted, *start));
        }
    }
    Ok(with_records)
}

/// Returns the time of the first record in each log, as far as the brokers tell it.
pub(super) fn first_times(
    cluster: &mut Cluster,
    partitions: BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Timestamp>, ClientError> {
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let firsts = offsets::look_up_all(cluster, partitions, Moment::Time(Timestamp(0)))?.into_iter();
    Ok(firsts.filter_map(|(partition, first)| Some((partition, first.ok()??.timestamp?))).collect())
}
