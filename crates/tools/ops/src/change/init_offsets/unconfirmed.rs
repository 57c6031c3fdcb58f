//! Finds in the operation log what a killed or failed `topic alter --init-offsets` has left to do.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_kafka_admin::few;
use milepost_systems::kafka::logs::partition_of;

use crate::Session;
use crate::log::{Log, State, events};

/// By group: the partitions in which an operation was to commit the start, and none has confirmed that.
pub(super) type Unconfirmed = BTreeMap<String, BTreeSet<TopicPartition>>;

/// Returns what is unconfirmed in a topic. The partitions need not exist, because a command may have been
/// killed before it added them.
pub(super) fn find(log: &Log, cluster_id: Option<&str>, topic: &str, topic_id: Option<&str>) -> Unconfirmed {
    let mut unconfirmed = Unconfirmed::new();
    for (operation, subject) in events::changed(log, cluster_id) {
        let Some(grown) = &operation.topic else { continue };
        // A topic with another id was recreated, so the partitions of the operation are gone.
        if grown.name != topic || grown.id.as_deref() != topic_id {
            continue;
        }

        let partitions = unconfirmed.entry(subject.name.clone()).or_default();
        for partition in subject.lanes.iter().filter_map(|lane| partition_of(&lane.lane)) {
            if subject.state == State::Done {
                partitions.remove(&partition);
            } else {
                partitions.insert(partition);
            }
        }
    }
    unconfirmed
}

/// Keeps the groups whose unfinished command has asked for this number of partitions, and only names the
/// others. Somebody who adds more partitions months later does not expect a rewind.
pub(super) fn keep_requested(session: &Session, unconfirmed: &mut Unconfirmed, requested: i32) {
    let mut others_by_count: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for (group, partitions) in std::mem::take(unconfirmed) {
        let Some(last) = partitions.last() else { continue };
        let count = last.partition.0 + 1;
        if count == requested {
            unconfirmed.insert(group, partitions);
        } else {
            others_by_count.entry(count).or_default().push(group);
        }
    }
    for (count, groups) in others_by_count {
        session.note(&format!(
            "an earlier command did not finish for {}; to rewind its partitions, use --partitions {count}",
            few(groups.iter().map(String::as_str))
        ));
    }
}
