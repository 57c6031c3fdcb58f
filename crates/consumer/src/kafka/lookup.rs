//! Asks the brokers where partitions start. Every function here blocks, and a failed question never counts as "no position".
//!
//! A *lease* names one assignment of one partition. A *row* holds the position of a partition in the caller's database.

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
use super::lists::{numeric_offset, partition_list, partition_offsets, require_no_errors};
use super::options::Start;
use super::settings::{CALL_TIMEOUT, PositionStore, Settings};
use crate::Partition;

pub(super) type Offsets = BTreeMap<Partition, i64>;

/// What the group has committed for a partition.
struct GroupOffset {
    offset: i64,
    metadata: String,
}

/// Where `Start` puts the partitions of the topics that are new to the group. Any other partition without a position starts at
/// its beginning.
///
/// The member asks before it joins. Later, the first commit of another member would make a new group look like an old one.
pub(super) fn starts<C: ClientContext>(client: &Client<C>, settings: &Settings) -> KafkaResult<Offsets> {
    // `Earliest` is what a partition without an entry gets anyway, and `Fail` starts nowhere.
    if matches!(settings.options.start, Start::Earliest | Start::Fail) {
        return Ok(Offsets::new());
    }

    let partitions = topic_partitions(client, &settings.topics)?;
    let stored = partition_offsets(&committed_offsets(client, partitions.iter())?);
    let known_topics: BTreeSet<_> = stored
        .iter()
        .filter(|(_, offset)| offset.is_some())
        .map(|(partition, _)| partition.topic())
        .collect();

    let mut new_partitions = Vec::new();
    for (partition, offset) in &stored {
        // With a database, the group holds copies of the positions. If a partition with a copy turns out to have no row, it was
        // not added to its topic: somebody has deleted its row. `Start` applies to it as to a new topic.
        let has_copy = offset.is_some() && settings.store != PositionStore::Group;
        if !known_topics.contains(partition.topic()) || has_copy {
            new_partitions.push(partition);
        }
    }

    // The ends come first, so that a record which arrives between the two questions is not skipped.
    let mut offsets = offsets_at(client, new_partitions.iter().copied(), Offset::End)?;
    if let Start::Ago(age) = settings.options.start {
        let time_ms = SystemTime::now().checked_sub(age).map_or(0, millis_to_epoch);
        // A partition without a record that recent is missing from this answer, and keeps its end.
        offsets.extend(offsets_at(client, new_partitions.iter().copied(), Offset::Offset(time_ms))?);
    }
    Ok(offsets)
}

/// The partitions of the subscribed topics. For a pattern, which begins with `^`, the result may include topics that do not match.
fn topic_partitions<C: ClientContext>(
    client: &Client<C>,
    topics: &[String],
) -> KafkaResult<BTreeSet<Partition>> {
    let mut partitions = BTreeSet::new();
    for name in topics {
        let (metadata, prefix) = match name.strip_prefix('^') {
            Some(pattern) => (client.fetch_metadata(None, CALL_TIMEOUT)?, literal_prefix(pattern)),
            None => (client.fetch_metadata(Some(name), CALL_TIMEOUT)?, ""),
        };
        for topic in metadata.topics().iter().filter(|topic| topic.name().starts_with(prefix)) {
            // A topic that does not exist yet is no error. Once it is created, it starts at its oldest record.
            if let Some(code) = topic.error().map(Code::from)
                && code != Code::UnknownTopicOrPartition
            {
                return Err(KafkaError::MetadataFetch(code));
            }
            partitions.extend(
                topic.partitions().iter().map(|partition| Partition::new(topic.name(), partition.id())),
            );
        }
    }
    Ok(partitions)
}

/// The text that all matches of a pattern begin with. The client does not reveal the matches, and an unrelated topic without a leader
/// should not hold the start up.
fn literal_prefix(pattern: &str) -> &str {
    let rest = pattern
        .trim_start_matches(|character: char| character.is_ascii_alphanumeric() || "_-".contains(character));
    // Another alternative can begin with anything.
    if rest.contains('|') {
        return "";
    }

    let mut length = pattern.len() - rest.len();
    // A quantifier may make the last literal character optional, as in `orders?`.
    if rest.starts_with(['?', '*', '{']) {
        length = length.saturating_sub(1);
    }
    &pattern[..length]
}

/// Asks for the group's offsets of these partitions. Fails if the answer for any of them is an error.
fn committed_offsets<'a, C: ClientContext>(
    client: &Client<C>,
    partitions: impl Iterator<Item = &'a Partition>,
) -> KafkaResult<TopicPartitionList> {
    let list = partition_list(partitions.map(|partition| (partition, Offset::Invalid)))?;
    if list.count() == 0 {
        return Ok(list);
    }
    require_no_errors(client.committed_offsets(list, CALL_TIMEOUT)?)
}

/// Returns the assignments for whose partitions the group has no offset.
pub(super) fn leases_without_offset<C: ClientContext>(
    client: &Client<C>,
    mut leases: Vec<Lease>,
) -> KafkaResult<Vec<Lease>> {
    let answer = committed_offsets(client, leases.iter().map(|lease| &lease.partition))?;
    let stored = BTreeMap::from_iter(partition_offsets(&answer));
    // Only an explicit "no offset" counts. A partition that the answer leaves out may still have one.
    leases.retain(|lease| stored.get(&lease.partition).is_some_and(Option::is_none));
    Ok(leases)
}

/// Asks for the offsets at a time, which is `Offset::Beginning`, `Offset::End`, or a timestamp in milliseconds as `Offset::Offset`.
/// A partition that has no record at or after the timestamp is left out.
fn offsets_at<'a, C: ClientContext>(
    client: &Client<C>,
    partitions: impl Iterator<Item = &'a Partition>,
    time: Offset,
) -> KafkaResult<Offsets> {
    let list = partition_list(partitions.map(|partition| (partition, time)))?;
    if list.count() == 0 {
        return Ok(Offsets::new());
    }
    let answer = require_no_errors(client.offsets_for_times(list, CALL_TIMEOUT)?)?;
    Ok(partition_offsets(&answer)
        .into_iter()
        .filter_map(|(partition, offset)| Some((partition, offset?)))
        .collect())
}

/// Finds where each waiting assignment begins. Also returns the list with which the client seeks there.
///
/// Each assignment comes with the offset in its database row, if it has one. It begins at its stored position: in that row, or
/// in the group for a consumer without a database. Without a position, it begins at its entry in `starts`, or else at the beginning.
pub(super) fn positions<C: ClientContext>(
    client: &Client<C>,
    settings: &Settings,
    starts: &Offsets,
    waiting: Vec<(Lease, Option<i64>)>,
) -> Result<(Vec<Located>, TopicPartitionList), Error> {
    let without_row = waiting.iter().filter(|(_, row_offset)| row_offset.is_none());
    let mut list = committed_offsets(client, without_row.map(|(lease, _)| &lease.partition))?;

    let mut located = Vec::new();
    let mut without_position = Vec::new();
    for (lease, row_offset) in waiting {
        let partition = &lease.partition;
        if let Some(offset) = row_offset {
            located.push(Located { lease, offset, metadata: None, done: Done::default() });
            continue;
        }
        match find_group_offset(&list, partition) {
            Some(GroupOffset { offset, metadata }) if settings.store == PositionStore::Group => {
                // Metadata that is foreign or damaged lists no record as finished, so nothing is skipped.
                let done = Done::decode(&settings.group, partition, offset, &metadata).unwrap_or_default();
                located.push(Located { lease, offset, metadata: Some(metadata), done });
            }
            group_offset => {
                // The group has no offset, or the positions are in a database, where the group's offset does not count as one.
                check_start_without_position(settings, partition, group_offset)?;
                without_position.push(lease);
            }
        }
    }
    forget_unconfirmed_ranges(client, &mut located);

    let beginnings =
        offsets_at(client, without_position.iter().map(|lease| &lease.partition), Offset::Beginning)?;
    for lease in without_position {
        // Retention may have moved the beginning of the log past the start, so the higher offset applies.
        let candidates = [starts.get(&lease.partition), beginnings.get(&lease.partition)];
        let offset = *candidates
            .into_iter()
            .flatten()
            .max()
            .ok_or(KafkaError::OffsetFetch(Code::OffsetNotAvailable))?;
        log::info!("{} has no position, and starts at offset {offset}", lease.partition);
        located.push(Located { lease, offset, metadata: None, done: Done::default() });
    }

    // Without a database, the seek reuses the group's answer. That list keeps the committed leader epochs, with which the client
    // detects a truncation.
    if settings.store != PositionStore::Group {
        list =
            partition_list(located.iter().map(|assignment| (&assignment.lease.partition, Offset::Invalid)))?;
    }
    for assignment in &located {
        let partition = &assignment.lease.partition;
        list.set_partition_offset(partition.topic(), partition.index(), Offset::Offset(assignment.offset))?;
    }
    Ok((located, list))
}

/// Reads the offset and metadata of a partition from the group's answer, if the group has an offset for it.
fn find_group_offset(answer: &TopicPartitionList, partition: &Partition) -> Option<GroupOffset> {
    let element = answer.find_partition(partition.topic(), partition.index())?;
    let offset = numeric_offset(element.offset())?;
    Some(GroupOffset { offset, metadata: element.metadata().to_owned() })
}

/// Forgets the finished records that a commit lists, unless the log is known to reach that far. A wrong list would skip records.
///
/// It never fails, or one partition without a leader would hold up all others.
fn forget_unconfirmed_ranges<C: ClientContext>(client: &Client<C>, located: &mut [Located]) {
    let with_ranges = located.iter().filter(|assignment| !assignment.done.ranges.is_empty());
    let log_ends = offsets_at(client, with_ranges.map(|assignment| &assignment.lease.partition), Offset::End);

    for Located { lease, done, .. } in located {
        let Some(last_range) = done.ranges.back() else { continue };
        let why = match &log_ends {
            Ok(log_ends) => {
                if log_ends.get(&lease.partition).is_some_and(|log_end| last_range.end <= *log_end) {
                    continue;
                }
                "its log ends before them".to_owned()
            }
            Err(error) => format!("the end of its log is unknown: {error}"),
        };
        log::warn!("the finished records after the offset of {} come again, because {why}", lease.partition);
        *done = Done::default();
    }
}

/// Fails if a partition must not start without a position. With a database, the group may still have an offset for it.
fn check_start_without_position(
    settings: &Settings,
    partition: &Partition,
    group_offset: Option<GroupOffset>,
) -> Result<(), Error> {
    let start = settings.options.start;
    if start == Start::Fail {
        return Err(Error::NoPosition(partition.clone()));
    }
    let PositionStore::Database { copy_metadata } = settings.store else { return Ok(()) };
    let Some(GroupOffset { offset, metadata }) = group_offset else { return Ok(()) };

    // A consumer with a database copies its positions to the group, with `copy_metadata` as their metadata. Any other offset is the
    // position of an earlier consumer without a database. Any start but the earliest could skip the records after that offset.
    let is_copy_of_row = metadata == copy_metadata;
    if start != Start::Earliest && !is_copy_of_row {
        return Err(Error::NoRow { partition: partition.clone(), offset });
    }
    log::warn!(
        "{partition} has no offset in the table, so Start::{start:?} replaces the group's offset {offset}"
    );
    Ok(())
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
