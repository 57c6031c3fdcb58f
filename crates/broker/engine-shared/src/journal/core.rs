//! The state of an owner, and what follows from each answer of the store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use milepost_engine::{Entry, JournalState, ProofNumber, RoundNumber, Space, TaskReport, Waker};
use milepost_shared_store::{Ended, Key, Reply, Request, RequestId, Store};

use super::proofs::Proofs;
use super::sweep::Sweep;
use super::trimming::Trimming;
use super::verification::{Settled, Verdict, Verification};
use super::write::{Kind, Write};
use crate::keys::{self, ObjectRef};
use crate::object::{Body, ENTRY_BYTES, Object, ROUND_HEADER_BYTES_MAX};
use crate::takeover::{ClosedVolume, JournalEnd, Taken, opening_of};
use crate::{Contender, ROUNDS_IN_FLIGHT_MAX, VolumeSettings};

#[cfg(test)]
mod bugs;

/// No further round begins above this size, which three full rounds reach. On a slow store, more of them
/// would all miss their time limit.
const IN_FLIGHT_BYTES_MAX: usize = 10 << 20;
/// A trim of at most this many rounds waits for the next object. A successor reads them all at once, which is
/// as quick as a write for the trim.
const UNSTORED_TRIM_ROUNDS_MAX: u64 = 32;

/// What a request is for. Writes are named by their sequence.
#[derive(Clone, Debug)]
enum Purpose {
    /// Creates the object.
    Create(u64),
    /// Finds out whether an unclear attempt created it.
    Settle(u64),
    /// Proves the ownership.
    Look(ProofNumber),
    Delete(Key),
}

/// The state of an owner of the journal.
pub(crate) struct JournalCore {
    store: Box<dyn Store>,
    contender: Contender,
    settings: VolumeSettings,
    epoch: u32,
    volume: u64,
    /// This volume is closed as soon as possible, however small it is.
    to_close: u64,
    /// The number of the next object in the volume.
    next_number: u64,
    volume_bytes: u64,
    next_round: RoundNumber,
    /// What the store has answered. Only what [`Verification::confirmed`] returns leaves the journal.
    settled: Settled,
    verification: Verification,
    /// Why the owner stops: the store has lost acknowledged data.
    loss: Option<String>,
    /// Whether it has sealed its volume after that.
    has_stopped: bool,
    /// In the order of their places.
    writes: VecDeque<Write>,
    /// Rounds that wait for the next volume.
    queued: VecDeque<(RoundNumber, Vec<Entry>)>,
    requests: BTreeMap<RequestId, Purpose>,
    proofs: Proofs,
    is_looking: bool,
    /// The newest finished manifest, which the next object names.
    manifest: Option<ObjectRef>,
    /// From [`JournalCore::trim`].
    trim_wanted: RoundNumber,
    /// The rounds below this one have data of deleted partitions.
    to_erase_below: Option<RoundNumber>,
    /// The newest round that may have entries, unless its erasure has begun.
    unerased_round: Option<RoundNumber>,
    trimming: Trimming,
    sweep: Sweep,
    /// The sizes of the rounds since the last trim.
    sizes: VecDeque<(RoundNumber, u64)>,
    untrimmed_bytes: u64,
    /// The last failure, until a request succeeds.
    delay: Option<String>,
    is_fenced: bool,
    /// Whether the cache has space for the segments of further rounds.
    pub(crate) space: Space,
}

impl JournalCore {
    /// `objects` are those of the checkpoint that the owner begins with.
    pub(crate) fn new(
        store: Box<dyn Store>,
        contender: &Contender,
        settings: VolumeSettings,
        taken: Taken,
        objects: BTreeSet<Key>,
    ) -> Self {
        let settled = Settled {
            place: (taken.volume, 0),
            first_round: taken.next_round,
            durable: RoundNumber(taken.next_round.0 - 1),
            checkpoint: taken.checkpoint,
            trimmed_below: taken.trimmed_below,
            proven: ProofNumber::default(),
        };
        let verification = Verification::new(
            settled,
            &opening_of(contender, &taken),
            taken.predecessor,
            objects,
            settings.recent_bytes_max,
        );
        let trimming = Trimming::new(taken.closed, taken.trimmed_below);
        let mut core = Self {
            store,
            contender: contender.clone(),
            settings,
            epoch: taken.epoch,
            volume: taken.volume,
            to_close: 0,
            next_number: 1,
            volume_bytes: 0,
            next_round: taken.next_round,
            settled,
            verification,
            loss: None,
            has_stopped: false,
            writes: VecDeque::new(),
            queued: VecDeque::new(),
            requests: BTreeMap::new(),
            proofs: Proofs::default(),
            is_looking: false,
            manifest: taken.checkpoint,
            trim_wanted: taken.trimmed_below,
            to_erase_below: None,
            unerased_round: Some(settled.durable),
            sweep: Sweep::new(trimming.position()),
            trimming,
            sizes: VecDeque::new(),
            untrimmed_bytes: 0,
            delay: None,
            is_fenced: false,
            space: Space::Ready,
        };
        for round in &taken.rounds {
            if let milepost_engine::FoundRound::Intact(round) = round {
                core.note_size(round.number, size_bytes(&round.entries));
            }
        }
        core
    }

    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// The place of the next round, if everything before it is durable.
    pub(crate) fn end(&self) -> Option<JournalEnd> {
        let is_settled = self.writes.is_empty()
            && self.verification.confirmed().place == self.settled.place
            && self.verification.suspicion().is_none();
        #[cfg(test)]
        let is_settled = is_settled || self.settings.has_bug(crate::Bug::UnsettledEndTold);
        (is_settled && !self.is_volume_full())
            .then_some(JournalEnd { volume: self.volume, free: self.next_number })
    }

    /// The size of the largest object that the store has not confirmed; 0 without one.
    pub(crate) fn largest_unwritten_bytes(&self) -> usize {
        let unwritten = self.writes.iter().filter(|write| !write.is_written);
        unwritten.map(|write| write.bytes.len()).max().unwrap_or(0)
    }

    pub(crate) fn set_waker(&mut self, waker: Waker) {
        self.store.set_waker(waker);
    }

    /// Begins a verification. Its answers wake the owner.
    pub(crate) fn verify(&mut self) {
        if !self.is_fenced {
            self.verification.request(&mut *self.store, self.settled, &self.trimming);
            self.sweep.resume(&mut *self.store);
        }
    }

    /// The state of the deletions of rounds.
    pub(crate) fn reports(&self) -> [TaskReport; 2] {
        [self.trimming.report(self.verification.confirmed().trimmed_below), self.sweep.report()]
    }

    /// The size of all objects that this ownership has created.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.verification.created_bytes()
    }

    /// Why the owner has stopped for good, or `None` while it still runs.
    pub(crate) fn loss(&self) -> Option<String> {
        if self.has_stopped { self.loss.clone() } else { None }
    }

    /// The store has this manifest or part now. `connections` is their count before the upload.
    pub(crate) fn note_uploaded(&mut self, key: Key, bytes: Bytes, connections: u64) {
        self.verification.note_uploaded(key, bytes, connections);
    }

    /// This manifest or part is about to be deleted.
    pub(crate) fn note_unused(&mut self, key: &Key) {
        self.verification.note_unused(key);
    }

    /// The durable rounds have data that must leave the store. They are deleted as soon as a checkpoint
    /// covers them.
    pub(crate) fn erase_rounds(&mut self) {
        let durable = self.verification.confirmed().durable;
        // Each erasure leaves a seal and an opening for ever, so an idle owner does without.
        if self.unerased_round.is_some() {
            self.to_erase_below = Some(durable.next());
        }
        self.unerased_round.take_if(|round| *round <= durable);
    }

    /// Whether nothing suggests that the store has gone back in time.
    pub(crate) fn trusts_store(&self) -> bool {
        self.verification.trusts(&*self.store)
    }

    /// Whether [`JournalCore::erase_rounds`] waits for a checkpoint.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.to_erase_below.is_some()
    }

    /// How many rounds can be submitted.
    pub(crate) fn free_slots(&self) -> usize {
        let bytes: usize = self.writes.iter().map(|write| write.bytes.len()).sum();
        if self.is_fenced || self.verification.suspicion().is_some() || bytes >= IN_FLIGHT_BYTES_MAX {
            return 0;
        }
        let rounds = self.next_round.0 - self.verification.confirmed().durable.next().0;
        self.settings.rounds_in_flight.min(ROUNDS_IN_FLIGHT_MAX).saturating_sub(rounds as usize)
    }

    pub(crate) fn round_bytes_max(&self) -> u64 {
        (self.settings.object_bytes_max - ROUND_HEADER_BYTES_MAX) as u64
    }

    pub(crate) fn state(&self) -> JournalState {
        if self.is_fenced {
            return JournalState::Fenced;
        }

        let durable = self.verification.confirmed().durable;
        match self.verification.suspicion().or(self.delay.as_deref()) {
            None => JournalState::Durable(durable),
            Some(reason) => JournalState::Delayed { durable, reason: reason.to_owned() },
        }
    }

    pub(crate) fn untrimmed_bytes(&self) -> u64 {
        self.untrimmed_bytes
    }

    pub(crate) fn trim(&mut self, below: RoundNumber) {
        self.trim_wanted = self.trim_wanted.max(below);
        if self.to_erase_below.take_if(|round| *round <= below).is_some() {
            // Rounds are only deleted in closed volumes.
            self.to_close = self.volume;
            self.begin_due();
        } else if self.is_storing_trim() {
            self.begin_due();
        }
        while let Some((_, bytes)) = self.sizes.pop_front_if(|(round, _)| *round < below) {
            self.untrimmed_bytes -= bytes;
        }
    }

    /// Whether a successor would still read many rounds that a checkpoint covers. The object that names a
    /// checkpoint is older than its trim, so an owner that is idle or stops writes an empty round for the
    /// trim.
    pub(crate) fn is_storing_trim(&self) -> bool {
        self.trim_wanted.0 > self.settled.trimmed_below.0 + UNSTORED_TRIM_ROUNDS_MAX
    }

    pub(crate) fn request_proof(&mut self) -> ProofNumber {
        let requested = self.proofs.request();
        #[cfg(test)]
        if self.settings.has_bug(crate::Bug::NoProofNeeded) {
            self.proofs.note_looked(requested);
        }
        requested
    }

    pub(crate) fn proven(&self) -> ProofNumber {
        self.verification.confirmed().proven
    }

    /// The next object names this manifest. If there is nothing to write, the journal writes an empty round.
    pub(crate) fn publish(&mut self, manifest: ObjectRef) {
        self.manifest = Some(manifest);
        self.advance();
    }

    /// Whether a durable object names this manifest.
    pub(crate) fn has_published(&self, manifest: ObjectRef) -> bool {
        self.verification.confirmed().checkpoint == Some(manifest) && !self.is_fenced
    }

    pub(crate) fn write_round(&mut self, entries: Vec<Entry>) -> RoundNumber {
        let round = self.next_round;
        self.next_round = round.next();
        if !entries.is_empty() {
            self.unerased_round = Some(round);
        }
        self.note_size(round, size_bytes(&entries));
        if self.is_volume_full() {
            self.queued.push_back((round, entries));
        } else {
            self.begin_round(round, entries);
        }
        round
    }

    fn begin_round(&mut self, round: RoundNumber, entries: Vec<Entry>) {
        self.volume_bytes += size_bytes(&entries);
        self.write(Kind::Round(round), Body::Round(entries));
    }

    /// The number of the next round that gets a place.
    fn next_placed(&self) -> RoundNumber {
        self.queued.front().map_or(self.next_round, |(round, _)| *round)
    }

    fn note_size(&mut self, round: RoundNumber, bytes: u64) {
        self.sizes.push_back((round, bytes));
        self.untrimmed_bytes += bytes;
    }

    /// Begins to create the next object of the current volume.
    fn write(&mut self, kind: Kind, body: Body) {
        let round = if let Kind::Round(round) = kind { round } else { self.next_placed() };
        let object = Object {
            attempt: self.contender.attempt,
            epoch: self.epoch,
            round,
            trimmed_below: self.trim_wanted,
            checkpoint: self.manifest,
            settled_below: Some(self.writes.front().map_or(self.next_number, |first| first.place.1)),
            body,
        };
        let place = (self.volume, self.next_number);
        let key = keys::object(self.volume, self.next_number);
        self.next_number += 1;
        let sequence = self.proofs.note_begun();
        let write = Write {
            place,
            key,
            bytes: object.encode(),
            kind,
            sequence,
            checkpoint: self.manifest,
            trimmed_below: self.trim_wanted,
            connections: self.store.connections_opened(),
            is_written: false,
        };
        self.begin_create(&write);
        self.writes.push_back(write);
    }

    fn begin_create(&mut self, write: &Write) {
        let request = Request::Create { key: write.key.clone(), bytes: write.bytes.clone() };
        let id = self.store.begin(request);
        self.requests.insert(id, Purpose::Create(write.sequence));
    }

    /// Handles the answers of the store, and begins what is due.
    pub(crate) fn advance(&mut self) {
        for ended in self.store.take_ended() {
            self.sweep.answered(&ended);
            if self.verification.answered(&mut *self.store, &ended) {
                self.note_verifying(&ended);
            }
            let Some(purpose) = self.requests.remove(&ended.id) else { continue };
            match ended.result {
                Ok(reply) => self.answered(purpose, reply),
                #[cfg(test)]
                Err(_) if self.settings.has_bug(crate::Bug::SilenceIsSuccess) => {
                    self.answered(purpose, Reply::Created);
                }
                Err(failure) => {
                    // Rounds can be written although the store deletes nothing.
                    match &purpose {
                        Purpose::Delete(key) => self.trimming.note_refused(key, &failure),
                        _ => self.delay = Some(failure.reason),
                    }
                    self.repeat(purpose);
                }
            }
        }
        if self.is_fenced {
            return;
        }
        self.continue_verification();
        self.begin_due();
        if self.is_fenced || self.verification.suspicion().is_some() {
            return;
        }
        self.sweep.begin_next(&mut *self.store);
        while let Some(key) = self.trimming.next(self.verification.confirmed().trimmed_below) {
            self.delete(key);
        }
        #[cfg(test)]
        self.trim_wrongly();
    }

    /// A failed request of a verification delays the journal only if something waits for it.
    fn note_verifying(&mut self, ended: &Ended) {
        if self.writes.is_empty() && !self.is_looking {
            let is_awaited = *self.verification.confirmed() != self.settled;
            self.delay = match &ended.result {
                Err(failure) if is_awaited => Some(failure.reason.clone()),
                _ => None,
            };
        }
    }

    fn continue_verification(&mut self) {
        self.settled.proven = self.proofs.given();
        #[cfg(test)]
        if self.settings.has_bug(crate::Bug::NewConnectionTrusted) {
            self.verification.trust(self.store.connections_opened());
        }
        match self.verification.advance(&mut *self.store, self.settled, &self.trimming) {
            None => {}
            Some(Verdict::Replaced) => self.is_fenced = true,
            Some(Verdict::Repaired { volume }) => self.to_close = volume,
            Some(Verdict::Lost(loss)) => {
                tracing::error!("{loss}");
                self.loss = Some(loss);
                self.to_close = self.volume;
            }
        }
    }

    fn answered(&mut self, purpose: Purpose, reply: Reply) {
        // A full store still deletes, and still says that a round is missing.
        if !matches!((&purpose, &reply), (Purpose::Delete(_), _) | (Purpose::Settle(_), Reply::Missing)) {
            self.delay = None;
        }
        match (purpose, reply) {
            (Purpose::Create(sequence), Reply::Created) => self.written(sequence),
            // An earlier attempt may have created it, or the store has refused the request for a moment.
            (Purpose::Create(sequence), _) => self.settle(sequence),
            (Purpose::Settle(sequence), Reply::Found(bytes)) => {
                if self.is_own(bytes) {
                    self.written(sequence);
                } else {
                    self.is_fenced = true;
                }
            }
            (Purpose::Settle(sequence), _) => self.create_again(sequence),
            (Purpose::Look(proof), Reply::Missing) => {
                self.is_looking = false;
                self.proofs.note_looked(proof);
            }
            (Purpose::Look(_), Reply::Found(bytes)) => {
                self.is_looking = false;
                // A round may have been written there since the look began.
                self.is_fenced |= !self.is_own(bytes);
            }
            (Purpose::Look(_), _) => self.is_looking = false,
            (Purpose::Delete(key), _) => self.trimming.note_deleted(&key),
        }
    }

    fn is_own(&self, bytes: Bytes) -> bool {
        Object::decode(bytes).is_ok_and(|object| object.attempt == self.contender.attempt)
    }

    /// After a failure. A creation may have succeeded, so the owner looks first.
    fn repeat(&mut self, purpose: Purpose) {
        match purpose {
            Purpose::Create(sequence) | Purpose::Settle(sequence) => self.settle(sequence),
            Purpose::Look(_) => self.is_looking = false,
            Purpose::Delete(key) => self.delete(key),
        }
    }

    fn begin(&mut self, request: Request, purpose: Purpose) {
        let id = self.store.begin(request);
        self.requests.insert(id, purpose);
    }

    fn delete(&mut self, key: Key) {
        let lane = self.trimming.lane(self.verification.confirmed().trimmed_below);
        let id = self.store.begin_in(lane, Request::Delete { key: key.clone() });
        self.requests.insert(id, Purpose::Delete(key));
    }

    fn settle(&mut self, sequence: u64) {
        if let Some(write) = self.writes.iter().find(|write| write.sequence == sequence) {
            let request = Request::Get { key: write.key.clone(), part: None };
            self.begin(request, Purpose::Settle(sequence));
        }
    }

    /// Sends the same bytes again, because a place whose outcome is unknown is never used for anything else.
    fn create_again(&mut self, sequence: u64) {
        if let Some(write) = self.writes.iter().find(|write| write.sequence == sequence) {
            let request = Request::Create { key: write.key.clone(), bytes: write.bytes.clone() };
            self.begin(request, Purpose::Create(sequence));
        }
    }

    fn written(&mut self, sequence: u64) {
        if let Some(write) = self.writes.iter_mut().find(|write| write.sequence == sequence) {
            write.is_written = true;
            self.verification.note_created(write.key.clone(), write.bytes.clone(), write.connections);
        }
        while let Some(write) = self.writes.pop_front_if(|write| write.is_written) {
            self.complete(&write);
        }
    }

    /// Notes that the object of `write` and all objects before it are durable, and begins the writes that
    /// waited for it.
    fn complete(&mut self, write: &Write) {
        self.proofs.note_written(write.sequence);
        self.settled.place = write.place;
        // A successor does not read the checkpoint or the trimmed rounds from a seal.
        if write.kind != Kind::Seal {
            self.settled.checkpoint = write.checkpoint;
            self.settled.trimmed_below = write.trimmed_below;
        }
        match write.kind {
            Kind::Round(round) => self.settled.durable = round,
            Kind::Seal if self.loss.is_some() => self.has_stopped = true,
            Kind::Seal => {
                self.volume += 1;
                self.next_number = 0;
                let Contender { node, about, .. } = self.contender.clone();
                self.write(Kind::Opening, Body::Opening { node, about });
            }
            Kind::Opening => {
                // A successor expects that nothing is missing in the newest volume that somebody has opened.
                let volume = self.volume - 1;
                let first_round = self.settled.first_round;
                let rounds = self.next_placed().0 - first_round.0;
                self.trimming.add(ClosedVolume { volume, first_round, rounds });
                self.settled.first_round = self.next_placed();
                self.volume_bytes = 0;
                while !self.is_volume_full()
                    && let Some((round, entries)) = self.queued.pop_front()
                {
                    self.begin_round(round, entries);
                }
            }
        }
    }

    /// Whether the owner changes to its next volume, or will when the rounds in flight are durable.
    fn is_volume_full(&self) -> bool {
        let is_changing = self.writes.back().is_some_and(|write| !matches!(write.kind, Kind::Round(_)));
        is_changing
            || self.to_close == self.volume
            || self.volume_bytes >= self.settings.volume_bytes_max
            || self.next_number > self.settings.volume_rounds_max
    }

    fn begin_due(&mut self) {
        if !self.writes.is_empty() || self.is_fenced || self.has_stopped {
            return;
        }
        if self.is_volume_full() {
            let Contender { node, about, .. } = self.contender.clone();
            self.write(Kind::Seal, Body::Seal { node, about });
        } else if self.manifest != self.settled.checkpoint || self.is_storing_trim() {
            self.write_round(Vec::new());
        } else if let Some(proof) = self.proofs.wanted()
            && !self.is_looking
        {
            // While a write is unsettled, a missing object would prove nothing.
            self.is_looking = true;
            let key = keys::object(self.volume, self.next_number);
            self.begin(Request::Get { key, part: None }, Purpose::Look(proof));
        }
    }
}

/// The size of a round in the store.
fn size_bytes(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| ENTRY_BYTES as u64 + entry.payload.len() as u64).sum()
}
