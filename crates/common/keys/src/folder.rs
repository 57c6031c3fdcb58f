//! Authorities of the system, in a file, or in a folder of files.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::{fs, io};

use milepost_login::pem::PemError;
use rustls::pki_types::CertificateDer;

use crate::error::KeyError;
use crate::load::authorities;

/// The most entries of a folder. That of a system has about 450.
const ENTRIES_MAX: usize = 4096;

/// The trusted certificates of the operating system, without those that cannot be read. It may have none. If
/// a necessary one is missing, the handshake reports it.
#[must_use]
pub fn system_authorities() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// The trusted certificates in a file or a folder, at least one. `read` reads a file within the caller's
/// bounds, and messages name `password_setting`. Files of a folder that have no certificate are ignored.
///
/// # Errors
/// The file and what is wrong with it, for people.
pub fn authorities_at(
    path: &Path,
    password: &str,
    password_setting: &str,
    read: impl Fn(&Path) -> io::Result<Vec<u8>>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let is_folder = path.is_dir();
    let files =
        if is_folder { files(path).map_err(|error| at(path, &error))? } else { vec![path.to_owned()] };
    let mut found = Vec::new();
    for file in files {
        match authorities(&read(&file).map_err(|error| at(&file, &error))?, password) {
            Ok(certificates) => found.extend(certificates),
            Err(KeyError::Format | KeyError::Binary(_) | KeyError::Pem(PemError::NoCertificate))
                if is_folder => {}
            Err(error) => return Err(at(&file, &error.with_setting(password_setting))),
        }
    }
    // `openssl rehash` gives each certificate a second name.
    found.sort_by(|entry, other| entry.as_ref().cmp(other.as_ref()));
    found.dedup();
    if found.is_empty() {
        return Err(at(path, &"no file in the folder has a certificate; specify the file of the authority"));
    }
    Ok(found)
}

fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?.take(ENTRIES_MAX + 1).map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    if paths.len() > ENTRIES_MAX {
        return Err(io::Error::other(format!(
            "the folder has more than {ENTRIES_MAX} entries; specify a file"
        )));
    }
    paths.retain(|path| path.is_file());
    paths.sort();
    Ok(paths)
}

fn at(path: &Path, why: &dyn Display) -> String {
    format!("{}: {why}", path.display())
}
