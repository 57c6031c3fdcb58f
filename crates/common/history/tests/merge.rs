//! Merges every combination of ranks and coverage over three spans.

use milepost_history::{
    Event, EventKind, Evidence, Gap, GapReason, History, Members, Move, OwnChange, Position, Query, Rank,
    Reader, RecordId, merge,
};
use milepost_model::{Offset, Timestamp};

use crate::rig::{HOUR_MS, MINUTE_MS, SOURCE, START, topic_partition};

const RANKS: [Rank; 5] = [Rank::Server, Rank::Log, Rank::EarlierLog, Rank::Polls, Rank::CommandPolls];
const SPANS: [i64; 3] = [0, 1, 2];
/// All sources see the change in this partition. Each also claims one in the partition with its own number.
const SHARED: i32 = 9;
/// Only an operation of ours knows of a change here.
const OPERATED: i32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Advance,
    Rewind,
    Removal,
    Loss,
}

/// A minute within the hour of a span.
fn time(span: i64, minute: i64) -> Timestamp {
    START.plus_ms(span * HOUR_MS + minute * MINUTE_MS)
}

/// The change in a span, as a source of this rank writes it. The metadata names the source.
fn event(rank: Rank, span: i64, change: Change, partitions: &[i32]) -> Event {
    let position =
        |offset| Position { metadata: Some(format!("{rank:?}").into()), ..Position::at(Offset(offset)) };
    let before = 1_000 * (span + 1);
    let (kind, after) = match change {
        Change::Advance => (EventKind::Reset, Some(before + 100)),
        Change::Rewind => (EventKind::Rewind, Some(before - 100)),
        Change::Removal => (EventKind::Removal, None),
        Change::Loss => (EventKind::Overtaken, Some(before + 100)),
    };
    let moves = partitions
        .iter()
        .map(|index| Move::new(topic_partition(*index), Some(position(before)), after.map(position)));
    let event = Event::new("g", kind, time(span, 30), Members::Empty, moves.collect());
    if change == Change::Loss {
        return Event { is_exact: true, ..event };
    }
    if rank >= Rank::Polls {
        return Event { time: time(span, 40), previous: Some(time(span, 20)), ..event };
    }
    Event { is_exact: true, record: Some(RecordId { source: SOURCE, offset: Offset(span) }), ..event }
}

fn evidence(rank: Rank, covers: impl Fn(i64) -> bool, events: impl IntoIterator<Item = Event>) -> Evidence {
    let mut reader = Reader::new(Query::default());
    for span in SPANS.into_iter().filter(|span| !covers(*span)) {
        let from = Some(time(span, 0));
        reader.take_gap(Gap {
            reason: GapReason::Compacted,
            from,
            until: time(span, 59),
            source: None,
            group: None,
        });
    }
    for event in events {
        reader.take_event(event);
    }
    Evidence::new(rank, reader, (rank != Rank::CommandPolls).then_some(Evidence::PRESENT))
}

/// The sources of the changes that a history has in one span and partition.
fn sources_of(history: &History, span: i64, partition: i32) -> Vec<String> {
    let events = history.events.iter().filter(|event| (time(span, 0)..time(span, 59)).contains(&event.time));
    let befores = events.filter_map(|event| event.move_in(&topic_partition(partition))?.before.as_ref());
    befores.map(|before| before.metadata.as_deref().unwrap_or("ours").to_owned()).collect()
}

fn check(change: Change, coverage: u32) {
    let covers = |rank: Rank, span: i64| coverage & (1 << (3 * rank as i64 + span)) != 0;
    let ranks = RANKS.into_iter().filter(|rank| SPANS.iter().any(|span| covers(*rank, *span)));
    let ranks: Vec<Rank> = ranks.collect();
    let sources = ranks.iter().map(|&rank| {
        let spans = SPANS.into_iter().filter(|span| covers(rank, *span));
        let events = spans.map(|span| event(rank, span, change, &[rank as i32, SHARED]));
        evidence(rank, |span| covers(rank, span), events)
    });
    let operations = SPANS.map(|span| {
        let moved = Move::new(
            topic_partition(OPERATED),
            Some(Position::at(Offset(9))),
            Some(Position::at(Offset(span))),
        );
        OwnChange { event: Event::from_operation("g", time(span, 50), vec![moved]), may_be_added: true }
    });
    let history = merge(sources.collect(), operations.into());

    for span in SPANS {
        let case = format!("{change:?} in span {span} of {coverage:015b}");
        let best = RANKS.into_iter().find(|rank| covers(*rank, span));
        let stands = |rank: Rank| match change {
            _ if !covers(rank, span) => false,
            Change::Loss => true,
            Change::Removal if rank == Rank::CommandPolls => true,
            Change::Advance if rank == Rank::CommandPolls => ranks.len() == 1,
            _ => best == Some(rank),
        };
        for rank in RANKS {
            assert_eq!(
                sources_of(&history, span, rank as i32).len(),
                usize::from(stands(rank)),
                "{rank:?}: {case}"
            );
        }

        let shared = sources_of(&history, span, SHARED);
        let winner = best.filter(|rank| stands(*rank));
        assert_eq!(shared.len(), usize::from(winner.is_some()), "{case}");
        if change != Change::Loss {
            assert_eq!(shared.first(), winner.map(|rank| format!("{rank:?}")).as_ref(), "{case}");
        }

        let is_logged = best.is_some_and(|rank| rank <= Rank::Log);
        assert_eq!(sources_of(&history, span, OPERATED).len(), usize::from(!is_logged), "{case}");
        let has_gap = ranks.first().is_some_and(|first| !covers(*first, span));
        assert_eq!(history.has_gap_between("g", time(span, 1), time(span, 58)), has_gap, "{case}");
        assert_eq!(
            history.may_lack_events("g", time(span, 1), time(span, 58)),
            has_gap && !is_logged,
            "{case}"
        );
    }
}

#[test]
fn every_combination_of_ranks_and_coverage_has_each_change_once_from_its_best_source() {
    for change in [Change::Advance, Change::Rewind, Change::Removal, Change::Loss] {
        for coverage in 0..1 << (RANKS.len() * SPANS.len()) {
            check(change, coverage);
        }
    }
}

#[test]
fn a_source_that_lacks_the_earlier_offset_yields_to_every_source_that_has_it() {
    for (guessing, knowing) in RANKS.into_iter().flat_map(|rank| RANKS.map(|other| (rank, other))) {
        for (change, coverage) in [Change::Rewind, Change::Removal].into_iter().flat_map(|change| {
            [(false, false), (false, true), (true, false), (true, true)].map(|coverage| (change, coverage))
        }) {
            let mut guess = Event { is_exact: false, ..event(guessing, 1, change, &[SHARED]) };
            guess.moves[0].before = None;
            if change == Change::Rewind {
                guess.kind = EventKind::Start;
            }
            let sources = vec![
                evidence(guessing, |_| coverage.0, [guess]),
                evidence(knowing, |_| coverage.1, [event(knowing, 1, change, &[SHARED])]),
            ];
            let history = merge(sources, Vec::new());
            let case = format!("{change:?}: {guessing:?} beside {knowing:?}, {coverage:?}");
            assert_eq!(history.events.len(), 1, "{case}");
            assert_eq!(sources_of(&history, 1, SHARED), [format!("{knowing:?}")], "{case}");
        }
    }
}

#[test]
fn the_log_completes_an_event_of_which_the_server_has_only_a_part() {
    let actor = Some(milepost_history::Actor { client_id: "tool".to_owned(), ..Default::default() });
    let part = Event { kind: EventKind::Deletion, actor, ..event(Rank::Server, 1, Change::Removal, &[0]) };
    let id = part.id();
    let sources = vec![
        evidence(Rank::Server, |span| span != 1, [part]),
        evidence(Rank::Log, |_| true, [event(Rank::Log, 1, Change::Removal, &[0, 1, 2])]),
    ];
    let history = merge(sources, Vec::new());
    let [whole] = &history.events[..] else { panic!("{:?}", history.events) };
    assert_eq!((whole.id(), whole.kind, whole.moves.len()), (id, EventKind::Deletion, 3));
}
