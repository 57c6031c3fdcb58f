//! Ctrl-C and SIGTERM: the first signal ends the command in order, the second one at once.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use milepost_client::Stop;
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::exit_code;
use crate::failure::Failure;

/// Returns a flag that these signals set from now on.
pub(crate) fn catch() -> Result<Stop, Failure> {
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
