//! The Python wheel: the program, and a fixture for pytest.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::{Release, copy, licences};
use crate::process::{self, TaskError};

/// Lets pip build the wheel from the repository's `pyproject.toml`, with the program of the release.
pub(super) fn write(release: &Release<'_>) -> Result<PathBuf, TaskError> {
    // Not every Python has pip, but every one can create an environment that has it.
    let environment = release.work.join("venv");
    process::run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    let wheels = release.staging("wheels")?;
    process::run(
        Command::new(environment.join("bin/python"))
            .args(["-m", "pip", "wheel", "--quiet", "--no-deps", "--no-cache-dir", "--wheel-dir"])
            .args([&wheels, &release.workspace.root])
            .env("MILEPOST_LICENCES", release.work.join(licences::FILE))
            .env("MILEPOST_PLATFORM", release.platform.python)
            .env("MILEPOST_PROGRAM", &release.program)
            .env("SOURCE_DATE_EPOCH", release.time_s.to_string()),
    )?;
    let entries = fs::read_dir(&wheels).map_err(TaskError::file(&wheels))?;
    let wheel = entries.flatten().next().map(|entry| entry.path());
    let wheel = wheel.ok_or_else(|| TaskError::Unexpected("pip has built no wheel".to_owned()))?;
    copy(&wheel, release.folder.join(wheel.file_name().unwrap_or_default()))
}
