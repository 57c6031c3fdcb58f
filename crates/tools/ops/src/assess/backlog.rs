//! Whether a reader that moves is gaining on the records that wait in one topic.
//!
//! The lag is compared at commits that are at least a minute apart. A *setback* is such a commit at which the
//! lag has not shrunk. Setbacks count until the reader has made up for them, so the pauses of a producer that
//! writes in bursts excuse nothing.

use serde::{Deserialize, Serialize};

use super::lane::{BEHIND_MIN_MS, STANDSTILL_MS, UNKNOWN_STANDSTILL_MS};
use super::rhythm::{FAR_LONGER, Rhythm};

/// A deployment or a burst causes one setback, even for a reader that is catching up.
const SETBACKS_MIN: u32 = 3;

/// The time during which a reader's commits leave records that have waited for more than a minute.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Backlog {
    /// How long a record may wait. It is fixed at the start, or a slow decline would be learned as usual.
    pub(super) limit_ms: i64,
    compared_ms: i64,
    /// The lag at `compared_ms`. While the reader is too slow, it is the largest lag so far.
    lag: u64,
    lag_before_setbacks: u64,
    setbacks: u32,
    /// Since when the reader has been too slow.
    pub(super) slow_since_ms: Option<i64>,
}

/// What one look shows of the records that wait in a topic.
#[derive(Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) lag: u64,
    /// No record has waited for longer than this.
    pub(super) longest_wait_ms: i64,
    /// The longest wait in the lanes that have just advanced.
    pub(super) wait_after_commit_ms: i64,
    /// Whether the timestamp of a record is known. Otherwise the waits are only as long as the looks have
    /// seen.
    pub(super) has_age: bool,
}

/// Begins, continues or ends the backlog of a topic.
pub(super) fn note(slot: &mut Option<Box<Backlog>>, sample: Sample, rhythm: &Rhythm, now_ms: i64) {
    if sample.longest_wait_ms <= BEHIND_MIN_MS {
        *slot = None;
    } else if let Some(backlog) = slot {
        backlog.compare(sample, now_ms);
    } else if sample.wait_after_commit_ms > BEHIND_MIN_MS && (rhythm.is_known() || sample.has_age) {
        // A reader whose rhythm is not known may delay every record for as long as this one.
        let limit_ms = if rhythm.is_known() {
            STANDSTILL_MS.max(rhythm.delay_ms() * FAR_LONGER)
        } else {
            UNKNOWN_STANDSTILL_MS.max(sample.wait_after_commit_ms.saturating_mul(3) / 2)
        };
        *slot = Some(Box::new(Backlog::new(limit_ms, sample.lag, now_ms)));
    }
}

impl Backlog {
    const fn new(limit_ms: i64, lag: u64, now_ms: i64) -> Self {
        Self {
            limit_ms,
            compared_ms: now_ms,
            lag,
            lag_before_setbacks: lag,
            setbacks: 0,
            slow_since_ms: None,
        }
    }

    /// Whether the reader is too slow, or on its way there.
    pub(super) const fn is_growing(&self) -> bool {
        self.setbacks > 0
    }

    fn compare(&mut self, sample: Sample, now_ms: i64) {
        let without_setbacks = Self::new(self.limit_ms, sample.lag, now_ms);
        if sample.longest_wait_ms <= self.limit_ms / 2 {
            *self = without_setbacks;
            return;
        }
        // Only a clear gain ends the finding, so that it does not come and go with the traffic.
        if self.slow_since_ms.is_some() {
            self.lag = self.lag.max(sample.lag);
            if sample.lag <= self.lag / 2 {
                *self = without_setbacks;
            }
            return;
        }

        // A commit in a lane that keeps up says nothing about the lanes that are behind.
        let apart_ms = now_ms - self.compared_ms;
        if sample.wait_after_commit_ms <= self.limit_ms / 2 || apart_ms < BEHIND_MIN_MS {
            return;
        }
        // The lag that has grown during a long stop, as between two runs of a job, says nothing about speed.
        if sample.lag < self.lag_before_setbacks || apart_ms > self.limit_ms {
            *self = without_setbacks;
            return;
        }

        if sample.lag >= self.lag {
            self.setbacks = self.setbacks.saturating_add(1);
            if self.setbacks >= SETBACKS_MIN && sample.wait_after_commit_ms >= self.limit_ms {
                self.slow_since_ms = Some(now_ms.saturating_sub(sample.wait_after_commit_ms));
            }
        }
        self.lag = sample.lag;
        self.compared_ms = now_ms;
    }
}
