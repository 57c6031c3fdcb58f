//! Costs that must not grow with the number of partitions.

use crate::support;

use std::sync::Arc;

use crate::support::*;
use milepost_batch::BatchView;
use milepost_engine::{LocalEngine, LocalSettings, MemoryDisk, Operation, SimulatedFileSystem};
use milepost_log::{FirstBatch, IsolationLevel, LogKind, LogSet, LogSettings, PartitionConfig};
use milepost_model::{Budget, Offset, PartitionIndex, TopicId, TopicPartition};

fn id(number: i32) -> TopicPartition {
    TopicPartition { topic: TopicId([1; 16]), partition: PartitionIndex(number) }
}

/// Logs with this many partitions of one topic.
fn with_partitions(system: &SimulatedFileSystem, count: i32, settings: LogSettings) -> LogSet {
    let local = LocalSettings { open_files: None, journal_file_bytes: 1 << 20, ..LocalSettings::small() };
    let engine = LocalEngine::open(Arc::new(system.clone()), local).expect("opens");
    let (mut set, _) = LogSet::open(engine, settings, now(0)).expect("opens");
    for number in 0..count {
        let directory = format!("topic-{number}");
        set.create_partition(id(number), &directory, LogKind::User, PartitionConfig::default())
            .expect("creates");
    }
    set
}

#[test]
fn the_files_of_a_thousand_busy_partitions_are_opened_once() {
    let system = SimulatedFileSystem::new(1);
    let mut set = with_partitions(&system, 1000, LogSettings::default());
    let mut opens = Vec::new();
    for second in 1..=6 {
        for number in 0..1000 {
            append(&mut set, id(number), &batch(&[b"a"])).expect("appends");
        }
        settle(&mut set, now(second * 1100));
        opens.push(system.count(Operation::Open));
    }
    // The batches of the first second are written with those of the second one.
    assert!(opens[1] >= 1000, "{opens:?}");
    assert!(opens[5] - opens[1] < 20, "{opens:?}: only files of the journal are opened later");
}

fn segment_files(system: &SimulatedFileSystem) -> usize {
    system.files().keys().filter(|path| path.starts_with("topic-")).count()
}

/// While the files of a deleted topic are removed, the cleaner works on other logs.
#[test]
fn each_poll_removes_some_files_of_a_deleted_topic() {
    const PARTITIONS: i32 = 300;
    let system = SimulatedFileSystem::new(1);
    let mut set = with_partitions(&system, PARTITIONS, support::cleaning::settings());
    let compacted = create(&mut set, 9, support::cleaning::config());
    (0..20).for_each(|number| _ = support::cleaning::put(&mut set, compacted, number, "key", Some("value")));
    for number in 0..PARTITIONS {
        append(&mut set, id(number), &batch(&[b"a"])).expect("appends");
    }
    settle(&mut set, now(1000));
    settle(&mut set, now(2000));
    let mut files = segment_files(&system);
    assert_eq!(files, 300);
    (0..PARTITIONS).for_each(|number| set.delete_partition(id(number)));
    set.begin_round(now(2000));
    let mut polls = 0;
    while files > 0 {
        set.poll(now(2000));
        let left = segment_files(&system);
        assert!(left < files && files - left <= 100, "a poll removed {} files", files - left);
        assert_eq!(set.is_due(now(2000)), left > 0);
        if polls == 0 {
            assert!(set.clean(now(2000), 300), "the cleaner waits for the removal of files");
        }
        files = left;
        polls += 1;
    }
    assert!(polls > 2);
    set.create_partition(id(500), "topic-7", LogKind::User, PartitionConfig::default()).expect("creates");
    assert_eq!(set.log(id(500)).expect("is there").directory(), "topic-7", "the folder is free again");
}

#[test]
fn each_poll_writes_the_waiting_batches_of_some_partitions() {
    const PARTITIONS: i32 = 300;
    let system = SimulatedFileSystem::new(1);
    let mut set = with_partitions(&system, PARTITIONS, LogSettings::default());
    settle(&mut set, now(1));
    for number in 0..PARTITIONS {
        append(&mut set, id(number), &batch(&[b"a"])).expect("appends");
    }
    settle(&mut set, now(1));
    assert_eq!(segment_files(&system), 0);
    let late = now(1001);
    let (mut polls, mut files) = (0, 0);
    while set.is_due(late) {
        set.poll(late);
        let written = segment_files(&system) - files;
        assert!((1..=100).contains(&written), "a poll wrote {written} files");
        files += written;
        polls += 1;
    }
    assert!(polls > 2);
    assert_eq!((files, set.next_deadline()), (300, None));
}

/// The limit is twice the setting, and one round.
#[test]
fn the_memory_of_waiting_batches_is_limited() {
    let system = SimulatedFileSystem::new(1);
    let settings =
        LogSettings { max_unwritten_bytes: 20_000, max_round_bytes: 60_000, ..LogSettings::default() };
    let mut set = with_partitions(&system, 300, settings);
    settle(&mut set, now(1));
    for _ in 0..3 {
        for number in 0..300 {
            append(&mut set, id(number), &batch(&[&[1; 300]])).expect("appends");
        }
        while set.has_work() {
            set.begin_round(now(2));
            assert!(set.unwritten_bytes() <= 100_000, "{} bytes wait", set.unwritten_bytes());
            set.poll_within(now(2), &mut Budget::new(20));
        }
    }
}

#[test]
fn producers_to_many_partitions_wait_for_their_files_and_internal_logs_do_not() {
    let system = SimulatedFileSystem::new(1);
    let settings = LogSettings { max_unwritten_bytes: 20_000, ..LogSettings::default() };
    let mut set = with_partitions(&system, 1_000, settings);
    let (user, internal) = (id(0), id(1_000));
    set.create_partition(internal, "internal-0", LogKind::Internal, PartitionConfig::default())
        .expect("creates");
    settle(&mut set, now(1));
    for number in 0..1_000 {
        append(&mut set, id(number), &batch(&[&[1; 300]])).expect("appends");
    }
    assert!(set.begin_round(now(2)));
    assert_eq!(segment_files(&system), 64);
    set.poll(now(2));

    append(&mut set, user, &batch(&[b"later"])).expect("appends");
    assert!(!set.is_round_due(now(2)) && !set.begin_round(now(2)));
    assert!(set.can_begin_round(), "a stop must wait for it");
    append(&mut set, internal, &batch(&[b"commit"])).expect("appends");
    assert!(set.begin_round(now(2)));
    set.poll(now(2));
    let ends = |set: &LogSet| [user, internal].map(|id| set.log(id).expect("exists").high_watermark().0);
    assert_eq!(ends(&set), [1, 1]);

    while !set.begin_round(now(2)) {
        assert!(set.is_due(now(2)), "the driver would go to sleep");
        set.poll(now(2));
    }
    set.poll(now(2));
    assert_eq!(ends(&set), [2, 1]);
}

#[test]
fn producers_do_not_wait_for_the_next_retry_when_a_full_disk_has_room_again() {
    let system = SimulatedFileSystem::new(1);
    let settings = LogSettings { max_unwritten_bytes: 20_000, ..LogSettings::default() };
    let mut set = with_partitions(&system, 1_000, settings);
    settle(&mut set, now(1));
    for number in 0..1_000 {
        append(&mut set, id(number), &batch(&[&[1; 300]])).expect("appends");
    }
    assert!(set.begin_round(now(2)));
    system.set_capacity(Some(0));
    set.poll(now(2));
    assert!(!set.is_due(now(2)), "the next attempt has to wait");

    system.set_capacity(None);
    set.poll_within(now(3), &mut Budget::new(0));
    append(&mut set, id(0), &batch(&[b"later"])).expect("appends");
    assert!(set.begin_round(now(3)));
    assert!(set.is_behind_with_segments());
    assert!(set.next_deadline() <= Some(now(3).monotonic), "users would wait for a second");
}

#[test]
fn each_step_of_the_cleaner_looks_at_some_logs() {
    let disk = MemoryDisk::new();
    // The cleaner reads everything from files.
    let settings =
        LogSettings { max_unwritten_bytes: 0, max_recent_bytes: 0, ..support::cleaning::settings() };
    let (mut set, _) = open_with(&disk, settings);
    for number in 0..1500 {
        let directory = format!("topic-{number}");
        let config = support::cleaning::config();
        set.create_partition(id(number), &directory, LogKind::User, config).expect("creates");
    }
    settle(&mut set, now(1));
    let dirty = id(1499);
    (0..20).for_each(|_| _ = support::cleaning::put(&mut set, dirty, 2, "key", Some("value")));
    settle(&mut set, now(2000));
    let reads = || disk.file_accesses().reads;
    let before = reads();
    assert!(set.clean(now(2000), 300), "the search goes on");
    assert_eq!(reads(), before);
    assert!(set.clean(now(2000), 300));
    assert!(reads() > before, "the last log is being cleaned");
    // Time passes, because a small compaction waits for the checkpoint of so many logs.
    for step in 0..100 {
        set.clean(now(2000 + step * 100), 300);
        settle(&mut set, now(2000 + step * 100));
    }
    assert!(support::cleaning::content(&mut set, dirty).len() < 10);
}

#[test]
fn restarts_without_writes_do_not_pile_up_journal_files() {
    let system = SimulatedFileSystem::new(1);
    stop_cleanly(with_partitions(&system, 1, LogSettings::default()), now(0));
    for _ in 0..5 {
        let set = with_partitions(&system, 0, LogSettings::default());
        assert!(set.log(id(0)).is_some());
        assert_eq!(system.files().keys().filter(|path| path.ends_with(".journal")).count(), 1);
        stop_cleanly(set, now(0));
    }
}

#[test]
fn the_indexes_of_an_active_segment_stay_small_and_still_find_every_batch() {
    const BATCHES: i64 = 5_000;
    let disk = MemoryDisk::new();
    let (mut set, _) = open(&disk);
    let id = create(&mut set, 1, PartitionConfig { index_interval_bytes: 1, ..PartitionConfig::default() });
    for number in 0..BATCHES {
        append(&mut set, id, &batch_at(START_MS + number, &[b"a"])).expect("appends");
        if number % 100 == 99 {
            settle(&mut set, now(1));
        }
    }
    assert!((1..=4_000).contains(&set.segments_bytes()), "{} bytes", set.segments_bytes());

    for offset in (0..BATCHES).rev() {
        let before = disk.file_accesses().reads;
        let read = set.read(id, Offset(offset), 1, FirstBatch::AlwaysWhole, IsolationLevel::ReadUncommitted);
        assert_eq!(
            BatchView::parse(&read.expect("reads")).expect("is whole").0.base_offset(),
            Offset(offset)
        );
        assert!(disk.file_accesses().reads - before <= 10, "offset {offset}");
    }
    set.delete_partition(id);
    settle(&mut set, now(1));
    assert_eq!(set.segments_bytes(), 0);
}
