//! Random histories of several servers. Each may sleep at any request while others take the journal over,
//! write, read and trim. Nothing that was acknowledged is ever missing in a read that has a proof of
//! ownership. If the store loses an object, that holds too, or the store is refused. If it goes back in time,
//! it holds as soon as the owner acknowledges anything more.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milepost_engine::{
    AcquireError, CheckpointState, Entry, FileName, FoundRound, JournalState, MemoryDisk, MemoryEngine,
    ProofNumber, RoundNumber, StreamId,
};
use milepost_shared_store::{Ended, Key, Request, RequestId, SimulatedStore, Store, StoreFaults, Waker};

use crate::object::Object;
use crate::{Bug, Contender, JournalEnd, Progress, Standby, VolumeSettings, keys};

const SERVERS: usize = 3;
/// How often servers act in a history.
const ACTS: u32 = 1500;
/// How deep servers may interrupt each other.
const DEPTH_MAX: usize = 2;

/// What a commit adds to the state.
type Value = u64;

/// What the store does besides its ordinary faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    None,
    /// Once, it loses a round that another object vouches for.
    Object,
    /// It goes back within an ownership, and breaks its connections.
    GoesBack,
}

/// The store at an earlier time.
struct Earlier {
    objects: BTreeMap<Key, bytes::Bytes>,
    acknowledged: BTreeSet<Value>,
    attempts: u128,
}

/// A server that owns the journal, or believes so.
struct Server {
    engine: milepost_engine::Engine,
    progress: Progress,
    values: BTreeSet<Value>,
    submitted: BTreeMap<RoundNumber, Value>,
    durable: RoundNumber,
    /// Reads that wait for a proof, with everything that was acknowledged before.
    reads: Vec<(ProofNumber, BTreeSet<Value>)>,
    /// The round that the running checkpoint covers.
    checkpoint: Option<RoundNumber>,
}

struct World {
    store: SimulatedStore,
    settings: VolumeSettings,
    loss: Loss,
    has_lost: Cell<bool>,
    earlier: RefCell<Option<Earlier>>,
    dice: Cell<u64>,
    attempts: Cell<u128>,
    last_value: Cell<Value>,
    depth: Cell<usize>,
    acknowledged: RefCell<BTreeSet<Value>>,
    servers: [RefCell<Option<Server>>; SERVERS],
    /// The copies of the servers that wait. They may be of any age.
    standbys: [RefCell<Option<Standby>>; SERVERS],
    /// The end that an owner told last. It may be of any age, and the owner may have written more.
    told: Cell<Option<JournalEnd>>,
    acts: Cell<u32>,
    reads: Cell<u32>,
    fault: RefCell<Option<String>>,
}

thread_local! {
    /// A store must be `Send`, so it finds the world here.
    static WORLD: RefCell<Option<std::rc::Rc<World>>> = const { RefCell::new(None) };
}

fn world() -> Option<std::rc::Rc<World>> {
    WORLD.with(|world| world.borrow().clone())
}

/// A connection during which other servers act.
struct Interrupted(Box<dyn Store>);

impl Store for Interrupted {
    fn begin(&mut self, request: Request) -> RequestId {
        if let Some(world) = world() {
            world.interrupt();
        }
        self.0.begin(request)
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        self.0.take_ended()
    }

    fn wait(&mut self, longest: Duration) {
        self.0.wait(longest);
    }

    fn set_waker(&mut self, waker: Waker) {
        self.0.set_waker(waker);
    }

    fn place(&self) -> String {
        self.0.place()
    }

    fn connections_opened(&self) -> u64 {
        self.0.connections_opened()
    }
}

impl World {
    fn below(&self, limit: u64) -> u64 {
        let dice =
            self.dice.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        self.dice.set(dice);
        (dice >> 33) % limit
    }

    /// Lets others act, as if the present server slept.
    fn interrupt(&self) {
        if self.depth.get() >= DEPTH_MAX || self.acts.get() >= ACTS || self.below(12) > 0 {
            return;
        }
        self.depth.set(self.depth.get() + 1);
        for _ in 0..self.below(20) {
            self.act();
        }
        self.depth.set(self.depth.get() - 1);
    }

    fn act(&self) {
        self.acts.set(self.acts.get() + 1);
        let index = usize::try_from(self.below(SERVERS as u64)).unwrap();
        // A server that sleeps does nothing else.
        let Ok(mut server) = self.servers[index].try_borrow_mut() else { return };
        if server.is_none() || self.below(60) == 0 {
            *server = None;
            *server = self.stand_by(index);
            return;
        }
        let is_fenced = server.as_mut().is_some_and(|server| self.drive(server));
        if is_fenced {
            *server = None;
        }
        let now = self.store.now() + Duration::from_millis(self.below(60));
        self.store.advance_to(now);
    }

    /// Lets the store lose something, perhaps.
    fn lose(&self) {
        if self.loss == Loss::None || self.has_lost.get() || self.below(5) > 0 {
            return;
        }
        let objects = self.store.objects();
        if self.loss == Loss::Object {
            let Some(((volume, number), last)) =
                objects.iter().rev().find_map(|(key, bytes)| Some((keys::parse(key)?, bytes)))
            else {
                return;
            };
            let proven = Object::decode(last.clone()).unwrap().proves_taken_below(number);
            if proven > 2 {
                self.store.lose(&keys::object(volume, 1 + self.below(proven - 1)));
                self.has_lost.set(true);
            }
            return;
        }
        let now = Earlier {
            objects,
            acknowledged: self.acknowledged.borrow().clone(),
            attempts: self.attempts.get(),
        };
        let Some(earlier) = self.earlier.replace(Some(now)) else { return };
        if earlier.attempts == self.attempts.get() && earlier.acknowledged != *self.acknowledged.borrow() {
            self.store.go_back_to(earlier.objects);
            self.store.break_connections();
            self.acknowledged.replace(earlier.acknowledged);
            self.has_lost.set(true);
        }
    }

    /// Lets a server without the journal do one thing.
    fn stand_by(&self, index: usize) -> Option<Server> {
        let cache = || MemoryEngine::open(&MemoryDisk::new()).unwrap().segments;
        let standby = self.standbys[index].take().unwrap_or_else(|| Standby::new(cache(), self.settings));
        let mut store = Interrupted(self.store.connect());
        match self.below(8) {
            0 => return self.take_over(&standby, None),
            1 => return standby.find_owner(&mut store).ok().and_then(|_| self.take_over(&standby, None)),
            // A failure only leaves the copies incomplete.
            2 => drop(standby.follow(&mut store)),
            // A successor that is told the end trusts the store for that moment.
            3 if self.told.get().is_some() && self.loss == Loss::None => {
                return self.take_over(&standby, self.told.take());
            }
            _ => {}
        }
        self.standbys[index].replace(Some(standby));
        None
    }

    fn take_over(&self, standby: &Standby, told: Option<JournalEnd>) -> Option<Server> {
        self.attempts.set(self.attempts.get() + 1);
        let attempt = self.attempts.get();
        let contender = Contender { node: format!("attempt {attempt}"), about: Default::default(), attempt };
        let connect = || Box::new(Interrupted(self.store.connect())) as Box<dyn Store>;
        let (mut engine, progress) = match standby.take_over(&connect, &contender, told) {
            Ok(taken) => taken,
            Err(AcquireError::Corrupt { .. }) if self.has_lost.get() => return None,
            Err(AcquireError::Corrupt { place, reason }) => {
                self.fault.borrow_mut().get_or_insert(format!("{place}: {reason}"));
                return None;
            }
            Err(_) => return None,
        };
        let (covered, mut values) = engine.checkpoint.as_deref().map(read_document).unwrap_or_default();
        loop {
            let rounds = engine.replay.rounds.read().unwrap();
            if rounds.is_empty() {
                break;
            }
            for round in rounds {
                let FoundRound::Intact(round) = round else { panic!("a damaged round") };
                if round.number > covered {
                    values.extend(round.entries.iter().map(value_of));
                }
            }
        }
        let durable = engine.journal.poll().durable().unwrap_or_default();
        let (submitted, reads) = Default::default();
        Some(Server { engine, progress, values, submitted, durable, reads, checkpoint: None })
    }

    /// Lets a server do one thing. Returns whether it was fenced.
    fn drive(&self, server: &mut Server) -> bool {
        match self.below(6) {
            0 | 1 if server.engine.journal.free_slots() > 0 => {
                self.last_value.set(self.last_value.get() + 1);
                let value = self.last_value.get();
                let payload = value.to_be_bytes().to_vec().into();
                let entry = Entry { stream: StreamId([0; 20]), tag: 0, payload };
                let round = server.engine.journal.submit(vec![entry]);
                server.submitted.insert(round, value);
            }
            2 => {
                let must = self.acknowledged.borrow().clone();
                server.reads.push((server.engine.journal.confirm(), must));
            }
            3 if server.checkpoint.is_none() => {
                let document = write_document(server.durable, &server.values);
                let name = FileName { directory: "t-0".into(), name: "0.log".into() };
                let file = server.engine.segments.create(&name).unwrap();
                server.engine.segments.write(file, 0, &document).unwrap();
                server.engine.segments.begin_checkpoint(&[file], document);
                server.checkpoint = Some(server.durable);
            }
            4 => self.told.set(server.progress.end().or(self.told.get())),
            5 if self.below(4) == 0 => server.progress.verify(),
            _ => {}
        }
        self.poll(server)
    }

    fn poll(&self, server: &mut Server) -> bool {
        if server.checkpoint.is_some() && server.engine.segments.poll_checkpoint() == CheckpointState::Done {
            let covered = server.checkpoint.take().unwrap();
            server.engine.journal.trim(covered.next());
        }
        let state = server.engine.journal.poll();
        if state == JournalState::Fenced {
            return true;
        }
        server.durable = state.durable().unwrap();
        while let Some(entry) = server.submitted.first_entry().filter(|entry| *entry.key() <= server.durable)
        {
            let value = entry.remove();
            server.values.insert(value);
            // Its answers show the earlier values too.
            self.acknowledged.borrow_mut().extend(&server.values);
        }
        let proven = server.engine.journal.proven();
        for (_, must) in server.reads.extract_if(.., |(proof, _)| *proof <= proven) {
            self.reads.set(self.reads.get() + 1);
            if let Some(lost) = must.difference(&server.values).next() {
                let fault = format!("a read lacks value {lost}, which was acknowledged before");
                self.fault.borrow_mut().get_or_insert(fault);
            }
        }
        false
    }
}

fn value_of(entry: &Entry) -> Value {
    Value::from_be_bytes(entry.payload[..].try_into().unwrap())
}

fn write_document(covered: RoundNumber, values: &BTreeSet<Value>) -> Vec<u8> {
    std::iter::once(&covered.0).chain(values).flat_map(|number| number.to_be_bytes()).collect()
}

fn read_document(document: &[u8]) -> (RoundNumber, BTreeSet<Value>) {
    let mut numbers = document.chunks(8).map(|bytes| u64::from_be_bytes(bytes.try_into().unwrap()));
    (RoundNumber(numbers.next().unwrap()), numbers.collect())
}

/// Plays one history. Returns how many reads it had and whether the store lost something, or what was wrong.
fn play(seed: u64, loss: Loss, bug: Option<Bug>) -> Result<(u32, bool), String> {
    let settings = VolumeSettings { volume_rounds_max: 6, part_bytes: 64, bug, ..VolumeSettings::default() };
    let played = std::rc::Rc::new(World {
        store: SimulatedStore::new(seed, StoreFaults::many()),
        settings,
        loss,
        has_lost: Cell::new(false),
        earlier: RefCell::default(),
        dice: Cell::new(seed),
        attempts: Cell::new(0),
        last_value: Cell::new(0),
        depth: Cell::new(0),
        acknowledged: RefCell::default(),
        servers: Default::default(),
        standbys: Default::default(),
        told: Cell::new(None),
        acts: Cell::new(0),
        reads: Cell::new(0),
        fault: RefCell::default(),
    });
    WORLD.with(|world| *world.borrow_mut() = Some(std::rc::Rc::clone(&played)));
    while played.acts.get() < ACTS {
        played.act();
        played.lose();
        if let Some(fault) = played.fault.borrow().clone() {
            return Err(format!("seed {seed}: {fault}"));
        }
    }
    WORLD.with(|world| *world.borrow_mut() = None);
    Ok((played.reads.get(), played.has_lost.get()))
}

#[test]
fn nothing_acknowledged_is_missing_in_any_history() {
    let seeds = std::env::var("VOLUME_SEEDS").map_or(150, |seeds| seeds.parse().unwrap());
    for loss in [Loss::None, Loss::Object, Loss::GoesBack] {
        let played: Vec<_> =
            (0..seeds).map(|seed| play(seed, loss, None).map_err(|fault| (loss, fault)).unwrap()).collect();
        let reads: u32 = played.iter().map(|(reads, _)| reads).sum();
        assert!(u64::from(reads) > 2 * seeds, "only {reads} reads with {loss:?}");
        let losses = played.iter().filter(|(_, has_lost)| *has_lost).count() as u64;
        assert!(loss == Loss::None || losses > seeds / 4, "only {losses} losses with {loss:?}");
    }
}

#[test]
fn every_planted_bug_is_found() {
    for (bug, loss) in [
        (Bug::OpeningsTrimmed, Loss::None),
        (Bug::OpenVolumeTrimmed, Loss::None),
        (Bug::SilenceIsSuccess, Loss::None),
        (Bug::NoProofNeeded, Loss::None),
        (Bug::SealedBehindLast, Loss::None),
        (Bug::UnsettledEndTold, Loss::None),
        (Bug::GapIsEnd, Loss::Object),
        (Bug::NewConnectionTrusted, Loss::GoesBack),
    ] {
        let finds = |seed| {
            // A bug may also show as a damaged volume, at which a server panics or refuses to start.
            std::panic::catch_unwind(|| play(seed, loss, Some(bug))).map_or(true, |played| played.is_err())
        };
        assert!((0..1000).any(finds), "{bug:?} was not found");
    }
}
