//! The status of a reader, in the same form for every system. Times are milliseconds since 1970.

use milepost_kafka_admin::watch;
use milepost_positions::Address;
use serde::Serialize;

/// A loss within this time is near.
pub const NEAR_MS: i64 = 86_400_000;

/// A group or another reader.
#[derive(Clone, Debug, Serialize)]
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
    pub time_lag_ms: Measured<i64>,
    /// Its recent lags, the oldest first.
    pub lags: Vec<Option<u64>>,
    /// How fast it reads, in the unit of its lag.
    pub consumed_per_second: Measured<f64>,
    /// How fast its logs grow.
    pub produced_per_second: Measured<f64>,
    /// When it has read everything.
    pub catch_up: CatchUp,
    /// When the system may delete a record that it has not read, if it goes on as now.
    pub loss: When,
    /// Whether unread records are deleted already.
    pub has_lost: bool,
    /// Whether records wait for longer than they usually do for this reader.
    #[serde(skip)]
    pub is_behind: bool,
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

impl ReaderStatus {
    /// A reader of which nothing is known.
    pub fn unread(name: String, read_ms: i64) -> Self {
        let why = Why::NotRead;
        Self {
            name,
            read_ms,
            unknown: None,
            state: None,
            lag: Lag::Unknown(why),
            time_lag_ms: Measured::Unknown(why),
            lags: Vec::new(),
            consumed_per_second: Measured::Unknown(why),
            produced_per_second: Measured::Unknown(why),
            catch_up: CatchUp::Unknown(why),
            loss: When::Unknown(why),
            has_lost: false,
            is_behind: false,
            expiry: When::Unknown(why),
            lanes: Vec::new(),
            members: None,
        }
    }

    /// Why a lane may lose records sooner than [`ReaderStatus::loss`] says. A time there is then only a bound.
    pub fn unknown_loss(&self) -> Option<Why> {
        self.loss.why().or_else(|| self.lanes.iter().find_map(|lane| lane.loss.why().or(lane.unknown_limit)))
    }

    /// The time until a loss, if one is expected.
    pub fn loss_in_ms(&self) -> Option<i64> {
        if let When::At(time_ms) = self.loss {
            Some(time_ms.saturating_sub(self.read_ms).max(0))
        } else {
            None
        }
    }

    /// The same, if that is near and records wait.
    pub fn near_loss_ms(&self) -> Option<i64> {
        self.loss_in_ms().filter(|ms| *ms <= NEAR_MS && self.lag.amount() != Some(0))
    }
}

/// Why a value is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Why {
    /// A position or a log could not be read.
    NotRead,
    /// The limits of retention could not be read, or not be measured.
    NoLimits,
    /// The next record was not fetched, so its age or size is not known.
    NoRecord,
    /// The monitor watches as many partitions as it may.
    TooMany,
    /// The system does not tell.
    NotTold,
    /// Compaction may remove a tombstone before the reader gets there.
    Tombstones,
    /// The reader has no position within the log.
    NoPosition,
    /// It takes more polls to measure the rates.
    NoRates,
    /// Most of the limit is left, and the polls cover too short a time to look that far ahead.
    FarAhead,
}

impl Why {
    /// Its word in JSON and in labels, and a sentence for people.
    pub const fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::NotRead => ("not-read", "a position or a log could not be read"),
            Self::NoLimits => ("no-limits", "the limits of retention could not be read or measured"),
            Self::NoRecord => ("no-record", "the next record was not fetched"),
            Self::TooMany => ("too-many", "too many partitions are watched"),
            Self::Tombstones => ("tombstones", "compaction may remove unread tombstones"),
            Self::NotTold => ("not-told", "the system does not tell"),
            Self::NoPosition => ("no-position", "there is no position within the log"),
            Self::NoRates => ("no-rates", "the rates are not measured yet"),
            Self::FarAhead => ("far-ahead", "most of the limit is left"),
        }
    }
}

/// A number, or why there is none.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Measured<T> {
    /// It is known.
    Is(T),
    /// It is not. JSON has null.
    Unknown(#[serde(skip)] Why),
}

impl<T: Copy> Measured<T> {
    pub(super) fn or(value: Option<T>, why: Why) -> Self {
        value.map_or(Self::Unknown(why), Self::Is)
    }

    /// The number, if it is known.
    pub const fn get(self) -> Option<T> {
        if let Self::Is(value) = self { Some(value) } else { None }
    }

    /// Why it is not.
    pub const fn why(self) -> Option<Why> {
        if let Self::Unknown(why) = self { Some(why) } else { None }
    }
}

/// A lag. 0, no position and no answer are three different things.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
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
    Unknown(#[serde(skip)] Why),
}

impl Lag {
    /// Why it is not known, if it is not.
    pub const fn why(self) -> Option<Why> {
        if let Self::Unknown(why) = self { Some(why) } else { None }
    }

    /// The most likely reason why a rate of such a lag is not known.
    pub(super) const fn why_no_rate(self) -> Why {
        match self {
            Self::Behind { .. } => Why::NoRates,
            Self::NeverCommitted | Self::BeyondEnd => Why::NoPosition,
            Self::Unknown(why) => why,
        }
    }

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

/// When something happens. The earliest sorts first, and "unknown" before "never", so the minimum of several is never too good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "kind", content = "time_ms", rename_all = "kebab-case")]
pub enum When {
    /// At this time.
    At(i64),
    /// The facts do not tell.
    Unknown(#[serde(skip)] Why),
    /// Not while things stay as they are.
    Never,
}

impl When {
    /// Why it is not known, if it is not.
    pub const fn why(self) -> Option<Why> {
        if let Self::Unknown(why) = self { Some(why) } else { None }
    }
}

/// When a lag will be 0. The worst sorts last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "kind", content = "after_ms", rename_all = "kebab-case")]
pub enum CatchUp {
    /// The rates do not tell yet.
    Unknown(#[serde(skip)] Why),
    /// It is 0.
    Even,
    /// It is small, and does not grow.
    KeepsUp,
    /// After this many milliseconds.
    After(i64),
    /// Never at these rates.
    Never,
}

impl CatchUp {
    /// Why it is not known, if it is not.
    pub const fn why(self) -> Option<Why> {
        if let Self::Unknown(why) = self { Some(why) } else { None }
    }

    pub(super) fn or(estimate: Option<watch::CatchUp>, why: Why) -> Self {
        match estimate {
            None => Self::Unknown(why),
            Some(watch::CatchUp::Even) => Self::Even,
            Some(watch::CatchUp::KeepsUp) => Self::KeepsUp,
            Some(watch::CatchUp::After(span)) => {
                Self::After(i64::try_from(span.as_millis()).unwrap_or(i64::MAX))
            }
            Some(watch::CatchUp::Never) => Self::Never,
        }
    }
}

/// A partition, a shard or a stream of a reader.
#[derive(Clone, Debug, Serialize)]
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
    /// Why another limit may be reached sooner.
    pub unknown_limit: Option<Why>,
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
