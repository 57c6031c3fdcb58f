//! Compares a plan's counts and warnings with the records that the consumer has processed.

use std::fmt;
use std::ops::Range;

use serde_json::Value;

use super::change::{Move, is_about_loss, names, number_after, offsets_in_text, planned_moves};
use super::ledger::{Ledger, Record};
use super::view::View;
use super::{Failure, Symptom, list, text};
use crate::setup::OFFSETS_RETENTION_MS;
use crate::time::MINUTE;

/// The state of the group in one partition.
pub(crate) struct Place<'a> {
    pub(crate) ledger: &'a Ledger,
    pub(crate) partition: i32,
    pub(crate) committed: Option<i64>,
    pub(crate) log: Range<i64>,
}

impl Place<'_> {
    pub(crate) fn usable(&self, offset: Option<i64>) -> Option<i64> {
        offset.filter(|offset| (self.log.start..=self.log.end).contains(offset))
    }

    pub(crate) fn is_below_log(&self) -> bool {
        self.committed.is_some_and(|offset| offset < self.log.start)
    }

    pub(super) fn had_offset_before(&self, time_ms: i64) -> bool {
        self.ledger.commits_in(self.partition).first().is_some_and(|first| first.time_ms < time_ms)
    }

    pub(crate) fn move_to(&self, new: Option<i64>) -> Move {
        Move { topic: self.ledger.topic.clone(), partition: self.partition, old: self.committed, new }
    }

    pub(crate) fn row<'r>(&self, rows: &'r [Move]) -> Option<&'r Move> {
        rows.iter().find(|row| row.is_in(&self.ledger.topic, self.partition))
    }

    /// Whether the consumer has processed and committed a record at each of these offsets.
    pub(crate) fn has_finished(&self, offsets: Range<i64>) -> bool {
        !self.ledger.may_lack(self.partition, offsets, i64::MAX)
    }

    /// The records at these offsets that the log still has, and that the consumer needs and has never got.
    pub(super) fn unread(&self, offsets: Range<i64>) -> impl Iterator<Item = &Record> {
        self.ledger.records_in(self.partition).filter(move |record| {
            offsets.contains(&record.offset)
                && record.offset >= self.log.start
                && record.deliveries.is_empty()
                && self.ledger.is_needed(record)
        })
    }
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.ledger.topic, self.partition)
    }
}

/// The dry run of a command that changes offsets.
pub(crate) struct Plan<'a> {
    pub(crate) command: &'a str,
    /// The command itself says that records are to be skipped, so that needs no warning.
    pub(crate) asks_for_skip: bool,
    /// A note says that the partitions without an offset begin at their start.
    pub(crate) announces_starts: bool,
    /// A note says how many records lie before the first offsets.
    pub(crate) announces_late_start: bool,
    pub(crate) begin_ms: i64,
    pub(crate) document: &'a Value,
    pub(crate) group: &'a str,
    pub(crate) places: Vec<Place<'a>>,
    pub(crate) view: View<'a>,
}

impl Plan<'_> {
    pub(crate) fn judge(&self) -> Vec<Failure> {
        let mut failures = Vec::new();
        let mut fail = |symptom, details: Option<String>| {
            failures.extend(details.map(|details| Failure::new(symptom, self.command, details)));
        };
        fail(Symptom::FalseClaim, self.wrong_count());
        let rows = planned_moves(self.document, self.group);
        fail(Symptom::FalseClaim, self.overstated_skip(&rows));
        for place in &self.places {
            if rows.iter().any(|row| row.topic == place.ledger.topic) {
                fail(Symptom::Unwarned, self.unwarned_loss(place, &rows));
            }
        }
        failures
    }

    /// Whether the records or the offsets give a reason for this warning of a loss.
    pub(crate) fn justifies(&self, warning: &Value) -> bool {
        let rows = planned_moves(self.document, self.group);
        self.places.iter().any(|place| {
            let stay = place.move_to(place.committed);
            let &Move { old, new, .. } = place.row(&rows).unwrap_or(&stay);
            match text(&warning["code"]) {
                "skips-records" | "named-skip" | "ends-replay" => {
                    let passed = place.usable(old).unwrap_or(0)..new.unwrap_or(0);
                    place.ledger.may_lack(place.partition, passed, self.begin_ms)
                }
                "from-beyond-end" => {
                    place.usable(old).is_none() && new.is_some_and(|new| new > place.log.start)
                }
                "no-offset" | "unsafe-start" | "records-arrived" => {
                    place.usable(new).is_none() && names(warning, &place.ledger.topic, place.partition)
                }
                "repeats-records" => old.zip(new).is_some_and(|(old, new)| new < old),
                "may-be-overwritten" => {
                    place.ledger.has_commit_without_member_since(self.begin_ms - 10 * MINUTE)
                }
                "uncertain-event" => {
                    place.ledger.may_lack(place.partition, 0..new.max(old).unwrap_or(0), self.begin_ms)
                }
                "expiring" if text(&warning["message"]).contains("offsets expire") && old == Some(0) => {
                    self.begin_ms > OFFSETS_RETENTION_MS * 3 / 4
                }
                "retention" | "expiring" => place.log.start > 0 || place.ledger.has_short_retention,
                _ => false,
            }
        })
    }

    /// Whether records wait in a partition in which the group has no usable offset after the plan.
    pub(crate) fn has_gap(&self) -> bool {
        let rows = planned_moves(self.document, self.group);
        self.places.iter().any(|place| {
            let offset = place.row(&rows).map_or(place.committed, |row| row.new);
            place.usable(offset).is_none() && !place.log.is_empty()
        })
    }

    /// A group without offsets starts where the arguments say, if the plan tells what lies before that.
    fn starts_new_group(&self) -> bool {
        self.announces_late_start && self.places.iter().all(|place| place.committed.is_none())
    }

    fn is_undo(&self) -> bool {
        matches!(self.command, "undo" | "snapshot")
    }

    /// Plans count offsets within the log, also those of markers and compacted records.
    fn wrong_count(&self) -> Option<String> {
        let plan = list(&self.document["groups"]).iter().find(|plan| plan["group"] == self.group)?;
        let rows = plan["partitions"].as_array()?;
        for (change, total) in [("replays", "replayed"), ("skips", "skipped")] {
            let alike = rows.iter().filter(|row| row["change"] == change);
            let sum: i64 = alike.filter_map(|row| row["records"].as_i64()).sum();
            if plan[total] != sum {
                return Some(format!("{total} is {}, but the rows have {sum}", plan[total]));
            }
        }

        for (row, moved) in rows.iter().zip(planned_moves(self.document, self.group)) {
            let place = self.places.iter().find(|place| moved.is_in(&place.ledger.topic, place.partition))?;
            let (Some(old), Some(new)) = (moved.old, moved.new) else { continue };
            // An end of the log that counts may have moved since the plan.
            if old.max(new) > place.log.end || place.ledger.has_short_retention {
                continue;
            }
            // The row of a window counts only up to its end.
            let from = row["until_offset"].as_i64().map_or(old, |until| until.min(old));
            let named_count = row["skipped_offsets"].as_array().map(|offsets| offsets.len() as i64);
            let ahead = named_count.unwrap_or(new.max(place.log.start) - from.max(place.log.start));
            let records = row["records"].as_i64().unwrap_or(0);
            let claimed = if row["change"] == "skips" { records } else { -records };
            if claimed != ahead {
                return Some(format!("{place} from {old} to {new}: {} {records}", row["change"]));
            }
        }
        None
    }

    /// A warning may not count more records than the rows pass offsets.
    fn overstated_skip(&self, rows: &[Move]) -> Option<String> {
        let mut passed = 0;
        for place in &self.places {
            if let Some(&Move { old, new: Some(new), .. }) = place.row(rows) {
                passed += (new - old.filter(|old| *old <= place.log.end).unwrap_or(0)).max(0);
            }
        }
        let mut messages = list(&self.document["warnings"]).iter().map(|warning| text(&warning["message"]));
        let is_overstated = |message: &&str| {
            number_after(&message.replace("up to ", ""), "SKIPS ").is_some_and(|stated| stated > passed)
        };
        messages.find(is_overstated).map(str::to_owned)
    }

    /// The offsets of the unread records that the plan passes, or leaves to `auto.offset.reset`.
    fn endangered(&self, place: &Place<'_>, rows: &[Move]) -> Vec<i64> {
        let stay = place.move_to(place.committed);
        let row = place.row(rows).unwrap_or(&stay);
        let target = place.usable(row.new);
        // The records that the group had passed before it lost its offset are no new loss.
        let mut earlier = self.view.changes.iter().rev().filter_map(|change| place.row(&change.moves));
        let lost = earlier.find_map(|earlier| place.usable(earlier.old)).unwrap_or(0);
        let from =
            place.usable(row.old).unwrap_or_else(|| lost.max(place.ledger.last_position(place.partition)));
        let unread = place.unread(from..target.unwrap_or(i64::MAX));
        let unread = unread.filter(|record| record.arrived_ms < self.begin_ms && !record.is_written_off);
        // An undo that ends a replay relies on the history, which takes some skips for reading.
        let relies_on_history = self.is_undo() && target.is_some();
        let unread = unread.filter(|record| {
            !relies_on_history || !self.view.may_look_read(place.ledger, place.partition, record.offset)
        });
        let is_left_out =
            list(&self.document["groups"]).iter().any(|plan| !list(&plan["left_out"]).is_empty());
        // A deletion claims nothing about other partitions, and retention may have moved since the plan.
        let only_deletes = rows.iter().all(|row| row.new.is_none());
        let is_excused = match target {
            Some(_) => self.asks_for_skip || self.starts_new_group(),
            None if self.announces_starts && row.old == row.new => true,
            // A group with `assign()` counts as reading only the partitions in which it has offsets.
            None if row.old.is_none() && !self.view.has_had_members() => true,
            None => place.ledger.has_short_retention || (row.old == row.new && (is_left_out || only_deletes)),
        };
        if is_excused { Vec::new() } else { unread.map(|record| record.offset).collect() }
    }

    /// Each code of a skip has one warning, which counts only its own partitions.
    fn stated_skips(&self) -> i64 {
        list(&self.document["warnings"])
            .iter()
            .filter(|warning| is_skip(warning))
            .filter_map(stated_count)
            .sum()
    }

    fn unwarned_loss(&self, place: &Place<'_>, rows: &[Move]) -> Option<String> {
        let offsets = self.endangered(place, rows);
        let covers = |warning: &Value| {
            let message = text(&warning["message"]);
            let ranges = offsets_in_text(message);
            let is_among_others = |offset: &i64| {
                message.ends_with("and others)") && ranges.iter().all(|range| range.end() < offset)
            };
            let is_named =
                |offset: &i64| ranges.iter().any(|range| range.contains(offset)) || is_among_others(offset);
            // A warning about several partitions has the offsets of only one.
            let are_its_offsets =
                message.contains(&format!("{place} (offset")) || !message.contains(" more partition");
            let has_offsets = ranges.is_empty() || !are_its_offsets || offsets.iter().all(is_named);
            // The number in a warning is the total of all its partitions.
            let named = self.places.iter().filter(|other| is_about(warning, other, rows));
            let total: usize = named.map(|other| self.endangered(other, rows).len()).sum();
            let stated = if is_skip(warning) { Some(self.stated_skips()) } else { stated_count(warning) };
            let has_count = stated.is_none_or(|stated| stated >= total as i64);
            is_about(warning, place, rows) && has_offsets && has_count
        };
        if offsets.is_empty() || list(&self.document["warnings"]).iter().any(covers) {
            return None;
        }
        Some(format!("no warning covers the unread offsets {offsets:?} of {place}"))
    }
}

fn is_skip(warning: &Value) -> bool {
    matches!(text(&warning["code"]), "skips-records" | "named-skip" | "ends-replay" | "from-beyond-end")
}

fn stated_count(warning: &Value) -> Option<i64> {
    ["up to ", "SKIPS ", "skips "].iter().find_map(|words| number_after(text(&warning["message"]), words))
}

/// Whether a warning of a loss is about this partition, and about its kind of danger.
fn is_about(warning: &Value, place: &Place<'_>, rows: &[Move]) -> bool {
    let stay = place.move_to(place.committed);
    let row = place.row(rows).unwrap_or(&stay);
    let has_offset = place.usable(row.new).is_some();
    let is_named = names(warning, &place.ledger.topic, place.partition);
    let names_others = text(&warning["message"]).contains(" more partition");
    let fits = if is_skip(warning) {
        has_offset && (is_named || names_others)
    } else {
        matches!(text(&warning["code"]), "no-offset" | "unsafe-start") && !has_offset && is_named
    };
    fits && is_about_loss(warning)
}
