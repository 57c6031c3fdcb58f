//! Lets many searches advance together, so that their round trips are those of the longest one.
//!
//! A search is an `async` function only so that it can pause; there is no runtime. When it needs something
//! from a log, it leaves a question at the [`Desk`] of that cluster. [`run_all`] lets each search run until
//! it has done so or has ended, and then answers all questions in one *wave*.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use milepost_client::offsets::{self, Bounds};
use milepost_client::ranges::{self, Cursor, Flow, Visit};
use milepost_client::{ClientError, Cluster, Isolation, TopicPartition};
use milepost_model::{Offset, Timestamp};

use super::answer::Refusal;
use super::log::{Fingerprint, Log, Take};
use crate::reason::Reason;

/// The most searches that have begun and not ended.
const SEARCHES_AT_ONCE: usize = 10_000;
/// The most records that one read of a wave passes to all searches together.
const WAVE_RECORDS_MAX: usize = 4 << 20;
/// While the searches keep more fingerprints than this, only the oldest of them collects further ones.
const KEPT_RECORDS_MAX: usize = 8 << 20;
/// Each record counts this much in addition to its key and value, so that the read limit also bounds the
/// memory for fingerprints.
const RECORD_BYTES: u64 = 64;

/// Where the answer to a question arrives.
struct Reply<T>(Rc<Cell<Option<T>>>);

impl<T> Reply<T> {
    /// Returns the reply, and a future that ends with its answer.
    fn new() -> (Self, impl Future<Output = T>) {
        let slot = Rc::new(Cell::new(None));
        (Self(Rc::clone(&slot)), poll_fn(move |_| slot.take().map_or(Poll::Pending, Poll::Ready)))
    }

    fn send(self, answer: T) {
        self.0.set(Some(answer));
    }
}

/// Asks for the first record at a time or later.
struct TimeQuestion {
    partition: TopicPartition,
    time: Timestamp,
    reply: Reply<Result<Option<Offset>, ClientError>>,
}

/// Asks for the next records of a range.
struct ReadQuestion {
    /// The number of the search.
    search: usize,
    cursor: Cursor,
    isolation: Isolation,
    reply: Reply<(Cursor, Vec<ReadRecord>)>,
}

struct ReadRecord {
    offset: Offset,
    fingerprint: Fingerprint,
    /// What it counts against the read limit.
    size_bytes: u64,
}

/// The open questions for one cluster.
#[derive(Default)]
pub(super) struct Desk {
    times: RefCell<Vec<TimeQuestion>>,
    reads: RefCell<Vec<ReadQuestion>>,
    /// The sum of [`Opened::kept_records`].
    kept_records: Cell<usize>,
}

impl Desk {
    /// Returns a log that the search with this number reads, at most `read_mib` in one pass.
    pub(super) fn open(
        &self,
        search: usize,
        partition: &TopicPartition,
        bounds: Bounds,
        read_mib: u32,
    ) -> Opened<'_> {
        Opened { desk: self, search, partition: partition.clone(), bounds, read_mib, kept_records: 0 }
    }

    /// Answers the open questions.
    pub(super) fn answer(&self, cluster: &mut Cluster) -> Result<(), ClientError> {
        answer_times(cluster, self.times.take())?;

        let (mut uncommitted, committed): (Vec<_>, Vec<_>) =
            self.reads.take().into_iter().partition(|read| read.isolation == Isolation::ReadUncommitted);
        if self.kept_records.get() > KEPT_RECORDS_MAX && uncommitted.len() > 1 {
            uncommitted.sort_by_key(|read| read.search);
            self.reads.replace(uncommitted.split_off(1));
        }
        answer_reads(cluster, committed, Isolation::ReadCommitted)?;
        answer_reads(cluster, uncommitted, Isolation::ReadUncommitted)
    }
}

fn answer_times(cluster: &mut Cluster, questions: Vec<TimeQuestion>) -> Result<(), ClientError> {
    let asked = questions.iter().map(|question| (question.partition.clone(), question.time));
    let found = offsets::look_up_each_time(cluster, asked)?;
    for TimeQuestion { partition, time, reply } in questions {
        let first = found[&(partition, time)].clone();
        reply.send(first.map(|first| first.map(|first| first.offset)));
    }
    Ok(())
}

fn answer_reads(
    cluster: &mut Cluster,
    questions: Vec<ReadQuestion>,
    isolation: Isolation,
) -> Result<(), ClientError> {
    let mut cursors: Vec<Cursor> = questions.iter().map(|question| question.cursor.clone()).collect();
    let mut records: Vec<Vec<ReadRecord>> = questions.iter().map(|_| Vec::new()).collect();
    // Compressed batches can have any number of records. The next wave goes on at the first without room.
    let records_max = WAVE_RECORDS_MAX / questions.len().max(1);
    let mut without_room = BTreeMap::new();

    let _ =
        ranges::read_round(cluster, &mut cursors, isolation.into(), |Visit { cursor, record, .. }| {
            if records[cursor].len() == records_max {
                without_room.insert(cursor, record.offset);
                return Flow::EndRange;
            }
            let size_bytes = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
            records[cursor].push(ReadRecord {
                offset: record.offset,
                fingerprint: Fingerprint::new(record.timestamp, record.key, record.value),
                size_bytes: size_bytes as u64 + RECORD_BYTES,
            });
            Flow::Continue
        })?;

    for (index, offset) in without_room {
        cursors[index].unread.start = offset;
    }
    for (question, answer) in questions.into_iter().zip(cursors.into_iter().zip(records)) {
        question.reply.send(answer);
    }
    Ok(())
}

/// Runs searches to their ends, and returns their results in order. `answer_wave` must answer the desks that
/// they ask. `on_end` is called for each search that has ended.
pub(super) fn run_all<F: Future>(
    searches: impl Iterator<Item = F>,
    mut answer_wave: impl FnMut() -> Result<(), ClientError>,
    on_end: impl Fn(),
) -> Result<Vec<F::Output>, ClientError> {
    let mut context = Context::from_waker(Waker::noop());
    let mut unbegun = searches.map(Box::pin).enumerate().peekable();
    let mut running: Vec<(usize, Pin<Box<F>>)> = Vec::new();
    let mut results = BTreeMap::new();
    while !running.is_empty() || unbegun.peek().is_some() {
        running.extend(unbegun.by_ref().take(SEARCHES_AT_ONCE - running.len()));
        running.retain_mut(|(index, search)| {
            let Poll::Ready(result) = search.as_mut().poll(&mut context) else { return true };
            results.insert(*index, result);
            on_end();
            false
        });
        answer_wave()?;
    }
    Ok(results.into_values().collect())
}

/// A partition of a cluster, with the bounds that it had when it was opened.
pub(super) struct Opened<'a> {
    desk: &'a Desk,
    search: usize,
    partition: TopicPartition,
    bounds: Bounds,
    read_mib: u32,
    /// The records that were read together with uncommitted ones. A search keeps only their fingerprints.
    kept_records: usize,
}

impl Drop for Opened<'_> {
    fn drop(&mut self) {
        self.desk.kept_records.update(|kept| kept - self.kept_records);
    }
}

impl Log for Opened<'_> {
    fn start(&self) -> Offset {
        self.bounds.start.offset
    }

    fn end(&self, isolation: Isolation) -> Offset {
        match (isolation, self.bounds.stable_end) {
            (Isolation::ReadCommitted, Some(stable_end)) => stable_end,
            _ => self.bounds.end.offset,
        }
    }

    async fn since(&mut self, time_ms: i64) -> Result<Offset, Refusal> {
        // Brokers do not find records without a timestamp.
        if time_ms < 0 {
            return Ok(self.start());
        }
        let (reply, answer) = Reply::new();
        let question = TimeQuestion { partition: self.partition.clone(), time: Timestamp(time_ms), reply };
        self.desk.times.borrow_mut().push(question);
        // If no record is that late, all records up to the end are older.
        Ok(answer.await?.unwrap_or(self.bounds.end.offset).max(self.start()))
    }

    async fn read(
        &mut self,
        range: Range<Offset>,
        isolation: Isolation,
        take: &mut Take<'_>,
    ) -> Result<(), Refusal> {
        let mut cursor = Cursor::new(self.partition.clone(), range);
        let mut left_bytes = u64::from(self.read_mib) << 20;
        while cursor.is_open() {
            let (reply, answer) = Reply::new();
            self.desk.reads.borrow_mut().push(ReadQuestion { search: self.search, cursor, isolation, reply });
            let (advanced, records) = answer.await;
            cursor = advanced;
            if isolation == Isolation::ReadUncommitted {
                self.kept_records += records.len();
                self.desk.kept_records.update(|kept| kept + records.len());
            }

            for record in records {
                left_bytes =
                    left_bytes.checked_sub(record.size_bytes).ok_or(Refusal::TooLong(self.read_mib))?;
                if take(record.offset, record.fingerprint).is_break() {
                    return Ok(());
                }
            }
        }

        match cursor.error {
            None => Ok(()),
            Some(error) if error.is_outside_log() => {
                let next = cursor.unread.start;
                let why =
                    format!("offset {next} of {} was just deleted; run the command again", self.partition);
                Err(Refusal::Unreadable(Reason::other(why)))
            }
            Some(error) => Err(error.into()),
        }
    }
}
