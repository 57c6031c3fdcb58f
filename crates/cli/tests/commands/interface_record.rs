//! Compares the program with the record of its interfaces in `tests/interfaces`. The unit tests use this file
//! too.
//!
//! A line is `SUBJECT | FACT | FACT`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// `cargo xtask interfaces` sets this environment variable, so that the tests write the record.
const UPDATE_VARIABLE: &str = "UPDATE_INTERFACES";

/// The facts about each subject.
pub(crate) type Facts = BTreeMap<String, Vec<String>>;

/// Requires that a file of the record has exactly these facts.
#[track_caller]
pub(crate) fn check(file: &str, facts: &Facts) {
    let mut text = String::new();
    for (subject, facts) in facts {
        text += &[std::slice::from_ref(subject), facts].concat().join(" | ");
        text.push('\n');
    }

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/interfaces").join(file);
    if std::env::var_os(UPDATE_VARIABLE).is_some() {
        std::fs::write(&path, &text).unwrap();
    }

    let record = std::fs::read_to_string(&path).unwrap();
    let recorded: BTreeSet<&str> = record.lines().collect();
    let offered: BTreeSet<&str> = text.lines().collect();
    assert!(
        recorded == offered,
        "the program differs from tests/interfaces/{file}; if you mean that, run `cargo xtask interfaces`\n\
         only in the record: {:#?}\nonly in the program: {:#?}",
        Vec::from_iter(recorded.difference(&offered)),
        Vec::from_iter(offered.difference(&recorded)),
    );
}
