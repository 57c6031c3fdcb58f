//! The history of positions that milepost's server keeps. Its chunks are only bytes here.

use milepost_model::Timestamp;
use milepost_wire::messages::acknowledge_skips::{AcknowledgeSkipsRequest, AcknowledgeSkipsResponse};
use milepost_wire::messages::read_history::{
    NAMES_MAX, RECORDING, ReadHistoryRequest, ReadHistoryResponse, SHARED_CLIENT,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::sentinel::non_negative;
use crate::{ClientError, Cluster, Target};

pub use milepost_wire::messages::acknowledge_skips::SkippedRange;

/// The longest time that the server waits for the newest events or for a download, in milliseconds.
const WAIT_MS_MAX: i32 = 5_000;

/// What to read.
#[derive(Clone, Debug)]
pub struct Asked<'a> {
    /// The number of the log.
    pub tier: u8,
    /// The chunks that were written from this time on.
    pub from: Timestamp,
    /// The [`Page::next`] of the last page; the default for the first one.
    pub cursor: Cursor,
    /// The wanted groups. `None` means all groups, and so do more names than a request can have.
    pub groups: Option<Vec<&'a str>>,
    /// The topics whose logs are wanted. `None` means all topics, and so do more names than a request can
    /// have.
    pub topics: Option<Vec<&'a str>>,
}

/// Where a page begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor(Option<i64>);

/// Whether a server records its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The server records its history.
    Recording,
    /// The server's settings disable the history.
    Disabled,
}

/// Why a server cannot tell whether a group was given the records that it has committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The records went to a client that reads for other groups too.
    SharedClient,
    /// The records went to a client without a group.
    ReaderWithoutGroup,
}

impl Doubt {
    const fn from_wire(reason: i8) -> Self {
        if reason == SHARED_CLIENT { Self::SharedClient } else { Self::ReaderWithoutGroup }
    }
}

/// A part of one log.
#[derive(Clone, Debug)]
pub struct Page {
    /// Whether the server records.
    pub state: State,
    /// Whether it has no space, and so refuses commits.
    pub is_disk_full: bool,
    /// On the first page of events: whether the log has each event from before the request, or a gap.
    pub is_current: bool,
    /// The time until which the log has each event, or a gap.
    pub through: Option<Timestamp>,
    /// On a first page: the named groups that the client may not describe.
    pub refused_groups: Vec<String>,
    /// On the first page of events: the groups that the server has lately been unable to check for skips.
    pub unchecked_groups: Vec<(String, Doubt)>,
    /// The chunks of this page. There may be none although more pages follow.
    pub chunks: Vec<Vec<u8>>,
    /// Where the next page begins; `None` at the end of the log.
    pub next: Option<Cursor>,
}

/// Whether the brokers are milepost's.
///
/// # Errors
/// If the cluster does not answer.
pub fn is_milepost(cluster: &mut Cluster) -> Result<bool, ClientError> {
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| Ok(connection.has(ApiKey::ReadHistory)))
}

/// Reads a page. `None`: the cluster keeps no history, because it is not a milepost server.
///
/// # Errors
/// If the cluster refuses or does not answer, or its history is damaged.
pub fn page(cluster: &mut Cluster, asked: &Asked<'_>) -> Result<Option<Page>, ClientError> {
    const WHAT: &str = "cannot read the history";
    let deadline = cluster.deadline();
    let half_timeout_ms = i32::try_from(cluster.options().timeout.as_millis() / 2).unwrap_or(i32::MAX);
    let request = ReadHistoryRequest {
        max_wait_ms: half_timeout_ms.min(WAIT_MS_MAX),
        tier: asked.tier.cast_signed(),
        from_timestamp: asked.from.0,
        offset: asked.cursor.0.unwrap_or(-1),
        groups: asked.groups.clone().filter(|names| names.len() <= NAMES_MAX),
        topics: asked.topics.clone().filter(|names| names.len() <= NAMES_MAX),
    };
    cluster.with(Target::Any, deadline, |connection| {
        if !connection.has(ApiKey::ReadHistory) {
            return Ok(None);
        }
        let version = connection.version(ApiKey::ReadHistory)?;
        let answer = connection.call(&request, version, deadline)?;
        let answer: ReadHistoryResponse<'_> = answer.decode()?;
        ClientError::check_code(WHAT, answer.error_code, answer.error_message)?;
        if answer.has_more && answer.next_offset <= request.offset {
            // The page has made no progress, because the server still downloads this part of the log. A
            // timeout makes `with` ask again.
            return Err(ClientError::refused(WHAT, ErrorCode::RequestTimedOut, None));
        }
        Ok(Some(Page {
            state: match answer.state {
                RECORDING => State::Recording,
                _ => State::Disabled,
            },
            is_current: answer.is_current,
            is_disk_full: answer.is_disk_full,
            through: non_negative(answer.through_timestamp).map(Timestamp),
            refused_groups: answer.refused_groups.iter().map(|group| group.group_id.to_owned()).collect(),
            unchecked_groups: answer
                .unchecked_groups
                .iter()
                .map(|group| (group.group_id.to_owned(), Doubt::from_wire(group.reason)))
                .collect(),
            chunks: answer.chunks.iter().map(|chunk| chunk.to_vec()).collect(),
            next: if answer.has_more { Some(Cursor(Some(answer.next_offset))) } else { None },
        }))
    })
}

/// Notes in the server's history that a person accepts skips of a group until a time.
///
/// # Errors
/// If the cluster refuses, does not answer, or does not know the request.
pub fn acknowledge(
    cluster: &mut Cluster,
    group_id: &str,
    until: Timestamp,
    (user, reason): (&str, &str),
    ranges: Vec<SkippedRange<'_>>,
) -> Result<(), ClientError> {
    const WHAT: &str = "cannot store the acknowledgement";
    let request = AcknowledgeSkipsRequest { group_id, until_timestamp: until.0, user, reason, ranges };
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::AcknowledgeSkips)?;
        let answer = connection.call(&request, version, deadline)?;
        let answer: AcknowledgeSkipsResponse<'_> = answer.decode()?;
        ClientError::check_code(WHAT, answer.error_code, answer.error_message)
    })
}
