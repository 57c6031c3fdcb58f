//! The time at which a wait ends.

use std::time::{Duration, Instant};

use crate::clock::Clock;

/// A deadline, with its original duration for error messages. It means something only on the clock that has
/// made it.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    at: Instant,
    after: Duration,
}

impl Deadline {
    /// The deadline after this duration.
    #[must_use]
    pub fn after(clock: &Clock, after: Duration) -> Self {
        Self { at: clock.instant() + after, after }
    }

    /// The earlier one of this deadline and a new one after this duration.
    #[must_use]
    pub fn or_after(self, clock: &Clock, after: Duration) -> Self {
        let other = Self::after(clock, after);
        if other.at < self.at { other } else { self }
    }

    /// The deadline after this duration, or `end` if that comes earlier.
    pub(crate) fn no_later_than(clock: &Clock, end: Option<Self>, after: Duration) -> Self {
        end.map_or_else(|| Self::after(clock, after), |end| end.or_after(clock, after))
    }

    /// The remaining time; `None` if the deadline has passed.
    #[must_use]
    pub fn left(&self, clock: &Clock) -> Option<Duration> {
        self.at.checked_duration_since(clock.instant()).filter(|left| !left.is_zero())
    }

    /// The remaining time in the form of requests to brokers; 0 if the deadline has passed.
    pub(crate) fn left_ms(&self, clock: &Clock) -> i32 {
        self.left(clock).map_or(0, |left| i32::try_from(left.as_millis()).unwrap_or(i32::MAX))
    }

    /// The original duration.
    pub(crate) fn whole(&self) -> Duration {
        self.after
    }
}
