//! Finds in the operation log what a killed or failed `topic alter --init-offsets` has left to do.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_systems::kafka::logs::partition_of;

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
    unconfirmed.retain(|_, partitions| !partitions.is_empty());
    unconfirmed
}
