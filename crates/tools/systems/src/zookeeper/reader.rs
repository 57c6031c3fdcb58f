//! Turns the nodes of groups into readers.
//!
//! A group counts as active while a consumer is registered in its node `/consumers/GROUP/ids`.

use std::collections::BTreeMap;

use milepost_client::TopicPartition;
use milepost_kafka_admin::counted;
use milepost_model::{Offset, PartitionIndex};
use milepost_positions::{
    Activity, Address, Lane, Listing, Native, Position, PositionStatus, Problem, Reader,
};
use serde::{Deserialize, Serialize};

use super::SYSTEM;
use super::nodes::{Group, OffsetNode};
use crate::kafka::commits::{Commits, OffsetDifference};
use crate::kafka::logs;

/// ZooKeeper's own fields of a reader.
#[derive(Serialize, Deserialize)]
pub(super) struct Facts {
    /// The Kafka group with the same name, if it could be read.
    pub(super) kafka_group: Option<Commits>,
}

/// ZooKeeper's own fields of a lane.
#[derive(Serialize)]
struct Commit {
    committed_ms: i64,
}

/// Returns a listing with a reader for each group. It still lacks what only Kafka knows.
pub(super) fn build_listing(address: &Address, groups: Vec<Group>) -> Result<Listing, Problem> {
    let mut listing = Listing::new(SYSTEM.name, address, Vec::new());
    for Group { name, consumers, offsets } in groups {
        let nodes = match offsets {
            Ok(nodes) => nodes,
            // If the address names all groups, one group that may not be read must not hide the others.
            Err(problem) if address.path.is_empty() => {
                listing.missing.push(problem);
                continue;
            }
            Err(problem) => return Err(problem),
        };

        // The map orders the lanes by the number of the partition, while the names of the nodes are ordered
        // as texts.
        let lanes: BTreeMap<TopicPartition, Lane> = nodes.iter().filter_map(build_lane).collect();
        if lanes.len() < nodes.len() {
            let others = counted(nodes.len() - lanes.len(), "node");
            listing.unseen.push(Problem::other(format!(
                "{name}: left out {others} whose name is not the number of a partition"
            )));
        }

        let activity = match consumers {
            Ok(ids) if ids.is_empty() => Activity::Idle,
            Ok(ids) => Activity::Active(format!(
                "the group has {}, such as {}",
                counted(ids.len(), "consumer"),
                ids[0]
            )),
            Err(problem) => Activity::Unknown(problem.message),
        };
        listing.readers.push(Reader {
            address: address.with_path([name]),
            activity,
            lanes: lanes.into_values().collect(),
            native: Native::default(),
        });
    }
    Ok(listing)
}

/// Adds the Kafka group of the same name to a reader.
pub(super) fn set_kafka_group(reader: &mut Reader, kafka_group: Option<Commits>) {
    if reader.activity == Activity::Idle
        && let Some(group) = &kafka_group
    {
        clear_warnings_of_migrated_lanes(reader, group);
    }
    reader.native = Native::from_facts(&Facts { kafka_group });
}

/// Where the old consumers have stopped and newer consumers have read on in Kafka, nobody needs ZooKeeper's
/// offset. So it is no problem if such an offset is missing, or if retention passes it.
fn clear_warnings_of_migrated_lanes(reader: &mut Reader, group: &Commits) {
    reader.lanes.retain(|lane| {
        let is_only_in_kafka = lane.position == Position::Never && group.offsets.contains_key(&lane.name);
        !is_only_in_kafka
    });

    for lane in &mut reader.lanes {
        if !has_read_on_in_kafka(lane, group) {
            continue;
        }
        lane.margins.clear();
        lane.has_unknown_margin = false;
        if matches!(lane.standing, PositionStatus::BelowStart(_)) {
            lane.standing = PositionStatus::Unchecked;
        }
    }
}

/// Whether the Kafka group is ahead of ZooKeeper's offset in a lane, and is not known to be below the start
/// of the log itself.
fn has_read_on_in_kafka(lane: &Lane, group: &Commits) -> bool {
    let Some(OffsetDifference { own, committed, .. }) = group.difference(lane) else { return false };
    let start = lane.start.get().and_then(|start| i64::try_from(start.number()?).ok());
    own < committed && start.is_none_or(|start| start <= committed)
}

/// Returns the partition and the lane of a node, or `None` if the node's name is not the number of a
/// partition.
fn build_lane(node: &OffsetNode) -> Option<(TopicPartition, Lane)> {
    let index = node.name.parse().ok().filter(|index| *index >= 0)?;
    let partition = TopicPartition::new(node.topic.as_str(), PartitionIndex(index));

    let mut lane = logs::lane(&partition, parse_position(&node.data));
    lane.native = Native::from_facts(&Commit { committed_ms: node.modified_ms });
    Some((partition, lane))
}

fn parse_position(data: &[u8]) -> Position {
    if data.is_empty() {
        return Position::Never;
    }
    match str::from_utf8(data).ok().and_then(|text| text.trim().parse().ok()) {
        Some(offset @ 0..) => Position::At(logs::place(Offset(offset))),
        // Consumers treat a negative offset like no offset.
        Some(_) => Position::Never,
        None => Position::Unknown("the node does not hold a decimal offset".to_owned()),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// An idle group with these nodes below the topic `orders`.
    pub(in super::super) fn group(nodes: &[(&str, &str)]) -> Group {
        let node = |(name, data): &(&str, &str)| OffsetNode {
            topic: "orders".to_owned(),
            name: (*name).to_owned(),
            data: data.as_bytes().to_vec(),
            modified_ms: 1,
        };
        Group {
            name: "billing".to_owned(),
            consumers: Ok(Vec::new()),
            offsets: Ok(nodes.iter().map(node).collect()),
        }
    }

    #[test]
    fn only_a_number_is_a_place() {
        let nodes = [("10", "7"), ("2", "-1"), ("3", ""), ("4", "{\"offset\":1}"), ("1-0", "5")];
        let listing = build_listing(&Address::parse("zookeeper://h").unwrap(), vec![group(&nodes)]).unwrap();
        let lanes = listing.readers[0].lanes.iter().map(|lane| format!("{} {}", lane.name, lane.position));
        assert_eq!(
            lanes.collect::<Vec<_>>(),
            ["orders:2 none", "orders:3 none", "orders:4 unknown", "orders:10 7"]
        );
        assert_eq!(
            listing.unseen[0].message,
            "billing: left out 1 node whose name is not the number of a partition"
        );
    }

    #[test]
    fn a_closed_group_hides_no_other() {
        let closed = || Group { offsets: Err(Problem::denied("no")), ..group(&[]) };
        let all =
            build_listing(&Address::parse("zookeeper://h").unwrap(), vec![closed(), group(&[])]).unwrap();
        assert_eq!((all.readers.len(), all.missing.len()), (1, 1));
        assert!(build_listing(&Address::parse("zookeeper://h/billing").unwrap(), vec![closed()]).is_err());
    }
}
