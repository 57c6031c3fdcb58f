//! Finds the groups that may be stuck or stopped, and collects what is recorded about their past.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_doctor::{Facts, GroupFacts, GroupKind, Log, PartitionFacts, Position};
use milepost_history::{History, Place, Tier};
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::trace::Trace;
use milepost_model::{Offset, Timestamp};

use crate::assess::{LanePast, Membership, Past, PastPosition};
use crate::recorded::{self, Wanted};
use crate::{Error, Session};

/// A partition that has moved within this time is not stuck.
const MOVED_RECENTLY_MS: i64 = 30_000;
/// The most groups that get a closer look, and the most of those whose samples are read from the history.
pub(super) const SUSPECTS_MAX: usize = 2_000;
const SAMPLED_MAX: usize = 200;
/// The most partitions of one group whose past is replayed.
const LANES_MAX: usize = 32;
/// The most logs whose past ends are looked up, and the time for that.
const LOOKED_UP_MAX: usize = 2_000;
const LOOKUPS_TIMEOUT: Duration = Duration::from_secs(3);
/// Those lookups go back minute by minute, and then by this part of their age.
const LOOKUP_STEP_MIN_MS: i64 = 60_000;
const LOOKUP_STEP_PART: i64 = 8;

/// By log: times, each with the end of the log.
type Ends = BTreeMap<TopicPartition, Vec<(i64, u64)>>;

fn committed(partition: &PartitionFacts) -> Option<Offset> {
    if let Position::Committed { offset, .. } = partition.position { Some(offset) } else { None }
}

fn end(partition: &PartitionFacts) -> Option<Offset> {
    if let Log::Ends { end, .. } = partition.log { Some(end) } else { None }
}

pub(super) fn has_lag(partition: &PartitionFacts) -> bool {
    committed(partition).zip(end(partition)).is_some_and(|(offset, end)| offset < end)
}

fn is_running(group: &GroupFacts) -> bool {
    group.members.is_some_and(|members| members > 0)
}

/// The groups with a partition that has lag and has not just moved. The running ones come first, and then those that ran last.
pub(super) fn find(facts: &Facts, now: Timestamp) -> Vec<&GroupFacts> {
    let stands = |partition: &PartitionFacts| {
        let has_just_moved =
            partition.commits.is_some_and(|commits| now.0 - commits.reached.0 < MOVED_RECENTLY_MS);
        has_lag(partition) && !has_just_moved
    };
    let last_commit = |group: &GroupFacts| {
        group.partitions.iter().filter_map(|partition| partition.commits).map(|commits| commits.last).max()
    };

    let mut suspects: Vec<&GroupFacts> =
        facts.groups.iter().filter(|group| group.partitions.iter().any(stands)).collect();
    suspects.sort_by_cached_key(|group| Reverse((is_running(group), last_commit(group))));
    suspects
}

/// What a check has read already.
pub(super) struct Sources<'a> {
    pub(super) ledger: &'a Ledger,
    /// When the ledger was complete.
    pub(super) read: Timestamp,
    pub(super) has_history: bool,
}

/// The past of each of these groups of which anything is recorded.
pub(super) fn pasts(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[&GroupFacts],
    sources: &Sources<'_>,
) -> Result<BTreeMap<String, Past>, Error> {
    if groups.is_empty() {
        return Ok(BTreeMap::new());
    }
    let history = if sources.has_history {
        samples(session, cluster, groups, sources.read)?
    } else {
        History::default()
    };
    let mut pasts: BTreeMap<String, Past> =
        groups.iter().map(|group| (group.group.clone(), past(group, &history, sources))).collect();
    pasts.retain(|_, past| !past.lanes.is_empty());

    // The history knows when records arrived. Timestamps only say when they were made, so they fill in the time before it.
    let looked_up = look_up_ends(cluster, &pasts, sources.read)?;
    for lane in pasts.values_mut().flat_map(|past| &mut past.lanes) {
        let first_sample_ms = lane.ends.first().map_or(i64::MAX, |(time_ms, _)| *time_ms);
        let ends =
            looked_up.get(&TopicPartition::new(lane.topic.as_str(), lane.partition)).into_iter().flatten();
        lane.ends.extend(ends.filter(|(time_ms, _)| *time_ms < first_sample_ms));
        lane.ends.sort_unstable();

        let mut later_end = u64::MAX;
        for (_, end) in lane.ends.iter_mut().rev() {
            later_end = later_end.min(*end);
            *end = later_end;
        }
    }
    Ok(pasts)
}

fn samples(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[&GroupFacts],
    now: Timestamp,
) -> Result<History, Error> {
    let groups = &groups[..groups.len().min(SAMPLED_MAX)];
    let wanted = Wanted {
        groups: Some(groups.iter().map(|group| group.group.clone()).collect()),
        topics: groups
            .iter()
            .flat_map(|group| &group.partitions)
            .map(|partition| partition.topic.clone())
            .collect(),
        fine: Some(now.plus_ms(-Tier::Fine.default_retention_ms())..now),
        ..Wanted::default()
    };
    Ok(recorded::load(session, cluster, &wanted)?.history)
}

fn past(group: &GroupFacts, history: &History, sources: &Sources<'_>) -> Past {
    let is_in_ledger = group.partitions.iter().any(|partition| partition.commits.is_some());
    let trace = sources.ledger.trace(&group.group).filter(|_| is_in_ledger);

    // The partitions that have stood longest show the stall, and the others show the rhythm.
    let mut partitions: Vec<&PartitionFacts> =
        group.partitions.iter().filter(|partition| committed(partition).is_some()).collect();
    partitions
        .sort_by_key(|partition| (!has_lag(partition), partition.commits.map(|commits| commits.reached)));
    if partitions.len() > LANES_MAX {
        let left_out = LANES_MAX * 3 / 4..partitions.len() - LANES_MAX / 4;
        partitions.drain(left_out);
    }
    partitions.sort_by_key(|partition| (&partition.topic, partition.partition));

    let lanes = partitions
        .into_iter()
        .map(|partition| lane_past(&group.group, partition, trace, history, sources.read));
    let mut past =
        Past { lanes: lanes.filter(|lane| !lane.positions.is_empty()).collect(), ..Past::default() };
    let Some(trace) = trace else { return past };

    past.until_ms = Some(sources.read.0);
    if group.kind != Some(GroupKind::OffsetsOnly) {
        let memberships = trace.memberships.iter().filter(|(time, _)| *time <= sources.read);
        let membership = |(time, ids): &(Timestamp, BTreeSet<_>)| Membership {
            time_ms: time.0,
            member_ids: ids.iter().cloned().collect(),
        };
        past.memberships = memberships.map(membership).collect();
    }
    past
}

fn lane_past(
    group: &str,
    partition: &PartitionFacts,
    trace: Option<&Trace>,
    history: &History,
    read: Timestamp,
) -> LanePast {
    let position = |time: Timestamp, offset: Offset, is_next_commit| {
        Some(PastPosition { time_ms: time.0, offset: u64::try_from(offset.0).ok()?, is_next_commit })
    };
    let moves = trace.and_then(|trace| {
        trace.moves.get(&TopicPartition::new(partition.topic.as_str(), partition.partition))
    });
    let moves = moves.map_or(&[][..], Vec::as_slice);
    let first_move = moves.first().map_or(read, |first| first.time);

    let place = Place::new(partition.topic.as_str(), partition.partition);
    let points = history
        .points_of(group)
        .find(|(sampled, _)| **sampled == place)
        .map_or(&[][..], |(_, points)| points);
    let sampled = points.iter().filter(|point| point.time < first_move);
    let sampled = sampled.filter_map(|point| position(point.time, point.position.as_ref()?.offset, false));
    let traced = moves
        .iter()
        .filter(|moved| moved.time <= read)
        .filter_map(|moved| position(moved.time, moved.offset, moved.follows_last));

    let sampled_ends = history
        .log_points(&place)
        .iter()
        .filter(|point| point.time < read)
        .map(|point| (point.time, point.ends.end));
    let ends = sampled_ends.chain(end(partition).map(|end| (read, end)));
    LanePast {
        topic: partition.topic.clone(),
        partition: partition.partition,
        positions: sampled.chain(traced).collect(),
        ends: ends.map(|(time, end)| (time.0, end.0.unsigned_abs())).collect(),
    }
}

/// Asks the brokers where the logs ended at earlier times. That needs no right to read records.
fn look_up_ends(
    cluster: &mut Cluster,
    pasts: &BTreeMap<String, Past>,
    now: Timestamp,
) -> Result<Ends, ClientError> {
    // By log: from when until when its ends are missing, and its present end.
    let mut missing: BTreeMap<TopicPartition, (i64, i64, u64)> = BTreeMap::new();
    for lane in pasts.values().flat_map(|past| &past.lanes) {
        let (Some(first), Some((sampled_ms, _)), Some((_, end))) =
            (lane.positions.first(), lane.ends.first(), lane.ends.last())
        else {
            continue;
        };
        if first.time_ms < *sampled_ms && missing.len() < LOOKED_UP_MAX {
            let log = TopicPartition::new(lane.topic.as_str(), lane.partition);
            let (from_ms, ..) = missing.entry(log).or_insert((first.time_ms, *sampled_ms, *end));
            *from_ms = first.time_ms.min(*from_ms);
        }
    }

    let begun = Instant::now();
    let mut ends = Ends::new();
    let mut time_ms = now.0;
    while begun.elapsed() < LOOKUPS_TIMEOUT {
        missing.retain(|_, (from_ms, ..)| *from_ms < time_ms);
        if missing.is_empty() {
            break;
        }
        time_ms -= LOOKUP_STEP_MIN_MS.max((now.0 - time_ms) / LOOKUP_STEP_PART);

        let asked =
            missing.iter().filter(|(_, (_, until_ms, _))| time_ms < *until_ms).map(|(log, _)| log.clone());
        for (log, answer) in offsets::look_up_all(cluster, asked, Moment::Time(Timestamp(time_ms)))? {
            // Without an answer, the past of that log is only less exact.
            let (Ok(found), Some((.., present_end))) = (answer, missing.get(&log)) else { continue };
            let points = ends.entry(log).or_default();
            let Some(found) = found else {
                points.push((time_ms, *present_end));
                continue;
            };
            let offset = found.offset.0.unsigned_abs();
            points.push((time_ms, offset));
            if let Some(written) = found.timestamp.filter(|written| time_ms < written.0 && *written < now) {
                points.extend([(written.0 - 1, offset), (written.0, offset + 1)]);
            }
        }
    }
    Ok(ends)
}
