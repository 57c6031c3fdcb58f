//! A quiet file does not keep the removed files of its parts in the store.

use milepost_engine::conformance::{entry, name};
use milepost_engine::{FileName, Task};
use milepost_shared_store::{Lane, Request};

use super::losses::take_over_with;
use super::moving::{Watched, exported};
use super::refusing::Refusals;
use super::standbys::{checkpoint, fresh, read, warm_up, write_rounds};
use super::*;

const EXPIRED: &[u8] = b"expired!";
const HALF_A_DAY_MS: i64 = 43_200_000;

/// A standby keeps a copy of this file.
fn quiet_name() -> FileName {
    name("__quiet-0", "0.log")
}

/// An owner whose checkpoints each have 100 bytes of a quiet file, and a busy file that is removed
/// afterwards.
struct Mixed {
    storage: Clocked,
    owner: Engine,
    quiet: Vec<u8>,
}

impl Mixed {
    fn new(settings: VolumeSettings) -> Self {
        let settings = VolumeSettings { merged_bytes_max: 0, ..settings };
        let mut storage = Clocked::new(StoreFaults::default(), settings);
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

    /// An owner with a purge that is due at 30 s, must end by 60 s, and needs 20 checkpoints.
    fn with_long_purge() -> Self {
        let mut mixed = Self::new(VolumeSettings {
            garbage_ms: 60_000,
            recent_bytes_max: 1_600,
            ..VolumeSettings::default()
        });
        mixed.produce(40, 1);
        mixed.idle(0);
        mixed.idle(30_000);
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

    /// Writes a checkpoint, and returns how many bytes the owner has copied so far.
    fn collect_once(&mut self) -> u64 {
        checkpoint(&mut self.storage, &mut self.owner, &[]);
        self.owner.segments.report().usage.unwrap().copied_bytes
    }

    fn collector_failures(&self) -> u64 {
        let tasks = self.owner.segments.report().tasks;
        tasks.iter().find(|report| report.task == Task::GarbageCollection).unwrap().record.failures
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
fn an_idle_owner_ends_a_long_purge_in_time() {
    let mut mixed = Mixed::with_long_purge();
    mixed.collect_once();
    assert!(!mixed.owner.segments.is_behind_schedule());

    let mut wall_ms = 30_000;
    while mixed.objects_with_expired_records() > 0 {
        wall_ms += if mixed.owner.segments.is_behind_schedule() { 200 } else { 10_000 };
        assert!(wall_ms < 60_000);
        mixed.collect_once();
        mixed.idle(wall_ms);
    }
    mixed.idle(60_000);
    assert_eq!(mixed.collector_failures(), 0);
    let successor = mixed.storage.open().unwrap();
    mixed.assert_whole(successor);
}

#[test]
fn a_late_purge_leaves_pauses_for_backups() {
    let mut mixed = Mixed::with_long_purge();
    mixed.idle(59_000);
    for checkpoint in 1..=17 {
        mixed.collect_once();
        assert_eq!(mixed.owner.segments.is_behind_schedule(), checkpoint != 16, "{checkpoint}");
    }
}

#[test]
fn a_late_purge_is_reported_once() {
    let mut mixed = Mixed::with_long_purge();
    mixed.collect_once();
    for (wall_ms, failures) in [(59_999, 0), (60_000, 1), (89_999, 1)] {
        mixed.idle(wall_ms);
        assert_eq!(mixed.collector_failures(), failures);
    }
}

#[test]
fn a_lost_part_does_not_stop_the_collector_and_stays_noticed() {
    let mut mixed = Mixed::bloated();
    let lost = mixed.storage.store.objects().into_keys().find(|key| keys::parse_part(key).is_some()).unwrap();
    mixed.storage.store.lose(&lost);
    mixed.collect(HALF_A_DAY_MS);
    let tasks = mixed.owner.segments.report().tasks;
    let report = tasks.iter().find(|report| report.task == Task::GarbageCollection).unwrap();
    assert_eq!((report.backlog, report.record.failures), (0, 1));
    assert_eq!(report.record.last_error, Some(format!("the store lacks {lost}").into()));
    assert!(mixed.storage.open().is_err_and(|error| error.to_string().contains(lost.as_str())));
}

#[test]
fn a_store_that_fails_over_to_before_a_collection_keeps_its_parts_until_it_is_repaired() {
    for is_repaired in [false, true] {
        let mut mixed = Mixed::bloated();
        let earlier = mixed.storage.store.objects();
        assert!(mixed.collect_once() > 0);
        mixed.storage.store.break_connections();
        mixed.storage.store.go_back_to(earlier);
        for _ in 0..100 {
            mixed.owner.segments.take_downloaded();
            mixed.storage.pass_time();
        }
        if is_repaired {
            mixed.idle(0);
            mixed.collect(0);
            assert!(mixed.stored_bytes() <= 20_000);
        }
        let successor = mixed.storage.open().unwrap();
        mixed.assert_whole(successor);
    }
}

#[test]
fn deletions_of_parts_leave_room_in_their_lane() {
    let mut mixed = Mixed::new(VolumeSettings { part_bytes: 10, ..VolumeSettings::default() });
    mixed.produce(1, 1_000);
    mixed.collect_once();
    let mut other = mixed.storage.store.connect();
    other.begin_in(Lane::Cleanup, Request::List { prefix: keys::parts(), after: None });
    other.wait(3 * mixed.storage.faults.request_time);
    assert_eq!(other.take_ended().len(), 1);
}

#[test]
fn a_download_follows_the_extents_that_the_collector_moves() {
    let mut mixed = Mixed::new(VolumeSettings::default());
    let cold_name = name("cold-0", "0.log");
    let file = mixed.owner.segments.create(&cold_name).unwrap();
    let busy_name = name("busy-0", "0.log");
    for step in 0..30 {
        let busy = mixed.owner.segments.create(&busy_name).unwrap();
        mixed.owner.segments.write(busy, 0, EXPIRED).unwrap();
        mixed.owner.segments.write(file, step.into(), &[step]).unwrap();
        checkpoint(&mut mixed.storage, &mut mixed.owner, &[file, busy]);
    }
    mixed.storage.settings.spare_garbage_bytes = 0;
    mixed.owner = mixed.storage.open().unwrap();
    mixed.idle(0);

    let file = mixed.owner.segments.open(&cold_name, 30).unwrap();
    let mut found = [0; 30];
    assert!(mixed.owner.segments.read(file, 0, &mut found).is_err());
    assert!(mixed.collect_once() > 20);
    for _ in 0..100 {
        mixed.owner.segments.poll_checkpoint();
        mixed.storage.pass_time();
    }
    mixed.idle(0);
    mixed.owner.segments.read(file, 0, &mut found).unwrap();
    assert!(found.into_iter().eq(0..30));
}

#[test]
fn a_checkpoint_copies_and_reads_within_its_budget() {
    for (busy_records, copied_bytes) in [(20, 2_000), (500, 300)] {
        let mut mixed = Mixed::new(VolumeSettings { recent_bytes_max: 16_000, ..VolumeSettings::default() });
        mixed.produce(40, busy_records);
        mixed.idle(0);
        mixed.idle(HALF_A_DAY_MS);
        assert_eq!(mixed.collect_once(), copied_bytes);
    }
}

#[test]
fn a_checkpoint_of_a_long_journal_collects_nothing() {
    let mut mixed = Mixed::bloated();
    let large = entry(1, 1, &vec![0; 4 << 20]);
    for _ in 0..32 {
        mixed.owner.journal.submit(vec![large.clone()]);
        mixed.idle(0);
    }
    assert_eq!(mixed.collect_once(), 0);
    assert!(mixed.collect_once() > 0);
}

#[test]
fn a_refused_part_ends_one_collection_and_then_comes_last() {
    let mut mixed = Mixed::bloated();
    let refusals = Refusals::new(|_| false);
    let (_, _, standby) = fresh(mixed.storage.settings);
    let contender = Contender { node: "refused".to_owned(), about: Bytes::new(), attempt: 99 };
    mixed.owner = standby.take_over(&|| refusals.connect(&mixed.storage.store), &contender, None).unwrap().0;
    mixed.storage.now = mixed.storage.store.now();
    mixed.idle(0);
    refusals.set(|request| {
        let first = keys::part(keys::ObjectRef { volume: 1, count: 1 });
        matches!(request, Request::Get { key, .. } if *key == first)
    });
    mixed.idle(HALF_A_DAY_MS - 1);
    assert_eq!(mixed.collect_once(), 0);
    assert!(!mixed.owner.segments.is_behind_schedule());
    assert_eq!(mixed.collect_once(), 3_200);
    assert!(mixed.owner.segments.is_behind_schedule());
}

#[test]
fn a_new_owner_makes_up_for_a_missed_purge() {
    let mut mixed = Mixed::new(VolumeSettings::default());
    mixed.produce(3, 1);
    mixed.collect_once();
    mixed.owner = mixed.storage.open().unwrap();
    for (owned_ms, kept) in [(0, 3), (299_999, 3), (300_000, 0)] {
        mixed.collect(HALF_A_DAY_MS + owned_ms);
        assert_eq!(mixed.objects_with_expired_records(), kept);
    }
}

#[test]
fn a_purge_takes_the_oldest_part_although_others_are_emptier() {
    let mut mixed = Mixed::new(VolumeSettings { purge_bytes_min: 200, ..VolumeSettings::default() });
    mixed.produce(1, 1);
    mixed.produce(5, 10);
    mixed.collect(0);
    mixed.collect(HALF_A_DAY_MS);
    assert_eq!(mixed.stored_bytes(), 600 + 4 * 80);
}

#[test]
fn the_purges_of_an_idle_owner_open_no_volumes() {
    let mut mixed = Mixed::new(VolumeSettings::default());
    for purges in 0..5 {
        mixed.collect(purges * HALF_A_DAY_MS);
    }
    assert!(!mixed.storage.store.objects().contains_key(&keys::object(3, 0)));

    mixed.owner.journal.submit(vec![entry(1, 1, EXPIRED)]);
    write_rounds(&mut mixed.storage, &mut mixed.owner, 1);
    mixed.collect(5 * HALF_A_DAY_MS);
    assert_eq!(mixed.objects_with_expired_records(), 0);
}
