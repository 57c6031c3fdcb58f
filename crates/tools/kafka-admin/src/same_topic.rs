//! Checks whether a topic was recreated. Offsets of the deleted topic refer to other records.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_model::TopicId;

use crate::reason::Reason;

const RECREATED: &str = "the topic was recreated since; its offsets now refer to other records";

/// Compares the earlier id of a topic with the current one. Succeeds if either is unknown.
///
/// # Errors
/// The reason why offsets of the earlier topic are not valid now.
pub fn check(partition: &TopicPartition, then: Option<TopicId>, now: Option<TopicId>) -> Result<(), Reason> {
    if let (Some(then), Some(now)) = (then, now)
        && then != now
    {
        return Err(recreation(partition));
    }
    Ok(())
}

pub(crate) fn recreation(partition: &TopicPartition) -> Reason {
    Reason::other(format!("{partition}: {RECREATED}"))
}

/// Whether [`check`] has given this reason.
pub(crate) fn is_recreation(reason: &Reason) -> bool {
    reason.to_string().ends_with(RECREATED)
}

/// Returns the partitions whose topic no longer has the id in `earlier_ids`, each with the reason why its
/// offset is left out.
///
/// # Errors
/// If the cluster does not answer.
pub fn find_recreated(
    cluster: &mut Cluster,
    earlier_ids: &BTreeMap<TopicPartition, TopicId>,
) -> Result<BTreeMap<TopicPartition, Reason>, ClientError> {
    if earlier_ids.is_empty() {
        return Ok(BTreeMap::new());
    }
    let names: BTreeSet<&str> = earlier_ids.keys().map(|partition| &*partition.topic).collect();
    Ok(recreated_in(&cluster.metadata(Some(&Vec::from_iter(names)))?, earlier_ids))
}

/// As [`find_recreated`], for a caller that has the metadata of the topics.
#[must_use]
pub fn recreated_in(
    metadata: &Metadata,
    earlier_ids: &BTreeMap<TopicPartition, TopicId>,
) -> BTreeMap<TopicPartition, Reason> {
    let mut recreated = BTreeMap::new();
    for (partition, earlier_id) in earlier_ids {
        let current_id = metadata.topic(&partition.topic).and_then(|topic| topic.id);
        if let Err(why) = check(partition, Some(*earlier_id), current_id) {
            recreated.insert(partition.clone(), why);
        }
    }
    recreated
}

#[cfg(test)]
mod tests {
    use milepost_model::PartitionIndex;

    use super::*;

    #[test]
    fn only_a_known_difference_is_refused() {
        let partition = TopicPartition::new("t", PartitionIndex(0));
        let id = |text: &str| Some(text.parse::<TopicId>().unwrap());
        let (a, b) = (id("AAAAAAAAAAAAAAAAAAAAAQ"), id("AAAAAAAAAAAAAAAAAAAAAg"));
        for (then, now) in [(a, a), (None, b), (a, None)] {
            assert_eq!(check(&partition, then, now), Ok(()));
        }
        assert!(check(&partition, a, b).unwrap_err().message.starts_with("t:0: the topic was recreated"));
    }
}
