//! What follows when work comes back: the next job of its key, a retry, a dead letter, or a stop.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::Message;
use rdkafka::error::KafkaResult;

use super::Dispatch;
use super::lane::{Delivered, Job, Lane, Lease, Phase, Row, size_bytes};
use crate::kafka::error::{Cause, Error};
use crate::kafka::failure::FailureKind;
use crate::kafka::problem_log::Subject;

/// The pause before a partition is claimed again after a failed batch. A zombie learns of its loss meanwhile, or soon after.
const RECLAIM_DELAY: Duration = Duration::from_millis(500);

/// A record on its way to the dead-letter topic.
pub(crate) struct Letter {
    lease: Lease,
    pub(crate) record: Delivered,
    pub(crate) topic: Arc<str>,
    pub(crate) cause: String,
}

impl Dispatch {
    /// Counts a job with this many records as back, and returns its lane.
    fn take_back(&mut self, lease: &Lease, records: usize) -> Option<&mut Lane> {
        self.totals.records_in_work -= records;
        let lane = self.lane(lease)?;
        lane.in_work -= 1;
        Some(lane)
    }

    fn delay(&mut self, job: Job) {
        self.delayed.insert((job.due, job.lease.partition.clone(), job.offset()), job);
    }

    /// One job of a key is back. After the last one, the first that waits has its turn.
    fn advance_line(&mut self, lease: &Lease) {
        let Some((key, lane)) = lease.key.zip(self.lane(lease)) else { return };
        let Some(line) = lane.lines.get_mut(&key) else { return };
        if line.ahead > 1 {
            line.ahead -= 1;
            return;
        }
        match line.waiting.pop_front() {
            Some(next) if next.is_fresh() => self.ready.push_back(next),
            Some(retry) => self.delay(retry),
            None => drop(lane.lines.remove(&key)),
        }
    }

    pub(crate) fn record_finished(&mut self, lease: &Lease, record: Delivered) {
        self.has_finished_work = true;
        if let Some(lane) = self.take_back(lease, 1) {
            lane.held_bytes -= size_bytes(&*record.message);
            record.token.finish();
            self.advance_line(lease);
        }
    }

    /// The next owner gets the record, so nothing has failed.
    pub(crate) fn record_left(&mut self, lease: &Lease) {
        self.take_back(lease, 1);
    }

    pub(crate) fn record_dropped(&mut self, lease: Lease, record: Delivered, now: Instant) {
        if lease.is_ending() || self.outcome.is_some() {
            return self.record_left(&lease);
        }
        self.record_failed(lease, record, "it was dropped; call `finish` or `fail`".into(), now);
    }

    /// Stops the consumer before the record.
    pub(crate) fn record_fatal(&mut self, lease: Lease, record: &Delivered, cause: Cause) {
        self.record_left(&lease);
        self.totals.failed_work += 1;
        let (partition, offset) = (lease.partition, record.message.offset());
        self.stop(Err(Error::Failed { partition, offset, cause: cause.into() }));
    }

    pub(crate) fn record_panicked(&mut self, lease: Lease, record: Delivered, now: Instant) {
        let cause = "its thread panicked".into();
        if self.options.catches_panics {
            self.record_failed(lease, record, cause, now);
        } else {
            self.record_fatal(lease, &record, cause);
        }
    }

    pub(crate) fn record_failed(&mut self, lease: Lease, mut record: Delivered, cause: Cause, now: Instant) {
        let kind = FailureKind::find(&cause);
        let name = format!("the record at offset {} of {}", record.message.offset(), lease.partition);
        if kind == FailureKind::Temporary {
            self.totals.failed_work += 1;
            self.totals.warn(
                Subject::Retry,
                format!("{name} failed temporarily: {cause}; it will come again"),
                now,
            );
            record.temporary_failures = record.temporary_failures.saturating_add(1);
            let delay = self.options.delay_after_temporary(record.temporary_failures);
            return self.retry(lease, record, now + delay);
        }

        let attempt = record.attempt;
        let failed = format!("{name} failed in attempt {attempt}: {cause}");
        let has_no_attempt_left = self.options.attempts().is_some_and(|max| attempt >= max);
        // The error of a batch may be that of another record, so each is first tried alone.
        let is_hopeless = kind == FailureKind::Permanent && !record.has_company;
        let is_last = self.lane(&lease).is_some() && (has_no_attempt_left || is_hopeless);
        match self.dead_letter_topic.clone() {
            None if is_last => return self.record_fatal(lease, &record, cause),
            Some(topic) if is_last && !record.has_company => {
                // Each letter would be read, fail and be written again, without end.
                if *topic == *lease.partition.topic() {
                    let advice =
                        "the consumer reads its own dead letters; choose a pattern that does not match";
                    return self.record_fatal(lease, &record, format!("{cause}; {advice} {topic}").into());
                }
                self.totals.warn(Subject::DeadLetter, format!("{failed}; it goes to {topic}"), now);
                self.letters.push(Letter { lease, record, topic, cause: cause.to_string() });
            }
            _ => {
                self.totals.warn(Subject::Retry, format!("{failed}; it will come again"), now);
                record.attempt = attempt.saturating_add(1);
                record.temporary_failures = 0;
                let delay = match kind {
                    FailureKind::Permanent => Duration::ZERO,
                    _ => self.options.delay_after(attempt),
                };
                self.retry(lease, record, now + delay);
            }
        }
        self.totals.failed_work += 1;
    }

    pub(crate) fn retry(&mut self, lease: Lease, record: Delivered, due: Instant) {
        let job = Job { lease, record: Some(record), due };
        let lease = job.lease.clone();
        let Some(lane) = self.take_back(&lease, 1).filter(|_| !lease.is_ending()) else { return };
        let Some(line) = lease.key.and_then(|key| lane.lines.get_mut(&key)) else { return self.delay(job) };
        line.waiting.insert(line.waiting.partition_point(|other| other.offset() < job.offset()), job);
        self.advance_line(&lease);
    }

    /// The broker has answered for a dead letter. Only its acknowledgement finishes the record.
    pub(crate) fn letter_written(&mut self, letter: Letter, result: KafkaResult<()>) {
        let Letter { lease, record, topic, .. } = letter;
        let Err(source) = result.map_err(Box::new) else {
            self.totals.dead_letters += 1;
            return self.record_finished(&lease, record);
        };
        if self.take_back(&lease, 1).is_some() {
            let (partition, offset) = (lease.partition, record.message.offset());
            self.stop(Err(Error::DeadLetter { partition, offset, topic: topic.to_string(), source }));
        }
    }

    /// A statement has found this offset in the row, so the transaction that wrote it was committed.
    pub(crate) fn read_back(&mut self, lease: &Lease, offset: Option<i64>) {
        if let Some(lane) = self.lane(lease) {
            lane.read_back = offset;
        }
    }

    /// `row` is what the transaction has written.
    pub(crate) fn chunk_finished(&mut self, lease: &Lease, records: Vec<Delivered>, row: Row) {
        self.has_finished_work |= !records.is_empty();
        let Some(lane) = self.take_back(lease, records.len()) else { return };
        for record in records {
            lane.held_bytes -= size_bytes(&*record.message);
            record.token.finish();
        }
        lane.row = Some(row);
        if lane.phase == Phase::Claiming {
            lane.phase = Phase::Locating;
        }
        self.advance_line(lease);
    }

    /// Only the database knows whether the transaction was committed, so the partition starts again from its row.
    pub(crate) fn chunk_failed(&mut self, lease: &Lease, records: usize, now: Instant) {
        let Some(old) = self.take_back(lease, records) else { return };
        let is_unstored = old.row.take().is_some_and(|row| row.next_offset != old.read_back);
        if lease.is_ending() {
            return;
        }
        let mut lane = Lane::new(&lease.partition, Phase::Claiming, now);
        (lane.read_back, lane.standstill) = (old.read_back, old.standstill);
        lane.standstill.has_failed |= records > 0 || is_unstored;
        self.revoke(&lease.partition);
        self.delay(Job { lease: lane.lease.clone(), record: None, due: now + RECLAIM_DELAY });
        self.lanes.insert(lease.partition.clone(), lane);
    }
}
