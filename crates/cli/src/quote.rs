//! Quoting for shells.

use std::ffi::OsString;
use std::fmt::Write as _;

use milepost_admin::TimeError;

use crate::visible::is_hidden;

/// Quotes text for a shell. Control characters are written in ANSI-C quotes, which bash, zsh and ksh support. No shell can pass a NUL, so
/// check names from a cluster with [`can_be_passed`] first.
pub(crate) fn quoted(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:,@+=".contains(letter);
    // zsh replaces `=ls` with the path of that program.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if text.contains(is_hidden) {
        return ansi_quoted(text);
    }
    // In fish, a backslash has a meaning within single quotes too.
    let inner = text.split('\'').map(|part| part.replace('\\', r"'\\'"));
    format!("'{}'", inner.collect::<Vec<_>>().join(r"'\''"))
}

/// Whether a program can get this word as an argument. A shell cuts a word at a NUL, and the rest may be the name of something else.
pub(crate) fn can_be_passed(word: &str) -> bool {
    !word.contains('\0')
}

fn ansi_quoted(text: &str) -> String {
    let mut quoted = "$'".to_owned();
    for letter in text.chars() {
        match letter {
            '\\' => quoted.push_str(r"\\"),
            // A shell without such quotes would end the word at `\'`, and run what follows.
            '\'' => quoted.push_str(r"\047"),
            // Write bytes, because the way in which a shell writes a code point depends on its locale.
            _ if is_hidden(letter) => {
                for byte in letter.encode_utf8(&mut [0; 4]).bytes() {
                    let _ = write!(quoted, "\\{byte:03o}");
                }
            }
            _ => quoted.push(letter),
        }
    }
    quoted.push('\'');
    quoted
}

/// A flag and its value after a space. A value that begins with a dash is joined with `=`, so that it is not parsed as a flag.
pub(crate) fn flag(name: &str, value: &str) -> String {
    let between = if value.starts_with('-') { '=' } else { ' ' };
    format!(" {name}{between}{}", quoted(value))
}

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

/// The words of the command line. `None` if they are not UTF-8, because such a command cannot be printed for pasting, and inside the page.
fn typed() -> Option<Vec<String>> {
    if crate::embedded::is_active() {
        return None;
    }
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

/// A command of this program. `flags` begin with a space. They follow the operands unless an operand would be parsed as a flag.
pub(crate) fn command<'a>(
    name: &str,
    operands: impl IntoIterator<Item = &'a str, IntoIter: Clone>,
    flags: &str,
) -> String {
    let operands = operands.into_iter();
    let words: String = operands.clone().map(|operand| format!(" {}", quoted(operand))).collect();
    if operands.into_iter().any(|operand| operand.starts_with('-')) {
        format!("milepost {name}{flags} --{words}")
    } else {
        format!("milepost {name}{words}{flags}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_for_a_shell_if_necessary() {
        assert_eq!(quoted("a:9092,b:9092"), "a:9092,b:9092");
        assert_eq!(quoted("it's"), "'it'\\''s'");
        assert_eq!(quoted(""), "''");
        assert_eq!([quoted("=ls"), quoted("a=b")], ["'=ls'", "a=b"]);
        assert_eq!([quoted(r"a\'"), quoted("\n'")], [r"'a'\\''\'''", r"$'\012\047'"]);
    }

    #[test]
    fn a_shell_reads_a_quoted_word_unchanged() {
        for word in
            ["it's\n\\n \u{1b}[31m$(no)", "\u{202e}é数\u{9b}", "$(no) `no` $no \"x\"", "\u{7f}7", r"a\'\"]
        {
            let quoted = quoted(word);
            assert!(!quoted.contains(is_hidden), "{quoted:?}");
            let script = format!("printf %s {quoted}");
            let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(printed.stdout).unwrap(), word, "{quoted}");
        }
    }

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

    #[test]
    fn operands_that_look_like_flags_stay_operands() {
        assert_eq!(command("group reset", ["g", "+0"], " --all"), "milepost group reset g +0 --all");
        assert_eq!(command("group reset", ["-g", "+0"], " --all"), "milepost group reset --all -- -g +0");
        assert_eq!(flag("--topic", "a b"), " --topic 'a b'");
        assert_eq!(flag("--topic", "-t:0"), " --topic=-t:0");
    }
}
