//! Snapshots and histories of readers with addresses.

use milepost_kafka_admin::snapshot::Snapshot;
use milepost_positions::history::{Note, What};
use milepost_positions::{self as model, Address, mask_passwords};
use serde::Serialize;

use super::Position;
use crate::documents::VERSION;
use crate::documents::snapshots::About;

/// The positions saved in a snapshot of consumers that were named by URL, such as `nats://HOST/STREAM/NAME`.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct SavedReaders {
    /// Version of the document.
    version: u32,
    #[serde(flatten)]
    about: About,
    /// A row for each lane of each reader.
    pub lanes: Vec<SavedLane>,
}

/// A saved lane.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct SavedLane {
    /// The address of its reader.
    pub address: String,
    /// Its name.
    pub lane: String,
    /// The position.
    pub position: Position,
    /// The ranges after it that were done.
    pub done: Vec<String>,
    /// The name of the keeper that was made for it; null if none was.
    pub keeper: Option<String>,
}

/// How the positions in a snapshot differ from those in another snapshot, or from the current positions.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Differences {
    /// Version of the document.
    pub version: u32,
    /// The lanes that differ.
    pub differences: Vec<Difference>,
}

/// A lane at two times.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Difference {
    /// The address of its reader.
    pub address: String,
    /// Its name.
    pub lane: String,
    /// The older position.
    pub old: Position,
    /// The newer position.
    pub new: Position,
    /// `forward`, `back`, `other-source` if the data was replaced, or `changed`.
    pub moved: &'static str,
}

/// The recorded events of the consumers that a URL names, such as `nats://HOST/STREAM/NAME`.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Events {
    /// Version of the document.
    pub version: u32,
    /// The events, the oldest first.
    pub events: Vec<Event>,
}

/// Something that happened to a reader.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Event {
    /// Its id for `group undo --event`; null if it cannot be undone.
    pub id: Option<String>,
    /// When milepost saw or caused it, in milliseconds since 1970.
    pub time_ms: i64,
    /// The address of the reader.
    pub address: String,
    /// `move` (by milepost), `rewind`, `removal`, `recreation`, `replacement`, `loss`, `gap` or `progress`.
    pub kind: &'static str,
    /// Details in words; null if the lanes say all.
    #[serde(rename = "says")]
    pub message: Option<String>,
    /// The lanes that changed.
    pub lanes: Vec<Difference>,
}

impl From<&Snapshot> for SavedReaders {
    fn from(snapshot: &Snapshot) -> Self {
        let lanes = snapshot.readers.iter().flat_map(|reader| {
            reader.lanes.iter().map(|lane| SavedLane {
                address: reader.address.to_string(),
                lane: mask_passwords(&lane.name),
                position: Position::from(&lane.position),
                done: lane.done.clone(),
                keeper: reader.keeper.clone(),
            })
        });
        Self { version: VERSION, about: About::from(snapshot.header.clone()), lanes: lanes.collect() }
    }
}

impl Difference {
    /// Converts the differences in the lanes of one reader, and says in which direction each position has
    /// moved.
    pub(crate) fn all(address: &Address, differences: &[model::Difference]) -> Vec<Self> {
        let documents = differences.iter().map(|difference| Self {
            address: address.to_string(),
            lane: mask_passwords(&difference.lane),
            old: Position::from(&difference.old),
            new: Position::from(&difference.new),
            moved: direction(difference),
        });
        documents.collect()
    }
}

fn direction(difference: &model::Difference) -> &'static str {
    // Positions in different data have no order.
    if difference.is_other_source {
        return "other-source";
    }
    match difference.new.compare(&difference.old) {
        Some(std::cmp::Ordering::Greater) => "forward",
        Some(std::cmp::Ordering::Less) => "back",
        Some(std::cmp::Ordering::Equal) | None => "changed",
    }
}

impl From<&Note> for Event {
    fn from(note: &Note) -> Self {
        let mut event = Self {
            id: None,
            time_ms: note.time_ms,
            address: note.address.to_string(),
            kind: note.kind(),
            message: None,
            lanes: Vec::new(),
        };
        match &note.what {
            What::Change { differences, .. } => {
                event.id = Some(note.id());
                event.lanes = Difference::all(&note.address, differences);
            }
            What::Loss(loss) => {
                event.message = Some(format!("{}: {}", loss.rule, mask_passwords(&loss.message)));
            }
            What::Gap(from_ms) => {
                let from = milepost_kafka_admin::time::write_time(milepost_model::Timestamp(*from_ms));
                event.message = Some(format!("the recorder saw nothing since {from}"));
            }
            What::Sample(_) | What::Heartbeat => {}
        }
        event
    }
}

impl Event {
    /// Returns the details of the event in one line: its message, or else the positions of its first few
    /// lanes.
    pub fn words(&self) -> String {
        if let Some(message) = &self.message {
            return message.clone();
        }
        let lane_in_words = |difference: &Difference| match self.kind {
            "progress" => format!("{} {}", difference.lane, difference.new.message),
            _ => format!("{} {} -> {}", difference.lane, difference.old.message, difference.new.message),
        };
        let lanes: Vec<String> = self.lanes.iter().map(lane_in_words).collect();
        milepost_kafka_admin::few(lanes.iter().map(String::as_str))
    }
}
