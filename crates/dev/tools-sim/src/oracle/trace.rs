//! Compares an answer of `milepost trace` with what the consumers got.

use serde_json::Value;

use super::ledger::{Commit, Passage, Record};
use super::plan::Place;
use super::view::View;
use super::{Failure, Symptom, text};
use crate::time::{SECOND, since_start_ms};

/// The ledger has the second of a commit, and the product its millisecond.
const ROUNDING_MS: i64 = SECOND;

/// What is wrong with an answer.
type Flaw = (Symptom, &'static str);

/// One offset, and what the command has said about it.
pub(crate) struct Trace<'a> {
    pub(crate) view: View<'a>,
    pub(crate) place: Place<'a>,
    pub(crate) offset: i64,
    /// The element of `records` in the document.
    pub(crate) traced: &'a Value,
}

impl Trace<'_> {
    pub(crate) fn judge(&self) -> Option<Failure> {
        let answer = text(&self.row()["answer"]);
        let flaw_of_answer = match answer {
            "committed" => self.flaw_of_committed(),
            "skipped" => self.flaw_of_skip(Symptom::FalseClaim),
            "may-have-been-skipped" => self.flaw_of_skip(Symptom::FalseDoubt),
            "deleted" => self.flaw_of_deleted(),
            "waiting" => self.flaw_of_waiting(),
            "unknown" => self.flaw_of_unknown(),
            _ => panic!("the oracle does not know the answer {answer:?}"),
        };
        let (symptom, flaw) = self.flaw_of_state().or(flaw_of_answer)?;

        let details = format!("{} offset {} on {:?}", self.place, self.offset, self.view.machine);
        Some(Failure::new(symptom, &format!("trace, {answer}: {flaw}"), details))
    }

    fn row(&self) -> &Value {
        &self.traced["groups"][0]
    }

    fn time_ms(&self, field: &str) -> Option<i64> {
        self.row()[field].as_i64().map(since_start_ms)
    }

    /// Returns `None` for a marker, and for a copy that a command has sent.
    fn record(&self) -> Option<&Record> {
        self.place.ledger.records_in(self.place.partition).find(|record| record.offset == self.offset)
    }

    fn is_deleted(&self) -> bool {
        self.offset < self.place.log.start
    }

    /// Whether a consumer that starts now comes to the record.
    fn is_ahead_of_group(&self) -> bool {
        !self.is_deleted() && self.place.committed.is_some_and(|committed| committed <= self.offset)
    }

    fn passages(&self) -> Vec<Passage<'_>> {
        self.place.ledger.passages(self.place.partition, self.offset)
    }

    fn flaw_of_state(&self) -> Option<Flaw> {
        let state = text(&self.traced["state"]);
        if (state == "deleted") != self.is_deleted() {
            return Some((Symptom::FalseClaim, "its state disagrees with the start of the log"));
        }
        let record = self.record()?;
        let is_true = match state {
            "present" => record.is_committed(),
            "aborted" => record.is_aborted,
            "absent" => self.place.ledger.is_compacted && !self.place.ledger.is_needed(record),
            _ => true,
        };
        if is_true { None } else { Some((Symptom::FalseClaim, "the record has another state")) }
    }

    fn flaw_of_committed(&self) -> Option<Flaw> {
        let after_ms = self.time_ms("after_ms").map_or(i64::MIN, |after_ms| after_ms - ROUNDING_MS);
        let by_ms = self.time_ms("by_ms").map_or(i64::MAX, |by_ms| by_ms + ROUNDING_MS);
        let passages = self.passages();
        let Some(last) =
            passages.iter().rfind(|passage| (after_ms..=by_ms).contains(&passage.commit.time_ms))
        else {
            return Some((Symptom::FalseClaim, "no commit has passed it between its times"));
        };

        let Place { ledger, partition, .. } = self.place;
        let is_missed = |record: &Record| {
            record.is_committed() && record.deliveries.is_empty() && ledger.is_needed(record)
        };
        if self.record().is_some_and(is_missed) {
            // A first commit does not show where a consumer began, so nothing supports the answer.
            let may_look_read =
                last.before.is_some() && self.view.may_look_read(ledger, partition, self.offset);
            let symptom = if may_look_read { Symptom::HiddenSkip } else { Symptom::FalseClaim };
            return Some((symptom, "no consumer got it"));
        }
        if after_ms == i64::MIN || by_ms == i64::MAX {
            return Some((Symptom::VagueTrace, "it has no times"));
        }
        None
    }

    /// `if_processed` is the symptom of this answer for a record that the consumer has finished.
    fn flaw_of_skip(&self, if_processed: Symptom) -> Option<Flaw> {
        if self.is_ahead_of_group() {
            return Some((Symptom::FalseClaim, "the group will come to it"));
        }
        if self.record().is_some_and(|record| record.was_finished_before(i64::MAX)) {
            return Some((if_processed, "a consumer has processed and committed it"));
        }
        if !self.row()["event"].is_string() {
            return Some((Symptom::VagueTrace, "it names no event"));
        }
        if self.traced["print"].is_string() && !self.row()["undo"].is_string() {
            return Some((Symptom::VagueTrace, "it has no undo"));
        }
        None
    }

    fn flaw_of_deleted(&self) -> Option<Flaw> {
        if !self.is_deleted() {
            return Some((Symptom::FalseClaim, "the log has it"));
        }
        let commits = self.place.ledger.commits_in(self.place.partition);
        let finished_ms =
            self.record().filter(|record| !record.was_sent_again()).and_then(|record| record.finished_ms);
        let was_in_time = commits
            .iter()
            .any(|commit| Some(commit.time_ms) == finished_ms && commit.log.start <= self.offset);
        // After a rewind, retention may really have deleted the record before the group came to it again.
        let was_rewound = self.passages().len() > 1 || self.place.is_below_log();
        if was_in_time && !was_rewound {
            return Some((Symptom::FalseClaim, "a consumer has committed it while the log had it"));
        }

        let after_ms = self.time_ms("after_ms").unwrap_or(i64::MIN);
        let Some(by_ms) = self.time_ms("by_ms") else { return Some((Symptom::VagueTrace, "it has no time")) };
        let is_too_late =
            |commit: &&Commit| commit.time_ms + ROUNDING_MS < after_ms && self.offset < commit.log.start;
        let is_too_early =
            |commit: &&Commit| by_ms + ROUNDING_MS < commit.time_ms && commit.log.start <= self.offset;
        if commits.iter().any(is_too_late) || commits.iter().any(is_too_early) {
            return Some((Symptom::FalseClaim, "the deletion lies outside its times"));
        }
        None
    }

    fn flaw_of_waiting(&self) -> Option<Flaw> {
        let Some(committed) = self.place.committed else {
            return Some((Symptom::FalseClaim, "the group has no offset"));
        };
        if !self.is_ahead_of_group() {
            return Some((Symptom::FalseClaim, "the group will not come to it"));
        }
        let ahead = self.offset - committed.max(self.place.log.start);
        if self.row()["ahead"] != ahead {
            return Some((Symptom::FalseClaim, "another number of offsets is ahead of it"));
        }
        None
    }

    fn flaw_of_unknown(&self) -> Option<Flaw> {
        if self.is_ahead_of_group() {
            return Some((Symptom::VagueTrace, "it waits"));
        }
        let has_left_offset = self.passages().iter().any(|passage| passage.start().is_some());
        if self.view.has_recorder() && has_left_offset && self.traced["state"] == "present" {
            return Some((Symptom::VagueTrace, "a recorder has run"));
        }
        None
    }
}
