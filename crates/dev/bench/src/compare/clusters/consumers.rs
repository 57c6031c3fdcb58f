//! `bench consumers`: the workload `consumers` on a cluster, while its owner hands over and is killed.
//!
//! The clients stay on their connections as long as those work. After a hand-over, the first owner therefore
//! forwards all of them, which is the most expensive case.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::{ClusterFlags, Clusters, groups, repeat, wait_until_whole};
use crate::client::Client;
use crate::compare::progress;
use crate::compare::server::{Server, free_address};
use crate::compare::workloads::consumers::{self, Crowd, Habits, IN_FLIGHT, WAIT_LIMIT};
use crate::error::BenchError;
use crate::load::{Load, Measured};
use crate::report::{Report, Verdict, line};
use crate::scram::{self, ScramUser};
use crate::tls;

/// The default of Kafka's consumers.
const SESSION_TIMEOUT_MS: i32 = 45_000;
/// The first pause of Java's clients before they connect again.
const BACKOFF: Duration = Duration::from_millis(50);
/// With the smallest segments, compaction runs beside the hand-overs.
const SMALL_SEGMENTS: &str = "--set=offsets.topic.segment.bytes=1048576";
/// A fault begins after this part of its run.
const FAULT_SHARE: f64 = 0.2;
const DAY_MS: i64 = 86_400_000;

/// The flags of `consumers`.
#[derive(Debug, clap::Args)]
pub(crate) struct Consumers {
    /// Use this empty store, which keeps the data afterwards
    #[arg(long, value_name = "ADDRESS")]
    store: String,
    /// Number of consumers, each with two connections
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    consumers: u32,
    /// The consumers send the requests of this many real ones [default: their own number]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    requests_of: Option<u32>,
    /// Connect with TLS and SCRAM
    #[arg(long)]
    secure: bool,
    /// How often the owner hands over
    #[arg(long, default_value_t = 1)]
    hand_overs: u32,
    /// How often the owner is killed afterwards
    #[arg(long, default_value_t = 1)]
    kills: u32,
    /// Seconds of each run: the first, one for each fault, and the last
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(4..=3600))]
    seconds: u64,
    /// Set a setting of the servers; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Afterwards, measure this other build of milepost in the same way
    #[arg(long, value_name = "FILE", requires = "other_store")]
    other_binary: Option<PathBuf>,
    /// Use this second empty store for the other build
    #[arg(long, value_name = "ADDRESS", requires = "other_binary")]
    other_store: Option<String>,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// What happens during one run of the load.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Connecting,
    Steady,
    HandOver,
    Kill,
}

impl Stage {
    fn name(self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Steady => "steady",
            Self::HandOver => "hand-over",
            Self::Kill => "kill -9",
        }
    }
}

/// Measures and reports.
pub(crate) fn run(flags: &Consumers) -> Result<Report, BenchError> {
    let mut report = Report { text: String::new(), verdict: Verdict::Complete };
    measure(flags, &Clusters::new(&flags.cluster)?, &flags.store, &mut report)?;
    if let (Some(binary), Some(store)) = (&flags.other_binary, &flags.other_store) {
        report.text.push_str("\nother build\n");
        let other = ClusterFlags { binary: Some(binary.clone()), ..flags.cluster };
        measure(flags, &Clusters::new(&other)?, store, &mut report)?;
    }
    Ok(report)
}

/// Starts a cluster, and adds the lines of all its runs to the report.
fn measure(
    flags: &Consumers,
    clusters: &Clusters,
    store: &str,
    report: &mut Report,
) -> Result<(), BenchError> {
    let key_store = write_key_store()?;
    let mut listeners = Listeners::default();
    let mut servers = clusters.milepost_with(store, |address| {
        let mut server_flags = vec![SMALL_SEGMENTS.to_owned()];
        server_flags.extend(flags.settings.iter().map(|setting| format!("--set={setting}")));
        server_flags.extend(listeners.add(address, flags.secure.then(|| key_store.path()))?);
        Ok(server_flags)
    })?;

    let speed = f64::from(flags.requests_of.unwrap_or(flags.consumers)) / f64::from(flags.consumers);
    let habits = Habits { speed, ..Habits::DEFAULT };
    let crowd = consumers::join(&servers[0], flags.consumers, habits, SESSION_TIMEOUT_MS)?;
    let listeners = Arc::new(listeners);
    let searched = Arc::clone(&listeners);
    let user = flags.secure.then(ScramUser::default);
    let mut load =
        Load::dialing(Box::new(move || searched.locate()), user, crowd.connection_count(), IN_FLIGHT, crowd)?;
    let time = Duration::from_secs(flags.seconds);
    load.traffic().set_run_time(time);

    let mut stages = vec![Stage::Connecting, Stage::Steady];
    stages.extend((0..flags.hand_overs).map(|_| Stage::HandOver));
    stages.extend((0..flags.kills).map(|_| Stage::Kill));
    stages.push(Stage::Steady);

    let binary = clusters.launcher.binary()?;
    for stage in stages {
        let earlier_logs: Vec<_> = servers.iter().map(Server::log).collect();
        let owner = repeat(|| listeners.owner())?;
        let mut event_at = Instant::now();
        let measured = thread::scope(|scope| {
            let running = scope.spawn(|| load.finish(time + WAIT_LIMIT));
            if matches!(stage, Stage::HandOver | Stage::Kill) {
                thread::sleep(time.mul_f64(FAULT_SHARE));
                event_at = Instant::now();
            }
            match stage {
                Stage::Connecting | Stage::Steady => {}
                Stage::HandOver => hand_over(binary, &servers[owner])?,
                Stage::Kill => servers[owner].signal(Signal::KILL)?,
            }
            running.join().expect("the load does not panic")
        })?;

        add_run(report, stage, &measured, load.traffic());
        add_connections(report, event_at, &load.traffic().figures.connected_at);
        for (server, earlier_log) in servers.iter().zip(&earlier_logs) {
            if let Some(ms) = loading_time_ms(&server.log()[earlier_log.len()..]) {
                add_line(report, "", &format!("the new owner loaded its groups in {ms} ms"));
            }
        }
        if stage == Stage::Kill {
            servers[owner].restart()?;
            wait_until_whole(&servers)?;
        }
    }

    add_findings(report, binary, &servers[0])
}

fn write_key_store() -> Result<tempfile::NamedTempFile, BenchError> {
    let failed = |source| BenchError::File { action: "write a key to", path: std::env::temp_dir(), source };
    let file = tempfile::NamedTempFile::new().map_err(failed)?;
    std::fs::write(&file, tls::KEY_STORE).map_err(failed)?;
    Ok(file)
}

/// The addresses of all servers, in their order.
#[derive(Default)]
struct Listeners {
    plaintext: Vec<String>,
    /// Empty without `--secure`.
    secure: Vec<String>,
}

impl Listeners {
    /// Adds a server. Returns the flags that give it a second listener with this key store.
    fn add(&mut self, address: &str, key_store: Option<&Path>) -> Result<Vec<String>, BenchError> {
        self.plaintext.push(address.to_owned());
        let Some(key_store) = key_store else { return Ok(Vec::new()) };
        let secure = free_address()?;
        let flags = vec![
            format!("--set=listeners=PLAINTEXT://{address},SASL_SSL://{secure}"),
            "--set=ssl.keystore.type=PEM".to_owned(),
            format!("--set=ssl.keystore.location={}", key_store.display()),
            format!("--set=sasl.enabled.mechanisms={}", scram::MECHANISM),
            format!("--add-scram={}=[name={},password={}]", scram::MECHANISM, scram::USER, scram::PASSWORD),
        ];
        self.secure.push(secure);
        Ok(flags)
    }

    /// The index of the owner, according to the first server that answers.
    fn owner(&self) -> Result<usize, BenchError> {
        let owner = self.plaintext.iter().find_map(|server| groups::coordinator(server, "bench").ok());
        let index = self.plaintext.iter().position(|server| Some(server) == owner.as_ref());
        index
            .ok_or_else(|| BenchError::Unexpected("no server names one of the three as the owner".to_owned()))
    }

    /// The owner's listener for the load.
    fn locate(&self) -> Result<SocketAddr, BenchError> {
        let owner = repeat(|| {
            thread::sleep(BACKOFF);
            let owner = self.owner()?;
            // For a moment, the other servers still name an owner that was killed.
            Client::connect(&self.plaintext[owner])?;
            Ok(owner)
        })?;
        let address = self.secure.get(owner).unwrap_or(&self.plaintext[owner]);
        Ok(address.parse().expect("a free address has an IP address and a port"))
    }
}

/// Runs a command of milepost against a server, and returns its output whatever the exit code is.
fn command(binary: &Path, server: &Server, arguments: &[&str]) -> Result<std::process::Output, BenchError> {
    let output = Command::new(binary).args(arguments).args(["--bootstrap", server.address()]).output();
    output.map_err(|source| BenchError::Run { program: binary.display().to_string(), source })
}

fn hand_over(binary: &Path, owner: &Server) -> Result<(), BenchError> {
    let output = command(binary, owner, &["cluster", "hand-over"])?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr);
        return Err(BenchError::Unexpected(format!("the hand-over failed: {}", message.trim_end())));
    }
    Ok(())
}

/// A run has ended, so each record has arrived once. An expired session or a rebalance shows as an error that
/// is not retriable.
fn add_run(report: &mut Report, stage: Stage, measured: &Measured, crowd: &Crowd) {
    let seen = &crowd.figures;
    let errors = measured.tally.errors();
    let named: Vec<_> = errors.iter().map(|(code, count)| format!("{} × {count}", code.name())).collect();
    let figures = format!(
        "{:5.0} requests/s   commits p99 {:5.0} ms   slowest record {:5.0} ms   longest without a heartbeat {:5.0} ms   \
         {} lost connections   {} silent members   {} expired sessions   generator {:.0} % busy   errors: {}",
        measured.tally.requests() as f64 / measured.time.as_secs_f64(),
        seen.commits.latency_ms(99.0),
        seen.records.latency_ms(100.0),
        seen.longest_silence.as_secs_f64() * 1e3,
        seen.lost_connections,
        crowd.silent_count(),
        seen.expired.len(),
        measured.shares.busy * 100.0,
        if named.is_empty() { "none".to_owned() } else { named.join(", ") },
    );
    add_line(report, stage.name(), &figures);

    let has_not_recovered = stage == Stage::Steady && (crowd.silent_count() > 0 || !errors.is_empty());
    if has_not_recovered || errors.keys().any(|code| !code.is_retriable()) {
        report.verdict = Verdict::ServerErrors;
    }
}

/// When the owner had served the new connections, counted from the fault or from the start of the run.
fn add_connections(report: &mut Report, event_at: Instant, connected_at: &[Instant]) {
    let Some(last) = connected_at.len().checked_sub(1) else { return };
    let after_ms = |index: usize| connected_at[index].saturating_duration_since(event_at).as_millis();
    let figures = format!(
        "{} new connections served: the first after {} ms, half after {} ms, all after {} ms",
        connected_at.len(),
        after_ms(0),
        after_ms(last / 2),
        after_ms(last),
    );
    add_line(report, "", &figures);
}

/// The time from the first read of any coordinator to the last, according to this part of a server's log.
fn loading_time_ms(log: &str) -> Option<i64> {
    let loads: Vec<_> = log.lines().filter_map(logged_load).collect();
    let (last_ended_ms, _) = loads.last()?;
    loads.iter().map(|(ended_ms, took_ms)| took_ms + (last_ended_ms - ended_ms).rem_euclid(DAY_MS)).max()
}

/// The time of day at which a coordinator was loaded, and how long that took, both in milliseconds.
fn logged_load(line: &str) -> Option<(i64, i64)> {
    let (start, fields) = line.split_once("loaded a coordinator")?;
    let took_ms = fields.split(' ').find_map(|field| field.strip_prefix("took_ms="))?.parse().ok()?;

    let (_date, time) = start.split_once('T')?;
    let number = |digits: Range<usize>| time.get(digits)?.parse::<i64>().ok();
    let seconds = number(0..2)? * 3600 + number(3..5)? * 60 + number(6..8)?;
    Some((seconds * 1000 + number(9..12)?, took_ms))
}

fn add_line(report: &mut Report, name: &str, figures: &str) {
    progress(if name.is_empty() { "consumers" } else { name }, figures);
    line(&mut report.text, name, figures);
}

/// `doctor` reports a gap in the history as `blind-history`. No consumer has skipped a record.
fn add_findings(report: &mut Report, binary: &Path, server: &Server) -> Result<(), BenchError> {
    let output = command(binary, server, &["doctor", "--format=json"])?;
    let unreadable =
        || BenchError::Unexpected(format!("doctor failed: {}", String::from_utf8_lossy(&output.stderr)));
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).map_err(|_| unreadable())?;
    if document["unseen"].as_array().is_none_or(|unseen| !unseen.is_empty()) {
        line(&mut report.text, "not checked", &document["unseen"].to_string());
        report.verdict = Verdict::Incomplete;
    }

    let findings = document["findings"].as_array().ok_or_else(unreadable)?;
    let mut rules: Vec<_> = findings.iter().filter_map(|finding| finding["rule"].as_str()).collect();
    rules.sort_unstable();
    rules.dedup();
    line(
        &mut report.text,
        "doctor",
        &if rules.is_empty() { "no findings".to_owned() } else { rules.join(", ") },
    );
    if rules.contains(&"blind-history") || rules.contains(&"skipped-records") {
        report.verdict = Verdict::ServerErrors;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loading_lasts_from_the_first_read_to_the_last_also_over_midnight() {
        let log = "2027-01-03T23:59:59.900000Z  INFO runtime: loaded a coordinator records=9 took_ms=30\n\
                   2027-01-04T00:00:00.150000Z  INFO runtime: loaded a coordinator records=9 took_ms=5\n\
                   2027-01-04T00:00:09.000000Z  INFO server: stopping\n";
        assert_eq!(loading_time_ms(log), Some(280));
        assert_eq!(loading_time_ms(""), None);
    }
}
