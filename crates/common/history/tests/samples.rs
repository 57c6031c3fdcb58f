//! What the samples keep, and where they say that a group was.

use milepost_history::{LogEnds, PastPosition, Query, Reader, Tier};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use crate::rig::{DAY_MS, HOUR_MS, MINUTE_MS, Rig, SOURCE, START, topic_partition};

/// A member commits its number of seconds since the start, each 20 s.
fn busy(hours: i64) -> Rig {
    let mut rig = Rig::new();
    rig.join("g");
    for second in (0..hours * 3_600).step_by(20) {
        rig.now = START.plus_ms(second * 1_000);
        rig.commit("g", &[(0, second), (5, 7)]);
        rig.follow();
        let ends = LogEnds { start: Offset(0), end: Offset(second + 10) };
        rig.recorder.note_log("t", PartitionIndex(0), ends, rig.now);
    }
    rig
}

fn range_at(rig: &Rig, time: Timestamp) -> (i64, i64) {
    let mut reader = Reader::new(Query { groups: Some(["g".to_owned()].into()), ..Query::default() });
    let is_needed =
        |tier: Tier, written| tier.lookback_ms().is_none_or(|back_ms| written >= time.plus_ms(-back_ms));
    for chunk in rig.stored.iter().filter(|chunk| is_needed(chunk.tier, chunk.written)) {
        reader.take(&chunk.bytes).unwrap();
    }
    match reader.finish().positions_at("g", time).remove(&topic_partition(0)) {
        Some(PastPosition::At { position, at_most, may_miss_rewind: false, .. }) => {
            (position.offset.0, at_most.map_or(i64::MAX, |offset| offset.0))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn progress_is_known_to_the_minute_for_a_day_and_then_to_the_hour() {
    let mut rig = busy(30);
    rig.thin();
    for (hour, width_s) in [(2, 3_600), (20, 60)] {
        let second = hour * 3_600 + 1_250;
        let (least, most) = range_at(&rig, START.plus_ms(second * 1_000));
        assert!(least <= second && second <= most && most - least == width_s, "{least} {most}");
    }
    let history = rig.history();
    let end = history.log_at(&topic_partition(0), START.plus_ms(20 * HOUR_MS + 30_000)).unwrap().ends.end;
    assert!((20 * 3_600 - 60..20 * 3_600 + 60).contains(&end.0), "{end}");
}

#[test]
fn an_idle_group_costs_one_sample_a_day_and_stays_known() {
    let mut rig = Rig::new();
    rig.join("g");
    for _ in 0..100 * 24 {
        rig.commit("g", &[(0, 5)]);
        rig.wait(HOUR_MS);
    }
    assert_eq!(rig.entries(Tier::Fine), 1);
    assert!((100..=101).contains(&rig.entries(Tier::Coarse)));
    rig.thin();
    assert_eq!(range_at(&rig, rig.now.plus_ms(-3 * DAY_MS)), (5, 5));
}

#[test]
fn a_recorder_with_nothing_new_writes_nothing() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 5)]);
    rig.wait(HOUR_MS);
    let count = rig.stored.len();
    rig.restart();
    (0..200).for_each(|_| rig.wait(MINUTE_MS));
    assert_eq!(rig.stored.len(), count);
}

#[test]
fn a_backlog_is_sampled_by_the_times_of_its_records() {
    let mut rig = Rig::new();
    rig.join("g");
    for second in 0..3_600 {
        rig.now = START.plus_ms(second * 1_000);
        rig.commit("g", &[(0, second)]);
    }
    rig.follow();
    let (least, most) = range_at(&rig, START.plus_ms(1_000_500));
    assert!(least <= 1_000 && 1_000 <= most && most - least <= 90, "{least} {most}");
}

#[test]
fn a_partition_had_no_offset_before_its_first_commit_and_after_its_removal() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 5)]);
    let before = rig.now;
    rig.wait(MINUTE_MS);
    rig.commit("g", &[(0, 9), (1, 9)]);
    rig.remove("g", &[0]);
    let history = rig.history();
    assert_eq!(history.positions_at("g", before)[&topic_partition(1)], PastPosition::NoOffset);
    assert_eq!(history.positions_at("g", rig.now)[&topic_partition(0)], PastPosition::NoOffset);
    assert_eq!(history.positions_at("g", START.plus_ms(-DAY_MS))[&topic_partition(0)], PastPosition::Unknown);
    assert_eq!(range_at(&rig, before.plus_ms(30_000)), (5, 5));
}

/// A server lets the cleaner compact up to `resume_offset`, so a restart before that offset finds a gap.
fn assert_restart_resumes_at_fine_samples(mut rig: Rig) {
    for offset in 6..9 {
        rig.commit("g", &[(0, offset)]);
        rig.wait(MINUTE_MS);
    }
    let released = rig.recorder.resume_offset(SOURCE);
    rig.compact();
    rig.restart();
    let resumed = rig.recorder.next_offset(SOURCE);
    assert_eq!(rig.history().gaps, []);
    assert_eq!(resumed, released);
}

#[test]
fn a_restart_leaves_no_gap_if_the_first_samples_took_several_steps() {
    let mut rig = Rig::new();
    for group in ["e", "f", "g"] {
        rig.join(group);
        rig.commit(group, &[(0, 5)]);
    }
    rig.read(usize::MAX);
    rig.sample(1);
    rig.now = rig.now.plus_ms(1);
    rig.follow();
    assert_restart_resumes_at_fine_samples(rig);
}

#[test]
fn a_restart_leaves_no_gap_after_an_idle_day() {
    let mut rig = Rig::new();
    rig.join("g");
    rig.commit("g", &[(0, 5)]);
    rig.wait(DAY_MS + HOUR_MS);
    rig.thin();
    assert_restart_resumes_at_fine_samples(rig);
}
