//! The command line as the user typed it, with a mistake corrected.

use std::ffi::OsString;

use milepost_kafka_admin::{TargetError, TimeError};
use milepost_ops::quote::quoted;

/// Why a time is invalid, and on the next line the typed command with the time that was probably meant.
pub(crate) fn correction(error: &TimeError) -> String {
    let corrected =
        typed().zip(error.correction()).and_then(|(words, (typed, meant))| retyped(&words, typed, meant));
    corrected.map_or_else(|| error.to_string(), |command| format!("{error}\n  {command}"))
}

/// The typed command, with other words in place of one. `None` if that word occurs more than once.
pub(crate) fn typed_with(word: &str, others: &[&str]) -> Option<String> {
    replaced(&typed()?, word, others)
}

/// The words of the command line. `None` if they are not UTF-8, because such a command cannot be printed for pasting.
fn typed() -> Option<Vec<String>> {
    std::env::args_os().skip(1).map(|word| OsString::into_string(word).ok()).collect()
}

fn replaced(words: &[String], word: &str, others: &[&str]) -> Option<String> {
    let mut places = (0..words.len()).filter(|index| words[*index] == word);
    let (place, None) = (places.next()?, places.next()) else { return None };
    let before = words[..place].iter().map(String::as_str);
    let after = words[place + 1..].iter().map(String::as_str);
    Some(line(before.chain(others.iter().copied()).chain(after)))
}

/// These words as a command line of this program.
fn line<'a>(words: impl Iterator<Item = &'a str>) -> String {
    std::iter::once("milepost".to_owned()).chain(words.map(quoted)).collect::<Vec<_>>().join(" ")
}

/// The command with its time corrected: in the word that has the time after an `@`, else in the value of a flag. `None` if several
/// words match, because a group may have the same name.
fn retyped(words: &[String], typed: &str, meant: &str) -> Option<String> {
    let before = |index: usize| words[index].strip_suffix(typed);
    let is_marked = |index: &usize| {
        before(*index).is_some_and(|before| {
            before == "@"
                || (before.ends_with('@') && (before.starts_with('-') || before.starts_with("position")))
        })
    };
    let is_value = |index: &usize| {
        let is_behind_flag = *index > 0 && words[index - 1].starts_with('-');
        before(*index).is_some_and(|before| match before {
            "" => is_behind_flag,
            _ => before.starts_with('-') && before.ends_with('='),
        })
    };
    let mut places: Vec<usize> = (0..words.len()).filter(is_marked).collect();
    if places.is_empty() {
        places = (0..words.len()).filter(is_value).collect();
    }
    let [place] = places.as_slice() else { return None };
    let corrected = format!("{}{meant}", before(*place)?);
    let words = words.iter().enumerate();
    Some(line(words.map(|(index, word)| if index == *place { corrected.as_str() } else { word.as_str() })))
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
