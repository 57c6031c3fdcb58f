//! One assignment of one partition, and its jobs.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use rdkafka::message::{Message, OwnedMessage, Timestamp};

use crate::kafka::done::Done;
use crate::{Partition, Token};

/// The key of all jobs of a partition that is processed in order.
pub(super) const WHOLE_PARTITION: Option<u64> = Some(0);
/// About what a record takes here beside its key and value.
const RECORD_OVERHEAD_BYTES: usize = 256;

/// Headers do not count, because rdkafka panics when it reads one whose name is not UTF-8.
pub(crate) fn size_bytes(message: &impl Message) -> usize {
    RECORD_OVERHEAD_BYTES + message.key().map_or(0, <[u8]>::len) + message.payload().map_or(0, <[u8]>::len)
}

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
    /// Each assignment has its own, so its address identifies the assignment.
    pub(super) ending: Arc<AtomicBool>,
    /// Jobs with the same key wait for each other.
    pub(super) key: Option<u64>,
}

impl Lease {
    pub(crate) fn is_ending(&self) -> bool {
        self.ending.load(Ordering::Acquire)
    }
}

#[derive(Debug)]
pub(crate) struct Delivered {
    pub(crate) message: Arc<OwnedMessage>,
    pub(super) token: Token,
    pub(crate) attempt: u32,
    /// How often it has failed since its last attempt that counted.
    pub(super) temporary_failures: u32,
    /// Whether it is in a batch with others, so that a failure may be theirs.
    pub(super) has_company: bool,
}

/// A job without a record writes only the row of its partition.
pub(super) struct Job {
    pub(super) lease: Lease,
    pub(super) record: Option<Delivered>,
    /// When it arrived, or when its retry is due.
    pub(super) due: Instant,
}

impl Job {
    pub(super) fn offset(&self) -> Option<i64> {
        self.record.as_ref().map(|record| record.message.offset())
    }

    /// Whether its record has never failed, not even temporarily.
    pub(super) fn is_fresh(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.attempt == 1 && record.temporary_failures == 0)
    }

    /// Whether it may share a batch. A later attempt goes alone, so that a bad record fails no good one twice.
    pub(super) fn is_first_attempt(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.attempt == 1)
    }
}

/// The jobs of one key.
#[derive(Default)]
pub(super) struct Line {
    /// How many are ready, delayed or in work. Only a batch makes it more than 1.
    pub(super) ahead: usize,
    pub(super) waiting: VecDeque<Job>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// A transaction of the caller has to claim the row.
    Claiming,
    /// The client has to seek.
    Locating,
    Reading,
    /// No more records are handed out.
    Draining,
}

/// How long a position has stood still with work pending. It outlasts the new claim after a failed batch.
#[derive(Clone, Copy)]
pub(super) struct Standstill {
    pub(super) position: Option<i64>,
    pub(super) since: Instant,
    pub(super) has_failed: bool,
    pub(super) is_stuck: bool,
}

impl Standstill {
    pub(super) fn new(position: Option<i64>, since: Instant) -> Self {
        Self { position, since, has_failed: false, is_stuck: false }
    }
}

pub(super) struct Lane {
    pub(super) lease: Lease,
    pub(super) phase: Phase,
    /// The row, if the caller's last transaction was committed as the caller says.
    pub(super) row: Option<Row>,
    /// The offset that a later statement has found in the row.
    pub(super) read_back: Option<i64>,
    /// The offset and metadata that the group is known to have.
    pub(super) committed: Option<(i64, String)>,
    /// What earlier owners have finished.
    pub(super) inherited: Done,
    pub(super) lines: HashMap<u64, Line>,
    pub(super) in_work: usize,
    /// The size of the unfinished records.
    pub(super) held_bytes: usize,
    pub(super) last_delivered: Option<(i64, Timestamp)>,
    pub(super) standstill: Standstill,
}

impl Lane {
    pub(super) fn new(partition: &Partition, phase: Phase, now: Instant) -> Self {
        Self {
            lease: Lease { partition: partition.clone(), ending: Arc::default(), key: WHOLE_PARTITION },
            phase,
            row: None,
            read_back: None,
            committed: None,
            inherited: Done::default(),
            lines: HashMap::new(),
            in_work: 0,
            held_bytes: 0,
            last_delivered: None,
            standstill: Standstill::new(None, now),
        }
    }
}
