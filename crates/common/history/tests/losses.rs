//! A recorder that lacks memory, and logs with damaged chunks.

use milepost_history::EventKind::{Deletion, Reset, Start};
use milepost_history::{Damage, Evidence, GapReason, PastPosition, Rank, Settings, Tier, merge};

use crate::rig::{HOUR_MS, MINUTE_MS, Rig, evidence, read, settings, told, topic_partition};

/// For about 30 groups.
fn small(seed: u128) -> Settings {
    Settings { memory_bytes_max: 15_000, ..settings(seed) }
}

fn come_and_go(rig: &mut Rig, groups: std::ops::Range<usize>) {
    for group in groups.map(|number| format!("console-{number}")) {
        rig.commit(&group, &[(0, 1)]);
        rig.delete(&group, &[0]);
    }
}

/// Replaces a stored chunk by its stand-in.
fn damage(rig: &mut Rig, index: usize) {
    let tier = rig.stored[index].tier;
    let next = rig.stored[index + 1..].iter().find(|chunk| chunk.tier == tier);
    let stand_in = Damage { tier, until: next.map_or(Damage::OPEN, |next| next.written) }.stand_in();
    rig.stored[index].bytes = stand_in.bytes;
}

#[test]
fn groups_that_are_gone_make_room_for_new_ones() {
    let mut rig = Rig::with(small(0));
    come_and_go(&mut rig, 0..500);
    rig.commit("payroll", &[(0, 83)]);
    rig.delete("payroll", &[0]);
    assert_eq!(rig.events().last().map(|event| &event.1[..]), Some(&[(0, Some(83), None)][..]));
    assert_eq!(rig.history().gaps, []);
}

#[test]
fn groups_that_are_gone_take_no_room_after_a_restart() {
    for pause_ms in [0, MINUTE_MS, HOUR_MS] {
        let mut rig = Rig::with(small(0));
        rig.commit("payroll", &[(0, 83)]);
        for round in 0..10 {
            come_and_go(&mut rig, round * 10..round * 10 + 10);
            rig.wait(pause_ms);
        }
        rig.restart_with(small(1));
        come_and_go(&mut rig, 100..200);
        rig.delete("payroll", &[0]);
        let history = rig.history();
        assert_eq!(told(&history).last().map(|event| &event.1[..]), Some(&[(0, Some(83), None)][..]));
        assert_eq!((history.gaps, history.events.len()), (vec![], 402), "{pause_ms}");
        rig.wait(HOUR_MS);
        rig.restart_with(small(2));
        assert_eq!(rig.recorder.groups().count(), 0, "no group comes back");
    }
}

/// The recorder has no memory for the offsets of `reset` and `deleted`. Later it has, and gets their events.
fn after_lack_of_memory() -> Rig {
    let mut rig = Rig::with(small(0));
    (0..50).for_each(|group| rig.commit(&group.to_string(), &[(0, 1)]));
    rig.consume("reset", &[(0, 83)]);
    rig.consume("deleted", &[(0, 83)]);
    (0..50).for_each(|group| rig.delete(&group.to_string(), &[0]));
    rig.wait(HOUR_MS);
    rig.restart_with(small(1));
    rig.commit("reset", &[(0, 300)]);
    rig.delete("deleted", &[0]);
    rig.follow();
    rig
}

#[test]
fn an_offset_after_a_gap_is_no_first_one_until_it_was_removed() {
    let mut rig = after_lack_of_memory();
    rig.now = rig.now.plus_ms(MINUTE_MS);
    rig.consume("deleted", &[(1, 5)]);
    rig.remove("deleted", &[1]);
    rig.commit("deleted", &[(1, 7)]);
    let history = rig.history();
    let exact = |group| history.events_of(group).map(|event| event.is_exact).collect::<Vec<_>>();
    assert_eq!((exact("reset"), exact("deleted")), (vec![false], vec![false, false, true, true]));
    let before = history.events_of("reset").next().unwrap().time.plus_ms(-1);
    assert_eq!(history.positions_at("reset", before)[&topic_partition(0)], PastPosition::Unknown);
}

#[test]
fn the_log_of_offsets_fills_a_gap() {
    let mut rig = after_lack_of_memory();
    let kept = evidence(Rank::Server, &rig.stored, Evidence::PRESENT);
    assert!(kept.needs_log());
    let mut history = merge(vec![kept, rig.read_anew(Evidence::PRESENT)], Vec::new());
    history.events.retain(|event| ["reset", "deleted"].contains(&&*event.group) && event.kind != Start);
    let moves: Vec<_> = told(&history).into_iter().map(|event| event.1).collect();
    assert_eq!(moves, [[(0, Some(83), Some(300))], [(0, Some(83), None)]]);
    assert!(history.events.iter().all(|event| event.is_exact));
}

/// An idle group, one that is gone, and one that gets a second partition on its way.
fn some_hours() -> Rig {
    let mut rig = Rig::new();
    rig.consume("idle", &[(0, 83)]);
    rig.consume("gone", &[(0, 5)]);
    rig.join("busy");
    for step in 1..=12 {
        rig.commit("busy", &[(0, step * step), (i32::from(step > 3), step * step)]);
        if step == 6 {
            rig.delete("gone", &[0]);
        }
        rig.wait(if step % 3 == 0 { HOUR_MS } else { MINUTE_MS });
    }
    rig.leave("busy");
    rig.follow();
    rig
}

#[test]
fn a_recorder_knows_each_position_after_damage_to_any_chunk() {
    for index in 0..some_hours().stored.len() {
        let mut rig = some_hours();
        let tier = rig.stored[index].tier;
        damage(&mut rig, index);
        rig.restart();
        rig.commit("idle", &[(0, 300)]);
        rig.delete("busy", &[0, 1]);
        let history = rig.history();
        let expected = [
            (Reset, vec![(0, Some(83), Some(300))]),
            (Deletion, vec![(0, Some(144), None), (1, Some(144), None)]),
        ];
        assert!(told(&history).ends_with(&expected), "chunk {index}: {:?}", told(&history));
        assert_eq!(rig.recorder.groups().map(|name| &**name).collect::<Vec<_>>(), ["idle"]);
        assert_eq!(history.damage.iter().map(|damage| damage.tier).collect::<Vec<_>>(), [tier]);
        let reasons: Vec<_> = history.gaps.iter().map(|gap| gap.reason).collect();
        assert_eq!(reasons, Vec::from_iter((tier == Tier::Events).then_some(GapReason::Damaged)));
    }
}

#[test]
fn a_reader_applies_no_difference_to_the_sample_before_a_damaged_one() {
    let write = || {
        let mut rig = Rig::new();
        rig.join("g");
        for offsets in [&[(0, 10)][..], &[(0, 50), (1, 1)], &[(0, 57)]] {
            rig.commit("g", offsets);
            rig.read(usize::MAX);
            rig.now = rig.now.plus_ms(MINUTE_MS);
            rig.follow();
        }
        rig
    };
    for index in 0..write().stored.len() {
        let mut rig = write();
        damage(&mut rig, index);
        let history = read(&rig.stored);
        let points = history.points_of("g").flat_map(|(_, points)| points);
        for position in points.filter_map(|point| point.position.as_ref()) {
            assert!([1, 10, 50, 57].contains(&position.offset.0), "chunk {index}: {position:?}");
        }
    }
}
