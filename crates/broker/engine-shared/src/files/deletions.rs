//! Deletes the objects that no checkpoint needs any more.

use std::collections::{BTreeMap, BTreeSet};

use milepost_engine::{Task, TaskRecord, TaskReport};
use milepost_shared_store::{Ended, Key, Lane, Request, RequestId, Store};

#[derive(Default)]
pub(super) struct Deletions {
    /// The store has these objects, so their keys are a small part of what it holds.
    in_flight: BTreeMap<RequestId, Key>,
    /// The objects whose last deletion has failed.
    refused: BTreeSet<Key>,
    record: TaskRecord,
}

impl Deletions {
    pub(super) fn add(&mut self, store: &mut dyn Store, keys: Vec<Key>) {
        for key in keys {
            self.in_flight.insert(store.begin_in(Lane::Cleanup, Request::Delete { key: key.clone() }), key);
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
        true
    }

    pub(super) fn report(&self) -> TaskReport {
        self.record.report(Task::ObjectDeletion, self.in_flight.len() as u64)
    }
}
