//! Warns when the thread of the event loop is nearly always busy, and names the settings that help.

use std::time::Duration;

use milepost_model::Instant;

/// The load is the average over at least this time, so that a start or a burst gives no warning.
const WINDOW_MS: u64 = 60_000;
/// Above this share of a core, requests begin to queue.
const LOAD_PERCENT_MAX: u128 = 80;
/// The shortest time between two warnings.
const WARNING_INTERVAL_MS: u64 = 3_600_000;

pub(super) struct ThreadLoad {
    window_began: Instant,
    /// The processor time of the thread when the window began.
    used_before: Duration,
    next_warning_at: Instant,
}

impl ThreadLoad {
    pub(super) fn new(now: Instant, processor_time: Duration) -> Self {
        Self { window_began: now, used_before: processor_time, next_warning_at: now }
    }

    /// Returns the warning that is due. It reads the processor time, a system call, only once in each window.
    pub(super) fn check(
        &mut self,
        now: Instant,
        processor_time: impl FnOnce() -> Duration,
    ) -> Option<String> {
        let window_ms = now.ms_since(self.window_began);
        if window_ms < WINDOW_MS {
            return None;
        }
        let used = processor_time();
        let percent = used.saturating_sub(self.used_before).as_millis() * 100 / u128::from(window_ms);
        self.window_began = now;
        self.used_before = used;
        if percent <= LOAD_PERCENT_MAX || now < self.next_warning_at {
            return None;
        }

        self.next_warning_at = now.plus_ms(WARNING_INTERVAL_MS);
        Some(format!(
            "the thread that handles all requests was busy for {percent} % of the last minute; raise \
             milepost.network.threads if cores are free, or let clients send fewer requests: raise fetch.max.wait.ms \
             (fetch.wait.max.ms in librdkafka) and auto.commit.interval.ms of consumers, and linger.ms of producers"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_minute_gives_one_warning_an_hour() {
        let mut load = ThreadLoad::new(Instant(0), Duration::ZERO);
        let mut check = |seconds: u64, used_seconds| {
            load.check(Instant(0).plus_ms(seconds * 1_000), || Duration::from_secs(used_seconds))
        };
        assert_eq!([check(40, 40), check(60, 48)], [None, None]);
        let warning = check(120, 102).unwrap();
        assert!(warning.contains("90 %") && warning.contains("milepost.network.threads"), "{warning}");
        assert_eq!([check(180, 162), check(3_660, 200)], [None, None]);
        assert!(check(3_720, 260).is_some());
    }
}
