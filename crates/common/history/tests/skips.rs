//! Which events are skips, and how sure they are.

use std::collections::BTreeSet;

use milepost_history::Certainty::{self, Certain, Possible};
use milepost_history::{
    Actor, Context, Event, EventKind, Fate, LogEnds, Move, Position, Query, Reader, TopicPartition,
};
use milepost_model::{Offset, PartitionIndex, Timestamp, TransactionEnd};

use crate::rig::{DAY_MS, HOUR_MS, MINUTE_MS, Rig, topic_partition};

fn skips(rig: &mut Rig) -> Vec<(i64, i64, Certainty)> {
    let history = rig.history();
    history
        .skips(rig.now)
        .iter()
        .map(|skip| (skip.offsets.start.0, skip.offsets.end.0, skip.evidence))
        .collect()
}

/// A tool commits without a leader epoch.
fn reset(rig: &mut Rig, offset: i64) {
    let epoch = rig.leader_epoch.take();
    rig.commit("g", &[(0, offset)]);
    rig.leader_epoch = epoch;
}

fn note_start(rig: &mut Rig, start: i64) {
    rig.follow();
    rig.recorder.note_log(
        "t",
        PartitionIndex(0),
        LogEnds { start: Offset(start), end: Offset(1_000) },
        rig.now,
    );
    rig.wait(MINUTE_MS);
}

#[test]
fn a_jump_of_an_empty_group_is_a_skip_until_it_is_undone() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 100)]);
    reset(&mut rig, 610);
    rig.consume("g", &[(0, 700)]);
    assert_eq!(skips(&mut rig), [(100, 610, Certain)]);
    rig.commit("g", &[(0, 400)]);
    assert_eq!(skips(&mut rig), [(100, 400, Certain)]);
    rig.commit("g", &[(0, 100)]);
    assert_eq!(skips(&mut rig), []);
    reset(&mut rig, 650);
    rig.wait(6 * DAY_MS);
    assert_eq!(skips(&mut rig), [(100, 610, Certain)], "the group has read the rest before");
    rig.wait(DAY_MS);
    assert_eq!(skips(&mut rig), []);
}

#[test]
fn the_undo_of_a_rewind_skips_nothing() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 100)]);
    rig.commit("g", &[(0, 0)]);
    rig.commit("g", &[(0, 100)]);
    assert_eq!(skips(&mut rig), []);
    rig.commit("g", &[(0, 0)]);
    reset(&mut rig, 130);
    assert_eq!(skips(&mut rig), [(100, 130, Certain)]);
}

#[test]
fn a_skip_after_a_removal_is_certain_only_if_the_server_saw_where_the_consumer_began() {
    struct Saw(Option<i64>);
    impl Context for Saw {
        fn began_at(&mut self, _: &str, _: &TopicPartition, _: Option<&Actor>) -> Option<Offset> {
            self.0.map(Offset)
        }
    }
    let cases = [(None, vec![(91, 278, Possible)]), (Some(277), vec![(91, 277, Certain)]), (Some(0), vec![])];
    for (began, expected) in cases {
        let mut rig = Rig::new();
        rig.context = Box::new(Saw(began));
        rig.consume("g", &[(0, 91)]);
        rig.delete("g", &[0]);
        rig.wait(20 * DAY_MS);
        assert_eq!(skips(&mut rig), []);
        rig.consume("g", &[(0, 278)]);
        assert_eq!(skips(&mut rig), expected);
        rig.commit("g", &[(0, 91)]);
        assert_eq!(skips(&mut rig), []);
    }
}

#[test]
fn retention_that_overtakes_a_group_stays_visible_after_it_has_moved_on() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 100)]);
    note_start(&mut rig, 100);
    assert_eq!(skips(&mut rig), []);
    note_start(&mut rig, 150);
    assert_eq!(skips(&mut rig), [(100, 150, Certain)]);
    rig.restart();
    note_start(&mut rig, 300);
    note_start(&mut rig, 400);
    rig.consume("g", &[(0, 450)]);
    rig.consume("g", &[(0, 500)]);
    assert_eq!(skips(&mut rig), [(100, 400, Certain), (400, 450, Possible)]);
    let kinds: Vec<_> = rig.events().iter().map(|event| event.0).collect();
    assert_eq!(kinds, [EventKind::Start, EventKind::Overtaken]);
    rig.commit("g", &[(0, 400)]);
    assert_eq!(skips(&mut rig), [(100, 400, Certain)]);
}

#[test]
fn a_start_that_follows_the_commits_is_no_skip_while_the_recorder_is_behind() {
    let mut rig = Rig::new();
    rig.join("g");
    rig.commit("g", &[(0, 100)]);
    rig.follow();
    rig.commit("g", &[(0, 200)]);
    rig.now = rig.now.plus_ms(MINUTE_MS);
    rig.recorder.note_log("t", PartitionIndex(0), LogEnds { start: Offset(200), end: Offset(200) }, rig.now);
    rig.sample(usize::MAX);
    rig.wait(MINUTE_MS);
    assert_eq!(skips(&mut rig), []);
}

#[test]
fn a_day_of_ordinary_load_gives_no_false_alarm() {
    let mut rig = Rig::new();
    rig.consume("assigns-since-noon", &[(0, 0), (1, 0)]);
    for minute in 1..=24 * 60 {
        let offset = minute * minute;
        match minute % 30 {
            0 => ["rebalances", "restarts"].into_iter().for_each(|group| rig.leave(group)),
            1 => ["rebalances", "restarts"].into_iter().for_each(|group| rig.join(group)),
            _ => {
                rig.join("rebalances");
                // The new owner of a partition repeats an older commit.
                rig.commit("rebalances", &[(0, offset), (1, offset)]);
                rig.commit("rebalances", &[(0, offset - minute % 2)]);
                rig.commit("restarts", &[(0, offset)]);
            }
        }
        rig.commit("assigns", &[(0, offset)]);
        if minute % 100 == 0 {
            rig.commit("assigns-seldom", &[(0, offset)]);
            rig.restart();
        }
        if minute > 12 * 60 && minute % 10 == 5 {
            (0..2).for_each(|partition| rig.commit("assigns-since-noon", &[(partition, offset)]));
        }
        rig.wait(MINUTE_MS);
    }
    let alarms = |rig: &mut Rig| skips(rig).iter().filter(|skip| skip.2 != Certainty::Unverified).count();
    assert_eq!(alarms(&mut rig), 0);
    rig.wait(2 * HOUR_MS);
    rig.commit("assigns-since-noon", &[(0, 3_000_000)]);
    assert_eq!(alarms(&mut rig), 1);
}

#[test]
fn steady_commits_from_outside_leave_only_the_first_that_has_dropped_the_epoch() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 100)]);
    for step in 1..=30 {
        reset(&mut rig, 100 + 20 * step);
        let history = rig.history();
        let skips = history.unconfirmed_skips(rig.now);
        let found: Vec<_> = skips.iter().map(|skip| (skip.count(), skip.evidence)).collect();
        match step {
            7 => assert_eq!(found, [(20, Certain), (120, Possible)]),
            30 => assert_eq!(found, [(20, Certain)]),
            _ => {}
        }
    }
}

#[test]
fn the_members_of_a_streams_group_are_followed() {
    let (group, member) = (b"\0\x11\0\x01g".to_vec(), b"\0\x13\0\x01g\0\x01m".to_vec());
    let mut rig = Rig::new();
    rig.append(None, &[(group, Some(vec![0])), (member.clone(), Some(vec![0]))]);
    rig.leader_epoch = None;
    (1..=10).for_each(|step| rig.commit("g", &[(0, 10 * step)]));
    rig.append(None, &[(member, None)]);
    reset(&mut rig, 300);
    assert_eq!(skips(&mut rig), [(100, 300, Possible)]);
}

#[test]
fn a_replay_from_before_the_start_of_the_log_loses_nothing_that_was_read() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 40)]);
    reset(&mut rig, 0);
    note_start(&mut rig, 30);
    rig.consume("g", &[(0, 45)]);
    assert_eq!(skips(&mut rig), [(40, 45, Possible)]);
}

/// Tries each sequence of five moves among five offsets, and compares the ranges with the single records.
#[test]
fn the_ranges_have_exactly_the_records_that_were_never_read() {
    for number in 0..10_i64.pow(5) {
        let mut reader = Reader::new(Query::default());
        let mut unread = BTreeSet::from_iter(0..4);
        let mut position = 0;
        for index in 0..5 {
            let digit = number / 10_i64.pow(index) % 10;
            let target = digit % 5;
            if digit < 5 && position <= target {
                unread.retain(|offset| !(position..target).contains(offset));
            } else {
                let [from, to] = [position, target].map(|offset| Some(Position::at(Offset(offset))));
                let moves = vec![Move::new(topic_partition(0), from, to)];
                reader.take_event(Event::from_operation("g", Timestamp(index.into()), moves));
            }
            position = target;
        }

        let history = reader.finish();
        let mut timeline = history.timelines("g").into_values().next().unwrap_or_default();
        timeline.read_to(Offset(position));
        let ranges = timeline.ranges().select(&(Offset(0)..Offset(4)), Fate::is_missed);
        let found: BTreeSet<i64> = ranges.iter().flat_map(|range| range.start.0..range.end.0).collect();
        assert_eq!(found, unread, "{number}");
        let first_skipped = timeline.skips().first().map(|skip| skip.offsets.start.0);
        assert_eq!(first_skipped, unread.range(..position).next().copied(), "{number}");
    }
}

#[test]
fn the_offsets_before_a_first_commit_are_neither_read_nor_skipped() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 20)]);
    reset(&mut rig, 10);
    reset(&mut rig, 20);
    let history = rig.history();
    let timeline = &history.timelines("g")[&topic_partition(0)];
    let offsets = Offset(10)..Offset(20);
    assert_eq!(timeline.ranges().select(&offsets, |fate| fate != Fate::BeforeFirstCommit), []);
}

#[test]
fn a_transaction_whose_marker_follows_the_departure_of_its_member_is_no_reset() {
    let mut rig = Rig::new();
    rig.join("g");
    rig.commit("g", &[(0, 10), (1, 10)]);
    rig.commit_in(Some(1), "g", &[(0, 20), (1, 20)]);
    rig.leave("g");
    rig.end_transaction(1, TransactionEnd::Commit);
    assert_eq!(skips(&mut rig), []);

    rig.commit_in(Some(2), "g", &[(0, 90), (1, 90)]);
    rig.end_transaction(2, TransactionEnd::Commit);
    assert_eq!(skips(&mut rig), [(20, 90, Possible); 2]);
}
