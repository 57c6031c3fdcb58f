//! The state of an owner, and what follows from each answer of the store.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use milepost_storage::{Entry, JournalState, ProofNumber, RoundNumber, Waker};
use milepost_store::{Key, Reply, Request, RequestId, Store};

use super::proofs::Proofs;
use super::sweep::Sweep;
use super::trimming::Trimming;
use crate::keys::{self, ObjectRef};
use crate::object::{Body, ENTRY_BYTES, Object};
use crate::takeover::{ClosedVolume, JournalEnd, Taken};
use crate::{Contender, ROUNDS_IN_FLIGHT_MAX, VolumeSettings};

/// No further round begins above this size, which three full rounds reach. On a slow store, more of them would all miss their time limit.
const IN_FLIGHT_BYTES_MAX: usize = 10 << 20;

/// An object on its way into the volume.
struct Write {
    key: Key,
    bytes: Bytes,
    kind: Kind,
    /// Its number among all writes, for proofs.
    sequence: u64,
    checkpoint: Option<ObjectRef>,
    trimmed_below: RoundNumber,
    is_written: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Round(RoundNumber),
    /// The owner closes its own volume.
    Seal,
    /// It opens the next one.
    Opening,
}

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
    /// The first round of the volume.
    first_round: RoundNumber,
    /// The number of the next object in the volume.
    next_number: u64,
    volume_bytes: u64,
    next_round: RoundNumber,
    durable: RoundNumber,
    /// In the order of their places.
    writes: VecDeque<Write>,
    /// Rounds that wait for the next volume.
    queued: VecDeque<(RoundNumber, Vec<Entry>)>,
    requests: BTreeMap<RequestId, Purpose>,
    proofs: Proofs,
    is_looking: bool,
    /// The newest checkpoint that a durable object names.
    published: Option<ObjectRef>,
    /// The newest finished manifest, which the next object names.
    manifest: Option<ObjectRef>,
    /// From [`JournalCore::trim`], and the newest that a durable object contains.
    trim_wanted: RoundNumber,
    trimmed_below: RoundNumber,
    trimming: Trimming,
    sweep: Sweep,
    /// The sizes of the rounds since the last trim.
    sizes: VecDeque<(RoundNumber, u64)>,
    untrimmed_bytes: u64,
    /// The last failure, until a request succeeds.
    delay: Option<String>,
    is_fenced: bool,
}

impl JournalCore {
    pub(crate) fn new(
        store: Box<dyn Store>,
        contender: &Contender,
        settings: VolumeSettings,
        taken: Taken,
    ) -> Self {
        let trimming = Trimming::new(taken.closed, taken.trimmed_below);
        let mut core = Self {
            store,
            contender: contender.clone(),
            settings,
            epoch: taken.epoch,
            volume: taken.volume,
            first_round: taken.next_round,
            next_number: 1,
            volume_bytes: 0,
            next_round: taken.next_round,
            durable: RoundNumber(taken.next_round.0 - 1),
            writes: VecDeque::new(),
            queued: VecDeque::new(),
            requests: BTreeMap::new(),
            proofs: Proofs::default(),
            is_looking: false,
            published: taken.checkpoint,
            manifest: taken.checkpoint,
            trim_wanted: taken.trimmed_below,
            trimmed_below: taken.trimmed_below,
            sweep: Sweep::new(trimming.position()),
            trimming,
            sizes: VecDeque::new(),
            untrimmed_bytes: 0,
            delay: None,
            is_fenced: false,
        };
        for round in &taken.rounds {
            if let milepost_storage::FoundRound::Intact(round) = round {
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
        let is_settled = self.writes.is_empty();
        #[cfg(test)]
        let is_settled = is_settled || self.settings.has_bug(crate::Bug::UnsettledEndTold);
        (is_settled && !self.is_volume_full())
            .then_some(JournalEnd { volume: self.volume, free: self.next_number })
    }

    pub(crate) fn set_waker(&mut self, waker: Waker) {
        self.store.set_waker(waker);
    }

    /// How many rounds can be submitted.
    pub(crate) fn free_slots(&self) -> usize {
        let bytes: usize = self.writes.iter().map(|write| write.bytes.len()).sum();
        if self.is_fenced || bytes >= IN_FLIGHT_BYTES_MAX {
            return 0;
        }
        let rounds = self.writes.iter().filter(|write| matches!(write.kind, Kind::Round(_))).count();
        let slots = self.settings.rounds_in_flight.min(ROUNDS_IN_FLIGHT_MAX);
        slots.saturating_sub(rounds + self.queued.len())
    }

    pub(crate) fn state(&self) -> JournalState {
        match &self.delay {
            _ if self.is_fenced => JournalState::Fenced,
            None => JournalState::Durable(self.durable),
            Some(reason) => JournalState::Delayed { durable: self.durable, reason: reason.clone() },
        }
    }

    pub(crate) fn untrimmed_bytes(&self) -> u64 {
        self.untrimmed_bytes
    }

    pub(crate) fn trim(&mut self, below: RoundNumber) {
        self.trim_wanted = self.trim_wanted.max(below);
        while let Some((_, bytes)) = self.sizes.pop_front_if(|(round, _)| *round < below) {
            self.untrimmed_bytes -= bytes;
        }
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
        self.proofs.given()
    }

    /// The next object names this manifest. If there is nothing to write, the journal writes an empty round.
    pub(crate) fn publish(&mut self, manifest: ObjectRef) {
        self.manifest = Some(manifest);
        self.advance();
    }

    /// Whether a durable object names this manifest.
    pub(crate) fn has_published(&self, manifest: ObjectRef) -> bool {
        self.published == Some(manifest) && !self.is_fenced
    }

    pub(crate) fn write_round(&mut self, entries: Vec<Entry>) -> RoundNumber {
        let round = self.next_round;
        self.next_round = round.next();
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

    fn write(&mut self, kind: Kind, body: Body) {
        let round = if let Kind::Round(round) = kind { round } else { self.next_placed() };
        let object = Object {
            attempt: self.contender.attempt,
            epoch: self.epoch,
            round,
            trimmed_below: self.trim_wanted,
            checkpoint: self.manifest,
            body,
        };
        let key = keys::object(self.volume, self.next_number);
        self.next_number += 1;
        let sequence = self.proofs.note_begun();
        let write = Write {
            key,
            bytes: object.encode(),
            kind,
            sequence,
            checkpoint: self.manifest,
            trimmed_below: self.trim_wanted,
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
            let Some(purpose) = self.requests.remove(&ended.id) else { continue };
            match ended.result {
                Ok(reply) => self.answered(purpose, reply),
                #[cfg(test)]
                Err(_) if self.settings.has_bug(crate::Bug::SilenceIsSuccess) => {
                    self.answered(purpose, Reply::Created);
                }
                Err(failure) => {
                    // Rounds can be written although the store deletes nothing.
                    if !matches!(purpose, Purpose::Delete(_)) {
                        self.delay = Some(failure.reason);
                    }
                    self.repeat(purpose);
                }
            }
        }
        if self.is_fenced {
            return;
        }
        self.begin_due();
        self.sweep.begin_next(&mut *self.store);
        while let Some(key) = self.trimming.next(self.trimmed_below) {
            self.begin(Request::Delete { key: key.clone() }, Purpose::Delete(key));
        }
        #[cfg(test)]
        self.trim_wrongly();
    }

    #[cfg(test)]
    fn trim_wrongly(&mut self) {
        let opening = keys::object(self.volume.saturating_sub(1), 0);
        let open_rounds = self.trimmed_below.0.saturating_sub(self.first_round.0);
        let wrong = if self.settings.has_bug(crate::Bug::OpeningsTrimmed) {
            vec![opening]
        } else if self.settings.has_bug(crate::Bug::OpenVolumeTrimmed) {
            (1..=open_rounds).rev().take(3).map(|number| keys::object(self.volume, number)).collect()
        } else {
            Vec::new()
        };
        for key in wrong {
            self.store.begin(Request::Delete { key });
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
            (Purpose::Delete(_), _) => self.trimming.note_deleted(),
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
            Purpose::Delete(key) => self.begin(Request::Delete { key: key.clone() }, Purpose::Delete(key)),
        }
    }

    fn begin(&mut self, request: Request, purpose: Purpose) {
        let id = self.store.begin(request);
        self.requests.insert(id, purpose);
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
        }
        while let Some(write) = self.writes.pop_front_if(|write| write.is_written) {
            self.complete(&write);
        }
    }

    /// An object and all before it are durable.
    fn complete(&mut self, write: &Write) {
        self.proofs.note_written(write.sequence);
        // A successor does not read this from a seal.
        if write.kind != Kind::Seal {
            self.published = write.checkpoint;
            self.trimmed_below = write.trimmed_below;
        }
        match write.kind {
            Kind::Round(round) => self.durable = round,
            Kind::Seal => {
                self.volume += 1;
                self.next_number = 0;
                let Contender { node, about, .. } = self.contender.clone();
                self.write(Kind::Opening, Body::Opening { node, about });
            }
            Kind::Opening => {
                // A successor expects that nothing is missing in the newest volume that somebody has opened.
                let (volume, first_round) = (self.volume - 1, self.first_round);
                let rounds = self.next_placed().0 - first_round.0;
                self.trimming.add(ClosedVolume { volume, first_round, rounds });
                self.first_round = self.next_placed();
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
            || self.volume_bytes >= self.settings.volume_bytes_max
            || self.next_number > self.settings.volume_rounds_max
    }

    fn begin_due(&mut self) {
        if !self.writes.is_empty() {
            return;
        }
        if self.is_volume_full() {
            let Contender { node, about, .. } = self.contender.clone();
            self.write(Kind::Seal, Body::Seal { node, about });
        } else if self.manifest != self.published {
            self.write_round(Vec::new());
        } else if let Some(proof) = self.proofs.wanted().filter(|_| !self.is_looking) {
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
