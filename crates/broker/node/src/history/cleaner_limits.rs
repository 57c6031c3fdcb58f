//! Keeps the cleaner from the records of `__consumer_offsets` that the next owner's recorder would read.
//!
//! A restored recorder continues at the last durable samples, however far its predecessor had read. So only
//! durable samples release records. Under a heavy load, a log would grow large between two regular samples,
//! and the next start would have to load all of it. The samples then come early.

use milepost_history::Recorder;
use milepost_log::{LogSet, PartitionLog};
use milepost_model::Offset;

use super::inputs::Sources;

/// Samples come early only after this many bytes of records for each byte of the recorder's memory. That
/// keeps their cost small beside the cost of the commits.
const EARLY_SAMPLE_FACTOR: usize = 8;

pub(super) struct CleanerLimits {
    sources: Sources,
    /// For each partition, the first offset that the cleaner must leave.
    limits: Vec<Offset>,
    pending: Option<PendingLimits>,
    /// The size of the records that the recorder has read since its last samples.
    unsampled_bytes: usize,
}

/// The limits of samples that may not be durable yet.
struct PendingLimits {
    /// The first sweep after the samples. Chunks become durable in order, so it is durable after them.
    sweep: u64,
    limits: Vec<Offset>,
}

impl CleanerLimits {
    pub(super) fn new(sources: Sources) -> Self {
        let limits = sources.all().map(|_| Offset::ZERO).collect();
        Self { sources, limits, pending: None, unsampled_bytes: 0 }
    }

    pub(super) fn note_read(&mut self, bytes: usize) {
        self.unsampled_bytes += bytes;
    }

    /// Notes that the recorder has finished its samples before the sweep with this number.
    pub(super) fn note_sampled(&mut self, recorder: &Recorder, sweep: u64) {
        self.unsampled_bytes = 0;
        // If samples come faster than they become durable, the newest limits would never take effect.
        if self.pending.is_none() {
            let limits = self.sources.all().map(|id| recorder.resume_offset(id.partition)).collect();
            self.pending = Some(PendingLimits { sweep, limits });
        }
    }

    /// Tells the logs their limits. `durable_sweep` is the number of the last durable sweep.
    pub(super) fn apply(&mut self, logs: &mut LogSet, durable_sweep: u64) {
        if let Some(pending) = self.pending.take_if(|pending| pending.sweep <= durable_sweep) {
            self.limits = pending.limits;
        }
        // Unchanged limits are repeated, because a new server creates these logs after the history has begun.
        for (id, limit) in self.sources.all().zip(&self.limits) {
            logs.keep_uncleaned(id, Some(*limit));
        }
    }

    /// Whether the cleaner waits for so many records that the next samples should come now.
    pub(super) fn needs_early_samples(&self, logs: &LogSet, recorder: &Recorder) -> bool {
        if self.pending.is_some() || self.unsampled_bytes <= EARLY_SAMPLE_FACTOR * recorder.size_bytes() {
            return false;
        }
        self.sources.all().filter_map(|id| logs.log(id)).any(PartitionLog::keeps_sealed_segment_uncleaned)
    }
}
