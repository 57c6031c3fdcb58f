//! The properties *as planned* and *no harm*: compares what a consumer got with what the plans said.

use std::collections::BTreeMap;
use std::ops::Range;

use super::change::{Change, Move, Origin};
use super::ledger::{Fallback, Ledger, Record};
use super::table::{Claim, View};
use super::{Failure, Symptom};

/// The subject of a failure that no command explains. It points to a fault of a model or of the node.
const NO_COMMAND: &str = "no command";

/// Judges the records that had arrived by this time. The consumer must have passed them.
pub(crate) fn judge(view: &View<'_>, ledger: &Ledger, until_ms: i64) -> Vec<Failure> {
    let mut harmed: BTreeMap<(Symptom, &str), Vec<&Record>> = BTreeMap::new();
    for record in &ledger.records {
        if record.arrived_ms > until_ms || record.is_bad || !record.is_committed() {
            continue;
        }
        // A later replay delivers both a record and the copy that was sent again.
        if record.is_written_off && record.was_sent_again() {
            continue;
        }
        let fate = Fate { ledger, record, changes: view.changes };
        for kind in [fate.loss(), fate.repeat(view), fate.damage()].into_iter().flatten() {
            harmed.entry(kind).or_default().push(record);
        }
    }

    let describe = |records: &[&Record]| {
        let Record { partition, offset, .. } = records[0];
        format!("{} records, the first at offset {offset} of {}:{partition}", records.len(), ledger.topic)
    };
    harmed
        .iter()
        .map(|((symptom, subject), records)| Failure::new(*symptom, subject, describe(records)))
        .collect()
}

/// Whether the consumer has yet to get the record.
pub(super) fn is_owed(ledger: &Ledger, record: &Record, changes: &[Change]) -> bool {
    !record.is_bad && Fate { ledger, record, changes }.loss().is_some()
}

/// One good record, and the changes that may have affected it.
struct Fate<'a> {
    ledger: &'a Ledger,
    record: &'a Record,
    changes: &'a [Change],
}

impl<'a> Fate<'a> {
    fn loss(&self) -> Option<(Symptom, &'a str)> {
        // A plan that promises to replay a record owes it again.
        let last_replay = self.commands().rfind(|change| self.is_replayed_by(change) && !change.is_undone);
        let replayed_ms = last_replay.map_or(0, |change| change.begin_ms);
        let owed_since_ms = replayed_ms.max(self.record.owed_since_ms.unwrap_or(0));
        let is_delivered = self.record.deliveries.iter().any(|delivery| delivery.time_ms >= owed_since_ms);
        if is_delivered
            || self.record.is_written_off
            || self.ledger.newer_values(self.record).next().is_some()
        {
            return None;
        }

        let mut in_force =
            self.changes.iter().filter(|change| change.begin_ms >= replayed_ms && !change.is_undone);
        if in_force.clone().any(|change| self.is_loss_accepted(change)) {
            return None;
        }
        // A later mishap may cut a replay short.
        let mut later = self.changes.iter().filter(|change| change.begin_ms > owed_since_ms);
        let is_cut_short = later.any(|change| {
            change.origin != Origin::Fix
                && !change.must_stay
                && (self.is_skipped_by(change) || self.is_deleted_by(change))
        });
        if is_cut_short && !self.record.deliveries.is_empty() {
            return None;
        }
        let culprit = in_force.rfind(|change| self.is_skipped_by(change) || self.is_deleted_by(change));
        Some(blame(culprit.or(self.commands().next_back()), Symptom::Missed, Symptom::FixLostRecords))
    }

    fn repeat(&self, view: &View<'_>) -> Option<(Symptom, &'a str)> {
        if self.record.deliveries.len() < 2 {
            return None;
        }
        let planned = self.changes.iter().filter(|change| self.is_repeat_accepted(view, change)).count();
        let surplus = self.record.deliveries.get(1 + self.record.abandoned + planned)?;
        let earlier = || self.commands().filter(|change| change.begin_ms <= surplus.time_ms);
        let culprit =
            earlier().rfind(|change| self.is_replayed_by(change) && !self.is_repeat_accepted(view, change));
        Some(blame(culprit.or_else(|| earlier().next_back()), Symptom::Repeated, Symptom::FixRepeatedRecords))
    }

    /// Judges the copy of a record that was sent again.
    fn damage(&self) -> Option<(Symptom, &'a str)> {
        let copy = self.record.deliveries.last()?;
        if copy.partition != self.record.partition {
            return Some((Symptom::FixSpoiledRecords, "partition"));
        }
        let mut warnings = self.changes.iter().flat_map(|change| &change.warnings);
        if copy.offset == self.record.offset || warnings.any(|warning| warning["code"] == "out-of-order") {
            return None;
        }
        let hides_newer_value = self.ledger.newer_values(self.record).any(|newer| newer.offset < copy.offset);
        if hides_newer_value { Some((Symptom::FixSpoiledRecords, "newer value")) } else { None }
    }

    fn is_loss_accepted(&self, change: &Change) -> bool {
        if change.origin != Origin::Recipe || self.record.owed_since_ms.is_some() {
            return false;
        }
        // A record of an open transaction blocks nobody by itself, so only a warning excuses its skip.
        let was_readable = self.record.committed_ms.is_some_and(|time_ms| time_ms < change.end_ms);
        let is_passed = |fallback: &Fallback| self.record.offset < fallback.offset;
        // A reset also names where a group without a usable offset begins.
        let is_named = change.names_loss || !self.is_passed_from_offset(change);
        self.accepted_fallbacks(change).any(is_passed)
            || (self.is_skipped_by(change) && is_named && was_readable && !change.must_stay)
    }

    fn is_repeat_accepted(&self, view: &View<'_>, change: &Change) -> bool {
        if self.accepted_fallbacks(change).any(|fallback| fallback.offset <= self.record.offset) {
            return true;
        }
        let Some(&Move { old, new: Some(new), .. }) = self.row(change) else { return false };
        // A fix may go back only to the offset from before an earlier change, or to a record that is missed
        // or that the table does not call read.
        let mut earlier = self.changes.iter().filter(|earlier| earlier.begin_ms < change.begin_ms);
        if change.origin == Origin::Fix
            && !earlier.any(|earlier| self.row(earlier).is_some_and(|row| row.old == Some(new)))
            && !self.has_unprocessed(new..self.record.offset, change.begin_ms)
            && view.claims(self.ledger, self.record.partition, new, change.begin_ms - 1)
                == [Claim::Read].into()
        {
            return false;
        }
        // A running group reads on after the plan, so a rewind also repeats records beyond the old offset.
        let was_processed =
            self.record.deliveries.first().is_some_and(|first| first.time_ms <= change.end_ms);
        let goes_back = old.is_none_or(|old| new < old);
        !change.must_stay && goes_back && was_processed && self.record.offset >= new
    }

    fn has_unprocessed(&self, offsets: Range<i64>, time_ms: i64) -> bool {
        let mut records = self.ledger.records_in(self.record.partition).filter(|record| !record.is_aborted);
        records.any(|record| offsets.contains(&record.offset) && !record.was_processed_before(time_ms))
    }

    fn is_replayed_by(&self, change: &Change) -> bool {
        let Some(&Move { old: Some(old), new: Some(new), .. }) = self.row(change) else { return false };
        (new..old).contains(&self.record.offset)
    }

    fn is_skipped_by(&self, change: &Change) -> bool {
        let Some(&Move { old, new: Some(new), .. }) = self.row(change) else { return false };
        // A reset chooses where a group without a usable offset begins. `plan.rs` judges its warning.
        let is_beyond_end =
            |old: i64| self.ledger.records_in(self.record.partition).all(|record| record.offset + 2 < old);
        if change.subject == "reset" && self.record.offset < new && old.is_none_or(is_beyond_end) {
            return true;
        }
        self.is_passed_from_offset(change)
    }

    fn is_passed_from_offset(&self, change: &Change) -> bool {
        let Some(&Move { old: Some(old), new: Some(new), .. }) = self.row(change) else { return false };
        (old..new).contains(&self.record.offset)
    }

    fn is_deleted_by(&self, change: &Change) -> bool {
        self.row(change).is_some_and(|row| row.new.is_none())
    }

    /// The starts at `auto.offset.reset` that the change names, or has noted and not caused.
    /// They end when the consumer has resumed, or another change has set an offset.
    fn accepted_fallbacks(&self, change: &Change) -> impl Iterator<Item = &Fallback> {
        let partition = self.record.partition;
        let is_accepted = match self.row(change) {
            Some(row) if row.old != row.new => {
                change.origin == Origin::Staged || (change.names_loss && row.new.is_none())
            }
            // The change has not created the danger, so a note of it is enough.
            row => {
                (row.is_some() && (change.origin == Origin::Staged || change.subject == "delete"))
                    || change.warns_of_fallback(&self.ledger.topic, partition)
            }
        };
        self.ledger.fallbacks.iter().filter(move |fallback| {
            let between_ms = change.end_ms + 1..fallback.time_ms;
            let sets_offset = |other: &Change| {
                between_ms.contains(&other.end_ms) && self.row(other).is_some_and(|row| row.new.is_some())
            };
            is_accepted
                && fallback.partition == partition
                && fallback.time_ms >= change.begin_ms
                && !self.changes.iter().any(sets_offset)
                && !self.ledger.was_read_during(partition, between_ms)
        })
    }

    fn row<'c>(&self, change: &'c Change) -> Option<&'c Move> {
        change.move_in(&self.ledger.topic, self.record.partition)
    }

    /// The commands of milepost, except for those that have moved only other topics.
    fn commands(&self) -> impl DoubleEndedIterator<Item = &'a Change> {
        let commands = self.changes.iter().filter(|change| change.origin != Origin::Staged);
        commands.filter(|change| {
            change.moves.is_empty() || change.moves.iter().any(|row| row.topic == self.ledger.topic)
        })
    }
}

fn blame(culprit: Option<&Change>, of_recipe: Symptom, of_fix: Symptom) -> (Symptom, &str) {
    match culprit {
        Some(change) if change.origin == Origin::Fix => (of_fix, &change.subject),
        Some(change) => (of_recipe, &change.subject),
        None => (of_recipe, NO_COMMAND),
    }
}
