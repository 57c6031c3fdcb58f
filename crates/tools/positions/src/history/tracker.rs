//! Decides what each look adds to a history.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use milepost_history::Tier;
use milepost_model::Timestamp;
use serde::{Deserialize, Serialize};

use super::recreation::{Backlog, Former};
use super::{Change, Note, What};
use crate::{
    Address, Difference, Lane, Listing, Measure, Missed, Place, Position, PositionStatus, Reader, Saved,
    SavedLane, differences, keeper,
};

const HOUR_MS: i64 = 3_600_000;
/// The logs of samples, and how often each gets a sample of a reader that has not moved. That is less than its `lookback_ms`.
const SAMPLED: [(Tier, i64); 2] = [(Tier::Coarse, 24 * HOUR_MS), (Tier::Fine, HOUR_MS)];
/// How late a poll may be before the time counts as a gap.
const LATE_MS: i64 = 30_000;
/// Losses of a reader that are at most this far apart are added up.
const LOSS_SERIES_MS: i64 = 300_000;
/// How many deleted readers are remembered. Temporary ones have a new name each time.
const DELETED_MAX: usize = 10_000;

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
    backlog: Option<Backlog>,
    /// What it has missed in its present series of losses, and the last look that showed one of them.
    missed: Missed,
    lost_ms: Option<i64>,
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
    deleted: BTreeMap<String, Former>,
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
            deleted: BTreeMap::new(),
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
                self.losses.insert(key_of(&note.address, loss), Open { note, is_stored: true });
            }
            What::Change { kind: Change::Removal, previous_ms, before, .. } => {
                let key = note.address.key();
                if self.deleted.get(&key).is_none_or(|known| known.seen_ms <= previous_ms) {
                    self.deleted.insert(key, Former { lanes: before, seen_ms: previous_ms, backlog: None });
                }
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
            tracked.count_missed(reader, now.0);
            let events = self.recreation(&mut tracked, reader, now.0);
            tracked.take(Saved::positions_of(reader).lanes, events, now.0, self.intervals_ms, &mut notes);
            self.readers.insert(key, tracked);
        }
        if is_complete {
            for (key, mut tracked) in before.into_iter().filter(|(_, tracked)| !tracked.lanes.is_empty()) {
                self.deleted.extend(tracked.former(now.0).map(|former| (key, former)));
                tracked.take(Vec::new(), Vec::new(), now.0, [0; 2], &mut notes);
            }
            self.forget_oldest();
            self.note_poll(now.0, &mut notes);
        } else {
            self.readers.append(&mut before);
        }
        self.note_losses(listing, losses, now.0, &mut notes);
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

    /// The events of a reader that has taken the name of another one.
    fn recreation(&mut self, tracked: &mut Tracked, reader: &Reader, now_ms: i64) -> Vec<What> {
        if reader.lanes.iter().all(|lane| lane.position.place().is_none()) {
            self.deleted.extend(tracked.former(now_ms).map(|former| (reader.address.key(), former)));
            return Vec::new();
        }
        let has_moved =
            tracked.lanes.iter().zip(&reader.lanes).any(|(then, now)| then.position != now.position);
        let backlog = Backlog::of(reader, has_moved);
        let deleted = self.deleted.remove(&reader.address.key()).filter(|_| !tracked.has_place());
        let former = match (&tracked.backlog, &backlog) {
            (Some(then), Some(now)) if then.is_of_older_reader(now) => tracked.former(now_ms),
            _ => deleted,
        };
        tracked.backlog = backlog;
        former.map(|former| former.events(reader)).unwrap_or_default()
    }

    fn forget_oldest(&mut self) {
        if self.deleted.len() > DELETED_MAX {
            let mut all = Vec::from_iter(std::mem::take(&mut self.deleted));
            all.sort_by_key(|(_, former)| former.seen_ms);
            self.deleted = all.into_iter().rev().take(DELETED_MAX).collect();
        }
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
        listing: &Listing,
        found: Vec<(Address, Loss)>,
        now_ms: i64,
        notes: &mut Vec<(Tier, Note)>,
    ) {
        let mut before = std::mem::take(&mut self.losses);
        for (address, mut loss) in found {
            let key = key_of(&address, &loss);
            if let (Some(tracked), Some(reader)) =
                (self.readers.get_mut(&address.key()), listing.reader(&address))
            {
                tracked.add_total(&mut loss, reader, now_ms);
            }

            let what = What::Loss(loss);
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
        if listing.missing.is_empty() {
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
        Self {
            address,
            lanes,
            seen_ms,
            backlog: None,
            missed: Missed::default(),
            lost_ms: None,
            sampled: [(i64::MIN, false); 2],
        }
    }

    fn count_missed(&mut self, reader: &Reader, now_ms: i64) {
        let [Lane { delivered: Some(delivered), .. }] = &reader.lanes[..] else { return };
        if self.lost_ms.is_none_or(|lost_ms| now_ms - lost_ms > LOSS_SERIES_MS) {
            self.missed.restart();
        }
        self.missed.note(*delivered);
    }

    /// Adds to the words of a loss how large it has become. They name only the gap of one look.
    fn add_total(&mut self, loss: &mut Loss, reader: &Reader, now_ms: i64) {
        let [Lane { standing: PositionStatus::BelowStart(Some(gap)), start, .. }] = &reader.lanes[..] else {
            return;
        };
        let Some(start) = start.get().and_then(Place::number) else { return };
        self.lost_ms = Some(now_ms);

        let total = self.missed.total(start);
        if total > gap.amount {
            let total = Measure::at_least(total, gap.unit);
            loss.message = format!("it has missed {total} in all; at the last look, {}", loss.message);
        }
    }

    fn has_place(&self) -> bool {
        self.lanes.iter().any(|lane| lane.position.place().is_some())
    }

    fn former(&self, now_ms: i64) -> Option<Former> {
        // An old look does not tell where the reader was when it was deleted.
        let backlog = self.backlog.clone().filter(|_| now_ms - self.seen_ms <= LATE_MS);
        self.has_place().then(|| Former { lanes: self.lanes.clone(), seen_ms: self.seen_ms, backlog })
    }

    fn take(
        &mut self,
        mut lanes: Vec<SavedLane>,
        recreation: Vec<What>,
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
        // A replacement or rewind that was just noted stands for the recreation too, but not for its loss.
        let has_change = notes.len() > notes_before;
        let new_events = recreation.into_iter().filter(|what| !has_change || matches!(what, What::Loss(_)));
        notes.extend(new_events.map(|what| (Tier::Events, note(what))));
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
