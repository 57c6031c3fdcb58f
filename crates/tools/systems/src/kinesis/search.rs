//! Finds targets in a shard, which can only be read forwards, from a record or from a time.
//!
//! Kinesis does not tell the newest record, and a backlog can be too long to read. So the search for the end
//! halves the time in which the newest record can be. With a first sample from 08:00, and the newest record
//! from 10:20:
//!
//! ```text
//! read from   result              the newest record is between
//! 11:59:59    nothing             08:00 and 11:59:59
//! 10:00       records of 10:00    10:00 and 11:59:59
//! 11:00       nothing             10:00 and 11:00
//! ...                             until a read reaches the end, or one second is left, which is then read
//! whole
//! ```
//!
//! Kinesis needs many empty reads to cross a time without records. A search therefore remembers the *silence*
//! at the end of the shard, and stops a later read once that read has reached the silence.
//!
//! In a shard with little traffic, finding the target record can take minutes, or fail after too many reads.
//! The other shards can still be reset with `--lane`.

use milepost_client::Stop;
use milepost_model::Timestamp;
use milepost_positions::Problem;

use super::api::Failure;
use super::checkpoint::{Boundary, Record};
use super::stream::Cursor;

/// The most records in a read that only samples a time, and in a read that counts.
const SAMPLE_RECORDS: usize = 100;
const COUNT_RECORDS: usize = 1000;
/// A span of time this short is read instead of being halved. A shard takes 1,000 records a second.
const SHORT_MS: i64 = 1000;
/// The factor by which the span before a checkpoint grows, until it has enough messages.
const WIDENING: i64 = 8;
/// This many reads without records do not count against the cursor's limit. They take ten minutes. A quiet
/// day can need hundreds.
const EMPTY_READS_MAX: u32 = 1200;

/// How far a count of messages has come.
#[derive(Default)]
pub(super) struct Shift {
    /// The boundary that the count has reached, or `None` if it has passed no message.
    pub(super) boundary: Option<Boundary>,
    /// The number of messages that the count has passed.
    pub(super) messages: u64,
}

/// The time at the end of a shard in which a search has found no record.
#[derive(Clone, Copy)]
struct Silence {
    since: Timestamp,
    /// How far behind the end of the shard the first read in the silence ended.
    /// A later read that is less far behind has reached the silence, whatever the clock of this machine says.
    behind_ms: u64,
}

pub(super) struct Search<'a> {
    pub(super) cursor: Cursor<'a>,
    stop: &'a Stop,
    empty_reads_left: u32,
    silence: Option<Silence>,
    /// How far behind the end of the shard the first read since the last jump to a time ended.
    first_behind_ms: Option<u64>,
}

impl<'a> Search<'a> {
    pub(super) const fn new(cursor: Cursor<'a>, stop: &'a Stop) -> Self {
        Self { cursor, stop, empty_reads_left: EMPTY_READS_MAX, silence: None, first_behind_ms: None }
    }

    /// Reads until Kinesis returns records. The result is empty only at the end of the shard, and a known
    /// silence counts as the end.
    fn next_records(&mut self, limit: usize) -> Result<Vec<Record>, Problem> {
        while !self.cursor.is_at_end {
            if self.stop.is_set() {
                return Err(Problem::other("interrupted"));
            }

            let mut records = self.cursor.read(limit)?;
            self.first_behind_ms.get_or_insert(self.cursor.behind_ms);

            // Empty reads have their own, larger limit, so the cursor gets this read back.
            if records.is_empty() && self.empty_reads_left > 0 {
                self.empty_reads_left -= 1;
                self.cursor.reads_left += 1;
            }

            if let Some(silence) = self.silence {
                if records.is_empty() && self.cursor.behind_ms < silence.behind_ms {
                    self.cursor.is_at_end = true;
                }
                // Records within the silence have arrived during the search, so a move must not skip them.
                if let Some(first_new) = records.iter().position(|record| record.arrival > silence.since) {
                    records.truncate(first_new);
                    self.cursor.is_at_end = true;
                }
            }

            if !records.is_empty() {
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }

    /// Reads up to `limit` records from a time on, and returns the last. If there is no record, the silence
    /// begins at that time.
    fn sample(&mut self, time: Timestamp, limit: usize) -> Result<Option<Record>, Failure> {
        self.cursor.go_to_time(time)?;
        self.first_behind_ms = None;

        let record = self.next_records(limit)?.pop();
        if record.is_none() {
            self.silence = Some(Silence { since: time, behind_ms: self.first_behind_ms.unwrap_or(0) });
        }
        Ok(record)
    }

    /// Returns the record of a boundary, or else the next record that exists.
    pub(super) fn record_at(&mut self, boundary: &Boundary) -> Result<Option<Record>, Problem> {
        self.cursor.go_to(Some(boundary))?;
        Ok(self.next_records(1)?.pop())
    }

    /// Returns the first record of this time or later.
    pub(super) fn record_since(&mut self, time: Timestamp) -> Result<Option<Record>, Problem> {
        Ok(self.sample(time, 1)?)
    }

    /// Returns the boundary after the newest record and that record's arrival, or `None` if no record is at
    /// or after `from`. A `from` of `None` is the start of the shard.
    pub(super) fn end(
        &mut self,
        from: Option<&Boundary>,
        now: Timestamp,
    ) -> Result<Option<(Boundary, Timestamp)>, Problem> {
        self.cursor.go_to(from)?;
        let Some(mut newest) = self.next_records(SAMPLE_RECORDS)?.pop() else { return Ok(None) };
        let mut has_reached_end = self.cursor.is_at_end;

        // The newest record arrived between these two times.
        let mut low_ms = newest.arrival.0;
        let mut high_ms = self.silence.map_or(now.0, |silence| silence.since.0);
        // Most streams have a record in the last second, so the first sample is taken there.
        let mut sample_ms = high_ms - SHORT_MS;
        while !has_reached_end && high_ms.saturating_sub(low_ms) > SHORT_MS {
            let sample = match self.sample(Timestamp(sample_ms), SAMPLE_RECORDS) {
                // The clock of this machine is ahead, and Kinesis refuses a time in its future.
                Err(failure) if failure.kind == "InvalidArgumentException" => None,
                sample => sample?,
            };
            match sample {
                Some(record) => {
                    low_ms = record.arrival.0.max(sample_ms);
                    has_reached_end = self.cursor.is_at_end;
                    newest = record;
                }
                None => high_ms = sample_ms,
            }
            sample_ms = low_ms.midpoint(high_ms);
        }

        if !has_reached_end {
            self.cursor.go_to(Some(&newest.start()))?;
            // Producers may be faster than these reads, so the reads also stop at a record that arrived after
            // the search began.
            while newest.arrival <= now
                && let Some(record) = self.next_records(COUNT_RECORDS)?.pop()
            {
                newest = record;
            }
        }
        Ok(Some((newest.after(newest.messages), newest.arrival)))
    }

    /// Passes up to `count` messages after `from`, and stops early at the end of the shard. A `from` of
    /// `None` is the start of the shard.
    pub(super) fn count_forward(&mut self, from: Option<&Boundary>, count: u64) -> Result<Shift, Problem> {
        self.cursor.go_to(from)?;

        let mut shift = Shift::default();
        while shift.messages < count && !self.cursor.is_at_end {
            // The read asks for one record more than needed, because the first record may be done already.
            let needed = usize::try_from(count - shift.messages).unwrap_or(usize::MAX);
            let limit = needed.saturating_add(1).min(COUNT_RECORDS);

            for record in self.next_records(limit)? {
                let done = record.messages_before(from);
                let passed = (record.messages - done).min(count - shift.messages);
                if passed > 0 {
                    shift.boundary = Some(record.after(done + passed));
                    shift.messages += passed;
                }
            }
        }
        Ok(shift)
    }

    /// Passes up to `count` messages before `from`, and stops early at the oldest record.
    /// A shard cannot be read backwards, so it reads ever longer spans of time that end at `from`.
    pub(super) fn count_back(
        &mut self,
        from: &Boundary,
        count: u64,
        retention_ms: u64,
    ) -> Result<Shift, Problem> {
        // If the record of `from` has expired, all earlier records have expired too.
        let Some(anchor) = self.record_at(from)?.filter(|record| record.sequence == from.sequence) else {
            return Ok(Shift::default());
        };

        let mut span_ms = SHORT_MS;
        loop {
            let mut shift = Shift::default();
            for record in self.read_span_before(&anchor, span_ms)?.iter().rev() {
                let done = record.messages_before(Some(from));
                let passed = done.min(count - shift.messages);
                if passed > 0 {
                    shift.boundary = Some(record.after(done - passed));
                    shift.messages += passed;
                }
            }

            // No record is older than the retention, or than the year 1970.
            let has_all_records = span_ms.unsigned_abs() > retention_ms || span_ms > anchor.arrival.0;
            if shift.messages == count || has_all_records {
                return Ok(shift);
            }
            span_ms = span_ms.saturating_mul(WIDENING);
        }
    }

    /// Reads the records from `span_ms` before the arrival of `anchor` up to `anchor` itself. The last read
    /// may add later records.
    fn read_span_before(&mut self, anchor: &Record, span_ms: i64) -> Result<Vec<Record>, Problem> {
        self.cursor.go_to_time(anchor.arrival.plus_ms(-span_ms))?;

        let mut records = Vec::new();
        let mut has_reached_anchor = false;
        while !self.cursor.is_at_end && !has_reached_anchor {
            records.extend(self.next_records(COUNT_RECORDS)?);
            has_reached_anchor =
                records.last().is_some_and(|last| anchor.messages_before(Some(&last.after(1))) > 0);
        }
        Ok(records)
    }
}
