//! How a user names a history: with a flag, a profile or a variable.

use std::path::PathBuf;

use clap::Args;
use milepost_admin::history::kept::{DEFAULT_TOPIC, Location};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::cluster_flags::{ClusterFlags, RECORDED_VARIABLE};
use crate::failure::Failure;
use crate::quote;
use crate::settings::home_folder;

/// The setting of a profile.
const SETTING: &str = "recorded";
/// What cannot be in the name of a cluster's folder.
const UNSAFE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// The flag that selects a history.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RecordedFlags {
    /// Folder or topic of `milepost record` [env: MILEPOST_RECORDED]
    ///
    /// `topic:` alone is the topic __milepost_history. A profile can set this as `recorded`. By default, commands look in
    /// that topic and in ~/.local/share/milepost/history, and a recorder writes to that folder.
    #[arg(long, value_name = "DIR|topic:NAME", value_parser = parse, help_heading = "Connection options", hide_short_help = true)]
    recorded: Option<Location>,
}

impl RecordedFlags {
    /// The history that the flag, the profile or the variable names, in this order.
    pub(crate) fn named(&self, flags: &ClusterFlags) -> Result<Option<Location>, Failure> {
        if self.recorded.is_some() {
            return Ok(self.recorded.clone());
        }
        let variable = || std::env::var(RECORDED_VARIABLE).ok().filter(|value| !value.is_empty());
        let text = flags.profile_setting(SETTING)?.or_else(variable);
        Ok(text.and_then(|text| parse(&text).ok()))
    }

    /// The folder that has the histories of other systems: the named one, or the default. A topic holds only Kafka's history.
    pub(crate) fn root(&self, flags: &ClusterFlags) -> Result<Option<PathBuf>, Failure> {
        Ok(match self.named(flags)? {
            Some(Location::Folder(path)) => Some(path),
            Some(Location::Topic(_)) | None => default_root(),
        })
    }

    /// This flag, for another command line.
    pub(crate) fn words(&self) -> String {
        self.pair().map(|(flag, value)| quote::flag(flag, &value)).unwrap_or_default()
    }

    /// This flag and its value, if it is given.
    pub(crate) fn pair(&self) -> Option<(&'static str, String)> {
        let value = match self.recorded.as_ref()? {
            Location::Folder(path) => path.to_string_lossy().into_owned(),
            Location::Topic(name) => format!("topic:{name}"),
        };
        Some(("--recorded", value))
    }
}

fn parse(text: &str) -> Result<Location, &'static str> {
    match text.strip_prefix("topic:") {
        Some("") => Ok(Location::Topic(DEFAULT_TOPIC.to_owned())),
        Some(name) => Ok(Location::Topic(name.to_owned())),
        None if text.is_empty() => Err("expected a folder, or topic:NAME"),
        None => Ok(Location::Folder(text.into())),
    }
}

/// The folder for the history of a cluster. `None` without a home folder.
pub(crate) fn default_folder(cluster_id: &str) -> Option<PathBuf> {
    let name = utf8_percent_encode(cluster_id, UNSAFE).to_string();
    Some(default_root()?.join(name))
}

fn default_root() -> Option<PathBuf> {
    Some(home_folder("XDG_DATA_HOME", ".local/share")?.join("milepost").join("history"))
}
