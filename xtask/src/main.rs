//! Developer commands, one module each. `cargo xtask --help` lists them.
//!
//! Each command runs other programs and reports the result. It must never hold logic that the product needs.
//! Developers and `.ci/run` call them; the stories call `kafka`.
#![expect(clippy::print_stdout, reason = "these commands report to the person who runs them")]

mod check;
mod clients_table;
mod counts;
mod faults;
mod interfaces;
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
mod suites;
mod test;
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
    /// Format, lint and test what a change touches, and name the suites that it needs
    Check(check::Options),
    /// Run the tests of the gate, or named suites
    Test(test::Options),
    /// Run only the stories with real clients
    Stories(stories::Options),
    /// Play faults on real clusters under load, and check the history
    Faults(faults::Options),
    /// Compare the table of clients in the documentation with the last run of the suite `clients`
    ClientsTable(clients_table::Options),
    /// Write the record of the program's interfaces again
    Interfaces,
    /// Start a real Kafka broker on loopback, in the foreground
    Kafka(kafka::Options),
    /// Draw the pictures of the documentation from real output of the command line
    Pictures(pictures::Options),
    /// Build the program, and make the packages with it for this platform
    Package(package::Options),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Check(options) => check::run(&options),
        Command::Test(options) => test::run(&options),
        Command::Stories(options) => stories::run_alone(&options),
        Command::Faults(options) => faults::run(&options),
        Command::ClientsTable(options) => clients_table::run(&options),
        Command::Interfaces => interfaces::run(),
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
