//! Finds a checkpoint, and reads its files.
//!
//! A checkpoint may come from anywhere, so its paths are not trusted. They can only choose among the regular
//! files in the checkpoint's own folder, and in the folder `taskowned` beside it. That also finds the state
//! of a checkpoint that was copied from an object store.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

use milepost_positions::{Cause, Problem};

use super::format::{Fault, Metadata, Source, StateFile};

const METADATA: &str = "_metadata";
/// The folder of a job in which Flink merges the files of several checkpoints.
const MERGED: &str = "taskowned";
/// Flink keeps only small state in the metadata, by default up to 20 kB for each subtask.
const METADATA_BYTES_MAX: u64 = 256 << 20;
/// The most entries in the folder of a job.
const ENTRIES_MAX: usize = 100_000;
/// A running job deletes a checkpoint once the next checkpoint is complete, so a look may have to start
/// again.
const ATTEMPTS_MAX: u32 = 5;

/// A checkpoint or a savepoint.
#[derive(Debug)]
pub(super) struct Checkpoint {
    pub(super) id: i64,
    /// When the metadata file was last written.
    pub(super) modified: Option<SystemTime>,
    /// Whether the address names the folder of a job, in which this is the newest complete checkpoint.
    pub(super) is_newest_of_job: bool,
    pub(super) has_legacy_source: bool,
    pub(super) has_in_flight_data: bool,
    pub(super) sources: Vec<Source>,
}

/// Reads a metadata file, the folder that has such a file, or the newest complete checkpoint in the folder of
/// a job.
pub(super) fn read(path: &Path) -> Result<Checkpoint, Problem> {
    let is_folder = fs::metadata(path).map_err(|error| io_problem(path, &error))?.is_dir();
    let file = if is_folder { path.join(METADATA) } else { path.to_owned() };
    if !file.exists() {
        return read_job_folder(path);
    }
    read_checkpoint(&file)?.ok_or_else(|| Problem::other(Fault::Short.to_string()).about(file.display()))
}

/// Reads the newest complete checkpoint of a job, which may be running.
fn read_job_folder(job: &Path) -> Result<Checkpoint, Problem> {
    let mut files = list_metadata_files(job)?;
    for _ in 1..ATTEMPTS_MAX {
        let result = read_first_complete(job, &files);
        if result.is_ok() {
            return result;
        }

        // The job may have deleted the checkpoint during the read. If the folder is unchanged, the failure
        // has another cause.
        let files_now = list_metadata_files(job)?;
        if files_now == files {
            return result;
        }
        files = files_now;
    }
    read_first_complete(job, &files)
}

/// Returns the paths `chk-N/_metadata` in the folder of a job, the newest first.
fn list_metadata_files(job: &Path) -> Result<Vec<PathBuf>, Problem> {
    let entries = fs::read_dir(job).map_err(|error| io_problem(job, &error))?;
    let mut numbered = Vec::new();
    for (index, entry) in entries.enumerate() {
        if index == ENTRIES_MAX {
            return Err(
                Problem::other(format!("it has more than {ENTRIES_MAX} entries")).about(job.display())
            );
        }
        let entry = entry.map_err(|error| io_problem(job, &error))?;
        let Some(number) = checkpoint_number(&entry.file_name()) else { continue };

        // A file that may not be examined stays in the list and fails later. It is no reason to take an older
        // checkpoint.
        let file = entry.path().join(METADATA);
        if file.try_exists().unwrap_or(true) {
            numbered.push((number, file));
        }
    }

    numbered.sort_unstable();
    Ok(numbered.into_iter().rev().map(|(_, file)| file).collect())
}

/// Returns the number in the name `chk-N`.
fn checkpoint_number(folder_name: &OsStr) -> Option<u64> {
    folder_name.to_str()?.strip_prefix("chk-")?.parse().ok()
}

/// Reads the first of these metadata files that is complete. An older checkpoint never stands in for one that
/// cannot be understood.
fn read_first_complete(job: &Path, files: &[PathBuf]) -> Result<Checkpoint, Problem> {
    for file in files {
        if let Some(checkpoint) = read_checkpoint(file)? {
            return Ok(Checkpoint { is_newest_of_job: true, ..checkpoint });
        }
    }
    Err(Problem::not_found(format!(
        "{} has no {METADATA} and no complete chk-N; name a savepoint, a checkpoint, or the folder with the id of a job",
        job.display()
    )))
}

/// Reads a metadata file and the state of its Kafka sources. Returns `None` if the metadata is incomplete, as
/// while Flink writes it.
fn read_checkpoint(file: &Path) -> Result<Option<Checkpoint>, Problem> {
    let unreadable = |error| io_problem(file, &error);
    let invalid = |fault: Fault| Problem::other(fault.to_string()).about(file.display());

    let attributes = fs::metadata(file).map_err(unreadable)?;
    if attributes.len() > METADATA_BYTES_MAX {
        return Err(invalid(Fault::Other(format!("it has more than {METADATA_BYTES_MAX} bytes"))));
    }
    let bytes = read_range(file, 0, attributes.len()).map_err(unreadable)?;
    let metadata = match Metadata::parse(&bytes) {
        Ok(metadata) => metadata,
        Err(Fault::Short) => return Ok(None),
        Err(fault) => return Err(invalid(fault)),
    };

    let folder = file.parent().unwrap_or(file).canonicalize().map_err(unreadable)?;
    let sources = metadata.kafka_sources(&mut |state| load_state(&folder, state)).map_err(invalid)?;
    Ok(Some(Checkpoint {
        id: metadata.id,
        modified: attributes.modified().ok(),
        is_newest_of_job: false,
        has_legacy_source: metadata.has_legacy_source,
        has_in_flight_data: metadata.has_in_flight_data,
        sources,
    }))
}

/// Reads the state that a handle names. `folder` is the canonical path of the checkpoint's folder.
fn load_state(folder: &Path, state: StateFile<'_>) -> Result<Vec<u8>, Fault> {
    let stored_path = String::from_utf8_lossy(state.path);
    let outside = || {
        Fault::Other(format!(
            "the state {stored_path:?} is outside the checkpoint, so milepost does not read it"
        ))
    };

    // Only the last names of the stored path count: `taskowned/FILE`, `taskowned/TASK_MANAGER/FILE`, or else
    // `FILE`.
    let names_from_end: Vec<&str> = stored_path.rsplit('/').collect();
    let (root, relative) = match names_from_end[..] {
        [file, MERGED, ..] => (folder.with_file_name(MERGED), PathBuf::from(file)),
        [file, manager, MERGED, ..] => (folder.with_file_name(MERGED), Path::new(manager).join(file)),
        [file, ..] => (folder.to_owned(), PathBuf::from(file)),
        [] => return Err(outside()),
    };

    // A name such as `..`, or a symbolic link, could lead out of the folder.
    let has_only_plain_names = relative.components().all(|name| matches!(name, Component::Normal(_)));
    if !has_only_plain_names {
        return Err(outside());
    }
    let path = root.join(&relative);
    let has_link = path.ancestors().take_while(|ancestor| ancestor.starts_with(&root)).any(Path::is_symlink);
    if has_link {
        return Err(outside());
    }

    read_range(&path, state.start, state.size_bytes).map_err(|error| {
        let path = path.display();
        Fault::Other(format!(
            "cannot read the state of a source in {path}: {error}; copy all files of the checkpoint"
        ))
    })
}

/// Reads a part of a regular file. The caller bounds the size.
fn read_range(path: &Path, start: u64, size_bytes: u64) -> io::Result<Vec<u8>> {
    // Opening a pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }

    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(size_bytes).read_to_end(&mut bytes)?;
    if bytes.len() as u64 != size_bytes {
        return Err(io::Error::other("it ends too early"));
    }
    Ok(bytes)
}

fn io_problem(path: &Path, error: &io::Error) -> Problem {
    let cause = match error.kind() {
        io::ErrorKind::NotFound => Cause::NotFound,
        io::ErrorKind::PermissionDenied => Cause::Denied,
        _ => Cause::Other,
    };
    Problem { cause, message: format!("cannot read {}: {error}", path.display()) }
}
