//! The threads with which the exporter and the page record. A failure ends neither of them, because all else that they do still holds.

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
    /// Opens the history first, so that the caller learns why it cannot.
    pub(super) fn start(cluster: &Cluster, options: Options) -> Result<Self, Failure> {
        let stop = cluster.options().stop.clone();
        let (mut cluster, mut console) = (cluster.another(stop.clone())?, Console::new(None));
        let mut opened = Some(console.open(&mut cluster, &options)?);
        Self::repeat("the recorder".to_owned(), Freshness::default(), stop, move |freshness| {
            let recording = opened.take().map_or_else(|| console.open(&mut cluster, &options), Ok)?;
            follow(&mut console, &mut cluster, recording, &options, freshness)
        })
    }

    /// Waits for the cluster. It leaves the history to a server that keeps one, unless the user has named a folder or topic.
    pub(super) fn of_cluster(
        name: &str,
        session: Session,
        flags: RecordingFlags,
        freshness: Freshness,
    ) -> Result<Self, Failure> {
        Self::repeat(format!("the recorder of {name}"), freshness, session.stop.clone(), move |freshness| {
            let mut cluster = session.connect()?;
            while session.named_history()?.is_none() && is_server_recording(&mut cluster)? {
                freshness.note(Some(clock::now()), Duration::ZERO);
                cluster.pause(RETRY_PAUSE)?;
            }
            let (options, mut console) = (flags.options(&session, &mut cluster)?, Console::new(None));
            let recording = console.open(&mut cluster, &options)?;
            follow(&mut console, &mut cluster, recording, &options, freshness)
        })
    }

    /// Polls the addresses of other systems.
    pub(super) fn of_others(
        pipeline: Pipeline,
        flags: &RecordingFlags,
        freshness: Freshness,
    ) -> Result<Self, Failure> {
        let (options, stop) = (flags.polled(&pipeline.session)?, pipeline.session.stop.clone());
        Self::repeat("the recorder of other systems".to_owned(), freshness, stop, move |freshness| {
            record::poll(&pipeline, Poller::new(&pipeline)?, &options, |_| {
                freshness.note(Some(clock::now()), options.poll_interval);
                Ok(())
            })
        })
    }

    fn repeat(
        name: String,
        freshness: Freshness,
        stop: Stop,
        mut record: impl FnMut(&Freshness) -> Result<(), Failure> + Send + 'static,
    ) -> Result<Self, Failure> {
        let (shared, mut said) = (freshness.clone(), String::new());
        let run = move || {
            while let Err(failure) = record(&shared) {
                let pause =
                    if matches!(failure, Failure::Unreachable(_)) { RECONNECT_PAUSE } else { RETRY_PAUSE };
                let (was_current, why) = (shared.is_current(), failure.into_message());
                shared.note(None, Duration::ZERO);
                if !stop.is_set() && (was_current || why != said) {
                    say(&format!("{name} has failed, and tries again in {} s: {why}", pause.as_secs()));
                    said = why;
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
    console.record(cluster, recording, |one| freshness.note(one.through(), options.poll_interval))
}
