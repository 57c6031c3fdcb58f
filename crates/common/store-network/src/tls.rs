//! TLS to stores.

use std::io;
use std::path::{Path, PathBuf};

use milepost_keys::Passwords;
use milepost_properties::input;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore};

use crate::error::OpenError;

/// Whose certificates are trusted.
#[derive(Debug)]
pub struct Authorities(RootCertStore);

impl Authorities {
    /// Nobody's.
    pub fn none() -> Self {
        Self(RootCertStore::empty())
    }

    /// The certificate authorities that the operating system trusts.
    pub fn from_system() -> Self {
        let mut trusted = RootCertStore::empty();
        trusted.add_parsable_certificates(milepost_keys::system_authorities());
        Self(trusted)
    }

    /// Adds those in the file or folder that a setting names.
    pub fn and_file(mut self, setting: &'static str, path: &Path) -> Result<Self, OpenError> {
        let found = milepost_keys::authorities_at(path, "", "that the store has no password", read_file);
        for certificate in found.map_err(|why| OpenError::Setting { name: setting, why })? {
            self.0.add(certificate).map_err(|error| unreadable(setting, path, &error))?;
        }
        Ok(self)
    }
}

/// What the certificate of a server must prove.
#[derive(Debug)]
pub enum Verification {
    /// Any certificate is accepted.
    Nothing,
    /// One of these has signed it.
    Authority(Authorities),
    /// It also has the name of the server.
    Full(Authorities),
}

/// The PEM files with which a client logs in.
pub struct Identity {
    /// `sslcert`.
    pub certificate: PathBuf,
    /// `sslkey`.
    pub key: PathBuf,
}

/// The settings of a client.
pub fn client(verification: Verification, identity: Option<Identity>) -> Result<ClientConfig, OpenError> {
    let verification = match verification {
        Verification::Nothing => milepost_keys::Verification::Nothing,
        Verification::Authority(trusted) => milepost_keys::Verification::Authority(trusted.0),
        Verification::Full(trusted) => milepost_keys::Verification::Full(trusted.0),
    };
    let key = identity.map(|identity| certified_key(&identity)).transpose()?;
    Ok(milepost_keys::client_config(verification, key))
}

fn certified_key(Identity { certificate, key }: &Identity) -> Result<CertifiedKey, OpenError> {
    let read = |setting, path| read_file(path).map_err(|error| unreadable(setting, path, &error));
    let chain = milepost_keys::chain(&read("sslcert", certificate)?, "");
    let chain = chain.map_err(|error| unreadable("sslcert", certificate, &error))?;
    let private = milepost_keys::private_key(&read("sslkey", key)?, Passwords::default())
        .map_err(|error| unreadable("sslkey", key, &format!("{error}. Use a key without a password")))?;
    milepost_keys::certified_key(chain, &private).map_err(|error| unreadable("sslkey", key, &error))
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    input::read(path, input::FILE_BYTES_MAX)
}

fn unreadable(name: &'static str, path: &Path, why: &dyn std::fmt::Display) -> OpenError {
    OpenError::Setting { name, why: format!("{}: {why}", path.display()) }
}
