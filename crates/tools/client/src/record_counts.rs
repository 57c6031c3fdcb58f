//! Counts the committed records in ranges of offsets. Markers, aborted records and compaction make them fewer
//! than the offsets.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use milepost_model::Offset;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::isolation::Isolation;
use crate::lookups::{self, ANSWER_BYTES, Portion};
use crate::reader::Fetched;
use crate::stamps::PARTITION_BYTES;
use crate::topic_partition::TopicPartition;

/// A range that is not yet counted to its end.
struct Counter {
    /// The place of the range in the caller's list.
    index: usize,
    unread: Range<Offset>,
    records: usize,
}

/// What one Fetch has returned of a partition.
struct Progress {
    /// The number of further records for each counter of the partition.
    records: Vec<usize>,
    next_offset: Offset,
    bytes: usize,
}

/// Returns the number of committed records in each range, or `None` if the range cannot be read. All
/// partitions are read at the same time, and ranges that overlap share their Fetches.
///
/// After `budget_bytes`, it only finds out which ranges have no record at all. The others may get `None`.
///
/// # Errors
/// If the cluster does not answer.
pub fn in_ranges(
    cluster: &mut Cluster,
    ranges: &[(TopicPartition, Range<Offset>)],
    budget_bytes: usize,
) -> Result<Vec<Option<usize>>, ClientError> {
    let mut open: BTreeMap<TopicPartition, Vec<Counter>> = BTreeMap::new();
    for (index, (partition, range)) in ranges.iter().enumerate() {
        open.entry(partition.clone()).or_default().push(Counter { index, unread: range.clone(), records: 0 });
    }
    for counters in open.values_mut() {
        counters.sort_by_key(|counter| counter.unread.start);
    }

    let mut counts = vec![None; ranges.len()];
    let mut left_bytes = budget_bytes;
    let mut partition_bytes = PARTITION_BYTES;
    while !open.is_empty() {
        let starts =
            open.iter().map(|(partition, counters)| (partition.clone(), counters[0].unread.start)).collect();
        let read = |fetched: &Fetched| progress(fetched, &open[fetched.partition()]).map(Some);
        let portion = Portion { isolation: Isolation::ReadCommitted, bytes: partition_bytes };
        let mut answers = lookups::read_at(cluster, &starts, portion, &read)?;

        for (partition, counters) in &mut open {
            match answers.remove(partition) {
                Some(Ok(Some(progress))) => {
                    left_bytes = left_bytes.saturating_sub(progress.bytes);
                    for (counter, records) in counters.iter_mut().zip(progress.records) {
                        counter.records += records;
                        counter.unread.start = counter.unread.start.max(progress.next_offset);
                    }
                }
                // The start of the first range is deleted or damaged, but the log may have the later ones.
                Some(Err(error))
                    if matches!(error, ClientError::Damaged { .. }) || error.is_outside_log() =>
                {
                    counters.retain(|counter| counter.unread.start > starts[partition]);
                }
                // The partition cannot be read, or an open transaction hides the rest of it.
                _ => counters.clear(),
            }
            for counter in counters.extract_if(.., |counter| counter.unread.is_empty()) {
                counts[counter.index] = Some(counter.records);
            }
            if left_bytes == 0 {
                counters.retain(|counter| counter.records == 0);
            }
        }
        open.retain(|_, counters| !counters.is_empty());

        // The Fetches grow while a long range is being read, until all partitions together fill one answer.
        let is_within_range =
            open.values().flatten().any(|counter| counter.unread.start > ranges[counter.index].1.start);
        let share_bytes = ANSWER_BYTES / i32::try_from(open.len().max(1)).unwrap_or(i32::MAX);
        partition_bytes = if is_within_range {
            (partition_bytes * 4).min(share_bytes).max(PARTITION_BYTES)
        } else {
            PARTITION_BYTES
        };
    }
    Ok(counts)
}

fn progress(fetched: &Fetched, counters: &[Counter]) -> Result<Progress, ClientError> {
    let mut records = vec![0; counters.len()];
    let _ = fetched.each::<ClientError>(|record| {
        let begun = counters.iter().take_while(|counter| counter.unread.start <= record.offset);
        for (counter, count) in begun.zip(&mut records) {
            if record.offset < counter.unread.end {
                *count += 1;
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let bytes = fetched.batches().map(|batch| batch.size_bytes()).sum();
    Ok(Progress { records, next_offset: fetched.next_offset(), bytes })
}
