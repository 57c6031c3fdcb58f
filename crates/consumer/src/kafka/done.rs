//! The metadata of a commit: which records after the offset are finished.
//!
//! The text is `milepost:done=1:OFFSET:NEWEST_MS:RUNS:CHECKSUM`. The runs count offsets from `OFFSET` on:
//! unfinished, finished, unfinished, and so on. A run of n is n / 26 in decimal, unless that is 0, and then n
//! % 26 as a letter from `a`. The checksum is the CRC-32C of `GROUP:TOPIC:PARTITION:` and the text before its
//! own colon. Any other text means that nothing is finished.
//!
//! ```text
//! milepost:done=1:100:1700000000000:bcc2i:d6100a3e
//!
//! b  = 1 unfinished             offset 100
//! c  = 2 finished               offsets 101 and 102
//! c  = 2 unfinished             offsets 103 and 104
//! 2i = 2 * 26 + 8 finished      offsets 105 to 164
//! ```
//!
//! The text is limited to 4,096 bytes, which is up to 2,000 gaps. A finished record that does not fit is
//! processed again.

use std::collections::VecDeque;
use std::ops::Range;

use crate::Partition;

const PREFIX: &str = "milepost:done=1:";
/// Kafka's default for `offset.metadata.max.bytes`.
pub(super) const MAX_METADATA_BYTES: usize = 4096;
/// A colon and eight hexadecimal digits.
const CHECKSUM_BYTES: usize = 9;
const LETTERS: i64 = 26;

/// The finished records after the committed offset of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Done {
    /// The offsets of the finished records. The ranges are ascending, and none is empty.
    pub(super) ranges: VecDeque<Range<i64>>,
    /// The newest timestamp of any record up to the end of the ranges. A record there with a later one was
    /// written after a truncation.
    pub(super) newest_ms: i64,
}

impl Done {
    /// Returns the text with as many of the first ranges as fit, and whether that is all of them. No range
    /// may begin before `offset`.
    pub(super) fn encode(
        &self,
        group: &str,
        partition: &Partition,
        offset: i64,
        max_bytes: usize,
    ) -> (String, bool) {
        let mut text = format!("{PREFIX}{offset}:{}:", self.newest_ms);
        let mut previous_end = offset;
        let mut encoded_ranges = 0;
        for range in &self.ranges {
            let unfinished = encode_run(range.start - previous_end);
            let finished = encode_run(range.end - range.start);
            if text.len() + unfinished.len() + finished.len() + CHECKSUM_BYTES > max_bytes {
                break;
            }
            text += &unfinished;
            text += &finished;
            previous_end = range.end;
            encoded_ranges += 1;
        }

        let is_complete = encoded_ranges == self.ranges.len();
        // Empty metadata means that nothing is finished, so a text without ranges is not worth writing.
        if encoded_ranges == 0 {
            return (String::new(), is_complete);
        }
        (format!("{text}:{}", checksum(group, partition, &text)), is_complete)
    }

    /// Reads the metadata of a commit. Returns `None` unless the text is intact, and was written for this
    /// group, partition and offset.
    pub(super) fn decode(group: &str, partition: &Partition, offset: i64, metadata: &str) -> Option<Self> {
        let (text, stored_checksum) = metadata.rsplit_once(':')?;
        if stored_checksum != checksum(group, partition, text) {
            return None;
        }
        let (newest_ms, runs) = text.strip_prefix(&format!("{PREFIX}{offset}:"))?.split_once(':')?;

        // Each run ends with a letter, and the runs come in pairs.
        let mut runs = runs.split_inclusive(|character: char| character.is_ascii_lowercase());
        let mut ranges = VecDeque::new();
        let mut end = offset;
        while let Some(run) = runs.next() {
            let unfinished = decode_run(run)?;
            let finished = decode_run(runs.next()?)?;
            let start = end.checked_add(unfinished)?;
            end = start.checked_add(finished)?;
            // `encode` writes no empty range, so this text is not from it.
            if end <= start {
                return None;
            }
            ranges.push_back(start..end);
        }
        Some(Self { ranges, newest_ms: newest_ms.parse().ok()? })
    }

    /// Moves on to the next record of the partition, and returns whether the ranges list it as finished.
    pub(super) fn advance_to(&mut self, offset: i64, time_ms: i64) -> bool {
        // The record is newer than any that the ranges were made for. Either it lies after them, or the log
        // was truncated and written again. In both cases the ranges say nothing about it or about later
        // records.
        if time_ms > self.newest_ms {
            self.ranges.clear();
            self.newest_ms = time_ms;
        }

        while self.ranges.front().is_some_and(|range| range.end <= offset) {
            self.ranges.pop_front();
        }
        self.ranges.front().is_some_and(|range| range.contains(&offset))
    }
}

/// Writes the length of a run: 2 is `c`, and 60 is `2i`.
fn encode_run(length: i64) -> String {
    let letter = char::from(b'a' + (length % LETTERS) as u8);
    if length < LETTERS { letter.into() } else { format!("{}{letter}", length / LETTERS) }
}

/// Reads the length of a run, as `encode_run` writes it.
fn decode_run(run: &str) -> Option<i64> {
    let letter = run.bytes().last()?;
    if !letter.is_ascii_lowercase() {
        return None;
    }
    // The leading zero makes a run without digits parse as 0, and rules out a sign.
    let digits = &run[..run.len() - 1];
    let multiples: i64 = format!("0{digits}").parse().ok()?;
    multiples.checked_mul(LETTERS)?.checked_add((letter - b'a').into())
}

/// The checksum of a text. It covers the group and the partition, so a text that is copied elsewhere is void.
fn checksum(group: &str, partition: &Partition, text: &str) -> String {
    let covered = format!("{group}:{}:{}:{text}", partition.topic(), partition.index());
    format!("{:08x}", crc32c::crc32c(covered.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 1 must stay readable. `kafka-admin` tests its decoder with the same text.
    const TEXT: &str = "milepost:done=1:100:1700000000000:bcc2i:d6100a3e";

    fn done() -> Done {
        Done { ranges: [101..103, 105..165].into(), newest_ms: 1_700_000_000_000 }
    }

    #[test]
    fn the_text_counts_only_unchanged_and_at_its_own_place() {
        let orders = Partition::new("orders", 0);
        assert_eq!(done().encode("billing", &orders, 100, TEXT.len()), (TEXT.to_owned(), true));
        assert_eq!(Done::decode("billing", &orders, 100, TEXT), Some(done()));
        assert_eq!(Done::decode("audit", &orders, 100, TEXT), None);
        assert_eq!(Done::decode("billing", &Partition::new("refunds", 0), 100, TEXT), None);
        assert_eq!(Done::decode("billing", &Partition::new("orders", 1), 100, TEXT), None);
        assert_eq!(Done::decode("billing", &orders, 10, TEXT), None);
        for index in 0..TEXT.len() {
            for damaged in [TEXT[..index].to_owned(), format!("{}z{}", &TEXT[..index], &TEXT[index + 1..])] {
                assert_eq!(Done::decode("billing", &orders, 100, &damaged), None, "{damaged}");
            }
        }
    }

    #[test]
    fn a_record_that_was_written_later_voids_the_ranges() {
        let mut done = done();
        let then = done.newest_ms;
        let passed = [(100, then), (101, then), (102, then + 1), (105, then)]
            .map(|(at, time)| done.advance_to(at, time));
        assert_eq!(passed, [false, true, false, false]);
    }
}
