//! The journal of one owner.

use super::SimulatedStore;
use super::owner::{Owner, Write};
use crate::{Entry, Journal, JournalState, ProofNumber, RoundNumber, Space, Waker};

pub(super) struct StoreJournal {
    store: SimulatedStore,
    epoch: u32,
}

impl StoreJournal {
    pub(super) fn new(store: SimulatedStore, epoch: u32) -> Self {
        Self { store, epoch }
    }

    fn with_owner<T>(&self, look: impl FnOnce(&mut Owner) -> T) -> T {
        look(self.store.state().owners.get_mut(&self.epoch).expect("an owner lives as long as its journal"))
    }
}

impl Journal for StoreJournal {
    fn epoch(&self) -> u32 {
        self.epoch
    }

    fn free_slots(&self) -> usize {
        let slots = self.store.state().settings.rounds_in_flight;
        self.with_owner(|owner| slots.saturating_sub(owner.in_flight.len()))
    }

    fn submit(&mut self, entries: Vec<Entry>) -> RoundNumber {
        assert!(self.free_slots() > 0, "no further round may be in flight");
        let ends_at = {
            let mut state = self.store.state();
            state.now() + state.request_time()
        };
        self.with_owner(|owner| {
            let number = owner.submitted.next();
            owner.submitted = number;
            owner.in_flight.push_back(Write { number, entries: Some(entries), ends_at, is_answered: false });
            number
        })
    }

    fn poll(&mut self) -> JournalState {
        self.with_owner(|owner| match &owner.delay {
            _ if owner.is_fenced => JournalState::Fenced,
            Some(reason) => JournalState::Delayed { durable: owner.durable, reason: reason.clone() },
            None => JournalState::Durable(owner.durable),
        })
    }

    fn confirm(&mut self) -> ProofNumber {
        self.with_owner(Owner::request_proof)
    }

    fn proven(&self) -> ProofNumber {
        self.with_owner(|owner| owner.proven)
    }

    fn space(&mut self) -> Space {
        Space::Ready
    }

    fn trim(&mut self, below: RoundNumber) {
        self.store.state().trim(self.epoch, below);
    }

    fn untrimmed_bytes(&self) -> u64 {
        self.store.untrimmed_bytes()
    }

    fn set_waker(&mut self, waker: Waker) {
        self.with_owner(|owner| owner.waker = Some(waker));
    }
}

impl Drop for StoreJournal {
    fn drop(&mut self) {
        self.store.state().close(self.epoch);
    }
}
