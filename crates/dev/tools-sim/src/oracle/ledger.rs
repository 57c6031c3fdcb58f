//! What was produced to a topic, and what its consumers have processed.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::operator::Machine;

/// Who has changed a committed offset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Author {
    Consumer,
    Milepost(Machine),
    OtherTool,
    /// The offset has expired, or has gone with its group.
    Cluster,
}

/// A new committed offset, or with `None` its end.
pub(crate) struct Commit {
    pub(crate) time_ms: i64,
    pub(crate) partition: i32,
    pub(crate) offset: Option<i64>,
    pub(crate) author: Author,
    pub(crate) log: Range<i64>,
}

impl Commit {
    pub(super) fn usable_offset(&self) -> Option<i64> {
        self.offset.filter(|offset| *offset <= self.log.end)
    }
}

/// A commit that has taken the group past some offset.
pub(super) struct Passage<'a> {
    /// `None` for the first commit in the partition.
    pub(super) before: Option<&'a Commit>,
    pub(super) commit: &'a Commit,
}

impl Passage<'_> {
    /// The usable offset from which the group has come.
    pub(super) fn start(&self) -> Option<i64> {
        self.before?.usable_offset()
    }
}

/// The offsets that the broker has given to a member.
pub(crate) struct Fetch {
    pub(crate) time_ms: i64,
    pub(crate) partition: i32,
    pub(crate) offsets: Range<i64>,
}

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
    pub(crate) timestamp_ms: i64,
    /// When its transaction was committed, or else when it arrived. `None` if it is open or aborted.
    pub(crate) committed_ms: Option<i64>,
    pub(crate) is_aborted: bool,
    /// No command could have saved the record, or its loss has been judged already.
    pub(crate) is_written_off: bool,
    /// The operator has asked that the consumer gets the record after this time, so no plan excuses a loss.
    pub(crate) owed_since_ms: Option<i64>,
    pub(crate) deliveries: Vec<Delivery>,
    /// When a member that had processed it first committed.
    pub(crate) finished_ms: Option<i64>,
    /// How often a member has processed it, and then lost the partition before a commit.
    pub(crate) abandoned: usize,
}

impl Record {
    pub(crate) fn is_committed(&self) -> bool {
        self.committed_ms.is_some()
    }

    pub(super) fn was_finished_before(&self, time_ms: i64) -> bool {
        !self.was_sent_again() && self.finished_ms.is_some_and(|finished_ms| finished_ms < time_ms)
    }

    pub(super) fn was_sent_again(&self) -> bool {
        self.deliveries.iter().any(|delivery| delivery.offset != self.offset)
    }

    pub(crate) fn was_processed_before(&self, time_ms: i64) -> bool {
        self.deliveries.first().is_some_and(|first| first.time_ms < time_ms)
    }
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) topic: String,
    pub(crate) is_compacted: bool,
    pub(crate) has_short_retention: bool,
    /// Whether somebody has deleted records that the group had not read.
    pub(crate) has_lost_records: bool,
    /// Whether the group has read an earlier topic of this name.
    pub(crate) is_recreated: bool,
    /// In the order of their arrival.
    pub(crate) records: Vec<Record>,
    pub(crate) fallbacks: Vec<Fallback>,
    pub(crate) commits: Vec<Commit>,
    pub(crate) fetches: Vec<Fetch>,
    /// When each member was in the group, by its id.
    pub(crate) stays_ms: BTreeMap<String, Range<i64>>,
}

impl Ledger {
    pub(super) fn records_in(&self, partition: i32) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(move |record| record.partition == partition)
    }

    pub(crate) fn commits_in(&self, partition: i32) -> Vec<&Commit> {
        self.commits.iter().filter(|commit| commit.partition == partition).collect()
    }

    pub(super) fn passages(&self, partition: i32, offset: i64) -> Vec<Passage<'_>> {
        let is_past = |commit: &Commit| commit.usable_offset().is_some_and(|usable| offset < usable);
        let mut passages = Vec::new();
        let mut before = None;
        for commit in self.commits_in(partition) {
            if is_past(commit) && !before.is_some_and(is_past) {
                passages.push(Passage { before, commit });
            }
            before = Some(commit);
        }
        passages
    }

    /// The last usable offset that the group had before this time.
    pub(super) fn last_offset_before(&self, partition: i32, time_ms: i64) -> Option<i64> {
        let commits = self.commits.iter().filter(|commit| commit.partition == partition);
        commits.rev().filter(|commit| commit.time_ms < time_ms).find_map(Commit::usable_offset)
    }

    pub(super) fn has_commit_without_member_since(&self, since_ms: i64) -> bool {
        let has_member = |commit: &Commit| self.stays_ms.values().any(|stay| stay.contains(&commit.time_ms));
        let mut commits = self.commits.iter().filter(|commit| commit.author != Author::Cluster);
        commits.any(|commit| commit.time_ms >= since_ms && !has_member(commit))
    }

    pub(super) fn was_fetched(&self, partition: i32, offset: i64, until_ms: i64) -> bool {
        let mut fetches = self.fetches.iter().filter(|fetch| fetch.time_ms <= until_ms);
        fetches.any(|fetch| fetch.partition == partition && fetch.offsets.contains(&offset))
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
        self.write_off_deleted(&first_owed);
    }

    pub(crate) fn write_off_deleted(&mut self, log_starts: &[i64]) {
        for record in &mut self.records {
            record.is_written_off |= record.offset < log_starts[record.partition as usize];
        }
    }

    /// Demands that the consumer gets these records after this time, whatever a plan says.
    pub(crate) fn owe(&mut self, since_ms: i64, is_owed: impl Fn(&Record) -> bool) {
        for record in self.records.iter_mut().filter(|record| is_owed(record)) {
            record.owed_since_ms = Some(since_ms);
        }
    }

    /// The team deploys a consumer that can process every record.
    pub(crate) fn mend_consumer(&mut self) {
        for record in &mut self.records {
            record.is_bad = false;
        }
    }

    /// Closes the account of the records that have been judged. Returns how many of them were passed unread.
    pub(crate) fn close(&mut self, until_ms: i64) -> usize {
        let mut missed = 0;
        for record in self.records.iter_mut().filter(|record| record.arrived_ms <= until_ms) {
            record.owed_since_ms = None;
            // The team has mended its consumer, so a later replay passes the record.
            record.is_bad = false;
            if record.is_committed() && (record.deliveries.is_empty() || record.was_sent_again()) {
                record.is_written_off = true;
                missed += 1;
            }
        }
        missed
    }

    /// The offset after the record that a consumer has processed last.
    pub(super) fn last_position(&self, partition: i32) -> i64 {
        let deliveries = self.records_in(partition).flat_map(|record| &record.deliveries);
        deliveries
            .max_by_key(|delivery| (delivery.time_ms, delivery.offset))
            .map_or(0, |last| last.offset + 1)
    }

    /// Whether the consumer's commits until this time leave some of these offsets out. They may be markers.
    pub(super) fn may_lack(&self, partition: i32, offsets: Range<i64>, time_ms: i64) -> bool {
        let inside = self.records_in(partition).filter(|record| offsets.contains(&record.offset));
        let finished = inside.filter(|record| record.was_finished_before(time_ms)).count();
        (finished as i64) < offsets.end - offsets.start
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
        Some(self.waiting().next()?.arrived_ms)
    }

    /// The same, without the records that a skip has left behind the committed offset.
    pub(crate) fn oldest_ahead_ms(&self) -> Option<i64> {
        let is_ahead = |record: &&Record| {
            let last = self.commits.iter().rfind(|commit| commit.partition == record.partition);
            last.and_then(Commit::usable_offset).is_none_or(|committed| committed <= record.offset)
        };
        Some(self.waiting().find(is_ahead)?.arrived_ms)
    }

    fn waiting(&self) -> impl Iterator<Item = &Record> {
        let waits = |record: &&Record| record.deliveries.is_empty() && !record.is_written_off;
        self.records.iter().filter(waits).filter(|record| self.is_needed(record))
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
