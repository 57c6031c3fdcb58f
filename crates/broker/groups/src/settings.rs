//! The settings of groups, with Kafka's names and defaults.

use crate::consumer::Assignor;
use crate::migration::MigrationPolicy;
use crate::planted_bug::Planted;

/// The settings of groups and committed offsets. The broker reads them from its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// `group.min.session.timeout.ms`: the shortest session timeout a member may ask for.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`: the longest session timeout a member may ask for.
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for further members before it
    /// begins.
    pub initial_rebalance_delay_ms: u64,
    /// `group.max.size`: how many members a group may have.
    pub max_size: usize,
    /// `group.consumer.session.timeout.ms`: how long a member of a consumer group may send no heartbeat.
    pub consumer_session_ms: u64,
    /// `group.consumer.heartbeat.interval.ms`: how often members are told to send a heartbeat.
    pub consumer_heartbeat_interval_ms: i32,
    /// `group.consumer.max.size`: how many members a consumer group may have.
    pub consumer_max_size: usize,
    /// `group.consumer.assignors`: the assignors that members may choose; the first is the default.
    pub consumer_assignors: Vec<Assignor>,
    /// `group.consumer.assignment.interval.ms`: the shortest time between two assignments.
    pub consumer_assignment_interval_ms: u64,
    /// `group.consumer.regex.refresh.interval.ms`: how long the topics that match a regular expression are
    /// used before it is evaluated again, although no topic was added.
    pub consumer_regex_refresh_interval_ms: u64,
    /// `group.consumer.migration.policy`: which changes of protocol are allowed for a group with members.
    pub consumer_migration_policy: MigrationPolicy,
    /// `offset.metadata.max.bytes`: the longest metadata of a commit. In spite of its name, Kafka counts
    /// UTF-16 units.
    pub offset_metadata_max_units: usize,
    /// `offsets.retention.minutes`, in milliseconds: how long an unused offset is kept.
    pub offsets_retention_ms: i64,
    /// How long a group without members keeps its offsets in a topic while one of them lies within its log.
    /// `None`: no longer than others, as in Kafka.
    pub retention_within_log_ms: Option<i64>,
    /// `offsets.retention.check.interval.ms`: how often the server searches for expired offsets.
    pub offsets_retention_check_interval_ms: u64,
    /// `milepost.commit.guard.enable`: whether to refuse an offset that a member commits for a partition of
    /// another member.
    pub guards_commits: bool,
    /// The bug that a test has planted.
    pub planted: Planted,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_size: i32::MAX as usize,
            consumer_session_ms: 45_000,
            consumer_heartbeat_interval_ms: 5_000,
            consumer_max_size: i32::MAX as usize,
            consumer_assignors: Assignor::ALL.to_vec(),
            consumer_assignment_interval_ms: 1_000,
            consumer_regex_refresh_interval_ms: 600_000,
            consumer_migration_policy: MigrationPolicy::Bidirectional,
            offset_metadata_max_units: 4_096,
            offsets_retention_ms: 10_080 * 60_000,
            retention_within_log_ms: None,
            offsets_retention_check_interval_ms: 600_000,
            guards_commits: false,
            planted: Planted::default(),
        }
    }
}

/// How long a new member may wait in the join phase, in milliseconds. It has no session yet, so the server
/// would not notice otherwise that its client is gone. Kafka has the same constant.
pub(crate) const NEW_MEMBER_JOIN_TIMEOUT_MS: u64 = 5 * 60_000;

/// How long after the decision on a record the server checks whether it was written, in milliseconds.
pub(crate) const RECORD_CHECK_MS: u64 = 1_000;

/// How many member ids a group may promise with MEMBER_ID_REQUIRED. Further joins are refused as if the group
/// were full.
pub(crate) const MAX_PENDING_JOINS: usize = 100_000;

/// Shorter metadata of an offset counts with this length, so that it can vary however full the memory is.
/// Kafka Streams and others commit a few numbers.
pub(crate) const SHORT_METADATA_BYTES: usize = 64;

/// How much of the client's name a member id contains, in bytes, so that an id always fits into a record.
pub(crate) const MAX_MEMBER_ID_PREFIX_BYTES: usize = 1_024;

/// About how many names of topics one decision about a consumer group looks at, unless the cluster has more.
/// This bounds the time, and the size of records that contain the names, which must fit one batch.
pub(crate) const NAMES_PER_DECISION: usize = 20_000;
