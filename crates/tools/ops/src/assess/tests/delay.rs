//! Readers that are outside their baseline before they have a finding.

use super::*;

#[test]
fn each_kind_of_wait_leaves_the_baseline_after_a_minute() {
    let prompt = || Group::prompt("billing");
    for (mut group, presence, expected) in [
        (prompt(), Presence::Running, Delay::LongWait),
        (prompt(), Presence::Gone, Delay::Unattended),
        (Group { is_subscribed: false, ..prompt() }, Presence::Running, Delay::Unattended),
        (Group { is_held_back: true, ..prompt() }, Presence::Running, Delay::HeldBack),
    ] {
        group.stand_for(presence, 40 * SECOND_MS);
        assert_eq!(group.delay, None, "{expected:?}");
        assert_eq!(group.stand_for(presence, 40 * SECOND_MS), []);
        assert_eq!(group.delay, Some(expected));

        group.is_subscribed = true;
        group.is_held_back = false;
        group.read_for(30 * SECOND_MS);
        assert_eq!(group.delay, None, "{expected:?}");
    }
}

#[test]
fn a_rewind_to_old_records_leaves_the_baseline_at_once() {
    for (records, expected) in [(5, None), (90, Some(Delay::LongWait)), (2000, Some(Delay::MovedBack))] {
        let mut group = Group::prompt("billing");
        group.position -= records;
        group.age_ms = Some(i64::try_from(records).unwrap() * SECOND_MS);
        group.stand_for(Presence::Running, STEP_MS);
        assert_eq!(group.delay, expected);
    }
}

#[test]
fn a_partition_that_is_never_committed_leaves_the_baseline() {
    let mut group = Group { partitions: 2, uncommitted_from: 4, ..Group::new("billing") };
    group.read_for(2 * MINUTE_MS);
    assert_eq!(group.delay, Some(Delay::LongWait));
}

#[test]
fn a_slow_decline_never_becomes_the_baseline() {
    let mut group = Group::prompt("billing");
    for minute in 1..120 {
        group.pass(MINUTE_MS, |group| {
            group.position += 9;
            group.age_ms = Some(i64::try_from(group.end - group.position).unwrap() * SECOND_MS);
        });
        assert!(minute <= 40 || group.delay == Some(Delay::LongWait), "{minute}");
    }
}

#[test]
fn a_sink_that_commits_every_ten_minutes_is_within_its_baseline() {
    let mut group = Group::new("sink");
    for round in 0..20 {
        group.stand_for(Presence::Running, 10 * MINUTE_MS);
        assert!(round < 3 || group.delay.is_none(), "{round}");
        group.read_for(STEP_MS);
    }
}

#[test]
fn a_delay_that_the_rhythm_has_just_learned_is_not_usual_yet() {
    let mut group = Group::prompt("billing");
    group.stand_for(Presence::Running, 90 * SECOND_MS);
    group.age_ms = Some(90 * SECOND_MS);
    group.pass(20 * MINUTE_MS, |group| group.position += 10);
    assert_eq!(group.delay, Some(Delay::LongWait));
    group.pass(HOUR_MS, |group| group.position += 10);
    assert_eq!(group.delay, None);
}
