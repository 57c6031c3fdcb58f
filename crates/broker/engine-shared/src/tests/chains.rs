//! Manifests in pieces and chains: their bounds, their cost, and the loss of their objects.

use milepost_engine::conformance::name;
use milepost_engine::{DocumentReader, FileId, FileName, Task, TaskReport};
use milepost_shared_store::{Key, Request};

use super::losses::{cluster, take_over_with};
use super::refusing::{Refusals, creates_in};
use super::standbys::{checkpoint, fresh, read, warm_up, write_rounds};
use super::*;

const FILES: u8 = 12;
/// How often each of these files grows by ten bytes.
const STEPS: u8 = 3;

fn keys_in(storage: &Clocked, folders: &[&str]) -> Vec<Key> {
    let is_in = |key: &Key| folders.iter().any(|folder| key.as_str().starts_with(folder));
    storage.store.objects().into_keys().filter(is_in).collect()
}

fn work(storage: &mut Clocked, owner: &mut Engine) {
    for _ in 0..300 {
        owner.journal.poll();
        owner.segments.take_downloaded();
        storage.pass_time();
    }
}

fn try_checkpoint(
    storage: &mut Clocked,
    owner: &mut Engine,
    files: &[FileId],
    document: &[u8],
) -> CheckpointState {
    owner.segments.begin_checkpoint(files, document.to_vec());
    loop {
        match owner.segments.poll_checkpoint() {
            CheckpointState::Running => storage.pass_time(),
            ended => return ended,
        }
    }
}

fn report(owner: &Engine, task: Task) -> TaskReport {
    owner.segments.report().tasks.into_iter().find(|report| report.task == task).unwrap()
}

fn file_name(number: u8) -> FileName {
    name(&format!("t-{number}"), "0.log")
}

fn content(number: u8) -> Vec<u8> {
    (0..STEPS).flat_map(|step| [number * STEPS + step; 10]).collect()
}

/// An owner whose newest checkpoint needs several manifests, each with pieces, and a warm standby.
fn chained() -> (Clocked, Engine, Standby) {
    let settings =
        VolumeSettings { part_bytes: 200, slice_bytes: 1, merged_bytes_max: 0, ..VolumeSettings::default() };
    let (mut storage, mut owner, _, standby) = cluster(settings);
    let files: Vec<_> = (0..FILES).map(|number| owner.segments.create(&file_name(number)).unwrap()).collect();
    for at in (0..usize::from(STEPS)).map(|step| step * 10) {
        for (number, file) in (0..).zip(&files) {
            owner.segments.write(*file, at as u64, &content(number)[at..at + 10]).unwrap();
            checkpoint(&mut storage, &mut owner, &files);
        }
    }
    write_rounds(&mut storage, &mut owner, 1);
    work(&mut storage, &mut owner);
    warm_up(&storage, &standby);
    assert!(keys_in(&storage, &["checkpoint/"]).len() > 5);
    (storage, owner, standby)
}

#[test]
fn a_manifest_that_no_object_holds_is_stored_in_pieces() {
    let settings = VolumeSettings { part_bytes: 500, object_bytes_max: 1_000, ..VolumeSettings::default() };
    let (mut storage, mut owner, ..) = cluster(settings);
    storage.store.limit_objects(1_000);
    let (log, document) = (name("t-0", "0.log"), [5; 3_000]);
    let file = owner.segments.create(&log).unwrap();
    owner.segments.write(file, 0, &[1; 1_500]).unwrap();
    assert_eq!(try_checkpoint(&mut storage, &mut owner, &[file], &document), CheckpointState::Done);
    work(&mut storage, &mut owner);
    assert!(owner.segments.report().manifest_bytes > Some(3_000));
    assert_eq!(keys_in(&storage, &["segment/"]).len(), 3, "the bytes were uploaded once");
    assert_eq!(storage.store.oversized_objects(), 0);
    let mut successor = storage.open().unwrap();
    assert_eq!(successor.checkpoint.as_deref(), Some(&document[..]));
    assert_eq!(read(&mut storage, &mut successor, &log, 1_500), [1; 1_500]);
}

#[test]
fn what_the_store_refuses_shows_in_its_task_and_stops_no_round() {
    let (mut storage, _, standby) = fresh(VolumeSettings::default());
    let refusals = Refusals::new(|request| creates_in("checkpoint/", request));
    let contender = Contender { node: "a".to_owned(), about: Bytes::new(), attempt: 99 };
    let (mut owner, _) = standby.take_over(&|| refusals.connect(&storage.store), &contender, None).unwrap();
    let CheckpointState::Failed(reason) = try_checkpoint(&mut storage, &mut owner, &[], b"document") else {
        panic!("the store has refused the manifest");
    };
    assert!(reason.contains("checkpoint/") && reason.contains("access denied"), "{reason}");
    write_rounds(&mut storage, &mut owner, 1);

    refusals.set(|request| matches!(request, Request::Delete { .. } | Request::List { .. }));
    for _ in 0..2 {
        checkpoint(&mut storage, &mut owner, &[]);
        write_rounds(&mut storage, &mut owner, 1);
    }
    work(&mut storage, &mut owner);
    for task in [Task::ObjectDeletion, Task::CheckpointSweep] {
        let TaskReport { backlog, record, .. } = report(&owner, task);
        assert!(
            backlog > 0 && record.last_error.is_some_and(|error| error.contains("access denied")),
            "{task:?}"
        );
    }

    refusals.set(|_| false);
    work(&mut storage, &mut owner);
    assert_eq!(
        [Task::ObjectDeletion, Task::CheckpointSweep].map(|task| report(&owner, task).backlog),
        [0, 0]
    );
    assert_eq!(keys_in(&storage, &["checkpoint/"]).len(), 1);
}

/// The bytes that 600 checkpoints with one small change each write beside this many other files, and the
/// manifests that stay.
fn cost_beside(other_files: usize) -> (u64, usize) {
    let settings = VolumeSettings { slice_bytes: 16 << 10, ..VolumeSettings::default() };
    let (mut storage, mut owner, ..) = cluster(settings);
    let mut files = Vec::new();
    for number in 0..=other_files {
        files.push(owner.segments.create(&name("t-0", &format!("{number}.log"))).unwrap());
        owner.segments.write(files[number], 0, b"x").unwrap();
    }
    checkpoint(&mut storage, &mut owner, &files);
    let before = owner.segments.report().written_bytes.unwrap();
    for at in 1..=600 {
        owner.segments.write(files[0], at, b"x").unwrap();
        checkpoint(&mut storage, &mut owner, &files[..1]);
    }
    work(&mut storage, &mut owner);
    (owner.segments.report().written_bytes.unwrap() - before, keys_in(&storage, &["checkpoint/"]).len())
}

#[test]
fn a_checkpoint_writes_its_change_and_a_slice_however_many_files_there_are() {
    let ((few_bytes, _), (many_bytes, manifests)) = (cost_beside(300), cost_beside(3_000));
    assert!(many_bytes * 10 < few_bytes * 13, "{many_bytes} and {few_bytes} bytes");
    assert!((10..100).contains(&manifests), "{manifests} manifests");
}

#[test]
fn each_lost_object_of_a_chain_is_named_and_what_remains_is_true() {
    let (mut storage, owner, _) = chained();
    drop(owner);
    let objects = storage.store.objects();
    let reader = DocumentReader {
        covered: |_| None,
        files: |_| Some((0..FILES).map(|number| (file_name(number), content(number).len() as u64)).collect()),
    };
    let mut hidden_count = 0;
    for key in keys_in(&storage, &["checkpoint/", "piece/"]) {
        storage.store.go_back_to(objects.clone());
        storage.store.lose(&key);
        let refusal = storage.open().err().unwrap_or_else(|| panic!("a takeover does without {key}"));
        assert!(
            matches!(refusal, AcquireError::Corrupt { .. }) && refusal.to_string().contains(key.as_str()),
            "{refusal}"
        );

        let store = &mut *storage.store.connect();
        assert!(find_missing(store).unwrap().unwrap().contains(key.as_str()));
        let remains = Remains::read(store, reader).unwrap();
        hidden_count += remains.hidden_files.len();
        for number in (0..FILES).filter(|_| remains.document.is_some()) {
            let (name, content) = (file_name(number), content(number));
            let pieces = remains.read_file(store, &name).unwrap();
            let is_whole = pieces.iter().all(Option::is_some);
            assert_eq!(is_whole, !remains.hidden_files.contains_key(&name), "{name} without {key}");
            let found: Vec<_> = pieces.into_iter().flatten().collect();
            assert!(found.iter().all(|bytes| content.windows(bytes.len()).any(|part| part == bytes)));
            assert!(!is_whole || found.concat() == content, "{name} without {key}");
        }
    }
    assert!(hidden_count > 0);
}

#[test]
fn a_warm_standby_replaces_a_chain_that_has_lost_an_object() {
    let (mut storage, owner, standby) = chained();
    drop(owner);
    storage.store.lose(&keys_in(&storage, &["checkpoint/"])[1]);
    let (mut successor, _) = take_over_with(&storage, &standby, 5).unwrap();
    assert!(successor.segments.wants_checkpoint());
    checkpoint(&mut storage, &mut successor, &[]);
    write_rounds(&mut storage, &mut successor, 1);
    let mut cold = storage.open().unwrap();
    for number in 0..FILES {
        assert_eq!(read(&mut storage, &mut cold, &file_name(number), content(number).len()), content(number));
    }
}
