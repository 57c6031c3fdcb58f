//! A progress bar on standard error, if that is a terminal.

use indicatif::{DecimalBytes, HumanDuration, ProgressBar, ProgressStyle};
use milepost_kafka_admin::log_reader;

/// A smaller log is read before anybody could read the line.
const SHOWN_BYTES_MIN: u64 = 1 << 20;

/// A progress bar. Dropping it removes it.
pub(crate) struct Progress(ProgressBar);

impl Progress {
    /// A bar of this many steps.
    pub(crate) fn new(what: &'static str, steps: usize) -> Self {
        let bar = ProgressBar::new(u64::try_from(steps).unwrap_or(u64::MAX)).with_message(what);
        let style = ProgressStyle::with_template("{msg} {bar:30} {pos}/{len} {eta}");
        Self(style.map_or(bar.clone(), |style| bar.with_style(style)))
    }

    /// A line for the reading of `__consumer_offsets`, whose size is unknown until its end.
    pub(crate) fn for_log() -> Self {
        let bar = ProgressBar::no_length();
        Self(ProgressStyle::with_template("{msg}").map_or(bar.clone(), |style| bar.with_style(style)))
    }

    pub(crate) fn show_log(&self, progress: log_reader::Progress) {
        if progress.bytes >= SHOWN_BYTES_MIN {
            let bytes = DecimalBytes(progress.bytes);
            self.0.set_message(format!(
                "reading __consumer_offsets: {bytes}, {:#} left",
                HumanDuration(progress.left)
            ));
        }
    }

    /// Advances by this many steps.
    pub(crate) fn advance(&self, steps: usize) {
        self.0.inc(u64::try_from(steps).unwrap_or(u64::MAX));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
