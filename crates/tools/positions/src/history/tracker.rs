//! Decides what each look adds to a history.
//!
//! The history has three logs. The log of events gets every change that is not progress, every loss and every
//! gap, at once. The fine and the coarse log get samples of the positions: one for each reader and interval,
//! and one more with each change or recreation.
//!
//! A *look* is one read of an address.
//! A *place* is a position between two records, unlike a policy such as `LATEST`.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use milepost_history::Tier;
use milepost_model::Timestamp;

use super::recreation::{Backlog, DeletedReader};
use super::undelivered::Undelivered;
use super::{Change, Loss, Note, What};
use crate::rules::shared::RECORDED_LOSS;
use crate::rules::without_keepers;
use crate::{
    Address, Difference, Listing, Measure, Missed, Place, Position, PositionStatus, Reader, Saved, SavedLane,
    differences,
};

const HOUR_MS: i64 = 3_600_000;
/// How often each log gets a sample of a reader that has not moved. Each interval is less than the
/// `lookback_ms` of its log.
const UNMOVED_INTERVALS: SampleIntervals = SampleIntervals { coarse_ms: 24 * HOUR_MS, fine_ms: HOUR_MS };
/// How late a poll may be before the time counts as a gap.
const LATE_MS: i64 = 30_000;
/// Losses of a reader that are at most this far apart are added up.
const LOSS_SERIES_MS: i64 = 300_000;
/// How many deleted readers are remembered. Temporary readers have a new name each time, so their number has
/// no other bound.
const DELETED_MAX: usize = 10_000;

/// The time between two samples of a reader, in each log of samples.
#[derive(Clone, Copy)]
struct SampleIntervals {
    coarse_ms: i64,
    fine_ms: i64,
}

/// The last sample of a reader in one log.
#[derive(Clone, Copy)]
struct LastSample {
    time_ms: i64,
    /// Whether the reader has moved since the sample.
    is_outdated: bool,
}

impl LastSample {
    /// Stands for a reader without a sample. Its time is so far back that the first sample is due at once.
    const NEVER: Self = Self { time_ms: i64::MIN, is_outdated: false };

    /// Whether the next sample is due. Each of the two intervals applies to a reader that has, or has not,
    /// moved since this one.
    fn is_due(self, now_ms: i64, moved_interval_ms: i64, unmoved_interval_ms: i64) -> bool {
        let interval_ms = if self.is_outdated { moved_interval_ms } else { unmoved_interval_ms };
        has_elapsed(interval_ms, now_ms.saturating_sub(self.time_ms))
    }
}

/// Whether an interval is over. It is also over if the clock has been set back, which makes the elapsed time
/// negative.
const fn has_elapsed(interval_ms: i64, elapsed_ms: i64) -> bool {
    elapsed_ms < 0 || elapsed_ms >= interval_ms
}

/// What the recorder knows about a reader.
struct TrackedReader {
    address: Address,
    /// The positions at the last look that showed the reader, and the time of that look.
    lanes: Vec<SavedLane>,
    seen_ms: i64,
    backlog: Option<Backlog>,
    /// The records that the reader has missed in its present series of losses.
    missed: Missed,
    /// The time of the last look that showed a loss of that series.
    lost_ms: Option<i64>,
    undelivered: Undelivered,
    coarse_sample: LastSample,
    fine_sample: LastSample,
}

/// What identifies a loss from one look to the next.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LossKey {
    reader: String,
    rule: String,
    lane: Option<String>,
}

impl LossKey {
    fn new(address: &Address, loss: &Loss) -> Self {
        Self { reader: address.key(), rule: loss.rule.clone(), lane: loss.lane.clone() }
    }
}

/// A loss that the last look still showed.
struct OngoingLoss {
    /// The note, with the time of the first look that showed the loss, and the message of the latest look.
    note: Note,
    /// Whether the history has the note with this message.
    is_stored: bool,
}

/// The state of a recorder for one address.
pub struct Tracker {
    address: Address,
    /// How often each log gets a sample of a reader that moves.
    intervals: SampleIntervals,
    poll_interval_ms: i64,
    /// The known readers and the deleted readers, each by the key of its address.
    readers: BTreeMap<String, TrackedReader>,
    deleted: BTreeMap<String, DeletedReader>,
    losses: BTreeMap<LossKey, OngoingLoss>,
    /// The time of the last complete look, which may be from an earlier run of the recorder.
    polled_ms: Option<i64>,
    /// The time of the last heartbeat of this run.
    heartbeat_ms: Option<i64>,
}

impl Tracker {
    /// Creates a tracker that knows nothing yet. Coarse samples are 60 times as far apart as fine samples,
    /// and at most an hour.
    #[must_use]
    pub fn new(address: &Address, sample_interval_ms: i64, poll_interval_ms: i64) -> Self {
        Self {
            address: address.clone(),
            intervals: SampleIntervals {
                coarse_ms: HOUR_MS.min(60 * sample_interval_ms),
                fine_ms: sample_interval_ms,
            },
            poll_interval_ms,
            readers: BTreeMap::new(),
            deleted: BTreeMap::new(),
            losses: BTreeMap::new(),
            polled_ms: None,
            heartbeat_ms: None,
        }
    }

    /// Learns from a stored note, so that a change while no recorder ran becomes an event. The notes may come
    /// in any order.
    pub fn restore(&mut self, note: Note) {
        match note.what {
            What::Sample(lanes) => {
                let key = note.address.key();
                let is_newest = self.readers.get(&key).is_none_or(|known| known.seen_ms <= note.time_ms);
                if is_newest {
                    self.readers.insert(key, TrackedReader::new(note.address, lanes, note.time_ms));
                }
            }
            What::Heartbeat => {
                if self.polled_ms.is_none_or(|polled_ms| polled_ms < note.time_ms) {
                    self.polled_ms = Some(note.time_ms);
                }
            }
            What::Loss(ref loss) => {
                self.losses.insert(LossKey::new(&note.address, loss), OngoingLoss { note, is_stored: true });
            }
            What::Change { kind: Change::Removal | Change::Recreation, previous_ms, before, .. } => {
                let key = note.address.key();
                let is_newest = self.deleted.get(&key).is_none_or(|known| known.seen_ms <= previous_ms);
                if is_newest {
                    // The history stores no backlog, so a recreation after this deletion is noted without a
                    // count of skipped records.
                    self.deleted
                        .insert(key, DeletedReader { lanes: before, seen_ms: previous_ms, backlog: None });
                }
            }
            What::Gap(_) | What::Change { .. } => {}
        }
    }

    /// Compares a look with the previous look, and returns the notes to store. `losses` are what the rules
    /// find in the new look.
    ///
    /// Events come first in the result, and must be durable before the samples are written.
    pub fn observe(
        &mut self,
        listing: &Listing,
        mut losses: Vec<(Address, Loss)>,
        now: Timestamp,
    ) -> Vec<(Tier, Note)> {
        let mut notes = Vec::new();

        // Each listed reader moves back into `self.readers`, so `unlisted` ends with the readers that this
        // look lacks.
        let mut unlisted = std::mem::take(&mut self.readers);
        // Keepers are milepost's own readers for an undo. They are left out, so that the release of a keeper
        // is not noted as a removal.
        for reader in without_keepers(listing) {
            let key = reader.address.key();
            let mut tracked = unlisted
                .remove(&key)
                .unwrap_or_else(|| TrackedReader::new(reader.address.clone(), Vec::new(), now.0));
            tracked.count_missed(reader, now.0);
            // The loss that a rule has found in this look has the total of the undelivered records too.
            if let Some(loss) = tracked.undelivered.observe(reader, now.0)
                && !losses.iter().any(|(address, _)| address.is_same(&reader.address))
            {
                losses.push((reader.address.clone(), loss));
            }
            let recreation = self.detect_recreation(&mut tracked, reader, now.0);
            tracked.update(Saved::positions_of(reader).lanes, recreation, now.0, self.intervals, &mut notes);
            self.readers.insert(key, tracked);
        }

        if listing.missing.is_empty() {
            self.note_deletions(unlisted, now.0, &mut notes);
            self.note_poll(now.0, &mut notes);
        } else {
            // A reader that an incomplete listing lacks may still exist.
            self.readers.append(&mut unlisted);
        }

        self.note_losses(listing, losses, now.0, &mut notes);
        notes.sort_by_key(|(tier, _)| *tier);
        notes
    }

    /// Returns the notes that are still due when the recorder stops: grown losses, the positions of readers
    /// that have moved since their last sample, and a heartbeat for the last complete look.
    #[must_use]
    pub fn finish(self) -> Vec<(Tier, Note)> {
        let mut notes = Vec::new();
        note_grown_losses(self.losses, &mut notes);

        // The next run restores the newest sample of each reader, so one sample in the fine log is enough.
        for tracked in self.readers.into_values() {
            if tracked.fine_sample.is_outdated {
                let what = What::Sample(tracked.lanes);
                notes.push((Tier::Fine, Note { time_ms: tracked.seen_ms, address: tracked.address, what }));
            }
        }

        // The next run begins its gap at the newest heartbeat.
        if let Some(time_ms) = self.polled_ms {
            notes.push((Tier::Fine, Note { time_ms, address: self.address, what: What::Heartbeat }));
        }
        notes
    }

    /// Returns the events of a reader that has taken the name of a deleted reader, and remembers the reader's
    /// backlog for the next look.
    fn detect_recreation(&mut self, tracked: &mut TrackedReader, reader: &Reader, now_ms: i64) -> Vec<What> {
        // A reader without any place cannot be compared yet. Its last places are kept as if it were deleted,
        // until it has a place again.
        let has_place = reader.lanes.iter().any(|lane| lane.position.place().is_some());
        if !has_place {
            if let Some(deleted) = tracked.to_deleted(now_ms) {
                self.deleted.insert(reader.address.key(), deleted);
            }
            return Vec::new();
        }

        let has_moved =
            tracked.lanes.iter().zip(&reader.lanes).any(|(old, new)| old.position != new.position);
        let backlog = Backlog::from_reader(reader, has_moved);
        let has_new_creation_time = match (&tracked.backlog, &backlog) {
            (Some(old), Some(new)) => old.is_recreated_in(new),
            _ => false,
        };

        let seen_deleted = self.deleted.remove(&reader.address.key());
        let predecessor = if has_new_creation_time {
            // The reader was deleted and created between two looks, so the last look showed its predecessor.
            tracked.to_deleted(now_ms)
        } else if tracked.has_place() {
            // The reader had a place at the last look too, so a remembered deletion is out of date.
            None
        } else {
            seen_deleted
        };
        tracked.backlog = backlog;

        match predecessor {
            Some(predecessor) => predecessor.recreation_events(reader),
            None => Vec::new(),
        }
    }

    /// Notes the removal of the readers that a complete listing lacks, and remembers them in case they are
    /// created again.
    fn note_deletions(
        &mut self,
        unlisted: BTreeMap<String, TrackedReader>,
        now_ms: i64,
        notes: &mut Vec<(Tier, Note)>,
    ) {
        // A deleted reader is tracked no further, so its empty sample cannot wait for an interval.
        let at_once = SampleIntervals { coarse_ms: 0, fine_ms: 0 };
        for (key, mut tracked) in unlisted {
            // The history already says that this reader has no positions.
            if tracked.lanes.is_empty() {
                continue;
            }
            if let Some(deleted) = tracked.to_deleted(now_ms) {
                self.deleted.insert(key, deleted);
            }
            tracked.update(Vec::new(), Vec::new(), now_ms, at_once, notes);
        }
        self.forget_oldest_deleted();
    }

    /// Keeps only the `DELETED_MAX` deleted readers that were seen last.
    fn forget_oldest_deleted(&mut self) {
        if self.deleted.len() <= DELETED_MAX {
            return;
        }
        let mut oldest_first = Vec::from_iter(std::mem::take(&mut self.deleted));
        oldest_first.sort_by_key(|(_, deleted)| deleted.seen_ms);
        self.deleted = oldest_first.into_iter().rev().take(DELETED_MAX).collect();
    }

    /// Notes a gap if the recorder has not watched since the previous complete look, and a heartbeat if one
    /// is due.
    fn note_poll(&mut self, now_ms: i64, notes: &mut Vec<(Tier, Note)>) {
        let note = |what| Note { time_ms: now_ms, address: self.address.clone(), what };

        if let Some(polled_ms) = self.polled_ms {
            // Before the first heartbeat of this run, the previous look is one of an earlier run.
            let has_restarted = self.heartbeat_ms.is_none();
            if has_restarted || now_ms - polled_ms > self.poll_interval_ms + LATE_MS {
                notes.push((Tier::Events, note(What::Gap(polled_ms))));
            }
        }

        if self.heartbeat_ms.is_none_or(|last_ms| has_elapsed(self.intervals.fine_ms, now_ms - last_ms)) {
            notes.push((Tier::Fine, note(What::Heartbeat)));
            self.heartbeat_ms = Some(now_ms);
        }
        self.polled_ms = Some(now_ms);
    }

    /// Notes a loss when it appears, and again when it disappears if it has grown meanwhile.
    fn note_losses(
        &mut self,
        listing: &Listing,
        found: Vec<(Address, Loss)>,
        now_ms: i64,
        notes: &mut Vec<(Tier, Note)>,
    ) {
        // Each loss that is found again moves back into `self.losses`, so `vanished` ends with the losses
        // that this look lacks.
        let mut vanished = std::mem::take(&mut self.losses);
        for (address, mut loss) in found {
            let key = LossKey::new(&address, &loss);
            let mut time_ms = now_ms;
            if let Some(tracked) = self.readers.get_mut(&address.key())
                && let Some(reader) = listing.reader(&address)
            {
                if loss.rule == RECORDED_LOSS.id {
                    // A move between the two looks may be the cause, and must count as later than the loss.
                    time_ms = tracked.undelivered.since_ms;
                } else {
                    tracked.add_total(&mut loss, reader, now_ms);
                }
            }

            let what = What::Loss(loss);
            let ongoing = if let Some(known) = vanished.remove(&key) {
                let is_stored = known.is_stored && known.note.what == what;
                OngoingLoss { note: Note { what, ..known.note }, is_stored }
            } else {
                let note = Note { time_ms, address, what };
                notes.push((Tier::Events, note.clone()));
                OngoingLoss { note, is_stored: true }
            };
            self.losses.insert(key, ongoing);
        }

        if listing.missing.is_empty() {
            note_grown_losses(vanished, notes);
        } else {
            // A loss that an incomplete listing lacks may still go on.
            self.losses.append(&mut vanished);
        }
    }
}

/// Notes the final message of each loss whose message has changed since it was stored.
fn note_grown_losses(losses: BTreeMap<LossKey, OngoingLoss>, notes: &mut Vec<(Tier, Note)>) {
    for loss in losses.into_values() {
        if !loss.is_stored {
            notes.push((Tier::Events, loss.note));
        }
    }
}

impl TrackedReader {
    fn new(address: Address, lanes: Vec<SavedLane>, seen_ms: i64) -> Self {
        Self {
            address,
            lanes,
            seen_ms,
            backlog: None,
            missed: Missed::default(),
            lost_ms: None,
            undelivered: Undelivered::default(),
            coarse_sample: LastSample::NEVER,
            fine_sample: LastSample::NEVER,
        }
    }

    /// Counts the records that a reader with one lane has passed without a delivery since the previous look.
    fn count_missed(&mut self, reader: &Reader, now_ms: i64) {
        let [lane] = &reader.lanes[..] else { return };
        let Some(delivered) = lane.delivered else { return };

        let is_in_series = self.lost_ms.is_some_and(|lost_ms| now_ms - lost_ms <= LOSS_SERIES_MS);
        if !is_in_series {
            self.missed.restart();
        }
        self.missed.note(delivered);
    }

    /// Adds the total of the present series of losses to the message of a loss. The rule's message names only
    /// the gap of one look.
    fn add_total(&mut self, loss: &mut Loss, reader: &Reader, now_ms: i64) {
        let [lane] = &reader.lanes[..] else { return };
        let PositionStatus::BelowStart(Some(gap)) = &lane.standing else { return };
        let Some(start) = lane.start.get().and_then(Place::number) else { return };
        self.lost_ms = Some(now_ms);

        let total = self.missed.total(start);
        // A total that is no more than the gap of this look would add nothing to the message.
        if total > gap.amount {
            let total = Measure::at_least(total, gap.unit);
            loss.message = format!("it has missed {total} in all; at the last look, {}", loss.message);
        }
    }

    fn has_place(&self) -> bool {
        self.lanes.iter().any(|lane| lane.position.place().is_some())
    }

    /// Returns the last look at this reader, for a comparison with a successor. `None` if the reader had no
    /// place.
    fn to_deleted(&self, now_ms: i64) -> Option<DeletedReader> {
        if !self.has_place() {
            return None;
        }

        // An old look does not tell where the reader was when it was deleted.
        let is_recent = now_ms - self.seen_ms <= LATE_MS;
        let backlog = if is_recent { self.backlog.clone() } else { None };
        Some(DeletedReader { lanes: self.lanes.clone(), seen_ms: self.seen_ms, backlog })
    }

    /// Takes the positions of a new look, and notes the events and the samples that are due.
    fn update(
        &mut self,
        mut lanes: Vec<SavedLane>,
        recreation: Vec<What>,
        now_ms: i64,
        intervals: SampleIntervals,
        notes: &mut Vec<(Tier, Note)>,
    ) {
        let note = |what| Note { time_ms: now_ms, address: self.address.clone(), what };

        // A position that cannot be read counts as unchanged.
        for lane in &mut lanes {
            if matches!(lane.position, Position::Unknown(_))
                && let Some(known) = self.lanes.iter().find(|known| known.name == lane.name)
            {
                lane.clone_from(known);
            }
        }

        let mut events = self.change_events(&lanes);
        if events.is_empty() {
            events = recreation;
        } else {
            // A change of the positions stands for the recreation too, but not for the loss that the
            // recreation caused.
            events.extend(recreation.into_iter().filter(|event| matches!(event, What::Loss(_))));
        }
        let has_event = !events.is_empty();
        for event in events {
            notes.push((Tier::Events, note(event)));
        }

        let has_moved = lanes != self.lanes;
        for (tier, last, moved_ms, unmoved_ms) in [
            (Tier::Coarse, &mut self.coarse_sample, intervals.coarse_ms, UNMOVED_INTERVALS.coarse_ms),
            (Tier::Fine, &mut self.fine_sample, intervals.fine_ms, UNMOVED_INTERVALS.fine_ms),
        ] {
            if has_moved {
                last.is_outdated = true;
            }
            // An event forces a sample, because after a move back the last sample must not be further on than
            // the reader.
            if has_event || last.is_due(now_ms, moved_ms, unmoved_ms) {
                notes.push((tier, note(What::Sample(lanes.clone()))));
                *last = LastSample { time_ms: now_ms, is_outdated: false };
            }
        }

        self.lanes = lanes;
        self.seen_ms = now_ms;
    }

    /// Returns one event for each kind of change, other than progress, between the known positions and the
    /// new positions.
    fn change_events(&self, new_lanes: &[SavedLane]) -> Vec<What> {
        let all_differences = differences(&self.lanes, new_lanes);
        let mut events = Vec::new();
        for kind in [Change::Replacement, Change::Removal, Change::Rewind] {
            let differences: Vec<Difference> = all_differences
                .iter()
                .filter(|difference| classify(difference) == Some(kind))
                .cloned()
                .collect();
            if !differences.is_empty() {
                events.push(What::Change {
                    kind,
                    previous_ms: self.seen_ms,
                    before: self.lanes.clone(),
                    differences,
                });
            }
        }
        events
    }
}

/// Returns the kind of change in a lane, or `None` if the difference is not worth an event, as with progress.
fn classify(difference: &Difference) -> Option<Change> {
    let Difference { old, new, .. } = difference;
    if difference.is_other_source {
        return Some(Change::Replacement);
    }
    // Only a place that disappears is a removal. `Position::Finished` is no place, and may disappear without
    // harm: KCL, for example, deletes the lease of a shard that it has finished.
    if old.place().is_some() && *new == Position::Never {
        return Some(Change::Removal);
    }
    if new.compare(old) == Some(Ordering::Less) {
        return Some(Change::Rewind);
    }
    None
}
