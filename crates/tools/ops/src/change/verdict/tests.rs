//! Compares `verdict` with the table in words for every combination of facts, and writes the book's table.

use milepost_kafka_admin::recorded::passage::{Fates, Passage, Start};

use super::{Named, verdict};
use crate::{Code, Effect};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/cli/groups-move.md");
const BEGIN: &str = "<!-- Generated: UPDATE_DOCS=1 cargo test -p milepost-ops verdict -->\n";
const END: &str = "<!-- End of the generated table -->\n";

/// A line of the book: its case in words, and the same as a condition.
type Line = (&'static str, fn(Passage, Named) -> bool);

const LINES: &[Line] = &[
    ("The move passes no record.", |passage, _| passage.passed.total() == 0),
    ("You name the end: with `latest`, `--begin-at latest`, or the record of `group skip`.", |_, named| {
        named == Named::End
    }),
    ("The group has no offsets at all, and no consumer has come back after their deletion.", |passage, _| {
        passage.start == Start::NewGroup && !passage.is_refilling
    }),
    ("The group has no offsets at all, and such a consumer has.", |passage, _| {
        passage.start == Start::NewGroup
    }),
    ("You name the loss: with `N`, `+N` or `@now`.", |_, named| named == Named::Loss),
    ("The offset lies beyond the end, and the move passes unread records.", |passage, named| {
        passage.start == Start::BeyondEnd && passes_unread(passage, named)
    }),
    ("Any other move passes unread records.", passes_unread),
    ("The move restores a deleted offset, and a consumer has come back.", |passage, _| passage.is_refilling),
    ("The partition has no usable offset.", |passage, _| passage.start != Start::Valid),
    ("An undo passes only what was read, or lies before the history.", |passage, named| {
        named == Named::Undo && passage.passed.unchecked == 0
    }),
    ("Any other move, which ends a replay.", |_, _| true),
];

fn passes_unread(Passage { passed, is_return, .. }: Passage, named: Named) -> bool {
    match named {
        Named::Undo => passed.missed > 0,
        Named::SavedOffsets if is_return => passed.missed > 0,
        _ => passed.read < passed.total(),
    }
}

fn all_cases() -> Vec<(Passage, Named)> {
    let mut cases = Vec::new();
    for start in [Start::Valid, Start::Missing, Start::BeyondEnd, Start::NewGroup] {
        for named in [Named::End, Named::Loss, Named::Undo, Named::SavedOffsets, Named::Nothing] {
            for bits in 0..64 {
                let bit = |index: u32| (bits >> index) & 1;
                let passed = Fates { read: bit(0), assumed: bit(1), unchecked: bit(2), missed: bit(3) };
                cases.push((
                    Passage { start, passed, is_return: bit(4) == 1, is_refilling: bit(5) == 1 },
                    named,
                ));
            }
        }
    }
    cases
}

#[test]
fn a_group_misses_no_record_without_consent_unless_the_arguments_name_that() {
    for (passage, named) in all_cases() {
        let needs_consent = verdict(&passage, named).is_some_and(|code| code.effect() == Effect::Consent);
        if named.accepts_loss() || passage.start == Start::NewGroup || passage.passed.unread() == 0 {
            assert!(!needs_consent, "{passage:?} {named:?}");
        } else if passage.passed.missed > 0 || named == Named::Nothing {
            assert!(needs_consent, "{passage:?} {named:?}");
        }
    }
}

fn in_words(code: Option<Code>) -> String {
    match code {
        None => "goes on".to_owned(),
        Some(code) if code.effect() == Effect::Consent => format!("needs consent (`{}`)", code.name()),
        Some(code) => format!("goes on, with the warning `{}`", code.name()),
    }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the test reads and writes a page of the book")]
fn the_book_has_the_verdict_of_every_combination_of_facts() {
    let mut codes = vec![Vec::new(); LINES.len()];
    for (passage, named) in all_cases() {
        let index = LINES.iter().position(|(_, matches)| matches(passage, named)).unwrap();
        codes[index].push(verdict(&passage, named));
    }

    let mut table = "\n| the first case that applies | the change |\n| --- | --- |\n".to_owned();
    for ((case, _), mut codes) in LINES.iter().zip(codes) {
        codes.dedup();
        assert_eq!(codes.len(), 1, "a line has exactly one verdict: {case}");
        table += &format!("| {case} | {} |\n", in_words(codes[0]));
    }
    table += "\n";

    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (written, after) = rest.split_once(END).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, [before, BEGIN, &table, END, after].concat()).unwrap();
    } else {
        assert_eq!(written, table, "run the test with UPDATE_DOCS=1");
    }
}
