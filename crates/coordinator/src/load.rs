//! Loading a shard: its log is replayed batch by batch, in bounded steps.
//!
//! A load replays the log to its end. If records were appended before a reload and are not durable yet, the load waits for them.
//! Otherwise the shard could serve a state without a record that still becomes durable.

use std::fmt;

use milepost_batch::{BatchView, ControlType};
use milepost_log::{FirstBatch, IsolationLevel, LogSet, ReadError};
use milepost_model::{Budget, Instant, Now, Offset, Origin, Shard, TopicPartition};

/// About how many bytes are read at once. Between two reads a load can stop.
const READ_BYTES: usize = 128 << 10;
/// How many bytes of log cost as much as one entry of a budget: about ten records.
const BYTES_PER_ENTRY: usize = 1 << 10;

/// What a load does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoadProgress {
    /// There is more to read.
    More,
    /// The rest of the log is not durable yet. Continue when the high watermark has moved.
    WaitingForDurable,
    /// A part of the log is being downloaded. Continue when that has ended.
    WaitingForDownload,
    /// Nothing is left to load: the shard is active, has failed, or is unloaded.
    Finished,
}

/// Why a shard cannot be loaded: its log contains something that cannot be decoded. Guessing could lose a committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The partition's folder, or the partition if it has none.
    pub place: String,
    /// The offset at which loading stopped.
    pub offset: Offset,
    /// What is wrong there.
    pub reason: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}: {}", self.place, self.offset, self.reason)
    }
}

impl std::error::Error for Failure {}

/// The size and duration of a load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// Records replayed, those of unknown types included.
    pub records: u64,
    /// Bytes of log read.
    pub bytes: u64,
    /// From the first read to the last, in microseconds.
    pub took_us: u64,
}

/// The records of a batch that were replayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Their number, including records of unknown types.
    pub records: u64,
    /// The size of their keys and values.
    pub content_bytes: usize,
}

/// A shard that is being loaded.
pub(crate) struct Load<S> {
    pub(crate) shard: S,
    /// What has been read so far.
    loaded: Loaded,
    /// When the first step began.
    began: Option<Instant>,
    /// The next offset to read; `None` before the first step.
    next: Option<Offset>,
    /// The log is pinned from the first step on, so that compaction removes no tombstone between two steps.
    is_pinned: bool,
}

impl<S: Shard> Load<S> {
    pub(crate) fn new(shard: S) -> Self {
        Self { shard, loaded: Loaded::default(), began: None, next: None, is_pinned: false }
    }

    /// The size and duration of the load so far.
    pub(crate) fn loaded(&self, now: Now) -> Loaded {
        let took_us = self.began.map_or(0, |began| now.monotonic.us_since(began));
        Loaded { took_us, ..self.loaded }
    }

    /// Reads up to about `max_bytes`, as far as the budget allows, but at least one batch if there is one.
    pub(crate) fn step(
        &mut self,
        logs: &mut LogSet,
        id: TopicPartition,
        now: Now,
        max_bytes: usize,
        budget: &mut Budget<'_>,
    ) -> Result<LoadProgress, Failure> {
        self.began.get_or_insert(now.monotonic);
        if !std::mem::replace(&mut self.is_pinned, true) {
            logs.pin(id);
        }
        let progress = self.read_on(logs, id, max_bytes, budget);
        if matches!(progress, Ok(LoadProgress::Finished) | Err(_)) {
            self.end(logs, id);
        }
        progress
    }

    /// Unpins the log. Call this also if the load is given up.
    pub(crate) fn end(&mut self, logs: &mut LogSet, id: TopicPartition) {
        if std::mem::take(&mut self.is_pinned) {
            logs.unpin(id);
        }
    }

    fn read_on(
        &mut self,
        logs: &mut LogSet,
        id: TopicPartition,
        max_bytes: usize,
        budget: &mut Budget<'_>,
    ) -> Result<LoadProgress, Failure> {
        let mut left_bytes = max_bytes.max(1);
        let mut is_first = true;
        loop {
            let Some(log) = logs.log(id) else {
                return Err(failure(&id.to_string(), Offset::ZERO, "the partition does not exist"));
            };
            let next = self.next.unwrap_or(log.log_start_offset());
            if let Some(reason) = log.offline() {
                return Err(failure(log.directory(), next, reason));
            }
            if next >= log.log_end_offset() {
                return Ok(LoadProgress::Finished);
            }
            if next >= log.high_watermark() {
                return Ok(LoadProgress::WaitingForDurable);
            }
            if left_bytes == 0 || (budget.is_exceeded() && !is_first) {
                return Ok(LoadProgress::More);
            }
            let place = log.directory().to_owned();
            let bytes = match logs.read(
                id,
                next,
                left_bytes.min(READ_BYTES),
                FirstBatch::AlwaysWhole,
                IsolationLevel::ReadUncommitted,
            ) {
                Err(ReadError::NotLocal) => return Ok(LoadProgress::WaitingForDownload),
                read => read.map_err(|error| failure(&place, next, error))?,
            };
            let plain_bytes = self.replay_batches(&place, next, &bytes)?;
            left_bytes = left_bytes.saturating_sub(plain_bytes);
            budget.spend(plain_bytes / BYTES_PER_ENTRY);
            is_first = false;
        }
    }

    /// Replays batches until they have about [`READ_BYTES`] without compression, and returns that size. The load reads the others again.
    fn replay_batches(&mut self, place: &str, from: Offset, mut bytes: &[u8]) -> Result<usize, Failure> {
        let (mut next, mut plain_bytes) = (from, 0);
        while !bytes.is_empty() && plain_bytes < READ_BYTES {
            let (batch, rest) = BatchView::parse(bytes).map_err(|error| failure(place, next, error))?;
            let replayed = replay_batch(&mut self.shard, place, next, batch)?;
            self.loaded.records += replayed.records;
            self.loaded.bytes += batch.size_bytes() as u64;
            plain_bytes += replayed.content_bytes.max(batch.size_bytes());
            next = next.max(batch.next_offset());
            bytes = rest;
        }
        if next == from {
            return Err(failure(place, from, "missing batch before the end of the log"));
        }
        self.next = Some(next);
        Ok(plain_bytes)
    }
}

/// Loads the log of a partition into a shard at once, as a check of a stopped server's folder does. Returns its size and duration.
///
/// # Errors
/// [`Failure`]: the log cannot be decoded, or not all of it is durable and local.
pub fn load_shard<S: Shard>(
    shard: S,
    logs: &mut LogSet,
    id: TopicPartition,
    now: Now,
) -> Result<(S, Loaded), Failure> {
    let mut load = Load::new(shard);
    loop {
        match load.step(logs, id, now, READ_BYTES, &mut Budget::default())? {
            LoadProgress::More => {}
            LoadProgress::Finished => {
                let loaded = load.loaded(now);
                return Ok((load.shard, loaded));
            }
            LoadProgress::WaitingForDurable | LoadProgress::WaitingForDownload => {
                load.end(logs, id);
                let next = load.next.unwrap_or_default();
                return Err(failure(&id.to_string(), next, "a part of the log is not available here"));
            }
        }
    }
}

/// Replays the records of a batch from the offset `from` on; the log start has passed those below. `place` is the location of
/// the batch for a [`Failure`]. Imports from another broker also use this, to test their records on an empty shard.
///
/// # Errors
/// [`Failure`]: the batch or one of its records cannot be decoded.
pub fn replay_batch<S: Shard>(
    shard: &mut S,
    place: &str,
    from: Offset,
    batch: BatchView<'_>,
) -> Result<Replayed, Failure> {
    let at_batch = |error: &dyn fmt::Display| failure(place, batch.base_offset(), error);
    if !batch.crc_matches() {
        return Err(at_batch(&"the batch is corrupt (checksum mismatch)"));
    }
    if batch.is_control() {
        let marker = batch.control_type().map_err(|error| at_batch(&error))?;
        if let (Some(ControlType::Marker(marker)), Some(producer)) = (marker, batch.producer()) {
            shard.replay_marker(batch.base_offset(), producer, marker.end);
        }
        return Ok(Replayed::default());
    }
    let origin = match batch.producer() {
        Some(producer) if batch.is_transactional() => Origin::Transactional(producer),
        _ => Origin::Plain,
    };
    let records = batch.records().map_err(|error| at_batch(&error))?;
    let mut replayed = Replayed::default();
    for record in &records {
        let record = record.map_err(|error| at_batch(&error))?;
        if record.offset < from {
            continue;
        }
        let Some(key) = record.key else {
            return Err(failure(place, record.offset, "the record has no key"));
        };
        replayed.records += 1;
        replayed.content_bytes += key.len() + record.value.map_or(0, <[u8]>::len);
        let decoded = shard.decode(record.key, record.value);
        match decoded.map_err(|corrupt| failure(place, record.offset, corrupt.0))? {
            Some(decoded) => shard.replay(record.offset, origin, decoded),
            None => {
                tracing::debug!(place, offset = %record.offset, "skipped a record of an unknown type");
            }
        }
    }
    Ok(replayed)
}

fn failure(place: &str, offset: Offset, reason: impl fmt::Display) -> Failure {
    Failure { place: place.to_owned(), offset, reason: reason.to_string() }
}
