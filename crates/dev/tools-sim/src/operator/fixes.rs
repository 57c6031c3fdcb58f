//! Follows the commands that findings, alerts and results print: at once, late, or twice.

use serde_json::Value;

use super::shell::COMMAND_MS_MAX;
use super::{Machine, lag_limit_flag};
use crate::case::Case;
use crate::oracle::alerts::Alert;
use crate::oracle::change::{Origin, planned_moves, written_moves};
use crate::oracle::{Symptom, alerts, list, mishap, text};
use crate::setup::CHECK_INTERVAL_MS;

/// One fix may uncover the need for another, but not without end.
const ADVICE_ROUNDS_MAX: usize = 4;

#[derive(Clone)]
pub(crate) struct Fix {
    /// The rule or command that has printed it.
    pub(crate) source: String,
    line: String,
    /// Nobody has asked for a move of this group.
    must_stay: bool,
    /// The consumers have started since milepost chose it, so a refusal is right.
    is_outdated: bool,
    /// The finding that the command is to repair.
    finding: Option<Alert>,
}

impl Fix {
    pub(crate) fn without_move(self) -> Self {
        Self { must_stay: true, ..self }
    }

    fn for_finding(finding: &Alert) -> Option<Self> {
        let fix = Self::parse(&finding.rule, &finding.fix)?;
        Some(Self { finding: Some(finding.clone()), ..fix })
    }

    /// Returns `None` for advice in words. The rewind of new partitions is a choice that only a story makes.
    pub(crate) fn parse(source: &str, advice: &str) -> Option<Self> {
        let is_command = advice.starts_with("milepost ") && source != alerts::NEW_PARTITIONS;
        is_command.then(|| Self {
            source: source.to_owned(),
            line: advice.to_owned(),
            must_stay: false,
            is_outdated: false,
            finding: None,
        })
    }
}

impl Case {
    /// Runs `doctor`, and judges its warnings about the group.
    pub(crate) async fn doctor(&mut self) -> Value {
        let may_be_gone = !(self.app.is_running() && self.app.has_membership())
            && self.committed_offsets().iter().all(Option::is_none);
        let group = if may_be_gone { "" } else { &self.app.group };
        let ran = self.run(&format!("milepost doctor {group} {} --format json", lag_limit_flag())).await;
        if !ran.document["findings"].is_array() {
            self.fail(Symptom::RecipeFailed, "doctor", ran.last_error());
        }
        for rule in alerts::checks_off(&ran.document) {
            let cluster = self.world.setup.cluster;
            // The recorder's folder is on the team's machine, and a restricted cluster tells nothing of the
            // past.
            let lacks_past = self.machine == Machine::Laptop && cluster.is_restricted();
            let needs_past = matches!(rule, "skipped-records" | "lost-offsets" | "near-expiry");
            if alerts::must_be_on(rule, cluster) && !(lacks_past && needs_past) {
                self.fail(Symptom::LateAlert, &format!("{rule} must be on"), "doctor lists it in checks_off");
            }
        }
        let warnings = alerts::from_doctor(&ran.document, &self.app.group, self.now_ms());
        self.fail_all(self.evidence().false_warnings(&warnings));
        ran.document
    }

    /// The commands that `doctor` prints for the group, also in notices.
    pub(crate) async fn fixes_from_doctor(&mut self) -> Vec<Fix> {
        let group = self.app.group.clone();
        let document = self.doctor().await;

        // Another machine lacks what the watcher has learned about the reader.
        let warnings = alerts::from_doctor(&document, &group, self.now_ms());
        if let Some(danger) = self.announced.take()
            && self.machine == Machine::Team
            && !warnings
                .iter()
                .any(|warning| danger.rules(self.app.has_membership()).contains(&warning.rule.as_str()))
        {
            self.fail(Symptom::LateAlert, &format!("doctor: {danger:?}"), "only the webhook has warned");
        }

        let mut fixes = Vec::new();
        for finding in list(&document["findings"]).iter().filter(|finding| finding["group"] == group) {
            let rule = text(&finding["rule"]);
            fixes.extend(Fix::parse(rule, text(&finding["read"])));
            if finding["is_command"] == true && rule != "uncertain-start" {
                let line = text(&finding["fix"]);
                match Fix::for_finding(&Alert::from_finding(finding, self.now_ms())) {
                    Some(fix) => fixes.push(fix),
                    None => self.fail(Symptom::FixFailed, rule, format!("no command of milepost: {line}")),
                }
            }
        }
        // A laptop may report a skip that the team has accepted, and the operator knows that.
        fixes.retain(|fix| self.machine == Machine::Team || fix.source != "skipped-records");
        fixes
    }

    /// Returns whether any fix of `doctor` has made a change.
    pub(crate) async fn follow_doctor(&mut self) -> bool {
        let fixes = self.fixes_from_doctor().await;
        self.follow_all(fixes).await
    }

    /// Follows the open alerts, or `doctor`. Returns whether any command has done more than a renewal.
    pub(crate) async fn follow_advice(&mut self) -> bool {
        let open = alerts::open(&self.alerts());
        let mut fixes = Vec::new();
        if open.is_empty() || self.rng.bool() {
            fixes = self.fixes_from_doctor().await;
        } else {
            for alert in open {
                fixes.extend(Fix::parse(&alert.rule, &alert.read));
                let is_outdated = alert.time_ms < self.started_ms + CHECK_INTERVAL_MS;
                fixes.extend(Fix::for_finding(&alert).map(|fix| Fix { is_outdated, ..fix }));
            }
        }

        let is_late = self.rng.u8(..3) == 0;
        if is_late {
            self.wait_minutes(1..=3).await;
        }
        let changes_before = self.changes.len();
        self.follow_all(fixes).await;
        self.changes[changes_before..].iter().any(|change| !change.must_stay)
    }

    /// Follows `doctor` on the watcher's machine until it has no more changes to advise.
    pub(crate) async fn follow_all_advice(&mut self) {
        self.machine = Machine::Team;
        for _ in 0..ADVICE_ROUNDS_MAX {
            self.avoid_outages(COMMAND_MS_MAX).await;
            if !self.follow_doctor().await || self.has_harm() {
                return;
            }
            self.wait_seconds(15..=30).await;
        }
        self.fail(Symptom::FixFailed, "doctor", "its fixes do not end its findings");
    }

    /// Returns whether any of the commands has made a change.
    pub(crate) async fn follow_all(&mut self, fixes: Vec<Fix>) -> bool {
        let changes_before = self.changes.len();
        for (index, fix) in fixes.iter().enumerate() {
            // The findings of several partitions can have the same command.
            if fixes[..index].iter().all(|earlier| earlier.line != fix.line) {
                self.follow(fix).await;
            }
        }
        self.changes.len() > changes_before
    }

    pub(crate) async fn follow(&mut self, fix: &Fix) {
        let plan = self.dry_run(&fix.line).await;
        let ran = self.run_confirmed(&fix.line, plan.as_ref()).await;
        let subject = format!("{}: {}", fix.source, ran.name());
        self.note_change(&ran, Origin::Fix, &subject, fix.must_stay);
        let is_right_refusal =
            ran.is_refusal(plan.as_ref()) && fix.is_outdated && ran.errors.contains("--live");
        if ran.exit_code != 0 && !is_right_refusal && !ran.lacks_right(self.world.setup.cluster) {
            self.care.has_lacked_command |= plan.is_some();
            self.fail(Symptom::FixFailed, &subject, ran.last_error());
        }

        if ran.exit_code == 0
            && let Some(finding) = &fix.finding
        {
            self.check_repair(finding, &subject);
        }

        let has_written = !written_moves(&ran.document, &self.app.group).is_empty();
        if has_written && !fix.must_stay {
            self.fixes_to_repeat.push(fix.clone());
        }
    }

    /// A command that has succeeded has taken the group back to each skipped record of its finding.
    pub(super) fn check_repair(&mut self, finding: &Alert, subject: &str) {
        let skipped = mishap::skipped(&self.places(), &self.changes);
        if let Some(left) = skipped.iter().find(|record| record.is_named_by(finding)) {
            self.fail(Symptom::FalseSuccess, subject, format!("{left:?} stays unread"));
        }
    }

    /// A second person runs the same commands, after the group has read on.
    pub(crate) async fn repeat_fixes(&mut self) {
        self.wait_minutes(1..=2).await;
        for fix in std::mem::take(&mut self.fixes_to_repeat) {
            self.avoid_outages(COMMAND_MS_MAX).await;
            if !fix.line.contains("--live") && self.app.is_running() {
                self.stop();
            }
            let plan = self.dry_run(&fix.line).await;
            let ran = self.run_confirmed(&fix.line, plan.as_ref()).await;
            let subject = format!("{}: {}", fix.source, ran.name());
            self.note_change(&ran, Origin::Fix, &subject, false);

            // Some guards stop only a script, so a plan that a person could confirm counts as a move too.
            let mut moves = written_moves(&ran.document, &self.app.group);
            if let Some(plan) = plan.filter(|plan| plan.exit_code == 0) {
                moves.extend(planned_moves(&plan.document, &self.app.group));
            }

            // A refusal does nothing too. Only an undo that was already done must also succeed.
            if moves.iter().any(|row| row.old != row.new) {
                self.fail(Symptom::NeedlessMove, &format!("{subject} again"), &fix.line);
            } else if ran.exit_code > 1 || (ran.exit_code == 1 && ran.name() == "undo") {
                self.fail(Symptom::FixFailed, &format!("{subject} again"), ran.last_error());
            }
        }
    }
}
