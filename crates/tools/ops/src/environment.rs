//! Environment variables as a value.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The brokers, or an address of another system.
pub const BOOTSTRAP_VARIABLE: &str = "MILEPOST_BOOTSTRAP";
/// The name of a profile.
pub const PROFILE_VARIABLE: &str = "MILEPOST_PROFILE";
/// The folder of snapshots.
pub const SNAPSHOTS_VARIABLE: &str = "MILEPOST_SNAPSHOTS";
/// The folder or topic of the history.
pub const RECORDED_VARIABLE: &str = "MILEPOST_RECORDED";

/// The variables that the caller passes on. It has no `Debug`, because they hold secrets.
#[derive(Clone, Default)]
pub struct Environment(Arc<BTreeMap<OsString, OsString>>);

impl FromIterator<(OsString, OsString)> for Environment {
    fn from_iter<T: IntoIterator<Item = (OsString, OsString)>>(variables: T) -> Self {
        Self(Arc::new(variables.into_iter().collect()))
    }
}

impl Environment {
    pub(crate) fn get(&self, name: &str) -> Option<&OsStr> {
        self.0.get(OsStr::new(name)).map(OsString::as_os_str)
    }

    /// Returns the value of a variable, if it is UTF-8 and not empty.
    pub fn text(&self, name: &str) -> Option<String> {
        self.get(name)?.to_str().filter(|value| !value.is_empty()).map(str::to_owned)
    }

    /// Returns all variables whose names and values are UTF-8.
    pub(crate) fn texts(&self) -> BTreeMap<String, String> {
        self.0
            .iter()
            .filter_map(|(name, value)| Some((name.to_str()?.to_owned(), value.to_str()?.to_owned())))
            .collect()
    }

    /// Returns the path of the file of profiles.
    pub(crate) fn config_path(&self) -> Option<PathBuf> {
        Some(self.own_folder("XDG_CONFIG_HOME", ".config")?.join("config.toml"))
    }

    pub(crate) fn data_folder(&self, name: &str) -> Option<PathBuf> {
        Some(self.own_folder("XDG_DATA_HOME", ".local/share")?.join(name))
    }

    pub(crate) fn cache_folder(&self) -> Option<PathBuf> {
        self.own_folder("XDG_CACHE_HOME", ".cache")
    }

    /// Returns a folder of milepost, according to the XDG base directory specification: below the folder in
    /// `variable`, or else below its default in the home folder.
    fn own_folder(&self, variable: &str, below_home: &str) -> Option<PathBuf> {
        // The specification says to ignore a relative path.
        let base = match self.get(variable).map(Path::new) {
            Some(path) if path.is_absolute() => path.to_owned(),
            _ => Path::new(self.get("HOME")?).join(below_home),
        };
        Some(base.join("milepost"))
    }
}
