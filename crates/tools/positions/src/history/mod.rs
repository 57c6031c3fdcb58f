//! The history of readers that a recorder polls.
//!
//! A [`Tracker`] compares each look with the previous look, and gives [`Note`]s for the three logs of the
//! crate `history`. Each note can be read alone: a sample has all positions of its reader.
//!
//! A *look* is one read of an address.

mod recreation;
#[cfg(test)]
mod tests;
mod tracker;
mod undelivered;

use milepost_history::{Chunk, FormatError, NOTE_BYTES_MAX, Tier, for_each_note, seal_notes};
use milepost_model::Timestamp;
use serde::{Deserialize, Serialize};

pub use tracker::Tracker;

use crate::{Address, Difference, Problem, SavedLane};

/// One entry of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The time of the look, in milliseconds since 1970.
    pub time_ms: i64,
    /// The reader; for a gap or a heartbeat, the address that was polled.
    pub address: Address,
    /// The content of the note.
    pub what: What,
}

/// What a note says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum What {
    /// The reader had these positions. Without lanes, it had none or did not exist.
    Sample(Vec<SavedLane>),
    /// The recorder saw all readers.
    Heartbeat,
    /// The recorder saw nothing since this time.
    Gap(i64),
    /// Positions changed in another way than forward.
    Change {
        /// The way in which the positions changed.
        kind: Change,
        /// The time of the last look that showed the old positions.
        previous_ms: i64,
        /// The old positions, in all lanes.
        before: Vec<SavedLane>,
        /// The lanes that changed in this way.
        differences: Vec<Difference>,
    },
    /// A rule found a loss. If the loss grows, a later note with the same id has the final message.
    Loss(Loss),
}

/// A critical finding of a rule about losses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The id of the rule.
    pub rule: String,
    /// The lane, if the loss is about a single lane.
    pub lane: Option<String>,
    /// The evidence.
    #[serde(rename = "says")]
    pub message: String,
}

/// A change that is not progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    /// A position moved back.
    Rewind,
    /// A position is gone, because it was deleted or has expired.
    Removal,
    /// A reader was created again. That is stored as a removal that has the new places.
    #[serde(rename(serialize = "removal"), skip_deserializing)]
    Recreation,
    /// The data was replaced.
    Replacement,
}

impl Note {
    /// The name of the note's kind in tables and JSON.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self.what {
            What::Sample(_) => "progress",
            What::Heartbeat => "heartbeat",
            What::Gap(_) => "gap",
            What::Change { kind: Change::Rewind, .. } => "rewind",
            What::Change { kind: Change::Removal, .. } => "removal",
            What::Change { kind: Change::Recreation, .. } => "recreation",
            What::Change { kind: Change::Replacement, .. } => "replacement",
            What::Loss(_) => "loss",
        }
    }

    /// Returns a short id, which is the same each time that a history is read.
    #[must_use]
    pub fn id(&self) -> String {
        // One look can find several losses of a reader, which differ in their rule or lane.
        let detail = match &self.what {
            What::Loss(loss) => format!("{} {:?}", loss.rule, loss.lane),
            _ => String::new(),
        };
        event_id(&format!("{} {} {} {detail}", self.address.key(), self.time_ms, self.kind()))
    }

    /// Whether the note is about something at or below an address.
    #[must_use]
    pub fn concerns(&self, address: &Address) -> bool {
        // Gaps and heartbeats have the address that was polled, and apply to every reader below that address.
        let is_about_poll = matches!(self.what, What::Gap(_) | What::Heartbeat);
        self.address.is_within(address) || (is_about_poll && address.is_within(&self.address))
    }
}

/// Returns the id of an event: a checksum of the text that identifies the event.
#[must_use]
pub fn event_id(text: &str) -> String {
    format!("{:08x}", crc32c::crc32c(text.as_bytes()))
}

/// Makes the chunks of one log from notes about one server.
///
/// # Errors
/// If a note is too large.
pub fn seal<'a>(
    tier: Tier,
    written: Timestamp,
    server: &str,
    notes: impl IntoIterator<Item = &'a Note>,
) -> Result<Vec<Chunk>, Problem> {
    let mut encoded = Vec::new();
    for note in notes {
        let key = note.address.key();
        let json = serde_json::to_vec(note).expect("a note is plain data");
        if key.len() + json.len() > NOTE_BYTES_MAX {
            return Err(Problem::other(format!(
                "{}: its positions have more than {NOTE_BYTES_MAX} bytes",
                note.address
            )));
        }
        encoded.push((key, json));
    }
    Ok(seal_notes(tier, written, server, encoded))
}

fn decode(json: &[u8]) -> Result<Note, FormatError> {
    let mut note: Note =
        serde_json::from_slice(json).map_err(|_| FormatError::Damaged("a note cannot be decoded"))?;
    if let What::Change { kind: kind @ Change::Removal, differences, .. } = &mut note.what
        && differences.iter().any(|difference| difference.new.place().is_some())
    {
        *kind = Change::Recreation;
    }
    Ok(note)
}

/// Visits the notes of a chunk that concern an address.
///
/// # Errors
/// If the chunk is damaged, or about another server.
pub fn read(chunk: &[u8], address: &Address, mut visit: impl FnMut(Note)) -> Result<(), FormatError> {
    let key = address.key();
    for_each_note(chunk, &address.server(), |note_key, json| {
        // Only a note at, below or above the address can concern it, so other notes are not decoded.
        let is_related = note_key.starts_with(&key) || key.starts_with(note_key);
        if !is_related {
            return Ok(());
        }
        let note = decode(json)?;
        if note.concerns(address) {
            visit(note);
        }
        Ok(())
    })
}
