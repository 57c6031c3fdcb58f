//! The folders that the commands use: the root of the checkout and cargo's target folder.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{self, TaskError};

/// The folders that every command starts from.
pub(crate) struct Workspace {
    /// The root of the checkout.
    pub(crate) root: PathBuf,
    /// Cargo's target folder.
    pub(crate) target: PathBuf,
    /// The path of this program. Read at the start: `cargo test` may replace the file, and then the operating
    /// system reports the path as deleted.
    pub(crate) this_program: PathBuf,
    /// The members of the workspace.
    pub(crate) packages: Vec<Package>,
}

/// A member of the workspace.
pub(crate) struct Package {
    pub(crate) name: String,
    folder: PathBuf,
    /// Whether plain `cargo test` covers it.
    is_default: bool,
}

impl Workspace {
    /// Asks cargo.
    pub(crate) fn find() -> Result<Self, TaskError> {
        // Within the folder of a package, cargo would call that package the only default member.
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let text = process::output(cargo_at(&root).args(["metadata", "--no-deps", "--format-version=1"]))?;
        let metadata: serde_json::Value = serde_json::from_str(&text)
            .map_err(|error| TaskError::Unexpected(format!("cargo metadata: {error}")))?;
        let folder = |key: &str| {
            metadata[key]
                .as_str()
                .map(PathBuf::from)
                .ok_or_else(|| TaskError::Unexpected(format!("cargo metadata does not name {key}")))
        };
        let this_program = std::env::current_exe().map_err(TaskError::file("this program"))?;
        Ok(Self {
            root: folder("workspace_root")?,
            target: folder("target_directory")?,
            this_program,
            packages: packages(&metadata)?,
        })
    }

    /// `cargo`, run at the root.
    pub(crate) fn cargo(&self) -> Command {
        cargo_at(&self.root)
    }

    /// The folder of everything that the stories download and build.
    pub(crate) fn interop_cache(&self) -> PathBuf {
        self.target.join("interop")
    }

    /// The folder for the counts, times and results of the last run of each suite.
    pub(crate) fn reports(&self) -> PathBuf {
        self.target.join("reports")
    }

    /// The packages that plain `cargo test` leaves out, such as the simulation.
    pub(crate) fn non_default_packages(&self) -> Vec<&str> {
        let left_out = self.packages.iter().filter(|package| !package.is_default);
        left_out.map(|package| package.name.as_str()).collect()
    }

    /// The name of the innermost package that contains a file, which is named from the root.
    pub(crate) fn package_with(&self, file: &str) -> Option<&str> {
        let path = self.root.join(file);
        let around = self.packages.iter().filter(|package| path.starts_with(&package.folder));
        let innermost = around.max_by_key(|package| package.folder.components().count())?;
        Some(&innermost.name)
    }
}

fn packages(metadata: &serde_json::Value) -> Result<Vec<Package>, TaskError> {
    let missing = |what: &str| TaskError::Unexpected(format!("cargo metadata does not name {what}"));
    let packages = metadata["packages"].as_array().ok_or_else(|| missing("the packages"))?;
    let default_ids =
        metadata["workspace_default_members"].as_array().ok_or_else(|| missing("the default members"))?;

    let mut members = Vec::new();
    for package in packages {
        let name = package["name"].as_str().ok_or_else(|| missing("a package"))?;
        let manifest = package["manifest_path"].as_str().map(Path::new);
        let folder = manifest.and_then(Path::parent).ok_or_else(|| missing("the folder of a package"))?;
        let is_default = default_ids.contains(&package["id"]);
        members.push(Package { name: name.to_owned(), folder: folder.to_owned(), is_default });
    }
    Ok(members)
}

fn cargo_at(folder: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(folder);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_consumer_library_is_the_only_part_of_the_product_that_cargo_test_leaves_out() {
        let workspace = Workspace::find().unwrap();
        let mut left_out = workspace.non_default_packages();
        left_out.sort();
        let expected = [
            "bench",
            "milepost-consumer",
            "milepost-features",
            "milepost-fuzzing",
            "milepost-measure",
            "milepost-sim",
            "milepost-tools-sim",
            "xtask",
        ];
        assert_eq!(left_out, expected);
    }
}
