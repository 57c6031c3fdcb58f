//! Joins the samples of the history with those of the polls, and finds the times that neither covers.
//!
//! A recorder samples only what has changed, so a long time without a sample usually means a standstill.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use milepost_history::{PARTS_WITHIN_MS, Tier};

use super::polls::{Break, Polls};
use super::series::{Sample, Series, usual_distance_ms};
use crate::packed_number::PackedNumber;

/// A recorder's default time between two fine samples, and its time between two coarse ones.
const FINE_MS: i64 = 60_000;
const COARSE_MS: i64 = 3_600_000;
/// If fine samples are usually further apart, the reason is rare traffic, and not the recorder's interval.
const FINE_MAX_MS: i64 = 660_000;
/// A recorder that polls can see a jump this much later than the web UI.
const JUMP_DELAY_MS: i64 = 15_000;
/// Kafka's default time between commits. A commit this soon after a sample of the end belongs to it.
const COMMIT_INTERVAL_MS: i64 = 5_000;
/// Fewer records after a silence may have come by chance in its last moment.
const MISSED_RECORDS_MIN: f64 = 20.0;

/// A change of a position that was no reading.
#[derive(Clone, Copy)]
pub(crate) struct Jump {
    pub(crate) time_ms: i64,
    /// The new position, if the history tells it.
    pub(crate) to: Option<u64>,
}

/// What the history has about one lane, the oldest first.
#[derive(Default)]
pub(crate) struct RecordedLane {
    pub(crate) positions: Vec<(i64, Option<u64>)>,
    pub(crate) ends: Vec<(i64, Option<u64>)>,
    pub(crate) jumps: Vec<Jump>,
}

impl RecordedLane {
    /// Notes that the topic was deleted. No sample has the last writes before that.
    pub(crate) fn note_deletion(&mut self, time_ms: i64) {
        let next = self.ends.partition_point(|(sample_ms, _)| *sample_ms <= time_ms);
        if next > 0 {
            self.ends.insert(next, (time_ms, None));
        }
    }

    fn end_times_ms(&self) -> impl Iterator<Item = i64> {
        self.ends.iter().filter(|(_, end)| end.is_some()).map(|(time_ms, _)| *time_ms)
    }
}

/// What the history has about one reader.
#[derive(Default)]
pub(crate) struct Recording {
    pub(crate) lanes: BTreeMap<String, RecordedLane>,
    pub(crate) gaps: Vec<Range<i64>>,
    /// Whether each change has a sample, because the broker itself records and all samples were loaded.
    pub(crate) is_complete: bool,
}

impl Recording {
    /// Returns the time of the first recorded position.
    pub(crate) fn begin_ms(&self) -> Option<i64> {
        let firsts =
            self.lanes.values().filter_map(|lane| lane.positions.iter().find(|(_, at)| at.is_some()));
        firsts.map(|(time_ms, _)| *time_ms).min()
    }
}

#[derive(Default)]
pub(super) struct LaneSamples {
    pub(super) positions: Series,
    pub(super) ends: Series,
    /// The lags that the polls have shown. Outside Kafka's consumer groups, a lag need not be the end minus
    /// the position.
    pub(super) lags: Series,
    pub(super) has_recorded_ends: bool,
    /// Whether the last poll showed the lane, with or without a position.
    pub(super) is_present: bool,
    /// The times in which the samples do not tell where the log ended.
    pub(super) unknown_ends: Vec<Range<i64>>,
    /// The times in which one step took back a rewind. A consumer has either replayed all records at once, or
    /// has never gone back and has overwritten the offset.
    pub(super) unknown_reads: Vec<Range<i64>>,
}

impl LaneSamples {
    /// A commit has its exact time, but the writes between two samples are spread evenly. Where traffic
    /// starts or stops, their difference would be a lag that never existed. So the commits are spread too.
    fn align_positions_with_ends(&mut self) {
        self.unknown_ends = self.ends.breaks();
        if !self.has_recorded_ends {
            return;
        }
        let rises = self.ends.rises();
        self.positions.straighten(&rises);

        // A first commit has no earlier position from which it could be spread.
        if let Some(first_ms) = self.positions.begin_ms() {
            self.unknown_ends.extend(
                rises
                    .into_iter()
                    .find(|rise| rise.start + COMMIT_INTERVAL_MS < first_ms && first_ms < rise.end),
            );
        }
    }
}

/// All samples of one reader.
pub(crate) struct Samples {
    pub(super) lanes: BTreeMap<String, LaneSamples>,
    pub(super) polls: Polls,
    /// The times at which the ends of the logs were seen, in ascending order.
    pub(super) seen_ms: Vec<i64>,
    /// The times without data, each between two samples.
    pub(super) gaps: Vec<Range<i64>>,
}

/// The time between two samples of a recorder while records flow.
#[derive(Clone, Copy)]
struct Interval {
    fine_since_ms: i64,
    fine_ms: i64,
}

impl Interval {
    fn estimate(recording: &Recording, now_ms: i64) -> Self {
        let mut fine_since_ms = now_ms - Tier::Fine.default_retention_ms();
        let busiest = recording.lanes.values().max_by_key(|lane| lane.ends.len());
        let mut times_ms: Vec<i64> = busiest.into_iter().flat_map(RecordedLane::end_times_ms).collect();
        times_ms.retain(|time_ms| *time_ms >= fine_since_ms);

        // Fine samples can begin later, because older ones were deleted or not loaded.
        let hours =
            times_ms.windows(2).take_while(|pair| (pair[1] - pair[0] - COARSE_MS).abs() <= FINE_MS).count();
        if hours > 0 {
            fine_since_ms = times_ms[hours] + 1;
            times_ms.drain(..=hours);
        }
        let usual_ms = usual_distance_ms(&times_ms).filter(|usual_ms| *usual_ms <= FINE_MAX_MS);
        Self { fine_since_ms, fine_ms: usual_ms.unwrap_or(FINE_MS) }
    }

    const fn after(self, time_ms: i64) -> i64 {
        if time_ms < self.fine_since_ms { COARSE_MS } else { self.fine_ms }
    }

    /// Whether the recorder would have taken a sample between these times, had it seen a change.
    const fn is_silence(self, from_ms: i64, until_ms: i64) -> bool {
        until_ms - from_ms > self.after(from_ms) * 7 / 4
    }
}

impl Samples {
    pub(crate) fn new(recording: &Recording, polls: Polls, now_ms: i64) -> Self {
        let interval = Interval::estimate(recording, now_ms);
        let mut lanes = polled_lanes(&polls);
        let mut recorded_ms = BTreeSet::new();
        for (name, recorded) in &recording.lanes {
            let lane = lanes.entry(name.clone()).or_default();
            add_recorded(&mut lane.positions, &recorded.positions, &recorded.jumps, &polls, interval);
            add_recorded(&mut lane.ends, &recorded.ends, &[], &polls, interval);
            mark_jumps(&mut lane.positions, recorded);
            lane.has_recorded_ends = !recorded.ends.is_empty();
            recorded_ms.extend(recorded.end_times_ms());
        }

        let is_recorded = !recorded_ms.is_empty();
        let mut seen_ms = recorded_ms;
        seen_ms.extend(polls.kept.iter().map(|poll| poll.time_ms));
        let mut samples = Self { lanes, polls, seen_ms: seen_ms.into_iter().collect(), gaps: Vec::new() };
        let pairs = samples.seen_ms.windows(2).map(|pair| pair[0]..pair[1]);
        samples.gaps =
            pairs.filter_map(|between| samples.gap_in(between, recording, is_recorded, interval)).collect();
        for lane in samples.lanes.values_mut() {
            spread_over_gaps(&mut lane.positions, &samples.gaps);
            spread_over_gaps(&mut lane.ends, &samples.gaps);
            lane.unknown_reads = lane.positions.mark_returns();
            lane.align_positions_with_ends();
        }
        samples
    }

    /// Returns the part of the time between two successive samples in which nobody has watched.
    fn gap_in(
        &self,
        between: Range<i64>,
        recording: &Recording,
        is_recorded: bool,
        interval: Interval,
    ) -> Option<Range<i64>> {
        let Range { start, end } = between;
        let polls = self.polls.around(start);
        let polling = polls.map_or(Break::Pause, |(_, after)| after.follows);
        if polling == Break::None {
            return None;
        }
        if !is_recorded {
            return Some(between);
        }
        // A recorder may have reached the cluster while the polls failed.
        let is_silence = interval.is_silence(start, end);
        let is_most_of_outage =
            polls.is_some_and(|(before, after)| 2 * (end - start) > after.time_ms - before.time_ms);
        if polling == Break::Failure && (is_silence || is_most_of_outage) {
            return Some(between);
        }
        if !is_silence {
            return None;
        }
        if let Some(gap) = recording.gaps.iter().find(|gap| gap.start < end && gap.end > start) {
            return Some(gap.start.max(start)..gap.end.min(end));
        }
        let is_standstill = recording.is_complete || self.was_idle(&between, interval);
        (!is_standstill).then_some(between)
    }

    /// Whether all records of a time without samples can have come in its last interval. If not, the recorder
    /// may have been down: one that follows `__consumer_offsets` misses no event, and so notes no gap.
    fn was_idle(&self, silence: &Range<i64>, interval: Interval) -> bool {
        let in_next_intervals = self.written(silence.end, silence.end + 2 * interval.after(silence.end));
        self.written(silence.start, silence.end) <= in_next_intervals.max(MISSED_RECORDS_MIN)
    }

    fn written(&self, from_ms: i64, until_ms: i64) -> f64 {
        self.lanes.values().filter_map(|lane| Some(lane.ends.at(until_ms)? - lane.ends.at(from_ms)?)).sum()
    }
}

fn polled_lanes(polls: &Polls) -> BTreeMap<String, LaneSamples> {
    let mut lanes: BTreeMap<String, LaneSamples> = BTreeMap::new();
    let sample = |time_ms, number: PackedNumber| {
        let value = number.get().map(|number| number as f64);
        Sample { time_ms, value, change_ms: i64::MAX, is_jump: false }
    };
    for same_lanes in polls.kept.chunk_by(|poll, next| Arc::ptr_eq(&poll.names, &next.names)) {
        let first = &same_lanes[0];
        let names: BTreeSet<&String> = first.names.iter().collect();
        for (_, gone) in lanes.iter_mut().filter(|(name, _)| !names.contains(name)) {
            gone.is_present = false;
            gone.positions.0.push(sample(first.time_ms, PackedNumber::new(None)));
            gone.lags.0.push(sample(first.time_ms, PackedNumber::new(None)));
        }

        for (index, name) in first.names.iter().enumerate() {
            let lane = lanes.entry(name.clone()).or_default();
            lane.is_present = true;
            for poll in same_lanes {
                let polled = poll.lanes[index];
                lane.positions.0.push(sample(poll.time_ms, polled.position));
                lane.ends.0.push(sample(poll.time_ms, polled.end));
                lane.lags.0.push(sample(poll.time_ms, polled.lag));
            }
        }
    }
    lanes
}

/// Adds recorded samples to polled ones. Where polls are frequent, only jumps are added, because the clock of
/// the history may differ from ours, and mixed samples would then go back and forth.
fn add_recorded(
    series: &mut Series,
    recorded: &[(i64, Option<u64>)],
    jumps: &[Jump],
    polls: &Polls,
    interval: Interval,
) {
    let mut previous_ms = None;
    for &(time_ms, number) in recorded {
        let from_ms = previous_ms.replace(time_ms).unwrap_or(time_ms);
        let is_polled = polls.around(time_ms).is_some_and(|(before, after)| {
            after.follows == Break::None && after.time_ms - before.time_ms <= 2 * interval.after(time_ms)
        });
        if is_polled && !jumps.iter().any(|jump| jump.time_ms == time_ms) {
            continue;
        }
        let change_ms =
            if interval.is_silence(from_ms, time_ms) { interval.after(time_ms) } else { i64::MAX };
        series.0.push(Sample {
            time_ms,
            value: number.map(|number| number as f64),
            change_ms,
            is_jump: false,
        });
    }
    series.0.sort_by_key(|sample| sample.time_ms);

    // A change that the first poll shows after a silence is recent too, or the recorder would have it.
    for poll in polls.kept.iter().filter(|poll| poll.follows != Break::None) {
        let index = series.0.partition_point(|sample| sample.time_ms < poll.time_ms);
        if let Some([.., earlier, polled]) = series.0.get_mut(..=index)
            && interval.is_silence(earlier.time_ms, polled.time_ms)
        {
            polled.change_ms = interval.after(polled.time_ms);
        }
    }
}

/// The first sample after a gap shows the change of the whole gap, and not that of its last moment.
fn spread_over_gaps(series: &mut Series, gaps: &[Range<i64>]) {
    for gap in gaps {
        let next = series.0.partition_point(|sample| sample.time_ms < gap.end);
        if let Some(sample) = series.0.get_mut(next)
            && sample.time_ms - gap.end < sample.change_ms
        {
            sample.change_ms = i64::MAX;
        }
    }
}

/// Marks the samples that show the result of a jump.
fn mark_jumps(positions: &mut Series, recorded: &RecordedLane) {
    for jump in &recorded.jumps {
        let early_ms = if jump.to.is_some() { JUMP_DELAY_MS } else { PARTS_WITHIN_MS };
        let first = positions.0.partition_point(|sample| sample.time_ms < jump.time_ms - early_ms);

        // A running consumer reads on, so a poll need not see the very offset of the jump.
        let earlier =
            &recorded.positions[..recorded.positions.partition_point(|(ms, _)| *ms <= jump.time_ms)];
        let from = earlier.iter().rev().filter_map(|(_, at)| *at).find(|at| Some(*at) != jump.to);
        let middle = match (from, jump.to) {
            (Some(from), Some(to)) if from < to => from.midpoint(to) as f64,
            _ => f64::INFINITY,
        };
        let is_past_middle = |sample: &Sample| sample.value.is_some_and(|value| value > middle);
        let mut was_past_middle = positions.0[..first].last().is_some_and(is_past_middle);
        for sample in &mut positions.0[first..] {
            sample.is_jump |= is_past_middle(sample) && !was_past_middle;
            was_past_middle = is_past_middle(sample);
            sample.is_jump |= jump.to.is_none_or(|to| sample.value == Some(to as f64));
            if sample.time_ms > jump.time_ms + PARTS_WITHIN_MS {
                break;
            }
        }
    }
}
