//! The errors of requests to a cluster, with messages for people.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use milepost_batch::BatchError;
use milepost_login::pem::PemError;
use milepost_wire::{ApiKey, DecodeError, EncodeError, ErrorCode};

use crate::address::Address;

/// An error. Cheap to clone, because one cause may affect many partitions or groups.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// An invalid address.
    #[error("invalid address {text:?}: expected HOST:PORT ({why})")]
    BadAddress {
        /// The text.
        text: String,
        /// The error in it.
        why: &'static str,
    },
    /// The connection could not be opened.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        /// The address.
        address: Address,
        /// The error of the operating system.
        source: Arc<io::Error>,
    },
    /// The connection was lost while an answer was pending.
    #[error("lost the connection to {address}: {source}")]
    Broken {
        /// The address of the broker.
        address: Address,
        /// The error of the operating system.
        source: Arc<io::Error>,
    },
    /// The answer did not arrive in time.
    #[error("{address} did not answer within {}s", .after.as_secs_f32())]
    TimedOut {
        /// The address of the broker.
        address: Address,
        /// The time that the client waited.
        after: Duration,
    },
    /// A server of a milepost cluster runs, but has no owner of the journal to pass requests to.
    #[error("{address}: {outage}{}", .store_error.as_ref().map(|error| format!("; {}", store_fails(error))).unwrap_or_default())]
    NoOwner {
        /// The address of the server.
        address: Address,
        /// For how long that has been so, as a sentence.
        outage: String,
        /// The last error of the store, if that fails.
        store_error: Option<String>,
    },
    /// The caller's [`Stop`](crate::Stop) was set while waiting.
    #[error("stopped")]
    Stopped,
    /// The length of a frame is negative or too large.
    #[error(
        "{address} sent an implausible length ({announced} bytes). Is this a Kafka broker? \
         Is TLS enabled on one side only?"
    )]
    FrameSize {
        /// The address of the broker.
        address: Address,
        /// The length in the frame.
        announced: i32,
    },
    /// An answer does not belong to the oldest request.
    #[error("{address} answered out of order: got correlation id {found}, expected {expected}")]
    OutOfOrder {
        /// The address of the broker.
        address: Address,
        /// The correlation id in the answer.
        found: i32,
        /// The expected correlation id.
        expected: i32,
    },
    /// An answer cannot be decoded.
    #[error("cannot read the {api} response: {source}")]
    Decode {
        /// The API of the request.
        api: ApiKey,
        /// The error in the bytes.
        source: DecodeError,
    },
    /// A request cannot be encoded in the version that both sides support.
    #[error("cannot write the {api} request: {source}")]
    Encode {
        /// The API of the request.
        api: ApiKey,
        /// The error.
        source: EncodeError,
    },
    /// The client and the broker have no common version of an API.
    #[error("{address} supports {theirs} of {api}; this program supports versions {} to {}", .ours.0, .ours.1)]
    NoVersion {
        /// The address of the broker.
        address: Address,
        /// The API.
        api: ApiKey,
        /// The lowest and highest version of this client.
        ours: (i16, i16),
        /// The versions of the broker, in words.
        theirs: String,
    },
    /// The cluster refused a request.
    #[error("{what}: {}", explain(*.code, .message.as_deref()))]
    Refused {
        /// The operation or object.
        what: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's message.
        message: Option<String>,
    },
    /// A partition has no leader, because no broker can use a replica.
    #[error("{partition} cannot be read or written: all of its replicas are offline [LEADER_NOT_AVAILABLE]")]
    Offline {
        /// The partition, as TOPIC-NUMBER.
        partition: String,
    },
    /// Records cannot be read.
    #[error("{partition} at offset {offset}: {source}")]
    Records {
        /// The partition, as TOPIC-NUMBER.
        partition: String,
        /// The offset.
        offset: i64,
        /// The error in the batch.
        source: BatchError,
    },
    /// The bytes of a batch do not match its checksum.
    #[error(
        "{partition} at offset {offset}: the batch is corrupt (checksum mismatch); `milepost group skip` moves a group past it"
    )]
    Damaged {
        /// The partition, as TOPIC-NUMBER.
        partition: String,
        /// The batch's first offset.
        offset: i64,
        /// The offset after the batch.
        end: i64,
        /// The batch as the broker has sent it.
        bytes: Arc<[u8]>,
    },
    /// An offset that a partition does not have.
    #[error("offset {asked} is outside the log of {partition} ({start} to {end})")]
    OutOfRange {
        /// The partition, as TOPIC-NUMBER.
        partition: String,
        /// The requested offset.
        asked: i64,
        /// The first offset.
        start: i64,
        /// The offset after the last.
        end: i64,
    },
    /// The answer lacks a necessary part.
    #[error("the {what} response lacks {lacks}")]
    Incomplete {
        /// The request.
        what: String,
        /// The missing part.
        lacks: String,
    },
    /// A record is larger than the largest batch.
    #[error("a record of {bytes} bytes is too large; the limit is {max} bytes")]
    RecordTooLarge {
        /// The size of the record.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// The coordinator describes a member, but does not know it when asked to remove it.
    #[error(
        "the cluster cannot remove the member {member_id}: it lists the member, but answers UNKNOWN_MEMBER_ID; \
         stop that consumer, and wait until its session has ended"
    )]
    NotRemoved {
        /// The id of the member.
        member_id: String,
    },
    /// A guest did not get the partitions of a group, or has lost them.
    #[error("{0}")]
    Guest(String),
    /// Certificates or keys cannot be used.
    #[error("cannot set up TLS: {0}")]
    Tls(String),
    /// The broker refused the login, or did not prove its identity.
    #[error("{address}: {why}")]
    Authentication {
        /// The address of the broker.
        address: Address,
        /// The reason.
        why: String,
    },
}

impl From<PemError> for ClientError {
    fn from(error: PemError) -> Self {
        Self::Tls(error.to_string())
    }
}

impl ClientError {
    /// Whether a broker has refused an offset that lies outside of its log.
    #[must_use]
    pub fn is_outside_log(&self) -> bool {
        self.code() == Some(ErrorCode::OffsetOutOfRange)
    }

    /// The error for a refused request.
    pub(crate) fn refused(what: impl Into<String>, code: ErrorCode, message: Option<&str>) -> Self {
        Self::Refused { what: what.into(), code, message: message.map(str::to_owned) }
    }

    /// The error for a response to `what` that lacks a necessary part.
    pub(crate) fn incomplete(what: &str, lacks: impl fmt::Display) -> Self {
        Self::Incomplete { what: what.to_owned(), lacks: lacks.to_string() }
    }

    /// Returns a refusal, unless the code means success.
    pub(crate) fn check_code(
        what: impl Into<String>,
        code: ErrorCode,
        message: Option<&str>,
    ) -> Result<(), Self> {
        if code == ErrorCode::None { Ok(()) } else { Err(Self::refused(what, code, message)) }
    }

    /// Kafka's error code, if the cluster refused the request.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::Offline { .. } => Some(ErrorCode::LeaderNotAvailable),
            _ => None,
        }
    }

    /// Whether a topic could not be created because it exists.
    #[must_use]
    pub fn is_existing_topic(&self) -> bool {
        matches!(self, Self::Refused { code: ErrorCode::TopicAlreadyExists, .. })
    }

    /// Whether the cluster could not be reached or did not answer, as opposed to a refusal.
    #[must_use]
    pub fn is_connection(&self) -> bool {
        matches!(
            self,
            Self::Connect { .. } | Self::Broken { .. } | Self::TimedOut { .. } | Self::NoOwner { .. }
        )
    }

    /// Whether a milepost cluster has no owner because its store fails.
    #[must_use]
    pub fn is_store_failure(&self) -> bool {
        matches!(self, Self::NoOwner { store_error: Some(_), .. })
    }

    /// Whether no broker can use the partition now. This may last until a disk is repaired.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        matches!(self, Self::Offline { .. } | Self::Refused { code: ErrorCode::KafkaStorageError, .. })
    }

    /// Whether a repeated request may succeed a moment later. An unknown topic is not such an error, although
    /// Kafka calls it retriable, because the caller should learn that the topic does not exist.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Refused {
                code: ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId, ..
            } => false,
            Self::Refused { code, .. } => code.is_retriable(),
            Self::Offline { .. } => true,
            other => other.is_connection(),
        }
    }
}

/// The sentence about an error of a milepost cluster's store.
pub(crate) fn store_fails(error: &str) -> String {
    format!("the store fails: {error}")
}

/// Describes an error code of Kafka, with its name to search for, and with the broker's message if that has
/// details.
#[must_use]
pub fn explain(code: ErrorCode, message: Option<&str>) -> String {
    let words = match code {
        ErrorCode::UnknownTopicOrPartition => "the topic or partition does not exist",
        ErrorCode::UnknownTopicId => "no topic has this id",
        ErrorCode::TopicAlreadyExists => "the topic already exists",
        ErrorCode::InvalidTopicException => "invalid topic name",
        ErrorCode::InvalidPartitions => "invalid number of partitions",
        ErrorCode::InvalidReplicationFactor => "invalid replication factor",
        ErrorCode::InvalidConfig => "invalid setting",
        ErrorCode::PolicyViolation => "a policy of the cluster forbids it",
        ErrorCode::ThrottlingQuotaExceeded => "the quota controller_mutation_rate is used up",
        ErrorCode::TopicDeletionDisabled => "topic deletion is disabled (delete.topic.enable=false)",
        ErrorCode::GroupSubscribedToTopic => "the group is subscribed to the topic",
        ErrorCode::TopicAuthorizationFailed => "not authorized to access the topic",
        ErrorCode::GroupAuthorizationFailed => "not authorized to access the group",
        ErrorCode::ClusterAuthorizationFailed => "not authorized for this operation on the cluster",
        ErrorCode::SecurityDisabled => "the cluster checks no permissions; set authorizer.class.name",
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
            "larger than the topic allows (max.message.bytes)"
        }
        ErrorCode::InvalidRecord => "the broker rejected the record",
        ErrorCode::InvalidTimestamp => "the record's timestamp is too far from the broker's clock",
        ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower => {
            "the partition has no leader at the moment"
        }
        ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => {
            "the group has no coordinator at the moment"
        }
        ErrorCode::CoordinatorLoadInProgress => "the group's coordinator is still loading",
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "too few replicas are in sync"
        }
        ErrorCode::BrokerNotAvailable => "no broker is available",
        ErrorCode::KafkaStorageError => "the broker cannot access the partition's files",
        ErrorCode::RequestTimedOut => "the broker did not finish in time",
        ErrorCode::OffsetOutOfRange => "the offset is outside the partition's log",
        ErrorCode::GroupMaxSizeReached => "the group is full",
        ErrorCode::InconsistentGroupProtocol => "the group's other members use a different protocol",
        ErrorCode::InvalidGroupId => "invalid group id",
        ErrorCode::InvalidSessionTimeout => "the session timeout is outside the range that the broker allows",
        ErrorCode::UnknownMemberId => "the group removed this member",
        ErrorCode::IllegalGeneration => "the group has rebalanced without this member",
        ErrorCode::RebalanceInProgress => "the group is rebalancing",
        ErrorCode::NonEmptyGroup => "the group still has members",
        ErrorCode::GroupIdNotFound => "the group does not exist",
        ErrorCode::UnsupportedVersion => "the broker does not support this version of the request",
        _ => "",
    };
    let name = code.name();
    let shown = if words.is_empty() { format!("[{name}]") } else { format!("{words} [{name}]") };
    match message {
        Some(message) if !message.is_empty() && !message_repeats_code(code) => format!("{shown}: {message}"),
        _ => shown,
    }
}

/// Whether the broker's message only repeats the meaning of the code.
fn message_repeats_code(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAlreadyExists
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::NonEmptyGroup
            | ErrorCode::GroupSubscribedToTopic
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::SecurityDisabled
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_brokers_do_not_repeat_the_explanation() {
        let explained = |code, message| explain(code, Some(message));
        assert_eq!(
            explained(ErrorCode::TopicAlreadyExists, "Topic 'orders' already exists."),
            "the topic already exists [TOPIC_ALREADY_EXISTS]"
        );
        assert_eq!(
            explained(ErrorCode::InvalidConfig, "retention.ms must be a number"),
            "invalid setting [INVALID_CONFIG]: retention.ms must be a number"
        );
    }
}
