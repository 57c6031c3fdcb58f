//! Tells from a recorder's polls when a group has stopped, for clusters that hide `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::Cluster;
use milepost_history::{History, Members, Point, TopicPartition};
use milepost_kafka_admin::{GroupFacts, gather, shown_name};
use milepost_model::{Offset, Timestamp};

use super::{Wanted, load};
use crate::{Error, Session};

/// Kafka looks for expired offsets every ten minutes by default, and later after a restart.
pub(crate) const OUTLIVED_AFTER_MS: i64 = 3_600_000;

/// Asks for the samples that date the offsets of these groups, back to `since`.
pub(crate) fn wanted(groups: BTreeSet<String>, since: Timestamp, now: Timestamp) -> Wanted {
    Wanted { groups: Some(groups), coarse: Some(since..now), fine: Some(now..now), ..Wanted::default() }
}

/// What polls tell about the stop of a group.
#[derive(Clone, Copy)]
pub(crate) enum PolledStop {
    Seen(Timestamp),
    /// The polls have missed the stop. They first saw the group's present offsets at this time.
    AtLatest(Timestamp),
}

/// Returns the stops of these groups. It estimates only those of `to_estimate`, because that needs the
/// samples of all groups back to `since`.
pub(crate) fn read(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[&GroupFacts],
    to_estimate: &BTreeSet<&str>,
    since: Timestamp,
) -> Result<BTreeMap<String, PolledStop>, Error> {
    let quiet_session = session.with_notes().0;
    let names = groups.iter().map(|group| group.group.clone()).collect();
    let found = load(&quiet_session, cluster, &Wanted { groups: Some(names), ..Wanted::default() })?;

    let mut stops = BTreeMap::new();
    let mut unseen = Vec::new();
    for group in groups {
        if let Some(time) = polled_stop(&found.history, group) {
            stops.insert(group.group.clone(), PolledStop::Seen(time));
        } else if to_estimate.contains(group.group.as_str()) {
            unseen.push(group);
        }
    }
    // A group may have run for days since the last poll of a recorder that has ended.
    if unseen.is_empty() || !found.history.is_polled || !found.is_followed() {
        return Ok(stops);
    }

    let names = unseen.iter().map(|group| group.group.clone()).collect();
    let sampled = load(&quiet_session, cluster, &wanted(names, since, session.clock.now()))?.history;
    for group in unseen {
        if let Some(time) = last_advance(&sampled, group) {
            stops.insert(group.group.clone(), PolledStop::AtLatest(time));
        } else if sampled.is_cut {
            session.note(&format!(
                "{}: the history is too large to tell when the offsets expire; change fewer groups at a time",
                shown_name(&group.group)
            ));
        }
    }
    Ok(stops)
}

/// Returns the last stop that polls have seen, unless the group's offsets show that it has run since.
fn polled_stop(history: &History, group: &GroupFacts) -> Option<Timestamp> {
    let committed = gather::committed(group);
    for (partition, points) in history.points_of(&group.group) {
        let known = points.last().and_then(|point| point.position.as_ref());
        if let (Some(known), Some(present)) = (known, committed.get(partition))
            && present.offset > known.offset
            && present.leader_epoch.is_some()
        {
            return None;
        }
    }

    let stopped_at = history.stopped_at(&group.group)?;
    let mut seen = history.stops_of(&group.group).chain(history.events_of(&group.group));
    let has_run = seen.any(|event| event.members == Members::Active && event.time > stopped_at);
    if has_run { None } else { Some(stopped_at) }
}

/// Returns when polls first saw the newest of the group's offsets, if they have seen all.
fn last_advance(history: &History, group: &GroupFacts) -> Option<Timestamp> {
    let points: BTreeMap<&TopicPartition, &[Point]> = history.points_of(&group.group).collect();
    let mut last = None;
    for (partition, committed) in gather::committed(group) {
        let reached = reached_at(points.get(&partition)?, committed.offset)?;
        last = last.max(Some(reached));
    }
    last
}

/// Returns since when the points of a partition have had this offset, if the last one has it.
pub(crate) fn reached_at(points: &[Point], offset: Offset) -> Option<Timestamp> {
    let has_offset =
        |point: &&Point| point.position.as_ref().is_some_and(|position| position.offset == offset);
    let first_unchanged = points.iter().rev().take_while(has_offset).last()?;
    Some(first_unchanged.time)
}
