//! Hands out records and batches.

use std::time::Instant;

use rdkafka::Message;

use super::Dispatch;
use super::lane::{Delivered, Job, Lease, Row};
use crate::Partition;

/// The work of one transaction of the caller.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) lease: Lease,
    pub(crate) records: Vec<Delivered>,
    /// The row as it must be, and the offset to write into it. `None` if the partition is still to be claimed.
    pub(crate) step: Option<(Row, i64)>,
}

impl Dispatch {
    /// How many more records may be in work.
    fn free(&self) -> usize {
        let is_halted = self.totals.is_paused || self.outcome.is_some();
        if is_halted { 0 } else { self.options.max_in_work.saturating_sub(self.totals.records_in_work) }
    }

    /// How many workers could find a job.
    pub(crate) fn available(&self) -> usize {
        match self.outcome {
            // A stopping consumer still reads its rows back.
            Some(_) => self.ready.len(),
            None => self.ready.len().min(self.free()),
        }
    }

    /// Whether the polling thread should not wait for its next tick.
    pub(crate) fn needs_poller(&self) -> bool {
        self.ready.len() <= self.totals.records_in_work.max(self.options.batch_records())
            || !self.letters.is_empty()
    }

    /// For the calls that were released with the window as their only limit. Their callers may hold that many records.
    pub(crate) fn without_default_limit(&mut self) -> &mut Self {
        self.options.max_bytes.get_or_insert(usize::MAX);
        self
    }

    pub(crate) fn release_delayed(&mut self, now: Instant) {
        // A retry goes first, because it holds the position back. The one that is due the longest leads.
        let mut index = None;
        while let Some(first) = self.delayed.first_entry().filter(|first| first.get().due <= now) {
            let index =
                index.get_or_insert_with(|| self.ready.iter().take_while(|job| !job.is_fresh()).count());
            self.ready.insert(*index, first.remove());
            *index += 1;
        }
    }

    fn hand_out(&mut self, job: Job, has_company: bool) -> (Lease, Delivered) {
        self.lane(&job.lease).expect("a revocation removes the jobs of its lane").in_work += 1;
        self.totals.records_in_work += 1;
        let record = job.record.expect("without a database every job has a record");
        (job.lease, Delivered { has_company, ..record })
    }

    pub(crate) fn take_record(&mut self) -> Option<(Lease, Delivered)> {
        let is_free = self.free() > 0;
        let job = self.ready.pop_front_if(|_| is_free)?;
        Some(self.hand_out(job, false))
    }

    /// How many jobs a batch gets with this ready one: itself, and those of its key that follow it.
    fn run_length(&self, job: &Job, limit: usize) -> usize {
        let line = job.lease.key.and_then(|key| self.lanes.get(&job.lease.partition)?.lines.get(&key));
        let waiting = line.filter(|_| job.is_first_attempt()).into_iter().flat_map(|line| &line.waiting);
        1 + waiting.take(limit.saturating_sub(1)).take_while(|job| job.is_first_attempt()).count()
    }

    fn has_waited(&self, job: &Job, now: Instant) -> bool {
        !job.is_first_attempt() || now.saturating_duration_since(job.due) >= self.options.batch_wait
    }

    /// The partitions whose batch would wait in vain: they have no room, and no work is out that would make some.
    fn blocked(&self) -> Vec<Partition> {
        if self.options.batch_wait.is_zero() {
            return Vec::new();
        }
        let (rooms, common_bytes) = self.rooms();
        let full =
            rooms.into_iter().filter(|it| it.records == 0 || (it.reserved_bytes, common_bytes) == (0, 0));
        full.map(|room| room.partition).filter(|it| self.lanes[it].in_work == 0).collect()
    }

    fn is_any_blocked(&self) -> bool {
        self.blocked().iter().any(|it| self.ready.iter().any(|job| job.lease.partition == *it))
    }

    /// The records stay in the queue until their batch is complete, so a stop or a revocation never waits for half a batch.
    pub(crate) fn take_batch(&mut self, now: Instant) -> Option<Vec<(Lease, Delivered)>> {
        let limit = self.options.batch_records().min(self.free());
        let first = self.ready.front().filter(|_| limit > 0)?;
        if !first.is_first_attempt() {
            return self.take_record().map(|retry| vec![retry]);
        }
        let (mut runs, mut count) = (Vec::new(), 0);
        for job in self.ready.iter().take_while(|job| job.is_first_attempt()) {
            let length = self.run_length(job, limit - count);
            runs.push(length);
            count += length;
            if count == limit {
                break;
            }
        }
        if count < self.options.batch_records() && !self.has_waited(first, now) && !self.is_any_blocked() {
            self.is_gathering = true;
            return None;
        }
        let mut jobs = Vec::with_capacity(count);
        for (job, length) in self.ready.drain(..runs.len()).zip(runs) {
            let line =
                job.lease.key.and_then(|key| self.lanes.get_mut(&job.lease.partition)?.lines.get_mut(&key));
            jobs.push(job);
            if let Some(line) = line {
                line.ahead += length - 1;
                jobs.extend(line.waiting.drain(..length - 1));
            }
        }
        Some(jobs.into_iter().map(|job| self.hand_out(job, count > 1)).collect())
    }

    pub(crate) fn take_chunk(&mut self, now: Instant) -> Option<Chunk> {
        let (full, limit) = (self.options.batch_records(), self.options.batch_records().min(self.free()));
        let blocked = self.blocked();
        let index = self.ready.iter().position(|job| match limit {
            0 => job.lease.is_ending() && !self.totals.is_paused,
            _ => {
                self.has_waited(job, now)
                    || self.run_length(job, limit) == full
                    || blocked.contains(&job.lease.partition)
            }
        });
        self.is_gathering |= index.is_none() && !self.ready.is_empty();
        let job = self.ready.remove(index?)?;
        let length = self.run_length(&job, limit);
        let Job { lease, record, .. } = job;
        let lane = self.lane(&lease).expect("a revocation removes the jobs of its lane");
        lane.in_work += 1;
        let mut records = Vec::from_iter(record);
        if let Some(line) = lease.key.and_then(|key| lane.lines.get_mut(&key)) {
            records.extend(line.waiting.drain(..length - 1).filter_map(|job| job.record));
        }
        let row = lane.row;
        self.totals.records_in_work += records.len();
        let next_offset = match records.last() {
            Some(last) => Some(last.message.offset() + 1),
            None => self.tracker.status(&lease.partition).and_then(|status| status.position),
        };
        Some(Chunk { lease, records, step: row.zip(next_offset) })
    }
}
