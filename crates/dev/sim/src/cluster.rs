//! The servers of a cluster that do not own the journal, on the engine that ships. The seed decides who tries
//! to take over and when.

use milepost_engine::{AcquireError, Engine, MemoryDisk, MemoryEngine};
use milepost_engine_shared::{Contender, Followed, Progress, Standby, VolumeSettings};
use milepost_shared_store::{SimulatedStore, Store};

use crate::bugs::PlantedBug;
use crate::check::{Checked, Violation};
use crate::counts::Counts;
use crate::lines::Line;
use crate::rng::Rng;

const SERVERS_MAX: usize = 5;
/// A takeover may fail because a request of a dead server arrives late, but not this often.
const ATTEMPTS_MAX: usize = 10;
/// A server that dies during its takeover has sent fewer requests than this.
const LAST_REQUESTS_MAX: u64 = 8;
/// More than the rounds in flight, and a seal.
const UNPROVEN_OBJECTS: usize = 7;
/// The largest object of a store with a limit. A checkpoint of any run is larger.
const OBJECT_BYTES_MAX: usize = 4_000;

pub(crate) struct Cluster {
    store: SimulatedStore,
    settings: VolumeSettings,
    bug: Option<PlantedBug>,
    dice: Rng,
    /// All servers but the owner.
    others: Vec<Other>,
    attempts: u128,
    /// That of the last server that took over.
    progress: Progress,
}

struct Other {
    standby: Standby,
    was_warm: bool,
}

impl Other {
    fn new(settings: VolumeSettings) -> Self {
        let cache = MemoryEngine::open(&MemoryDisk::new()).expect("nobody uses a new disk").segments;
        Self { standby: Standby::new(cache, settings), was_warm: false }
    }
}

impl Cluster {
    /// One to five servers. Volumes, parts and caches may be so small that they are always full.
    pub(crate) fn new(seed: u64, store: SimulatedStore, bug: Option<PlantedBug>) -> Self {
        let mut dice = Rng::new(seed, "cluster");
        let mut settings = VolumeSettings {
            rounds_in_flight: dice.pick(&[1, 3, 5]),
            volume_rounds_max: dice.pick(&[5, 20, 10_000]),
            part_bytes: dice.pick(&[2_000, 8 << 20]),
            cache_bytes_max: dice.pick(&[2_000, 1 << 30, 1 << 30]),
            ..VolumeSettings::default()
        };
        let mut sizes = Rng::new(seed, "level");
        let has_limit = sizes.pick(&[false, false, true, true, true]);
        settings.slice_bytes = sizes.pick(&[1, 2_000]);
        let mut garbage = Rng::new(seed, "garbage");
        settings.spare_garbage_bytes = 0;
        settings.garbage_ms = garbage.pick(&[10_000, settings.garbage_ms]);
        settings.merged_bytes_max = garbage.pick(&[0, settings.merged_bytes_max]);
        if let Some(PlantedBug::Collector(bug)) = bug {
            settings.collector_bug = Some(bug);
        }
        if has_limit {
            settings.part_bytes = settings.part_bytes.min(OBJECT_BYTES_MAX);
            settings.object_bytes_max = OBJECT_BYTES_MAX;
            store.limit_objects(OBJECT_BYTES_MAX);
        }
        let others = (0..dice.index(SERVERS_MAX)).map(|_| Other::new(settings)).collect();
        Self { store, settings, bug, dice, others, attempts: 0, progress: Progress::default() }
    }

    /// The number of servers.
    pub(crate) fn size(&self) -> usize {
        self.others.len() + 1
    }

    /// Whether the cluster has a single server.
    pub(crate) fn is_alone(&self) -> bool {
        self.others.is_empty()
    }

    /// One of the servers brings its copies up to date, or a part of them.
    pub(crate) fn follow(&mut self) {
        if self.is_alone() {
            return;
        }
        let (index, mut store) = (self.dice.index(self.others.len()), self.connect(None));
        let other = &mut self.others[index];
        // A failure only leaves the copies incomplete.
        other.was_warm |= matches!(other.standby.follow(&mut *store), Ok(Followed::Warm { .. }));
    }

    /// Whether the owner has no write in flight, and has verified the store.
    pub(crate) fn is_settled(&self) -> bool {
        self.progress.end().is_some()
    }

    /// Lets the owner verify the store, as its timer does.
    pub(crate) fn verify(&self) {
        self.progress.verify();
    }

    /// The store loses one of its objects, but none of the last rounds, whose loss nothing would prove. If a
    /// server without copies refuses the store then, the object comes back. Otherwise no later owner may miss
    /// it.
    pub(crate) fn lose_object(&mut self, counts: &mut Counts) -> Checked {
        // Requests of the dead owner may bring an object back.
        while let Some(at) = self.store.next_event_at() {
            self.store.advance_to(at);
        }
        let mut objects = self.store.objects();
        let journal: Vec<_> =
            objects.keys().filter(|key| key.as_str().starts_with("journal/")).cloned().collect();
        let kept = &journal[journal.len().saturating_sub(UNPROVEN_OBJECTS)..];
        let candidates: Vec<_> = objects.keys().filter(|key| !kept.contains(key)).cloned().collect();
        let Some(lost) = candidates.get(self.dice.index(candidates.len().max(1))) else { return Ok(()) };
        self.store.lose(lost);
        self.progress = Progress::default();
        match self.attempt(&Other::new(self.settings), None) {
            Err(refusal) if refusal.what.contains(lost.as_str()) => {
                counts.refused_losses += 1;
                self.store
                    .go_back_to(self.store.objects().into_iter().chain(objects.remove_entry(lost)).collect());
                Ok(())
            }
            taken => taken.map(drop),
        }
    }

    /// Some servers die at any request of their takeover, then one succeeds. The earlier owner takes its
    /// place, without copies. The cluster may have been upgraded before.
    pub(crate) fn take_over(&mut self, counts: &mut Counts) -> Checked<Engine> {
        while self.dice.chance(3) {
            let (dying, requests) = (self.choose(), self.dice.below(LAST_REQUESTS_MAX));
            counts.contenders_died += u64::from(self.attempt(&dying, Some(requests))?.is_none());
        }
        if self.store.oversized_objects() > 0 {
            return Err(Violation::new(
                "a server has written an object that the store cannot take".to_owned(),
            ));
        }
        let successor = self.choose();
        for _ in 0..ATTEMPTS_MAX {
            if let Some(engine) = self.attempt(&successor, None)? {
                counts.warm_takeovers += u64::from(successor.was_warm);
                return Ok(engine);
            }
        }
        Err(Violation::new("no server can take the journal over".to_owned()))
    }

    /// How many takeovers were tried. Each may have begun an epoch.
    pub(crate) fn attempts(&self) -> u128 {
        self.attempts
    }

    fn choose(&mut self) -> Other {
        let new = Other::new(self.settings);
        if self.is_alone() {
            return new;
        }
        let index = self.dice.index(self.others.len());
        std::mem::replace(&mut self.others[index], new)
    }

    fn attempt(&mut self, server: &Other, requests: Option<u64>) -> Checked<Option<Engine>> {
        self.attempts += 1;
        let node = format!("attempt {}", self.attempts);
        let contender = Contender { node, about: Vec::new().into(), attempt: self.attempts };
        // In a hand-over, the owner tells one successor where the journal ends.
        let told = std::mem::take(&mut self.progress).end();
        // With neither that nor a look, it is a server that has slept since its last one.
        let looked = if self.dice.chance(4) || told.is_some() {
            Ok(None)
        } else {
            server.standby.find_owner(&mut *self.connect(None))
        };
        match looked.and_then(|_| server.standby.take_over(&|| self.connect(requests), &contender, told)) {
            Ok((engine, progress)) => {
                self.progress = progress;
                Ok(Some(engine))
            }
            Err(AcquireError::Owned { .. } | AcquireError::Io { .. }) => Ok(None),
            Err(error) => Err(Violation::new(format!("no takeover: {error}"))),
        }
    }

    fn connect(&self, requests: Option<u64>) -> Box<dyn Store> {
        let bug = if let Some(PlantedBug::Store(bug)) = self.bug { Some(bug) } else { None };
        Box::new(Line::new(self.store.connect(), requests, bug))
    }
}
