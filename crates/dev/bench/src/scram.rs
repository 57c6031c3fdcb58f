//! Authenticates thousands of connections as one user, with SCRAM-SHA-256.
//!
//! The client of the tools derives the key from the password for each connection. Here that would take the
//! server's processors for many seconds, while real clients use their own.

use std::num::NonZeroU32;
use std::sync::OnceLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_login::scram::{Hash, Hashed, xor};
use milepost_model::SecretBytes;
use milepost_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milepost_wire::messages::sasl_handshake::SaslHandshakeRequest;
use milepost_wire::{ErrorCode, Request, decode_response, encode_request};

use crate::client::CLIENT_ID;
use crate::error::BenchError;
use crate::load::Socket;

pub(crate) const MECHANISM: &str = "SCRAM-SHA-256";
pub(crate) const USER: &str = "bench";
pub(crate) const PASSWORD: &str = "bench-secret";
const HASH: Hash = Hash::Sha256;
/// The version of both requests.
const VERSION: i16 = 1;

/// The user on one cluster, which always sends the same salt.
#[derive(Default)]
pub(crate) struct ScramUser {
    client_key: OnceLock<Hashed>,
}

impl ScramUser {
    pub(crate) fn authenticate(&self, socket: &mut Socket) -> Result<(), BenchError> {
        // A server that refuses the mechanism also refuses the next request.
        call(socket, &SaslHandshakeRequest { mechanism: MECHANISM })?;

        let first = format!("n={USER},r=bench");
        let challenge = exchange(socket, &format!("n,,{first}"))?;
        let last = self.answer(&first, &challenge);
        let last =
            last.ok_or_else(|| BenchError::Unexpected(format!("{challenge:?} is no SCRAM challenge")))?;
        exchange(socket, &last).map(drop)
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

/// Sends a message of the mechanism, and returns the server's.
fn exchange(socket: &mut Socket, message: &str) -> Result<String, BenchError> {
    let frame = call(socket, &SaslAuthenticateRequest { auth_bytes: SecretBytes(message.as_bytes()) })?;
    let response: SaslAuthenticateResponse<'_> = decode_response(&frame, VERSION)?.1;
    if response.error_code != ErrorCode::None {
        return Err(BenchError::Refused {
            what: "cannot authenticate".to_owned(),
            code: response.error_code,
        });
    }
    Ok(String::from_utf8_lossy(response.auth_bytes.0).into_owned())
}

fn call<'a>(socket: &mut Socket, request: &impl Request<'a>) -> Result<Vec<u8>, BenchError> {
    let mut frame = Vec::new();
    encode_request(&mut frame, request, VERSION, 0, Some(CLIENT_ID))?;
    socket.call(&frame)
}
