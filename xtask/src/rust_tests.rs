//! Builds and runs the Rust tests: with nextest where it is installed, because it runs several test programs at once, and
//! otherwise with `cargo test`. Every command names the whole workspace, so that all use the same features and the same build.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::counts::Counts;
use crate::process::{self, TaskError};
use crate::tier::Tier;
use crate::workspace::Workspace;

/// Tests that have run. Their output waits in a file, so that it does not mix with that of the stories.
pub(crate) struct Ran {
    log: PathBuf,
    errors: Vec<TaskError>,
}

/// Builds the test programs, and with them the programs `milepost` and `bench`.
pub(crate) fn build(workspace: &Workspace) -> Result<(), TaskError> {
    process::run(workspace.cargo().args(["test", "--workspace", "--no-run"]))
}

/// Runs all tests that need no other server, and the examples of the documentation.
pub(crate) fn run(workspace: &Workspace, tier: Tier) -> Result<Ran, TaskError> {
    let cargo = |arguments: &[&str]| {
        let mut cargo = workspace.cargo();
        cargo.env("TEST_TIER", tier.name()).env("TEST_STORES", "none").args(arguments);
        cargo
    };
    let commands = if process::succeeds(&mut cargo(&["nextest", "--version"])) {
        // nextest does not run the examples.
        vec![
            cargo(&["nextest", "run", "--workspace", "--color=never"]),
            cargo(&["test", "--workspace", "--no-fail-fast", "--doc"]),
        ]
    } else {
        vec![cargo(&["test", "--workspace", "--no-fail-fast"])]
    };
    Ran::of(commands, workspace.target.join("rust-tests.log"))
}

/// Runs the tests on real stores. They share their servers, so nextest, with a process for each test, does not suit them.
pub(crate) fn run_on_stores(workspace: &Workspace) -> Result<Ran, TaskError> {
    let mut cargo = workspace.cargo();
    cargo.env_remove("TEST_STORES").args(["test", "--workspace", "--test", "servers"]);
    Ran::of(vec![cargo], workspace.target.join("store-tests.log"))
}

impl Ran {
    fn of(commands: Vec<Command>, log: PathBuf) -> Result<Self, TaskError> {
        println!("the Rust tests write to {}", log.display());
        fs::write(&log, "").map_err(TaskError::file(&log))?;
        let errors =
            commands.into_iter().filter_map(|mut one| process::run_into(&mut one, &log).err()).collect();
        Ok(Self { log, errors })
    }

    /// Prints the output of the tests, and counts their results.
    pub(crate) fn report(self) -> Result<Counts, TaskError> {
        let output = fs::read(&self.log).map_err(TaskError::file(&self.log))?;
        let mut counts = Counts::default();
        for line in String::from_utf8_lossy(&output).lines() {
            println!("{line}");
            counts += Counts::of_line(line);
        }
        for error in self.errors {
            eprintln!("xtask: {error}");
            counts.note_failure();
        }
        Ok(counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_add_up_and_a_crash_counts_as_a_failure() {
        let folder = tempfile::tempdir().unwrap();
        let counted = |scripts: &[&str]| {
            let shell = |script: &&str| {
                let mut shell = Command::new("sh");
                shell.args(["-c", script]);
                shell
            };
            let ran = Ran::of(scripts.iter().map(shell).collect(), folder.path().join("log"));
            ran.unwrap().report().unwrap().to_string()
        };
        let (two, three) = ("echo 'test result: ok. 2 passed'", "echo 'test result: ok. 3 passed' >&2");
        assert_eq!(counted(&[two, three]), "5 passed, 0 failed, 0 skipped");
        assert_eq!(counted(&["exit 101", two]), "2 passed, 1 failed, 0 skipped");
    }
}
