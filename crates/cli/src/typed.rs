//! The command line as the user typed it, with a mistake corrected.

use std::ffi::OsString;
use std::fmt;

use clap::Parser as _;
use milepost_kafka_admin::{TargetError, TimeError};
use milepost_ops::quote::quoted;

use crate::{Arguments, host};

/// Why a time is invalid, and on the next line the typed command with the time that was probably meant.
pub(crate) fn correction(error: &TimeError) -> String {
    if let Some(words) = typed()
        && let Some((typed, meant)) = error.correction()
        && let Some(command) = retyped(&words, typed, meant)
    {
        return format!("{error}\n  {command}");
    }
    error.to_string()
}

/// The typed command, with other words in place of one. `None` if that word occurs more than once.
pub(crate) fn typed_with(word: &str, others: &[&str]) -> Option<String> {
    replaced(&typed()?, word, others)
}

/// The typed command, to which a remedy is applied.
#[derive(Clone)]
pub(crate) struct TypedCommand {
    /// The words before `--`.
    words: Vec<String>,
    /// The other words, with `--`.
    operands: Vec<String>,
}

impl TypedCommand {
    /// Returns `None` if the command cannot be printed for pasting.
    pub(crate) fn new() -> Option<Self> {
        let mut words = typed()?;
        let operands = words.split_off(words.iter().position(|word| word == "--").unwrap_or(words.len()));
        Some(Self { words, operands })
    }

    /// Adds flags and their values.
    pub(crate) fn with(mut self, flags: &[&str]) -> Self {
        self.words.extend(flags.iter().map(|&flag| flag.to_owned()));
        self
    }

    /// Adds flags, unless the command has them already, or does not take them.
    pub(crate) fn with_if_valid(self, flags: &[&str]) -> Self {
        let longer = self.clone().with(flags);
        if longer.is_valid() { longer } else { self }
    }

    /// Removes a flag that has no value.
    pub(crate) fn without(mut self, flag: &str) -> Self {
        self.words.retain(|word| word != flag);
        self
    }

    /// Removes a flag together with its value.
    pub(crate) fn without_value_of(mut self, flag: &str) -> Self {
        if let Some(index) = self.words.iter().position(|word| word == flag) {
            self.words.drain(index..self.words.len().min(index + 2));
        }
        self.words.retain(|word| word.split_once('=').is_none_or(|(name, _)| name != flag));
        self
    }

    /// Turns a subcommand into another one.
    pub(crate) fn with_verb(mut self, old: &str, new: &str) -> Self {
        if let Some(verb) = self.words.iter_mut().find(|word| *word == old) {
            new.clone_into(verb);
        }
        self
    }

    /// Whether the program would accept these words.
    pub(crate) fn is_valid(&self) -> bool {
        Arguments::try_parse_from(std::iter::once("milepost").chain(self.all_words())).is_ok()
    }

    fn all_words(&self) -> impl Iterator<Item = &str> {
        self.words.iter().chain(&self.operands).map(String::as_str)
    }
}

impl fmt::Display for TypedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&line(self.all_words()))
    }
}

/// The words of the command line. `None` if they are not UTF-8, because such a command cannot be printed for
/// pasting.
fn typed() -> Option<Vec<String>> {
    host::arguments().into_iter().skip(1).map(|word| OsString::into_string(word).ok()).collect()
}

fn replaced(words: &[String], word: &str, others: &[&str]) -> Option<String> {
    let places: Vec<usize> = (0..words.len()).filter(|index| words[*index] == word).collect();
    let [place] = places[..] else { return None };
    let before = words[..place].iter().map(String::as_str);
    let after = words[place + 1..].iter().map(String::as_str);
    Some(line(before.chain(others.iter().copied()).chain(after)))
}

/// These words as a command line of this program.
fn line<'a>(words: impl Iterator<Item = &'a str>) -> String {
    std::iter::once("milepost".to_owned()).chain(words.map(quoted)).collect::<Vec<_>>().join(" ")
}

/// Returns the command line with the time `typed` replaced by `meant`.
///
/// The time is looked for after an `@`, and otherwise in the value of a flag. The result is `None` if several
/// words match, because a group may have the same name.
fn retyped(words: &[String], typed: &str, meant: &str) -> Option<String> {
    let mut after_at_sign = Vec::new();
    let mut flag_values = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let Some(prefix) = word.strip_suffix(typed) else { continue };

        // These forms are `@TIME`, `--flag=@TIME` and `position@TIME`.
        if prefix == "@"
            || (prefix.ends_with('@') && (prefix.starts_with('-') || prefix.starts_with("position")))
        {
            after_at_sign.push((index, prefix));
        }
        // These forms are `--flag TIME` and `--flag=TIME`.
        let follows_flag = index > 0 && words[index - 1].starts_with('-');
        if (prefix.is_empty() && follows_flag) || (prefix.starts_with('-') && prefix.ends_with('=')) {
            flag_values.push((index, prefix));
        }
    }

    let matches = if after_at_sign.is_empty() { flag_values } else { after_at_sign };
    let [(index, prefix)] = matches[..] else { return None };
    let mut corrected = words.to_vec();
    corrected[index] = format!("{prefix}{meant}");
    Some(line(corrected.iter().map(String::as_str)))
}

/// Why a target is invalid, with the corrected command if it is known.
pub(crate) fn corrected_target(error: &TargetError) -> String {
    match error {
        TargetError::Time(time) => correction(time),
        TargetError::Unmarked(time) => match typed_with(time, &[&format!("@{time}")]) {
            Some(command) => format!("{error}\n  {command}"),
            None => error.to_string(),
        },
        TargetError::Unreadable(_) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_repeated_with_one_corrected_word() {
        let retyped = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            retyped(&words, "2026-01-31", "2026-01-31T00:00:00Z")
        };
        assert_eq!(
            retyped("group reset g @2026-01-31 --all").unwrap(),
            "milepost group reset g @2026-01-31T00:00:00Z --all"
        );
        assert_eq!(
            retyped("consume t --from=@2026-01-31").unwrap(),
            "milepost consume t --from=@2026-01-31T00:00:00Z"
        );
        assert_eq!(
            retyped("offsets history --group g --at 2026-01-31").unwrap(),
            "milepost offsets history --group g --at 2026-01-31T00:00:00Z"
        );
        assert_eq!(retyped("group describe g-2026-01-31"), None);
        // A group with the same name is not changed.
        assert_eq!(
            retyped("group reset 2026-01-31 @2026-01-31 --all").unwrap(),
            "milepost group reset 2026-01-31 @2026-01-31T00:00:00Z --all"
        );
        assert_eq!(
            retyped("group reset x@2026-01-31 @2026-01-31 --all").unwrap(),
            "milepost group reset x@2026-01-31 @2026-01-31T00:00:00Z --all"
        );
        assert_eq!(retyped("group reset @2026-01-31 @2026-01-31 --all"), None);
        assert_eq!(retyped("offsets history --group 2026-01-31 --at 2026-01-31"), None);
    }

    #[test]
    fn a_command_is_repeated_with_one_word_replaced() {
        let words = ["group", "reset", "a b", "-1h", "--topic", "t"].map(str::to_owned);
        assert_eq!(replaced(&words, "-1h", &["@-1h"]).unwrap(), "milepost group reset 'a b' @-1h --topic t");
        let with_target = replaced(&words[..3], "a b", &["a b", "earliest"]);
        assert_eq!(with_target.unwrap(), "milepost group reset 'a b' earliest");
        assert_eq!(replaced(&["t", "t"].map(str::to_owned), "t", &["u"]), None);
    }
}
