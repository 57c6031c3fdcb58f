//! Events outlast the compaction of their records.

use milepost_history::Certainty::{self, Certain, Possible};
use milepost_history::{EventKind, Evidence, FormatError, History, Memory, Rank, Recorder, merge};
use milepost_model::Offset;

use crate::rig::{DAY_MS, MINUTE_MS, Rig, START, evidence, settings, stored_lines, told};

/// Returns whether the reading is worth storing.
fn read_into(rig: &mut Rig, memory: &mut Memory) -> bool {
    memory.take_reading(&rig.read_anew(rig.now), |_| true, rig.now)
}

fn remember(rig: &mut Rig, earlier: Option<&Memory>) -> Memory {
    let mut memory = earlier.cloned().unwrap_or_default();
    read_into(rig, &mut memory);
    Memory::decode(&memory.encode("cluster", rig.now), "cluster").unwrap()
}

fn history(rig: &mut Rig, earlier: &Memory) -> History {
    merge(vec![rig.read_anew(Evidence::PRESENT), earlier.earlier_log(|_| true)], Vec::new())
}

fn skips(rig: &mut Rig, earlier: &Memory) -> Vec<(Offset, Offset, Certainty)> {
    let history = history(rig, earlier);
    history.skips(rig.now).iter().map(|skip| (skip.offsets.start, skip.offsets.end, skip.evidence)).collect()
}

/// A tool has moved the group from 10 to 100, and the group has read on to 150.
fn rig_with_skip() -> Rig {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 10)]);
    let epoch = rig.leader_epoch.take();
    rig.commit("g", &[(0, 100)]);
    rig.leader_epoch = epoch;
    rig.consume("g", &[(0, 150)]);
    rig
}

#[test]
fn the_events_are_the_same_after_each_compaction() {
    let mut rig = rig_with_skip();
    let events = rig.history().events;
    let mut remembered = remember(&mut rig, None);
    assert_eq!(history(&mut rig, &remembered).events, events);

    for _ in 0..2 {
        rig.compact();
        assert_eq!(skips(&mut rig, &Memory::default()), []);
        assert_eq!(history(&mut rig, &remembered).events, events);
        assert_eq!(skips(&mut rig, &remembered), [(Offset(10), Offset(100), Certain)]);
        remembered = remember(&mut rig, Some(&remembered));
    }
}

#[test]
fn commits_that_nobody_has_read_make_a_skip_doubtful() {
    let mut rig = rig_with_skip();
    let remembered = remember(&mut rig, None);
    rig.commit("g", &[(0, 10)]);
    rig.consume("g", &[(0, 200)]);
    assert_eq!(skips(&mut rig, &remembered), []);

    rig.compact();
    assert_eq!(skips(&mut rig, &remembered), [(Offset(10), Offset(100), Possible)]);
}

#[test]
fn a_removal_keeps_its_offset_and_gets_a_later_return() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 10)]);
    rig.delete("g", &[0]);
    let remembered = remember(&mut rig, None);
    rig.compact();
    assert_eq!(history(&mut rig, &remembered).removed_offsets()[0].position.offset, Offset(10));

    rig.consume("g", &[(0, 90)]);
    rig.compact();
    assert_eq!(skips(&mut rig, &remembered), [(Offset(10), Offset(90), Possible)]);
}

#[test]
fn a_replaced_log_gets_no_events_of_the_earlier_one() {
    let remembered = remember(&mut rig_with_skip(), None);
    let mut rig = Rig::new();
    for offset in [20, 30, 40] {
        rig.consume("g", &[(0, offset)]);
    }
    assert_eq!(told(&history(&mut rig, &remembered)), [(EventKind::Start, vec![(0, None, Some(20))])]);
    assert_eq!(remember(&mut rig, Some(&remembered)), Memory::default());
}

#[test]
fn a_recorder_keeps_the_earlier_offset_that_a_new_reading_lacks() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 50)]);
    rig.follow();
    let recorded = rig.stored.clone();
    let recorder = std::mem::replace(&mut rig.recorder, Recorder::new(settings(2)));
    rig.consume("g", &[(0, 10)]);
    rig.compact();
    rig.consume("g", &[(0, 20)]);
    rig.delete("g", &[0]);
    let remembered = remember(&mut rig, None);

    rig.recorder = recorder;
    rig.stored = recorded;
    rig.follow();
    let sources = vec![evidence(Rank::Log, &rig.stored, Evidence::PRESENT), remembered.earlier_log(|_| true)];
    assert_eq!(told(&merge(sources, Vec::new()))[1], (EventKind::Rewind, vec![(0, Some(50), Some(10))]));
}

#[test]
fn mere_progress_is_stored_only_every_few_minutes() {
    let mut rig = rig_with_skip();
    let mut memory = remember(&mut rig, None);
    rig.consume("g", &[(0, 160)]);
    assert!(!read_into(&mut rig, &mut memory.clone()));
    rig.now = rig.now.plus_ms(5 * MINUTE_MS);
    assert!(read_into(&mut rig, &mut memory));
    rig.delete("g", &[0]);
    assert!(read_into(&mut rig, &mut memory));
}

#[test]
fn events_are_forgotten_after_ninety_days() {
    let mut rig = rig_with_skip();
    let remembered = remember(&mut rig, None);
    rig.compact();
    rig.now = rig.now.plus_ms(89 * DAY_MS);
    assert_ne!(remember(&mut rig, Some(&remembered)), Memory::default());
    rig.now = rig.now.plus_ms(DAY_MS);
    assert_eq!(remember(&mut rig, Some(&remembered)), Memory::default());
}

#[test]
fn cut_bytes_and_those_of_another_cluster_or_version_are_refused() {
    let mut bytes = remember(&mut rig_with_skip(), None).encode("cluster", START);
    for length in 1..bytes.len() {
        assert!(Memory::decode(&bytes[..length], "cluster").is_err(), "{length}");
    }
    assert!(matches!(Memory::decode(&bytes, "other"), Err(FormatError::OtherCluster { .. })));
    bytes[3] = 2;
    assert_eq!(Memory::decode(&bytes, "cluster"), Err(FormatError::Newer(2)));
}

#[test]
fn a_file_of_0_1_7_opens_with_its_events_and_its_subscription() {
    let mut rig = Rig::new();
    rig.subscribed = vec!["t", "quiet"];
    rig.consume("g", &[(0, 10)]);
    rig.delete("g", &[0]);
    rig.consume("g", &[(0, 50)]);
    let expected = rig.history();

    let stored = stored_lines(include_str!("fixtures/remembered.txt"));
    rig.compact();
    let history = history(&mut rig, &Memory::decode_events(&stored[0], "cluster").unwrap());
    assert_eq!(history.events, expected.events);
    assert_eq!(history.subscriptions_of("g")[0], expected.subscriptions_of("g")[0]);
}
