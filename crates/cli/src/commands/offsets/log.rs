//! Reads the batches of `__consumer_offsets` from the files of a broker, in order within each partition.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use milepost_data_folder::import::Batches;
use milepost_data_folder::storage::{self, Unwritten};
use milepost_kafka_admin::history::offsets_log::TOPIC;
use milepost_model::{Offset, PartitionIndex};
use milepost_ops::offsets_log::Sink;

use crate::failure::{Failure, say};

/// Whether files have the newest records of their log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Newest {
    Included,
    MayBeMissing,
}

/// Reads segment files, partition folders, and folders that contain partition folders. Says if they may lack the newest records.
pub(super) fn read_files(
    paths: &[PathBuf],
    only: Option<PartitionIndex>,
    sink: &mut dyn Sink<Error = Failure>,
) -> Result<Newest, Failure> {
    let doubts: BTreeSet<String> = paths.iter().filter_map(|path| doubt(path, paths)).collect();
    for doubt in &doubts {
        say(&format!("the newest records may be missing: {doubt}"));
    }
    for path in paths {
        if path.is_file() {
            let log = path.parent().and_then(partition_of);
            read_batches(Batches::of_file(path), log, sink)?;
            continue;
        }
        for (log, folder) in folders(path)? {
            if only.is_none() || only == log {
                let batches =
                    Batches::of_folder(&folder).map_err(|error| Failure::Failed(error.to_string()))?;
                read_batches(batches, log, sink)?;
            }
        }
    }
    sink.pause()?;
    Ok(if doubts.is_empty() { Newest::Included } else { Newest::MayBeMissing })
}

/// Why one of these paths may lack the newest records of its log.
fn doubt(path: &Path, all: &[PathBuf]) -> Option<String> {
    // Reading reports a path that does not exist.
    let path = path.canonicalize().ok()?;
    let above_partitions = path.ancestors().find(|one| one.is_dir() && partition_of(one).is_none());
    if let Some(folder) = above_partitions.filter(|folder| storage::is_data_folder(folder)) {
        let shown = folder.display();
        match tempfile::tempfile().map(|scratch| storage::unwritten(folder, scratch)) {
            Ok(Ok(Unwritten::Nothing)) => {}
            Ok(Ok(Unwritten::InUse)) => {
                return Some(format!(
                    "{shown} is in use, and its journal was not read; ask the server, or stop the program"
                ));
            }
            Ok(Ok(Unwritten::InJournal)) => {
                return Some(format!(
                    "the journal of {shown} has newer writes, and was not read; ask a server that uses the folder"
                ));
            }
            Ok(Err(error)) => return Some(format!("cannot look into the journal of {shown}: {error}")),
            Err(error) => {
                return Some(format!("cannot create a temporary file to look into the journal: {error}"));
            }
        }
    }
    let is_segment = |file: &PathBuf| file.extension().is_some_and(|extension| extension == "log");
    let folder = path.parent().filter(|folder| path.is_file() && partition_of(folder).is_some())?;
    let last = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path()).filter(is_segment).max()?;
    let is_read = all.iter().filter_map(|one| one.canonicalize().ok()).any(|one| last.starts_with(one));
    (!is_read).then(|| format!("the log goes on in {}", last.display()))
}

fn read_batches(
    mut batches: Batches,
    log: Option<PartitionIndex>,
    sink: &mut dyn Sink<Error = Failure>,
) -> Result<(), Failure> {
    loop {
        let damage = match batches.next_batch() {
            Ok(Some((batch, _))) => {
                sink.batch(log, Offset::ZERO, &batch)?;
                continue;
            }
            Ok(None) => break,
            Err(error) => error.to_string(),
        };
        sink.damaged(log, &damage)?;
        batches.pass_over();
    }
    match batches.torn() {
        None => Ok(()),
        Some(torn) => {
            let reason = format!("{}: incomplete batch at byte {}", torn.path.display(), torn.position);
            sink.damaged(log, &reason)
        }
    }
}

/// The partition folders of a path: itself, or those in it.
fn folders(path: &Path) -> Result<Vec<(Option<PartitionIndex>, PathBuf)>, Failure> {
    let unread = |error: std::io::Error| Failure::Failed(format!("cannot read {}: {error}", path.display()));
    let mut inside = Vec::new();
    let mut segments = 0;
    for entry in fs::read_dir(path).map_err(unread)? {
        let entry = entry.map_err(unread)?.path();
        segments += usize::from(entry.extension().is_some_and(|extension| extension == "log"));
        if let Some(log) = partition_of(&entry).filter(|_| entry.is_dir()) {
            inside.push((Some(log), entry));
        }
    }
    inside.sort();
    match (inside.is_empty(), segments) {
        (false, _) => Ok(inside),
        (true, 0) => Err(Failure::Failed(format!(
            "{} contains neither segment files nor partition folders of {TOPIC}",
            path.display()
        ))),
        (true, _) => Ok(vec![(partition_of(path), path.to_owned())]),
    }
}

/// The partition of a folder, by its name.
fn partition_of(folder: &Path) -> Option<PartitionIndex> {
    let index = folder.file_name()?.to_str()?.strip_prefix(TOPIC)?.strip_prefix('-')?;
    index.parse().ok().map(PartitionIndex)
}
