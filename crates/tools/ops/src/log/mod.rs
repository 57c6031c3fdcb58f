//! The log of milepost's own changes: a file `ID.operation` for each, beside the snapshots.
//!
//! A change writes its file before it changes anything, and replaces it at its end. Commands share no file,
//! so they need no lock.

mod commits;
pub mod events;
mod legacy;
mod operation;
mod outline;
pub(crate) mod recorded;
pub(crate) mod series;

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::path::PathBuf;

use milepost_kafka_admin::snapshot::{EXTENSION as SNAPSHOT_EXTENSION, Store, StoreError, automatic_time};
use milepost_model::Timestamp;
use milepost_positions::{Address, mask_passwords};
use serde::{Deserialize, Serialize};

use crate::addresses::{self, is_address, is_kafka};
use crate::{Error, Session};

pub(crate) use commits::OwnCommits;
pub use operation::{GrownTopic, Kind, LaneChange, Operation, Origin, Overwritten, State, Subject};

const EXTENSION: &str = "operation";
const TARGETS_SUFFIX: &str = ".targets";
/// The extension of some stored operations of the kind `init-offsets`.
const GROWTH_EXTENSION: &str = "growth";
/// The extension of the file with the records that a skip has passed, one line of JSON for each.
pub(crate) const RECORDS_EXTENSION: &str = "records";
/// The extension of the file in which a skip saves a corrupt batch.
pub(crate) const CORRUPT_BATCH_EXTENSION: &str = "batch";
/// The version of the files. Version 1 lacks the deadlines and the known results of lanes.
const FORMAT_VERSION: u32 = 2;
/// This much of a file usually has all that comes before the subjects.
const START_BYTES: usize = 1024;
/// Enough for some million partitions.
const FILE_BYTES_MAX: u64 = 512 << 20;
/// The longest wait of a live move for its members. It gets its id before that wait and its time afterwards,
/// so the two can differ by this.
pub(crate) const WAIT_MAX_MS: i64 = 3_600_000;

#[derive(Serialize, Deserialize)]
struct File<T> {
    version: u32,
    operation: T,
}

/// How much of an operation a reader of the log needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// The operation is left out.
    Nothing,
    /// Its subjects may lack their lanes.
    Outline,
    /// All of it.
    Whole,
}

/// The operations that a folder of snapshots has.
#[derive(Debug, Default)]
pub struct Log {
    /// The operations, the oldest first.
    pub operations: Vec<Operation>,
    /// An error for each file that was left out.
    pub unreadable: Vec<Error>,
}

impl Log {
    /// Reads the wanted operations in the session's folder since a time. A session without a folder of
    /// snapshots has none. `is_wanted` sees no lanes.
    pub(crate) fn read(
        session: &Session,
        since: Option<Timestamp>,
        is_wanted: impl Fn(&Operation) -> bool,
    ) -> Result<Self, Error> {
        let Ok(store) = session.store() else { return Ok(Self::default()) };
        Self::select(&store, since, &|operation| {
            if is_wanted(operation) { Detail::Whole } else { Detail::Nothing }
        })
    }

    /// Reads the operations in a folder since a time, or all of them.
    pub fn read_folder(store: &Store, since: Option<Timestamp>) -> Result<Self, Error> {
        Self::select(store, since, &|_| Detail::Whole)
    }

    /// As [`Log::read_folder`], but `choose` says how much of each operation is needed. It sees no lanes.
    pub fn select(
        store: &Store,
        since: Option<Timestamp>,
        choose: &dyn Fn(&Operation) -> Detail,
    ) -> Result<Self, Error> {
        // An id ends with its time, so much older files need not be opened.
        let oldest_id_time = since.map(|since| since.plus_ms(-WAIT_MAX_MS));
        let is_wanted = |id: &&String| {
            let Some(time) = automatic_time(id) else { return false };
            oldest_id_time.is_none_or(|oldest| time >= oldest)
        };
        let [mut ids, growth_ids, snapshots] =
            store.names_by_extension([EXTENSION, GROWTH_EXTENSION, SNAPSHOT_EXTENSION])?;
        ids.extend(growth_ids);
        let choose = |operation: &Operation| {
            if since.is_some_and(|since| operation.time_ms < since.0) {
                Detail::Nothing
            } else {
                choose(operation)
            }
        };

        let mut log = Self::default();
        let mut unlogged_snapshots: BTreeSet<&String> = snapshots.iter().collect();
        for id in ids.iter().filter(is_wanted) {
            match load(store, id, &choose) {
                Ok(operation) => {
                    log.operations.extend(operation);
                    unlogged_snapshots.remove(id);
                }
                Err(error) => log.unreadable.push(error.into()),
            }
        }

        // A snapshot without an operation is from an earlier version, or the file of its operation is
        // damaged. It stands in for the operation, because an undo would otherwise take back the change
        // before.
        for name in unlogged_snapshots.into_iter().filter(is_wanted) {
            match legacy::operation(store, name) {
                Some(Ok(operation)) if choose(&operation) != Detail::Nothing => {
                    log.operations.push(operation);
                }
                Some(Err(error)) => log.unreadable.push(error.into()),
                Some(Ok(_)) | None => {}
            }
        }

        log.operations.sort_by_key(|operation| operation.time_ms);
        Ok(log)
    }

    /// As [`Log::read`], for a caller that can do without the log. Whatever cannot be read becomes a note,
    /// unless the session has a login.
    pub(crate) fn read_or_note(
        session: &Session,
        since: Option<Timestamp>,
        is_wanted: impl Fn(&Operation) -> bool,
    ) -> Self {
        let log = Self::read(session, since, is_wanted)
            .unwrap_or_else(|error| Self { operations: Vec::new(), unreadable: vec![error] });
        // The names of files would tell a person with a login of other people's groups.
        if session.identity.login.is_none() {
            log.note_unreadable(session);
        }
        log
    }

    pub(crate) fn note_unreadable(&self, session: &Session) {
        let notes: Vec<String> =
            self.unreadable.iter().map(|error| format!("cannot read an operation: {error}")).collect();
        session.note_few(&notes);
    }
}

/// Returns a test for the operations on a group of this name, or on readers at or below this address. Only a
/// cluster can tell which hosts are its own, so a `kafka://` address stands for its group in any cluster.
pub fn concerning(name: &str) -> Result<impl Fn(&Operation) -> bool, Error> {
    let wanted = if is_address(name) { Some(addresses::parse(name)?) } else { None };
    let is_meant = move |subject: &Subject| {
        let address = subject.address.as_ref().and_then(|address| Address::parse(address).ok());
        match &wanted {
            None => subject.name == name,
            Some(wanted) if is_kafka(wanted) => {
                let is_group = address.as_ref().is_none_or(is_kafka);
                // An address without a path means all groups.
                is_group && wanted.path.iter().all(|group| *group == subject.name)
            }
            Some(wanted) => address.is_some_and(|address| address.is_within(wanted)),
        }
    };
    Ok(move |operation: &Operation| operation.subjects.iter().any(&is_meant))
}

/// Returns the name of the snapshot with the targets of a move. That snapshot exists until the move has
/// finished.
pub(crate) fn targets_name(id: &str) -> String {
    format!("{id}{TARGETS_SUFFIX}")
}

/// Whether [`targets_name`] gives such names.
pub(crate) fn is_targets_name(name: &str) -> bool {
    name.strip_suffix(TARGETS_SUFFIX).is_some_and(|id| automatic_time(id).is_some())
}

fn path(store: &Store, id: &str) -> Result<PathBuf, StoreError> {
    let snapshot = store.path(id)?;
    let growth = snapshot.with_extension(GROWTH_EXTENSION);
    if id.starts_with(Kind::InitOffsets.name()) && growth.exists() {
        return Ok(growth);
    }
    Ok(snapshot.with_extension(EXTENSION))
}

/// Whether an operation has this id.
pub(crate) fn has(store: &Store, id: &str) -> bool {
    path(store, id).is_ok_and(|path| path.exists())
}

/// Writes the file of a new operation durably.
pub(crate) fn create(store: &Store, operation: &Operation) -> Result<(), StoreError> {
    write(store, operation, false)
}

/// Replaces the file of an operation durably.
pub(crate) fn update(store: &Store, operation: &Operation) -> Result<(), StoreError> {
    write(store, operation, true)
}

/// Writes the file of an operation durably. Unless `replaces` is set, it fails if the file exists.
fn write(store: &Store, operation: &Operation, replaces: bool) -> Result<(), StoreError> {
    let path = path(store, &operation.id)?;
    let file = File { version: FORMAT_VERSION, operation };
    let written = store.write(&path, replaces, |out| {
        serde_json::to_writer(&mut *out, &file)?;
        out.write_all(b"\n")
    });
    written.map_err(|source| StoreError::Io { path, source })
}

/// Returns the time of the oldest operation since a time that may not be done. It reads only the start of
/// each file.
pub(crate) fn oldest_unfinished(store: &Store, since: Timestamp) -> Result<Option<Timestamp>, StoreError> {
    let is_done = |id: &str| {
        let mut start = [0; START_BYTES];
        // A file that cannot be read proves nothing.
        let Ok(path) = path(store, id) else { return false };
        let read = fs::File::open(path).and_then(|mut file| file.read(&mut start));
        read.is_ok_and(|count| outline::is_done(&start[..count]))
    };
    let [ids] = store.names_by_extension([EXTENSION])?;
    let with_times = ids.iter().filter_map(|id| Some((id, automatic_time(id)?)));
    Ok(with_times.filter(|(id, time)| *time >= since && !is_done(id)).map(|(_, time)| time).min())
}

/// Reads as much of an operation as `choose` says.
fn load(
    store: &Store,
    id: &str,
    choose: &dyn Fn(&Operation) -> Detail,
) -> Result<Option<Operation>, StoreError> {
    let path = path(store, id)?;
    let unreadable = |why: String| StoreError::Unreadable { path: path.clone(), why };
    let bytes = milepost_properties::input::read(&path, FILE_BYTES_MAX)
        .map_err(|error| unreadable(error.to_string()))?;
    if let Some(outline) = outline::parse(&bytes) {
        match choose(&outline) {
            Detail::Nothing => return Ok(None),
            Detail::Outline => return Ok(Some(outline)),
            Detail::Whole => {}
        }
    }

    let operation = parse(&bytes).map_err(unreadable)?;
    Ok((choose(&operation) != Detail::Nothing).then_some(operation))
}

fn parse(bytes: &[u8]) -> Result<Operation, String> {
    let parsed = serde_json::from_slice::<File<Operation>>(bytes);
    let version = match &parsed {
        Ok(file) => file.version,
        // The operation may have another form in another version.
        Err(_) => {
            serde_json::from_slice::<File<serde::de::IgnoredAny>>(bytes)
                .map_err(|error| error.to_string())?
                .version
        }
    };
    if !(1..=FORMAT_VERSION).contains(&version) {
        return Err(format!("the file has version {version}; use a newer milepost"));
    }
    let mut operation = parsed.map_err(|error| error.to_string())?.operation;

    // Release 0.1.7 has logged the lanes and positions of readers with their passwords.
    for subject in operation.subjects.iter_mut().filter(|subject| subject.address.is_some()) {
        for change in &mut subject.lanes {
            change.lane = mask_passwords(&change.lane);
            change.from = change.from.as_deref().map(mask_passwords);
            change.to = change.to.as_deref().map(mask_passwords);
        }
    }
    Ok(operation)
}
