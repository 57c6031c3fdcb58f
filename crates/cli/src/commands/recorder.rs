//! The threads with which the exporter and the page record a history. If a recorder fails, it tries again. The exporter and the page
//! go on meanwhile, because the rest of their work does not depend on it.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use milepost_client::{Cluster, Stop};
use milepost_kafka_admin::history::recording::{Options, Recording};
use milepost_ops::pipeline::{Pipeline, Poller};
use milepost_ops::recorded::{Freshness, is_server_recording};
use milepost_ops::{Session, clock};

use super::record::{self, Console, RecordingFlags};
use crate::failure::{Failure, say};

/// The pause after a failure such as a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The pause while a cluster is away.
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

/// A recording in the background, until a signal comes.
pub(super) struct Recorder {
    pub(super) freshness: Freshness,
    thread: JoinHandle<()>,
}

impl Recorder {
    /// Starts to record a cluster that has answered. The history is opened before the thread starts, so that the caller gets that error.
    pub(super) fn start(cluster: &Cluster, options: Options) -> Result<Self, Failure> {
        let stop = cluster.options().stop.clone();
        let mut cluster = cluster.another(stop.clone())?;
        let mut console = Console::new(None);
        let mut opened = Some(console.open(&mut cluster, &options)?);
        Self::spawn_with_retries("the recorder".to_owned(), Freshness::default(), stop, move |freshness| {
            // Only the first attempt has the open recording. After a failure, the history is opened again.
            let recording = match opened.take() {
                Some(recording) => recording,
                None => console.open(&mut cluster, &options)?,
            };
            follow(&mut console, &mut cluster, recording, &options, freshness)
        })
    }

    /// Starts to record a cluster that may not answer yet.
    ///
    /// The recorder stays idle while the server keeps a history itself, unless the user has named a folder or topic.
    pub(super) fn start_for_cluster(
        name: &str,
        session: Session,
        flags: RecordingFlags,
        freshness: Freshness,
    ) -> Result<Self, Failure> {
        Self::spawn_with_retries(
            format!("the recorder of {name}"),
            freshness,
            session.stop.clone(),
            move |freshness| {
                let mut cluster = session.connect()?;
                while session.named_history()?.is_none() && is_server_recording(&mut cluster)? {
                    freshness.note(Some(clock::now()), Duration::ZERO);
                    cluster.pause(RETRY_PAUSE)?;
                }

                let options = flags.options(&session, &mut cluster)?;
                let mut console = Console::new(None);
                let recording = console.open(&mut cluster, &options)?;
                follow(&mut console, &mut cluster, recording, &options, freshness)
            },
        )
    }

    /// Polls the addresses of other systems.
    pub(super) fn start_for_other_systems(
        pipeline: Pipeline,
        flags: &RecordingFlags,
        freshness: Freshness,
    ) -> Result<Self, Failure> {
        let options = flags.polled(&pipeline.session)?;
        let stop = pipeline.session.stop.clone();
        Self::spawn_with_retries(
            "the recorder of other systems".to_owned(),
            freshness,
            stop,
            move |freshness| {
                record::poll(&pipeline, Poller::new(&pipeline)?, &options, |_| {
                    freshness.note(Some(clock::now()), options.poll_interval);
                    Ok(())
                })
            },
        )
    }

    /// Runs `record` in a thread, and runs it again after each failure, until it succeeds or `stop` is set.
    fn spawn_with_retries(
        name: String,
        freshness: Freshness,
        stop: Stop,
        mut record: impl FnMut(&Freshness) -> Result<(), Failure> + Send + 'static,
    ) -> Result<Self, Failure> {
        let shared = freshness.clone();
        let mut last_reported = String::new();
        let run = move || {
            while let Err(failure) = record(&shared) {
                let pause =
                    if matches!(failure, Failure::Unreachable(_)) { RECONNECT_PAUSE } else { RETRY_PAUSE };
                let was_current = shared.is_current();
                let why = failure.into_message();
                shared.note(None, Duration::ZERO);

                // The same failure is reported again only if the recorder has worked in between.
                if !stop.is_set() && (was_current || why != last_reported) {
                    say(&format!("{name} has failed, and tries again in {}s: {why}", pause.as_secs()));
                    last_reported = why;
                }
                if !clock::pause_until(Instant::now() + pause, &stop) {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("recorder".to_owned()).spawn(run);
        let thread = thread.map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
        Ok(Self { freshness, thread })
    }

    /// Waits for the last samples, after a signal.
    pub(super) fn finish(self) -> Result<(), Failure> {
        self.thread.join().map_err(|_| Failure::Failed("the recorder has failed".to_owned()))
    }
}

fn follow(
    console: &mut Console,
    cluster: &mut Cluster,
    recording: Recording,
    options: &Options,
    freshness: &Freshness,
) -> Result<(), Failure> {
    console.record(cluster, recording, |recording| freshness.note(recording.through(), options.poll_interval))
}
