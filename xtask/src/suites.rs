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
    /// Only the trials have no budget.
    #[serde(default)]
    pub(crate) minutes: u32,
    stories: Vec<String>,
    #[serde(default)]
    repeats: Vec<String>,
    #[serde(default)]
    paths: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
    #[serde(default)]
    pub(crate) needs: Vec<Need>,
    #[serde(default)]
    pub(crate) profile: Profile,
    pub(crate) workers: Option<u8>,
    pub(crate) rust_test: Option<String>,
}

impl Suite {
    /// Whether a change of this file, named from the root of the repository, calls for the suite.
    fn covers(&self, file: &str) -> bool {
        // Paths are compared by their components, so `engine` does not contain `engine-shared`.
        let contains_file = |path: &str| Path::new(file).starts_with(path);
        if self.except.iter().any(|path| contains_file(path)) {
            return false;
        }
        let mut paths = self.paths.iter().map(String::as_str).chain(HARNESS_PATHS);
        if paths.any(contains_file) {
            return true;
        }
        self.stories.iter().chain(&self.repeats).any(|pattern| {
            let stem = pattern.split_once("::").map_or(pattern.as_str(), |(stem, _)| stem);
            file == format!("interop/stories/test_{stem}.py")
        })
    }

    /// Whether the suite runs any story, its own or a repeated one.
    pub(crate) fn has_stories(&self) -> bool {
        !self.stories.is_empty() || !self.repeats.is_empty()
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

    /// The suites that a change of these files calls for, beside the gate.
    pub(crate) fn called_for(&self, files: &[String]) -> Vec<&Suite> {
        self.beyond_gate().filter(|suite| files.iter().any(|file| suite.covers(file))).collect()
    }

    /// The sum of the budgets of the gate and these suites.
    pub(crate) fn minutes_with_gate(&self, suites: &[&Suite]) -> Result<u32, TaskError> {
        let suite_minutes: u32 = suites.iter().map(|suite| suite.minutes).sum();
        Ok(self.find(GATE)?.minutes + suite_minutes)
    }

    /// Everything that any story needs.
    pub(crate) fn all_needs(&self) -> Vec<Need> {
        self.entries.iter().flat_map(|suite| suite.needs.iter().copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Workspace;

    /// The code that plans and applies changes of positions.
    const CHANGE_FOLDER: &str = "crates/tools/ops/src/change";
    const CHANGE_MINUTES_MAX: u32 = 60;

    fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
    }

    /// The files below a folder, with their paths from the root.
    fn files_below(folder: &str) -> Vec<String> {
        let mut files = Vec::new();
        for entry in fs::read_dir(root().join(folder)).unwrap() {
            let path = format!("{folder}/{}", entry.unwrap().file_name().display());
            if root().join(&path).is_dir() {
                files.extend(files_below(&path));
            } else {
                files.push(path);
            }
        }
        files
    }

    fn names<'a>(suites: &[&'a Suite]) -> Vec<&'a str> {
        suites.iter().map(|suite| suite.name.as_str()).collect()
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
    fn a_path_covers_no_sibling_whose_name_begins_with_its_own() {
        let entry = r#"
            name = "storage"
            about = "the engine"
            stories = []
            paths = ["crates/engine"]
            except = ["crates/engine/src/local"]
        "#;
        let suite: Suite = toml::from_str(entry).unwrap();
        assert!(suite.covers("crates/engine/src/lib.rs"));
        assert!(!suite.covers("crates/engine-shared/src/lib.rs"));
        assert!(!suite.covers("crates/engine/src/local/frame.rs"));
        assert!(suite.covers("crates/engine/src/local_names.rs"));
    }

    #[test]
    fn each_source_file_of_the_product_calls_for_a_suite() {
        let suites = Suites::read(root()).unwrap();
        let mut sources = files_below("crates");
        sources.retain(|file| file.contains("/src/") && !file.starts_with("crates/dev/"));

        let workspace = Workspace::find().unwrap();
        assert!(sources.iter().any(|file| workspace.package_with(file) == Some("milepost-assess")));
        sources.retain(|file| !suites.beyond_gate().any(|suite| suite.covers(file)));
        assert!(sources.is_empty(), "add these to the paths of a suite: {sources:#?}");
    }

    #[test]
    fn an_edit_of_the_changes_of_positions_calls_for_at_most_an_hour() {
        let suites = Suites::read(root()).unwrap();
        let files = files_below(CHANGE_FOLDER);
        assert!(files.iter().any(|file| file.contains("/readers/")), "{files:#?}");
        for file in &files {
            assert!(suites.find("changes").unwrap().covers(file), "{file}");
        }

        // An edit of one file calls for no more than an edit of all.
        let needed = suites.called_for(&files);
        let minutes = suites.minutes_with_gate(&needed).unwrap();
        assert!(minutes <= CHANGE_MINUTES_MAX, "the gate and {:?} take {minutes} minutes", names(&needed));
    }

    #[test]
    fn each_suite_has_a_budget_and_runs_some_test() {
        let suites = Suites::read(root()).unwrap();
        for suite in suites.beyond_gate().chain([suites.find(GATE).unwrap()]) {
            assert!(suite.minutes > 0, "the suite {} has no minutes", suite.name);
            assert!(suite.has_stories() || suite.rust_test.is_some(), "the suite {} is empty", suite.name);
        }
    }

    #[test]
    fn a_suite_covers_the_commands_and_plans_that_it_tests() {
        let suites = Suites::read(root()).unwrap();
        for (suite, file) in [
            ("live", "crates/tools/kafka-admin/src/plan/live.rs"),
            ("live", "crates/cli/src/commands/group/pause.rs"),
            ("monitoring", "crates/tools/kafka-admin/src/watch/mod.rs"),
            ("monitoring", "crates/cli/src/commands/exporter.rs"),
            ("monitoring", "crates/tools/assess/src/lib.rs"),
            ("server", "crates/cli/src/commands/serve.rs"),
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
            for path in suite.paths.iter().chain(&suite.except) {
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
        assert_eq!(listed, names(&Vec::from_iter(suites.beyond_gate())));
    }

    #[test]
    fn the_draft_of_a_release_waits_for_the_workflow_of_the_suites() {
        let workflow = fs::read_to_string(root().join(".github/workflows/release.yml")).unwrap();
        let job = |name: &str| {
            let (_, rest) = workflow.split_once(&format!("\n  {name}:\n")).unwrap();
            Vec::from_iter(rest.lines().map_while(|line| line.strip_prefix("    ")))
        };
        assert!(job("suites-and-advisories").contains(&"uses: ./.github/workflows/nightly.yml"));
        assert!(job("draft").contains(&"needs: [packages, gate, suites-and-advisories]"));
    }
}
