//! Reads and builds rdkafka's `TopicPartitionList`.

use rdkafka::error::KafkaResult;
use rdkafka::{Offset, TopicPartitionList};

use crate::Partition;

/// The offset as a number, or `None` for a symbolic offset such as `Offset::End` or `Offset::Invalid`.
pub(super) fn numeric_offset(offset: Offset) -> Option<i64> {
    offset.to_raw().filter(|offset| *offset >= 0)
}

/// The partitions of a list with their offsets. Elements that carry an error are left out.
pub(super) fn partition_offsets(list: &TopicPartitionList) -> Vec<(Partition, Option<i64>)> {
    list.elements()
        .iter()
        .filter(|element| element.error().is_ok())
        .map(|element| {
            (Partition::new(element.topic(), element.partition()), numeric_offset(element.offset()))
        })
        .collect()
}

/// Returns the list unchanged, or the error of its first element that has one.
pub(super) fn require_no_errors(list: TopicPartitionList) -> KafkaResult<TopicPartitionList> {
    for element in list.elements() {
        element.error()?;
    }
    Ok(list)
}

/// Builds a list of these partitions and offsets.
pub(super) fn partition_list<'a>(
    entries: impl Iterator<Item = (&'a Partition, Offset)>,
) -> KafkaResult<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in entries {
        list.add_partition(partition.topic(), partition.index()).set_offset(offset)?;
    }
    Ok(list)
}
