//! Which segments of a log can be cleaned, and whether a pass is due.
//!
//! The rules are Kafka's: only sealed, durable segments below the last stable offset, and none whose newest
//! record is younger than the minimum lag. The segments that a pass has written have a generation above 0, so
//! the clean part of a log consists of its leading segments with a generation.

use milepost_model::{Offset, SteadyTime};

use crate::partition::PartitionLog;
use crate::segment::{Segment, SegmentId};
use crate::settings::{CLEANING_PACE, INTERNAL_RECORD_BYTES_MIN};

/// The segments for a pass over a log.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    /// The segments to rewrite, in order: the clean ones and then the dirty ones.
    pub(crate) sources: Vec<SegmentId>,
    /// The number of clean ones.
    pub(crate) clean_count: usize,
    pub(crate) clean_bytes: u64,
    /// The dirty share of their bytes.
    pub(crate) dirty_ratio: f64,
    /// A record has not been compacted within the maximum lag.
    pub(crate) is_overdue: bool,
}

impl Candidate {
    /// The bytes that the pass processes for each byte that compacted logs grow.
    ///
    /// A log that is 40 % dirty has 1.67 times the size of its live records, and the pass reads 2.33 times
    /// that size. At twice the usual pace it ends before the log has twice that size.
    pub(crate) fn pace(&self) -> usize {
        if self.dirty_ratio <= 0.5 { 2 * CLEANING_PACE } else { CLEANING_PACE }
    }

    /// Whether a pass is due by the topic's settings.
    pub(crate) fn is_due(&self, partition: &PartitionLog) -> bool {
        self.is_overdue || self.dirty_ratio > partition.config().min_cleanable_dirty_ratio
    }
}

/// The segments that can be cleaned; `None` if none of them is dirty. `now` is `None` while the wall clock
/// cannot be trusted: then every segment counts as younger than the minimum lag, and none as overdue.
pub(crate) fn candidate(partition: &PartitionLog, now: Option<SteadyTime>) -> Option<Candidate> {
    let is_fit = partition.is_durable()
        && partition.config().cleanup.compacts()
        && !partition.is_deleting()
        && partition.offline().is_none()
        && partition.uncleanable().is_none()
        && partition.replacement().is_none()
        && !partition.has_removed_files()
        && !partition.is_pinned();
    if !is_fit {
        return None;
    }
    // Segments below the log start are about to be removed.
    let next_bases = partition.segments().iter().skip(1).map(Segment::base_offset);
    let sealed = partition.segments().iter().zip(next_bases);
    let live = sealed.skip_while(|(_, next_base)| *next_base <= partition.log_start_offset());
    let cleanable_end = partition.cleanable_end();
    let cleanable = |(segment, next_base): &(&Segment, Offset)| {
        *next_base <= cleanable_end && is_durable(segment) && is_old_enough(partition, segment, now)
    };
    let sources: Vec<_> = live.take_while(cleanable).map(|(segment, _)| segment).collect();
    let clean_count = sources.iter().take_while(|segment| segment.id().generation > 0).count();
    let dirty = &sources[clean_count..];
    if dirty.is_empty() {
        return None;
    }
    let clean_bytes = bytes_of(&sources[..clean_count]);
    let dirty_bytes = bytes_of(dirty);
    let oldest = dirty.iter().filter_map(|segment| segment.durable().first_timestamp).min();
    let is_overdue = now
        .zip(oldest)
        .is_some_and(|(now, oldest)| now.ms_since(oldest) > partition.config().max_compaction_lag_ms);
    Some(Candidate {
        sources: sources.iter().map(|segment| segment.id()).collect(),
        clean_count,
        clean_bytes,
        dirty_ratio: share(dirty_bytes, clean_bytes + dirty_bytes),
        is_overdue,
    })
}

/// Whether an internal log has enough dirty bytes to be cleaned before its settings require it.
pub(crate) fn is_early_due(partition: &PartitionLog, early_cleaning_bytes: u64) -> bool {
    /// The dirty part of a large log must be at least this percentage, because a full pass rewrites the rest
    /// as well.
    const DIRTY_PERCENT: u64 = 40;
    let stored_dirty_bytes = dirty_bytes(partition);
    let clean_bytes = partition.size_bytes() - stored_dirty_bytes;
    let dirty_bytes =
        stored_dirty_bytes.max(dirty_records(partition).saturating_mul(INTERNAL_RECORD_BYTES_MIN));
    let total_bytes = clean_bytes.saturating_add(dirty_bytes);
    total_bytes >= early_cleaning_bytes && dirty_bytes >= total_bytes.saturating_mul(DIRTY_PERCENT) / 100
}

fn dirty_records(partition: &PartitionLog) -> u64 {
    let first_dirty = partition.segments().iter().find(|segment| segment.id().generation == 0);
    let Some(first_dirty) = first_dirty else { return 0 };
    u64::try_from(partition.high_watermark().0 - first_dirty.base_offset().0).unwrap_or(0)
}

/// Whether most of the dirty bytes are in sealed segments. Then the last segment need not be sealed for a
/// pass.
pub(crate) fn sealed_share_is_enough(partition: &PartitionLog) -> bool {
    let last_bytes = partition.segments().back().map_or(0, |segment| segment.durable().log_bytes);
    last_bytes * 2 <= dirty_bytes(partition)
}

fn dirty_bytes(partition: &PartitionLog) -> u64 {
    let clean = partition.segments().iter().take_while(|segment| segment.id().generation > 0);
    partition.size_bytes() - clean.map(|segment| segment.durable().log_bytes).sum::<u64>()
}

fn is_durable(segment: &Segment) -> bool {
    segment.durable().log_bytes == segment.accepted().log_bytes
}

fn is_old_enough(partition: &PartitionLog, segment: &Segment, now: Option<SteadyTime>) -> bool {
    let lag_ms = partition.config().min_compaction_lag_ms;
    lag_ms == 0 || now.is_some_and(|now| now.ms_since(segment.newest()) >= lag_ms)
}

fn bytes_of(segments: &[&Segment]) -> u64 {
    segments.iter().map(|segment| segment.durable().log_bytes).sum()
}

#[expect(clippy::cast_precision_loss, reason = "a share needs no more than 52 bits")]
fn share(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}
