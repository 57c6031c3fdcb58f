//! What was produced to a topic, and what its consumers have processed.

use std::ops::Range;

/// A consumer has processed a record. A record that was sent again has another offset than at first.
#[derive(Clone, Copy)]
pub(crate) struct Delivery {
    pub(crate) time_ms: i64,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

/// A member had no valid offset, and has followed `auto.offset.reset` to this one.
#[derive(Clone, Copy)]
pub(crate) struct Fallback {
    pub(crate) time_ms: i64,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) was_out_of_range: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Record {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) key: String,
    /// No consumer can process it.
    pub(crate) is_bad: bool,
    pub(crate) arrived_ms: i64,
    /// When its transaction was committed, or else when it arrived. `None` if it is open or aborted.
    pub(crate) committed_ms: Option<i64>,
    pub(crate) is_aborted: bool,
    /// No command could have saved the record, or the story has already failed for its loss.
    pub(crate) is_written_off: bool,
    /// The operator has asked that the consumer gets the record after this time, so no plan excuses a loss.
    pub(crate) owed_since_ms: Option<i64>,
    pub(crate) deliveries: Vec<Delivery>,
    /// How often a member has processed it, and then lost the partition before a commit.
    pub(crate) abandoned: usize,
}

impl Record {
    pub(crate) fn is_committed(&self) -> bool {
        self.committed_ms.is_some()
    }

    pub(crate) fn was_processed_before(&self, time_ms: i64) -> bool {
        self.deliveries.first().is_some_and(|first| first.time_ms < time_ms)
    }
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) topic: String,
    pub(crate) is_compacted: bool,
    /// In the order of their arrival.
    pub(crate) records: Vec<Record>,
    pub(crate) fallbacks: Vec<Fallback>,
}

impl Ledger {
    pub(super) fn records_in(&self, partition: i32) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(move |record| record.partition == partition)
    }

    /// Whether a consumer has processed any record of the partition in this period.
    pub(crate) fn was_read_during(&self, partition: i32, period_ms: Range<i64>) -> bool {
        let mut deliveries = self.records_in(partition).flat_map(|record| &record.deliveries);
        deliveries.any(|delivery| period_ms.contains(&delivery.time_ms))
    }

    /// Accepts the loss of the records below these starts of the logs, and of the records that a member has
    /// passed because its offset was out of range.
    pub(crate) fn write_off_retention(&mut self, log_starts: &[i64]) {
        let mut first_owed = log_starts.to_vec();
        for fallback in self.fallbacks.iter().filter(|fallback| fallback.was_out_of_range) {
            first_owed[fallback.partition as usize] = fallback.offset;
        }
        for record in &mut self.records {
            record.is_written_off |= record.offset < first_owed[record.partition as usize];
        }
    }

    pub(crate) fn end_transaction(&mut self, commits: bool, now_ms: i64) {
        for record in self.records.iter_mut().filter(|record| !record.is_committed() && !record.is_aborted) {
            if commits {
                record.committed_ms = Some(now_ms);
            } else {
                record.is_aborted = true;
            }
        }
    }

    /// When the oldest record arrived that no consumer has processed.
    pub(crate) fn oldest_waiting_ms(&self) -> Option<i64> {
        let oldest =
            self.records.iter().find(|record| record.deliveries.is_empty() && self.is_needed(record))?;
        Some(oldest.arrived_ms)
    }

    /// Whether the record is neither aborted nor replaced by a newer value.
    pub(super) fn is_needed(&self, record: &Record) -> bool {
        !record.is_aborted && self.newer_values(record).next().is_none()
    }

    /// The offset of the partition's first record that no consumer has processed.
    pub(crate) fn first_waiting_offset(&self, partition: i32) -> Option<i64> {
        let mut records = self.records_in(partition);
        Some(records.find(|record| record.deliveries.is_empty() && self.is_needed(record))?.offset)
    }

    /// The records that replace this one in a compacted topic.
    pub(super) fn newer_values<'a>(&'a self, old: &'a Record) -> impl Iterator<Item = &'a Record> {
        let candidates: &[Record] = if self.is_compacted { &self.records } else { &[] };
        candidates
            .iter()
            .filter(|record| record.offset > old.offset && record.key == old.key && record.is_committed())
    }
}
