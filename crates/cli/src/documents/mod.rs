//! The JSON documents that the program prints, with one module for each command, and the parts that several of them share.
//!
//! These types are the only place where a field is named. `docs/json.md` is generated from them and their doc comments, and a test
//! compares them with the fields of the releases (`page.rs`): fields are only ever added.

pub(crate) mod administration;
pub(crate) mod backup;
pub(crate) mod check;
pub(crate) mod cluster;
pub(crate) mod doctor;
pub(crate) mod field;
pub(crate) mod group_delete;
pub(crate) mod group_describe;
#[cfg(test)]
mod group_export;
pub(crate) mod group_forecast;
pub(crate) mod group_history;
pub(crate) mod group_list;
pub(crate) mod group_members;
pub(crate) mod group_peek;
pub(crate) mod group_retention;
pub(crate) mod group_state;
pub(crate) mod group_watch;
pub(crate) mod import;
pub(crate) mod offset_change;
pub(crate) mod offsets_dump;
pub(crate) mod offsets_folder;
pub(crate) mod offsets_history;
#[cfg(test)]
mod page;
pub(crate) mod positions;
pub(crate) mod record;
pub(crate) mod records;
#[cfg(test)]
mod schema;
pub(crate) mod snapshots;
pub(crate) mod topics;

use milepost_admin::{Lag, Reason};
use serde::Serialize;

/// The version of all documents.
pub(crate) const VERSION: u32 = 1;

/// A field that is absent if it has no value, where an `Option` is null. It also needs
/// `#[serde(skip_serializing_if = "Optional::is_absent")]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub(crate) struct Optional<T>(pub(crate) Option<T>);

impl<T> Default for Optional<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Optional<T> {
    pub(crate) fn is_absent(&self) -> bool {
        self.0.is_none()
    }
}

/// Why something is not known or was not done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Problem {
    /// What went wrong, in words.
    pub(crate) error: String,
    /// Kafka's name of the error, such as `GROUP_ID_NOT_FOUND`; null if no broker reported one.
    pub(crate) code: Option<&'static str>,
}

impl From<&Reason> for Problem {
    fn from(reason: &Reason) -> Self {
        Self { error: reason.words.clone(), code: reason.code() }
    }
}

impl Problem {
    pub(crate) fn of_all<'a>(reasons: impl IntoIterator<Item = &'a Reason>) -> Vec<Self> {
        reasons.into_iter().map(Self::from).collect()
    }
}

/// The groups of a document, and what could not be read.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Groups<Group> {
    /// Version of the document.
    version: u32,
    /// The groups.
    pub(crate) groups: Vec<Group>,
    /// What could not be read.
    errors: Vec<Problem>,
}

impl<Group> Groups<Group> {
    pub(crate) fn new(groups: Vec<Group>, errors: &[Reason]) -> Self {
        Self { version: VERSION, groups, errors: Problem::of_all(errors) }
    }
}

/// The first fields of a group. `Text` is an `Option` where the cluster may not report them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Identity<Text> {
    /// Group id.
    pub(crate) group: String,
    /// `classic`, `consumer`, `share` or `streams`.
    #[serde(rename = "type")]
    pub(crate) kind: Text,
    /// State, such as `Stable` or `Empty`.
    pub(crate) state: Text,
}

impl Identity<String> {
    /// The identity of a group that a broker described.
    pub(crate) fn new(group: &str, known: &milepost_client::groups::GroupDescription) -> Self {
        Self { group: group.to_owned(), kind: known.kind.name().to_owned(), state: known.state.clone() }
    }
}

/// The committed offset of a partition at two times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct OldAndNew {
    /// The older committed offset; null if there was none.
    pub(crate) old_offset: Option<i64>,
    /// Its leader epoch; null if there was none.
    pub(crate) old_leader_epoch: Option<i32>,
    /// Its metadata; null if there was no committed offset.
    pub(crate) old_metadata: Option<String>,
    /// The newer committed offset; null if there is none.
    pub(crate) new_offset: Option<i64>,
    /// Its leader epoch; null if there is none.
    pub(crate) new_leader_epoch: Option<i32>,
    /// Its metadata; null if there is no committed offset.
    pub(crate) new_metadata: Option<String>,
}

impl OldAndNew {
    pub(crate) fn new(
        old: Option<&milepost_client::groups::Committed>,
        new: Option<&milepost_client::groups::Committed>,
    ) -> Self {
        let (old, new) = (Committed::new(old), Committed::new(new));
        Self {
            old_offset: old.offset,
            old_leader_epoch: old.leader_epoch,
            old_metadata: old.metadata,
            new_offset: new.offset,
            new_leader_epoch: new.leader_epoch,
            new_metadata: new.metadata,
        }
    }

    /// Whether both are the same.
    pub(crate) fn is_same(&self) -> bool {
        (self.old_offset, self.old_leader_epoch, &self.old_metadata)
            == (self.new_offset, self.new_leader_epoch, &self.new_metadata)
    }
}

/// The fields of a committed offset; all of them are `None` if there is none.
#[derive(Debug, Default)]
struct Committed {
    offset: Option<i64>,
    leader_epoch: Option<i32>,
    metadata: Option<String>,
}

impl Committed {
    fn new(committed: Option<&milepost_client::groups::Committed>) -> Self {
        committed.map_or_else(Self::default, |one| Self {
            offset: Some(one.offset.0),
            leader_epoch: one.leader_epoch.map(|epoch| epoch.0),
            metadata: Some(one.metadata.clone()),
        })
    }
}

/// Sums over partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Totals {
    /// Number of partitions.
    pub(crate) partitions: usize,
    /// Sum of the known lags; null if none is known.
    pub(crate) lag: Option<i64>,
    /// Sum of the known lags to the last stable offset; null if none is known.
    pub(crate) stable_lag: Option<i64>,
    /// The lag, plus all records of partitions without a committed offset; null if no partition's is known.
    pub(crate) waiting: Option<i64>,
    /// Partitions without a committed offset.
    pub(crate) never_committed: usize,
    /// Partitions whose committed offset is beyond the log end.
    pub(crate) beyond_end: usize,
    /// Partitions whose lag is not known.
    pub(crate) unknown: usize,
    /// Partitions whose committed offset is below the log start.
    pub(crate) below_start: usize,
    /// How long the oldest unread record has been waiting; null if that is not known for every partition with lag.
    pub(crate) time_lag_ms: Option<i64>,
}

impl From<&milepost_admin::Totals> for Totals {
    fn from(totals: &milepost_admin::Totals) -> Self {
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
        }
    }
}

/// How the committed offset of a partition relates to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum Standing {
    /// The committed offset is in the log.
    #[serde(rename = "ok")]
    Inside,
    /// Retention deleted the next records to read.
    #[serde(rename = "below start")]
    BelowStart,
    /// The committed offset is beyond the log end: the log was truncated, or the topic deleted and created again.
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

impl From<milepost_admin::Standing> for Standing {
    fn from(standing: milepost_admin::Standing) -> Self {
        match standing {
            milepost_admin::Standing::Inside => Self::Inside,
            milepost_admin::Standing::BelowStart => Self::BelowStart,
            milepost_admin::Standing::BeyondEnd => Self::BeyondEnd,
            milepost_admin::Standing::NeverCommitted => Self::NeverCommitted,
            milepost_admin::Standing::Negative => Self::Negative,
            milepost_admin::Standing::NotBegun => Self::NotBegun,
            milepost_admin::Standing::Gone => Self::Gone,
            milepost_admin::Standing::Unknown => Self::Unknown,
        }
    }
}

/// The member that a partition is assigned to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Owner {
    /// Its member id.
    pub(crate) member_id: String,
    /// Its `client.id`.
    pub(crate) client_id: String,
    /// The address that it connects from.
    pub(crate) host: String,
}

/// A lag as a number: negative beyond the log end, `None` where it is not known.
pub(crate) fn lag_number(lag: &Lag) -> Option<i64> {
    match lag {
        Lag::Behind(count) => Some(*count),
        Lag::BeyondEnd(count) => Some(-count),
        Lag::Never | Lag::Unknown(_) => None,
    }
}
