//! Decides which work may be handed out, what follows when it comes back, and what to commit. It has no clock or socket.
//!
//! This file takes partitions and records in. Every queue is bounded by the windows of the tracker: a job has a token, or is the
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

pub(crate) use lane::{Delivered, Lease, Row, size_bytes};
use lane::{Job, Lane, Phase, WHOLE_PARTITION};
pub(super) use progress::Entry;
pub(super) use returns::Letter;
pub(crate) use take::Chunk;

use super::done::{Done, MAX_METADATA_BYTES};
use super::error::Error;
use super::options::{DEFAULT_MAX_BYTES, Options, Order};
use super::settings::{Deadlines, Home};
use super::status::Status;
use crate::{Partition, Refused, Tracker};

/// Where an assignment begins.
pub(super) struct Located {
    pub(super) lease: Lease,
    pub(super) offset: i64,
    /// The metadata of the offset, if that came from the group.
    pub(super) metadata: Option<String>,
    pub(super) done: Done,
}

/// What a partition may take in now.
pub(super) struct Room {
    pub(super) partition: Partition,
    pub(super) records: usize,
    pub(super) reserved_bytes: usize,
}

pub(crate) struct Dispatch {
    tracker: Tracker,
    pub(crate) totals: Status,
    /// Set once the consumer is to stop, with the first error.
    pub(super) outcome: Option<Result<(), Error>>,
    /// The deadlines of `stop_within`.
    pub(super) stop_by: Option<Deadlines>,
    pub(super) options: Options,
    pub(super) dead_letter_topic: Option<Arc<str>>,
    /// They count as in work until they are written.
    pub(super) letters: Vec<Letter>,
    /// Whether a worker waits for a batch to fill.
    pub(super) is_gathering: bool,
    pub(super) max_metadata_bytes: usize,
    /// Whether a topic may have been created again since the consumer looked its starts up.
    pub(super) has_deleted_offsets: bool,
    /// Since the last look for stuck partitions.
    has_finished_work: bool,
    group: Arc<str>,
    home: Home,
    lanes: BTreeMap<Partition, Lane>,
    ready: VecDeque<Job>,
    delayed: BTreeMap<(Instant, Partition, Option<i64>), Job>,
    keys: RandomState,
}

impl Dispatch {
    pub(super) fn new(group: Arc<str>, options: Options, home: Home) -> Self {
        Self {
            tracker: Tracker::new(options.window),
            totals: Status::default(),
            outcome: None,
            stop_by: None,
            options,
            dead_letter_topic: None,
            letters: Vec::new(),
            is_gathering: false,
            max_metadata_bytes: MAX_METADATA_BYTES,
            has_deleted_offsets: false,
            has_finished_work: false,
            group,
            home,
            lanes: BTreeMap::new(),
            ready: VecDeque::new(),
            delayed: BTreeMap::new(),
            keys: RandomState::new(),
        }
    }

    pub(super) fn stop(&mut self, outcome: Result<(), Error>) {
        if !matches!(self.outcome, Some(Err(_))) {
            self.outcome = Some(outcome);
        }
    }

    /// The lane of a lease, unless its assignment has ended.
    fn lane(&mut self, lease: &Lease) -> Option<&mut Lane> {
        self.lanes.get_mut(&lease.partition).filter(|lane| Arc::ptr_eq(&lane.lease.ending, &lease.ending))
    }

    pub(super) fn assign(&mut self, partition: &Partition, now: Instant) {
        self.revoke(partition);
        let phase = if self.home == Home::Group { Phase::Locating } else { Phase::Claiming };
        let lane = Lane::new(partition, phase, now);
        if phase == Phase::Claiming {
            self.ready.push_back(Job { lease: lane.lease.clone(), record: None, due: now });
        }
        self.lanes.insert(partition.clone(), lane);
    }

    /// The assignments that wait for a seek, with the offset in their row.
    pub(super) fn to_locate(&self) -> Vec<(Lease, Option<i64>)> {
        let waiting = self.lanes.values().filter(|lane| lane.phase == Phase::Locating);
        waiting.map(|lane| (lane.lease.clone(), lane.row.and_then(|row| row.next_offset))).collect()
    }

    /// The client has sought the offset. Unless the group has that offset, the next commit writes it.
    pub(super) fn located(&mut self, located: Located, now: Instant) {
        let Located { lease, offset, metadata, done } = located;
        let Some(lane) = self.lane(&lease).filter(|lane| lane.phase == Phase::Locating) else { return };
        lane.phase = Phase::Reading;
        lane.committed = metadata.map(|metadata| (offset, metadata));
        lane.inherited = done;
        self.tracker.assign(&lease.partition, Some(offset));
        self.check_row(&lease.partition, now);
    }

    /// The lowest offset that a partition may deliver next, if it is being read.
    pub(super) fn expected(&self, partition: &Partition) -> Option<i64> {
        self.lanes.get(partition).filter(|lane| lane.phase == Phase::Reading)?;
        self.tracker.window(partition)?.expected()
    }

    /// The room of each partition that is being read, and the bytes that any of them may take beyond its reserve.
    ///
    /// Half of the limit is reserved in equal parts, so that a stuck partition cannot starve the others.
    pub(super) fn rooms(&self) -> (Vec<Room>, usize) {
        let reading = || self.lanes.iter().filter(|(_, lane)| lane.phase == Phase::Reading);
        let limit = self.options.max_bytes.unwrap_or(DEFAULT_MAX_BYTES);
        let reserve = (limit / 2 / self.lanes.len().max(1)).max(1);
        let taken: usize = self.lanes.values().map(|lane| lane.held_bytes.max(reserve)).sum();
        let rooms = reading().map(|(partition, lane)| Room {
            partition: partition.clone(),
            records: self.tracker.room(partition),
            reserved_bytes: reserve.saturating_sub(lane.held_bytes),
        });
        (rooms.collect(), limit.saturating_sub(taken))
    }

    pub(super) fn deliver(&mut self, partition: &Partition, message: OwnedMessage, now: Instant) {
        // A failed batch may have restarted the partition since the poll. The seek then fetches the record again.
        let Some(lane) = self.lanes.get_mut(partition).filter(|lane| lane.phase == Phase::Reading) else {
            return;
        };
        let identity = Some((message.offset(), message.timestamp()));
        let token = match self.tracker.deliver(partition, message.offset(), None, now) {
            Ok(token) => token,
            // A rebalance pauses the client, which may repeat the record that it was returning at that moment.
            Err(Refused::Overlap { .. }) if identity == lane.last_delivered => return,
            Err(refused) => {
                self.drain(partition);
                let partition = partition.clone();
                return self.stop(Err(match refused {
                    Refused::Overlap { offset, expected } => Error::WentBack { partition, offset, expected },
                    other => Error::Thread(format!("{partition}: {other}")),
                }));
            }
        };
        lane.last_delivered = identity;
        if lane.inherited.pass(message.offset(), message.timestamp().to_millis().unwrap_or_default()) {
            return token.finish();
        }
        lane.held_bytes += size_bytes(&message);
        let key = match self.options.order {
            Order::Any => None,
            Order::Key => message.key().map(|key| self.keys.hash_one(key)),
            Order::Partition => WHOLE_PARTITION,
        };
        let lease = Lease { key, ..lane.lease.clone() };
        let record = Delivered {
            message: Arc::new(message),
            token,
            attempt: 1,
            temporary_failures: 0,
            has_company: false,
        };
        self.enqueue(Job { lease, record: Some(record), due: now });
    }

    fn enqueue(&mut self, job: Job) {
        if let Some((key, lane)) = job.lease.key.zip(self.lane(&job.lease)) {
            let line = lane.lines.entry(key).or_default();
            if line.ahead > 0 {
                return line.waiting.push_back(job);
            }
            line.ahead = 1;
        }
        self.ready.push_back(job);
    }

    /// Gives an idle partition a batch without records, unless its position was read back from its row.
    fn check_row(&mut self, partition: &Partition, now: Instant) {
        let Some(lane) = self.lanes.get(partition).filter(|lane| lane.row.is_some()) else { return };
        let position = self.tracker.status(partition).and_then(|status| status.position);
        if lane.in_work == 0 && lane.lines.is_empty() && lane.read_back < position {
            self.enqueue(Job { lease: lane.lease.clone(), record: None, due: now });
        }
    }

    /// Hands out no more records of the partition, and tells those in work.
    pub(super) fn drain(&mut self, partition: &Partition) {
        let Some(lane) = self.lanes.get_mut(partition) else { return };
        lane.phase = Phase::Draining;
        lane.lease.ending.store(true, Ordering::Release);
        let mut keep = |job: &Job| {
            let is_dropped = job.lease.partition == *partition;
            if let Some(record) = job.record.as_ref().filter(|_| is_dropped) {
                lane.held_bytes -= size_bytes(&*record.message);
            }
            !is_dropped
        };
        lane.lines.drain().for_each(|(_, mut line)| line.waiting.retain(&mut keep));
        self.ready.retain(&mut keep);
        self.delayed.retain(|_, job| keep(job));
    }

    pub(super) fn revoke(&mut self, partition: &Partition) {
        self.drain(partition);
        self.lanes.remove(partition);
        self.tracker.revoke(partition);
    }
}
