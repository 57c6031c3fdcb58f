//! How long the records of one topic usually wait while its reader runs. It learns only from commits that
//! advance.
//!
//! Three things make a healthy reader stand still, and each has its own measure:
//! - It commits by time. Then most of its waits are long.
//! - It commits by size. Then its steps are never small, and a record may wait all night for its batch to
//!   fill.
//! - It delays each record, as the reader of a retry topic does. Then no record is ever done soon after it
//!   arrived.
//!
//! A *look* is one observation of a reader. A *step* is the distance that a position advances
//! between two looks. A *latency* is the time from the arrival of a record until the commit that passes it.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::recent::Recent;
use super::{MINUTE_MS, SECOND_MS};

/// A reader keeps up within seconds if most of its waits are at most this long.
pub(super) const PROMPT_MS: i64 = 30 * SECOND_MS;
/// The rhythm is known after this many waits. With fewer, a sink on a quiet topic can look prompt by chance.
pub(super) const WAITS_KEPT: usize = 10;
/// A wait is far longer than usual from this many times the usual one.
pub(super) const FAR_LONGER: i64 = 3;
/// The delay is the median of this many latencies, because a backlog makes a latency long too.
const LATENCIES_KEPT: usize = 5;
/// Nobody sets the size of a batch below this.
const BATCH_MIN: i64 = 10;
/// Members that have stayed for this long are neither starting nor stopping.
pub(super) const STEADY_MEMBERS_MS: i64 = 2 * MINUTE_MS;
/// A reader that has come to rest at the end this often in a row holds nothing back.
const RESTS_NEEDED: u8 = 3;
/// A batch that takes this long to fill shows that the reader does hold records back.
const SLOW_FILLING_MS: i64 = 20 * SECOND_MS;

/// What the commits of a reader have shown of its habits in one topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Rhythm {
    /// The lengths of the latest waits, the newest last.
    waits_ms: VecDeque<i64>,
    /// One hiccup makes all lanes wait. Long waits that began before this time are that same hiccup, and are
    /// not counted again.
    counted_until_ms: i64,
    /// Limits that are multiples of the waits that the reader has all the time.
    regular_ms: Recent,
    /// Limits that are multiples of the waits that the reader has now and then.
    occasional_ms: Recent,
    /// The latest times from the arrival of a record until the commit that passes it.
    latencies_ms: VecDeque<i64>,
    /// When the delay was last known to be only seconds. No finding depends on this, so it is not saved.
    #[serde(skip)]
    pub(super) undelayed_ms: Option<i64>,
    /// How far one lane advances between two looks.
    lane_steps: Steps,
    /// How far all lanes together advance between two looks.
    total_steps: Steps,
    /// The latest steps of one lane, the newest last.
    last_steps: VecDeque<i64>,
    /// How often a lane has come to rest at the end of its log, since a batch last took long to fill.
    rests_in_a_row: u8,
    /// Whether a commit has ever left no lag at all.
    pub(super) has_reached_end: bool,
}

/// What the lanes of a topic have done between two looks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Advance {
    /// Whether it is known for any lane how long its record has waited.
    pub(super) has_wait: bool,
    /// The longest wait that has ended.
    pub(super) wait_ms: i64,
    /// When that longest wait began.
    pub(super) wait_began_ms: i64,
    /// The longest time that a batch was filling.
    pub(super) filling_ms: i64,
    /// The longest wait of a lane that has always been slow. The other lanes of a topic may be much faster.
    pub(super) slow_lane_wait_ms: i64,
    /// The longest latency that a lane has measured.
    latency_ms: Option<i64>,
    /// The smallest distance that a lane has advanced, or `None` if the positions are no numbers.
    smallest_step: Option<i64>,
    /// The distance that all lanes together have advanced.
    pub(super) total_step: Option<i64>,
}

impl Advance {
    /// Notes the latency of one lane, and keeps the longest.
    pub(super) fn note_latency(&mut self, latency_ms: i64) {
        if self.latency_ms.is_none_or(|longest_ms| latency_ms > longest_ms) {
            self.latency_ms = Some(latency_ms);
        }
    }

    /// Notes the distance that one lane has advanced.
    pub(super) fn note_step(&mut self, step: i64) {
        if self.smallest_step.is_none_or(|smallest| step < smallest) {
            self.smallest_step = Some(step);
        }
        self.total_step = Some(self.total_step.unwrap_or(0).saturating_add(step));
    }
}

impl Rhythm {
    /// Learns from an advance how long records wait, and how large the reader's commits are.
    pub(super) fn learn(&mut self, advance: &Advance, members_changed_ms: i64, now_ms: i64) {
        if advance.has_wait {
            self.learn_wait(advance, now_ms);
        }

        if let Some(latency_ms) = advance.latency_ms {
            push_within(&mut self.latencies_ms, latency_ms, LATENCIES_KEPT);
            if self.latencies_ms.len() == LATENCIES_KEPT && self.delay_ms() <= PROMPT_MS {
                self.undelayed_ms = Some(now_ms);
            }
        }
        // The reader has held records back for a batch, which outweighs its earlier rests at the end of the
        // log.
        if advance.filling_ms >= SLOW_FILLING_MS {
            self.rests_in_a_row = 0;
        }
        if let (Some(smallest), Some(total)) = (advance.smallest_step, advance.total_step) {
            push_within(&mut self.last_steps, smallest, WAITS_KEPT);
            self.lane_steps.note(smallest, members_changed_ms, now_ms);
            self.total_steps.note(total, members_changed_ms, now_ms);
        }
    }

    /// Adds the wait that an advance has ended, and derives from the latest waits how long a wait may be.
    fn learn_wait(&mut self, advance: &Advance, now_ms: i64) {
        // A reader that commits by size and ends a long wait with a small batch has a timer too. The limit
        // must allow for that timer at once, because the next quiet night will need it.
        let is_small_batch = match (advance.smallest_step, self.lane_steps.batch_size()) {
            (Some(step), Some(batch_size)) => step < batch_size / 2,
            _ => false,
        };
        if is_small_batch && advance.filling_ms > PROMPT_MS {
            self.regular_ms.note(advance.wait_ms * FAR_LONGER, now_ms);
        }
        // A lane that is always slow needs its long limit, even if the other lanes make the topic look
        // prompt.
        if advance.slow_lane_wait_ms > 0 {
            self.regular_ms.note(advance.slow_lane_wait_ms * FAR_LONGER, now_ms);
        }

        // Long waits that overlap in time have one cause, so only the first of them counts.
        if advance.wait_ms > PROMPT_MS {
            if advance.wait_began_ms < self.counted_until_ms {
                return;
            }
            self.counted_until_ms = now_ms;
        }
        push_within(&mut self.waits_ms, advance.wait_ms, WAITS_KEPT);
        if self.waits_ms.len() < WAITS_KEPT {
            return;
        }

        // A long wait of a prompt reader is an exception, so it does not raise the regular limit.
        let regular_ms = if self.is_prompt() { 0 } else { self.longest_wait_ms() * FAR_LONGER };
        self.regular_ms.note(regular_ms, now_ms);
        // One long wait among ten is an accident, and two are a habit.
        self.occasional_ms.note(self.second_longest_wait_ms() * 3 / 2, now_ms);
    }

    /// Keeps a stall out of the rhythm, also the waits that it causes in other lanes.
    pub(super) fn note_finding(&mut self, now_ms: i64) {
        self.counted_until_ms = now_ms;
    }

    /// Notes that a lane has stayed at the end of its log for some seconds.
    pub(super) fn note_rest(&mut self) {
        self.rests_in_a_row = self.rests_in_a_row.saturating_add(1);
    }

    /// Accepts or drops the steps that a change of members could have explained. It must be called at each
    /// look, before [`Rhythm::learn`].
    pub(super) fn settle_steps(&mut self, members_changed_ms: i64, now_ms: i64) {
        self.lane_steps.settle(members_changed_ms, now_ms);
        self.total_steps.settle(members_changed_ms, now_ms);
    }

    /// Whether any commit has been seen to advance.
    pub(super) fn has_advanced(&self) -> bool {
        !self.last_steps.is_empty()
    }

    /// Whether enough commits have been seen to tell what is usual.
    pub(super) fn is_known(&self) -> bool {
        self.waits_ms.len() == WAITS_KEPT && !self.latencies_ms.is_empty()
    }

    pub(super) fn has_seen_more_than(&self, other: &Self) -> bool {
        self.waits_ms.len() > other.waits_ms.len()
    }

    /// Whether most of the latest waits were short.
    pub(super) fn is_prompt(&self) -> bool {
        let long_waits = self.waits_ms.iter().filter(|wait_ms| **wait_ms > PROMPT_MS).count();
        long_waits * 2 < self.waits_ms.len()
    }

    /// Returns the time that every record waits, which is the median of the latest latencies.
    pub(super) fn delay_ms(&self) -> i64 {
        // Recorded commits may give only a few latencies, and each is a lower bound.
        if self.latencies_ms.len() < LATENCIES_KEPT {
            return self.latencies_ms.iter().copied().max().unwrap_or(0);
        }
        let mut sorted = [0; LATENCIES_KEPT];
        for (slot, latency_ms) in sorted.iter_mut().zip(&self.latencies_ms) {
            *slot = *latency_ms;
        }
        sorted.sort_unstable();
        sorted[LATENCIES_KEPT / 2]
    }

    /// Returns the longest wait that the reader's regular habits explain.
    pub(super) fn regular_limit_ms(&self) -> i64 {
        // `regular_ms` gets the usual waits only once there are enough of them. Until then, the waits so far
        // stand in.
        let so_far_ms = if self.is_known() { 0 } else { self.longest_wait_ms() * FAR_LONGER };
        self.regular_ms.largest().max(so_far_ms).max(self.delay_ms() * 3 / 2)
    }

    /// Returns the longest wait that the reader's regular habits or its occasional slow records explain.
    pub(super) fn limit_ms(&self) -> i64 {
        self.regular_limit_ms().max(self.occasional_ms.largest())
    }

    /// Like [`Rhythm::limit_ms`], but a delay counts only if it is steady. The delay of a reader that falls
    /// behind grows with its lag, and would excuse any wait.
    pub(super) fn habit_ms(&self, delay_max_ms: i64) -> i64 {
        let is_delay_known = self.latencies_ms.len() == LATENCIES_KEPT;
        let shortest_ms = self.latencies_ms.iter().copied().min().unwrap_or(0);
        let delay_ms = if is_delay_known { with_margin(shortest_ms).min(delay_max_ms) } else { 0 };
        let so_far_ms = if self.is_known() { 0 } else { self.longest_wait_ms() * FAR_LONGER };
        self.regular_ms.largest().max(self.occasional_ms.largest()).max(so_far_ms).saturating_add(delay_ms)
    }

    /// Whether the reader may be waiting for enough records to fill a batch.
    /// `total_lag` is the lag of all lanes, and is `None` if one of them has advanced during this wait.
    pub(super) fn is_filling(&self, lane_lag: u64, total_lag: Option<u64>) -> bool {
        // A reader that keeps reading to the very end does not wait for full batches.
        if self.rests_in_a_row >= RESTS_NEEDED {
            return false;
        }
        let fills_total = total_lag.is_some_and(|lag| is_below_batch(lag, self.total_steps.smallest()));
        is_below_batch(lane_lag, self.lane_steps.smallest()) || fills_total
    }

    /// Whether a reader that commits by size or by time may be waiting for its timer, because the lag is
    /// below most of its steps. The smallest steps of such a reader are those of the timer, so only its usual
    /// steps show the size of its batch.
    pub(super) fn may_await_timer(&self, lane_lag: u64) -> bool {
        let larger_steps =
            self.last_steps.iter().filter(|step| is_below_batch(lane_lag, Some(**step))).count();
        self.rests_in_a_row < RESTS_NEEDED && larger_steps * 2 > self.last_steps.len()
    }

    fn longest_wait_ms(&self) -> i64 {
        self.waits_ms.iter().copied().max().unwrap_or(0)
    }

    fn second_longest_wait_ms(&self) -> i64 {
        let mut longest = 0;
        let mut second = 0;
        for wait_ms in self.waits_ms.iter().copied() {
            second = second.max(wait_ms.min(longest));
            longest = longest.max(wait_ms);
        }
        second
    }
}

/// Whether a lag may be too small for a reader whose smallest step is `smallest`. Batches that are counted in
/// bytes vary in their number of records, so a lag of up to twice that step may be too small.
fn is_below_batch(lag: u64, smallest: Option<i64>) -> bool {
    smallest.is_some_and(|smallest| smallest >= BATCH_MIN && lag / 2 < smallest.unsigned_abs())
}

/// Adds a quarter to a usual wait.
pub(super) const fn with_margin(wait_ms: i64) -> i64 {
    wait_ms.saturating_add(wait_ms / 4)
}

/// Appends a value, and drops the oldest values beyond `length_max`.
pub(super) fn push_within(values: &mut VecDeque<i64>, value: i64, length_max: usize) {
    while values.len() >= length_max {
        values.pop_front();
    }
    values.push_back(value);
}

/// The sizes of a reader's commits.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Steps {
    settled: Recent,
    /// The smallest step that a change of members may still explain, and its time.
    unsettled: Option<(i64, i64)>,
}

impl Steps {
    /// Notes a step, unless the members have just changed. The smallest step stays unsettled, because they
    /// may change right after it.
    fn note(&mut self, step: i64, members_changed_ms: i64, now_ms: i64) {
        // A reader that stops commits the part of a batch that it has.
        let is_near_change = now_ms - members_changed_ms < STEADY_MEMBERS_MS;
        if !is_near_change && self.unsettled.is_none_or(|(smallest, _)| step < smallest) {
            self.unsettled = Some((step, now_ms));
        }
    }

    /// Drops the unsettled step if the members have changed after it, and accepts it if they have stayed for
    /// long enough.
    fn settle(&mut self, members_changed_ms: i64, now_ms: i64) {
        let Some((step, time_ms)) = self.unsettled else { return };
        if members_changed_ms > time_ms {
            self.unsettled = None;
        } else if now_ms - time_ms >= STEADY_MEMBERS_MS {
            self.settled.note(step, now_ms);
            self.unsettled = None;
        }
    }

    /// Returns the smallest step of the last weeks, including the unsettled one.
    fn smallest(&self) -> Option<i64> {
        let unsettled = self.unsettled.map(|(step, _)| step);
        [self.settled.smallest(), unsettled].into_iter().flatten().min()
    }

    /// Returns the smallest step, if it is so large that the reader may commit by size.
    fn batch_size(&self) -> Option<i64> {
        self.smallest().filter(|smallest| *smallest >= BATCH_MIN)
    }
}
