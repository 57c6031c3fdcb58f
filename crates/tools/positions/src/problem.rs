//! Why something is unknown, or was not done.

use std::fmt;

/// The kind of a problem, which decides the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The address, the target or a setting is invalid.
    Invalid,
    /// The server could not be reached, or did not answer in time.
    Unreachable,
    /// The server refused the login, or a right is missing.
    Denied,
    /// What the address names does not exist.
    NotFound,
    /// milepost does not move positions in this system, or those of a deleted connector. A restore of many
    /// readers skips them.
    ReadOnly,
    /// The reader has moved, but lacks something else that the plan promised.
    Incomplete,
    /// A limit of time, memory or size has cut a reading short, which may hide a finding.
    CutShort,
    /// As `CutShort`, but the adapter's next look goes on from there.
    Unfinished,
    /// Any other reason.
    Other,
}

/// A problem. Its message names the wrong value, then says what to do. The message never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Its kind.
    pub cause: Cause,
    /// Its description.
    pub message: String,
}

impl Problem {
    /// See [`Cause::Invalid`].
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { cause: Cause::Invalid, message: message.into() }
    }

    /// See [`Cause::Unreachable`].
    pub fn unreachable(message: impl Into<String>) -> Self {
        Self { cause: Cause::Unreachable, message: message.into() }
    }

    /// See [`Cause::Denied`].
    pub fn denied(message: impl Into<String>) -> Self {
        Self { cause: Cause::Denied, message: message.into() }
    }

    /// See [`Cause::NotFound`].
    pub fn not_found(message: impl Into<String>) -> Self {
        Self { cause: Cause::NotFound, message: message.into() }
    }

    /// See [`Cause::CutShort`].
    pub fn cut_short(message: impl Into<String>) -> Self {
        Self { cause: Cause::CutShort, message: message.into() }
    }

    /// See [`Cause::Other`].
    pub fn other(message: impl Into<String>) -> Self {
        Self { cause: Cause::Other, message: message.into() }
    }

    /// Puts the subject of the problem before its message.
    #[must_use]
    pub fn about(self, subject: impl fmt::Display) -> Self {
        Self { message: format!("{subject}: {}", self.message), ..self }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Problem {}
