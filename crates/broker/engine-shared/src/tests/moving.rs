//! From a store to a data folder and back, while the owner works and the store fails.

use std::collections::BTreeMap;

use milepost_engine::conformance::{entry, name};
use milepost_engine::{
    CopyError, DocumentReader, FileName, FoundRound, LocalEngine, LocalSettings, NewFolder, RoundNumber,
    SimulatedFileSystem, WholeCheckpoint,
};
use milepost_shared_store::{Ended, Key, Reply, Request, RequestId, ask};

use super::*;

fn small(faults: StoreFaults) -> Clocked {
    Clocked::new(
        faults,
        VolumeSettings { volume_rounds_max: 4, part_bytes: 16, slice_bytes: 1, ..VolumeSettings::default() },
    )
}

/// The files after a number of steps: one grows, one gets other content, one replaces that of the step
/// before, and one is empty.
fn files_after(steps: u8) -> BTreeMap<FileName, Vec<u8>> {
    BTreeMap::from([
        (name("t-0", "grows"), (0..steps * 5).collect()),
        (name("t-0", "shrinks"), vec![steps; usize::from(40 - steps)]),
        (name(&format!("u-{steps}"), "passes"), vec![steps; 7]),
        (name("v-0", "empty"), Vec::new()),
    ])
}

/// An owner that writes a checkpoint and a round in each step, and deletes everything before.
struct Working {
    storage: Clocked,
    engine: Engine,
    steps: u8,
}

impl Working {
    fn new(faults: StoreFaults) -> Self {
        let mut storage = small(faults);
        let mut working = Self { engine: storage.open().unwrap(), storage, steps: 0 };
        (0..3).for_each(|_| working.step());
        working
    }

    fn step(&mut self) {
        let segments = &mut self.engine.segments;
        segments.remove(&name(&format!("u-{}", self.steps), "passes")).unwrap();
        self.steps += 1;
        let mut files = Vec::new();
        for (name, bytes) in files_after(self.steps) {
            let kept = if &*name.name == "grows" { bytes.len() - 5 } else { 0 };
            let file =
                if kept == 0 { segments.create(&name) } else { segments.open(&name, kept as u64) }.unwrap();
            segments.write(file, kept as u64, &bytes[kept..]).unwrap();
            files.push(file);
        }
        segments.begin_checkpoint(&files, vec![self.steps]);
        while segments.poll_checkpoint() != CheckpointState::Done {
            self.storage.pass_time();
        }
        let journal = &mut self.engine.journal;
        let covered = journal.poll().durable().unwrap();
        journal.trim(covered.next());
        let round = journal.submit(vec![entry(1, self.steps, b"round")]);
        let mut turns_for_deletions = 0..100;
        while journal.poll().durable() < Some(round) || turns_for_deletions.next().is_some() {
            segments.take_downloaded();
            self.storage.pass_time();
        }
    }
}

/// Runs a function before each request.
pub(super) struct Watched<F>(pub(super) Box<dyn Store>, pub(super) F);

impl<F: FnMut(&Request) + Send> Store for Watched<F> {
    fn begin(&mut self, request: Request) -> RequestId {
        self.1(&request);
        self.0.begin(request)
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        self.0.take_ended()
    }

    fn wait(&mut self, longest: Duration) {
        self.0.wait(longest);
    }

    fn set_waker(&mut self, waker: milepost_engine::Waker) {
        self.0.set_waker(waker);
    }

    fn place(&self) -> String {
        self.0.place()
    }

    fn connections_opened(&self) -> u64 {
        self.0.connections_opened()
    }
}

/// The engine of a copy.
pub(super) fn exported(store: &mut dyn Store) -> Result<Engine, CopyError> {
    let disk = Arc::new(SimulatedFileSystem::new(1));
    let reader = DocumentReader { covered: |_| None, files: |_| None };
    export(store, NewFolder::begin(Arc::clone(&disk) as _, reader)?, &mut |_| {})?;
    Ok(LocalEngine::open(disk, LocalSettings::small())?)
}

/// Compares the files with those of the checkpoint's step, and returns that step.
fn verified_steps(engine: &mut Engine) -> u8 {
    let steps = engine.checkpoint.as_ref().unwrap()[0];
    let expected = files_after(steps);
    assert!(engine.segments.list().unwrap().iter().eq(expected.keys()));
    for (name, bytes) in expected {
        assert!(engine.segments.open(&name, bytes.len() as u64 + 1).is_err(), "{name} is too long");
        let file = engine.segments.open(&name, bytes.len() as u64).unwrap();
        let mut found = vec![0; bytes.len()];
        engine.segments.read(file, 0, &mut found).unwrap();
        assert_eq!(found, bytes, "{name}");
    }
    steps
}

fn whole_checkpoint() -> WholeCheckpoint {
    let engine = exported(&mut *Working::new(StoreFaults::default()).storage.store.connect()).unwrap();
    let files = files_after(3).into_iter().map(|(name, bytes)| (name, bytes.len() as u64)).collect();
    WholeCheckpoint {
        document: vec![3],
        covered: RoundNumber(40),
        epoch: 7,
        files,
        segments: engine.segments,
    }
}

#[test]
fn a_copy_is_of_one_moment_whenever_the_owner_deletes_what_it_reads() {
    let (steady, troubled) = (StoreFaults::default(), StoreFaults::many());
    for (faults, steps) in [(steady, 1), (steady, 4), (troubled, 4)] {
        for interrupted_at in 1.. {
            let (mut owner, mut requests) = (Working::new(faults), 0);
            let copy = exported(&mut Watched(owner.storage.store.connect(), |request: &Request| {
                assert!(matches!(request, Request::Get { .. } | Request::List { .. }), "{request:?}");
                requests += 1;
                if requests == interrupted_at {
                    (0..steps).for_each(|_| owner.step());
                }
            }));
            let mut copy = copy.unwrap();
            let steps = verified_steps(&mut copy);
            assert!(steps >= 3 && copy.journal.epoch() > 1000);
            let Some(FoundRound::Intact(last)) = copy.replay.rounds.read().unwrap().pop() else {
                panic!("no round")
            };
            assert_eq!(last.entries, [entry(1, steps, b"round")]);
            if requests < interrupted_at {
                break;
            }
        }
    }
}

#[test]
fn a_copy_names_a_lost_object() {
    for folder in ["segment/", "checkpoint/"] {
        let store = &mut *Working::new(StoreFaults::default()).storage.store.connect();
        let listed = ask(store, Request::List { prefix: Key::new(folder).unwrap(), after: None });
        let Ok(Reply::Listed(mut keys)) = listed else { panic!("{listed:?}") };
        let key = keys.pop().unwrap();
        ask(store, Request::Delete { key: key.clone() }).unwrap();
        let error = exported(store).err().unwrap().to_string();
        assert!(error.contains(key.as_str()) && error.contains("missing"), "{error}");
    }
}

#[test]
fn a_copy_writes_nothing_outside_its_folder() {
    let reader = DocumentReader { covered: |_| None, files: |_| None };
    let mut folder = NewFolder::begin(Arc::new(SimulatedFileSystem::new(1)), reader).unwrap();
    for (directory, file) in [("..", "x"), ("t-0", "../../x"), ("journal", "x")] {
        assert!(folder.write(&name(directory, file), 0, b"x").is_err());
    }
}

#[test]
fn an_import_that_is_interrupted_anywhere_leaves_a_new_store() {
    for interrupted_at in 1.. {
        let (mut storage, mut requests) = (small(StoreFaults::default()), 0);
        let (store, settings) = (&storage.store, storage.settings);
        let mut failing = Watched(store.connect(), |_: &Request| {
            requests += 1;
            if requests == interrupted_at {
                store.configure(StoreFaults { refused_percent: 100, ..StoreFaults::default() });
            }
        });
        if import(&mut failing, whole_checkpoint(), 1_000, &settings, &mut |_| {}).is_ok() {
            assert!(interrupted_at > 5);
            break;
        }
        store.configure(StoreFaults::many());
        require_new(&mut *store.connect()).unwrap();
        let settings = VolumeSettings { part_bytes: 11, ..settings };
        import(&mut *store.connect(), whole_checkpoint(), 2_000, &settings, &mut |_| {}).unwrap();
        let mut owner = storage.open().unwrap();
        assert_eq!((owner.journal.epoch(), owner.journal.submit(Vec::new())), (8, RoundNumber(41)));
        assert_eq!(verified_steps(&mut exported(&mut *storage.store.connect()).unwrap()), 3);
    }
}

#[test]
fn an_import_does_not_harm_a_cluster_that_was_quicker() {
    let mut owner = Working::new(StoreFaults::default());
    let store = &mut *owner.storage.store.connect();
    assert!(matches!(require_new(store), Err(ImportError::InUse(_))));
    let refused = import(store, whole_checkpoint(), 20, &owner.storage.settings, &mut |_| {});
    assert!(matches!(refused, Err(ImportError::InUse(_))), "{refused:?}");
    owner.step();
    assert_eq!(verified_steps(&mut exported(store).unwrap()), 4);
}

#[test]
fn an_import_of_a_checkpoint_that_no_object_holds_writes_pieces() {
    let mut storage = small(StoreFaults::default());
    storage.settings = VolumeSettings { part_bytes: 500, object_bytes_max: 1_000, ..storage.settings };
    storage.store.limit_objects(1_000);
    let whole = WholeCheckpoint { document: vec![3; 5_000], ..whole_checkpoint() };
    import(&mut *storage.store.connect(), whole, 1_000, &storage.settings, &mut |_| {}).unwrap();
    assert_eq!(storage.open().unwrap().checkpoint, Some(vec![3; 5_000]));
    assert_eq!(verified_steps(&mut exported(&mut *storage.store.connect()).unwrap()), 3);
}
