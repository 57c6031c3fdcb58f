//! The place for one connection that several threads use at the same time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use milepost_positions::Problem;

pub(crate) struct SharedLink<T>(Mutex<State<T>>);

enum State<T> {
    Closed,
    Open(Arc<T>),
    /// The last attempt to connect has ended at this time.
    Failed(Instant, Problem),
}

impl<T> Default for SharedLink<T> {
    fn default() -> Self {
        Self(Mutex::new(State::Closed))
    }
}

impl<T> SharedLink<T> {
    /// Returns the open connection, or else a new one.
    ///
    /// Threads that have waited for an attempt share its failure. Otherwise a dead server would cost each of
    /// them a timeout, one after the other.
    pub(crate) fn get(&self, connect: impl FnOnce() -> Result<T, Problem>) -> Result<Arc<T>, Problem> {
        let asked = Instant::now();
        let mut state = self.state();
        match &*state {
            State::Open(link) => return Ok(Arc::clone(link)),
            State::Failed(ended, problem) if *ended > asked => return Err(problem.clone()),
            State::Failed(..) | State::Closed => {}
        }

        let connected = connect().map(Arc::new);
        *state = match &connected {
            Ok(link) => State::Open(Arc::clone(link)),
            Err(problem) => State::Failed(Instant::now(), problem.clone()),
        };
        connected
    }

    /// Makes later work connect again, unless another thread has replaced this connection already.
    pub(crate) fn retire(&self, link: &Arc<T>) {
        let mut state = self.state();
        if matches!(&*state, State::Open(open) if Arc::ptr_eq(open, link)) {
            *state = State::Closed;
        }
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_failure_replaces_a_connection() {
        let shared = SharedLink::default();
        assert!(shared.get(|| Err(Problem::unreachable("down"))).is_err());
        let first = shared.get(|| Ok(1)).unwrap();
        assert_eq!(*shared.get(|| Ok(2)).unwrap(), 1);

        shared.retire(&first);
        assert_eq!(*shared.get(|| Ok(3)).unwrap(), 3);
        shared.retire(&first);
        assert_eq!(*shared.get(|| Ok(4)).unwrap(), 3);
    }
}
