//! The skips that nobody has chosen. The server's metrics, `doctor`, the exporter and the page all get them here.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{Offset, Timestamp};

use crate::event::OWN_CLIENT_ID;
use crate::reader::Evidence;
use crate::{Event, EventKind, History, Members, Move, Place, Skip};

/// How far the time of an operation may be from that of its commit. They come from different clocks.
pub const CONFIRMED_WITHIN_MS: i64 = 5 * 60_000;

/// A person has confirmed a plan that moves a partition. It stands for one commit: that from this offset which is nearest in time.
#[derive(Clone, Debug)]
pub struct Confirmation {
    /// The group.
    pub group: String,
    /// The partition.
    pub place: Place,
    /// The committed offset before; `None` if there was none.
    pub from: Option<Offset>,
    /// When the change began.
    pub time: Timestamp,
}

impl Event {
    /// The move of a partition in this event.
    #[must_use]
    pub fn move_in(&self, place: &Place) -> Option<&Move> {
        self.moves.binary_search_by(|one| one.place.cmp(place)).ok().map(|index| &self.moves[index])
    }

    /// Whether it is a live move, or else the last commit of a member during one. Neither skips records that nobody has chosen.
    #[must_use]
    pub fn is_in_live_move(&self) -> bool {
        self.kind == EventKind::Reset && self.members == Members::Active
    }

    /// Whether the server has seen that a command of milepost committed these offsets.
    #[must_use]
    pub fn is_own(&self) -> bool {
        matches!(self.kind, EventKind::Reset | EventKind::Start)
            && self.members != Members::Active
            && self.actor.as_ref().is_some_and(|actor| actor.client_id == OWN_CLIENT_ID)
    }
}

impl History {
    /// The skips of [`History::skips`] without those that a plan of milepost has shown, or that somebody has acknowledged.
    #[must_use]
    pub fn unconfirmed_skips(&self, now: Timestamp, confirmations: &[Confirmation]) -> Vec<Skip<'_>> {
        let mut skips = self.skips(now);
        skips.retain(|skip| !skip.event.is_in_live_move());
        let events = by_group(self, &skips);
        let mut confirmed = BTreeSet::new();
        for event in events.values().flatten().filter(|event| event.is_own()) {
            confirmed.extend(event.moves.iter().map(|one| (&*event.group, &one.place, event.time)));
        }
        let plans = self.acknowledgements.iter().filter(|one| one.until.is_none());
        let shared = plans
            .flat_map(|plan| plan.ranges.iter().map(|one| (&*plan.group, &one.place, one.from, plan.time)));
        let own = confirmations.iter().map(|one| (&*one.group, &one.place, one.from, one.time));
        for (group, place, from, time) in shared.chain(own) {
            let Some(events) = events.get(group) else { continue };
            let distance = |commit: &Commit| commit.time.0.abs_diff(time.0);
            let nearest = commits(events, place).filter(|commit| commit.from == from).min_by_key(distance);
            if let Some(commit) = nearest.filter(|one| distance(one) <= CONFIRMED_WITHIN_MS.unsigned_abs()) {
                confirmed.insert((group, place, commit.time));
            }
        }
        skips.retain(|skip| {
            !commit_of(skip, &events)
                .is_some_and(|commit| confirmed.contains(&(&*skip.event.group, skip.place, commit.time)))
        });
        self.drop_acknowledged(&mut skips);
        // A row of small resets has one cause, and the undo of the first brings all back.
        skips.dedup_by(|later, earlier| {
            let is_row = [later.event.kind, earlier.event.kind] == [EventKind::Reset; 2]
                && later.evidence != Evidence::Certain
                && (&later.event.group, later.place, later.evidence, later.offsets.start)
                    == (&earlier.event.group, earlier.place, earlier.evidence, earlier.offsets.end);
            if is_row {
                (earlier.offsets.end, earlier.time) = (later.offsets.end, later.time);
            }
            is_row
        });
        skips
    }

    fn drop_acknowledged(&self, skips: &mut Vec<Skip<'_>>) {
        let mut ranges: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for one in &self.acknowledgements {
            for range in &one.ranges {
                ranges.entry((&*one.group, &range.place)).or_default().push((one.until, range));
            }
        }
        skips.retain(|skip| {
            let mut of_place = ranges.get(&(&*skip.event.group, skip.place)).into_iter().flatten();
            !of_place.any(|(until, range)| {
                Some(skip.time) <= *until
                    && range.from <= Some(skip.offsets.start)
                    && skip.offsets.end <= range.to
            })
        });
    }
}

/// A change of an offset from outside the group.
struct Commit {
    time: Timestamp,
    from: Option<Offset>,
}

type ByGroup<'a> = BTreeMap<&'a str, Vec<&'a Event>>;

/// The events of the groups that have skips.
fn by_group<'a>(history: &'a History, skips: &[Skip<'a>]) -> ByGroup<'a> {
    let mut groups: ByGroup<'a> = skips.iter().map(|skip| (&*skip.event.group, Vec::new())).collect();
    for event in &history.events {
        if let Some(events) = groups.get_mut(&*event.group) {
            events.push(event);
        }
    }
    groups
}

/// What a command can have done to a partition.
fn commits<'a>(events: &'a [&'a Event], place: &'a Place) -> impl Iterator<Item = Commit> + 'a {
    let events = events.iter().filter(|event| event.kind != EventKind::Overtaken);
    events.flat_map(move |event| [moved(event, place), resumed(event, place)]).flatten()
}

fn moved(event: &Event, place: &Place) -> Option<Commit> {
    let from = event.move_in(place)?.before.as_ref().map(|before| before.offset);
    (event.members != Members::Active).then_some(Commit { time: event.time, from })
}

fn resumed(event: &Event, place: &Place) -> Option<Commit> {
    let resumed = event.move_in(place)?.resumed.as_ref()?;
    (resumed.members != Members::Active).then_some(Commit { time: resumed.time, from: None })
}

/// The commit whose plan has shown a skip. The plan of a deletion does not show where a consumer will start.
fn commit_of(skip: &Skip<'_>, events: &ByGroup<'_>) -> Option<Commit> {
    match skip.event.kind {
        EventKind::Overtaken if !skip.is_deleted => None,
        EventKind::Overtaken => {
            let events = events.get(&*skip.event.group)?.iter();
            let resets =
                events.filter(|event| event.kind == EventKind::Reset && event.time >= skip.event.time);
            resets
                .filter_map(|event| moved(event, skip.place))
                .find(|one| one.from == Some(skip.offsets.start))
        }
        EventKind::Jump => None,
        _ if skip.event.move_in(skip.place)?.resumed.is_some() => resumed(skip.event, skip.place),
        _ => moved(skip.event, skip.place),
    }
}
