//! The files that the page, the exporter and `doctor` keep across restarts, in the folder `page` beside the
//! snapshots.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read as _};
use std::path::PathBuf;
use std::time::SystemTime;

use milepost_kafka_admin::snapshot::Store;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Error, Session};

/// The version of all files whose format has never changed.
const FIRST_VERSION: u32 = 1;
/// Enough for every reader with several findings.
const FILE_BYTES_MAX: u64 = 512 << 20;

/// A whole file.
#[derive(Serialize, Deserialize)]
pub struct Versioned<T> {
    /// The version of its format.
    pub version: u32,
    /// What the file holds.
    pub content: T,
}

/// Why a file gives no value.
#[derive(Debug)]
pub enum Unread {
    /// The file is not what milepost has written.
    Damaged(String),
    /// The file is of a later release, or the operating system refuses to read it. It must stay as it is.
    Refused(String),
}

/// The files with one extension.
#[derive(Clone)]
pub struct Files {
    store: Store,
    extension: &'static str,
    /// The version that is written, and the latest that is read.
    version: u32,
}

impl Files {
    /// Returns the files with this extension in the folder of a session.
    pub fn in_session(session: &Session, extension: &'static str) -> Result<Self, Error> {
        Ok(Self::at(session.store()?.folder().join("page"), extension))
    }

    /// The files in this folder.
    pub fn at(folder: PathBuf, extension: &'static str) -> Self {
        Self { store: Store::at(folder), extension, version: FIRST_VERSION }
    }

    /// Returns the same files in a later version of their format. Earlier versions are still read.
    #[must_use]
    pub fn with_version(self, version: u32) -> Self {
        Self { version, ..self }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.store.folder().join(format!("{name}.{}", self.extension))
    }

    fn error_text(&self, name: &str, error: &dyn std::fmt::Display) -> String {
        format!("{}: {error}", self.path(name).display())
    }

    /// Returns the names of the files, without the extension.
    pub fn names(&self) -> Result<Vec<String>, String> {
        self.store.names_with(self.extension).map_err(|error| error.to_string())
    }

    /// Returns when a file was last written, or `None` if there is no such file to read.
    pub(crate) fn written_at(&self, name: &str) -> Option<SystemTime> {
        fs::metadata(self.path(name)).and_then(|metadata| metadata.modified()).ok()
    }

    /// The content of a file; `None` if it does not exist.
    pub fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Unread> {
        Ok(self.read_with_version(name)?.map(|file| file.content))
    }

    /// The content of a file with its version; `None` if it does not exist.
    pub fn read_with_version<T: DeserializeOwned>(&self, name: &str) -> Result<Option<Versioned<T>>, Unread> {
        let mut bytes = Vec::new();
        let read =
            File::open(self.path(name)).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
        match read {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            Err(error) => return Err(Unread::Refused(self.error_text(name, &error))),
            Ok(_) => {}
        }

        // The version is read first, because the content of another version may not parse.
        let damaged = |error: serde_json::Error| Unread::Damaged(self.error_text(name, &error));
        let head: Versioned<serde::de::IgnoredAny> = serde_json::from_slice(&bytes).map_err(damaged)?;
        if !(FIRST_VERSION..=self.version).contains(&head.version) {
            let why = format!("it has the format version {}; use the release that wrote it", head.version);
            return Err(Unread::Refused(self.error_text(name, &why)));
        }

        serde_json::from_slice(&bytes).map(Some).map_err(damaged)
    }

    /// Whether a file must stay as it is, because it is of another release or cannot be read.
    pub fn must_not_be_replaced(&self, name: &str) -> bool {
        matches!(self.read::<serde::de::IgnoredAny>(name), Err(Unread::Refused(_)))
    }

    /// Replaces a file, durably.
    pub fn write(&self, name: &str, content: &impl Serialize) -> Result<(), String> {
        let file = Versioned { version: self.version, content };
        self.store
            .write(&self.path(name), true, |out| Ok(serde_json::to_writer(out, &file)?))
            .map_err(|error| self.error_text(name, &error))
    }

    /// Removes a file, if it exists.
    pub fn remove(&self, name: &str) -> Result<(), String> {
        match fs::remove_file(self.path(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.error_text(name, &error)),
            _ => Ok(()),
        }
    }

    /// Keeps other processes away from a file, until the result is dropped.
    pub fn lock(&self, name: &str) -> Result<File, String> {
        let path = self.path(name).with_extension("lock");
        let file = fs::create_dir_all(self.store.folder()).and_then(|()| File::create(&path));
        let file = file.map_err(|error| {
            format!("{}: {error}; choose another folder with --snapshots", path.display())
        })?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(self.error_text(
                name,
                &"another `milepost ui` uses it; stop that one, or choose another folder with --snapshots",
            )),
            Err(TryLockError::Error(error)) => Err(format!("{}: {error}", path.display())),
        }
    }
}

/// A hash of texts that is the same in every run and release.
pub fn stable_hash<'a>(parts: impl IntoIterator<Item = &'a str>) -> u64 {
    let text: String = parts.into_iter().map(|part| format!("{}:{part}", part.len())).collect();
    twox_hash::XxHash3_64::oneshot(text.as_bytes())
}
