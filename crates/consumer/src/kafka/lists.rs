//! Reads and makes the client's lists of partitions.

use rdkafka::error::KafkaResult;
use rdkafka::topic_partition_list::TopicPartitionListElem;
use rdkafka::{Offset, TopicPartitionList};

use crate::Partition;

pub(super) fn number(offset: Offset) -> Option<i64> {
    offset.to_raw().filter(|offset| *offset >= 0)
}

/// The elements of a list that have no error.
pub(super) fn entries(list: &TopicPartitionList) -> Vec<(Partition, Option<i64>)> {
    let elements = list.elements();
    let valid = elements.iter().filter(|element| element.error().is_ok());
    valid.map(|it| (Partition::new(it.topic(), it.partition()), number(it.offset()))).collect()
}

/// Fails if an element has an error.
pub(super) fn whole(list: TopicPartitionList) -> KafkaResult<TopicPartitionList> {
    list.elements().iter().try_for_each(TopicPartitionListElem::error)?;
    Ok(list)
}

pub(super) fn list_of<'a>(
    entries: impl Iterator<Item = (&'a Partition, Offset)>,
) -> KafkaResult<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in entries {
        list.add_partition(partition.topic(), partition.index()).set_offset(offset)?;
    }
    Ok(list)
}
