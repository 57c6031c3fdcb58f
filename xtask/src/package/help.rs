//! The manual pages, and the completion for shells. The program writes both.

use std::path::Path;
use std::process::Command;

use super::write_file;
use crate::process::{self, TaskError};

/// The folder of the manual pages below `share`.
pub(super) const PAGES: &str = "man/man1";

/// Writes them below a folder `share`. Systems differ only in the folder for zsh.
pub(super) fn write(program: &Path, share: &Path, zsh_folder: &str) -> Result<(), TaskError> {
    process::run(Command::new(program).args(["man", "--folder"]).arg(share.join(PAGES)))?;
    for (shell, folder, file) in [
        ("bash", "bash-completion/completions", "milepost"),
        ("fish", "fish/vendor_completions.d", "milepost.fish"),
        ("zsh", zsh_folder, "_milepost"),
    ] {
        let script = process::output(Command::new(program).args(["completion", shell]))?;
        write_file(&share.join(folder).join(file), &script)?;
    }
    Ok(())
}
