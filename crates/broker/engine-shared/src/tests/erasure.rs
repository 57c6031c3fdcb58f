//! The data of a removed folder leaves the store, and that of other folders in the same objects stays.

use milepost_engine::conformance::{entry, name};

use super::losses::{cluster, take_over_with};
use super::standbys::{checkpoint, read, write_rounds};
use super::*;

const SECRET: &[u8] = b"secret";

fn has_secret(storage: &Clocked) -> bool {
    storage.store.objects().values().any(|bytes| bytes.windows(SECRET.len()).any(|part| part == SECRET))
}

#[test]
fn nothing_of_a_removed_folder_stays_in_rounds_or_parts() {
    let cases =
        [(StoreFaults::default(), false), (StoreFaults::many(), false), (StoreFaults::default(), true)];
    for (faults, changes_owner) in cases {
        let settings = VolumeSettings { slice_bytes: 1, ..VolumeSettings::default() };
        let (mut storage, mut owner, _, standby) = cluster(settings);
        storage.store.configure(faults);
        let secret = name("deleted-0", "0.log");
        let file = owner.segments.create(&secret).unwrap();
        // The file is uploaded again as it grows, so most parts have old copies that no extent names.
        let others: Vec<_> = (0..40).map(|number| name("kept-0", &format!("{number}.log"))).collect();
        for (step, other) in (0..).zip(&others) {
            owner.journal.submit(vec![entry(1, 1, SECRET)]);
            write_rounds(&mut storage, &mut owner, 1);
            owner.segments.write(file, step * 6, SECRET).unwrap();
            let other = owner.segments.create(other).unwrap();
            owner.segments.write(other, 0, &step.to_be_bytes()).unwrap();
            checkpoint(&mut storage, &mut owner, &[file, other]);
        }
        assert!(!owner.segments.wants_checkpoint());
        owner.segments.remove(&secret).unwrap();
        owner.segments.remove_directory("deleted-0").unwrap();
        checkpoint(&mut storage, &mut owner, &[]);
        assert!(owner.segments.wants_checkpoint() && has_secret(&storage), "one checkpoint copies 32 parts");
        if changes_owner {
            write_rounds(&mut storage, &mut owner, 1);
            owner = take_over_with(&storage, &standby, 5).unwrap().0;
        }
        while owner.segments.wants_checkpoint() {
            checkpoint(&mut storage, &mut owner, &[]);
        }
        for _ in 0..3_000 {
            owner.journal.poll();
            owner.segments.take_downloaded();
            storage.pass_time();
        }
        assert!(!has_secret(&storage));
        for engine in [&mut owner, &mut storage.open().unwrap()] {
            for (step, other) in (0_u64..).zip(&others) {
                assert_eq!(read(&mut storage, engine, other, 8), step.to_be_bytes());
            }
        }
    }
}

#[test]
fn nothing_stays_of_a_file_that_is_removed_while_a_checkpoint_uploads_it() {
    let settings = VolumeSettings { part_bytes: 12, ..VolumeSettings::default() };
    let (mut storage, mut owner, ..) = cluster(settings);
    let secret = name("deleted-0", "0.log");
    let file = owner.segments.create(&secret).unwrap();
    owner.segments.write(file, 0, &SECRET.repeat(100)).unwrap();
    owner.segments.begin_checkpoint(&[file], Vec::new());
    while !has_secret(&storage) {
        owner.segments.poll_checkpoint();
        storage.pass_time();
    }
    owner.segments.remove(&secret).unwrap();
    while owner.segments.poll_checkpoint() != CheckpointState::Done {
        storage.pass_time();
    }
    (0..100).for_each(|_| storage.pass_time());
    assert!(!has_secret(&storage));
}
