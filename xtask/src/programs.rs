//! Builds programs in Go and Rust below the target folder: the clients of the stories, each with the name of
//! its client, a store for the Rust tests, and the previous release. Called by `interop`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::process::{self, TaskError};
use crate::workspace::Workspace;

/// Builds librdkafka without optimisation, which takes most of its build time. No story needs a fast client.
pub(crate) const QUICK_C_BUILD: [(&str, &str); 2] = [("CFLAGS", "-O0 -g0"), ("CXXFLAGS", "-O0 -g0")];

/// Builds these packages of `interop/go`, and returns their folder.
pub(crate) fn build_go(workspace: &Workspace, packages: &[&str]) -> Result<PathBuf, TaskError> {
    let folder = workspace.interop_cache().join("go");
    fs::create_dir_all(&folder).map_err(TaskError::file(&folder))?;
    process::run(
        Command::new("go")
            .current_dir(workspace.root.join("interop/go"))
            // Use the installed toolchain; never download another.
            .env("GOTOOLCHAIN", "local")
            .args(["build", "-mod=readonly", "-o"])
            .arg(&folder)
            .args(packages),
    )?;
    Ok(folder)
}

/// The server compatible with S3 on which `crates/broker/store-backends` is tested. Older versions let
/// several creations of one object win.
const VERSITYGW: &str = "github.com/versity/versitygw/cmd/versitygw@v1.8.0";

/// Without optimisation, except for the standard library, whose build all programs share.
const QUICK_GO_BUILD: [&str; 2] = ["-gcflags=github.com/...=-N -l -dwarf=false", "-ldflags=-s"];

/// Builds a server compatible with S3, where the tests of `crates/broker/store-backends` find it, and returns
/// its path. The first build takes some minutes.
pub(crate) fn build_versitygw(workspace: &Workspace) -> Result<PathBuf, TaskError> {
    let folder = workspace.interop_cache().join("versitygw");
    process::run(
        Command::new("go")
            .env("GOTOOLCHAIN", "local")
            .env("GOBIN", &folder)
            .arg("install")
            .args(QUICK_GO_BUILD)
            .arg(VERSITYGW),
    )?;
    Ok(folder.join("versitygw"))
}

/// Builds the Rust clients and returns their folder. They have a workspace and a lock file of their own, so
/// that their dependencies never affect ours.
pub(crate) fn build_rust(workspace: &Workspace) -> Result<PathBuf, TaskError> {
    let folder = workspace.interop_cache().join("rust");
    process::run(
        workspace
            .cargo()
            .envs(QUICK_C_BUILD)
            .args(["build", "--locked", "--quiet", "--manifest-path"])
            .arg(workspace.root.join("interop/rust/Cargo.toml"))
            .arg("--target-dir")
            .arg(&folder),
    )?;
    Ok(folder.join("debug"))
}

/// The commit of the release from which a rolling upgrade must work.
const PREVIOUS_RELEASE: &str = "1c9a3ba1";

/// Builds the program of the previous release once, and returns its path. The clone must have that commit.
pub(crate) fn build_previous_release(workspace: &Workspace) -> Result<PathBuf, TaskError> {
    let program = workspace.interop_cache().join(format!("milepost-{PREVIOUS_RELEASE}"));
    if program.exists() {
        return Ok(program);
    }

    let sources = workspace.interop_cache().join("previous-release");
    fs::create_dir_all(&sources).map_err(TaskError::file(&sources))?;
    let archive = sources.join("sources.tar");
    process::run(
        Command::new("git")
            .current_dir(&workspace.root)
            .args(["archive", PREVIOUS_RELEASE, "--output"])
            .arg(&archive),
    )?;
    process::run(Command::new("tar").current_dir(&sources).arg("-xf").arg(&archive))?;

    // A server needs none of the adapters for other systems.
    let build = [
        "build",
        "--locked",
        "--quiet",
        "--package",
        "milepost-cli",
        "--no-default-features",
        "--target-dir",
        "target",
    ];
    process::run(workspace.cargo().current_dir(&sources).args(build))?;
    fs::rename(sources.join("target/debug/milepost"), &program).map_err(TaskError::file(&program))?;
    fs::remove_dir_all(&sources).map_err(TaskError::file(&sources))?;
    Ok(program)
}
