//! The first requests of a connection that the dialer opens: ApiVersions, and then the login if there is one.

use std::sync::Arc;

use milepost_model::SecretBytes;
use milepost_wire::messages::api_versions::ApiVersionsRequest;
use milepost_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milepost_wire::messages::sasl_handshake::SaslHandshakeRequest;
use milepost_wire::{ErrorCode, Request, decode_response, encode_request};

use crate::client::CLIENT_ID;
use crate::error::BenchError;
use crate::scram::{self, ScramUser};

/// The version of all these requests.
const VERSION: i16 = 1;

/// The response that a greeting waits for.
#[derive(Clone, Copy)]
enum Awaited {
    Versions,
    Mechanism,
    Challenge,
    Verdict,
}

pub(super) struct Greeting {
    user: Option<Arc<ScramUser>>,
    awaited: Awaited,
}

impl Greeting {
    /// Appends the first request to `out`.
    pub(super) fn begin(user: Option<Arc<ScramUser>>, out: &mut Vec<u8>) -> Result<Self, BenchError> {
        append(out, &ApiVersionsRequest::default())?;
        Ok(Self { user, awaited: Awaited::Versions })
    }

    /// Evaluates a response, and appends the next request to `out`. `None`: the greeting is complete.
    pub(super) fn go_on(self, frame: &[u8], out: &mut Vec<u8>) -> Result<Option<Self>, BenchError> {
        let Some(user) = &self.user else { return Ok(None) };
        let awaited = match self.awaited {
            Awaited::Versions => {
                append(out, &SaslHandshakeRequest { mechanism: scram::MECHANISM })?;
                Awaited::Mechanism
            }
            // A server that refuses the mechanism also refuses the next request.
            Awaited::Mechanism => {
                append_message(out, &scram::first_message())?;
                Awaited::Challenge
            }
            Awaited::Challenge => {
                append_message(out, &user.final_message(&server_message(frame)?)?)?;
                Awaited::Verdict
            }
            Awaited::Verdict => {
                server_message(frame)?;
                return Ok(None);
            }
        };
        Ok(Some(Self { awaited, ..self }))
    }
}

fn append<'a>(out: &mut Vec<u8>, request: &impl Request<'a>) -> Result<(), BenchError> {
    Ok(encode_request(out, request, VERSION, 0, Some(CLIENT_ID))?)
}

fn append_message(out: &mut Vec<u8>, message: &str) -> Result<(), BenchError> {
    append(out, &SaslAuthenticateRequest { auth_bytes: SecretBytes(message.as_bytes()) })
}

fn server_message(frame: &[u8]) -> Result<String, BenchError> {
    let response: SaslAuthenticateResponse<'_> = decode_response(frame, VERSION)?.1;
    if response.error_code != ErrorCode::None {
        let what = "cannot authenticate".to_owned();
        return Err(BenchError::Refused { what, code: response.error_code });
    }
    Ok(String::from_utf8_lossy(response.auth_bytes.0).into_owned())
}
