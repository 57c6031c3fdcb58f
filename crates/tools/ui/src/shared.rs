//! A value that all open pages share. A request starts a refresh if one is due, so nothing is read while no page is open, and ten pages
//! cause no more refreshes than one. For metrics and notifications, a thread does that all the time.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use milepost_metrics::thread_cpu_time;

use crate::{Problem, lock, now_ms};

/// The longest pause that [`Pace::cpu_rest`] causes. Rates need polls that are not far apart.
const CPU_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The longest pause that [`Pace::rest`] causes. A refresh that has waited for a silent broker must not stop all others for an hour.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// How often a value is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The shortest time from the start of one refresh to that of the next.
    pub(crate) interval: Duration,
    /// That time is also at least this many times as long as the refresh took, which limits the load on a large cluster.
    pub(crate) rest: u32,
    /// The same for the processor time of the refresh, which limits the load on this machine.
    pub(crate) cpu_rest: u32,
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
    /// The present time between two refreshes.
    pub(crate) period: Duration,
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
    /// A thread refreshes it, so a request does that only after a change.
    is_watched: bool,
    /// When a request last wanted it, and how many such values share its part of the processor.
    asked: Instant,
    sharers: u32,
}

/// A refresh that has begun.
#[derive(Clone, Copy)]
struct Run {
    /// From when the time to the next one counts.
    from: Instant,
    begun: Instant,
}

impl<T: Send + Sync + 'static> Shared<T> {
    pub(crate) fn new(pace: Pace) -> Arc<Self> {
        let (seen, now) =
            (Seen { value: None, time_ms: 0, problem: None, period: pace.interval }, Instant::now());
        let state = State {
            seen,
            due: now,
            running_since: None,
            is_outdated: true,
            is_slow: false,
            is_watched: false,
            asked: now,
            sharers: 1,
        };
        Arc::new(Self { pace, state: Mutex::new(state), ended: Condvar::new() })
    }

    /// Runs `read` on a thread of its own, if a refresh is due and none runs.
    pub(crate) fn refresh(self: &Arc<Self>, read: impl FnOnce() -> Result<T, Problem> + Send + 'static) {
        let mut state = lock(&self.state);
        if state.is_watched && !state.is_outdated {
            return;
        }
        let (Some(run), shared) = (self.begin(&mut state), Arc::clone(self)) else { return };
        if let Err(error) =
            thread::Builder::new().name("collector".to_owned()).spawn(move || shared.run(run, read))
        {
            state.running_since = None;
            state.seen.problem = Some(Problem::new(format!("cannot start a thread: {error}")));
        }
    }

    /// The same on this thread, which takes the refreshes over. The allocator then reuses the same memory for each.
    pub(crate) fn watch(&self, read: impl FnOnce() -> Result<T, Problem>) {
        let mut state = lock(&self.state);
        state.is_watched = true;
        if let Some(run) = self.begin(&mut state) {
            drop(state);
            self.run(run, read);
        }
    }

    fn begin(&self, state: &mut State<T>) -> Option<Run> {
        let now = Instant::now();
        if state.running_since.is_some() || (now < state.due && !state.is_outdated) {
            return None;
        }
        // Counting from the due time keeps the rate independent of how often pages ask.
        let is_in_step = !state.is_outdated && now < state.due + self.pace.interval;
        (state.running_since, state.is_outdated) = (Some(now), false);
        Some(Run { from: if is_in_step { state.due } else { now }, begun: now })
    }

    fn run(&self, Run { from, begun }: Run, read: impl FnOnce() -> Result<T, Problem>) {
        let cpu_before = thread_cpu_time();
        let result = read();
        let cpu = thread_cpu_time().saturating_sub(cpu_before);
        let mut state = lock(&self.state);
        let replaced = match result {
            Ok(value) => {
                let cpu_pause = (cpu * self.pace.cpu_rest * state.sharers).min(CPU_PAUSE_MAX);
                let period =
                    self.pace.interval.max((begun.elapsed() * self.pace.rest).min(PAUSE_MAX)).max(cpu_pause);
                state.due = from + period;
                let seen = Seen { value: Some(Arc::new(value)), time_ms: now_ms(), problem: None, period };
                std::mem::replace(&mut state.seen, seen).value
            }
            // Its time was spent waiting, so it says nothing about load.
            Err(problem) => {
                (state.seen.problem, state.due) = (Some(problem), from + self.pace.interval);
                None
            }
        };
        (state.running_since, state.is_slow) = (None, begun.elapsed() > self.pace.wait);
        self.ended.notify_all();
        // Freeing a large value must not keep requests waiting.
        drop(state);
        drop(replaced);
    }

    /// Replaces the value between two refreshes, if there is one. Only the thread that watches it may do that.
    pub(crate) fn amend(&self, change: impl FnOnce(&T) -> T) {
        let Some(value) = self.peek().value else { return };
        let amended = Arc::new(change(&value));
        lock(&self.state).seen.value = Some(amended);
    }

    /// The value, without a wait.
    pub(crate) fn peek(&self) -> Seen<T> {
        lock(&self.state).seen.clone()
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

    /// Notes that a request wants it. `sharers` is the number of values that share the budget.
    pub(crate) fn ask(&self, sharers: u32) {
        let mut state = lock(&self.state);
        (state.asked, state.sharers) = (Instant::now(), sharers);
    }

    /// For how long nobody has wanted it; `None` while a refresh runs.
    pub(crate) fn idle(&self) -> Option<Duration> {
        let state = lock(&self.state);
        state.running_since.is_none().then(|| state.asked.elapsed())
    }
}
