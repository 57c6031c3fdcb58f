//! Finds the groups that may be stuck or stopped, and collects what is recorded about their past.
//!
//! The past has two sources: the [`Ledger`], which is what `__consumer_offsets` still has, and the
//! samples of a recorded history. A [`Trace`] is the commits and members of one group in the ledger.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::thread;

use milepost_client::{ClientError, Cluster, TopicPartition, offsets};
use milepost_doctor::{Facts, GroupFacts, GroupKind, Log, PartitionFacts, Position};
use milepost_history::{History, Tier};
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::trace::Trace;
use milepost_model::{Offset, Timestamp};

use crate::recorded::{self, Wanted};
use crate::{Error, Session};
use milepost_assess::{LanePast, Membership, Past, PastPosition};

/// A partition that has moved within this time is not stuck.
const MOVED_RECENTLY_MS: i64 = 30_000;
/// The most groups that get a closer look. `doctor` adds the stopped ones that pass [`may_have_habit`].
pub(super) const SUSPECTS_MAX: usize = 2_000;
/// For how many groups the samples are read from the history together.
const SAMPLED_AT_ONCE: usize = 200;
/// How many such readings go on at a time. Each can hold a whole history in memory.
const READINGS_AT_ONCE: usize = 4;
/// The most partitions of one group whose past is replayed.
const LANES_MAX: usize = 32;
/// About the most lookups in all logs together. With many logs, the steps between them get longer.
const LOOKUPS_MAX: usize = 20_000;
/// The lookups of past ends go back in time by at least this step.
const LOOKUP_STEP_MIN_MS: i64 = 60_000;
/// Further back, each step is this part of the distance from the present.
const LOOKUP_STEP_PART: i64 = 8;

/// For each log, samples of its end, each as a time and an offset.
type Ends = BTreeMap<TopicPartition, Vec<(i64, u64)>>;

/// The time in which a group's positions in a log are recorded, but the ends of that log are not.
struct UnsampledTime {
    from_ms: i64,
    until_ms: i64,
    present_end: u64,
}

fn committed_offset(partition: &PartitionFacts) -> Option<Offset> {
    if let Position::Committed { offset, .. } = partition.position { Some(offset) } else { None }
}

fn end_offset(partition: &PartitionFacts) -> Option<Offset> {
    if let Log::Ends { end, .. } = partition.log { Some(end) } else { None }
}

/// Whether the group has a committed offset before the end of the log. An unknown offset or end gives
/// `false`.
pub(super) fn has_lag(partition: &PartitionFacts) -> bool {
    match (committed_offset(partition), end_offset(partition)) {
        (Some(offset), Some(end)) => offset < end,
        _ => false,
    }
}

pub(super) fn is_running(group: &GroupFacts) -> bool {
    group.members.is_some_and(|members| members > 0)
}

fn last_commit(group: &GroupFacts) -> Option<Timestamp> {
    group.partitions.iter().filter_map(|partition| partition.commits).map(|commits| commits.last).max()
}

/// Whether the fine samples of a history may show the group at work.
fn may_have_samples(group: &GroupFacts, sources: &ReadLogs<'_>) -> bool {
    let sampled_since = sources.read_at.plus_ms(-Tier::Fine.default_retention_ms());
    sources.has_history && (is_running(group) || last_commit(group).is_none_or(|time| time >= sampled_since))
}

/// Whether the past of a group may show how it usually runs. Without that, its stop is never a warning.
pub(super) fn may_have_habit(group: &GroupFacts, sources: &ReadLogs<'_>) -> bool {
    let has_moved = |trace: Trace| trace.moves.values().any(|moves| moves.len() > 1);
    may_have_samples(group, sources) || sources.ledger.trace(&group.group).is_some_and(has_moved)
}

/// Returns the groups with a partition that has lag and has not just moved. The running ones come first, and
/// then those that ran last.
pub(super) fn find(facts: &Facts, now: Timestamp) -> Vec<&GroupFacts> {
    let stands_still = |partition: &PartitionFacts| {
        let has_just_moved =
            partition.commits.is_some_and(|commits| now.0 - commits.reached.0 < MOVED_RECENTLY_MS);
        has_lag(partition) && !has_just_moved
    };

    let mut suspects: Vec<&GroupFacts> =
        facts.groups.iter().filter(|group| group.partitions.iter().any(stands_still)).collect();
    suspects.sort_by_cached_key(|group| Reverse((is_running(group), last_commit(group))));
    suspects
}

/// What a check has read already.
pub(super) struct ReadLogs<'a> {
    /// The commits and members that `__consumer_offsets` still has.
    pub(super) ledger: &'a Ledger,
    /// When the ledger was complete.
    pub(super) read_at: Timestamp,
    /// Whether a server or a recorder keeps a history.
    pub(super) has_history: bool,
}

/// Returns the past of each of these groups of which any position is recorded.
pub(super) fn pasts(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[&GroupFacts],
    sources: &ReadLogs<'_>,
) -> Result<BTreeMap<String, Past>, Error> {
    let mut pasts = BTreeMap::new();
    let parts: Vec<_> = groups.chunks(SAMPLED_AT_ONCE).enumerate().collect();
    for parts in parts.chunks(READINGS_AT_ONCE) {
        thread::scope(|scope| {
            let mut readings = Vec::new();
            for &(index, part) in parts {
                // An old cluster has many groups that stopped before the oldest sample. They come last.
                let needs_samples = index == 0 || part.iter().any(|group| may_have_samples(group, sources));
                readings.push(cluster.spawn(scope, move |cluster| {
                    let mut history = History::default();
                    if sources.has_history && needs_samples {
                        history = load_samples(session, cluster, part, sources.read_at)?;
                    }
                    let pasts =
                        part.iter().map(|group| (group.group.clone(), group_past(group, &history, sources)));
                    Ok::<Vec<_>, Error>(pasts.collect())
                }));
            }
            for reading in readings {
                pasts.extend(reading.join()?);
            }
            Ok::<_, Error>(())
        })?;
    }
    pasts.retain(|_, past| !past.lanes.is_empty());

    let mut looked_up = look_up_ends(cluster, &pasts, sources.read_at)?;
    // A lookup finds the start of the log for all earlier times, so deleted records would seem to be ancient.
    for partition in groups.iter().flat_map(|group| &group.partitions) {
        let log = TopicPartition::new(partition.topic.as_str(), partition.partition);
        if let Log::Ends { start, .. } = partition.log
            && committed_offset(partition).is_some_and(|offset| offset < start)
            && let Some(ends) = looked_up.get_mut(&log)
        {
            ends.retain(|(_, end)| *end > start.0.unsigned_abs());
        }
    }
    for lane in pasts.values_mut().flat_map(|past| &mut past.lanes) {
        let log = TopicPartition::new(lane.topic.as_str(), lane.partition);
        add_earlier_ends(lane, looked_up.get(&log).map_or(&[], Vec::as_slice));
    }
    Ok(pasts)
}

/// Adds to a lane the looked-up ends from before its first sample, and makes sure that its ends never fall.
fn add_earlier_ends(lane: &mut LanePast, looked_up: &[(i64, u64)]) {
    // The samples show when records arrived. Lookups go by timestamps, which only say when records were made,
    // so the samples win.
    let first_sample_ms = lane.ends.first().map_or(i64::MAX, |(time_ms, _)| *time_ms);
    lane.ends.extend(looked_up.iter().filter(|(time_ms, _)| *time_ms < first_sample_ms));
    lane.ends.sort_unstable();

    // The replay searches the ends by offset too, so no end may be greater than a later one.
    let mut later_end = u64::MAX;
    for (_, end) in lane.ends.iter_mut().rev() {
        later_end = later_end.min(*end);
        *end = later_end;
    }
}

/// Reads from the history the fine samples of these groups, and of the logs that they read.
fn load_samples(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[&GroupFacts],
    now: Timestamp,
) -> Result<History, Error> {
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

/// Puts together the past of one group, from its samples in the history and its records in
/// `__consumer_offsets`.
fn group_past(group: &GroupFacts, history: &History, sources: &ReadLogs<'_>) -> Past {
    let is_in_ledger = group.partitions.iter().any(|partition| partition.commits.is_some());
    let trace = if is_in_ledger { sources.ledger.trace(&group.group) } else { None };

    let mut past = Past::default();
    for partition in partitions_to_replay(group) {
        let lane = lane_past(&group.group, partition, trace.as_ref(), history, sources.read_at);
        if !lane.positions.is_empty() {
            past.lanes.push(lane);
        }
    }
    let Some(trace) = trace else { return past };

    past.until_ms = Some(sources.read_at.0);
    // A group that only stores offsets never has members, so their absence does not show that it was stopped.
    if group.kind != Some(GroupKind::OffsetsOnly) {
        for (time, member_ids) in trace.memberships.iter().filter(|(time, _)| *time <= sources.read_at) {
            past.memberships
                .push(Membership { time_ms: time.0, member_ids: member_ids.iter().cloned().collect() });
        }
    }
    past
}

/// Chooses at most [`LANES_MAX`] of a group's partitions with an offset, and returns them in the order of
/// their topics.
fn partitions_to_replay(group: &GroupFacts) -> Vec<&PartitionFacts> {
    let mut partitions: Vec<&PartitionFacts> =
        group.partitions.iter().filter(|partition| committed_offset(partition).is_some()).collect();

    // The partitions that have stood longest with lag come first, and show the stall. Those at the other end
    // show the baselines.
    partitions
        .sort_by_key(|partition| (!has_lag(partition), partition.commits.map(|commits| commits.reached)));
    if partitions.len() > LANES_MAX {
        let left_out = LANES_MAX * 3 / 4..partitions.len() - LANES_MAX / 4;
        partitions.drain(left_out);
    }

    partitions.sort_by_key(|partition| (&partition.topic, partition.partition));
    partitions
}

/// Returns the recorded positions of a group in one partition, and the recorded ends of that log, up to
/// `read_at`.
fn lane_past(
    group: &str,
    partition: &PartitionFacts,
    trace: Option<&Trace>,
    history: &History,
    read_at: Timestamp,
) -> LanePast {
    let position = |time: Timestamp, offset: Offset, is_next_commit| {
        Some(PastPosition { time_ms: time.0, offset: u64::try_from(offset.0).ok()?, is_next_commit })
    };
    let log = TopicPartition::new(partition.topic.as_str(), partition.partition);
    let place = TopicPartition::new(partition.topic.as_str(), partition.partition);
    let commits = trace.and_then(|trace| trace.moves.get(&log)).map_or(&[][..], Vec::as_slice);
    let samples = history
        .points_of(group)
        .find(|(sampled, _)| **sampled == place)
        .map_or(&[][..], |(_, samples)| samples);

    // The commits in `__consumer_offsets` are exact, so the samples only fill in the time before the first of
    // them.
    let first_commit_time = commits.first().map_or(read_at, |commit| commit.time);
    let mut positions = Vec::new();
    for sample in samples.iter().filter(|sample| sample.time < first_commit_time) {
        if let Some(sampled) = &sample.position {
            positions.extend(position(sample.time, sampled.offset, false));
        }
    }
    for commit in commits.iter().filter(|commit| commit.time <= read_at) {
        positions.extend(position(commit.time, commit.offset, commit.follows_last));
    }

    let mut ends = Vec::new();
    for sample in history.log_points(&place).iter().filter(|sample| sample.time < read_at) {
        ends.push((sample.time.0, sample.ends.end.0.unsigned_abs()));
    }
    if let Some(present_end) = end_offset(partition) {
        ends.push((read_at.0, present_end.0.unsigned_abs()));
    }

    let reached_ms = partition.commits.map(|commits| commits.reached.0);
    LanePast { topic: partition.topic.clone(), partition: partition.partition, positions, reached_ms, ends }
}

/// Returns, for each log, the time from the first recorded position of any group until the first sample of
/// the log's end.
fn unsampled_times(pasts: &BTreeMap<String, Past>) -> BTreeMap<TopicPartition, UnsampledTime> {
    let mut by_log = BTreeMap::new();
    for lane in pasts.values().flat_map(|past| &past.lanes) {
        let Some(first_position) = lane.positions.first() else { continue };
        let (Some(&(until_ms, _)), Some(&(_, present_end))) = (lane.ends.first(), lane.ends.last()) else {
            continue;
        };
        let from_ms = first_position.time_ms;

        if from_ms < until_ms {
            let log = TopicPartition::new(lane.topic.as_str(), lane.partition);
            let unsampled = by_log.entry(log).or_insert(UnsampledTime { from_ms, until_ms, present_end });
            unsampled.from_ms = unsampled.from_ms.min(from_ms);
        }
    }
    by_log
}

/// Returns at most `count_max` times that cover an unsampled time, the oldest first. The steps between them
/// grow with the distance from the present.
fn lookup_times(unsampled: &UnsampledTime, count_max: usize, now: Timestamp) -> Vec<Timestamp> {
    let mut times = Vec::new();
    let mut time_ms = now.0;
    while unsampled.from_ms.max(0) < time_ms {
        time_ms -= LOOKUP_STEP_MIN_MS.max((now.0 - time_ms) / LOOKUP_STEP_PART);
        if time_ms < unsampled.until_ms {
            times.push(Timestamp(time_ms));
        }
    }
    let stride = times.len().div_ceil(count_max).max(1);
    times.into_iter().rev().step_by(stride).collect()
}

/// Asks the brokers where the logs ended at the times for which the pasts have no samples. That needs no
/// permission to read records.
fn look_up_ends(
    cluster: &mut Cluster,
    pasts: &BTreeMap<String, Past>,
    now: Timestamp,
) -> Result<Ends, ClientError> {
    let by_log = unsampled_times(pasts);
    let mut asked = BTreeMap::new();
    for (log, unsampled) in &by_log {
        asked.insert(log.clone(), lookup_times(unsampled, LOOKUPS_MAX.div_ceil(by_log.len()), now));
    }

    let mut ends = Ends::new();
    for (log, answers) in offsets::look_up_times(cluster, &asked)? {
        // Without an answer, the past of that log is only less exact.
        let Ok(answers) = answers else { continue };
        let unsampled = &by_log[&log];
        let samples = ends.entry(log.clone()).or_default();
        for (&Timestamp(time_ms), found) in asked[&log].iter().zip(answers) {
            let Some(found) = found else {
                // No record has been written since that time.
                samples.push((time_ms, unsampled.present_end));
                continue;
            };

            // The first record after that time was the end of the log then. Its timestamp also shows when the
            // end moved on.
            let offset = found.offset.0.unsigned_abs();
            samples.push((time_ms, offset));
            if let Some(written) = found.timestamp.filter(|written| time_ms < written.0 && *written < now) {
                samples.extend([(written.0 - 1, offset), (written.0, offset + 1)]);
            }
        }
    }
    Ok(ends)
}
