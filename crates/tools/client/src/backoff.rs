//! The pause before a request is repeated. It gets longer each time, up to a limit.

use std::time::Duration;

use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;

const FIRST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(1);

/// The pause before the next attempt.
#[derive(Debug)]
pub(crate) struct Backoff {
    next: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { next: FIRST }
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
        if deadline.left(&options.clock).is_none_or(|left| left <= pause) {
            return Err(error);
        }
        if options.clock.pause(pause, &options.stop) { Ok(()) } else { Err(ClientError::Stopped) }
    }
}
