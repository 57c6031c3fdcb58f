//! The flag with which a script consents to a warning, and the book's table of codes.

use clap::Args;
use milepost_ops::{Code, Error, Remark};

use crate::cluster_flags::SAFETY_HEADING;
use crate::failure::Failure;
use crate::other_tools;

/// The flag `--accept`.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct AcceptFlags {
    /// Go on in spite of the warnings with these codes
    ///
    /// Without a person who confirms it, milepost refuses a change that causes a loss which its arguments do
    /// not name, will be overwritten, or has a selection that looks mistaken. The refusal prints the command
    /// with this flag.
    #[arg(long, value_name = "CODE", value_delimiter = ',', help_heading = SAFETY_HEADING, hide_short_help = true)]
    pub(crate) accept: Vec<Code>,
}

impl AcceptFlags {
    /// Whether the command may go on after a warning with this code. Kafka's tools ask for no consent.
    pub(crate) fn has(&self, code: Code) -> bool {
        self.accept.contains(&code) || other_tools::is_kafkas_tool()
    }

    /// Refuses a change with a warning of this code, unless that is accepted.
    pub(crate) fn require(&self, code: Code) -> Result<(), Failure> {
        let missing = if self.has(code) { None } else { Some(code) };
        match Remark::not_accepted(missing) {
            Some(refusal) => Err(Error::Refused(refusal).into()),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use milepost_ops::Effect;

    use super::*;
    use crate::generated;

    const INTRODUCTION: &str = "\
# Codes of warnings and refusals

Each warning and refusal of [a change](groups-move.md#warnings) has a code, which [JSON](../json.md#every-plan) shows and `--accept` takes.

<!-- A test generates this page from src/codes.rs in the crate ops. To update it:
     UPDATE_DOCS=1 cargo test -p milepost-cli --lib consent -->
";

    #[test]
    fn the_book_has_the_table_of_codes() {
        let mut page = INTRODUCTION.to_owned();
        for (effect, heading, text) in [
            (
                Effect::Consent,
                "Warnings that need consent",
                "Confirm the plan at a terminal, or add `--accept CODE` to `--yes`. If such a warning comes only after the write, and `--accept` does not name it, \
                 the command exits with 6.",
            ),
            (Effect::Refusal, "Refusals", "The command changes nothing, and exits with 1."),
            (Effect::Note, "Notes", "The change goes on, and you need do nothing."),
        ] {
            page += &format!("\n## {heading}\n\n{text}\n\n| code | meaning |\n| --- | --- |\n");
            for code in Code::ALL.iter().filter(|code| code.effect() == effect) {
                page += &format!("| `{}` | {} |\n", code.name(), code.meaning());
            }
        }
        generated::check("cli/codes.md", &page);
    }
}
