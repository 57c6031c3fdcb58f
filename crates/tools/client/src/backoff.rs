//! The pause before a request is repeated. It gets longer each time, up to a limit.

use std::time::Duration;

use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;
use crate::stop::Stop;

const FIRST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(1);

/// The pause before the next attempt.
#[derive(Debug)]
pub(crate) struct Backoff {
    next: Duration,
    /// The sum of the pauses, including the one that is about to begin.
    paused: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { next: FIRST, paused: Duration::ZERO }
    }
}

impl Backoff {
    /// Waits before the next attempt. Returns `error` if there is no time for another one.
    pub(crate) fn wait(
        &mut self,
        deadline: Deadline,
        options: &Options,
        error: ClientError,
    ) -> Result<(), ClientError> {
        let pause = self.next;
        self.next = (self.next * 2).min(LONGEST);
        self.paused += pause;
        // Pauses on a simulated clock bring the deadline no nearer, so their sum counts too.
        if self.paused >= deadline.whole() || deadline.left().is_none_or(|left| left <= pause) {
            return Err(error);
        }
        if options.clock.pause(pause, &options.stop) { Ok(()) } else { Err(ClientError::Stopped) }
    }
}

/// Sleeps in real time. A stop ends it early.
pub(crate) fn sleep(pause: Duration, stop: &Stop) -> Result<(), ClientError> {
    if Clock::default().pause(pause, stop) { Ok(()) } else { Err(ClientError::Stopped) }
}
