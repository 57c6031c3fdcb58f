//! The status of a reader, in the same form for every system. Times are milliseconds since 1970.

use milepost_positions::Address;
use serde::Serialize;

/// The readers of one place at one time.
#[derive(Clone, Debug, Default)]
pub struct Statuses {
    /// The readers.
    pub rows: Vec<ReaderStatus>,
    /// Why readers or facts are missing.
    pub problems: Vec<String>,
}

/// A group or another reader.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ReaderStatus {
    /// The id of a group, or the path of an address.
    pub name: String,
    /// When it was read.
    pub read_ms: i64,
    /// Why it could not be read last time, wholly or in part.
    pub unknown: Option<String>,
    /// Its state, in its system's word.
    pub state: Option<String>,
    /// What waits for it.
    pub lag: Lag,
    /// How long the oldest unread record has waited.
    pub time_lag_ms: Option<i64>,
    /// Its recent lags, the oldest first.
    pub lags: Vec<Option<u64>>,
    /// How fast it reads, in the unit of its lag.
    pub consumed_per_second: Option<f64>,
    /// How fast its logs grow.
    pub produced_per_second: Option<f64>,
    /// When it has read everything.
    pub catch_up: CatchUp,
    /// When the system may delete a record that it has not read, if it goes on as now.
    pub loss: When,
    /// Whether unread records are deleted already.
    pub has_lost: bool,
    /// When its position expires, if the poll tells. Otherwise the check of `doctor` does.
    #[serde(skip)]
    pub expiry: When,
    /// Its partitions.
    #[serde(skip)]
    pub lanes: Vec<Lane>,
    /// Its members, if they are known.
    #[serde(skip)]
    pub members: Option<Vec<Member>>,
}

/// A lag. 0, no position and no answer are three different things.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Lag {
    /// This much waits.
    Behind {
        /// The number.
        amount: u64,
        /// `records`, `messages`, `entries`, `bytes` or `milliseconds`.
        unit: &'static str,
        /// How it relates to the true number.
        bound: Bound,
    },
    /// There is no position.
    NeverCommitted,
    /// The position is after the end of the log.
    BeyondEnd,
    /// Nobody has told.
    #[default]
    Unknown,
}

impl Lag {
    /// The number, if there is one.
    #[must_use]
    pub const fn amount(self) -> Option<u64> {
        if let Self::Behind { amount, .. } = self { Some(amount) } else { None }
    }
}

/// How a number relates to the true one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bound {
    /// It is the true one.
    Exact,
    /// The true one may be smaller.
    AtMost,
    /// The true one may be larger.
    AtLeast,
}

/// When something happens. The earliest sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "kind", content = "time_ms", rename_all = "kebab-case")]
pub enum When {
    /// At this time.
    At(i64),
    /// The facts do not tell.
    #[default]
    Unknown,
    /// Not while things stay as they are.
    Never,
}

/// When a lag will be 0. The worst sorts last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "kind", content = "after_ms", rename_all = "kebab-case")]
pub enum CatchUp {
    /// The rates do not tell yet.
    #[default]
    Unknown,
    /// It is 0.
    Even,
    /// It is small, and does not grow.
    KeepsUp,
    /// After this many milliseconds.
    After(i64),
    /// Never at these rates.
    Never,
}

/// A partition, a shard or a stream of a reader.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Lane {
    /// Its name, as `--topic` or `--lane` takes it.
    pub name: String,
    /// The place of the oldest record.
    pub start: Option<Point>,
    /// Where the reader goes on.
    pub position: Option<Point>,
    /// The place after the newest record.
    pub end: Option<Point>,
    /// What waits.
    pub lag: Lag,
    /// See [`ReaderStatus::loss`].
    pub loss: When,
    /// See [`ReaderStatus::has_lost`].
    pub has_lost: bool,
    /// Whether the system deletes old records by itself.
    pub has_retention: bool,
    /// The ranges after the position that are done, each without its end.
    pub done: Vec<(u64, u64)>,
    /// What else to know: holes in words, metadata, or why something is unknown.
    pub note: Option<String>,
}

/// A place in a lane.
#[derive(Clone, Debug, Serialize)]
pub struct Point {
    /// In the notation of its system; `None` if that is the number.
    pub text: Option<String>,
    /// On the scale of its lane, if that has one.
    pub number: Option<u64>,
}

/// A program that reads.
#[derive(Clone, Debug, Serialize)]
pub struct Member {
    /// Its client id, or the system's words for it.
    pub client: String,
    /// Its host.
    pub host: Option<String>,
    /// The names of its lanes.
    pub lanes: Vec<String>,
}

/// The sums of the positions and of the ends, over the lanes with a position.
pub fn sums(lanes: &[Lane]) -> (Option<u64>, Option<u64>) {
    let sum = |of: fn(&Lane) -> Option<u64>| {
        lanes
            .iter()
            .filter(|lane| lane.position.is_some())
            .map(of)
            .reduce(|sum, one| Some(sum?.saturating_add(one?)))?
    };
    (sum(|lane| lane.position.as_ref()?.number), sum(|lane| lane.end.as_ref()?.number))
}

/// The name of a reader on the page.
pub fn name_of(address: &Address) -> String {
    address.path.iter().map(|name| Address::encoded(name)).collect::<Vec<_>>().join("/")
}
