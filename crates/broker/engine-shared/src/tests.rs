//! The engine keeps the contracts of all engines and of shared storage, on a good store and on a bad one.

use std::time::Duration;

use milepost_engine::conformance::{Requests, SharedTestStorage, TestStorage};
use milepost_engine::{AcquireError, CheckpointState, Engine, MemoryDisk, MemoryEngine};
use milepost_shared_store::{SimulatedStore, StoreFaults};

use super::*;

mod chains;
mod downloads;
mod erasure;
mod file_histories;
mod full_cache;
mod garbage;
mod histories;
mod leftovers;
mod losses;
mod memory;
mod moving;
mod refusing;
mod standbys;

/// A store whose clock a check moves.
struct Clocked {
    store: SimulatedStore,
    faults: StoreFaults,
    settings: VolumeSettings,
    now: Duration,
    attempts: u128,
}

impl Clocked {
    fn new(faults: StoreFaults, settings: VolumeSettings) -> Self {
        Self { store: SimulatedStore::new(7, faults), faults, settings, now: Duration::ZERO, attempts: 0 }
    }
}

impl TestStorage for Clocked {
    fn open(&mut self) -> Result<Engine, AcquireError> {
        self.attempts += 1;
        let (node, attempt) = (format!("node-{}", self.attempts), self.attempts);
        let contender = Contender { node, about: Bytes::new(), attempt };
        let cache = MemoryEngine::open(&MemoryDisk::new())?.segments;
        let taken = Standby::new(cache, self.settings).take_over(&|| self.store.connect(), &contender, None);
        self.now = self.now.max(self.store.now());
        taken.map(|(engine, _)| engine)
    }

    fn pass_time(&mut self) {
        self.now += Duration::from_millis(10);
        self.store.advance_to(self.now);
    }
}

impl SharedTestStorage for Clocked {
    fn set_requests(&mut self, requests: Requests) {
        let percent = |wanted| if requests == wanted { 100 } else { 0 };
        self.store.configure(StoreFaults {
            refused_percent: percent(Requests::Fail),
            unanswered_percent: percent(Requests::LoseTheirAnswer),
            ..self.faults
        });
    }
}

mod steady {
    use super::*;
    fn fresh() -> Clocked {
        Clocked::new(StoreFaults::default(), VolumeSettings::default())
    }
    milepost_engine::engine_tests!(fresh);
    milepost_engine::shared_store_tests!(fresh);
}

/// Every fault of the store, and volumes, parts and a cache that are always too small.
mod troubled {
    use super::*;
    fn fresh() -> Clocked {
        let settings = VolumeSettings {
            rounds_in_flight: 5,
            volume_bytes_max: 20_000,
            volume_rounds_max: 7,
            part_bytes: 100,
            cache_bytes_max: 1,
            ..VolumeSettings::default()
        };
        Clocked::new(StoreFaults::many(), settings)
    }
    milepost_engine::engine_tests!(fresh);
}

/// The same store, with manifests in pieces and chains.
mod chained {
    use super::*;
    fn fresh() -> Clocked {
        let settings = VolumeSettings {
            part_bytes: 100,
            slice_bytes: 1,
            cache_bytes_max: 1,
            ..VolumeSettings::default()
        };
        Clocked::new(StoreFaults::many(), settings)
    }
    milepost_engine::engine_tests!(fresh);
}

/// While a server opens its logs, it only repeats its reads and never asks for downloads that have ended.
#[test]
fn a_repeated_read_finds_its_download() {
    let name = milepost_engine::conformance::name("t-0", "0.log");
    let mut storage = Clocked::new(StoreFaults::default(), VolumeSettings::default());
    let mut engine = storage.open().unwrap();
    let file = engine.segments.create(&name).unwrap();
    engine.segments.write(file, 0, b"old").unwrap();
    engine.segments.begin_checkpoint(&[file], Vec::new());
    while engine.segments.poll_checkpoint() != CheckpointState::Done {
        storage.pass_time();
    }
    drop(engine);
    let mut engine = storage.open().unwrap();
    let file = engine.segments.open(&name, 3).unwrap();
    let mut bytes = [0; 3];
    assert!(engine.segments.read(file, 0, &mut bytes).is_err());
    (0..10).for_each(|_| storage.pass_time());
    assert_eq!((engine.segments.read(file, 0, &mut bytes).unwrap(), &bytes), (3, b"old"));
}

/// A checkpoint without the bytes that only the cache has would lose them, because the journal deletes what a
/// checkpoint covers.
#[test]
fn a_checkpoint_fails_if_the_cache_cannot_be_read() {
    let store = SimulatedStore::new(7, StoreFaults::default());
    let disk = MemoryDisk::new();
    let cache = MemoryEngine::open(&disk).unwrap().segments;
    let contender = Contender { node: "a".to_owned(), about: Bytes::new(), attempt: 1 };
    let mut engine = take_over(&|| store.connect(), cache, &contender, VolumeSettings::default()).unwrap();
    let file = engine.segments.create(&milepost_engine::conformance::name("t-0", "0.log")).unwrap();
    engine.segments.write(file, 0, b"content").unwrap();
    engine.segments.begin_checkpoint(&[file], b"document".to_vec());
    disk.crash();
    let state = engine.segments.poll_checkpoint();
    assert!(matches!(state, CheckpointState::Failed(_)), "{state:?}");
    assert_eq!(engine.segments.poll_checkpoint(), CheckpointState::Idle);
}
