//! The commands that the operator chooses, as the guides describe them.

use serde_json::Value;

use crate::case::Case;
use crate::oracle::change::{Origin, is_about_loss};
use crate::oracle::{Symptom, list, text};

/// What the story knows about a command, and so what milepost may answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Risk {
    /// It endangers no record, so it must succeed with `--strict`.
    Harmless,
    /// It must succeed with `--yes`, and may warn.
    MayWarn,
    /// milepost may also refuse it.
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
        let strict = if risk == Risk::Harmless { " --strict" } else { "" };
        let mut ran = self.run_confirmed(&format!("{line}{strict}")).await;
        let name = if ran.has_word("--renew") { "renew" } else { ran.name() }.to_owned();

        let objection = list(&ran.document["warnings"]).iter().find(|warning| is_about_loss(warning));
        if let Some(warning) = objection
            && risk == Risk::Harmless
        {
            let subject = format!("{name}: {}", text(&warning["code"]));
            self.fail(Symptom::StrictRefused, &subject, text(&warning["message"]));
            // `--strict` also fails a change that gets its warning only after the write.
            if ran.document["stage"] == "written" {
                self.note_change(&ran, Origin::Recipe, &name, false);
                return Some(ran.document);
            }
            ran = self.run_confirmed(&line).await;
        }

        self.note_change(&ran, Origin::Recipe, &name, false);
        if ran.exit_code == 0 {
            return Some(ran.document);
        }
        let is_refusal = ran.exit_code == 1 && risk == Risk::MayRefuse;
        if !is_refusal && !ran.lacks_right(self.world.setup.cluster) {
            self.fail(Symptom::RecipeFailed, &name, ran.last_error());
        }
        None
    }

    /// Runs a command that moves the group, with `--live` if the consumers run.
    pub(crate) async fn move_group(&mut self, command: &str, risk: Risk) -> Option<Value> {
        if !self.app.is_running() {
            return self.recipe(command, risk).await;
        }
        self.recipe(&format!("{command} --live"), risk).await
    }
}
