//! A simulated store with the misbehaviour of real ones: slow, out of order, sometimes without an answer, and
//! requests that take effect late, or twice.
//!
//! Time passes only in [`SimulatedStore::advance_to`] and [`Store::wait`], and one seed gives one history.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;

use crate::{Ended, Key, Lane, OBJECT_BYTES_MAX, Request, RequestId, Slots, Store, Waker};
use state::State;

mod state;
#[cfg(test)]
mod tests;

/// How a simulated store behaves. Percentages are from 0 to 100 and concern single requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreFaults {
    /// The duration of a request.
    pub request_time: Duration,
    /// Requests that take two to ten times as long.
    pub slow_percent: usize,
    /// Requests that fail without an effect. At 100 the store is down.
    pub refused_percent: usize,
    /// Creations that fail although they take effect, sometimes much later.
    pub unanswered_percent: usize,
    /// Creations that arrive a second time, later.
    pub repeated_percent: usize,
    /// Creations that answer [`crate::Reply::NotCreated`] although this very request created the object, or
    /// although the key is free.
    pub misleading_percent: usize,
}

impl Default for StoreFaults {
    /// Requests of 50 ms without faults.
    fn default() -> Self {
        Self {
            request_time: Duration::from_millis(50),
            slow_percent: 0,
            refused_percent: 0,
            unanswered_percent: 0,
            repeated_percent: 0,
            misleading_percent: 0,
        }
    }
}

impl StoreFaults {
    /// Every fault, often.
    #[must_use]
    pub fn many() -> Self {
        Self {
            slow_percent: 20,
            refused_percent: 10,
            unanswered_percent: 10,
            repeated_percent: 10,
            misleading_percent: 10,
            ..Self::default()
        }
    }
}

/// The content of a store.
pub type Objects = BTreeMap<Key, Bytes>;

/// The store. Clones share it.
#[derive(Clone)]
pub struct SimulatedStore(Arc<Mutex<State>>);

impl SimulatedStore {
    /// An empty store at time 0, with the capacity of object storage.
    #[must_use]
    pub fn new(seed: u64, faults: StoreFaults) -> Self {
        Self::with_capacity(seed, faults, Slots::OBJECT_STORAGE)
    }

    /// An empty store that serves a limited number of requests at once. The others wait in a
    /// [`crate::Scheduler`].
    #[must_use]
    pub fn with_capacity(seed: u64, faults: StoreFaults, slots: Slots) -> Self {
        Self(Arc::new(Mutex::new(State::new(seed, faults, slots))))
    }

    /// A connection for one more user.
    #[must_use]
    pub fn connect(&self) -> Box<dyn Store> {
        self.connect_with_limit(OBJECT_BYTES_MAX)
    }

    /// A connection that refuses larger objects, as a proxy before the store does. Other connections can
    /// still create them.
    #[must_use]
    pub fn connect_with_limit(&self, object_bytes_max: usize) -> Box<dyn Store> {
        let user = self.state().add_user(object_bytes_max);
        Box::new(Connection { store: self.clone(), user })
    }

    /// Changes the behaviour for requests that begin from now on.
    pub fn configure(&self, faults: StoreFaults) {
        self.state().faults = faults;
    }

    /// Lowers the size of the largest object from [`OBJECT_BYTES_MAX`]. Each creation of a larger one
    /// fails, as in a real store.
    pub fn limit_objects(&self, bytes_max: usize) {
        self.state().object_bytes_max = bytes_max;
    }

    /// How many creations have failed because their objects were too large.
    #[must_use]
    pub fn oversized_objects(&self) -> u64 {
        self.state().oversized_objects
    }

    /// Lets time pass up to `now`, which counts from the beginning of the simulation: requests end, and their
    /// users are woken.
    pub fn advance_to(&self, now: Duration) {
        loop {
            let happened = self.state().next_event(now);
            match happened {
                Some(Some(waker)) => waker(),
                Some(None) => {}
                None => return,
            }
        }
    }

    /// When something happens next; `None` if no request is in flight.
    #[must_use]
    pub fn next_event_at(&self) -> Option<Duration> {
        self.state().next_event_at()
    }

    /// The time.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.state().now
    }

    /// The objects now.
    #[must_use]
    pub fn objects(&self) -> Objects {
        self.state().objects.clone()
    }

    /// The store loses an object, and tells nobody.
    pub fn lose(&self, key: &Key) {
        self.state().objects.remove(key);
    }

    /// The store goes back to earlier [`SimulatedStore::objects`], as after the restore of a dump.
    /// Connections stay.
    pub fn go_back_to(&self, objects: Objects) {
        self.state().objects = objects;
    }

    /// All connections break, as in a failover. The requests in flight fail, and have no effect unless they
    /// had one already.
    pub fn break_connections(&self) {
        self.state().break_connections();
    }

    /// The number of requests so far.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.state().requests
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Connection {
    store: SimulatedStore,
    user: u64,
}

impl Store for Connection {
    fn begin(&mut self, request: Request) -> RequestId {
        self.begin_in(Lane::Journal, request)
    }

    fn begin_in(&mut self, lane: Lane, request: Request) -> RequestId {
        self.store.state().begin(self.user, lane, request)
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        self.store.state().take_ended(self.user)
    }

    fn wait(&mut self, longest: Duration) {
        let until = self.store.state().now + longest;
        while !self.store.state().has_ended(self.user) {
            let next = self.store.next_event_at().filter(|next| *next < until);
            self.store.advance_to(next.unwrap_or(until));
            if next.is_none() {
                return;
            }
        }
    }

    fn set_waker(&mut self, waker: Waker) {
        let has_results = {
            let mut state = self.store.state();
            state.set_waker(self.user, Arc::clone(&waker));
            state.has_ended(self.user)
        };
        if has_results {
            waker();
        }
    }

    fn place(&self) -> String {
        "simulated store".to_owned()
    }

    fn connections_opened(&self) -> u64 {
        self.store.state().reconnections
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.store.state().remove_user(self.user);
    }
}
