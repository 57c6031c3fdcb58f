//! Segments that are too old or too many are removed, the oldest first, and never one that must be kept.

use crate::support::{
    START_MS, append, batch, batch_at, create, now, numbered, open_with, read_all, settle, stop_cleanly,
    watched,
};
use milepost_engine::MemoryDisk;
use milepost_log::{CleanupPolicy, LogSet, LogSettings, PartitionConfig};
use milepost_model::{Budget, Now, Offset, TopicPartition};

const VALUE: &[u8] = &[b'x'; 100];

fn config() -> PartitionConfig {
    PartitionConfig {
        segment_bytes: 500,
        cleanup: CleanupPolicy::Delete,
        retention_ms: None,
        retention_bytes: None,
        ..PartitionConfig::default()
    }
}

fn settings() -> LogSettings {
    LogSettings { retention_check_interval_ms: 10, ..LogSettings::default() }
}

/// Ten records, one per second, with about two in each segment.
fn filled(disk: &MemoryDisk, config: PartitionConfig) -> (LogSet, TopicPartition) {
    let (mut set, _) = open_with(disk, settings());
    let id = create(&mut set, 1, config);
    for second in 0..10 {
        append(&mut set, id, &batch_at(START_MS + second * 1000, &[VALUE])).expect("appends");
        settle(&mut set, now(1));
    }
    (set, id)
}

fn check_at(set: &mut LogSet, ms: i64) {
    settle(set, now(ms));
    settle(set, now(ms));
}

fn start(set: &LogSet, id: TopicPartition) -> i64 {
    set.log(id).expect("is there").log_start_offset().0
}

#[test]
fn segments_are_removed_when_their_newest_record_is_too_old() {
    let disk = MemoryDisk::new();
    let (mut set, id) = filled(&disk, PartitionConfig { retention_ms: Some(5000), ..config() });
    check_at(&mut set, 5000);
    assert_eq!(start(&set, id), 0);
    check_at(&mut set, 8500);
    let first = start(&set, id);
    assert!((2..=4).contains(&first), "whole segments with records up to second 3 are removed: {first}");
    assert_eq!(read_all(&mut set, id).first().unwrap().0, first);
    // The last segment is removed too, and the log continues.
    check_at(&mut set, 60_000);
    assert_eq!(start(&set, id), 10);
    assert_eq!(set.log(id).unwrap().size_bytes(), 0);
    let appended = append(&mut set, id, &batch_at(START_MS + 60_000, &[VALUE])).unwrap();
    assert_eq!(appended.base_offset, Offset(10));
    check_at(&mut set, 60_001);
    stop_cleanly(set, now(60_002));
    let (mut set, _) = open_with(&disk, settings());
    assert_eq!((start(&set, id), read_all(&mut set, id).len()), (10, 1));
}

#[test]
fn segments_are_removed_while_the_rest_of_the_log_is_large_enough() {
    let (mut set, id) =
        filled(&MemoryDisk::new(), PartitionConfig { retention_bytes: Some(600), ..config() });
    let before = set.log(id).unwrap().size_bytes();
    assert!(before > 1500);
    check_at(&mut set, 100);
    let left = set.log(id).unwrap().size_bytes();
    assert!((600..=1100).contains(&left), "{left} bytes are left");
    assert!(start(&set, id) > 0);
    assert_eq!(read_all(&mut set, id).last().unwrap().0, 9);
}

#[test]
fn a_record_from_the_future_delays_the_removal_of_later_ones() {
    let (mut set, _) = open_with(&MemoryDisk::new(), settings());
    let config = PartitionConfig { retention_ms: Some(1000), segment_bytes: 200, ..config() };
    let id = create(&mut set, 1, config);
    for ms in [0, 3_000_000, 0, 0] {
        append(&mut set, id, &batch_at(START_MS + ms, &[VALUE])).unwrap();
        settle(&mut set, now(1));
    }
    check_at(&mut set, 60_000);
    assert_eq!(start(&set, id), 1);
}

#[test]
fn compacted_logs_and_logs_without_a_policy_lose_nothing_by_age() {
    for cleanup in [CleanupPolicy::Keep, CleanupPolicy::Compact] {
        let config = PartitionConfig { retention_ms: Some(1), retention_bytes: Some(1), cleanup, ..config() };
        let (mut set, id) = filled(&MemoryDisk::new(), config);
        check_at(&mut set, 100_000);
        assert_eq!((start(&set, id), read_all(&mut set, id).len()), (0, 10));
    }
}

#[test]
fn deleted_records_of_the_last_segment_free_their_space() {
    let (mut set, id) = filled(&MemoryDisk::new(), config());
    set.advance_log_start(id, Offset(10)).unwrap();
    settle(&mut set, now(2));
    assert!(set.log(id).unwrap().size_bytes() > 0, "the last segment is still there");
    check_at(&mut set, 100);
    assert_eq!((start(&set, id), set.log(id).unwrap().size_bytes()), (10, 0));
}

/// The same time with a wall clock that is ahead.
fn with_wall_ahead(at: Now, ms: i64) -> Now {
    Now { wall: at.wall.plus_ms(ms), ..at }
}

#[test]
fn a_wall_clock_that_jumps_ahead_deletes_nothing_until_it_is_steady() {
    const DAY_MS: i64 = 86_400_000;
    let settings = LogSettings::default();
    let (mut set, _) = open_with(&MemoryDisk::new(), settings.clone());
    let id = create(&mut set, 1, PartitionConfig { retention_ms: Some(7 * DAY_MS), ..config() });
    append(&mut set, id, &numbered(5, 0, 0, &[VALUE])).unwrap();
    settle(&mut set, now(1));
    let minutes = |count: i64| with_wall_ahead(now(count * 60_000), 8 * DAY_MS);
    // Longer than the intervals of all sweeps.
    for minute in 1..15 {
        settle(&mut set, minutes(minute));
        assert_eq!(start(&set, id), 0, "after {minute} minutes");
        let again = append(&mut set, id, &numbered(5, 0, 0, &[VALUE])).unwrap();
        assert!(again.duplicate, "the producer is forgotten after {minute} minutes");
    }
    // After a while the new time is trusted, because it may be the correct one.
    for minute in 15..30 {
        settle(&mut set, minutes(minute));
    }
    settle(&mut set, minutes(30));
    assert_eq!((start(&set, id), set.log(id).unwrap().active_producers().count()), (1, 0));
}

#[test]
fn each_poll_checks_some_logs() {
    let (mut set, _) = open_with(&MemoryDisk::new(), settings());
    let config = PartitionConfig { retention_ms: Some(1000), ..config() };
    let ids: Vec<_> = (0..200).map(|number| create(&mut set, number, config.clone())).collect();
    for id in ids.iter() {
        _ = append(&mut set, *id, &batch_at(START_MS, &[VALUE])).unwrap();
    }
    settle(&mut set, now(1));
    let at = now(60_000);
    let checked = |set: &LogSet| ids.iter().filter(|id| start(set, **id) == 1).count();
    let (mut polls, mut before) = (0, 0);
    while before < ids.len() {
        set.poll_within(at, &mut Budget::new(50));
        assert!(checked(&set) - before <= 50, "a poll checked {} logs", checked(&set) - before);
        assert!(set.is_due(at) || set.has_work() || checked(&set) == ids.len());
        before = checked(&set);
        set.begin_round(at);
        polls += 1;
    }
    assert!((5..20).contains(&polls), "{polls} polls");
}

#[test]
fn a_failed_removal_is_repeated_and_other_removals_do_not_hide_it() {
    use std::sync::atomic::Ordering::Relaxed;

    let (mut set, watch) = watched::open_watched(&MemoryDisk::new(), LogSettings::default());
    let ids = [1, 2].map(|number| create(&mut set, number, PartitionConfig::default()));
    for id in ids {
        append(&mut set, id, &batch(&[b"a"])).expect("appends");
    }
    settle(&mut set, now(1));
    settle(&mut set, now(2_000));
    let removal = |set: &LogSet| {
        let mut tasks = set.report().tasks.into_iter();
        tasks.find(|report| report.task == milepost_engine::Task::FileRemoval).expect("is reported")
    };

    watch.removals_fail.store(true, Relaxed);
    for id in ids {
        set.delete_partition(id);
    }
    settle(&mut set, now(2_000));
    settle(&mut set, now(12_000));
    let report = removal(&set);
    assert_eq!((report.backlog, report.record.successes, report.record.failures), (1, 0, 2));
    assert!(report.record.last_error.expect("has one").contains("topic1-0"));

    watch.removals_fail.store(false, Relaxed);
    settle(&mut set, now(22_000));
    assert_eq!((removal(&set).backlog, removal(&set).record.successes), (0, 1));
    create(&mut set, 1, PartitionConfig::default());
    assert_eq!(set.log(ids[0]).expect("is there").directory(), "topic1-0", "the folder is free again");
}
