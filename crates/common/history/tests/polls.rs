//! What polls and milepost's own operations say about the stops of a group.

use std::collections::BTreeMap;

use milepost_history::{
    Certainty, Event, Evidence, History, LogEnds, Members, Move, NoContext, OwnChange, Poll, PolledGroup,
    Position, Query, Rank, Reader, Recorder, Settings, merge,
};
use milepost_model::{LeaderEpoch, Offset, Timestamp};

use crate::rig::{START, topic_partition};

pub(crate) const EPOCH: Option<LeaderEpoch> = Some(LeaderEpoch(0));

/// A recorder that polls one group, and the operations of its machine.
pub(crate) struct Polls {
    recorder: Recorder,
    group: PolledGroup,
    pub(crate) now: Timestamp,
    epoch: Option<LeaderEpoch>,
    operations: Vec<OwnChange>,
}

impl Polls {
    pub(crate) fn new() -> Self {
        Self {
            recorder: Recorder::new(Settings { is_polling: true, ..Settings::new("c", 1) }),
            group: PolledGroup::default(),
            now: START,
            epoch: EPOCH,
            operations: Vec::new(),
        }
    }

    /// The member `a` has read up to 30.
    fn reading(epoch: Option<LeaderEpoch>) -> Self {
        let mut polls = Self { epoch, ..Self::new() };
        for offset in [10, 20, 30] {
            polls.poll(&["a"], offset);
        }
        polls
    }

    /// Polls ten seconds after the last step.
    fn poll(&mut self, ids: &[&str], offset: i64) {
        self.now = self.now.plus_ms(10_000);
        let members = if ids.is_empty() { Members::Empty } else { Members::Active };
        let position = Position { leader_epoch: self.epoch, ..Position::at(Offset(offset)) };
        self.observe(members, ids, Some(position), LogEnds { start: Offset::ZERO, end: Offset(10_000) });
    }

    pub(crate) fn observe(
        &mut self,
        members: Members,
        ids: &[&str],
        position: Option<Position>,
        log: LogEnds,
    ) {
        self.recorder.note_log(&topic_partition(0).topic, topic_partition(0).partition, log, self.now);
        let positions = &BTreeMap::from_iter(position.map(|position| (topic_partition(0), position)));
        let poll = Poll { group: "g", members, member_ids: ids, positions, time: self.now };
        self.recorder.observe_poll(&mut self.group, poll, &mut NoContext);
        self.recorder.caught_up(self.now);
        self.recorder.find_overtaken(&mut NoContext);
    }

    fn operate(&mut self, from: i64, to: i64) {
        self.now = self.now.plus_ms(3_000);
        let moved =
            Move::new(topic_partition(0), Some(Position::at(Offset(from))), Some(Position::at(Offset(to))));
        let event = Event::from_operation("g", self.now, vec![moved]);
        self.operations.push(OwnChange { event, may_be_added: true });
    }

    /// Kafka's tool has moved the stopped group from 30 to 100, and milepost has just undone that.
    fn after_undo() -> Self {
        let mut polls = Self::reading(EPOCH);
        polls.poll(&[], 30);
        polls.epoch = None;
        polls.poll(&[], 100);
        polls.operate(100, 30);
        polls
    }

    pub(crate) fn evidence(&mut self) -> Evidence {
        let mut reader = Reader::new(Query::default());
        while self.recorder.has_chunks() {
            for chunk in self.recorder.take_chunks() {
                reader.take(&chunk.bytes).unwrap();
            }
        }
        Evidence::new(Rank::Polls, reader, Some(self.now))
    }

    fn history(mut self) -> History {
        merge(vec![self.evidence()], self.operations)
    }
}

fn claims(history: &History) -> Vec<(i64, i64, Certainty)> {
    let skips = history.unconfirmed_skips(Timestamp(0));
    skips.iter().map(|skip| (skip.offsets.start.0, skip.offsets.end.0, skip.evidence)).collect()
}

fn changes(history: &History) -> Vec<(i64, i64)> {
    let change = |event: &Event| event.moves[0].offsets().map(|(from, to)| (from.0, to.0));
    history.events.iter().filter_map(change).collect()
}

#[test]
fn a_member_that_stays_proves_that_no_tool_has_committed() {
    let mut polls = Polls::reading(None);
    polls.poll(&["a", "b"], 4_000);
    let history = polls.history();
    assert_eq!((claims(&history), history.stops_of("g").count()), (vec![], 0));
}

#[test]
fn the_size_of_an_advance_changes_no_claim() {
    for offset in [31, 9_000] {
        for (epoch, expected) in [(EPOCH, vec![]), (None, vec![(30, offset, Certainty::Unverified)])] {
            let mut polls = Polls::reading(epoch);
            polls.poll(&["b"], offset);
            assert_eq!(claims(&polls.history()), expected);
        }
    }
}

#[test]
fn polls_that_have_found_nothing_new_still_count_as_close() {
    for (pause_ms, evidence) in [(3_000, Certainty::Possible), (3_001, Certainty::Unverified)] {
        let mut polls = Polls::reading(None);
        polls.poll(&[], 30);
        polls.now = polls.now.plus_ms(600_000);
        polls.group.note_unchanged(polls.now);
        polls.now = polls.now.plus_ms(pause_ms - 10_000);
        polls.poll(&[], 100);
        assert_eq!(claims(&polls.history()), [(30, 100, evidence)]);
    }
}

#[test]
fn an_operation_replaces_what_the_polls_have_seen_of_it() {
    for (ids, target, polled) in [(&[][..], 100, 100), (&["b"], 100, 110), (&["b"], 5, 15), (&["a"], 5, 15)] {
        let mut polls = Polls::reading(EPOCH);
        polls.operate(30, target);
        polls.poll(ids, polled);
        let history = polls.history();
        assert_eq!((claims(&history), changes(&history)), (vec![], vec![(30, target)]));
    }
}

#[test]
fn an_operation_is_found_although_the_clocks_differ() {
    for skew_ms in [-20_000, 20_000] {
        let mut polls = Polls::after_undo();
        polls.operations[0].event.time = polls.now.plus_ms(skew_ms);
        polls.poll(&[], 30);
        let history = polls.history();
        assert_eq!((claims(&history), changes(&history)), (vec![], vec![(30, 100), (100, 30)]), "{skew_ms}");
    }
}

#[test]
fn a_reset_with_the_very_offsets_is_ours_although_its_clock_is_minutes_off() {
    for skew_ms in [-120_000, 120_000] {
        let mut polls = Polls::reading(EPOCH);
        for _ in 0..20 {
            polls.poll(&[], 30);
        }
        polls.operate(30, 100);
        polls.operations[0].event.time = polls.now.plus_ms(skew_ms);
        polls.poll(&[], 100);
        let history = polls.history();
        assert_eq!((claims(&history), changes(&history)), (vec![], vec![(30, 100)]), "{skew_ms}");
    }
}

#[test]
fn a_poll_between_the_start_of_a_command_and_its_commit_changes_nothing() {
    let mut polls = Polls::reading(EPOCH);
    polls.operate(35, 100);
    polls.poll(&[], 35);
    polls.poll(&["b"], 110);
    let history = polls.history();
    assert_eq!((claims(&history), changes(&history)), (vec![], vec![(35, 100)]));
    assert_eq!(Vec::from_iter(history.skips(START).iter().map(milepost_history::Skip::count)), [65]);
}

#[test]
fn an_undone_operation_does_not_excuse_a_reset_by_another_tool() {
    let mut polls = Polls::reading(None);
    polls.poll(&[], 30);
    polls.operate(30, 100);
    polls.operate(100, 30);
    polls.poll(&[], 110);
    assert_eq!(claims(&polls.history()), [(30, 110, Certainty::Unverified)]);
}

#[test]
fn two_operations_between_two_polls_leave_no_event_of_another_tool() {
    for (ids, polled) in [(&[][..], 70), (&["b"], 75)] {
        let mut polls = Polls::after_undo();
        polls.operate(30, 70);
        polls.poll(ids, polled);
        assert_eq!(changes(&polls.history()), [(30, 100), (100, 30), (30, 70)]);
    }
}

#[test]
fn the_finding_returns_if_a_doubtful_commit_overwrites_an_undo() {
    for (epoch, expected) in [(EPOCH, None), (None, Some((30, 100, Certainty::Possible)))] {
        let mut polls = Polls::after_undo();
        polls.epoch = epoch;
        polls.poll(&["b"], 105);
        assert_eq!(claims(&polls.history()).first().copied(), expected);
    }
}
