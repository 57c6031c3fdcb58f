//! Writing the records of an outcome: into the open batch, and from there into the log.

use milepost_log::{AppendError, AppendOrigin, LogSet, PartitionLog, Space};
use milepost_model::{Atomicity, Encoded, Instant, Now, Offset, Origin, Shard, TopicPartition};

use crate::Refusal;
use crate::batch::{
    OpenBatch, exact_batch_bytes, fits_alone, may_fit_compressed, record_bytes, separate_batch,
};
use crate::compressor::Compressor;
use crate::limit::{BatchLimit, Oversized};
use crate::output::Output;
use crate::runtime::{ShardRuntime, State};

/// A loaded shard and its open batch.
pub(crate) struct Active<S> {
    pub(crate) shard: S,
    /// Whether the shard has done all that follows from its load, and serves requests.
    pub(crate) is_ready: bool,
    pub(crate) batch: OpenBatch,
    /// Deletions of topics are suspended until then, because their records could not be written.
    pub(crate) retry_at: Option<Instant>,
}

/// Why the records of an outcome were not written.
pub(crate) enum Unwritten {
    /// None of them was replayed.
    Refused(Refusal),
    /// The state and the log may differ now.
    Broken(String),
}

/// How many bytes of records must fit one batch.
#[derive(Clone, Copy)]
pub(crate) enum Size {
    /// They fit as they are.
    Plain(usize),
    /// They fit as they are, but only a batch of their own is sure to have room.
    Tight,
    /// They might fit compressed, in a batch of their own.
    Large,
}

impl<S: Shard> ShardRuntime<S> {
    /// Adds records to the open batch and replays each. Either all of them are on their way, or none was
    /// replayed, or the shard must be discarded. Returns the offset of the last one.
    pub(crate) fn write(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        records: Vec<S::Record>,
        atomicity: Atomicity,
    ) -> Result<Offset, Unwritten> {
        let size = self.encode(out, logs, &records, atomicity)?;
        let Size::Plain(together_bytes) = size else {
            return self.write_separately(out, logs, now, records, Origin::Plain, size);
        };
        let Output { buffers, compressor, .. } = out;
        let State::Active(active) = &mut self.state else {
            return Err(Unwritten::Refused(Refusal::NotCoordinator));
        };
        let max_batch_bytes = BatchLimit::for_partition(logs, self.id).bytes;
        if !active.batch.has_room(together_bytes, max_batch_bytes) {
            active.append(compressor, logs, self.id, now)?;
        }
        if active.batch.is_empty() {
            active.check_base(logs, self.id)?;
        }
        active.batch.reserve(together_bytes);
        for (record, encoded) in records.into_iter().zip(buffers.encoded()) {
            if !active.batch.has_room(record_bytes(encoded), max_batch_bytes) {
                active.append(compressor, logs, self.id, now)?;
            }
            let pushed = active.batch.push(now.wall, encoded);
            let position = pushed.map_err(|full| Unwritten::Broken(full.to_string()))?;
            active.shard.replay(position, Origin::Plain, record);
        }
        let last = active.batch.next().plus(-1);
        buffers.release();
        Ok(last)
    }

    /// Appends the encoded records of one outcome as a batch of their own, after the open batch, and then
    /// replays each. Returns the offset of the last one.
    pub(crate) fn write_separately(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        records: Vec<S::Record>,
        origin: Origin,
        size: Size,
    ) -> Result<Offset, Unwritten> {
        let State::Active(active) = &mut self.state else {
            return Err(Unwritten::Refused(Refusal::NotCoordinator));
        };
        let Output { buffers, compressor, .. } = out;
        active.append(compressor, logs, self.id, now)?;
        active.check_base(logs, self.id)?;
        let producer = match origin {
            Origin::Plain => None,
            Origin::Transactional(producer) => Some(producer),
        };
        let mut builder = separate_batch(producer, now.wall, buffers.encoded())
            .map_err(|full| Unwritten::Broken(full.to_string()))?;
        let max_batch_bytes = BatchLimit::for_partition(logs, self.id).bytes;
        match size {
            Size::Plain(_) => compressor.apply_if_short(&mut builder, max_batch_bytes),
            // A codec can also enlarge records.
            Size::Tight => {}
            // Only compression shows whether these records are refused, and the shard's next decision depends
            // on that.
            Size::Large => compressor.apply(&mut builder),
        }
        let base = active.batch.base();
        let batch = builder.build(base);
        if matches!(size, Size::Large) && batch.len() > max_batch_bytes {
            return Err(refuse_oversized(out, logs, self.id, &records, batch.len()));
        }
        buffers.release();
        let appended = logs.append(self.id, &batch, AppendOrigin::Coordinator, now).map_err(refused)?;
        if appended.base_offset != base {
            let found = appended.base_offset;
            return Err(Unwritten::Broken(format!("a batch for {base} was appended at {found}")));
        }
        let mut position = base;
        for record in records {
            active.shard.replay(position, origin, record);
            position = position.plus(1);
        }
        active.batch.begin_at(position);
        Ok(position.plus(-1))
    }

    /// Encodes the records of an outcome, and returns how much must fit one batch. Changes nothing else.
    pub(crate) fn encode(
        &mut self,
        out: &mut Output<S>,
        logs: &LogSet,
        records: &[S::Record],
        atomicity: Atomicity,
    ) -> Result<Size, Unwritten> {
        let State::Active(active) = &mut self.state else {
            return Err(Unwritten::Refused(Refusal::NotCoordinator));
        };
        let encoded = out.buffers.begin(records.len());
        for (record, into) in records.iter().zip(encoded.iter_mut()) {
            active.shard.encode(record, into);
        }
        let sizes = encoded.iter().map(record_bytes);
        let together_bytes = match atomicity {
            Atomicity::OneBatch => sizes.sum(),
            Atomicity::MaySplit => sizes.max().unwrap_or(0),
        };
        let max_batch_bytes = BatchLimit::for_partition(logs, self.id).bytes;
        let size = if fits_alone(together_bytes, max_batch_bytes) {
            Size::Plain(together_bytes)
        } else {
            // The sizes so far are upper bounds, which must refuse nothing.
            let exact_bytes = match atomicity {
                Atomicity::OneBatch => exact_batch_bytes(encoded),
                Atomicity::MaySplit => exact_batch_bytes(&encoded[largest_record(encoded)..][..1]),
            };
            let codec = self.settings.codec;
            match (exact_bytes <= max_batch_bytes, atomicity) {
                (true, Atomicity::OneBatch) => Size::Tight,
                // Each record that may not fit the open batch begins a new one.
                (true, Atomicity::MaySplit) => Size::Plain(together_bytes),
                (false, Atomicity::OneBatch) if may_fit_compressed(codec, exact_bytes, max_batch_bytes) => {
                    Size::Large
                }
                (false, _) => return Err(refuse_oversized(out, logs, self.id, records, exact_bytes)),
            }
        };
        if logs.space() == Space::Full {
            return Err(Unwritten::Refused(Refusal::NoSpace));
        }
        Ok(size)
    }
}

impl<S: Shard> Active<S> {
    /// A shard that was just loaded from the whole log.
    pub(crate) fn new(shard: S, logs: &LogSet, id: TopicPartition) -> Self {
        // If the partition was deleted meanwhile, the first write notices it.
        let end = logs.log(id).map(PartitionLog::log_end_offset).unwrap_or_default();
        Self { shard, is_ready: false, batch: OpenBatch::new(end), retry_at: None }
    }

    /// Checks that the open batch begins where the log ends: its records were replayed at the offsets that
    /// they will have.
    pub(crate) fn check_base(&self, logs: &LogSet, id: TopicPartition) -> Result<(), Unwritten> {
        let base = self.batch.base();
        match logs.log(id).map(PartitionLog::log_end_offset) {
            Some(end) if end == base => Ok(()),
            Some(end) => {
                Err(Unwritten::Broken(format!("the log ends at {end}, the open batch begins at {base}")))
            }
            None => Err(Unwritten::Broken("the partition does not exist any more".to_owned())),
        }
    }

    /// Appends the open batch to the log, unless it is empty.
    pub(crate) fn append(
        &mut self,
        compressor: &mut Compressor,
        logs: &mut LogSet,
        id: TopicPartition,
        now: Now,
    ) -> Result<(), Unwritten> {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.check_base(logs, id)?;
        let base = self.batch.base();
        let batch = self.batch.take(compressor, BatchLimit::for_partition(logs, id).bytes);
        let appended = logs
            .append_replayed(id, &batch, now)
            .map_err(|error| Unwritten::Broken(format!("cannot append the batch at {base}: {error}")))?;
        let last = self.batch.base().plus(-1);
        if appended.base_offset != base || appended.last_offset != last {
            let base_found = appended.base_offset;
            let last_found = appended.last_offset;
            return Err(Unwritten::Broken(format!(
                "a batch for {base} to {last} was appended at {base_found} to {last_found}"
            )));
        }
        Ok(())
    }
}

/// The index of the largest record.
fn largest_record(encoded: &[Encoded]) -> usize {
    (0..encoded.len()).max_by_key(|index| record_bytes(&encoded[*index])).unwrap_or(0)
}

/// Refuses the encoded records, and tells the driver why.
#[cold]
fn refuse_oversized<S: Shard>(
    out: &mut Output<S>,
    logs: &LogSet,
    id: TopicPartition,
    records: &[S::Record],
    size_bytes: usize,
) -> Unwritten {
    let record = records[largest_record(out.buffers.encoded())].clone();
    let limit = BatchLimit::for_partition(logs, id);
    out.oversized.push(Oversized { shard: id.partition, record, size_bytes, limit });
    out.buffers.release();
    Unwritten::Refused(Refusal::TooLarge)
}

/// Why the log did not accept a separate batch.
fn refused(error: AppendError) -> Unwritten {
    match error {
        AppendError::StaleProducerEpoch { .. } => Unwritten::Refused(Refusal::FencedProducer),
        AppendError::Overloaded => Unwritten::Refused(Refusal::Busy),
        AppendError::DiskFull => Unwritten::Refused(Refusal::NoSpace),
        other => Unwritten::Broken(format!("cannot append a separate batch: {other}")),
    }
}
