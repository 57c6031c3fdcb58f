//! Remembers brokers that do not answer, so that a command with many requests waits for them only once.
//!
//! An operation with many brokers waits for all of them until its deadline. If some have not answered by
//! then, the operations that follow within [`REMEMBERED`] do not wait again: they return the available
//! results, and errors for the rest. A silent broker is tried for a moment every [`TRIED_AGAIN`], so that
//! long-running commands notice when it is back.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::address::Address;
use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::error::ClientError;

/// How long a failed wait is remembered. After that, one operation waits for its full time again, for
/// commands that run for hours.
const REMEMBERED: Duration = Duration::from_secs(60);
/// How long a silent broker is skipped before it is tried again.
const TRIED_AGAIN: Duration = Duration::from_secs(10);
/// How long to wait for temporary errors meanwhile: enough for a group whose coordinator has just moved.
const SHORT: Duration = Duration::from_secs(1);

/// The brokers that did not answer.
#[derive(Debug, Default)]
pub(crate) struct SilentBrokers {
    /// When an operation last waited until its deadline without success.
    gave_up: Option<Instant>,
    /// Brokers that did not answer the last request, with the time and the error. At most one entry for each
    /// broker.
    silent: BTreeMap<Address, (Instant, ClientError)>,
}

impl SilentBrokers {
    /// The deadline until which an operation retries after temporary errors. It is short if another operation
    /// has just waited in vain.
    pub(crate) fn until(&self, deadline: Deadline, clock: &Clock) -> Deadline {
        if self.has_given_up(clock.instant()) { deadline.or_after(clock, SHORT) } else { deadline }
    }

    /// The deadline for a request to this broker.
    ///
    /// # Errors
    /// The last error of the broker, if it must not be tried yet.
    pub(crate) fn ask(
        &self,
        address: &Address,
        deadline: Deadline,
        clock: &Clock,
    ) -> Result<Deadline, ClientError> {
        let now = clock.instant();
        if !self.has_given_up(now) {
            return Ok(deadline);
        }
        let Some((last_asked, error)) = self.silent.get(address) else { return Ok(deadline) };
        if now.duration_since(*last_asked) < TRIED_AGAIN {
            return Err(error.clone());
        }
        Ok(deadline.or_after(clock, SHORT))
    }

    /// Notes the result of a request to a broker.
    pub(crate) fn note(&mut self, address: &Address, outcome: &Result<(), ClientError>, now: Instant) {
        match outcome {
            Err(error) if error.is_connection() => {
                self.silent.insert(address.clone(), (now, error.clone()));
            }
            _ => {
                self.silent.remove(address);
            }
        }
    }

    /// Notes that an operation has reached its deadline without some answers.
    pub(crate) fn give_up(&mut self, now: Instant) {
        // Operations that follow at once do not extend the time: it counts from the one that waited.
        if !self.has_given_up(now) {
            self.gave_up = Some(now);
        }
    }

    /// Whether an operation has waited in vain until its deadline within the last [`REMEMBERED`].
    fn has_given_up(&self, now: Instant) -> bool {
        self.gave_up.is_some_and(|at| now.duration_since(at) < REMEMBERED)
    }
}

#[cfg(test)]
mod tests {
    use milepost_model::Timestamp;

    use super::*;
    use crate::stop::Stop;

    #[test]
    fn a_silent_broker_is_tried_again_only_after_a_while() {
        let address: Address = "127.0.0.1:9092".parse().unwrap();
        let clock = Clock::advanced_by_pauses(Timestamp(0));
        let deadline = Deadline::after(&clock, Duration::from_secs(30));
        let silence = || Err(ClientError::TimedOut { address: address.clone(), after: SHORT });
        let mut brokers = SilentBrokers::default();
        brokers.note(&address, &silence(), clock.instant());
        assert!(
            brokers.ask(&address, deadline, &clock).is_ok(),
            "no operation has waited until its deadline yet"
        );

        brokers.give_up(clock.instant());
        clock.pause(TRIED_AGAIN / 2, &Stop::default());
        assert!(brokers.ask(&address, deadline, &clock).is_err());
        clock.pause(TRIED_AGAIN / 2, &Stop::default());
        let until = brokers.ask(&address, deadline, &clock).unwrap();
        assert_eq!(until.left(&clock), Some(SHORT), "the broker is tried only for a moment");

        brokers.note(&address, &silence(), clock.instant());
        assert!(brokers.ask(&address, deadline, &clock).is_err());
        brokers.note(&address, &Ok(()), clock.instant());
        assert!(brokers.ask(&address, deadline, &clock).is_ok());
    }
}
