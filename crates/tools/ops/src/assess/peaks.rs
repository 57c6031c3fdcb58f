//! The long waits that return in a topic, such as those of a nightly import or of long transactions.
//!
//! Nothing tells the first such wait from an incident. It is usual once it keeps a schedule.

use serde::{Deserialize, Serialize};

use super::lane::STANDSTILL_MS;
use super::recent::PERIOD_MS;
use super::rhythm::{FAR_LONGER, WAITS_KEPT};
use super::stops::FINDINGS_FOR_NEW_HABIT;
use super::{DAY_MS, HOUR_MS};

/// No habit excuses a longer wait while the reader is not gaining. A team that expects one sets a lag limit.
const EXCUSED_MAX_MS: i64 = 3 * HOUR_MS;

/// The latest peaks, the newest last.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Peaks(Vec<Peak>);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Peak {
    began_ms: i64,
    longest_wait_ms: i64,
}

impl Peaks {
    /// Notes a wait of the peak that began at about this time, and returns the longest wait of that peak.
    pub(super) fn note(&mut self, began_ms: i64, wait_ms: i64) -> i64 {
        if let Some(peak) = self.0.iter_mut().find(|peak| (began_ms - peak.began_ms).abs() < STANDSTILL_MS) {
            peak.longest_wait_ms = peak.longest_wait_ms.max(wait_ms);
            return peak.longest_wait_ms;
        }
        if self.0.len() >= WAITS_KEPT {
            self.0.remove(0);
        }
        self.0.push(Peak { began_ms, longest_wait_ms: wait_ms });
        wait_ms
    }

    /// Returns how much of [`Self::habit_ms`] excuses a reader that is not gaining.
    pub(super) fn limit_ms(&self, began_ms: i64) -> i64 {
        self.habit_ms(began_ms).min(EXCUSED_MAX_MS)
    }

    /// Returns the wait that the earlier peaks explain in one that began at this time, or 0.
    pub(super) fn habit_ms(&self, began_ms: i64) -> i64 {
        let mut waits_ms = self.earlier_waits_ms(began_ms, |ago_ms| ago_ms < DAY_MS);
        if waits_ms.len() < FINDINGS_FOR_NEW_HABIT as usize {
            // The margin allows for a late start, and for daylight saving time.
            let margin_ms = HOUR_MS * 3 / 2;
            let is_same_time_of_day =
                |ago_ms: i64| ago_ms > margin_ms && (ago_ms + margin_ms) % DAY_MS <= 2 * margin_ms;
            waits_ms = self.earlier_waits_ms(began_ms, is_same_time_of_day);
        }
        // A single earlier peak may have been an incident.
        if waits_ms.len() <= 1 {
            return 0;
        }

        // The lower median keeps an incident during one peak from excusing the next.
        waits_ms.sort_unstable();
        waits_ms[(waits_ms.len() - 1) / 2].saturating_mul(FAR_LONGER)
    }

    /// Returns the longest wait of each earlier peak whose distance from `began_ms` is wanted.
    fn earlier_waits_ms(&self, began_ms: i64, is_wanted: impl Fn(i64) -> bool) -> Vec<i64> {
        let earlier = self.0.iter().filter(|peak| {
            let ago_ms = began_ms - peak.began_ms;
            (STANDSTILL_MS..PERIOD_MS).contains(&ago_ms) && is_wanted(ago_ms)
        });
        earlier.map(|peak| peak.longest_wait_ms).collect()
    }
}
