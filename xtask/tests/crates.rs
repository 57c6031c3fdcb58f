//! Finds the crates of the workspace for the other tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// Runs cargo at the root of the workspace, and returns its standard output.
pub(crate) fn cargo(arguments: &[&str]) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root).output().unwrap();
    assert!(output.status.success(), "cargo {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The name of a package without the prefix `milepost-`.
pub(crate) fn short_name(package: &str) -> &str {
    package.strip_prefix("milepost-").unwrap_or(package)
}

fn packages() -> Vec<Value> {
    let metadata = cargo(&["metadata", "--format-version=1", "--no-deps"]);
    let metadata: Value = serde_json::from_str(&metadata).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

/// The names of the packages for which `cargo test` builds something.
pub(crate) fn packages_with_tests() -> Vec<String> {
    let mut names = Vec::new();
    for package in packages() {
        let targets = package["targets"].as_array().unwrap();
        if targets.iter().any(|target| target["test"] == true || target["doctest"] == true) {
            names.push(package["name"].as_str().unwrap().to_owned());
        }
    }
    names
}

/// The folder of each crate, by its short name.
pub(crate) fn folders() -> BTreeMap<String, PathBuf> {
    let mut folders = BTreeMap::new();
    for package in packages() {
        let name = short_name(package["name"].as_str().unwrap());
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        folders.insert(name.to_owned(), manifest.parent().unwrap().to_owned());
    }
    folders
}
