//! Records the history of a Kafka cluster step by step, for `record`, the exporter and the page.

use std::time::{Duration, Instant};

use milepost_client::Cluster;
use milepost_history::Event;
use milepost_kafka_admin::history::kept::{HistoryError, Limits, Location};
use milepost_kafka_admin::history::offsets_log::cluster_id;
use milepost_kafka_admin::history::recording::{Host, Options, Recording};
use milepost_kafka_admin::log_reader::Summarize;
use milepost_model::{Now, Timestamp};

use super::{Freshness, is_server_recording};
use crate::{Error, KeptConnection, Session, ledger};

/// The error if nothing names a history, and there is no home folder for the default.
pub const NO_HOME: &str = "cannot find the folder of the history: HOME is not set; use --recorded";
/// The pause while the cluster cannot be used.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// The time between two questions whether the server still keeps a history itself.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// How a Kafka cluster is recorded.
#[derive(Clone, Copy, Debug)]
pub struct RecorderSettings {
    /// How much the history keeps.
    pub limits: Limits,
    /// The time between fine samples.
    pub sample_interval: Duration,
    /// The time between polls, if the recorder polls.
    pub poll_interval: Duration,
    /// Whether to poll even if `__consumer_offsets` can be read.
    pub always_polls: bool,
    /// Whether to stay idle while the server keeps a history itself, unless the user has named one.
    pub yields_to_server: bool,
    /// Whether the checks of this process need what the recorder reads of `__consumer_offsets`.
    pub reads_for_checks: bool,
}

/// Records one Kafka cluster into the history that its session names, or else into the cluster's folder.
pub struct ClusterRecorder {
    connection: KeptConnection,
    settings: RecorderSettings,
    freshness: Freshness,
    host: SessionHost,
    recording: Option<Recording>,
}

/// Gives a recording the clock and the reporter of a session.
struct SessionHost {
    session: Session,
    started_at: Instant,
    on_event: Box<dyn FnMut(&Event) + Send>,
}

impl Host for SessionHost {
    fn now(&self) -> Now {
        self.session.clock.now_from(self.started_at)
    }

    fn seed(&self) -> u128 {
        super::seed()
    }

    fn on_event(&mut self, event: &Event) {
        (self.on_event)(event);
    }

    fn on_note(&mut self, note: &str) {
        self.session.note(note);
    }
}

impl ClusterRecorder {
    /// Makes a recorder that opens its history at its first step, and tells `freshness` whether it keeps up.
    pub fn new(connection: KeptConnection, settings: RecorderSettings, freshness: Freshness) -> Self {
        let session = connection.session().clone();
        let host = SessionHost { started_at: session.clock.instant(), session, on_event: Box::new(|_| {}) };
        Self { connection, settings, freshness, host, recording: None }
    }

    /// Passes each event to this function, once the event is stored.
    pub fn on_event(&mut self, receiver: impl FnMut(&Event) + Send + 'static) {
        self.host.on_event = Box::new(receiver);
    }

    /// Opens the history now, and returns where it is.
    pub fn open(&mut self) -> Result<Location, Error> {
        let cluster = self.connection.cluster()?;
        let location = find_location(&self.host.session, cluster)?;
        let RecorderSettings { limits, sample_interval, poll_interval, always_polls, .. } = self.settings;
        let options = Options {
            location: location.clone(),
            limits,
            interval: sample_interval,
            poll_interval,
            always_polls,
            log: ledger::shared(&self.host.session, cluster).reader,
            summarize: if self.settings.reads_for_checks { Summarize::OnTheWay } else { Summarize::Never },
        };

        self.recording = Some(Recording::open(cluster, options, &mut self.host)?);
        self.host.session.note(&format!("recording into {location}"));
        Ok(location)
    }

    /// Records for at most about a second, and returns how long the next step should wait.
    ///
    /// An open recording outlasts a cluster that is away. After an error, the next step opens it again.
    pub fn step(&mut self) -> Result<Duration, Error> {
        let result = self.try_to_step();
        if !matches!(result, Ok(_) | Err(Error::Stopped)) {
            self.recording = None;
            self.connection.note_failure();
            self.freshness.note(None, Duration::ZERO);
        }
        result
    }

    fn try_to_step(&mut self) -> Result<Duration, Error> {
        let Some(recording) = &mut self.recording else { return self.open_unless_idle() };

        let cluster = match self.connection.cluster().map_err(Error::from) {
            Ok(cluster) => cluster,
            Err(Error::Stopped) => return Err(Error::Stopped),
            Err(error) => {
                recording.note_wait(&error.to_string(), &mut self.host);
                return Ok(RECONNECT_PAUSE);
            }
        };
        recording.step(cluster, &mut self.host)?;
        if recording.is_waiting() {
            self.connection.note_failure();
        }
        self.freshness.note(recording.through(), self.settings.poll_interval);
        Ok(Duration::ZERO)
    }

    fn open_unless_idle(&mut self) -> Result<Duration, Error> {
        let session = &self.host.session;
        let may_yield = self.settings.yields_to_server && session.named_history()?.is_none();
        if may_yield && is_server_recording(self.connection.cluster()?)? {
            self.freshness.note(Some(session.clock.now()), Duration::ZERO);
            return Ok(IDLE_INTERVAL);
        }

        self.open()?;
        Ok(Duration::ZERO)
    }

    /// Returns the time until which the history has each event, or has noted a gap.
    pub fn through(&self) -> Option<Timestamp> {
        self.recording.as_ref()?.through()
    }

    /// Stores the last samples, so that the next start has little to read again.
    pub fn finish(mut self) -> Result<(), Error> {
        let Some(recording) = self.recording else { return Ok(()) };
        let Some(mut cluster) = self.connection.into_cluster() else { return Ok(()) };

        match recording.finish(&mut cluster, &mut self.host) {
            Err(HistoryError::Cluster(error)) => {
                let note =
                    format!("the last samples are not stored, so the next start takes them again: {error}");
                self.host.session.note(&note);
                Ok(())
            }
            result => Ok(result?),
        }
    }
}

/// Returns the history that the user has named, or else the folder of the cluster.
fn find_location(session: &Session, cluster: &mut Cluster) -> Result<Location, Error> {
    if let Some(named) = session.named_history()? {
        return Ok(named);
    }

    let metadata = cluster.metadata(Some(&[]))?;
    let folder = session.history_folder(cluster_id(&metadata));
    folder.map(Location::Folder).ok_or_else(|| Error::Usage(NO_HOME.to_owned()))
}
