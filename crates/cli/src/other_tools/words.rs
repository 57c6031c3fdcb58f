//! Splits a command line into flags with their values, and other words. This module does no I/O.

use clap::{Arg, Command};

use super::table::FLAG_ALIASES;

/// A word of the command line.
#[derive(Clone, Debug)]
pub(super) enum Word {
    Plain(String),
    Flag { name: String, value: Option<String> },
}

impl Word {
    pub(super) fn is_plain(&self) -> bool {
        matches!(self, Self::Plain(_))
    }

    /// Whether the word is a flag with one of these names.
    pub(super) fn is_flag(&self, names: &[&str]) -> bool {
        matches!(self, Self::Flag { name, .. } if names.contains(&name.as_str()))
    }
}

/// Separates flags, their values and operands.
pub(super) fn words(root: &Command, typed: &[String]) -> Vec<Word> {
    let mut words = Vec::new();
    let mut rest = typed.iter().peekable();
    while let Some(word) = rest.next() {
        if word == "--" {
            words.extend(rest.by_ref().cloned().map(Word::Plain));
        } else if !is_flag(word) {
            words.push(Word::Plain(word.clone()));
        } else if let Some((name, value)) = word.split_once('=').filter(|(name, _)| name.starts_with("--")) {
            words.push(Word::Flag { name: name.to_owned(), value: Some(value.to_owned()) });
        } else {
            let value =
                if takes_value(root, word) { rest.next_if(|next| !is_flag(next)).cloned() } else { None };
            words.push(Word::Flag { name: word.clone(), value });
        }
    }
    words
}

/// Whether a word is a flag. A negative number is none, nor is a single dash.
fn is_flag(word: &str) -> bool {
    word.len() > 1 && word.starts_with('-') && !word[1..].starts_with(|letter: char| letter.is_ascii_digit())
}

/// Whether the flag takes a value, in milepost or in another tool.
fn takes_value(command: &Command, flag: &str) -> bool {
    let alias = FLAG_ALIASES.iter().find(|alias| alias.names.contains(&flag));
    alias.is_some_and(|alias| alias.becomes.takes_value()) || takes_value_in_milepost(command, flag)
}

fn takes_value_in_milepost(command: &Command, flag: &str) -> bool {
    own_flag(command, flag).is_some_and(|arg| arg.get_action().takes_values())
        || command.get_subcommands().any(|subcommand| takes_value_in_milepost(subcommand, flag))
}

/// A command's own flag of this name.
pub(super) fn own_flag<'a>(command: &'a Command, flag: &str) -> Option<&'a Arg> {
    let has_this_name = |arg: &&Arg| match flag.strip_prefix("--") {
        Some(long) => arg.get_long() == Some(long),
        None => {
            arg.get_short().is_some_and(|short| flag.strip_prefix('-') == Some(short.to_string().as_str()))
        }
    };
    command.get_arguments().find(has_this_name)
}
