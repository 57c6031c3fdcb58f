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

/// The page of the last poll, and the reason if nothing answered that poll.
#[derive(Debug)]
struct LastPage {
    page: Arc<str>,
    problem: Option<String>,
}

/// What the port shows; `None` until the cluster was asked for the first time.
#[derive(Default)]
struct PageCache(Mutex<Option<LastPage>>);

impl PageCache {
    fn with<T>(&self, read: impl FnOnce(Option<&LastPage>) -> T) -> T {
        read(self.0.lock().unwrap_or_else(PoisonError::into_inner).as_ref())
    }

    fn replace(&self, last: LastPage) {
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
            Some(LastPage { problem: None, .. }) => Health::Good("ready".to_owned()),
            Some(LastPage { problem: Some(problem), .. }) => Health::Bad(problem.clone()),
            None => Health::Bad(NOT_YET.to_owned()),
        })
    }
}

pub(crate) fn run(exporter: &Exporter) -> Result<(), Failure> {
    let (address, socket) = listen(&exporter.listen)?;
    let mut session =
        exporter.lag_limits.apply(exporter.cluster.session_with(&exporter.recorded, &exporter.store)?);
    // Invalid lag limits end the command before it connects.
    session.lag_limits()?;
    // The history is that of the profile, also for a cluster that an address names.
    session.recorded = session.named_history()?;
    let Sources { mut kafka, mut others } = open_sources(exporter, &session)?;

    let cache = Arc::new(PageCache::default());
    milepost_metrics::serve(socket, Arc::clone(&cache) as Arc<dyn Source>)
        .map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
    output::print(&format!("milepost exporter ready listen={address}\n"))?;

    let started_at = SystemTime::now();
    let mut reported = Vec::new();
    loop {
        let begun = Instant::now();
        let mut statuses = Statuses::default();
        let collected = kafka.as_mut().map(|kafka| kafka.collect(exporter, &mut statuses));
        let poll = others.as_mut().map(|others| others.poll(exporter, &mut statuses));
        if session.stop.is_set() {
            break;
        }

        let connected = kafka.as_ref().and_then(|kafka| kafka.connected.as_ref());
        let recorder = connected.and_then(|connected| connected.recorder.as_ref());
        let is_recorder_current = recorder.map(|recorder| recorder.freshness.is_current());
        let polled = Polled {
            collected,
            statuses,
            poll: poll.transpose()?,
            took: begun.elapsed(),
            time: clock::now(),
            blind: connected.map(|connected| connected.exporter.blindness_causes()).unwrap_or_default(),
            is_recorder_current,
        };
        record::report(&session, &mut reported, polled.reasons());
        let findings = finding_series(&polled, connected, others.as_ref());
        cache.replace(render_page(polled, findings, started_at, exporter.series_max));

        if !clock::pause_until(begun + exporter.interval, &session.stop) {
            break;
        }
    }

    // Each recorder stores its last samples, even if the other one fails.
    let others_finished =
        others.and_then(|others| others.recorder).map_or(Ok(()), pipeline::Recorder::finish);
    if let Some(recorder) = kafka.and_then(|kafka| kafka.connected?.recorder) {
        recorder.finish()?;
    }
    Ok(others_finished?)
}

/// What the exporter polls.
struct Sources {
    kafka: Option<KafkaSource>,
    others: Option<OtherSystems>,
}

fn open_sources(exporter: &Exporter, session: &Session) -> Result<Sources, Failure> {
    let Some(pipeline) = record::addresses(session, &exporter.addresses)? else {
        // Without addresses there is only the Kafka cluster, and it must answer at the start.
        let connected = KafkaCluster::open(exporter, session)?;
        let kafka = KafkaSource { session: session.clone(), connected: Some(connected) };
        return Ok(Sources { kafka: Some(kafka), others: None });
    };

    // The first address of a whole Kafka cluster is polled apart from the others, so that it keeps the metrics that dashboards
    // for Kafka know.
    let mut pipeline = pipeline.with_timeout(TIMEOUT);
    let whole_cluster =
        pipeline.addresses.iter().find(|address| is_kafka(address) && address.path.is_empty()).cloned();
    pipeline.keep(|address| Some(address) != whole_cluster.as_ref());
    let kafka = whole_cluster
        .map(|address| KafkaSource { session: pipeline.kafka_session(&address), connected: None });
    Ok(Sources { kafka, others: Some(OtherSystems::open(exporter, &pipeline)?) })
}

/// A Kafka cluster that may not have answered yet.
struct KafkaSource {
    session: Session,
    connected: Option<KafkaCluster>,
}

impl KafkaSource {
    /// Polls the cluster. It connects first if necessary: beside other systems, the exporter also starts while Kafka is down.
    fn collect(&mut self, exporter: &Exporter, statuses: &mut Statuses) -> Result<Exported, String> {
        let kafka = match &mut self.connected {
            Some(kafka) => kafka,
            None => self
                .connected
                .insert(KafkaCluster::open(exporter, &self.session).map_err(Failure::into_message)?),
        };

        let filter = exporter.filter.with_names(&[]).filter;
        let collected = kafka.exporter.collect(&mut kafka.cluster, &filter, &mut kafka.monitor, statuses);
        match &collected {
            Ok(_) => kafka.checks.step(kafka.monitor.memory_mut()),
            Err(_) => kafka.monitor.fail_poll(),
        }
        collected.map_err(|error| error.to_string())
    }
}

/// The Kafka cluster, once it has answered.
struct KafkaCluster {
    cluster: Cluster,
    monitor: Monitor,
    exporter: export::Exporter,
    checks: Checks,
    recorder: Option<Recorder>,
}

impl KafkaCluster {
    fn open(exporter: &Exporter, session: &Session) -> Result<Self, Failure> {
        let mut cluster = session.connect_with_default_timeout(TIMEOUT)?;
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
            // An exporter with filters has a memory of its own. It must not replace that of a process that sees all groups.
            owner += &format!(" {:?}", selection.filter);
        }
        let memory = Memory::load_and_keep_saving(&session, Owner::Cluster(&owner), session.lag_limits()?);
        let checks =
            Checks::new(Checked::Cluster(Box::new(session.clone())), selection, exporter.expiry_interval);
        let exporter = export::Exporter::new(session, exporter.series_max, exporter.expiry_interval);
        Ok(Self { cluster, monitor: Monitor::without_lags().assessing(memory), exporter, checks, recorder })
    }
}

/// All addresses except that of the whole Kafka cluster.
struct OtherSystems {
    pipeline: Pipeline,
    poller: Poller,
    monitor: Monitor,
    checks: Checks,
    recorder: Option<pipeline::Recorder>,
}

impl OtherSystems {
    fn open(exporter: &Exporter, pipeline: &Pipeline) -> Result<Self, Failure> {
        let addresses: Vec<String> = pipeline.addresses.iter().map(ToString::to_string).collect();
        let memory = Memory::load_and_keep_saving(
            &pipeline.session,
            Owner::Addresses(&addresses.join(" ")),
            pipeline.session.lag_limits()?,
        );
        let checked = Checked::Addresses(Box::new(pipeline.clone()));
        let poller = Poller::new(pipeline)?;
        let monitor = Monitor::default().assessing(memory);
        let checks = Checks::new(checked, exporter.filter.with_names(&[]), exporter.expiry_interval);
        let recorder = if exporter.record { Some(Self::open_recorder(exporter, pipeline)?) } else { None };
        Ok(Self { pipeline: pipeline.clone(), poller, monitor, checks, recorder })
    }

    /// Opens the histories of the addresses outside Kafka. The exporter's own polls feed them.
    fn open_recorder(exporter: &Exporter, pipeline: &Pipeline) -> Result<pipeline::Recorder, Failure> {
        let options = exporter.recording.polled(&pipeline.session)?;
        let options = pipeline::RecorderOptions { poll_interval: exporter.interval, ..options };
        let addresses: Vec<_> =
            pipeline.addresses.iter().filter(|address| !is_kafka(address)).cloned().collect();
        Ok(pipeline::Recorder::open(&pipeline.session, &addresses, &options)?)
    }

    /// Polls the addresses, and adds the status of each reader that passes the filters to `statuses`.
    fn poll(&mut self, exporter: &Exporter, statuses: &mut Statuses) -> Result<Arc<Poll>, Failure> {
        let mut poll = self.poller.poll(Effort::Routine)?;

        // The recorder gets all readers, because a reader that a filter hides would seem removed.
        if let Some(recorder) = &mut self.recorder {
            recorder.observe(&poll)?;
        }
        let filter = exporter.filter.with_names(&[]).filter;
        for listing in &mut poll.listings {
            listing.readers.retain(|reader| filter.takes_reader(reader));
        }

        let poll = Arc::new(poll);
        let observed = self.monitor.observe_addresses(&self.pipeline, &poll, &[]);
        for ((system, reader), status) in poll.readers().zip(observed) {
            statuses.add(system, &reader.address, &status);
        }
        if !self.pipeline.addresses.iter().all(is_kafka) {
            self.checks.step(self.monitor.memory_mut());
        }
        Ok(poll)
    }
}

/// The findings of the polls, of the checks, and about the exporter's own view. They stay while a cluster does not answer.
fn finding_series(
    polled: &Polled,
    kafka: Option<&KafkaCluster>,
    others: Option<&OtherSystems>,
) -> FindingSeries {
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
        series.add_cluster_findings(kafka.monitor.findings().chain(&kafka.checks.found));
    }
    if let Some(others) = others {
        obstacles.check_failure = obstacles.check_failure.or(others.checks.failure.as_deref());
    }

    // The findings about the exporter's own view count for Kafka if it is polled, and otherwise for the first other system.
    let first_listing = polled.poll.as_ref().and_then(|poll| poll.listings.first());
    let system = match first_listing {
        Some(listing) if polled.collected.is_none() => listing.system,
        _ => "kafka",
    };
    for finding in visibility::findings(&obstacles) {
        series.add(system, "", finding.rule, finding.severity, true);
    }

    if let (Some(others), Some(poll)) = (others, &polled.poll) {
        series.add_address_findings(others.monitor.findings().chain(&others.checks.found));
        series.add_address_findings(&visibility::address_findings(poll));
    }
    series
}

/// Renders the metrics of a poll. The exporter counts as ready if any cluster or system has answered.
fn render_page(
    polled: Polled,
    findings: FindingSeries,
    started_at: SystemTime,
    series_max: usize,
) -> LastPage {
    let is_ready = polled.is_up() || polled.poll.as_ref().is_some_and(|poll| !poll.listings.is_empty());
    let problem = if is_ready { None } else { polled.reasons().into_iter().next() };
    let page = render(move |page| {
        write_process(page, started_at)?;
        polled.write(page, series_max)?;
        findings.write(page, series_max)
    });
    LastPage { page: page.into(), problem }
}
