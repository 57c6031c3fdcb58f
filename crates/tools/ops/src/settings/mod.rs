//! Connection settings in files: properties files of Java and librdkafka clients, and profiles, which use the
//! same names.

mod client;
mod kerberos;
mod login;
mod near_misses;
mod pipes;
mod profile;
mod profile_text;
mod properties;
mod registry;
mod stated;
mod tls;
mod users;

use std::collections::BTreeMap;

use milepost_properties::Providers;
use serde::de::DeserializeOwned;

use crate::Error;

pub(crate) use client::resolved;
pub(crate) use client::{ClientSettings, brokers, with_client_config};
pub(crate) use near_misses::{unread_brokers_key, unread_security};
pub(crate) use profile::{profile, profiles};
pub(crate) use profile_text::{ADDRESSES, INCLUDE, LAG_LIMITS};
pub(crate) use registry::RegistrySettings;
pub(crate) use stated::stated;
pub use users::{Password, users};

/// The settings in a file, by name.
pub type Properties = BTreeMap<String, String>;

/// Reads the properties file of a Kafka client.
///
/// Almost any file can be parsed as one. If no name looks like a setting of Kafka, the user named the wrong
/// file, and the command would connect to a default address. So that is an error.
pub(crate) fn properties(path: &std::path::Path) -> Result<Properties, Error> {
    let settings = server_properties(path).map_err(Error::Usage)?;
    if settings.is_empty() || settings.keys().any(|name| is_setting(name)) {
        return Ok(settings);
    }
    // The session refuses such a file with the name of its key, unless a flag names the brokers.
    if unread_brokers_key(&settings).is_some() {
        return Ok(settings);
    }
    let why =
        "this is not a properties file of a Kafka client; expected lines such as bootstrap.servers=HOST:PORT";
    Err(Error::Usage(format!("{}: {why}", path.display())))
}

/// Reads the properties file of a Kafka broker.
///
/// # Errors
/// If it cannot be read or parsed, with the path.
pub fn server_properties(path: &std::path::Path) -> Result<Properties, String> {
    properties::parse(&read_small(path)?).map_err(|why| format!("{}: {why}", path.display()))
}

/// Whether the name has the form of Kafka's settings, lower-case words with dots between them, or is one of
/// the few without a dot.
fn is_setting(name: &str) -> bool {
    const WITHOUT_DOT: [&str; 5] = ["acks", "debug", "log_level", "partitioner", "retries"];
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-')
    };
    WITHOUT_DOT.contains(&name) || (name.contains('.') && name.split('.').all(is_word))
}

/// Reads a settings file that the user named.
fn read(path: &std::path::Path) -> Result<String, Error> {
    read_small(path).map_err(Error::Usage)
}

fn read_small(path: &std::path::Path) -> Result<String, String> {
    const FILE_BYTES_MAX: u64 = 1 << 20;
    pipes::read_text(path, FILE_BYTES_MAX).map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads a TOML file that the user named.
pub fn toml_file<T: DeserializeOwned>(path: &std::path::Path) -> Result<T, Error> {
    profile_text::from_toml(&read(path)?).map_err(|why| Error::Usage(format!("{}: {why}", path.display())))
}

/// Resolves the placeholders of the providers `env`, `file` and `directory`.
///
/// # Errors
/// If a placeholder has no value. The error contains no secret.
pub fn secret(text: &str) -> Result<String, String> {
    Providers::new([("config.providers", "env,file,directory")]).resolve(text)
}
