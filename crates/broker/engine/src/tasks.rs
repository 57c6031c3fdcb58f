//! What background work tells about itself. It has no clock, so it only counts; the node turns the counts
//! into ages.

use std::fmt::Display;
use std::sync::Arc;

/// A kind of background work. Each description ends with the unit of the backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    /// Writes checkpoints: the bytes of the journal, while one is due.
    Checkpoint,
    /// Compacts logs: the logs with a pass, and those that it cannot read.
    Compaction,
    /// Looks for segments past their retention: 1 during a check.
    Retention,
    /// Removes the files of segments and partitions: removals.
    FileRemoval,
    /// Writes the markers that end transactions: transactions.
    TransactionMarkers,
    /// Uploads the objects of a checkpoint: objects in flight.
    Upload,
    /// Downloads parts of segment files for readers: downloads.
    Download,
    /// Keeps the cache within its limit: files that it could not remove.
    Eviction,
    /// Copies other records out of the objects with data of deleted topics: objects.
    Erasure,
    /// Deletes the objects that no checkpoint needs: objects.
    ObjectDeletion,
    /// Deletes the rounds that a checkpoint covers: rounds.
    JournalDeletion,
    /// Looks for objects of checkpoints that earlier owners left: 1 during the search.
    CheckpointSweep,
    /// Looks for rounds that earlier owners left: requests.
    JournalSweep,
    /// Copies the live records out of objects with expired ones: objects.
    GarbageCollection,
}

impl Task {
    /// The name in metrics and reports. It never changes.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Checkpoint => "checkpoint",
            Self::Compaction => "compaction",
            Self::Retention => "retention",
            Self::FileRemoval => "file-removal",
            Self::TransactionMarkers => "transaction-markers",
            Self::Upload => "upload",
            Self::Download => "download",
            Self::Eviction => "eviction",
            Self::Erasure => "erasure",
            Self::ObjectDeletion => "object-deletion",
            Self::JournalDeletion => "journal-deletion",
            Self::CheckpointSweep => "checkpoint-sweep",
            Self::JournalSweep => "journal-sweep",
            Self::GarbageCollection => "garbage-collection",
        }
    }
}

/// The successes and failures of a task so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskRecord {
    /// How often it has made progress.
    pub successes: u64,
    /// How often it has failed.
    pub failures: u64,
    /// The reason of the last failure, for people.
    pub last_error: Option<Arc<str>>,
}

impl TaskRecord {
    /// Notes progress. Do not call it while older work is stuck, because the progress would hide that.
    pub fn note_success(&mut self) {
        self.successes += 1;
    }

    /// Notes a failure.
    pub fn note_failure(&mut self, reason: impl Display) {
        self.failures += 1;
        self.last_error = Some(reason.to_string().into());
    }

    /// The report of the task now.
    #[must_use]
    pub fn report(&self, task: Task, backlog: u64) -> TaskReport {
        TaskReport { task, backlog, record: self.clone() }
    }
}

/// The state of a task at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskReport {
    /// The task.
    pub task: Task,
    /// How much work waits; see [`Task`].
    pub backlog: u64,
    /// What has happened so far.
    pub record: TaskRecord,
}

/// What a segment store tells about its own work. One on a local disk has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreReport {
    /// The tasks of the engine.
    pub tasks: Vec<TaskReport>,
    /// The size of the last manifest.
    pub manifest_bytes: Option<u64>,
    /// The size of all objects that this ownership has created in a shared store.
    pub written_bytes: Option<u64>,
    /// `None` without a shared store, and until a new owner has listed it.
    pub usage: Option<StoreUsage>,
}

/// The space that segment files take in a shared store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreUsage {
    /// The size of the files, as far as they are uploaded.
    pub live_bytes: u64,
    /// The size of the objects that hold them.
    pub stored_bytes: u64,
    /// The live bytes that this ownership has copied to free space.
    pub copied_bytes: u64,
}
