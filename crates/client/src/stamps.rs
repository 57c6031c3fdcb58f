//! Finds the record at an offset and its timestamp, for example to tell how long ago a group's next record was
//! written, or which records a reset skips.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use milepost_model::{Offset, PartitionIndex, Timestamp};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::leaders::{Asked, PerPartition, each_partition};
use crate::reader::Fetched;
use crate::reader::answer::{self, Verdict};
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one Fetch.
const PARTITIONS_A_REQUEST: usize = 50;
/// The maximum size of the records of one partition. The first batch of a response is always complete.
const PARTITION_BYTES: i32 = 64 << 10;
/// The maximum size of one response, with the same exception.
const ANSWER_BYTES: i32 = 4 << 20;

/// A record that was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Its offset. It is above the requested one if compaction has removed records.
    pub offset: Offset,
    /// Its timestamp, if its producer set one.
    pub timestamp: Option<Timestamp>,
}

/// The first record at or after each offset; `None` if there is none yet.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn first_at(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Offset>,
) -> Result<PerPartition<Option<Stamp>>, ClientError> {
    read_at(cluster, asked, &first_record)
}

/// What a log has at an offset.
#[derive(Clone, Debug)]
pub enum Next {
    /// This record.
    Record(Stamp),
    /// No record before this offset, only markers of transactions.
    NoneBefore(Offset),
    /// The leader returned nothing, or this error.
    Unknown(Option<ClientError>),
}

/// Like [`first_at`], for any number of offsets in each partition. One Fetch answers all offsets that its batches cover.
///
/// # Errors
/// If the cluster does not answer.
pub fn next_at_each(
    cluster: &mut Cluster,
    mut open: BTreeMap<TopicPartition, BTreeSet<Offset>>,
) -> Result<BTreeMap<(TopicPartition, Offset), Next>, ClientError> {
    let mut found = BTreeMap::new();
    loop {
        let round: BTreeMap<TopicPartition, Offset> =
            open.iter().filter_map(|(one, offsets)| Some((one.clone(), *offsets.first()?))).collect();
        if round.is_empty() {
            return Ok(found);
        }
        let mut answers =
            read_at(cluster, &round, &|fetched| covered(fetched, &open[fetched.partition()]).map(Some))?;
        for (one, offsets) in &mut open {
            let nexts = match answers.remove(one) {
                Some(Ok(Some(nexts))) => nexts,
                Some(Err(error)) if error.code() != Some(ErrorCode::OffsetOutOfRange) => {
                    vec![Next::Unknown(Some(error)); offsets.len()]
                }
                _ => vec![Next::Unknown(None)],
            };
            found.extend(
                nexts.into_iter().map_while(|next| Some(((one.clone(), offsets.pop_first()?), next))),
            );
        }
    }
}

/// What these batches have at the first of these offsets, and at as many further ones as they cover.
fn covered(fetched: &Fetched, offsets: &BTreeSet<Offset>) -> Result<Vec<Next>, ClientError> {
    let (mut open, mut nexts) = (offsets.iter().peekable(), Vec::new());
    let _ = fetched.each::<ClientError>(|record| {
        while open.next_if(|offset| **offset <= record.offset).is_some() {
            nexts.push(Next::Record(Stamp { offset: record.offset, timestamp: record.timestamp }));
        }
        Ok(if open.peek().is_some() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    if nexts.is_empty() {
        nexts.push(Next::NoneBefore(fetched.next_offset()));
    }
    Ok(nexts)
}

/// A sample of each log at an offset: the stored bytes of some batches, and the number of offsets that they span.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn sizes_at(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Offset>,
) -> Result<PerPartition<Option<(usize, i64)>>, ClientError> {
    read_at(cluster, asked, &|fetched| {
        let bytes = fetched.batches().map(|batch| batch.size_bytes()).sum();
        let first = fetched.batches().next().map(|batch| batch.base_offset().min(asked[fetched.partition()]));
        Ok(first.map(|first| (bytes, fetched.next_offset().0.saturating_sub(first.0))))
    })
}

/// Finds something in fetched batches; `None` if they do not have it.
type Read<'a, T> = &'a (dyn Fn(&Fetched) -> Result<Option<T>, ClientError> + Sync);

fn read_at<T: Send>(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Offset>,
    read: Read<'_, T>,
) -> Result<PerPartition<Option<T>>, ClientError> {
    each_partition(cluster, asked, |connection, of_it, deadline, found| {
        for part in of_it.chunks(PARTITIONS_A_REQUEST) {
            read_part(connection, part, deadline, read, found)?;
        }
        Ok(())
    })
}

/// Repeats the request until every partition has a result. Only the first partition of a Fetch always gets a whole batch;
/// one that got none comes first in the next request.
fn read_part<T>(
    connection: &mut Connection,
    part: &[Asked<'_, Offset>],
    deadline: Deadline,
    read: Read<'_, T>,
    found: &mut PerPartition<Option<T>>,
) -> Result<(), ClientError> {
    let mut open: Vec<Asked<'_, Offset>> = part.to_vec();
    while !open.is_empty() {
        let mut empty = true;
        for verdict in fetch(connection, &open, deadline)? {
            let (Verdict::Refused { partition, .. } | Verdict::Records { partition, .. }) = &verdict;
            let Some((_, from)) = open.iter().find(|(one, _)| *one == partition) else { continue };
            let (partition, outcome) = match verdict {
                Verdict::Refused { partition, code } => {
                    let error = ClientError::refused(partition.to_string(), code, None);
                    (partition, Err(error))
                }
                Verdict::Records { partition, bytes, .. } => {
                    let fetched = Fetched::new(partition.clone(), **from, bytes);
                    match fetched.and_then(|fetched| fetched.as_ref().map_or(Ok(None), read)) {
                        Ok(None) => continue,
                        outcome => (partition, outcome),
                    }
                }
            };
            empty = false;
            found.insert(partition, outcome);
        }
        if empty {
            // Even the first partition has no record: the offset is at its end, or there are only markers after it.
            found.insert(open[0].0.clone(), Ok(None));
        }
        open.retain(|(one, _)| !found.contains_key(*one));
    }
    Ok(())
}

fn fetch(
    connection: &mut Connection,
    open: &[Asked<'_, Offset>],
    deadline: Deadline,
) -> Result<Vec<Verdict>, ClientError> {
    let version = connection.version(ApiKey::Fetch)?;
    let partition = |(index, offset): (PartitionIndex, &Offset)| FetchPartition {
        partition: index.0,
        fetch_offset: offset.0,
        partition_max_bytes: PARTITION_BYTES,
        ..FetchPartition::default()
    };
    let topics = by_topic(open.iter().copied()).into_iter().map(|(topic, of_it)| FetchTopic {
        topic,
        partitions: of_it.into_iter().map(partition).collect(),
        ..FetchTopic::default()
    });
    let request =
        FetchRequest { max_bytes: ANSWER_BYTES, topics: topics.collect(), ..FetchRequest::default() };
    answer::read(connection.call(&request, version, deadline)?)
}

fn first_record(fetched: &Fetched) -> Result<Option<Stamp>, ClientError> {
    let mut first = None;
    let _ = fetched.each::<ClientError>(|record| {
        first = Some(Stamp { offset: record.offset, timestamp: record.timestamp });
        Ok(ControlFlow::Break(()))
    })?;
    Ok(first)
}
