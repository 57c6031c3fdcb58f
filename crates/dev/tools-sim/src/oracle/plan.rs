//! Compares a plan's counts and warnings with the records that the consumer has processed.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use serde_json::Value;

use super::change::{Move, is_about_loss, names, number_after, offsets_in_text, planned_moves};
use super::ledger::{Ledger, Record};
use super::table::{Claim, View};
use super::{Failure, Symptom, list, text};
use crate::operator::Machine;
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

    pub(super) fn claims(&self, view: &View<'_>, offset: i64) -> BTreeSet<Claim> {
        view.claims(self.ledger, self.partition, offset, i64::MAX)
    }

    pub(crate) fn is_surely_read(&self, view: &View<'_>, offset: i64) -> bool {
        self.claims(view, offset) == [Claim::Read].into()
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
        fail(Symptom::Miscounted, self.wrong_count());
        let rows = planned_moves(self.document, self.group);
        fail(Symptom::Miscounted, self.wrong_unread_count(&rows));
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
                    // After a deletion, any new offset may belong to a replay.
                    let may_end_replay = text(&warning["message"]).contains("the undo ends a replay")
                        && self.places.iter().any(|other| {
                            other.ledger.topic == place.ledger.topic && other.committed.is_some()
                        });
                    // A reset also warns if it ends a replay.
                    ((self.command == "reset" || may_end_replay) && !passed.is_empty())
                        || self.may_be_unread(place, passed)
                }
                "first-offset" | "from-beyond-end" => {
                    place.usable(old).is_none() && new.is_some_and(|new| new > place.log.start)
                }
                "no-offset" | "records-arrived" => {
                    place.usable(new).is_none() && names(warning, &place.ledger.topic, place.partition)
                }
                "may-be-overwritten" => {
                    place.ledger.has_commit_without_member_since(self.begin_ms - 10 * MINUTE)
                }
                "uncertain-event" => self.may_be_unread(place, 0..new.max(old).unwrap_or(0)),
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

    /// Whether the plan moves, and only back over offsets that the group may have skipped by the table.
    pub(crate) fn returns_to_doubt(&self) -> bool {
        let mut rows = planned_moves(self.document, self.group);
        rows.retain(|row| row.old != row.new);
        let has_doubt = |place: &Place<'_>, row: &Move| {
            let mut offsets = row.new.unwrap_or(i64::MAX)..row.old.unwrap_or(0);
            offsets.any(|offset| place.claims(&self.view, offset).contains(&Claim::MayHave))
        };
        !rows.is_empty()
            && self.places.iter().all(|place| place.row(&rows).is_none_or(|row| has_doubt(place, row)))
    }

    fn is_undo(&self) -> bool {
        matches!(self.command, "undo" | "snapshot")
    }

    /// Whether the consumer lacks any of these offsets, or the table may not call it read.
    fn may_be_unread(&self, place: &Place<'_>, mut offsets: Range<i64>) -> bool {
        place.ledger.may_lack(place.partition, offsets.clone(), self.begin_ms)
            || (self.is_undo() && offsets.any(|offset| !place.is_surely_read(&self.view, offset)))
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
            let ahead = new.max(place.log.start) - old.max(place.log.start);
            let records = row["records"].as_i64().unwrap_or(0);
            let claimed = if row["change"] == "skips" { records } else { -records };
            if claimed != ahead {
                return Some(format!("{place} from {old} to {new}: {} {records}", row["change"]));
            }
        }
        None
    }

    /// A reset on the machine with the history may not count as unread what the table calls read.
    fn wrong_unread_count(&self, rows: &[Move]) -> Option<String> {
        if self.command != "reset" || self.view.machine != Machine::Team {
            return None;
        }
        let mut most = 0;
        for place in &self.places {
            if let Some(&Move { old, new: Some(new), .. }) = place.row(rows) {
                // Without an offset, the plan counts all that waits, as an upper bound.
                let Some(old) = old else {
                    most += (new - place.log.start).max(0);
                    continue;
                };
                let claims = |offset| self.view.claims(place.ledger, place.partition, offset, self.begin_ms);
                most += (old..new).filter(|offset| claims(*offset) != [Claim::Read].into()).count() as i64;
            }
        }
        let mut messages = list(&self.document["warnings"]).iter().map(|warning| text(&warning["message"]));
        messages
            .find(|message| number_after(&message.replace("up to ", ""), "SKIPS ") > Some(most))
            .map(str::to_owned)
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
        if self.is_undo()
            && let (Some(old), Some(target)) = (place.usable(row.old), target)
        {
            let passed =
                place.ledger.records_in(place.partition).filter(|record| place.ledger.is_needed(record));
            let offsets = passed.map(|record| record.offset).filter(|offset| (old..target).contains(offset));
            return offsets
                .filter(|offset| !place.claims(&self.view, *offset).contains(&Claim::Read))
                .collect();
        }
        let unread = place.unread(from..target.unwrap_or(i64::MAX));
        let unread = unread.filter(|record| record.arrived_ms < self.begin_ms && !record.is_written_off);
        let unread = unread.filter(|record| {
            !(self.is_undo()
                && target.is_some()
                && place.claims(&self.view, record.offset).contains(&Claim::Read))
        });
        let is_left_out =
            list(&self.document["groups"]).iter().any(|plan| !list(&plan["left_out"]).is_empty());
        // A deletion claims nothing about other partitions, and retention may have moved since the plan.
        let only_deletes = rows.iter().all(|row| row.new.is_none());
        let is_excused = match target {
            Some(_) => self.asks_for_skip,
            // The story gives `--begin-at`, whose offsets are no rows.
            None if self.command == "skip" => true,
            // A group with `assign()` counts as reading only the partitions in which it has offsets.
            None if row.old.is_none() && !self.view.has_had_members() => true,
            None => place.ledger.has_short_retention || (row.old == row.new && (is_left_out || only_deletes)),
        };
        if is_excused { Vec::new() } else { unread.map(|record| record.offset).collect() }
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
            let has_offsets = ranges.is_empty() || offsets.iter().all(is_named);
            // The number in a warning is the total of all its partitions.
            let named = self.places.iter().filter(|other| is_about(warning, other, rows));
            let total: usize = named.map(|other| self.endangered(other, rows).len()).sum();
            let stated = ["up to ", "SKIPS ", "skips "].iter().find_map(|words| number_after(message, words));
            let has_count = stated.map_or(!is_skip(warning), |stated| stated >= total as i64);
            is_about(warning, place, rows) && has_offsets && has_count
        };
        if offsets.is_empty() || list(&self.document["warnings"]).iter().any(covers) {
            return None;
        }
        Some(format!("no warning covers the unread offsets {offsets:?} of {place}"))
    }
}

fn is_skip(warning: &Value) -> bool {
    matches!(text(&warning["code"]), "skips-records" | "named-skip" | "ends-replay")
}

/// Whether a warning of a loss is about this partition, and about its kind of danger.
fn is_about(warning: &Value, place: &Place<'_>, rows: &[Move]) -> bool {
    let stay = place.move_to(place.committed);
    let row = place.row(rows).unwrap_or(&stay);
    let had_offset = place.usable(row.old).is_some() || place.is_below_log();
    let has_offset = place.usable(row.new).is_some();
    let is_named = names(warning, &place.ledger.topic, place.partition);
    let names_others = text(&warning["message"]).contains(" more partition");
    let fits = match text(&warning["code"]) {
        "no-offset" => !has_offset && is_named,
        "first-offset" | "from-beyond-end" => has_offset && !had_offset && (is_named || names_others),
        _ if is_skip(warning) => has_offset && (is_named || (names_others && had_offset)),
        _ => false,
    };
    fits && is_about_loss(warning)
}
