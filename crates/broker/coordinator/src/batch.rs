//! The open batch: records that were replayed at the offsets that they will have, and wait to be appended.

use milepost_batch::{
    BatchBuilder, BatchOptions, BuilderFull, Codec, HEADER_BYTES, MAX_BUILT_RECORDS_BYTES,
    MAX_DECOMPRESSED_BYTES,
};
use milepost_model::{Encoded, Offset, ProducerIdentity, Timestamp};

use crate::compressor::Compressor;

/// The most bytes that a record takes besides its key and value: five lengths and deltas of at most five
/// bytes, a time delta of at most ten, attributes, and no headers.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// An upper bound for the bytes that a record takes in an uncompressed batch.
#[inline]
pub(crate) fn record_bytes(record: &Encoded) -> usize {
    RECORD_OVERHEAD_BYTES + record.key.len() + record.value.as_ref().map_or(0, Vec::len)
}

/// The exact size of an uncompressed batch with only these records.
pub(crate) fn exact_batch_bytes(records: &[Encoded]) -> usize {
    // The records of one outcome have the same time, so any time gives the same size.
    separate_batch(None, Timestamp(0), records).map_or(MAX_BUILT_RECORDS_BYTES, |batch| batch.size_bytes())
}

/// Whether records of this size fit a batch of their own.
pub(crate) fn fits_alone(records_bytes: usize, max_batch_bytes: usize) -> bool {
    records_bytes.saturating_add(HEADER_BYTES) <= max_batch_bytes
}

/// How many times larger than a batch records may be before compression. Compressing them takes time, and
/// decompressing them memory in every load.
const COMPRESSION_MAX: usize = 16;

/// Whether records that are too large for a batch might fit one of their own when they are compressed
/// (KAFKA-19760).
pub(crate) fn may_fit_compressed(codec: Codec, records_bytes: usize, max_batch_bytes: usize) -> bool {
    // A load refuses a batch that decompresses to more than the second limit.
    let bytes_max = max_batch_bytes.saturating_mul(COMPRESSION_MAX).min(MAX_DECOMPRESSED_BYTES);
    codec != Codec::None && records_bytes <= bytes_max
}

/// The batch for the next records of a shard.
pub(crate) struct OpenBatch {
    builder: BatchBuilder,
    base: Offset,
}

impl OpenBatch {
    /// An empty batch whose first record will have the offset `base`.
    pub(crate) fn new(base: Offset) -> Self {
        Self { builder: BatchBuilder::new(BatchOptions::coordinator(None)), base }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.builder.is_empty()
    }

    /// The offset of the first record.
    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    /// The offset that the next record gets.
    pub(crate) fn next(&self) -> Offset {
        self.base.plus(self.builder.len() as i64)
    }

    /// Whether records of this size fit into the batch besides those that it has.
    #[inline]
    pub(crate) fn has_room(&self, records_bytes: usize, max_batch_bytes: usize) -> bool {
        self.builder.size_bytes().saturating_add(records_bytes) <= max_batch_bytes
    }

    /// Allocates the memory for records of this size at once.
    pub(crate) fn reserve(&mut self, records_bytes: usize) {
        self.builder.reserve(records_bytes);
    }

    /// Adds a record. Returns the offset that it will have.
    #[inline]
    pub(crate) fn push(&mut self, time: Timestamp, record: &Encoded) -> Result<Offset, BuilderFull> {
        let offset = self.next();
        self.builder.append(time, Some(&record.key), record.value.as_deref(), &[])?;
        Ok(offset)
    }

    /// Moves an empty batch, because something else was appended.
    pub(crate) fn begin_at(&mut self, base: Offset) {
        debug_assert!(self.is_empty(), "its records were already replayed at their offsets");
        self.base = base;
    }

    /// Removes the finished batch. An empty one follows it.
    pub(crate) fn take(&mut self, compressor: &mut Compressor, max_batch_bytes: usize) -> Vec<u8> {
        let Self { mut builder, base } = std::mem::replace(self, Self::new(self.next()));
        compressor.apply_if_short(&mut builder, max_batch_bytes);
        builder.build(base)
    }
}

/// A batch with only the records of one outcome. With a producer, it belongs to that producer's transaction.
pub(crate) fn separate_batch(
    producer: Option<ProducerIdentity>,
    time: Timestamp,
    records: &[Encoded],
) -> Result<BatchBuilder, BuilderFull> {
    let mut builder = BatchBuilder::new(BatchOptions::coordinator(producer));
    for record in records {
        builder.append(time, Some(&record.key), record.value.as_deref(), &[])?;
    }
    Ok(builder)
}
