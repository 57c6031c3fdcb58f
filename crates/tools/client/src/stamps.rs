//! Finds the record at an offset and its timestamp, for example to tell how long ago a group's next record
//! was written, or which records a reset skips.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use milepost_model::{Offset, Timestamp};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::isolation::Isolation;
use crate::leaders::PerPartition;
use crate::lookups::{Offsets, Portion, read_at, read_at_each};
use crate::reader::Fetched;
use crate::topic_partition::TopicPartition;

/// The usual limit on the records of one partition.
pub(crate) const PARTITION_BYTES: i32 = 64 << 10;
/// The limit where one batch is enough. By default, Java's producer writes at most 16 KiB in one.
const BATCH_BYTES: i32 = 17 << 10;
/// The most markers and aborted records that a search goes back over.
const BACK_MAX: i64 = 1 << 16;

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
    read_at(
        cluster,
        asked,
        Portion { isolation: Isolation::ReadUncommitted, bytes: BATCH_BYTES },
        &first_record,
    )
}

/// Like [`first_at`], without the records of aborted and open transactions, which a copy of the log may lack.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn first_committed_at(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Offset>,
) -> Result<PerPartition<Option<Stamp>>, ClientError> {
    read_at(
        cluster,
        asked,
        Portion { isolation: Isolation::ReadCommitted, bytes: BATCH_BYTES },
        &first_record,
    )
}

/// A record near the end of each range that every copy of the log has: it is neither aborted nor in an open
/// transaction. It is the last one, unless many others follow it. `None` if none is found.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn last_in(
    cluster: &mut Cluster,
    ranges: &BTreeMap<TopicPartition, Range<Offset>>,
) -> Result<PerPartition<Option<Stamp>>, ClientError> {
    // The outer `Some` ends the search of `read_at` after the first batches, even if they have no record in
    // the range.
    let read_last = |fetched: &Fetched| last_record(fetched, ranges[fetched.partition()].end).map(Some);
    let mut found: PerPartition<Option<Stamp>> =
        ranges.keys().map(|partition| (partition.clone(), Ok(None))).collect();
    let mut pending: Vec<_> = ranges.iter().filter(|(_, range)| !range.is_empty()).collect();

    // A range may end with markers and aborted records, so each round begins twice as far before the end.
    let portion = Portion { isolation: Isolation::ReadCommitted, bytes: PARTITION_BYTES };
    let mut distance = 1;
    while !pending.is_empty() && distance <= BACK_MAX {
        let from = |range: &Range<Offset>| Offset(range.end.0.saturating_sub(distance)).max(range.start);
        let asked = pending.iter().map(|(partition, range)| ((*partition).clone(), from(range))).collect();
        for (partition, answer) in read_at(cluster, &asked, portion, &read_last)? {
            found.insert(partition, answer.map(Option::flatten));
        }

        // The search goes on where it has found neither a record nor an error, and has not reached the start
        // of the range.
        pending
            .retain(|(partition, range)| matches!(found[*partition], Ok(None)) && from(range) > range.start);
        distance *= 2;
    }
    Ok(found)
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

/// What the logs have at some offsets.
pub type Nexts = BTreeMap<(TopicPartition, Offset), Next>;

/// Like [`first_at`], for any number of offsets in each partition. It does not look beyond the batches that
/// one Fetch returns.
///
/// # Errors
/// If the cluster does not answer.
pub fn next_at_each(
    cluster: &mut Cluster,
    offsets: BTreeMap<TopicPartition, BTreeSet<Offset>>,
    isolation: Isolation,
) -> Result<Nexts, ClientError> {
    look_up_each(cluster, offsets, Portion { isolation, bytes: PARTITION_BYTES }, AtMarkers::Stop)
}

/// Like [`first_at`], for any number of offsets in each partition. An offset has no entry if no record
/// follows it, or if its log cannot be read.
///
/// # Errors
/// If the cluster does not answer.
pub fn first_at_each(
    cluster: &mut Cluster,
    offsets: BTreeMap<TopicPartition, BTreeSet<Offset>>,
) -> Result<BTreeMap<(TopicPartition, Offset), Stamp>, ClientError> {
    let portion = Portion { isolation: Isolation::ReadUncommitted, bytes: BATCH_BYTES };
    let mut stamps = BTreeMap::new();
    for (place, next) in look_up_each(cluster, offsets, portion, AtMarkers::GoOn)? {
        if let Next::Record(stamp) = next {
            stamps.insert(place, stamp);
        }
    }
    Ok(stamps)
}

/// What a lookup does after a Fetch that has no record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AtMarkers {
    Stop,
    GoOn,
}

/// What one Fetch has answered.
struct Covered {
    nexts: Vec<(Offset, Next)>,
    /// The number of offsets in its batches.
    span: i64,
}

/// The first round fetches the lowest offset of each partition, which shows how many offsets one Fetch
/// covers. Each later round fetches all open offsets that are so far apart.
fn look_up_each(
    cluster: &mut Cluster,
    mut open: Offsets,
    portion: Portion,
    at_markers: AtMarkers,
) -> Result<Nexts, ClientError> {
    let mut found = Nexts::new();
    let mut spans: BTreeMap<TopicPartition, i64> = BTreeMap::new();
    loop {
        open.retain(|_, offsets| !offsets.is_empty());
        if open.is_empty() {
            return Ok(found);
        }
        let mut round = Offsets::new();
        for (partition, offsets) in &open {
            round.insert(
                partition.clone(),
                spaced(offsets, spans.get(partition).copied().unwrap_or(i64::MAX)),
            );
        }
        let read = |from, fetched: &Fetched| covered(fetched, &open[fetched.partition()], from, at_markers);
        let answers = read_at_each(cluster, &round, portion, &read)?;

        for (partition, answer) in answers {
            let offsets = open.get_mut(&partition).expect("the round has only open partitions");
            // Without a Fetch that shows the span, each offset needs its own.
            let span = spans.entry(partition.clone()).or_insert(1);
            let mut nexts = Vec::new();
            match answer {
                Ok(by_offset) => {
                    for (offset, result) in by_offset {
                        match result {
                            Ok(Some(covered)) => {
                                *span = covered.span.max(*span);
                                nexts.extend(covered.nexts);
                            }
                            Ok(None) => nexts.push((offset, Next::Unknown(None))),
                            Err(error) => nexts.push((offset, unknown(error))),
                        }
                    }
                }
                Err(error) if error.is_outside_log() => {
                    nexts.extend(round[&partition].iter().map(|offset| (*offset, Next::Unknown(None))));
                }
                // Such an error concerns the whole partition, so it is the answer for all its offsets.
                Err(error) => nexts.extend(offsets.iter().map(|offset| (*offset, unknown(error.clone())))),
            }
            for (offset, next) in nexts {
                if offsets.remove(&offset) {
                    found.insert((partition.clone(), offset), next);
                }
            }
        }
    }
}

fn unknown(error: ClientError) -> Next {
    if error.is_outside_log() { Next::Unknown(None) } else { Next::Unknown(Some(error)) }
}

/// Returns the lowest offset, and each that is at least `distance` above the last returned one.
fn spaced(offsets: &BTreeSet<Offset>, distance: i64) -> BTreeSet<Offset> {
    let mut chosen: BTreeSet<Offset> = BTreeSet::new();
    for &offset in offsets {
        if chosen.last().is_none_or(|last| offset.0.saturating_sub(last.0) >= distance) {
            chosen.insert(offset);
        }
    }
    chosen
}

/// What these batches have at the offset `from`, and at as many further ones as they cover.
fn covered(
    fetched: &Fetched,
    offsets: &BTreeSet<Offset>,
    from: Offset,
    at_markers: AtMarkers,
) -> Result<Option<Covered>, ClientError> {
    let mut open = offsets.range(from..).copied().peekable();
    let mut nexts = Vec::new();
    let _ = fetched.each::<ClientError>(|record| {
        while let Some(offset) = open.next_if(|offset| *offset <= record.offset) {
            nexts.push((offset, Next::Record(Stamp { offset: record.offset, timestamp: record.timestamp })));
        }
        Ok(if open.peek().is_some() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    if nexts.is_empty() && at_markers == AtMarkers::GoOn {
        return Ok(None);
    }
    if nexts.is_empty() {
        nexts.push((from, Next::NoneBefore(fetched.next_offset())));
    }

    let first = fetched.batches().next().map_or(from, |batch| batch.base_offset());
    Ok(Some(Covered { nexts, span: fetched.next_offset().0.saturating_sub(first.0) }))
}

/// The stored size of some consecutive batches.
#[derive(Clone, Copy, Debug)]
pub struct SizeSample {
    /// The bytes of all of them.
    pub bytes: usize,
    /// The number of offsets that they span.
    pub offsets: i64,
    /// The bytes of the first one.
    pub first_batch_bytes: usize,
}

/// A sample of each log, from the batch at an offset on.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn sizes_at(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Offset>,
) -> Result<PerPartition<Option<SizeSample>>, ClientError> {
    let portion = Portion { isolation: Isolation::ReadUncommitted, bytes: PARTITION_BYTES };
    read_at(cluster, asked, portion, &|fetched| {
        let Some(first_batch) = fetched.batches().next() else { return Ok(None) };
        let first = first_batch.base_offset().min(asked[fetched.partition()]);
        let offsets = fetched.next_offset().0.saturating_sub(first.0);
        let bytes = fetched.batches().map(|batch| batch.size_bytes()).sum();
        Ok(Some(SizeSample { bytes, offsets, first_batch_bytes: first_batch.size_bytes() }))
    })
}

fn last_record(fetched: &Fetched, end: Offset) -> Result<Option<Stamp>, ClientError> {
    let mut last = None;
    let _ = fetched.each::<ClientError>(|record| {
        if record.offset >= end {
            return Ok(ControlFlow::Break(()));
        }
        last = Some(Stamp { offset: record.offset, timestamp: record.timestamp });
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(last)
}

fn first_record(fetched: &Fetched) -> Result<Option<Stamp>, ClientError> {
    let mut first = None;
    let _ = fetched.each::<ClientError>(|record| {
        first = Some(Stamp { offset: record.offset, timestamp: record.timestamp });
        Ok(ControlFlow::Break(()))
    })?;
    Ok(first)
}
