//! The content of the store, and the effect of each request.

use std::collections::BTreeMap;
use std::time::Duration;

use super::owner::{Owner, Request};
use super::{StoreSettings, TakenOver};
use crate::dice::Dice;
use crate::memory::size_bytes;
use crate::{FileName, FoundRound, MemoryDisk, RecoveredRound, Replay, RoundNumber, Waker};

/// Trimmed rounds are removed in groups of this size, as an engine deletes whole volumes.
const ROUNDS_PER_VOLUME: u64 = 8;

pub(super) struct State {
    pub(super) settings: StoreSettings,
    now: Duration,
    dice: Dice,
    /// The epoch of the current owner.
    epoch: u32,
    rounds: BTreeMap<RoundNumber, RecoveredRound>,
    /// The first round that no checkpoint covers.
    trim_point: RoundNumber,
    checkpoint: Option<Vec<u8>>,
    pub(super) files: BTreeMap<FileName, Vec<u8>>,
    /// The owners whose engine is still open, by epoch. All but the last were replaced.
    pub(super) owners: BTreeMap<u32, Owner>,
}

/// The callbacks for a request that has ended.
pub(super) struct Ended {
    pub(super) waker: Option<Waker>,
    /// The cache whose checkpoint is finished.
    pub(super) checkpointed: Option<MemoryDisk>,
}

impl State {
    pub(super) fn new(seed: u64, settings: StoreSettings) -> Self {
        Self {
            settings,
            now: Duration::ZERO,
            dice: Dice::new(seed),
            epoch: 0,
            rounds: BTreeMap::new(),
            trim_point: RoundNumber(1),
            checkpoint: None,
            files: BTreeMap::new(),
            owners: BTreeMap::new(),
        }
    }

    /// Makes a new owner; `None` while the store is down.
    pub(super) fn take_over(&mut self) -> Option<TakenOver> {
        if self.settings.refused_percent >= 100 {
            return None;
        }
        self.let_some_writes_arrive();
        // The successor seals the lowest free number. Rounds above it never count.
        let last_round = self.last_round();
        self.rounds.retain(|number, _| *number <= last_round);
        self.epoch += 1;
        let cache = MemoryDisk::with_files(self.files.clone());
        self.owners.insert(self.epoch, Owner::new(self.epoch, cache.clone(), last_round));
        let rounds = self.rounds.values().cloned().map(FoundRound::Intact).collect();
        let replay = Replay::in_memory(self.kept_from(), rounds);
        Some(TakenOver { epoch: self.epoch, cache, checkpoint: self.checkpoint.clone(), replay })
    }

    /// The first round that the store still has, or the first number if it has none.
    fn kept_from(&self) -> RoundNumber {
        RoundNumber((self.trim_point.0 / ROUNDS_PER_VOLUME * ROUNDS_PER_VOLUME).max(1))
    }

    /// The last round before the first free number.
    fn last_round(&self) -> RoundNumber {
        let free = (self.kept_from().0..).find(|number| !self.rounds.contains_key(&RoundNumber(*number)));
        RoundNumber(free.expect("the numbers don't end") - 1)
    }

    /// An owner's engine is closed.
    pub(super) fn close(&mut self, epoch: u32) {
        if epoch == self.epoch {
            self.let_some_writes_arrive();
        }
        self.owners.remove(&epoch);
    }

    /// The current owner is replaced or ends. Requests that it has already sent may still arrive.
    fn let_some_writes_arrive(&mut self) {
        let Some(owner) = self.owners.get_mut(&self.epoch) else { return };
        for write in &mut owner.in_flight {
            if let Some(entries) = write.entries.take_if(|_| self.dice.chance(50)) {
                let round = RecoveredRound { number: write.number, epoch: owner.epoch, entries };
                self.rounds.insert(write.number, round);
            }
        }
    }

    /// The request that ends next: when, and the epoch of its owner.
    pub(super) fn next_event(&mut self) -> Option<(Duration, u32, Request)> {
        self.begin_requests();
        let owners = self.owners.values();
        owners.filter_map(|owner| owner.next_request().map(|(at, request)| (at, owner.epoch, request))).min()
    }

    /// Begins the requests for which owners only set a flag.
    fn begin_requests(&mut self) {
        let mut owners = std::mem::take(&mut self.owners);
        for owner in owners.values_mut() {
            if owner.checkpoint_ends_at.is_none() && owner.cache.is_checkpointing() {
                // One request uploads the files, and the next one names the checkpoint in the journal.
                owner.checkpoint_ends_at = Some(self.now + self.request_time() + self.request_time());
            }
            if owner.wants_look() {
                owner.look = Some((self.now + self.request_time(), owner.requested));
            }
        }
        self.owners = owners;
    }

    /// Ends the next request that is due at `now`; `None` if there is none.
    pub(super) fn end_next_request(&mut self, now: Duration) -> Option<Ended> {
        let Some((at, epoch, request)) = self.next_event().filter(|(at, ..)| *at <= now) else {
            self.now = self.now.max(now);
            return None;
        };
        self.now = self.now.max(at);
        let mut owner = self.owners.remove(&epoch).expect("it has a request");
        let checkpointed = self.end_request(&mut owner, request);
        let waker = owner.waker.clone();
        self.owners.insert(epoch, owner);
        Some(Ended { waker, checkpointed })
    }

    fn end_request(&mut self, owner: &mut Owner, request: Request) -> Option<MemoryDisk> {
        if self.dice.chance(self.settings.refused_percent) {
            owner.repeat(request, self.now + self.request_time(), "the store refuses requests");
            return None;
        }
        let was_replaced = owner.epoch != self.epoch;
        match request {
            Request::Write(number) => self.end_write(owner, number),
            // Another owner has sealed the journal, so neither the check nor the round that names the checkpoint succeeds.
            Request::Prove | Request::Checkpoint if was_replaced => owner.is_fenced = true,
            Request::Prove => {
                owner.delay = None;
                owner.note_proven();
            }
            Request::Checkpoint => {
                owner.delay = None;
                owner.checkpoint_ends_at = None;
                return self.publish_checkpoint(&owner.cache);
            }
        }
        None
    }

    fn end_write(&mut self, owner: &mut Owner, number: RoundNumber) {
        let write = owner.in_flight.iter_mut().find(|write| write.number == number);
        if let Some(entries) = write.and_then(|write| write.entries.take()) {
            if owner.epoch != self.epoch {
                // The successor's seal has this number.
                owner.is_fenced = true;
                return;
            }
            self.rounds.insert(number, RecoveredRound { number, epoch: owner.epoch, entries });
            if self.dice.chance(self.settings.unanswered_percent) {
                let ends_at = self.now + self.request_time();
                owner.repeat(Request::Write(number), ends_at, "the store does not answer");
                return;
            }
        }
        owner.delay = None;
        owner.note_answered(number);
    }

    fn publish_checkpoint(&mut self, cache: &MemoryDisk) -> Option<MemoryDisk> {
        let checkpoint = cache.running_checkpoint()?;
        for name in &checkpoint.removed {
            self.files.remove(name);
        }
        self.files.extend(checkpoint.files);
        self.checkpoint = Some(checkpoint.document);
        Some(cache.clone())
    }

    /// The duration of a request that begins now.
    pub(super) fn request_time(&mut self) -> Duration {
        let times = if self.dice.chance(self.settings.slow_percent) { 2 + self.dice.below(3) } else { 1 };
        self.settings.request_time * u32::try_from(times).expect("at most four")
    }

    /// The time now, for requests that begin.
    pub(super) fn now(&self) -> Duration {
        self.now
    }

    /// Only the current owner may trim.
    pub(super) fn trim(&mut self, epoch: u32, below: RoundNumber) {
        if epoch == self.epoch {
            self.trim_point = self.trim_point.max(below.min(self.last_round().next()));
            let kept_from = self.kept_from();
            self.rounds.retain(|number, _| *number >= kept_from);
        }
    }

    pub(super) fn untrimmed_bytes(&self) -> u64 {
        self.rounds.range(self.trim_point..).map(|(_, round)| size_bytes(&round.entries)).sum()
    }
}
