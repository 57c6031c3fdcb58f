//! `milepost exporter`: serves the metrics of any cluster until a signal stops it.

use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use milepost_client::Cluster;
use milepost_config::{Endpoint, parse_metrics_address};
use milepost_kafka_admin::exported::Exported;
use milepost_metrics::{Health, Source, render, write_process};
use milepost_ops::addresses::is_kafka;
use milepost_ops::assess::visibility::{self, Obstacles};
use milepost_ops::export::{self, Checked, Checks, FindingSeries, Polled, Statuses};
use milepost_ops::monitor::{Memory, Monitor, Owner};
use milepost_ops::pipeline::{self, Pipeline, Poll, Poller};
use milepost_ops::{DEFAULT_BOOTSTRAP, Session, clock};
use milepost_positions::Effort;

use super::record::{self, RecordingFlags};
use super::recorder::Recorder;
use crate::cluster_flags::{
    ClusterFlags, LagLimitFlags, RecordedFlags, StoreFlags, parse_seconds, parse_seconds_or_none,
};
use crate::commands::group::FilterFlags;
use crate::failure::Failure;
use crate::output;

/// How long an operation takes at most, unless `--timeout` says otherwise. Until then the page shows the last numbers.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The flags of `exporter`.
#[derive(Debug, Args)]
pub(crate) struct Exporter {
    /// Addresses to poll [default: the Kafka cluster]
    #[arg(value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// Port for /metrics, /livez and /readyz
    ///
    /// Only this machine can reach it, unless you specify an address: `--listen 0.0.0.0:9308`.
    #[arg(long, value_name = "[HOST:]PORT", default_value = "9308", value_parser = parse_metrics_address)]
    listen: Endpoint,
    /// Time between two polls of the cluster
    #[arg(long, value_name = "SECONDS", default_value = "15", value_parser = parse_seconds)]
    interval: Duration,
    /// Maximum number of time series about groups and topics
    ///
    /// Above it, the exporter first leaves out single partitions of groups. Their sums stay.
    #[arg(long, value_name = "NUMBER", default_value_t = SERIES_MAX)]
    series_max: usize,
    /// Shortest time between two reads of __consumer_offsets; 0 for none
    ///
    /// Only that topic tells when offsets expire, and how a group has committed before the exporter started.
    #[arg(long, value_name = "SECONDS", default_value = "3600", value_parser = parse_seconds_or_none, hide_short_help = true)]
    expiry_interval: Duration,
    /// Also keep a history of positions, as `milepost record` does
    #[arg(long)]
    record: bool,
    #[command(flatten)]
    filter: FilterFlags,

    #[command(flatten)]
    lag_limits: LagLimitFlags,
    #[command(flatten)]
    recording: RecordingFlags,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The default of `--series-max`.
pub(super) const SERIES_MAX: usize = 100_000;

/// Opens the port for metrics.
pub(super) fn listen(endpoint: &Endpoint) -> Result<(SocketAddr, TcpListener), Failure> {
    TcpListener::bind((endpoint.host.as_str(), endpoint.port))
        .and_then(|socket| Ok((socket.local_addr()?, socket)))
        .map_err(|error| Failure::Failed(format!("cannot listen on {endpoint}: {error}")))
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
    fn with<T>(&self, read: impl FnOnce(Option<&Last>) -> T) -> T {
        read(self.0.lock().unwrap_or_else(PoisonError::into_inner).as_ref())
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
    let (address, socket) = listen(&exporter.listen)?;
    let session =
        exporter.lag_limits.apply(exporter.cluster.session_with(&exporter.recorded, &exporter.store)?);
    session.lag_limits()?;
    // The history is that of the profile, also for a cluster that an address names.
    let (session, stop) = (Session { recorded: session.named_history()?, ..session.clone() }, session.stop);
    let (mut kafka, mut others) = match record::addresses(&session, &exporter.addresses)? {
        None => (Some((session.clone(), Some(Connected::open(exporter, &session)?))), None),
        Some(pipeline) => {
            // A whole cluster keeps the metrics that dashboards for Kafka know.
            let mut pipeline = pipeline.with_timeout(TIMEOUT);
            let whole = pipeline
                .addresses
                .iter()
                .find(|address| is_kafka(address) && address.path.is_empty())
                .cloned();
            pipeline.keep(|address| Some(address) != whole.as_ref());
            let kafka = whole.map(|address| (pipeline.kafka_session(&address), None));
            (kafka, Some(Others::open(exporter, &pipeline)?))
        }
    };
    let cache = Arc::new(PageCache::default());
    milepost_metrics::serve(socket, Arc::clone(&cache) as Arc<dyn Source>)
        .map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
    output::print(&format!("milepost exporter ready listen={address}\n"))?;
    let started_at = SystemTime::now();
    let mut reported = Vec::new();
    loop {
        let (begun, mut statuses) = (Instant::now(), Statuses::default());
        let collected = kafka
            .as_mut()
            .map(|(session, connected)| Connected::collect(connected, exporter, session, &mut statuses));
        let poll = others.as_mut().map(|others| others.poll(exporter, &mut statuses));
        if stop.is_set() {
            break;
        }
        let connected = kafka.as_ref().and_then(|(_, connected)| connected.as_ref());
        let is_recorder_current =
            connected.and_then(|one| one.recorder.as_ref()).map(|one| one.freshness.is_current());
        let polled = Polled {
            collected,
            statuses,
            poll: poll.transpose()?,
            took: begun.elapsed(),
            time: clock::now(),
            blind: connected.map(|one| one.exporter.blind()).unwrap_or_default(),
            is_recorder_current,
        };
        record::report(&session, &mut reported, polled.reasons());
        let findings = finding_series(&polled, connected, others.as_ref());
        cache.replace(last(polled, findings, started_at, exporter.series_max));
        if !clock::pause_until(begun + exporter.interval, &stop) {
            break;
        }
    }
    let polled = others.and_then(|others| others.recorder).map_or(Ok(()), pipeline::Recorder::finish);
    kafka
        .and_then(|(_, connected)| connected?.recorder)
        .map_or(Ok(()), Recorder::finish)
        .and(polled.map_err(Failure::from))
}

/// The Kafka cluster, once it has answered.
struct Connected {
    cluster: Cluster,
    monitor: Monitor,
    exporter: export::Exporter,
    checks: Checks,
    recorder: Option<Recorder>,
}

impl Connected {
    fn open(exporter: &Exporter, session: &Session) -> Result<Self, Failure> {
        let mut cluster = session.connect_for_steps_of(TIMEOUT)?;
        let mut session = session.clone();
        let mut recorder = None;
        if exporter.record {
            let options = exporter.recording.options(&session, &mut cluster)?;
            session.recorded = Some(options.location.clone());
            recorder = Some(Recorder::start(&cluster, options)?);
        }
        let selection = exporter.filter.with_names(&[]);
        let mut owner = session.named_brokers()?.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
        if selection.has_filters() {
            // It must not replace the memory of a process that sees all groups.
            owner += &format!(" {:?}", selection.filter);
        }
        let memory = Memory::keep(&session, Owner::Cluster(&owner), session.lag_limits()?);
        let checks =
            Checks::new(Checked::Cluster(Box::new(session.clone())), selection, exporter.expiry_interval);
        let exporter = export::Exporter::new(session, exporter.series_max, exporter.expiry_interval);
        Ok(Self { cluster, monitor: Monitor::without_lags().assessing(memory), exporter, checks, recorder })
    }

    /// Connects first if necessary: beside other systems, the exporter also starts while Kafka is down.
    fn collect(
        slot: &mut Option<Self>,
        exporter: &Exporter,
        session: &Session,
        statuses: &mut Statuses,
    ) -> Result<Exported, String> {
        let this = match slot {
            Some(this) => this,
            None => slot.insert(Self::open(exporter, session).map_err(Failure::into_message)?),
        };
        let filter = exporter.filter.with_names(&[]).filter;
        let collected = this.exporter.collect(&mut this.cluster, &filter, &mut this.monitor, statuses);
        match &collected {
            Ok(_) => this.checks.step(this.monitor.memory_mut()),
            Err(_) => this.monitor.fail_poll(),
        }
        collected.map_err(|error| error.to_string())
    }
}

/// The other addresses.
struct Others {
    pipeline: Pipeline,
    poller: Poller,
    monitor: Monitor,
    checks: Checks,
    recorder: Option<pipeline::Recorder>,
}

impl Others {
    fn open(exporter: &Exporter, pipeline: &Pipeline) -> Result<Self, Failure> {
        let open = || {
            let options = exporter.recording.polled(&pipeline.session)?;
            let polled: Vec<_> =
                pipeline.addresses.iter().filter(|address| !is_kafka(address)).cloned().collect();
            pipeline::Recorder::open(
                &pipeline.session,
                &polled,
                &pipeline::RecorderOptions { poll_interval: exporter.interval, ..options },
            )
            .map_err(Failure::from)
        };
        let addresses: Vec<String> = pipeline.addresses.iter().map(ToString::to_string).collect();
        let memory = Memory::keep(
            &pipeline.session,
            Owner::Addresses(&addresses.join(" ")),
            pipeline.session.lag_limits()?,
        );
        let checked = Checked::Addresses(Box::new(pipeline.clone()));
        Ok(Self {
            pipeline: pipeline.clone(),
            poller: Poller::new(pipeline)?,
            monitor: Monitor::default().assessing(memory),
            checks: Checks::new(checked, exporter.filter.with_names(&[]), exporter.expiry_interval),
            recorder: exporter.record.then(open).transpose()?,
        })
    }

    /// The recorder gets all readers: one that a filter hides would seem removed.
    fn poll(&mut self, exporter: &Exporter, statuses: &mut Statuses) -> Result<Arc<Poll>, Failure> {
        let mut poll = self.poller.poll(Effort::Routine)?;
        if let Some(recorder) = &mut self.recorder {
            recorder.observe(&poll)?;
        }
        let filter = exporter.filter.with_names(&[]).filter;
        poll.listings
            .iter_mut()
            .for_each(|listing| listing.readers.retain(|reader| filter.takes_reader(reader)));
        let poll = Arc::new(poll);
        for ((system, reader), status) in
            poll.readers().zip(self.monitor.observe_addresses(&self.pipeline, &poll, &[]))
        {
            statuses.add(system, &reader.address, &status);
        }
        if !self.pipeline.addresses.iter().all(is_kafka) {
            self.checks.step(self.monitor.memory_mut());
        }
        Ok(poll)
    }
}

/// The findings of the polls, of the checks, and about the exporter's own view. They stay while a cluster does not answer.
fn finding_series(polled: &Polled, kafka: Option<&Connected>, others: Option<&Others>) -> FindingSeries {
    let mut series = FindingSeries::default();
    let mut obstacles = Obstacles {
        poll_failure: polled
            .collected
            .as_ref()
            .and_then(|collected| collected.as_ref().err())
            .map(String::as_str),
        poll_gaps: &polled.statuses.gaps,
        unguarded: Some(&polled.statuses.unguarded),
        is_recorder_behind: polled.is_recorder_current == Some(false),
        ..Obstacles::default()
    };
    if let Some(kafka) = kafka {
        obstacles.check_failure = kafka.checks.failure.as_deref();
        obstacles.check_refusal = kafka.checks.refusal.as_deref();
        series.add_of_cluster(kafka.monitor.findings().chain(&kafka.checks.found));
    }
    if let Some(others) = others {
        obstacles.check_failure = obstacles.check_failure.or(others.checks.failure.as_deref());
    }
    let first_listing = polled.poll.as_ref().and_then(|poll| poll.listings.first());
    let system =
        first_listing.filter(|_| polled.collected.is_none()).map_or("kafka", |listing| listing.system);
    for finding in visibility::findings(&obstacles) {
        series.add(system, "", finding.rule, finding.severity, true);
    }

    if let Some((others, poll)) = others.zip(polled.poll.as_ref()) {
        series.add_of_addresses(others.monitor.findings().chain(&others.checks.found));
        series.add_of_addresses(&visibility::of_addresses(poll));
    }
    series
}

/// The exporter is ready if anything has answered.
fn last(polled: Polled, findings: FindingSeries, started_at: SystemTime, series_max: usize) -> Last {
    let is_ready = polled.is_up() || polled.poll.as_ref().is_some_and(|poll| !poll.listings.is_empty());
    let problem = polled.reasons().into_iter().next().filter(|_| !is_ready);
    let page = render(move |page| {
        write_process(page, started_at)?;
        polled.write(page, series_max)?;
        findings.write(page, series_max)
    });
    Last { page: page.into(), problem }
}
