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
/// Only a request with this many offsets can be a part of a wider commit. A consumer may commit its
/// partitions one at a time.
const WIDE_OFFSETS_MIN: u32 = 100;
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
    /// The offsets of the last request.
    last_offsets: u32,
    longest_pause_ms: i64,
}

milepost_history::save_fields!(Series { commits, began, last, last_offsets, longest_pause_ms });

impl Series {
    /// Adds the commit of a partition. `before` is the time of its previous commit, or `time` if it has none.
    #[inline]
    pub(crate) fn add(&mut self, time: Timestamp, before: Timestamp) {
        let pause_ms = time.0.saturating_sub(self.last.0);
        if self.commits == 0 || pause_ms > PAUSE_MS_MAX {
            *self = Self { commits: 1, began: time, last: time, last_offsets: 1, longest_pause_ms: 0 };
            return;
        }

        // The commits of one request have the same time, and count once.
        if pause_ms <= 0 {
            self.last_offsets = self.last_offsets.saturating_add(1);
            return;
        }
        let follows_wide_request = self.last_offsets >= WIDE_OFFSETS_MIN && pause_ms <= REQUEST_PAUSE_MS_MAX;
        self.last = time;
        self.last_offsets = 1;

        // A change of thousands of partitions takes several requests, none of which repeats a partition.
        let repeats_partition = (self.began..time).contains(&before);
        if follows_wide_request && !repeats_partition {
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
    fn wide_requests_in_quick_succession_are_one_commit_until_a_partition_repeats() {
        let commits = |offsets: u32, parts: usize, requests: i64, pause_ms: i64| {
            let mut series = Series::default();
            let mut times = vec![None; parts];
            for (request, part) in (1..=requests).zip((0..parts).cycle()) {
                let time = Timestamp(request * pause_ms);
                let before = times[part].replace(time).unwrap_or(time);
                for _ in 0..offsets {
                    series.add(time, before);
                }
            }
            series.commits
        };
        assert_eq!(commits(1_000, 50, 50, 80), 1, "a wide reset of a distant cluster");
        assert_eq!(commits(1_000, 5, 10, 3), 2, "a wide reset and its undo");
        assert_eq!(commits(1, 500, 4, 50), 4, "a consumer that commits one partition at a time");
        assert_eq!(commits(1_000, 50, 4, 5_000), 4, "several wide consumers");
    }

    #[test]
    fn a_tool_makes_no_series() {
        assert!(!goes_on(&[0, 5, 10], 10));
        assert!(!goes_on(&[5, 5, 5, 5, 5], 5), "one request with many partitions");
        assert!(!goes_on(&[0, 5, 10, 15, 1000], 1000), "a reset after the consumer has stopped");
    }
}
