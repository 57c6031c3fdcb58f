//! Runs the stories, the end-to-end tests with real clients: pytest runs `interop/stories/*.py` against a binary of milepost, or
//! against a real Kafka broker to verify that Kafka behaves in the same way.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, ValueEnum};

use crate::counts::{Counts, Skips};
use crate::interop::Kit;
use crate::prerequisites;
use crate::process::{self, TaskError};
use crate::tier::{Part, Tier};
use crate::workspace::Workspace;

/// How the binary is built that the stories run.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Profile {
    /// As users build it
    Release,
    /// As the Rust tests build it: quicker, and with checks for overflow
    Dev,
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
    /// Which stories run, and with how many cycles.
    pub(crate) tier: Tier,
    /// Whether those of the default tier are left out.
    pub(crate) part: Part,
    /// The binary of milepost. Some stories use its command line as a client, whichever server is under test.
    pub(crate) binary: &'a Path,
    /// The server under test.
    pub(crate) against: Server,
    /// Further arguments of pytest.
    pub(crate) pytest_arguments: &'a [String],
}

/// The flags of `cargo xtask stories`.
#[derive(Args)]
pub(crate) struct Options {
    /// Which stories run, and with how many cycles
    #[arg(long, value_enum, default_value_t = Tier::Full)]
    tier: Tier,
    /// The server under test; every story not marked `own_binary` must pass against Kafka too
    #[arg(long, value_enum, default_value_t = Server::Milepost)]
    against: Server,
    /// How to build the binary of milepost
    #[arg(long, value_enum, default_value_t = Profile::Release)]
    profile: Profile,
    /// Arguments for pytest after `--`, such as `-k zombie`
    #[arg(last = true)]
    pytest_arguments: Vec<String>,
}

/// `cargo xtask stories`. It allows skips, because the chosen stories may need only some of the tools.
pub(crate) fn run_alone(options: &Options) -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    prerequisites::check(options.tier, Skips::Allowed)?;
    let kit = Kit::set_up(&workspace, options.tier)?;
    let binary = build_binary(&workspace, options.profile)?;
    let request = Request {
        tier: options.tier,
        part: Part::Whole,
        binary: &binary,
        against: options.against,
        pytest_arguments: &options.pytest_arguments,
    };
    let counts = run(&workspace, &kit, &request)?;
    println!("\n{counts}");
    counts.verdict(Skips::Allowed)
}

/// Builds the binary that the stories run.
pub(crate) fn build_binary(workspace: &Workspace, profile: Profile) -> Result<PathBuf, TaskError> {
    let mut build = workspace.cargo();
    match profile {
        Profile::Dev => {
            // These are the packages and features of `cargo run` and `cargo test`.
            process::run(build.args(["build", "--bin", "milepost"]))?;
            tested_binary(workspace)
        }
        Profile::Release => {
            process::run(build.args(["build", "--release", "--package", "milepost-cli"]))?;
            Ok(workspace.target.join("release/milepost"))
        }
    }
}

/// The binary that `cargo test` has built for the tests of the command line.
pub(crate) fn tested_binary(workspace: &Workspace) -> Result<PathBuf, TaskError> {
    let binary = workspace.target.join("debug/milepost");
    fs::metadata(&binary).map_err(TaskError::file(&binary))?;
    Ok(binary)
}

/// Runs the stories and counts the results. A failed story is not an error here; an error means that they could not run.
pub(crate) fn run(workspace: &Workspace, kit: &Kit, request: &Request<'_>) -> Result<Counts, TaskError> {
    let counts_file = workspace.interop_cache().join("counts.json");
    remove(&counts_file)?;
    let mut command = Command::new(&kit.python);
    command.current_dir(workspace.root.join("interop")).args(["-m", "pytest", "stories"]);
    // pytest would take the paths in the options for tests, and use the `pyproject.toml` above them.
    command.args(["--config-file", "pytest.ini"]);
    command.env("INTEROP_CACHE", workspace.interop_cache());
    command.arg("--counts").arg(&counts_file);
    command.arg("--tier").arg(request.tier.name()).arg("--cli").arg(request.binary);
    command.arg("--packager").arg(&workspace.this_program);
    match request.against {
        Server::Milepost => command.arg("--milepost").arg(request.binary),
        Server::Kafka => command.arg("--kafka").arg(&workspace.this_program),
    };
    for (option, value) in &kit.options {
        command.arg(option).arg(value);
    }
    // The Rust tests have built it.
    let bench = workspace.target.join("debug/bench");
    if bench.exists() {
        command.arg("--bench").arg(bench);
    }
    if request.part == Part::Slow {
        command.arg("--only-slow").arg("--earlier-results").arg(workspace.default_story_results());
    }
    // A run of chosen stories, or one against another server, gives no results for the tables of clients.
    if matches!(request.against, Server::Milepost) && request.pytest_arguments.is_empty() {
        let results = match request.tier {
            Tier::Default => workspace.default_story_results(),
            Tier::Ci | Tier::Full => workspace.story_results(),
        };
        remove(&results)?;
        command.arg("--results").arg(results);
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

fn remove(path: &Path) -> Result<(), TaskError> {
    if path.exists() { fs::remove_file(path).map_err(TaskError::file(path)) } else { Ok(()) }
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
