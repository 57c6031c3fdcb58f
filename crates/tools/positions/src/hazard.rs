//! What an adapter knows that speaks against a change. The caller decides whether that refuses the change, or
//! needs the user's consent.
//!
//! A *keeper* is a reader that milepost creates so that a system keeps the data for an undo.

/// A way in which a move can fail its reader, although the system would accept it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hazard {
    /// The kind, which decides what the hazard does to the change.
    pub kind: HazardKind,
    /// What is wrong, or may go wrong.
    pub message: String,
    /// What to do about it.
    pub advice: String,
}

/// The kinds of hazards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HazardKind {
    /// The move is meant to bring records back, and the reader would not get them.
    NotBroughtBack,
    /// Only something that milepost could not read shows whether the records come again.
    UncheckedRewind,
    /// The reader would miss records that no step shows as skipped.
    SkipsRecords,
    /// The system may delete unread records that the plan does not name.
    LastCopy,
    /// The position that the move overwrites belongs to other data than the address names.
    OtherSource,
    /// The copied position may mean other records to its new reader.
    UncertainCopy,
}

impl Hazard {
    /// Creates a hazard.
    pub fn new(kind: HazardKind, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { kind, message: message.into(), advice: advice.into() }
    }
}

/// Records that only a keeper still holds, and that a reader may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastCopy {
    /// The records in words, such as "up to 10 messages".
    pub records: String,
    /// Whether the reader may lack the records even after the keeper's move was undone.
    pub outlasts_undo: bool,
}
