//! A value that all open pages share. A request starts a refresh if one is due, so nothing is read while no page is open, and ten pages
//! cause no more refreshes than one.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::{Problem, lock, now_ms};

/// How often a value is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The shortest time from the start of one refresh to that of the next.
    pub(crate) interval: Duration,
    /// That time is also at least this many times as long as the refresh took, which limits the load on a large cluster.
    pub(crate) rest: u32,
    /// For how long after its start requests wait for a refresh. Then they get the older value.
    pub(crate) wait: Duration,
}

/// The last value, and the problem of the refreshes since.
#[derive(Debug)]
pub(crate) struct Seen<T> {
    pub(crate) value: Option<Arc<T>>,
    /// When the refresh that gave the value ended.
    pub(crate) time_ms: i64,
    pub(crate) problem: Option<Problem>,
}

impl<T> Clone for Seen<T> {
    fn clone(&self) -> Self {
        Self { value: self.value.clone(), time_ms: self.time_ms, problem: self.problem.clone() }
    }
}

pub(crate) struct Shared<T> {
    pace: Pace,
    state: Mutex<State<T>>,
    ended: Condvar,
}

struct State<T> {
    seen: Seen<T>,
    due: Instant,
    running_since: Option<Instant>,
    /// A change has happened since the last refresh began.
    is_outdated: bool,
    /// The last refresh took longer than requests wait, so they do not wait for the next.
    is_slow: bool,
}

impl<T: Send + Sync + 'static> Shared<T> {
    pub(crate) fn new(pace: Pace) -> Arc<Self> {
        let seen = Seen { value: None, time_ms: 0, problem: None };
        let state =
            State { seen, due: Instant::now(), running_since: None, is_outdated: true, is_slow: false };
        Arc::new(Self { pace, state: Mutex::new(state), ended: Condvar::new() })
    }

    /// Runs `read` on a thread of its own, if a refresh is due and none runs.
    pub(crate) fn refresh(self: &Arc<Self>, read: impl FnOnce() -> Result<T, Problem> + Send + 'static) {
        let (mut state, now) = (lock(&self.state), Instant::now());
        if state.running_since.is_some() || (now < state.due && !state.is_outdated) {
            return;
        }
        // Counting from the due time keeps the rate independent of how often pages ask.
        let is_in_step = !state.is_outdated && now < state.due + self.pace.interval;
        let (shared, from) = (Arc::clone(self), if is_in_step { state.due } else { now });
        match thread::Builder::new().name("collector".to_owned()).spawn(move || shared.end(read(), from, now))
        {
            Ok(_) => (state.running_since, state.is_outdated) = (Some(now), false),
            Err(error) => state.seen.problem = Some(Problem::new(format!("cannot start a thread: {error}"))),
        }
    }

    fn end(&self, result: Result<T, Problem>, from: Instant, begun: Instant) {
        let mut state = lock(&self.state);
        match result {
            Ok(value) => {
                state.seen = Seen { value: Some(Arc::new(value)), time_ms: now_ms(), problem: None };
                state.due = from + self.pace.interval.max(begun.elapsed() * self.pace.rest);
            }
            // Its time was spent waiting, so it says nothing about load.
            Err(problem) => (state.seen.problem, state.due) = (Some(problem), from + self.pace.interval),
        }
        (state.running_since, state.is_slow) = (None, begun.elapsed() > self.pace.wait);
        self.ended.notify_all();
    }

    /// The value, after a short wait for a refresh that runs.
    pub(crate) fn get(&self) -> Seen<T> {
        let state = lock(&self.state);
        let left = state
            .running_since
            .filter(|_| !state.is_slow)
            .map(|since| self.pace.wait.saturating_sub(since.elapsed()));
        let waited = self
            .ended
            .wait_timeout_while(state, left.unwrap_or_default(), |state| state.running_since.is_some());
        waited.unwrap_or_else(PoisonError::into_inner).0.seen.clone()
    }

    /// Waits for the refresh that runs, however slow the last one was.
    pub(crate) fn settle(&self, timeout: Duration) {
        drop(
            self.ended.wait_timeout_while(lock(&self.state), timeout, |state| state.running_since.is_some()),
        );
    }

    /// Makes the next request refresh it.
    pub(crate) fn outdate(&self) {
        lock(&self.state).is_outdated = true;
    }

    /// When the next refresh is due; `None` while one runs.
    pub(crate) fn due(&self) -> Option<Instant> {
        let state = lock(&self.state);
        state.running_since.is_none().then_some(state.due)
    }
}
