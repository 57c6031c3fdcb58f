//! Asks the brokers where partitions start. Every function here blocks, and a failed question never counts as "no position".

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::util::millis_to_epoch;
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::context::Client;
use super::dispatch::{Lease, Located};
use super::done::Done;
use super::error::Error;
use super::lists::{entries, list_of, number, whole};
use super::options::Start;
use super::settings::{CALL_TIMEOUT, Home, Settings};
use crate::Partition;

pub(super) type Offsets = BTreeMap<Partition, i64>;

/// Where `Start` puts the partitions of the topics that are new to the group. All others start at their beginning.
///
/// The member asks before it joins. Later, the first commit of another member would make a new group look like an old one.
pub(super) fn starts<C: ClientContext>(client: &Client<C>, settings: &Settings) -> KafkaResult<Offsets> {
    if matches!(settings.options.start, Start::Earliest | Start::Fail) {
        return Ok(Offsets::new());
    }
    let stored = entries(&committed(client, partitions(client, &settings.topics)?.iter())?);
    let known: BTreeSet<_> =
        stored.iter().filter(|(_, offset)| offset.is_some()).map(|(it, _)| it.topic()).collect();
    // With a database, a partition that has only its copy left was not added: somebody has deleted its row.
    let new = stored.iter().filter(|(partition, offset)| {
        !known.contains(partition.topic()) || (offset.is_some() && settings.home != Home::Group)
    });
    let new = new.map(|(partition, _)| partition);
    // The ends come first, so that a record which arrives between the two questions is not skipped.
    let mut offsets = offsets_at(client, new.clone(), Offset::End)?;
    if let Start::Ago(age) = settings.options.start {
        let time_ms = SystemTime::now().checked_sub(age).map_or(0, millis_to_epoch);
        offsets.extend(offsets_at(client, new, Offset::Offset(time_ms))?);
    }
    Ok(offsets)
}

fn partitions<C: ClientContext>(client: &Client<C>, topics: &[String]) -> KafkaResult<BTreeSet<Partition>> {
    let mut partitions = BTreeSet::new();
    for name in topics {
        let pattern = name.strip_prefix('^');
        let metadata = client.fetch_metadata(pattern.is_none().then_some(name), CALL_TIMEOUT)?;
        let prefix = pattern.map_or("", literal_prefix);
        for topic in metadata.topics().iter().filter(|topic| topic.name().starts_with(prefix)) {
            if let Some(code) =
                topic.error().map(Code::from).filter(|it| *it != Code::UnknownTopicOrPartition)
            {
                return Err(KafkaError::MetadataFetch(code));
            }
            partitions.extend(topic.partitions().iter().map(|it| Partition::new(topic.name(), it.id())));
        }
    }
    Ok(partitions)
}

/// What all matches of a pattern begin with. The client does not reveal the matches, and a foreign topic without a leader
/// should not hold the start up.
fn literal_prefix(pattern: &str) -> &str {
    let rest = pattern.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || "_-".contains(it));
    let optional = usize::from(rest.starts_with(['?', '*', '{']));
    if rest.contains('|') { "" } else { &pattern[..(pattern.len() - rest.len()).saturating_sub(optional)] }
}

fn committed<'a, C: ClientContext>(
    client: &Client<C>,
    partitions: impl Iterator<Item = &'a Partition>,
) -> KafkaResult<TopicPartitionList> {
    let list = list_of(partitions.map(|it| (it, Offset::Invalid)))?;
    if list.count() == 0 { Ok(list) } else { whole(client.committed_offsets(list, CALL_TIMEOUT)?) }
}

/// Those of the assignments for which the group has no offset.
pub(super) fn without_offset<C: ClientContext>(
    client: &Client<C>,
    mut leases: Vec<Lease>,
) -> KafkaResult<Vec<Lease>> {
    let stored = BTreeMap::from_iter(entries(&committed(client, leases.iter().map(|it| &it.partition))?));
    leases.retain(|lease| stored.get(&lease.partition) == Some(&None));
    Ok(leases)
}

fn offsets_at<'a, C: ClientContext>(
    client: &Client<C>,
    partitions: impl Iterator<Item = &'a Partition>,
    time: Offset,
) -> KafkaResult<Offsets> {
    let list = list_of(partitions.map(|it| (it, time)))?;
    let answer = if list.count() == 0 { list } else { whole(client.offsets_for_times(list, CALL_TIMEOUT)?)? };
    Ok(entries(&answer).into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
}

/// Where the assignments begin, each given with the offset in its row, and the list to seek with.
pub(super) fn positions<C: ClientContext>(
    client: &Client<C>,
    settings: &Settings,
    starts: &Offsets,
    waiting: Vec<(Lease, Option<i64>)>,
) -> Result<(Vec<Located>, TopicPartitionList), Error> {
    let without_row = waiting.iter().filter(|(_, row)| row.is_none());
    let mut list = committed(client, without_row.map(|(lease, _)| &lease.partition))?;
    let (mut located, mut missing) = (Vec::new(), Vec::new());
    for (lease, row) in waiting {
        let partition = &lease.partition;
        let element = list.find_partition(partition.topic(), partition.index());
        match (row, element.and_then(|it| Some((number(it.offset())?, it.metadata().to_owned())))) {
            (Some(offset), _) => {
                located.push(Located { lease, offset, metadata: None, done: Done::default() });
            }
            (None, Some((offset, metadata))) if settings.home == Home::Group => {
                let done = Done::decode(&settings.group, partition, offset, &metadata).unwrap_or_default();
                located.push(Located { lease, offset, metadata: Some(metadata), done });
            }
            (None, of_group) => {
                check_start(settings, partition, of_group)?;
                missing.push(lease);
            }
        }
    }

    check_ranges(client, &mut located);
    let beginnings = offsets_at(client, missing.iter().map(|it| &it.partition), Offset::Beginning)?;
    for lease in missing {
        let offset = starts.get(&lease.partition).max(beginnings.get(&lease.partition));
        let offset = *offset.ok_or(KafkaError::OffsetFetch(Code::OffsetNotAvailable))?;
        log::info!("{} has no position, and starts at offset {offset}", lease.partition);
        located.push(Located { lease, offset, metadata: None, done: Done::default() });
    }

    // The group's list keeps the committed leader epochs, with which the client detects a truncation.
    if settings.home != Home::Group {
        list = list_of(located.iter().map(|it| (&it.lease.partition, Offset::Invalid)))?;
    }
    for Located { lease: Lease { partition, .. }, offset, .. } in &located {
        list.set_partition_offset(partition.topic(), partition.index(), Offset::Offset(*offset))?;
    }
    Ok((located, list))
}

/// Forgets finished records that the log is not known to have. It never fails, or one partition without a leader would hold all up.
fn check_ranges<C: ClientContext>(client: &Client<C>, located: &mut [Located]) {
    let with_ranges = located.iter().filter(|it| !it.done.ranges.is_empty());
    let ends = offsets_at(client, with_ranges.map(|it| &it.lease.partition), Offset::End);
    for Located { lease, done, .. } in located {
        let why = match (done.ranges.back(), &ends) {
            (Some(last), Ok(ends)) if Some(&last.end) > ends.get(&lease.partition) => {
                "its log ends before them".to_owned()
            }
            (Some(_), Err(error)) => format!("the end of its log is unknown: {error}"),
            _ => continue,
        };
        log::warn!("the finished records after the offset of {} come again, because {why}", lease.partition);
        *done = Done::default();
    }
}

/// Fails if a partition must not start without a position. With a database, the group may still have an offset for it.
fn check_start(
    settings: &Settings,
    partition: &Partition,
    of_group: Option<(i64, String)>,
) -> Result<(), Error> {
    let start = settings.options.start;
    match (settings.home, of_group) {
        _ if start == Start::Fail => Err(Error::NoPosition(partition.clone())),
        (Home::Database { mark }, Some((offset, metadata))) => {
            if start != Start::Earliest && metadata != mark {
                return Err(Error::NoRow { partition: partition.clone(), offset });
            }
            log::warn!(
                "{partition} has no offset in the table, so Start::{start:?} replaces the group's offset {offset}"
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_prefix_of_a_pattern_excludes_no_match() {
        let patterns =
            ["orders-.*", "orders", "orders?", "orders{0,1}", "orders|^refunds", "(?i)orders", "*"];
        assert_eq!(patterns.map(super::literal_prefix), ["orders-", "orders", "order", "order", "", "", ""]);
    }
}
