//! One owner of the journal, as its engine sees the world: rounds in flight, proofs, the running checkpoint.

use std::collections::VecDeque;
use std::time::Duration;

use crate::{Entry, MemoryDisk, ProofNumber, RoundNumber, Waker};

/// A round that is being written.
pub(super) struct Write {
    pub(super) number: RoundNumber,
    /// The content, until the store has it.
    pub(super) entries: Option<Vec<Entry>>,
    /// When the current attempt ends.
    pub(super) ends_at: Duration,
    pub(super) is_answered: bool,
}

/// A pending request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Request {
    /// Create the object of this round.
    Write(RoundNumber),
    /// Check whether another owner has sealed the journal.
    Prove,
    /// Upload the files of the checkpoint, and name it in the journal.
    Checkpoint,
}

pub(super) struct Owner {
    pub(super) epoch: u32,
    /// The local disk where this owner reads and writes segment files.
    pub(super) cache: MemoryDisk,
    pub(super) in_flight: VecDeque<Write>,
    pub(super) submitted: RoundNumber,
    pub(super) durable: RoundNumber,
    pub(super) requested: ProofNumber,
    pub(super) proven: ProofNumber,
    /// Requested proofs, each with the last round that was submitted before it. A later round proves them.
    waiting: VecDeque<(ProofNumber, RoundNumber)>,
    /// The running check of the journal: when it ends, and the last proof that was requested before it began.
    pub(super) look: Option<(Duration, ProofNumber)>,
    pub(super) checkpoint_ends_at: Option<Duration>,
    /// Why the last request failed, if it did.
    pub(super) delay: Option<String>,
    pub(super) is_fenced: bool,
    pub(super) waker: Option<Waker>,
}

impl Owner {
    pub(super) fn new(epoch: u32, cache: MemoryDisk, last_round: RoundNumber) -> Self {
        Self {
            epoch,
            cache,
            in_flight: VecDeque::new(),
            submitted: last_round,
            durable: last_round,
            requested: ProofNumber::default(),
            proven: ProofNumber::default(),
            waiting: VecDeque::new(),
            look: None,
            checkpoint_ends_at: None,
            delay: None,
            is_fenced: false,
            waker: None,
        }
    }

    /// The request that ends next, and when.
    pub(super) fn next_request(&self) -> Option<(Duration, Request)> {
        let unanswered = self.in_flight.iter().filter(|write| !write.is_answered);
        let writes = unanswered.map(|write| (write.ends_at, Request::Write(write.number)));
        let look = self.look.map(|(at, _)| (at, Request::Prove));
        let checkpoint = self.checkpoint_ends_at.map(|at| (at, Request::Checkpoint));
        writes.chain(look).chain(checkpoint).filter(|_| !self.is_fenced).min()
    }

    /// Sends a request again that failed.
    pub(super) fn repeat(&mut self, request: Request, ends_at: Duration, reason: &str) {
        self.delay = Some(reason.to_owned());
        match request {
            Request::Write(number) => {
                if let Some(write) = self.in_flight.iter_mut().find(|write| write.number == number) {
                    write.ends_at = ends_at;
                }
            }
            Request::Prove => self.look = self.look.map(|(_, number)| (ends_at, number)),
            Request::Checkpoint => self.checkpoint_ends_at = Some(ends_at),
        }
    }

    /// The store has this round, and the owner knows it. Rounds are reported in their order.
    pub(super) fn note_answered(&mut self, number: RoundNumber) {
        if let Some(write) = self.in_flight.iter_mut().find(|write| write.number == number) {
            write.is_answered = true;
        }
        while let Some(write) = self.in_flight.pop_front_if(|write| write.is_answered) {
            self.durable = write.number;
        }
        while let Some((proof, _)) = self.waiting.pop_front_if(|(_, before)| *before < self.durable) {
            self.proven = self.proven.max(proof);
        }
    }

    pub(super) fn request_proof(&mut self) -> ProofNumber {
        self.requested = self.requested.next();
        match self.waiting.back_mut() {
            Some((last, before)) if *before == self.submitted => *last = self.requested,
            _ => self.waiting.push_back((self.requested, self.submitted)),
        }
        self.requested
    }

    /// The check found that no other owner has sealed the journal.
    pub(super) fn note_proven(&mut self) {
        if let Some((_, proof)) = self.look.take() {
            self.proven = self.proven.max(proof);
            while self.waiting.pop_front_if(|(waiting, _)| *waiting <= proof).is_some() {}
        }
    }

    /// Whether to check the journal now. While a write is unsettled, the check would prove nothing.
    pub(super) fn wants_look(&self) -> bool {
        self.look.is_none() && self.in_flight.is_empty() && self.proven < self.requested
    }
}
