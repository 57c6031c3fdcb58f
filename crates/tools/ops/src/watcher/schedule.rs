//! When work that repeats, such as a poll or a check, is due.

use std::time::{Duration, Instant};

use milepost_client::{Clock, Stop};

/// The longest pause that [`Pace::rest`] causes.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The fastest run within this time shows what the work costs. Slower runs have waited, as for a dead or
/// frozen broker. That is no load, and findings must not be late after an outage.
const COST_WINDOW: Duration = Duration::from_secs(3600);

/// How often work repeats.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The shortest time from the start of one run to that of the next.
    pub interval: Duration,
    /// That time is also at least this many times as long as the fastest run of the last hour, which spares a
    /// large cluster.
    pub rest: u32,
}

impl Pace {
    /// Returns the pace of work that repeats at this interval, however long it takes.
    pub const fn every(interval: Duration) -> Self {
        Self { interval, rest: 0 }
    }
}

/// The times of work that repeats. The first run is due at once.
#[derive(Debug)]
pub struct Schedule {
    pace: Pace,
    clock: Clock,
    due: Instant,
    /// Whether the next run need not wait until it is due.
    is_outdated: bool,
    /// The time from which the present period counts.
    period_start: Instant,
    running_since: Option<Instant>,
    /// The runs within [`COST_WINDOW`] that were faster than all later ones. The first is the fastest.
    fastest_runs: Vec<Run>,
}

#[derive(Debug)]
struct Run {
    ended: Instant,
    took: Duration,
}

impl Schedule {
    /// Makes a schedule on this clock.
    pub fn new(pace: Pace, clock: &Clock) -> Self {
        let now = clock.instant();
        Self {
            pace,
            clock: clock.clone(),
            due: now,
            is_outdated: true,
            period_start: now,
            running_since: None,
            fastest_runs: Vec::new(),
        }
    }

    /// Returns when the next run is due, as far as that is known before the present one ends.
    pub const fn due(&self) -> Instant {
        self.due
    }

    /// Returns for how long the present run has lasted, or `None` between two runs.
    pub fn running_for(&self) -> Option<Duration> {
        Some(self.clock.since(self.running_since?))
    }

    /// Makes the next run due at once, because something has changed.
    pub const fn outdate(&mut self) {
        self.is_outdated = true;
    }

    /// Whether something has changed since the last run began.
    pub const fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Begins a run if one is due and none is under way, and returns whether it did.
    pub fn begin_if_due(&mut self) -> bool {
        let now = self.clock.instant();
        let is_due = now >= self.due || self.is_outdated;
        if self.running_since.is_some() || !is_due {
            return false;
        }

        // Counting from the due time keeps the rate independent of how often the caller asks.
        // After a change or a long pause, the count starts anew.
        let is_on_schedule = !self.is_outdated && now < self.due + self.pace.interval;
        self.period_start = if is_on_schedule { self.due } else { now };
        self.due = self.period_start + self.pace.interval;
        self.running_since = Some(now);
        self.is_outdated = false;
        true
    }

    /// Ends a run, and returns the time from its start to that of the next, which is at least `period_min`.
    pub fn end(&mut self, period_min: Duration) -> Duration {
        let took = self.running_for().unwrap_or_default();
        self.fastest_runs.retain(|run| run.took < took && self.clock.since(run.ended) < COST_WINDOW);
        self.fastest_runs.push(Run { ended: self.clock.instant(), took });
        let cost = self.fastest_runs.first().map_or(took, |run| run.took);

        let rest = (cost * self.pace.rest).min(PAUSE_MAX);
        let period = self.pace.interval.max(rest).max(period_min);
        self.due = self.period_start + period;
        self.running_since = None;
        period
    }

    /// Ends a run that has failed. It has spent its time waiting, which is no load, so it earns no rest.
    pub const fn end_in_failure(&mut self) {
        self.running_since = None;
    }

    /// Ends the present run, waits for the next one, and begins it. Returns false if the stop comes first.
    pub fn wait(&mut self, stop: &Stop) -> bool {
        if self.running_since.is_some() {
            self.end(Duration::ZERO);
        }
        self.clock.pause_until(self.due, stop) && self.begin_if_due()
    }
}

#[cfg(test)]
mod tests {
    use milepost_model::Timestamp;

    use super::*;

    #[test]
    fn a_slow_run_earns_a_bounded_rest_and_a_failed_one_none() {
        let clock = Clock::advanced_by_pauses(Timestamp(0));
        let origin = clock.instant();
        let stop = Stop::default();
        let mut schedule = Schedule::new(Pace { interval: Duration::from_secs(15), rest: 10 }, &clock);

        let mut starts = Vec::new();
        for (seconds, fails) in [(100, false), (4, false), (10, true), (1, false), (0, false)] {
            assert!(schedule.wait(&stop));
            starts.push(clock.since(origin).as_secs());
            clock.pause(Duration::from_secs(seconds), &stop);
            assert!(!schedule.begin_if_due());
            if fails {
                schedule.end_in_failure();
            }
        }
        assert_eq!(starts, [0, 300, 340, 355, 370]);

        stop.set();
        assert!(!schedule.wait(&stop));
    }

    #[test]
    fn runs_that_have_become_slow_earn_a_longer_rest_only_after_an_hour() {
        let clock = Clock::advanced_by_pauses(Timestamp(0));
        let stop = Stop::default();
        let mut schedule = Schedule::new(Pace { interval: Duration::from_secs(15), rest: 10 }, &clock);
        let mut period_after_run = |seconds| {
            assert!(schedule.wait(&stop));
            clock.pause(Duration::from_secs(seconds), &stop);
            schedule.end(Duration::ZERO).as_secs()
        };

        assert_eq!(period_after_run(2), 20);
        for _ in 1..3600 / 20 {
            assert_eq!(period_after_run(7), 20);
        }
        assert_eq!(period_after_run(7), 70);
        assert_eq!(period_after_run(2), 20);
    }
}
