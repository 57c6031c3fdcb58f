//! `bench compare`: runs the same workloads on milepost and on real Kafka brokers, in turn.
//!
//! Each workload gets new servers with empty folders. In each round every server is measured once, and a
//! ratio compares the figures of one round, so that a machine whose speed changes affects both sides.

pub(crate) mod bare;
pub(crate) mod busy;
pub(crate) mod clusters;
pub(crate) mod instructions;
mod large;
mod launch;
mod members;
mod page;
mod sample;
mod server;
pub(crate) mod tools;
mod workloads;

use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use milepost_measure::{Document, Entry, Outcome, Sample, Subject as _, SubjectFigures, is_steady};

use crate::compare::launch::{Launcher, Subject};
use crate::compare::server::Server;
use crate::compare::workloads::{Measure, Rounds, Scale, Workload};
use crate::disk;
use crate::error::BenchError;
use crate::load::allow_many_connections;
use crate::report::{Report, Verdict};

/// How long the disk is measured before each workload.
const DISK_TIME: Duration = Duration::from_secs(1);
/// Bytes of each write to the disk.
const DISK_BYTES: u64 = 4096;
/// How long each rate is measured while Kafka warms up.
const JVM_WARM_UP_SLICE: Duration = Duration::from_secs(2);

/// The flags of `compare`.
#[derive(Debug, clap::Args)]
pub(crate) struct Compare {
    /// Workloads to run, separated by commas [default: all]
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(workloads::ALL.iter().map(|workload| workload.name)))]
    only: Vec<String>,
    /// Servers to measure, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Subject::Milepost, Subject::Kafka, Subject::KafkaFlushing])]
    servers: Vec<Subject>,
    /// How often each server is measured
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Most seconds that each server warms up. Kafka stops when its rate is steady, the others after a few
    /// seconds
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(0..=3600))]
    warm_up_seconds: u64,
    /// Share of the groups, members and records of workloads that have a fixed number of them; 0.01 for a
    /// quick try
    #[arg(long, default_value_t = 1.0, value_parser = scale)]
    scale: f64,
    /// Binary of milepost [default: builds the release binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Binary of another build of milepost, for the server `other-build`
    #[arg(long, value_name = "FILE")]
    other_binary: Option<PathBuf>,
    /// Network threads of the server `threaded`
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=64))]
    network_threads: u32,
    /// Folder for the servers' data, which is removed afterwards [default: the folder of this program]
    #[arg(long, value_name = "DIR")]
    folder: Option<PathBuf>,
    /// Format of the output
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

/// The format of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    /// Markdown tables
    Table,
    /// One JSON document
    Json,
}

impl Format {
    fn render(self, document: &Document<impl milepost_measure::Subject>) -> String {
        match self {
            Self::Table => document.to_tables(),
            Self::Json => document.to_json(),
        }
    }
}

fn scale(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(scale) if scale > 0.0 && scale <= 1.0 => Ok(scale),
        _ => Err("expected a number above 0 and up to 1".to_owned()),
    }
}

/// Measures and reports. A workload that fails is reported, and the others still run.
pub(crate) fn run(compare: &Compare) -> Result<Report, BenchError> {
    allow_many_connections();
    let folder = server::absolute_folder(compare.folder.as_deref())?;
    let launcher = Launcher::new(compare.binary.clone(), compare.other_binary.clone(), folder.clone())
        .with_network_threads(compare.network_threads);
    let is_chosen = |workload: &&Workload| {
        compare.only.is_empty() || compare.only.iter().any(|name| name == workload.name)
    };
    let mut entries = Vec::new();
    for workload in workloads::ALL.iter().filter(is_chosen) {
        let outcome = match measure(compare, workload, &launcher, &folder) {
            Ok(outcome) => outcome,
            Err(error) => {
                progress(workload.name, &error.to_string());
                Outcome::Failed { error: error.to_string() }
            }
        };
        entries.push(Entry::new(workload.name, workload.description, outcome));
    }
    let document = Document {
        rounds: compare.rounds,
        seconds: compare.seconds,
        scale: compare.scale,
        workloads: entries,
    };
    let text = compare.format.render(&document);
    let verdict = if document.has_failures() { Verdict::Incomplete } else { Verdict::Complete };
    Ok(Report { text, verdict })
}

/// A server with a workload that was prepared on it.
struct Contestant {
    subject: Subject,
    // Before the server, so that its connections close first.
    workload: Box<dyn Measure>,
    server: Server,
    is_steady: bool,
    samples: Vec<Sample>,
}

fn measure(
    compare: &Compare,
    workload: &Workload,
    launcher: &Launcher,
    folder: &std::path::Path,
) -> Result<Outcome<Subject>, BenchError> {
    let mut contestants = Vec::new();
    for subject in &compare.servers {
        progress(workload.name, &format!("starting {}", subject.name()));
        let server = Server::start(launcher, *subject, workload.protocol, workload.settings)?;
        if *subject == Subject::Large {
            large::fill(&server, Scale(compare.scale))?;
        }
        let prepared = (workload.prepare)(&server, Scale(compare.scale))?;
        let samples = Vec::new();
        contestants.push(Contestant {
            subject: *subject,
            workload: prepared,
            server,
            is_steady: true,
            samples,
        });
    }
    if workload.rounds == Rounds::Warm {
        for contestant in &mut contestants {
            progress(workload.name, &format!("warming up {}", contestant.subject.name()));
            contestant.warm_up(Duration::from_secs(compare.warm_up_seconds))?;
        }
    }
    let disk = disk::measure(folder, DISK_BYTES, DISK_TIME)?;
    let rounds = if workload.rounds == Rounds::Once { 1 } else { compare.rounds as usize };
    let count = contestants.len();
    for round in 0..rounds {
        progress(workload.name, &format!("round {} of {rounds}", round + 1));
        // Another server begins each round, so that none always runs in the wake of the same one.
        for turn in 0..count {
            contestants[(round + turn) % count].measure(compare, workload)?;
        }
    }
    let servers = contestants.into_iter();
    let servers = servers.map(|server| {
        (server.subject, SubjectFigures::from_samples(&server.samples, server.is_steady), server.samples)
    });
    Ok(Outcome::measured(servers, &disk))
}

impl Contestant {
    /// Measures one round, and reports the steps that took too long in it.
    fn measure(&mut self, compare: &Compare, workload: &Workload) -> Result<(), BenchError> {
        // Otherwise the system could write the unsynced records of one server during the round of another.
        rustix::fs::sync();

        let earlier_steps = self.server.long_steps().len();
        let mut measure =
            |server: &mut Server| self.workload.measure(server, Duration::from_secs(compare.seconds));
        // A restart would end the connection that deletes the topic.
        self.samples.push(match (self.subject, workload.rounds) {
            (Subject::Large, Rounds::Warm) => {
                large::while_deleting(&mut self.server, Scale(compare.scale), measure)?
            }
            _ => measure(&mut self.server)?,
        });
        for step in self.server.long_steps().iter().skip(earlier_steps) {
            progress(workload.name, &format!("{}: {step}", self.subject.name()));
        }
        Ok(())
    }

    /// Runs the workload until it no longer gets faster.
    fn warm_up(&mut self, longest: Duration) -> Result<(), BenchError> {
        // Only a JVM still gets faster after its caches are filled.
        let is_jvm = matches!(self.subject, Subject::Kafka | Subject::KafkaFlushing);
        let slice = if is_jvm { JVM_WARM_UP_SLICE } else { self.workload.warm_up_time() };
        let begin = Instant::now();
        let mut speeds = Vec::new();
        while !is_steady(&speeds) {
            if begin.elapsed() >= longest {
                self.is_steady = false;
                break;
            }
            speeds.push(self.workload.measure(&mut self.server, slice)?.speed());
            if !is_jvm {
                break;
            }
        }
        Ok(())
    }
}

/// Reports on standard error what happens, because a comparison takes minutes.
fn progress(name: &str, what: &str) {
    // The comparison goes on if nobody reads this.
    let _written = writeln!(std::io::stderr(), "{name}: {what}");
}
