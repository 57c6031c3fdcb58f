//! Which records become events, and what the events say.

use milepost_history::EventKind::{Deletion, Expiry, Removal, Reset, Rewind, Start};
use milepost_history::{Context, GapReason, Members, NoContext, Position, RecordId, Settings, Tier};
use milepost_model::{LeaderEpoch, Offset, TransactionEnd};
use milepost_records::offsets::consumer_group::{
    ConsumerGroupKey, ConsumerGroupMemberMetadataValue, ConsumerGroupPart, ConsumerGroupRecord,
};

use crate::rig::{DAY_MS, HOUR_MS, Rig, SOURCE, settings, topic_partition};

#[test]
fn progress_is_no_event_but_a_rewind_and_a_reset_are() {
    let mut rig = Rig::new();
    rig.join("g");
    rig.commit("g", &[(0, 10), (1, 10)]);
    rig.commit("g", &[(0, 500), (1, 20)]);
    rig.commit("g", &[(0, 600), (1, 15)]);
    rig.leave("g");
    rig.commit("g", &[(0, 900), (1, 15), (2, 7)]);
    let expected = [
        (Start, vec![(0, None, Some(10)), (1, None, Some(10))]),
        (Rewind, vec![(1, Some(20), Some(15))]),
        (Reset, vec![(0, Some(600), Some(900)), (2, None, Some(7))]),
    ];
    assert_eq!(rig.events(), expected);
}

#[test]
fn a_deletion_and_the_first_commit_after_it_are_one_event_with_epoch_and_metadata() {
    let mut rig = Rig::new();
    rig.metadata = "état".to_owned();
    rig.consume("g", &[(0, 91)]);
    rig.wait(HOUR_MS);
    rig.restart();
    rig.delete("g", &[0]);
    rig.wait(30 * DAY_MS);
    rig.thin();
    rig.restart();
    rig.metadata.clear();
    rig.consume("g", &[(0, 278)]);
    let history = rig.history();
    let [_, deletion] = &history.events[..] else { panic!("{:?}", history.events) };
    assert!(deletion.kind == Deletion && deletion.is_exact && deletion.is_group_gone);
    let before = Position {
        leader_epoch: Some(LeaderEpoch(3)),
        metadata: Some("état".into()),
        ..Position::at(Offset(91))
    };
    assert_eq!(deletion.moves[0].before, Some(before));
    assert_eq!(deletion.moves[0].resumed.as_ref().unwrap().position.offset, Offset(278));
    assert_eq!(history.gaps, []);
}

#[test]
fn the_retention_of_offsets_tells_an_expiry_from_a_deletion() {
    let kind = |idle_ms, partitions: &[i32], knows_retention: bool| {
        let mut rig = Rig::new();
        if !knows_retention {
            rig.context = Box::new(NoContext);
        }
        rig.consume("g", &[(0, 1), (1, 1)]);
        rig.wait(idle_ms);
        rig.remove("g", partitions);
        rig.events()[1].0
    };
    assert_eq!(kind(7 * DAY_MS, &[0, 1], true), Expiry);
    assert_eq!(kind(6 * DAY_MS, &[0, 1], true), Deletion);
    assert_eq!(kind(6 * DAY_MS, &[0], true), Removal);
    assert_eq!(kind(7 * DAY_MS, &[0, 1], false), Removal);
}

#[test]
fn a_transaction_counts_from_its_marker_and_an_aborted_one_leaves_no_trace() {
    let mut rig = Rig::new();
    rig.join("g");
    rig.commit("g", &[(0, 50), (1, 50)]);
    rig.commit_in(Some(1), "g", &[(0, 1)]);
    rig.commit_in(Some(1), "aborted", &[(0, 1)]);
    rig.commit_in(Some(2), "g", &[(0, 2), (1, 2)]);
    // A later commit wins over a transaction that ends after it.
    rig.commit("g", &[(1, 60)]);
    rig.end_transaction(1, TransactionEnd::Abort);
    rig.wait(2 * HOUR_MS);
    rig.restart();
    assert_eq!(rig.events().len(), 1);
    rig.end_transaction(2, TransactionEnd::Commit);
    assert_eq!(rig.events()[1..], [(Rewind, vec![(0, Some(50), Some(2))])]);
    assert_eq!(rig.history().groups().collect::<Vec<_>>(), ["g"]);
}

#[test]
fn the_members_of_a_consumer_group_are_known_after_a_restart() {
    let record = |part, value: Option<&[u8]>| {
        let mut key = Vec::new();
        ConsumerGroupKey { group: "g", part }.encode(&mut key).unwrap();
        (key, value.map(<[u8]>::to_vec))
    };
    let value = ConsumerGroupMemberMetadataValue {
        instance_id: None,
        rack_id: None,
        client_id: "c",
        client_host: "/h",
        subscribed_topic_names: vec!["t"],
        subscribed_topic_regex: None,
        rebalance_timeout_ms: None,
        server_assignor: None,
        classic_member_metadata: None,
    };
    let mut member = Vec::new();
    ConsumerGroupRecord::MemberMetadata(value).encode(&mut member).unwrap();
    let mut rig = Rig::new();
    rig.append(None, &[record(ConsumerGroupPart::GroupMetadata, Some(&[0, 0, 0, 0, 0, 1, 0]))]);
    rig.append(None, &["a", "b"].map(|id| record(ConsumerGroupPart::MemberMetadata(id), Some(&member))));
    rig.commit("g", &[(0, 1)]);
    for (leaving, offset) in [("a", 2), ("b", 3)] {
        rig.wait(HOUR_MS);
        rig.restart();
        rig.append(None, &[record(ConsumerGroupPart::MemberMetadata(leaving), None)]);
        rig.commit("g", &[(0, offset)]);
    }
    assert_eq!(rig.events()[1..], [(Reset, vec![(0, Some(2), Some(3))])]);
    assert_eq!((rig.history().events[1].members, rig.history().gaps), (Members::Empty, vec![]));
}

#[test]
fn a_tool_can_move_a_group_that_never_had_members() {
    let mut rig = Rig::new();
    rig.commit("g", &[(0, 1), (1, 1)]);
    for offset in 2..100 {
        rig.commit("g", &[(0, offset), (1, offset)]);
    }
    assert_eq!(rig.events().len(), 1);
    rig.commit("g", &[(1, 150), (0, 50)]);
    rig.wait(2 * HOUR_MS);
    rig.commit("g", &[(0, 400)]);
    let expected = [
        (Rewind, vec![(0, Some(99), Some(50)), (1, Some(99), Some(150))]),
        (Reset, vec![(0, Some(50), Some(400))]),
    ];
    assert_eq!(rig.events()[1..], expected);
}

#[test]
fn what_compaction_hid_is_a_gap_and_no_exact_event() {
    let mut rig = Rig::new();
    rig.consume("forward", &[(0, 10)]);
    rig.consume("back", &[(0, 10)]);
    let stopped = rig.now;
    rig.wait(HOUR_MS);
    rig.consume("forward", &[(0, 20)]);
    rig.consume("back", &[(0, 30)]);
    rig.commit("back", &[(0, 5)]);
    rig.compact();
    rig.commit("forward", &[(0, 99)]);
    rig.restart();
    let history = rig.history();
    let expected = [(Rewind, vec![(0, Some(10), Some(5))]), (Reset, vec![(0, Some(20), Some(99))])];
    assert_eq!(rig.events()[2..], expected);
    assert_eq!([history.events[2].is_exact, history.events[3].is_exact], [false, true]);
    let [gap] = &history.gaps[..] else { panic!("{:?}", history.gaps) };
    assert_eq!((gap.reason, gap.from, gap.source), (GapReason::Compacted, Some(stopped), Some(SOURCE)));
}

#[test]
fn a_noisy_group_gets_a_gap_and_hides_neither_its_deletion_nor_other_groups() {
    let mut rig = Rig::new();
    rig.metadata = "m".repeat(1_000);
    rig.join("noisy");
    rig.consume("quiet", &[(0, 9)]);
    for offset in (0..3_000).rev() {
        rig.commit("noisy", &[(0, offset)]);
    }
    rig.commit("quiet", &[(0, 1)]);
    rig.delete("noisy", &[0]);
    let history = rig.history();
    assert!((400..600).contains(&rig.entries(Tier::Events)), "{}", rig.entries(Tier::Events));
    assert_eq!(rig.events().iter().rev().take(2).map(|event| event.0).collect::<Vec<_>>(), [Deletion, Reset]);
    assert_eq!(history.gaps_of("noisy").map(|gap| gap.reason).collect::<Vec<_>>(), [GapReason::NoisyGroup]);
    assert_eq!(history.gaps_of("quiet").count(), 0);
}

#[test]
fn positions_beyond_the_limit_of_memory_are_a_gap_and_memory_comes_back() {
    let mut rig = Rig::with(Settings { memory_bytes_max: 10_000, ..settings(0) });
    let empty_bytes = rig.recorder.size_bytes();
    for group in 0..100 {
        rig.commit(&group.to_string(), &[(0, 1)]);
    }
    assert_eq!(rig.history().gaps[0].reason, GapReason::Memory);
    assert!((5..50).contains(&rig.events().len()) && rig.recorder.size_bytes() <= 10_000);
    (0..100).for_each(|group| rig.delete(&group.to_string(), &[0]));
    (0..3).for_each(|_| rig.wait(HOUR_MS));
    assert_eq!(rig.recorder.size_bytes(), empty_bytes);
}

#[test]
fn a_reset_that_fills_several_entries_is_one_event() {
    let mut rig = Rig::new();
    let all = |offset| (0..5_000).map(|partition| (partition, offset)).collect::<Vec<_>>();
    rig.consume("g", &all(9));
    rig.commit("g", &all(2));
    let events = rig.events();
    assert_eq!(
        events.iter().map(|(kind, moves)| (*kind, moves.len())).collect::<Vec<_>>(),
        [(Start, 5_000), (Reset, 5_000)]
    );
    assert!(rig.entries(Tier::Events) > 2);
}

#[test]
fn an_unreadable_record_is_a_gap() {
    let mut rig = Rig::new();
    rig.append(None, &[(vec![0, 1, 0, 9], Some(vec![1]))]);
    rig.commit("g", &[(0, 1)]);
    assert_eq!((rig.events().len(), rig.history().gaps[0].reason), (1, GapReason::Unreadable));
}

#[test]
fn polling_finds_moves_but_calls_none_exact() {
    let mut rig = Rig::with(Settings { is_polling: true, ..settings(0) });
    let polls = [
        (Members::Active, Some(5)),
        // The member committed, and then left.
        (Members::Empty, Some(9)),
        (Members::Empty, Some(9)),
        (Members::Empty, Some(70)),
        (Members::Never, None),
    ];
    for (members, offset) in polls {
        let positions =
            offset.map(|offset| (topic_partition(0), Position::at(Offset(offset)))).into_iter().collect();
        rig.recorder.observe("g", members, &positions, rig.now, &mut NoContext);
        rig.wait(HOUR_MS);
    }
    let expected = [(Reset, vec![(0, Some(9), Some(70))]), (Removal, vec![(0, Some(70), None)])];
    assert_eq!(rig.events()[1..], expected);
    let history = rig.history();
    assert!(history.is_polled && history.events.iter().all(|event| !event.is_exact));
}

#[test]
fn a_recorder_that_begins_to_poll_knows_the_events_since_the_last_sample() {
    let mut rig = Rig::new();
    rig.consume("g", &[(0, 15)]);
    rig.wait(HOUR_MS);
    rig.wait(1_000);
    rig.commit("g", &[(0, 3)]);
    rig.follow();

    rig.restart_with(Settings { is_polling: true, ..settings(1) });
    rig.now = rig.now.plus_ms(10_000);
    let positions = [(topic_partition(0), Position::at(Offset(10)))].into();
    rig.recorder.observe("g", Members::Empty, &positions, rig.now, &mut NoContext);
    while rig.recorder.has_chunks() {
        rig.stored.extend(rig.recorder.take_chunks());
    }
    let expected = [(Reset, vec![(0, Some(15), Some(3))]), (Reset, vec![(0, Some(3), Some(10))])];
    assert_eq!(crate::rig::told(&crate::rig::read(&rig.stored))[1..], expected);
}

#[test]
fn a_clock_that_was_wrong_for_a_while_hides_no_later_event() {
    let mut rig = Rig::new();
    rig.now = rig.now.plus_ms(30 * DAY_MS);
    rig.consume("g", &[(0, 9)]);
    rig.now = rig.now.plus_ms(-30 * DAY_MS);
    rig.commit("g", &[(0, 2)]);
    assert!(rig.events().contains(&(Reset, vec![(0, Some(9), Some(2))])));
}

#[test]
fn a_commit_without_an_epoch_is_a_reset_between_those_of_a_consumer_that_assigns() {
    for first_epoch in [Some(LeaderEpoch(3)), None] {
        let mut rig = Rig::new();
        rig.leader_epoch = first_epoch;
        rig.consume("g", &[(0, 10)]);
        for reset in [80, 200] {
            rig.leader_epoch = None;
            rig.commit("g", &[(0, reset)]);
            rig.leader_epoch = Some(LeaderEpoch(3));
            (1..=6).for_each(|step| rig.commit("g", &[(0, reset + step)]));
        }
        let expected = [(Reset, vec![(0, Some(10), Some(80))]), (Reset, vec![(0, Some(86), Some(200))])];
        assert_eq!(rig.events()[1..], expected);
    }
}

#[test]
fn the_resets_of_a_known_tool_never_count_as_a_consumer() {
    struct Tool;
    impl Context for Tool {
        fn is_by_tool(&mut self, _: RecordId) -> bool {
            true
        }
    }
    let mut rig = Rig::new();
    rig.context = Box::new(Tool);
    rig.consume("g", &[(0, 10)]);
    (2..10).for_each(|step| rig.commit("g", &[(0, step * 10)]));
    assert_eq!(rig.events().iter().filter(|event| event.0 == Reset).count(), 8);
}
