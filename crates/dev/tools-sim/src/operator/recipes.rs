//! The commands that the operator chooses, as the guides describe them.

use serde_json::Value;

use super::Fix;
use super::shell::Ran;
use crate::case::Case;
use crate::oracle::alerts::Danger;
use crate::oracle::change::{Origin, is_about_loss};
use crate::oracle::{Symptom, list, text};
use crate::setup::{ClusterKind, pick};

const CONSIDERED_CHANGES: &[&str] = &[
    "reset GROUP @-5m --topic TOPIC --only-back",
    "reset GROUP @-1s --topic TOPIC",
    "reset GROUP 2 --topic TOPIC",
    "reset GROUP +1 --topic TOPIC:0",
    "reset GROUP earliest --topic TOPIC:0",
    "delete-offsets GROUP --topic TOPIC",
    "undelete GROUP",
];

/// What the story knows about a command, and so what milepost may answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Risk {
    /// The command must succeed, and may warn only of a danger that the oracle sees too.
    Harmless,
    /// The command may warn, and must succeed unless that warning needs consent.
    MayWarn,
    /// milepost may also refuse the command.
    MayRefuse,
    /// A member commits an old batch, so milepost may refuse, or say that the written move has not held.
    MayNotHold,
}

impl Case {
    /// Fills in the placeholders `GROUP` and `TOPIC`.
    pub(crate) fn fill_in(&mut self, line: &str) -> String {
        line.replace("GROUP", &self.app.group).replace("TOPIC", self.topic().name())
    }

    /// Runs a command, and returns its JSON if it has made its change.
    pub(crate) async fn recipe(&mut self, command: &str, risk: Risk) -> Option<Value> {
        let mut line = self.fill_in(&format!("milepost {}", command.trim_start_matches("milepost ")));
        let mut plan = self.dry_run(&line).await;
        if let Some(refused) = plan.as_ref().filter(|plan| plan.is_refused_for("needs-begin")) {
            if !self.plan(refused).has_gap() {
                self.fail(Symptom::NeedlessWarning, "needs-begin", refused.last_error());
            }
            line.push_str(" --begin-at earliest");
            plan = self.dry_run(&line).await;
        }
        self.confirm(&line, plan, risk).await
    }

    /// Runs a command whose plan the operator has read, with `--yes`. The operator gives up a change that
    /// needs a consent which the line lacks.
    pub(super) async fn confirm(&mut self, line: &str, plan: Option<Ran>, risk: Risk) -> Option<Value> {
        if let Some(plan) = &plan
            && risk == Risk::Harmless
        {
            self.reject_needless_warnings(plan);
        }
        let offsets_before = self.present_offsets();
        let ran = self.run_confirmed(line, plan.as_ref()).await;
        let name = if ran.has_word("--renew") { "renew" } else { ran.name() }.to_owned();
        let has_planned_warning =
            plan.iter().flat_map(|plan| list(&plan.document["warnings"])).any(is_about_loss);
        if risk == Risk::Harmless && !has_planned_warning {
            self.reject_needless_warnings(&ran);
        }

        self.note_change(&ran, Origin::Recipe, &name, false);
        // The result of a group's deletion has no rows. A clean-up names no group, and so accepts no loss.
        if name == "delete" && ran.exit_code == 0 && !ran.has_word("--unused-for") {
            self.changes.last_mut().expect("the deletion is noted").moves = self.moves_since(offsets_before);
        }
        if ran.exit_code == 0 {
            return Some(ran.document);
        }
        let lacks_consent = ran.is_refused_for("not-accepted") || ran.errors.contains("the undo would skip");
        let is_refusal = lacks_consent
            || (ran.is_refusal(plan.as_ref()) && matches!(risk, Risk::MayRefuse | Risk::MayNotHold));
        let has_not_held = risk == Risk::MayNotHold && ran.exit_code == 6;
        if !is_refusal && !has_not_held && !ran.lacks_right(self.world.setup.cluster) {
            self.care.has_lacked_command |= plan.is_some();
            self.fail(Symptom::RecipeFailed, &name, ran.last_error());
        }
        None
    }

    fn reject_needless_warnings(&mut self, plan: &Ran) {
        for warning in list(&plan.document["warnings"]).iter().filter(|warning| is_about_loss(warning)) {
            if !self.plan(plan).justifies(warning) {
                let subject = format!("{}: {}", plan.name(), text(&warning["code"]));
                self.fail(Symptom::NeedlessWarning, &subject, text(&warning["message"]));
            }
        }
    }

    /// Reads the plan of some change, which the oracle judges, and decides against it.
    pub(crate) async fn consider_change(&mut self) {
        let command = pick(&mut self.rng, CONSIDERED_CHANGES);
        let live = if self.app.is_running() && command.starts_with("reset") { " --live" } else { "" };
        let line = self.fill_in(&format!("milepost group {command}{live}"));
        if let Some(plan) = self.dry_run(&line).await
            && plan.exit_code == 0
        {
            self.reject_needless_warnings(&plan);
        }
    }

    /// Reads the plan of a dangerous command, which must have a warning or a note with this code.
    pub(crate) async fn expect_warning(&mut self, command: &str, code: &str) {
        let line = self.fill_in(&format!("milepost {command}"));
        let plan = self.dry_run(&line).await.expect("the command has a plan");
        if !plan.has_warning(code) {
            self.fail(Symptom::MissingWarning, &format!("{}: {code}", plan.name()), line);
        }
    }

    /// Exports these groups, and returns the command that imports them.
    pub(crate) async fn back_up(&mut self, groups: &str) -> String {
        let line = self.fill_in(&format!("milepost group export {groups}"));
        let export = self.run(&line).await;
        let file = self.world.file(&format!("{}.jsonl", self.app.group));
        std::fs::write(&file, export.output).expect("the folder is writable");
        format!("milepost group import '{file}'")
    }

    /// Follows the guide, with the offset from the consumer's log, unless a fix has passed the record.
    pub(crate) async fn unblock(&mut self, partition: i32, offset: i64) {
        if self.committed_offsets()[partition as usize].is_some_and(|committed| committed > offset) {
            return;
        }
        self.trouble(&[Danger::Skip], "the operator passes the bad record");
        self.recipe(&format!("group peek GROUP --topic TOPIC:{partition}"), Risk::MayWarn).await;
        let can_resend = self.app.has_membership()
            && !self.app.shape.is_compacted
            && self.world.setup.cluster != ClusterKind::Consumer;
        // The operator gives up good records only if they can be sent again.
        let consent = if can_resend { " --accept skips-records" } else { "" };
        // `group skip` is a live move, which cannot reach a consumer without membership.
        let skip = if self.app.has_membership() {
            format!(
                "group skip GROUP --topic TOPIC:{partition} --offset {offset} --begin-at earliest{consent}"
            )
        } else {
            format!("group reset GROUP {} --topic TOPIC:{partition}", offset + 1)
        };
        let Some(result) = self.recipe(&skip, Risk::MayWarn).await else {
            return self.topic().ledger.mend_consumer();
        };

        // The skip may pass the good records before the bad one, but the resend must bring them back.
        self.topic().ledger.owe(0, |record| {
            record.deliveries.is_empty()
                && (can_resend || record.partition != partition || record.offset > offset)
        });
        let Some(resend) = result["resend"].as_str() else { return };

        // A sink reads only its own topic, so the records must go there.
        let line = self.fill_in(resend);
        self.follow(&Fix::parse("skip", &line).expect("the resend is a command")).await;
        self.topic().write_burst(1);
    }

    /// Runs a command that moves the group, with `--live` if the consumers run.
    pub(crate) async fn move_group(&mut self, command: &str, risk: Risk) -> Option<Value> {
        self.stop_consumers_without_membership();
        if !self.app.is_running() {
            return self.recipe(command, risk).await;
        }
        self.recipe(&format!("{command} --live"), risk).await
    }
}
