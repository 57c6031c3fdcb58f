//! The journal of an owner: rounds become objects, several at a time.
//!
//! Both halves of the engine share the [`JournalCore`], because a checkpoint counts only when a round names
//! it, and the checkpoint may be polled while nobody writes rounds.

use std::sync::{Arc, Mutex, Weak};

use milepost_engine::{Entry, Journal, JournalState, ProofNumber, RoundNumber, Space, Waker};

use crate::locked;
use crate::takeover::JournalEnd;

mod core;
mod proofs;
mod recent;
mod sweep;
mod trimming;
mod verification;
mod write;

pub(crate) use core::JournalCore;

/// The journal of an owner, for the threads beside the one that writes. Without an engine it does nothing.
#[derive(Clone, Default)]
pub struct Progress(pub(crate) Weak<Mutex<JournalCore>>);

impl Progress {
    /// Where a successor can seal the journal. `None` while the owner writes, and without an engine.
    #[must_use]
    pub fn end(&self) -> Option<JournalEnd> {
        self.0.upgrade().and_then(|core| locked(&core).end())
    }

    /// The size of the largest object of the journal that the store has not confirmed; 0 without one.
    #[must_use]
    pub fn largest_unwritten_bytes(&self) -> usize {
        self.0.upgrade().map_or(0, |core| locked(&core).largest_unwritten_bytes())
    }

    /// Begins to verify that the store still has what the owner wrote. Call it every few seconds.
    pub fn verify(&self) {
        self.0.upgrade().inspect(|core| locked(core).verify());
    }

    /// Why the owner has stopped for good: the store has lost acknowledged data.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        self.0.upgrade().and_then(|core| locked(&core).loss())
    }
}

/// One half of the engine.
pub(crate) struct VolumeJournal(Arc<Mutex<JournalCore>>);

impl VolumeJournal {
    pub(crate) fn new(core: Arc<Mutex<JournalCore>>) -> Self {
        Self(core)
    }
}

impl Journal for VolumeJournal {
    fn epoch(&self) -> u32 {
        locked(&self.0).epoch()
    }

    fn free_slots(&self) -> usize {
        let mut core = locked(&self.0);
        core.advance();
        core.free_slots()
    }

    fn round_bytes_max(&self) -> u64 {
        locked(&self.0).round_bytes_max()
    }

    fn submit(&mut self, entries: Vec<Entry>) -> RoundNumber {
        let mut core = locked(&self.0);
        assert!(core.free_slots() > 0, "a round needs a free slot");
        core.write_round(entries)
    }

    fn poll(&mut self) -> JournalState {
        let mut core = locked(&self.0);
        core.advance();
        core.state()
    }

    fn confirm(&mut self) -> ProofNumber {
        let mut core = locked(&self.0);
        let requested = core.request_proof();
        core.advance();
        requested
    }

    fn proven(&self) -> ProofNumber {
        let mut core = locked(&self.0);
        core.advance();
        core.proven()
    }

    fn space(&mut self) -> Space {
        // The store has no end. Only the disk of the cache can be full.
        locked(&self.0).space
    }

    fn trim(&mut self, below: RoundNumber) {
        locked(&self.0).trim(below);
    }

    fn is_storing_trim(&self) -> bool {
        locked(&self.0).is_storing_trim()
    }

    fn untrimmed_bytes(&self) -> u64 {
        locked(&self.0).untrimmed_bytes()
    }

    fn set_waker(&mut self, waker: Waker) {
        locked(&self.0).set_waker(waker);
    }
}
