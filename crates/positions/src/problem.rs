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
    /// milepost does not move positions in this system, or those of a deleted connector. A restore of many readers skips them.
    ReadOnly,
    /// The reader has moved, but lacks something else that the plan promised.
    Incomplete,
    /// Any other reason.
    Other,
}

/// A problem. Its words name the wrong value, then say what to do. They never contain a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Its kind.
    pub cause: Cause,
    /// Its description.
    pub words: String,
}

impl Problem {
    /// See [`Cause::Invalid`].
    pub fn invalid(words: impl Into<String>) -> Self {
        Self { cause: Cause::Invalid, words: words.into() }
    }

    /// See [`Cause::Unreachable`].
    pub fn unreachable(words: impl Into<String>) -> Self {
        Self { cause: Cause::Unreachable, words: words.into() }
    }

    /// See [`Cause::Denied`].
    pub fn denied(words: impl Into<String>) -> Self {
        Self { cause: Cause::Denied, words: words.into() }
    }

    /// See [`Cause::NotFound`].
    pub fn not_found(words: impl Into<String>) -> Self {
        Self { cause: Cause::NotFound, words: words.into() }
    }

    /// See [`Cause::Other`].
    pub fn other(words: impl Into<String>) -> Self {
        Self { cause: Cause::Other, words: words.into() }
    }

    /// Puts what the problem is about before its words.
    #[must_use]
    pub fn about(self, subject: impl fmt::Display) -> Self {
        Self { words: format!("{subject}: {}", self.words), ..self }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words)
    }
}

impl std::error::Error for Problem {}
