//! Why an operation failed.

use std::fmt;

use milepost_client::ClientError;
use milepost_kafka_admin::history::kept::HistoryError;
use milepost_kafka_admin::snapshot::StoreError;
use milepost_kafka_admin::{Cause, Reason, TargetError};
use milepost_positions::Problem;

use crate::Remark;

/// A failure, by what the caller can do about it.
#[derive(Clone, Debug)]
pub enum Error {
    /// The request or the settings are invalid.
    Usage(String),
    /// The target of a move is invalid. A caller may know how to correct it.
    Target(TargetError),
    /// The operation failed.
    Failed(String),
    /// milepost refuses the change, and has changed no position.
    Refused(Remark),
    /// A server is unreachable or does not answer.
    Unreachable(String),
    /// The session was stopped.
    Stopped,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(message) | Self::Failed(message) | Self::Unreachable(message) => f.write_str(message),
            Self::Target(error) => error.fmt(f),
            Self::Refused(refusal) => write!(f, "{}: {refusal}", Self::UNCHANGED),
            Self::Stopped => f.write_str("the command was interrupted"),
        }
    }
}

impl std::error::Error for Error {}

impl Error {
    /// How the message of every refusal begins.
    pub const UNCHANGED: &str = "nothing was changed";

    /// Adds that the command has written nothing. Only the caller of its first step knows that.
    #[must_use]
    pub fn before_write(self) -> Self {
        match self {
            Self::Failed(why) => Self::Failed(format!("{}: {why}", Self::UNCHANGED)),
            Self::Unreachable(why) => Self::Unreachable(format!("{}: {why}", Self::UNCHANGED)),
            other => other,
        }
    }

    /// Turns the refusal of a later step into a failure, because the earlier steps have been written.
    #[must_use]
    pub(crate) fn after_write(self) -> Self {
        match self {
            Self::Refused(refusal) => Self::Failed(refusal.to_string()),
            other => other,
        }
    }

    /// Converts the error for a caller that collects several problems instead of failing.
    pub fn into_problem(self) -> Problem {
        match self {
            Self::Usage(_) | Self::Target(_) => Problem::invalid(self.to_string()),
            Self::Unreachable(message) => Problem::unreachable(message),
            Self::Failed(_) | Self::Refused(_) | Self::Stopped => Problem::other(self.to_string()),
        }
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<TargetError> for Error {
    fn from(error: TargetError) -> Self {
        Self::Target(error)
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Stopped => Self::Stopped,
            ClientError::BadAddress { .. } | ClientError::Tls(_) => Self::Usage(error.to_string()),
            error if error.is_connection() => Self::Unreachable(error.to_string()),
            error => Self::Failed(error.to_string()),
        }
    }
}

impl From<Reason> for Error {
    fn from(reason: Reason) -> Self {
        match reason.cause {
            Cause::Unreachable => Self::Unreachable(reason.message),
            Cause::Refused(_) | Cause::Incomplete | Cause::NoOrigin | Cause::Other => {
                Self::Failed(reason.message)
            }
        }
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        use milepost_positions::Cause;
        // The message may name a lane.
        let message = milepost_positions::mask_passwords(&problem.message);
        match problem.cause {
            Cause::Invalid => Self::Usage(message),
            Cause::Unreachable => Self::Unreachable(message),
            Cause::Denied
            | Cause::NotFound
            | Cause::ReadOnly
            | Cause::Incomplete
            | Cause::CutShort
            | Cause::Unfinished
            | Cause::Other => Self::Failed(message),
        }
    }
}

impl From<HistoryError> for Error {
    fn from(error: HistoryError) -> Self {
        match error {
            HistoryError::Cluster(error) => error.into(),
            HistoryError::Format { .. } => Self::Failed(format!(
                "{error}; it stays as it is, and --recorded selects another folder or topic"
            )),
            HistoryError::Io { .. } | HistoryError::Unusable(_) => Self::Failed(error.to_string()),
        }
    }
}
