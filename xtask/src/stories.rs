//! Runs the stories, the end-to-end tests with real clients: pytest runs `interop/stories/*.py` against the release binary, or
//! against a real Kafka broker to verify that Kafka behaves in the same way.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, ValueEnum};

use crate::interop::Kit;
use crate::process::{self, TaskError};
use crate::workspace::Workspace;

/// How many cycles the long stories run.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Tier {
    /// Fewer cycles, for continuous integration.
    Ci,
    /// All cycles.
    Full,
}

impl Tier {
    /// The value of `--tier` and of the environment variable `TEST_TIER`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ci => "ci",
            Self::Full => "full",
        }
    }
}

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
    /// How many cycles the long stories run.
    pub(crate) tier: Tier,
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
    /// How many cycles the long stories run: all of them, or fewer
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

/// How many stories passed, failed and were skipped.
pub(crate) struct Counts {
    passed: usize,
    failed: usize,
    skipped: usize,
}

impl Counts {
    /// An error if a story failed, or if none ran at all.
    pub(crate) fn verdict(&self) -> Result<(), TaskError> {
        if self.failed > 0 {
            return Err(TaskError::Unexpected(format!("{} stories failed", self.failed)));
        }
        if process::in_ci() && self.passed == 0 {
            return Err(TaskError::Unexpected("no story ran".to_owned()));
        }
        Ok(())
    }

    /// Reads the file that `interop/conftest.py` writes.
    fn read(path: &Path) -> Result<Self, TaskError> {
        let text = fs::read_to_string(path).map_err(TaskError::file(path))?;
        let value: serde_json::Value = serde_json::from_str(&text)
            .map_err(|error| TaskError::Unexpected(format!("{}: {error}", path.display())))?;
        let count = |key: &str| {
            value[key]
                .as_u64()
                .and_then(|count| usize::try_from(count).ok())
                .ok_or_else(|| TaskError::Unexpected(format!("{}: no count of {key}", path.display())))
        };
        Ok(Self { passed: count("passed")?, failed: count("failed")?, skipped: count("skipped")? })
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}

/// `cargo xtask stories`.
pub(crate) fn run_alone(options: &Options) -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    let kit = Kit::set_up(&workspace)?;
    let binary = build_binary(&workspace, options.profile)?;
    let request = Request {
        tier: options.tier,
        binary: &binary,
        against: options.against,
        pytest_arguments: &options.pytest_arguments,
    };
    let counts = run(&workspace, &kit, &request)?;
    println!("\n{counts}");
    counts.verdict()
}

/// Builds the binary that the stories run.
pub(crate) fn build_binary(workspace: &Workspace, profile: Profile) -> Result<PathBuf, TaskError> {
    let mut build = workspace.cargo();
    build.args(["build", "--package", "milepost-cli"]);
    match profile {
        Profile::Dev => {
            process::run(&mut build)?;
            tested_binary(workspace)
        }
        Profile::Release => {
            process::run(build.arg("--release"))?;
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
    let folder = workspace.root.join("interop");
    let Some(python) = &kit.python else {
        return Ok(Counts { passed: 0, failed: 0, skipped: story_files(&folder.join("stories"))? });
    };
    let counts_file = workspace.interop_cache().join("counts.json");
    remove(&counts_file)?;
    let mut command = Command::new(python);
    command.current_dir(&folder).args(["-m", "pytest", "stories"]).arg("--counts").arg(&counts_file);
    command.arg("--tier").arg(request.tier.name()).arg("--cli").arg(request.binary);
    let this_program = &workspace.this_program;
    command.arg("--packager").arg(this_program);
    match request.against {
        Server::Milepost => {
            command.arg("--milepost").arg(request.binary);
            // A Kafka broker runs wherever Kafka's tools run.
            if kit.tools_class_path.is_some() {
                command.arg("--kafka-beside").arg(this_program);
            }
        }
        Server::Kafka => {
            command.arg("--kafka").arg(this_program);
        }
    }
    for (option, class_path) in [
        ("--java-class-path", &kit.java_class_path),
        ("--old-java-class-path", &kit.old_java_class_path),
        ("--tools-class-path", &kit.tools_class_path),
    ] {
        if let Some(class_path) = class_path {
            command.arg(option).arg(class_path);
        }
    }
    for (option, folder) in [("--javascript", &kit.javascript), ("--go", &kit.go), ("--rust", &kit.rust)] {
        if let Some(folder) = folder {
            command.arg(option).arg(folder);
        }
    }
    // The Rust tests have installed it, if this machine can run it.
    let store_server = workspace.interop_cache().join("versitygw/versitygw");
    if store_server.exists() {
        command.arg("--store-server").arg(store_server);
    }
    // The Rust tests have built it.
    let bench = workspace.target.join("debug/bench");
    if bench.exists() {
        command.arg("--bench").arg(bench);
    }
    // A partial run, or one against another server, gives no results for the tables of clients.
    if matches!(request.against, Server::Milepost) && request.pytest_arguments.is_empty() {
        let results = workspace.story_results();
        remove(&results)?;
        command.arg("--results").arg(results);
    }
    command.args(request.pytest_arguments);
    check_complete(process::run(&mut command))?;
    Counts::read(&counts_file)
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

fn story_files(folder: &Path) -> Result<usize, TaskError> {
    let entries = fs::read_dir(folder).map_err(TaskError::file(folder))?;
    let names = entries.flatten().map(|entry| entry.file_name());
    Ok(names.filter(|name| name.to_string_lossy().starts_with("test_")).count())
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
