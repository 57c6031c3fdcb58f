//! Does independent work side by side on a bounded number of threads, so that its round trips overlap.
//!
//! The calling thread always works itself. It gets as many *helpers*, which are further threads, as are free.
//! So callers that share the helpers never wait for each other, and work may begin further work.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{panic, thread};

use milepost_positions::{Cause, Problem};

/// A bound for the work in flight. Each further caller adds its own thread to that bound.
pub struct Workers {
    free_helpers: AtomicUsize,
}

/// The right to run one helper, until it is dropped.
struct Permit<'a>(&'a AtomicUsize);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Workers {
    /// Lets a single caller work on `count` items at once.
    #[must_use]
    pub const fn new(count: usize) -> Self {
        Self { free_helpers: AtomicUsize::new(count.saturating_sub(1)) }
    }

    /// Works on all items, and returns the results in the order of the items.
    pub fn map<T: Send, R: Send>(
        &self,
        items: impl IntoIterator<Item = T>,
        work: impl Fn(T) -> R + Sync,
    ) -> Vec<R> {
        self.map_until(items, work, |_| false)
    }

    /// As [`Workers::map`], but begins no further item after a failure.
    ///
    /// # Errors
    /// That of the first item that has failed.
    pub fn try_map<T: Send, R: Send, E: Send>(
        &self,
        items: impl IntoIterator<Item = T>,
        work: impl Fn(T) -> Result<R, E> + Sync,
    ) -> Result<Vec<R>, E> {
        self.map_until(items, work, Result::is_err).into_iter().collect()
    }

    /// Makes a change for each item. The first goes alone, so that a refusal which applies to all of them
    /// changes nothing. No further change begins after a failure.
    ///
    /// # Errors
    /// That of the first item that has failed. Changes that were in flight with it may have worked.
    pub fn change_each<T: Send, R: Send>(
        &self,
        items: impl IntoIterator<Item = T>,
        change: impl Fn(T) -> Result<R, Problem> + Sync,
    ) -> Result<Vec<R>, Problem> {
        let mut items = items.into_iter();
        let Some(first) = items.next() else { return Ok(Vec::new()) };
        let mut results = vec![change(first)?];
        results.extend(self.try_map(items, change)?);
        Ok(results)
    }

    /// Asks about each item, and returns a result for each. Once `unanswered_max` requests have had no
    /// answer, the remaining items fail without a request, because each could take the whole timeout.
    pub fn ask_each<T: Send, R: Send>(
        &self,
        items: impl IntoIterator<Item = T>,
        unanswered_max: usize,
        ask: impl Fn(T) -> Result<R, Problem> + Sync,
    ) -> Vec<Result<R, Problem>> {
        let items = Vec::from_iter(items);
        let item_count = items.len();
        let unanswered = Mutex::new(Vec::new());
        let mut results = self.map_until(items, ask, |result| {
            let mut unanswered = lock(&unanswered);
            if let Err(problem) = result
                && problem.cause == Cause::Unreachable
            {
                unanswered.push(problem.clone());
            }
            unanswered.len() >= unanswered_max
        });

        if let Some(problem) = lock(&unanswered).pop() {
            let problem = problem.about("not asked, because other requests had no answer");
            results.resize_with(item_count, || Err(problem.clone()));
        }
        results
    }

    /// Begins the items in their order, until a result `is_last`. Returns the results of all items that were
    /// begun, in the same order.
    pub fn map_until<T: Send, R: Send>(
        &self,
        items: impl IntoIterator<Item = T>,
        work: impl Fn(T) -> R + Sync,
        is_last: impl Fn(&R) -> bool + Sync,
    ) -> Vec<R> {
        let waiting = Mutex::new(items.into_iter().enumerate().collect::<VecDeque<_>>());
        let results = Mutex::new(BTreeMap::new());
        let take_next = || lock(&waiting).pop_front();
        let work_on = |(index, item)| {
            let result = work(item);
            if is_last(&result) {
                lock(&waiting).clear();
            }
            lock(&results).insert(index, result);
        };

        thread::scope(|scope| {
            let mut helpers = Vec::new();
            while let Some(own) = take_next() {
                // Other callers may have freed helpers since the last item.
                let waiting_count = lock(&waiting).len();
                for permit in std::iter::from_fn(|| self.take_permit()).take(waiting_count) {
                    let helper = thread::Builder::new().spawn_scoped(scope, || {
                        let _permit = permit;
                        while let Some(next) = take_next() {
                            work_on(next);
                        }
                    });
                    // If the operating system has no more threads, the work only takes longer.
                    let Ok(helper) = helper else { break };
                    helpers.push(helper);
                }
                work_on(own);
            }
            for helper in helpers {
                helper.join().unwrap_or_else(|payload| panic::resume_unwind(payload));
            }
        });
        results.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
    }

    fn take_permit(&self) -> Option<Permit<'_>> {
        let free = &self.free_helpers;
        free.try_update(Ordering::SeqCst, Ordering::SeqCst, |count| count.checked_sub(1)).ok()?;
        Some(Permit(free))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::HashSet;
    use std::sync::Condvar;
    use std::time::Duration;

    use super::*;

    /// Lets threads pass only in groups, so that work which is not in flight together fails.
    pub(crate) struct Gate {
        group_size: usize,
        arrivals: Mutex<usize>,
        arrived: Condvar,
    }

    impl Gate {
        pub(crate) const fn new(group_size: usize) -> Self {
            Self { group_size, arrivals: Mutex::new(0), arrived: Condvar::new() }
        }

        pub(crate) fn pass(&self) {
            let mut arrivals = lock(&self.arrivals);
            *arrivals += 1;
            let needed = arrivals.next_multiple_of(self.group_size);
            self.arrived.notify_all();
            let patience = Duration::from_secs(60);
            let waited = self.arrived.wait_timeout_while(arrivals, patience, |count| *count < needed);
            assert!(!waited.unwrap().1.timed_out(), "fewer than {} are in flight", self.group_size);
        }

        /// How many groups have passed.
        pub(crate) fn round_trips(&self) -> usize {
            *lock(&self.arrivals) / self.group_size
        }
    }

    #[test]
    fn exactly_as_many_threads_work_as_the_bound_allows() {
        let workers = Workers::new(5);
        // The second round needs the helpers of the first.
        for _ in 0..2 {
            let gate = Gate::new(5);
            let results = workers.map(0..40, |number| {
                gate.pass();
                (number, thread::current().id())
            });
            let (numbers, threads): (Vec<_>, HashSet<_>) = results.into_iter().unzip();
            assert_eq!((numbers, threads.len(), gate.round_trips()), (Vec::from_iter(0..40), 5, 8));
        }
    }

    #[test]
    fn work_within_work_stays_within_the_bound() {
        let workers = Workers::new(3);
        let gate = Gate::new(3);
        let is_on_own_thread = workers.map(0..3, |_| {
            gate.pass();
            let threads = workers.map(0..10, |_| thread::current().id());
            gate.pass();
            threads == [thread::current().id(); 10]
        });
        assert_eq!(is_on_own_thread, [true; 3]);
    }

    #[test]
    fn no_item_begins_after_a_failure() {
        let begun = AtomicUsize::new(0);
        let fail = |number: u32| {
            begun.fetch_add(1, Ordering::SeqCst);
            Err::<(), _>(Problem::unreachable(number.to_string()))
        };
        let workers = Workers::new(4);

        assert_eq!(workers.change_each(0..100, fail).unwrap_err().message, "0");
        assert_eq!(begun.swap(0, Ordering::SeqCst), 1);
        assert_eq!(workers.try_map(0..100, fail).unwrap_err().message, "0");
        assert!(begun.swap(0, Ordering::SeqCst) <= 4);

        let results = workers.ask_each(0..100, 8, fail);
        assert!((8..8 + 4).contains(&begun.load(Ordering::SeqCst)));
        assert!(results[99].as_ref().unwrap_err().message.starts_with("not asked"));
    }
}
