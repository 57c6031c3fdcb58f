//! `milepost record`: keeps the history of any cluster until a signal stops it.

use std::time::{Duration, Instant};

use clap::Args;
use milepost_admin::history::kept::{HistoryError, Limits, Location};
use milepost_admin::history::load::INTERVAL_MS_MAX;
use milepost_admin::history::offsets_log::cluster_id;
use milepost_admin::history::recording::{Host, Options, Recording};
use milepost_admin::time::{parse_span_ms, write_time};
use milepost_admin::{few, shown_name};
use milepost_client::{ClientError, Cluster};
use milepost_history::{Event, Move, Position};
use milepost_model::Now;

use crate::cluster_flags::{ClusterFlags, Format, parse_seconds};
use crate::documents::record::RecordedEvent;
use crate::failure::{Failure, say};
use crate::recorded::{self, RecordedFlags, default_folder};
use crate::visible::visible;
use crate::{clock, output};

const HEADING: &str = "Recording options";
const HOUR_MS: i64 = 3_600_000;
/// A restart needs the coarse samples of more than a day.
const RETENTION_HOURS_MIN: i64 = 48;
/// Below this size, the samples of a few thousand groups would not last for that day.
const MEGABYTES_MIN: u64 = 100;

/// The flags of `record`.
#[derive(Debug, Args)]
pub(crate) struct Record {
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

/// How to record, also in the exporter.
#[derive(Debug, Args)]
pub(super) struct RecordingFlags {
    /// Time between two samples of ordinary progress
    ///
    /// Coarse samples are 60 times as far apart, and at most an hour.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_interval, help_heading = HEADING, hide_short_help = true)]
    sample_interval: Duration,
    /// Time between two polls, if __consumer_offsets is forbidden
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = parse_interval, help_heading = HEADING, hide_short_help = true)]
    poll_interval: Duration,
    /// Keep events and coarse samples for this long
    #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = parse_retention::<RETENTION_HOURS_MIN>, help_heading = HEADING, hide_short_help = true)]
    retention: i64,
    /// Keep all samples for this long
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = parse_retention::<3>, help_heading = HEADING, hide_short_help = true)]
    fine_retention: i64,
    /// Maximum size of the history, in units of 1,048,576 bytes
    ///
    /// Above it, the oldest data goes first. Samples never push events out. A topic gets this limit when it is created.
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
    /// The options for the history that the user has named, or for the folder of the cluster.
    pub(super) fn options(&self, cluster: &mut Cluster, named: Option<Location>) -> Result<Options, Failure> {
        let metadata = cluster.metadata(Some(&[]))?;
        let location = named.or_else(|| default_folder(cluster_id(&metadata)).map(Location::Folder));
        let no_home = "cannot find the folder of the history: HOME is not set; use --recorded";
        Ok(Options {
            location: location.ok_or_else(|| Failure::Usage(no_home.to_owned()))?,
            limits: Limits {
                retention_ms: self.retention,
                fine_retention_ms: self.fine_retention,
                size_bytes: self.max_megabytes << 20,
            },
            interval: self.sample_interval,
            poll_interval: self.poll_interval,
        })
    }
}

/// The clock and the output of a recording.
pub(super) struct Console {
    started: Instant,
    /// `None`: it prints no events.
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
        let printed = match self.format.filter(|_| self.failure.is_none()) {
            Some(Format::Text) => output::print(&format!("{}\n", visible(&line(event)))),
            Some(Format::Json) => output::print_line(&RecordedEvent::from(event)),
            None => return,
        };
        self.failure = printed.err();
    }

    fn on_note(&mut self, note: &str) {
        say(note);
    }
}

fn line(event: &Event) -> String {
    let offset = |position: &Option<Position>| {
        position.as_ref().map_or("none".to_owned(), |one| one.offset.to_string())
    };
    let words = |one: &Move| format!("{} {} -> {}", one.place, offset(&one.before), offset(&one.after));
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
    let named = record.recorded.named(&record.cluster)?;
    let mut cluster = record.cluster.connect()?;
    let options = record.recording.options(&mut cluster, named)?;
    let mut console = Console::new(Some(record.format));
    let recording = console.open(&mut cluster, &options)?;
    console.record(&mut cluster, recording, |_| {})
}
