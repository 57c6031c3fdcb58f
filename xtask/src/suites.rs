//! Reads `interop/suites.toml`, which lists the gate and the suites. `interop/harness/suites.py` selects the
//! stories by the same file.

use std::fs;
use std::path::Path;

use serde::Deserialize;

use crate::prerequisites::Need;
use crate::process::TaskError;
use crate::stories::Profile;

/// The entry with the stories that every change must pass.
pub(crate) const GATE: &str = "gate";
/// The entry with the long trials, which no workflow runs.
const TRIALS: &str = "trials";
/// All stories rest on these files.
const HARNESS_PATHS: [&str; 4] =
    ["interop/conftest.py", "interop/harness", "interop/pytest.ini", "interop/requirements.txt"];

/// One entry of the file, which explains the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Suite {
    pub(crate) name: String,
    pub(crate) about: String,
    pub(crate) stories: Vec<String>,
    #[serde(default)]
    repeats: Vec<String>,
    #[serde(default)]
    paths: Vec<String>,
    #[serde(default)]
    pub(crate) needs: Vec<Need>,
    #[serde(default)]
    pub(crate) profile: Profile,
    pub(crate) workers: Option<u8>,
    pub(crate) rust_test: Option<String>,
}

impl Suite {
    /// Whether a change of this file, named from the root of the repository, calls for the suite.
    pub(crate) fn covers(&self, file: &str) -> bool {
        let mut paths = self.paths.iter().map(String::as_str).chain(HARNESS_PATHS);
        if paths.any(|path| file.starts_with(path)) {
            return true;
        }
        self.stories.iter().chain(&self.repeats).any(|pattern| {
            let stem = pattern.split_once("::").map_or(pattern.as_str(), |(stem, _)| stem);
            file == format!("interop/stories/test_{stem}.py")
        })
    }
}

/// All entries of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Suites {
    #[serde(rename = "suite")]
    entries: Vec<Suite>,
}

impl Suites {
    /// Reads the file of the checkout at `root`.
    pub(crate) fn read(root: &Path) -> Result<Self, TaskError> {
        let path = root.join("interop/suites.toml");
        let text = fs::read_to_string(&path).map_err(TaskError::file(&path))?;
        toml::from_str(&text).map_err(|error| TaskError::Unexpected(format!("{}: {error}", path.display())))
    }

    /// The entry with this name, which may also be the gate or the trials.
    pub(crate) fn find(&self, name: &str) -> Result<&Suite, TaskError> {
        self.entries.iter().find(|suite| suite.name == name).ok_or_else(|| {
            let names: Vec<&str> = self.entries.iter().map(|suite| suite.name.as_str()).collect();
            TaskError::Unexpected(format!("there is no suite {name:?}; choose from {}", names.join(", ")))
        })
    }

    /// The suites, without the gate and the trials.
    pub(crate) fn beyond_gate(&self) -> impl Iterator<Item = &Suite> {
        self.entries.iter().filter(|suite| suite.name != GATE && suite.name != TRIALS)
    }

    /// Everything that any story needs.
    pub(crate) fn all_needs(&self) -> Vec<Need> {
        self.entries.iter().flat_map(|suite| suite.needs.iter().copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
    }

    #[test]
    fn a_change_calls_for_the_suites_of_its_code_and_its_stories() {
        let suites = Suites::read(root()).unwrap();
        let pulsar = suites.find("pulsar").unwrap();
        assert!(pulsar.covers("crates/tools/systems/src/pulsar/mod.rs"));
        assert!(pulsar.covers("interop/stories/test_system_pulsar.py"));
        assert!(pulsar.covers("interop/harness/systems/pulsar.py"));
        assert!(!pulsar.covers("crates/broker/log/src/lib.rs"));
        assert!(!pulsar.covers("interop/stories/test_system_nats.py"));
    }

    #[test]
    fn a_suite_covers_the_commands_and_plans_that_it_tests() {
        let suites = Suites::read(root()).unwrap();
        for (suite, file) in [
            ("live", "crates/tools/kafka-admin/src/plan/live.rs"),
            ("live", "crates/cli/src/commands/group/pause.rs"),
            ("monitoring", "crates/tools/kafka-admin/src/watch/mod.rs"),
            ("monitoring", "crates/cli/src/commands/exporter.rs"),
            ("history", "crates/cli/src/commands/record.rs"),
            ("test-mode", "crates/cli/src/commands/control.rs"),
            ("clusters", "crates/cli/src/commands/backup.rs"),
            ("clusters", "interop/faults/load.py"),
        ] {
            assert!(suites.find(suite).unwrap().covers(file), "{file} does not call for {suite}");
        }
    }

    #[test]
    fn each_path_of_a_suite_exists() {
        for suite in Suites::read(root()).unwrap().beyond_gate() {
            assert!(!suite.paths.is_empty(), "no change calls for {}", suite.name);
            for path in &suite.paths {
                assert!(root().join(path).exists(), "the suite {} names {path}", suite.name);
            }
        }
    }

    #[test]
    fn the_workflow_runs_each_suite() {
        let workflow = fs::read_to_string(root().join(".github/workflows/nightly.yml")).unwrap();
        let (_, matrix) = workflow.split_once("suite:\n").unwrap();
        let listed: Vec<&str> = matrix.lines().map_while(|line| line.trim().strip_prefix("- ")).collect();

        let suites = Suites::read(root()).unwrap();
        let names: Vec<&str> = suites.beyond_gate().map(|suite| suite.name.as_str()).collect();
        assert_eq!(listed, names);
    }
}
