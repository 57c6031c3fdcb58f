//! Words that mean one thing in another tool, and another in milepost. This module does no I/O.

use super::table::READING;
use super::words::Word;

pub(super) const FIXED_KEY: &str = "milepost has no flag for one key of all records; begin each line with KEY: \
                                    and run milepost produce TOPIC --key-separator :";
pub(super) const OFFSETS_OR_GROUP: &str = "\"offsets\" could be the name of a group; to change a group's \
                                           offsets, see milepost group reset -h or milepost group delete-offsets -h";
pub(super) const TIMEOUT_UNIT: &str = "--timeout counts milliseconds in Kafka's tools, and seconds in milepost; \
                                       leave it out, or give a unit, as in --timeout 5s";

/// The flags that choose the action of `kafka-consumer-groups`.
const KAFKAS_ACTIONS: &[&str] = &["--list", "--describe", "--delete", "--delete-offsets", "--reset-offsets"];

/// Returns a hint if the translation of `line` into our command `path` with these arguments is not certain.
pub(super) fn hint(line: &[Word], path: &str, arguments: &[Word]) -> Option<&'static str> {
    // In other producers, `-k` is the key of all records. In milepost it is a separator.
    if path == "produce" && arguments.iter().any(|word| word.is_flag(&["-k", "--key"])) {
        return Some(FIXED_KEY);
    }

    let is_about_groups = path.starts_with("group ");
    if is_about_groups && !READING.contains(&path) && first_plain(arguments) == Some("offsets") {
        return Some(OFFSETS_OR_GROUP);
    }

    // Kafka's flags without the name of its tool leave the unit open.
    let has_only_kafkas_flags =
        !is_kafkas_tool_for_groups(line) && line.iter().any(|word| word.is_flag(KAFKAS_ACTIONS));
    if is_about_groups
        && has_only_kafkas_flags
        && arguments.iter().any(|word| timeout_without_unit(word).is_some())
    {
        return Some(TIMEOUT_UNIT);
    }
    None
}

pub(super) fn is_kafkas_tool_for_groups(line: &[Word]) -> bool {
    first_plain(line).is_some_and(|name| name.trim_end_matches(".sh") == "kafka-consumer-groups")
}

/// Converts a `--timeout` that counts milliseconds.
pub(super) fn convert_timeout_to_seconds(arguments: &mut [Word]) {
    for word in arguments {
        if let Some(timeout_ms) = timeout_without_unit(word) {
            let seconds = timeout_ms as f64 / 1000.0;
            *word = Word::Flag { name: "--timeout".to_owned(), value: Some(seconds.to_string()) };
        }
    }
}

fn timeout_without_unit(word: &Word) -> Option<u64> {
    match word {
        Word::Flag { name, value: Some(value) } if name == "--timeout" => value.parse().ok(),
        _ => None,
    }
}

fn first_plain(words: &[Word]) -> Option<&str> {
    words.iter().find_map(|word| match word {
        Word::Plain(text) => Some(text.as_str()),
        Word::Flag { .. } => None,
    })
}
