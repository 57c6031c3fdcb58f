//! Runs the checks of a watcher and its reads of expiries beside the polls, on threads of their own.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use milepost_doctor::Finding;
use milepost_ops::Error;
use milepost_ops::doctor::Checker;
use milepost_ops::watcher::{Pace, Schedule};

use crate::failure::{Failure, say};

/// Checks take at most this part of the time, so that a large cluster is not kept busy.
const REST: u32 = 20;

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
        repeat_on_thread(checker, Pace { interval, rest: REST }, move |checker, schedule| {
            let result = check(checker);
            let mut newest = shared.lock().unwrap_or_else(PoisonError::into_inner);
            match result {
                Ok(checked) => *newest = Arc::new(checked),
                // The old findings stay.
                Err(error) => {
                    Arc::make_mut(&mut newest).failure = Some(error.to_string());
                    schedule.end_in_failure();
                }
            }
        })?;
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
    })
}

/// Starts the thread that reads the expiries which no check has found. It reports each problem once.
pub(super) fn start_reading_expiries(checker: &Arc<Checker>, interval: Duration) -> Result<(), Failure> {
    let mut last_reported = String::new();
    repeat_on_thread(checker, Pace::every(interval), move |checker, _| {
        let problem = match checker.read_missing_expiries() {
            Ok(()) | Err(Error::Stopped) => return,
            Err(error) => error.to_string(),
        };
        if problem != last_reported {
            say(&format!(
                "the expiry of some offsets may be missing: {problem}; --expiry-interval 0 stops looking for it"
            ));
            last_reported = problem;
        }
    })
}

fn repeat_on_thread(
    checker: &Arc<Checker>,
    pace: Pace,
    mut work: impl FnMut(&Checker, &mut Schedule) + Send + 'static,
) -> Result<(), Failure> {
    let checker = Arc::clone(checker);
    let thread = std::thread::Builder::new().name("check".to_owned()).spawn(move || {
        let session = checker.watcher.session();
        let mut schedule = Schedule::new(pace, &session.clock);
        while schedule.wait(&session.stop) {
            work(&checker, &mut schedule);
        }
    });
    thread.map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
    Ok(())
}
