//! Computes the lag and the rates at the time of each column, for a reader, its lanes and its members.

use std::collections::BTreeMap;

use milepost_ops::monitor::Member;

use super::samples::{LaneSamples, Samples};
use super::series::{Series, usual_distance_ms};

const COLUMNS_MAX: i64 = 150;
/// The round times between two columns. With them, a refresh moves the columns without changing their values.
const STEPS_SECONDS: [i64; 15] = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21_600, 86_400];
/// The times over which a rate can be averaged, unless columns are further apart.
const WINDOWS_MS: [i64; 3] = [10_000, 30_000, 60_000];
/// The most rows of a heat map.
const ROWS_MAX: usize = 12;
/// Up to this many rows go to the longest standstills, because a quiet lane can be stuck with a small lag.
const STANDING_ROWS_MAX: usize = 4;
/// A shorter standstill may be only the time between two commits.
const STANDSTILL_MIN_MS: i64 = 30_000;

/// The time that charts cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Period {
    /// This many milliseconds until now, or less if the data begins later.
    Last(i64),
    /// From one time until another.
    Between(i64, i64),
}

impl Period {
    pub(crate) fn until_ms(self, now_ms: i64) -> i64 {
        match self {
            Self::Last(_) => now_ms,
            Self::Between(_, until_ms) => until_ms.min(now_ms),
        }
    }

    pub(crate) fn since_ms(self, now_ms: i64) -> i64 {
        match self {
            Self::Last(span_ms) => now_ms - span_ms,
            Self::Between(from_ms, _) => from_ms.min(now_ms),
        }
    }
}

/// The values of one or several lanes in each column. `None` is unknown.
#[derive(Clone, Debug, Default)]
pub struct Values {
    pub(crate) lag: Vec<Option<f64>>,
    pub(crate) written_per_second: Vec<Option<f64>>,
    pub(crate) read_per_second: Vec<Option<f64>>,
    pub(crate) missing: Vec<Missing>,
}

/// The values of a column that are unknown for a lane which the reader had at that time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Missing {
    /// The sum of the other lags is then a lower bound.
    pub(crate) lag: bool,
    written: bool,
    read: bool,
}

/// A lane or a member in a heat map.
#[derive(Clone, Debug, Default)]
pub struct HeatRow {
    pub(crate) name: String,
    /// The present member of a lane, or the lanes of a member.
    pub(crate) related: Vec<String>,
    pub(crate) values: Values,
}

/// The lanes or the members with the largest lags and the longest standstills, in the order of their names.
#[derive(Clone, Debug, Default)]
pub struct HeatMap {
    pub(crate) rows: Vec<HeatRow>,
    /// The number of all lanes or members.
    pub(crate) count: usize,
}

/// The values of all charts of a reader.
#[derive(Clone, Debug, Default)]
pub struct Charts {
    /// The time of each column.
    pub(crate) times_ms: Vec<i64>,
    /// The time over which each rate is averaged.
    pub(crate) window_ms: i64,
    pub(crate) total: Values,
    pub(crate) time_lag_ms: Vec<Option<f64>>,
    pub(crate) lanes: HeatMap,
    pub(crate) members: HeatMap,
}

/// The rates of a reader in one column, per second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rates {
    pub(crate) read: f64,
    pub(crate) written: f64,
    /// The time over which they are averaged.
    pub(crate) window_ms: i64,
    /// Whether all rates of the chart are below one, so that it shows them per minute.
    pub(crate) is_slow: bool,
}

/// The times at which the series are read.
struct Columns {
    times_ms: Vec<i64>,
    /// For each column, when the time begins over which its rates are averaged.
    window_starts_ms: Vec<i64>,
    is_known: Vec<bool>,
}

impl Charts {
    /// Returns the rates that the chart shows without a cursor: those of the last column with a lag.
    pub(crate) fn last_rates(&self) -> Option<Rates> {
        let Values { lag, written_per_second, read_per_second, .. } = &self.total;
        let column = lag.iter().rposition(Option::is_some)?;
        let fastest = written_per_second.iter().chain(read_per_second).flatten().copied().fold(0.0, f64::max);
        Some(Rates {
            read: read_per_second[column]?,
            written: written_per_second[column]?,
            window_ms: self.window_ms,
            is_slow: fastest > 0.0 && fastest < 1.0,
        })
    }

    /// The charts begin early enough to show `first_event_ms`, even if the samples begin later.
    pub(crate) fn new(
        samples: &Samples,
        members: &[Member],
        period: Period,
        first_event_ms: Option<i64>,
    ) -> Self {
        let Some((from_ms, until_ms)) = bounds(samples, period, first_event_ms) else {
            return Self::default();
        };
        let least_step_ms = (until_ms - from_ms) / COLUMNS_MAX;
        let mut steps_ms = STEPS_SECONDS.into_iter().map(|seconds| seconds * 1000);
        let step_ms = steps_ms.find(|step_ms| *step_ms >= least_step_ms).unwrap_or(least_step_ms);
        let window_ms = commit_window_ms(samples).max(step_ms);

        let mut times_ms = vec![from_ms];
        times_ms.extend((from_ms / step_ms + 1..=(until_ms - 1) / step_ms).map(|index| index * step_ms));
        times_ms.push(until_ms);
        let columns = Columns::new(times_ms, window_ms, samples);

        let topics_since_ms = first_positions_by_topic(samples);
        let mut total = Values::default();
        let mut lanes = Vec::new();
        for (name, lane) in &samples.lanes {
            let values = columns.values(lane, topics_since_ms.get(topic(name)).copied().unwrap_or(0));
            total.add(&values);
            lanes.push(HeatRow { name: name.clone(), related: Vec::new(), values });
        }
        if samples.polls.is_lag_a_time {
            for (index, lag) in total.lag.iter_mut().enumerate() {
                *lag = lanes.iter().filter_map(|row| row.values.lag[index]).reduce(f64::max);
            }
        }
        let time_lag = |(index, &time_ms): (usize, &i64)| {
            total.lag[index]?;
            let lags = lanes.iter().map(|row| row.values.lag[index]);
            samples.polls.time_lag_ms(time_ms).or_else(|| estimate_time_lag_ms(samples, lags, time_ms))
        };
        let time_lag_ms = columns.times_ms.iter().enumerate().map(time_lag).collect();

        lanes.retain(|row| samples.lanes[&row.name].is_present || row.values.lag.iter().any(Option::is_some));
        let members = HeatMap::new(group_by_member(&mut lanes, members), step_ms);
        Self {
            times_ms: columns.times_ms,
            window_ms,
            total,
            time_lag_ms,
            lanes: HeatMap::new(lanes, step_ms),
            members,
        }
    }
}

fn topic(lane: &str) -> &str {
    lane.rsplit_once(':').map_or(lane, |(topic, _partition)| topic)
}

/// Returns when the reader first had a position in each of its topics.
fn first_positions_by_topic(samples: &Samples) -> BTreeMap<&str, i64> {
    let mut times_ms = BTreeMap::new();
    for (name, lane) in &samples.lanes {
        let Some(begin_ms) = lane.positions.begin_ms() else { continue };
        let first_ms = times_ms.entry(topic(name)).or_insert(begin_ms);
        *first_ms = begin_ms.min(*first_ms);
    }
    times_ms
}

/// Returns the times of the first and the last column, or `None` if there is nothing to draw.
fn bounds(samples: &Samples, period: Period, first_event_ms: Option<i64>) -> Option<(i64, i64)> {
    if samples.lanes.is_empty() {
        return None;
    }
    if let Period::Between(from_ms, until_ms) = period {
        return Some((from_ms, until_ms));
    }

    let until_ms = *samples.seen_ms.last()?;
    // A topic's samples can be older than the reader.
    let first_position_ms = samples.lanes.values().filter_map(|lane| lane.positions.begin_ms()).min();
    let mut from_ms = samples.seen_ms[0].max(first_position_ms.unwrap_or(0));
    if let Some(event_ms) = first_event_ms {
        // The margin leaves room for a click before the event.
        from_ms = from_ms.min(event_ms - (until_ms - event_ms) / 20);
    }
    from_ms = from_ms.max(period.since_ms(until_ms));
    (from_ms < until_ms).then_some((from_ms, until_ms))
}

/// Returns a time that spans the reader's commits. A shorter average would show each commit as a spike.
fn commit_window_ms(samples: &Samples) -> i64 {
    let commits_ms = samples.lanes.values().map(|lane| lane.positions.changes_ms()).max_by_key(Vec::len);
    let usual_ms = usual_distance_ms(&commits_ms.unwrap_or_default()).unwrap_or(0);
    let [.., longest_ms] = WINDOWS_MS;
    WINDOWS_MS.into_iter().find(|window_ms| *window_ms >= usual_ms * 3 / 2).unwrap_or(longest_ms)
}

impl Columns {
    fn new(times_ms: Vec<i64>, window_ms: i64, samples: &Samples) -> Self {
        let first_ms = samples.seen_ms.first().copied().unwrap_or(0);
        let last_ms = samples.seen_ms.last().copied().unwrap_or(0);
        let mut window_starts_ms = Vec::new();
        let mut is_known = Vec::new();
        for &time_ms in &times_ms {
            let last_gap = samples.gaps.iter().rfind(|gap| gap.start < time_ms);
            let known_since_ms = last_gap.map_or(first_ms, |gap| gap.end);
            is_known.push((known_since_ms..=last_ms).contains(&time_ms));
            window_starts_ms.push(known_since_ms.max(time_ms - window_ms));
        }
        Self { times_ms, window_starts_ms, is_known }
    }

    /// `topic_since_ms` is when the reader took up the lane's topic.
    fn values(&self, lane: &LaneSamples, topic_since_ms: i64) -> Values {
        let positions = lane.positions.at_each(&self.times_ms);
        let ends = lane.ends.at_each(&self.times_ms);
        let mut lag = if lane.has_recorded_ends {
            let lag_at = |index: usize| {
                let position = positions[index]?;
                let lag = ends[index]? - position;
                // The sample of an end can be older than a commit. An offset beyond the end has no lag.
                (lag >= 0.0 || lane.ends.reaches_soon(position, self.times_ms[index])).then_some(lag.max(0.0))
            };
            (0..ends.len()).map(lag_at).collect()
        } else {
            lane.lags.at_each(&self.times_ms)
        };

        let mut written_per_second = self.rates(&lane.ends);
        let mut read_per_second = self.rates(&lane.positions);
        let mut missing = vec![Missing::default(); self.times_ms.len()];
        let has_ends = lane.ends.begin_ms().is_some();
        for (index, &time_ms) in self.times_ms.iter().enumerate() {
            // The history also has the ends of a topic from before the reader took it up, and after it left.
            let has_position = positions[index].is_some() || lag[index].is_some();
            let awaits_commit = lane.is_present && time_ms >= topic_since_ms && ends[index].is_some();
            if !self.is_known[index] || !(has_position || awaits_commit) {
                lag[index] = None;
                written_per_second[index] = None;
                read_per_second[index] = None;
                continue;
            }

            // Consumers commit nothing in a partition that has never had a record.
            if !has_position && ends[index] == Some(0.0) {
                lag[index] = Some(0.0);
            }
            let unknown_ends = || lane.unknown_ends.iter().filter(|span| span.start < time_ms);
            if lane.has_recorded_ends && unknown_ends().any(|span| span.end > time_ms) {
                lag[index] = None;
            }
            if ends[index].is_none() || unknown_ends().any(|span| span.end > self.window_starts_ms[index]) {
                written_per_second[index] = None;
            }
            if let Some(span) = lane.unknown_reads.iter().rfind(|span| span.start < time_ms) {
                if span.end > time_ms {
                    lag[index] = None;
                }
                if span.end > self.window_starts_ms[index] {
                    read_per_second[index] = None;
                }
            }
            missing[index] = Missing {
                lag: lag[index].is_none(),
                written: has_ends && written_per_second[index].is_none(),
                read: has_position && read_per_second[index].is_none(),
            };
        }
        Values { lag, written_per_second, read_per_second, missing }
    }

    fn rates(&self, series: &Series) -> Vec<Option<f64>> {
        let progress = series.progress();
        let before = progress.at_each(&self.window_starts_ms);
        let after = progress.at_each(&self.times_ms);
        let rate = |index: usize| {
            let length_ms = self.times_ms[index] - self.window_starts_ms[index];
            // Over a shorter time, one commit more or less would decide the rate.
            if !self.is_known[index] || length_ms < WINDOWS_MS[0] {
                return None;
            }
            Some((after[index]? - before[index]?) * 1000.0 / length_ms as f64)
        };
        (0..self.times_ms.len()).map(rate).collect()
    }
}

/// Estimates how long the oldest unread record had waited, from the time at which the end of its log passed
/// it. `lags` has the lag of each lane. The result is unknown if that record is older than the samples.
fn estimate_time_lag_ms(
    samples: &Samples,
    lags: impl Iterator<Item = Option<f64>>,
    time_ms: i64,
) -> Option<f64> {
    let mut longest_ms: f64 = 0.0;
    for (lane, lag) in samples.lanes.values().zip(lags) {
        // A lag of one may be only the marker of a transaction.
        if lag.is_some_and(|lag| lag > 1.0) {
            let written_ms = lane.ends.time_of_passing(lane.positions.at(time_ms)?)?;
            longest_ms = longest_ms.max(time_ms as f64 - written_ms);
        }
    }
    Some(longest_ms)
}

/// Returns the sums over each member's present lanes, and names the members in the rows of the lanes.
fn group_by_member(lanes: &mut [HeatRow], members: &[Member]) -> Vec<HeatRow> {
    let mut hosts_by_client: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for member in members {
        hosts_by_client.entry(&member.client).or_default().push(member.host.as_deref());
    }

    let mut rows = Vec::new();
    for (index, member) in members.iter().enumerate() {
        // Many applications give all their consumers the same client id.
        let hosts = &hosts_by_client[member.client.as_str()];
        let is_alone_on_host = hosts.iter().filter(|host| **host == member.host.as_deref()).count() == 1;
        let has_unique_client_id = hosts.len() == 1;
        let name = if has_unique_client_id {
            member.client.clone()
        } else if is_alone_on_host && let Some(host) = &member.host {
            format!("{} {host}", member.client)
        } else if let Some(tag) = &member.tag {
            format!("{} {tag}", member.client)
        } else {
            format!("{} #{}", member.client, index + 1)
        };

        let mut row = HeatRow { name, ..HeatRow::default() };
        for lane_name in &member.lanes {
            let Ok(found) = lanes.binary_search_by(|lane| lane.name.cmp(lane_name)) else { continue };
            row.add_lane(&lanes[found]);
            lanes[found].related.push(row.name.clone());
        }
        rows.push(row);
    }

    let mut unassigned = HeatRow { name: "(no member)".to_owned(), ..HeatRow::default() };
    for lane in lanes.iter().filter(|lane| lane.related.is_empty()) {
        unassigned.add_lane(lane);
    }
    rows.push(unassigned);
    rows.retain(|row| !row.related.is_empty());
    rows
}

impl HeatRow {
    fn add_lane(&mut self, lane: &Self) {
        self.values.add(&lane.values);
        self.related.push(lane.name.clone());
    }
}

impl HeatMap {
    fn new(mut rows: Vec<HeatRow>, step_ms: i64) -> Self {
        let count = rows.len();
        rows.sort_by_cached_key(|row| std::cmp::Reverse(row.values.worst_lag(step_ms) as u64));
        // The sort is stable, so the lag decides among rows without a standstill.
        if let Some(others) = rows.get_mut(ROWS_MAX - STANDING_ROWS_MAX..) {
            others.sort_by_cached_key(|row| std::cmp::Reverse(row.values.standstill_ms(step_ms)));
        }
        rows.truncate(ROWS_MAX);

        // With the length in the key, `orders:2` comes before `orders:10`.
        rows.sort_by_cached_key(|row| {
            (row.name.trim_end_matches(char::is_numeric).to_owned(), row.name.len(), row.name.clone())
        });
        Self { rows, count }
    }
}

impl Values {
    /// Returns the largest lag. While the lag is unknown, every record that is written may be waiting.
    fn worst_lag(&self, step_ms: i64) -> f64 {
        let mut worst: f64 = 0.0;
        let mut waiting = 0.0;
        for (lag, written) in self.lag.iter().zip(&self.written_per_second) {
            waiting = lag.unwrap_or(waiting + written.unwrap_or(0.0) * step_ms as f64 / 1000.0);
            worst = worst.max(waiting);
        }
        worst
    }

    /// Returns the longest time in which records waited and none was read, unless that time is short.
    fn standstill_ms(&self, step_ms: i64) -> Option<i64> {
        let mut longest_ms = 0;
        let mut stood_ms = 0;
        for (lag, read) in self.lag.iter().zip(&self.read_per_second) {
            let (Some(lag), Some(read)) = (*lag, *read) else { continue };
            // A lag of one may be only the marker of a transaction.
            stood_ms = if lag > 1.0 && read <= 0.0 { stood_ms + step_ms } else { 0 };
            longest_ms = longest_ms.max(stood_ms);
        }
        (longest_ms >= STANDSTILL_MIN_MS).then_some(longest_ms)
    }

    /// Adds the values that `other` has. A rate that lacks a lane is unknown, because it would show a false
    /// difference between writes and reads.
    fn add(&mut self, other: &Self) {
        for (sums, values) in [
            (&mut self.lag, &other.lag),
            (&mut self.written_per_second, &other.written_per_second),
            (&mut self.read_per_second, &other.read_per_second),
        ] {
            sums.resize(values.len(), None);
            for (sum, value) in sums.iter_mut().zip(values) {
                if let Some(value) = value {
                    *sum = Some(sum.unwrap_or(0.0) + value);
                }
            }
        }

        self.missing.resize(other.missing.len(), Missing::default());
        for (index, (missing, added)) in self.missing.iter_mut().zip(&other.missing).enumerate() {
            missing.lag |= added.lag;
            missing.written |= added.written;
            missing.read |= added.read;
            if missing.written {
                self.written_per_second[index] = None;
            }
            if missing.read {
                self.read_per_second[index] = None;
            }
        }
    }
}
