//! Short requests to services beside Kafka: identity providers and clouds.
//!
//! A request has a limit for its time and for the size of its answer, follows no redirect, and blocks the thread. So a service can
//! neither keep the caller busy nor send it elsewhere with its credentials. Errors never contain what was sent.

mod proxy;

use std::sync::Arc;
use std::time::Duration;

use milepost_login::pem::{self, PemError};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Error, http};

/// The largest answer. The keys of an identity provider or a token have some kilobytes.
pub const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// How much of an answer an error keeps.
const KEPT_BYTES: usize = 4096;

/// Whose certificates are trusted.
#[derive(Clone, Debug, Default)]
pub enum Authorities {
    /// The authorities of the operating system.
    #[default]
    System,
    /// Only those in the text of a PEM file.
    Pem(Vec<u8>),
}

/// What a request does.
#[derive(Clone, Copy, Debug)]
pub enum Method<'a> {
    /// Reads something.
    Get,
    /// Sends a form.
    Post(&'a str),
    /// Asks for something new, without a content.
    Put,
}

/// A request.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The address, which begins with `https://` or `http://`.
    pub url: &'a str,
    /// What it does.
    pub method: Method<'a>,
    /// Further headers.
    pub headers: &'a [(&'a str, &'a str)],
}

/// Why there is no good answer.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The certificates of the authorities cannot be read.
    #[error(transparent)]
    Authorities(#[from] PemError),
    /// The service did not answer.
    #[error("cannot reach {url}: {why}")]
    Unreachable {
        /// Its address.
        url: String,
        /// The reason.
        why: String,
    },
    /// The service refused the request.
    #[error("{url} answered with the status {status}")]
    Refused {
        /// Its address.
        url: String,
        /// The status, such as 401.
        status: u16,
        /// The beginning of the answer.
        answer: Vec<u8>,
    },
}

/// Sends a request and returns the answer. All of it takes no longer than `timeout`.
///
/// # Errors
/// [`HttpError`].
pub fn send(
    request: Request<'_>,
    authorities: &Authorities,
    timeout: Duration,
) -> Result<Vec<u8>, HttpError> {
    let url = shown(request.url);
    let unreachable = |error: Error| {
        let why = match error {
            Error::Io(error) => error.to_string(),
            Error::Timeout(_) => format!("no answer within {timeout:?}"),
            Error::BodyExceedsLimit(_) => format!("the answer has more than {ANSWER_BYTES_MAX} bytes"),
            other => other.to_string(),
        };
        HttpError::Unreachable { url: url.clone(), why }
    };
    let mut config = Agent::config_builder()
        .timeout_global(Some(timeout))
        .http_status_as_error(false)
        .max_redirects(0)
        .user_agent("milepost");
    if request.url.starts_with("https:") {
        config = config.tls_config(tls(authorities)?);
    }
    let uri =
        http::Uri::try_from(request.url).map_err(|error| unreachable(http::Error::from(error).into()))?;
    let proxy = proxy::choose(&uri, |name| std::env::var(name).ok());
    config = config.proxy(proxy.map_err(|why| HttpError::Unreachable { url: url.clone(), why })?);
    let method = match request.method {
        Method::Get => http::Method::GET,
        Method::Post(_) => http::Method::POST,
        Method::Put => http::Method::PUT,
    };
    let mut built = http::Request::builder().method(method).uri(uri);
    for (name, value) in request.headers {
        built = built.header(*name, *value);
    }
    let agent = config.build().new_agent();
    let sent = match request.method {
        Method::Get | Method::Put => built.body(()).map_err(Error::from).and_then(|built| agent.run(built)),
        Method::Post(form) => {
            let built = built.header("content-type", "application/x-www-form-urlencoded");
            built.body(form).map_err(Error::from).and_then(|built| agent.run(built))
        }
    };
    let mut response = sent.map_err(unreachable)?;
    let status = response.status();
    let answer = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    let mut answer = answer.map_err(unreachable)?;
    if status.is_success() {
        return Ok(answer);
    }
    answer.truncate(KEPT_BYTES);
    Err(HttpError::Refused { url, status: status.as_u16(), answer })
}

fn tls(authorities: &Authorities) -> Result<TlsConfig, PemError> {
    let trusted = match authorities {
        Authorities::System => rustls_native_certs::load_native_certs().certs,
        Authorities::Pem(text) => pem::certificates(text)?,
    };
    let trusted = trusted.iter().map(|certificate| Certificate::from_der(certificate).to_owned());
    Ok(TlsConfig::builder()
        .root_certs(RootCerts::from(trusted))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .build())
}

/// An address without the parts that may contain passwords.
fn shown(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    format!("{scheme}://{host}{path}")
}
