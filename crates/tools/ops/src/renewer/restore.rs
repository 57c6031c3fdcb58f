//! Finds the offsets of a kept group that may be restored without a person.
//!
//! A *kept* group is one that `milepost ui --keep-offsets` names.
//!
//! Kafka writes the same tombstone for an expiry and a deletion. So a deletion of offsets that were already
//! due to expire counts as an expiry, and they are restored. A second deletion holds.

use std::collections::BTreeMap;

use milepost_client::{Cluster, TopicPartition};
use milepost_history::Members;
use milepost_kafka_admin::TopicFilter;
use milepost_model::Offset;

use super::topic_ids::{TopicIds, present_ids};
use crate::log::events::Causes;
use crate::recorded::{self, past};
use crate::{Error, Session};

/// Returns the partitions of the `expired` offsets whose topic is still the same, and whose loss nobody has
/// wanted or accepted.
pub(super) fn restorable(
    session: &Session,
    cluster: &mut Cluster,
    topic_ids: &TopicIds,
    group: &str,
    expired: &BTreeMap<TopicPartition, Offset>,
) -> Result<Vec<TopicFilter>, Error> {
    // The history is costly to load, so it is left alone unless an offset has expired in a topic whose id is
    // known.
    let topics: Vec<&str> = topic_ids.topics_of(group).collect();
    if !expired.keys().any(|partition| topics.contains(&&*partition.topic)) {
        return Ok(Vec::new());
    }
    let present_ids = present_ids(cluster, &topics)?;
    let found = recorded::load(session, cluster, &past::want_events(group))?;
    if !found.is_current() {
        return Err(Error::Failed(format!(
            "the history may lack the newest events: {}",
            found.notes.join("; ")
        )));
    }
    let causes = Causes::read(session, cluster, &found.history)?;

    let mut restorable = Vec::new();
    for removed in found.history.removed_offsets() {
        if *removed.event.group != *group {
            continue;
        }
        let partition = removed.partition;
        let has_expired = expired.get(partition) == Some(&removed.position.offset);
        // Kafka removes the offsets of a running group only in topics that it has stopped reading. And a
        // removal with an actor or an operation is somebody's deletion.
        let is_intended = removed.event.members == Members::Active
            || removed.event.actor.is_some()
            || causes.operation_behind(removed.event).is_some();
        let is_same_topic = topic_ids.is_same(group, &partition.topic, removed.event.time, &present_ids);
        if has_expired && !is_intended && is_same_topic {
            restorable.push(TopicFilter {
                topic: partition.topic.to_string(),
                partitions: vec![partition.partition],
            });
        }
    }
    Ok(restorable)
}
