//! Partitions in the order of requests.

use milepost_model::PartitionIndex;
pub use milepost_model::named::TopicPartition;

/// Groups sorted partitions by topic, as requests need them.
pub(crate) fn by_topic<'a, T>(
    partitions: impl Iterator<Item = (&'a TopicPartition, T)>,
) -> Vec<(&'a str, Vec<(PartitionIndex, T)>)> {
    let mut topics: Vec<(&str, Vec<(PartitionIndex, T)>)> = Vec::new();
    for (partition, value) in partitions {
        match topics.last_mut() {
            Some((topic, entries)) if *topic == &*partition.topic => {
                entries.push((partition.partition, value));
            }
            _ => topics.push((&partition.topic, vec![(partition.partition, value)])),
        }
    }
    topics
}
