//! Summarises the ordinary progress of a group between its events.
//!
//! An *event* is a change of offsets that is no progress, such as a reset. A *sample* is an offset or a log's
//! end at one time.

use std::collections::{BTreeMap, BTreeSet};

use milepost_history::{EventKind, History, PARTS_WITHIN_MS, TopicPartition, Verdict};
use milepost_model::{Offset, Timestamp};

use crate::facts::GroupFacts;

/// The most steps into which the time is divided. Each event begins a further step.
const STEPS_MAX: i64 = 24;
/// The round lengths that a step may have.
const STEP_LENGTHS_SECONDS: [i64; 9] = [1, 10, 60, 300, 900, 3600, 6 * 3600, 24 * 3600, 7 * 24 * 3600];

/// What a group did in one period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The time of the last sample in the period.
    pub time: Timestamp,
    /// The number of offsets by which the group advanced since the previous step, without the jumps that
    /// events caused.
    pub consumed: u64,
    /// The lag, if the end of each log is known.
    pub lag: Option<u64>,
}

/// The samples of one partition, the oldest first.
#[derive(Default)]
struct Series {
    /// The committed offsets of the group. `None` means that it had no offset.
    offsets: Vec<(Timestamp, Option<Offset>)>,
    /// The ends of the log.
    ends: Vec<(Timestamp, Offset)>,
}

/// A change of a committed offset that an event caused: the partition, the time and the new offset.
pub type Jump<'a> = (&'a TopicPartition, Timestamp, Option<Offset>);

/// Divides the time after `since` into steps, and returns the steps in which the group advanced or its lag
/// changed.
///
/// `now` adds the current offsets as a last sample. Pass it only if the history has every event up to then,
/// because a missing event would count as progress.
#[must_use]
pub fn steps(
    history: &History,
    group: &str,
    since: Timestamp,
    now: Option<(&GroupFacts, Timestamp)>,
) -> Vec<Step> {
    let mut partitions = recorded_series(history, group);
    if let Some((facts, time)) = now {
        add_current_sample(&mut partitions, facts, time);
    }

    let jumps = jumps(history, group);
    let samples = consumed_by_time(&partitions, &jumps).split_off(&since);
    let (Some((first, _)), Some((last, _))) = (samples.first_key_value(), samples.last_key_value()) else {
        return Vec::new();
    };
    let length_ms = step_length_ms(last.0.saturating_sub(first.0));

    // Samples share a step if they lie in the same period and no jump lies between them.
    let jump_times: BTreeSet<Timestamp> = jumps.iter().map(|(_, time, _)| *time).collect();
    let mut steps: BTreeMap<(Option<Timestamp>, i64), Step> = BTreeMap::new();
    for (&time, &consumed) in &samples {
        let previous_jump = jump_times.range(..time).next_back().copied();
        let period = time.0.div_euclid(length_ms);
        let step = steps.entry((previous_jump, period)).or_insert(Step { time, consumed: 0, lag: None });
        step.time = time;
        step.consumed = step.consumed.saturating_add(consumed);
    }

    let mut changed_steps = Vec::new();
    let mut previous_lag = None;
    for mut step in steps.into_values() {
        step.lag = lag_at(&partitions, step.time);
        let has_new_lag = step.lag.is_some() && step.lag != previous_lag;
        previous_lag = step.lag;
        if step.consumed > 0 || has_new_lag {
            changed_steps.push(step);
        }
    }
    changed_steps
}

/// Returns the changes of the group's offsets that were no progress.
#[must_use]
pub fn jumps<'a>(history: &'a History, group: &str) -> BTreeSet<Jump<'a>> {
    let mut jumps = BTreeSet::new();
    for timeline in history.timelines(group).values() {
        for step in &timeline.steps {
            if step.is_stop && step.claim.is_some_and(|claim| claim.verdict == Verdict::Read) {
                continue;
            }
            // A loss to retention does not change the committed offset. Only the commit after it does.
            if step.event.kind != EventKind::Overtaken {
                jumps.insert((&step.moved.partition, step.event.time, step.to));
            }
            if let Some(resumed) = &step.moved.resumed {
                jumps.insert((&step.moved.partition, resumed.time, step.to));
            }
        }
    }
    jumps
}

/// Returns, for the times of the samples, how many offsets the group has consumed since each partition's
/// previous sample.
fn consumed_by_time(
    partitions: &BTreeMap<TopicPartition, Series>,
    jumps: &BTreeSet<Jump<'_>>,
) -> BTreeMap<Timestamp, u64> {
    let mut consumed: BTreeMap<Timestamp, u64> = BTreeMap::new();
    for (partition, series) in partitions {
        for pair in series.offsets.windows(2) {
            let [(_, Some(from)), (time, Some(to))] = *pair else { continue };
            // An event that arrived in parts, as over two polls, has the time of its first part.
            let mut near_jumps =
                jumps.range((partition, time.plus_ms(-PARTS_WITHIN_MS), None)..=(partition, time, Some(to)));
            if to > from && !near_jumps.any(|(_, _, offset)| *offset == Some(to)) {
                let sum = consumed.entry(time).or_default();
                *sum = sum.saturating_add(to.0.abs_diff(from.0));
            }
        }

        // A new end of the log changes the lag, even if the group consumes nothing.
        for (time, _) in &series.ends {
            consumed.entry(*time).or_default();
        }
    }
    consumed
}

/// Returns the shortest round length that divides the span into fewer than [`STEPS_MAX`] steps. If no round
/// length is long enough, returns the shortest length that is.
fn step_length_ms(span_ms: i64) -> i64 {
    STEP_LENGTHS_SECONDS
        .into_iter()
        .map(|seconds| seconds * 1000)
        .find(|length_ms| length_ms * STEPS_MAX > span_ms)
        .unwrap_or(span_ms / STEPS_MAX + 1)
}

/// Returns the value of the last sample at or before `time`.
fn value_at<T: Copy>(samples: &[(Timestamp, T)], time: Timestamp) -> Option<T> {
    let count = samples.partition_point(|(sampled_at, _)| *sampled_at <= time);
    samples[..count].last().map(|(_, value)| *value)
}

/// Returns the samples that the history has for each partition of the group.
fn recorded_series(history: &History, group: &str) -> BTreeMap<TopicPartition, Series> {
    let mut partitions = BTreeMap::new();
    for (partition, points) in history.points_of(group) {
        let offsets =
            points.iter().map(|point| (point.time, point.position.as_ref().map(|position| position.offset)));
        let ends = history.log_points(partition).iter().map(|point| (point.time, point.ends.end));
        partitions.insert(partition.clone(), Series { offsets: offsets.collect(), ends: ends.collect() });
    }
    partitions
}

/// Appends the group's current offsets and the current ends of the logs as the last sample.
fn add_current_sample(partitions: &mut BTreeMap<TopicPartition, Series>, group: &GroupFacts, now: Timestamp) {
    // The clock of the cluster may be ahead of ours, but this sample must come after all recorded ones.
    let mut time = now;
    for series in partitions.values() {
        if let Some((sampled_at, _)) = series.offsets.last() {
            time = time.max(sampled_at.plus_ms(1));
        }
        if let Some((sampled_at, _)) = series.ends.last() {
            time = time.max(sampled_at.plus_ms(1));
        }
    }

    for facts in &group.partitions {
        let Some(committed) = facts.position.committed() else { continue };
        let series = partitions.entry(facts.partition.clone()).or_default();
        series.offsets.push((time, Some(committed.offset)));
        if let Ok(log) = &facts.log {
            series.ends.push((time, log.end.offset));
        }
    }
}

/// Returns the lag of the group at a time. Returns `None` if the group had no offset, or the end of one of
/// its logs is unknown.
fn lag_at(partitions: &BTreeMap<TopicPartition, Series>, time: Timestamp) -> Option<u64> {
    let mut sum = None;
    for series in partitions.values() {
        let Some(offset) = value_at(&series.offsets, time).flatten() else { continue };
        let end = value_at(&series.ends, time)?;
        // The sample of the end may be older than the commit, and so lie before it. That counts as no lag.
        let lag = end.max(offset).0.abs_diff(offset.0);
        sum = Some(sum.unwrap_or(0_u64).saturating_add(lag));
    }
    sum
}
