//! The summaries of one cluster: when they are loaded, verified, discarded and saved.

use std::collections::BTreeMap;
use std::thread;

use milepost_client::Fetched;
use milepost_model::{Offset, PartitionIndex, Timestamp, TopicId};
use parking_lot::Mutex;

use super::cache::Cache;
use super::summary::{Landmark, Statistics, Summary};

/// The last batch of a summary is verified after this long without an answer of its log.
const UNVERIFIED_PAUSE_MS: u64 = 5_000;
/// A process looks for a compaction at this interval.
const COMPACTION_CHECK_INTERVAL_MS: u64 = 300_000;
/// A process first saves a summary after this much new log, and then after each larger step.
const FIRST_SAVE_BYTES: usize = 256 << 10;
const NEXT_SAVE_BYTES: usize = 4 << 20;
/// With fewer records for each entry, the log is read about as quickly as its summary.
const SAVED_RECORDS_PER_ENTRY_MIN: usize = 4;
/// A round of this size is worth several threads.
const PARALLEL_BYTES_MIN: usize = 1 << 20;
const THREADS_MAX: usize = 4;

/// What all summaries rest on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Premises {
    pub(super) cluster_id: Option<String>,
    pub(super) topic_id: Option<TopicId>,
    pub(super) offsets_retention_ms: Option<i64>,
}

/// A summary in use.
#[derive(Debug)]
struct Entry {
    summary: Summary,
    verified_at: Option<Timestamp>,
    compaction_checked_at: Option<Timestamp>,
    /// The landmarks that the log has yet to show, the next one last. Until then the summary is not used.
    unconfirmed: Vec<Landmark>,
    /// How much more log makes the summary worth saving.
    bytes_until_save: usize,
}

/// Batches, and the offset from which they were fetched.
pub(super) type Arrival = (Offset, Fetched);

#[derive(Debug, Default)]
pub(super) struct Summaries {
    premises: Premises,
    entries: BTreeMap<PartitionIndex, Entry>,
    cache: Option<Cache>,
    seed: u128,
    /// How often the log may have been truncated or replaced.
    pub(super) generation: u64,
}

impl Summaries {
    pub(super) fn new(cache: Option<Cache>, seed: u128) -> Self {
        Self { cache, seed, ..Self::default() }
    }

    /// Discards all summaries if they rest on other premises.
    pub(super) fn set_premises(&mut self, premises: Premises) {
        if premises != self.premises && !self.entries.is_empty() {
            self.entries.clear();
            self.generation += 1;
        }
        self.premises = premises;
    }

    fn cache_key(&self, partition: PartitionIndex) -> String {
        format!("{:?} {partition}", self.premises)
    }

    /// Provides a summary from memory or the cache, or an empty one, and decides whether to verify it.
    /// Returns for how long it has not been continued, if it needs to be verified.
    pub(super) fn open(&mut self, partition: PartitionIndex, now: Timestamp) -> Option<u64> {
        if !self.entries.contains_key(&partition) {
            let entry = self.load(partition).unwrap_or_else(|| self.new_entry(partition, now));
            self.entries.insert(partition, entry);
        }
        let entry = self.entries.get_mut(&partition)?;
        let last_batch = entry.summary.statistics.last_batch?;

        // A clock that was set back counts as time that has passed.
        let age_ms = |time: Timestamp| now.0.abs_diff(time.0);
        let pause_ms = age_ms(entry.summary.read_at);
        let is_verified =
            entry.verified_at.is_some_and(|time| age_ms(time).min(pause_ms) < UNVERIFIED_PAUSE_MS);
        let may_be_compacted =
            entry.compaction_checked_at.is_none_or(|time| age_ms(time) >= COMPACTION_CHECK_INTERVAL_MS);
        if is_verified && !may_be_compacted {
            return None;
        }

        if entry.unconfirmed.is_empty() {
            if may_be_compacted {
                entry.unconfirmed.extend(entry.summary.statistics.first_replaced);
                entry.compaction_checked_at = Some(now);
            }
            entry.unconfirmed.push(last_batch);
        }
        Some(pause_ms)
    }

    fn load(&self, partition: PartitionIndex) -> Option<Entry> {
        let bytes = self.cache.as_ref()?.read(&self.cache_key(partition))?;
        Some(Entry::new(Summary::load(&bytes, self.seed)?, None))
    }

    fn new_entry(&self, partition: PartitionIndex, now: Timestamp) -> Entry {
        Entry::new(Summary::new(partition, self.premises.offsets_retention_ms, now, self.seed), Some(now))
    }

    /// Begins a partition again.
    pub(super) fn discard(&mut self, partition: PartitionIndex, now: Timestamp) {
        self.entries.insert(partition, self.new_entry(partition, now));
    }

    /// Returns the next landmark to look for.
    pub(super) fn unconfirmed(&self, partition: PartitionIndex) -> Option<Landmark> {
        self.entries.get(&partition)?.unconfirmed.last().copied()
    }

    /// Takes what the log has at that landmark.
    pub(super) fn confirm(&mut self, partition: PartitionIndex, found: Option<&Fetched>, now: Timestamp) {
        let Some(entry) = self.entries.get_mut(&partition) else { return };
        let Some(landmark) = entry.unconfirmed.pop() else { return };
        let is_there = found.is_some_and(|fetched| fetched.batches().any(|batch| landmark.is_in(&batch)));
        if !is_there {
            let is_only_compacted = Some(landmark) == entry.summary.statistics.first_replaced;
            if !is_only_compacted {
                self.generation += 1;
            }
            // Only a new reading makes room. The memory still has the events that matter.
            if !is_only_compacted || entry.summary.is_crowded() {
                self.discard(partition, now);
                return;
            }
            // The recorder passes over the batches that it has seen, so its events stay.
            entry.summary.statistics = Statistics::default();
            entry.bytes_until_save = FIRST_SAVE_BYTES;
        }

        if entry.unconfirmed.is_empty() {
            entry.verified_at = Some(now);
        }
    }

    /// Returns a summary, unless it waits for its verification.
    pub(super) fn get(&self, partition: PartitionIndex) -> Option<&Summary> {
        let entry = self.entries.get(&partition)?;
        if entry.unconfirmed.is_empty() { Some(&entry.summary) } else { None }
    }

    /// Notes that the log has answered a Fetch from this offset.
    pub(super) fn note_answer(&mut self, partition: PartitionIndex, from: Offset, now: Timestamp) {
        if let Some(entry) = self.entries.get_mut(&partition)
            && entry.continues_at(from)
        {
            entry.summary.read_at = now;
        }
    }

    /// Begins a summary again at the start of its log, if its position is outside the log.
    pub(super) fn fit(&mut self, partition: PartitionIndex, start: Offset, end: Offset, now: Timestamp) {
        let Some(summary) = self.get(partition) else { return };
        if (start..=end).contains(&summary.statistics.next) {
            return;
        }
        if summary.statistics.last_batch.is_some() {
            self.discard(partition, now);
        }
        if let Some(entry) = self.entries.get_mut(&partition) {
            entry.summary.statistics.next = start;
        }
    }

    /// Gives each summary the batches that continue it.
    pub(super) fn take(&mut self, arrivals: &BTreeMap<PartitionIndex, Arrival>, now: Timestamp) {
        let all_entries: usize =
            self.entries.values().map(|entry| entry.summary.statistics.ledger.entries).sum();
        let mut jobs = Vec::new();
        for (partition, entry) in &mut self.entries {
            if let Some((from, fetched)) = arrivals.get(partition)
                && entry.continues_at(*from)
            {
                let ledger = &mut entry.summary.statistics.ledger;
                ledger.entries_elsewhere = all_entries - ledger.entries;
                jobs.push((entry, fetched));
            }
        }

        let bytes: usize = jobs.iter().map(|(_, fetched)| fetched.size_bytes()).sum();
        let mut thread_count = 1;
        if bytes >= PARALLEL_BYTES_MIN {
            let processors = thread::available_parallelism().map_or(1, usize::from);
            thread_count = processors.min(jobs.len()).min(THREADS_MAX);
        }
        let jobs = Mutex::new(jobs);
        let next_job = || jobs.lock().pop();
        let work = || {
            while let Some((entry, fetched)) = next_job() {
                let new_bytes = entry.summary.take(fetched.batches(), now);
                entry.bytes_until_save = entry.bytes_until_save.saturating_sub(new_bytes);
            }
        };
        thread::scope(|scope| {
            for _ in 1..thread_count {
                scope.spawn(work);
            }
            work();
        });
    }

    /// Saves the summaries that have grown enough.
    pub(super) fn save(&mut self) {
        let Some(cache) = &self.cache else { return };
        let mut due = Vec::new();
        for (partition, entry) in &mut self.entries {
            let ledger = &entry.summary.statistics.ledger;
            let is_useful =
                ledger.records >= ledger.entries * SAVED_RECORDS_PER_ENTRY_MIN && ledger.left_out() == 0;
            if entry.bytes_until_save == 0 && is_useful {
                entry.bytes_until_save = NEXT_SAVE_BYTES;
                due.push(*partition);
            }
        }
        if due.is_empty() {
            return;
        }

        // A container often has no writable home folder. That costs only time, so it is worth no message.
        for partition in due {
            _ = cache.write(&self.cache_key(partition), &self.entries[&partition].summary.save());
        }
        _ = cache.trim();
    }
}

impl Entry {
    fn new(summary: Summary, verified_at: Option<Timestamp>) -> Self {
        Self {
            summary,
            verified_at,
            compaction_checked_at: verified_at,
            unconfirmed: Vec::new(),
            bytes_until_save: FIRST_SAVE_BYTES,
        }
    }

    fn continues_at(&self, from: Offset) -> bool {
        from <= self.summary.statistics.next
    }
}
