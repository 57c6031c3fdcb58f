//! Keeps summaries in a folder, one in each file. A file that is missing, damaged or of another version costs
//! only a new reading.
//!
//! milepost caches a summary of each large partition, so that the next command reads only the new records.
//! The cache is in `~/.cache/milepost` (or below `XDG_CACHE_HOME`), and takes at most 256 MiB. It can be
//! deleted at any time.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use twox_hash::XxHash64;

/// Raise this after a change of any saved field. Files of other releases are ignored anyway.
const FORMAT: u32 = 6;
const FILE_BYTES_MAX: u64 = 32 << 20;
/// The size of the folder, for all clusters. The oldest files go first.
const FOLDER_BYTES_MAX: u64 = 256 << 20;
const FILE_AGE_MAX: Duration = Duration::from_secs(7 * 86_400);
/// The folder may be a link to one with other files, which must stay.
const SUFFIX: &str = ".summary";

/// The place for the summaries that one set of credentials has read.
#[derive(Clone, Debug)]
pub struct Cache {
    /// The folder.
    pub folder: PathBuf,
    /// Names the brokers and the credentials, without any secret.
    pub owner: String,
}

impl Cache {
    fn path(&self, key: &str) -> PathBuf {
        let name = format!("{} {FORMAT} {:?} {key}", env!("CARGO_PKG_VERSION"), self.owner);
        self.folder.join(format!("{:016x}{SUFFIX}", XxHash64::oneshot(0, name.as_bytes())))
    }

    pub(super) fn read(&self, key: &str) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(self.path(key)).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        let (content, stored) = bytes.split_last_chunk()?;
        if checksum(key, content) != *stored {
            return None;
        }
        Some(content.to_vec())
    }

    /// Replaces a file in one step, so that other processes may read it meanwhile. Only its user can read it.
    pub(super) fn write(&self, key: &str, content: &[u8]) -> io::Result<()> {
        let checksum = checksum(key, content);
        if (content.len() + checksum.len()) as u64 > FILE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let mut file = tempfile::Builder::new().suffix(SUFFIX).tempfile_in(&self.folder)?;
        file.write_all(content)?;
        file.write_all(&checksum)?;
        file.persist(self.path(key))?;
        Ok(())
    }

    /// Removes the files that are much older than the newest one, or exceed the size of the folder.
    pub(super) fn trim(&self) -> io::Result<()> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().ends_with(SUFFIX) {
                let metadata = entry.metadata()?;
                files.push((metadata.modified()?, metadata.len(), entry.path()));
            }
        }
        files.sort();

        let newest = files.last().map_or(SystemTime::UNIX_EPOCH, |(modified, ..)| *modified);
        let mut total_bytes = 0;
        for (modified, bytes, path) in files.into_iter().rev() {
            total_bytes += bytes;
            if total_bytes > FOLDER_BYTES_MAX
                || newest.duration_since(modified).unwrap_or_default() > FILE_AGE_MAX
            {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

fn checksum(key: &str, content: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(key.as_bytes()), content).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_file_of_the_same_owner_and_key_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache { folder: folder.path().join("new"), owner: "alice".to_owned() };
        cache.write("key", b"content").unwrap();
        assert_eq!(cache.read("key").unwrap(), b"content");
        assert_eq!(cache.read("other"), None);
        assert_eq!(Cache { owner: "bob".to_owned(), ..cache.clone() }.read("key"), None);

        let mut bytes = fs::read(cache.path("key")).unwrap();
        bytes[0] ^= 1;
        fs::write(cache.path("key"), bytes).unwrap();
        assert_eq!(cache.read("key"), None);
    }

    #[test]
    fn a_full_folder_loses_its_oldest_summaries_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache { folder: folder.path().to_owned(), owner: String::new() };
        let foreign = folder.path().join("notes");
        let paths = [foreign, cache.path("old"), cache.path("middle"), cache.path("new")];
        for (second, path) in (0..).zip(&paths) {
            let file = File::create(path).unwrap();
            file.set_len(FOLDER_BYTES_MAX / 2).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(second)).unwrap();
        }
        cache.trim().unwrap();
        assert_eq!(paths.map(|path| path.exists()), [true, false, true, true]);
    }
}
