//! What a [`crate::Source`] tells about readers, in the same form for every system. Times are milliseconds since 1970.

use std::collections::BTreeMap;

use serde::Serialize;

pub use milepost_ops::monitor::{Bound, CatchUp, Lag, Lane, Member, Point, ReaderStatus, When, Why};

/// A cluster or another server that the page shows.
#[derive(Clone, Debug, Serialize)]
pub struct Place {
    /// Its address.
    pub address: String,
    /// Its system, such as `kafka`.
    pub system: &'static str,
    /// The targets of a move in words, each between backticks; `None` if milepost only reads its positions.
    pub targets: Option<&'static str>,
}

/// Names a reader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The index of its [`Place`].
    pub source: usize,
    /// The id of a group, or the path of an address.
    pub name: String,
}

/// The readers of one place at one time.
#[derive(Clone, Debug, Default)]
pub struct Statuses {
    /// The readers.
    pub rows: Vec<ReaderStatus>,
    /// Why readers or facts are missing.
    pub problems: Vec<String>,
}

/// What `doctor` has found in one place.
#[derive(Clone, Debug, Default)]
pub struct Checks {
    /// By [`Key::name`].
    pub readers: BTreeMap<String, Check>,
    /// The findings that are about no reader.
    pub general: Vec<Finding>,
    /// What it could not check.
    pub unseen: Vec<String>,
}

/// What `doctor` knows about one reader.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    /// The most severe first.
    pub findings: Vec<Finding>,
    /// When its first position expires.
    pub expiry: When,
    /// The records that it has skipped.
    pub skips: Vec<Skip>,
}

impl Default for Check {
    fn default() -> Self {
        Self { findings: Vec::new(), expiry: When::Unknown(Why::NotTold), skips: Vec::new() }
    }
}

/// A finding of `doctor`.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// The id of its rule.
    pub rule: &'static str,
    /// How bad it is.
    pub severity: Severity,
    /// What was found.
    #[serde(rename = "says")]
    pub message: String,
    /// Why it matters.
    pub why: &'static str,
    /// What to do.
    pub fix: String,
    /// Whether that is a command.
    pub is_command: bool,
    /// The same as a change that the page can plan.
    #[serde(skip)]
    pub request: Option<crate::ChangeRequest>,
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Worth knowing.
    Notice,
    /// Something may be lost.
    Warning,
    /// Something is being lost.
    Critical,
}

/// Records that a reader has passed without reading them.
#[derive(Clone, Debug, Serialize)]
pub struct Skip {
    /// See [`Lane::name`].
    pub lane: String,
    /// The first.
    pub from: u64,
    /// The one after the last.
    pub until: u64,
}

/// What happened to a reader.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Story {
    /// What `doctor` says now.
    pub check: Check,
    /// The oldest first.
    pub events: Vec<Event>,
    /// The oldest first.
    pub samples: Vec<Sample>,
    /// What the history or the check lacks.
    pub notes: Vec<String>,
}

/// A change of positions that is not ordinary progress.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// When it happened.
    pub time_ms: i64,
    /// Its kind, as `group history` names it.
    pub kind: &'static str,
    /// What happened, and who caused it.
    #[serde(rename = "says")]
    pub message: String,
    /// Its id, if `group undo` can take it back.
    pub id: Option<String>,
    /// Whether records were skipped because of it.
    pub has_skipped: bool,
}

/// The sums over all lanes of a reader at one time.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Sample {
    /// The time.
    pub time_ms: i64,
    /// The positions.
    pub position: Option<u64>,
    /// The ends of the logs.
    pub end: Option<u64>,
    /// The lag.
    pub lag: Option<u64>,
    /// The target that leads back here, if the history has the positions.
    pub target: Option<String>,
}
