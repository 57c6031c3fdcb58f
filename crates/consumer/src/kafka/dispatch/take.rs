//! Hands out records and batches.
//!
//! A *lane* is the state of one assignment of one partition. Of the jobs that share a key, only the first is
//! in the queue `ready`. The others wait in their lane, but a batch may take them along, because it keeps
//! their order.
//!
//! A *job* is a record to process, and its *lease* names the assignment that it came from. With a database, a
//! *chunk* is the work of one transaction, and a job without a record only claims, moves or reads back the
//! *row* that holds the partition's position.

use std::time::Instant;

use rdkafka::Message;

use super::Dispatch;
use super::lane::{Delivered, Job, Lease, Row};
use crate::Partition;

/// The work of one database transaction of the caller.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) lease: Lease,
    pub(crate) records: Vec<Delivered>,
    /// How the transaction moves the partition's row. `None` if it claims the row instead.
    pub(crate) advance: Option<Advance>,
}

/// A conditional write of a partition's row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Advance {
    /// The row as it must be, or the database refuses the write.
    pub(crate) expected: Row,
    /// The offset to write into the row.
    pub(crate) next_offset: i64,
}

impl Dispatch {
    /// How many more records may be in work. That is none while the consumer is paused or stopping.
    fn free_places(&self) -> usize {
        if self.totals.is_paused || self.outcome.is_some() {
            return 0;
        }
        self.options.max_in_work.saturating_sub(self.totals.records_in_work)
    }

    /// How many workers could find a job.
    pub(crate) fn available(&self) -> usize {
        match self.outcome {
            // A stopping consumer has no free places, but it still hands out the jobs that read its rows
            // back.
            Some(_) => self.ready.len(),
            None => self.ready.len().min(self.free_places()),
        }
    }

    /// Whether the polling thread should not wait for its next tick, because the ready jobs run low or a dead
    /// letter is to be sent.
    pub(crate) fn needs_poller(&self) -> bool {
        // The ready jobs should be enough to replace all records in work, and to fill one batch.
        let enough_jobs = self.totals.records_in_work.max(self.options.batch_records());
        self.ready.len() <= enough_jobs || !self.letters.is_empty()
    }

    /// Moves the delayed jobs that are due into the ready queue.
    pub(crate) fn release_delayed(&mut self, now: Instant) {
        let mut due_jobs = Vec::new();
        while let Some(earliest) = self.delayed.first_entry()
            && earliest.get().due <= now
        {
            due_jobs.push(earliest.remove());
        }
        if due_jobs.is_empty() {
            return;
        }

        // A retry goes before all fresh jobs, because it holds the position back. The retries stay in the
        // order in which they fell due.
        let earlier_retries = self.ready.iter().take_while(|job| !job.is_fresh()).count();
        for (index, job) in due_jobs.into_iter().enumerate() {
            self.ready.insert(earlier_retries + index, job);
        }
    }

    /// Counts the record of a job as in work, and returns it for a worker.
    fn hand_out(&mut self, job: Job, shares_batch: bool) -> (Lease, Delivered) {
        let lane = self.lane(&job.lease).expect("a revocation removes the jobs of its lane");
        lane.in_work += 1;
        self.totals.records_in_work += 1;
        let record = job.record.expect("without a database every job has a record");
        (job.lease, Delivered { shares_batch, ..record })
    }

    /// Hands out the first ready record, if there is a place for it.
    pub(crate) fn take_record(&mut self) -> Option<(Lease, Delivered)> {
        if self.free_places() == 0 {
            return None;
        }
        let job = self.ready.pop_front()?;
        Some(self.hand_out(job, false))
    }

    /// How many jobs a batch gets with this ready one: the job itself, and the waiting jobs of its key, up to
    /// `limit` in all. The result is at least 1.
    fn run_length(&self, job: &Job, limit: usize) -> usize {
        // A retry goes alone, so that a bad record fails no good one twice.
        if !job.is_first_attempt() {
            return 1;
        }
        // A job without a key, or whose key has no queue, has no followers.
        let Some(key) = job.lease.key else { return 1 };
        let Some(lane) = self.lanes.get(&job.lease.partition) else { return 1 };
        let Some(queue) = lane.key_queues.get(&key) else { return 1 };

        let followers = queue.waiting.iter().take(limit.saturating_sub(1));
        1 + followers.take_while(|follower| follower.is_first_attempt()).count()
    }

    /// Whether a job has waited long enough for its batch to fill. A retry, or a job without a record, goes
    /// alone and need not wait.
    fn has_waited(&self, job: &Job, now: Instant) -> bool {
        !job.is_first_attempt() || now.saturating_duration_since(job.due) >= self.options.batch_wait
    }

    /// The partitions whose batch would wait in vain: they have no room for more records, and no work is out
    /// that would make some.
    fn blocked_partitions(&self) -> Vec<Partition> {
        // Without a time to wait, no batch waits at all.
        if self.options.batch_wait.is_zero() {
            return Vec::new();
        }

        let (rooms, common_bytes) = self.rooms();
        let mut blocked = Vec::new();
        for room in rooms {
            let is_full = room.records == 0 || (room.reserved_bytes == 0 && common_bytes == 0);
            if is_full && self.lanes[&room.partition].in_work == 0 {
                blocked.push(room.partition);
            }
        }
        blocked
    }

    /// Whether a ready job belongs to a partition that cannot take in more records.
    fn has_blocked_job(&self) -> bool {
        self.blocked_partitions()
            .iter()
            .any(|partition| self.ready.iter().any(|job| job.lease.partition == *partition))
    }

    /// Hands out the next batch of a consumer without a database, if it is full or should wait no longer.
    ///
    /// The records stay in the queue until their batch is complete, so a stop or a revocation never waits for
    /// half a batch.
    pub(crate) fn take_batch(&mut self, now: Instant) -> Option<Vec<(Lease, Delivered)>> {
        let full_size = self.options.batch_records();
        let limit = full_size.min(self.free_places());
        if limit == 0 {
            return None;
        }
        let first = self.ready.front()?;
        // A retry goes alone, so that a bad record fails no good one twice.
        if !first.is_first_attempt() {
            return self.take_record().map(|retry| vec![retry]);
        }

        // Plan the batch. Each ready job brings a run: itself, and the waiting jobs of its key.
        let mut run_lengths = Vec::new();
        let mut size = 0;
        for job in self.ready.iter().take_while(|job| job.is_first_attempt()) {
            let length = self.run_length(job, limit - size);
            run_lengths.push(length);
            size += length;
            if size == limit {
                break;
            }
        }

        let should_wait = size < full_size && !self.has_waited(first, now) && !self.has_blocked_job();
        if should_wait {
            self.has_batch_waiters = true;
            return None;
        }

        let jobs = self.remove_runs(&run_lengths);
        Some(jobs.into_iter().map(|job| self.hand_out(job, size > 1)).collect())
    }

    /// Removes one ready job for each length, together with the waiting jobs of its key that make up a run of
    /// that length.
    fn remove_runs(&mut self, run_lengths: &[usize]) -> Vec<Job> {
        let mut jobs = Vec::with_capacity(run_lengths.iter().sum());
        for (job, length) in self.ready.drain(..run_lengths.len()).zip(run_lengths) {
            let queue = job
                .lease
                .key
                .and_then(|key| self.lanes.get_mut(&job.lease.partition)?.key_queues.get_mut(&key));
            jobs.push(job);
            if let Some(queue) = queue {
                // The rest of the key waits until all of these jobs are back.
                let followers = length - 1;
                queue.ahead += followers;
                jobs.extend(queue.waiting.drain(..followers));
            }
        }
        jobs
    }

    /// The index of the first ready job whose chunk is full or should wait no longer. A chunk may have
    /// `limit` records.
    fn find_due_chunk(&self, limit: usize, now: Instant) -> Option<usize> {
        if limit == 0 {
            // No record may go out. An ending assignment still gets its job without records, which reads its
            // row back.
            if self.totals.is_paused {
                return None;
            }
            return self.ready.iter().position(|job| job.lease.is_ending());
        }

        let blocked = self.blocked_partitions();
        self.ready.iter().position(|job| {
            self.has_waited(job, now)
                || self.run_length(job, limit) == self.options.batch_records()
                || blocked.contains(&job.lease.partition)
        })
    }

    /// Hands out the work for the next database transaction: consecutive records of one partition, or none.
    pub(crate) fn take_chunk(&mut self, now: Instant) -> Option<Chunk> {
        let limit = self.options.batch_records().min(self.free_places());
        let Some(index) = self.find_due_chunk(limit, now) else {
            // Jobs are ready but their chunk is not due, so the polling thread must wake the worker to look
            // again.
            if !self.ready.is_empty() {
                self.has_batch_waiters = true;
            }
            return None;
        };

        let job = self.ready.remove(index)?;
        let followers = self.run_length(&job, limit) - 1;
        let Job { lease, record, .. } = job;
        let lane = self.lane(&lease).expect("a revocation removes the jobs of its lane");
        // A chunk comes back as a whole, so its lane counts it once.
        lane.in_work += 1;
        let mut records = Vec::from_iter(record);
        if let Some(key) = lease.key
            && let Some(queue) = lane.key_queues.get_mut(&key)
        {
            records.extend(queue.waiting.drain(..followers).filter_map(|job| job.record));
        }
        let row = lane.row;
        self.totals.records_in_work += records.len();

        // A chunk without records writes the current position, which may have passed the markers of
        // transactions.
        let next_offset = match records.last() {
            Some(last) => Some(last.message.offset() + 1),
            None => self.position(&lease.partition),
        };
        let advance = match (row, next_offset) {
            (Some(expected), Some(next_offset)) => Some(Advance { expected, next_offset }),
            // The partition is still to be claimed.
            _ => None,
        };
        Some(Chunk { lease, records, advance })
    }
}
