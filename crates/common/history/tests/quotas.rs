//! The quota of a group's events grows with its offsets, and a gap covers all that it drops.

use milepost_history::EventKind::{Deletion, Reset};
use milepost_history::{GapReason, History, Settings};
use milepost_model::Timestamp;

use crate::rig::{DAY_MS, HOUR_MS, MINUTE_MS, Rig, settings};

/// Commits an offset for the first partitions of `g`, with this many partitions in each request.
fn commit_all(rig: &mut Rig, partition_count: i32, per_request: usize, offset: i64) {
    let offsets: Vec<_> = (0..partition_count).map(|partition| (partition, offset)).collect();
    for request in offsets.chunks(per_request) {
        rig.commit("g", request);
    }
    rig.wait(MINUTE_MS);
}

/// Moves `g` to and fro far beyond its quota. Returns the times of the moves.
fn make_noise(rig: &mut Rig) -> Vec<Timestamp> {
    rig.metadata = "m".repeat(4_000);
    let mut times = Vec::new();
    for number in 0..400 {
        rig.commit("g", &[(0, number % 2)]);
        times.push(rig.now);
    }
    times
}

fn is_kept_or_in_gap(history: &History, time: Timestamp) -> bool {
    history.events.iter().any(|event| event.time == time) || history.has_gap_between("g", time, time)
}

#[test]
fn a_deletion_of_20_000_offsets_is_kept_whole_also_after_a_restart() {
    for restarts in [false, true] {
        let mut rig = Rig::new();
        rig.metadata = "m".repeat(60);
        commit_all(&mut rig, 20_000, 5_000, 7);
        if restarts {
            rig.restart();
        }
        rig.delete("g", &Vec::from_iter(0..20_000));

        let history = rig.history();
        let deletion = history.events.last().unwrap();
        assert_eq!((deletion.kind, deletion.moves.len(), deletion.is_group_gone), (Deletion, 20_000, true));
        assert_eq!(history.gaps, []);
    }
}

#[test]
fn each_day_has_room_for_twenty_resets_and_a_deletion_with_their_undos() {
    const DAYS: usize = 6;
    let mut rig = Rig::new();
    rig.metadata = "m".repeat(500);
    rig.leader_epoch = None;
    rig.leave("g");
    for _ in 0..DAYS {
        let next_day = rig.now.plus_ms(DAY_MS);
        commit_all(&mut rig, 100, 10, 0);
        for _ in 0..20 {
            commit_all(&mut rig, 100, 10, 9);
            commit_all(&mut rig, 100, 10, 0);
        }
        rig.remove("g", &Vec::from_iter(0..100));
        rig.wait(next_day.0 - rig.now.0);
    }

    let history = rig.history();
    assert_eq!(history.gaps, []);
    let whole_resets = history.events.iter().filter(|event| event.kind == Reset && event.moves.len() == 100);
    assert_eq!(whole_resets.count(), DAYS * 41);
}

#[test]
fn a_gap_covers_each_dropped_event_also_if_the_clock_goes_back() {
    let mut rig = Rig::new();
    let mut times = make_noise(&mut rig);
    rig.now = rig.now.plus_ms(-MINUTE_MS);
    times.extend(make_noise(&mut rig));

    let history = rig.history();
    assert!(history.events.len() < 400);
    assert!(times.into_iter().all(|time| is_kept_or_in_gap(&history, time)));
}

#[test]
fn a_gap_that_still_lasts_is_shown_until_the_present() {
    let mut rig = Rig::new();
    make_noise(&mut rig);
    let history = rig.history();
    let [gap] = &history.gaps[..] else { panic!("{:?}", history.gaps) };

    assert_eq!((gap.reason, gap.end_at(rig.now)), (GapReason::NoisyGroup, rig.now));
    assert_eq!(gap.end_at(rig.now.plus_ms(DAY_MS)), gap.until);
    assert_eq!(Some(gap.end_at(rig.now.plus_ms(-HOUR_MS))), gap.from);
}

#[test]
fn a_recorder_without_quotas_drops_nothing() {
    let mut rig = Rig::with(Settings { has_quotas: false, ..settings(0) });
    let times = make_noise(&mut rig);
    let history = rig.history();
    assert_eq!((history.events.len(), history.gaps), (times.len(), vec![]));
}
