//! Warm copies make a takeover quick, and change nothing of its result. Times are those of the simulated
//! store.

use milepost_engine::conformance::{entry, name};
use milepost_engine::{FileId, FileName, StoreError};

use super::*;

const OFFSETS: &str = "__consumer_offsets-0";

pub(super) fn fresh(settings: VolumeSettings) -> (Clocked, Engine, Standby) {
    let mut storage = Clocked::new(StoreFaults::default(), settings);
    let owner = storage.open().unwrap();
    (storage, owner, Standby::new(MemoryEngine::open(&MemoryDisk::new()).unwrap().segments, settings))
}

pub(super) fn write_rounds(storage: &mut Clocked, owner: &mut Engine, count: usize) {
    for _ in 0..count {
        let round = owner.journal.submit(vec![entry(1, 1, &[7; 100])]);
        while owner.journal.poll().durable() < Some(round) {
            storage.pass_time();
        }
    }
}

pub(super) fn checkpoint(storage: &mut Clocked, owner: &mut Engine, files: &[FileId]) {
    let covered = owner.journal.poll().durable().unwrap();
    owner.segments.begin_checkpoint(files, b"document".to_vec());
    while owner.segments.poll_checkpoint() != CheckpointState::Done {
        storage.pass_time();
    }
    owner.journal.trim(covered.next());
}

pub(super) fn write_file(
    storage: &mut Clocked,
    owner: &mut Engine,
    name: &FileName,
    content: &[u8],
) -> FileId {
    let file = owner.segments.create(name).unwrap();
    owner.segments.write(file, 0, content).unwrap();
    checkpoint(storage, owner, &[file]);
    file
}

pub(super) fn warm_up(storage: &Clocked, standby: &Standby) {
    while standby.follow(&mut *storage.store.connect()).unwrap() == Followed::Behind {}
}

fn succeed(storage: &Clocked, standby: &Standby) -> Engine {
    assert_eq!(standby.find_owner(&mut *storage.store.connect()).unwrap().unwrap().node, "node-1");
    let contender = Contender { node: "standby".to_owned(), about: Bytes::new(), attempt: 99 };
    standby.take_over(&|| storage.store.connect(), &contender, None).unwrap().0
}

fn read_local(engine: &mut Engine, name: &FileName, length: usize) -> Option<Vec<u8>> {
    let file = engine.segments.open(name, length as u64).unwrap();
    let mut bytes = vec![0; length];
    match engine.segments.read(file, 0, &mut bytes) {
        Err(StoreError::NotLocal(_)) => None,
        read => Some(bytes[..read.unwrap()].to_vec()),
    }
}

pub(super) fn read(storage: &mut Clocked, engine: &mut Engine, name: &FileName, length: usize) -> Vec<u8> {
    loop {
        if let Some(bytes) = read_local(engine, name, length) {
            return bytes;
        }
        storage.pass_time();
    }
}

#[test]
fn a_warm_takeover_takes_three_round_trips_and_downloads_no_internal_file() {
    let (mut storage, mut owner, standby) = fresh(VolumeSettings::default());
    let (offsets, records) = (name(OFFSETS, "0.log"), name("t-0", "0.log"));
    let file = write_file(&mut storage, &mut owner, &offsets, b"first");
    write_file(&mut storage, &mut owner, &records, b"records");
    warm_up(&storage, &standby);
    owner.segments.write(file, 5, b"!").unwrap();
    checkpoint(&mut storage, &mut owner, &[file]);
    write_rounds(&mut storage, &mut owner, 300);
    warm_up(&storage, &standby);
    warm_up(&storage, &standby);
    write_rounds(&mut storage, &mut owner, 5);
    let began = storage.store.now();
    let mut engine = succeed(&storage, &standby);
    assert_eq!(storage.store.now(), began + 3 * storage.faults.request_time);
    assert_eq!(engine.journal.poll(), owner.journal.poll());
    assert_eq!(read_local(&mut engine, &offsets, 6).unwrap(), b"first!");
    assert_eq!(read_local(&mut engine, &records, 7), None);
}

#[test]
fn a_successor_that_is_told_the_end_takes_two_round_trips_and_never_replaces_a_later_owner() {
    let (mut storage, _, first) = fresh(VolumeSettings::default());
    let [second, late] = [(); 2].map(|()| fresh(VolumeSettings::default()).2);
    let store = storage.store.clone();
    let take_over = |standby: &Standby, attempt, told| {
        let contender = Contender { node: "standby".to_owned(), about: Bytes::new(), attempt };
        standby.take_over(&|| store.connect(), &contender, told)
    };
    let (mut owner, progress) = take_over(&first, 97, None).unwrap();
    warm_up(&storage, &second);
    owner.journal.submit(Vec::new());
    assert_eq!(progress.end(), None);
    write_rounds(&mut storage, &mut owner, 20);
    let began = store.now();
    let (mut engine, _) = take_over(&second, 98, progress.end()).unwrap();
    assert_eq!(store.now(), began + 2 * storage.faults.request_time);
    assert_eq!(engine.journal.poll(), owner.journal.poll());
    warm_up(&storage, &late);
    assert!(matches!(take_over(&late, 99, progress.end()), Err(AcquireError::Owned { .. })));
}

#[test]
fn the_copy_of_a_replaced_file_is_not_used() {
    for follows in [false, true] {
        let (mut storage, mut owner, standby) = fresh(VolumeSettings::default());
        let offsets = name(OFFSETS, "0.log");
        write_file(&mut storage, &mut owner, &offsets, b"old");
        warm_up(&storage, &standby);
        write_file(&mut storage, &mut owner, &offsets, b"new");
        if follows {
            warm_up(&storage, &standby);
        }
        let mut engine = succeed(&storage, &standby);
        assert_eq!(read_local(&mut engine, &offsets, 3).unwrap(), b"new");
    }
}

#[test]
fn a_standby_that_slept_while_rounds_were_deleted_finds_the_end() {
    for rounds in [12, 200] {
        let settings = VolumeSettings { volume_rounds_max: 5, ..VolumeSettings::default() };
        let (mut storage, mut owner, standby) = fresh(settings);
        warm_up(&storage, &standby);
        write_rounds(&mut storage, &mut owner, rounds);
        checkpoint(&mut storage, &mut owner, &[]);
        write_rounds(&mut storage, &mut owner, 10);
        assert!(!storage.store.objects().contains_key(&keys::object(1, 1)));
        let durable = owner.journal.poll();
        assert_eq!(succeed(&storage, &standby).journal.poll(), durable);
    }
}

#[test]
fn a_standby_forgets_what_a_checkpoint_covers_and_asks_little_while_nothing_happens() {
    let (mut storage, mut owner, standby) = fresh(VolumeSettings::default());
    write_rounds(&mut storage, &mut owner, 100);
    warm_up(&storage, &standby);
    assert!(standby.memory_bytes() > 10_000);
    checkpoint(&mut storage, &mut owner, &[]);
    write_rounds(&mut storage, &mut owner, 1);
    warm_up(&storage, &standby);
    assert!(standby.memory_bytes() < 1_000);
    warm_up(&storage, &standby);
    let before = storage.store.requests();
    warm_up(&storage, &standby);
    assert_eq!(storage.store.requests() - before, 2);
}

#[test]
fn copies_stay_within_the_cache() {
    let settings = VolumeSettings { cache_bytes_max: 10, ..VolumeSettings::default() };
    let (mut storage, mut owner, standby) = fresh(settings);
    let (large, small) = (name(OFFSETS, "0.log"), name(OFFSETS, "1.log"));
    write_file(&mut storage, &mut owner, &large, &[1; 8]);
    write_file(&mut storage, &mut owner, &small, &[2; 3]);
    warm_up(&storage, &standby);
    let mut engine = succeed(&storage, &standby);
    assert_eq!(read_local(&mut engine, &small, 3).unwrap(), [2; 3]);
    assert_eq!(read_local(&mut engine, &large, 8), None);
}

#[test]
fn readers_of_old_files_stay_within_the_cache_without_any_checkpoint() {
    let settings = VolumeSettings { cache_bytes_max: 2_000, ..VolumeSettings::default() };
    let (mut storage, mut owner, _) = fresh(settings);
    let names: Vec<_> = (0..60).map(|number| name("t-0", &format!("{number}.log"))).collect();
    for name in &names {
        write_file(&mut storage, &mut owner, name, &[1; 100]);
    }
    let mut engine = storage.open().unwrap();
    for name in &names {
        assert_eq!(read(&mut storage, &mut engine, name, 100), [1; 100]);
        engine.segments.take_downloaded();
    }
    let local = names.iter().filter(|name| read_local(&mut engine, name, 100).is_some());
    assert_eq!(local.count(), 20);
}

#[test]
fn a_standby_leaves_the_rounds_to_its_takeover() {
    const ROUNDS: u64 = 500;
    // Without room for copies, neither reader gains from the other, as when both read a round at once.
    let (mut storage, mut owner, standby) =
        fresh(VolumeSettings { copies_bytes_max: 0, ..VolumeSettings::default() });
    write_rounds(&mut storage, &mut owner, ROUNDS as usize);
    let before = storage.store.requests();

    let once = std::sync::Once::new();
    let follow_and_connect = || {
        once.call_once(|| _ = standby.follow(&mut *storage.store.connect()).unwrap());
        storage.store.connect()
    };
    let contender = Contender { node: "standby".to_owned(), about: Bytes::new(), attempt: 99 };
    standby.take_over(&follow_and_connect, &contender, None).unwrap();

    let requests = storage.store.requests() - before;
    assert!((ROUNDS..ROUNDS * 3 / 2).contains(&requests), "{requests} requests");
}
