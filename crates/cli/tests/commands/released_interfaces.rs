//! The records of what releases offered (`tests/released`), and their comparison with today's program. The
//! unit tests use this file too.
//!
//! A line is `SUBJECT | FACT | FACT`. Today's program may have more subjects and more facts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// If this environment variable names a release, the tests write its records instead of comparing.
const RECORD_VARIABLE: &str = "RECORD_RELEASE";
const SEPARATOR: &str = " | ";

/// The facts about each subject.
pub(crate) type Facts = BTreeMap<String, Vec<String>>;

/// The folder that has a folder for each release.
pub(crate) fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released")
}

/// What all releases together have in the file of this name.
pub(crate) fn released(file: &str) -> Facts {
    let paths = std::fs::read_dir(releases()).unwrap().map(|entry| entry.unwrap().path().join(file));
    let text: String =
        paths.filter(|path| path.exists()).map(|path| std::fs::read_to_string(path).unwrap()).collect();
    assert!(!text.is_empty(), "no release has the record {file}");
    parse(&text)
}

fn parse(text: &str) -> Facts {
    let mut facts = Facts::new();
    for line in text.lines() {
        let mut parts = line.split(SEPARATOR).map(str::to_owned);
        facts.entry(parts.next().unwrap()).or_default().extend(parts);
    }
    facts
}

/// The subjects and facts that `offered` lacks.
pub(crate) fn missing(wanted: &Facts, offered: &Facts) -> Vec<String> {
    let of_subject = |(subject, facts): (&String, &Vec<String>)| match offered.get(subject) {
        None => vec![subject.clone()],
        Some(known) => {
            let lacking = facts.iter().filter(|fact| !known.contains(fact));
            lacking.map(|fact| format!("{subject}{SEPARATOR}{fact}")).collect()
        }
    };
    wanted.iter().flat_map(of_subject).collect()
}

/// Whether the tests write the records of a new release.
pub(crate) fn is_recording() -> bool {
    std::env::var_os(RECORD_VARIABLE).is_some()
}

/// Writes the record of a new release, if one is named.
pub(crate) fn record(file: &str, today: &Facts) {
    let Some(release) = std::env::var_os(RECORD_VARIABLE) else { return };
    let line = |(subject, facts): (&String, &Vec<String>)| {
        [std::slice::from_ref(subject), facts].concat().join(SEPARATOR) + "\n"
    };
    std::fs::write(releases().join(release).join(file), today.iter().map(line).collect::<String>()).unwrap();
}

/// Requires everything that releases offered.
#[track_caller]
pub(crate) fn check(file: &str, today: &Facts) {
    record(file, today);
    let missing = missing(&released(file), today);
    assert!(
        missing.is_empty(),
        "a release offered these ({file}), so they must stay:\n{}",
        missing.join("\n")
    );
}

#[test]
fn additions_are_allowed_and_removals_are_noticed() {
    let released = parse("a | 1 X | 2 Y\nb\nc | string\n");
    assert_eq!(missing(&released, &parse("a | 1 X | 2 Y | 3 Z\nb | new\nc | string\nd\n")), [""; 0]);
    let changed = parse("a | 1 X | 2 Z | 3 Y\nc | string or null\n");
    assert_eq!(missing(&released, &changed), ["a | 2 Y", "b", "c | string"]);
}
