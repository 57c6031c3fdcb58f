//! `milepost exporter`: serves the metrics of any cluster until a signal stops it.

mod recorder;
mod skips;

use std::net::TcpListener;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use milepost_admin::Reason;
use milepost_admin::expiries::Expiries;
use milepost_admin::exported::{self, Exported};
use milepost_broker::config::{Endpoint, parse_metrics_address};
use milepost_client::{ClientError, Cluster};
use milepost_metrics::{Health, Metric, Source, render, write_kafka, write_process};

use super::exporter_expiries::ExpiryReader;
use super::group::{Filter, StoreFlags};
use super::record::RecordingFlags;
use crate::cluster_flags::{ClusterFlags, parse_seconds, parse_seconds_or_none};
use crate::failure::{Failure, say, say_few};
use crate::output;
use crate::recorded::RecordedFlags;
use recorder::Recorder;
use skips::Skips;

const UP: Metric = Metric::gauge("milepost_exporter_up", &[], "1 if the cluster answered the last time.");
const MISSING: Metric = Metric::gauge(
    "milepost_exporter_missing",
    &[],
    "Groups and partitions that could not be read. Standard error has the reasons.",
);
const DURATION: Metric =
    Metric::gauge("milepost_exporter_duration_seconds", &[], "How long the cluster took to answer.");
const COLLECTED: Metric = Metric::gauge(
    "milepost_exporter_last_collection_timestamp_seconds",
    &[],
    "When the cluster was asked, in seconds since 1970.",
);
const RECORDER_CURRENT: Metric = Metric::gauge(
    "milepost_exporter_recorder_current",
    &[],
    "1 if the recorder is at most about a minute behind the cluster. Only with --record.",
);

/// How long an operation takes at most, unless `--timeout` says otherwise. Until then the page shows the last numbers.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The flags of `exporter`.
#[derive(Debug, Args)]
pub(crate) struct Exporter {
    /// Port for /metrics, /livez and /readyz
    ///
    /// Only this machine can reach it, unless you specify an address: `--listen 0.0.0.0:9308`.
    #[arg(long, value_name = "[HOST:]PORT", default_value = "9308", value_parser = parse_metrics_address)]
    listen: Endpoint,
    /// Time between two looks at the cluster
    #[arg(long, value_name = "SECONDS", default_value = "15", value_parser = parse_seconds)]
    interval: Duration,
    /// Maximum number of time series about groups and topics
    ///
    /// Above it, the exporter first leaves out single partitions of groups. Their sums stay.
    #[arg(long, value_name = "NUMBER", default_value_t = 100_000)]
    series_max: usize,
    /// Shortest time between two reads of __consumer_offsets; 0 for none
    ///
    /// Only that topic tells when offsets expire. The exporter reads it for groups that have lag and no members, and do not commit.
    #[arg(long, value_name = "SECONDS", default_value = "3600", value_parser = parse_seconds_or_none, hide_short_help = true)]
    expiry_interval: Duration,
    /// Also keep a history of positions, as `milepost record` does
    #[arg(long)]
    record: bool,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    recording: RecordingFlags,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The last page, and why the cluster did not answer, if so.
#[derive(Debug)]
struct Last {
    page: Arc<str>,
    problem: Option<String>,
}

/// What the port shows; `None` until the cluster was asked for the first time.
#[derive(Default)]
struct PageCache(Mutex<Option<Last>>);

impl PageCache {
    fn with<T>(&self, look: impl FnOnce(Option<&Last>) -> T) -> T {
        look(self.0.lock().unwrap_or_else(PoisonError::into_inner).as_ref())
    }

    fn replace(&self, last: Last) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(last);
    }
}

const NOT_YET: &str = "the cluster has not answered yet";

impl Source for PageCache {
    fn metrics(&self) -> Result<Arc<str>, String> {
        self.with(|last| last.map(|last| Arc::clone(&last.page))).ok_or_else(|| NOT_YET.to_owned())
    }

    fn live(&self) -> Health {
        Health::Good("alive".to_owned())
    }

    fn ready(&self) -> Health {
        self.with(|last| match last {
            Some(Last { problem: None, .. }) => Health::Good("ready".to_owned()),
            Some(Last { problem: Some(problem), .. }) => Health::Bad(problem.clone()),
            None => Health::Bad(NOT_YET.to_owned()),
        })
    }
}

pub(crate) fn run(exporter: &Exporter) -> Result<(), Failure> {
    let Endpoint { host, port } = &exporter.listen;
    let listen =
        || TcpListener::bind((host.as_str(), *port)).and_then(|socket| Ok((socket.local_addr()?, socket)));
    let (address, socket) = listen()
        .map_err(|error| Failure::Failed(format!("cannot listen on {}: {error}", exporter.listen)))?;
    let mut cluster = exporter.cluster.connect_for_steps_of(TIMEOUT)?;
    let mut named = exporter.recorded.named(&exporter.cluster)?;
    let mut recorder = None;
    if exporter.record {
        let options = exporter.recording.options(&mut cluster, named)?;
        named = Some(options.location.clone());
        recorder = Some(Recorder::start(&cluster, options)?);
    }
    let mut skips = Skips::new(named, exporter.store.store().ok());
    let cache = Arc::new(PageCache::default());
    milepost_metrics::serve(socket, Arc::clone(&cache) as Arc<dyn Source>)
        .map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
    output::print(&format!("milepost exporter ready listen={address}\n"))?;
    let started_at = SystemTime::now();
    let mut reported = Vec::new();
    let mut reader = ExpiryReader::every(exporter.expiry_interval);
    loop {
        let begun = Instant::now();
        let collected = collect(&mut cluster, exporter, &mut skips, &mut reader.expiries);
        if matches!(collected, Err(ClientError::Stopped)) {
            break;
        }
        report(&mut reported, &collected);
        let is_recorder_current = recorder.as_ref().map(Recorder::is_current);
        cache.replace(last(collected, begun.elapsed(), started_at, is_recorder_current));
        reader.step(&cluster);
        if cluster.pause(exporter.interval.saturating_sub(begun.elapsed())).is_err() {
            break;
        }
    }
    recorder.map_or(Ok(()), Recorder::finish)
}

fn collect(
    cluster: &mut Cluster,
    exporter: &Exporter,
    skips: &mut Skips,
    expiries: &mut Expiries,
) -> Result<Exported, ClientError> {
    let listed = exporter.filter.list(cluster)?;
    let names: Vec<&str> = listed.groups.keys().map(String::as_str).collect();
    skips.refresh(cluster);
    let mut exported = exported::collect(cluster, &names, &skips.skipped, exporter.series_max, expiries)?;
    exported.missing += listed.refused.len();
    exported.reasons.extend(listed.refused.iter().map(Reason::from));
    exported.reasons.extend(skips.reasons.iter().cloned());
    Ok(exported)
}

/// Reports why something is missing, unless it was reported the last time.
fn report(reported: &mut Vec<String>, collected: &Result<Exported, ClientError>) {
    let reasons: Vec<String> = match collected {
        Ok(exported) => exported.reasons.iter().map(|reason| reason.words.clone()).collect(),
        Err(error) => vec![error.to_string()],
    };
    if reasons != *reported {
        match reasons.is_empty() {
            true => say("the cluster answers completely again"),
            false => say_few(&reasons),
        }
        *reported = reasons;
    }
}

/// The page about the last look at the cluster. Without an answer it shows no groups, because old numbers would look like new ones.
fn last(
    collected: Result<Exported, ClientError>,
    took: Duration,
    started_at: SystemTime,
    is_recorder_current: Option<bool>,
) -> Last {
    let problem = collected.as_ref().err().map(ToString::to_string);
    let exported = collected.ok();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let page = render(move |page| {
        page.write_one(&UP, exported.is_some())?;
        page.write_one(&DURATION, took.as_secs_f64())?;
        page.write_one(&COLLECTED, now.as_secs_f64())?;
        is_recorder_current.map_or(Ok(()), |is_current| page.write_one(&RECORDER_CURRENT, is_current))?;
        write_process(page, started_at)?;
        match &exported {
            Some(exported) => {
                page.write_one(&MISSING, exported.missing)?;
                write_kafka(page, &exported.collected)
            }
            None => Ok(()),
        }
    });
    Last { page: page.into(), problem }
}
