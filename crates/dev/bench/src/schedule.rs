//! Requests at a fixed rate, whose latencies count from the time at which they were due.

use std::time::{Duration, Instant};

/// How late the timers of the load generator may be.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// When the latency of a request begins. A slow server cannot hide behind requests that were sent late, and is not blamed for
/// the generator's timer.
pub(crate) fn latency_begin(due: Instant, sent: Instant) -> Instant {
    sent.min(due + TIMER_RESOLUTION)
}

/// The times at which the requests of one connection are due. A late request does not move the later ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    interval: Duration,
    next_due: Instant,
}

impl Schedule {
    /// The schedule of one of `count` connections, which take turns within each interval.
    pub(crate) fn staggered(start: Instant, interval: Duration, index: usize, count: usize) -> Self {
        let delay = interval.mul_f64(index as f64 / count as f64);
        Self { interval, next_due: start + delay }
    }

    /// Takes the next request if it is due, and returns when its latency begins. Otherwise the error says when it will be due.
    pub(crate) fn take(&mut self, now: Instant) -> Result<Instant, Instant> {
        let due = self.next_due;
        if due > now {
            return Err(due);
        }
        self.next_due += self.interval;
        Ok(latency_begin(due, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_a_stall_has_delayed_count_from_their_own_times() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut schedule = Schedule::staggered(start, Duration::from_millis(10), 1, 2);
        assert_eq!(schedule.take(at(4)), Err(at(5)));
        assert_eq!(schedule.take(at(5)), Ok(at(5)));
        let after_stall = [(); 4].map(|()| schedule.take(at(40)));
        assert_eq!(after_stall, [Ok(at(16)), Ok(at(26)), Ok(at(36)), Err(at(45))]);
    }
}
