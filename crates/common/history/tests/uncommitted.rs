//! Partitions without an offset belong to the deletion, expiry or reset that lets their records be skipped.

use std::collections::BTreeMap;

use milepost_history::{History, TopicPartition};
use milepost_model::{Offset, PartitionIndex};

use crate::rig::{DAY_MS, MINUTE_MS, Rig};

/// Completes the history, as if each topic had two partitions whose logs start at 2.
fn completed(rig: &mut Rig) -> History {
    let mut history = rig.history();
    let mut partitions = BTreeMap::new();
    for topic in history.topics_of_causes() {
        let topic_partitions = [0, 1].map(|index| TopicPartition::new(&*topic, PartitionIndex(index)));
        partitions.insert(topic, topic_partitions.to_vec());
    }
    let found = history.uncommitted(&partitions);
    history.add_uncommitted(found.into_iter().map(|uncommitted| (uncommitted, Offset(2))));
    history
}

/// Returns the partitions that each event has gained.
fn assumed(rig: &mut Rig) -> Vec<String> {
    let mut told = Vec::new();
    for event in completed(rig).events {
        let moves = event.moves.iter().filter(|moved| moved.is_assumed);
        told.extend(moves.map(|moved| format!("{:?} {}", event.kind, moved.partition)));
    }
    told
}

fn skips(rig: &mut Rig) -> Vec<(i64, i64)> {
    let history = completed(rig);
    history.skips(rig.now).iter().map(|skip| (skip.offsets.start.0, skip.offsets.end.0)).collect()
}

fn stopped_group(topics: &[&'static str]) -> Rig {
    let mut rig = Rig::new();
    rig.subscribed = topics.to_vec();
    rig.consume("g", &[(0, 10)]);
    rig.wait(DAY_MS);
    rig
}

fn reset(rig: &mut Rig, offsets: &[(i32, i64)]) {
    let epoch = rig.leader_epoch.take();
    rig.commit("g", offsets);
    rig.leader_epoch = epoch;
    rig.wait(MINUTE_MS);
}

#[test]
fn a_deletion_has_the_whole_subscription() {
    let mut rig = stopped_group(&["t", "quiet"]);
    rig.delete("g", &[0]);
    assert_eq!(assumed(&mut rig), ["Deletion quiet:0", "Deletion quiet:1", "Deletion t:1"]);
}

#[test]
fn the_first_commit_after_an_expiry_is_a_skip_from_the_start_of_the_log() {
    let mut rig = stopped_group(&["t"]);
    rig.wait(6 * DAY_MS + MINUTE_MS);
    rig.delete("g", &[0]);
    rig.wait(DAY_MS);
    rig.consume("g", &[(0, 40), (1, 30)]);
    assert_eq!(assumed(&mut rig), ["Expiry t:1"]);
    assert_eq!(skips(&mut rig), [(10, 40), (2, 30)]);
}

#[test]
fn a_reset_that_sets_a_first_offset_skips_from_the_start_of_the_log() {
    let mut rig = stopped_group(&["t"]);
    reset(&mut rig, &[(0, 40), (1, 30)]);
    assert_eq!(skips(&mut rig), [(10, 40), (2, 30)]);
}

#[test]
fn a_rewind_gains_no_partition() {
    let mut rig = stopped_group(&["t", "quiet"]);
    reset(&mut rig, &[(0, 2), (1, 2)]);
    assert_eq!(assumed(&mut rig), [""; 0]);
}

#[test]
fn a_topic_that_the_group_has_dropped_or_gained_since_is_no_part_of_the_event() {
    let mut rig = stopped_group(&["t", "dropped"]);
    rig.delete("g", &[0]);
    rig.wait(DAY_MS);
    rig.subscribed = vec!["t", "gained"];
    rig.consume("g", &[(0, 40)]);
    assert_eq!(assumed(&mut rig), ["Deletion t:1"]);
}

#[test]
fn a_group_with_assign_gains_no_partition() {
    let mut rig = Rig::new();
    rig.commit("g", &[(0, 10)]);
    rig.wait(MINUTE_MS);
    rig.commit("g", &[(0, 20)]);
    rig.delete("g", &[0]);
    assert_eq!(assumed(&mut rig), [""; 0]);
}
