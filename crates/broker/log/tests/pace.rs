//! Checkpoints write bytes in proportion to those of clients, and producers slow down when checkpoints fall
//! behind.

use std::sync::atomic::Ordering::Relaxed;

use milepost_engine::MemoryDisk;
use milepost_log::{AppendError, AppendOrigin, LogKind, LogSet, LogSettings, PartitionConfig};
use milepost_model::Offset;

use crate::support::cleaning::{self, clean, content, put};
use crate::support::watched::open_watched;
use crate::support::*;

/// Gives the logs so many producers that a document has 240 kB.
fn add_large_state(set: &mut LogSet) {
    let id = create(set, 255, PartitionConfig::default());
    for producer in 0..3_000 {
        append(set, id, &numbered(producer, 0, 0, &[b""])).unwrap();
    }
    settle(set, now(1));
    set.request_checkpoint();
    settle(set, now(1));
}

#[test]
fn documents_take_at_most_half_as_many_bytes_as_the_journal() {
    let settings = LogSettings { checkpoint_journal_bytes: 10_000, ..LogSettings::default() };
    let (mut set, watch) = open_watched(&MemoryDisk::new(), settings);
    add_large_state(&mut set);
    // The requested checkpoint may have waited for a change.
    append(&mut set, partition(255), &batch(&[b""])).unwrap();
    settle(&mut set, now(1));
    watch.document_bytes.store(0, Relaxed);
    for _ in 0..300 {
        append(&mut set, partition(255), &batch(&[&[7; 10_000]])).unwrap();
        settle(&mut set, now(1));
    }
    let written_bytes = watch.document_bytes.load(Relaxed);
    assert!((1_000_000..=1_520_000).contains(&written_bytes), "{written_bytes} bytes for 3 MB");
}

#[test]
fn many_small_compactions_share_one_checkpoint() {
    let disk = MemoryDisk::new();
    let (mut set, watch) = open_watched(&disk, cleaning::settings());
    // Each pass has several groups of segments.
    let logs: Vec<_> = (0..30).map(|number| create(&mut set, number, cleaning::config())).collect();
    for id in &logs {
        for value in 0..21 {
            put(&mut set, *id, 1, "key", Some(&value.to_string()));
        }
    }
    add_large_state(&mut set);
    watch.checkpoints.store(0, Relaxed);

    clean(&mut set, 2);
    assert_eq!(watch.checkpoints.load(Relaxed), 0);
    assert!(set.next_deadline().is_some_and(|deadline| deadline <= now(2_000).monotonic));
    clean(&mut set, 2_000);
    assert_eq!(watch.checkpoints.load(Relaxed), 1);

    disk.crash();
    drop(set);
    let (mut set, _) = open(&disk);
    for id in logs {
        let values: Vec<_> = content(&mut set, id).into_iter().map(|(_, _, value)| value.unwrap()).collect();
        assert_eq!(values, ["19", "20"], "the last of the sealed segments, and the active one");
    }
}

#[test]
fn after_a_slow_checkpoint_only_a_requested_or_large_compaction_gets_the_next_one_at_once() {
    let cases = [(false, 1 << 20, [0, 1]), (true, 1 << 20, [1, 1]), (false, 400, [1, 1])];
    for (is_requested, checkpoint_journal_bytes, expected) in cases {
        let settings = LogSettings { checkpoint_journal_bytes, ..cleaning::settings() };
        let (mut set, watch) = open_watched(&MemoryDisk::new(), settings);
        let id = create(&mut set, 1, PartitionConfig { segment_bytes: 10_000, ..cleaning::config() });
        for value in 0..150 {
            put(&mut set, id, 1, "key", Some(&value.to_string()));
        }
        set.request_checkpoint();
        settle(&mut set, now(1));
        // This record leaves a round that no checkpoint covers.
        put(&mut set, id, 1, "key", Some("last"));
        set.request_checkpoint();
        set.poll(now(1));
        assert!(set.is_checkpointing());
        settle(&mut set, now(101));
        watch.checkpoints.store(0, Relaxed);

        if is_requested {
            set.request_cleaning(id, now(101));
        }
        let counts = [500, 501].map(|ms| {
            clean(&mut set, ms);
            watch.checkpoints.load(Relaxed).min(1)
        });
        assert_eq!(counts, expected);
    }
}

#[test]
fn producers_wait_and_are_then_refused_while_checkpoints_fail_but_commits_and_deletions_go_on() {
    let disk = MemoryDisk::new();
    let settings =
        LogSettings { checkpoint_journal_bytes: 5_000, max_journal_bytes: 20_000, ..LogSettings::default() };
    let (mut set, watch) = open_watched(&disk, settings);
    let [user, deleted] = [1, 2].map(|number| create(&mut set, number, PartitionConfig::default()));
    let internal = partition(3);
    set.create_partition(internal, "internal-0", LogKind::Internal, PartitionConfig::default()).unwrap();
    watch.checkpoints_fail.store(true, Relaxed);
    let step = |set: &mut LogSet, ms| {
        set.append(internal, &batch(&[b"commit"]), AppendOrigin::Coordinator, now(ms)).unwrap();
        let appended = set.append(user, &batch(&[&[7; 1_000]]), AppendOrigin::Client, now(ms));
        for _ in 0..3 {
            set.begin_round(now(ms));
            set.poll(now(ms));
        }
        let commits = set.log(internal).unwrap();
        assert_eq!(commits.high_watermark(), commits.log_end_offset());
        appended
    };

    for _ in 0..30 {
        step(&mut set, 1).unwrap();
    }
    let durable = set.log(user).unwrap().high_watermark();
    assert!((Offset(15)..Offset(20)).contains(&durable), "the others wait: {durable}");
    step(&mut set, 5_001).unwrap();
    assert_eq!(set.log(user).unwrap().high_watermark(), Offset(31));
    set.delete_partition(deleted);
    for second in 6..60 {
        assert!(matches!(step(&mut set, second * 1_000), Err(AppendError::CheckpointsBehind)));
    }
    assert!(!set.has_work(), "the deletion is durable");
    assert!(watch.checkpoints.load(Relaxed) < 10, "the pauses grow");

    watch.checkpoints_fail.store(false, Relaxed);
    settle(&mut set, now(80_000));
    step(&mut set, 80_000).unwrap();
    disk.crash();
    drop(set);
    assert_eq!(read_all(&mut open(&disk).0, user).len(), 32);
}
