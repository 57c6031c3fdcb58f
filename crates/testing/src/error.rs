//! Why a call failed.

use std::fmt::Display;

/// Why a call failed. Each variant has the reason in words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A setting or an argument is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The call does not fit the state of the server, such as a rebalance of a group without members.
    #[error("{0}")]
    Refused(String),
    /// The server cannot start or has failed.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    pub(crate) fn failed(why: impl Display) -> Self {
        Self::Failed(why.to_string())
    }

    pub(crate) fn invalid(why: impl Display) -> Self {
        Self::Invalid(why.to_string())
    }
}
