//! Deletes the objects that no checkpoint needs any more.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use milepost_engine::{Task, TaskRecord, TaskReport};
use milepost_shared_store::{Ended, Key, Lane, Request, RequestId, Store};

/// Further deletions wait here, where they can be held back, and where they do not delay those of rounds.
const IN_FLIGHT_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Deletions {
    /// Each object is here at most once, so the queue is no longer than the manifests that named them.
    waiting: VecDeque<Key>,
    in_flight: BTreeMap<RequestId, Key>,
    /// The objects whose last deletion has failed.
    refused: BTreeSet<Key>,
    record: TaskRecord,
}

impl Deletions {
    pub(super) fn add(&mut self, keys: Vec<Key>) {
        self.waiting.extend(keys);
    }

    pub(super) fn send(&mut self, store: &mut dyn Store) {
        while self.in_flight.len() < IN_FLIGHT_MAX
            && let Some(key) = self.waiting.pop_front()
        {
            self.in_flight.insert(store.begin_in(Lane::Cleanup, Request::Delete { key: key.clone() }), key);
        }
    }

    /// Handles the answer if it is to a deletion, and returns whether it is.
    pub(super) fn answered(&mut self, ended: &Ended) -> bool {
        let Some(key) = self.in_flight.remove(&ended.id) else { return false };
        if let Err(failure) = &ended.result {
            self.record.note_failure(failure);
            self.refused.insert(key.clone());
            self.waiting.push_back(key);
            return true;
        }
        self.refused.remove(&key);
        if self.refused.is_empty() {
            self.record.note_success();
        }
        true
    }

    pub(super) fn report(&self) -> TaskReport {
        self.record.report(Task::ObjectDeletion, (self.in_flight.len() + self.waiting.len()) as u64)
    }
}
