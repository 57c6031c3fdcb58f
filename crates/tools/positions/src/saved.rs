//! The positions of a reader as snapshots and histories store them.
//!
//! A *keeper* is a reader that milepost creates so that a system keeps the data for an undo.

use std::collections::BTreeMap;

use milepost_model::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Address, Holes, Position, Reader};

/// The positions of a reader at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// The reader.
    pub address: Address,
    /// Its lanes. The reader had no others, unless [`Saved::is_partial`].
    pub lanes: Vec<SavedLane>,
    /// Whether only some lanes were saved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// Whether the move that saved these positions is known to have left this reader alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unmoved: bool,
    /// Whether these positions were saved for a skip. A skip can leave the position where it is, so a restore
    /// must write an equal position too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_before_skip: bool,
    /// The name of the keeper that was made at these positions. It may have been released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keeper: Option<String>,
    /// By lane, the position to which the move that made the keeper has skipped, or the nearer target of
    /// a later move. It is not stored here, but taken from the log of operations for a restore.
    #[serde(skip)]
    pub skipped_to: BTreeMap<String, Position>,
    /// Whether these are the targets of an interrupted move. The reader's own fields then describe the reader
    /// before that move, and not at these positions. It is not stored here, but told by the snapshot's name.
    #[serde(skip)]
    pub is_target: bool,
    /// When the positions were saved, if that is known. It is not stored here, but told by the snapshot or
    /// the history.
    #[serde(skip)]
    pub time: Option<Timestamp>,
    /// The reader's own fields. A history has none.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub native: Value,
}

/// The position in one lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedLane {
    /// The name of the lane.
    pub name: String,
    /// What identified the lane's data, such as the id of a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The position.
    pub position: Position,
    /// The ranges after the position that were done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub done: Vec<String>,
    /// The lane's own fields. A history has none.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub native: Value,
}

impl Saved {
    /// Saves all that a restore may need: the positions, the ranges that are done, and the system's own
    /// fields.
    #[must_use]
    pub fn from_reader(reader: &Reader) -> Self {
        let mut saved = Self { native: reader.native.json(), ..Self::positions_of(reader) };
        for (saved_lane, lane) in saved.lanes.iter_mut().zip(&reader.lanes) {
            saved_lane.native = lane.native.json();
            if let Holes::Done(ranges) = &lane.holes {
                saved_lane.done.clone_from(ranges);
            }
        }
        saved
    }

    /// Saves only the positions and their sources, as a history does.
    #[must_use]
    pub fn positions_of(reader: &Reader) -> Self {
        let lanes = reader.lanes.iter().map(|lane| SavedLane {
            name: lane.name.clone(),
            source: lane.source.clone(),
            position: lane.position.clone(),
            done: Vec::new(),
            native: Value::Null,
        });
        Self::from_lanes(&reader.address, lanes.collect())
    }

    /// Describes a reader that had exactly these lanes, and of which nothing else is known.
    #[must_use]
    pub fn from_lanes(address: &Address, lanes: Vec<SavedLane>) -> Self {
        Self {
            address: address.clone(),
            lanes,
            is_partial: false,
            is_unmoved: false,
            is_before_skip: false,
            keeper: None,
            skipped_to: BTreeMap::new(),
            is_target: false,
            time: None,
            native: Value::Null,
        }
    }

    /// The lane with this name.
    #[must_use]
    pub fn lane(&self, name: &str) -> Option<&SavedLane> {
        self.lanes.iter().find(|lane| lane.name == name)
    }
}

/// A lane whose position differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The name of the lane.
    pub lane: String,
    /// The older position.
    pub old: Position,
    /// The newer position.
    pub new: Position,
    /// Whether the two positions belong to different data, and cannot be compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_other_source: bool,
}

/// Returns the lanes that differ between two states of a reader, ordered by name. A reader that does not
/// exist has no lanes.
#[must_use]
pub fn differences(old: &[SavedLane], new: &[SavedLane]) -> Vec<Difference> {
    let mut pairs: BTreeMap<&str, LanePair<'_>> = BTreeMap::new();
    for lane in old {
        pairs.entry(&lane.name).or_default().old = Some(lane);
    }
    for lane in new {
        pairs.entry(&lane.name).or_default().new = Some(lane);
    }
    pairs.into_iter().filter_map(|(name, pair)| pair.difference(name)).collect()
}

/// The lanes of one name in an older and a newer state of a reader.
#[derive(Default)]
struct LanePair<'a> {
    old: Option<&'a SavedLane>,
    new: Option<&'a SavedLane>,
}

impl LanePair<'_> {
    /// Returns how the lane differs, or `None` if it does not. Equal positions differ too if the data was
    /// replaced.
    fn difference(&self, name: &str) -> Option<Difference> {
        let old = self.old.map_or(Position::Never, |lane| lane.position.clone());
        let new = self.new.map_or(Position::Never, |lane| lane.position.clone());
        let is_other_source = self.is_other_source();
        if !is_other_source && old.is_same(&new) {
            return None;
        }
        Some(Difference { lane: name.to_owned(), old, new, is_other_source })
    }

    /// Whether both sources are known, and differ.
    fn is_other_source(&self) -> bool {
        let Some(SavedLane { source: Some(old), .. }) = self.old else { return false };
        let Some(SavedLane { source: Some(new), .. }) = self.new else { return false };
        old != new
    }
}
