//! Profiles: named clusters in a TOML file, below `[profiles.NAME]`, under the names of Kafka's clients.

use std::path::Path;

use super::profile_text::{parse, tables};
use super::{Properties, read};
use crate::Error;

/// A setting that only profiles have: a properties file with more settings.
pub(super) const CLIENT_CONFIG: &str = "client.config";

/// Reads a profile.
pub(crate) fn profile(path: &Path, name: &str) -> Result<Properties, Error> {
    if !path.exists() {
        return Err(Error::Usage(format!(
            "unknown profile {name:?}: {} does not exist; create it with a table [profiles.{name}], or use --bootstrap",
            path.display()
        )));
    }
    parse(&read(path)?, name).map_err(|why| Error::Usage(format!("{}: {why}", path.display())))
}

/// The names of all profiles.
pub(crate) fn profiles(path: &Path) -> Result<Vec<String>, Error> {
    let all = tables(&read(path)?).map_err(|why| Error::Usage(format!("{}: {why}", path.display())))?;
    Ok(all.into_iter().map(|(name, _)| name).collect())
}
