//! What an adapter has seen of readers at one moment.
//!
//! A *look* is one read of an address. A *keeper* is a reader that milepost creates so that a system keeps
//! the data for an undo.

use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::passwords::{MASK, mask_passwords, mask_with};
use crate::{Address, Delivered, Measure, Place, Position, Problem, Unit};

/// The readers below an address.
#[derive(Clone, Debug)]
pub struct Listing {
    /// The name of the system.
    pub system: &'static str,
    /// The address that was read.
    pub address: Address,
    /// The readers, keepers included.
    pub readers: Vec<Reader>,
    /// Facts about the server, or about sources without readers.
    pub native: Native,
    /// Why readers may be missing. If this list is empty, a reader that the listing lacks does not exist.
    pub missing: Vec<Problem>,
    /// Why other facts are missing, such as settings that need more rights.
    pub unseen: Vec<Problem>,
}

impl Listing {
    /// Creates a listing that lacks nothing.
    #[must_use]
    pub fn new(system: &'static str, address: &Address, readers: Vec<Reader>) -> Self {
        Self {
            system,
            address: address.clone(),
            readers,
            native: Native::default(),
            missing: Vec::new(),
            unseen: Vec::new(),
        }
    }

    /// The reader with this address.
    #[must_use]
    pub fn reader(&self, address: &Address) -> Option<&Reader> {
        self.readers.iter().find(|reader| reader.address.is_same(address))
    }

    /// Returns a copy with masked lanes and positions, or `None` if none of them has a password.
    #[must_use]
    pub fn with_masked_passwords(&self) -> Option<Self> {
        if !self.readers.iter().flat_map(|reader| &reader.lanes).any(has_password) {
            return None;
        }

        let mut masked = self.clone();
        for reader in &mut masked.readers {
            let mut names = BTreeSet::new();
            for lane in &mut reader.lanes {
                // After a change of the password, two lanes differ only in that. Their names must stay
                // unique, so the later lane gets a longer mask.
                let mut mask = MASK.to_owned();
                let mut name = mask_with(&lane.name, &mask);
                while name != lane.name && names.contains(&name) {
                    mask.push('*');
                    name = mask_with(&lane.name, &mask);
                }
                names.insert(name.clone());
                lane.name = name;

                if let Position::At(place) = &mut lane.position {
                    place.text = mask_passwords(&place.text);
                }
            }
        }
        Some(masked)
    }
}

fn has_password(lane: &Lane) -> bool {
    // Nearly all names and places are plain, and are spared the search.
    let is_masked = |text: &str| text.contains(['@', '=', '"']) && mask_passwords(text) != text;
    is_masked(&lane.name) || lane.position.place().is_some_and(|place| is_masked(&place.text))
}

/// Something that keeps positions under one name: a group, a slot, a consumer, a subscription, a table of
/// leases, a connector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    /// Its address, with the user and the options that reach it.
    pub address: Address,
    /// Whether a program reads with it.
    pub activity: Activity,
    /// Its lanes, in order.
    pub lanes: Vec<Lane>,
    /// The system's own fields.
    pub native: Native,
}

impl Reader {
    /// A reader that does not exist, which a restore may create.
    #[must_use]
    pub fn absent(address: &Address) -> Self {
        Self {
            address: address.clone(),
            activity: Activity::Absent,
            lanes: Vec::new(),
            native: Native::default(),
        }
    }

    /// The lane with this name.
    #[must_use]
    pub fn lane(&self, name: &str) -> Option<&Lane> {
        self.lanes.iter().find(|lane| lane.name == name)
    }

    /// Returns the total lag of the lanes that are not finished, in each unit that all of these lanes have.
    #[must_use]
    pub fn lag(&self) -> Vec<Measure> {
        let unfinished: Vec<&Lane> =
            self.lanes.iter().filter(|lane| lane.position != Position::Finished).collect();
        let Some((first, others)) = unfinished.split_first() else { return Vec::new() };
        first.lag.iter().filter_map(|lag| add_lags(*lag, others)).collect()
    }
}

/// Adds the lags of the lanes to `total`. Returns `None` if a lane has no lag in that unit, or the bounds do
/// not fit together.
fn add_lags(mut total: Measure, lanes: &[&Lane]) -> Option<Measure> {
    for lane in lanes {
        let lag = lane.lag_in(total.unit)?;
        total = total.combined_with(lag)?;
    }
    Some(total)
}

/// Whether a program reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Activity {
    /// A program reads. The text names the program, and says how to stop it if that is not obvious: "process
    /// 4711 (pg_recvlogical) reads it".
    Active(String),
    /// The system says that no program reads.
    Idle,
    /// The system cannot tell, but there is no sign of a program.
    SeemsIdle,
    /// The activity is unknown, for this reason.
    Unknown(String),
    /// The reader does not exist.
    Absent,
}

impl Activity {
    /// Its name in tables and JSON.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Active(_) => "active",
            Self::Idle => "idle",
            Self::SeemsIdle => "seems-idle",
            Self::Unknown(_) => "unknown",
            Self::Absent => "absent",
        }
    }
}

/// A sequence of records with one position: a partition, a shard, a stream, the WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lane {
    /// Its name, unique in its reader and the same at each look.
    pub name: String,
    /// What identifies the data, such as the id of a topic or the time of a stream's creation. A position is
    /// never restored into another source.
    pub source: Option<String>,
    /// Where the reader goes on.
    pub position: Position,
    /// What is done or open after the position.
    pub holes: Holes,
    /// The records after the position that the reader is known to have finished out of order.
    pub done_ahead_min: u64,
    /// The place before the oldest record.
    pub start: Known<Place>,
    /// The place after the newest record.
    pub end: Known<Place>,
    /// Whether the position is usable.
    pub standing: PositionStatus,
    /// The unread data, in each unit that the system tells, with the most useful unit first. Empty if the lag
    /// is unknown.
    pub lag: Vec<Measure>,
    /// Whether the reader is expected to work on its lag.
    pub due: Due,
    /// A number that rises each time the reader fails and tries again, if the system shows that.
    pub failure_count: Option<i64>,
    /// For [`Due::Perhaps`]: a number that rises each time the system has work for the reader, if it shows
    /// that.
    pub offered_count: Option<i64>,
    /// The limits that would cost the reader something.
    pub margins: Vec<Margin>,
    /// Whether the reader may lose records to a limit that this look has not measured.
    pub has_unknown_margin: bool,
    /// What to do about a small margin, if it would not help to let the reader catch up.
    pub margin_fix: Option<String>,
    /// What to do while no program seems to read, if it may not help to start one.
    pub idle_fix: Option<&'static str>,
    /// The bytes that the system keeps because of this position.
    pub kept_bytes: Option<u64>,
    /// What the reader has got since its creation, if the system counts that.
    pub tally: Option<Tally>,
    /// How far the deliveries have come, if the system counts them and each record is meant for this reader.
    pub delivered: Option<Delivered>,
    /// The system's own fields.
    pub native: Native,
}

impl Lane {
    /// A lane of which only the position is known.
    pub fn new(name: impl Into<String>, position: Position) -> Self {
        Self {
            name: name.into(),
            source: None,
            position,
            holes: Holes::Impossible,
            done_ahead_min: 0,
            start: Known::NotInThisSystem,
            end: Known::NotInThisSystem,
            standing: PositionStatus::Unchecked,
            lag: Vec::new(),
            due: Due::Now,
            failure_count: None,
            offered_count: None,
            margins: Vec::new(),
            has_unknown_margin: false,
            margin_fix: None,
            idle_fix: None,
            kept_bytes: None,
            tally: None,
            delivered: None,
            native: Native::default(),
        }
    }

    /// The lag in this unit.
    #[must_use]
    pub fn lag_in(&self, unit: Unit) -> Option<Measure> {
        self.lag.iter().copied().find(|lag| lag.unit == unit)
    }

    /// Whether records are known to wait.
    #[must_use]
    pub fn has_lag(&self) -> bool {
        self.lag.first().is_some_and(|lag| lag.amount > 0)
    }
}

/// Whether a lag is work for its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// The reader should read the lag now.
    Now,
    /// The lag may have nothing for this reader, and not every reader moves its position past such data.
    Perhaps,
    /// The system holds the records back on purpose, as in a pause or a delay.
    Later,
}

/// The facts that tell a reader from an earlier reader of the same name, and reading from skipping.
/// In a lane with a tally, each place is the number of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    /// When the reader was created, by the server's clock.
    pub created_ms: i64,
    /// How many records the reader was given. `None` if it is not meant to get all that an earlier reader has
    /// left.
    pub deliveries: Option<u64>,
    /// The filter that selects the reader's records.
    pub filter: String,
    /// Whether each number in the lane is a record for this reader.
    pub is_dense: bool,
}

/// A fact that a system may lack, or may not have told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Known<T> {
    /// The fact.
    Is(T),
    /// The system has no such thing.
    NotInThisSystem,
    /// The fact is unknown, for this reason.
    Unknown(String),
}

impl<T> Known<T> {
    /// The fact, if it is known.
    pub const fn get(&self) -> Option<&T> {
        if let Self::Is(fact) = self { Some(fact) } else { None }
    }
}

/// Records after the position that were delivered, and finished out of order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holes {
    /// The system does not track records after the position.
    Impossible,
    /// This many delivered messages are not acknowledged. The system does not tell which.
    Open(u64),
    /// These ranges are done, in the system's notation.
    Done(Vec<String>),
}

/// How a position relates to the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PositionStatus {
    /// The reader can go on there.
    Within,
    /// Unread records were deleted. With [`crate::Quality::AtMost`], it is possible that none of them was
    /// meant for this reader.
    BelowStart(Option<Measure>),
    /// The position is after the newest record.
    BeyondEnd,
    /// The system has given the position up, for this reason.
    Invalid(String),
    /// The lane no longer exists.
    Gone,
    /// The position could not be compared with the data.
    Unchecked,
}

impl PositionStatus {
    /// Its name in tables and JSON.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Within => "ok",
            Self::BelowStart(_) => "below-start",
            Self::BeyondEnd => "beyond-end",
            Self::Invalid(_) => "invalid",
            Self::Gone => "gone",
            Self::Unchecked => "unchecked",
        }
    }
}

/// The distance to a limit. A reader that has read everything has no margin for records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Margin {
    /// What the reader loses at the limit.
    pub loses: Loss,
    /// What is left.
    pub left: Measure,
    /// The limit, in the same unit.
    pub limit: u64,
    /// The system's name for the limit, such as `max_age`.
    pub setting: &'static str,
}

impl Margin {
    /// Whether at most a quarter of the limit is left.
    #[must_use]
    pub const fn is_small(&self) -> bool {
        self.left.amount <= self.limit / 4
    }
}

/// What a limit costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Unread records.
    Records,
    /// The position itself.
    Position,
    /// New records: the system keeps the unread ones, and refuses its producers.
    Writes,
}

impl Loss {
    /// Its name in JSON and labels.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Position => "position",
            Self::Writes => "writes",
        }
    }
}

/// Fields that only one system has, as a JSON object. Output and snapshots contain these fields, so they hold
/// no login. They can hold users' free text, such as the metadata of a NATS consumer.
///
/// The object is kept as text, which takes a tenth of the memory of a tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Native(Option<Box<str>>);

impl Native {
    /// Stores the fields of an adapter's own struct.
    ///
    /// # Panics
    /// If the type has no form in JSON.
    pub fn from_facts(facts: &impl Serialize) -> Self {
        Self(Some(serde_json::to_string(facts).expect("facts are plain data").into()))
    }

    /// Reads the adapter's struct back. Returns `None` if there are no fields, or they belong to another
    /// type.
    #[must_use]
    pub fn get<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.0.as_ref()?).ok()
    }

    /// The fields, or null.
    #[must_use]
    pub fn json(&self) -> Value {
        self.get().unwrap_or(Value::Null)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::testing::{at, reader};

    #[test]
    fn lanes_that_differ_only_in_a_password_keep_different_names() {
        let lanes = ["x://u:old@db", "x://u:new@db"].map(|name| Lane::new(name, at(1))).into();
        let reader = Reader { lanes, ..reader() };
        let listing = Listing::new("x", &reader.address.clone(), vec![reader]);
        let lanes = listing.with_masked_passwords().unwrap().readers.remove(0).lanes;
        assert_eq!([&lanes[0].name, &lanes[1].name], ["x://u:***@db", "x://u:****@db"]);
    }
}
