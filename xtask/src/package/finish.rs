//! What refers to the packages of all platforms: the checksums with their signature, the installer, and the Homebrew formula.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use super::{SOURCES, VERSION, platform};
use crate::process::{self, TaskError};
use crate::workspace::Workspace;

const CHECKSUMS: &str = "SHA256SUMS";
const SIGNATURE: &str = "SHA256SUMS.asc";

/// Writes them into the folder with the packages. `url` is the address from which users will download them.
pub(super) fn run(
    workspace: &Workspace,
    folder: &Path,
    url: &str,
    key: Option<&str>,
) -> Result<(), TaskError> {
    let mut checksums = BTreeMap::new();
    let entries = fs::read_dir(folder).map_err(TaskError::file(folder))?;
    for path in entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if ![CHECKSUMS, SIGNATURE].contains(&name.as_str()) {
            checksums.insert(name, sha256(&fs::read(&path).map_err(TaskError::file(&path))?));
        }
    }
    let mut values =
        BTreeMap::from([("@URL@".to_owned(), url.to_owned()), ("@VERSION@".to_owned(), VERSION.to_owned())]);
    for platform in platform::ALL {
        let archive = format!("milepost-{VERSION}-{}.tar.gz", platform.archive);
        let sum = checksums.get(&archive).cloned().unwrap_or_else(|| "missing".to_owned());
        values.insert(format!("@SHA256 {}@", platform.archive), sum);
    }
    for name in ["install.sh", "milepost.rb"] {
        let source = workspace.root.join(SOURCES).join(name);
        let template = fs::read_to_string(&source).map_err(TaskError::file(&source))?;
        let text = values.iter().fold(template, |text, (name, value)| text.replace(name, value));
        let path = folder.join(name);
        fs::write(&path, &text).map_err(TaskError::file(&path))?;
        checksums.insert(name.to_owned(), sha256(text.as_bytes()));
    }
    let lines: String = checksums.iter().map(|(name, sum)| format!("{sum}  {name}\n")).collect();
    let list = folder.join(CHECKSUMS);
    fs::write(&list, lines).map_err(TaskError::file(&list))?;
    if let Some(key) = key {
        process::run(
            Command::new("gpg")
                .args(["--batch", "--yes", "--armor", "--detach-sign", "--local-user", key])
                .arg(&list),
        )?;
    }
    Ok(())
}

/// The checksum in hexadecimal digits.
pub(super) fn sha256(bytes: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
