//! Opens the data folder of a server, and logs what recovery found.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milepost_log::{LogSettings, RecoveryReport, read_covered};
use milepost_storage::{
    AcquireError, Engine, LocalEngine, LocalSettings, LossPolicy, Mismatch, RealFileSystem, UnchangedFolder,
    grow_descriptor_table, make_private, raise_open_files_max,
};

pub use milepost_storage::{Durability, FlushMode};

use crate::config::{BrokerSettings, Source, broker_setting};

/// The data folder, and what an acknowledgement promises.
#[derive(Clone, Debug)]
pub struct DataFolder {
    /// The folder; created if it does not exist.
    pub path: PathBuf,
    /// What an acknowledgement promises.
    pub durability: Durability,
    /// Which thread writes the journal.
    pub flush: FlushMode,
    /// Whether to start without damaged data that was acknowledged, if its partitions are not known.
    pub accept_loss: bool,
}

/// The size of the journal files that a start on an [`milepost_storage::UnchangedFolder`] seems to create.
const VIEWED_JOURNAL_BYTES: u64 = 64 << 10;

/// The settings for opening a folder that stays unchanged. As little as possible is written.
#[must_use]
pub fn settings_of_views(loss: LossPolicy) -> LocalSettings {
    LocalSettings {
        flush: FlushMode::Inline,
        loss,
        journal_file_bytes: VIEWED_JOURNAL_BYTES,
        first_file_bytes: VIEWED_JOURNAL_BYTES,
        reserve_bytes: 0,
        read_covered: Some(read_covered),
        ..LocalSettings::default()
    }
}

/// What the segment files of a data folder may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unwritten {
    /// Nothing.
    Nothing,
    /// What the process that uses the folder has acknowledged last.
    InUse,
    /// What the journal has beyond the last checkpoint.
    InJournal,
}

/// Whether a server or the library has written this folder.
#[must_use]
pub fn is_data_folder(path: &Path) -> bool {
    LocalEngine::exists(&RealFileSystem::new(path)).unwrap_or(false)
}

/// Finds out what the segment files of a data folder may lack, and changes nothing. `scratch` is an empty file without a name.
///
/// # Errors
/// If the journal cannot be read.
pub fn unwritten(path: &Path, scratch: File) -> Result<Unwritten, AcquireError> {
    let folder = Arc::new(UnchangedFolder::new(path, scratch));
    let mut engine = match LocalEngine::open(folder, settings_of_views(LossPolicy::Refuse)) {
        Err(AcquireError::InUse { .. }) => return Ok(Unwritten::InUse),
        opened => opened?,
    };
    let covered = engine.checkpoint.as_deref().and_then(read_covered).unwrap_or_default().round;
    loop {
        match engine.replay.rounds.read()?.last() {
            None => return Ok(Unwritten::Nothing),
            Some(round) if round.number() > covered => return Ok(Unwritten::InJournal),
            Some(_) => {}
        }
    }
}

/// Opens the folder on local disk and locks it.
///
/// # Errors
/// [`AcquireError`].
pub fn open(folder: &DataFolder) -> Result<Engine, AcquireError> {
    let loss = if folder.accept_loss { LossPolicy::Accept } else { LossPolicy::Refuse };
    let settings = LocalSettings {
        durability: folder.durability,
        flush: folder.flush,
        loss,
        read_covered: Some(read_covered),
        ..LocalSettings::default()
    };
    raise_open_files_max();
    let system = RealFileSystem::new(&folder.path);
    if folder.accept_loss && LocalEngine::exists(&system)? {
        for Mismatch { place, reason } in LocalEngine::backup_mismatches(&system)? {
            tracing::warn!("accepting an incomplete backup: {place}: {reason}");
        }
    }
    let engine = LocalEngine::open_folder(&folder.path, settings.with_write_queue())?;
    let path = folder.path.display();
    match make_private(&folder.path) {
        Ok(true) => tracing::info!("other users could read the data in {path}; now only its owner can"),
        Ok(false) => {}
        Err(error) => tracing::warn!(
            "other users may be able to read the data in {path}: cannot change its rights: {error}"
        ),
    }
    Ok(engine)
}

/// Prepares the process of a server for many connections and files. Call it before the first thread starts.
pub fn prepare_for_many_files() {
    let Some(open_files_max) = raise_open_files_max() else { return };
    tracing::debug!(open_files_max, "raised the limit of open files and connections");
    if let Err(error) = grow_descriptor_table(open_files_max) {
        tracing::debug!(%error, "cannot allocate the table of open files in advance");
    }
}

/// The most memory that the cleaner needs for a key: 24 bytes, in a table that may be half empty.
const CLEANED_KEY_BYTES_MAX: usize = 60;

/// The settings of the logs.
#[must_use]
pub fn log_settings(settings: &BrokerSettings) -> LogSettings {
    LogSettings {
        checkpoint_journal_bytes: settings.checkpoint_journal_bytes,
        producer_id_expiration_ms: settings.producer_expiration_ms,
        retention_check_interval_ms: settings.retention_check_interval_ms,
        cleaner_backoff_ms: settings.cleaner_backoff_ms,
        max_cleaned_keys: settings.memory.cleaner_bytes / CLEANED_KEY_BYTES_MAX,
        max_recent_bytes: settings.memory.recent_records_bytes as u64,
        ..LogSettings::default()
    }
}

/// A takeover replays the journal since the last checkpoint while clients wait, so a cluster keeps it shorter than a single server does.
const CLUSTER_CHECKPOINT_BYTES: u64 = 16 << 20;
/// A server without copies reads this many rounds in about three seconds from a store of 50 ms.
const CLUSTER_CHECKPOINT_ROUNDS: u64 = 1_000;

/// The settings of the logs of a cluster whose store has this address.
#[must_use]
pub fn cluster_log_settings(settings: &BrokerSettings, store: &str) -> LogSettings {
    let is_set = |name| settings.values.get(broker_setting(name)).1 > Source::Default;
    let mut logs = LogSettings { checkpoint_rounds: CLUSTER_CHECKPOINT_ROUNDS, ..log_settings(settings) };
    if !is_set("milepost.checkpoint.journal.bytes") {
        logs.checkpoint_journal_bytes = CLUSTER_CHECKPOINT_BYTES;
    }
    // A database does not charge for each write.
    if is_set("milepost.store.write.interval.ms") || !store.starts_with("postgres") {
        logs.round_interval_ms = settings.store_write_interval_ms;
    }
    logs
}

/// Logs what recovery found.
pub fn report_recovery(report: &RecoveryReport) {
    if report.rounds_replayed > 0 {
        tracing::info!(
            "recovered {} partitions: replayed {} journal rounds since the last checkpoint, restored {} batches ({} bytes)",
            report.partitions,
            report.rounds_replayed,
            report.batches_restored,
            report.bytes_restored
        );
    }
    if let Some(tail) = &report.torn_tail {
        tracing::warn!(
            "truncated {} bytes at the end of the journal, at {}: the last write was interrupted, or the disk lost part of it; \
             if that write was acknowledged, its data is lost",
            tail.bytes,
            tail.place
        );
    }
    if report.files_removed > 0 {
        tracing::info!("removed {} unused files", report.files_removed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Loader;

    #[test]
    fn only_object_storage_has_an_interval_between_writes_unless_one_is_set() {
        for (flag, expected) in
            [("num.partitions=1", [50, 0]), ("milepost.store.write.interval.ms=7", [7, 7])]
        {
            let mut loader = Loader::default();
            loader.flag(flag).unwrap();
            let settings = loader.finish().unwrap();
            let interval_ms = |store| cluster_log_settings(&settings, store).round_interval_ms;
            assert_eq!(["s3://bucket", "postgresql://host/name"].map(interval_ms), expected);
            assert_eq!(log_settings(&settings).round_interval_ms, 0);
        }
    }
}
