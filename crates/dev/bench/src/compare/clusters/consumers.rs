//! `bench consumers`: the workload `consumers` on a cluster, while its owner hands over and is killed.
//!
//! The clients stay on their connections as long as those work. After a hand-over, the first owner therefore
//! forwards all of them, which is the most expensive case.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::{ClusterFlags, Clusters, LIMIT, groups, repeat, wait_until_whole};
use crate::compare::progress;
use crate::compare::server::{Server, free_address};
use crate::compare::workloads::consumers::{self, Crowd, IN_FLIGHT, WAIT_LIMIT};
use crate::error::BenchError;
use crate::load::{Load, Measured, Socket};
use crate::report::{Report, Verdict, line};
use crate::scram::{self, ScramUser};
use crate::tls;

/// The default of Kafka's consumers.
const SESSION_TIMEOUT_MS: i32 = 45_000;
/// The first and the longest pause of Java's clients before they connect again.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// With the smallest segments, compaction runs beside the hand-overs.
const SMALL_SEGMENTS: &str = "--set=offsets.topic.segment.bytes=1048576";
/// A fault begins after this part of its run.
const FAULT_SHARE: f64 = 0.2;

/// The flags of `consumers`.
#[derive(Debug, clap::Args)]
pub(crate) struct Consumers {
    /// Use this empty store, which keeps the data afterwards
    #[arg(long, value_name = "ADDRESS")]
    store: String,
    /// Number of consumers, each with two connections
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    consumers: u32,
    /// The consumers send the requests of this many real ones
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    requests_of: u32,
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
    let clusters = Clusters::new(&flags.cluster)?;
    let key_store = write_key_store()?;
    let mut listeners = Listeners::default();
    let mut servers = clusters.milepost_with(&flags.store, |address| {
        let mut server_flags = vec![SMALL_SEGMENTS.to_owned()];
        server_flags.extend(flags.settings.iter().map(|setting| format!("--set={setting}")));
        server_flags.extend(listeners.add(address, flags.secure.then(|| key_store.path()))?);
        Ok(server_flags)
    })?;

    let speed = f64::from(flags.requests_of) / f64::from(flags.consumers);
    let crowd = consumers::join(&servers[0], flags.consumers, speed, SESSION_TIMEOUT_MS)?;
    let listeners = Arc::new(listeners);
    let dialed = Arc::clone(&listeners);
    let mut load =
        Load::dialing(Arc::new(move || dialed.dial()), crowd.connection_count(), IN_FLIGHT, crowd)?;
    let time = Duration::from_secs(flags.seconds);
    load.traffic().set_run_time(time);

    let mut stages = vec![Stage::Connecting, Stage::Steady];
    stages.extend((0..flags.hand_overs).map(|_| Stage::HandOver));
    stages.extend((0..flags.kills).map(|_| Stage::Kill));
    stages.push(Stage::Steady);

    let binary = clusters.launcher.binary()?;
    let mut report = Report { text: String::new(), verdict: Verdict::Complete };
    for stage in stages {
        let owner = &mut servers[repeat(|| listeners.owner())?];
        let measured = thread::scope(|scope| {
            let running = scope.spawn(|| load.finish(time + WAIT_LIMIT));
            thread::sleep(time.mul_f64(FAULT_SHARE));
            match stage {
                Stage::Connecting | Stage::Steady => {}
                Stage::HandOver => hand_over(binary, owner)?,
                Stage::Kill => owner.signal(Signal::KILL)?,
            }
            running.join().expect("the load does not panic")
        })?;
        add_run(&mut report, stage, &measured, load.traffic());
        if stage == Stage::Kill {
            owner.restart()?;
            wait_until_whole(&servers)?;
        }
    }

    add_findings(&mut report, binary, &servers[0])?;
    Ok(report)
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
    user: ScramUser,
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

    fn dial(&self) -> Result<Socket, BenchError> {
        let begin = Instant::now();
        let mut backoff = BACKOFF_MIN;
        loop {
            thread::sleep(backoff);
            match self.dial_once() {
                Err(_) if begin.elapsed() < LIMIT => backoff = (backoff * 2).min(BACKOFF_MAX),
                outcome => return outcome,
            }
        }
    }

    fn dial_once(&self) -> Result<Socket, BenchError> {
        let owner = self.owner()?;
        let Some(address) = self.secure.get(owner) else { return Socket::connect(&self.plaintext[owner]) };
        let mut socket = Socket::connect_encrypted(address)?;
        self.user.authenticate(&mut socket)?;
        Ok(socket)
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
         {} lost connections   {} silent members   errors: {}",
        measured.tally.requests() as f64 / measured.time.as_secs_f64(),
        seen.commits.latency_ms(99.0),
        seen.records.latency_ms(100.0),
        seen.longest_silence.as_secs_f64() * 1e3,
        seen.lost_connections,
        crowd.silent_count(),
        if named.is_empty() { "none".to_owned() } else { named.join(", ") },
    );
    progress(stage.name(), &figures);
    line(&mut report.text, stage.name(), &figures);

    let has_not_recovered = stage == Stage::Steady && (crowd.silent_count() > 0 || !errors.is_empty());
    if has_not_recovered || errors.keys().any(|code| !code.is_retriable()) {
        report.verdict = Verdict::ServerErrors;
    }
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
