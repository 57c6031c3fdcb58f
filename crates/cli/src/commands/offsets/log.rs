//! Reads the batches of `__consumer_offsets` from a cluster or from the files of a broker, in order within each
//! partition.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milepost_batch::BatchView;
use milepost_client::offsets::{self, Moment};
use milepost_client::start::{self, Start};
use milepost_client::{ClientError, Cluster, Deadline, Isolation, Reader, TopicPartition};
use milepost_data_folder::import::Batches;
use milepost_data_folder::storage::{self, Unwritten};
use milepost_model::{Offset, PartitionIndex};

use crate::failure::{Failure, say};

pub(crate) const TOPIC: &str = "__consumer_offsets";
/// How long to wait for records before checking whether the output is still open.
const WAIT: Duration = Duration::from_millis(500);

/// Receives the batches.
pub(crate) trait Sink {
    /// Why reading must end.
    type Error: From<ClientError>;

    /// A complete batch with a valid checksum. Records before `from` are not wanted.
    fn batch(
        &mut self,
        log: Option<PartitionIndex>,
        from: Offset,
        batch: &BatchView<'_>,
    ) -> Result<(), Self::Error>;

    /// A damaged batch, which is skipped.
    fn damaged(&mut self, log: Option<PartitionIndex>, reason: &str) -> Result<(), Self::Error>;

    /// There is nothing more to read for now.
    fn pause(&mut self) -> Result<(), Self::Error>;
}

/// When to stop reading.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Until {
    /// At the current end of the log.
    End,
    /// At the current end of the log, or at this time.
    EndOr(Deadline),
    /// When a signal stops the command.
    Stopped,
}

/// Where reading ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reached {
    /// At the end of the log as it was at the start, or at a signal.
    End,
    /// Before that, because the time was over.
    Deadline,
}

/// Reads a cluster's log, or one partition of it.
pub(super) fn read_cluster<E: From<ClientError>>(
    cluster: &mut Cluster,
    only: Option<PartitionIndex>,
    from: Start,
    until: Until,
    sink: &mut dyn Sink<Error = E>,
) -> Result<(), E> {
    let partitions = start::partitions(cluster, &[TOPIC.to_owned()], only)?;
    let positions = start::positions(cluster, &partitions, from)?;
    let asked = partitions.iter().map(|one| (one.clone(), Moment::Latest)).collect();
    let ends: BTreeMap<TopicPartition, Offset> =
        offsets::list(cluster, &asked)?.into_iter().filter_map(|(one, end)| Some((one, end?))).collect();
    read_partitions(cluster, &positions, &ends, until, sink).map(drop)
}

/// Reads these partitions from these offsets on.
pub(crate) fn read_partitions<E: From<ClientError>>(
    cluster: &mut Cluster,
    positions: &BTreeMap<TopicPartition, Offset>,
    ends: &BTreeMap<TopicPartition, Offset>,
    until: Until,
    sink: &mut dyn Sink<Error = E>,
) -> Result<Reached, E> {
    let goes_on = matches!(until, Until::Stopped);
    let mut reader = Reader::new(cluster.options(), Isolation::ReadUncommitted);
    reader.assign(positions.clone());
    while goes_on || !reader.has_reached(ends) {
        if let Until::EndOr(deadline) = until
            && deadline.left().is_none()
        {
            return Ok(Reached::Deadline);
        }
        let polled = match reader.poll(cluster, WAIT) {
            Ok(polled) => polled,
            Err(ClientError::Stopped) if goes_on => return Ok(Reached::End),
            Err(error) => return Err(error.into()),
        };
        for moved in &polled.moved {
            say(&format!("{}: records from {} on no longer exist", moved.partition, moved.from));
        }
        for fetched in &polled.fetched {
            let one = fetched.partition();
            let from = positions.get(one).copied().unwrap_or(Offset::ZERO);
            for batch in fetched.batches() {
                sink.batch(Some(one.partition), from, &batch)?;
            }
        }
        sink.pause()?;
    }
    Ok(Reached::End)
}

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
