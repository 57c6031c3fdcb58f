//! The results of operations as released JSON documents, and the parts that several of them share.
//!
//! A test of `cli` generates `docs/json.md` from these types and their doc comments. Fields are only ever
//! added.

pub mod content;
pub mod doctor;
pub mod group_delete;
pub mod group_describe;
pub mod group_forecast;
pub mod group_history;
pub mod group_members;
pub mod group_peek;
pub mod group_protect;
pub mod group_retention;
pub mod group_wait;
pub mod init_offsets;
pub mod member_change;
pub mod offset_change;
pub mod plan;
pub mod positions;
pub mod rebalances;
pub mod record;
pub mod result_words;
pub mod snapshots;
pub mod status;
pub mod trace;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_kafka_admin::{Lag, Reason};
use serde::Serialize;

/// The version of all documents.
pub const VERSION: u32 = 1;

/// A field that is left out of its document if it has no value, whereas an `Option` would be null.
/// The field also needs `#[serde(skip_serializing_if = "Optional::is_absent")]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Optional<T>(pub Option<T>);

impl<T> Default for Optional<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Optional<T> {
    /// Whether the document leaves the field out.
    pub fn is_absent(&self) -> bool {
        self.0.is_none()
    }
}

/// Why something is not known or was not done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Problem {
    /// What went wrong, in words.
    pub error: String,
    /// Kafka's name of the error, such as `GROUP_ID_NOT_FOUND`; null if no broker reported one.
    pub code: Option<&'static str>,
}

impl From<&Reason> for Problem {
    fn from(reason: &Reason) -> Self {
        Self { error: reason.message.clone(), code: reason.code() }
    }
}

impl Problem {
    /// Returns a problem for each reason.
    pub fn from_reasons<'a>(reasons: impl IntoIterator<Item = &'a Reason>) -> Vec<Self> {
        reasons.into_iter().map(Self::from).collect()
    }
}

/// The groups of a document, and what could not be read.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Groups<Group> {
    /// Version of the document.
    version: u32,
    /// The groups.
    pub groups: Vec<Group>,
    /// What could not be read.
    errors: Vec<Problem>,
}

impl<Group> Groups<Group> {
    /// The document with these groups.
    pub fn new(groups: Vec<Group>, errors: &[Reason]) -> Self {
        Self { version: VERSION, groups, errors: Problem::from_reasons(errors) }
    }
}

/// The first fields of a group. `Text` is an `Option` where the cluster may not report them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Identity<Text> {
    /// Group id.
    pub group: String,
    /// `classic`, `consumer`, `share` or `streams`.
    #[serde(rename = "type")]
    pub kind: Text,
    /// State, such as `Stable` or `Empty`.
    pub state: Text,
}

impl Identity<String> {
    /// The identity of a group that a broker described.
    pub fn new(group: &str, known: &milepost_client::groups::GroupDescription) -> Self {
        Self { group: group.to_owned(), kind: known.kind.name().to_owned(), state: known.state.clone() }
    }
}

/// The committed offset of a partition at two times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct OldAndNew {
    /// The older committed offset; null if there was none.
    pub old_offset: Option<i64>,
    /// Its leader epoch; null if there was none.
    pub old_leader_epoch: Option<i32>,
    /// Its metadata; null if there was no committed offset.
    pub old_metadata: Option<String>,
    /// The newer committed offset; null if there is none.
    pub new_offset: Option<i64>,
    /// Its leader epoch; null if there is none.
    pub new_leader_epoch: Option<i32>,
    /// Its metadata; null if there is no committed offset.
    pub new_metadata: Option<String>,
}

impl OldAndNew {
    /// Takes the fields of two committed offsets. `None` stands for no committed offset.
    pub fn new(
        old: Option<&milepost_client::groups::Committed>,
        new: Option<&milepost_client::groups::Committed>,
    ) -> Self {
        let old = Committed::new(old);
        let new = Committed::new(new);
        Self {
            old_offset: old.offset,
            old_leader_epoch: old.leader_epoch,
            old_metadata: old.metadata,
            new_offset: new.offset,
            new_leader_epoch: new.leader_epoch,
            new_metadata: new.metadata,
        }
    }

    /// Whether the offset, the leader epoch and the metadata are all unchanged.
    pub fn is_same(&self) -> bool {
        self.old_offset == self.new_offset
            && self.old_leader_epoch == self.new_leader_epoch
            && self.old_metadata == self.new_metadata
    }
}

/// The fields of a committed offset; all of them are `None` if there is none.
#[derive(Debug, Default)]
pub struct Committed {
    /// The offset.
    pub offset: Option<i64>,
    /// The leader epoch that was committed with the offset.
    pub leader_epoch: Option<i32>,
    /// The metadata that was committed with the offset.
    pub metadata: Option<String>,
}

impl Committed {
    /// Takes the fields of a committed offset, if there is one.
    pub fn new(committed: Option<&milepost_client::groups::Committed>) -> Self {
        let Some(committed) = committed else { return Self::default() };
        Self {
            offset: Some(committed.offset.0),
            leader_epoch: committed.leader_epoch.map(|epoch| epoch.0),
            metadata: Some(committed.metadata.clone()),
        }
    }
}

/// Sums over partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Totals {
    /// Number of partitions.
    pub partitions: usize,
    /// Sum of the known lags; null if none is known.
    pub lag: Option<i64>,
    /// Sum of the known lags to the last stable offset; null if none is known.
    pub stable_lag: Option<i64>,
    /// The lag, plus all records of partitions without a committed offset; null if no partition's is known.
    pub waiting: Option<i64>,
    /// Partitions without a committed offset.
    pub never_committed: usize,
    /// Partitions whose committed offset is beyond the log end.
    pub beyond_end: usize,
    /// Partitions whose lag is not known.
    pub unknown: usize,
    /// Partitions whose committed offset is below the log start.
    pub below_start: usize,
    /// How long the oldest unread record has been waiting; null if that is not known for every partition with
    /// lag.
    pub time_lag_ms: Option<i64>,
    /// The same over the partitions for which it is known, and so a lower bound.
    #[serde(skip)]
    pub time_lag_min_ms: Option<i64>,
}

impl From<&milepost_kafka_admin::Totals> for Totals {
    fn from(totals: &milepost_kafka_admin::Totals) -> Self {
        Self {
            partitions: totals.partitions,
            lag: totals.lag,
            stable_lag: totals.stable_lag,
            waiting: totals.waiting,
            never_committed: totals.never,
            beyond_end: totals.beyond_end,
            unknown: totals.unknown,
            below_start: totals.below_start,
            time_lag_ms: totals.time_lag_ms(),
            time_lag_min_ms: totals.longest_wait_ms,
        }
    }
}

/// How the committed offset of a partition relates to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub enum PositionStatus {
    /// The committed offset is in the log.
    #[serde(rename = "ok")]
    Inside,
    /// Retention or a purge deleted the next records to read.
    #[serde(rename = "below start")]
    BelowStart,
    /// The committed offset is beyond the log end: the log was truncated, or the topic deleted and
    /// recreated.
    #[serde(rename = "beyond end")]
    BeyondEnd,
    /// There is no committed offset.
    #[serde(rename = "never committed")]
    NeverCommitted,
    /// An offset below 0 is committed; consumers treat it as none.
    #[serde(rename = "negative offset")]
    Negative,
    /// The share group has not read the partition yet.
    #[serde(rename = "not begun")]
    NotBegun,
    /// The topic or partition does not exist.
    #[serde(rename = "gone")]
    Gone,
    /// The offset or the log could not be read.
    #[serde(rename = "unknown")]
    Unknown,
}

impl From<milepost_kafka_admin::PositionStatus> for PositionStatus {
    fn from(standing: milepost_kafka_admin::PositionStatus) -> Self {
        match standing {
            milepost_kafka_admin::PositionStatus::Inside => Self::Inside,
            milepost_kafka_admin::PositionStatus::BelowStart => Self::BelowStart,
            milepost_kafka_admin::PositionStatus::BeyondEnd => Self::BeyondEnd,
            milepost_kafka_admin::PositionStatus::NeverCommitted => Self::NeverCommitted,
            milepost_kafka_admin::PositionStatus::Negative => Self::Negative,
            milepost_kafka_admin::PositionStatus::NotBegun => Self::NotBegun,
            milepost_kafka_admin::PositionStatus::Gone => Self::Gone,
            milepost_kafka_admin::PositionStatus::Unknown => Self::Unknown,
        }
    }
}

/// The member that a partition is assigned to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Owner {
    /// Its member id.
    pub member_id: String,
    /// Its `client.id`.
    pub client_id: String,
    /// The address that it connects from.
    pub host: String,
}

/// Returns a lag as a number, which is negative beyond the log end. The result is `None` without an offset,
/// or if the lag is not known.
pub fn lag_number(lag: &Lag) -> Option<i64> {
    match lag {
        Lag::Behind(count) => Some(*count),
        Lag::BeyondEnd(count) => Some(-count),
        Lag::Never | Lag::Unknown(_) => None,
    }
}

/// The schema of the value. An attribute of the field determines whether the field may be absent.
impl<T: schemars::JsonSchema> schemars::JsonSchema for Optional<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        T::schema_name()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        T::json_schema(generator)
    }
}

/// Returns bytes as two fields of a document, such as `key` and `key_base64`, of which exactly one is
/// present. The first has the text, or is null if there are no bytes. The second has base64, and is used if
/// the bytes are not UTF-8.
pub fn text_or_base64(bytes: Option<&[u8]>) -> (Optional<Option<String>>, Optional<String>) {
    let Some(bytes) = bytes else {
        let null = Optional(Some(None));
        return (null, Optional(None));
    };
    match std::str::from_utf8(bytes) {
        Ok(text) => (Optional(Some(Some(text.to_owned()))), Optional(None)),
        Err(_) => (Optional(None), Optional(Some(BASE64.encode(bytes)))),
    }
}
