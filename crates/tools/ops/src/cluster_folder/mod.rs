//! The one folder in which this machine keeps what it has seen of a Kafka cluster: its [`Memory`], and the
//! baselines of its groups. Only its owner can read it.
//!
//! The folder goes by the cluster's id, so every login and every list of brokers leads to it. Restored
//! backups and copied images share an id. So a profile with its own history folder gets a folder of its own,
//! and so does a `__consumer_offsets` with another topic id than the first one seen.
//!
//! The groups are spread over a few files. So a command about one group reads only a part, and a check of all
//! groups writes only a few files.

mod baselines;
mod claim;
pub(crate) mod migrate;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use milepost_client::{ClientError, Cluster};
use milepost_history::{FormatError, Memory, Tier};
use milepost_kafka_admin::history::kept::{HistoryError, Location};
use milepost_kafka_admin::history::offsets_log::{self, TOPIC};
use milepost_kafka_admin::snapshot::Store;
use milepost_model::{Timestamp, TopicId};
use twox_hash::XxHash64;

use crate::session::folder_name;
use crate::state::stable_hash;
use crate::{Error, Session, ledger};

pub(crate) use baselines::{Baselines, Writes};
pub(crate) use claim::Claim;

/// Stored groups are found by this number, so it must stay the same in later releases.
const FILE_COUNT: u64 = 8;
const FILE_BYTES_MAX: u64 = 64 << 20;
/// The file with the topic id of the `__consumer_offsets` to which the folder belongs.
const LOG_ID_FILE: &str = "offsets-topic-id";

/// The folder of one cluster. It need not exist yet.
#[derive(Clone, Debug)]
pub(crate) struct ClusterFolder {
    path: PathBuf,
    cluster_id: String,
    log_id: Option<TopicId>,
}

/// One of the files of a memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemoryFile(u64);

impl MemoryFile {
    pub(crate) fn holding(group: &str) -> Self {
        Self(XxHash64::oneshot(0, group.as_bytes()) % FILE_COUNT)
    }

    /// The files of these groups, or all files.
    pub(crate) fn holding_any(groups: Option<&BTreeSet<String>>) -> BTreeSet<Self> {
        match groups {
            Some(groups) => groups.iter().map(|group| Self::holding(group)).collect(),
            None => (0..FILE_COUNT).map(Self).collect(),
        }
    }
}

impl ClusterFolder {
    /// Finds the folder, and moves into it what earlier releases have kept elsewhere. Returns `None` without
    /// a home folder.
    pub(crate) fn open(session: &Session, cluster: &mut Cluster) -> Result<Option<Self>, ClientError> {
        let Some(root) = session.environment.data_folder("clusters") else { return Ok(None) };
        let metadata = cluster.recent_metadata(Self::identifying_topics(session, cluster))?;
        if metadata.existing_topic(TOPIC).is_err_and(|error| offsets_log::is_forbidden(&error)) {
            ledger::shared(session, cluster).is_id_hidden.store(true, Ordering::Relaxed);
        }
        let cluster_id = offsets_log::cluster_id(&metadata).to_owned();
        let log_id = metadata.topic(TOPIC).and_then(|topic| topic.id);

        let mut name = match metadata.cluster_id.as_deref() {
            // Some services that speak Kafka's protocol tell no id.
            None | Some("") => {
                let brokers: Vec<String> = cluster.bootstrap().iter().map(ToString::to_string).collect();
                format!("brokers.{:016x}", stable_hash(brokers.iter().map(String::as_str)))
            }
            Some(id) => folder_name(id),
        };
        if let Some(history_folder) = own_history_folder(session, session.history_of_profile(), &cluster_id) {
            name = format!("{name}.{:016x}", stable_hash([history_folder.as_str()]));
        }

        let folder = Self::below(&root, &name, cluster_id, log_id);
        if let Err(error) = migrate::adopt_memory(session, cluster, &folder) {
            session.note(&format!("cannot take over what an earlier release has seen: {error}"));
        }
        Ok(Some(folder))
    }

    /// The topics for whose metadata [`ClusterFolder::open`] asks.
    pub(crate) fn identifying_topics(session: &Session, cluster: &Cluster) -> &'static [&'static str] {
        if ledger::shared(session, cluster).is_id_hidden.load(Ordering::Relaxed) { &[] } else { &[TOPIC] }
    }

    /// Opens the folder for a memory. What a person reads through the web UI does not belong on the disk of
    /// its server, and the cluster's permissions do not guard that disk.
    pub(crate) fn for_memory(session: &Session, cluster: &mut Cluster) -> Result<Option<Self>, ClientError> {
        if session.identity.login.is_some() {
            return Ok(None);
        }
        Self::open(session, cluster)
    }

    fn below(root: &Path, name: &str, cluster_id: String, log_id: Option<TopicId>) -> Self {
        let mut path = root.join(name);
        if let Some(id) = log_id {
            // The first folder may have been removed since a second one was needed.
            let own_path = root.join(format!("{name}.{id}"));
            let is_taken =
                fs::read_to_string(path.join(LOG_ID_FILE)).is_ok_and(|owner| owner != id.to_string());
            if is_taken || own_path.exists() {
                path = own_path;
            }
        }
        Self { path, cluster_id, log_id }
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.path == other.path
    }

    fn file_path(&self, file: MemoryFile) -> PathBuf {
        self.path.join(format!("{}.memory", file.0))
    }

    fn read_file(&self, file: MemoryFile) -> Result<Memory, HistoryError> {
        read(&self.file_path(file), |bytes| Memory::decode(bytes, &self.cluster_id))
    }

    /// Returns the memory of these groups, or of all, and the first error of a file.
    pub(crate) fn read(&self, groups: Option<&BTreeSet<String>>) -> (Memory, Option<HistoryError>) {
        let mut memory = Memory::default();
        let mut first_error = None;
        for file in MemoryFile::holding_any(groups) {
            match self.read_file(file) {
                Ok(in_file) => memory.absorb(in_file),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        memory.retain(|group| groups.is_none_or(|groups| groups.contains(group)));
        (memory, first_error)
    }

    /// Changes one file. `change` returns whether there is anything new to store. A damaged file is replaced,
    /// and one of a later release stays as it is.
    pub(crate) fn update(
        &self,
        file: MemoryFile,
        now: Timestamp,
        change: impl Fn(&mut Memory) -> bool,
    ) -> Result<(), HistoryError> {
        let changed = || -> Result<Option<Memory>, HistoryError> {
            let (mut memory, is_replaced) = match self.read_file(file) {
                Err(error) if is_damaged(&error) => (Memory::default(), true),
                memory => (memory?, false),
            };
            memory.forget_old(now);
            let has_news = change(&mut memory);
            if !has_news && !is_replaced {
                return Ok(None);
            }
            Ok(Some(memory))
        };
        // Most updates change nothing, and those need neither the folder nor its lock.
        if changed()?.is_none() {
            return Ok(());
        }

        let _lock = self.lock()?;
        let Some(memory) = changed()? else { return Ok(()) };
        let path = self.file_path(file);
        self.write(&path, &memory.encode(&self.cluster_id, now))
            .map_err(|source| HistoryError::Io { path, source })
    }

    /// Replaces a file durably, and in one step.
    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        Store::at(self.path.clone()).write(path, true, |out| out.write_all(bytes))
    }

    /// Creates the folder, and keeps other processes from changing it until the returned file is closed.
    fn lock(&self) -> Result<File, HistoryError> {
        let create_and_lock = || {
            let is_new = !self.path.exists();
            DirBuilder::new().recursive(true).mode(0o700).create(&self.path)?;
            let lock = File::create(self.path.join("lock"))?;
            lock.lock()?;
            // A file that cannot be removed costs only its space.
            _ = remove_unfinished(&self.path);

            let log_id_path = self.path.join(LOG_ID_FILE);
            if let Some(id) = self.log_id
                && !log_id_path.exists()
            {
                self.write(&log_id_path, id.to_string().as_bytes())?;
            }
            if is_new && let Some(root) = self.path.parent() {
                // A folder that cannot be removed costs only its space.
                _ = remove_unused(root, lock.metadata()?.modified()?);
            }
            Ok(lock)
        };
        create_and_lock().map_err(|source| HistoryError::Io { path: self.path.clone(), source })
    }
}

/// Removes the temporary files of killed commands from a folder. A writer that lives has locked its file.
fn remove_unfinished(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b".tmp")
            && File::open(entry.path())?.try_lock().is_ok()
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Removes the folders of the clusters in which nothing has changed for as long as events are kept.
fn remove_unused(root: &Path, now: SystemTime) -> io::Result<()> {
    let retention = Duration::from_millis(Tier::Events.default_retention_ms().unsigned_abs());
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        // Each write renames a file, which changes the time of its folder.
        let age = now.duration_since(entry.metadata()?.modified()?).unwrap_or_default();
        if age > retention && entry.path().join("lock").exists() {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Returns the decoded content of a file, which is empty if there is no such file.
fn read(
    path: &Path,
    decode: impl FnOnce(&[u8]) -> Result<Memory, FormatError>,
) -> Result<Memory, HistoryError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Ok(_) => decode(&bytes)
            .map_err(|source| HistoryError::Format { place: path.display().to_string(), source }),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(Memory::default())
        }
        Err(source) => Err(HistoryError::Io { path: path.to_owned(), source }),
    }
}

/// Whether a file is of no use to any release, and so may be replaced.
fn is_damaged(error: &HistoryError) -> bool {
    matches!(error, HistoryError::Format { source, .. } if !matches!(source, FormatError::Newer(_)))
}

/// Returns the folder of a named history, unless that is the default for the cluster with this id.
fn own_history_folder(
    session: &Session,
    named: Result<Option<Location>, Error>,
    cluster_id: &str,
) -> Option<String> {
    // A profile that cannot be read has already failed the connection to the cluster.
    let Ok(Some(Location::Folder(folder))) = named else { return None };
    let folder = std::path::absolute(&folder).unwrap_or(folder);
    if session.history_folder(cluster_id).as_ref() == Some(&folder) {
        return None;
    }
    // The components have no trailing slash.
    Some(folder.components().as_path().to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_topic_id_gets_its_own_folder_and_a_login_that_sees_none_gets_the_first() {
        let root = tempfile::tempdir().unwrap();
        let open = |id: Option<u8>| {
            ClusterFolder::below(root.path(), "eu", "eu".to_owned(), id.map(|byte| TopicId([byte; 16])))
        };
        let first = open(Some(1));
        first.lock().unwrap();
        assert_eq!([open(None).path, open(Some(1)).path], [first.path.clone(), first.path.clone()]);

        let copy = open(Some(2));
        copy.lock().unwrap();
        assert_ne!(copy.path, first.path);
        fs::remove_dir_all(&first.path).unwrap();
        assert_eq!(open(Some(2)).path, copy.path);
    }

    #[test]
    fn the_next_writer_removes_the_temporary_file_of_a_killed_one() {
        let root = tempfile::tempdir().unwrap();
        let folder = ClusterFolder::below(root.path(), "eu", "eu".to_owned(), Some(TopicId([1; 16])));
        folder.lock().unwrap();
        let (_, left) = tempfile::NamedTempFile::new_in(&folder.path).unwrap().keep().unwrap();
        let baselines = folder.path.join("all.behaviour");
        let lock_meanwhile = |_: &mut dyn io::Write| folder.lock().map(drop).map_err(io::Error::other);
        Store::at(folder.path.clone()).write(&baselines, true, lock_meanwhile).unwrap();
        assert!(!left.exists() && baselines.exists());
    }

    #[test]
    fn a_new_cluster_removes_the_folders_that_nobody_has_used_for_ninety_days() {
        let root = tempfile::tempdir().unwrap();
        let create = |name: &str, age_days: u64| {
            let folder = ClusterFolder::below(root.path(), name, name.to_owned(), None);
            folder.lock().unwrap();
            let written = fs::metadata(&folder.path).unwrap().modified().unwrap()
                - Duration::from_secs(age_days * 86_400);
            File::open(&folder.path).unwrap().set_modified(written).unwrap();
            folder.path
        };
        let paths = [create("recent", 89), create("old", 91), create("new", 0)];
        assert_eq!(paths.map(|path| path.exists()), [true, false, true]);
    }
}
