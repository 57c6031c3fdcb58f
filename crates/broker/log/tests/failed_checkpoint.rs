//! A checkpoint that fails changes nothing, and is repeated with the same files.

use std::sync::atomic::Ordering;

use crate::support::watched::open_watched;
use crate::support::*;
use milepost_engine::MemoryDisk;
use milepost_log::{CHECKPOINT_RETRY_MS, LogSettings, PartitionConfig};

#[test]
fn a_failed_checkpoint_is_repeated_later_and_loses_nothing() {
    let disk = MemoryDisk::new();
    let (mut set, watch) = open_watched(&disk, LogSettings::default());
    watch.checkpoints_fail.store(true, Ordering::Relaxed);
    let id = partition(1);
    set.create_partition(id, "topic1-0", milepost_log::LogKind::User, PartitionConfig::default())
        .expect("creates");
    append(&mut set, id, &batch(&[b"a"])).expect("appends");
    set.begin_round(now(1));
    set.request_checkpoint();
    set.poll(now(1));
    assert!(set.is_checkpointing());
    assert_eq!(set.poll(now(2)).ended, None);
    assert!(!set.is_checkpointing(), "the checkpoint is not repeated at once");

    watch.checkpoints_fail.store(false, Ordering::Relaxed);
    let later = now(2 + i64::try_from(CHECKPOINT_RETRY_MS).expect("small"));
    set.poll(later);
    set.poll(later);
    disk.crash();
    drop(set);
    let (mut set, report) = open(&disk);
    assert_eq!(report.rounds_replayed, 0, "the second attempt succeeded");
    assert_eq!(read_all(&mut set, id), [(0, b"a".to_vec())]);
}

#[test]
fn a_failed_checkpoint_is_repeated_although_no_client_writes() {
    let (mut set, watch) = open_watched(&MemoryDisk::new(), LogSettings::default());
    let mut minutes = (1..).map(|minute| now(minute * 60_000));
    let mut checkpoints_after_five_minutes = || {
        for time in minutes.by_ref().take(5) {
            set.poll(time);
            set.poll(time);
        }
        watch.checkpoints.swap(0, Ordering::Relaxed)
    };

    watch.wants_checkpoint.store(true, Ordering::Relaxed);
    watch.checkpoints_fail.store(true, Ordering::Relaxed);
    assert!(checkpoints_after_five_minutes() > 1);

    watch.checkpoints_fail.store(false, Ordering::Relaxed);
    assert_eq!(checkpoints_after_five_minutes(), 1);
}

#[test]
fn a_store_that_is_behind_its_schedule_gets_its_checkpoint_sooner() {
    for (is_behind, delay_ms) in [(false, 10_000), (true, 50)] {
        let (mut set, watch) = open_watched(&MemoryDisk::new(), LogSettings::default());
        watch.wants_checkpoint.store(true, Ordering::Relaxed);
        watch.is_behind_schedule.store(is_behind, Ordering::Relaxed);
        for (time_ms, checkpoints) in [(0, 0), (delay_ms - 1, 0), (delay_ms, 1)] {
            set.poll(now(time_ms));
            set.poll(now(time_ms));
            assert_eq!(watch.checkpoints.load(Ordering::Relaxed), checkpoints);
        }
    }
}
