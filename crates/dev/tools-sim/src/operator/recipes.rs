//! The commands that the operator chooses, as the guides describe them.

use serde_json::Value;

use crate::case::Case;
use crate::oracle::change::{Origin, is_about_loss, written_moves};
use crate::oracle::{Symptom, list, text};

/// What the story knows about a command, and so what milepost may answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Risk {
    /// The command endangers no record, so it must succeed with `--strict`.
    Harmless,
    /// The command must succeed with `--yes`, and may warn.
    MayWarn,
    /// milepost may also refuse the command.
    MayRefuse,
}

impl Case {
    /// Fills in the placeholders `GROUP` and `TOPIC`.
    pub(crate) fn fill_in(&mut self, line: &str) -> String {
        line.replace("GROUP", &self.app.group).replace("TOPIC", self.topic().name())
    }

    /// Runs a command, and returns its JSON if it has made its change.
    pub(crate) async fn recipe(&mut self, command: &str, risk: Risk) -> Option<Value> {
        let line = self.fill_in(&format!("milepost {}", command.trim_start_matches("milepost ")));
        let plan = self.dry_run(&line).await;
        let strict = if plan.is_some() { " --strict" } else { "" };
        let mut ran = self.run_confirmed(&format!("{line}{strict}"), plan.as_ref()).await;
        let name = if ran.has_word("--renew") { "renew" } else { ran.name() }.to_owned();

        let objection = list(&ran.document["warnings"]).iter().find(|warning| is_about_loss(warning));
        if let Some(warning) = objection
            && risk == Risk::Harmless
        {
            let subject = format!("{name}: {}", text(&warning["code"]));
            self.fail(Symptom::StrictRefused, &subject, text(&warning["message"]));
        }

        let has_objected = objection.is_some() && ran.exit_code == 1;
        let has_written = !written_moves(&ran.document, &self.app.group).is_empty();
        let mut refused = None;
        if has_objected && !has_written {
            refused = Some(ran);
            ran = self.run_confirmed(&line, plan.as_ref()).await;
        }

        self.note_change(&ran, refused.as_ref(), Origin::Recipe, &name, false);
        // `--strict` also fails a change that gets its warning only after the write.
        if ran.exit_code == 0 || (has_objected && has_written) {
            return Some(ran.document);
        }
        let is_refusal = ran.is_refusal(plan.as_ref()) && risk == Risk::MayRefuse;
        if !is_refusal && !ran.lacks_right(self.world.setup.cluster) {
            self.fail(Symptom::RecipeFailed, &name, ran.last_error());
        }
        None
    }

    /// Runs the guide's undo. If polls leave the event in doubt, milepost may ask the operator to name it.
    pub(crate) async fn undo(&mut self, risk: Risk) -> Option<Value> {
        let result = self.move_group("group undo GROUP", risk).await;
        if result.is_some() || risk != Risk::MayRefuse {
            return result;
        }

        let offer = self.last_errors.split("--event ").nth(1).unwrap_or_default();
        let event: String = offer.chars().take_while(char::is_ascii_hexdigit).collect();
        if event.is_empty() {
            self.fail(
                Symptom::RecipeFailed,
                "undo",
                format!("it offers no event: {}", self.last_errors.lines().last().unwrap_or_default()),
            );
            return None;
        }
        self.move_group(&format!("group undo GROUP --event {event}"), Risk::MayWarn).await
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
