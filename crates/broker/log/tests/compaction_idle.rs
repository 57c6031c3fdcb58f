//! Passes over an internal log skip its idle part, and keep the same records as passes that read everything.

use std::collections::BTreeSet;

use crate::support::cleaning::{batches, clean, compact_now, config, content, put, settings};
use crate::support::rng::Rng;
use crate::support::{now, open_with, partition, settle};
use milepost_batch::{BatchBuilder, BatchOptions, BatchView, Marker};
use milepost_engine::MemoryDisk;
use milepost_log::{AppendOrigin, LogKind, LogSet, MarkerEpoch, PartitionConfig};
use milepost_model::{Offset, ProducerEpoch, ProducerId, ProducerIdentity, TopicPartition, TransactionEnd};

const IDLE_KEYS: u64 = 30;
const IDLE_VALUE_BYTES: usize = 500;
/// A record that is this much later begins a new segment, and a pass over the earlier ones.
const PAUSE_MS: i64 = 100;

fn log_with_idle_keys(set: &mut LogSet, kind: LogKind, segment_bytes: u64) -> TopicPartition {
    let config = PartitionConfig {
        segment_bytes,
        segment_ms: PAUSE_MS - 1,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 3 * PAUSE_MS,
        ..config()
    };
    let id = partition(kind as u8 + 1);
    set.create_partition(id, &format!("{kind:?}"), kind, config).expect("creates");
    for number in 0..IDLE_KEYS {
        put(set, id, 0, &format!("idle{number}"), Some(&"x".repeat(IDLE_VALUE_BYTES)));
    }
    id
}

fn pass(set: &mut LogSet, id: TopicPartition, number: i64) {
    put(set, id, number * PAUSE_MS, "busy", Some("x"));
    clean(set, number * PAUSE_MS);
}

#[test]
fn idle_records_are_read_again_only_when_another_key_appears() {
    let disk = MemoryDisk::new();
    let (mut set, _) = open_with(&disk, settings());
    let id = log_with_idle_keys(&mut set, LogKind::Internal, 1 << 20);
    // The first pass may find the records in memory, where its reads are not counted.
    pass(&mut set, id, 1);
    let is_full_pass = |number: &i64| {
        let before = disk.file_accesses().read_bytes;
        pass(&mut set, id, *number);
        if *number == 5 {
            put(&mut set, id, 5 * PAUSE_MS, "idle7", Some("new"));
        }
        disk.file_accesses().read_bytes - before > IDLE_KEYS * IDLE_VALUE_BYTES as u64 / 2
    };
    assert_eq!(Vec::from_iter((2..10).filter(is_full_pass)), [2, 6]);
}

#[test]
fn a_tombstone_leaves_the_idle_part_after_ten_minutes_or_on_request() {
    let ends: [fn(&mut LogSet, TopicPartition); 2] =
        [|set, id| pass(set, id, 6_002), |set, id| compact_now(set, id, 10 * PAUSE_MS)];
    for end in ends {
        let (mut set, _) = open_with(&MemoryDisk::new(), settings());
        let id = log_with_idle_keys(&mut set, LogKind::Internal, 1 << 20);
        put(&mut set, id, 0, "idle0", None);
        let has_tombstone = |set: &mut LogSet| content(set, id).iter().any(|(.., value)| value.is_none());
        (1..10).for_each(|number| pass(&mut set, id, number));
        assert!(has_tombstone(&mut set));
        end(&mut set, id);
        assert!(!has_tombstone(&mut set));
    }
}

#[test]
fn new_records_do_not_take_the_place_of_an_idle_part_that_became_empty() {
    let (mut set, _) = open_with(&MemoryDisk::new(), settings());
    let id = log_with_idle_keys(&mut set, LogKind::Internal, 1 << 20);
    for number in 1..5 {
        for key in 0..IDLE_KEYS {
            put(&mut set, id, number * PAUSE_MS, &format!("idle{key}"), Some("new"));
        }
        clean(&mut set, number * PAUSE_MS);
        assert_eq!(content(&mut set, id).len() as u64, 2 * IDLE_KEYS, "the last segment and a compacted one");
    }
}

/// Appends the same random batch or marker to both logs.
fn append(set: &mut LogSet, ids: [TopicPartition; 2], at_ms: i64, rng: &mut Rng) {
    let producer = ProducerIdentity { id: ProducerId(i64::from(rng.chance(2))), epoch: ProducerEpoch(0) };
    if rng.chance(3) {
        let end = if rng.chance(3) { TransactionEnd::Abort } else { TransactionEnd::Commit };
        for id in ids {
            let marker = Marker { end, coordinator_epoch: 1 };
            set.append_marker(id, producer, marker, MarkerEpoch::AtLeastKnown, now(at_ms)).expect("appends");
        }
    } else {
        let key = if rng.chance(12) {
            format!("idle{}", rng.next() % IDLE_KEYS)
        } else {
            format!("busy{}", rng.below(2))
        };
        let mut builder = BatchBuilder::new(BatchOptions::coordinator(rng.chance(2).then_some(producer)));
        builder
            .append(now(at_ms).wall, Some(key.as_bytes()), (!rng.chance(5)).then_some(b"x"), &[])
            .expect("fits");
        let batch = builder.build(Offset::ZERO);
        for id in ids {
            set.append(id, &batch, AppendOrigin::Coordinator, now(at_ms)).expect("appends");
        }
    }
    settle(set, now(at_ms));
}

/// The offsets of records with values, and those of tombstones and markers.
fn offsets(set: &mut LogSet, id: TopicPartition) -> [BTreeSet<Offset>; 2] {
    let mut offsets = [BTreeSet::new(), BTreeSet::new()];
    for batch in batches(set, id) {
        let (batch, _) = BatchView::parse(&batch).expect("whole");
        for record in &batch.records().expect("opens") {
            let record = record.expect("reads");
            offsets[usize::from(batch.is_control() || record.value.is_none())].insert(record.offset);
        }
    }
    offsets
}

#[test]
fn skipping_keeps_the_same_values_and_removes_no_tombstone_or_marker_sooner() {
    let mut kept_longer = 0;
    for seed in 0..40 {
        let ((mut set, _), mut rng) = (open_with(&MemoryDisk::new(), settings()), Rng::new(seed));
        let segment_bytes = if seed % 2 == 0 { 2_000 } else { 1 << 20 };
        let ids =
            [LogKind::Internal, LogKind::User].map(|kind| log_with_idle_keys(&mut set, kind, segment_bytes));
        for at_ms in (1..80).map(|number| number * PAUSE_MS) {
            (0..=rng.below(5)).for_each(|_| append(&mut set, ids, at_ms, &mut rng));
            for _ in ids.iter() {
                clean(&mut set, at_ms);
            }
            let [[values, others], [all_values, needed]] = ids.map(|id| offsets(&mut set, id));
            assert_eq!(values, all_values, "seed {seed} at {at_ms} ms");
            assert!(others.is_superset(&needed), "seed {seed} at {at_ms} ms: {others:?}, {needed:?}");
            kept_longer += usize::from(others != needed);
        }
    }
    assert!(kept_longer > 100, "few passes have skipped anything: {kept_longer}");
}
