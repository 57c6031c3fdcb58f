//! Builds and runs the Rust tests: with nextest where it is installed, because it runs several test programs at once, and
//! otherwise with `cargo test`. Every command names the whole workspace, so that all use the same features and the same build.

use std::process::Command;

use crate::counts::Counts;
use crate::process::{self, Stream, TaskError};
use crate::tier::Tier;
use crate::workspace::Workspace;

/// Builds the test programs, and with them the programs `milepost` and `bench`.
pub(crate) fn build(workspace: &Workspace) -> Result<(), TaskError> {
    process::run(workspace.cargo().args(["test", "--workspace", "--no-run"]))
}

/// Runs all tests that need no other server, and the examples of the documentation.
pub(crate) fn run(workspace: &Workspace, tier: Tier) -> Counts {
    let cargo = || {
        let mut cargo = workspace.cargo();
        cargo.env("TEST_TIER", tier.name()).env("TEST_STORES", "none");
        cargo
    };
    if !process::succeeds(workspace.cargo().args(["nextest", "--version"])) {
        return count(cargo().args(["test", "--workspace", "--no-fail-fast"]), Stream::Output);
    }
    let mut counts = count(cargo().args(["nextest", "run", "--workspace", "--color=never"]), Stream::Errors);
    // nextest does not run the examples.
    counts += count(cargo().args(["test", "--workspace", "--no-fail-fast", "--doc"]), Stream::Output);
    counts
}

/// Runs the tests on real stores. They share their servers, so nextest, with a process for each test, does not suit them.
pub(crate) fn run_on_stores(workspace: &Workspace) -> Counts {
    let mut cargo = workspace.cargo();
    count(cargo.env_remove("TEST_STORES").args(["test", "--workspace", "--test", "servers"]), Stream::Output)
}

fn count(command: &mut Command, summaries: Stream) -> Counts {
    let mut counts = Counts::default();
    if let Err(error) = process::watch(command, summaries, |line| counts += Counts::of_line(line)) {
        eprintln!("xtask: {error}");
        counts.note_failure();
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_add_up_and_a_crash_counts_as_a_failure() {
        let summaries = "echo 'test result: ok. 2 passed'; echo 'test result: ok. 3 passed'";
        let counted =
            |script: &str, stream| count(Command::new("sh").args(["-c", script]), stream).to_string();
        assert_eq!(counted(summaries, Stream::Output), "5 passed, 0 failed, 0 skipped");
        let crash = format!("({summaries}) >&2; exit 101");
        assert_eq!(counted(&crash, Stream::Errors), "5 passed, 1 failed, 0 skipped");
    }
}
