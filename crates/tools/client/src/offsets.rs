//! Finds the first and last offsets of partitions, and offsets by time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milepost_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use milepost_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::Cluster;
use crate::connection::{Answer, Connection};
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::isolation::Isolation;
use crate::leaders::{Asked, PerPartition, each_partition};
use crate::sentinel::non_negative;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request.
const PARTITIONS_PER_REQUEST: usize = 2000;
/// The number of searches by time in one request. With tiered storage, each becomes a task of the broker's
/// remote readers, whose queue has 100 places by default and is shared with consumers. A broker handles one
/// request of a connection at a time, so small requests stay within that queue without more round trips.
const SEARCHES_PER_REQUEST: usize = 50;
/// The waits before a search is repeated that a full queue may have rejected.
const SEARCH_RETRY_PAUSES: [Duration; 4] =
    [Duration::from_millis(100), Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(3)];
/// The values for the end and the beginning of the log in a request.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The first version that supports readers of committed records.
const ISOLATION_FROM: i16 = 2;

/// A position in a log, before its offset is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The log start offset.
    Earliest,
    /// The high watermark: the offset after the last record that readers can see.
    Latest,
    /// The last stable offset, where readers of committed records stop.
    LatestStable,
    /// The first record at this time or later, if there is one.
    Time(Timestamp),
}

impl Moment {
    fn on_the_wire(self) -> i64 {
        match self {
            Self::Earliest => EARLIEST,
            Self::Latest | Self::LatestStable => LATEST,
            // In a request, negative timestamps have another meaning. Every record is later than 1970.
            Self::Time(time) => time.0.max(0),
        }
    }

    fn isolation(self) -> Isolation {
        if self == Self::LatestStable { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }
}

impl Isolation {
    /// The end of the readable records.
    #[must_use]
    pub fn end(self) -> Moment {
        match self {
            Self::ReadUncommitted => Moment::Latest,
            Self::ReadCommitted => Moment::LatestStable,
        }
    }
}

/// A position in a log with its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    /// Its offset.
    pub offset: Offset,
    /// The timestamp of the record there, if a time was requested.
    pub timestamp: Option<Timestamp>,
    /// The epoch of the leader that wrote there, or will write there, if the broker reports it.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Finds the offsets of these positions. `None` if no record is that late.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn look_up(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Moment>,
) -> Result<PerPartition<Option<Found>>, ClientError> {
    let (searches, ends): (Vec<_>, Vec<_>) =
        asked.clone().into_iter().partition(|(_, moment)| matches!(moment, Moment::Time(_)));
    let mut found = look_up_at_once(cluster, &ends.into_iter().collect())?;
    let times =
        searches.into_iter().map(|(partition, moment)| (partition, vec![Timestamp(moment.on_the_wire())]));
    for (partition, results) in look_up_times(cluster, &times.collect())? {
        found.insert(partition, results.map(|mut results| results.pop().flatten()));
    }
    Ok(found)
}

/// Runs searches by time, and repeats those that fail as they do in a broker whose remote readers are busy.
fn repeat_rejected<Query: Clone, T>(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Query>,
    search: impl Fn(&mut Cluster, &BTreeMap<TopicPartition, Query>) -> Result<PerPartition<T>, ClientError>,
) -> Result<PerPartition<T>, ClientError> {
    let mut found = search(cluster, asked)?;
    for pause in SEARCH_RETRY_PAUSES {
        let mut rejected = asked.clone();
        rejected.retain(|partition, _| {
            matches!(found.get(partition), Some(Err(error)) if error.code() == Some(ErrorCode::UnknownServerError))
        });
        if rejected.is_empty() {
            break;
        }
        cluster.pause(pause)?;
        found.extend(search(cluster, &rejected)?);
    }
    Ok(found)
}

fn look_up_at_once(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Moment>,
) -> Result<PerPartition<Option<Found>>, ClientError> {
    each_partition(cluster, asked, |connection, partitions, deadline, found| {
        // A request has one isolation level for all its partitions.
        for isolation in [Isolation::ReadUncommitted, Isolation::ReadCommitted] {
            let partitions: Vec<Asked<'_, Moment>> =
                partitions.iter().copied().filter(|(_, moment)| moment.isolation() == isolation).collect();
            ask(connection, &partitions, isolation, deadline, found)?;
        }
        Ok(())
    })
}

/// Finds the first record at or after each of several times in each partition. The results of a partition
/// have the order of its times.
///
/// # Errors
/// If the cluster does not answer. A partition has its own error if any of its searches fails.
pub fn look_up_times(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Vec<Timestamp>>,
) -> Result<PerPartition<Vec<Option<Found>>>, ClientError> {
    repeat_rejected(cluster, asked, search_times)
}

/// The first record at or after some times in some partitions.
pub type FoundAtTimes = BTreeMap<(TopicPartition, Timestamp), Result<Option<Found>, ClientError>>;

/// Like [`look_up_times`], for pairs that may repeat. Each gets a result.
///
/// # Errors
/// If the cluster does not answer.
pub fn look_up_each_time(
    cluster: &mut Cluster,
    pairs: impl IntoIterator<Item = (TopicPartition, Timestamp)>,
) -> Result<FoundAtTimes, ClientError> {
    let mut asked: BTreeMap<TopicPartition, Vec<Timestamp>> = BTreeMap::new();
    for (partition, time) in BTreeSet::from_iter(pairs) {
        asked.entry(partition).or_default().push(time);
    }

    let mut found = FoundAtTimes::new();
    for (partition, results) in look_up_times(cluster, &asked)? {
        for (index, time) in asked[&partition].iter().enumerate() {
            let result = results.as_ref().map(|results| results[index]).map_err(Clone::clone);
            found.insert((partition.clone(), *time), result);
        }
    }
    Ok(found)
}

fn search_times(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Vec<Timestamp>>,
) -> Result<PerPartition<Vec<Option<Found>>>, ClientError> {
    let end_of_work = cluster.end_of_work;
    each_partition(cluster, asked, |connection, partitions, deadline, found| {
        // A request may name a partition only once.
        let mut requests = Vec::new();
        let rounds = partitions.iter().map(|(_, times)| times.len()).max().unwrap_or(0);
        for round in 0..rounds {
            let searches: Vec<_> = partitions
                .iter()
                .filter_map(|(partition, times)| Some((*partition, Moment::Time(*times.get(round)?))))
                .collect();
            for part in searches.chunks(SEARCHES_PER_REQUEST) {
                requests.push(request(part.iter().copied(), Isolation::ReadUncommitted));
            }
        }

        let version = connection.version(ApiKey::ListOffsets)?;
        let mut results: BTreeMap<TopicPartition, Vec<_>> = BTreeMap::new();
        let clock = connection.clock().clone();
        // A broker may have to download old records for each search, so each answer gets its own time.
        let next_deadline = || Deadline::no_later_than(&clock, end_of_work, deadline.whole());
        connection.pipeline_with_deadlines(requests, version, next_deadline, |answer| {
            let mut answers = PerPartition::new();
            read(answer, &mut answers)?;
            for (partition, result) in answers {
                results.entry(partition).or_default().push(result);
            }
            Ok(())
        })?;

        for &(partition, times) in partitions {
            let results = results.remove(partition).unwrap_or_default();
            if results.len() == times.len() {
                found.insert(partition.clone(), results.into_iter().collect());
            }
        }
        Ok(())
    })
}

/// Like [`look_up`], for the same position in many partitions.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn look_up_all(
    cluster: &mut Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
    moment: Moment,
) -> Result<PerPartition<Option<Found>>, ClientError> {
    look_up(cluster, &partitions.into_iter().map(|partition| (partition, moment)).collect())
}

/// Finds the offsets of these positions. `None` if no record is that late.
///
/// # Errors
/// If a partition does not exist, or its leader does not answer in time.
pub fn list(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Moment>,
) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
    let found = look_up(cluster, asked)?;
    found.into_iter().map(|(partition, found)| Ok((partition, found?.map(|found| found.offset)))).collect()
}

/// The first and last offsets of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The log start offset.
    pub start: Found,
    /// The high watermark.
    pub end: Found,
    /// The last stable offset, if the broker reports it.
    pub stable_end: Option<Offset>,
}

impl Bounds {
    /// Whether a consumer can start at this offset.
    #[must_use]
    pub fn has(&self, offset: Offset) -> bool {
        (self.start.offset..=self.end.offset).contains(&offset)
    }

    /// Whether the log has only one position.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.start.offset == self.end.offset
    }
}

/// Returns the first and last offsets of these partitions. The high watermark is requested last.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn bounds(
    cluster: &mut Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> Result<PerPartition<Bounds>, ClientError> {
    let asked: BTreeMap<TopicPartition, ()> =
        partitions.into_iter().map(|partition| (partition, ())).collect();
    each_partition(cluster, &asked, |connection, partitions, deadline, found| {
        let version = connection.version(ApiKey::ListOffsets)?;
        let mut moments = vec![Moment::Earliest, Moment::LatestStable, Moment::Latest];
        // An old broker has no last stable offsets, but can still return the other two.
        moments.retain(|moment| *moment != Moment::LatestStable || version >= ISOLATION_FROM);
        let mut parts = moments
            .iter()
            .flat_map(|moment| partitions.chunks(PARTITIONS_PER_REQUEST).map(move |part| (*moment, part)));
        let requests = parts.clone().map(|(moment, part)| {
            request(part.iter().map(|(partition, ())| (*partition, moment)), moment.isolation())
        });

        // A broker handles the requests of a connection in their order.
        let mut starts = PerPartition::new();
        let mut stable_ends = PerPartition::new();
        let mut ends = PerPartition::new();
        connection.pipeline(requests, version, deadline, |answer| match parts.next() {
            Some((Moment::Earliest, _)) => read(answer, &mut starts),
            Some((Moment::LatestStable, _)) => read(answer, &mut stable_ends),
            _ => read(answer, &mut ends),
        })?;

        for (partition, end) in ends {
            let start = starts.remove(&partition).unwrap_or(Ok(None));
            let stable_end = match stable_ends.get(&partition) {
                Some(Ok(Some(stable_end))) => Some(stable_end.offset),
                _ => None,
            };
            let outcome = match (start, end) {
                (Err(error), _) | (_, Err(error)) => Err(error),
                (Ok(Some(start)), Ok(Some(end))) => Ok(Bounds { start, end, stable_end }),
                _ => Err(ClientError::incomplete("ListOffsets", &partition)),
            };
            found.insert(partition, outcome);
        }
        Ok(())
    })
}

/// Returns the log start offset and the high watermark of these partitions.
///
/// # Errors
/// If a partition does not exist, or its leader does not answer in time.
pub fn ends(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, (Offset, Offset)>, ClientError> {
    let mut ends = BTreeMap::new();
    for (partition, outcome) in bounds(cluster, partitions.iter().cloned())? {
        let bounds = outcome?;
        ends.insert(partition, (bounds.start.offset, bounds.end.offset));
    }
    Ok(ends)
}

fn ask(
    connection: &mut Connection,
    asked: &[Asked<'_, Moment>],
    isolation: Isolation,
    deadline: Deadline,
    found: &mut PerPartition<Option<Found>>,
) -> Result<(), ClientError> {
    let version = connection.version(ApiKey::ListOffsets)?;
    if isolation == Isolation::ReadCommitted && version < ISOLATION_FROM && !asked.is_empty() {
        let what = format!("{} cannot return the last stable offset", connection.address());
        return Err(ClientError::refused(what, ErrorCode::UnsupportedVersion, None));
    }
    let requests = asked
        .chunks(PARTITIONS_PER_REQUEST)
        .map(|part| request(part.iter().map(|(partition, moment)| (*partition, **moment)), isolation));
    connection.pipeline(requests, version, deadline, |answer| read(answer, found))
}

fn request<'a>(
    asked: impl Iterator<Item = (&'a TopicPartition, Moment)>,
    isolation: Isolation,
) -> ListOffsetsRequest<'a> {
    let topics = by_topic(asked).into_iter().map(|(name, partitions)| ListOffsetsTopic {
        name,
        partitions: partitions.into_iter().map(|(index, moment)| partition(index, moment)).collect(),
    });
    ListOffsetsRequest {
        replica_id: -1,
        isolation_level: isolation.on_the_wire(),
        topics: topics.collect(),
        ..ListOffsetsRequest::default()
    }
}

fn partition(index: PartitionIndex, moment: Moment) -> ListOffsetsPartition {
    ListOffsetsPartition {
        partition_index: index.0,
        timestamp: moment.on_the_wire(),
        ..ListOffsetsPartition::default()
    }
}

/// Adds the offsets of one answer to the result.
fn read(answer: Answer<'_>, found: &mut PerPartition<Option<Found>>) -> Result<(), ClientError> {
    let answer: ListOffsetsResponse<'_> = answer.decode()?;
    for topic in &answer.topics {
        for result in &topic.partitions {
            let partition = TopicPartition::new(topic.name, PartitionIndex(result.partition_index));
            let outcome = match result.error_code {
                ErrorCode::None => Ok(non_negative(result.offset).map(|offset| Found {
                    offset: Offset(offset),
                    timestamp: non_negative(result.timestamp).map(Timestamp),
                    leader_epoch: non_negative(result.leader_epoch).map(LeaderEpoch),
                })),
                code => Err(ClientError::refused(partition.to_string(), code, None)),
            };
            found.insert(partition, outcome);
        }
    }
    Ok(())
}
