//! Finds committed offsets whose leader epoch ends before them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::{ClientError, Cluster, TopicPartition, epochs};
use milepost_doctor::{GroupFacts, Log, PartitionFacts, Position};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex};

/// The most epochs of one log that are asked for, the newest first.
const EPOCHS_MAX: usize = 32;

/// Where epochs end, by topic.
type EpochEnds = BTreeMap<Arc<str>, BTreeMap<(PartitionIndex, LeaderEpoch), Offset>>;

struct Commit {
    offset: Offset,
    epoch: LeaderEpoch,
    log_start: Offset,
}

/// Sets [`GroupFacts::diverged`].
///
/// # Errors
/// The first one of the cluster or of a partition. The facts then have what the others have answered.
pub fn find(cluster: &mut Cluster, groups: &mut [GroupFacts]) -> Result<(), ClientError> {
    let mut open = past_epochs(groups);
    let mut ends = EpochEnds::new();
    let mut result = Ok(());
    for _ in 0..open.values().map(BTreeSet::len).max().unwrap_or(0).min(EPOCHS_MAX) {
        let newest = open.iter_mut().filter_map(|(log, epochs)| Some((log.clone(), epochs.pop_last()?)));
        let asked = newest.collect();
        for (log, answer) in epochs::ends(cluster, &asked)? {
            match (answer, asked.get(&log)) {
                (Ok(Some(found)), Some(epoch)) => {
                    ends.entry(log.topic).or_default().insert((log.partition, *epoch), found.end);
                }
                (other, _) => result = result.and(other.map(drop)),
            }
        }
    }

    for group in groups.iter_mut().filter(|group| is_stopped(group)) {
        for partition in &group.partitions {
            let Some(commit) = commit_of_past_epoch(partition) else { continue };
            let of_topic = ends.get(partition.topic.as_str());
            let Some(&end) = of_topic.and_then(|ends| ends.get(&(partition.partition, commit.epoch))) else {
                continue;
            };
            if commit.log_start < end && end < commit.offset {
                group.diverged.insert(format!("{}:{}", partition.topic, partition.partition), end);
            }
        }
    }
    result
}

/// Running groups are left out, because some clients commit the epoch with which they started again and again.
fn is_stopped(group: &GroupFacts) -> bool {
    group.members == Some(0)
}

/// The epochs to ask for in each log.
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

/// `None` if the commit is outside the log, or its epoch still lasts.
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
