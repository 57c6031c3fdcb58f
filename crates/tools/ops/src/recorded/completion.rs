//! Adds to the events of a history what their recorder could not know when it wrote them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::Cluster;
use milepost_history::{Event, EventKind, Evidence, History, Members, Move, Position};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::history::load::Wanted;
use milepost_kafka_admin::recorded::partition;
use milepost_model::Timestamp;

use crate::Error;

/// The most events for which samples are read. The skips of older events stay possible.
const SAMPLED_EVENTS_MAX: usize = 16;
/// A consumer may notice a loss to retention this long before the recorder does.
const NOTICED_WITHIN_MS: i64 = 5 * 60_000;

/// Gives each loss to retention its present size. A recorder writes it only when it begins and when it ends.
pub(super) fn extend_losses(cluster: &mut Cluster, history: &mut History) -> Result<(), Error> {
    let mut open: BTreeMap<Arc<str>, BTreeMap<_, &mut Move>> = BTreeMap::new();
    for event in history.events.iter_mut().filter(|event| !event.is_renewal()) {
        for moved in &mut event.moves {
            if event.kind == EventKind::Overtaken && moved.resumed.is_none() {
                open.entry(Arc::clone(&event.group)).or_default().insert(partition(&moved.place), moved);
            } else if let Some(losses) = open.get_mut(&event.group) {
                losses.remove(&partition(&moved.place));
            }
        }
    }

    let mut open: Vec<_> = open.into_iter().filter(|(_, losses)| !losses.is_empty()).collect();
    for part in open.chunks_mut(GROUPS_AT_ONCE) {
        let names: Vec<&str> = part.iter().map(|(name, _)| &**name).collect();
        let groups = collect::groups(cluster, &names, Detail::Members)?;
        for (group, (_, losses)) in groups.iter().zip(part) {
            for facts in &group.partitions {
                let (Some(moved), Ok(log)) = (losses.get_mut(&facts.partition), &facts.log) else { continue };
                let Some((offset, recorded_start)) = moved.offsets() else { continue };
                if facts.position.next() == Some(offset) && log.start.offset > recorded_start {
                    moved.after = Some(Position::at(log.start.offset));
                }
            }
        }
    }
    Ok(())
}

/// Finds the consumers that have begun at the start of a log when they had no usable offset. One that begins
/// at the end cannot commit an offset that the log had passed before.
pub(super) fn find_starts(
    cluster: &mut Cluster,
    history: &mut History,
    now: Timestamp,
    read_samples: impl Fn(&mut Cluster, &Wanted) -> Result<History, Error>,
) -> Result<(), Error> {
    // Polls may notice an event long after the consumer has begun.
    if history.is_polled || !history.events.iter().any(has_unknown_start) {
        return Ok(());
    }
    let skips = history.unconfirmed_skips(now, &[]);
    let possible = skips.iter().filter(|skip| skip.evidence == Evidence::Possible && !skip.is_deleted);
    let ids: BTreeSet<_> = possible.map(|skip| skip.event.id()).collect();

    let doubtful =
        history.events.iter_mut().filter(|event| has_unknown_start(event) && ids.contains(&event.id()));
    for event in doubtful.rev().take(SAMPLED_EVENTS_MAX) {
        let is_loss = event.kind == EventKind::Overtaken;
        let time = if is_loss { event.time.plus_ms(-NOTICED_WITHIN_MS) } else { event.time };
        let wanted = Wanted {
            groups: Some([event.group.to_string()].into()),
            topics: event.moves.iter().map(|moved| moved.place.topic.to_string()).collect(),
            coarse: Some(time..time),
            fine: Some(time..time),
            ..Wanted::default()
        };
        let samples = read_samples(cluster, &wanted)?;
        let logs = collect::logs(cluster, event.moves.iter().map(|moved| partition(&moved.place)))?;

        for moved in &mut event.moves {
            let (Some(resumed), Some(log)) = (&mut moved.resumed, samples.log_at(&moved.place, time)) else {
                continue;
            };
            // After a removal, a tool may have committed any offset.
            let is_by_consumer = is_loss || resumed.members == Members::Active;
            if !is_by_consumer || resumed.position.offset >= log.ends.end {
                continue;
            }
            if let Some(log_start) = &moved.after {
                resumed.began.get_or_insert(log_start.offset);
            } else if let Some(before) = &moved.before
                && let Some(Ok(present)) = logs.get(&partition(&moved.place))
                && present.start.offset <= before.offset
            {
                // Retention has deleted no unread record while the group had no offset.
                resumed.began.get_or_insert(present.start.offset);
            }
        }
    }
    Ok(())
}

fn has_unknown_start(event: &Event) -> bool {
    let is_unknown = |moved: &Move| moved.resumed.as_ref().is_some_and(|resumed| resumed.began.is_none());
    // What looks like a deletion may be that of a topic, whose samples say nothing about its successor.
    let has_lost_place = matches!(event.kind, EventKind::Overtaken | EventKind::Expiry);
    has_lost_place && event.is_exact && event.moves.iter().any(is_unknown)
}
