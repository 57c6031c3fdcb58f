//! Developer commands, one module each: `test` runs the tests, `stories` only those with real clients, `clients-table`
//! compares their results with `docs/compatibility.md`, `kafka` starts a real Kafka broker on loopback, `pictures` draws the
//! pictures of the documentation, `faults` plays faults on real clusters, and `package` makes the packages for users.
//!
//! Each command runs other programs and reports the result. It must never hold logic that the product needs. Developers and
//! `.ci/run` call them; the stories call `kafka`.
#![expect(clippy::print_stdout, reason = "these commands report to the person who runs them")]

mod apis_table;
mod clients_table;
mod counts;
mod faults;
mod interop;
mod java;
mod javascript;
mod kafka;
mod package;
mod pictures;
mod prerequisites;
mod process;
mod programs;
mod python;
mod rust_tests;
mod steps;
mod stories;
mod test;
mod tier;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Developer commands of milepost", disable_version_flag = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the tests of a tier: the Rust tests, then the stories with real clients
    Test(test::Options),
    /// Run only the stories with real clients
    Stories(stories::Options),
    /// Play faults on real clusters under load, and check the history
    Faults(faults::Options),
    /// Compare the tables of clients and APIs in the documentation with the last full run of the stories
    ClientsTable(clients_table::Options),
    /// Start a real Kafka broker on loopback, in the foreground
    Kafka(kafka::Options),
    /// Draw the pictures of the documentation from real output of the command line
    Pictures(pictures::Options),
    /// Build the program, and make the packages with it for this platform
    Package(package::Options),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Test(options) => test::run(&options),
        Command::Stories(options) => stories::run_alone(&options),
        Command::Faults(options) => faults::run(&options),
        Command::ClientsTable(options) => clients_table::run(&options),
        Command::Kafka(options) => kafka::run(&options),
        Command::Pictures(options) => pictures::run(&options),
        Command::Package(options) => package::run(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error}");
            ExitCode::FAILURE
        }
    }
}
