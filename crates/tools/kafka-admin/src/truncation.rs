//! Finds committed offsets whose leader epoch ends before them. The log was then truncated, and has other
//! records at these offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::{ClientError, Cluster, TopicPartition, epochs};
use milepost_doctor::{GroupFacts, Log, PartitionFacts, Position};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex};

/// Where epochs end, by topic.
type EpochEnds = BTreeMap<Arc<str>, BTreeMap<(PartitionIndex, LeaderEpoch), Offset>>;

struct Commit {
    offset: Offset,
    epoch: LeaderEpoch,
    log_start: Offset,
}

/// Sets [`GroupFacts::diverged`] for each stopped group whose committed offset lies after the end of its
/// leader epoch.
///
/// # Errors
/// If the cluster does not answer. Also the first error of a single partition; the facts then have the
/// answers of the others.
pub fn find(cluster: &mut Cluster, groups: &mut [GroupFacts]) -> Result<(), ClientError> {
    let mut pending = past_epochs(groups);
    let mut ends = EpochEnds::new();
    let mut first_error = None;

    // A request can name only one epoch for each log, so there are several rounds.
    let rounds = pending.values().map(BTreeSet::len).max().unwrap_or(0);
    for _ in 0..rounds {
        let asked =
            pending.iter_mut().filter_map(|(log, epochs)| Some((log.clone(), epochs.pop_last()?))).collect();
        for (log, answer) in epochs::ends(cluster, &asked)? {
            match (answer, asked.get(&log)) {
                (Ok(Some(found)), Some(epoch)) => {
                    ends.entry(log.topic).or_default().insert((log.partition, *epoch), found.end);
                }
                (Ok(_), _) => {}
                (Err(error), _) => {
                    first_error.get_or_insert(error);
                }
            }
        }
    }

    for group in groups.iter_mut().filter(|group| is_stopped(group)) {
        for partition in &group.partitions {
            let Some(commit) = commit_of_past_epoch(partition) else { continue };
            let Some(topic_ends) = ends.get(partition.topic.as_str()) else { continue };
            let Some(&end) = topic_ends.get(&(partition.partition, commit.epoch)) else { continue };
            if commit.log_start < end && end < commit.offset {
                group.diverged.insert(format!("{}:{}", partition.topic, partition.partition), end);
            }
        }
    }
    first_error.map_or(Ok(()), Err)
}

/// Whether the group has no members. Running groups are not checked, because some clients keep committing the
/// epoch with which they started.
fn is_stopped(group: &GroupFacts) -> bool {
    group.members == Some(0)
}

/// Returns, for each log, the past epochs that stopped groups have committed.
fn past_epochs(groups: &[GroupFacts]) -> BTreeMap<TopicPartition, BTreeSet<LeaderEpoch>> {
    let mut by_topic: BTreeMap<&str, BTreeSet<(PartitionIndex, LeaderEpoch)>> = BTreeMap::new();
    for partition in groups.iter().filter(|group| is_stopped(group)).flat_map(|group| &group.partitions) {
        if let Some(commit) = commit_of_past_epoch(partition) {
            by_topic.entry(&partition.topic).or_default().insert((partition.partition, commit.epoch));
        }
    }

    let mut by_log: BTreeMap<TopicPartition, BTreeSet<LeaderEpoch>> = BTreeMap::new();
    for (topic, epochs) in by_topic {
        for (partition, epoch) in epochs {
            by_log.entry(TopicPartition::new(topic, partition)).or_default().insert(epoch);
        }
    }
    by_log
}

/// Returns the partition's commit if it lies in the log and has a leader epoch that is over.
fn commit_of_past_epoch(partition: &PartitionFacts) -> Option<Commit> {
    let Position::Committed { offset, leader_epoch: Some(epoch), .. } = partition.position else {
        return None;
    };
    let Log::Ends { start, end, leader_epoch: Some(present_epoch) } = partition.log else { return None };
    if epoch >= present_epoch || offset <= start || offset > end {
        return None;
    }
    Some(Commit { offset, epoch, log_start: start })
}
