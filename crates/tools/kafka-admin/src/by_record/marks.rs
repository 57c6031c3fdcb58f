//! The fingerprints of records before a position, as an export stores them.
//!
//! A *mark* is the fingerprints of a few consecutive records. A search finds the position in a mirror by
//! looking for these records.

use milepost_client::Isolation;
use milepost_model::Offset;
use serde::{Deserialize, Serialize};

use super::answer::Refusal;
use super::log::{Fingerprint, Log};

/// The version of the hash, and of the meaning of a mark.
const VERSION: u32 = 1;
/// The usual length of a mark.
const RECORDS: u16 = 8;
/// The longest mark, which takes about 33 kB in an export.
const RECORDS_MAX: u16 = 1_000;
/// How many offsets before the position the older marks end. They serve a mirror that has not reached it.
const DISTANCES: [i64; 5] = [10, 100, 1_000, 10_000, 100_000];

/// What identifies a position in a mirror of its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Marks {
    version: u32,
    offset: i64,
    pub(super) partition_count: usize,
    /// The marks, the newest first. Each is a run of records in the order of the log. There are none if no
    /// record precedes the position.
    pub(super) marks: Vec<Vec<Fingerprint>>,
}

impl Marks {
    /// Reads the marks of a position from the source: one that ends at the position, and one for each of the
    /// [`DISTANCES`].
    pub(super) async fn take(
        log: &mut impl Log,
        position: Offset,
        partition_count: usize,
    ) -> Result<Self, Refusal> {
        if !(log.start()..=log.end(Isolation::ReadUncommitted)).contains(&position) {
            return Err(Refusal::OutsideSource(position));
        }

        // A mark has only committed records, even if the group has read into an open transaction.
        let end = position.min(log.end(Isolation::ReadCommitted));
        let mut marks = vec![newest_mark(log, end).await?];
        for distance in DISTANCES {
            marks.push(log.last(Offset(end.0.saturating_sub(distance)), RECORDS).await?);
        }
        // In a short log, the older marks lie before the first record, and so are empty.
        marks.retain(|mark| !mark.is_empty());
        marks.dedup();
        Ok(Self { version: VERSION, offset: position.0, partition_count, marks })
    }

    /// The position in the source.
    #[must_use]
    pub fn position(&self) -> Offset {
        Offset(self.offset)
    }

    /// Checks marks from a file.
    pub(crate) fn checked(self) -> Result<Self, String> {
        if self.version != VERSION {
            return Err(format!("unsupported fingerprints of version {}; expected {VERSION}", self.version));
        }
        if self.marks.iter().any(Vec::is_empty) {
            return Err("a mark has no fingerprints; export the group again".to_owned());
        }
        Ok(self)
    }
}

/// Reads the mark that ends at `end`. If all of its records have the same timestamp, a short mark could match
/// too early among the records of that millisecond. The mark then covers all of them, up to [`RECORDS_MAX`].
async fn newest_mark(log: &mut impl Log, end: Offset) -> Result<Vec<Fingerprint>, Refusal> {
    let short = log.last(end, RECORDS).await?;
    if tail_with_same_time(&short).len() < RECORDS.into() {
        return Ok(short);
    }

    let long = log.last(end, RECORDS_MAX).await?;
    Ok(tail_with_same_time(&long).to_vec())
}

/// Returns the records at the end that have the timestamp of the last one.
fn tail_with_same_time(records: &[Fingerprint]) -> &[Fingerprint] {
    records.chunk_by(|left, right| left.time_ms == right.time_ms).next_back().unwrap_or_default()
}
