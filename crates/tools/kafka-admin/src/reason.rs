//! Why something is unknown or was not done, as a value that can be compared and stored.

use std::fmt;

use milepost_client::ClientError;

use crate::words::shown_name;

/// The kind of a reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The cluster refused, with Kafka's name of the error.
    Refused(&'static str),
    /// A broker could not be reached or did not answer.
    Unreachable,
    /// A limit of time, memory or size has cut the work short.
    Incomplete,
    /// The target of a move follows from an offset that does not exist.
    NoOrigin,
    /// Any other reason.
    Other,
}

/// A reason with its description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The description for people. It contains Kafka's name of the error in brackets.
    pub message: String,
    /// The kind, for programs.
    pub cause: Cause,
}

impl Reason {
    /// A reason that did not come from a broker.
    #[must_use]
    pub fn other(message: impl Into<String>) -> Self {
        Self { message: message.into(), cause: Cause::Other }
    }

    /// The reason for work that a limit of time, memory or size has cut short.
    #[must_use]
    pub fn incomplete(message: impl Into<String>) -> Self {
        Self { message: message.into(), cause: Cause::Incomplete }
    }

    /// The reason for a group that does not exist.
    #[must_use]
    pub fn no_such_group(group: &str) -> Self {
        Self {
            message: format!("{}: the group does not exist [GROUP_ID_NOT_FOUND]", shown_name(group)),
            cause: Cause::Refused("GROUP_ID_NOT_FOUND"),
        }
    }

    /// Adds the name of the missing fact to the error of a connection. Other errors already name what they
    /// are about.
    #[must_use]
    pub fn with_subject(self, what: &str) -> Self {
        match self.cause {
            Cause::Unreachable => Self { message: format!("{what}: {}", self.message), cause: self.cause },
            Cause::Refused(_) | Cause::Incomplete | Cause::NoOrigin | Cause::Other => self,
        }
    }

    /// Kafka's name of the error, if the cluster refused the request.
    #[must_use]
    pub fn code(&self) -> Option<&'static str> {
        match self.cause {
            Cause::Refused(code) => Some(code),
            Cause::Unreachable | Cause::Incomplete | Cause::NoOrigin | Cause::Other => None,
        }
    }

    /// Whether no broker can use the partition: its disk or the data on it is damaged, or all brokers that
    /// have a replica are down.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        matches!(self.code(), Some("LEADER_NOT_AVAILABLE" | "KAFKA_STORAGE_ERROR"))
    }

    /// Whether the coordinator of a group is loading or moving, so that it answers for none of its groups.
    #[must_use]
    pub fn is_coordinator_unavailable(&self) -> bool {
        matches!(
            self.code(),
            Some("COORDINATOR_LOAD_IN_PROGRESS" | "COORDINATOR_NOT_AVAILABLE" | "NOT_COORDINATOR")
        )
    }

    /// Whether the topic or partition does not exist.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        matches!(self.code(), Some("UNKNOWN_TOPIC_OR_PARTITION" | "UNKNOWN_TOPIC_ID"))
    }

    /// Whether a permission is missing, or the cluster denies that a topic exists, as hosted services do for
    /// `__consumer_offsets`.
    #[must_use]
    pub fn is_withheld(&self) -> bool {
        self.is_gone() || self.code().is_some_and(|code| code.ends_with("_AUTHORIZATION_FAILED"))
    }
}

impl From<&ClientError> for Reason {
    fn from(error: &ClientError) -> Self {
        let cause = match error.code() {
            Some(code) => Cause::Refused(code.name()),
            None if error.is_connection() => Cause::Unreachable,
            None => Cause::Other,
        };
        Self { message: error.to_string(), cause }
    }
}

impl From<ClientError> for Reason {
    fn from(error: ClientError) -> Self {
        Self::from(&error)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
