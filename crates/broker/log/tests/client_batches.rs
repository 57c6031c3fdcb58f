//! Checks of clients' batches that run before the append.

use crate::support::{START_MS, batch_at, compressed, create, now, open};
use milepost_batch::{BatchView, Codec, Compression, InvalidBatch, RecordsSummary, TimestampType};
use milepost_engine::MemoryDisk;
use milepost_log::{AppendError, BatchCheck, CleanupPolicy, LogKind, LogSet, PartitionConfig};
use milepost_model::{Timestamp, TopicPartition};

fn check(set: &LogSet, id: TopicPartition, batch: &[u8]) -> BatchCheck {
    let (batch, _) = BatchView::parse(batch).unwrap();
    set.log(id).unwrap().batch_rules(Timestamp(START_MS)).check(&batch)
}

/// A damaged copy of `good` with the same checksum field. Only a check of the copy notices the damage.
fn twin(good: &[u8]) -> Vec<u8> {
    let mut twin = good.to_vec();
    *twin.last_mut().unwrap() ^= 1;
    twin
}

#[test]
fn an_append_never_opens_a_batch_that_must_be_checked_before() {
    let (mut set, _) = open(&MemoryDisk::new());
    let id = create(&mut set, 1, PartitionConfig::default());
    let (one, other) = (compressed(START_MS, &[b"one"]), compressed(START_MS, &[b"another"]));
    let earlier = || Some(check(&set, id, &twin(&one)));
    let (first, second) = (earlier(), earlier());
    let refused = set.append_checked(id, &one, first, now(1));
    assert!(matches!(refused, Err(AppendError::Invalid(InvalidBatch::Crc))), "{refused:?}");
    for check in [None, second] {
        let refused = set.append_checked(id, &other, check, now(1));
        assert!(matches!(refused, Err(AppendError::Unopened)), "{refused:?}");
    }
    assert!(set.append_checked(id, &batch_at(START_MS, &[b"not compressed"]), None, now(1)).is_ok());
}

#[test]
fn a_check_with_outdated_rules_is_refused() {
    let (mut set, _) = open(&MemoryDisk::new());
    let id = create(&mut set, 1, PartitionConfig::default());
    let batch = compressed(START_MS, &[b"one"]);
    let earlier = check(&set, id, &batch);
    let config = PartitionConfig { cleanup: CleanupPolicy::Compact, ..PartitionConfig::default() };
    set.configure(id, LogKind::User, config);
    let refused = set.append_checked(id, &batch, Some(earlier), now(1));
    assert!(matches!(refused, Err(AppendError::Unopened)), "{refused:?}");
    let again = check(&set, id, &batch);
    assert!(set.append_checked(id, &batch, Some(again), now(1)).is_ok());
}

#[test]
fn a_short_check_ends_with_its_budget() {
    const BUDGET_NS: usize = 200_000;
    let (mut set, _) = open(&MemoryDisk::new());
    let id = create(&mut set, 1, PartitionConfig::default());
    let rules = set.log(id).unwrap().batch_rules(Timestamp(START_MS));
    // When compressed, `dense` looks small, and `large` does not.
    let small = compressed(START_MS, &[b"s"]);
    let (dense, large) = (vec![b'l'; BUDGET_NS], noise(BUDGET_NS));
    let (dense, large) = (compressed(START_MS, &[&dense]), compressed(START_MS, &[&large]));
    let mut budget_ns = BUDGET_NS;
    let mut check = |batch: &[u8]| {
        let (batch, _) = BatchView::parse(batch).unwrap();
        (rules.check_if_short(&batch, &mut budget_ns).is_some(), budget_ns)
    };
    let (is_checked, rest_ns) = check(&small);
    assert!(is_checked && (BUDGET_NS / 2..BUDGET_NS - 1_000).contains(&rest_ns), "{rest_ns} ns are left");
    assert_eq!(check(&large), (false, rest_ns), "the batch was not opened, so the budget is left for others");
    // A thousand attempts at such batches would take as long as opening them.
    let (is_checked, rest_ns) = check(&dense);
    assert!(!is_checked && rest_ns < 10, "{rest_ns} ns are left");
    assert_eq!(check(&small), (false, rest_ns));
}

/// Bytes that cannot be compressed.
fn noise(length: usize) -> Vec<u8> {
    let mut seed = 1_u64;
    let next = |_| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 56) as u8
    };
    (0..length).map(next).collect()
}

#[test]
fn a_batch_that_was_recompressed_before_its_append_gets_the_time_of_the_append() {
    let (mut set, _) = open(&MemoryDisk::new());
    let config = PartitionConfig {
        timestamp_type: TimestampType::LogAppendTime,
        compression: Some(Codec::Zstd.into()),
        ..PartitionConfig::default()
    };
    let id = create(&mut set, 1, config);
    let batch = compressed(START_MS, &[b"one"]);
    let earlier = check(&set, id, &batch);
    let appended = set.append_checked(id, &batch, Some(earlier), now(50)).unwrap();
    assert_eq!(appended.log_append_time, Some(Timestamp(START_MS + 50)));
}

#[test]
fn a_summary_replaces_a_check_unless_the_topic_wants_another_codec() {
    let (mut set, _) = open(&MemoryDisk::new());
    let id = create(&mut set, 1, PartitionConfig::default());
    let batch = compressed(START_MS, &[b"one"]);
    let (view, _) = BatchView::parse(&batch).unwrap();
    let summary = RecordsSummary::within_budget(&view, &mut 1_000_000).unwrap();
    let check = |set: &LogSet| {
        set.log(id).unwrap().batch_rules(Timestamp(START_MS)).check_summarized(&view, &summary)
    };
    let checked = check(&set);
    assert!(set.append_checked(id, &batch, checked, now(1)).is_ok());
    let compression = Some(Compression { codec: Codec::None, level: None });
    set.configure(id, LogKind::User, PartitionConfig { compression, ..PartitionConfig::default() });
    assert!(check(&set).is_none());
}
