//! A value that all open pages share. A request starts a refresh if one is due, so nothing is read while no
//! page is open, and ten pages cause no more refreshes than one. For metrics and notifications, a thread does
//! that all the time.

use std::cell::Cell;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use milepost_client::Clock;
use milepost_metrics::thread_cpu_time;
use milepost_ops::watcher::{self, Schedule};

use crate::{Problem, lock};

/// The longest pause that [`Pace::cpu_rest`] causes. Rates need polls that are not far apart.
const CPU_PAUSE_MAX: Duration = Duration::from_secs(60);

thread_local! {
    /// The processor time that other threads have spent for the refresh on this thread.
    static HELPERS_CPU_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Counts the processor time of another thread toward the refresh that runs on the calling thread.
pub(crate) fn count_cpu_time(cpu_time: Duration) {
    HELPERS_CPU_TIME.set(HELPERS_CPU_TIME.get() + cpu_time);
}

/// How often a value is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The shortest time from the start of one refresh to that of the next.
    pub(crate) interval: Duration,
    /// That time is also at least this many times as long as the fastest refresh of the last hour, which
    /// limits the load on a large cluster.
    pub(crate) rest: u32,
    /// That time is also at least this many times the processor time of the refresh, which limits the load on
    /// this machine.
    pub(crate) cpu_rest: u32,
    /// For how long after its start requests wait for a refresh. After that, they get the older value.
    pub(crate) wait: Duration,
}

/// The value of the last successful refresh, and the problem of the last refresh if that has failed.
#[derive(Debug)]
pub(crate) struct Seen<T> {
    pub(crate) value: Option<Arc<T>>,
    /// When the refresh that gave the value ended.
    pub(crate) time_ms: i64,
    pub(crate) problem: Option<Problem>,
    /// The present time between two refreshes.
    pub(crate) period: Duration,
}

impl<T> Seen<T> {
    /// Whether a refresh has ended, even in a failure.
    pub(crate) const fn has_been_tried(&self) -> bool {
        self.value.is_some() || self.problem.is_some()
    }
}

impl<T> Clone for Seen<T> {
    fn clone(&self) -> Self {
        Self {
            value: self.value.clone(),
            time_ms: self.time_ms,
            problem: self.problem.clone(),
            period: self.period,
        }
    }
}

/// A value that many requests read, and that at most one thread refreshes at a time.
pub(crate) struct Shared<T> {
    pace: Pace,
    clock: Clock,
    state: Mutex<State<T>>,
    ended: Condvar,
}

struct State<T> {
    seen: Seen<T>,
    schedule: Schedule,
    /// Whether the last refresh took longer than requests wait. They then do not wait for the next one at
    /// all.
    is_slow: bool,
    /// Whether a thread refreshes the value. A request then starts a refresh only after a change.
    is_watched: bool,
    /// When a request last wanted the value.
    last_request: Instant,
    /// How many values share the processor time that [`Pace::cpu_rest`] allows.
    sharers: u32,
}

impl<T: Send + Sync + 'static> Shared<T> {
    pub(crate) fn new(pace: Pace, clock: &Clock) -> Arc<Self> {
        let state = State {
            seen: Seen { value: None, time_ms: 0, problem: None, period: pace.interval },
            schedule: Schedule::new(watcher::Pace { interval: pace.interval, rest: pace.rest }, clock),
            is_slow: false,
            is_watched: false,
            last_request: clock.instant(),
            sharers: 1,
        };
        Arc::new(Self { pace, clock: clock.clone(), state: Mutex::new(state), ended: Condvar::new() })
    }

    /// Runs `read` on a thread of its own, if a refresh is due and none runs.
    pub(crate) fn refresh(self: &Arc<Self>, read: impl FnOnce() -> Result<T, Problem> + Send + 'static) {
        let mut state = lock(&self.state);
        // A watching thread makes the regular refreshes.
        if state.is_watched && !state.schedule.is_outdated() {
            return;
        }
        if !state.schedule.begin_if_due() {
            return;
        }

        let shared = Arc::clone(self);
        let spawned = thread::Builder::new().name("collector".to_owned()).spawn(move || shared.run(read));
        if let Err(error) = spawned {
            state.schedule.end_in_failure();
            state.seen.problem = Some(Problem::new(format!("cannot start a thread: {error}")));
        }
    }

    /// Runs `read` on the calling thread, if a refresh is due and none runs. The caller takes the regular
    /// refreshes over from the requests, and must call this again and again. With one thread for all
    /// refreshes, the allocator reuses the same memory.
    pub(crate) fn watch(&self, read: impl FnOnce() -> Result<T, Problem>) {
        let mut state = lock(&self.state);
        state.is_watched = true;
        if state.schedule.begin_if_due() {
            drop(state);
            self.run(read);
        }
    }

    /// Calls `read`, stores its result, schedules the next refresh, and wakes the requests that wait.
    fn run(&self, read: impl FnOnce() -> Result<T, Problem>) {
        let cpu_before = thread_cpu_time();
        let result = read();
        let cpu_time = thread_cpu_time().saturating_sub(cpu_before) + HELPERS_CPU_TIME.take();

        let mut state = lock(&self.state);
        state.is_slow = state.schedule.running_for().is_some_and(|took| took > self.pace.wait);
        let mut old_value = None;
        match result {
            Ok(value) => {
                let to_spare_processor = (cpu_time * self.pace.cpu_rest * state.sharers).min(CPU_PAUSE_MAX);
                let period = state.schedule.end(to_spare_processor);
                old_value = state.seen.value.take();
                state.seen =
                    Seen { value: Some(Arc::new(value)), time_ms: self.clock.now().0, problem: None, period };
            }
            Err(problem) => {
                state.schedule.end_in_failure();
                state.seen.problem = Some(problem);
            }
        }
        self.ended.notify_all();

        // Freeing a large value must not keep requests waiting, so the lock is released first.
        drop(state);
        drop(old_value);
    }

    /// Replaces the value, if there is one, between two refreshes. Only the thread that calls
    /// [`Shared::watch`] may do this.
    pub(crate) fn amend(&self, change: impl FnOnce(&T) -> T) {
        let Some(value) = self.peek().value else { return };
        let amended = Arc::new(change(&value));
        lock(&self.state).seen.value = Some(amended);
    }

    /// Returns the value at once.
    pub(crate) fn peek(&self) -> Seen<T> {
        lock(&self.state).seen.clone()
    }

    /// Returns the value. If a refresh runs, it first waits for that refresh, up to [`Pace::wait`] after its
    /// start.
    pub(crate) fn get(&self) -> Seen<T> {
        let state = lock(&self.state);
        let timeout = match state.schedule.running_for() {
            Some(running_for) if !state.is_slow => self.pace.wait.saturating_sub(running_for),
            _ => Duration::ZERO,
        };

        let waited =
            self.ended.wait_timeout_while(state, timeout, |state| state.schedule.running_for().is_some());
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.seen.clone()
    }

    /// Waits for the refresh that runs, however slow the last one was.
    pub(crate) fn wait_for_refresh(&self, timeout: Duration) {
        let state = lock(&self.state);
        let waited =
            self.ended.wait_timeout_while(state, timeout, |state| state.schedule.running_for().is_some());
        drop(waited);
    }

    /// Makes the next request start a refresh, even if none is due.
    pub(crate) fn outdate(&self) {
        lock(&self.state).schedule.outdate();
    }

    /// Notes that a request wants the value. `sharers` is the number of values that share its budget of
    /// processor time.
    pub(crate) fn note_request(&self, sharers: u32) {
        let mut state = lock(&self.state);
        state.last_request = self.clock.instant();
        state.sharers = sharers;
    }

    /// Returns for how long nobody has wanted the value, or `None` while a refresh runs.
    pub(crate) fn idle_time(&self) -> Option<Duration> {
        let state = lock(&self.state);
        if state.schedule.running_for().is_some() {
            return None;
        }
        Some(self.clock.since(state.last_request))
    }
}
