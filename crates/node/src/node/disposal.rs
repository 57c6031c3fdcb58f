//! State that the node no longer needs. Coordinators with millions of entries take seconds to drop, and no client is served meanwhile, so
//! the driver lets another thread do it.

use super::Node;
use super::ownership::Ownership;

/// State to be dropped, on any thread.
#[derive(Default)]
pub struct Disposal(Vec<Box<dyn Send>>);

impl Disposal {
    /// Whether there is nothing to drop.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, state: impl Send + 'static) {
        self.0.push(Box::new(state));
    }
}

impl Node {
    /// Returns what the node has not needed since the last call. Call this after each step; the next step drops what is left.
    #[must_use]
    pub fn take_disposal(&mut self) -> Disposal {
        if let Some(Ownership { coordinators, transactions, .. }) = &mut self.ownership {
            coordinators.drain_discarded().for_each(|state| self.disposal.add(state));
            let transactions = transactions.iter_mut().flat_map(|shards| shards.drain_discarded());
            transactions.for_each(|state| self.disposal.add(state));
        }
        std::mem::take(&mut self.disposal)
    }
}

#[cfg(test)]
mod tests {
    use milepost_engine::{MemoryDisk, MemoryEngine};

    use crate::node::testing::{self, NOW};

    #[test]
    fn another_thread_drops_the_logs_and_coordinators_of_an_ownership() {
        let disk = MemoryDisk::new();
        let mut node = testing::started_on(&disk);
        assert!(node.take_disposal().is_empty());
        node.end_ownership(NOW);
        let disposal = node.take_disposal();
        testing::step(&mut node);
        assert!(MemoryEngine::open(&disk).is_err(), "the logs exist until they are dropped");
        std::thread::spawn(move || drop(disposal)).join().unwrap();
        assert!(MemoryEngine::open(&disk).is_ok());
    }
}
