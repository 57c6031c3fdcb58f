//! Counts the records that a reader misses between looks.
//!
//! A slow reader that retention overtakes is always just behind the start, so each look shows a gap of only a few records. But its
//! place grows faster than its deliveries. If it went from record 100 to 1,100 with 30 deliveries, it missed at least 970.

use serde::{Deserialize, Serialize};

/// How far the deliveries of a reader have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    /// The number of the last record that it was given.
    pub last: u64,
    /// How many deliveries it has had, with repetitions.
    pub count: u64,
}

/// The records that a reader has passed without a delivery, since the first look.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Missed {
    previous: Option<Delivered>,
    passed: u64,
}

impl Missed {
    /// Adds a look.
    pub fn note(&mut self, now: Delivered) {
        let Some(previous) = self.previous.replace(now) else { return };

        // A move starts the count of deliveries again, and what it passes is no loss to retention.
        let Some(deliveries) = now.count.checked_sub(previous.count) else { return };
        let advance = now.last.saturating_sub(previous.last);
        self.passed = self.passed.saturating_add(advance.saturating_sub(deliveries));
    }

    /// Counts from the last look on.
    pub fn restart(&mut self) {
        self.passed = 0;
    }

    /// A lower bound for all missed records, if the oldest record now has this number.
    #[must_use]
    pub fn total(&self, start: u64) -> u64 {
        let gap = self.previous.map_or(0, |delivered| start.saturating_sub(delivered.last.saturating_add(1)));
        self.passed.saturating_add(gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_that_outruns_the_deliveries_counts_but_a_move_does_not() {
        let mut missed = Missed::default();
        missed.note(Delivered { last: 100, count: 100 });
        assert_eq!(missed.total(103), 2);
        missed.note(Delivered { last: 1100, count: 130 });
        assert_eq!(missed.total(1104), 973);
        missed.note(Delivered { last: 5000, count: 0 });
        assert_eq!(missed.total(1104), 970);
    }
}
