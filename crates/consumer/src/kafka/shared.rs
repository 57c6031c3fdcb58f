//! The lock around the dispatch, and the waits of threads and tasks for work.

use std::mem;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::thread::{self, Thread};

use super::dispatch::Dispatch;
use super::error::Error;

struct State {
    dispatch: Dispatch,
    /// Whether the consumer has left its group.
    ended: bool,
    /// One for each task that waits for work.
    tasks: Vec<Waker>,
    /// The polling thread, while it waits for work to come back.
    poller: Option<Thread>,
}

impl State {
    /// `None` if the caller has to wait.
    fn next<T>(&mut self, take: fn(&mut Dispatch) -> Option<T>) -> Option<Result<Option<T>, Error>> {
        match &self.dispatch.outcome {
            Some(outcome) if self.ended => Some(outcome.clone().map(|()| None)),
            _ => take(&mut self.dispatch).map(|work| Ok(Some(work))),
        }
    }
}

pub(crate) struct Shared {
    state: Mutex<State>,
    threads: Condvar,
}

impl Shared {
    pub(super) fn new(dispatch: Dispatch) -> Self {
        let state = State { dispatch, ended: false, tasks: Vec::new(), poller: None };
        Self { state: Mutex::new(state), threads: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A record that a panic drops takes this lock, and leaves the state whole.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads or changes the dispatch, and wakes workers for the jobs that became ready.
    pub(super) fn with<T>(&self, action: impl FnOnce(&mut Dispatch) -> T) -> T {
        let mut state = self.lock();
        let before = state.dispatch.ready_count();
        let result = action(&mut state.dispatch);
        let added = state.dispatch.ready_count().saturating_sub(before);
        if added > 0 {
            let tasks = mem::take(&mut state.tasks);
            drop(state);
            (0..added).for_each(|_| self.threads.notify_one());
            tasks.into_iter().for_each(Waker::wake);
        }
        result
    }

    /// As `with`, for a worker that returns work. It wakes the polling thread if that waits for it.
    pub(crate) fn report(&self, action: impl FnOnce(&mut Dispatch)) {
        self.with(action);
        let poller = self.lock().poller.take();
        poller.inspect(Thread::unpark);
    }

    /// Asks a question. If the answer is 0, the next report unparks the calling thread.
    pub(super) fn ask_or_watch(&self, question: impl FnOnce(&Dispatch) -> usize) -> usize {
        let mut state = self.lock();
        let answer = question(&state.dispatch);
        if answer == 0 {
            state.poller = Some(thread::current());
        }
        answer
    }

    pub(super) fn end(&self, outcome: Result<(), Error>) {
        let mut state = self.lock();
        state.dispatch.stop(outcome);
        state.ended = true;
        let tasks = mem::take(&mut state.tasks);
        drop(state);
        self.threads.notify_all();
        tasks.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn wait<T>(&self, take: fn(&mut Dispatch) -> Option<T>) -> Result<Option<T>, Error> {
        let mut state = self.lock();
        loop {
            if let Some(result) = state.next(take) {
                return result;
            }
            state = self.threads.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    pub(crate) async fn wait_async<T>(
        &self,
        take: fn(&mut Dispatch) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        std::future::poll_fn(|context| {
            let mut state = self.lock();
            let result = state.next(take);
            if result.is_none() && !state.tasks.iter().any(|task| task.will_wake(context.waker())) {
                state.tasks.push(context.waker().clone());
            }
            result.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
