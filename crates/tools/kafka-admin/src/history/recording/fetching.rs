//! Fetches the committed offsets of groups, to compare them with what a recorder knows.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, Commits, Pending, PerGroup};
use milepost_client::{ClientError, Cluster};
use milepost_history::{Position, Recorder, TopicPartition};
use milepost_model::Offset;

use crate::history::offsets_log::is_forbidden;

pub(super) type Positions = BTreeMap<TopicPartition, Position>;

pub(super) struct Fetched {
    /// A position that the user may not see is here as the recorder knows it, so that it does not look
    /// deleted.
    pub(super) positions: PerGroup<Positions>,
    /// The groups with such a position, and the refusal of its topic.
    pub(super) refusals: BTreeMap<String, ClientError>,
}

/// Fetches the positions of these groups.
pub(super) fn positions(
    cluster: &mut Cluster,
    recorder: &mut Recorder,
    names: &[&str],
) -> Result<Fetched, ClientError> {
    let mut by_group = PerGroup::new();
    let mut missing = Vec::new();
    // If a transaction is open, `Pending::Passed` returns the offsets from before it, instead of an error.
    for (group, commits) in groups::committed(cluster, names, Pending::Passed)? {
        let mut known = recorder.positions(&group);
        let positions = commits.map(|commits| to_positions(commits, &mut known));
        // What is left in `known` was not in the answer.
        if positions.is_ok() {
            missing
                .extend(known.into_iter().map(|(partition, position)| (group.clone(), partition, position)));
        }
        by_group.insert(group, positions);
    }

    let fetched_partitions = by_group.values().flatten().flat_map(Positions::keys);
    let missing_partitions = missing.iter().map(|(_, partition, _)| partition);
    let topics: BTreeSet<&str> =
        fetched_partitions.chain(missing_partitions).map(|partition| &*partition.topic).collect();
    let metadata = cluster.metadata(Some(&Vec::from_iter(topics)))?;

    // The fetched offsets come without the ids of their topics.
    let topic_ids: BTreeMap<&str, _> =
        metadata.topics.iter().map(|topic| (topic.name.as_str(), topic.id)).collect();
    for positions in by_group.values_mut().flatten() {
        for (partition, position) in positions {
            position.topic_id = topic_ids.get(&*partition.topic).copied().flatten();
        }
    }

    // Brokers leave out the offsets in topics that the user may not describe.
    let mut refusals = BTreeMap::new();
    for (group, partition, position) in missing {
        if let Err(error) = metadata.existing_topic(&partition.topic)
            && is_forbidden(&error)
            && let Some(Ok(positions)) = by_group.get_mut(&group)
        {
            positions.insert(partition, position);
            refusals.insert(group, error);
        }
    }
    Ok(Fetched { positions: by_group, refusals })
}

/// Whether the answer for a group has an offset that the recorder does not know.
pub(super) fn differs(commits: Commits, known: Positions) -> bool {
    let mut fetched = to_positions(commits, &mut known.clone());
    for (partition, position) in known {
        if fetched.remove(&partition).is_some_and(|new| new.offset != position.offset) {
            return true;
        }
    }
    !fetched.is_empty()
}

/// Converts the answer for one group to positions, and removes the answered partitions from `known`.
fn to_positions(commits: Commits, known: &mut Positions) -> Positions {
    let mut positions = Positions::new();
    for (partition, commit) in commits {
        let known_position = known.remove(&partition);
        let position = match (commit, known_position) {
            (Ok(Some(groups::Committed { offset, leader_epoch, metadata })), _) => {
                let metadata = if metadata.is_empty() { None } else { Some(metadata.into()) };
                Position { offset, leader_epoch, metadata, topic_id: None }
            }
            // A partition that is listed without an offset has a negative one. If the recorder knows which,
            // that is no change.
            (Ok(None), Some(known)) if known.offset < Offset::ZERO => known,
            (Ok(None), _) => Position::at(Offset(-1)),
            // An error for a single partition must not look like a deletion of its offset.
            (Err(_), Some(known)) => known,
            (Err(_), None) => continue,
        };
        positions.insert(partition, position);
    }
    positions
}
