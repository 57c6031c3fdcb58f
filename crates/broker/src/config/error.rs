//! Why a configuration is refused.

/// What errors contain instead of a password.
pub(super) const HIDDEN: &str = "(hidden)";

/// Why the configuration was refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// No such setting.
    #[error("unknown setting {name:?} ({place}){}", suggestion(.nearest))]
    Unknown {
        /// The name as given.
        name: String,
        /// Where it was given.
        place: String,
        /// The nearest known name.
        nearest: Option<&'static str>,
    },
    /// The setting requires something that this server does not support.
    #[error("cannot set {name} ({place}): {why}")]
    Refused {
        /// The name as given.
        name: String,
        /// Where it was given.
        place: String,
        /// The reason.
        why: &'static str,
    },
    /// The value is invalid.
    #[error("invalid value {name}={value}: {why}")]
    Value {
        /// The setting.
        name: String,
        /// The value.
        value: String,
        /// What is wrong with it.
        why: String,
    },
    /// A placeholder in the value cannot be resolved.
    #[error("{name}: {why}")]
    Placeholder {
        /// The setting.
        name: String,
        /// The reason.
        why: String,
    },
    /// The file cannot be read.
    #[error("cannot read the configuration file {path}: {why}")]
    File {
        /// The file.
        path: String,
        /// What is wrong.
        why: String,
    },
    /// A `--set` without `=`.
    #[error("invalid setting {said:?}: expected KEY=VALUE")]
    NotAPair {
        /// The text as given.
        said: String,
    },
}

fn suggestion(nearest: &Option<&'static str>) -> String {
    nearest.map(|name| format!("; did you mean {name:?}?")).unwrap_or_default()
}
