//! What one partition of `__consumer_offsets` has said so far: the statistics of its groups, and its events.
//! This module does no I/O.
//!
//! Two *landmarks* show what has become of the log since:
//!
//! - The last batch. If the log has another one there, or none, it was truncated or replaced, and the summary
//!   is void.
//! - The first record that a later one has replaced. If it is gone, the log was compacted. The statistics
//!   must equal what a new reading would give, so they begin again. The events stay.

use milepost_batch::BatchView;
use milepost_client::bulk_fetch::Range;
use milepost_history::saved::Saved;
use milepost_history::{Context, Recorder, Settings, Tier, save_fields};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use crate::ledger::LedgerBuilder;

/// The most memory for the positions from which the events of one partition are found.
const POSITIONS_BYTES_MAX: usize = 64 << 20;
/// The most compressed events of one partition.
const EVENTS_BYTES_MAX: usize = 8 << 20;

/// Something that the log must still have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Landmark {
    offset: Offset,
    /// A Fetch of this size returns the batch with the offset.
    bytes: usize,
    /// The checksum of that batch. Without one, only the record must exist.
    checksum: Option<u32>,
}

save_fields!(Landmark { offset, bytes, checksum });

impl Landmark {
    pub(super) fn range(self) -> Range {
        Range { from: self.offset, bytes: Some(self.bytes) }
    }

    pub(super) fn is_in(self, batch: &BatchView<'_>) -> bool {
        if let Some(checksum) = self.checksum {
            return batch.base_offset() == self.offset && batch.crc() == checksum;
        }
        let Ok(records) = batch.records() else { return false };
        records.iter().map_while(Result::ok).any(|record| record.offset == self.offset)
    }
}

/// How far a partition was read, and its statistics.
#[derive(Debug, Default)]
pub(super) struct Statistics {
    /// The offset after the last batch.
    pub(super) next: Offset,
    pub(super) ledger: LedgerBuilder,
    pub(super) last_batch: Option<Landmark>,
    pub(super) first_replaced: Option<Landmark>,
    largest_batch_bytes: usize,
}

save_fields!(Statistics { next, ledger, last_batch, first_replaced, largest_batch_bytes });

/// The chunks with the events of a partition.
#[derive(Debug, Default)]
struct Events {
    chunks: Vec<Vec<u8>>,
    /// The size of all events, including those beyond [`EVENTS_BYTES_MAX`].
    bytes: usize,
}

save_fields!(Events { chunks, bytes });

#[derive(Debug)]
pub(super) struct Summary {
    partition: PartitionIndex,
    pub(super) statistics: Statistics,
    recorder: Recorder,
    events: Events,
    retention: Retention,
    /// When the log last answered a Fetch at the summary's position.
    pub(super) read_at: Timestamp,
}

/// The cluster's retention of offsets, with which the recorder tells an expiry from a deletion.
#[derive(Debug)]
struct Retention(Option<i64>);

impl Context for Retention {
    fn offsets_retention_ms(&mut self, _group: &str) -> Option<i64> {
        self.0
    }
}

fn recorder_settings(seed: u128) -> Settings {
    // Nobody reads the recorder's samples, so it takes as few as it can.
    Settings {
        sample_interval_ms: u64::MAX,
        memory_bytes_max: POSITIONS_BYTES_MAX,
        writes_long_stops: true,
        ..Settings::new("", seed)
    }
}

impl Summary {
    /// `seed` is a random number.
    pub(super) fn new(
        partition: PartitionIndex,
        retention_ms: Option<i64>,
        now: Timestamp,
        seed: u128,
    ) -> Self {
        Self {
            partition,
            statistics: Statistics::default(),
            recorder: Recorder::new(recorder_settings(seed)),
            events: Events::default(),
            retention: Retention(retention_ms),
            read_at: now,
        }
    }

    /// Takes batches that begin at or before the summary's position. Returns the size of the new ones.
    pub(super) fn take<'a>(&mut self, batches: impl Iterator<Item = BatchView<'a>>, now: Timestamp) -> usize {
        let statistics = &mut self.statistics;
        let mut new_bytes = 0;
        for batch in batches {
            if batch.next_offset() <= statistics.next {
                continue;
            }
            self.recorder.take(self.partition, &batch, now, &mut self.retention);
            statistics.ledger.take(&batch);

            let bytes = batch.size_bytes();
            new_bytes += bytes;
            statistics.next = batch.next_offset();
            statistics.last_batch =
                Some(Landmark { offset: batch.base_offset(), bytes, checksum: Some(batch.crc()) });
            statistics.largest_batch_bytes = statistics.largest_batch_bytes.max(bytes);
            if let Some(offset) = statistics.ledger.first_replaced {
                let bytes = statistics.largest_batch_bytes;
                statistics.first_replaced.get_or_insert(Landmark { offset, bytes, checksum: None });
            }
        }
        self.keep_events();
        new_bytes
    }

    fn keep_events(&mut self) {
        // Remembered events count only within gaps.
        self.recorder.write_gaps();
        while self.recorder.has_chunks() {
            for chunk in self.recorder.take_chunks().into_iter().filter(|chunk| chunk.tier == Tier::Events) {
                self.events.bytes += chunk.bytes.len();
                if self.events.bytes <= EVENTS_BYTES_MAX {
                    self.events.chunks.push(chunk.bytes);
                }
            }
        }
    }

    /// Returns the chunks with the events, or `None` if there was no memory for some. A missing event may
    /// have undone any other.
    pub(super) fn events(&self) -> Option<&[Vec<u8>]> {
        let is_cut = self.events.bytes > EVENTS_BYTES_MAX || self.recorder.has_left_out();
        if is_cut { None } else { Some(&self.events.chunks) }
    }

    /// Whether the events or the positions have used half of their memory.
    pub(super) fn is_crowded(&self) -> bool {
        self.events.bytes > EVENTS_BYTES_MAX / 2
            || self.recorder.size_bytes() > POSITIONS_BYTES_MAX / 2
            || self.recorder.has_left_out()
    }

    pub(super) fn save(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.partition.save(&mut out);
        self.statistics.save(&mut out);
        self.recorder.save(&mut out);
        self.events.save(&mut out);
        self.retention.0.save(&mut out);
        self.read_at.save(&mut out);
        out
    }

    pub(super) fn load(mut bytes: &[u8], seed: u128) -> Option<Self> {
        let input = &mut bytes;
        let summary = Self {
            partition: Saved::load(input)?,
            statistics: Saved::load(input)?,
            recorder: Recorder::load(recorder_settings(seed), input)?,
            events: Saved::load(input)?,
            retention: Retention(Saved::load(input)?),
            read_at: Saved::load(input)?,
        };
        if bytes.is_empty() { Some(summary) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use milepost_history::{Query, Reader};
    use milepost_model::TransactionEnd;

    use super::*;
    use crate::history::tests::{LOG, PRODUCER, batch, marker};

    fn views(batches: &[Vec<u8>]) -> impl Iterator<Item = BatchView<'_>> {
        batches.iter().map(|bytes| BatchView::parse(bytes).unwrap().0)
    }

    fn summary(batches: &[Vec<u8>]) -> Summary {
        let mut summary = Summary::new(LOG, Some(20), Timestamp(0), 1);
        summary.take(views(batches), Timestamp(0));
        summary
    }

    fn content(summary: &Summary) -> String {
        let mut reader = Reader::new(Query::default());
        for chunk in summary.events().unwrap() {
            reader.take(chunk).unwrap();
        }
        format!("{:?} {:?}", summary.statistics, reader.finish().events)
    }

    /// Commits, rewinds, removals, transactions, and gaps that compaction has left.
    fn random_log(random: &mut fastrand::Rng) -> Vec<Vec<u8>> {
        let mut batches = Vec::new();
        for at in 0..150 {
            let group = ["a", "b", "c"][random.usize(..3)];
            let partition = random.i32(0..2) * 2;
            batches.push(match random.u8(..20) {
                0 => continue,
                1 => batch(at, None, &[(group, partition, None)]),
                2 => batch(at, None, &[(group, partition, Some(at / 2))]),
                3 | 4 => batch(at, Some(PRODUCER), &[(group, partition, Some(at))]),
                5 => marker(at, TransactionEnd::Commit),
                6 => marker(at, TransactionEnd::Abort),
                _ => batch(at, None, &[(group, partition, Some(at))]),
            });
        }
        batches
    }

    #[test]
    fn a_saved_summary_goes_on_to_the_same_statistics_and_events() {
        for seed in 0..100 {
            let mut random = fastrand::Rng::with_seed(seed);
            let log = random_log(&mut random);
            let saved = summary(&log[..random.usize(..log.len())]).save();

            let mut continued = Summary::load(&saved, 2).unwrap();
            continued.take(views(&log), Timestamp(0));
            assert_eq!(content(&continued), content(&summary(&log)), "seed {seed}");
            assert!(Summary::load(&saved[..saved.len() - 1], 2).is_none());
        }
    }

    #[test]
    fn the_landmarks_show_a_compaction_and_a_truncation() {
        let commit = |at, group, offset| batch(at, None, &[(group, 0, Some(offset))]);
        let log = [commit(0, "idle", 1), commit(1, "busy", 1), commit(2, "busy", 2)];
        let statistics = summary(&log).statistics;
        let has = |log: &[Vec<u8>], landmark: Option<Landmark>| {
            views(log).any(|batch| landmark.unwrap().is_in(&batch))
        };
        assert!(has(&log, statistics.first_replaced) && has(&log, statistics.last_batch));

        let compacted = [commit(0, "idle", 1), commit(2, "busy", 2)];
        assert!(!has(&compacted, statistics.first_replaced));
        let truncated_and_grown = [commit(0, "idle", 1), commit(1, "busy", 1), commit(2, "busy", 7)];
        assert!(!has(&truncated_and_grown, statistics.last_batch));
    }
}
