//! Skips as facts for `doctor`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use milepost_client::{ClientError, Cluster, Deadline, Isolation, Reader, TopicPartition};
use milepost_doctor::{GroupFacts, Log, SkipFacts};
use milepost_history::{EventKind, Evidence, History, Skip};
use milepost_model::Offset;

use super::reading::Reading;
pub use super::reading::join;
use super::words;

/// The most offsets of a skip whose records are counted, and the time for all skips.
const COUNTED_MAX: i64 = 100_000;
const COUNTING: Duration = Duration::from_secs(3);
const WAIT: Duration = Duration::from_millis(100);

/// Whether `group undo` brings the records back.
#[must_use]
pub fn is_undoable(skip: &Skip<'_>) -> bool {
    let before = skip.event.move_in(skip.place).and_then(|moved| moved.before.as_ref());
    !matches!(skip.event.kind, EventKind::Overtaken | EventKind::TopicDeletion)
        && before.is_some_and(|before| before.offset <= skip.offsets.start)
}

/// The parts of a skip that the group has read neither before nor since. `now` is its committed offset.
#[must_use]
pub fn unread(history: &History, skip: &Skip<'_>, now: Option<Offset>) -> Vec<Range<Offset>> {
    let events: Vec<_> = history.events_of(&skip.event.group).collect();
    Reading::of(&events, skip.place, now).split(&skip.offsets).1
}

/// A skip as a fact for `doctor`.
#[must_use]
pub fn facts(skip: &Skip<'_>) -> SkipFacts {
    let is_undoable = is_undoable(skip);
    let commit =
        if is_undoable || skip.is_deleted || matches!(skip.event.kind, EventKind::Start | EventKind::Reset) {
            ""
        } else {
            "the first commit after "
        };
    SkipFacts {
        topic: skip.place.topic.to_string(),
        partition: skip.place.partition,
        offsets: skip.offsets.clone(),
        is_certain: skip.evidence == Evidence::Certain,
        is_bound: skip.is_bound,
        records_left: None,
        is_overtaken: skip.is_deleted,
        is_undoable,
        time: skip.time,

        event: skip.event.id().to_string(),
        cause: format!("{commit}{}", words::headline(skip.event)),
    }
}

/// Whether these single offsets are committed records, and not markers of transactions. It leaves out those that it cannot read in time.
///
/// # Errors
/// [`ClientError::Stopped`].
pub fn are_records(
    cluster: &mut Cluster,
    offsets: BTreeSet<(TopicPartition, Offset)>,
) -> Result<BTreeMap<(TopicPartition, Offset), bool>, ClientError> {
    let deadline = Deadline::after(COUNTING);
    let mut reader = Reader::new(cluster.options(), Isolation::ReadCommitted);
    let mut found = BTreeMap::new();
    for (partition, offset) in offsets {
        reader.assign([(partition.clone(), offset)]);
        match count_until(cluster, &mut reader, partition.clone(), offset.plus(1), deadline) {
            Ok(Some(count)) => drop(found.insert((partition, offset), count > 0)),
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(found)
}

/// Counts the committed records that the logs still have of the skips. A skip that cannot be read in time stays without a count.
pub(crate) fn count(cluster: &mut Cluster, groups: &mut [GroupFacts]) -> Result<(), ClientError> {
    let deadline = Deadline::after(COUNTING);
    let mut reader = Reader::new(cluster.options(), Isolation::ReadCommitted);
    for GroupFacts { skips, partitions, .. } in groups {
        for skip in skips {
            let found = partitions
                .binary_search_by(|one| (&one.topic, one.partition).cmp(&(&skip.topic, skip.partition)));
            let Ok(Log::Ends { start, end, .. }) = found.map(|index| partitions[index].log) else { continue };
            let (start, end) = (start.max(skip.offsets.start), end.min(skip.offsets.end));
            if !(1..=COUNTED_MAX).contains(&(end.0 - start.0)) {
                continue;
            }
            let partition = TopicPartition::new(skip.topic.as_str(), skip.partition);
            reader.assign([(partition.clone(), start)]);
            skip.records_left = match count_until(cluster, &mut reader, partition, end, deadline) {
                Err(ClientError::Stopped) => return Err(ClientError::Stopped),
                // The finding then says "up to".
                found => found.ok().flatten(),
            };
        }
    }
    Ok(())
}

fn count_until(
    cluster: &mut Cluster,
    reader: &mut Reader,
    partition: TopicPartition,
    end: Offset,
    deadline: Deadline,
) -> Result<Option<i64>, ClientError> {
    let (ends, mut count) = (BTreeMap::from([(partition, end)]), 0);
    while !reader.has_reached(&ends) {
        if deadline.left().is_none() {
            return Ok(None);
        }
        let polled = reader.poll(cluster, WAIT)?;
        if !polled.moved.is_empty() {
            return Ok(None);
        }
        for fetched in &polled.fetched {
            fetched
                .each::<ClientError>(|record| {
                    count += i64::from(record.offset < end);
                    Ok(ControlFlow::Continue(()))
                })
                .map(drop)?;
        }
    }
    Ok(Some(count))
}
