//! Copies of journal objects and manifests in memory, behind the interface of a store. So a warm takeover
//! runs the code of a cold one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use milepost_shared_store::{Ended, Failure, Key, Reply, Request, RequestId, Store, Waker};

use crate::{codec, keys, locked};

/// Objects that the store has shown.
pub(super) struct ObjectCopies {
    objects: BTreeMap<Key, Bytes>,
    size_bytes: usize,
    bytes_max: usize,
}

impl ObjectCopies {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { objects: BTreeMap::new(), size_bytes: 0, bytes_max }
    }

    fn add(&mut self, key: Key, bytes: Bytes) {
        if self.size_bytes + bytes.len() <= self.bytes_max && !self.objects.contains_key(&key) {
            self.size_bytes += bytes.len();
            self.objects.insert(key, bytes);
        }
    }

    #[cfg(test)]
    pub(super) fn size_bytes(&self) -> usize {
        self.size_bytes
    }
}

/// A connection that answers reads of whole objects from the copies, and adds to them. Only for threads that
/// wait: copies wake nobody.
pub(super) struct Copying<'s> {
    store: &'s mut dyn Store,
    copies: &'s Mutex<ObjectCopies>,
    read: BTreeSet<Key>,
    in_flight: BTreeMap<RequestId, Key>,
    /// The reads in flight that nobody has asked for yet.
    ahead: BTreeMap<Key, RequestId>,
    answered: Vec<Ended>,
    /// Counts down, away from the ids of the store.
    last_id: u64,
    /// While this is set, reads of objects without a copy fail.
    is_paused: Option<&'s AtomicBool>,
}

impl<'s> Copying<'s> {
    pub(super) fn new(store: &'s mut dyn Store, copies: &'s Mutex<ObjectCopies>) -> Self {
        let (read, in_flight, ahead, answered) = Default::default();
        Self { store, copies, read, in_flight, ahead, answered, last_id: u64::MAX, is_paused: None }
    }

    /// A connection that reads no object from the store while `is_paused` is set.
    pub(super) fn pausable(
        store: &'s mut dyn Store,
        copies: &'s Mutex<ObjectCopies>,
        is_paused: &'s AtomicBool,
    ) -> Self {
        Self { is_paused: Some(is_paused), ..Self::new(store, copies) }
    }

    /// Ends a request without the store.
    fn answer(&mut self, result: Result<Reply, Failure>) -> RequestId {
        self.last_id -= 1;
        let id = RequestId(self.last_id);
        self.answered.push(Ended { id, result });
        id
    }

    /// Begins to copy an object that was written before. A later read of it shares this request.
    pub(super) fn read_ahead(&mut self, key: Key) {
        let id = self.store.begin(Request::Get { key: key.clone(), part: None });
        self.in_flight.insert(id, key.clone());
        self.ahead.insert(key, id);
    }

    /// Drops the copies that this connection has not read, except those of the journal from this key on.
    pub(super) fn forget_unread_before(self, end: &Key) {
        let mut copies = locked(self.copies);
        copies.objects.retain(|key, _| (key >= end && keys::parse(key).is_some()) || self.read.contains(key));
        copies.size_bytes = copies.objects.values().map(Bytes::len).sum();
    }
}

impl Store for Copying<'_> {
    fn begin(&mut self, request: Request) -> RequestId {
        let Request::Get { key, part: None } = request.clone() else { return self.store.begin(request) };
        self.read.insert(key.clone());
        let copy = locked(self.copies).objects.get(&key).cloned();
        if let Some(bytes) = copy {
            return self.answer(Ok(Reply::Found(bytes)));
        }
        if self.is_paused.is_some_and(|is_paused| is_paused.load(Ordering::Relaxed)) {
            return self.answer(Err(Failure { reason: "a takeover reads the same objects".to_owned() }));
        }

        let id = self.ahead.remove(&key).unwrap_or_else(|| self.store.begin(request));
        self.in_flight.insert(id, key);
        id
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        let mut all = self.store.take_ended();
        for ended in &all {
            self.ahead.retain(|_, id| *id != ended.id);
            // Damage on the way must not last.
            if let (Some(key), Ok(Reply::Found(bytes))) = (self.in_flight.remove(&ended.id), &ended.result)
                && codec::is_intact(bytes)
            {
                // A small answer may be a slice of a large buffer.
                let bytes = Bytes::copy_from_slice(bytes);
                locked(self.copies).add(key, bytes);
            }
        }
        all.append(&mut self.answered);
        all
    }

    fn wait(&mut self, longest: Duration) {
        if self.answered.is_empty() {
            self.store.wait(longest);
        }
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
