//! Reads certificates and keys in any format.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use milepost_login::pem::{self, PemError, Section};
use milepost_login::{certificate_subject, parts};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::cipher::decrypt_key;
use crate::element::{SEQUENCE, exactly};
use crate::error::KeyError;
use crate::identity::certified_key;
use crate::store::{Entry, Store};
use crate::{ber, encrypted_pem, jks, pkcs12};

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// The passwords of a key. One that is not set is empty, and one that is not needed is ignored.
#[derive(Clone, Copy, Default)]
pub struct Passwords<'a> {
    /// Opens a JKS or PKCS12 store.
    pub store: &'a str,
    /// Decrypts the key. Without it, the password of the store does.
    pub key: &'a str,
}

impl Passwords<'_> {
    fn key_password(&self) -> &str {
        if self.key.is_empty() { self.store } else { self.key }
    }
}

/// A chain of certificates with its private key.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

enum Content {
    Store(Store),
    Der,
    Pem(Vec<Section>),
}

fn open(bytes: &[u8], password: &str) -> Result<Content, KeyError> {
    if bytes.starts_with(&jks::MAGIC) {
        jks::open(bytes, password).map(Content::Store)
    } else if bytes.starts_with(&JCEKS_MAGIC) {
        Err(KeyError::Unsupported("the format JCEKS".to_owned()))
    } else if pkcs12::is_store(bytes) {
        pkcs12::open(bytes, password).map(Content::Store)
    } else if parts(bytes).is_some() {
        Ok(Content::Der)
    } else {
        match pem::sections(bytes) {
            Ok(sections) if sections.is_empty() => Err(KeyError::Format),
            Ok(sections) => Ok(Content::Pem(sections)),
            // DER or PKCS12 that is cut short is not valid text either, and no encoding would mend it.
            Err(PemError::Text(_)) if bytes.starts_with(&[SEQUENCE]) => Err(KeyError::Format),
            Err(PemError::Text(why)) if !pem::is_pem(bytes) => Err(KeyError::Binary(why)),
            Err(error) => Err(error.into()),
        }
    }
}

/// Removes a line end that an editor or a store of secrets has added to a file in DER. Other files stay as
/// they are.
fn without_line_end(bytes: &[u8]) -> &[u8] {
    let Some((SEQUENCE, Some(length), content)) = ber::header(bytes) else { return bytes };
    match content.get(length..) {
        Some(rest) if rest.trim_ascii().is_empty() => &bytes[..bytes.len() - rest.len()],
        _ => bytes,
    }
}

fn certificates(
    bytes: &[u8],
    password: &str,
    read_store: fn(Store) -> Result<Vec<Vec<u8>>, KeyError>,
) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    let bytes = without_line_end(bytes);
    match open(bytes, password)? {
        Content::Store(store) => Ok(read_store(store)?.into_iter().map(Into::into).collect()),
        Content::Der if certificate_subject(bytes).is_some() => Ok(vec![bytes.to_vec().into()]),
        Content::Der => Err(PemError::NoCertificate.into()),
        Content::Pem(_) => Ok(pem::certificates(bytes)?),
    }
}

/// The trusted certificates in a file, at least one.
///
/// # Errors
/// [`KeyError`].
pub fn authorities(bytes: &[u8], password: &str) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    certificates(bytes, password, Store::authorities)
}

/// The certificate of a key, then those that signed it.
///
/// # Errors
/// [`KeyError`].
pub fn chain(bytes: &[u8], password: &str) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    certificates(bytes, password, |store| Ok(store.identity()?.chain))
}

/// The first private key in a file.
///
/// # Errors
/// [`KeyError`].
pub fn private_key(bytes: &[u8], passwords: Passwords<'_>) -> Result<PrivateKeyDer<'static>, KeyError> {
    let bytes = without_line_end(bytes);
    let password = passwords.key_password();
    let key = match open(bytes, passwords.store)? {
        Content::Store(store) => return key_of(&store.identity()?, passwords),
        // An encrypted key begins with its algorithm, and a plain one with a version.
        Content::Der if exactly(bytes).is_some_and(|[first, _]| first.starts_with(&[SEQUENCE])) => {
            decrypt_key(bytes, password)?
        }
        Content::Der => bytes.to_vec(),
        Content::Pem(sections) => {
            match sections.iter().find(|section| section.label.ends_with("PRIVATE KEY")) {
                Some(section) if section.is_encrypted() => encrypted_pem::decrypt(section, password)?,
                _ => return Ok(pem::private_key(bytes)?),
            }
        }
    };
    parse_key(key)
}

fn key_of(entry: &Entry, passwords: Passwords<'_>) -> Result<PrivateKeyDer<'static>, KeyError> {
    let decrypt = |password| (entry.decrypt)(&entry.key, password);
    // keytool ignores -keypass for PKCS12, and librdkafka ignores ssl.key.password for it.
    parse_key(decrypt(passwords.key_password()).or_else(|_| decrypt(passwords.store))?)
}

fn parse_key(key: Vec<u8>) -> Result<PrivateKeyDer<'static>, KeyError> {
    PrivateKeyDer::try_from(key).map_err(|why| PemError::Key(why.to_owned()).into())
}

/// The usable keys in a file with their certificates, at least one. Only a store can have several.
///
/// # Errors
/// Why the first key cannot be used, if none can.
pub fn identities(bytes: &[u8], passwords: Passwords<'_>) -> Result<Vec<Identity>, KeyError> {
    let Content::Store(store) = open(without_line_end(bytes), passwords.store)? else {
        return Ok(vec![(chain(bytes, passwords.store)?, private_key(bytes, passwords)?)]);
    };
    let read = |entry: &Entry| {
        let chain: Vec<CertificateDer<'static>> = entry.chain.iter().cloned().map(Into::into).collect();
        let key = key_of(entry, passwords)?;
        Ok((certified_key(chain, &key)?.cert, key))
    };
    let entries = store.entries.iter().filter(|entry| !entry.chain.is_empty());
    let all: Vec<Result<Identity, KeyError>> = entries.map(read).collect();
    if all.iter().any(Result::is_ok) {
        return Ok(all.into_iter().flatten().collect());
    }
    Err(all.into_iter().find_map(Result::err).unwrap_or(KeyError::NoKey))
}

/// Certificates as PEM, for the interfaces that take this form.
#[must_use]
pub fn certificates_as_pem(certificates: &[CertificateDer<'_>]) -> Vec<u8> {
    certificates.iter().flat_map(|certificate| block("CERTIFICATE", certificate)).collect()
}

/// A key as PEM without encryption, for the interfaces that take this form.
#[must_use]
pub fn key_as_pem(key: &PrivateKeyDer<'_>) -> Vec<u8> {
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    block(label, key.secret_der())
}

fn block(label: &str, der: &[u8]) -> Vec<u8> {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der)).into_bytes()
}
