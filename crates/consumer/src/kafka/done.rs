//! The metadata of a commit: which records after the offset are finished.
//!
//! The text is `milepost:done=1:OFFSET:NEWEST_MS:RUNS:CHECKSUM`. The runs count offsets from `OFFSET` on: unfinished, finished,
//! unfinished, and so on. A run of n is n / 26 in decimal, unless that is 0, and then n % 26 as a letter from `a`. The checksum
//! is the CRC-32C of `GROUP:TOPIC:PARTITION:` and the text before its own colon. Any other text means that nothing is finished.

use std::collections::VecDeque;
use std::ops::Range;

use crate::Partition;

const PREFIX: &str = "milepost:done=1:";
/// Kafka's default for `offset.metadata.max.bytes`.
pub(super) const MAX_METADATA_BYTES: usize = 4096;
/// A colon and eight hexadecimal digits.
const CHECKSUM_BYTES: usize = 9;
const LETTERS: i64 = 26;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Done {
    /// Ascending, and none is empty.
    pub(super) ranges: VecDeque<Range<i64>>,
    /// No record up to the end of the ranges had a later timestamp. One that has it was written after a truncation.
    pub(super) newest_ms: i64,
}

impl Done {
    /// The text with as many of the first ranges as fit, and whether that is all of them. No range may begin before `offset`.
    pub(super) fn encode(
        &self,
        group: &str,
        partition: &Partition,
        offset: i64,
        max_bytes: usize,
    ) -> (String, bool) {
        let (mut text, mut end, mut count) = (format!("{PREFIX}{offset}:{}:", self.newest_ms), offset, 0);
        for range in &self.ranges {
            let runs = run(range.start - end) + &run(range.end - range.start);
            if text.len() + runs.len() + CHECKSUM_BYTES > max_bytes {
                break;
            }
            text += &runs;
            (end, count) = (range.end, count + 1);
        }
        let text =
            if count == 0 { String::new() } else { format!("{text}:{}", checksum(group, partition, &text)) };
        (text, count == self.ranges.len())
    }

    pub(super) fn decode(group: &str, partition: &Partition, offset: i64, metadata: &str) -> Option<Self> {
        let (text, _) =
            metadata.rsplit_once(':').filter(|(text, sum)| *sum == checksum(group, partition, text))?;
        let (newest_ms, runs) = text.strip_prefix(&format!("{PREFIX}{offset}:"))?.split_once(':')?;
        let mut runs = runs.split_inclusive(|it: char| it.is_ascii_lowercase()).map(length);
        let (mut ranges, mut end) = (VecDeque::new(), offset);
        while let Some(unfinished) = runs.next() {
            let start = end.checked_add(unfinished?)?;
            end = start.checked_add(runs.next()??).filter(|end| *end > start)?;
            ranges.push_back(start..end);
        }
        Some(Self { ranges, newest_ms: newest_ms.parse().ok()? })
    }

    /// Takes the next record of the partition, and returns whether it is finished.
    pub(super) fn pass(&mut self, offset: i64, time_ms: i64) -> bool {
        if time_ms > self.newest_ms {
            self.ranges.clear();
            self.newest_ms = time_ms;
        }
        while self.ranges.pop_front_if(|range| range.end <= offset).is_some() {}
        self.ranges.front().is_some_and(|range| range.contains(&offset))
    }
}

fn run(length: i64) -> String {
    let letter = char::from(b'a' + (length % LETTERS) as u8);
    if length < LETTERS { letter.into() } else { format!("{}{letter}", length / LETTERS) }
}

fn length(run: &str) -> Option<i64> {
    let letter = run.bytes().last().filter(u8::is_ascii_lowercase)?;
    let high: i64 = format!("0{}", &run[..run.len() - 1]).parse().ok()?;
    high.checked_mul(LETTERS)?.checked_add((letter - b'a').into())
}

fn checksum(group: &str, partition: &Partition, text: &str) -> String {
    let bound = format!("{group}:{}:{}:{text}", partition.topic(), partition.index());
    format!("{:08x}", crc32c::crc32c(bound.as_bytes()))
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
        let (mut done, then) = (done(), done().newest_ms);
        let passed =
            [(100, then), (101, then), (102, then + 1), (105, then)].map(|(at, time)| done.pass(at, time));
        assert_eq!(passed, [false, true, false, false]);
    }
}
