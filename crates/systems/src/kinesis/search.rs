//! Finds targets in a shard, which can only be read forwards, from a record or from a time.

use milepost_client::Stop;
use milepost_model::Timestamp;
use milepost_positions::Problem;

use super::checkpoint::{Boundary, Record};
use super::stream::Cursor;

/// The records of one read that only samples a time, and of one that counts.
const SAMPLE_RECORDS: usize = 100;
const COUNT_RECORDS: usize = 1000;
/// A span of time that is read instead of being halved. A shard takes 1,000 records a second.
const SHORT_MS: i64 = 1000;
/// By how much the span before a checkpoint grows, until it has enough messages.
const WIDENING: i64 = 8;

/// A boundary, and the arrival of its record.
pub(super) type Found = (Boundary, Timestamp);

pub(super) struct Search<'a> {
    pub(super) cursor: Cursor<'a>,
    pub(super) stop: &'a Stop,
}

impl Search<'_> {
    /// The next records; none only at the end.
    fn more(&mut self, limit: usize) -> Result<Vec<Record>, Problem> {
        while !self.cursor.is_at_end {
            if self.stop.is_set() {
                return Err(Problem::other("interrupted"));
            }
            let records = self.cursor.read(limit)?;
            if !records.is_empty() {
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }

    /// The record of a boundary, or else the next one that exists.
    pub(super) fn record_at(&mut self, boundary: Option<&Boundary>) -> Result<Option<Record>, Problem> {
        self.cursor.go_to(boundary)?;
        Ok(self.more(1)?.pop())
    }

    pub(super) fn record_since(&mut self, time: Timestamp) -> Result<Option<Record>, Problem> {
        self.cursor.go_to_time(time)?;
        Ok(self.more(1)?.pop())
    }

    /// The boundary after the newest record, if there is one at or after `from`. It halves the time in which that record can be.
    pub(super) fn end(&mut self, from: Option<&Boundary>, now: Timestamp) -> Result<Option<Found>, Problem> {
        self.cursor.go_to(from)?;
        let Some(mut newest) = self.more(SAMPLE_RECORDS)?.pop() else { return Ok(None) };
        let mut is_last = self.cursor.is_at_end;
        // Most streams have a record in the last second.
        let (mut low, mut high, mut time) = (newest.arrival.0, now.0, now.0 - SHORT_MS);
        while !is_last && high.saturating_sub(low) > SHORT_MS {
            let sample = match self.cursor.go_to_time(Timestamp(time)) {
                // The clock of this machine is ahead, and Kinesis refuses a time in its future.
                Err(failure) if failure.kind == "InvalidArgumentException" => None,
                Err(failure) => return Err(failure.problem),
                Ok(()) => self.more(SAMPLE_RECORDS)?.pop(),
            };
            match sample {
                Some(record) => {
                    (low, is_last, newest) = (record.arrival.0.max(time), self.cursor.is_at_end, record);
                }
                None => high = time,
            }
            time = low.midpoint(high);
        }
        if !is_last {
            self.cursor.go_to(Some(&newest.after(0)))?;
            // Producers may be faster than these reads.
            while newest.arrival <= now
                && let Some(record) = self.more(COUNT_RECORDS)?.pop()
            {
                newest = record;
            }
        }
        Ok(Some((newest.after(newest.messages), newest.arrival)))
    }

    /// The boundary up to `count` messages after `from`, and the number of messages between them. `None` if there are none.
    pub(super) fn ahead(
        &mut self,
        from: Option<&Boundary>,
        count: u64,
    ) -> Result<Option<(Boundary, u64)>, Problem> {
        self.cursor.go_to(from)?;
        let (mut reached, mut left) = (None, count);
        while left > 0 && !self.cursor.is_at_end {
            for record in self.more(COUNT_RECORDS)? {
                let done = record.done_at(from);
                let taken = left.min(record.messages - done);
                if taken > 0 {
                    (reached, left) = (Some(record.after(done + taken)), left - taken);
                }
            }
        }
        Ok(reached.map(|boundary| (boundary, count - left)))
    }

    /// The same before `from`. It reads ever longer spans of time that end there.
    pub(super) fn behind(
        &mut self,
        from: &Boundary,
        count: u64,
        retention_ms: u64,
    ) -> Result<Option<(Boundary, u64)>, Problem> {
        let Some(anchor) = self.record_at(Some(from))?.filter(|record| record.sequence == from.sequence)
        else {
            return Ok(None);
        };
        let mut span_ms = SHORT_MS;
        loop {
            self.cursor.go_to_time(anchor.arrival.plus_ms(-span_ms))?;
            let mut records = Vec::new();
            while !self.cursor.is_at_end
                && records.last().is_none_or(|last: &Record| anchor.done_at(Some(&last.after(1))) == 0)
            {
                records.extend(self.more(COUNT_RECORDS)?);
            }
            let (mut reached, mut left) = (None, count);
            for record in records.iter().rev() {
                let done = record.done_at(Some(from));
                let taken = left.min(done);
                if taken > 0 {
                    (reached, left) = (Some(record.after(done - taken)), left - taken);
                }
            }
            if left == 0 || span_ms.unsigned_abs() > retention_ms || span_ms > anchor.arrival.0 {
                return Ok(reached.map(|boundary| (boundary, count - left)));
            }
            span_ms = span_ms.saturating_mul(WIDENING);
        }
    }
}
