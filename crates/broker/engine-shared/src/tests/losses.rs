//! A store that loses objects or goes back in time.

use milepost_engine::conformance::{entry, name};
use milepost_engine::{DocumentReader, Journal, JournalState, RoundNumber};
use milepost_shared_store::{Key, Request, ask};

use super::standbys::{checkpoint, fresh, read, warm_up, write_file, write_rounds};
use super::*;
use crate::codec::Version;
use crate::object::Object;

/// An owner, and a standby.
pub(super) fn cluster(settings: VolumeSettings) -> (Clocked, Engine, Progress, Standby) {
    let ((_, _, first), (_, _, standby)) = (fresh(settings), fresh(settings));
    let storage = Clocked::new(StoreFaults::default(), settings);
    let (owner, progress) = take_over_with(&storage, &first, 1_000).unwrap();
    (storage, owner, progress, standby)
}

pub(super) fn take_over_with(
    storage: &Clocked,
    standby: &Standby,
    attempt: u128,
) -> Result<(Engine, Progress), AcquireError> {
    let contender = Contender { node: "standby".to_owned(), about: Bytes::new(), attempt };
    standby.take_over(&|| storage.store.connect(), &contender, None)
}

fn refusal<T>(result: Result<T, AcquireError>) -> String {
    match result {
        Err(error @ AcquireError::Corrupt { .. }) => error.to_string(),
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("the store was accepted"),
    }
}

fn durable(journal: &mut dyn Journal) -> u64 {
    journal.poll().durable().unwrap().0
}

fn work(storage: &mut Clocked, owner: &mut Engine) {
    for _ in 0..500 {
        owner.journal.poll();
        storage.pass_time();
    }
}

fn keys_in(storage: &Clocked, folder: &str) -> Vec<Key> {
    storage.store.objects().into_keys().filter(|key| key.as_str().starts_with(folder)).collect()
}

/// Gives all objects of the journal this version, as in a store whose owner has written it.
fn rewrite_journal(storage: &Clocked, version: Version) {
    if version != Version::One {
        return;
    }
    let mut objects = storage.store.objects();
    for key in keys_in(storage, "journal/") {
        let object = Object::decode(objects[&key].clone()).unwrap();
        objects.insert(key, Object { settled_below: None, ..object }.encode());
    }
    storage.store.go_back_to(objects);
}

#[test]
fn a_gap_is_refused_and_named_and_the_store_opens_when_the_object_is_back() {
    use Version::{One, Two};
    for (version, rounds, lost) in [
        (One, 40, 13),
        (One, 40, 34),
        (Two, 40, 39),
        (Two, 40, 0),
        (One, 2, 0),
        (Two, 1_200, 1_199),
        (One, 1_200, 3),
    ] {
        let (mut storage, mut owner, ..) = cluster(VolumeSettings::default());
        write_rounds(&mut storage, &mut owner, rounds);
        rewrite_journal(&storage, version);
        let key = keys::object(1, lost);
        let bytes = storage.store.objects()[&key].clone();
        storage.store.lose(&key);
        assert!(find_missing(&mut *storage.store.connect()).unwrap().unwrap().contains(key.as_str()));
        assert!(refusal(storage.open()).contains(key.as_str()));
        let after_first = storage.store.objects();
        assert!(refusal(storage.open()).contains(key.as_str()));
        assert_eq!(storage.store.objects(), after_first, "further attempts leave nothing");
        ask(&mut *storage.store.connect(), Request::Create { key, bytes }).unwrap();
        assert_eq!(durable(&mut *storage.open().unwrap().journal), rounds as u64);
    }
}

#[test]
fn the_place_of_a_round_in_flight_is_the_end() {
    for version in [Version::One, Version::Two] {
        let (mut storage, mut owner, ..) = cluster(VolumeSettings::default());
        write_rounds(&mut storage, &mut owner, 10);
        while owner.journal.free_slots() > 0 {
            owner.journal.submit(Vec::new());
        }
        (0..10).for_each(|_| storage.pass_time());
        rewrite_journal(&storage, version);
        // As if the first of the six had never arrived.
        storage.store.lose(&keys::object(1, 11));
        assert_eq!(durable(&mut *storage.open().unwrap().journal), 10);
    }
}

#[test]
fn a_lost_round_that_a_checkpoint_covers_costs_nothing() {
    let (mut storage, mut owner, ..) = cluster(VolumeSettings::default());
    write_rounds(&mut storage, &mut owner, 20);
    checkpoint(&mut storage, &mut owner, &[]);
    write_rounds(&mut storage, &mut owner, 5);
    storage.store.lose(&keys::object(1, 13));
    assert_eq!(durable(&mut *storage.open().unwrap().journal), 26);
}

#[test]
fn a_lost_part_manifest_or_journal_is_refused_by_cold_and_warm_servers() {
    for (folder, is_warm) in
        [("segment/", false), ("segment/", true), ("checkpoint/", false), ("journal/", false)]
    {
        let (mut storage, mut owner, _, standby) = cluster(VolumeSettings::default());
        write_file(&mut storage, &mut owner, &name("t-0", "0.log"), b"records");
        if is_warm {
            warm_up(&storage, &standby);
        }
        for key in keys_in(&storage, folder).iter() {
            storage.store.lose(key);
        }
        let refused = refusal(take_over_with(&storage, &standby, 5));
        assert!(refused.contains(folder) && refused.contains("accept-loss"), "{refused}");
        assert!(!storage.store.objects().contains_key(&keys::object(2, 0)));
    }
}

#[test]
fn a_standby_that_stopped_at_a_wide_gap_does_not_take_it_for_the_end() {
    let (mut storage, mut owner, _, standby) = cluster(VolumeSettings::default());
    write_rounds(&mut storage, &mut owner, 5);
    warm_up(&storage, &standby);
    write_rounds(&mut storage, &mut owner, 60);
    (6..50).for_each(|number| storage.store.lose(&keys::object(1, number)));
    assert!(matches!(take_over_with(&storage, &standby, 5), Err(AcquireError::Owned { .. })));
    standby.find_owner(&mut *storage.store.connect()).unwrap();
    assert!(refusal(take_over_with(&storage, &standby, 6)).contains("as are 42 more"));
}

#[test]
fn a_standby_that_knows_more_than_the_store_says_so_and_keeps_all_servers_from_taking_over() {
    let (mut storage, mut owner, _, standby) = cluster(VolumeSettings::default());
    write_rounds(&mut storage, &mut owner, 5);
    let earlier = storage.store.objects();
    write_rounds(&mut storage, &mut owner, 2);
    warm_up(&storage, &standby);
    assert_eq!(standby.verify(&mut *storage.store.connect()).unwrap(), None);
    storage.store.go_back_to(earlier);
    let last = keys::object(1, 7);
    assert!(standby.verify(&mut *storage.store.connect()).unwrap().unwrap().contains(last.as_str()));
    assert!(refusal(take_over_with(&storage, &standby, 5)).contains(last.as_str()));
    standby.find_owner(&mut *storage.store.connect()).unwrap();
    assert!(refusal(take_over_with(&storage, &standby, 6)).contains(last.as_str()));
    assert!(refusal(storage.open()).contains(last.as_str()));
}

#[test]
fn a_standby_says_so_if_a_new_owner_lacks_rounds_that_it_has_seen() {
    let (mut storage, mut owner, _, standby) = cluster(VolumeSettings::default());
    let earlier = storage.store.objects();
    write_rounds(&mut storage, &mut owner, 3);
    warm_up(&storage, &standby);
    storage.store.go_back_to(earlier);
    storage.open().unwrap();
    warm_up(&storage, &standby);
    assert!(standby.verify(&mut *storage.store.connect()).unwrap().unwrap().contains("rounds 1 to 3"));
}

#[test]
fn an_owner_acknowledges_nothing_on_a_new_connection_until_the_store_has_everything_again() {
    for volume_rounds_max in [10_000, 20] {
        let settings = VolumeSettings { volume_rounds_max, ..VolumeSettings::default() };
        let (mut storage, mut owner, ..) = cluster(settings);
        write_rounds(&mut storage, &mut owner, 5);
        let (earlier, file) = (storage.store.objects(), name("t-0", "0.log"));
        write_file(&mut storage, &mut owner, &file, b"records");
        write_rounds(&mut storage, &mut owner, 20);
        storage.store.go_back_to(earlier);
        storage.store.break_connections();
        storage.store.configure(StoreFaults::many());
        write_rounds(&mut storage, &mut owner, 1);
        let mut successor = storage.open().unwrap();
        assert_eq!(durable(&mut *successor.journal), 27);
        assert_eq!(read(&mut storage, &mut successor, &file, 7), b"records");
    }
}

#[test]
fn an_owner_that_is_asked_finds_a_loss_behind_which_it_has_written_on() {
    for (lost, later) in [(1, 0), (1, 1), (30, 30)] {
        let (mut storage, mut owner, progress, _) = cluster(VolumeSettings::default());
        write_rounds(&mut storage, &mut owner, 5);
        progress.verify();
        work(&mut storage, &mut owner);
        let earlier = storage.store.objects();
        write_rounds(&mut storage, &mut owner, lost);
        storage.store.go_back_to(earlier);
        write_rounds(&mut storage, &mut owner, later);
        progress.verify();
        work(&mut storage, &mut owner);
        assert_eq!(owner.journal.poll(), JournalState::Durable(RoundNumber((5 + lost + later) as u64)));
        assert_eq!(durable(&mut *storage.open().unwrap().journal), (5 + lost + later) as u64);
    }
}

#[test]
fn an_idle_owner_verifies_with_one_request() {
    let (mut storage, mut owner, progress, _) = cluster(VolumeSettings::default());
    write_rounds(&mut storage, &mut owner, 50);
    let mut requests = [0; 2];
    for count in &mut requests {
        let before = storage.store.requests();
        progress.verify();
        work(&mut storage, &mut owner);
        *count = storage.store.requests() - before;
    }
    assert_eq!(requests, [3, 1]);
}

#[test]
fn an_owner_that_cannot_write_the_lost_objects_again_stops_and_leaves_a_proof() {
    let (mut storage, mut owner, progress, _) = cluster(VolumeSettings::default());
    let earlier = storage.store.objects();
    for _ in 0..9 {
        owner.journal.submit(vec![entry(1, 1, &vec![0; 8 << 20])]);
        (0..10).for_each(|_| storage.pass_time());
        owner.journal.poll();
    }
    storage.store.go_back_to(earlier);
    storage.store.break_connections();
    owner.journal.submit(Vec::new());
    work(&mut storage, &mut owner);
    assert!(matches!(owner.journal.poll(), JournalState::Delayed { durable: RoundNumber(9), .. }));
    assert!(progress.loss().unwrap().contains(keys::object(1, 1).as_str()));
    assert_eq!((owner.journal.free_slots(), progress.end()), (0, None));
    assert!(refusal(storage.open()).contains("as are 5 more"));
}

#[test]
fn an_owner_does_not_repair_a_journal_that_another_server_has_taken_over() {
    let (mut storage, mut owner, progress, _) = cluster(VolumeSettings::default());
    let earlier = storage.store.objects();
    write_rounds(&mut storage, &mut owner, 3);
    storage.store.go_back_to(earlier);
    storage.open().unwrap();
    let taken_over = storage.store.objects();
    progress.verify();
    work(&mut storage, &mut owner);
    assert_eq!((owner.journal.poll(), storage.store.objects()), (JournalState::Fenced, taken_over));
}

#[test]
fn an_owner_does_not_repair_the_store_of_another_cluster() {
    let (mut storage, ..) = cluster(VolumeSettings::default());
    let mut owner = storage.open().unwrap();
    checkpoint(&mut storage, &mut owner, &[]);
    let mut other = Clocked::new(StoreFaults::default(), VolumeSettings::default());
    other.attempts = 500;
    other.open().unwrap();
    storage.store.go_back_to(other.store.objects());
    storage.store.break_connections();
    work(&mut storage, &mut owner);
    assert_eq!(
        (owner.journal.poll(), storage.store.objects()),
        (JournalState::Fenced, other.store.objects())
    );
}

#[test]
fn the_remains_have_the_rounds_behind_a_gap_and_name_the_lost_ones() {
    let settings = VolumeSettings { volume_rounds_max: 10, ..VolumeSettings::default() };
    let (mut storage, mut owner, ..) = cluster(settings);
    write_rounds(&mut storage, &mut owner, 45);
    let mut objects = storage.store.objects();
    let is_lost = |(volume, number)| volume == 2 || (volume, number) == (1, 3) || (volume, number) == (4, 0);
    objects.retain(|key, _| !keys::parse(key).is_some_and(is_lost));
    objects.insert(keys::object(5, 5), "damaged".into());
    storage.store.go_back_to(objects);
    let store = &mut *storage.store.connect();
    Remains::seal(store, 7).unwrap();
    let remains = Remains::read(store, DocumentReader { covered: |_| None, files: |_| None }).unwrap();
    assert_eq!(remains.lost_rounds, [3..=3, 11..=20, 45..=45]);
    assert_eq!(remains.rounds.len(), 33);
    owner.journal.submit(Vec::new());
    work(&mut storage, &mut owner);
    assert_eq!(owner.journal.poll(), JournalState::Fenced);
}

#[test]
fn the_first_round_and_the_first_manifest_have_the_newest_versions() {
    let (mut storage, mut owner, ..) = cluster(VolumeSettings::default());
    write_file(&mut storage, &mut owner, &name("t-0", "0.log"), b"records");
    let objects = storage.store.objects();
    let manifest = &keys_in(&storage, "checkpoint/")[0];
    assert_eq!([objects[&keys::object(1, 1)][4], objects[manifest][4]], [2, 3]);
}
