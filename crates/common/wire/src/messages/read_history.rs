//! ReadHistory (32002). Only milepost has it.

use crate::error_code::ErrorCode;

/// The most groups, and the most topics, that a request names.
pub const NAMES_MAX: usize = 2_000;

/// The state of a server that records the history.
pub const RECORDING: i8 = 0;
/// The state of one whose settings say no.
pub const DISABLED: i8 = 1;

/// The records of a group went to a client that reads for other groups too.
pub const SHARED_CLIENT: i8 = 0;
/// They went to a client without a group.
pub const READER_WITHOUT_GROUP: i8 = 1;

messages! {
    /// Asks for a page of one log of the history of positions.
    pub struct ReadHistoryRequest<'a>: request of ReadHistory {
        /// How long the server may wait for a download, and, on the first page of events, for the newest
        /// ones.
        max_wait_ms: i32 [0..],
        /// 0 for events, 1 for coarse and 2 for fine samples.
        tier: i8 [0..],
        /// The chunks that were written from this time on.
        from_timestamp: i64 [0..],
        /// The `next_offset` of the last page; -1 for the first one.
        offset: i64 [0..] = -1,
        /// `None`: all that the client may describe.
        groups: Option<Vec<&'a str>> [0..] nullable [0..],
        /// The starts and ends of the logs of these topics, and of those in which the page has positions.
        /// `None`: all.
        topics: Option<Vec<&'a str>> [0..] nullable [0..],
    }

    /// A page. It may be empty although more follow.
    pub struct ReadHistoryResponse<'a>: response of ReadHistory {
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        error_message: Option<&'a str> [0..] nullable [0..],
        state: i8 [0..],
        /// On the first page of events: whether the log has each event from before the request, or a gap.
        is_current: bool [0..],
        /// The time until which it has; -1 if that is unknown.
        through_timestamp: i64 [0..] = -1,
        has_more: bool [0..],
        next_offset: i64 [0..] = -1,
        /// On a first page: the named groups that the client may not describe.
        refused_groups: Vec<RefusedGroup<'a>> [0..],
        /// In the format of `milepost-history`.
        chunks: Vec<&'a [u8]> [0..],
        /// Whether the server has no space, and so refuses commits.
        is_disk_full: bool [0..] tag 0,
        /// On the first page of events: the groups with a commit in the last day that the server could not
        /// check for a skip.
        unchecked_groups: Vec<UncheckedGroup<'a>> [0..] tag 1,
    }

    /// A group that may have skipped records unnoticed.
    pub struct UncheckedGroup<'a> {
        group_id: &'a str [0..],
        reason: i8 [0..],
    }

    /// A group whose history is left out.
    pub struct RefusedGroup<'a> {
        group_id: &'a str [0..],
        error_code: ErrorCode [0..],
    }
}
