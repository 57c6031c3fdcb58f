//! Chooses the events of one group among those of several sources. Each partition of an event is judged by
//! itself.
//!
//! 1. For each time, the best source that covers it wins. A polled event needs the whole time between its
//!    two polls covered.
//! 2. A loss to retention comes from any source, because the log never shows it. So does the commit that
//!    ends it, which the log shows as mere progress.
//! 3. Our operations label the events, and fill only gaps. That is in [`super::operations`].
//! 4. A change that several sources show counts once, from the one that knows the offset before it. In a
//!    compacted log, each last commit looks like a first one, and a tombstone has no offset. Such a *guess*
//!    covers nothing, and yields to any source that covers its time.
//! 5. The polls of commands are too far apart to tell a reset from reading. Within the reach of another
//!    source, they add only removals, and rewinds in its gaps.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{PartitionIndex, Timestamp};

use super::evidence::{Evidence, GroupEntries, Rank};
use super::{CLOCK_SKEW_MS, PARTS_WITHIN_MS};
use crate::event::{Event, EventKind, Move};
use crate::position::TopicPartition;
use crate::spans::{Span, Spans};

/// What one source says of one group.
pub(crate) struct Account {
    pub(crate) rank: Rank,
    pub(crate) covers: Spans,
    /// Until when the source has either each event or a gap.
    pub(crate) until: Option<Timestamp>,
    pub(crate) entries: GroupEntries,
}

impl Account {
    pub(crate) fn new(
        source: &Evidence,
        group: &str,
        log_partition: Option<PartitionIndex>,
        entries: GroupEntries,
    ) -> Self {
        let covers = source.covers.spans(group, log_partition);
        Self { rank: source.rank, covers, until: source.covers.until_for(group), entries }
    }
}

/// Returns the events and subscriptions that stand. The best account comes first.
pub(crate) fn choose(mut accounts: Vec<Account>) -> GroupEntries {
    if accounts.len() == 1 {
        return accounts.remove(0).entries;
    }

    let indexes: Vec<Index<'_>> =
        accounts.iter().map(|account| Index::new(&account.entries.events)).collect();
    let mut events: Vec<Vec<Event>> =
        (0..accounts.len()).map(|own| uncovered_events(own, &accounts, &indexes)).collect();
    // A guess must not yield to a change that is itself dropped, so guesses are judged last.
    events = without_repeats(&events, Judged::Facts);
    events = without_repeats(&events, Judged::Guesses);

    let mut chosen = GroupEntries::default();
    for (own, own_events) in events.into_iter().enumerate() {
        let better = &accounts[..own];
        chosen.events.extend(own_events.into_iter().map(|event| with_cause(event, better)));

        // A log that was replaced has lost its subscriptions with its events.
        let is_replaced = |time: Timestamp| {
            let is_covered = |other: &Account| other.covers.contains(&(time..=time));
            accounts[own].rank == Rank::EarlierLog && better.iter().any(is_covered)
        };
        let subscriptions = accounts[own].entries.subscriptions.iter();
        chosen.subscriptions.extend(subscriptions.filter(|known| !is_replaced(known.time)).cloned());
    }
    chosen
}

/// What an event did to one partition.
#[derive(Clone, Copy)]
struct Change<'a> {
    event: &'a Event,
    moved: &'a Move,
}

impl Change<'_> {
    fn is_between_polls(self) -> bool {
        !self.event.is_exact && self.event.record.is_none() && self.event.actor.is_none()
    }

    /// When it may have happened. The mark of steady commits belongs to all the resets that it takes back.
    fn span(self) -> Span {
        let Event { time, previous, kind, .. } = *self.event;
        match previous {
            Some(began) if kind == EventKind::SelfAssigned => began..=time,
            Some(poll) if self.is_between_polls() => poll.plus_ms(1).min(time)..=time,
            _ => time..=time,
        }
    }

    fn is_guess(self) -> bool {
        !self.event.is_exact && self.moved.before.is_none() && self.event.kind != EventKind::SelfAssigned
    }

    /// Whether another source's change shows this one, or makes it obsolete.
    fn is_shown_by(self, other: Change<'_>) -> bool {
        if self.event.kind.is_removal() && !other.event.kind.is_removal() {
            return false;
        }
        if are_within(&self.span(), &other.span(), 0) && !other.moved.stays() {
            return true;
        }

        // A poll has the time of another clock than a record.
        let skew_ms = if self.is_between_polls() || other.is_between_polls() { CLOCK_SKEW_MS } else { 0 };
        let has_same_start = self.moved.before.is_some()
            && self.moved.offset_before() == other.moved.offset_before()
            && self.moved.stays() == other.moved.stays();
        let has_same_end = self.moved.offset_after() == other.moved.offset_after();
        (has_same_start || has_same_end) && are_within(&self.span(), &other.span(), skew_ms)
    }

    /// Whether this change knows more than another, or `None` if both know the same.
    fn knows_more_than(self, other: Change<'_>) -> Option<bool> {
        // Of a first commit, the server also knows what it has delivered.
        let are_first = self.moved.before.is_none() && other.moved.before.is_none();
        if are_first && (self.event.actor.is_some() || other.event.actor.is_some()) {
            return None;
        }
        let own = (self.event.is_exact, self.moved.before.is_some());
        let others = (other.event.is_exact, other.moved.before.is_some());
        if own == others { None } else { Some(own > others) }
    }
}

fn are_within(left: &Span, right: &Span, distance_ms: i64) -> bool {
    *left.start() <= right.end().plus_ms(distance_ms) && *right.start() <= left.end().plus_ms(distance_ms)
}

/// The commits and removals of one source, by partition and time.
struct Index<'a>(BTreeMap<&'a TopicPartition, Vec<Change<'a>>>);

impl<'a> Index<'a> {
    fn new(events: &'a [Event]) -> Self {
        let mut partitions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for event in events {
            if matches!(event.kind, EventKind::Overtaken | EventKind::SelfAssigned) {
                continue;
            }
            for moved in &event.moves {
                partitions.entry(&moved.partition).or_default().push(Change { event, moved });
            }
        }
        Self(partitions)
    }

    /// Whether a change that passes the test shows the one of another source.
    fn shows(&self, change: Change<'_>, test: impl Fn(Change<'a>) -> bool) -> bool {
        let Some(changes) = self.0.get(&change.moved.partition) else { return false };
        let span = change.span();
        let first = changes.partition_point(|own| own.event.time < span.start().plus_ms(-CLOCK_SKEW_MS));
        let last_start = span.end().plus_ms(CLOCK_SKEW_MS);
        let mut near = changes[first..].iter().take_while(|own| *own.span().start() <= last_start);
        near.any(|own| change.is_shown_by(*own) && test(*own))
    }
}

/// Returns the events of one account that rules 1, 2 and 5 let stand.
fn uncovered_events(own: usize, accounts: &[Account], indexes: &[Index<'_>]) -> Vec<Event> {
    let mut uncovered = Vec::new();
    let mut overtaken: BTreeSet<&TopicPartition> = BTreeSet::new();
    for event in &accounts[own].entries.events {
        if event.kind == EventKind::Overtaken {
            overtaken.extend(event.moves.iter().map(|moved| &moved.partition));
            uncovered.push(event.clone());
            continue;
        }

        let mut standing = Vec::new();
        let mut returns = Vec::new();
        for moved in &event.moves {
            let change = Change { event, moved };
            let ends_loss =
                !event.is_stop() && overtaken.remove(&moved.partition) && moved.offsets().is_some();
            if !is_overruled(change, own, accounts, indexes) {
                standing.push(moved.clone());
            } else if ends_loss && change.is_between_polls() {
                returns.push(moved.clone());
            }
        }
        uncovered.extend(with_moves(event, standing));
        uncovered.extend(with_moves(event, returns).map(|event| Event { kind: EventKind::Start, ..event }));
    }
    uncovered
}

fn is_overruled(change: Change<'_>, own: usize, accounts: &[Account], indexes: &[Index<'_>]) -> bool {
    if accounts[own].rank == Rank::CommandPolls {
        if change.event.kind.is_removal() {
            return false;
        }
        let reaches = |other: &Account| other.until.is_some_and(|until| *change.span().start() <= until);
        if !change.moved.is_backward() && accounts[..own].iter().any(reaches) {
            return true;
        }
    }

    let covering = (0..accounts.len()).filter(|other| accounts[*other].covers.contains(&change.span()));
    covering.filter(|other| *other != own).any(|other| {
        if other < own {
            return !indexes[other].shows(change, Change::is_guess);
        }
        change.is_guess() && !indexes[other].shows(change, |shown| shown.moved.before.is_none())
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Judged {
    Facts,
    Guesses,
}

/// Applies rule 4 to one kind of changes.
fn without_repeats(sources: &[Vec<Event>], judged: Judged) -> Vec<Vec<Event>> {
    let indexes: Vec<Index<'_>> = sources.iter().map(|events| Index::new(events)).collect();
    let is_repeat = |own: usize, change: Change<'_>| {
        let is_exempt = match change.event.kind {
            EventKind::SelfAssigned => true,
            // Polls write a loss again with the commit that ends it, and that copy goes with the commit.
            EventKind::Overtaken => !change.is_between_polls(),
            _ => false,
        };
        if is_exempt || change.is_guess() != (judged == Judged::Guesses) {
            return false;
        }
        (0..indexes.len()).filter(|other| *other != own).any(|other| {
            indexes[other].shows(change, |shown| shown.knows_more_than(change).unwrap_or(other < own))
        })
    };

    let mut kept = vec![Vec::new(); sources.len()];
    for (own, events) in sources.iter().enumerate() {
        for event in events {
            let moves = event.moves.iter().filter(|moved| !is_repeat(own, Change { event, moved }));
            kept[own].extend(with_moves(event, moves.cloned().collect()));
        }
    }
    kept
}

fn with_moves(event: &Event, moves: Vec<Move>) -> Option<Event> {
    if moves.is_empty() {
        return None;
    }
    Some(Event { group: event.group.clone(), actor: event.actor.clone(), moves, ..*event })
}

/// Only a server knows who has caused an event, and why offsets were removed. The parts of its event that
/// come from the log need both, so that the reader joins them again.
fn with_cause(event: Event, better: &[Account]) -> Event {
    if event.record.is_none() || event.actor.is_some() || event.kind == EventKind::Overtaken {
        return event;
    }

    let are_removals = |other: &Event| other.kind.is_removal() && event.kind.is_removal();
    for account in better.iter().filter(|account| account.rank == Rank::Server) {
        let events = &account.entries.events;
        let first = events.partition_point(|other| other.time < event.time.plus_ms(-PARTS_WITHIN_MS));
        let near =
            events[first..].iter().take_while(|other| other.time <= event.time.plus_ms(PARTS_WITHIN_MS));
        let parts = near.filter(|other| {
            let is_same_commit = other.record == event.record && other.kind != EventKind::Overtaken;
            is_same_commit || other.kind == event.kind || are_removals(other)
        });
        if let Some(part) = parts.min_by_key(|other| other.time.0.abs_diff(event.time.0)) {
            let kind = if are_removals(part) { part.kind } else { event.kind };
            return Event { kind, actor: part.actor.clone(), ..event };
        }
    }
    event
}
