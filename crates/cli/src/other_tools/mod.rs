//! Understands the command lines of other tools: Kafka's scripts, kcat, rpk, kcl and kafkactl.
//!
//! Flags before the command, and flags with the names of other tools, just work. Commands of other tools are
//! translated: if the command only reads, it runs; if it changes something, the user sees the milepost
//! command. If the program has the name of one of Kafka's tools, such as `kafka-topics.sh`, it runs all
//! commands of that tool.

mod ambiguity;
mod guesses;
mod rewrite;
mod table;
mod values;
mod words;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use clap::error::{ContextKind, ContextValue};

use crate::exit_code;
use crate::failure::{say, say_above};
use crate::short_help;
use rewrite::{Rewritten, Trust};

/// The name of one of Kafka's tools, if the program was called by it: a link with this name runs like the
/// tool.
fn name_of_tool(program: Option<&OsString>) -> Option<String> {
    let name = Path::new(program?).file_name()?.to_str()?;
    name.starts_with("kafka-").then(|| name.to_owned())
}

/// Whether the program runs under the name of one of Kafka's tools, and so must behave as that does.
pub(crate) fn is_kafkas_tool() -> bool {
    name_of_tool(crate::host::arguments().first()).is_some()
}

/// Parses the command line of one of Kafka's tools.
fn parse_like_kafka<A: Parser>(tool: &str, typed: &[OsString]) -> Result<A, ExitCode> {
    let arguments = typed.iter().skip(1).map(|word| word.to_string_lossy().into_owned());
    let words: Vec<String> = std::iter::once(tool.to_owned()).chain(arguments).collect();
    if words.iter().any(|word| word == "--version") {
        return Ok(parse_from::<A>(&["milepost", "--version"]).unwrap_or_else(|version| version.exit()));
    }
    // Here a translated command runs even if it changes something, so it must be a command of the tool.
    match rewrite::rewrite(A::command(), &words).filter(|rewritten| !rewritten.is_guess) {
        Some(rewritten) if rewritten.trust == Trust::Incomplete => {
            Err(show_command("something is missing. Replace the words in capitals", &rewritten))
        }
        Some(rewritten) => Ok(parse_from::<A>(&rewritten.like_kafka().arguments())
            .unwrap_or_else(|refused| without_dangerous_tip(refused).exit())),
        None => {
            let unknown = "milepost does not understand this command of Kafka's tool; see milepost --help";
            let advice = rewrite::elsewhere(&words).or_else(|| rewrite::hint(A::command(), &words));
            say(advice.unwrap_or(unknown));
            Err(exit_code::bad_configuration())
        }
    }
}

/// Parses the command line. Exits if it is invalid.
///
/// # Errors
/// The exit code, if the user has to run another command.
pub(crate) fn parse<A: Parser>() -> Result<A, ExitCode> {
    let typed: Vec<OsString> = std::env::args_os().collect();
    if let Some(tool) = name_of_tool(typed.first()) {
        return parse_like_kafka(&tool, &typed);
    }
    let refused = match parse_from::<A>(&typed) {
        Ok(arguments) => return Ok(arguments),
        Err(refused) => without_dangerous_tip(refused),
    };
    if !refused.use_stderr() {
        // clap reports `--help` and `--version` as errors too.
        refused.exit();
    }

    // The command line is not one of ours. It may be a known mistake, or the command of another tool.
    let words: Option<Vec<String>> = typed.into_iter().skip(1).map(|word| word.into_string().ok()).collect();
    let words = words.unwrap_or_default();
    if let Some(hint) = rewrite::hint(A::command(), &words) {
        say(hint);
        return Err(exit_code::bad_configuration());
    }
    let Some(rewritten) = rewrite::rewrite(A::command(), &words) else {
        let tool =
            words.first().filter(|word| word.starts_with("kafka-") || table::TOOLS.contains(&word.as_str()));
        if let Some(advice) = rewrite::elsewhere(&words) {
            say(advice);
        } else if let Some(tool) = tool {
            say(&format!("milepost cannot translate this command of {tool}; see milepost --help"));
        } else {
            refused.exit();
        }
        return Err(exit_code::bad_configuration());
    };
    if rewritten.trust == Trust::Incomplete {
        return Err(show_command(
            "to do this with milepost, replace the words in capitals and run",
            &rewritten,
        ));
    }
    let arguments = parse_from::<A>(&rewritten.arguments())
        .unwrap_or_else(|refused| without_dangerous_tip(refused).exit());
    match rewritten.trust {
        Trust::Same => Ok(arguments),
        Trust::Reads => {
            say(&format!("running instead: {}", rewritten.command()));
            Ok(arguments)
        }
        Trust::Changes | Trust::Incomplete => {
            Err(show_command("nothing was changed. To do this with milepost, run", &rewritten))
        }
    }
}

/// As `A::try_parse_from`, with our short help.
fn parse_from<A: Parser>(words: &[impl AsRef<OsStr>]) -> Result<A, clap::Error> {
    let matches = short_help::apply(A::command()).try_get_matches_from(words)?;
    A::from_arg_matches(&matches).map_err(|error| error.format(&mut A::command()))
}

/// Removes clap's tip to put `--` before an unknown flag. Following it would run the command:
/// `topic delete t -- --dry` deletes the topic `t`.
fn without_dangerous_tip(mut refused: clap::Error) -> clap::Error {
    if let Some(ContextValue::StyledStrs(mut tips)) = refused.remove(ContextKind::Suggested) {
        tips.retain(|tip| !tip.to_string().starts_with("to pass '"));
        if !tips.is_empty() {
            refused.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
    }
    refused
}

/// Shows a command for the user to run.
fn show_command(above: &str, rewritten: &Rewritten) -> ExitCode {
    say_above(&format!("{above}:"), &format!("  {}", rewritten.command()));
    exit_code::bad_configuration()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Arguments;

    #[test]
    fn no_tip_turns_an_unknown_flag_into_an_operand() {
        let shown = |words: &str| {
            let refused = Arguments::try_parse_from(words.split(' ')).unwrap_err();
            without_dangerous_tip(refused).to_string()
        };
        let unknown = shown("milepost topic delete t --nonsense --yes");
        assert!(unknown.contains("'--nonsense'") && !unknown.contains("tip:"), "{unknown}");
        let mistyped = shown("milepost topic delete t --forma json");
        assert!(mistyped.contains("'--format'") && !mistyped.contains("to pass"), "{mistyped}");
    }
}
