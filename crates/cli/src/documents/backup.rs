//! The output of `milepost backup`.

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::VERSION;

/// A backup that was made.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Backup {
    /// Version of the document.
    version: u32,
    /// Path of the copy.
    folder: PathBuf,
    /// Number of files that were copied.
    files: usize,
    /// Number of bytes that were copied.
    bytes: u64,
}

impl Backup {
    pub(crate) fn new(folder: &Path, copied: milepost_data_folder::backup::Copied) -> Self {
        Self { version: VERSION, folder: folder.to_owned(), files: copied.files, bytes: copied.bytes }
    }
}
