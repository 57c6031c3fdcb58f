//! Counts requests, because services charge for each.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::{Ended, Lane, Request, RequestId, Store, Waker};

/// The requests of any number of connections, failed ones included. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RequestCounts(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    create: AtomicU64,
    get: AtomicU64,
    list: AtomicU64,
    delete: AtomicU64,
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
        let Counts { create, get, list, delete } = &*self.0;
        [("create", create), ("get", get), ("list", list), ("delete", delete)]
            .map(|(name, count)| (name, count.load(Ordering::Relaxed)))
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
        self.store.take_ended()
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
