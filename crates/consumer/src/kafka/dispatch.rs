//! Decides which work may be handed out, and what follows when it finishes or fails. It does no I/O.
//!
//! Every queue here is bounded by the windows of the tracker: a job has a token, or is the only job of its partition.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::message::{Message, OwnedMessage, Timestamp};

use super::error::{Cause, Error};
use super::options::{OnFailure, Options, Order};
use super::settings::{Home, MAX_DELAY};
use super::status::Status;
use crate::{Partition, Refused, Token, Tracker};

/// The pause before a partition is claimed again after a failed batch. A zombie learns of its loss meanwhile, or soon after.
const RECLAIM_DELAY: Duration = Duration::from_millis(500);
/// The key of all jobs of a partition that is processed in order.
const WHOLE_PARTITION: Option<u64> = Some(0);

/// The row of a partition in the caller's database.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) claim: i64,
    pub(crate) next_offset: Option<i64>,
}

/// Ties work to the assignment that it came from.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    pub(crate) partition: Partition,
    assignment: u64,
    /// Jobs with the same key wait for each other.
    key: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Delivered {
    pub(crate) message: OwnedMessage,
    pub(crate) token: Token,
}

/// A job without a record writes only the row of its partition.
struct Job {
    lease: Lease,
    record: Option<Delivered>,
}

/// The work of one transaction of the caller.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) lease: Lease,
    pub(crate) records: Vec<Delivered>,
    /// The row as it must be, and the offset to write into it. `None` if the partition is still to be claimed.
    pub(crate) step: Option<(Row, i64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A transaction of the caller has to claim the row.
    Claiming,
    /// The client has to seek.
    Locating,
    Reading,
    /// Nothing more is handed out.
    Draining,
}

/// One assignment of one partition.
struct Lane {
    assignment: u64,
    phase: Phase,
    row: Option<Row>,
    /// For each key that has a job ready, delayed or in work: the jobs behind that one.
    waiting: HashMap<u64, VecDeque<Job>>,
    in_work: usize,
    last_delivered: Option<(i64, Timestamp)>,
}

pub(crate) struct Dispatch {
    pub(super) tracker: Tracker,
    pub(crate) totals: Status,
    /// Set once the consumer is to stop, with the first error.
    pub(super) outcome: Option<Result<(), Error>>,
    options: Options,
    home: Home,
    lanes: BTreeMap<Partition, Lane>,
    assignments: u64,
    ready: VecDeque<Job>,
    /// In the order of their times, because all have the same delay.
    delayed: VecDeque<(Instant, Job)>,
    keys: RandomState,
}

impl Dispatch {
    pub(super) fn new(options: Options, home: Home) -> Self {
        Self {
            tracker: Tracker::new(options.window),
            totals: Status::default(),
            outcome: None,
            options,
            home,
            lanes: BTreeMap::new(),
            assignments: 0,
            ready: VecDeque::new(),
            delayed: VecDeque::new(),
            keys: RandomState::new(),
        }
    }

    pub(super) fn status(&self) -> Status {
        let partitions = self.tracker.statuses().collect();
        let draining_partitions = self.lanes.values().filter(|lane| lane.phase == Phase::Draining).count();
        Status { partitions, draining_partitions, counts: self.tracker.counts(), ..self.totals.clone() }
    }

    pub(super) fn stop(&mut self, outcome: Result<(), Error>) {
        if !matches!(self.outcome, Some(Err(_))) {
            self.outcome = Some(outcome);
        }
    }

    pub(super) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    pub(super) fn assign(&mut self, partition: &Partition) {
        let claim = self.open(partition);
        self.ready.extend(claim);
    }

    /// Begins an assignment, and returns the job that claims its row.
    fn open(&mut self, partition: &Partition) -> Option<Job> {
        self.revoke(partition);
        self.assignments += 1;
        let assignment = self.assignments;
        let phase = if self.home == Home::Group { Phase::Locating } else { Phase::Claiming };
        let lane =
            Lane { assignment, phase, row: None, waiting: HashMap::new(), in_work: 0, last_delivered: None };
        self.lanes.insert(partition.clone(), lane);
        let lease = Lease { partition: partition.clone(), assignment, key: WHOLE_PARTITION };
        (phase == Phase::Claiming).then_some(Job { lease, record: None })
    }

    /// The partitions that wait for a seek, with the offset in their row.
    pub(super) fn to_locate(&self) -> Vec<(Partition, Option<i64>)> {
        let waiting = self.lanes.iter().filter(|(_, lane)| lane.phase == Phase::Locating);
        waiting
            .map(|(partition, lane)| (partition.clone(), lane.row.and_then(|row| row.next_offset)))
            .collect()
    }

    /// The client has sought `offset`. Unless the group has that offset, the next commit writes it.
    pub(super) fn located(&mut self, partition: &Partition, offset: i64, committed: Option<i64>) {
        if let Some(lane) = self.lanes.get_mut(partition) {
            lane.phase = Phase::Reading;
            self.tracker.assign(partition, committed);
            self.skip_to(partition, offset);
        }
    }

    pub(super) fn skip_to(&mut self, partition: &Partition, client_position: i64) {
        if self.tracker.skip_to(partition, client_position, None).is_err() {
            // Before the seek, the position of the client means nothing.
            return;
        }
        let Some(lane) = self.lanes.get(partition) else { return };
        let is_idle = lane.phase == Phase::Reading && lane.waiting.is_empty();
        if is_idle && lane.row.is_some_and(|row| row.next_offset < Some(client_position)) {
            let lease =
                Lease { partition: partition.clone(), assignment: lane.assignment, key: WHOLE_PARTITION };
            self.enqueue(Job { lease, record: None });
        }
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
                lane.phase = Phase::Draining;
                let partition = partition.clone();
                return self.stop(Err(match refused {
                    Refused::Overlap { offset, expected } => Error::WentBack { partition, offset, expected },
                    other => Error::Thread(format!("{partition}: {other}")),
                }));
            }
        };
        lane.last_delivered = identity;
        let key = match self.options.order {
            Order::Any => None,
            Order::Key => message.key().map(|key| self.keys.hash_one(key)),
            Order::Partition => WHOLE_PARTITION,
        };
        let lease = Lease { partition: partition.clone(), assignment: lane.assignment, key };
        self.enqueue(Job { lease, record: Some(Delivered { message, token }) });
    }

    fn enqueue(&mut self, job: Job) {
        let Some(lane) = self.lanes.get_mut(&job.lease.partition) else { return };
        match job.lease.key.map(|key| lane.waiting.entry(key)) {
            Some(Entry::Occupied(behind)) => return behind.into_mut().push_back(job),
            Some(Entry::Vacant(free)) => drop(free.insert(VecDeque::new())),
            None => {}
        }
        self.ready.push_back(job);
    }

    pub(super) fn release_delayed(&mut self, now: Instant) {
        // A retry goes first, because it holds the position back.
        while let Some((_, job)) = self.delayed.pop_front_if(|(due, _)| *due <= now) {
            self.ready.push_front(job);
        }
    }

    fn take(&mut self) -> Option<(Job, &mut Lane)> {
        if self.outcome.is_some() {
            return None;
        }
        let job = self.ready.pop_front()?;
        let lane =
            self.lanes.get_mut(&job.lease.partition).expect("a revocation removes the jobs of its lane");
        lane.in_work += 1;
        Some((job, lane))
    }

    pub(super) fn take_record(&mut self) -> Option<(Lease, Delivered)> {
        let (job, _) = self.take()?;
        Some((job.lease, job.record.expect("without a database every job has a record")))
    }

    pub(crate) fn take_chunk(&mut self) -> Option<Chunk> {
        // The other half of the window fills while the caller writes this one.
        let limit = self.options.window.div_ceil(2);
        let (Job { lease, record }, lane) = self.take()?;
        let mut records = Vec::from_iter(record);
        if let Some(behind) =
            lease.key.and_then(|key| lane.waiting.get_mut(&key)).filter(|_| !records.is_empty())
        {
            records.extend(behind.drain(..behind.len().min(limit - 1)).filter_map(|job| job.record));
        }
        let row = lane.row;
        let next_offset = match records.last() {
            Some(last) => Some(last.message.offset() + 1),
            None => self.tracker.status(&lease.partition).and_then(|status| status.position),
        };
        Some(Chunk { lease, records, step: row.zip(next_offset) })
    }

    /// Counts a job as back, and returns its lane if that still hands out work.
    fn take_back(&mut self, lease: &Lease) -> Option<&mut Lane> {
        let lane = self.lanes.get_mut(&lease.partition).filter(|lane| lane.assignment == lease.assignment)?;
        lane.in_work -= 1;
        (lane.phase != Phase::Draining).then_some(lane)
    }

    /// The tokens of the job are finished. `row` is what its transaction has written.
    pub(crate) fn finished(&mut self, lease: &Lease, row: Option<Row>) {
        let Some(lane) = self.take_back(lease) else { return };
        lane.row = row;
        if lane.phase == Phase::Claiming {
            lane.phase = Phase::Locating;
        }
        let Some(key) = lease.key else { return };
        match lane.waiting.get_mut(&key).and_then(VecDeque::pop_front) {
            Some(next) => self.ready.push_back(next),
            None => drop(lane.waiting.remove(&key)),
        }
    }

    /// Without a cause, the record was dropped.
    pub(super) fn record_failed(
        &mut self,
        lease: Lease,
        record: Delivered,
        cause: Option<Cause>,
        now: Instant,
    ) {
        let is_live = self.take_back(&lease).is_some();
        let panicked = std::thread::panicking();
        // A worker may drop a record that it no longer has to finish.
        if cause.is_none() && !panicked && (!is_live || self.outcome.is_some()) {
            return;
        }
        self.totals.failed_work += 1;
        let dropped =
            if panicked { "its thread panicked" } else { "it was dropped; call `finish` or `fail`" };
        let cause = Arc::from(cause.unwrap_or_else(|| dropped.into()));
        let error =
            Error::Failed { partition: lease.partition.clone(), offset: record.message.offset(), cause };
        match self.options.on_failure {
            OnFailure::RetryAfter(delay) if !panicked => {
                log::warn!("{error}; it will come again");
                if is_live {
                    self.delayed.push_back((now + delay.min(MAX_DELAY), Job { lease, record: Some(record) }));
                }
            }
            _ => self.stop(Err(error)),
        }
    }

    /// Only the database knows whether the transaction was committed, so the partition starts again from its row.
    pub(crate) fn chunk_failed(&mut self, lease: &Lease, now: Instant) {
        if self.take_back(lease).is_some() {
            let claim = self.open(&lease.partition);
            self.delayed.extend(claim.map(|job| (now + RECLAIM_DELAY, job)));
        }
    }

    /// Hands out nothing more of the partition.
    pub(super) fn drain(&mut self, partition: &Partition) {
        if let Some(lane) = self.lanes.get_mut(partition) {
            lane.phase = Phase::Draining;
            lane.waiting.clear();
            self.ready.retain(|job| job.lease.partition != *partition);
            self.delayed.retain(|(_, job)| job.lease.partition != *partition);
        }
    }

    pub(super) fn in_work(&self, partition: &Partition) -> usize {
        self.lanes.get(partition).map_or(0, |lane| lane.in_work)
    }

    pub(super) fn revoke(&mut self, partition: &Partition) {
        self.drain(partition);
        self.lanes.remove(partition);
        self.tracker.revoke(partition);
    }
}
