//! Offsets that were deleted or have expired.

use std::collections::BTreeMap;

use milepost_history::{Event, EventKind, History, Move, Place, Skip};
use milepost_model::Timestamp;

use super::reading::count;
use super::{Earlier, is_meant, partition, words};
use crate::facts::{GroupFacts, Position};
use crate::reason::Reason;
use crate::time::write_time;
use crate::topic_filter::TopicFilter;
use crate::words::counted;

/// The removed offsets of a group.
#[derive(Debug, Default)]
pub struct Removed<'a> {
    /// The last offsets of the partitions that have none now.
    pub earlier: Earlier,
    /// For each of these: when it was removed.
    pub times: Vec<String>,
    /// For each partition that has a new offset, and is further on than before the removal: what the group has skipped.
    pub skipped: Vec<String>,
    /// The oldest of the removals before these skips. Its undo goes back furthest.
    pub to_undo: Option<&'a Event>,
}

/// What removals have done to these partitions of a group.
#[must_use]
pub fn of_group<'a>(history: &'a History, group: &'a GroupFacts, topics: &[TopicFilter]) -> Removed<'a> {
    let mut last: BTreeMap<&Place, (&Event, &Move)> = BTreeMap::new();
    for event in history.events_of(&group.group).filter(|event| event.kind != EventKind::Overtaken) {
        for moved in event.moves.iter().filter(|one| is_meant(topics, &one.place)) {
            if !event.kind.is_removal() || moved.resumed.is_some() {
                last.remove(&moved.place);
            } else if moved.before.is_some() || !last.contains_key(&moved.place) {
                last.insert(&moved.place, (event, moved));
            }
        }
    }
    // The history may lack the newest commits.
    for one in group
        .partitions
        .iter()
        .filter(|one| matches!(one.position, Position::Committed(_) | Position::Negative))
    {
        last.remove(&super::place(&one.partition));
    }
    let mut removed = Removed::default();
    let mut by_time: BTreeMap<Timestamp, Earlier> = BTreeMap::new();
    for (place, (event, moved)) in last {
        let earlier = by_time.entry(event.time).or_default();
        if moved.before.is_none() {
            let why = format!("{place}: the history does not have the offset before the removal");
            earlier.leave_out(partition(place), Reason::other(why));
            continue;
        }
        earlier.set(place, moved.before.as_ref());
        let verb = match event.kind {
            EventKind::Expiry => "expired",
            EventKind::Removal => "expired or was deleted",
            _ => "was deleted",
        };
        removed.times.push(format!("{place}: the offset {verb} at {}", write_time(event.time)));
    }
    for (time, mut earlier) in by_time {
        earlier.leave_out_deleted(history, &group.group, time);
        removed.earlier.positions.append(&mut earlier.positions);
        removed.earlier.left_out.append(&mut earlier.left_out);
        removed.earlier.topic_ids.append(&mut earlier.topic_ids);
    }
    // At the beginning of time, no skip is too old.
    for skip in history.skips(Timestamp(0)) {
        if *skip.event.group == *group.group && skip.event.kind.is_removal() && is_meant(topics, skip.place) {
            removed.skipped.push(skipped(&skip));
            removed.to_undo =
                removed.to_undo.filter(|oldest| oldest.time <= skip.event.time).or(Some(skip.event));
        }
    }
    removed
}

fn skipped(skip: &Skip<'_>) -> String {
    let offsets = std::slice::from_ref(&skip.offsets);
    let verb = if !skip.is_bound { "skipped" } else { "may have skipped up to" };
    format!(
        "{}: the group was at {} before {}; it has committed again since, and {verb} {}{}",
        skip.place,
        skip.offsets.start,
        words::headline(skip.event),
        counted(count(offsets), "record"),
        words::offsets(offsets)
    )
}

/// The event with which a group lost its last offsets, unless it has committed since.
#[must_use]
pub fn departure<'a>(history: &'a History, group: &'a str) -> Option<&'a Event> {
    let last = history.events_of(group).rfind(|event| event.kind != EventKind::Overtaken)?;
    (last.kind.is_removal() && last.moves.iter().all(|one| one.resumed.is_none())).then_some(last)
}
