//! Changes offsets and logs behind the consumers' backs, and tells the oracle what has really happened.

use super::Case;
use crate::operator::{Machine, Risk};
use crate::oracle::Symptom;
use crate::oracle::alerts::Danger;
use crate::oracle::change::{Change, Move, Origin};
use crate::oracle::ledger::Author;
use crate::oracle::mishap::{self, Mishap};
use crate::oracle::plan::Place;
use crate::setup::{OFFSETS_RETENTION_MS, pick};
use crate::time::{MINUTE, SECOND};

impl Case {
    /// The group's offsets in all its topics, as rows that move nothing.
    pub(crate) fn present_offsets(&self) -> Vec<Move> {
        self.places().iter().map(|place| place.move_to(place.committed)).collect()
    }

    /// What has changed since [`Case::present_offsets`] has returned these rows.
    pub(crate) fn moves_since(&self, before: Vec<Move>) -> Vec<Move> {
        let rows = before.into_iter().zip(self.places()).map(|(row, now)| Move { new: now.committed, ..row });
        rows.filter(|row| row.old != row.new).collect()
    }

    fn note_foreign_change(&mut self, subject: &str, before: Vec<Move>, author: Author) {
        self.note_commits(author, self.now_ms());
        let moves = self.moves_since(before);
        if moves.is_empty() {
            // The history may have this commit as its last event, so a plain undo has no certain meaning.
            self.mishap = None;
            return;
        }
        self.changes.push(Change {
            origin: Origin::Staged,
            subject: subject.to_owned(),
            begin_ms: self.now_ms(),
            end_ms: self.now_ms(),
            must_stay: false,
            is_undone: false,
            names_loss: false,
            moves,
            starts: Vec::new(),
            warnings: Vec::new(),
        });
        self.note_mishap(None);
    }

    fn note_mishap(&mut self, printed_undo: Option<String>) {
        let is_on_laptop = self.machine == Machine::Laptop;
        self.mishap = Some(Mishap { change: self.changes.len() - 1, printed_undo, is_on_laptop });
        self.has_had_mishap = true;
        // A record that was brought back and is skipped again needs a new finding.
        let moves = &self.changes[self.changes.len() - 1].moves;
        self.known_skips.retain(|record| !moves.iter().any(|row| record.was_ahead_of(row)));
        // An old fix may rightly move the group again after a new mishap.
        self.fixes_to_repeat.clear();
    }

    pub(crate) fn reset_with_other_tool(&mut self, offsets: &[i64]) {
        let has_epochs = self.rng.u8(..3) == 0;
        let mut dangers = vec![Danger::Skip];
        if offsets[0] < 0 {
            dangers.extend([Danger::LostOffsets, Danger::NoFirstCommit]);
        } else if offsets[0] > self.topic().ends[0] {
            dangers.push(Danger::BeyondEnd);
        }
        self.trouble(&dangers, &format!("another tool commits {offsets:?}; epochs: {has_epochs}"));
        self.note_commits(Author::Cluster, self.now_ms());
        let before = self.present_offsets();
        let topic = self.topic().name().to_owned();
        self.admin.reset_offsets(&self.app.group, &topic, offsets, has_epochs);
        self.note_foreign_change("foreign reset", before, Author::OtherTool);
    }

    pub(crate) fn delete_with_other_tool(&mut self) {
        let before = self.present_offsets();
        if before.iter().all(|row| row.old.is_none()) {
            return;
        }
        self.trouble(&[Danger::LostOffsets, Danger::Skip], "another tool deletes the group");
        self.admin.delete_group(&self.app.group);
        self.note_foreign_change("foreign deletion", before, Author::Cluster);
    }

    pub(crate) async fn wait_for_expiry(&mut self) {
        let mut before = self.present_offsets();
        // Another listener may read on.
        if self.app.is_running() {
            before.truncate(self.topic().ends.len());
        }
        self.wait(OFFSETS_RETENTION_MS - 4 * MINUTE).await;
        self.trouble(&[Danger::LostOffsets, Danger::Skip], "the offsets are about to expire");
        let has_expired = |case: &mut Self| {
            let places = case.places();
            places[..before.len()].iter().all(|place| place.committed.is_none() || place.log.is_empty())
        };
        assert!(self.wait_until(OFFSETS_RETENTION_MS, has_expired).await, "the offsets do not expire");
        self.note("the offsets have expired");
        self.note_foreign_change("expiry", before, Author::Cluster);
        self.avoid_outages(5 * MINUTE).await;
    }

    /// The operator confirms a command that was meant for another group.
    pub(crate) async fn change_by_mistake(&mut self, command: &str) {
        self.draw_machine();
        // A confirmation counts as an acknowledgement, but the watcher knows only those of its own machine.
        let dangers: &[Danger] = match (command.contains("delete"), self.machine) {
            (true, Machine::Laptop) => &[Danger::LostOffsets, Danger::Skip],
            (true, Machine::Team) | (false, Machine::Laptop) => &[Danger::Skip],
            (false, Machine::Team) => &[],
        };
        self.trouble(dangers, "the operator changes the wrong group");
        let risk = if command.contains("delete") { Risk::MayWarn } else { Risk::Harmless };
        self.move_by_mistake(command, risk).await;
    }

    /// Runs a command whose result nobody wants, and notes the mishap.
    pub(crate) async fn move_by_mistake(&mut self, command: &str, risk: Risk) {
        let lost_before = mishap::skipped_by_commands(&self.places(), &self.changes);
        let Some(result) = self.move_group(command, risk).await else { return };

        // An undo may follow, which must not hide a loss that the arguments did not name.
        let lost = mishap::skipped_by_commands(&self.places(), &self.changes);
        if let Some(record) = lost.iter().find(|record| !lost_before.contains(record)) {
            self.fail(Symptom::Missed, "reset", format!("the group has passed {record:?}"));
        }
        if self.changes.last().is_some_and(|change| change.moves.iter().any(|row| row.old != row.new)) {
            let printed_undo = result["undo"].as_str().expect("a change prints its undo");
            self.note_mishap(Some(printed_undo.to_owned()));
        }
    }

    /// Deletes the records of partition 0 before this offset.
    pub(crate) fn delete_records(&mut self, offset: i64) {
        self.trouble(&[Danger::Loss, Danger::Skip], &format!("somebody deletes the records before {offset}"));
        let topic = self.topic().name().to_owned();
        self.admin.delete_records(&topic, 0, offset);
        let log_starts = self.log_starts();
        self.topic().ledger.write_off_deleted(&log_starts);
        self.topic().ledger.has_lost_records = true;
    }

    pub(crate) async fn wait_for_loss(&mut self) {
        let unread = self.places()[0].committed.expect("the group has kept up");
        let limit_ms = 3 * self.app.shape.retention_ms;
        let is_overtaken = |case: &mut Self| case.places().iter().any(Place::is_below_log);
        self.wait_until(limit_ms, is_overtaken).await;
        self.trouble(&[Danger::Loss, Danger::Skip], "retention has passed the group");
        // To milepost, a single offset could have been the marker of a transaction.
        let has_lost = |case: &mut Self| case.log_starts()[0] > unread + 1;
        assert!(self.wait_until(limit_ms, has_lost).await, "retention deletes nothing");
    }

    /// Retention goes on, so no command can promise where the consumer will find the start of the log.
    pub(crate) async fn accept_loss_to_retention(&mut self) {
        let mut log_starts: Vec<i64> = self.places().iter().map(|place| place.log.start).collect();
        self.catch_up().await;
        for listener in &mut self.app.listeners {
            let in_topic: Vec<i64> = log_starts.drain(..listener.topic.ends.len()).collect();
            listener.topic.ledger.write_off_retention(&in_topic);
        }
    }

    pub(crate) async fn recreate_topic(&mut self) {
        self.judge_alerts();
        self.trouble(&[Danger::LostOffsets], "the topic is deleted, and created again");
        let name = self.topic().name().to_owned();
        self.traces.cancel();
        self.admin.delete_topic(&name);
        self.topic().records_per_write = 0;
        let seconds = pick(&mut self.rng, &[0, 30]);
        self.wait(seconds * SECOND).await;
        self.app.create_first_topic_again(&mut self.rng);
        self.mishap = None;
        for change in &mut self.changes {
            change.moves.retain(|row| row.topic != name);
        }
    }
}
