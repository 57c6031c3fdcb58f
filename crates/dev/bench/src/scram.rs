//! Authenticates thousands of connections as one user, with SCRAM-SHA-256.
//!
//! The client of the tools derives the key from the password for each connection. Here that would take the
//! server's processors for many seconds, while real clients use their own.

use std::num::NonZeroU32;
use std::sync::OnceLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_login::scram::{Hash, Hashed, xor};

use crate::error::BenchError;

pub(crate) const MECHANISM: &str = "SCRAM-SHA-256";
pub(crate) const USER: &str = "bench";
pub(crate) const PASSWORD: &str = "bench-secret";
const HASH: Hash = Hash::Sha256;

/// The user on one cluster, which always sends the same salt.
#[derive(Default)]
pub(crate) struct ScramUser {
    client_key: OnceLock<Hashed>,
}

impl ScramUser {
    /// The client's answer to the challenge of the server.
    pub(crate) fn final_message(&self, challenge: &str) -> Result<String, BenchError> {
        let message = self.answer(&first_without_header(), challenge);
        message.ok_or_else(|| BenchError::Unexpected(format!("{challenge:?} is no SCRAM challenge")))
    }

    fn answer(&self, first: &str, challenge: &str) -> Option<String> {
        let field = |name: &str| challenge.split(',').find_map(|part| part.strip_prefix(name));
        let salt = BASE64.decode(field("s=")?).ok()?;
        let iterations: NonZeroU32 = field("i=")?.parse().ok()?;
        let derive = || HASH.client_key(&HASH.salt_password(PASSWORD.as_bytes(), &salt, iterations));
        let client_key = self.client_key.get_or_init(derive).as_ref();

        let last = format!("c=biws,r={}", field("r=")?);
        let signed = format!("{first},{challenge},{last}");
        let signature = HASH.sign(HASH.digest(client_key).as_ref(), signed.as_bytes());
        Some(format!("{last},p={}", BASE64.encode(xor(client_key, signature.as_ref()))))
    }
}

pub(crate) fn first_message() -> String {
    format!("n,,{}", first_without_header())
}

fn first_without_header() -> String {
    format!("n={USER},r=bench")
}
