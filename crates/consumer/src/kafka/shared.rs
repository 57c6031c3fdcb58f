//! The lock around the dispatch, and the waits of threads and tasks for work.

use std::mem;
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::Thread;
use std::time::Instant;

use super::dispatch::Dispatch;
use super::error::Error;
use super::problem_log::Subject;

/// Work, or how the consumer has ended.
type Next<T> = Result<Option<T>, Error>;

struct State {
    dispatch: Dispatch,
    /// Whether the stop is over.
    ended: bool,
    /// One for each task that waits for work.
    tasks: Vec<Waker>,
    waiting_threads: usize,
}

impl State {
    /// `None` if the caller has to wait.
    fn next<T>(&mut self, take: impl Fn(&mut Dispatch) -> Option<T>) -> Option<Next<T>> {
        match &self.dispatch.outcome {
            Some(outcome) if self.ended => Some(outcome.clone().map(|()| None)),
            _ => take(&mut self.dispatch).map(|work| Ok(Some(work))),
        }
    }
}

pub(crate) struct Shared {
    state: Mutex<State>,
    threads: Condvar,
    pub(super) poller: OnceLock<Thread>,
}

impl Shared {
    pub(super) fn new(dispatch: Dispatch) -> Self {
        let state = State { dispatch, ended: false, tasks: Vec::new(), waiting_threads: 0 };
        Self { state: Mutex::new(state), threads: Condvar::new(), poller: OnceLock::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A record that a panic drops takes this lock, and leaves the state whole.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake(&self, mut state: MutexGuard<'_, State>, jobs: usize) {
        let (tasks, threads) = (mem::take(&mut state.tasks), state.waiting_threads.min(jobs));
        drop(state);
        (0..threads).for_each(|_| self.threads.notify_one());
        tasks.into_iter().for_each(Waker::wake);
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
        if let Some(poller) = self.poller.get().filter(|_| needs_poller) {
            poller.unpark();
        }
    }

    pub(super) fn warn(&self, subject: Subject, text: String) {
        self.with(|dispatch| dispatch.totals.warn(subject, text, Instant::now()));
    }

    /// Lets the workers that wait for a batch look again. The polling thread is their timer, so tasks need none of a runtime.
    pub(super) fn wake_gatherers(&self) {
        let mut state = self.lock();
        if mem::take(&mut state.dispatch.is_gathering) {
            self.wake(state, usize::MAX);
        }
    }

    pub(super) fn end(&self, outcome: Result<(), Error>) {
        let mut state = self.lock();
        state.dispatch.stop(outcome);
        state.dispatch.totals.log_last_summaries(Instant::now());
        state.ended = true;
        self.wake(state, usize::MAX);
    }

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

    pub(super) fn poll<T>(
        &self,
        context: &Context<'_>,
        take: impl Fn(&mut Dispatch) -> Option<T>,
    ) -> Poll<Next<T>> {
        let mut state = self.lock();
        let result = state.next(take);
        if result.is_none() && !state.tasks.iter().any(|task| task.will_wake(context.waker())) {
            state.tasks.push(context.waker().clone());
        }
        result.map_or(Poll::Pending, Poll::Ready)
    }

    pub(crate) async fn wait_async<T>(&self, take: fn(&mut Dispatch) -> Option<T>) -> Next<T> {
        std::future::poll_fn(|context| self.poll(context, take)).await
    }
}
