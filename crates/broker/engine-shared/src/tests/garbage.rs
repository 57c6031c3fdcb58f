//! A quiet file does not keep the removed files of its parts in the store.

use milepost_engine::conformance::{entry, name};
use milepost_engine::{FileName, Task};
use milepost_shared_store::Request;

use super::losses::take_over_with;
use super::moving::{Watched, exported};
use super::standbys::{checkpoint, fresh, read, warm_up, write_rounds};
use super::*;

const EXPIRED: &[u8] = b"expired!";
const HALF_A_DAY_MS: i64 = 43_200_000;

/// A standby keeps a copy of this file.
fn quiet_name() -> FileName {
    name("__quiet-0", "0.log")
}

/// An owner whose checkpoints each have 100 bytes of a quiet file, and a busy file that is removed afterwards.
struct Mixed {
    storage: Clocked,
    owner: Engine,
    quiet: Vec<u8>,
}

impl Mixed {
    fn new(settings: VolumeSettings) -> Self {
        let settings = VolumeSettings { merged_bytes_max: 0, ..settings };
        let mut storage = Clocked { level: 6, ..Clocked::new(StoreFaults::default(), settings) };
        let mut owner = storage.open().unwrap();
        owner.segments.create(&quiet_name()).unwrap();
        Self { storage, owner, quiet: Vec::new() }
    }

    /// The successor of an owner that has collected nothing.
    fn bloated() -> Self {
        let mut mixed = Self::new(VolumeSettings::default());
        mixed.produce(100, 1_000);
        mixed.storage.settings.spare_garbage_bytes = 0;
        checkpoint(&mut mixed.storage, &mut mixed.owner, &[]);
        mixed.owner = mixed.storage.open().unwrap();
        assert_eq!(mixed.owner.segments.report().usage, None);
        mixed.idle(0);
        assert_eq!(mixed.stored_bytes(), 810_000);
        mixed
    }

    fn produce(&mut self, checkpoints: u8, busy_records: usize) {
        for step in 0..checkpoints {
            let at = self.quiet.len() as u64;
            let busy_name = name("busy-0", &format!("{at}.log"));
            let segments = &mut self.owner.segments;
            let files = [segments.open(&quiet_name(), at).unwrap(), segments.create(&busy_name).unwrap()];
            segments.write(files[0], at, &[step; 100]).unwrap();
            segments.write(files[1], 0, &EXPIRED.repeat(busy_records)).unwrap();
            self.quiet.extend([step; 100]);
            checkpoint(&mut self.storage, &mut self.owner, &files);
            self.owner.segments.remove(&busy_name).unwrap();
        }
    }

    fn idle(&mut self, wall_ms: i64) {
        for _ in 0..300 {
            self.owner.segments.note_time(wall_ms);
            self.owner.segments.take_downloaded();
            self.owner.journal.poll();
            self.storage.pass_time();
        }
    }

    /// Writes the checkpoints that the engine wants at this time.
    fn collect(&mut self, wall_ms: i64) {
        for _ in 0..10 {
            self.idle(wall_ms);
            if !self.owner.segments.wants_checkpoint() {
                return;
            }
            checkpoint(&mut self.storage, &mut self.owner, &[]);
        }
        panic!("the engine wants checkpoints for ever");
    }

    /// The size of the parts, which the engine must report too.
    fn stored_bytes(&self) -> u64 {
        let parts =
            self.storage.store.objects().into_iter().filter(|(key, _)| keys::parse_part(key).is_some());
        let stored_bytes = parts.map(|(_, bytes)| bytes.len() as u64).sum();
        assert_eq!(self.owner.segments.report().usage.unwrap().stored_bytes, stored_bytes);
        stored_bytes
    }

    fn objects_with_expired_records(&self) -> usize {
        let objects = self.storage.store.objects();
        objects.values().filter(|bytes| bytes.windows(EXPIRED.len()).any(|window| window == EXPIRED)).count()
    }

    fn assert_whole(&mut self, mut engine: Engine) {
        assert!(read(&mut self.storage, &mut engine, &quiet_name(), self.quiet.len()) == self.quiet);
    }
}

#[test]
fn the_parts_stay_within_twice_the_live_bytes_and_no_byte_is_copied_twice() {
    let mut mixed = Mixed::new(VolumeSettings { spare_garbage_bytes: 5_000, ..VolumeSettings::default() });
    for _ in 0..30 {
        mixed.produce(7, 1_000);
        mixed.collect(0);
        assert!(mixed.stored_bytes() <= 2 * mixed.quiet.len() as u64 + 5_000);
    }
    assert!(mixed.owner.segments.report().usage.unwrap().copied_bytes <= mixed.quiet.len() as u64);
    let successor = mixed.storage.open().unwrap();
    mixed.assert_whole(successor);
}

#[test]
fn a_bloated_store_shrinks_beside_a_backup_and_a_standby() {
    let mut mixed = Mixed::bloated();
    let (_, _, standby) = fresh(VolumeSettings::default());
    warm_up(&mixed.storage, &standby);
    let mut part_reads = 0;
    let backup = exported(&mut Watched(mixed.storage.store.connect(), |request: &Request| {
        if matches!(request, Request::Get { key, .. } if keys::parse_part(key).is_some()) {
            part_reads += 1;
            if part_reads == 10 {
                mixed.storage.now = mixed.storage.store.now();
                mixed.collect(0);
            }
        }
    }));
    assert!(mixed.stored_bytes() <= 20_000);
    mixed.assert_whole(backup.unwrap());
    standby.find_owner(&mut *mixed.storage.store.connect()).unwrap();
    mixed.assert_whole(take_over_with(&mixed.storage, &standby, 99).unwrap().0);
}

#[test]
fn a_kill_at_any_moment_of_a_collection_loses_nothing() {
    for turns in (0..200).step_by(5) {
        let mut mixed = Mixed::bloated();
        mixed.owner.segments.begin_checkpoint(&[], Vec::new());
        for _ in 0..turns {
            mixed.owner.segments.poll_checkpoint();
            mixed.storage.pass_time();
        }
        mixed.owner = mixed.storage.open().unwrap();
        mixed.collect(0);
        assert!(mixed.stored_bytes() <= 20_000);
        let successor = mixed.storage.open().unwrap();
        mixed.assert_whole(successor);
    }
}

#[test]
fn a_little_garbage_leaves_parts_and_rounds_with_the_next_purge_of_any_owner() {
    let mut mixed = Mixed::new(VolumeSettings::default());
    mixed.produce(40, 1);
    checkpoint(&mut mixed.storage, &mut mixed.owner, &[]);
    mixed.owner = mixed.storage.open().unwrap();
    mixed.owner.journal.submit(vec![entry(1, 1, EXPIRED)]);
    write_rounds(&mut mixed.storage, &mut mixed.owner, 1);
    mixed.collect(HALF_A_DAY_MS - 1);
    assert_eq!(mixed.objects_with_expired_records(), 41);
    mixed.collect(HALF_A_DAY_MS);
    assert_eq!(mixed.objects_with_expired_records(), 0);
}

#[test]
fn a_purge_keeps_its_budget_and_the_next_one_goes_on() {
    let mut mixed = Mixed::new(VolumeSettings { purge_bytes_min: 1_500, ..VolumeSettings::default() });
    mixed.produce(40, 1);
    for (purges, kept) in [(0, 40), (1, 25), (2, 10), (3, 0)] {
        mixed.collect(purges * HALF_A_DAY_MS);
        assert_eq!(mixed.objects_with_expired_records(), kept);
    }
}

#[test]
fn a_lost_part_does_not_stop_the_collector_and_stays_noticed() {
    let mut mixed = Mixed::bloated();
    let lost = mixed.storage.store.objects().into_keys().find(|key| keys::parse_part(key).is_some()).unwrap();
    mixed.storage.store.lose(&lost);
    mixed.collect(HALF_A_DAY_MS);
    let tasks = mixed.owner.segments.report().tasks;
    assert_eq!(tasks.iter().find(|report| report.task == Task::GarbageCollection).unwrap().backlog, 0);
    assert!(mixed.storage.open().is_err_and(|error| error.to_string().contains(lost.as_str())));
}
