//! Sums up problems that repeat. An outage makes thousands of records and connections fail in the same way.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The least time between two lines about one subject.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);

/// Problems of one subject are summed up together, so that a flood of one hides no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Retry,
    DeadLetter,
    /// A request to the group's coordinator, such as a commit.
    Group,
    /// A connection, or a fetch.
    Client,
    /// The tables in the caller's database.
    Tables,
}

/// The problems since the last line about a subject.
#[derive(Clone, Debug)]
struct Pending {
    since: Instant,
    count: u64,
    last: String,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ProblemLog(BTreeMap<Subject, Pending>);

impl ProblemLog {
    /// Returns whether the problem is the first in a while, which gets a line at once. The others wait for a
    /// summary.
    pub(super) fn note(&mut self, subject: Subject, text: &str, now: Instant) -> bool {
        let Some(pending) = self.0.get_mut(&subject) else {
            // The caller logs this first problem itself, so the summary does not count it.
            self.0.insert(subject, Pending { since: now, count: 0, last: String::new() });
            return true;
        };
        pending.count += 1;
        text.clone_into(&mut pending.last);
        false
    }

    /// The summaries that are due. A subject without further problems is forgotten.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<String> {
        let mut lines = Vec::new();
        self.0.retain(|_, pending| {
            if now < pending.since + SUMMARY_INTERVAL {
                return true;
            }
            let Some(line) = pending.summary(now) else { return false };
            lines.push(line);
            pending.since = now;
            pending.count = 0;
            true
        });
        lines
    }

    /// All summaries, for a consumer that ends.
    pub(super) fn take_all(&mut self, now: Instant) -> Vec<String> {
        std::mem::take(&mut self.0).values().filter_map(|pending| pending.summary(now)).collect()
    }
}

impl Pending {
    /// The line that sums up the pending problems, or `None` if there were none.
    fn summary(&self, now: Instant) -> Option<String> {
        let seconds = now.saturating_duration_since(self.since).as_secs().max(1);
        match self.count {
            0 => None,
            1 => Some(self.last.clone()),
            count => Some(format!("{} (the last of {count} such problems in {seconds} s)", self.last)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_gets_one_line_for_each_interval_and_hides_no_other_subject() {
        let mut log = ProblemLog::default();
        let start = Instant::now();
        let first_lines =
            (0..1000).filter(|number| log.note(Subject::Retry, &format!("{number} failed"), start));
        assert_eq!(Vec::from_iter(first_lines), [0]);
        assert!(log.note(Subject::DeadLetter, "a letter", start));
        assert_eq!(log.take_due(start + SUMMARY_INTERVAL / 2), [""; 0]);
        assert_eq!(
            log.take_due(start + SUMMARY_INTERVAL),
            ["999 failed (the last of 999 such problems in 10 s)"]
        );

        assert!(!log.note(Subject::Retry, "one more", start + SUMMARY_INTERVAL));
        assert!(log.note(Subject::DeadLetter, "a later letter", start + SUMMARY_INTERVAL));
        assert_eq!(log.take_all(start + SUMMARY_INTERVAL), ["one more"]);
    }
}
