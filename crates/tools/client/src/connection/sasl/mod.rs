//! Authenticates with SASL, through SaslHandshake and SaslAuthenticate.
//!
//! A broker limits sessions if a token expires or `connections.max.reauth.ms` is set. The connection then
//! counts as unusable a little earlier, and [`Cluster`](crate::Cluster) opens a new one, which authenticates
//! again. Only [`Connection::open`] calls this.

mod scram;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use milepost_login::bearer;
use milepost_login::scram::Hash;
use milepost_model::SecretBytes;
use milepost_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milepost_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use milepost_wire::{ApiKey, ErrorCode};

use super::Connection;
use crate::address::Address;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::renewed::Renewed;
use crate::security::{AwsSigner, Gssapi, Login, User};
use scram::Scram;

/// The first version of the handshake after which the messages of the mechanism are in SaslAuthenticate
/// requests.
const FRAMES_FROM: i16 = 1;
/// Amazon MSK limits the rate of new connections, and reports that as a failed login with these words.
const TOO_MANY_CONNECTS: &str = "Too many connects";

/// The answer to a message of the mechanism.
struct Answer {
    bytes: Vec<u8>,
    /// How long the login lasts, in the last answer. `None`: as long as the connection.
    lasts: Option<Duration>,
}

/// Authenticates the client. Returns how long the login lasts if it is limited.
///
/// # Errors
/// If the broker does not support the mechanism or refuses the login, or does not prove that it knows the
/// password.
pub(crate) fn authenticate(
    connection: &mut Connection,
    login: &Login,
    deadline: Deadline,
) -> Result<Option<Duration>, ClientError> {
    let version = connection.version(ApiKey::SaslHandshake)?;
    if version < FRAMES_FROM {
        return Err(refuse(
            connection.address(),
            "the broker is older than Kafka 1.0; SASL needs 1.0 or later",
        ));
    }
    let name = login.mechanism();
    let request = SaslHandshakeRequest { mechanism: name };
    let answer: SaslHandshakeResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    if answer.error_code != ErrorCode::None {
        let code = answer.error_code;
        let supported = answer.mechanisms.join(", ");
        let why = format!("the broker does not support {name}; use one of {supported} [{code}]");
        return Err(refuse(connection.address(), why));
    }
    let last = match login {
        Login::Plain(User { name, password }) => {
            exchange(connection, format!("\0{name}\0{password}").as_bytes(), deadline)
        }
        Login::Scram(hash, user) => scram(connection, user, *hash, deadline),
        Login::Token { token, fields } => with_token(connection, token, fields, deadline),
        Login::Aws(signer) => with_aws(connection, signer, deadline),
        Login::Kerberos(gssapi) => with_kerberos(connection, gssapi.as_ref(), deadline),
    };
    last.map(|answer| answer.lasts)
}

/// Fetches the credential of a login that needs one. This happens before connecting, because it may take
/// longer than a connection may.
///
/// # Errors
/// If there is none.
pub(crate) fn prepare(address: &Address, login: &Login, timeout: Duration) -> Result<(), ClientError> {
    match login {
        Login::Plain(_) | Login::Scram(..) => Ok(()),
        // A ticket is for one broker. If the address is wrong or its listener has no Kerberos, the connection
        // explains that better than a KDC.
        Login::Kerberos(_) => Ok(()),
        Login::Token { token, .. } => current_credential(address, token, timeout).map(drop),
        Login::Aws(signer) => current_credential(address, signer, timeout).map(drop),
    }
}

/// The current credential.
fn current_credential<T: Clone>(
    address: &Address,
    credential: &Renewed<T>,
    timeout: Duration,
) -> Result<T, ClientError> {
    credential.get(timeout).map_err(|why| refuse(address, why))
}

/// Whether the broker has only put the login off, so that the same credential works a moment later.
pub(crate) fn is_rate_limit(error: &ClientError) -> bool {
    matches!(error, ClientError::Connect { source, .. } if source.kind() == io::ErrorKind::QuotaExceeded)
}

fn forget_after_failure<T: Clone>(credential: &Renewed<T>, error: &ClientError) {
    if !is_rate_limit(error) {
        credential.forget();
    }
}

fn refuse(address: &Address, why: impl Into<String>) -> ClientError {
    ClientError::Authentication { address: address.clone(), why: why.into() }
}

fn scram(
    connection: &mut Connection,
    user: &User,
    hash: Hash,
    deadline: Deadline,
) -> Result<Answer, ClientError> {
    let nonce = scram::nonce();
    let nonce =
        nonce.map_err(|_| refuse(connection.address(), "the operating system returned no random numbers"))?;
    let scram = Scram::new(hash, &user.name, &nonce);
    let challenge = exchange(connection, scram.first().as_bytes(), deadline)?;
    let proof =
        scram.answer(&user.password, &challenge.bytes).map_err(|why| refuse(connection.address(), why))?;
    let verdict = exchange(connection, proof.message.as_bytes(), deadline)?;
    proof.check(&verdict.bytes).map_err(|why| refuse(connection.address(), why))?;
    Ok(verdict)
}

/// Logs in with OAUTHBEARER. After a failure the token is forgotten, so that the next connection fetches a
/// new one.
fn with_token(
    connection: &mut Connection,
    token: &Renewed<String>,
    fields: &[(String, String)],
    deadline: Deadline,
) -> Result<Answer, ClientError> {
    let timeout = deadline.left(connection.clock()).unwrap_or_default();
    let current = current_credential(connection.address(), token, timeout)?;
    let fields = fields.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let answer = exchange(connection, bearer::first_message(&current, fields).as_bytes(), deadline);
    let answer = match answer {
        // The broker refuses the token, and says why after a confirmation.
        Ok(answer) if !answer.bytes.is_empty() => exchange(connection, bearer::CONFIRMATION, deadline)
            .and_then(|_| Err(refuse(connection.address(), "the broker refused the token"))),
        answer => answer,
    };
    answer.inspect_err(|error| forget_after_failure(token, error))
}

fn with_aws(
    connection: &mut Connection,
    signer: &Renewed<AwsSigner>,
    deadline: Deadline,
) -> Result<Answer, ClientError> {
    let address = connection.address();
    let timeout = deadline.left(connection.clock()).unwrap_or_default();
    let sign = current_credential(address, signer, timeout)?;
    let message = sign(&address.host).map_err(|why| refuse(address, why))?;
    exchange(connection, message.as_bytes(), deadline)
        .inspect_err(|error| forget_after_failure(signer, error))
}

fn with_kerberos(
    connection: &mut Connection,
    gssapi: &dyn Gssapi,
    deadline: Deadline,
) -> Result<Answer, ClientError> {
    let address = connection.address().clone();
    let timeout = deadline.left(connection.clock()).unwrap_or_default();
    let mut conversation = gssapi.begin(&address.host, timeout).map_err(|why| refuse(&address, why))?;

    let mut answer = Answer { bytes: Vec::new(), lasts: None };
    let why = loop {
        let message = match conversation.next_message(&answer.bytes) {
            Ok(Some(message)) => message,
            Ok(None) => return Ok(answer),
            Err(why) => break why,
        };
        answer = match exchange(connection, &message, deadline) {
            Err(ClientError::Authentication { why, .. }) => break why,
            outcome => outcome?,
        };
    };
    Err(refuse(&address, conversation.fail(&why)))
}

/// Sends a message of the mechanism and returns the answer.
fn exchange(connection: &mut Connection, bytes: &[u8], deadline: Deadline) -> Result<Answer, ClientError> {
    let version = connection.version(ApiKey::SaslAuthenticate)?;
    let request = SaslAuthenticateRequest { auth_bytes: SecretBytes(bytes) };
    let answer: SaslAuthenticateResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    match answer.error_code {
        ErrorCode::None => {
            let lasts = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            Ok(Answer { bytes: answer.auth_bytes.0.to_vec(), lasts: lasts.map(Duration::from_millis) })
        }
        code => {
            let message = answer.error_message.unwrap_or("the broker rejected the credentials");
            let why = format!("{message} [{code}]");
            if why.contains(TOO_MANY_CONNECTS) {
                let source = Arc::new(io::Error::new(io::ErrorKind::QuotaExceeded, why));
                return Err(ClientError::Connect { address: connection.address().clone(), source });
            }
            Err(refuse(connection.address(), why))
        }
    }
}
