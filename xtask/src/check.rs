//! `cargo xtask check`: formats, lints and tests what a change touches, and names the suites that it needs.
//!
//! It leaves the crates that only depend on a changed one to the gate, because they take minutes to build.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use clap::Args;

use crate::process::{self, TaskError};
use crate::steps::Steps;
use crate::suites::Suites;
use crate::workspace::Workspace;

/// The ends of the names of the files that `.ci/lint.sh` checks.
const SCRIPT_SUFFIXES: [&str; 9] = [".py", ".js", ".mjs", ".cjs", ".ts", ".go", ".java", ".sh", ".ci/run"];
/// A change of one of these files affects every crate.
const WORKSPACE_FILES: [&str; 5] =
    ["Cargo.toml", "Cargo.lock", "clippy.toml", "rustfmt.toml", ".cargo/config.toml"];

/// The flags of `cargo xtask check`.
#[derive(Args)]
pub(crate) struct Options {
    /// The commit to compare the working tree with, such as main
    #[arg(long, value_name = "COMMIT", default_value = "HEAD")]
    since: String,
    /// Only name the crates and suites
    #[arg(long)]
    dry_run: bool,
}

/// Runs all checks even if one fails, so that one run shows every failure.
pub(crate) fn run(options: &Options) -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    let suites = Suites::read(&workspace.root)?;
    let files = changed_files(&workspace, &options.since)?;
    if files.is_empty() {
        println!("nothing has changed since {}; name an earlier commit with --since", options.since);
        return Ok(());
    }

    let packages = touched_packages(&workspace, &files)?;
    let mut steps = Steps::default();
    if !options.dry_run {
        for (name, mut command) in commands(&workspace, &files, &packages) {
            steps.attempt(name, || process::run(&mut command));
        }
        steps.print();
    }

    if !packages.is_empty() {
        println!("\nthe change touches: {}", Vec::from_iter(packages).join(" "));
    }
    let needed = suites.called_for(&files);
    let names: Vec<&str> = needed.iter().map(|suite| suite.name.as_str()).collect();
    if names.is_empty() {
        println!("beside the gate, the change needs no suite");
    } else {
        println!("beside the gate, the change needs: cargo xtask test {}", names.join(" "));
    }
    println!("with the gate, the budget is {} minutes", suites.minutes_with_gate(&needed)?);
    steps.verdict()
}

/// The steps with their names. The tests come early, because a person waits for them.
fn commands(
    workspace: &Workspace,
    files: &[String],
    packages: &BTreeSet<&str>,
) -> Vec<(&'static str, Command)> {
    let cargo_for_packages = |subcommand: &str, flags: &[&str]| {
        let mut cargo = workspace.cargo();
        cargo.arg(subcommand);
        cargo.args(packages.iter().map(|package| format!("--package={package}")));
        cargo.args(flags);
        cargo
    };

    let mut commands = Vec::new();
    if !packages.is_empty() {
        commands.push(("format", cargo_for_packages("fmt", &[])));
        commands.push(("tests", cargo_for_packages("test", &["--no-fail-fast"])));
        commands.push(("clippy", cargo_for_packages("clippy", &["--all-targets", "--", "-D", "warnings"])));
    }
    if files.iter().any(|file| SCRIPT_SUFFIXES.iter().any(|suffix| file.ends_with(suffix))) {
        let mut lint = Command::new("bash");
        lint.arg(workspace.root.join(".ci/lint.sh"));
        commands.push(("lints of scripts", lint));
    }
    if !packages.contains("xtask") {
        let mut structure = workspace.cargo();
        structure.args(["test", "--quiet", "--package=xtask"]);
        commands.push(("links and structure", structure));
    }
    commands
}

/// The files that differ from a commit, new and deleted ones included.
fn changed_files(workspace: &Workspace, since: &str) -> Result<Vec<String>, TaskError> {
    let diff = ["diff", "-z", "--name-only", "--no-renames", "--end-of-options", since, "--"];
    let mut files = git_paths(workspace, &diff)?;
    files.extend(git_paths(workspace, &["ls-files", "-z", "--others", "--exclude-standard"])?);
    Ok(files)
}

fn git_paths(workspace: &Workspace, arguments: &[&str]) -> Result<Vec<String>, TaskError> {
    let output = process::output(Command::new("git").current_dir(&workspace.root).args(arguments))?;
    Ok(output.split_terminator('\0').map(str::to_owned).collect())
}

/// The packages that contain one of the files, or read it.
fn touched_packages<'a>(workspace: &'a Workspace, files: &[String]) -> Result<BTreeSet<&'a str>, TaskError> {
    if files.iter().any(|file| WORKSPACE_FILES.contains(&file.as_str())) {
        return Ok(workspace.packages.iter().map(|package| package.name.as_str()).collect());
    }

    let mut packages = BTreeSet::new();
    let mut mentions = BTreeSet::new();
    for file in files {
        packages.extend(workspace.package_with(file));
        mentions.extend(mentions_in_sources(file));
    }

    // Tests read pages of the book, scenarios and fixtures outside their package.
    for source in git_paths(workspace, &["ls-files", "-z", "crates/*.rs"])? {
        let path = workspace.root.join(&source);
        // Git also lists a file whose deletion is not staged.
        if !path.exists() {
            continue;
        }
        let text = fs::read_to_string(&path).map_err(TaskError::file(&path))?;
        if mentions.iter().any(|mention| text.contains(mention)) {
            packages.extend(workspace.package_with(&source));
        }
    }
    Ok(packages)
}

/// The ways in which the source of a test may name a file outside its package.
fn mentions_in_sources(file: &str) -> Vec<String> {
    let parts: Vec<&str> = file.split('/').collect();
    match parts[..] {
        // Tests read whole folders of fixtures.
        ["tests", "scenarios" | "transactions", ..] => vec!["../tests/scenario_files.rs".to_owned()],
        ["tests", folder, ..] => vec![format!("../tests/{folder}")],
        ["fuzz", ..] => vec!["\"fuzz".to_owned()],
        ["crates", _, package, "tests", "fixtures", ..] => vec![format!("{package}/tests/fixtures")],
        // The fuzzers include source files of other packages with `#[path]`.
        ["crates", ..] => vec![file.replacen("crates", "..", 1)],
        // The tests of generated pages join the name of each page to the folder.
        ["docs", ..] => vec![format!("../{file}"), "../docs\"".to_owned()],
        _ => vec![format!("../{file}")],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_touches_its_own_package_or_those_that_read_it() {
        let workspace = Workspace::find().unwrap();
        let touched = |file: &str| Vec::from_iter(touched_packages(&workspace, &[file.to_owned()]).unwrap());

        assert_eq!(touched("crates/tools/doctor/src/rules/new.rs"), ["milepost-doctor"]);
        assert_eq!(touched("crates/broker/engine-shared/src/lib.rs"), ["milepost-engine-shared"]);
        assert!(touched("tests/scenarios/new.txt").contains(&"milepost-groups"));
        assert!(touched("fuzz/corpus/decode_request/new").contains(&"milepost-fuzzing"));
        assert!(touched("crates/cli/src/json_input.rs").contains(&"milepost-fuzzing"));
        assert!(touched("docs/compatibility.md").contains(&"milepost-node-tests"));
        assert!(touched("docs/cli/doctor.md").contains(&"milepost-systems"));
        assert!(touched("interop/stories/test_live.py").is_empty());
        assert_eq!(touched("Cargo.lock").len(), workspace.packages.len());
    }
}
