use std::collections::{BTreeMap, BTreeSet};

use milepost_client::offsets::{Bounds, Found};
use milepost_history::{
    Damage, Event, EventKind, Evidence, History, Members, Move, OwnChange, Position, Query, Rank, Reader,
    RecordId, Step, Tier, TopicPartition, merge,
};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::choice;
use super::passage::{Fates, forward_moves};
use super::past::{self, Density};
use super::scope::Scope;
use super::undo::{self, Effects};
use super::{committed, progress, removed, skips, words};
use crate::facts::{self, GroupFacts, PartitionFacts};
use crate::plan::reset::{self, Destination, Metadata};
use crate::plan::{OffsetPlan, Presence};

fn topic_partition() -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(0))
}

/// An event of `g` in `t:0` at this second.
fn event(second: i64, kind: EventKind, before: Option<i64>, after: Option<i64>) -> Event {
    let position = |offset: Option<i64>| offset.map(|offset| Position::at(Offset(offset)));
    let is_member = matches!(kind, EventKind::Start | EventKind::Rewind);
    Event {
        group: "g".into(),
        kind,
        time: Timestamp(second * 1000),
        previous: None,
        record: Some(RecordId { source: PartitionIndex(0), offset: Offset(second) }),
        members: if is_member { Members::Active } else { Members::Empty },
        is_exact: true,
        is_group_gone: false,
        is_between_commands: false,
        has_same_guest: false,
        actor: None,
        operation: None,
        moves: vec![Move::new(topic_partition(), position(before), position(after))],
    }
}

fn moved(second: i64, before: i64, after: i64) -> Event {
    event(second, EventKind::Reset, Some(before), Some(after))
}

fn history(events: impl IntoIterator<Item = Event>) -> History {
    let mut reader = Reader::new(Query::default());
    for event in events {
        reader.take_event(event);
    }
    reader.finish()
}

fn group(now: Option<i64>) -> GroupFacts {
    let position = now.map(|offset| facts::Position::Committed(committed(&Position::at(Offset(offset)))));
    let facts = PartitionFacts {
        position: position.unwrap_or(facts::Position::Never),
        ..PartitionFacts::unasked(topic_partition())
    };
    GroupFacts { group: "g".to_owned(), description: None, unknown: None, partitions: vec![facts] }
}

fn choose<'a>(history: &'a History, named: Option<&Event>) -> Result<Step<'a>, String> {
    choice::choose(&history.timelines("g"), named.map(Event::id), &[], |_| false)
}

fn earlier(history: &History, event: &Event) -> super::Earlier {
    let timelines = history.timelines("g");
    Scope::new(&timelines, &choose(history, Some(event)).unwrap(), &[]).earlier(history)
}

/// Plans the undo of the last event, for a group at this offset in a log with these ends.
fn undone(history: &History, now: i64, ends: (i64, i64)) -> (OffsetPlan, Effects) {
    undone_event(history, choose(history, None).unwrap().event, now, ends)
}

fn undone_event(
    history: &History,
    event: &Event,
    now: i64,
    (start, end): (i64, i64),
) -> (OffsetPlan, Effects) {
    let chosen = choose(history, Some(event)).unwrap();
    let mut timelines = history.timelines("g");
    timelines.get_mut(&topic_partition()).unwrap().read_to(Offset(now));
    let scope = Scope::new(&timelines, &chosen, &[]);
    let earlier = scope.earlier(history);
    let found = |offset| Found { offset: Offset(offset), timestamp: None, leader_epoch: None };
    let log = Bounds { start: found(start), end: found(end), stable_end: None };
    let facts = reset::Facts {
        group: "g".to_owned(),
        presence: Presence::Empty,
        committed: crate::gather::committed(&group(Some(now))),
        scope: earlier.partitions().cloned().collect(),
        left_out: earlier.left_out,
        logs: BTreeMap::from([(topic_partition(), Ok(log))]),
    };
    let mut plan = reset::plan(&facts, &Destination::Earlier(earlier.positions), Metadata::Kept);
    scope.leave_settled(&mut plan, &BTreeSet::new());
    let effects = undo::effects(&timelines, &chosen, &plan);
    (plan, effects)
}

/// The fates of what the undo of the last event passes, for a group at this offset: read, assumed, unchecked
/// and missed.
fn passed_by_undo(history: &History, now: i64) -> [u64; 4] {
    let (plan, _) = undone(history, now, (0, 200));
    let mut timelines = history.timelines("g");
    let timeline = timelines.get_mut(&topic_partition()).unwrap();
    timeline.read_to(Offset(now));
    let forward = forward_moves(&plan, &group(Some(now))).next().unwrap();
    let Fates { read, assumed, unchecked, missed } = forward.passage(Some(timeline)).passed;
    [read, assumed, unchecked, missed]
}

#[test]
fn an_undo_stays_in_the_log_so_that_no_consumer_resets_itself() {
    let history = history([moved(1, 10, 100)]);
    let (plan, effects) = undone(&history, 120, (40, 200));
    assert_eq!(plan.moves[0].new.offset, Offset(40));
    assert_eq!(
        effects.gone,
        ["t:0: no undo brings back 30 records that the log no longer has (offsets 10 to 39)"]
    );
    assert_eq!(
        effects.replays,
        [
            "t:0: the undo brings back up to 60 skipped records (offsets 40 to 99); it repeats up to 20 others (offsets 100 to 119)"
        ]
    );
    let (plan, _) = undone(&history, 2, (0, 5));
    assert!(
        plan.moves.is_empty() && plan.left_out[0].why.message.contains("beyond the log end 5"),
        "{plan:?}"
    );
}

#[test]
fn a_retry_moves_only_the_partitions_in_doubt() {
    let (plan, _) = undone(&history([moved(1, 10, 100)]), 120, (0, 200));
    let history = history([moved(1, 10, 100), moved(99, 110, 10)]);
    let timelines = history.timelines("g");
    let scope = Scope::new(&timelines, &timelines[&topic_partition()].steps[0], &[]);
    let other = TopicPartition::new("t", PartitionIndex(1));
    for (in_doubt, settled_count) in [(topic_partition(), 0), (other, 1)] {
        assert_eq!(scope.leave_settled(&mut plan.clone(), &BTreeSet::from([in_doubt])), settled_count);
    }
}

#[test]
fn an_undo_misses_exactly_the_records_that_were_never_read() {
    assert_eq!(passed_by_undo(&history([moved(1, 10, 100), moved(9, 120, 0)]), 30), [20, 0, 0, 70]);
    let read_later = history([moved(1, 10, 100), moved(9, 120, 10), moved(19, 150, 0)]);
    assert_eq!(passed_by_undo(&read_later, 30), [120, 0, 0, 0]);
    // The group has chosen its first position itself.
    let begun = history([event(1, EventKind::Start, None, Some(50)), moved(9, 60, 0)]);
    assert_eq!(passed_by_undo(&begun, 0), [10, 50, 0, 0]);
}

#[test]
fn an_event_that_is_not_exact_deletes_no_offset() {
    let history = history([Event { is_exact: false, ..event(1, EventKind::Reset, None, Some(5)) }]);
    let (plan, effects) = undone_event(&history, &history.events[0], 5, (0, 10));
    assert!(plan.forgets.is_empty() && plan.left_out.len() == 1, "{plan:?}");
    assert!(effects.summary[1].contains("not exact"), "{effects:?}");
}

#[test]
fn the_undo_of_a_polled_first_commit_in_a_new_log_goes_to_its_start_and_says_what_it_may_repeat() {
    let mut first = Event { record: None, is_exact: false, ..event(1, EventKind::Reset, None, Some(30)) };
    first.moves[0].is_new_log = true;
    let history = history([first]);
    let (plan, effects) = undone_event(&history, &history.events[0], 35, (0, 40));
    assert_eq!(plan.moves[0].new.offset, Offset::ZERO);
    assert_eq!(effects.summary[2], "g: the group may already have read 30 records that the undo recovers");
}

#[test]
fn the_end_of_a_recreated_log_puts_no_reset_in_the_old_one_outside() {
    let mut history = history([
        moved(1, 10, 100),
        event(10, EventKind::TopicDeletion, Some(100), None),
        event(20, EventKind::Reset, None, Some(1_260)),
    ]);
    history.log_ends.insert(topic_partition(), Offset(8));
    let timeline = &history.timelines("g")[&topic_partition()];
    assert_eq!(timeline.steps[0].claim.map(|claim| claim.row), Some(9));
    assert!(timeline.outside_commit().is_none() && timeline.skips().is_empty());
}

#[test]
fn the_undo_of_a_commit_beyond_the_end_ends_the_replay_of_a_consumer_without_membership() {
    let mut history = history([moved(1, 52, 5_000), moved(9, 5_000, 3)]);
    history.log_ends.insert(topic_partition(), Offset(61));
    assert_eq!(undone(&history, 3, (0, 61)).0.moves[0].new.offset, Offset(52));
}

#[test]
fn an_overtaking_is_never_undone_and_a_deleted_topic_never_restored() {
    let overtaken = history([moved(1, 10, 20), event(9, EventKind::Overtaken, Some(20), Some(30))]);
    assert_eq!(choose(&overtaken, None).unwrap().event.kind, EventKind::Reset);
    assert!(choose(&overtaken, Some(&overtaken.events[1])).is_err());
    assert_eq!(
        words::what(&overtaken.events[1]),
        "t:0: the log lost up to 10 unread records (offsets 20 to 29)"
    );
    let deleted = history([moved(1, 10, 20), event(9, EventKind::TopicDeletion, Some(20), None)]);
    assert!(earlier(&deleted, &deleted.events[0]).positions.is_empty());
    assert!(removed::removed_offsets(&deleted, &group(None), &[]).earlier.positions.is_empty());
}

#[test]
fn a_rewind_to_a_removed_offset_is_a_repair_only_after_a_skip() {
    for (resumed, chosen) in [(5, EventKind::Reset), (30, EventKind::Deletion)] {
        let history = history([
            event(1, EventKind::Deletion, Some(20), None),
            event(9, EventKind::Start, None, Some(resumed)),
            moved(99, 37, 20),
        ]);
        assert_eq!(choose(&history, None).unwrap().event.kind, chosen);
    }
}

#[test]
fn a_renewal_that_adds_a_leader_epoch_hides_no_reset() {
    let mut renewal = moved(99, 30, 30);
    renewal.moves[0].after.as_mut().unwrap().leader_epoch = Some(milepost_model::LeaderEpoch(0));
    let history = history([moved(1, 10, 20), renewal]);
    assert_eq!(choose(&history, None).unwrap().from, Some(Offset(10)));
}

#[test]
fn a_removed_offset_is_restored_only_where_there_is_none() {
    let history = history([
        event(1, EventKind::Expiry, Some(5), None),
        Event { is_exact: false, ..event(9, EventKind::Removal, None, None) },
    ]);
    let restored = |now| {
        removed::removed_offsets(&history, &group(now), &[])
            .earlier
            .positions
            .into_values()
            .collect::<Vec<_>>()
    };
    assert_eq!(restored(None), [Some(committed(&Position::at(Offset(5))))]);
    assert_eq!(restored(Some(7)), []);
}

#[test]
fn a_position_between_samples_is_the_earlier_one_and_says_how_far_off_it_is() {
    let history = history([moved(1, 0, 10), moved(9, 50, 90)]);
    let (earlier, past::Exactness { notes: message, .. }) = past::positions(
        &history,
        Density::Sampled,
        (&group(Some(90)), Timestamp(5000)),
        &[],
        &BTreeMap::new(),
    );
    assert_eq!(earlier.positions[&topic_partition()].as_ref().unwrap().offset, Offset(10));
    assert!(
        message.len() == 1 && message[0].ends_with("further on, by at most 40 records in total"),
        "{message:?}"
    );
}

#[test]
fn a_partition_that_was_first_read_later_goes_back_to_where_the_group_began() {
    let at_fifth_second = |first: Event, now: Option<i64>| {
        let history = history([Event { group: "other".into(), ..moved(1, 0, 1) }, first]);
        let (earlier, _) = past::positions(
            &history,
            Density::Sampled,
            (&group(now), Timestamp(5000)),
            &[],
            &BTreeMap::new(),
        );
        earlier.positions[&topic_partition()].as_ref().map(|committed| committed.offset.0)
    };
    let mut start = event(9, EventKind::Start, None, Some(50));
    assert_eq!(at_fifth_second(start.clone(), Some(50)), Some(0));
    assert_eq!(at_fifth_second(start.clone(), None), Some(0));
    start.moves[0].began = Some(Offset(30));
    assert_eq!(at_fifth_second(start, Some(90)), Some(30));

    let by_tool = event(9, EventKind::Reset, None, Some(50));
    assert_eq!(at_fifth_second(by_tool.clone(), Some(90)), Some(0));
    assert_eq!(at_fifth_second(by_tool, Some(50)), None);
}

#[test]
fn a_cut_history_vouches_neither_for_a_position_nor_for_its_absence() {
    let at_fifth_second = |first: Event| {
        let mut history = history([first]);
        history.is_cut = true;
        past::positions(
            &history,
            Density::EveryCommit,
            (&group(Some(10)), Timestamp(5000)),
            &[],
            &BTreeMap::new(),
        )
    };
    let (_, exactness) = at_fifth_second(moved(1, 0, 10));
    assert!(exactness.notes.is_empty(), "{:?}", exactness.notes);
    assert!(exactness.gap.unwrap().contains("too large"));

    let (earlier, _) = at_fifth_second(event(1, EventKind::Expiry, Some(5), None));
    assert!(earlier.positions.is_empty());
    assert!(earlier.left_out[&topic_partition()].message.contains("too large"));
}

#[test]
fn an_operation_confirms_only_the_move_with_its_offsets() {
    let left = |events: &[Event], second: i64, from, to| {
        let mut reader = Reader::new(Query::default());
        for event in events {
            reader.take_event(event.clone());
        }
        let moves = event(0, EventKind::Reset, from, to).moves;
        let event = Event::from_operation("g", Timestamp(second * 1000), moves);
        with_operation(reader, OwnChange { event, may_be_added: false }).unconfirmed_skips(Timestamp(0)).len()
    };
    let twice = [moved(10, 5, 50), moved(20, 50, 5), moved(30, 5, 50)];
    assert_eq!([9, 29, 999].map(|second| left(&twice, second, Some(5), Some(50))), [1, 0, 1]);
    assert_eq!([left(&twice, 29, Some(6), Some(50)), left(&twice, 29, Some(5), Some(51))], [1, 1]);

    // The plan of a deletion does not show where the consumer will start.
    let resumed =
        [event(10, EventKind::Deletion, Some(5), None), event(20, EventKind::Reset, None, Some(50))];
    assert_eq!([left(&resumed, 9, Some(5), None), left(&resumed, 19, None, Some(50))], [1, 0]);

    // The reset that `below-log-start` recommends ends the matter.
    let overtaken = [event(10, EventKind::Overtaken, Some(5), Some(50)), moved(9000, 5, 50)];
    assert_eq!([8999, 9].map(|second| left(&overtaken, second, Some(5), Some(50))), [0, 1]);
}

#[test]
fn the_first_commit_after_an_overtaking_is_a_possible_skip_and_no_progress() {
    let history = history([
        event(1, EventKind::Start, None, Some(10)),
        event(10, EventKind::Overtaken, Some(10), Some(50)),
        event(20, EventKind::Start, Some(10), Some(100)),
    ]);
    assert_eq!(
        words::what(&history.events[1]),
        "t:0: the log lost up to 40 unread records (offsets 10 to 49), next commit at 100"
    );
    let facts = history.skips(Timestamp(0)).iter().map(skips::facts).collect::<Vec<_>>();
    let found: Vec<_> =
        facts.iter().map(|skip| (skip.offsets.end.0, skip.is_certain, skip.is_overtaken)).collect();
    assert_eq!(found, [(50, true, true), (100, false, false)]);
    assert!(facts[1].cause.starts_with("the first commit after the deletion of records"));
    let steps = progress::steps(&history, "g", Timestamp(0), Some((&group(Some(105)), Timestamp(30_000))));
    assert_eq!(steps.iter().map(|step| step.consumed).sum::<u64>(), 5);
}

/// Where the undo of the first of these events moves a group that is at this offset.
fn target(events: &[Event], now: i64) -> Option<i64> {
    let history = history(events.to_vec());
    let (plan, _) = undone_event(&history, &history.events[0], now, (0, 200));
    plan.moves.first().map(|planned| planned.new.offset.0)
}

#[test]
fn an_undo_is_done_until_the_records_are_skipped_again() {
    let events = [moved(1, 10, 100), moved(9, 120, 10), moved(19, 20, 120)];
    assert_eq!([1, 2, 3].map(|count| target(&events[..count], 130)), [Some(10), None, Some(10)]);
}

#[test]
fn the_undo_of_a_reset_beyond_the_end_also_ends_the_replay_that_it_has_caused() {
    let events = [moved(1, 10, 5_000), event(9, EventKind::Rewind, Some(5_000), Some(3))];
    let mut known = history(events.clone());
    known.log_ends.insert(topic_partition(), Offset(200));
    assert_eq!(choose(&known, None).unwrap().event.kind, EventKind::Reset);
    assert_eq!([5, 20].map(|now| target(&events, now)), [Some(10), None]);
}

#[test]
fn a_polled_advance_stays_unchecked_after_a_rewind() {
    let history = history([polled(1, 10, 10, 100), moved(20, 100, 5)]);
    assert_eq!(passed_by_undo(&history, 10), [0, 0, 90, 0]);
}

#[test]
fn after_an_expiry_only_a_skip_or_a_needless_replay_is_undone() {
    let expiry = || event(1, EventKind::Expiry, Some(50), None);
    let resumed = |offset| event(9, EventKind::Start, None, Some(offset));
    assert_eq!(target(&[expiry(), resumed(80)], 90), Some(50));
    assert_eq!(target(&[expiry(), resumed(5)], 20), Some(50));
    assert_eq!(target(&[expiry(), resumed(5)], 90), None);
    assert_eq!(target(&[expiry(), resumed(50)], 90), None);
    assert_eq!(target(&[expiry(), resumed(5), moved(19, 60, 20)], 20), None);
}

#[test]
fn the_undo_of_an_expiry_ignores_an_earlier_stop() {
    let mut old = event(1, EventKind::Expiry, Some(5), None);
    let quiet = Move { partition: TopicPartition::new("t", PartitionIndex(1)), ..old.moves[0].clone() };
    old.moves.push(quiet);
    let resumed = event(9, EventKind::Start, None, Some(20));
    let history = history([old, resumed, event(99, EventKind::Expiry, Some(70), None)]);
    let earlier = earlier(&history, &history.events[1]);
    assert_eq!(earlier.positions[&topic_partition()].as_ref().unwrap().offset, Offset(70));
}

/// An event that a poll at this second has found. The last change before it was at the second `previous`.
fn polled(previous: i64, second: i64, before: i64, after: i64) -> Event {
    Event {
        record: None,
        is_exact: false,
        previous: Some(Timestamp(previous * 1000)),
        ..moved(second, before, after)
    }
}

fn consumed(history: &History) -> u64 {
    progress::steps(history, "g", Timestamp(0), None).iter().map(|step| step.consumed).sum()
}

#[test]
fn nothing_counts_as_read_between_a_reset_and_an_undo_that_polls_have_seen_with_a_later_change() {
    let mut reader = Reader::new(Query::default());
    reader.take_event(polled(1, 10, 30, 100));
    reader.take_event(polled(10, 65, 100, 35));
    let undo = Event::from_operation("g", Timestamp(60_000), moved(0, 100, 30).moves);
    assert_eq!(consumed(&with_operation(reader, OwnChange { event: undo, may_be_added: true })), 0);
}

#[test]
fn a_reset_that_two_polls_have_seen_in_parts_is_no_reading() {
    let mut second_part = polled(10, 11, 30, 100);
    second_part.moves[0].partition = TopicPartition::new("t", PartitionIndex(1));
    let history = history([polled(1, 10, 30, 100), second_part]);
    assert_eq!((history.events.len(), consumed(&history)), (1, 0));
}

#[test]
fn only_an_advance_around_a_stop_that_keeps_an_epoch_is_shown_as_reading() {
    for (leader_epoch, expected) in [(Some(milepost_model::LeaderEpoch(0)), 70), (None, 0)] {
        let at = |offset| Some(Position { leader_epoch, ..Position::at(Offset(offset)) });
        let moves = vec![Move { began: Some(Offset(100)), ..Move::new(topic_partition(), at(30), at(100)) }];
        let stop = Event { kind: EventKind::Stop, moves, ..polled(10, 20, 30, 100) };
        assert_eq!(consumed(&history([polled(1, 10, 50, 30), stop])), expected);
    }
}

#[test]
fn a_plain_undo_takes_a_step_that_is_not_checked_only_if_it_is_alone() {
    let run = polled(10, 20, 500, 510);
    let time_of_choice =
        |events: &[Event]| choose(&history(events.to_vec()), None).map(|step| step.event.time);
    assert_eq!(time_of_choice(&[own(10, 10, 500), run.clone()]), Ok(Timestamp(10_000)));
    assert_eq!(time_of_choice(std::slice::from_ref(&run)), Ok(Timestamp(20_000)));
    assert!(time_of_choice(&[polled(1, 10, 10, 500), run]).unwrap_err().contains("--event"));
}

#[test]
fn reading_in_another_topic_does_not_hide_an_expiry() {
    let mut reading = Event { members: Members::Never, ..moved(100, 5, 9) };
    reading.moves[0].partition = TopicPartition::new("other", PartitionIndex(0));
    let expiry = Event { members: Members::Never, ..event(10, EventKind::Expiry, Some(36), None) };
    let history = history([expiry, reading]);
    assert_eq!(choose(&history, None).unwrap().event.kind, EventKind::Expiry);
    assert_eq!(choice::unchecked_steps(&history.timelines("g"), &[]).len(), 1);
}

#[test]
fn a_step_that_is_not_checked_stays_so_for_the_undo_of_a_rescue() {
    for unknown in [polled(1, 10, 10, 100), Event { members: Members::Never, ..moved(1, 10, 100) }] {
        for target in [0, 10] {
            let rescue = Event::from_operation("g", Timestamp(20_000), moved(0, 100, target).moves);
            assert_eq!(passed_by_undo(&history([unknown.clone(), rescue]), 20), [0, 0, 80, 0]);
        }
    }
}

#[test]
fn a_backfill_is_unchecked_if_the_beginning_of_the_group_is_known() {
    let mut start = event(1, EventKind::Start, None, Some(55));
    start.moves[0].began = Some(Offset(50));
    let copied =
        Event::from_operation("g", Timestamp(1_000), event(1, EventKind::Start, None, Some(50)).moves);
    for start in [start, copied] {
        assert_eq!(passed_by_undo(&history([start, moved(9, 60, 0)]), 10), [10, 0, 40, 0]);
    }
}

#[test]
fn reading_that_a_poll_has_seen_beside_our_rewind_is_no_event() {
    let mut seen = Event { kind: EventKind::Rewind, members: Members::Never, ..polled(1, 10, 190, 0) };
    let own = Event::from_operation("g", Timestamp(9_000), seen.moves.clone());
    let read = moved(10, 170, 174).moves.remove(0);
    seen.moves.push(Move { partition: TopicPartition::new("u", PartitionIndex(0)), ..read });

    let mut reader = Reader::new(Query::default());
    reader.take_event(seen);
    let history = with_operation(reader, OwnChange { event: own, may_be_added: true });
    assert!(choose(&history, None).unwrap().event.is_from_operation());
}

#[test]
fn a_commit_beyond_the_end_of_the_log_is_no_reading() {
    for first_commit in [2, 5_000] {
        let mut history = history([
            event(1, EventKind::Start, None, Some(first_commit)),
            event(10, EventKind::Rewind, Some(5_000), Some(3)),
            moved(20, 10, 100),
            moved(30, 100, 10),
        ]);
        history.log_ends.insert(topic_partition(), Offset(200));
        assert_eq!(passed_by_undo(&history, 10), [0, 0, 0, 90], "{first_commit}");
    }
}

/// Merges polls with the events of `__consumer_offsets`, which may lack those until the second `gap_end`.
fn merged(polls: &[Event], logged: &[Event], gap_end: Option<i64>) -> History {
    let [reader, mut log] = [polls, logged].map(|events| {
        let mut reader = Reader::new(Query::default());
        for event in events {
            reader.take_event(event.clone());
        }
        reader
    });
    if let Some(second) = gap_end {
        log.take_damage(Damage { tier: Tier::Events, until: Timestamp(second * 1000) });
    }
    let sources = [(Rank::Polls, reader), (Rank::Log, log)];
    merge(
        sources.map(|(rank, reader)| Evidence::new(rank, reader, Some(Evidence::PRESENT))).into(),
        Vec::new(),
    )
}

fn with_operation(reader: Reader, operation: OwnChange) -> History {
    merge(vec![Evidence::new(Rank::Polls, reader, None)], vec![operation])
}

#[test]
fn events_that_both_polls_and_the_offsets_topic_show_count_once() {
    let polls = [polled(1, 11, 10, 100), polled(11, 21, 100, 10)];
    let logged = [moved(10, 10, 100), moved(20, 100, 10)];
    assert_eq!(passed_by_undo(&merged(&polls, &logged, None), 10), [0, 0, 0, 90]);
    for gap_end in [None, Some(10), Some(20)] {
        let history = merged(&polls, &logged, gap_end);
        assert_eq!(Vec::from_iter(history.events.iter().map(|event| event.time.0 / 1000)), [10, 20]);
    }
}

#[test]
fn the_offsets_topic_clears_a_polled_run_but_not_the_commit_after_a_loss() {
    let polls = [
        polled(2, 10, 5, 10),
        Event { record: None, ..event(20, EventKind::Overtaken, Some(10), Some(50)) },
        Event { kind: EventKind::Start, ..polled(10, 30, 10, 100) },
    ];
    for gap_end in [None, Some(1)] {
        let history = merged(&polls, &[event(1, EventKind::Start, None, Some(5))], gap_end);
        let ends = history.skips(Timestamp(0)).into_iter().map(|skip| skip.offsets.end.0);
        assert_eq!(Vec::from_iter(ends), [50, 100]);
    }
}

#[test]
fn the_offsets_topic_replaces_a_polled_jump() {
    let polls = [Event { kind: EventKind::Jump, members: Members::Active, ..polled(10, 20, 10, 9000) }];
    assert!(!merged(&polls, &[moved(15, 10, 9000)], None).events.iter().any(Event::is_polled));
}

fn own(second: i64, before: i64, after: i64) -> Event {
    Event::from_operation("g", Timestamp(second * 1000), moved(0, before, after).moves)
}

#[test]
fn a_rewind_over_short_runs_or_a_restart_proves_no_reading() {
    let runs = vec![polled(1, 10, 10, 50), polled(10, 20, 50, 100)];
    let mut restart = Event { kind: EventKind::Stop, members: Members::Active, ..polled(1, 10, 10, 100) };
    restart.moves[0].began = Some(Offset(100));
    let undone_before = [runs.clone(), vec![own(30, 100, 20), own(40, 20, 100)]].concat();
    for mut events in [runs, vec![restart], undone_before] {
        events.push(own(50, 100, 20));
        let [_, _, unchecked, missed] = passed_by_undo(&history(events), 20);
        assert_eq!(unchecked + missed, 80);
    }
}

#[test]
fn an_undo_counts_the_records_from_before_the_history_as_unproven() {
    assert_eq!(passed_by_undo(&history([own(1, 100, 0)]), 30), [0, 70, 0, 0]);
}
