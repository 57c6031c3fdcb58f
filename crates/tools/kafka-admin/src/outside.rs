//! Tells from the commits of a group without members whether a consumer is still at work, as after
//! `assign()`.
//!
//! The log does not say who commits. A tool commits once or twice; a consumer does so again and again, and
//! does not go back. A *series* is the commits that follow each other without a long pause.
//!
//! This is a heuristic. It misses a consumer that is idle and commits nothing, and it takes another tool that
//! has just reset the group forward four times for a consumer.

use milepost_model::Timestamp;

/// This many commits in a row show a consumer, because a tool makes fewer.
const COMMITS_MIN: u32 = 4;
/// A longer pause ends a series.
const PAUSE_MS_MAX: i64 = 600_000;
/// A tool sends the requests of one wide commit within this time of each other.
const REQUEST_PAUSE_MS_MAX: i64 = 2_000;
/// A consumer has stopped after this many of its longest pauses, but not before [`SILENCE_MS_MIN`].
const PAUSES_MISSED: i64 = 3;
const SILENCE_MS_MIN: i64 = 60_000;
/// How much of the log is enough to see a series.
pub const LOOKBACK_MS: i64 = PAUSE_MS_MAX * COMMITS_MIN as i64;

/// What is known about a consumer that commits for a group without being its member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outside {
    /// Nothing points to such a consumer.
    #[default]
    NotSeen,
    /// The group's recent commits cannot be read.
    Unknown,
    /// The cluster withholds the commits of all groups, and nothing else points to such a consumer.
    Withheld,
    /// Such a consumer committed at this time, and still seems to run.
    Committing(Timestamp),
}

/// The last commit of a consumer without membership that still seems to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutsideCommit {
    /// The time of the commit.
    pub last: Timestamp,
    /// When the consumer counts as stopped, unless it commits again.
    pub silent_at: Timestamp,
    /// The earliest time at which the series may have begun.
    pub since: Timestamp,
    /// The number of commits in the series.
    commits: u32,
}

impl OutsideCommit {
    /// Whether the series shows a consumer even if tools have made this many of its commits.
    #[must_use]
    pub fn remains_without(self, tool_commits: usize) -> bool {
        self.commits as usize >= tool_commits + COMMITS_MIN as usize
    }
}

/// The latest series of commits since the members of a group last changed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Series {
    commits: u32,
    /// The times of the first and the last request of the last commit.
    began: Timestamp,
    last: Timestamp,
    longest_pause_ms: i64,
}

milepost_history::save_fields!(Series { commits, began, last, longest_pause_ms });

impl Series {
    /// Adds the commit of a partition. `before` is the time of its previous commit, or `time` if it has none.
    #[inline]
    pub(crate) fn add(&mut self, time: Timestamp, before: Timestamp) {
        let pause_ms = time.0.saturating_sub(self.last.0);
        if self.commits == 0 || pause_ms > PAUSE_MS_MAX {
            *self = Self { commits: 1, began: time, last: time, longest_pause_ms: 0 };
            return;
        }

        // The commits of one request have the same time, and count once.
        if time <= self.began {
            return;
        }
        self.last = self.last.max(time);

        // A change of thousands of partitions takes several requests, none of which repeats a partition.
        let repeats_partition = (self.began..time).contains(&before);
        if !repeats_partition && pause_ms <= REQUEST_PAUSE_MS_MAX {
            return;
        }
        self.commits = self.commits.saturating_add(1);
        self.longest_pause_ms = self.longest_pause_ms.max(time.0.saturating_sub(self.began.0));
        self.began = time;
    }

    /// Whether the series has more than one commit, the last of them at `since` or later.
    pub(crate) fn has_repeated_since(self, since: Timestamp) -> bool {
        self.commits > 1 && self.last >= since
    }

    /// Returns the last commit, if the series comes from a consumer that has not been silent for
    /// long enough to have stopped.
    pub(crate) fn going_on(self, now: Timestamp) -> Option<OutsideCommit> {
        let silence_ms_max = (self.longest_pause_ms * PAUSES_MISSED).clamp(SILENCE_MS_MIN, PAUSE_MS_MAX);
        let is_consumer = self.commits >= COMMITS_MIN;
        let silent_at = self.last.plus_ms(silence_ms_max);
        if !is_consumer || now > silent_at {
            return None;
        }
        let since = self.last.plus_ms(-self.longest_pause_ms * i64::from(self.commits));
        Some(OutsideCommit { last: self.last, silent_at, since, commits: self.commits })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn goes_on(seconds: &[i64], now: i64) -> bool {
        let mut series = Series::default();
        let mut before = None;
        for time in seconds.iter().map(|second| Timestamp(second * 1000)) {
            series.add(time, before.replace(time).unwrap_or(time));
        }
        series.going_on(Timestamp(now * 1000)).is_some()
    }

    #[test]
    fn a_series_goes_on_until_several_commits_are_missing() {
        assert!(goes_on(&[0, 5, 10, 15], 70) && !goes_on(&[0, 5, 10, 15], 80));
        assert!(goes_on(&[0, 60, 120, 180], 350) && !goes_on(&[0, 60, 120, 180], 370));
    }

    #[test]
    fn requests_in_quick_succession_are_one_commit_until_a_partition_repeats() {
        let commits = |partitions: usize, requests: i64, pause_ms: i64| {
            let mut series = Series::default();
            let mut times = vec![None; partitions];
            for (request, partition) in (1..=requests).zip((0..partitions).cycle()) {
                let time = Timestamp(request * pause_ms);
                series.add(time, times[partition].replace(time).unwrap_or(time));
            }
            series.commits
        };
        assert_eq!(commits(50, 50, 80), 1, "a wide reset of a distant cluster");
        assert_eq!(commits(5, 10, 3), 2, "a wide reset and its undo");
        assert_eq!(commits(3, 12, 10), 4, "a consumer that commits each record");
        assert_eq!(commits(50, 4, 5_000), 4, "the same with few records");
    }

    #[test]
    fn a_tool_makes_no_series() {
        assert!(!goes_on(&[0, 5, 10], 10));
        assert!(!goes_on(&[5, 5, 5, 5, 5], 5), "one request with many partitions");
        assert!(!goes_on(&[0, 5, 10, 15, 1000], 1000), "a reset after the consumer has stopped");
    }
}
