//! One number over time, such as the committed offset of a partition.

use std::ops::Range;

/// A value that was seen at a time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) time_ms: i64,
    pub(super) value: Option<f64>,
    /// The value has changed evenly during at most this time before the sample.
    pub(super) change_ms: i64,
    /// Whether a reset or a similar event led to the value, and not reading.
    pub(super) is_jump: bool,
}

/// Samples, the oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Series(pub(super) Vec<Sample>);

impl Series {
    /// Returns the value at a time. The last sample holds for all later times.
    pub(super) fn at(&self, time_ms: i64) -> Option<f64> {
        self.value_before(self.0.partition_point(|sample| sample.time_ms <= time_ms), time_ms)
    }

    /// Returns the value at each of these ascending times.
    pub(super) fn at_each(&self, times_ms: &[i64]) -> Vec<Option<f64>> {
        let mut next = 0;
        let mut values = Vec::with_capacity(times_ms.len());
        for &time_ms in times_ms {
            while next < self.0.len() && self.0[next].time_ms <= time_ms {
                next += 1;
            }
            values.push(self.value_before(next, time_ms));
        }
        values
    }

    /// Returns the value at a time, where `next` is the index of the first later sample.
    fn value_before(&self, next: usize, time_ms: i64) -> Option<f64> {
        let earlier = &self.0[next.checked_sub(1)?];
        let from = earlier.value?;
        let Some(later @ Sample { value: Some(to), is_jump: false, .. }) = self.0.get(next) else {
            return Some(from);
        };
        let begin_ms = change_begin_ms(earlier, later);
        if time_ms <= begin_ms {
            return Some(from);
        }
        Some(from + (to - from) * (time_ms - begin_ms) as f64 / (later.time_ms - begin_ms) as f64)
    }

    /// Returns when an ascending series first exceeded a value, or `None` if that was before it began.
    pub(super) fn time_of_passing(&self, value: f64) -> Option<f64> {
        let next = self.0.partition_point(|sample| sample.value.is_none_or(|seen| seen <= value));
        let earlier = &self.0[next.checked_sub(1)?];
        let later = self.0.get(next)?;
        let share = (value - earlier.value?) / (later.value? - earlier.value?);
        let begin_ms = change_begin_ms(earlier, later);
        Some(begin_ms as f64 + share * (later.time_ms - begin_ms) as f64)
    }

    /// Whether the series has reached a value by the second sample after a time.
    pub(super) fn reaches_soon(&self, value: f64, time_ms: i64) -> bool {
        let next = self.0.partition_point(|sample| sample.time_ms <= time_ms);
        self.0.get(next + 1).or(self.0.last()).and_then(|soon| soon.value).is_some_and(|soon| soon >= value)
    }

    /// Returns the running total of all advances. Jumps and moves back add nothing.
    pub(super) fn progress(&self) -> Self {
        let mut total = 0.0;
        let mut previous = None;
        let mut samples = Vec::with_capacity(self.0.len());
        for sample in self.0.iter().skip_while(|sample| sample.value.is_none()) {
            if let (Some(from), Some(to), false) = (previous, sample.value, sample.is_jump) {
                total += f64::max(to - from, 0.0);
            }
            previous = sample.value;
            samples.push(Sample { value: Some(total), ..*sample });
        }
        Self(samples)
    }

    /// Returns the times between two samples in which the value has risen.
    pub(super) fn rises(&self) -> Vec<Range<i64>> {
        self.spans(|from, to| matches!((from, to), (Some(from), Some(to)) if from < to))
    }

    /// Returns the times between two samples in which the value has fallen, vanished or returned.
    pub(super) fn breaks(&self) -> Vec<Range<i64>> {
        self.spans(|from, to| match (from, to) {
            (Some(from), Some(to)) => to < from,
            _ => from.is_some() || to.is_some(),
        })
    }

    /// Marks as a jump each rise that takes back a fall in a single step, and returns when each took cluster.
    pub(super) fn mark_returns(&mut self) -> Vec<Range<i64>> {
        let mut returns = Vec::new();
        let mut fallen_from = None;
        for index in 1..self.0.len() {
            let earlier = self.0[index - 1];
            let later = &mut self.0[index];
            let (Some(from), Some(to)) = (earlier.value, later.value) else { continue };
            if to < from {
                fallen_from = fallen_from.or(Some(from));
            } else if to > from {
                if fallen_from.is_some_and(|old| to >= old) && !later.is_jump {
                    later.is_jump = true;
                    returns.push(change_begin_ms(&earlier, later)..later.time_ms);
                }
                fallen_from = None;
            }
        }
        returns
    }

    fn spans(&self, is_wanted: impl Fn(Option<f64>, Option<f64>) -> bool) -> Vec<Range<i64>> {
        let pairs = self.0.windows(2).filter(|pair| is_wanted(pair[0].value, pair[1].value));
        pairs.map(|pair| change_begin_ms(&pair[0], &pair[1])..pair[1].time_ms).collect()
    }

    /// Replaces the samples within each of these ascending spans by a straight line, unless one is a jump.
    pub(super) fn straighten(&mut self, spans: &[Range<i64>]) {
        let mut samples = Vec::with_capacity(self.0.len());
        let mut copied = 0;
        for span in spans {
            let first = self.0.partition_point(|sample| sample.time_ms <= span.start);
            let next = self.0.partition_point(|sample| sample.time_ms <= span.end);
            let within = &self.0[first..next];
            let from = self.value_before(first, span.start);
            let is_reading = within.iter().all(|sample| !sample.is_jump && sample.value.is_some());
            if within.is_empty() || from.is_none() || !is_reading {
                continue;
            }

            samples.extend_from_slice(&self.0[copied..first]);
            if samples.last().is_some_and(|last| last.time_ms < span.start) {
                let change_ms = (span.start - change_begin_ms(&self.0[first - 1], &within[0])).max(0);
                samples.push(Sample { time_ms: span.start, value: from, change_ms, is_jump: false });
            }
            let value = self.value_before(next, span.end);
            samples.push(Sample {
                time_ms: span.end,
                value,
                change_ms: span.end - span.start,
                is_jump: false,
            });
            copied = next;
        }
        samples.extend_from_slice(&self.0[copied..]);
        self.0 = samples;
    }

    /// Returns the times at which the value has changed.
    pub(super) fn changes_ms(&self) -> Vec<i64> {
        self.0.windows(2).filter(|pair| pair[0].value != pair[1].value).map(|pair| pair[1].time_ms).collect()
    }

    /// Returns the time of the first value.
    pub(super) fn begin_ms(&self) -> Option<i64> {
        Some(self.0.iter().find(|sample| sample.value.is_some())?.time_ms)
    }
}

fn change_begin_ms(earlier: &Sample, later: &Sample) -> i64 {
    earlier.time_ms.max(later.time_ms.saturating_sub(later.change_ms))
}

/// Returns the median distance between ascending times.
pub(super) fn usual_distance_ms(times_ms: &[i64]) -> Option<i64> {
    let mut distances: Vec<i64> = times_ms.windows(2).map(|pair| pair[1] - pair[0]).collect();
    distances.sort_unstable();
    distances.get(distances.len().checked_sub(1)? / 2).copied()
}
