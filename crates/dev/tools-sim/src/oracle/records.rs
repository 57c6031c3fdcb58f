//! Compares what a consumer got with what the plans said, and finds the cause of each loss and repeat.

use std::collections::BTreeMap;
use std::ops::Range;

use super::change::{Change, Move, Origin};
use super::ledger::{Author, Delivery, Fallback, Ledger, Record};
use super::{Failure, Symptom};
use crate::setup::OFFSETS_RETENTION_MS;
use crate::time::MINUTE;

/// The subject of a failure that no command explains. It points to a fault of a model or of the node.
const NO_COMMAND: &str = "no command";

/// What decides who is to blame if the group loses its place without any change.
#[derive(Clone, Copy, Default)]
pub(crate) struct Care {
    /// The watcher has promised to keep the offsets from expiring.
    pub(crate) is_kept: bool,
    /// A change that the team needed has failed, or milepost has printed none.
    pub(crate) has_lacked_command: bool,
}

/// Judges the records that had arrived by this time. The consumer must have passed them.
pub(crate) fn judge(ledger: &Ledger, changes: &[Change], care: Care, until_ms: i64) -> Vec<Failure> {
    let mut harmed: BTreeMap<(Symptom, &str), Vec<&Record>> = BTreeMap::new();
    for record in &ledger.records {
        if record.arrived_ms > until_ms || record.is_bad || !record.is_committed() {
            continue;
        }
        // A later replay delivers both a record and the copy that was sent again.
        if record.is_written_off && record.was_sent_again() {
            continue;
        }
        let fate = Fate { ledger, record, changes, care };
        for kind in [fate.loss(), fate.repeat(), fate.needless_repeat(), fate.damage()].into_iter().flatten()
        {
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

/// The symptom that a good record gets unless the consumer still processes it.
pub(super) fn pending_loss(ledger: &Ledger, record: &Record, changes: &[Change]) -> Option<Symptom> {
    if record.is_bad {
        return None;
    }
    let (symptom, _) = Fate { ledger, record, changes, care: Care::default() }.loss()?;
    Some(symptom)
}

/// One good record, and the changes that may have affected it.
struct Fate<'a> {
    ledger: &'a Ledger,
    record: &'a Record,
    changes: &'a [Change],
    care: Care,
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
            self.changes.iter().filter(|change| change.begin_ms >= owed_since_ms && !change.is_undone);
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

        let Some(culprit) = in_force.rfind(|change| self.is_skipped_by(change) || self.is_deleted_by(change))
        else {
            return Some(self.blame_loss_without_row(owed_since_ms));
        };
        let symptom = if culprit.origin == Origin::Staged { Symptom::Unrepaired } else { Symptom::Missed };
        Some((symptom, &culprit.subject))
    }

    /// No row has passed the record. So an undo has left it out, or the consumer has begun after it.
    fn blame_loss_without_row(&self, owed_since_ms: i64) -> (Symptom, &'a str) {
        let is_undone_cause =
            |change: &Change| change.is_undone && (self.is_skipped_by(change) || self.is_deleted_by(change));
        let fallback = self.ledger.fallbacks.iter().find(|fallback| {
            fallback.partition == self.record.partition
                && fallback.offset > self.record.offset
                && fallback.time_ms >= owed_since_ms
        });
        match fallback {
            Some(fallback) if !self.changes.iter().any(is_undone_cause) => {
                self.blame_last_change(Symptom::Missed, fallback.time_ms)
            }
            _ => (Symptom::Missed, self.commands().next_back().map_or(NO_COMMAND, |change| &change.subject)),
        }
    }

    /// No row explains the symptom, so the last change before this time has left the group without a place.
    fn blame_last_change(&self, symptom: Symptom, time_ms: i64) -> (Symptom, &'a str) {
        if self.has_expired_untouched(time_ms) {
            return (Symptom::Unrepaired, "expiry");
        }
        let Some(last) = self.changes_in_topic().rfind(|change| change.begin_ms <= time_ms) else {
            return (if self.care.has_lacked_command { Symptom::Unrepaired } else { symptom }, NO_COMMAND);
        };
        let is_other_cause = self.care.has_lacked_command && self.row(last).is_none();
        if last.origin == Origin::Staged || is_other_cause {
            return (Symptom::Unrepaired, &last.subject);
        }
        (symptom, &last.subject)
    }

    /// Whether the cluster had removed the offset by this time, and milepost had no part in that offset.
    fn has_expired_untouched(&self, time_ms: i64) -> bool {
        let mut commits = self.ledger.commits_in(self.record.partition);
        commits.retain(|commit| commit.time_ms < time_ms || commit.author == Author::Cluster);
        let mut pairs = commits.array_windows();
        let Some([last, _]) =
            pairs.rfind(|[last, removal]| last.time_ms < time_ms && removal.offset.is_none())
        else {
            return false;
        };
        let is_last = commits.iter().all(|commit| commit.offset.is_none() || commit.time_ms <= last.time_ms);
        let mut since = self.commands().filter(|change| change.end_ms >= last.time_ms);
        let was_touched = since.any(|change| change.begin_ms <= time_ms && self.row(change).is_some());
        // An offset that has grown old in a running group may go at its stop, before the next poll.
        let when_old_ms = last.time_ms + OFFSETS_RETENTION_MS - MINUTE..time_ms;
        let was_old_at_stop = self.ledger.stays_ms.values().any(|stay_ms| when_old_ms.contains(&stay_ms.end));
        let was_to_be_kept = self.care.is_kept && !was_old_at_stop;
        is_last && !was_touched && !was_to_be_kept
    }

    /// How often the consumer may get the record by the plans, and because it has not committed its work.
    fn deliveries_max(&self) -> usize {
        let planned = self.changes.iter().filter(|change| self.is_repeat_planned(change));
        1 + self.record.abandoned + planned.count()
    }

    fn repeat(&self) -> Option<(Symptom, &'a str)> {
        let first_surplus = self.surplus().first()?;
        Some(self.blame_last_change(Symptom::Repeated, first_surplus.time_ms))
    }

    fn surplus(&self) -> &[Delivery] {
        if self.record.deliveries.len() < 2 {
            return &[];
        }
        self.record.deliveries.get(self.deliveries_max()..).unwrap_or_default()
    }

    /// Finds the plan that has said that the record repeats, although nothing was gained by that.
    fn needless_repeat(&self) -> Option<(Symptom, &'a str)> {
        let last = self.record.deliveries.get(1..)?.last()?;
        let mut earlier = self.commands().filter(|change| change.begin_ms <= last.time_ms);
        let culprit = earlier.rfind(|change| self.is_rewound_by(change) && self.is_needless(change))?;
        Some((Symptom::NeedlessMove, &culprit.subject))
    }

    /// Judges the copy of a record that was sent again.
    fn damage(&self) -> Option<(Symptom, &'a str)> {
        let copy = self.record.deliveries.last()?;
        if copy.partition != self.record.partition {
            return Some((Symptom::Spoiled, "partition"));
        }
        let was_warned = self.changes.iter().any(|change| change.has_warning("out-of-order"));
        if copy.offset == self.record.offset || was_warned {
            return None;
        }
        let hides_newer_value = self.ledger.newer_values(self.record).any(|newer| newer.offset < copy.offset);
        if hides_newer_value { Some((Symptom::Spoiled, "newer value")) } else { None }
    }

    fn is_loss_accepted(&self, change: &Change) -> bool {
        if change.origin != Origin::Recipe || self.record.owed_since_ms.is_some() {
            return false;
        }
        let is_passed = |fallback: &Fallback| self.record.offset < fallback.offset;
        let is_named = change.names_loss && !change.must_stay && self.was_readable_during(change);
        self.accepted_fallbacks(change).any(is_passed) || (is_named && self.is_skipped_by(change))
    }

    /// A record of an open transaction blocks nobody by itself, so no arguments name its loss.
    fn was_readable_during(&self, change: &Change) -> bool {
        self.record.committed_ms.is_some_and(|time_ms| time_ms < change.end_ms)
    }

    fn is_repeat_planned(&self, change: &Change) -> bool {
        let is_in_start = |start: &Move| {
            start.is_in(&self.ledger.topic, self.record.partition)
                && self.record.was_processed_before(change.end_ms + 1)
        };
        self.is_rewound_by(change)
            || change.starts.iter().any(is_in_start)
            || self.accepted_fallbacks(change).any(|fallback| fallback.offset <= self.record.offset)
    }

    /// Whether the change takes the group back over the record, after the consumer has processed it.
    fn is_rewound_by(&self, change: &Change) -> bool {
        let Some(row) = self.row(change) else { return false };
        let was_behind_group = row.old.is_none_or(|old| self.record.offset < old);
        was_behind_group && self.is_after_target(change)
    }

    fn is_after_target(&self, change: &Change) -> bool {
        let Some(target) = self.row(change).and_then(|row| row.new) else { return false };
        target <= self.record.offset && self.record.was_processed_before(change.end_ms + 1)
    }

    /// A fix needs a reason to go back: the offset from before an earlier change, or a record that is missed.
    fn is_needless(&self, change: &Change) -> bool {
        if change.must_stay {
            return true;
        }
        let Some(target) = self.row(change).and_then(|row| row.new) else { return false };
        let mut earlier = self.changes.iter().filter(|earlier| earlier.begin_ms < change.begin_ms);
        change.origin == Origin::Fix
            && !earlier.any(|earlier| self.row(earlier).is_some_and(|row| row.old == Some(target)))
            && !self.has_unprocessed(target..self.record.offset, change.begin_ms)
    }

    fn has_unprocessed(&self, offsets: Range<i64>, time_ms: i64) -> bool {
        let mut records = self.ledger.records_in(self.record.partition).filter(|record| !record.is_aborted);
        records.any(|record| offsets.contains(&record.offset) && !record.was_processed_before(time_ms))
    }

    fn is_replayed_by(&self, change: &Change) -> bool {
        let Some(&Move { old: Some(old), new: Some(new), .. }) = self.row(change) else { return false };
        // A replay returns to the old offset at the end of its range, which the row does not show.
        change.subject != "replay" && (new..old).contains(&self.record.offset)
    }

    fn is_skipped_by(&self, change: &Change) -> bool {
        let Some(new) = self.row(change).and_then(|row| row.new) else { return false };
        self.record.offset < new && self.was_ahead_before(change)
    }

    fn is_deleted_by(&self, change: &Change) -> bool {
        self.row(change).is_some_and(|row| row.new.is_none()) && self.was_ahead_before(change)
    }

    /// Whether the group had yet to come to the record. Without a usable offset, its last one counts.
    fn was_ahead_before(&self, change: &Change) -> bool {
        let old = self.usable(self.row(change).and_then(|row| row.old));
        let position = old.or_else(|| self.ledger.last_offset_before(self.record.partition, change.begin_ms));
        position.unwrap_or(0) <= self.record.offset
    }

    /// Returns `None` for an offset that was committed beyond the end of the log.
    fn usable(&self, offset: Option<i64>) -> Option<i64> {
        let commits = self.ledger.commits_in(self.record.partition);
        let was_outside =
            commits.iter().any(|commit| commit.offset == offset && commit.usable_offset().is_none());
        if was_outside { None } else { offset }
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

    /// The changes, except for those that have moved only other topics.
    fn changes_in_topic(&self) -> impl DoubleEndedIterator<Item = &'a Change> {
        self.changes.iter().filter(|change| {
            change.moves.is_empty() || change.moves.iter().any(|row| row.topic == self.ledger.topic)
        })
    }

    fn commands(&self) -> impl DoubleEndedIterator<Item = &'a Change> {
        self.changes_in_topic().filter(|change| change.origin != Origin::Staged)
    }
}
