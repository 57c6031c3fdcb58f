//! Profiles: named clusters in a TOML file, below `[profiles.NAME]`, under the names of Kafka's clients.

use std::path::{Path, PathBuf};

use milepost_admin::formats::text;

use super::profile_text::{parse, tables};
use super::{Properties, read};
use crate::failure::Failure;

/// A setting that only profiles have: a properties file with more settings.
pub(super) const CLIENT_CONFIG: &str = "client.config";

/// The path of the file: in `$XDG_CONFIG_HOME/milepost`, else in `~/.config/milepost`.
pub(crate) fn config_path() -> Option<PathBuf> {
    Some(super::client::home_folder("XDG_CONFIG_HOME", ".config")?.join("milepost").join("config.toml"))
}

/// Reads a profile.
pub(crate) fn profile(path: &Path, name: &str) -> Result<Properties, Failure> {
    if !path.exists() {
        return Err(Failure::Usage(format!(
            "unknown profile {name:?}: {} does not exist; create it with a table [profiles.{name}], or use --bootstrap",
            path.display()
        )));
    }
    text::decode(&read(path)?)
        .and_then(|text| parse(&text, name))
        .map_err(|why| Failure::Usage(format!("{}: {why}", path.display())))
}

/// The names of all profiles.
pub(crate) fn profiles(path: &Path) -> Result<Vec<String>, Failure> {
    let all = text::decode(&read(path)?)
        .and_then(|text| tables(&text))
        .map_err(|why| Failure::Usage(format!("{}: {why}", path.display())))?;
    Ok(all.into_iter().map(|(name, _)| name).collect())
}
