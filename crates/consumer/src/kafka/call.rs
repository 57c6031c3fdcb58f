//! A blocking call of the client on a thread of its own, so that the polling thread never waits for a broker.

use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::thread;
use std::time::Instant;

use super::error::Error;

/// The handle of a running call. Dropping it leaves the call running.
pub(super) struct Call<T>(Receiver<T>);

impl<T: Send + 'static> Call<T> {
    /// Runs `call` on a new thread with this name. The end of the call unparks the calling thread.
    pub(super) fn start(name: &str, call: impl FnOnce() -> T + Send + 'static) -> Result<Self, Error> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let caller = thread::current();
        let run = move || {
            if sender.send(call()).is_ok() {
                caller.unpark();
            }
        };
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(run)
            .map_err(|error| Error::Thread(error.to_string()))?;
        Ok(Self(receiver))
    }

    /// Takes the result, and empties the slot, if its call has ended.
    pub(super) fn take(slot: &mut Option<Self>) -> Result<Option<T>, Error> {
        let Some(call) = slot else { return Ok(None) };
        let result = match call.0.try_recv() {
            Ok(value) => Ok(Some(value)),
            Err(TryRecvError::Empty) => return Ok(None),
            // The thread has ended without sending a result.
            Err(TryRecvError::Disconnected) => Err(Error::Thread("it panicked".to_owned())),
        };
        *slot = None;
        result
    }

    /// Waits for the call until the deadline, and returns whether it has ended.
    pub(super) fn ends_by(self, deadline: Instant) -> bool {
        self.0.recv_timeout(deadline.saturating_duration_since(Instant::now())).is_ok()
    }
}
