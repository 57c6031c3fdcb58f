//! `cargo xtask interfaces`: writes the record in `tests/interfaces` again, and demands steps in the
//! changelog for what it has lost since the last commit.

use std::collections::BTreeSet;
use std::process::Command;

use crate::counts::Skips;
use crate::prerequisites::{self, Need};
use crate::process::{self, TaskError};
use crate::python;
use crate::workspace::Workspace;

/// With this variable, the tests that compare the record write it first.
const UPDATE_VARIABLE: (&str, &str) = ("UPDATE_INTERFACES", "1");
const SEPARATOR: &str = " | ";

pub(crate) fn run() -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    write_record(&workspace)?;

    let lost = lost_facts(&uncommitted_changes(&workspace, "tests/interfaces")?);
    if lost.is_empty() {
        return Ok(());
    }
    println!("since the last commit, these were removed or changed:\n  {}", lost.join("\n  "));
    if uncommitted_changes(&workspace, "CHANGELOG.md")?.is_empty() {
        return Err(TaskError::Unexpected(
            "CHANGELOG.md is unchanged; add an upgrade step for each".to_owned(),
        ));
    }
    Ok(())
}

fn write_record(workspace: &Workspace) -> Result<(), TaskError> {
    prerequisites::check(&[Need::Prometheus], Skips::Allowed)?;
    process::run(workspace.cargo().envs([UPDATE_VARIABLE]).args([
        "test",
        "--package",
        "milepost-cli",
        "interface",
    ]))?;
    process::run(
        Command::new(python::set_up(workspace)?).current_dir(&workspace.root).envs([UPDATE_VARIABLE]).args([
            "-m",
            "pytest",
            "--noconftest",
            "interop/stories/test_alerts.py",
            "-k",
            "interface",
        ]),
    )
}

fn uncommitted_changes(workspace: &Workspace, path: &str) -> Result<String, TaskError> {
    let arguments = [
        "diff",
        "--no-color",
        "--no-ext-diff",
        "--no-prefix",
        "--no-renames",
        "--unified=0",
        "HEAD",
        "--",
        path,
    ];
    process::output(Command::new("git").current_dir(&workspace.root).args(arguments))
}

/// The subjects and facts that a diff of the record removes, each after the name of its file.
fn lost_facts(diff: &str) -> Vec<String> {
    let mut removed = BTreeSet::new();
    let mut added = BTreeSet::new();
    let mut file = "";
    for line in diff.lines() {
        if let Some(path) = line.strip_prefix("--- ") {
            file = path.trim_start_matches("tests/interfaces/");
        } else if let Some(line) = line.strip_prefix('-') {
            removed.extend(facts(file, line));
        } else if let Some(line) = line.strip_prefix('+') {
            added.extend(facts(file, line));
        }
    }
    removed.difference(&added).cloned().collect()
}

/// The subject of a line, and each of its facts after that subject.
fn facts(file: &str, line: &str) -> Vec<String> {
    let mut parts = line.split(SEPARATOR);
    let subject = format!("{file}: {}", parts.next().unwrap_or_default());
    let mut facts: Vec<String> = parts.map(|fact| format!("{subject}{SEPARATOR}{fact}")).collect();
    facts.push(subject);
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_or_a_change_is_a_loss_and_an_addition_is_none() {
        let diff = "--- tests/interfaces/a.txt\n+++ tests/interfaces/a.txt\n@@ -1,3 +1,3 @@\n\
                    -grown | x\n-changed | default 1\n-gone\n+grown | x | y\n+changed | default 2\n+new\n\
                    --- tests/interfaces/b.txt\n+++ tests/interfaces/b.txt\n@@ -0,0 +1 @@\n+gone\n";
        assert_eq!(lost_facts(diff), ["a.txt: changed | default 1", "a.txt: gone"]);
    }
}
