//! What a wrong change of offsets has cost, and where its undo must go.

use super::alerts::Alert;
use super::change::{Change, Move, Origin, number_after, offsets_in_text, partitions_in_text};
use super::ledger::Ledger;
use super::plan::Place;
use super::view::View;
use super::{Symptom, records};
use crate::time::MINUTE;

/// The last poll before a mishap is at most this old.
const POLL_AGE_MS_MAX: i64 = MINUTE / 2;

/// The last change of the group's offsets, which nobody has wanted.
pub(crate) struct Mishap {
    /// Its index among the story's changes.
    pub(crate) change: usize,
    /// Only a change by milepost has one.
    pub(crate) printed_undo: Option<String>,
    pub(crate) is_on_laptop: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SkippedRecord {
    topic: String,
    partition: i32,
    pub(crate) offset: i64,
}

impl SkippedRecord {
    pub(crate) fn is_in(&self, place: &Place<'_>) -> bool {
        self.topic == place.ledger.topic && self.partition == place.partition
    }

    pub(crate) fn partition_name(&self) -> String {
        format!("{}:{}", self.topic, self.partition)
    }

    pub(crate) fn is_target_of(&self, row: &Move) -> bool {
        row.is_in(&self.topic, self.partition) && row.new == Some(self.offset)
    }

    pub(crate) fn was_ahead_of(&self, row: &Move) -> bool {
        row.is_in(&self.topic, self.partition) && row.old.is_some_and(|old| old <= self.offset)
    }

    /// The symptom of a history that has nothing to say about the record.
    pub(crate) fn symptom_of_silence(&self, view: &View<'_>) -> Symptom {
        let ledger = view.ledgers.iter().find(|ledger| ledger.topic == self.topic);
        let ledger = ledger.expect("the group reads the topic");
        if view.may_look_read(ledger, self.partition, self.offset) {
            return Symptom::HiddenSkip;
        }
        Symptom::UnreportedSkip
    }

    /// Whether the finding names the record, and has a command that prints it.
    pub(crate) fn is_named_by(&self, finding: &Alert) -> bool {
        let flag = |name| number_after(&finding.read, name).unwrap_or(-1);
        finding.rule == "skipped-records"
            && flag("--partition ") == i64::from(self.partition)
            && (flag("--from ")..flag("--until ")).contains(&self.offset)
            && partitions_in_text(&finding.cost, &self.topic).contains(&self.partition)
            && offsets_in_text(&finding.cost).iter().any(|offsets| offsets.contains(&self.offset))
    }
}

/// The unread records before the committed offsets whose loss nobody has accepted.
pub(crate) fn skipped(places: &[Place<'_>], changes: &[Change]) -> Vec<SkippedRecord> {
    skipped_with(places, changes, |_| true)
}

/// The same, without the records that a command of milepost has lost.
pub(crate) fn skipped_by_others(places: &[Place<'_>], changes: &[Change]) -> Vec<SkippedRecord> {
    skipped_with(places, changes, |symptom| symptom == Symptom::Unrepaired)
}

/// Those of the skipped records that a command of milepost has lost.
pub(crate) fn skipped_by_commands(places: &[Place<'_>], changes: &[Change]) -> Vec<SkippedRecord> {
    skipped_with(places, changes, |symptom| symptom == Symptom::Missed)
}

fn skipped_with(
    places: &[Place<'_>],
    changes: &[Change],
    is_wanted: fn(Symptom) -> bool,
) -> Vec<SkippedRecord> {
    let mut skipped = Vec::new();
    for place in places {
        let Some(committed) = place.usable(place.committed) else { continue };
        for record in place.unread(0..committed) {
            if records::pending_loss(place.ledger, record, changes).is_some_and(is_wanted) {
                let topic = place.ledger.topic.clone();
                skipped.push(SkippedRecord { topic, partition: place.partition, offset: record.offset });
            }
        }
    }
    skipped
}

pub(crate) fn write_off(ledger: &mut Ledger, skipped: &[SkippedRecord]) {
    for lost in skipped.iter().filter(|lost| lost.topic == ledger.topic) {
        for record in &mut ledger.records {
            record.is_written_off |= record.partition == lost.partition && record.offset == lost.offset;
        }
    }
}

/// Says why these rows do not take the mishap back. Returns `None` if they do.
pub(crate) fn flaw_of_undo(
    view: &View<'_>,
    places: &[Place<'_>],
    mishap: &Change,
    rows: &[Move],
) -> Option<String> {
    // The first commit after a removal is taken back with its cause, which has all partitions.
    let has_cause = mishap.subject == "foreign reset" && mishap.moves.iter().all(|row| row.old.is_none());
    for place in places.iter().filter(|place| !place.log.is_empty()) {
        let stay = place.move_to(place.committed);
        let undo = place.row(rows).unwrap_or(&stay);
        // A polled step begins at the poll before the mishap, so it may have a consumer's last commits too.
        let is_in_step = view.setup.cluster.is_restricted()
            && mishap.origin == Origin::Staged
            && undo.new.is_some_and(|new| may_have_polled(place, new, mishap.begin_ms));
        let flaw = match place.row(&mishap.moves).filter(|wrong| wrong.old != wrong.new) {
            _ if is_in_step && undo.new < undo.old => None,
            Some(wrong) => flaw_in_partition(view, place, wrong, undo, mishap.begin_ms),
            None if belongs_to_removal(view, place, mishap) => {
                let left = place.unread(0..place.usable(undo.new).unwrap_or(i64::MAX)).next();
                left.map(|_| "the records of a partition without an offset stay unread")
            }
            None if undo.new == Some(place.log.start) && !place.had_offset_before(mishap.end_ms) => None,
            None => (undo.old != undo.new && !has_cause).then_some("the mishap has not moved this partition"),
        };
        if let Some(flaw) = flaw {
            return Some(format!("{place} from {:?} to {:?}: {flaw}", undo.old, undo.new));
        }
    }
    None
}

/// Whether the last poll before this time may have shown this offset.
fn may_have_polled(place: &Place<'_>, offset: i64, time_ms: i64) -> bool {
    let oldest = place.ledger.last_offset_before(place.partition, time_ms - POLL_AGE_MS_MAX);
    let newest = place.ledger.last_offset_before(place.partition, time_ms);
    oldest.is_some_and(|oldest| oldest <= offset) && oldest.max(newest).is_some_and(|newest| offset <= newest)
}

/// Whether a partition without an offset belongs to the mishap, because that was a removal in its topic or of
/// the whole group, and it had records by then.
fn belongs_to_removal(view: &View<'_>, place: &Place<'_>, mishap: &Change) -> bool {
    if !mishap.is_removal() || !view.has_had_members() || place.had_offset_before(mishap.end_ms + 1) {
        return false;
    }
    let had_records =
        place.ledger.records_in(place.partition).any(|record| record.arrived_ms < mishap.end_ms);
    let mut stays_ms = view.ledgers.iter().flat_map(|ledger| ledger.stays_ms.values());
    let was_stopped = stays_ms.all(|stay_ms| !stay_ms.contains(&mishap.end_ms));
    let is_of_whole_group = was_stopped && mishap.subject != "delete-offsets";
    had_records && (is_of_whole_group || mishap.moves.iter().any(|row| row.topic == place.ledger.topic))
}

/// Like [`flaw_of_undo`], for a snapshot. That returns to the old offsets unless a replay is over.
pub(crate) fn flaw_of_restore(places: &[Place<'_>], mishap: &Change, rows: &[Move]) -> Option<String> {
    for place in places {
        let Some(before) = place
            .row(&mishap.moves)
            .filter(|wrong| wrong.old != wrong.new)
            .and_then(|wrong| place.usable(wrong.old))
        else {
            continue;
        };
        let target = place.row(rows).map_or(place.committed, |row| row.new);
        let was_rewind = place.row(&mishap.moves).and_then(|wrong| wrong.new).is_some_and(|new| new < before);
        let has_caught_up = was_rewind && target == place.committed && target.is_some_and(|at| at > before);
        if target != Some(before) && !has_caught_up {
            return Some(format!("{place} goes to {target:?}, and not to {before}"));
        }
    }
    None
}

fn flaw_in_partition(
    view: &View<'_>,
    place: &Place<'_>,
    wrong: &Move,
    undo: &Move,
    time_ms: i64,
) -> Option<&'static str> {
    // A group with members has read its whole topic from the start, also where it had no offset.
    let is_first =
        !place.had_offset_before(time_ms) && view.has_had_members() && wrong.new > Some(place.log.start);
    let old = if is_first { Some(0) } else { wrong.old };
    // Without a usable offset before the mishap, there is no right place to return to.
    let before = old.filter(|old| *old <= place.log.end)?.max(place.log.start);
    let Some(target) = place.usable(undo.new) else { return Some("the group has no usable offset") };
    if target < before {
        return Some("the group stays before its old offset");
    }
    if place.unread(before..target).next().is_some() {
        return Some("skipped records stay unread");
    }
    let was_rewind = wrong.new.is_some_and(|new| new < before);
    if was_rewind && undo.old.is_some_and(|present| target < present) {
        return Some("the group has caught up after the rewind, and goes back again");
    }
    None
}
