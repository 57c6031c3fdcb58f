//! The thread with which the exporter records.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use milepost_client::Cluster;
use milepost_kafka_admin::history::recording::{Options, Recording};
use milepost_ops::clock;

use crate::commands::record::Console;
use crate::failure::{Failure, say};

/// How far a recorder may be behind, beside the time between two polls.
const BEHIND_MS_MAX: i64 = 60_000;
/// The pause after a failure such as a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// A recording in the background.
pub(super) struct Recorder {
    /// The time until which the history is complete, in milliseconds since 1970; 0 if that is unknown.
    through_ms: Arc<AtomicI64>,
    behind_ms_max: i64,
    thread: JoinHandle<()>,
}

impl Recorder {
    /// Opens the history, and records until a signal comes. A later failure does not end the exporter, whose other metrics still hold.
    pub(super) fn start(cluster: &Cluster, options: Options) -> Result<Self, Failure> {
        let mut cluster = cluster.another(cluster.options().stop.clone())?;
        let through_ms = Arc::new(AtomicI64::new(0));
        let behind_ms_max =
            BEHIND_MS_MAX + i64::try_from(options.poll_interval.as_millis()).unwrap_or_default();
        let mut console = Console::new(None);
        let mut opened = Ok(console.open(&mut cluster, &options)?);
        let shared = Arc::clone(&through_ms);
        let publish = move |recording: Option<&Recording>| {
            shared.store(recording.and_then(Recording::through).map_or(0, |time| time.0), Ordering::Relaxed);
        };
        let record = move || {
            while let Err(failure) =
                opened.and_then(|recording| console.record(&mut cluster, recording, |one| publish(Some(one))))
            {
                publish(None);
                if let Failure::Failed(why) | Failure::Unreachable(why) = failure {
                    say(&format!(
                        "the recorder has failed, and tries again in {} s: {why}",
                        RETRY_PAUSE.as_secs()
                    ));
                }
                if cluster.pause(RETRY_PAUSE).is_err() {
                    return;
                }
                opened = console.open(&mut cluster, &options);
            }
        };
        let thread = std::thread::Builder::new().name("recorder".to_owned()).spawn(record);
        let thread = thread.map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
        Ok(Self { through_ms, behind_ms_max, thread })
    }

    pub(super) fn is_current(&self) -> bool {
        clock::now().0 - self.through_ms.load(Ordering::Relaxed) <= self.behind_ms_max
    }

    /// Waits for the last samples, after a signal.
    pub(super) fn finish(self) -> Result<(), Failure> {
        self.thread.join().map_err(|_| Failure::Failed("the recorder has failed".to_owned()))
    }
}
