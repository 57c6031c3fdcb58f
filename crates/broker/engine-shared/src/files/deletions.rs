//! Deletes the objects that no checkpoint needs any more, a few at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use milepost_engine::{Task, TaskRecord, TaskReport};
use milepost_shared_store::{Ended, Key, Request, RequestId, Store};

const IN_FLIGHT_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Deletions {
    in_flight: BTreeMap<RequestId, Key>,
    /// The store has these objects, so the queue is a small part of what it holds.
    waiting: VecDeque<Key>,
    /// The objects whose last deletion has failed.
    refused: BTreeSet<Key>,
    record: TaskRecord,
}

impl Deletions {
    pub(super) fn add(&mut self, store: &mut dyn Store, keys: Vec<Key>) {
        self.waiting.extend(keys);
        while self.in_flight.len() < IN_FLIGHT_MAX
            && let Some(key) = self.waiting.pop_front()
        {
            self.in_flight.insert(store.begin(Request::Delete { key: key.clone() }), key);
        }
    }

    /// Handles the answer if it is to a deletion, and returns whether it is.
    pub(super) fn answered(&mut self, store: &mut dyn Store, ended: &Ended) -> bool {
        let Some(key) = self.in_flight.remove(&ended.id) else { return false };
        if let Err(failure) = &ended.result {
            self.record.note_failure(failure);
            self.refused.insert(key.clone());
            self.add(store, vec![key]);
            return true;
        }
        self.refused.remove(&key);
        if self.refused.is_empty() {
            self.record.note_success();
        }
        self.add(store, Vec::new());
        true
    }

    pub(super) fn report(&self) -> TaskReport {
        self.record.report(Task::ObjectDeletion, (self.in_flight.len() + self.waiting.len()) as u64)
    }
}
