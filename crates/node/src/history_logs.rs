//! The three logs of the history of positions. They belong to no topic, so clients neither see nor delete them. Each chunk is the one record of
//! a batch, and has its time.

use milepost_batch::{BatchBuilder, BatchOptions, BatchView};
use milepost_config::HistorySettings;
use milepost_history::{Chunk, FormatError, Tier};
use milepost_log::{
    AppendError, AppendOrigin, CleanupPolicy, FirstBatch, IsolationLevel, LogKind, LogSet, PartitionConfig,
    ReadError,
};
use milepost_metadata::HISTORY_TOPIC;
use milepost_model::{Now, Offset, PartitionIndex, Timestamp, TopicPartition};

/// Commits come first in a round, so the history waits in the lane of users.
pub const KIND: LogKind = LogKind::User;
/// Retention removes whole segments, so a log has about this many.
const SEGMENTS: u8 = 8;
const SEGMENT_BYTES_MAX: u64 = 64 << 20;
/// About how many bytes are read at once.
const READ_BYTES: usize = 64 << 10;

/// Why chunks cannot be read.
#[derive(Debug)]
pub enum Unread {
    /// The chunks are not local yet.
    Downloading,
    /// The storage has failed, and may work again.
    Failed(String),
    /// Where and what.
    Damaged(String),
}

impl Unread {
    pub(crate) fn damaged(tier: Tier, what: impl std::fmt::Display) -> Self {
        Self::Damaged(format!("{}: {what}", directory(tier)))
    }

    fn of_read(tier: Tier, error: ReadError) -> Self {
        match error {
            ReadError::NotLocal => Self::Downloading,
            ReadError::Store(error) => Self::Failed(error.to_string()),
            other => Self::damaged(tier, other),
        }
    }
}

/// The log of a tier.
pub fn partition(tier: Tier) -> TopicPartition {
    TopicPartition { topic: HISTORY_TOPIC, partition: PartitionIndex(tier.number().into()) }
}

/// The tier of a log; `None` for any other log.
pub fn tier_of(id: TopicPartition) -> Option<Tier> {
    Tier::ALL.into_iter().find(|tier| partition(*tier) == id)
}

/// The name of a log in the place of that of a topic.
pub fn name(tier: Tier) -> String {
    format!("__milepost_history_{}", tier.name())
}

/// The folder of a tier's log.
pub fn directory(tier: Tier) -> String {
    format!("{}-{}", name(tier), tier.number())
}

pub(crate) fn config(tier: Tier, settings: &HistorySettings) -> PartitionConfig {
    let share_bytes = tier.share_bytes(settings.max_bytes);
    let segment_bytes = (share_bytes / u64::from(SEGMENTS)).min(SEGMENT_BYTES_MAX);
    let retention_ms = if tier == Tier::Fine { settings.fine_retention_ms } else { settings.retention_ms };
    PartitionConfig {
        cleanup: CleanupPolicy::Delete,
        segment_bytes,
        segment_ms: retention_ms / i64::from(SEGMENTS),
        retention_ms: Some(retention_ms),
        // A log may exceed this by a segment.
        retention_bytes: Some(share_bytes - segment_bytes),
        ..PartitionConfig::default()
    }
}

/// The batch that stores a chunk.
pub fn batch_of(chunk: &Chunk) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::coordinator(None));
    builder.append(chunk.written, None, Some(&chunk.bytes), &[]).expect("a chunk is smaller than a batch");
    builder.build(Offset::ZERO)
}

/// Appends a chunk, and returns its offset. The first one creates the log, so a server without groups has none.
pub fn append(
    logs: &mut LogSet,
    chunk: &Chunk,
    settings: &HistorySettings,
    now: Now,
) -> Result<Offset, AppendError> {
    let (batch, mut config) = (batch_of(chunk), config(chunk.tier, settings));
    config.segment_bytes = config.segment_bytes.max(batch.len() as u64);
    logs.create_partition(partition(chunk.tier), &directory(chunk.tier), KIND, config)?;
    Ok(logs.append(partition(chunk.tier), &batch, AppendOrigin::Coordinator, now)?.last_offset)
}

/// The offsets of the durable chunks.
pub fn offsets(logs: &LogSet, tier: Tier) -> Result<std::ops::Range<Offset>, Unread> {
    let Some(log) = logs.log(partition(tier)) else { return Ok(Offset::ZERO..Offset::ZERO) };
    match log.offline() {
        Some(reason) => Err(Unread::damaged(tier, reason)),
        None => Ok(log.log_start_offset()..log.high_watermark()),
    }
}

/// The offset of the first chunk that was written at this time or later.
pub fn offset_at(logs: &mut LogSet, tier: Tier, time: Timestamp) -> Result<Offset, Unread> {
    let all = offsets(logs, tier)?;
    if all.is_empty() || time <= Timestamp(0) {
        return Ok(all.start);
    }
    let found = logs.offset_for_timestamp(partition(tier), time);
    Ok(found.map_err(|error| Unread::of_read(tier, error))?.map_or(all.end, |(offset, ..)| offset))
}

/// Passes the chunks from `next` on to `visit` while that returns true, and moves `next` behind them. Returns whether the log has ended.
pub fn read(
    logs: &mut LogSet,
    tier: Tier,
    next: &mut Offset,
    mut visit: impl FnMut(&[u8]) -> Result<bool, FormatError>,
) -> Result<bool, Unread> {
    let all = offsets(logs, tier)?;
    *next = all.start.max(*next);
    while *next < all.end {
        let (first, isolation) = (FirstBatch::AlwaysWhole, IsolationLevel::ReadUncommitted);
        let bytes = logs.read(partition(tier), *next, READ_BYTES, first, isolation);
        let bytes = bytes.map_err(|error| Unread::of_read(tier, error))?;
        let mut rest = &bytes[..];
        loop {
            let at = *next;
            let damaged =
                |what: &dyn std::fmt::Display| Unread::damaged(tier, format!("offset {at}: {what}"));
            let (batch, after) = BatchView::parse(rest).map_err(|error| damaged(&error))?;
            if !batch.crc_matches() || batch.next_offset() <= at {
                return Err(damaged(&"the batch is corrupt"));
            }
            let mut goes_on = true;
            for record in &batch.records().map_err(|error| damaged(&error))? {
                let chunk = record.map_err(|error| damaged(&error))?.value.unwrap_or_default();
                goes_on &= visit(chunk).map_err(|error| damaged(&error))?;
            }
            (*next, rest) = (batch.next_offset(), after);
            if !goes_on {
                return Ok(*next >= all.end);
            }
            if rest.is_empty() {
                break;
            }
        }
    }
    Ok(true)
}
