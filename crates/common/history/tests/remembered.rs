//! Events outlast the compaction of their records.

use milepost_history::Certainty::{self, Certain, Possible};
use milepost_history::{EventKind, FormatError, History, Query, Reader, Recorder, Remembered};
use milepost_model::Offset;

use crate::rig::{DAY_MS, MINUTE_MS, Rig, SOURCE, settings, stored_lines, told};

/// Reads the log from its start, as a command does.
fn read_anew(rig: &mut Rig, earlier: Option<&Remembered>) -> Reader {
    rig.recorder = Recorder::new(settings(1));
    rig.stored.clear();
    rig.follow();
    let mut reader = Reader::new(Query::default());
    for chunk in &rig.stored {
        reader.take(&chunk.bytes).unwrap();
    }
    if let Some(earlier) = earlier {
        reader.add_remembered(earlier);
    }
    reader
}

fn remember(rig: &mut Rig, earlier: Option<&Remembered>) -> Remembered {
    let reader = read_anew(rig, earlier);
    let remembered = reader.into_remembered(SOURCE, rig.recorder.next_offset(SOURCE), rig.now);
    Remembered::decode(&remembered.encode("cluster"), "cluster").unwrap()
}

fn history(rig: &mut Rig, earlier: &Remembered) -> History {
    read_anew(rig, Some(earlier)).finish()
}

fn skips(rig: &mut Rig, earlier: &Remembered) -> Vec<(Offset, Offset, Certainty)> {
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
        assert!(read_anew(&mut rig, None).finish().skips(rig.now).is_empty());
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
    assert!(remember(&mut rig, Some(&remembered)).is_empty());
}

#[test]
fn a_recorder_keeps_the_earlier_offset_that_a_new_reading_lacks() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 50)]);
    let recorded = rig.history();
    let recorder = std::mem::replace(&mut rig.recorder, Recorder::new(settings(2)));
    rig.consume("g", &[(0, 10)]);
    rig.compact();
    rig.consume("g", &[(0, 20)]);
    rig.delete("g", &[0]);
    let remembered = remember(&mut rig, None);

    rig.recorder = recorder;
    rig.stored.clear();
    rig.follow();
    let mut reader = Reader::new(Query::default());
    reader.take_event(recorded.events[0].clone());
    for chunk in &rig.stored {
        reader.take(&chunk.bytes).unwrap();
    }
    reader.add_remembered(&remembered);
    assert_eq!(told(&reader.finish())[1], (EventKind::Rewind, vec![(0, Some(50), Some(10))]));
}

#[test]
fn mere_progress_is_stored_only_every_few_minutes() {
    let mut rig = rig_with_skip();
    let first = remember(&mut rig, None);
    rig.consume("g", &[(0, 160)]);
    assert!(!remember(&mut rig, Some(&first)).supersedes(&first));
    rig.now = rig.now.plus_ms(5 * MINUTE_MS);
    let later = remember(&mut rig, Some(&first));
    assert!(later.supersedes(&first));
    rig.delete("g", &[0]);
    assert!(remember(&mut rig, Some(&later)).supersedes(&later));
}

#[test]
fn events_are_forgotten_after_ninety_days() {
    let mut rig = rig_with_skip();
    let remembered = remember(&mut rig, None);
    rig.compact();
    rig.now = rig.now.plus_ms(89 * DAY_MS);
    assert!(!remember(&mut rig, Some(&remembered)).is_empty());
    rig.now = rig.now.plus_ms(DAY_MS);
    assert!(remember(&mut rig, Some(&remembered)).is_empty());
}

#[test]
fn cut_bytes_and_those_of_another_cluster_or_version_are_refused() {
    let mut bytes = remember(&mut rig_with_skip(), None).encode("cluster");
    for length in 0..bytes.len() {
        assert!(Remembered::decode(&bytes[..length], "cluster").is_err(), "{length}");
    }
    assert!(matches!(Remembered::decode(&bytes, "other"), Err(FormatError::OtherCluster { .. })));
    bytes[3] = 2;
    assert_eq!(Remembered::decode(&bytes, "cluster"), Err(FormatError::Newer(2)));
}

#[test]
fn a_stored_file_opens_with_its_events_and_its_subscription() {
    let mut rig = Rig::new();
    rig.subscribed = vec!["t", "quiet"];
    rig.consume("g", &[(0, 10)]);
    rig.delete("g", &[0]);
    rig.consume("g", &[(0, 50)]);
    let expected = rig.history();

    let stored = stored_lines(include_str!("fixtures/remembered.txt"));
    rig.compact();
    let history = history(&mut rig, &Remembered::decode(&stored[0], "cluster").unwrap());
    assert_eq!(history.events, expected.events);
    assert_eq!(history.subscriptions_of("g")[0], expected.subscriptions_of("g")[0]);
}
