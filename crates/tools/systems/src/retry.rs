//! The one policy of retries for all adapters.
//!
//! A request is repeated if the cause of its failure can pass and a second request does no harm: the request
//! only reads, it has a condition that holds only once, or the server has clearly refused it. A server that
//! accepts no connection fails at once, because its address is usually wrong.
//!
//! The retries end at `--timeout`, and obey the header `Retry-After` of Connect and Pulsar. A failed login is
//! not repeated.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use milepost_client::Stop;

use crate::Context;

/// The pause doubles after each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// How soon a pause notices a signal.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// The outcome of one attempt.
pub(crate) enum Attempt<T> {
    /// The outcome is final, whether it is a success or not.
    Done(T),
    /// Another attempt may help. This outcome is the result only if no time is left for that.
    Again(T),
    /// As `Again`, but the server has asked for at least this pause.
    #[cfg(any(feature = "connect", feature = "nats", feature = "pulsar"))]
    After(T, Duration),
}

impl<T> Attempt<T> {
    pub(crate) const fn again_if(may_repeat: bool, outcome: T) -> Self {
        if may_repeat { Self::Again(outcome) } else { Self::Done(outcome) }
    }
}

/// The retries of the requests to one server.
#[derive(Clone)]
pub(crate) struct Retries {
    timeout: Duration,
    stop: Stop,
    /// Whether the last request has used up its time. Later requests then get one attempt each, until one of
    /// them is done. Otherwise a dead server would cost a whole timeout for each of a thousand readers.
    has_given_up: Arc<AtomicBool>,
}

impl Retries {
    pub(crate) fn new(context: &Context) -> Self {
        Self { timeout: context.timeout, stop: context.stop.clone(), has_given_up: Arc::default() }
    }

    /// Makes at least one attempt, and begins no further attempt after the timeout or a signal.
    pub(crate) fn run<T>(&self, mut attempt: impl FnMut() -> Attempt<T>) -> T {
        let begun = Instant::now();
        let had_given_up = self.has_given_up.load(Ordering::Relaxed);
        let mut backoff = PAUSE_MIN;
        loop {
            let (outcome, pause) = match attempt() {
                Attempt::Again(outcome) => (outcome, backoff),
                #[cfg(any(feature = "connect", feature = "nats", feature = "pulsar"))]
                Attempt::After(outcome, requested) => (outcome, backoff.max(requested)),
                Attempt::Done(outcome) => {
                    self.has_given_up.store(false, Ordering::Relaxed);
                    return outcome;
                }
            };

            let has_time = !had_given_up && begun.elapsed().saturating_add(pause) < self.timeout;
            if has_time && self.wait(pause) {
                backoff = PAUSE_MAX.min(backoff * 2);
            } else {
                self.has_given_up.store(true, Ordering::Relaxed);
                return outcome;
            }
        }
    }

    /// Sleeps for this time and returns `true`, or returns `false` as soon as there is a signal.
    pub(crate) fn wait(&self, time: Duration) -> bool {
        let begun = Instant::now();
        while !self.stop.is_set() {
            match time.checked_sub(begun.elapsed()) {
                Some(left) => std::thread::sleep(left.min(SIGNAL_INTERVAL)),
                None => return true,
            }
        }
        false
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A context in which each request has one attempt, however slow the machine is.
    pub(crate) fn without_retries() -> Context {
        let context = Context::default();
        context.stop.set();
        context
    }

    /// The attempts of a request that fails this often.
    fn attempts(retries: &Retries, failures: u32) -> u32 {
        let mut count = 0;
        retries.run(|| {
            count += 1;
            Attempt::again_if(count <= failures, count)
        })
    }

    #[test]
    fn attempts_end_with_a_result_the_timeout_or_a_signal() {
        let within = |timeout| Retries::new(&Context { timeout, ..Context::default() });
        assert_eq!(attempts(&within(Duration::MAX), 2), 3);
        assert!(attempts(&within(PAUSE_MIN * 2), u32::MAX) <= 2);
        assert_eq!(attempts(&Retries::new(&without_retries()), u32::MAX), 1);
    }

    #[test]
    #[cfg(any(feature = "connect", feature = "nats", feature = "pulsar"))]
    fn no_attempt_comes_before_the_time_that_the_server_names() {
        let retries = Retries::new(&Context::default());
        for (asked, expected_count) in [(PAUSE_MIN * 2, 2), (Duration::MAX, 1)] {
            let mut times = Vec::new();
            retries.run(|| {
                times.push(Instant::now());
                if times.len() == 1 { Attempt::After((), asked) } else { Attempt::Done(()) }
            });
            assert_eq!(times.len(), expected_count);
            assert!(times.windows(2).all(|pair| pair[1] - pair[0] >= asked));
        }
    }

    #[test]
    fn a_failure_that_lasts_costs_one_timeout_for_all_requests() {
        let mut retries = Retries::new(&Context { timeout: Duration::ZERO, ..Context::default() });
        assert_eq!(attempts(&retries, 1), 1);
        retries.timeout = Duration::MAX;
        assert_eq!([1, 1, 0, 1].map(|failures| attempts(&retries, failures)), [1, 1, 1, 2]);
    }
}
