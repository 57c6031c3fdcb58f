//! The time of day: the one place in the client commands that asks for it.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use milepost_client::Stop;
use milepost_model::Timestamp;

/// Returns the present time. A clock before 1970 is taken for 1970.
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Sleeps until a moment. Returns false if the signal to stop comes first.
pub fn pause_until(until: Instant, stop: &Stop) -> bool {
    const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

    while !stop.is_set() {
        let Some(left) = until.checked_duration_since(Instant::now()) else { return true };
        std::thread::sleep(left.min(STOP_CHECK_INTERVAL));
    }
    false
}
