//! Takes a mishap back. The operator knows what has happened, and reads each plan before confirming it.

use super::shell::Ran;
use super::{Machine, Risk};
use crate::case::Case;
use crate::oracle::change::{Origin, planned_moves, written_moves};
use crate::oracle::mishap::{self, Mishap};
use crate::oracle::{Symptom, alerts, list};
use crate::time::{MINUTE, SECOND};

/// The ids that a command has printed after `--event`.
fn offered_events(ran: &Ran) -> Vec<String> {
    let offers = ran.errors.split("--event ").skip(1);
    let ids = offers.map(|offer| offer.chars().take_while(char::is_ascii_hexdigit).collect::<String>());
    ids.filter(|id| id.len() == 8).collect()
}

fn asks_for_event(plan: &Ran) -> bool {
    (plan.exit_code == 1 && plan.errors.contains("--event")) || plan.has_warning("uncertain-event")
}

impl Case {
    pub(crate) async fn undo(&mut self) {
        let Some(mishap) = self.mishap.take() else { return };
        let is_own = mishap.printed_undo.is_some();
        if is_own && self.rng.u8(..4) == 0 {
            self.mishap = Some(mishap);
            return self.printed_undo().await;
        }
        self.avoid_outages(4 * MINUTE).await;
        // A live move deletes no offset.
        let must_delete =
            self.changes[mishap.change].moves.iter().any(|row| row.old.is_none() && row.new != Some(0));
        if must_delete || !self.app.has_membership() || self.rng.bool() {
            self.stop();
            self.wait(15 * SECOND).await;
        }
        if !is_own {
            self.read_other_plans(&mishap).await;
        }

        self.machine = if is_own && mishap.is_on_laptop { Machine::Laptop } else { Machine::Team };
        let Some((command, plan)) = self.choose_undo(&mishap).await else { return };
        let skipped_before = mishap::skipped(&self.places(), &[]).len();
        if !self.confirm_undo(&mishap, &command, plan).await {
            return;
        }
        let skipped = mishap::skipped(&self.places(), &[]).len();
        if skipped < skipped_before && !self.app.is_running() {
            self.note("a script runs a plain undo too");
            self.wait_seconds(0..=30).await;
            let (_, plan) = self.plan_undo("").await;
            let moves = planned_moves(&plan.document, &self.app.group).iter().any(|row| row.old != row.new);
            if moves && !plan.has_warning("repeats-change") {
                self.fail(Symptom::MissingWarning, "second undo", "it does not say which change it repeats");
            }
            let ran = self.run(&format!("milepost group undo {} --yes --format json", self.app.group)).await;
            self.note_change(&ran, Origin::Fix, "second undo", false);
            if mishap::skipped(&self.places(), &[]).len() > skipped {
                self.fail(Symptom::Missed, "second undo", "with --yes, it has skipped the records again");
            }
        }
    }

    pub(crate) async fn undo_after_an_hour(&mut self) {
        self.catch_up().await;
        self.wait_minutes(61..=62).await;
        self.undo().await;
    }

    /// Runs the command that the last change has printed after `undo:`.
    pub(crate) async fn printed_undo(&mut self) {
        let Some(mishap) = self.mishap.take() else { return };
        let Some(line) = &mishap.printed_undo else { return };
        self.machine = if mishap.is_on_laptop { Machine::Laptop } else { Machine::Team };
        if !line.contains("--live") {
            self.stop();
        }
        let plan = self.dry_run(line).await.expect("an undo has a plan");
        let rows = planned_moves(&plan.document, &self.app.group);
        if let Some(flaw) = mishap::flaw_of_restore(&self.places(), &self.changes[mishap.change], &rows) {
            self.fail(Symptom::WrongUndo, "printed undo", flaw);
        }
        self.confirm_undo(&mishap, line, plan).await;
    }

    /// Returns whether the undo was made. The operator declines one that rightly notes unchecked records,
    /// or that leaves a group that has read without an offset.
    async fn confirm_undo(&mut self, mishap: &Mishap, line: &str, plan: Ran) -> bool {
        let rows = planned_moves(&plan.document, &self.app.group);
        if rows.iter().any(|row| row.new.is_none() && row.old.is_some_and(|old| old > 0)) {
            return false;
        }
        let mut warnings = list(&plan.document["warnings"]).iter();
        if warnings.any(|warning| warning["code"] == "ends-replay" && self.plan(&plan).justifies(warning)) {
            return false;
        }
        // The operator has checked that the plan takes back the mishap.
        let consent = if plan.has_warning("uncertain-event") { " --accept uncertain-event" } else { "" };
        let is_done = self.confirm(&format!("{line}{consent}"), Some(plan), Risk::Harmless).await.is_some();
        self.changes[mishap.change].is_undone = is_done;
        is_done
    }

    /// After a removal, `undelete` may point to an undo, which must suit a running group.
    pub(crate) async fn read_advice_of_undelete(&mut self) {
        let is_removal =
            self.changes.last().is_some_and(|last| last.moves.iter().any(|row| row.new.is_none()));
        if !is_removal || !self.app.is_running() || !self.app.has_membership() {
            return;
        }
        self.wait_for_commits().await;
        let ran = self.run(&format!("milepost group undelete {} --dry-run", self.app.group)).await;
        let Some((_, advice)) = ran.errors.lines().find_map(|line| line.split_once("back, run: ")) else {
            return;
        };
        if let Some(plan) = self.dry_run(advice).await.filter(|plan| plan.is_refusal(None)) {
            self.fail(Symptom::FixFailed, "undelete: undo", plan.last_error());
        }
    }

    /// Judges the other ways back, if all offsets have vanished.
    async fn read_other_plans(&mut self, mishap: &Mishap) {
        if self.committed_offsets().iter().any(Option::is_some) {
            return;
        }
        if self.changes[mishap.change].subject == "foreign deletion" && self.changes.len() == 1 {
            self.machine = Machine::Team;
            let plan = self.dry_run(&format!("milepost group undelete {}", self.app.group)).await;
            if let Some(flaw) = plan.and_then(|plan| self.flaw_of_undo(mishap, &plan)) {
                self.fail(Symptom::WrongUndo, "undelete", flaw);
            }
        }
        // A laptop may know only its own older changes, and must not take those back.
        self.machine = Machine::Laptop;
        let (_, plan) = self.plan_undo("").await;
        if plan.exit_code == 0
            && !asks_for_event(&plan)
            && let Some(flaw) = self.flaw_of_undo(mishap, &plan)
        {
            self.fail(Symptom::WrongUndo, "on a laptop", flaw);
        }
    }

    /// Returns the command that takes the mishap back, and its plan.
    async fn choose_undo(&mut self, mishap: &Mishap) -> Option<(String, Ran)> {
        let subject = self.changes[mishap.change].subject.clone();
        let (command, plan) = self.plan_undo("").await;
        if asks_for_event(&plan) && plan.exit_code != 0 {
            self.fail(Symptom::UndoAsked, &subject, plan.last_error());
        }

        let Some(flaw) = self.flaw_of_undo(mishap, &plan) else {
            // The group may have nothing left to undo.
            if plan.exit_code != 0 {
                return None;
            }
            self.read_plan_for_one_partition(&plan).await;
            return Some((command, plan));
        };

        let mut events = offered_events(&plan);
        events.dedup();
        if plan.errors.contains("`milepost group history` lists") {
            let history = self.run(&format!("milepost group history {} --format json", self.app.group)).await;
            let ids = list(&history.document["events"]).iter().rev().filter_map(|event| event["id"].as_str());
            events.extend(ids.map(str::to_owned));
        }
        for event in events {
            let (command, plan) = self.plan_undo(&format!(" --event {event}")).await;
            if plan.exit_code == 0 && self.flaw_of_undo(mishap, &plan).is_none() {
                return Some((command, plan));
            }
        }
        self.care.has_lacked_command = true;
        self.fail(Symptom::WrongUndo, &subject, flaw);
        None
    }

    /// With `--topic`, an undo must plan the same for that partition, and nothing for the others.
    async fn read_plan_for_one_partition(&mut self, whole: &Ran) {
        let rows = planned_moves(&whole.document, &self.app.group);
        let [first, _, ..] = &rows[..] else { return };
        if self.app.is_running() || first.old == first.new || self.rng.bool() {
            return;
        }
        let (command, plan) = self.plan_undo(&format!(" --topic {}:{}", first.topic, first.partition)).await;
        if !asks_for_event(&plan) && planned_moves(&plan.document, &self.app.group) != rows[..1] {
            self.fail(Symptom::WrongUndo, "--topic", command);
        }
    }

    async fn plan_undo(&mut self, flags: &str) -> (String, Ran) {
        let live = if self.app.is_running() { " --live" } else { "" };
        let command = format!("milepost group undo {}{flags}{live}", self.app.group);
        let plan = self.dry_run(&command).await.expect("an undo has a plan");
        (command, plan)
    }

    fn flaw_of_undo(&self, mishap: &Mishap, plan: &Ran) -> Option<String> {
        let rows = planned_moves(&plan.document, &self.app.group);
        let flaw = mishap::flaw_of_undo(
            &self.view(self.machine),
            &self.places(),
            &self.changes[mishap.change],
            &rows,
        )?;
        Some(if plan.exit_code == 0 { flaw } else { plan.last_error() })
    }

    /// The running group reads only the records that a mishap has made it skip.
    pub(crate) async fn replay_skipped(&mut self) {
        self.catch_up().await;
        self.wait_for_commits().await;
        self.expect_findings().await;
        let skipped = mishap::skipped(&self.places(), &self.changes);
        if skipped.is_empty() {
            return;
        }
        self.machine = Machine::Team;
        let findings = alerts::from_doctor(&self.doctor().await, &self.app.group, self.now_ms());
        let confirmation_ms = std::mem::take(&mut self.confirmation_ms);
        let result = self.recipe("group replay GROUP --accept repeats-records", Risk::Harmless).await;
        self.confirmation_ms = confirmation_ms;

        // Each row returns to the first record of a finding, and promises all of them.
        let Some(result) = result else { return };
        let rows = written_moves(&result, &self.app.group);
        for first in skipped.iter().filter(|record| rows.iter().any(|row| record.is_target_of(row))) {
            if let Some(finding) = findings.iter().find(|finding| first.is_named_by(finding)) {
                self.check_repair(finding, "replay");
            }
        }
    }
}
