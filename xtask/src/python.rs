//! Sets up Python for the stories: a virtual environment with pinned packages below the target folder.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{self, TaskError};
use crate::workspace::Workspace;

/// Creates the environment if it is missing or `interop/requirements.txt` has changed. Returns its Python.
pub(crate) fn set_up(workspace: &Workspace) -> Result<PathBuf, TaskError> {
    let folder = workspace.interop_cache().join("venv");
    let python = folder.join("bin/python");
    let wanted = workspace.root.join("interop/requirements.txt");
    let installed = folder.join("requirements.txt");
    // An update of Python can remove the program to which a cached environment links.
    if python.exists() && same_text(&wanted, &installed) {
        return Ok(python);
    }
    fs::create_dir_all(&folder).map_err(TaskError::file(&folder))?;
    process::run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&folder))?;
    process::run(
        Command::new(&python)
            .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-input"])
            .arg("--requirement")
            .arg(&wanted),
    )?;
    // Written last, so that an interrupted installation is repeated.
    fs::copy(&wanted, &installed).map_err(TaskError::file(&installed))?;
    Ok(python)
}

/// Whether both files exist and are equal.
pub(crate) fn same_text(wanted: &Path, present: &Path) -> bool {
    match (fs::read(wanted), fs::read(present)) {
        (Ok(wanted), Ok(present)) => wanted == present,
        _ => false,
    }
}
