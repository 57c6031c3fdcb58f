//! The lock around the dispatch, and the waits of threads and tasks for work.
//!
//! The *dispatch* holds the queues of work that the polling thread and the workers share.

use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::Thread;
use std::time::Instant;

use super::dispatch::Dispatch;
use super::error::Error;
use super::problem_log::Subject;

/// What a worker gets: `Ok(Some(work))`, or how the consumer has ended, which is `Ok(None)` or an error.
type Next<T> = Result<Option<T>, Error>;

struct State {
    dispatch: Dispatch,
    /// Whether the stop is over.
    ended: bool,
    /// The wakers of the tasks that wait for work.
    tasks: Vec<Waker>,
    waiting_threads: usize,
}

impl State {
    /// Takes work with `take`, or tells how the consumer has ended. Returns `None` if the caller has to wait.
    fn next<T>(&mut self, take: impl Fn(&mut Dispatch) -> Option<T>) -> Option<Next<T>> {
        if self.ended
            && let Some(outcome) = &self.dispatch.outcome
        {
            return Some(outcome.clone().map(|()| None));
        }
        let work = take(&mut self.dispatch)?;
        Some(Ok(Some(work)))
    }
}

pub(crate) struct Shared {
    state: Mutex<State>,
    /// Signals the threads that wait for work.
    threads: Condvar,
    /// The polling thread, which workers unpark when they need it.
    pub(super) poller: OnceLock<Thread>,
}

impl Shared {
    pub(super) fn new(dispatch: Dispatch) -> Self {
        let state = State { dispatch, ended: false, tasks: Vec::new(), waiting_threads: 0 };
        Self { state: Mutex::new(state), threads: Condvar::new(), poller: OnceLock::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A worker that panics drops its record, which takes this lock and leaves the state consistent. So
        // poisoning is ignored.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Releases the lock, and then wakes one waiting thread for each of `jobs`, and all waiting tasks.
    fn wake(&self, mut state: MutexGuard<'_, State>, jobs: usize) {
        let tasks = mem::take(&mut state.tasks);
        let threads = state.waiting_threads.min(jobs);
        drop(state);

        for _ in 0..threads {
            self.threads.notify_one();
        }
        for task in tasks {
            task.wake();
        }
    }

    /// Reads or changes the dispatch, and wakes workers for the jobs that became available.
    pub(crate) fn with<T>(&self, action: impl FnOnce(&mut Dispatch) -> T) -> T {
        let mut state = self.lock();
        let before = state.dispatch.available();
        let result = action(&mut state.dispatch);
        let added = state.dispatch.available().saturating_sub(before);
        if added > 0 {
            self.wake(state, added);
        }
        result
    }

    /// As `with`, for a worker that returns work. It wakes the polling thread if the jobs run low.
    pub(crate) fn report(&self, action: impl FnOnce(&mut Dispatch)) {
        let needs_poller = self.with(|dispatch| {
            action(dispatch);
            dispatch.needs_poller()
        });
        if needs_poller && let Some(poller) = self.poller.get() {
            poller.unpark();
        }
    }

    /// Notes a problem that may repeat, and logs it at once or in a summary.
    pub(super) fn warn(&self, subject: Subject, text: String) {
        self.with(|dispatch| dispatch.totals.warn(subject, text, Instant::now()));
    }

    /// Lets the workers that wait for a batch look again. The polling thread is their timer, so tasks need
    /// none of a runtime.
    pub(super) fn wake_batch_waiters(&self) {
        let mut state = self.lock();
        if mem::take(&mut state.dispatch.has_batch_waiters) {
            self.wake(state, usize::MAX);
        }
    }

    /// Marks the stop as over, and wakes all workers so that they learn its outcome.
    pub(super) fn end(&self, outcome: Result<(), Error>) {
        let mut state = self.lock();
        state.dispatch.stop(outcome);
        state.ended = true;

        // A woken worker may end the process, so the log comes first. But a logger can panic, as `eprintln!`
        // does at a closed pipe, and that must not leave the workers asleep.
        let totals = &mut state.dispatch.totals;
        let logged = catch_unwind(AssertUnwindSafe(|| totals.log_last_summaries(Instant::now())));
        self.wake(state, usize::MAX);
        if let Err(panic) = logged {
            resume_unwind(panic);
        }
    }

    /// Blocks the thread until `take` yields work, or until the consumer has ended.
    pub(crate) fn wait<T>(&self, take: fn(&mut Dispatch) -> Option<T>) -> Next<T> {
        let mut state = self.lock();
        loop {
            if let Some(result) = state.next(take) {
                return result;
            }
            state.waiting_threads += 1;
            state = self.threads.wait(state).unwrap_or_else(PoisonError::into_inner);
            state.waiting_threads -= 1;
        }
    }

    /// Tries `take` once. If it yields no work and the consumer has not ended, registers the task to be
    /// woken.
    pub(super) fn poll<T>(
        &self,
        context: &Context<'_>,
        take: impl Fn(&mut Dispatch) -> Option<T>,
    ) -> Poll<Next<T>> {
        let mut state = self.lock();
        if let Some(next) = state.next(take) {
            return Poll::Ready(next);
        }
        let is_registered = state.tasks.iter().any(|task| task.will_wake(context.waker()));
        if !is_registered {
            state.tasks.push(context.waker().clone());
        }
        Poll::Pending
    }

    /// As `wait`, for a task.
    pub(crate) async fn wait_async<T>(&self, take: fn(&mut Dispatch) -> Option<T>) -> Next<T> {
        std::future::poll_fn(|context| self.poll(context, take)).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::Wake;

    use super::*;
    use crate::kafka::settings::PositionStore;
    use crate::{Options, Start};

    const UNPRINTABLE: &str = "a line that the logger cannot print";

    struct BrokenLogger;

    impl log::Log for BrokenLogger {
        fn enabled(&self, _: &log::Metadata<'_>) -> bool {
            true
        }

        fn log(&self, record: &log::Record<'_>) {
            assert_ne!(record.args().to_string(), UNPRINTABLE);
        }

        fn flush(&self) {}
    }

    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_end_wakes_the_workers_even_if_the_logger_panics() {
        log::set_logger(&BrokenLogger).unwrap();
        log::set_max_level(log::LevelFilter::Warn);
        let options = Options::new(Start::Earliest);
        let shared = Shared::new(Dispatch::new("billing".into(), options, PositionStore::Group));
        // The second problem of a subject waits for the summary at the end.
        shared.warn(Subject::Client, "the first problem".to_owned());
        shared.warn(Subject::Client, UNPRINTABLE.to_owned());

        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let waker = Waker::from(Arc::clone(&woken));
        let poll = || shared.poll(&Context::from_waker(&waker), |_| None::<()>);
        assert!(poll().is_pending());

        assert!(catch_unwind(AssertUnwindSafe(|| shared.end(Ok(())))).is_err());
        assert!(woken.0.load(Ordering::Relaxed));
        assert!(matches!(poll(), Poll::Ready(Ok(None))));
    }
}
