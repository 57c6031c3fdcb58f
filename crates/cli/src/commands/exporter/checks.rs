//! Runs the checks of a watcher beside its polls, on a thread of their own.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use milepost_doctor::Finding;
use milepost_ops::Error;
use milepost_ops::watcher::{Pace, Schedule, Watcher};

use crate::failure::{Failure, say};

/// Checks take at most this part of the time, so that a large cluster is not kept busy.
const REST: u32 = 20;

/// What the metrics show of the last check.
#[derive(Default)]
pub(super) struct LastCheck {
    pub(super) found: Vec<Finding>,
    /// Why the check has failed, wholly or in part.
    pub(super) failure: Option<String>,
    /// The first thing that the check was not allowed to read.
    pub(super) refusal: Option<String>,
}

/// The thread of the checks, and their last result.
pub(super) struct Checks {
    results: Receiver<Result<LastCheck, Error>>,
    pub(super) last: LastCheck,
}

impl Checks {
    pub(super) fn start(watcher: &Arc<Watcher>, interval: Duration) -> Result<Self, Failure> {
        // The thread waits while a result is not taken, so checks never outrun the polls.
        let (sender, results) = sync_channel(1);
        let watcher = Arc::clone(watcher);
        let run = move || {
            let session = watcher.session();
            let mut schedule = Schedule::new(Pace { interval, rest: REST }, &session.clock);
            while schedule.wait(&session.stop) {
                let result = check(&watcher);
                let has_failed = result.is_err();
                if has_failed {
                    schedule.end_in_failure();
                } else {
                    schedule.end(Duration::ZERO);
                }

                if sender.send(result).is_err() {
                    return;
                }
                if !has_failed {
                    read_missing_expiries(&watcher);
                }
            }
        };

        let thread = std::thread::Builder::new().name("check".to_owned()).spawn(run);
        thread.map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
        Ok(Self { results, last: LastCheck::default() })
    }

    /// Takes the result of a check that ends within this time. If the check has failed, the old findings stay.
    pub(super) fn receive(&mut self, timeout: Duration) {
        match self.results.recv_timeout(timeout) {
            Ok(Ok(last)) => self.last = last,
            Ok(Err(error)) => self.last.failure = Some(error.to_string()),
            Err(_) => {}
        }
    }
}

fn check(watcher: &Watcher) -> Result<LastCheck, Error> {
    let checked = watcher.check()?;
    let failure = checked.examined.unreachable().map(|reason| reason.message.clone());
    Ok(LastCheck { found: checked.examined.found, failure, refusal: checked.refusal })
}

fn read_missing_expiries(watcher: &Watcher) {
    match watcher.read_missing_expiries() {
        Ok(()) | Err(Error::Stopped) => {}
        Err(error) => say(&format!(
            "the expiry of some offsets may be missing: {error}; --expiry-interval 0 stops looking for it"
        )),
    }
}
