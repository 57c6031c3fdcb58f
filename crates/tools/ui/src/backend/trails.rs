//! What the last polls showed of each reader: for spark lines, for charts without a history, and for readers that a poll misses.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;

use milepost_ops::monitor::{READERS_MAX, sums};

use crate::model::{ReaderStatus, Sample, Statuses, Story};

/// After this time without a poll, trends begin again.
pub(super) const GAP_MS: i64 = 120_000;
/// The polls that are kept: as many as a spark line shows.
const DOTS_MAX: usize = 40;

/// There are 40 for each reader, so it keeps each number in half the size of an `Option`.
#[derive(Clone, Copy)]
struct Dot {
    time_ms: i64,
    position: Number,
    end: Number,
    lag: Number,
}

/// One more than the number, if there is one.
#[derive(Clone, Copy)]
struct Number(Option<NonZeroU64>);

impl Number {
    fn new(number: Option<u64>) -> Self {
        Self(number.and_then(|number| NonZeroU64::new(number.saturating_add(1))))
    }

    fn get(self) -> Option<u64> {
        self.0.map(|number| number.get() - 1)
    }
}

#[derive(Default)]
struct Trail {
    dots: VecDeque<Dot>,
    /// The time of the last poll that had it.
    known_ms: i64,
}

#[derive(Default)]
pub(super) struct Trails(BTreeMap<String, Trail>);

impl Trails {
    /// Adds the recent lags to the rows. A reader that an incomplete poll lacks keeps a row, which says that it is unknown.
    pub(super) fn note(&mut self, poll: &mut Statuses) {
        let mut before = std::mem::take(&mut self.0);
        for row in &mut poll.rows {
            let mut trail = before.remove(&row.name).unwrap_or_default();
            trail.add(row);
            row.lags = trail.dots.iter().map(|dot| dot.lag.get()).collect();
            self.0.insert(row.name.clone(), trail);
        }
        if poll.problems.is_empty() {
            return;
        }
        for (name, trail) in before.into_iter().take(READERS_MAX.saturating_sub(self.0.len())) {
            poll.rows.push(ReaderStatus {
                // The problem itself may name other readers.
                unknown: Some("the last poll was incomplete, and did not show it".to_owned()),
                ..ReaderStatus::unread(name.clone(), trail.known_ms)
            });
            self.0.insert(name, trail);
        }
    }

    /// Adds the polls that are newer than the history. A history without lags gives way to them where both have samples, and a poll that
    /// found a recorded position leads back to it.
    pub(super) fn add_to(&self, story: &mut Story, name: &str) {
        let dots = self.0.get(name).into_iter().flat_map(|trail| &trail.dots);
        let (first_ms, recorded) =
            (dots.clone().next().map_or(i64::MAX, |dot| dot.time_ms), story.samples.clone());
        story.samples.retain(|sample| sample.time_ms < first_ms || sample.lag.is_some());
        let last_ms = story.samples.last().map(|sample| sample.time_ms);
        let sample = |dot: &Dot| {
            let same = recorded
                .iter()
                .rfind(|one| one.time_ms <= dot.time_ms)
                .filter(|one| one.position == dot.position.get());
            let target = same.and_then(|one| one.target.clone());
            Sample {
                time_ms: dot.time_ms,
                position: dot.position.get(),
                end: dot.end.get(),
                lag: dot.lag.get(),
                target,
            }
        };
        story.samples.extend(dots.filter(|dot| Some(dot.time_ms) > last_ms).map(sample));
    }
}

impl Trail {
    fn add(&mut self, row: &ReaderStatus) {
        if self.dots.back().is_some_and(|last| row.read_ms - last.time_ms >= GAP_MS) {
            self.dots.clear();
        }
        if self.dots.len() >= DOTS_MAX {
            self.dots.pop_front();
        }
        // A sum over some of the lanes would look like a jump.
        let (sums, lag) =
            if row.unknown.is_none() { (sums(&row.lanes), row.lag.amount()) } else { ((None, None), None) };
        let [position, end, lag] = [sums.0, sums.1, lag].map(Number::new);
        self.dots.reserve_exact(DOTS_MAX - self.dots.len());
        self.dots.push_back(Dot { time_ms: row.read_ms, position, end, lag });
        self.known_ms = row.read_ms;
    }
}

#[cfg(test)]
mod tests {
    use crate::model::{Bound, Lag};

    use super::*;

    fn poll(names: &[&str], read_ms: i64, problems: &[&str]) -> Statuses {
        let lag = Lag::Behind { amount: 5, unit: "records", bound: Bound::Exact };
        let row = |name: &&str| ReaderStatus { lag, ..ReaderStatus::unread((*name).to_owned(), read_ms) };
        Statuses {
            rows: names.iter().map(row).collect(),
            problems: problems.iter().map(ToString::to_string).collect(),
            ..Statuses::default()
        }
    }

    #[test]
    fn a_silent_broker_makes_only_its_own_readers_unknown() {
        let mut trails = Trails::default();
        trails.note(&mut poll(&["a", "b"], 1000, &[]));
        let mut partial = poll(&["a"], 3000, &["broker 2 does not answer"]);
        trails.note(&mut partial);
        let rows: Vec<_> = partial
            .rows
            .iter()
            .map(|row| (&*row.name, row.read_ms, row.lag.amount(), row.unknown.is_some()))
            .collect();
        assert_eq!(rows, [("a", 3000, Some(5), false), ("b", 1000, None, true)]);
        let mut whole = poll(&["a"], 5000, &[]);
        trails.note(&mut whole);
        assert_eq!((whole.rows.len(), whole.rows[0].lags.len()), (1, 3), "a whole poll shows that b is gone");
    }
}
