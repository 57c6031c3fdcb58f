//! What was produced to a topic, and what its consumers have processed.

/// A consumer has processed a record. A record that was sent again has another offset than at first.
#[derive(Clone, Copy)]
pub(crate) struct Delivery {
    pub(crate) time_ms: i64,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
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
    /// The story has made the consumer lose it, and no command has claimed to prevent or repair that.
    pub(crate) is_written_off: bool,
    pub(crate) deliveries: Vec<Delivery>,
    /// How often a member has processed it, and then lost the partition before a commit.
    pub(crate) abandoned: usize,
}

impl Record {
    pub(crate) fn is_committed(&self) -> bool {
        self.committed_ms.is_some()
    }
}

pub(crate) struct Ledger {
    pub(crate) topic: String,
    pub(crate) is_compacted: bool,
    /// In the order of their arrival.
    pub(crate) records: Vec<Record>,
}

impl Ledger {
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
        let oldest = self.records.iter().find(|record| record.deliveries.is_empty() && !record.is_aborted)?;
        Some(oldest.arrived_ms)
    }

    /// The records that replace this one in a compacted topic.
    pub(super) fn newer_values<'a>(&'a self, old: &'a Record) -> impl Iterator<Item = &'a Record> {
        let candidates: &[Record] = if self.is_compacted { &self.records } else { &[] };
        candidates.iter().filter(|record| record.offset > old.offset && record.key == old.key)
    }
}
