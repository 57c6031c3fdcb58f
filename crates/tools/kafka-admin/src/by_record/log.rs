//! A partition as a search sees it: offsets with the fingerprints of their records.

use std::ops::{ControlFlow, Range};

use milepost_client::Isolation;
use milepost_model::{Offset, Timestamp};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::answer::Refusal;

/// What identifies a record in every copy of its log. Headers do not count, because mirrors add some.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct Fingerprint {
    /// The record's timestamp. As in a batch, it is negative for a record without one.
    pub(super) time_ms: i64,
    /// The first 8 bytes of a SHA-256 of the key and the value.
    pub(super) hash: u64,
}

impl Fingerprint {
    /// Computes the fingerprint of a record. Exports store the result, so a different hash needs a new
    /// version of the marks.
    pub(super) fn new(time: Option<Timestamp>, key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        let mut context = Context::new(&SHA256);
        for part in [key, value] {
            // The length tells where the key ends, and tells null from empty.
            let length = part.map_or(u64::MAX, |bytes| bytes.len() as u64);
            context.update(&length.to_be_bytes());
            context.update(part.unwrap_or_default());
        }
        let hash = *context.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes");
        Self { time_ms: time.map_or(-1, |time| time.0), hash: u64::from_be_bytes(hash) }
    }
}

impl From<Fingerprint> for String {
    fn from(fingerprint: Fingerprint) -> Self {
        format!("{}:{:016x}", fingerprint.time_ms, fingerprint.hash)
    }
}

impl TryFrom<String> for Fingerprint {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let parsed = text.split_once(':').and_then(|(time, hash)| {
            Some(Self { time_ms: time.parse().ok()?, hash: u64::from_str_radix(hash, 16).ok()? })
        });
        parsed.ok_or_else(|| format!("invalid fingerprint {text:?}; expected TIME:HASH"))
    }
}

/// A callback that receives records in order, until it returns `Break`.
pub(super) type Take<'a> = dyn FnMut(Offset, Fingerprint) -> ControlFlow<()> + 'a;

/// One partition, with the ends that it had when it was opened.
pub(super) trait Log {
    /// Returns the first offset of the log.
    fn start(&self) -> Offset;

    /// Returns the offset at which a reader with this isolation stops.
    fn end(&self, isolation: Isolation) -> Offset;

    /// Returns an offset before which all records are older than this time.
    async fn since(&mut self, time_ms: i64) -> Result<Offset, Refusal>;

    /// Passes the records in a range of offsets to `take`, in order.
    async fn read(
        &mut self,
        range: Range<Offset>,
        isolation: Isolation,
        take: &mut Take<'_>,
    ) -> Result<(), Refusal>;

    /// Reads the committed records from this offset to the end.
    async fn read_from(&mut self, from: Offset, take: &mut Take<'_>) -> Result<(), Refusal> {
        self.read(from..self.end(Isolation::ReadCommitted), Isolation::ReadCommitted, take).await
    }

    /// Returns the first committed record at or after this offset.
    async fn first(&mut self, from: Offset) -> Result<Option<(Offset, Fingerprint)>, Refusal> {
        let mut first = None;
        self.read_from(from, &mut |offset, record| {
            first = Some((offset, record));
            ControlFlow::Break(())
        })
        .await?;
        Ok(first)
    }

    /// Returns the last `count` committed records before the offset `end`, or all of them if there are fewer.
    async fn last(&mut self, mut end: Offset, count: u16) -> Result<Vec<Fingerprint>, Refusal> {
        let mut records = Vec::new();
        let mut step = i64::from(count);

        // Markers and compaction leave offsets without records, so the loop reads backwards in growing steps
        // until it has enough.
        while records.len() < count.into() && end > self.start() {
            let from = Offset(end.0.saturating_sub(step)).max(self.start());
            let mut earlier = Vec::new();
            self.read(from..end, Isolation::ReadCommitted, &mut |_, record| {
                earlier.push(record);
                ControlFlow::Continue(())
            })
            .await?;

            earlier.append(&mut records);
            records = earlier;
            end = from;
            step = step.saturating_mul(2);
        }

        let surplus = records.len().saturating_sub(count.into());
        Ok(records.split_off(surplus))
    }
}
