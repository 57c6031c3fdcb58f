//! Reads the Kafka groups of a snapshot. It has either groups of one cluster, or readers with addresses, and
//! Kafka's groups can have either form.
//!
//! Each lane of a saved Kafka reader is a partition. The `source` of a lane is the id of its topic, or else
//! that of its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::Cluster;
use milepost_kafka_admin::snapshot::{Captured, Header, Place, Row, Snapshot};
use milepost_positions::{Address, Position, SavedLane};
use milepost_systems::kafka::{self, logs};

use crate::Error;
use crate::addresses::is_kafka;

/// Returns the groups of this cluster that a snapshot has, in the form of groups. It refuses a snapshot of
/// another cluster, where the same offsets mean other records.
pub(crate) fn as_groups(cluster: &mut Cluster, snapshot: &Snapshot) -> Result<Snapshot, Error> {
    if snapshot.readers.is_empty() {
        let saved_id = &snapshot.header.cluster_id;
        let present_id = cluster.metadata(Some(&[]))?.cluster_id;
        if *saved_id != present_id {
            return Err(Error::Failed(format!(
                "the snapshot is from the cluster {}, but this is {}; to copy offsets to another cluster, use group export and import",
                saved_id.as_deref().unwrap_or("-"),
                present_id.as_deref().unwrap_or("-")
            )));
        }
        return Ok(snapshot.clone());
    }

    // Saved readers have no id of a cluster, so the ids of their topics must tell where they belong.
    let lanes =
        snapshot.readers.iter().filter(|saved| is_kafka(&saved.address)).flat_map(|saved| &saved.lanes);
    let topics: BTreeSet<Arc<str>> =
        lanes.filter_map(|lane| Some(logs::partition_of(&lane.name)?.topic)).collect();
    let metadata = cluster.metadata(Some(&topics.iter().map(|topic| &**topic).collect::<Vec<_>>()))?;
    let ids = metadata.topics.iter().filter_map(|topic| Some(topic.id?.to_string())).collect();
    let brokers: Vec<String> = cluster.bootstrap().iter().map(ToString::to_string).collect();
    groups_in(snapshot, metadata.cluster_id, &ids, &brokers)
}

/// Converts the saved readers that belong to the cluster with these ids into groups.
///
/// An address does not tell the cluster, because a host has several names, and may serve another cluster by
/// now. So a saved server counts as this cluster if the source of any of its lanes is one of the ids. The
/// copy of a cluster has the same ids, so a saved server among the `brokers` excludes all others.
pub(super) fn groups_in(
    snapshot: &Snapshot,
    cluster_id: Option<String>,
    topic_ids: &BTreeSet<String>,
    brokers: &[String],
) -> Result<Snapshot, Error> {
    let groups = || snapshot.readers.iter().filter(|saved| is_kafka(&saved.address));
    let is_here = |lane: &SavedLane| {
        lane.source.as_ref().is_some_and(|id| topic_ids.contains(id) || Some(id) == cluster_id.as_ref())
    };
    let mut found: Vec<&Address> =
        groups().filter(|saved| saved.lanes.iter().any(is_here)).map(|saved| &saved.address).collect();
    let is_at_brokers = |address: &&Address| {
        kafka::bootstrap(address).split(',').any(|host| brokers.iter().any(|broker| broker == host))
    };
    if found.iter().any(is_at_brokers) {
        found.retain(is_at_brokers);
    }
    let servers: BTreeSet<String> = found.into_iter().map(Address::server).collect();
    if servers.is_empty() {
        return Err(Error::Failed(format!(
            "the snapshot {} belongs to another system or cluster, or its topics were recreated; \
             `milepost group snapshot show` lists its readers",
            snapshot.header.name
        )));
    }

    let mut rows = Vec::new();
    let mut by_name = BTreeMap::new();
    for saved in groups().filter(|saved| servers.contains(&saved.address.server())) {
        if let Some(other) = by_name.insert(saved.address.name(), &saved.address) {
            return Err(Error::Failed(format!(
                "the snapshot has both {other} and {}, with the same topics; name the brokers as one of them does",
                saved.address
            )));
        }
        let captured = if saved.is_partial { Captured::Partitions } else { Captured::Group };
        let row = Row { group: saved.address.name().to_owned(), captured, ..Row::default() };
        for lane in &saved.lanes {
            let place = place(lane, cluster_id.as_ref()).ok_or_else(|| {
                Error::Failed(format!(
                    "{}: the snapshot has no offset for {}; use another one",
                    saved.address, lane.name
                ))
            })?;
            rows.push(Row { place: Some(place), ..row.clone() });
        }
        // A group without offsets still has a row.
        if saved.lanes.is_empty() {
            rows.push(row);
        }
    }
    Ok(Snapshot { header: Header { cluster_id, ..snapshot.header.clone() }, rows, readers: Vec::new() })
}

/// Converts a saved lane into a partition with its offset. Returns `None` if the lane is no partition, or its
/// position is no offset.
fn place(lane: &SavedLane, cluster_id: Option<&String>) -> Option<Place> {
    Some(Place {
        partition: logs::partition_of(&lane.name)?,
        // Where a topic has no id, the source of its lane is the id of the cluster.
        topic_id: lane.source.clone().filter(|id| Some(id) != cluster_id),
        committed: if lane.position == Position::Never {
            None
        } else {
            Some(kafka::commit_in_saved_lane(lane)?)
        },
        commit_time: None,
        expire_time: None,
        log_start: None,
        log_end: None,
        record_time: None,
        previous_record_time: None,
        marks: None,
    })
}
