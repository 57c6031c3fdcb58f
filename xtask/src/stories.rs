//! Runs the stories, the end-to-end tests with real clients: pytest runs `interop/stories/*.py` against a
//! binary of milepost, or against a real Kafka broker to verify that Kafka behaves in the same way.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, ValueEnum};
use serde::Deserialize;

use crate::counts::{Counts, Skips};
use crate::interop::Kit;
use crate::process::{self, TaskError};
use crate::rust_tests::{self, Length};
use crate::suites::{Suite, Suites};
use crate::workspace::Workspace;
use crate::{clients_table, prerequisites};

/// How the binary is built that the stories run.
#[derive(Clone, Copy, Default, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Profile {
    /// As users build it
    Release,
    /// As the Rust tests build it: quicker, and with checks for overflow
    #[default]
    Dev,
}

impl Profile {
    /// Builds the programs that the stories run, and returns the binary of milepost.
    pub(crate) fn build(self, workspace: &Workspace) -> Result<PathBuf, TaskError> {
        match self {
            // Examples turn on the features of the tests, so cargo reuses the build of `cargo test`.
            Self::Dev => rust_tests::for_all_packages(workspace, &["build", "--bins", "--examples"])?,
            Self::Release => {
                process::run(workspace.cargo().args(["build", "--release", "--package", "milepost-cli"]))?;
            }
        }
        Ok(self.binary(workspace))
    }

    fn binary(self, workspace: &Workspace) -> PathBuf {
        match self {
            Self::Dev => workspace.target.join("debug/milepost"),
            Self::Release => workspace.target.join("release/milepost"),
        }
    }
}

/// The server under test.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Server {
    /// The binary of milepost
    Milepost,
    /// A real Kafka broker, started by `cargo xtask kafka`
    Kafka,
}

/// The exit code of pytest if it ran all tests and some failed.
const PYTEST_TESTS_FAILED: i32 = 1;

/// One run of the stories.
pub(crate) struct Request<'a> {
    /// The suite whose stories run; `None` for all stories.
    pub(crate) suite: Option<&'a Suite>,
    /// How many cycles they play.
    pub(crate) length: Length,
    /// The build of milepost. Some stories use its command line as a client, whichever server is under test.
    pub(crate) profile: Profile,
    /// The server under test.
    pub(crate) against: Server,
    /// Further arguments of pytest.
    pub(crate) pytest_arguments: &'a [String],
}

/// The flags of `cargo xtask stories`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run only stories of this suite or of `gate`, and set up only what they need
    #[arg(long)]
    suite: Option<String>,
    /// How many cycles the stories play
    #[arg(long, value_enum, default_value_t)]
    length: Length,
    /// The server under test; every story not marked `own_binary` must pass against Kafka too
    #[arg(long, value_enum, default_value_t = Server::Milepost)]
    against: Server,
    /// How to build the binary of milepost [default: as the suite does, or dev]
    #[arg(long, value_enum)]
    profile: Option<Profile>,
    /// Arguments for pytest after `--`, such as `-k zombie`
    #[arg(last = true)]
    pytest_arguments: Vec<String>,
}

/// `cargo xtask stories`. It allows skips, because the chosen stories may need only some of the tools.
pub(crate) fn run_alone(options: &Options) -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    let suites = Suites::read(&workspace.root)?;
    let suite = options.suite.as_deref().map(|name| suites.find(name)).transpose()?;
    let needs = suite.map_or_else(|| suites.all_needs(), |suite| suite.needs.clone());
    prerequisites::check(&needs, Skips::Allowed)?;
    let kit = Kit::set_up(&workspace, &needs)?;
    let profile = options.profile.or(suite.map(|suite| suite.profile)).unwrap_or_default();
    profile.build(&workspace)?;

    let request = Request {
        suite,
        length: options.length,
        profile,
        against: options.against,
        pytest_arguments: &options.pytest_arguments,
    };
    let counts = run(&workspace, &kit, &request)?;
    println!("\n{counts}");
    counts.verdict(Skips::Allowed)
}

/// Runs the stories and counts the results. A failed story is not an error here; an error means that they
/// could not run.
pub(crate) fn run(workspace: &Workspace, kit: &Kit, request: &Request<'_>) -> Result<Counts, TaskError> {
    // A run of chosen stories, or one against Kafka, must not replace the reports of a whole suite.
    let is_whole = matches!(request.against, Server::Milepost) && request.pytest_arguments.is_empty();
    let report_name = match request.suite {
        Some(suite) if is_whole => &suite.name,
        _ => "chosen",
    };
    let reports = workspace.reports().join(report_name);
    make_empty(&reports)?;
    let counts_file = reports.join("counts.json");

    let binary = request.profile.binary(workspace);
    let mut command = Command::new(&kit.python);
    command.current_dir(workspace.root.join("interop")).args(["-m", "pytest", "stories"]);
    // pytest would take the paths in the options for tests, and use the `pyproject.toml` above them.
    command.args(["--config-file", "pytest.ini"]);
    command.env("INTEROP_CACHE", workspace.interop_cache());
    command.arg("--counts").arg(&counts_file);
    command.arg("--junitxml").arg(reports.join("times.xml"));
    command.arg("--results").arg(reports.join(clients_table::RESULTS_FILE));
    request.length.pass_to(&mut command);
    command.arg("--cli").arg(&binary);
    command.arg("--packager").arg(&workspace.this_program);
    match request.against {
        Server::Milepost => command.arg("--milepost").arg(&binary),
        Server::Kafka => command.arg("--kafka").arg(&workspace.this_program),
    };
    for (option, value) in &kit.options {
        command.arg(option).arg(value);
    }
    // Only the development build has it.
    let bench = workspace.target.join("debug/bench");
    if bench.exists() {
        command.arg("--bench").arg(bench);
    }
    if let Some(suite) = request.suite {
        command.arg("--suite").arg(&suite.name);
        command.args(suite.workers.map(|workers| format!("--numprocesses={workers}")));
    }
    command.args(request.pytest_arguments);
    check_complete(process::run(&mut command))?;
    Counts::from_stories(&counts_file)
}

/// An error unless pytest ran all stories. After a crash, the counts cover only some of them.
fn check_complete(outcome: Result<(), TaskError>) -> Result<(), TaskError> {
    match outcome {
        Err(TaskError::Failed { status, .. }) if status.code() == Some(PYTEST_TESTS_FAILED) => Ok(()),
        other => other,
    }
}

fn make_empty(folder: &Path) -> Result<(), TaskError> {
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(TaskError::file(folder))?;
    }
    fs::create_dir_all(folder).map_err(TaskError::file(folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_of_pytest_is_an_error_but_failed_stories_are_counted() {
        let exits = ["exit 0", "exit 1", "exit 3", "kill -9 $$"];
        let outcomes = exits.map(|exit| check_complete(process::run(Command::new("sh").args(["-c", exit]))));
        assert_eq!(outcomes.map(|outcome| outcome.is_ok()), [true, true, false, false]);
    }
}
