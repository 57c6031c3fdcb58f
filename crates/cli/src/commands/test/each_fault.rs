//! `milepost test --each-fault`: the sweep of `milepost-testing` for a command, or for a test of the
//! packages.
//!
//! The packages add `--until-eof`. For each run they get the usual ready line, and answer with a line of
//! JSON: null, or the text of the test's failure. The last line is the report. So the scenarios, their order
//! and the table exist only once.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use milepost_model::words::format_duration;
use milepost_ops::quote;
use milepost_testing::{Kind, Question, Report, Scenario, Server, Sweep};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::{Test, announce, as_child};
use crate::cluster_flags::Format;
use crate::failure::Failure;
use crate::{exit_code, output};

const HEADING: &str = "Sweep options";
/// A sweep that takes this long mentions `--jobs`.
const SLOW: Duration = Duration::from_secs(20);

#[derive(Debug, Args)]
#[command(next_help_heading = HEADING)]
pub(super) struct Flags {
    /// Run the consumer with this shell command, and also stop it and kill it
    ///
    /// With --consumer, milepost manages the consumer process, so the main COMMAND only has to produce the
    /// records. milepost starts the consumer once a topic exists, restarts it if it exits, and sends it
    /// SIGTERM when it has finished the records.
    #[arg(long, value_name = "SHELL_COMMAND", requires = "each_fault", hide_short_help = true)]
    consumer: Option<String>,
    /// Run only these scenarios, such as slow-record
    ///
    /// The variable MILEPOST_SCENARIO overrides --scenario. If you run only one scenario, milepost shows the
    /// output of your commands on standard error.
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "each_fault",
        hide_short_help = true
    )]
    scenario: Vec<Scenario>,
    /// Run these scenarios too, such as second-member
    ///
    /// --also adds optional faults to --each-fault. With `second-member`, a second copy of your consumer
    /// joins and leaves the group. With `gaps`, record offsets are not consecutive. `new-leader` restarts the
    /// server with a new leader epoch, and `truncated-log` simulates an unclean leader election.
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "each_fault",
        hide_short_help = true
    )]
    also: Vec<Scenario>,
    /// Number of runs at the same time [default: 1]
    ///
    /// The runs mostly wait, so 10 is fine on a small machine. They must share no files, ports or tables.
    #[arg(
        long,
        value_name = "COUNT",
        requires = "each_fault",
        conflicts_with = "until_eof",
        hide_short_help = true
    )]
    jobs: Option<std::num::NonZeroUsize>,
    /// Disturb and judge only this group
    #[arg(long, requires = "each_fault", hide_short_help = true)]
    group: Option<String>,
    /// Pass despite these findings, such as no_reports
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = kind, requires = "each_fault", hide_short_help = true)]
    allow: Vec<Kind>,
    /// Fail for these findings too, such as processed_twice
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = kind, requires = "each_fault", hide_short_help = true)]
    forbid: Vec<Kind>,
    /// Output format [default: text]
    #[arg(long, value_enum, requires = "each_fault", conflicts_with = "until_eof", hide_short_help = true)]
    format: Option<Format>,
    /// The shell command that starts the test of a package.
    #[arg(long, hide = true, requires = "each_fault")]
    repeat_with: Option<String>,
}

fn kind(name: &str) -> Result<Kind, serde_json::Error> {
    serde_json::from_value(name.into())
}

/// Prepares a command that runs in a process group of its own, so that a signal to the group also reaches
/// what the command has started.
fn in_own_group(program: &Path, command: &[OsString]) -> Command {
    let mut command = as_child(program, command);
    command.process_group(0);
    command
}

pub(super) fn run(test: &Test, program: &Path) -> Result<ExitCode, Failure> {
    if test.command.is_empty() && !test.until_eof {
        return Err(Failure::Usage("--each-fault has no test to run; add it after --".to_owned()));
    }
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, Arc::clone(&stop))
            .map_err(|error| Failure::Failed(format!("cannot handle signals: {error}")))?;
    }
    let flags = &test.sweep;
    let typed = || {
        let words = std::env::args_os().map(|word| quote::quoted(&word.to_string_lossy()));
        words.collect::<Vec<_>>().join(" ")
    };
    let question = Question {
        group: flags.group.clone(),
        wait_ms: 0,
        allow: flags.allow.clone(),
        forbid: flags.forbid.clone(),
    };
    let mut sweep = Sweep::new()
        .for_command_line()
        .options(test.options())
        .question(question)
        .scenarios(flags.scenario.iter().copied())
        .also(flags.also.iter().copied())
        .jobs(flags.jobs.map_or(1, Into::into))
        .repeat_with(&flags.repeat_with.clone().unwrap_or_else(typed))
        .stop_at(Arc::clone(&stop));
    if let Some(line) = &flags.consumer {
        let program = program.to_owned();
        let shell = ["sh", "-c", line].map(OsString::from);
        sweep = sweep.consumer(move || in_own_group(&program, &shell));
    }
    let result = if test.until_eof {
        sweep.run(|server| run_in_package(server, &stop))
    } else {
        sweep.run_command(|| in_own_group(program, &test.command))
    };
    if stop.load(Ordering::Relaxed) {
        return Ok(exit_code::stopped());
    }
    print(&result?, test)
}

/// Lets the test of a package do one run: prints the ready line of `server`, and reads the test's answer from
/// standard input.
fn run_in_package(server: &Server, stop: &AtomicBool) -> Result<(), Box<dyn std::error::Error>> {
    let mut line = String::new();
    let has_answered =
        announce(server, None).is_ok() && io::stdin().read_line(&mut line).is_ok_and(|count| count > 0);
    if !has_answered {
        stop.store(true, Ordering::Relaxed);
        return Err("the process of the test has ended".into());
    }

    match serde_json::from_str::<Option<String>>(&line)? {
        None => Ok(()),
        Some(failure) => Err(failure.into()),
    }
}

/// The last line of a slow sweep that `--jobs` would make quicker.
fn advice_about_jobs(report: &Report, test: &Test) -> Option<String> {
    let has_fixed_port = test.port != 0 || test.control_port != 0;
    let runs_with_fault = report.runs.iter().filter(|run| run.scenario != Scenario::NoFault).count();
    if test.sweep.jobs.is_some() || has_fixed_port || runs_with_fault < 2 {
        return None;
    }

    let duration = Duration::from_millis(report.runs.iter().map(|run| run.duration_ms).sum());
    if duration < SLOW {
        return None;
    }
    Some(format!(
        "The runs took {}, one after another. If they share no files, ports or tables, add --jobs 10.",
        format_duration(duration)
    ))
}

fn print(report: &Report, test: &Test) -> Result<ExitCode, Failure> {
    if test.until_eof {
        output::print_line(report)?;
    } else if test.sweep.format == Some(Format::Json) {
        output::print_json(report)?;
    } else {
        output::print(&format!("{}\n", crate::visible::visible_lines(&report.text)))?;
        if let Some(line) = advice_about_jobs(report, test) {
            output::print(&format!("\n{line}\n"))?;
        }
    }
    Ok(if report.passed { exit_code::SUCCESS } else { exit_code::verdict_failed() })
}
