//! Finishes a long reading of `__consumer_offsets` on a thread, so that the checks beside it need not wait.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use milepost_client::Cluster;

use super::logs::{LogRequest, LogTime};
use crate::watcher::lock;
use crate::{Error, KeptConnection, ledger};

/// The pause after a reading that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// During a reading, checks report the finished partitions at this interval.
const REPORT_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    /// A check is due at this time, although the reading goes on.
    Reading(Instant),
    /// The reading has ended, and nobody has asked since.
    Ended,
}

#[derive(Default)]
pub(super) struct BackgroundReading(Arc<Mutex<State>>);

impl BackgroundReading {
    pub(super) fn is_running(&self) -> bool {
        matches!(*lock(&self.0), State::Reading(_))
    }

    /// Returns true once after each reading, and regularly during a long one.
    pub(super) fn take_has_advanced(&self, now: Instant) -> bool {
        let mut state = lock(&self.0);
        *state = match *state {
            State::Ended => State::Idle,
            State::Reading(due) if due <= now => State::Reading(now + REPORT_INTERVAL),
            State::Reading(_) | State::Idle => return false,
        };
        true
    }

    /// Gives the reading a whole interval to itself after a check.
    pub(super) fn note_check(&self, now: Instant) {
        if let State::Reading(due) = &mut *lock(&self.0) {
            *due = now + REPORT_INTERVAL;
        }
    }

    /// Reads what a check has left unread. The process's reader keeps the result for the next check.
    pub(super) fn start(&self, mut connection: KeptConnection, request: LogRequest) -> Result<(), Error> {
        let mut state = lock(&self.0);
        let due = connection.session().clock.instant() + REPORT_INTERVAL;
        let shared_state = Arc::clone(&self.0);
        let work = move || {
            let session = connection.session().clone();
            let result = connection.run(|cluster: &mut Cluster| {
                // A history continues from its recorder's position, so little is left after this wait.
                ledger::shared(&session, cluster).reader.wait_for_recorder(cluster)?;
                request.read(&session, cluster, LogTime::ToEnd).map(drop)
            });
            // The next check reports the error if it lasts, and otherwise continues the reading.
            if result.is_err() {
                session.clock.pause(RETRY_PAUSE, &session.stop);
            }
            *lock(&shared_state) = State::Ended;
        };
        thread::Builder::new()
            .name("read-offsets".to_owned())
            .spawn(work)
            .map_err(|error| Error::Failed(format!("cannot start a thread: {error}")))?;
        *state = State::Reading(due);
        Ok(())
    }
}
