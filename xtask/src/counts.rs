//! Counts the results of tests, from what their runners report, and decides whether a run has passed.

use std::fmt;
use std::fs;
use std::ops::AddAssign;
use std::path::Path;

use crate::process::TaskError;

/// Whether an unexpected skip fails the run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Skips {
    /// It fails the run.
    Refused,
    /// It is only counted.
    Allowed,
}

/// How many tests passed, failed and were skipped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    passed: u64,
    failed: u64,
    skipped: u64,
    /// A part of `skipped`. A skipped Rust test is always unexpected.
    unexpected_skips: u64,
}

impl Counts {
    /// Reads the file that `interop/conftest.py` writes.
    pub(crate) fn from_stories(path: &Path) -> Result<Self, TaskError> {
        let text = fs::read_to_string(path).map_err(TaskError::file(path))?;
        let value: serde_json::Value = serde_json::from_str(&text)
            .map_err(|error| TaskError::Unexpected(format!("{}: {error}", path.display())))?;
        let count = |key: &str| {
            let count = value[key].as_u64();
            count.ok_or_else(|| TaskError::Unexpected(format!("{}: no count of {key}", path.display())))
        };
        Ok(Self {
            passed: count("passed")?,
            failed: count("failed")?,
            skipped: count("skipped")?,
            unexpected_skips: count("unexpected_skips")?,
        })
    }

    /// The counts in a line of `cargo test` or nextest; all zero unless the line is a summary.
    pub(crate) fn from_line(line: &str) -> Self {
        let mut counts = Self::default();
        if !line.starts_with("test result: ") && !line.trim_start().starts_with("Summary [") {
            return counts;
        }
        let words: Vec<&str> = line.split([' ', ',', ';']).collect();
        for pair in words.windows(2) {
            match (pair[0].parse::<u64>(), pair[1]) {
                (Ok(count), "passed") => counts.passed += count,
                // nextest counts "timed out" and "exec failed" apart.
                (Ok(count), "failed" | "timed" | "exec") => counts.failed += count,
                (Ok(count), "ignored" | "skipped") => counts.skipped += count,
                _ => {}
            }
        }
        Self { unexpected_skips: counts.skipped, ..counts }
    }

    /// Counts a failure of the runner that no summary shows, such as a test program that crashed.
    pub(crate) fn note_failure(&mut self) {
        self.failed = self.failed.max(1);
    }

    /// Whether a test was skipped that would run on a complete machine.
    pub(crate) fn has_unexpected_skips(&self) -> bool {
        self.unexpected_skips > 0
    }

    /// An error if a test failed or was skipped unexpectedly, or if none ran.
    pub(crate) fn verdict(&self, skips: Skips) -> Result<(), TaskError> {
        let problem = if self.failed > 0 {
            format!("{} failed", self.failed)
        } else if skips == Skips::Refused && self.has_unexpected_skips() {
            format!(
                "{} skipped unexpectedly; provide what they need, or pass --allow-skips",
                self.unexpected_skips
            )
        } else if self.passed == 0 && (skips == Skips::Refused || self.skipped == 0) {
            "no test ran".to_owned()
        } else {
            return Ok(());
        };
        Err(TaskError::Unexpected(problem))
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.unexpected_skips += other.unexpected_skips;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_summaries_of_cargo_and_nextest_count() {
        let lines = [
            "test result: FAILED. 19 passed; 2 failed; 3 ignored; 0 measured; 7 filtered out; finished in 0.06s",
            "     Summary [  61.002s] 12 tests run: 8 passed (2 slow, 1 leaky), 1 failed, 1 exec failed, 2 timed out, 5 skipped",
            "the server says: 4 passed",
        ];
        assert_eq!(
            lines.map(|line| Counts::from_line(line).to_string()),
            [
                "19 passed, 2 failed, 3 skipped",
                "8 passed, 4 failed, 5 skipped",
                "0 passed, 0 failed, 0 skipped"
            ]
        );
    }

    #[test]
    fn a_run_fails_on_a_failure_on_an_unexpected_skip_and_without_tests() {
        let passes =
            |counts: Counts| [Skips::Refused, Skips::Allowed].map(|skips| counts.verdict(skips).is_ok());
        let clean = Counts { passed: 1, skipped: 1, ..Counts::default() };
        assert_eq!(passes(clean), [true, true]);
        assert_eq!(passes(Counts { failed: 1, ..clean }), [false, false]);
        assert_eq!(
            passes(Counts::from_line("test result: ok. 1 passed; 0 failed; 1 ignored")),
            [false, true]
        );
        assert_eq!(passes(Counts { passed: 0, ..clean }), [false, true]);
        assert_eq!(passes(Counts::default()), [false, false]);
    }
}
