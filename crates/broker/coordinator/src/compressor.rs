//! Decides which batches are compressed, so that compression takes a bounded time in each step.
//!
//! A batch that exceeds the budget stays uncompressed. Each batch names its codec, so readers accept any mix.

use milepost_batch::{BatchBuilder, Codec, Compression};

use crate::Settings;

/// The estimated time for compression from the beginning of one step to the next, for all shards together.
const STEP_BUDGET_NS: usize = 2_000_000;
/// The records of coordinators are much alike, so they compress at least this many times as fast as
/// [`Compression::cost`] assumes. If a client's metadata does not, the step still stays below 10 ms.
const SPEEDUP: usize = 4;
/// The least size of a large batch: about 25 committed offsets. To begin an LZ4 frame and to open it again
/// takes nearly as long as a whole commit of one offset.
const LARGE_BATCH_BYTES: usize = 2 << 10;

/// The codec of a topic's shards, and what is left of the budget.
pub(crate) struct Compressor {
    codec: Codec,
    /// Smaller batches stay uncompressed.
    bytes_min: usize,
    left_ns: usize,
}

impl Compressor {
    pub(crate) fn new(settings: Settings) -> Self {
        if settings.codec == Codec::None && settings.compresses_large_batches {
            return Self { codec: Codec::Lz4, bytes_min: LARGE_BATCH_BYTES, left_ns: STEP_BUDGET_NS };
        }
        Self { codec: settings.codec, bytes_min: 0, left_ns: STEP_BUDGET_NS }
    }

    pub(crate) fn refill_budget(&mut self) {
        self.left_ns = STEP_BUDGET_NS;
    }

    /// Gives the codec to a complete batch if the budget allows that. A codec can enlarge records, so a batch
    /// near `max_batch_bytes` gets none.
    #[inline]
    pub(crate) fn apply_if_short(&mut self, batch: &mut BatchBuilder, max_batch_bytes: usize) {
        let sizes = self.bytes_min..=max_batch_bytes / 2;
        if self.codec != Codec::None
            && sizes.contains(&batch.size_bytes())
            && self.cost_ns(batch) <= self.left_ns
        {
            self.apply(batch);
        }
    }

    /// Gives the codec to a complete batch, even if that exceeds the budget.
    pub(crate) fn apply(&mut self, batch: &mut BatchBuilder) {
        self.left_ns = self.left_ns.saturating_sub(self.cost_ns(batch));
        batch.set_codec(self.codec);
    }

    fn cost_ns(&self, batch: &BatchBuilder) -> usize {
        Compression::from(self.codec).cost().ns(batch.size_bytes() / SPEEDUP)
    }
}
