//! Ctrl-C and SIGTERM: the first signal ends the command in order, the second one at once.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use milepost_client::Stop;
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::exit_code;
use crate::failure::Failure;

/// Returns a flag that these signals set from now on.
pub(crate) fn catch() -> Result<Stop, Failure> {
    // The page handles signals for all its commands.
    if crate::embedded::is_active() {
        return Ok(Stop::default());
    }
    let flag = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        // In this order, the flag is not set yet when the first signal reaches the conditional shutdown.
        signal_hook::flag::register_conditional_shutdown(
            signal,
            i32::from(exit_code::STOPPED),
            Arc::clone(&flag),
        )
        .and_then(|_| signal_hook::flag::register(signal, Arc::clone(&flag)))
        .map_err(|error| Failure::Failed(format!("cannot handle signals: {error}")))?;
    }
    Ok(Stop::watching(flag))
}

/// Waits for that moment. Returns false if a signal comes first.
pub(crate) fn pause_until(until: Instant, stop: &Stop) -> bool {
    const SLICE: Duration = Duration::from_millis(50);
    while let Some(left) = until.checked_duration_since(Instant::now()).filter(|_| !stop.is_set()) {
        std::thread::sleep(left.min(SLICE));
    }
    !stop.is_set()
}
