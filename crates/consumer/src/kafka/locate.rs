//! Finds the offset at which each partition starts, and seeks there.
//!
//! A failed lookup never counts as "no position": the partition stays paused, and the poller asks again.

use std::time::{Duration, SystemTime};

use rdkafka::consumer::Consumer as _;
use rdkafka::error::KafkaResult;
use rdkafka::topic_partition_list::TopicPartitionListElem;
use rdkafka::util::millis_to_epoch;
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::context::Client;
use super::error::Error;
use super::options::Start;
use super::settings::{Home, Settings};
use crate::Partition;

pub(super) struct Located {
    pub(super) partition: Partition,
    pub(super) offset: i64,
    /// The same offset, if it came from the group.
    pub(super) committed: Option<i64>,
}

pub(super) fn number(offset: Offset) -> Option<i64> {
    offset.to_raw().filter(|offset| *offset >= 0)
}

/// The entries of a list that have no error.
pub(super) fn entries(list: &TopicPartitionList) -> Vec<(Partition, Option<i64>)> {
    let elements = list.elements();
    let valid = elements.iter().filter(|element| element.error().is_ok());
    valid.map(|it| (Partition::new(it.topic(), it.partition()), number(it.offset()))).collect()
}

fn list_of<'a>(entries: impl Iterator<Item = (&'a Partition, Offset)>) -> KafkaResult<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in entries {
        list.add_partition(partition.topic(), partition.index()).set_offset(offset)?;
    }
    Ok(list)
}

/// Seeks and resumes the partitions, each given with the offset in its row. Returns those for which that succeeded.
pub(super) fn locate<C: ClientContext>(
    client: &Client<C>,
    settings: &Settings,
    partitions: &[(Partition, Option<i64>)],
) -> Result<Vec<Located>, Error> {
    let timeout = settings.call_timeout;
    let rows =
        partitions.iter().map(|(partition, row)| (partition, row.map_or(Offset::Invalid, Offset::Offset)));
    let mut list = list_of(rows)?;
    if settings.home == Home::Group {
        // This list keeps the committed leader epochs, with which the client detects a truncation.
        list = client.committed_offsets(list, timeout)?;
        list.elements().iter().try_for_each(TopicPartitionListElem::error)?;
    }
    let stored = entries(&list);
    let missing: Vec<_> = stored.iter().filter(|(_, offset)| offset.is_none()).map(|(it, _)| it).collect();
    for (partition, offset) in starts(client, settings.options.start, &missing, timeout)? {
        list.set_partition_offset(partition.topic(), partition.index(), Offset::Offset(offset))?;
    }

    // A seek fails until the client has started the partition.
    let sought = entries(&client.seek_partitions(list, timeout)?);
    client.resume(&list_of(sought.iter().map(|(partition, _)| (partition, Offset::Invalid)))?)?;
    let located = sought.into_iter().filter_map(|(partition, offset)| {
        let committed = offset.filter(|_| settings.home == Home::Group && !missing.contains(&&partition));
        Some(Located { partition, offset: offset?, committed })
    });
    Ok(located.collect())
}

fn starts<C: ClientContext>(
    client: &Client<C>,
    start: Start,
    partitions: &[&Partition],
    timeout: Duration,
) -> Result<Vec<(Partition, i64)>, Error> {
    let Some(first) = partitions.first() else { return Ok(Vec::new()) };
    let ask = |time: Offset| -> KafkaResult<Vec<(Partition, Option<i64>)>> {
        let answer = client.offsets_for_times(list_of(partitions.iter().map(|it| (*it, time)))?, timeout)?;
        answer.elements().iter().try_for_each(TopicPartitionListElem::error)?;
        Ok(entries(&answer))
    };
    let offsets = match start {
        Start::Fail => return Err(Error::NoPosition((*first).clone())),
        Start::Earliest => ask(Offset::Beginning)?,
        Start::Latest => ask(Offset::End)?,
        Start::Ago(age) => {
            // The ends come first, so that a record which arrives between the two questions is not skipped.
            let ends = ask(Offset::End)?;
            let time_ms = SystemTime::now().checked_sub(age).map_or(0, millis_to_epoch);
            let found = ask(Offset::Offset(time_ms))?.into_iter().zip(ends);
            found.map(|((partition, offset), (_, end))| (partition, offset.or(end))).collect()
        }
    };
    Ok(offsets.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
}
