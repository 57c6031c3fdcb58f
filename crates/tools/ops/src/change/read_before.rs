//! Counts the offsets that plans pass, and finds out whether their readers were there before a rewind.

use std::ops::Range;
use std::thread;

use milepost_client::{ClientError, Cluster, TopicPartition, record_counts};
use milepost_history::{Fate, Step};
use milepost_kafka_admin::plan::{Move, OffsetPlan, Shift};
use milepost_kafka_admin::recorded::count;
use milepost_model::Offset;

use super::steps::{Effort, Passed};
use crate::log::{LaneChange, Log, State};
use crate::recorded::OffsetsLog;
use crate::{Error, Session, recorded};

/// A longer move is taken to pass records, and costs no Fetch.
const MARKERS_MAX: i64 = 1_000;

/// A move forward in one partition.
struct Forward<'a> {
    group: &'a str,
    partition: &'a TopicPartition,
    old: Offset,
    /// The passed offsets that the log still has.
    offsets: Range<Offset>,
}

/// A count, which holds as long as the plans pass the same offsets.
pub(super) struct Counted {
    skips: Vec<(TopicPartition, Option<Offset>, Offset)>,
    pub(super) passed: Passed,
}

impl Counted {
    pub(super) fn new(
        session: &Session,
        cluster: &mut Cluster,
        plans: &[OffsetPlan],
        effort: Effort,
    ) -> Result<Self, Error> {
        Ok(Self { skips: skips(plans).collect(), passed: count_passed(session, cluster, plans, effort)? })
    }

    pub(super) fn holds_for(&self, plans: &[OffsetPlan]) -> bool {
        skips(plans).eq(self.skips.iter().cloned())
    }
}

/// Returns the partition, the old offset and the new offset of each move forward.
fn skips(plans: &[OffsetPlan]) -> impl Iterator<Item = (TopicPartition, Option<Offset>, Offset)> {
    let moves = plans.iter().flat_map(|plan| &plan.moves);
    let forward = moves.filter(|planned| matches!(planned.shift(), Shift::Skips(1..)));
    forward.map(|planned| {
        (planned.partition.clone(), planned.old.as_ref().map(|old| old.offset), planned.new.offset)
    })
}

fn count_passed(
    session: &Session,
    cluster: &mut Cluster,
    plans: &[OffsetPlan],
    effort: Effort,
) -> Result<Passed, Error> {
    let mut passed = Passed::default();
    let mut moves = Vec::new();
    for plan in plans {
        for planned in &plan.moves {
            let Shift::Skips(count @ 1..) = planned.shift() else { continue };
            passed.count = passed.count.saturating_add(count.unsigned_abs());
            if let Move { partition, old: Some(old), new, log: Some(log), .. } = planned {
                let offsets = old.offset.max(log.start.offset)..new.offset;
                moves.push(Forward { group: &plan.group, partition, old: old.offset, offsets });
            }
        }
    }

    if moves.is_empty() {
        return Ok(passed);
    }

    let groups = Some(moves.iter().map(|forward| forward.group.to_owned()).collect());
    let offsets_log = if effort == Effort::Thorough { OffsetsLog::IfNeeded } else { OffsetsLog::Never };
    let wanted = recorded::Wanted { groups, offsets_log, ..recorded::Wanted::default() };
    // A reset needs no history, so it says nothing about one that is missing or damaged.
    let quiet_session = session.with_notes().0;
    let loaded = thread::scope(|scope| {
        let loading = cluster.spawn(scope, |cluster| recorded::load(&quiet_session, cluster, &wanted));
        if effort == Effort::Thorough {
            passed.harmless_count = remove_moves_without_records(cluster, &mut moves)?;
            passed.has_no_records = passed.harmless_count == passed.count;
        }
        Ok::<_, Error>(if moves.is_empty() { Ok(recorded::Found::default()) } else { loading.join() })
    })?;
    let history = match loaded {
        Ok(found) => found.history,
        Err(Error::Stopped) => return Err(Error::Stopped),
        Err(_) => return Ok(passed),
    };

    for in_group in moves.chunk_by(|forward, next| forward.group == next.group) {
        let timelines = history.timelines(in_group[0].group);
        for Forward { partition, old, offsets, .. } in in_group {
            let Some(timeline) = timelines.get(*partition) else { continue };
            let offset_count = count(std::slice::from_ref(offsets));
            let read_count = count(&timeline.ranges().select(offsets, |fate| fate == Fate::Read));
            passed.read_count += read_count;

            let is_rewind_from_target =
                |step: &Step<'_>| step.from == Some(offsets.end) && step.to.is_some_and(|to| to <= *old);
            let has_skipped_records = !timeline.ranges().select(offsets, Fate::is_missed).is_empty();
            if read_count == offset_count {
                passed.harmless_count += offset_count;
            } else if timeline.steps.iter().any(is_rewind_from_target) && !has_skipped_records {
                passed.returned_count += offset_count;
            }
        }
    }
    Ok(passed)
}

/// A group that has read everything stands before the marker of the last transaction. Returns the number of
/// offsets that the removed moves pass.
fn remove_moves_without_records(cluster: &mut Cluster, moves: &mut Vec<Forward<'_>>) -> Result<u64, Error> {
    let is_short = |forward: &Forward<'_>| forward.offsets.end.0 - forward.offsets.start.0 <= MARKERS_MAX;
    let short: Vec<Forward<'_>> = moves.extract_if(.., |forward| is_short(forward)).collect();
    let ranges: Vec<_> =
        short.iter().map(|forward| (forward.partition.clone(), forward.offsets.clone())).collect();
    let record_counts = match record_counts::in_ranges(cluster, &ranges, 0) {
        Ok(counts) => counts,
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        Err(_) => vec![None; ranges.len()],
    };

    let mut offset_count = 0;
    for (forward, record_count) in short.into_iter().zip(record_counts) {
        if record_count == Some(0) {
            offset_count += count(&[forward.offsets]);
        } else {
            moves.push(forward);
        }
    }
    moves.sort_by_key(|forward| forward.group);
    Ok(offset_count)
}

/// Whether a reader has come to the target of a move by itself: the first logged operation that names this
/// position has moved the reader away from it. An undo does not count, because it goes back for missed
/// records. Nor does a skip that has been undone.
pub(super) fn was_reached_by_reader(log: &Log, reader: &str, planned: &LaneChange) -> bool {
    let mut changes = Vec::new();
    for operation in &log.operations {
        let subjects = operation.subjects.iter();
        for subject in subjects.filter(|subject| subject.name == reader && subject.state != State::Unchanged)
        {
            let logged = subject.lanes.iter().filter(|logged| logged.lane == planned.lane);
            changes.extend(logged.map(|logged| (operation, logged)));
        }
    }

    for (index, (operation, logged)) in changes.iter().enumerate() {
        if logged.from == planned.to && !operation.is_undo() {
            return true;
        }
        if logged.to == planned.to && logged.skips_to.is_some() {
            let next = changes.get(index + 1).map(|(next, _)| *next);
            let is_undone = next
                .is_some_and(|next| next.undoes.as_ref() == Some(&operation.id) && next.state == State::Done);
            if !is_undone {
                return false;
            }
        }
    }
    false
}
