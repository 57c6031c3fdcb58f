//! The output of commands that get addresses. Each value is in the notation and the unit of its system.

pub mod changes;
pub mod past;
pub mod records;

use milepost_positions::{self as model, Activity, Holes, Side, keeper, mask_passwords};
use serde::Serialize;
use serde_json::Value;

use super::status::Status;
use super::{Optional, Problem, VERSION};
use crate::pipeline::Poll;

/// The readers that addresses name: slots, connectors, consumers, subscriptions, tables of leases, savepoints
/// and groups.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Readers {
    /// Version of the document.
    version: u32,
    /// When they were read, in milliseconds since 1970.
    time_ms: i64,
    /// The readers.
    pub readers: Vec<Reader>,
    /// Why readers are missing.
    errors: Vec<Problem>,
    /// Why other facts are missing.
    unseen: Vec<Problem>,
}

/// A reader.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Reader {
    /// Its address.
    address: String,
    /// Its system, such as `nats`.
    system: &'static str,
    /// Whether a program reads: `active`, `idle`, `seems-idle` or `unknown`.
    activity: &'static str,
    /// Which program reads, or why that is unknown; otherwise null.
    activity_detail: Option<String>,
    /// Whether milepost made it to keep data for an undo.
    is_keeper: bool,
    /// The lag over all lanes, in each unit that is known for all of them.
    lag: Vec<Measure>,
    /// Its partitions, shards or streams.
    lanes: Vec<Lane>,
    /// The system's own fields; they may change with its version.
    native: Value,
    /// How it is doing now; only in `group watch`.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub status: Optional<Status>,
}

/// A lane.
#[derive(Debug, Serialize, schemars::JsonSchema)]
struct Lane {
    /// Its name.
    name: String,
    /// What identifies its data; null if nothing does.
    source: Option<String>,
    /// Where the reader goes on.
    position: Position,
    /// `ok`, `below-start`, `beyond-end`, `invalid`, `gone` or `unchecked`.
    status: &'static str,
    /// The place before the oldest record, in words; null if it is unknown, or the system has none.
    start: Option<String>,
    /// The same for the place after the newest record.
    end: Option<String>,
    /// Delivered messages that are not acknowledged; null if the system does not count them.
    open: Option<u64>,
    /// The ranges after the position that are done; null if the system does not list them.
    done: Option<Vec<String>>,
    /// What waits, in each unit that the system tells; empty if it is unknown.
    lag: Vec<Measure>,
    /// The distances to limits.
    margins: Vec<Margin>,
    /// The storage that the position holds; null if it is unknown or none by design.
    kept_bytes: Option<u64>,
    /// The system's own fields; they may change with its version.
    native: Value,
}

/// A position.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Position {
    /// `place`, `policy`, `finished`, `none` or `unknown`.
    pub kind: &'static str,
    /// The place or the policy in the system's notation, or why it is unknown; otherwise null.
    pub text: Option<String>,
    /// What a place names: `before` the next record, `after` the last one that is done, or `between` them;
    /// otherwise null.
    pub side: Option<&'static str>,
    /// The same for a table.
    #[serde(skip)]
    pub message: String,
}

/// An amount.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Measure {
    /// The number.
    pub amount: u64,
    /// `offsets`, `messages`, `entries`, `bytes` or `milliseconds`.
    pub unit: &'static str,
    /// `exact`, `at-most` or `at-least`; for a margin also `about`.
    pub quality: &'static str,
    /// The same for a table.
    #[serde(skip)]
    pub message: String,
}

/// The distance to a limit.
#[derive(Debug, Serialize, schemars::JsonSchema)]
struct Margin {
    /// What is lost at the limit: `records`, `position`, or the `writes` of producers.
    loses: &'static str,
    /// What is left.
    left: Measure,
    /// The system's name for the limit.
    setting: &'static str,
}

impl Readers {
    /// The document with these readers, and the problems of their poll.
    pub fn new(poll: &Poll, readers: Vec<Reader>) -> Self {
        let problems = |all: Vec<model::Problem>| all.iter().map(Problem::from).collect();
        Self {
            version: VERSION,
            time_ms: poll.time.0,
            readers,
            errors: problems(poll.errors()),
            unseen: problems(poll.unseen()),
        }
    }
}

impl From<&model::Problem> for Problem {
    fn from(problem: &model::Problem) -> Self {
        Self { error: problem.message.clone(), code: None }
    }
}

impl Reader {
    /// A reader of the system with this name.
    pub fn new(system: &'static str, reader: &model::Reader) -> Self {
        let activity_detail = match &reader.activity {
            Activity::Active(words) | Activity::Unknown(words) => Some(words.clone()),
            Activity::Idle | Activity::SeemsIdle | Activity::Absent => None,
        };
        Self {
            status: Optional(None),
            address: reader.address.to_string(),
            system,
            activity: reader.activity.name(),
            activity_detail,
            is_keeper: keeper::creation_time(&reader.address).is_some(),
            lag: reader.lag().into_iter().map(Measure::from).collect(),
            lanes: reader.lanes.iter().map(Lane::from).collect(),
            native: reader.native.json(),
        }
    }
}

impl From<&model::Lane> for Lane {
    fn from(lane: &model::Lane) -> Self {
        let margin = |margin: &model::Margin| Margin {
            loses: margin.loses.name(),
            left: margin.left.into(),
            setting: margin.setting,
        };
        Self {
            name: lane.name.clone(),
            source: lane.source.clone(),
            position: Position::from(&lane.position),
            status: lane.standing.name(),
            start: lane.start.get().map(ToString::to_string),
            end: lane.end.get().map(ToString::to_string),
            open: if let Holes::Open(count) = lane.holes { Some(count) } else { None },
            done: if let Holes::Done(ranges) = &lane.holes { Some(ranges.clone()) } else { None },
            lag: lane.lag.iter().copied().map(Measure::from).collect(),
            margins: lane.margins.iter().map(margin).collect(),
            kept_bytes: lane.kept_bytes,
            native: lane.native.json(),
        }
    }
}

impl From<&model::Position> for Position {
    fn from(position: &model::Position) -> Self {
        let (kind, text) = match position {
            model::Position::At(place) => ("place", Some(mask_passwords(&place.text))),
            model::Position::Policy(_, word) => ("policy", Some(word.clone())),
            model::Position::Finished => ("finished", None),
            model::Position::Never => ("none", None),
            model::Position::Unknown(why) => ("unknown", Some(why.clone())),
        };
        let side = position.place().map(|place| match place.side {
            Side::Before => "before",
            Side::After => "after",
            Side::Between => "between",
        });
        Self { kind, text, side, message: position.to_string() }
    }
}

impl From<model::Measure> for Measure {
    fn from(measure: model::Measure) -> Self {
        let quality = match measure.quality {
            model::Quality::Exact => "exact",
            model::Quality::AtMost => "at-most",
            model::Quality::AtLeast => "at-least",
            model::Quality::About => "about",
        };
        Self { amount: measure.amount, unit: measure.unit.name(), quality, message: measure.to_string() }
    }
}
