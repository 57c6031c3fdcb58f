//! `milepost record`: keeps the history of any cluster until a signal stops it.

use std::time::{Duration, Instant};

use clap::Args;
use milepost_client::{ClientError, Cluster};
use milepost_history::{Event, Move, Position};
use milepost_kafka_admin::history::kept::{HistoryError, Limits, Location};
use milepost_kafka_admin::history::load::INTERVAL_MS_MAX;
use milepost_kafka_admin::history::offsets_log::cluster_id;
use milepost_kafka_admin::history::recording::{Host, Options, Recording};
use milepost_kafka_admin::time::{parse_span_ms, write_time};
use milepost_kafka_admin::{few, shown_name};
use milepost_model::{Now, Timestamp};
use milepost_ops::addresses::is_kafka;
use milepost_ops::pipeline::{Pipeline, Poller, Recorder, RecorderOptions};
use milepost_ops::{Error, Session, clock, recorded};
use milepost_positions::Effort;
use milepost_positions::history::Note;

use crate::cluster_flags::{ClusterFlags, Format, RecordedFlags, StoreFlags, parse_seconds};
use crate::documents::positions::past::Event as PolledEvent;
use crate::documents::record::RecordedEvent;
use crate::failure::{Failure, say};
use crate::output;
use crate::visible::visible;

const HEADING: &str = "Recording options";
const NO_HOME: &str = "cannot find the folder of the history: HOME is not set; use --recorded";
const HOUR_MS: i64 = 3_600_000;
/// A restart needs the coarse samples of more than a day.
const RETENTION_HOURS_MIN: i64 = 48;
/// Below this size, the samples of a few thousand groups would not last for that day.
const MEGABYTES_MIN: u64 = 100;

/// The flags of `record`.
#[derive(Debug, Args)]
pub(crate) struct Record {
    /// Addresses to poll [default: the Kafka cluster]
    #[arg(value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    recording: RecordingFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// How to record, also in the exporter and the page.
#[derive(Clone, Debug, Args)]
pub(super) struct RecordingFlags {
    /// Time between two samples of ordinary progress
    ///
    /// A sample notes the positions of the groups and the ends of the logs. The recorder takes fine samples at this interval. For
    /// the long term it takes coarse samples, at 60 times the interval, but at least once an hour.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_interval, help_heading = HEADING, hide_short_help = true)]
    sample_interval: Duration,
    /// Time between two polls
    ///
    /// The recorder polls other systems, and Kafka if __consumer_offsets is forbidden or hidden.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = parse_interval, help_heading = HEADING, hide_short_help = true)]
    poll_interval: Duration,
    /// Poll a Kafka cluster, even if __consumer_offsets can be read
    #[arg(long, help_heading = HEADING, hide_short_help = true)]
    poll: bool,
    /// Keep events and coarse samples for this long
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = parse_retention::<RETENTION_HOURS_MIN>, help_heading = HEADING, hide_short_help = true)]
    retention: i64,
    /// Keep the fine samples for this long
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = parse_retention::<3>, help_heading = HEADING, hide_short_help = true)]
    fine_retention: i64,
    /// Maximum size of the history, in units of 1,048,576 bytes
    ///
    /// Above it, the recorder deletes the oldest data. It never deletes events to make room for samples. A history in a topic
    /// gets this limit when the recorder creates the topic.
    #[arg(long, value_name = "NUMBER", default_value_t = Limits::default().size_bytes >> 20, value_parser = clap::value_parser!(u64).range(MEGABYTES_MIN..=1 << 20), help_heading = HEADING, hide_short_help = true)]
    max_megabytes: u64,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let longest = Duration::from_millis(INTERVAL_MS_MAX.unsigned_abs());
    let interval = parse_seconds(text).ok().filter(|interval| *interval <= longest);
    interval.ok_or_else(|| format!("expected a number of seconds above 0 and up to {}", longest.as_secs()))
}

fn parse_retention<const HOURS_MIN: i64>(text: &str) -> Result<i64, String> {
    let retention_ms = parse_span_ms(text).filter(|ms| *ms >= HOURS_MIN * HOUR_MS);
    retention_ms.ok_or_else(|| format!("expected a duration of at least {HOURS_MIN}h, such as 30d"))
}

impl RecordingFlags {
    fn limits(&self) -> Limits {
        Limits {
            retention_ms: self.retention,
            fine_retention_ms: self.fine_retention,
            size_bytes: self.max_megabytes << 20,
        }
    }

    /// The options for the histories of other systems.
    pub(super) fn polled(&self, session: &Session) -> Result<RecorderOptions, Failure> {
        let root = session.history_root()?.ok_or_else(|| Failure::Usage(NO_HOME.to_owned()))?;
        Ok(RecorderOptions {
            root,
            limits: self.limits(),
            sample_interval: self.sample_interval,
            poll_interval: self.poll_interval,
        })
    }

    /// The options for the history that the user has named, or for the folder of the cluster.
    pub(super) fn options(&self, session: &Session, cluster: &mut Cluster) -> Result<Options, Failure> {
        let metadata = cluster.metadata(Some(&[]))?;
        let location = session
            .named_history()?
            .or_else(|| session.history_folder(cluster_id(&metadata)).map(Location::Folder));
        Ok(Options {
            location: location.ok_or_else(|| Failure::Usage(NO_HOME.to_owned()))?,
            limits: self.limits(),
            always_polls: self.poll,
            interval: self.sample_interval,
            poll_interval: self.poll_interval,
        })
    }
}

/// The clock and the output of a recording.
pub(super) struct Console {
    started: Instant,
    /// The format in which events are printed, or `None` if they are not printed.
    format: Option<Format>,
    /// Why printing has failed.
    failure: Option<Failure>,
}

impl Console {
    pub(super) fn new(format: Option<Format>) -> Self {
        Self { started: Instant::now(), format, failure: None }
    }

    /// Opens a recording.
    pub(super) fn open(&mut self, cluster: &mut Cluster, options: &Options) -> Result<Recording, Failure> {
        let recording = Recording::open(cluster, options.clone(), self)?;
        say(&format!("recording into {}", options.location));
        Ok(recording)
    }

    /// Records until a signal comes. `after_step` sees the recording at least once a second while the cluster answers.
    pub(super) fn record(
        &mut self,
        cluster: &mut Cluster,
        mut recording: Recording,
        after_step: impl Fn(&Recording),
    ) -> Result<(), Failure> {
        while self.failure.is_none() {
            match recording.step(cluster, self) {
                Ok(()) if !cluster.options().stop.is_set() => after_step(&recording),
                Ok(()) | Err(HistoryError::Cluster(ClientError::Stopped)) => break,
                Err(error) => return Err(error.into()),
            }
        }
        match recording.finish(cluster, self) {
            Err(HistoryError::Cluster(error)) => {
                say(&format!("the last samples are not stored, so the next start takes them again: {error}"));
            }
            outcome => outcome?,
        }
        self.failure.take().map_or(Ok(()), Err)
    }
}

impl Host for Console {
    fn now(&self) -> Now {
        let elapsed_us = u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX);
        Now { monotonic: milepost_model::Instant(elapsed_us), wall: clock::now() }
    }

    fn seed(&self) -> u128 {
        recorded::seed()
    }

    fn on_event(&mut self, event: &Event) {
        // After a failure to print, `Console::record` ends the recording. The first failure is the one to report.
        if self.failure.is_some() {
            return;
        }
        let printed = match self.format {
            Some(Format::Text) => output::print(&format!("{}\n", visible(&line(event)))),
            Some(Format::Json) => output::print_line(&RecordedEvent::from(event)),
            None => return,
        };
        self.failure = printed.and_then(|()| output::check_written()).err();
    }

    fn on_note(&mut self, note: &str) {
        say(note);
    }
}

fn line(event: &Event) -> String {
    let offset = |position: &Option<Position>| {
        position.as_ref().map_or("none".to_owned(), |position| position.offset.to_string())
    };
    let words =
        |moved: &Move| format!("{} {} -> {}", moved.place, offset(&moved.before), offset(&moved.after));
    let moves: Vec<String> = event.moves.iter().map(words).collect();
    let inexact = if event.is_exact { "" } else { " (not exact)" };
    format!(
        "{} {} {}{inexact}: {}",
        write_time(event.time),
        shown_name(&event.group),
        event.kind.name(),
        few(moves.iter().map(String::as_str))
    )
}

pub(crate) fn run(record: &Record) -> Result<(), Failure> {
    let session = record.cluster.session_with(&record.recorded, &StoreFlags::default())?;
    let Some(mut pipeline) = addresses(&session, &record.addresses)? else {
        return follow(record, &session, session.connect()?);
    };

    // Each Kafka cluster gets a thread of its own. This thread polls the addresses of all other systems.
    let kafka = pipeline.addresses.iter().filter(|address| is_kafka(address));
    let mut clusters: Vec<Session> = kafka.map(|address| pipeline.kafka_session(address)).collect();
    clusters.dedup_by(|session, previous| session.bootstrap == previous.bootstrap);
    pipeline.keep(|address| !is_kafka(address));
    let poller = Poller::new(&pipeline)?;
    let pipeline = &pipeline;

    // The first failure ends all recorders, so that a supervisor notices it.
    let stop_all_on_failure = |outcome: Result<(), Failure>| {
        if outcome.is_err() {
            pipeline.session.stop.set();
        }
        Failure::ignore_broken_pipe(outcome)
    };
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for kafka in &clusters {
            threads.push(
                scope.spawn(move || stop_all_on_failure(follow_when_reachable(record, kafka, pipeline))),
            );
        }
        let mut outcome = Ok(());
        if !pipeline.addresses.is_empty() {
            outcome = stop_all_on_failure(poll_and_print(record, pipeline, poller));
        }

        for thread in threads {
            let joined =
                thread.join().unwrap_or_else(|_| Err(Failure::Failed("the recorder has failed".to_owned())));
            outcome = outcome.and(joined);
        }
        outcome
    })
}

/// Resolves the operands of a command that takes addresses, but no groups. `None` means the Kafka cluster of the session.
pub(super) fn addresses(session: &Session, names: &[String]) -> Result<Option<Pipeline>, Failure> {
    match Pipeline::resolve(session, names)? {
        None if !names.is_empty() => Err(Failure::Usage(
            "this command takes only addresses such as nats://HOST; beside them, name a Kafka cluster as kafka://HOST, not with --bootstrap".to_owned(),
        )),
        pipeline => Ok(pipeline),
    }
}

fn follow(record: &Record, session: &Session, mut cluster: Cluster) -> Result<(), Failure> {
    let options = record.recording.options(session, &mut cluster)?;
    let mut console = Console::new(Some(record.format));
    let recording = console.open(&mut cluster, &options)?;
    console.record(&mut cluster, recording, |_| {})
}

/// Records one Kafka cluster, and tries again whenever the cluster cannot be reached.
fn follow_when_reachable(record: &Record, kafka: &Session, pipeline: &Pipeline) -> Result<(), Failure> {
    loop {
        let outcome = match kafka.connect() {
            Ok(cluster) => follow(record, &pipeline.session, cluster),
            Err(error) => Err(Failure::from(error)),
        };
        match outcome {
            Err(Failure::Unreachable(why)) => say(&why),
            Err(Failure::Stopped) => return Ok(()),
            outcome => return outcome,
        }
        if !clock::pause_until(Instant::now() + record.recording.poll_interval, &pipeline.session.stop) {
            return Ok(());
        }
    }
}

fn poll_and_print(record: &Record, pipeline: &Pipeline, poller: Poller) -> Result<(), Failure> {
    poll(pipeline, poller, &record.recording.polled(&pipeline.session)?, |events| {
        for event in events.iter().map(PolledEvent::from) {
            let line = format!(
                "{} {} {}: {}",
                write_time(Timestamp(event.time_ms)),
                event.address,
                event.kind,
                event.words()
            );
            match record.format {
                Format::Text => output::print(&format!("{}\n", visible(&line)))?,
                Format::Json => output::print_line(&event)?,
            }
        }
        output::check_written()
    })
}

/// Records other systems until a signal comes. `after_poll` gets the events of each poll; its error ends the recording in order.
pub(super) fn poll(
    pipeline: &Pipeline,
    mut poller: Poller,
    options: &RecorderOptions,
    after_poll: impl Fn(&[Note]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut recorder = Recorder::open(&pipeline.session, &pipeline.addresses, options)?;
    let mut reported = Vec::new();
    let outcome = loop {
        let next = Instant::now() + options.poll_interval;
        let poll = match poller.poll(Effort::Routine) {
            Err(Error::Stopped) => break Ok(()),
            poll => poll?,
        };
        let reasons = poll.errors().into_iter().map(|problem| problem.message).collect();
        report(&pipeline.session, &mut reported, reasons);

        let outcome = after_poll(&recorder.observe(&poll)?);
        if outcome.is_err() || !clock::pause_until(next, &pipeline.session.stop) {
            break outcome;
        }
    };
    recorder.finish()?;
    outcome
}

/// Reports why a poll is incomplete, but only if the reasons differ from those in `reported`, which it then replaces.
pub(super) fn report(session: &Session, reported: &mut Vec<String>, reasons: Vec<String>) {
    if reasons == *reported {
        return;
    }
    if reasons.is_empty() {
        say("the cluster answers completely again");
    } else {
        session.note_few(&reasons);
    }
    *reported = reasons;
}
