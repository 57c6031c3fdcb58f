//! The skips that nobody has chosen, for `doctor` and the exporter.
//!
//! A command of milepost saves a snapshot right before it writes. Each row of such a snapshot therefore confirms one move: the one from
//! that offset which is nearest in time.

use std::collections::{BTreeMap, BTreeSet};

use milepost_doctor::SkipFacts;
use milepost_history::{Event, EventKind, Evidence, History, Members, Place, Skip};
use milepost_model::{Offset, Timestamp};

use super::{move_in, next_position, place, words};
use crate::snapshot::{self, Snapshot, Store, StoreError};

/// How far the time of a snapshot may be from that of its commit. They come from different clocks.
const CONFIRMED_WITHIN_MS: i64 = 5 * 60_000;
/// The client id with which the commands commit, unless the user sets another.
const OWN_CLIENT_ID: &str = "milepost";

/// The skips of [`History::skips`] without those that a person has confirmed in a plan of milepost.
///
/// # Errors
/// If the folder of snapshots cannot be listed. A file in it that cannot be read confirms nothing.
pub fn unconfirmed<'a>(
    history: &'a History,
    now: Timestamp,
    store: Option<&Store>,
    cluster_id: Option<&str>,
) -> Result<Vec<Skip<'a>>, StoreError> {
    let skips = history.skips(now);
    let events = by_group(history, &skips);
    let times: BTreeSet<Timestamp> =
        skips.iter().filter_map(|skip| commit_of(skip, &events)).map(|commit| commit.time).collect();
    let Some(store) = store.filter(|_| !times.is_empty()) else {
        return Ok(without_confirmed(history, skips, std::iter::empty()));
    };
    let is_near = |time: Timestamp| {
        times.range(time.plus_ms(-CONFIRMED_WITHIN_MS)..=time.plus_ms(CONFIRMED_WITHIN_MS)).next().is_some()
    };
    let names = store.names()?;
    let near = names.iter().filter(|name| snapshot::automatic_time(name).is_some_and(is_near));
    let snapshots = near.filter_map(|name| store.load(name).ok());
    Ok(without_confirmed(
        history,
        skips,
        snapshots.filter(|one| one.header.cluster_id.as_deref() == cluster_id),
    ))
}

/// As [`unconfirmed`], with the automatic snapshots of the cluster.
pub(super) fn without_confirmed<'a>(
    history: &'a History,
    mut skips: Vec<Skip<'a>>,
    snapshots: impl Iterator<Item = Snapshot>,
) -> Vec<Skip<'a>> {
    let events = by_group(history, &skips);
    let mut confirmed = BTreeSet::new();
    for Snapshot { header, rows, .. } in snapshots {
        for row in rows {
            let (Some((group, events)), Some(saved)) = (events.get_key_value(row.group.as_str()), row.place)
            else {
                continue;
            };
            let (place, offset) =
                (place(&saved.partition), saved.committed.map(|committed| committed.offset));
            let distance = |commit: &Commit| commit.time.0.abs_diff(header.created.0);
            let nearest = commits(events, &place).filter(|commit| commit.from == offset).min_by_key(distance);
            if let Some(commit) = nearest.filter(|one| distance(one) <= CONFIRMED_WITHIN_MS.unsigned_abs()) {
                confirmed.insert((*group, place, commit.time));
            }
        }
    }
    skips.retain(|skip| {
        !commit_of(skip, &events).is_some_and(|commit| {
            commit.is_own || confirmed.contains(&(&*skip.event.group, skip.place.clone(), commit.time))
        })
    });
    skips
}

/// A change of an offset from outside the group.
struct Commit {
    time: Timestamp,
    from: Option<Offset>,
    /// Whether the server has seen that a command of milepost made it.
    is_own: bool,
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
    let from = move_in(event, place)?.before.as_ref().map(|before| before.offset);
    let is_own = event.actor.as_ref().is_some_and(|actor| actor.client_id == OWN_CLIENT_ID);
    (event.members != Members::Active).then_some(Commit { time: event.time, from, is_own })
}

fn resumed(event: &Event, place: &Place) -> Option<Commit> {
    let resumed = move_in(event, place)?.resumed.as_ref()?;
    (resumed.members != Members::Active).then_some(Commit { time: resumed.time, from: None, is_own: false })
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
        kind if kind.is_removal() => resumed(skip.event, skip.place),
        _ => moved(skip.event, skip.place),
    }
}

/// A skip as a fact for `doctor`.
pub(crate) fn facts(skip: &Skip<'_>) -> SkipFacts {
    let moved = move_in(skip.event, skip.place);
    let began = moved.and_then(|moved| moved.resumed.as_ref()?.began);
    let target = began.or(moved.and_then(next_position).map(|next| next.offset));
    let is_undoable = skip.event.kind != EventKind::Overtaken;
    let commit = if is_undoable || skip.is_deleted { "" } else { "the first commit after " };
    SkipFacts {
        topic: skip.place.topic.to_string(),
        partition: skip.place.partition,
        offsets: skip.offsets.clone(),
        is_certain: skip.evidence == Evidence::Certain,
        is_overtaken: skip.is_deleted,
        is_undoable,
        has_gone_back: Some(skip.offsets.end) < target,
        event: skip.event.id().to_string(),
        cause: format!("{commit}{}", words::headline(skip.event)),
    }
}
