//! Finds the offsets of a kept group that may be restored without a person.

use std::collections::BTreeMap;

use milepost_client::{Cluster, TopicPartition};
use milepost_history::Members;
use milepost_kafka_admin::TopicFilter;
use milepost_kafka_admin::recorded::partition;
use milepost_model::Offset;

use super::topic_ids::{TopicIds, present_ids};
use crate::log::events::Causes;
use crate::recorded::{self, past};
use crate::{Error, Session};

/// Those of the `expired` offsets whose topic is still the same, and whose loss nobody has wanted or accepted.
pub(super) fn restorable(
    session: &Session,
    cluster: &mut Cluster,
    topic_ids: &TopicIds,
    group: &str,
    expired: &BTreeMap<TopicPartition, Offset>,
) -> Result<Vec<TopicFilter>, Error> {
    let topics: Vec<&str> = topic_ids.topics_of(group).collect();
    if !expired.keys().any(|partition| topics.contains(&&*partition.topic)) {
        return Ok(Vec::new());
    }
    let present_ids = present_ids(cluster, &topics)?;
    let found = recorded::load(session, cluster, &past::events_of(group))?;
    if !found.is_current {
        return Err(Error::Failed(format!(
            "the history may lack the newest events: {}",
            found.notes.join("; ")
        )));
    }
    let causes = Causes::read(session, cluster, &found.history)?;

    let mut restorable = Vec::new();
    for removed in
        found.history.removed_offsets().into_iter().filter(|removed| *removed.event.group == *group)
    {
        let partition = partition(removed.place);
        // Kafka removes the offsets of a running group only in topics that it has stopped reading.
        let is_intended = removed.event.members == Members::Active
            || removed.event.actor.is_some()
            || causes.of(removed.event).is_some();
        if expired.get(&partition) == Some(&removed.position.offset)
            && !is_intended
            && topic_ids.is_same(group, &partition.topic, removed.event.time, &present_ids)
        {
            restorable.push(TopicFilter {
                topic: partition.topic.to_string(),
                partitions: vec![partition.partition],
            });
        }
    }
    Ok(restorable)
}
