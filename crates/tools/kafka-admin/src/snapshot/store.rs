//! A folder of named snapshots, one file each. A file is complete or does not exist: the store writes a
//! temporary file, syncs it and renames it.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use super::{Header, Snapshot, lines};

/// The longest name.
pub const NAME_MAX: usize = 200;
/// The extension of a snapshot's file.
pub const EXTENSION: &str = "jsonl";

/// A folder of snapshots.
#[derive(Clone, Debug)]
pub struct Store {
    folder: PathBuf,
}

/// Why a snapshot could not be saved or read.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The name is invalid.
    #[error("invalid snapshot name {0:?}: use up to {NAME_MAX} letters, digits, '.', '_' and '-'")]
    BadName(String),
    /// No snapshot has this name.
    #[error("snapshot {0} does not exist")]
    Missing(String),
    /// A snapshot has this name already.
    #[error("snapshot {0} already exists")]
    Taken(String),
    /// The file is not a snapshot.
    #[error("{}: {why}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// An error of the operating system.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
}

/// A saved snapshot: its name, and its header and number of rows, or why it cannot be read.
pub type Kept = (String, Result<(Header, usize), StoreError>);

/// Whether a snapshot can have this name.
#[must_use]
pub fn is_name(name: &str) -> bool {
    (1..=NAME_MAX).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'))
}

impl Store {
    /// The snapshots in this folder, which may not exist yet.
    #[must_use]
    pub fn at(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into() }
    }

    /// The folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The path of the snapshot with this name.
    ///
    /// # Errors
    /// If the name is invalid.
    pub fn path(&self, name: &str) -> Result<PathBuf, StoreError> {
        if is_name(name) {
            Ok(self.folder.join(format!("{name}.{EXTENSION}")))
        } else {
            Err(StoreError::BadName(name.to_owned()))
        }
    }

    /// Checks that a snapshot with this name exists, without reading it.
    ///
    /// # Errors
    /// If it does not exist, or the name is invalid.
    pub fn check(&self, name: &str) -> Result<(), StoreError> {
        if self.path(name)?.exists() { Ok(()) } else { Err(StoreError::Missing(name.to_owned())) }
    }

    /// Saves a snapshot under its name, durably.
    ///
    /// # Errors
    /// If a snapshot has this name already, or the file cannot be written.
    pub fn save(&self, snapshot: &Snapshot) -> Result<PathBuf, StoreError> {
        let path = self.path(&snapshot.header.name)?;
        // A saved snapshot is never replaced, so `replaces` is false.
        match self.write(&path, false, |out| lines::write(out, snapshot)) {
            Ok(()) => Ok(path),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.exists() => {
                Err(StoreError::Taken(snapshot.header.name.clone()))
            }
            Err(source) => Err(StoreError::Io { path, source }),
        }
    }

    /// Checks that the folder takes new files.
    ///
    /// # Errors
    /// If it does not.
    pub fn check_writable(&self) -> Result<(), StoreError> {
        let test_file = fs::create_dir_all(&self.folder).and_then(|()| tempfile::tempfile_in(&self.folder));
        test_file.map(drop).map_err(|source| StoreError::Io { path: self.folder.clone(), source })
    }

    /// Writes a file into the folder, durably. At any moment it is absent, the old one or the new one.
    ///
    /// # Errors
    /// If it cannot be written, or exists and `replaces` is false.
    pub fn write(
        &self,
        path: &Path,
        replaces: bool,
        content: impl FnOnce(&mut dyn io::Write) -> io::Result<()>,
    ) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        let mut file = tempfile::NamedTempFile::new_in(&self.folder)?;
        // The lock only tells this file from that of a killed command, so a disk without locks is no error.
        _ = file.as_file().try_lock();
        let mut out = BufWriter::new(file.as_file_mut());
        content(&mut out)?;
        out.flush()?;
        drop(out);
        file.as_file().sync_all()?;

        if replaces {
            file.persist(path)?;
        } else {
            file.persist_noclobber(path)?;
        }
        // The new name is durable only once the folder is synced.
        File::open(&self.folder)?.sync_all()
    }

    /// Reads the snapshot with this name.
    ///
    /// # Errors
    /// If it does not exist or cannot be read.
    pub fn load(&self, name: &str) -> Result<Snapshot, StoreError> {
        let path = self.path(name)?;
        match load(&path) {
            Err(StoreError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Err(StoreError::Missing(name.to_owned()))
            }
            other => other,
        }
    }

    /// Lists all snapshots, sorted by name. One whose header cannot be read, or that ends within a row, is
    /// listed with its error. A folder that does not exist has none.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn list(&self) -> Result<Vec<Kept>, StoreError> {
        let mut kept = Vec::new();
        for name in self.names()? {
            let summary = self.summary(&name);
            kept.push((name, summary));
        }
        Ok(kept)
    }

    /// Returns the header of a snapshot and its number of rows.
    fn summary(&self, name: &str) -> Result<(Header, usize), StoreError> {
        // A whole read explains any error.
        if let Ok(mut file) = File::open(self.path(name)?)
            && let Some(summary) = lines::read_summary(&mut file)
        {
            return Ok(summary);
        }
        let snapshot = self.load(name)?;
        // A snapshot holds either the rows of groups, or readers that were named by addresses.
        let row_count = snapshot.rows.len() + snapshot.readers.len();
        Ok((snapshot.header, row_count))
    }

    /// The names of all snapshots, in order. This reads none of them.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn names(&self) -> Result<Vec<String>, StoreError> {
        self.names_with(EXTENSION)
    }

    /// Returns the names of the files with the `wanted` extension, in order and without that extension.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn names_with(&self, wanted: &str) -> Result<Vec<String>, StoreError> {
        let [names] = self.names_by_extension([wanted])?;
        Ok(names)
    }

    /// As [`Store::names_with`] for each of these extensions, with one look into the folder.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn names_by_extension<const N: usize>(
        &self,
        extensions: [&str; N],
    ) -> Result<[Vec<String>; N], StoreError> {
        let mut names = extensions.map(|_| Vec::new());
        let io = |source| StoreError::Io { path: self.folder.clone(), source };
        let entries = match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(names),
            other => other.map_err(io)?,
        };
        for entry in entries {
            let file_name = entry.map_err(io)?.file_name();
            let Some((name, extension)) = file_name.to_str().and_then(|text| text.rsplit_once('.')) else {
                continue;
            };
            if let Some(index) = extensions.iter().position(|wanted| *wanted == extension)
                && is_name(name)
            {
                names[index].push(name.to_owned());
            }
        }
        for list in &mut names {
            list.sort_unstable();
        }
        Ok(names)
    }

    /// Deletes the snapshot with this name.
    ///
    /// # Errors
    /// If it does not exist, or the operating system refuses.
    pub fn delete(&self, name: &str) -> Result<(), StoreError> {
        let path = self.path(name)?;
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(StoreError::Missing(name.to_owned()))
            }
            other => other.map_err(|source| StoreError::Io { path, source }),
        }
    }
}

fn load(path: &Path) -> Result<Snapshot, StoreError> {
    let file = File::open(path).map_err(|source| StoreError::Io { path: path.to_owned(), source })?;
    lines::read(&mut BufReader::new(file))
        .map_err(|why| StoreError::Unreadable { path: path.to_owned(), why })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> Snapshot {
        Snapshot { header: Header { name: name.to_owned(), ..Header::default() }, ..Snapshot::default() }
    }

    #[test]
    fn snapshots_are_saved_and_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::at(folder.path().join("not/there/yet"));
        assert!(store.list().unwrap().is_empty());
        assert!(matches!(store.load("a"), Err(StoreError::Missing(_))));
        store.save(&named("b")).unwrap();
        store.save(&named("a")).unwrap();
        assert!(matches!(store.save(&named("a")), Err(StoreError::Taken(_))));
        let names: Vec<String> = store.list().unwrap().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["a", "b"]);
        assert_eq!(store.load("a").unwrap(), named("a"));
        store.check("a").unwrap();
        store.delete("a").unwrap();
        assert!(matches!(store.check("a"), Err(StoreError::Missing(_))));
        assert!(matches!(store.delete("a"), Err(StoreError::Missing(_))));
        assert_eq!(store.list().unwrap().len(), 1, "no temporary file is left");
    }

    #[test]
    fn a_list_takes_the_stated_number_of_rows_or_else_counts_them() {
        let folder = tempfile::tempdir().unwrap();
        let header = r#"{"format":"milepost-offsets","version":1,"name":"n","created_ms":1"#;
        let row = r#"{"group":"g"}"#;
        let files = [
            ("commented", format!("{header}}}\n#{row}\n{row}\n")),
            ("counted", format!("{header}}}\n{row}\n{row}\n")),
            ("cut", format!("{header},\"rows\":2}}\n{row}\n{}", &row[..5])),
            ("newer", format!("{},\"rows\":0}}\n", header.replace(":1,", ":9,"))),
            ("stated", format!("{header},\"rows\":2}}\nnot parsed\n{row}\n")),
        ];
        for (name, text) in files {
            fs::write(folder.path().join(format!("{name}.jsonl")), text).unwrap();
        }
        let listed = Store::at(folder.path()).list().unwrap();
        let rows: Vec<_> =
            listed.iter().map(|(_, found)| found.as_ref().ok().map(|(_, rows)| *rows)).collect();
        assert_eq!(rows, [Some(1), Some(2), None, None, Some(2)]);
    }

    #[test]
    fn a_name_cannot_leave_the_folder() {
        for name in ["", "..", "../a", "a/b", ".hidden", "a b", &"a".repeat(NAME_MAX + 1)] {
            assert!(!is_name(name), "{name:?}");
        }
        assert!(is_name("reset-billing-20261128T120000Z"));
    }

    #[test]
    fn an_invalid_file_does_not_affect_others() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::at(folder.path());
        store.save(&named("good")).unwrap();
        fs::write(folder.path().join("bad.jsonl"), "no").unwrap();
        let listed = store.list().unwrap();
        assert!(listed[0].1.is_err() && listed[1].1.is_ok());
    }
}
