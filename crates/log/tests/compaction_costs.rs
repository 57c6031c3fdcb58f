//! The cleaner under the load of many commits: what it reads, and what it waits for.

mod support;

use milepost_batch::{BatchBuilder, BatchOptions, Codec};
use milepost_log::{LogKind, LogSet, LogSettings, PartitionConfig};
use milepost_model::{Offset, TopicPartition};
use milepost_storage::{MemoryDisk, Pace};
use support::cleaning::{clean, compact_now, config, content, put, settings};
use support::*;

fn internal(set: &mut LogSet, number: u8) -> TopicPartition {
    let (id, config) = (partition(number), PartitionConfig { segment_bytes: 1 << 20, ..config() });
    set.create_partition(id, &format!("internal-{number}"), LogKind::Internal, config).expect("creates");
    settle(set, now(0));
    id
}

/// Logs with two records of one key, of which a cleaning is requested.
fn dirty_logs(set: &mut LogSet, count: u8) -> Vec<TopicPartition> {
    let dirty = |number| {
        let id = internal(set, number);
        for value in ["old", "new"] {
            put(set, id, 0, "key", Some(value));
        }
        set.request_cleaning(id, now(0));
        settle(set, now(0));
        id
    };
    (1..=count).map(dirty).collect()
}

#[test]
fn replaced_records_are_read_once_and_a_rare_key_between_them_is_kept() {
    let disk = MemoryDisk::new();
    let (mut set, _) = open_with(&disk, settings());
    let (id, value) = (internal(&mut set, 1), "x".repeat(1000));
    for offset in 0..4000 {
        let key = if offset == 1500 { "rare".to_owned() } else { format!("key{}", offset % 3) };
        put(&mut set, id, 0, &key, Some(&value));
    }
    let (log_bytes, before) = (set.log(id).unwrap().size_bytes(), disk.file_accesses().read_bytes);
    set.request_cleaning(id, now(0));
    settle(&mut set, now(0));
    while set.clean(now(0), 64 << 10) {}
    clean(&mut set, 0);
    let read_bytes = disk.file_accesses().read_bytes - before;
    assert!(read_bytes < log_bytes * 5 / 4, "{read_bytes} bytes were read of {log_bytes}");
    let kept: Vec<_> = content(&mut set, id).into_iter().map(|(offset, ..)| offset).collect();
    assert_eq!(kept, [1500, 3997, 3998, 3999]);
}

#[test]
fn a_step_opens_one_batch_whose_records_are_larger_than_its_budget() {
    const BATCHES: usize = 20;
    let disk = MemoryDisk::new();
    let (mut set, _) = open_with(&disk, settings());
    let (id, value) = (internal(&mut set, 1), vec![b'x'; 100_000]);
    for number in 0..BATCHES {
        let mut builder = BatchBuilder::new(BatchOptions { codec: Codec::Gzip, ..BatchOptions::default() });
        builder.append(now(0).wall, Some(format!("own{number}").as_bytes()), Some(&value), &[]).unwrap();
        builder.append(now(0).wall, Some(b"shared"), Some(b"v"), &[]).unwrap();
        append(&mut set, id, &builder.build(Offset::ZERO)).unwrap();
    }
    set.request_cleaning(id, now(1));
    settle(&mut set, now(1));
    assert!(set.log(id).unwrap().size_bytes() < 16 << 10, "one step reads all of them");
    let steps = (0..1_000).take_while(|_| set.clean(now(1), 16 << 10)).count();
    assert!(steps >= 2 * BATCHES, "{steps} steps to note the keys and to rewrite the batches");
    clean(&mut set, 1);
    let kept: Vec<_> = content(&mut set, id).into_iter().map(|(offset, ..)| offset).collect();
    assert_eq!(kept, (0..40).step_by(2).chain([39]).collect::<Vec<i64>>());
}

#[test]
fn the_passes_over_internal_logs_share_a_checkpoint() {
    let disk = MemoryDisk::new();
    let (mut set, _) = open_with(&disk, settings());
    let ids = dirty_logs(&mut set, 10);
    disk.set_pace(Pace::Held);
    // The first pass begins a checkpoint. The others end while that is written, and need one more.
    for _checkpoint in 0..2 {
        for _step in 0..200 {
            set.poll(now(0));
            set.clean(now(0), 300);
        }
        assert_eq!(content(&mut set, ids[9]).len(), 2, "no durable checkpoint names its new segment");
        disk.complete();
    }
    set.poll(now(0));
    set.clean(now(0), 300);
    for id in ids {
        assert_eq!((content(&mut set, id).len(), set.log(id).unwrap().is_cleaning_wanted()), (1, false));
    }
}

#[test]
fn an_idle_server_begins_the_checkpoint_of_a_pass_at_once() {
    let (mut set, _) = open_with(&MemoryDisk::new(), settings());
    let id = dirty_logs(&mut set, 1)[0];
    while set.clean(now(0), 300) {}
    assert!(set.is_due(now(0)));
    compact_now(&mut set, id, 0);
    assert!(!set.is_due(now(0)));
}

#[test]
fn new_segments_take_bounded_space_while_a_checkpoint_hangs() {
    let disk = MemoryDisk::new();
    let (mut set, _) = open_with(&disk, LogSettings { checkpoint_journal_bytes: 100, ..settings() });
    dirty_logs(&mut set, 30);
    disk.set_pace(Pace::Held);
    let before = disk.files_bytes();
    while set.clean(now(0), 300) {}
    let added = disk.files_bytes() - before;
    assert!((200..500).contains(&added), "{added} bytes");
}
