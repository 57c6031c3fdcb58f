//! Chooses the slow records: the first one, one within a later batch, and the last one that the consumer has got.

use std::time::Duration;

use crate::verdict::work::Pace;

/// Longer than the default interval of automatic commits.
const FIRST: Duration = Duration::from_millis(5500);
/// Shorter, because the first has tried the automatic commits.
const LATER: Duration = Duration::from_millis(2500);
/// The place of the second slow record after a commit. No usual batch begins or ends there.
const MIDDLE: u64 = 7;

#[derive(Default)]
pub(super) struct Slow {
    count: usize,
    /// How long the records after the first were slow.
    pub(super) later: Option<Duration>,
    /// The number of reports before the last slow one.
    reports_before: u64,
    /// How many records could have been slow since the first.
    candidates: u64,
    has_had_last: bool,
}

impl Slow {
    /// How long a report of `size` records takes. `held` earlier ones are still slow, and `waiting` records include both.
    pub(super) fn time(
        &mut self,
        pace: Pace,
        size: u64,
        held: u64,
        waiting: u64,
        interval: Duration,
    ) -> Option<Duration> {
        if self.count > 0 {
            // Two delays in a row within one poll can exceed `max.poll.interval.ms`, and the refused commit would hide the mistake.
            if FIRST + 2 * LATER > interval / 2 && held == 0 && pace.reports_at_commit <= self.reports_before
            {
                return None;
            }
            let is_middle = self.candidates < MIDDLE && MIDDLE <= self.candidates + size;
            let is_last = !self.has_had_last && waiting <= held + size;
            self.candidates += size;
            self.has_had_last |= is_last;
            if !is_middle && !is_last {
                return None;
            }
            self.later = Some(LATER.min(interval / 2));
        }
        self.count += 1;
        self.reports_before = pace.reports;
        Some(if self.count == 1 { FIRST } else { LATER })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_records_are_at_different_places_of_different_batches() {
        for (batch, interval_s, expected) in [
            (1, 2, vec![0, 7, 59]),
            (10, 2, vec![0, 16, 59]),
            (30, 2, vec![0, 36]),
            (60, 20, vec![0]),
            (60, 21, vec![0, 7, 59]),
        ] {
            let mut slow = Slow::default();
            let pace =
                |reports| Pace { reports, reports_at_commit: reports - reports % batch, ..Pace::default() };
            let chosen = (0..60).filter(|&done| {
                slow.time(pace(done), 1, 0, 60 - done, Duration::from_secs(interval_s)).is_some()
            });
            assert_eq!(Vec::from_iter(chosen), expected);
        }
    }
}
