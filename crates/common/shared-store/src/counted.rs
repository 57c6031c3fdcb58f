//! Counts requests, because services charge for each, and remembers how the last ones ended.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::{Ended, Lane, Request, RequestId, Store, Waker};

/// A failure counts for this long although other requests succeed, because a full store still answers reads.
/// A refused request is repeated sooner.
const FAILURE_LIFETIME: Duration = Duration::from_secs(5);

/// The requests of any number of connections, failed ones included. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RequestCounts(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    create: AtomicU64,
    get: AtomicU64,
    list: AtomicU64,
    delete: AtomicU64,
    last: Mutex<LastResults>,
}

#[derive(Debug, Default)]
struct LastResults {
    success_at: Option<Instant>,
    failure: Option<(Instant, String)>,
    /// Whether that failure has closely followed another one.
    is_failure_repeated: bool,
}

impl Counts {
    fn last(&self) -> MutexGuard<'_, LastResults> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RequestCounts {
    /// The same connection, whose requests count from now on.
    #[must_use]
    pub fn watch(&self, store: Box<dyn Store>) -> Box<dyn Store> {
        Box::new(Counted { store, counts: Arc::clone(&self.0) })
    }

    /// The name of each kind of request, and how many have begun.
    #[must_use]
    pub fn by_kind(&self) -> [(&'static str, u64); 4] {
        let Counts { create, get, list, delete, .. } = &*self.0;
        [("create", create), ("get", get), ("list", list), ("delete", delete)]
            .map(|(name, count)| (name, count.load(Ordering::Relaxed)))
    }

    /// The reason of the last failure, unless the store has worked for some seconds since. A single failure
    /// ends with the next success, because services fail now and then.
    #[must_use]
    pub fn present_error(&self) -> Option<String> {
        let last = self.0.last();
        let (failed_at, reason) = last.failure.as_ref()?;
        let has_succeeded_since = last.success_at.is_some_and(|success_at| success_at > *failed_at);
        if has_succeeded_since && (!last.is_failure_repeated || failed_at.elapsed() > FAILURE_LIFETIME) {
            return None;
        }
        Some(reason.clone())
    }

    /// Whether any request has succeeded within this time.
    #[must_use]
    pub fn has_succeeded_within(&self, time: Duration) -> bool {
        self.0.last().success_at.is_some_and(|success_at| success_at.elapsed() < time)
    }
}

struct Counted {
    store: Box<dyn Store>,
    counts: Arc<Counts>,
}

impl Store for Counted {
    fn begin(&mut self, request: Request) -> RequestId {
        self.begin_in(Lane::Journal, request)
    }

    fn begin_in(&mut self, lane: Lane, request: Request) -> RequestId {
        let count = match request {
            Request::Create { .. } => &self.counts.create,
            Request::Get { .. } => &self.counts.get,
            Request::List { .. } | Request::ListSizes { .. } => &self.counts.list,
            Request::Delete { .. } => &self.counts.delete,
        };
        count.fetch_add(1, Ordering::Relaxed);
        self.store.begin_in(lane, request)
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        let all_ended = self.store.take_ended();
        for ended in &all_ended {
            let mut last = self.counts.last();
            match &ended.result {
                Ok(_) => last.success_at = Some(Instant::now()),
                Err(failure) => {
                    let earlier = last.failure.replace((Instant::now(), failure.reason.clone()));
                    last.is_failure_repeated =
                        earlier.is_some_and(|(failed_at, _)| failed_at.elapsed() <= FAILURE_LIFETIME);
                }
            }
        }
        all_ended
    }

    fn wait(&mut self, longest: Duration) {
        self.store.wait(longest);
    }

    fn set_waker(&mut self, waker: Waker) {
        self.store.set_waker(waker);
    }

    fn place(&self) -> String {
        self.store.place()
    }

    fn connections_opened(&self) -> u64 {
        self.store.connections_opened()
    }

    fn has_synchronous_standby(&self) -> Option<bool> {
        self.store.has_synchronous_standby()
    }
}
