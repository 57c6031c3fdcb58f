//! Events and gaps in words.

use std::collections::BTreeSet;
use std::ops::Range;

use milepost_history::{Actor, Damage, Event, EventKind, Gap, GapReason, Move, Tier};
use milepost_model::Offset;

use super::next_position;
use crate::time::write_time;
use crate::words::{counted, few};

/// The most ranges of offsets that a sentence names.
const RANGES_MAX: usize = 3;

/// An event with its id, its time, and who caused it.
#[must_use]
pub fn headline(event: &Event) -> String {
    let by = event.actor.as_ref().map(|actor| format!(" by {}", who(actor))).unwrap_or_default();
    let what = if event.is_in_live_move() {
        "commit in a live move"
    } else if event.is_renewal() {
        "renewal"
    } else {
        noun(event.kind)
    };
    format!("the {what} {} at {}{by}", event.id(), write_time(event.time))
}

/// The kind of an event, for a sentence.
#[must_use]
pub const fn noun(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Removal => "deletion or expiry",
        EventKind::TopicDeletion => "deletion of a topic",
        EventKind::Overtaken => "loss to retention",
        other => other.name(),
    }
}

/// A client.
#[must_use]
pub fn who(actor: &Actor) -> String {
    let client = match actor.host.trim_start_matches('/') {
        "" => actor.client_id.clone(),
        host => format!("{} on {host}", actor.client_id),
    };
    match &actor.principal {
        Some(principal) => format!("{principal} ({client})"),
        None => client,
    }
}

/// What an event did, with its numbers.
#[must_use]
pub fn what(event: &Event) -> String {
    let topics: BTreeSet<&str> = event.moves.iter().map(|one| &*one.place.topic).collect();
    let mut parts = vec![match &event.moves[..] {
        [only] => format!("{}: {}", only.place, of_one(event, only)),
        moves => format!("{} of {}: {}", counted(moves.len(), "partition"), few(topics), of_many(event)),
    }];
    if event.is_group_gone {
        parts.push("no offset was left".to_owned());
    }
    if !event.is_exact {
        parts.push("not exact".to_owned());
    }
    parts.join("; ")
}

fn of_one(event: &Event, moved: &Move) -> String {
    let before = moved.before.as_ref().map(|before| before.offset);
    let next = next_position(moved).map(|next| next.offset);
    let way = distance(std::slice::from_ref(moved));
    if let (EventKind::Overtaken, Some((before, start))) = (event.kind, moved.offsets()) {
        let deleted = counted(start.0.abs_diff(before.0), "unread record");
        let then =
            moved.resumed.as_ref().map(|resumed| format!(", next commit at {}", resumed.position.offset));
        return format!(
            "retention deleted {deleted}{}{}",
            offsets(&[before..start]),
            then.unwrap_or_default()
        );
    }
    match (before, next) {
        (Some(before), Some(next)) if event.kind.is_removal() => {
            format!("removed at {before}, next commit at {next}, {way}")
        }
        (None, Some(next)) if event.kind.is_removal() => format!("removed, next commit at {next}"),
        (Some(before), Some(next)) if moved.resumed.is_some() => {
            let set = moved.after.as_ref().map_or(next, |after| after.offset);
            format!("from {before} to {set}, next commit at {next}, {way}")
        }
        (Some(before), Some(after)) => format!("from {before} to {after}, {way}"),
        (None, Some(after)) => format!("first commit at {after}"),
        (Some(before), None) => format!("removed at {before}"),
        (None, None) => "removed".to_owned(),
    }
}

fn of_many(event: &Event) -> String {
    let moves = &event.moves;
    let with_both = moves.iter().filter(|one| one.before.is_some() && next_position(one).is_some()).count();
    match event.kind {
        EventKind::Overtaken => {
            let deleted =
                moves.iter().filter_map(Move::offsets).map(|(before, start)| start.0.abs_diff(before.0));
            format!("retention deleted {}", counted(deleted.fold(0, u64::saturating_add), "unread record"))
        }
        kind if kind.is_removal() && with_both == 0 => "removed".to_owned(),
        kind if kind.is_removal() => format!("removed, next commits in {with_both}, {}", distance(moves)),
        _ if with_both == 0 => "first commits".to_owned(),
        _ if with_both == moves.len() => distance(moves),
        _ => format!("{}, {}", distance(moves), counted(moves.len() - with_both, "first commit")),
    }
}

/// The offsets that moves went forward and back.
fn sums(moves: &[Move]) -> (u64, u64) {
    let ways = moves.iter().filter_map(|one| Some((one.before.as_ref()?.offset, next_position(one)?.offset)));
    ways.fold((0_u64, 0_u64), |(forward, back), (before, next)| {
        let length = next.0.abs_diff(before.0);
        if next < before {
            (forward, back.saturating_add(length))
        } else {
            (forward.saturating_add(length), back)
        }
    })
}

fn distance(moves: &[Move]) -> String {
    match sums(moves) {
        (0, 0) => "the same offset".to_owned(),
        (forward, 0) => format!("{} forward", counted(forward, "record")),
        (0, back) => format!("{} back", counted(back, "record")),
        (forward, back) => format!("{} forward and {back} back", counted(forward, "record")),
    }
}

/// Ranges of offsets in brackets after a space, or nothing if there are none.
pub(super) fn offsets(ranges: &[Range<Offset>]) -> String {
    let of_one = |range: &Range<Offset>| match range.end.plus(-1) {
        last if last == range.start => last.to_string(),
        last => format!("{} to {last}", range.start),
    };
    let named = ranges.iter().take(RANGES_MAX).map(of_one).collect::<Vec<_>>().join(", ");
    match ranges {
        [] => String::new(),
        [only] if only.end.plus(-1) == only.start => format!(" (offset {named})"),
        _ if ranges.len() > RANGES_MAX => format!(" (offsets {named}, and others)"),
        _ => format!(" (offsets {named})"),
    }
}

/// Since when events may be missing before the end of a gap, and why.
#[must_use]
pub fn gap(gap: &Gap) -> String {
    let why = match gap.reason {
        GapReason::Compacted => "compaction removed commits before they were read",
        GapReason::Replaced => "__consumer_offsets was truncated or replaced",
        GapReason::Unreadable => "records of __consumer_offsets could not be decoded",
        GapReason::NoisyGroup => "the group caused more events than its share",
        GapReason::Memory => "the recorder had no memory for further positions",
        GapReason::NotPolled => "the recorder did not run, or got no answer",
        GapReason::Damaged => "a part of the history is damaged or lost",
    };
    match gap.from {
        Some(from) => format!("events since {} may be missing: {why}", write_time(from)),
        None => format!("earlier events may be missing: {why}"),
    }
}

/// For groups that have offsets, but no record in their partitions of `__consumer_offsets`.
#[must_use]
pub fn unseen_history(groups: &str) -> String {
    format!(
        "the history of {groups} cannot be seen, because __consumer_offsets lacks the committed offsets; `milepost record --poll` keeps one"
    )
}

/// Which log of a history is damaged, and what that costs.
#[must_use]
pub fn damage(Damage { tier, until }: Damage) -> String {
    let place =
        if until == Damage::OPEN { "at its end".to_owned() } else { format!("before {}", write_time(until)) };
    let cost = if tier == Tier::Events { "events may be missing" } else { "past positions are less exact" };
    format!(
        "the {} log of the history is damaged {place}, so {cost}; check the disk that holds it",
        tier.name()
    )
}
