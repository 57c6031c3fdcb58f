//! The logs of all partitions over one journal.
//!
//! [`LogSet`] appends, reads, creates and deletes partitions. Its owner drives it with `begin_round` and
//! `poll`. [`PartitionLog`] describes one partition: its offsets, epochs and producers. Segment files have
//! Kafka's format, so that Kafka's tools can read them. The journal makes a batch durable before readers see
//! it, and a checkpoint bounds recovery.
//!
//! This crate never knows a group, a request or a clock, and never assumes that files are local or that a
//! flush is fast. The broker and the coordinators call it.

mod bytes_io;
mod cleaner;
mod client_batch;
mod error;
mod index;
mod leader_epochs;
mod logset;
mod partition;
mod planted_bug;
mod producer_state;
mod replacement;
mod runs;
mod segment;
mod settings;
mod time_search;
mod transactions;
mod visits;

pub use cleaner::CleaningJob;
pub use client_batch::{BatchCheck, BatchRules};
pub use error::{AppendError, Ended, OpenError, ReadError};
pub use leader_epochs::EpochStart;
pub use logset::{
    Holds, LogSet, PartitionRemains, Progress, RecoveryReport, read_covered, read_files, read_remains,
};
pub use partition::{Appended, CheckedFiles, Damage, DamageKind, PartitionLog};
pub use planted_bug::PlantedBug;
pub use producer_state::{ActiveProducer, DUPLICATE_WINDOW};
pub use settings::{
    AppendOrigin, CHECKPOINT_RETRY_MS, CLEANING_PACE, CleanupPolicy, DEFAULT_CHECKPOINT_JOURNAL_BYTES,
    DEFAULT_EARLY_CLEANING_BYTES, DEFAULT_MAX_CLEANED_KEYS, DEFAULT_MAX_PENDING_BYTES,
    DEFAULT_MAX_RECENT_BYTES, DEFAULT_MAX_ROUND_BYTES, DEFAULT_MAX_UNWRITTEN_BYTES, FirstBatch,
    INTERNAL_RECORD_BYTES_MIN, IsolationLevel, LogKind, LogSettings, MAX_CLEANING_STEP_BYTES,
    MAX_OPEN_SEALED_SEGMENTS, MAX_RUN_BYTES, MAX_SEGMENT_BYTES, MAX_UNSYNCED_SEALED_SEGMENTS, MarkerEpoch,
    PRODUCER_EXPIRY_CHECK_MS, PartitionConfig, WRITE_BEHIND_BYTES, WRITE_BEHIND_MS,
};
pub use time_search::{Searched, TimeSearch, TimeTarget};
pub use transactions::AbortedTransaction;

pub use milepost_engine::{Device, ProofNumber, Space};
