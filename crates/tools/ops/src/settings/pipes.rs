//! Settings in a pipe, as from `--client-config <(…)`. A pipe gives its content only once, but a command
//! reads its settings several times.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use milepost_properties::input;

/// The content of each pipe so far. Only arguments and profiles name such paths, so they are few.
static CONTENTS: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());

/// Reads a regular file anew, because it may have changed, and anything else only once.
pub(super) fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    if path.is_file() {
        return input::read_text(path, bytes_max);
    }

    let mut contents = CONTENTS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(content) = contents.get(path) {
        return Ok(content.clone());
    }
    let content = input::read_text(path, bytes_max)?;
    contents.insert(path.to_owned(), content.clone());
    Ok(content)
}
