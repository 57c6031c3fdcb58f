//! A store that refuses some requests, as its rights or its limits may do.

use milepost_engine::Waker;
use milepost_shared_store::{Ended, Failure, Lane, Request, RequestId};

use super::*;

type Rule = fn(&Request) -> bool;

/// Chooses the requests that its connections refuse. Clones share the choice.
#[derive(Clone)]
pub(super) struct Refusals(Arc<Mutex<Rule>>);

impl Refusals {
    pub(super) fn new(refuses: Rule) -> Self {
        Self(Arc::new(Mutex::new(refuses)))
    }

    pub(super) fn set(&self, refuses: Rule) {
        *locked(&self.0) = refuses;
    }

    pub(super) fn connect(&self, store: &SimulatedStore) -> Box<dyn Store> {
        Box::new(Refusing {
            rule: self.clone(),
            store: store.connect(),
            refused: Vec::new(),
            last_id: u64::MAX,
        })
    }
}

/// Whether the request creates an object in this folder.
pub(super) fn creates_in(folder: &str, request: &Request) -> bool {
    matches!(request, Request::Create { key, .. } if key.as_str().starts_with(folder))
}

struct Refusing {
    rule: Refusals,
    store: Box<dyn Store>,
    refused: Vec<Ended>,
    /// It counts down, so that the store's own ids stay free.
    last_id: u64,
}

impl Store for Refusing {
    fn begin(&mut self, request: Request) -> RequestId {
        self.begin_in(Lane::Journal, request)
    }

    fn begin_in(&mut self, lane: Lane, request: Request) -> RequestId {
        if !locked(&self.rule.0)(&request) {
            return self.store.begin_in(lane, request);
        }
        self.last_id -= 1;
        let id = RequestId(self.last_id);
        self.refused.push(Ended { id, result: Err(Failure { reason: "access denied".to_owned() }) });
        id
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        let mut ended = self.store.take_ended();
        ended.append(&mut self.refused);
        ended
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
}
