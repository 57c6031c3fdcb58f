//! Runs the checks of a watcher beside the polls, on a thread of their own.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use milepost_doctor::Finding;
use milepost_ops::Error;
use milepost_ops::doctor::Checker;
use milepost_ops::watcher::{Pace, Schedule};

use crate::failure::Failure;

/// Checks take at most this part of the time, so that a large cluster is not kept busy.
const REST: u32 = 20;
/// How often the thread looks whether a check is due.
const TICK: Duration = Duration::from_millis(50);

/// What the metrics show of the last check.
#[derive(Clone, Default)]
pub(super) struct LastCheck {
    pub(super) found: Vec<Finding>,
    /// Why the check has failed, wholly or in part.
    pub(super) failure: Option<String>,
    /// The first thing that the check was not allowed to read.
    pub(super) refusal: Option<String>,
    /// The line about the checks that are off.
    pub(super) off: Option<String>,
    /// Whether there was a check, and no limit has cut it short.
    pub(super) is_complete: bool,
    /// The limit that has cut the checks short for too long.
    pub(super) overdue: Option<String>,
}

/// The thread of the checks, and their last result.
pub(super) struct Checks {
    newest: Arc<Mutex<Arc<LastCheck>>>,
    pub(super) last: Arc<LastCheck>,
}

impl Checks {
    pub(super) fn start(checker: &Arc<Checker>, interval: Duration) -> Result<Self, Failure> {
        let newest: Arc<Mutex<Arc<LastCheck>>> = Arc::default();
        let shared = Arc::clone(&newest);
        let checker = Arc::clone(checker);
        std::thread::Builder::new()
            .name("check".to_owned())
            .spawn(move || repeat(&checker, interval, &shared))
            .map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
        Ok(Self { newest, last: Arc::default() })
    }

    /// Takes the result of the last check that has ended.
    pub(super) fn take_result(&mut self) {
        self.last = Arc::clone(&self.newest.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

fn check(checker: &Checker) -> Result<LastCheck, Error> {
    let checked = checker.check()?;
    let failure = checked.examined.unreachable().map(|reason| reason.message.clone());
    Ok(LastCheck {
        found: checked.examined.found,
        failure,
        refusal: checked.refusal,
        off: checked.checks_off,
        is_complete: checked.incomplete.is_none(),
        overdue: if checked.is_overdue { checked.incomplete } else { None },
    })
}

/// Checks until the session stops.
fn repeat(checker: &Checker, interval: Duration, newest: &Mutex<Arc<LastCheck>>) {
    let session = checker.watcher.session();
    let mut schedule = Schedule::new(Pace { interval, rest: REST }, &session.clock);
    while !session.stop.is_set() {
        if checker.take_is_outdated() {
            schedule.outdate();
        }
        if !schedule.begin_if_due() {
            session.clock.pause(TICK, &session.stop);
            continue;
        }

        let result = check(checker);
        let mut newest = newest.lock().unwrap_or_else(PoisonError::into_inner);
        match result {
            Ok(checked) => {
                *newest = Arc::new(checked);
                schedule.end(Duration::ZERO);
            }
            // The old findings stay.
            Err(error) => {
                Arc::make_mut(&mut newest).failure = Some(error.to_string());
                schedule.end_in_failure();
            }
        }
    }
}
