//! The program `bench`: loads a server as many clients would and prints rates and latencies, compares
//! milepost with Kafka, or measures only the disk.
//!
//! It uses the wire protocol alone, so that one command measures milepost and Kafka alike. It must never
//! depend on the crates of the server, except to measure a store or a history alone or to prepare a store,
//! and reports when it is itself the limit.

mod client;
mod cluster;
mod commits;
mod compare;
mod disk;
mod error;
mod fragments;
mod generator;
mod history;
mod limited;
mod load;
mod paced;
mod produce;
mod report;
mod schedule;
mod scram;
mod tally;
mod tls;
mod usage;

use std::io::Write;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::compare::clusters::{consumers, failover, speed};
use crate::error::BenchError;
use crate::report::Verdict;

/// Exit code if something could not be measured.
const FAILED: u8 = 1;
/// Exit code if the server answered some requests with an error. The figures are printed all the same.
const SERVER_ERRORS: u8 = 3;

/// Measure a Kafka-compatible server over real connections
///
/// Exit codes: 0 success; 1 the measurement failed; 2 invalid flags; 3 success, but the server answered some
/// requests with an error.
#[derive(Debug, Parser)]
#[command(name = "bench", version, propagate_version = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Commit offsets over many connections, each with its own groups
    Commits(commits::Commits),
    /// Produce batches as fast as the server accepts them
    Produce(produce::Produce),
    /// Measure how long the disk takes to write and sync a file
    Disk(disk::Disk),
    /// Run the same workloads on milepost and on real Kafka brokers, which it starts and stops
    Compare(compare::Compare),
    /// Run the command line of milepost and kafka-consumer-groups against a real Kafka broker
    Tools(compare::tools::Tools),
    /// Run a real Kafka broker with 300 busy groups and 30 incidents, and print its addresses
    BusyCluster(compare::busy::Busy),
    /// Count the instructions of a commit with callgrind, and compare two builds
    Instructions(compare::instructions::Instructions),
    /// Measure how long groups wait when one of three servers ends
    Failover(failover::Failover),
    /// Run the requests of 10,000 consumers on a cluster of three servers, through hand-overs and kills
    Consumers(consumers::Consumers),
    /// Measure a cluster of three servers beside its store alone
    Store(speed::Speed),
    /// Give a store millions of extents, for measurements on a large store
    FragmentStore(fragments::Fragments),
    /// Measure the size of a history, and the cost of recording it
    #[command(subcommand)]
    History(history::History),
    /// Run the bare server of `compare`
    #[command(hide = true)]
    Bare(compare::bare::Bare),
}

fn main() -> ExitCode {
    let result = match &Arguments::parse().command {
        Command::Commits(commits) => commits::run(commits),
        Command::Produce(produce) => produce::run(produce),
        Command::Disk(disk) => disk::run(disk),
        Command::Compare(compare) => compare::run(compare),
        Command::Tools(flags) => compare::tools::run(flags),
        Command::BusyCluster(flags) => compare::busy::run(flags),
        Command::Instructions(flags) => compare::instructions::run(flags),
        Command::Failover(flags) => failover::run(flags),
        Command::Consumers(flags) => consumers::run(flags),
        Command::FragmentStore(flags) => fragments::run(flags),
        Command::History(flags) => history::run(flags),
        Command::Bare(flags) => compare::bare::run(flags),
        Command::Store(flags) => speed::run(flags),
    };
    match result.and_then(|report| {
        let mut out = std::io::stdout().lock();
        out.write_all(report.text.as_bytes()).and_then(|()| out.flush()).map_err(BenchError::Print)?;
        Ok(report.verdict)
    }) {
        Ok(Verdict::Complete) => ExitCode::SUCCESS,
        Ok(Verdict::ServerErrors) => ExitCode::from(SERVER_ERRORS),
        Ok(Verdict::Incomplete) => ExitCode::from(FAILED),
        Err(error) => {
            // If standard error is closed as well, nobody reads the message.
            let _written = writeln!(std::io::stderr(), "bench: {error}");
            ExitCode::from(FAILED)
        }
    }
}
