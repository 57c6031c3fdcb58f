//! Compresses finished packages again with AdvanceCOMP. It writes the same formats as pip, npm and jar, but searches longer.

use std::path::Path;
use std::process::Command;

use crate::process::{self, TaskError};

/// Fails without the tools, before the long build begins.
pub(super) fn check_tools() -> Result<(), TaskError> {
    if process::exists("advzip", "--version") {
        return Ok(());
    }
    Err(TaskError::Unexpected("advzip is missing; install the package advancecomp".to_owned()))
}

/// Makes a package smaller if its format is gzip or zip.
pub(super) fn run(package: &Path) -> Result<(), TaskError> {
    let tool = match package.extension().and_then(|end| end.to_str()) {
        Some("gz" | "tgz") => "advdef",
        Some("whl" | "jar") => "advzip",
        _ => return Ok(()),
    };
    process::run(Command::new(tool).args(["--recompress", "--shrink-extra"]).arg(package))
}
