//! One partition of the simulated world, with the place of its reader.

use super::workload::MINUTE;

#[derive(Clone, Copy, Debug)]
pub(super) struct Batch {
    pub(super) arrived_ms: i64,
    pub(super) timestamp_ms: i64,
    /// The offset after its last record.
    pub(super) end: u64,
}

#[derive(Debug, Default)]
pub(super) struct Partition {
    /// Deleted batches stay in this list.
    pub(super) batches: Vec<Batch>,
    pub(super) start: u64,
    /// The start of an open transaction, and when that commits.
    pub(super) open_transaction: Option<(u64, i64)>,
    /// The offset after the last record that the reader has handled.
    pub(super) handled: u64,
    pub(super) committed: u64,
    /// Each commit that has advanced, with its time.
    pub(super) commits: Vec<(i64, u64)>,
    /// The records that retention has deleted before the reader got them.
    pub(super) lost: u64,
    /// The batch that has the record at the committed offset.
    next_batch: usize,
}

impl Partition {
    pub(super) fn end(&self) -> u64 {
        self.batches.last().map_or(0, |batch| batch.end)
    }

    pub(super) fn stable_end(&self) -> u64 {
        self.open_transaction.map_or(self.end(), |(start, _)| start)
    }

    pub(super) fn end_at(&self, time_ms: i64) -> u64 {
        let count = self.batches.partition_point(|batch| batch.arrived_ms <= time_ms);
        self.batches[..count].last().map_or(0, |batch| batch.end)
    }

    pub(super) fn append(&mut self, count: u64, timestamp_ms: i64, now_ms: i64) {
        if count > 0 {
            self.batches.push(Batch { arrived_ms: now_ms, timestamp_ms, end: self.end() + count });
        }
    }

    pub(super) fn next_batch(&self) -> Option<&Batch> {
        self.batches.get(self.next_batch)
    }

    pub(super) fn handle(&mut self, capacity: u64, readable_end: u64) {
        self.lost += self.start.saturating_sub(self.handled);
        self.handled = self.handled.max(self.start);
        self.handled = (self.handled + capacity).min(readable_end).max(self.handled);
    }

    pub(super) fn commit(&mut self, offset: u64, now_ms: i64) {
        if offset <= self.committed {
            return;
        }
        self.committed = offset;
        self.commits.push((now_ms, offset));
        while self.next_batch().is_some_and(|batch| batch.end <= offset) {
            self.next_batch += 1;
        }
    }

    /// As a broker does, it looks for old records every five minutes.
    pub(super) fn apply_retention(&mut self, retention_ms: i64, now_ms: i64) {
        if now_ms % (5 * MINUTE) == 0 {
            self.start = self.start.max(self.end_at(now_ms - retention_ms));
        }
    }
}
