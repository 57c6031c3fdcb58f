//! DescribeServers (32000). Only milepost has it.

use crate::error_code::ErrorCode;

/// The client id of an ApiVersions request that asks why a server is silent. A server that knows no owner of
/// the journal answers it by itself, and offers only DescribeServers, whose error has the reason. Every other
/// broker answers as usual.
pub const OUTAGE_CLIENT_ID: &str = "milepost-outage";

messages! {
    /// Asks for the servers of a cluster.
    pub struct DescribeServersRequest: request of DescribeServers {
        include_takeovers: bool [0..],
    }

    /// The cluster as the owner of its journal sees it.
    pub struct DescribeServersResponse<'a>: response of DescribeServers {
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        error_message: Option<&'a str> [0..] nullable [0..],
        cluster_id: &'a str [0..],
        owner: &'a str [0..],
        epoch: i32 [0..],
        format_level: i16 [0..],
        is_store_reachable: bool [0..],
        /// The server to which the owner is about to hand over.
        successor: Option<&'a str> [0..] nullable [0..],
        /// Why the owner gave its last hand-over up.
        hand_over_failure: Option<&'a str> [0..] nullable [0..],
        /// The owner, the standbys in the order in which they take over, and the absent servers.
        servers: Vec<DescribedServer<'a>> [0..],
        /// The latest ones, oldest first.
        takeovers: Vec<DescribedTakeover<'a>> [0..],
        /// 1 if the store is a database whose commits wait for a standby, 0 if they do not, −1 for object
        /// storage.
        store_has_standby: i8 [0..] tag 0 = -1,
        /// The last error of the store, while it fails. A server without an owner tells it too.
        store_error: Option<&'a str> [0..] nullable [0..] tag 1,
    }

    /// A server.
    pub struct DescribedServer<'a> {
        broker_id: i32 [0..],
        name: &'a str [0..],
        /// `owner`, `warm`, `cold` or `absent`.
        state: &'a str [0..],
        host: Option<&'a str> [0..] nullable [0..],
        port: i32 [0..] = -1,
        rack: Option<&'a str> [0..] nullable [0..],
        program_version: Option<&'a str> [0..] nullable [0..],
        format_level_max: i16 [0..] = -1,
    }

    /// The beginning of an ownership.
    pub struct DescribedTakeover<'a> {
        epoch: i32 [0..],
        server: &'a str [0..],
        timestamp: i64 [0..],
        /// `start`, `hand-over` or `failure`.
        cause: &'a str [0..],
    }
}
