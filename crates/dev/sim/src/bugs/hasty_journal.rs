//! A journal far away that does not wait for its store.

use milepost_engine::{Entry, Journal, JournalState, ProofNumber, RoundNumber, Space, Waker};

use super::FarJournalBug;

pub(super) struct HastyJournal {
    inner: Box<dyn Journal>,
    bug: FarJournalBug,
    /// The last submitted round.
    submitted: RoundNumber,
    /// The last round that it reported as durable.
    reported: RoundNumber,
    /// The last proof that was requested.
    requested: ProofNumber,
}

impl HastyJournal {
    pub(super) fn new(mut inner: Box<dyn Journal>, bug: FarJournalBug) -> Self {
        let last = inner.poll().durable().unwrap_or_default();
        Self { inner, bug, submitted: last, reported: last, requested: ProofNumber::default() }
    }
}

impl Journal for HastyJournal {
    fn epoch(&self) -> u32 {
        self.inner.epoch()
    }

    fn free_slots(&self) -> usize {
        self.inner.free_slots()
    }

    fn round_bytes_max(&self) -> u64 {
        self.inner.round_bytes_max()
    }

    fn submit(&mut self, entries: Vec<Entry>) -> RoundNumber {
        self.submitted = self.inner.submit(entries);
        self.submitted
    }

    fn poll(&mut self) -> JournalState {
        let durable = match (self.bug, self.inner.poll()) {
            (FarJournalBug::RoundNotAwaited, JournalState::Durable(_) | JournalState::Delayed { .. })
            | (FarJournalBug::ErrorIgnored, JournalState::Delayed { .. })
            | (FarJournalBug::TakeoverIgnored, JournalState::Fenced) => self.submitted,
            (_, JournalState::Durable(durable)) => durable,
            (_, other) => return other,
        };
        self.reported = self.reported.max(durable);
        JournalState::Durable(self.reported)
    }

    fn confirm(&mut self) -> ProofNumber {
        self.requested = self.inner.confirm();
        self.requested
    }

    fn proven(&self) -> ProofNumber {
        if self.bug == FarJournalBug::ProofInvented { self.requested } else { self.inner.proven() }
    }

    fn space(&mut self) -> Space {
        self.inner.space()
    }

    fn trim(&mut self, below: RoundNumber) {
        self.inner.trim(below);
    }

    fn untrimmed_bytes(&self) -> u64 {
        self.inner.untrimmed_bytes()
    }

    fn set_waker(&mut self, waker: Waker) {
        self.inner.set_waker(waker);
    }
}
