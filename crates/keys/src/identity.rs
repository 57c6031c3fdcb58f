//! One's own certificate with its key.

use std::fmt;
use std::time::SystemTime;

use der::asn1::{GeneralizedTime, UtcTime};
use der::{DateTime, Decode as _};
use milepost_login::{Field, content, field, parts};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::element::{exactly, tagged};
use crate::error::KeyError;

const SEQUENCE: u8 = 0x30;
/// The tag of the public key in a private key of SEC1.
const PUBLIC_KEY: u8 = 0xa1;

/// Pairs a chain with its key. It does not judge the certificate: the other side does, and may accept more than rustls.
///
/// # Errors
/// If TLS cannot sign with the key, or if the key belongs to another certificate.
pub fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'_>,
) -> Result<CertifiedKey, KeyError> {
    let certified = chain.first().and_then(|own| field(own, Field::PublicKey)).ok_or(KeyError::Mismatch)?;
    let completed = || any_supported_type(&with_public_key(key, certified)?).ok();
    let key = any_supported_type(key).ok().or_else(completed).ok_or(KeyError::Unusable)?;
    if key.public_key().is_some_and(|own| own.as_ref() != certified) {
        return Err(KeyError::Mismatch);
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Java stores an ECDSA key without its public key, which ring needs. ring checks that the two fit.
fn with_public_key(key: &PrivateKeyDer<'_>, certified: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let inner = parts(content(parts(key.secret_der())?.get(2)?)?)?;
    let [_algorithm, point] = exactly(certified)?;
    let fields = [inner.get(..2)?.concat(), tagged(PUBLIC_KEY, point)?].concat();
    Some(PrivateKeyDer::Sec1(tagged(SEQUENCE, &fields)?.into()))
}

/// The last moment at which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry(DateTime);

impl Expiry {
    /// `None` if the bytes are not a certificate.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let [_start, end] = exactly(field(certificate, Field::Validity)?)?;
        let short = UtcTime::from_der(end).map(|time| time.to_date_time());
        short.or_else(|_| GeneralizedTime::from_der(end).map(|time| time.to_date_time())).ok().map(Self)
    }

    /// The time left, which is negative after the expiry.
    #[must_use]
    pub fn remaining_seconds(self, now: SystemTime) -> i64 {
        let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        self.0.unix_duration().as_secs().cast_signed().saturating_sub_unsigned(now)
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
