//! The topic names in use. All groups of a shard share them.

use std::sync::Arc;

use hashbrown::HashSet;
use milepost_model::KeyedHash;

/// The size of the table at which unused names are removed for the first time.
pub(super) const FIRST_SWEEP: usize = 1_024;

/// Whether two names are equal. Most are shared, and their addresses are quicker to compare than their bytes.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    std::ptr::eq(one, other) || one == other
}

/// The table of shared names.
#[derive(Debug)]
pub(super) struct TopicNames {
    names: HashSet<Arc<str>, KeyedHash>,
    /// When the table has this size, unused names are removed.
    next_sweep: usize,
}

impl TopicNames {
    pub(super) fn new(hash: KeyedHash) -> Self {
        Self { names: HashSet::with_hasher(hash), next_sweep: FIRST_SWEEP }
    }

    /// The shared copy of a name, if it is in use.
    pub(super) fn get(&self, topic: &str) -> Option<&Arc<str>> {
        self.names.get(topic)
    }

    /// Whether a group may use a name. Unused names stay in the table for a while, so its own copy does not count.
    pub(super) fn is_in_use(&self, topic: &str) -> bool {
        self.names.get(topic).is_some_and(|name| Arc::strong_count(name) > 1)
    }

    /// The shared copy of a name. If there is none yet, this one becomes it.
    pub(super) fn share(&mut self, topic: &Arc<str>) -> Arc<str> {
        if let Some(shared) = self.names.get(topic) {
            return Arc::clone(shared);
        }
        if self.names.len() >= self.next_sweep {
            self.names.retain(|name| Arc::strong_count(name) > 1);
            self.next_sweep = (2 * self.names.len()).max(FIRST_SWEEP);
        }
        self.names.insert(Arc::clone(topic));
        Arc::clone(topic)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }
}
