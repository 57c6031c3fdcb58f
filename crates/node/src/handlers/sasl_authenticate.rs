//! SaslAuthenticate (36), versions 0–2: a message of the mechanism that SaslHandshake named.

use milepost_login::{Authenticated, Framing, Step};
use milepost_model::{Now, SecretBytes};
use milepost_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milepost_wire::{ApiKey, ErrorCode, RequestHeader};

use super::{CloseConnection, Context, Handled, admit};
use crate::node::{ConnectionId, Node, RequestKey};

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &SaslAuthenticateRequest<'_>,
) -> Handled {
    proceed(node, context.now, context.key, Framing::Requests, request.auth_bytes.0)
}

/// A message without the frame of a request, as clients send it after version 0 of SaslHandshake.
pub(crate) fn handle_raw(node: &mut Node, now: Now, connection: ConnectionId, message: &[u8]) -> Handled {
    let header = RequestHeader {
        api_key: ApiKey::SaslAuthenticate,
        api_version: 0,
        correlation_id: 0,
        client_id: None,
    };
    let key = admit(node, now, connection, &header, message)?;
    proceed(node, now, &key, Framing::Raw, message)
}

fn proceed(node: &mut Node, now: Now, key: &RequestKey, framing: Framing, message: &[u8]) -> Handled {
    let step = node.continue_login(now, key, message);
    answer(node, now, key, framing, step)
}

/// Answers a message with its result.
fn answer(node: &mut Node, now: Now, key: &RequestKey, framing: Framing, step: Step) -> Handled {
    let (auth_bytes, lifetime_ms) = match step {
        Step::Check(token) => {
            node.check_token_later(key, token, move |node, now, key, step| {
                answer(node, now, key, framing, step)
            });
            return Ok(());
        }
        Step::Continue(answer) => (answer, None),
        Step::Done(Authenticated { answer, lifetime_ms, .. }) => (answer, lifetime_ms),
        Step::Refused(refusal) => {
            node.refuse_login_later(now, key, move |node, key| refuse(node, key, framing, &refusal.message));
            return Ok(());
        }
        Step::Close(why) => return Err(CloseConnection(why.to_owned())),
        Step::OutOfPlace => {
            let error_code = ErrorCode::IllegalSaslState;
            let error_message = Some("SaslAuthenticate must follow a SaslHandshake that succeeded");
            let response =
                SaslAuthenticateResponse { error_code, error_message, ..SaslAuthenticateResponse::default() };
            node.respond(key, &response);
            return Ok(());
        }
    };
    if framing == Framing::Raw {
        node.respond_raw(key, &auth_bytes);
        return Ok(());
    }
    let session_lifetime_ms = lifetime_ms.map_or(0, |ms| i64::try_from(ms.get()).unwrap_or(i64::MAX));
    let response = SaslAuthenticateResponse {
        // Not null, as in Kafka.
        error_message: Some(""),
        auth_bytes: SecretBytes(&auth_bytes),
        session_lifetime_ms,
        ..SaslAuthenticateResponse::default()
    };
    node.respond(key, &response);
    Ok(())
}

/// Answers a failed login. Without frames there is no way to say so, and the client only sees that the connection ends.
fn refuse(node: &Node, key: &RequestKey, framing: Framing, message: &str) {
    match framing {
        Framing::Raw => node.respond_nothing(key),
        Framing::Requests => {
            let (error_code, error_message) = (ErrorCode::SaslAuthenticationFailed, Some(message));
            let response =
                SaslAuthenticateResponse { error_code, error_message, ..SaslAuthenticateResponse::default() };
            node.respond(key, &response);
        }
    }
}
