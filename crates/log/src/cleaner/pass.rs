//! One pass over one log, a step at a time.

use milepost_batch::{BatchError, BatchView};
use milepost_model::{Instant, Offset, SteadyTime, Timestamp, TopicPartition};
use milepost_storage::{SegmentStore, StoreError};

use super::candidate::Candidate;
use super::filter::Filter;
use super::idle::IdlePart;
use super::key_map::{Full, KeyMap};
use super::outputs::Outputs;
use super::stretches::Stretches;
use super::transactions::{DataMet, PassedTransactions, Role};
use crate::error::ReadError;
use crate::partition::PartitionLog;
use crate::segment::{Segment, SegmentId};
use crate::settings::{LogKind, LogSettings, MAX_SEGMENT_BYTES};
use crate::transactions::AbortEntry;

/// Why a pass ended early. The log is unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PassError {
    /// A source cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A batch cannot be read. The cleaner never removes such a batch.
    #[error("the batch at offset {at} of {segment}: {reason}")]
    Batch { at: Offset, segment: Offset, reason: BatchError },
    /// The checksum of a batch is wrong.
    #[error("the batch at offset {0} is corrupt (checksum mismatch)")]
    Checksum(Offset),
    /// One batch has more keys than a pass remembers.
    #[error("the batch at offset {0} has more keys than the cleaner can remember")]
    TooManyKeys(Offset),
    /// A new file cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl PassError {
    /// Whether trying again later may help, because the disk was full.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, Self::Store(StoreError::Full))
    }
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PassProgress {
    /// The next step can follow.
    More,
    /// New segments wait for a checkpoint, and for readers that need the old ones.
    Publishing,
    Finished,
}

#[derive(Debug)]
enum Stage {
    /// Collecting the keys of the dirty sources.
    Mapping { source: usize, position: u64 },
    /// Rewriting the sources of a group.
    Rewriting { source: usize, position: u64, group: std::ops::Range<usize>, outputs: Outputs },
    /// The partition has the new segments of a group. `next` is the first source of the next one.
    Publishing { next: usize },
}

/// A running pass over one log.
#[derive(Debug)]
pub(crate) struct Pass {
    id: TopicPartition,
    /// See [`Candidate::pace`].
    pub(crate) pace: usize,
    began: Instant,
    sources: Vec<SegmentId>,
    /// The end and the size of the clean sources.
    first_dirty: Offset,
    clean_bytes: u64,
    /// That of the previous pass until the keys are mapped, then that of this one.
    idle: Option<IdlePart>,
    map: KeyMap,
    stretches: Stretches,
    /// The generation of the new segments, which none of the sources has.
    generation: u32,
    /// The keys of all batches below this offset are in the map.
    map_end: Offset,
    /// The transactions up to the current position. Each stage begins anew.
    transactions: PassedTransactions,
    stage: Stage,
    decisions: Vec<bool>,
    /// The bytes that a step has read and left to the next one.
    pub(crate) postponed_bytes: usize,
}

impl Pass {
    pub(crate) fn new(
        id: TopicPartition,
        candidate: Candidate,
        idle: Option<IdlePart>,
        settings: &LogSettings,
        now: Instant,
    ) -> Self {
        let source = candidate.clean_count;
        let first_dirty = candidate.sources[source].base_offset;
        Self {
            id,
            pace: candidate.pace(),
            began: now,
            first_dirty,
            clean_bytes: candidate.clean_bytes,
            idle,
            map_end: first_dirty,
            generation: unused_generation(&candidate.sources),
            sources: candidate.sources,
            map: KeyMap::new(settings.hash_key, settings.max_cleaned_keys, first_dirty),
            stretches: Stretches::default(),
            transactions: PassedTransactions::default(),
            stage: Stage::Mapping { source, position: 0 },
            decisions: Vec::new(),
            postponed_bytes: 0,
        }
    }

    /// The partition of the log.
    pub(crate) fn id(&self) -> TopicPartition {
        self.id
    }

    /// Processes about `budget_bytes` of one source, at least one batch. Compressed batches count with the size of their records. A step
    /// that has to wait for a download can be repeated.
    pub(crate) fn step(
        &mut self,
        partition: &mut PartitionLog,
        store: &mut dyn SegmentStore,
        now: Option<SteadyTime>,
        budget_bytes: usize,
    ) -> Result<PassProgress, PassError> {
        match self.stage {
            Stage::Mapping { .. } => self.map_some(partition, store, budget_bytes),
            Stage::Rewriting { .. } => self.rewrite_some(partition, store, now, budget_bytes),
            Stage::Publishing { .. } if partition.replacement().is_some() => Ok(PassProgress::Publishing),
            Stage::Publishing { next } if next == self.sources.len() => Ok(PassProgress::Finished),
            Stage::Publishing { next } => {
                self.begin_group(partition, next);
                Ok(PassProgress::More)
            }
        }
    }

    /// Whether the pass has written all its segments.
    pub(crate) fn is_written(&self) -> bool {
        matches!(self.stage, Stage::Publishing { next } if next == self.sources.len())
    }

    /// The idle part for the next pass, once this one has written all its segments.
    pub(crate) fn take_idle_part(&mut self) -> Option<IdlePart> {
        if self.is_written() { self.idle.take() } else { None }
    }

    /// Ends the pass early. Segments that already wait for a checkpoint stay with the partition.
    pub(crate) fn discard(self, store: &mut dyn SegmentStore) {
        if let Stage::Rewriting { outputs, .. } = self.stage {
            outputs.discard(store);
        }
    }

    fn map_some(
        &mut self,
        partition: &mut PartitionLog,
        store: &mut dyn SegmentStore,
        budget_bytes: usize,
    ) -> Result<PassProgress, PassError> {
        let Stage::Mapping { source, position } = &mut self.stage else { return Ok(PassProgress::More) };
        let segment = self.sources[*source];
        if *position == 0 {
            self.transactions.learn(aborted_in(partition, store, segment)?);
        }
        let bytes = partition.read_segment(store, segment, *position, budget_bytes)?;
        let (mut rest, mut opened_bytes) = (&bytes[..], 0);
        while !rest.is_empty() && opened_bytes <= budget_bytes {
            let batch;
            (batch, rest) = next_batch(rest, segment, self.map_end)?;
            let (role, _) = self.transactions.pass(&batch).map_err(|reason| at(&batch, segment, reason))?;
            if role == Role::Records
                && note_keys(&mut self.map, &batch, segment, &mut opened_bytes)? == Noted::UntilFull
            {
                return self.end_mapping(partition, batch.base_offset());
            }
            self.map_end = batch.next_offset();
            self.stretches.note(*source, *position, &batch);
            *position += batch.size_bytes() as u64;
        }
        self.postponed_bytes = rest.len();
        if bytes.is_empty() {
            (*source, *position) = (*source + 1, 0);
        }
        if *source == self.sources.len() {
            self.begin_rewriting(partition);
        }
        Ok(PassProgress::More)
    }

    /// The map is full. Batches from `end` on wait for another pass.
    fn end_mapping(&mut self, partition: &PartitionLog, end: Offset) -> Result<PassProgress, PassError> {
        let Stage::Mapping { source, .. } = self.stage else { return Ok(PassProgress::More) };
        self.map_end = end;
        let first_dirty = self.sources.iter().position(|segment| segment.generation == 0);
        if first_dirty == Some(source) && end <= self.sources[source].base_offset {
            return Err(PassError::TooManyKeys(end));
        }
        let is_untouched = end <= self.sources[source].base_offset;
        self.sources.truncate(if is_untouched { source } else { source + 1 });
        self.begin_rewriting(partition);
        Ok(PassProgress::More)
    }

    fn begin_rewriting(&mut self, partition: &PartitionLog) {
        // A requested cleaning must remove all that it can.
        let may_skip = partition.kind() == LogKind::Internal && !partition.is_cleaning_wanted();
        if let Some(idle) =
            self.idle.as_ref().filter(|idle| may_skip && idle.can_be_skipped(&self.map, self.began))
        {
            self.transactions = idle.transactions.clone();
            let first = self.sources.partition_point(|source| source.base_offset < idle.end);
            return self.begin_group(partition, first);
        }
        self.idle = may_skip
            .then(|| IdlePart::new(&self.map, self.first_dirty, self.clean_bytes, self.began))
            .flatten();
        self.transactions = PassedTransactions::default();
        self.begin_group(partition, 0);
    }

    /// Begins to rewrite a group: the sources from `first` on that have about the size of one segment together.
    fn begin_group(&mut self, partition: &PartitionLog, first: usize) {
        let found = |source: &SegmentId| partition.segments().iter().find(|segment| segment.id() == *source);
        let limit = partition.config().segment_bytes.min(MAX_SEGMENT_BYTES);
        let (mut bytes, mut created, mut appended_at) = (0, Timestamp(0), None);
        let mut end = first;
        while let Some(source) = self.sources.get(end) {
            if let Some(segment) = found(source) {
                if end > first && bytes + segment.durable().log_bytes > limit {
                    break;
                }
                bytes += segment.durable().log_bytes;
                created = created.max(segment.created());
                appended_at = appended_at.max(segment.durable().appended_at);
            }
            end += 1;
        }
        let base = self.sources[first].base_offset;
        let directory = partition.shared_directory().clone();
        let mut outputs = Outputs::new(directory, self.generation, self.map_end, base, created, appended_at);
        if let Some(idle) = &self.idle {
            outputs.split_at(idle.end);
        }
        self.stage = Stage::Rewriting { source: first, position: 0, group: first..end, outputs };
    }

    fn rewrite_some(
        &mut self,
        partition: &mut PartitionLog,
        store: &mut dyn SegmentStore,
        now: Option<SteadyTime>,
        budget_bytes: usize,
    ) -> Result<PassProgress, PassError> {
        let Stage::Rewriting { source, position, group, outputs } = &mut self.stage else {
            return Ok(PassProgress::More);
        };
        if *source == group.end {
            let added = outputs.finish(store)?;
            let removed = self.sources[group.clone()].to_vec();
            partition.offer_replacement(removed, added);
            self.stage = Stage::Publishing { next: group.end };
            return Ok(PassProgress::Publishing);
        }
        let segment = self.sources[*source];
        if *position == 0 {
            if let Some(idle) = self.idle.as_mut().filter(|idle| idle.end == segment.base_offset) {
                idle.transactions = self.transactions.clone();
            }
            self.transactions.learn(aborted_in(partition, store, segment)?);
        }
        *position = self.stretches.skip(*source, *position, |offsets| self.map.are_all_superseded(offsets));
        let bytes = partition.read_segment(store, segment, *position, budget_bytes)?;
        let filter = Filter {
            map: &self.map,
            map_end: self.map_end,
            producers: partition.producers(),
            durable_end: partition.high_watermark(),
            stable_end: partition.last_stable_offset(),
            now,
            delete_retention_ms: partition.config().delete_retention_ms,
        };
        let (mut rest, mut opened_bytes) = (&bytes[..], 0);
        while !rest.is_empty() && opened_bytes <= budget_bytes {
            let batch;
            (batch, rest) = next_batch(rest, segment, segment.base_offset)?;
            let bad = |reason| at(&batch, segment, reason);
            let (role, aborted) = self.transactions.pass(&batch).map_err(bad)?;
            if let Some(kept) =
                filter.apply(&batch, role, &mut self.decisions, &mut opened_bytes).map_err(bad)?
            {
                let (kept, _) = BatchView::parse(&kept).map_err(bad)?;
                // Without data of the transaction, readers have nothing to skip.
                let told = aborted.filter(|_| role == Role::Marker(DataMet::Some));
                outputs.push(store, &kept, told, partition.config())?;
            }
        }
        outputs.write(store)?;
        self.postponed_bytes = rest.len();
        *position += (bytes.len() - rest.len()) as u64;
        if bytes.is_empty() {
            (*source, *position) = (*source + 1, 0);
        }
        Ok(PassProgress::More)
    }
}

/// The smallest generation that none of these has. It stays small, because a full pass leaves only its own.
fn unused_generation(sources: &[SegmentId]) -> u32 {
    (1..).find(|generation| sources.iter().all(|source| source.generation != *generation)).unwrap_or(u32::MAX)
}

#[derive(PartialEq, Eq)]
enum Noted {
    All,
    UntilFull,
}

fn note_keys(
    map: &mut KeyMap,
    batch: &BatchView<'_>,
    segment: SegmentId,
    opened_bytes: &mut usize,
) -> Result<Noted, PassError> {
    let records = batch.records().map_err(|reason| at(batch, segment, reason))?;
    *opened_bytes += records.size_bytes();
    for record in &records {
        let record = record.map_err(|reason| at(batch, segment, reason))?;
        if let Some(key) = record.key
            && map.insert(key, record.offset) == Err(Full)
        {
            return Ok(Noted::UntilFull);
        }
    }
    Ok(Noted::All)
}

/// The aborted transactions with records in a segment. Their markers may be in later ones.
fn aborted_in(
    partition: &mut PartitionLog,
    store: &mut dyn SegmentStore,
    segment: SegmentId,
) -> Result<Vec<AbortEntry>, PassError> {
    let index = partition.segment_index(segment).ok_or(ReadError::UnknownPartition)?;
    let end = partition.segments().get(index + 1).map_or(partition.log_end_offset(), Segment::base_offset);
    Ok(partition.aborted_between(store, segment.base_offset, end).map_err(ReadError::from)?)
}

/// Parses the next batch and checks its checksum.
fn next_batch(
    bytes: &[u8],
    segment: SegmentId,
    expected: Offset,
) -> Result<(BatchView<'_>, &[u8]), PassError> {
    let (batch, rest) = BatchView::parse(bytes).map_err(|reason| PassError::Batch {
        at: expected,
        segment: segment.base_offset,
        reason,
    })?;
    if batch.crc_matches() { Ok((batch, rest)) } else { Err(PassError::Checksum(batch.base_offset())) }
}

fn at(batch: &BatchView<'_>, segment: SegmentId, reason: BatchError) -> PassError {
    PassError::Batch { at: batch.base_offset(), segment: segment.base_offset, reason }
}
