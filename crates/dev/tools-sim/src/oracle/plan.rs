//! Compares a plan's counts and warnings with the records that the consumer has processed.

use std::fmt;
use std::ops::Range;

use serde_json::Value;

use super::change::{Change, Move, is_about_loss, names, number_after, offsets_in_text, planned_moves};
use super::ledger::{Ledger, Record};
use super::{Failure, Symptom, list, text};
use crate::setup::{OFFSETS_RETENTION_MS, Setup};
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

    pub(crate) fn move_to(&self, new: Option<i64>) -> Move {
        Move { topic: self.ledger.topic.clone(), partition: self.partition, old: self.committed, new }
    }

    pub(crate) fn row<'r>(&self, rows: &'r [Move]) -> Option<&'r Move> {
        rows.iter().find(|row| row.is_in(&self.ledger.topic, self.partition))
    }

    fn records(&self, offsets: Range<i64>) -> impl Iterator<Item = &Record> {
        self.ledger.records_in(self.partition).filter(move |record| offsets.contains(&record.offset))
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
    /// What the command has written to its standard error.
    pub(crate) notes: &'a str,
    pub(crate) group: &'a str,
    pub(crate) places: Vec<Place<'a>>,
    pub(crate) changes: &'a [Change],
    /// The changes that the history on this machine may take for reading.
    pub(crate) unseen_changes: Vec<&'a Change>,
    /// The resets of other tools that look like a restart, or like the run of a job.
    pub(crate) doubtful_changes: Vec<&'a Change>,
    /// Whether the history can tell the consumer's steady commits from those of a tool.
    pub(crate) sees_reading: bool,
    /// The setup of the seed, if the history comes from polls.
    pub(crate) polls: Option<&'a Setup>,
}

impl Plan<'_> {
    pub(crate) fn judge(&self) -> Vec<Failure> {
        let mut failures = Vec::new();
        let mut fail = |symptom, details: Option<String>| {
            failures.extend(details.map(|details| Failure::new(symptom, self.command, details)));
        };
        fail(Symptom::Miscounted, self.wrong_count());
        let rows = planned_moves(self.document, self.group);
        for place in &self.places {
            if rows.iter().any(|row| row.topic == place.ledger.topic) {
                fail(Symptom::Unwarned, self.unwarned_loss(place, &rows));
                fail(Symptom::Miscounted, self.wrong_effect(place, &rows));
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
                "skips-records" => {
                    let passed = place.usable(old).unwrap_or(0)..new.unwrap_or(0);
                    // After a deletion, any new offset may belong to a replay.
                    let may_end_replay = self.command == "undelete"
                        && self.places.iter().any(|other| {
                            other.ledger.topic == place.ledger.topic && other.committed.is_some()
                        });
                    // A reset consults no history, so to it all uncommitted records are unread.
                    ((self.command == "reset" || may_end_replay) && !passed.is_empty())
                        || place.records(passed.clone()).any(|record| self.may_look_unread(place, record))
                        || place.ledger.may_lack(place.partition, passed, self.begin_ms)
                }
                "first-offset" => place.usable(old).is_none() && new.is_some_and(|new| new > place.log.start),
                "no-offset" | "records-arrived" => {
                    place.usable(new).is_none() && names(warning, &place.ledger.topic, place.partition)
                }
                // The records of an earlier skip stay unread, or an empty undo may have missed a later reset.
                "uncertain-event" => {
                    let mut passed = place.records(0..new.unwrap_or(0));
                    let is_about_skip =
                        text(&warning["message"]).contains("stay unread") && self.changes.len() > 1;
                    place.ledger.may_lack(place.partition, 0..new.unwrap_or(0), self.begin_ms)
                        || (is_about_skip && passed.any(|record| self.may_look_unread(place, record)))
                        || (rows.iter().all(|row| row.old == row.new)
                            && (!self.sees_reading || self.polls.is_some()))
                }
                "retention" if text(&warning["message"]).contains("offsets expire") && old == Some(0) => {
                    self.begin_ms > OFFSETS_RETENTION_MS * 3 / 4
                }
                "retention" => place.log.start > 0 || place.ledger.has_short_retention,
                _ => false,
            }
        })
    }

    fn is_undo(&self) -> bool {
        matches!(self.command, "undo" | "snapshot")
    }

    /// Whether an undo cannot know that the record is unread, because an unseen change has passed it.
    fn may_look_read(&self, place: &Place<'_>, record: &Record) -> bool {
        let has_passed = |change: &&Change| {
            let Some(row) = place.row(&change.moves) else { return false };
            let mut fallbacks = place.ledger.fallbacks.iter();
            // A consumer that stops before its first record falls back again.
            let next = fallbacks.rfind(|next| {
                next.partition == place.partition
                    && next.time_ms >= change.begin_ms
                    && !place.ledger.was_read_during(place.partition, change.end_ms + 1..next.time_ms)
            });
            let end = place.usable(row.new).or(next.map(|next| next.offset));
            (place.usable(row.old).unwrap_or(0)..end.unwrap_or(0)).contains(&record.offset)
        };
        self.is_undo() && self.unseen_changes.iter().any(has_passed)
    }

    /// Whether an undo cannot know that the record is read. A commit proves no reading if it is the first
    /// after `auto.offset.reset`, or comes during a live move, or polls see no member that stays.
    fn may_look_unread(&self, place: &Place<'_>, record: &Record) -> bool {
        let Some(finished_ms) = record.finished_ms else { return false };
        let commits_ms = place.ledger.records_in(place.partition).filter_map(|other| other.finished_ms);
        let previous_ms = commits_ms.filter(|time_ms| *time_ms < finished_ms).max().unwrap_or(0);
        let is_first = place
            .ledger
            .fallbacks
            .iter()
            .any(|fallback| (previous_ms..=finished_ms).contains(&fallback.time_ms));
        let is_in_move =
            self.changes.iter().any(|change| (change.begin_ms..=change.end_ms).contains(&finished_ms));
        let near_ms = finished_ms - MINUTE..finished_ms + MINUTE;
        let is_near_handover = place.ledger.handovers_ms.iter().any(|time_ms| near_ms.contains(time_ms));
        let is_unpolled = self.polls.is_some_and(|setup| is_near_handover || setup.blind_ms(near_ms) > 0);
        let mut unseen = self
            .unseen_changes
            .iter()
            .filter(|change| change.begin_ms >= finished_ms)
            .filter_map(|change| place.row(&change.moves));
        let is_rewound_unseen = unseen.any(|row| place.usable(row.new).unwrap_or(0) <= record.offset);
        self.is_undo() && (!self.sees_reading || is_rewound_unseen || is_unpolled || is_first || is_in_move)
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

    /// The offsets of the unread records that the plan passes, or leaves to `auto.offset.reset`.
    fn endangered(&self, place: &Place<'_>, rows: &[Move]) -> Vec<i64> {
        let stay = place.move_to(place.committed);
        let row = place.row(rows).unwrap_or(&stay);
        let target = place.usable(row.new);
        // The records that the group had passed before it lost its offset are no new loss.
        let mut earlier = self.changes.iter().rev().filter_map(|change| place.row(&change.moves));
        let lost = earlier.find_map(|earlier| place.usable(earlier.old)).unwrap_or(0);
        let from =
            place.usable(row.old).unwrap_or_else(|| lost.max(place.ledger.last_position(place.partition)));
        let unread = place.unread(from..target.unwrap_or(i64::MAX));
        // A rewind has brought back even the records that the team had given up.
        let ends_rewind = self.is_undo() && target.is_some() && place.usable(row.old).is_some();
        let unread = unread
            .filter(|record| record.arrived_ms < self.begin_ms && (ends_rewind || !record.is_written_off));
        let unread = unread.filter(|record| target.is_none() || !self.may_look_read(place, record));
        let is_left_out =
            list(&self.document["groups"]).iter().any(|plan| !list(&plan["left_out"]).is_empty());
        // A deletion claims nothing about other partitions, and retention may have moved since the plan.
        let only_deletes = rows.iter().all(|row| row.new.is_none());
        let is_excused = match target {
            Some(_) => self.asks_for_skip,
            // The story gives `--begin-at`, whose offsets are no rows.
            None if self.command == "skip" => true,
            None => place.ledger.has_short_retention || (row.old == row.new && (is_left_out || only_deletes)),
        };
        if is_excused { Vec::new() } else { unread.map(|record| record.offset).collect() }
    }

    /// The endangered offsets that a doubtful reset has passed, if the undo's note counts at least as many.
    fn only_noted(&self, place: &Place<'_>, rows: &[Move]) -> Vec<i64> {
        let resets = self.doubtful_changes.iter().filter_map(|change| place.row(&change.moves));
        let passed: Vec<_> = resets.filter_map(|row| Some(row.old?..row.new?)).collect();
        let mut offsets = self.endangered(place, rows);
        offsets.retain(|offset| passed.iter().any(|range| range.contains(offset)));
        for warning in
            list(&self.document["warnings"]).iter().filter(|warning| is_about(warning, place, rows))
        {
            let warned = offsets_in_text(text(&warning["message"]));
            offsets.retain(|offset| !warned.iter().any(|range| range.contains(offset)));
        }
        let noted = number_after(self.notes, "the undo passes ").unwrap_or(0);
        if noted >= offsets.len() as i64 { offsets } else { Vec::new() }
    }

    /// Whether the note about unproven records is about a real loss.
    pub(crate) fn notes_loss(&self, rows: &[Move]) -> bool {
        self.places.iter().any(|place| !self.only_noted(place, rows).is_empty())
    }

    fn needing_warning(&self, place: &Place<'_>, rows: &[Move]) -> Vec<i64> {
        let noted = self.only_noted(place, rows);
        self.endangered(place, rows).into_iter().filter(|offset| !noted.contains(offset)).collect()
    }

    fn unwarned_loss(&self, place: &Place<'_>, rows: &[Move]) -> Option<String> {
        let offsets = self.needing_warning(place, rows);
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
            let total: usize = named.map(|other| self.needing_warning(other, rows).len()).sum();
            let stated = ["up to ", "SKIPS ", "skips "].iter().find_map(|words| number_after(message, words));
            let has_count =
                stated.map_or(warning["code"] != "skips-records", |stated| stated >= total as i64);
            is_about(warning, place, rows) && has_offsets && has_count
        };
        if offsets.is_empty() || list(&self.document["warnings"]).iter().any(covers) {
            return None;
        }
        Some(format!("no warning covers the unread offsets {offsets:?} of {place}"))
    }

    /// Checks what an undo says that it brings back, and what it says that the group reads twice.
    fn wrong_effect(&self, place: &Place<'_>, rows: &[Move]) -> Option<String> {
        let line =
            self.notes.lines().find(|line| line.contains(&format!("{place}: the undo brings back")))?;
        let (back, twice) = line.split_once("; ").unwrap_or((line, ""));
        let has_record = |clause: &str, test: &dyn Fn(&Record) -> bool| {
            let ranges = offsets_in_text(clause);
            let mut records =
                place.ledger.records_in(place.partition).filter(|record| !record.is_written_off);
            records.any(|record| ranges.iter().any(|range| range.contains(&record.offset)) && test(record))
        };
        let is_unread = |record: &Record| {
            record.deliveries.is_empty()
                && place.ledger.is_needed(record)
                && !self.may_look_read(place, record)
        };
        let is_read = |record: &Record| {
            record.was_finished_before(self.begin_ms) && !self.may_look_unread(place, record)
        };
        let row = place.row(rows)?;
        let replayed = row.new?..place.usable(row.old)?;
        let count = |clause: &str| {
            clause.split(' ').find_map(|word| word.replace(',', "").parse::<i64>().ok()).unwrap_or(0)
        };
        let unread = place
            .unread(replayed.clone())
            .filter(|record| !record.is_written_off && is_unread(record))
            .count();
        let is_wrong = count(back) < unread as i64
            || count(back) + count(twice) != replayed.end - replayed.start
            || has_record(twice, &is_unread)
            || has_record(back, &is_read);
        is_wrong.then(|| line.to_owned())
    }
}

/// Whether a warning that `--strict` refuses is about this partition, and about its kind of danger.
fn is_about(warning: &Value, place: &Place<'_>, rows: &[Move]) -> bool {
    let stay = place.move_to(place.committed);
    let row = place.row(rows).unwrap_or(&stay);
    let had_offset = place.usable(row.old).is_some() || place.is_below_log();
    let has_offset = place.usable(row.new).is_some();
    let is_named = names(warning, &place.ledger.topic, place.partition);
    let names_others = text(&warning["message"]).contains(" more partition");
    let fits = match text(&warning["code"]) {
        "no-offset" => !has_offset && is_named,
        "first-offset" => has_offset && !had_offset && (is_named || names_others),
        "skips-records" => has_offset && (is_named || (names_others && had_offset)),
        _ => false,
    };
    fits && is_about_loss(warning)
}
