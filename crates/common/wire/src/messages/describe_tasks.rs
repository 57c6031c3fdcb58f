//! DescribeTasks (32006). Only milepost has it.

use crate::error_code::ErrorCode;

messages! {
    /// Asks for the background work of the server that owns the journal.
    pub struct DescribeTasksRequest: request of DescribeTasks {
        /// Whether the answer leaves out the tasks that are not stalled.
        only_stalled: bool [0..],
    }

    /// The tasks, and the limits that they keep.
    pub struct DescribeTasksResponse<'a>: response of DescribeTasks {
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        tasks: Vec<DescribedTask<'a>> [0..],
        /// The journal that no checkpoint covers, and the size above which producers slow down.
        journal_bytes: i64 [0..],
        journal_max_bytes: i64 [0..],
        /// Whether the server refuses records because its checkpoints are behind.
        refuses_producers: bool [0..],
        /// The size of the last checkpoint.
        checkpoint_bytes: i64 [0..],
        /// Unused. It keeps the later fields in their places.
        reserved: i64 [0..] = -1,
        /// Whether the server refuses new groups, offsets, topics and producers.
        is_memory_full: bool [0..],
        /// The memory of what clients have stored, and its limit; −1 without one.
        state_bytes: i64 [0..],
        state_max_bytes: i64 [0..] = -1,
        /// The segment files in the store of a cluster, and the objects that hold them; −1 if unknown.
        live_bytes: i64 [0..] tag 0 = -1,
        stored_bytes: i64 [0..] tag 1 = -1,
    }

    /// A background task.
    pub struct DescribedTask<'a> {
        name: &'a str [0..],
        backlog: i64 [0..],
        /// How long the backlog has waited without progress.
        waiting_ms: i64 [0..],
        is_stalled: bool [0..],
        /// The time since the last progress, and since the last failure; −1 without one.
        success_age_ms: i64 [0..] = -1,
        error_age_ms: i64 [0..] = -1,
        last_error: Option<&'a str> [0..] nullable [0..],
    }
}
