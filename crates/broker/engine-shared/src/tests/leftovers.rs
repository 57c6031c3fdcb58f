//! What a dead owner uploaded for a checkpoint that never counted does not stay in the store for ever.

use milepost_engine::conformance::entry;
use milepost_engine::{CheckpointState, FileName, JournalState, RoundNumber};
use milepost_shared_store::{Key, Reply, Request, ask};

use super::refusing::Refusals;
use super::*;

fn listed(storage: &Clocked, folder: &str) -> Vec<Key> {
    let prefix = Key::new(folder).unwrap();
    match ask(&mut *storage.store.connect(), Request::List { prefix, after: None }) {
        Ok(Reply::Listed(keys)) => keys,
        other => panic!("{other:?}"),
    }
}

fn write_checkpoint(storage: &mut Clocked, engine: &mut Engine, name: &str) {
    let name = FileName { directory: "t-0".into(), name: name.into() };
    let file = engine.segments.create(&name).unwrap();
    engine.segments.write(file, 0, b"content").unwrap();
    engine.segments.begin_checkpoint(&[file], b"document".to_vec());
    while engine.segments.poll_checkpoint() != CheckpointState::Done {
        engine.journal.poll();
        storage.pass_time();
    }
}

#[test]
fn an_owner_deletes_what_only_checkpoints_of_earlier_owners_needed() {
    let mut storage = Clocked::new(StoreFaults::default(), VolumeSettings::default());
    let mut first = storage.open().unwrap();
    write_checkpoint(&mut storage, &mut first, "0.log");
    let kept = listed(&storage, "segment/");
    // As if the first owner had died in its next checkpoint.
    for count in 50..1_100 {
        let unfinished = keys::part(keys::ObjectRef { volume: 1, count });
        ask(&mut *storage.store.connect(), Request::Create { key: unfinished, bytes: "x".into() }).unwrap();
    }
    let mut second = storage.open().unwrap();
    write_checkpoint(&mut storage, &mut second, "1.log");
    for _ in 0..2_000 {
        second.segments.take_downloaded();
        storage.pass_time();
    }
    let parts = listed(&storage, "segment/");
    assert!(parts.len() == 2 && parts.contains(&kept[0]), "{parts:?}");
    assert_eq!(listed(&storage, "checkpoint/").len(), 1);
}

#[test]
fn an_owner_deletes_the_rounds_that_earlier_owners_trimmed_and_left() {
    let mut storage = Clocked::new(StoreFaults::default(), VolumeSettings::default());
    // The first trim is so large that the owner writes an empty round for it.
    for (rounds, below) in [(1_100, 1_100), (3, 1_104)] {
        let mut owner = storage.open().unwrap();
        (1..rounds).for_each(|_| write_round(&mut storage, &mut owner));
        owner.journal.trim(RoundNumber(below));
        write_round(&mut storage, &mut owner);
    }
    let mut third = storage.open().unwrap();
    for _ in 0..30_000 {
        third.journal.poll();
        storage.pass_time();
    }
    let left: Vec<_> = listed(&storage, "journal/").iter().filter_map(keys::parse).collect();
    assert_eq!(
        left,
        [(1, 0), (1, 1_102), (2, 0), (2, 3), (2, 4), (3, 0)],
        "openings, seals and the last round"
    );
}

#[test]
fn a_store_that_refuses_deletions_accepts_writes() {
    let mut storage = Clocked::new(StoreFaults::default(), VolumeSettings::default());
    let mut first = storage.open().unwrap();
    write_round(&mut storage, &mut first);
    let contender = Contender { node: "second".to_owned(), about: Bytes::new(), attempt: 99 };
    let cache = MemoryEngine::open(&MemoryDisk::new()).unwrap().segments;
    let refusals = Refusals::new(|request| matches!(request, Request::Delete { .. }));
    let connect = || refusals.connect(&storage.store);
    let mut second = take_over(&connect, cache, &contender, storage.settings).unwrap();
    second.journal.trim(RoundNumber(2));
    write_round(&mut storage, &mut second);
    for _ in 0..10 {
        storage.pass_time();
        assert_eq!(second.journal.poll(), JournalState::Durable(RoundNumber(2)));
    }
}

#[test]
fn a_full_store_delays_the_journal_although_it_answers_reads() {
    let mut storage = Clocked::new(StoreFaults::default(), VolumeSettings::default());
    let contender = Contender { node: "a".to_owned(), about: Bytes::new(), attempt: 1 };
    let cache = MemoryEngine::open(&MemoryDisk::new()).unwrap().segments;
    let refusals =
        Refusals::new(|request| matches!(request, Request::Create { key, .. } if *key == keys::object(1, 1)));
    let connect = || refusals.connect(&storage.store);
    let mut owner = take_over(&connect, cache, &contender, storage.settings).unwrap();
    owner.journal.submit(vec![entry(1, 1, b"x")]);
    for _ in 0..100 {
        storage.pass_time();
        assert!(matches!(owner.journal.poll(), JournalState::Delayed { .. }));
    }
}

fn write_round(storage: &mut Clocked, engine: &mut Engine) {
    let round = engine.journal.submit(vec![entry(1, 1, b"x")]);
    while engine.journal.poll().durable() != Some(round) {
        storage.pass_time();
    }
}
