//! Decides what each look adds to a history.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use milepost_history::Tier;
use milepost_model::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Change, Note, What};
use crate::{Address, Difference, Listing, Position, Saved, SavedLane, differences, keeper};

const HOUR_MS: i64 = 3_600_000;
/// The logs of samples, and how often each gets a sample of a reader that has not moved. That is less than its `lookback_ms`.
const SAMPLED: [(Tier, i64); 2] = [(Tier::Coarse, 24 * HOUR_MS), (Tier::Fine, HOUR_MS)];
/// How late a poll may be before the time counts as a gap.
const LATE_MS: i64 = 30_000;

/// A critical finding of a rule about losses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The id of the rule.
    pub rule: String,
    /// The lane, if it is about one.
    pub lane: Option<String>,
    /// The evidence.
    #[serde(rename = "says")]
    pub message: String,
}

/// What the recorder knows about a reader.
struct Tracked {
    address: Address,
    lanes: Vec<SavedLane>,
    seen_ms: i64,
    /// For each log of samples: the time of the last one, and whether the reader has moved since.
    sampled: [(i64, bool); 2],
}

/// A loss that the last look still showed.
struct Open {
    note: Note,
    is_stored: bool,
}

/// The state of a recorder for one address.
pub struct Tracker {
    address: Address,
    /// The shortest time between two samples, for each log of samples.
    intervals_ms: [i64; 2],
    poll_interval_ms: i64,
    readers: BTreeMap<String, Tracked>,
    losses: BTreeMap<(String, String, Option<String>), Open>,
    /// The last complete look, and the last heartbeat.
    polled_ms: Option<i64>,
    heartbeat_ms: Option<i64>,
}

impl Tracker {
    /// A tracker that knows nothing yet. Coarse samples are 60 times as far apart as fine ones, and at most an hour.
    #[must_use]
    pub fn new(address: &Address, sample_interval_ms: i64, poll_interval_ms: i64) -> Self {
        Self {
            address: address.clone(),
            intervals_ms: [HOUR_MS.min(60 * sample_interval_ms), sample_interval_ms],
            poll_interval_ms,
            readers: BTreeMap::new(),
            losses: BTreeMap::new(),
            polled_ms: None,
            heartbeat_ms: None,
        }
    }

    /// Takes a stored note, so that a change while no recorder ran becomes an event. The order does not matter.
    pub fn restore(&mut self, note: Note) {
        match note.what {
            What::Sample(lanes) => {
                let key = note.address.key();
                if self.readers.get(&key).is_none_or(|known| known.seen_ms <= note.time_ms) {
                    self.readers.insert(key, Tracked::new(note.address, lanes, note.time_ms));
                }
            }
            What::Heartbeat => self.polled_ms = self.polled_ms.max(Some(note.time_ms)),
            What::Loss(ref loss) => {
                drop(self.losses.insert(key_of(&note.address, loss), Open { note, is_stored: true }));
            }
            What::Gap(_) | What::Change { .. } => {}
        }
    }

    /// Compares a look with the last one. `losses` are those that the rules find in it. Events come first in the result, and must be
    /// durable before the samples are written.
    pub fn observe(
        &mut self,
        listing: &Listing,
        losses: Vec<(Address, Loss)>,
        now: Timestamp,
    ) -> Vec<(Tier, Note)> {
        let mut notes = Vec::new();
        let is_complete = listing.missing.is_empty();
        let mut before = std::mem::take(&mut self.readers);
        for reader in listing.readers.iter().filter(|reader| keeper::made(&reader.address).is_none()) {
            let key = reader.address.key();
            let mut tracked = before
                .remove(&key)
                .unwrap_or_else(|| Tracked::new(reader.address.clone(), Vec::new(), now.0));
            tracked.take(Saved::positions_of(reader).lanes, now.0, self.intervals_ms, &mut notes);
            self.readers.insert(key, tracked);
        }
        if is_complete {
            let gone = before.values_mut().filter(|tracked| !tracked.lanes.is_empty());
            gone.for_each(|tracked| tracked.take(Vec::new(), now.0, [0; 2], &mut notes));
            self.note_poll(now.0, &mut notes);
        } else {
            self.readers.append(&mut before);
        }
        self.note_losses(losses, is_complete, now.0, &mut notes);
        notes.sort_by_key(|(tier, _)| *tier);
        notes
    }

    /// The samples that are still due when the recorder stops.
    #[must_use]
    pub fn finish(self) -> Vec<(Tier, Note)> {
        let moved = self.readers.into_values().filter(|tracked| tracked.sampled[1].1);
        let samples = moved.map(|one| Note {
            time_ms: one.seen_ms,
            address: one.address,
            what: What::Sample(one.lanes),
        });
        let heartbeat =
            self.polled_ms.map(|time_ms| Note { time_ms, address: self.address, what: What::Heartbeat });
        let words =
            self.losses.into_values().filter(|open| !open.is_stored).map(|open| (Tier::Events, open.note));
        words.chain(samples.chain(heartbeat).map(|note| (Tier::Fine, note))).collect()
    }

    fn note_poll(&mut self, now_ms: i64, notes: &mut Vec<(Tier, Note)>) {
        let note = |what| Note { time_ms: now_ms, address: self.address.clone(), what };
        let is_late =
            |last: &i64| self.heartbeat_ms.is_none() || now_ms - last > self.poll_interval_ms + LATE_MS;
        notes.extend(self.polled_ms.filter(is_late).map(|last| (Tier::Events, note(What::Gap(last)))));
        if self.heartbeat_ms.is_none_or(|last| !(0..self.intervals_ms[1]).contains(&(now_ms - last))) {
            notes.push((Tier::Fine, note(What::Heartbeat)));
            self.heartbeat_ms = Some(now_ms);
        }
        self.polled_ms = Some(now_ms);
    }

    /// A loss is stored when it appears, and again when it disappears if it has grown meanwhile.
    fn note_losses(
        &mut self,
        found: Vec<(Address, Loss)>,
        is_complete: bool,
        now_ms: i64,
        notes: &mut Vec<(Tier, Note)>,
    ) {
        let mut before = std::mem::take(&mut self.losses);
        for (address, loss) in found {
            let (key, what) = (key_of(&address, &loss), What::Loss(loss));
            let open = match before.remove(&key) {
                Some(open) => Open {
                    is_stored: open.is_stored && open.note.what == what,
                    note: Note { what, ..open.note },
                },
                None => {
                    let note = Note { time_ms: now_ms, address, what };
                    notes.push((Tier::Events, note.clone()));
                    Open { note, is_stored: true }
                }
            };
            self.losses.insert(key, open);
        }
        if is_complete {
            notes.extend(
                before.into_values().filter(|open| !open.is_stored).map(|open| (Tier::Events, open.note)),
            );
        } else {
            self.losses.append(&mut before);
        }
    }
}

fn key_of(address: &Address, loss: &Loss) -> (String, String, Option<String>) {
    (address.key(), loss.rule.clone(), loss.lane.clone())
}

impl Tracked {
    fn new(address: Address, lanes: Vec<SavedLane>, seen_ms: i64) -> Self {
        Self { address, lanes, seen_ms, sampled: [(i64::MIN, false); 2] }
    }

    fn take(
        &mut self,
        mut lanes: Vec<SavedLane>,
        now_ms: i64,
        intervals_ms: [i64; 2],
        notes: &mut Vec<(Tier, Note)>,
    ) {
        // A position that cannot be read has not changed for all that is known.
        for lane in lanes.iter_mut().filter(|lane| matches!(lane.position, Position::Unknown(_))) {
            if let Some(known) = self.lanes.iter().find(|known| known.name == lane.name) {
                lane.clone_from(known);
            }
        }
        let note = |what| Note { time_ms: now_ms, address: self.address.clone(), what };
        let (found, notes_before) = (differences(&self.lanes, &lanes), notes.len());
        for kind in [Change::Replacement, Change::Removal, Change::Rewind] {
            let differences: Vec<Difference> =
                found.iter().filter(|one| change_of(one) == Some(kind)).cloned().collect();
            if !differences.is_empty() {
                let (previous_ms, before) = (self.seen_ms, self.lanes.clone());
                notes.push((Tier::Events, note(What::Change { kind, previous_ms, before, differences })));
            }
        }
        // After a move back, the last sample must never be further on than the reader.
        let has_event = notes.len() > notes_before;
        for (index, (last_ms, has_moved)) in self.sampled.iter_mut().enumerate() {
            *has_moved |= lanes != self.lanes;
            let (tier, unmoved_ms) = SAMPLED[index];
            let wait_ms = if *has_moved { intervals_ms[index] } else { unmoved_ms };
            if has_event || !(0..wait_ms).contains(&now_ms.saturating_sub(*last_ms)) {
                notes.push((tier, note(What::Sample(lanes.clone()))));
                (*last_ms, *has_moved) = (now_ms, false);
            }
        }
        (self.lanes, self.seen_ms) = (lanes, now_ms);
    }
}

fn change_of(difference: &Difference) -> Option<Change> {
    match (&difference.old, &difference.new) {
        _ if difference.is_other_source => Some(Change::Replacement),
        // A reader may delete a lane that it has finished.
        (Position::At(_), Position::Never) => Some(Change::Removal),
        (old, new) => (new.compare(old) == Some(Ordering::Less)).then_some(Change::Rewind),
    }
}
