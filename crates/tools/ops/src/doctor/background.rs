//! Finishes a long reading of `__consumer_offsets` on a thread, so that the checks beside it need not wait.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use milepost_client::Cluster;

use super::logs::{LogRequest, LogTime};
use crate::watcher::lock;
use crate::{Error, KeptConnection, ledger};

/// The pause after a reading that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Reading,
    /// The reading has ended, and nobody has asked since.
    Ended,
}

#[derive(Default)]
pub(super) struct BackgroundReading(Arc<Mutex<State>>);

impl BackgroundReading {
    pub(super) fn is_running(&self) -> bool {
        *lock(&self.0) == State::Reading
    }

    /// Returns true once after each reading.
    pub(super) fn take_has_ended(&self) -> bool {
        let mut state = lock(&self.0);
        if *state != State::Ended {
            return false;
        }
        *state = State::Idle;
        true
    }

    /// Reads what a check has left unread. The process's reader keeps the result for the next check.
    pub(super) fn start(&self, mut connection: KeptConnection, request: LogRequest) -> Result<(), Error> {
        let mut state = lock(&self.0);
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
        *state = State::Reading;
        Ok(())
    }
}
