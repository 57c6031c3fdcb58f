//! The settings of all logs over a journal ([`LogSettings`]) and of one partition ([`PartitionConfig`]).

use milepost_batch::{Compression, KeyRule, TimestampRange, TimestampType};

use crate::planted_bug::PlantedBug;

/// The maximum size of a round in bytes, unless a single run of batches is larger. A commit that arrives
/// during a round waits for all of it.
pub const DEFAULT_MAX_ROUND_BYTES: u64 = 4 << 20;

/// The maximum size of a run in bytes: consecutive batches of one partition that form one journal entry.
pub const MAX_RUN_BYTES: u64 = 1 << 20;

/// A partition writes its waiting runs to its segment file when they have this many bytes.
pub const WRITE_BEHIND_BYTES: u64 = 64 << 10;

/// The next poll writes waiting runs when those of all partitions have this many bytes together. Above twice
/// this size, a round writes them itself, or users wait until polls have. That is far below the space that is
/// kept free on the disk for the segments of a round.
pub const DEFAULT_MAX_UNWRITTEN_BYTES: u64 = 1 << 20;

/// Bytes of users' records that stay in memory after they were written, for consumers at the end of a log.
/// Twice the maximum size of a round, so that a round is still in memory when it has become durable and the
/// next one is being written.
pub const DEFAULT_MAX_RECENT_BYTES: u64 = 2 * DEFAULT_MAX_ROUND_BYTES;

/// How long a run waits at most until it is written to its segment file, in milliseconds.
pub const WRITE_BEHIND_MS: u64 = 1000;

/// Journal bytes after which a checkpoint begins, unless its document is large. They bound the time of a
/// recovery.
pub const DEFAULT_CHECKPOINT_JOURNAL_BYTES: u64 = 64 << 20;

/// The number of bytes that may wait for a round. Above it, batches of clients are refused.
pub const DEFAULT_MAX_PENDING_BYTES: u64 = 256 << 20;

/// The number of sealed segments that keep their files open and their indexes in memory after they were used.
pub const MAX_OPEN_SEALED_SEGMENTS: usize = 128;

/// The number of sealed segments that are not synced yet and force a checkpoint, because their files must
/// stay open until then.
pub const MAX_UNSYNCED_SEALED_SEGMENTS: usize = 256;

/// The maximum size of a segment, even if `segment.bytes` is larger: an index entry has 31 bits for a
/// position.
pub const MAX_SEGMENT_BYTES: u64 = i32::MAX as u64;

/// The time between a failed checkpoint and the next one, in milliseconds. It doubles with each further
/// failure.
pub const CHECKPOINT_RETRY_MS: u64 = 1000;

/// The maximum number of distinct keys in one pass of the cleaner. Later segments wait for the next pass. A
/// key needs 25 to 60 bytes, so a pass needs at most 120 MB.
pub const DEFAULT_MAX_CLEANED_KEYS: usize = 2 << 20;

/// The size at which a partition of an internal compacted log is rolled and cleaned, whatever `segment.bytes`
/// and `min.cleanable.dirty.ratio` are; later whenever 40 % of it is dirty. Together with [`CLEANING_PACE`]
/// this keeps the log below 16 MiB or twice the size of its live records, whichever is larger.
pub const DEFAULT_EARLY_CLEANING_BYTES: u64 = 8 << 20;

/// A record of an internal log counts as at least this many bytes, which a committed offset has without
/// compression. A start must replay each record, however little space it takes.
pub const INTERNAL_RECORD_BYTES_MIN: u64 = 40;

/// The number of bytes that the cleaner processes for each byte that compacted logs grow, so that they cannot
/// outgrow it.
pub const CLEANING_PACE: usize = 4;

/// The maximum number of bytes in one step of the cleaner.
pub const MAX_CLEANING_STEP_BYTES: usize = 4 << 20;

/// The interval between checks for idle producers (`producer.id.expiration.check.interval.ms` in Kafka).
pub const PRODUCER_EXPIRY_CHECK_MS: u64 = 600_000;

/// Settings of all logs over one journal.
#[derive(Clone, Debug)]
pub struct LogSettings {
    /// The maximum size of a round in bytes, see [`DEFAULT_MAX_ROUND_BYTES`].
    pub max_round_bytes: u64,
    /// Journal bytes between checkpoints, see [`DEFAULT_CHECKPOINT_JOURNAL_BYTES`].
    pub checkpoint_journal_bytes: u64,
    /// The most that the journal should have since the last checkpoint, because a takeover reads it into
    /// memory. It can still reach twice `checkpoint_journal_bytes`.
    pub max_journal_bytes: u64,
    /// Rounds between checkpoints. In a store far away, a recovery needs a request for each round, however
    /// small it is.
    pub checkpoint_rounds: u64,
    /// The shortest time from the beginning of a round to that of the next one, unless that is full. A store
    /// may charge for each round.
    pub round_interval_ms: u64,
    /// Bytes that may wait for a round, see [`DEFAULT_MAX_PENDING_BYTES`]. Coordinators have bounds of their
    /// own.
    pub max_pending_bytes: u64,
    /// How long the state of an idle producer is kept (`producer.id.expiration.ms`).
    pub producer_id_expiration_ms: i64,
    /// The interval between checks for segments past their retention (`log.retention.check.interval.ms`).
    pub retention_check_interval_ms: u64,
    /// The interval between checks for logs to clean (`log.cleaner.backoff.ms`).
    pub cleaner_backoff_ms: u64,
    /// The maximum number of keys in one pass of the cleaner, see [`DEFAULT_MAX_CLEANED_KEYS`].
    pub max_cleaned_keys: usize,
    /// When internal compacted logs are cleaned early, see [`DEFAULT_EARLY_CLEANING_BYTES`].
    pub early_cleaning_bytes: u64,
    /// Bytes that may wait to be written to segment files, see [`DEFAULT_MAX_UNWRITTEN_BYTES`].
    pub max_unwritten_bytes: u64,
    /// Bytes that stay in memory for consumers at the end of their logs, see [`DEFAULT_MAX_RECENT_BYTES`].
    pub max_recent_bytes: u64,
    /// The secret with which the cleaner hashes keys, so that clients cannot create keys that collide.
    pub hash_key: u128,
    /// The bug that a test has planted.
    pub planted_bug: Option<PlantedBug>,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self {
            max_round_bytes: DEFAULT_MAX_ROUND_BYTES,
            checkpoint_journal_bytes: DEFAULT_CHECKPOINT_JOURNAL_BYTES,
            max_journal_bytes: u64::MAX,
            checkpoint_rounds: u64::MAX,
            round_interval_ms: 0,
            max_pending_bytes: DEFAULT_MAX_PENDING_BYTES,
            producer_id_expiration_ms: 86_400_000,
            retention_check_interval_ms: 300_000,
            cleaner_backoff_ms: 15_000,
            max_cleaned_keys: DEFAULT_MAX_CLEANED_KEYS,
            early_cleaning_bytes: DEFAULT_EARLY_CLEANING_BYTES,
            max_unwritten_bytes: DEFAULT_MAX_UNWRITTEN_BYTES,
            max_recent_bytes: DEFAULT_MAX_RECENT_BYTES,
            hash_key: 0,
            planted_bug: None,
        }
    }
}

impl LogSettings {
    /// Whether a test planted this bug. It is always false in a release build, so the compiler removes the
    /// code behind it.
    pub(crate) fn has_bug(&self, bug: PlantedBug) -> bool {
        milepost_model::IS_DEVELOPMENT_BUILD && self.planted_bug == Some(bug)
    }
}

/// Whether a log belongs to the server. Entries of internal logs go first in every round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogKind {
    /// `__consumer_offsets`, the metadata log, and others of the server.
    Internal,
    /// A topic that clients write.
    User,
}

/// The origin of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: everything is checked.
    Client,
    /// A coordinator of this process. Its bytes are trusted and its sequence numbers ignored. Only the epoch
    /// of a transactional batch is checked: it must not be older than the known one.
    Coordinator,
    /// A broker whose log is imported. The batch keeps its offsets and its leader epoch, even after a gap
    /// left by compaction. The caller has checked the bytes.
    OtherBroker,
}

/// What a read returns if the first batch is larger than its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstBatch {
    /// The whole batch, so that a consumer always makes progress.
    AlwaysWhole,
    /// Nothing.
    OnlyIfFits,
}

/// The end of what a reader sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsolationLevel {
    /// The high watermark. Records of open and aborted transactions are included.
    ReadUncommitted,
    /// The last stable offset. Records of aborted transactions are included: the reader skips them with the
    /// help of [`crate::LogSet::aborted_transactions`].
    ReadCommitted,
}

/// The producer epoch of a marker, compared with the epoch of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerEpoch {
    /// The same or a higher one. Clients before KIP-890 keep their epoch from one transaction to the next.
    AtLeastKnown,
    /// A higher one. With KIP-890 each transaction ends with a new epoch, so that a late marker of an earlier
    /// transaction is recognised.
    AboveKnown,
}

/// What happens to old records (`cleanup.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleanupPolicy {
    /// They are kept.
    Keep,
    /// Whole segments are deleted by age and size.
    Delete,
    /// The last record of each key is kept.
    Compact,
    /// Both.
    CompactAndDelete,
}

impl CleanupPolicy {
    /// Whether segments are deleted by age and size.
    #[must_use]
    pub fn deletes(self) -> bool {
        matches!(self, Self::Delete | Self::CompactAndDelete)
    }

    /// Whether the log is compacted.
    #[must_use]
    pub fn compacts(self) -> bool {
        matches!(self, Self::Compact | Self::CompactAndDelete)
    }
}

/// The settings of one partition, named after Kafka's topic configuration. The defaults are Kafka's, except
/// that nothing is deleted or compacted.
#[derive(Clone, Debug)]
pub struct PartitionConfig {
    /// `max.message.bytes`: largest batch, header included.
    pub max_message_bytes: usize,
    /// `segment.bytes`: largest segment file.
    pub segment_bytes: u64,
    /// `segment.ms`: span of record time after which a segment is rolled.
    pub segment_ms: i64,
    /// `segment.index.bytes`: largest index file.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: log bytes between index entries.
    pub index_interval_bytes: u64,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`.
    pub timestamps: TimestampRange,
    /// `compression.type`: how clients' batches are stored; `None` keeps the compression of the client
    /// (`producer`).
    pub compression: Option<Compression>,
    /// `cleanup.policy`.
    pub cleanup: CleanupPolicy,
    /// `retention.ms`: the maximum age of a segment's newest record; `None` without a limit.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`: the maximum size of the log; `None` without a limit.
    pub retention_bytes: Option<u64>,
    /// `delete.retention.ms`: how long a tombstone is kept after the cleaner first found it.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: the minimum age of a segment's newest record before the segment is compacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: the maximum time until a record is compacted.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: the dirty share above which the log is cleaned, from 0 to 1.
    pub min_cleanable_dirty_ratio: f64,
}

impl PartitionConfig {
    /// Whether every record needs a key.
    pub(crate) fn keys(&self) -> KeyRule {
        if self.cleanup.compacts() { KeyRule::Required } else { KeyRule::Optional }
    }

    /// The span of record time after which a new segment begins. A compacted log must roll within its maximum
    /// compaction lag, because the last segment is never compacted.
    pub(crate) fn roll_ms(&self) -> i64 {
        if self.cleanup.compacts() {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }
}

impl Default for PartitionConfig {
    fn default() -> Self {
        Self {
            max_message_bytes: 1_048_588,
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            timestamp_type: TimestampType::CreateTime,
            timestamps: TimestampRange { before_max_ms: None, after_max_ms: Some(3_600_000) },
            compression: None,
            cleanup: CleanupPolicy::Keep,
            retention_ms: Some(604_800_000),
            retention_bytes: None,
            delete_retention_ms: 86_400_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ratio: 0.5,
        }
    }
}
