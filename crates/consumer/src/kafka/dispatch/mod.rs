//! Decides which work may be handed out, what follows when it comes back, and what to commit. It has no clock
//! or socket.
//!
//! Each assigned partition has a *lane*, which holds the state of that assignment. Each record becomes a
//! *job*, which is in one of four places: waiting in its lane behind another job of its key, ready to be
//! handed out, in work, or delayed until a retry. A job's *lease* names the assignment that it came from,
//! which may have ended by the time that the work is back. With a database, a job without a record stands for
//! a transaction that only claims, moves or reads back the partition's row.
//!
//! This file takes partitions and records in. `take` hands work out, `returns` takes it back, and `progress`
//! says what to commit. Every queue is bounded by the windows of the tracker: a job has a token, or is the
//! only job of its partition.

mod lane;
mod progress;
mod returns;
mod take;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use rdkafka::message::{Message, OwnedMessage};

use lane::{Committed, Job, Lane, Phase, WHOLE_PARTITION};
pub(crate) use lane::{Delivered, Fingerprint, Lease, Row, size_bytes};
pub(super) use progress::CommitEntry;
pub(super) use returns::Letter;
pub(crate) use take::{Advance, Chunk};

use super::done::{Done, MAX_METADATA_BYTES};
use super::error::Error;
use super::options::{Options, Order};
use super::settings::{Deadlines, PositionStore};
use super::status::Status;
use crate::window::Window;
use crate::{Partition, Refused, Tracker};

/// Where an assignment begins.
pub(super) struct Located {
    pub(super) lease: Lease,
    pub(super) offset: i64,
    /// The metadata of the offset, if that came from the group.
    pub(super) metadata: Option<String>,
    /// The records after the offset that earlier owners have finished.
    pub(super) done: Done,
    /// A record before the offset that the client reads first, to see that the log still has it.
    pub(super) to_check: Option<Fingerprint>,
}

impl Located {
    /// A start about which the group knows nothing.
    pub(super) fn at(lease: Lease, offset: i64) -> Self {
        Self { lease, offset, metadata: None, done: Done::default(), to_check: None }
    }
}

/// How much a partition may take in at the moment.
pub(super) struct Room {
    pub(super) partition: Partition,
    pub(super) records: usize,
    /// What is left of the bytes that are reserved for this partition.
    pub(super) reserved_bytes: usize,
}

pub(crate) struct Dispatch {
    tracker: Tracker,
    pub(crate) totals: Status,
    /// `None` while the consumer runs. Once it is to stop, this holds the first error, or `Ok`.
    pub(super) outcome: Option<Result<(), Error>>,
    /// The deadlines of `stop_within`.
    pub(super) stop_by: Option<Deadlines>,
    pub(crate) options: Options,
    pub(super) dead_letter_topic: Option<Arc<str>>,
    /// The dead letters that the polling thread has yet to send. Their records count as in work until they
    /// are written.
    pub(super) letters: Vec<Letter>,
    /// Whether a worker waits for a batch to fill.
    pub(super) has_batch_waiters: bool,
    pub(super) max_metadata_bytes: usize,
    /// Whether a topic may have been created again since the consumer looked its starts up.
    pub(super) has_deleted_offsets: bool,
    /// Whether the caller's database has no usable table of last records, or the caller does not write it.
    pub(crate) lacks_last_records: bool,
    /// Whether any work was finished since the last look for stuck partitions.
    has_finished_work: bool,
    group: Arc<str>,
    store: PositionStore,
    lanes: BTreeMap<Partition, Lane>,
    /// The jobs that a worker may take, in their order.
    ready: VecDeque<Job>,
    /// The jobs that wait for a retry, by the time when they are due. The partition and offset make the key
    /// unique.
    delayed: BTreeMap<(Instant, Partition, Option<i64>), Job>,
    /// Hashes the keys of records, for `Order::Key`.
    key_hasher: RandomState,
}

impl Dispatch {
    pub(super) fn new(group: Arc<str>, options: Options, store: PositionStore) -> Self {
        Self {
            tracker: Tracker::new(options.window),
            totals: Status::default(),
            outcome: None,
            stop_by: None,
            options,
            dead_letter_topic: None,
            letters: Vec::new(),
            has_batch_waiters: false,
            max_metadata_bytes: MAX_METADATA_BYTES,
            has_deleted_offsets: false,
            lacks_last_records: false,
            has_finished_work: false,
            group,
            store,
            lanes: BTreeMap::new(),
            ready: VecDeque::new(),
            delayed: BTreeMap::new(),
            key_hasher: RandomState::new(),
        }
    }

    /// Tells the consumer to stop. An error replaces an earlier `Ok`, but nothing replaces the first error.
    pub(crate) fn stop(&mut self, outcome: Result<(), Error>) {
        if !self.has_failed() {
            self.outcome = Some(outcome);
        }
    }

    /// Whether the consumer stops because of an error.
    fn has_failed(&self) -> bool {
        matches!(self.outcome, Some(Err(_)))
    }

    /// The lane of a lease, unless its assignment has ended. The partition may have a new lane by then, from
    /// a later assignment.
    fn lane(&mut self, lease: &Lease) -> Option<&mut Lane> {
        self.lanes.get_mut(&lease.partition).filter(|lane| lane.lease.is_same_assignment(lease))
    }

    /// Begins an assignment of a partition, and ends an earlier one.
    pub(super) fn assign(&mut self, partition: &Partition, now: Instant) {
        self.revoke(partition);
        let phase = if self.store == PositionStore::Group { Phase::Locating } else { Phase::Claiming };
        let lane = Lane::new(partition, phase, now);
        // With a database, the position is unknown until a transaction of the caller has claimed the row.
        if phase == Phase::Claiming {
            self.ready.push_back(Job { lease: lane.lease.clone(), record: None, due: now });
        }
        self.lanes.insert(partition.clone(), lane);
    }

    /// The assignments that wait for a seek, each with its database row, if it has one.
    pub(super) fn to_locate(&self) -> Vec<(Lease, Option<Row>)> {
        let waiting = self.lanes.values().filter(|lane| lane.phase == Phase::Locating);
        waiting.map(|lane| (lane.lease.clone(), lane.row)).collect()
    }

    /// Begins to read a partition that the client has sought. Unless the group has that offset, the next
    /// commit writes it.
    pub(super) fn located(&mut self, located: Located, now: Instant) {
        let Located { lease, offset, metadata, done, to_check } = located;
        // The assignment may have ended, or begun to drain, during the lookup.
        let Some(lane) = self.lane(&lease) else { return };
        if lane.phase != Phase::Locating {
            return;
        }

        lane.phase = Phase::Reading;
        lane.was_located = true;
        lane.committed = metadata.map(|metadata| Committed { offset, metadata });
        lane.inherited = done;
        lane.to_check = to_check;
        self.tracker.assign(&lease.partition, Some(offset));
        self.schedule_read_back(&lease.partition, now);
    }

    /// The lowest offset that a partition may deliver next, if it is being read.
    pub(super) fn expected(&self, partition: &Partition) -> Option<i64> {
        let lane = self.lanes.get(partition)?;
        if lane.phase != Phase::Reading {
            return None;
        }
        if let Some(record) = lane.to_check {
            return Some(record.offset);
        }
        self.tracker.window(partition)?.expected()
    }

    /// The room of each partition that is being read, and the bytes that any of them may take beyond its
    /// reserve.
    ///
    /// Half of the limit is reserved in equal parts, so that a stuck partition cannot starve the others.
    pub(super) fn rooms(&self) -> (Vec<Room>, usize) {
        let limit_bytes = self.options.max_bytes;
        let partition_count = self.lanes.len().max(1);
        // The reader takes a record of any size while one byte is free. So even under a tiny limit, each
        // partition can hold a record.
        let reserve_bytes = (limit_bytes / 2 / partition_count).max(1);
        // A reserve counts as taken even while its partition does not use it.
        let taken_bytes: usize = self.lanes.values().map(|lane| lane.held_bytes.max(reserve_bytes)).sum();
        let common_bytes = limit_bytes.saturating_sub(taken_bytes);

        let mut rooms = Vec::new();
        for (partition, lane) in &self.lanes {
            if lane.is_truncated {
                // The next record only tells where the log continues, so even a full window has room for it.
                rooms.push(Room { partition: partition.clone(), records: 1, reserved_bytes: 1 });
            } else if lane.phase == Phase::Reading {
                rooms.push(Room {
                    partition: partition.clone(),
                    records: self.tracker.room(partition),
                    reserved_bytes: reserve_bytes.saturating_sub(lane.held_bytes),
                });
            }
        }
        (rooms, common_bytes)
    }

    /// Registers a fetched record with the tracker, and queues a job for it. Stops the consumer if the
    /// tracker refuses the record.
    pub(super) fn deliver(&mut self, partition: &Partition, message: OwnedMessage, now: Instant) {
        let Some(lane) = self.lanes.get_mut(partition) else { return };
        if lane.is_truncated {
            self.stop_at_new_record(partition, message.offset());
            return;
        }
        // A failed batch may have restarted the partition since the poll. The seek then fetches the record
        // again.
        if lane.phase != Phase::Reading {
            return;
        }

        let identity = (message.offset(), message.timestamp());
        if let Some(known) = lane.to_check.take() {
            if known.offset == message.offset() {
                lane.last_delivered = Some(identity);
                if known != Fingerprint::new(&message) {
                    self.freeze(partition);
                    self.stop(Err(Error::Truncated { partition: partition.clone() }));
                }
                return;
            }
            if known.offset < message.offset() {
                let text = format!(
                    "{partition} no longer has a record at offset {}; unless the topic is compacted, check whether its log was truncated",
                    known.offset
                );
                self.totals.alarm(text, now);
            }
        }

        let token = match self.tracker.deliver(partition, message.offset(), None, now) {
            Ok(token) => token,
            // A rebalance pauses the client, which may repeat the record that it was returning at that
            // moment.
            Err(Refused::Overlap { .. }) if lane.last_delivered == Some(identity) => return,
            Err(refused) => {
                self.freeze(partition);
                let error = match refused {
                    Refused::Overlap { offset, expected } => {
                        Error::WentBack { partition: partition.clone(), offset, expected }
                    }
                    other => Error::Thread(format!("{partition}: {other}")),
                };
                self.stop(Err(error));
                return;
            }
        };
        lane.last_delivered = Some(identity);

        // The commit of an earlier owner may list the record as finished. No worker sees it then.
        let time_ms = message.timestamp().to_millis().unwrap_or_default();
        let is_finished = lane.inherited.advance_to(message.offset(), time_ms);
        if is_finished {
            token.finish();
            return;
        }

        lane.held_bytes += size_bytes(&message);
        let key = match self.options.order {
            Order::Any => None,
            Order::Key => message.key().map(|key| self.key_hasher.hash_one(key)),
            Order::Partition => WHOLE_PARTITION,
        };
        let lease = Lease { key, ..lane.lease.clone() };
        let record = Delivered {
            message: Arc::new(message),
            token,
            attempt: 1,
            temporary_failures: 0,
            shares_batch: false,
        };
        self.enqueue(Job { lease, record: Some(record), due: now });
    }

    /// Notes that the member's own client has returned a record of a partition that is being read.
    pub(super) fn note_client_record(&mut self, partition: &Partition) {
        if let Some(lane) = self.lanes.get_mut(partition)
            && lane.phase == Phase::Reading
        {
            lane.has_client_position = true;
        }
    }

    /// Freezes each partition whose position the client has lost, which is its only sign of a truncation.
    ///
    /// librdkafka then seeks to the first new record by itself. That also drops the surviving records that it
    /// has fetched ahead, and their offsets would look like a gap. Only that new record reveals where the log
    /// continues, so the consumer stops when it comes.
    pub(super) fn find_truncations(&mut self, client_positions: &[(Partition, Option<i64>)], now: Instant) {
        for (partition, position) in client_positions {
            let Some(lane) = self.lanes.get(partition) else { continue };
            if position.is_none() && lane.has_client_position && !lane.is_truncated {
                self.freeze(partition);
                let text = format!(
                    "the log of {partition} was truncated; the consumer reads no further there, and stops at the first new record; \
                     check its position before a restart, which may skip records"
                );
                self.totals.alarm(text, now);
            }
        }
    }

    pub(super) fn is_truncated(&self, partition: &Partition) -> bool {
        self.lanes.get(partition).is_some_and(|lane| lane.is_truncated)
    }

    /// Hands out and commits nothing more of a partition whose log has gone back, because its position can no
    /// longer be trusted.
    fn freeze(&mut self, partition: &Partition) {
        if let Some(lane) = self.lanes.get_mut(partition) {
            lane.is_truncated = true;
        }
        self.drain(partition);
    }

    /// Stops the consumer at the first record that the client has returned after a truncation.
    fn stop_at_new_record(&mut self, partition: &Partition, offset: i64) {
        let error = match self.tracker.window(partition).and_then(Window::expected) {
            Some(expected) if offset < expected => {
                Error::WentBack { partition: partition.clone(), offset, expected }
            }
            // The log has lost only records that the client had fetched ahead.
            _ => Error::Truncated { partition: partition.clone() },
        };
        self.stop(Err(error));
    }

    /// Makes a job ready, or lets it wait if another job of its key is ahead of it.
    fn enqueue(&mut self, job: Job) {
        if let Some(key) = job.lease.key
            && let Some(lane) = self.lane(&job.lease)
        {
            let queue = lane.key_queues.entry(key).or_default();
            if queue.ahead > 0 {
                queue.waiting.push_back(job);
                return;
            }
            // No job of this key is out, so this one goes first, and later ones wait for it.
            queue.ahead = 1;
        }
        self.ready.push_back(job);
    }

    /// With a database, gives an idle partition a job without a record, unless its position was read back
    /// from its row.
    ///
    /// A driver may report a rollback as a commit, so the group gets only positions that a later statement
    /// has found in the row. A busy partition needs no such job, because its next batch reads the row back.
    fn schedule_read_back(&mut self, partition: &Partition, now: Instant) {
        let Some(lane) = self.lanes.get(partition) else { return };
        // Only a partition that is claimed in a database has a row to read back.
        if lane.row.is_none() {
            return;
        }
        let Some(position) = self.position(partition) else { return };

        let is_idle = lane.in_work == 0 && lane.key_queues.is_empty();
        let is_read_back = lane.read_back.is_some_and(|offset| offset >= position);
        if is_idle && !is_read_back {
            self.enqueue(Job { lease: lane.lease.clone(), record: None, due: now });
        }
    }

    /// The offset before which all records of a partition are finished, if the tracker knows it.
    fn position(&self, partition: &Partition) -> Option<i64> {
        self.tracker.status(partition)?.position
    }

    /// Drops the jobs of a partition that no worker has taken. Workers that hold its jobs learn that the
    /// assignment is ending.
    pub(super) fn drain(&mut self, partition: &Partition) {
        let Some(lane) = self.lanes.get_mut(partition) else { return };
        lane.phase = Phase::Draining;
        lane.lease.ending.store(true, Ordering::Release);

        // Keeps the jobs of other partitions, and releases the bytes of each job that is dropped.
        let mut keep_or_release = |job: &Job| {
            if job.lease.partition != *partition {
                return true;
            }
            if let Some(record) = &job.record {
                lane.held_bytes -= size_bytes(&*record.message);
            }
            false
        };
        for (_, mut queue) in lane.key_queues.drain() {
            queue.waiting.retain(&mut keep_or_release);
        }
        self.ready.retain(&mut keep_or_release);
        self.delayed.retain(|_, job| keep_or_release(job));
    }

    /// Ends the assignment of a partition. Work that comes back later no longer moves its position.
    pub(super) fn revoke(&mut self, partition: &Partition) {
        self.drain(partition);
        self.lanes.remove(partition);
        self.tracker.revoke(partition);
    }
}
