//! A client that keeps its connections for further requests.

use std::fmt;
use std::io::ErrorKind;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use milepost_keys::{Verification, certified_key, system_authorities};
use milepost_login::pem::{self, PemError};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore};
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use ureq::{Agent, AsSendBody, Error, http};

use crate::{Authorities, HttpError, proxy, shown};

/// The unused connections that a client keeps, so that this many threads need no new ones.
const IDLE_CONNECTIONS_MAX: usize = 64;
const CUT_OFF: [ErrorKind; 4] = [
    ErrorKind::UnexpectedEof,
    ErrorKind::ConnectionReset,
    ErrorKind::ConnectionAborted,
    ErrorKind::BrokenPipe,
];

/// Whom a client trusts, and who it is.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// Whose certificates are trusted.
    pub authorities: Authorities,
    /// Its own certificate.
    pub identity: Option<Identity>,
}

/// A client's certificate and key, as the texts of PEM files.
#[derive(Clone)]
pub struct Identity {
    /// The chain of certificates.
    pub certificates: Vec<u8>,
    /// The private key.
    pub key: Vec<u8>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identity")
    }
}

/// An answer with any status.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status, such as 404.
    pub status: u16,
    /// The headers, with names in lower case. Values are read as ISO 8859-1.
    pub headers: Vec<(String, String)>,
    /// The content.
    pub body: Vec<u8>,
}

impl Response {
    /// The first header with this name in lower case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    /// The pause for which the header `Retry-After` asks, in seconds or with a date. The caller must bound
    /// it.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        let value = self.header("retry-after")?.trim();
        if let Ok(seconds) = value.parse() {
            return Some(Duration::from_secs(seconds));
        }

        let parse_date = |text: &str| DateTimeParser::new().parse_timestamp(text).ok();
        let until = parse_date(value)?;
        // The service's clock may differ from ours.
        let now = self.header("date").and_then(parse_date).unwrap_or_else(Timestamp::now);
        until.duration_since(now).try_into().ok()
    }
}

/// Sends requests, from any number of threads.
#[derive(Debug)]
pub struct Client {
    tls: Tls,
    timeout: Duration,
    answer_bytes_max: u64,
    /// For plain and for encrypted connections. Only the second one reads the system's authorities.
    agents: [OnceLock<Agent>; 2],
}

impl Client {
    /// A client whose requests each take no longer than `timeout`.
    #[must_use]
    pub fn new(tls: Tls, timeout: Duration, answer_bytes_max: u64) -> Self {
        Self { tls, timeout, answer_bytes_max, agents: Default::default() }
    }

    /// Sends a request once.
    ///
    /// # Errors
    /// If there is no whole answer. A status is never an error.
    pub fn send(
        &self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<Response, HttpError> {
        let unreachable =
            |why: String, is_cut_off| HttpError::Unreachable { url: shown(url), why, is_cut_off };
        let failed = |error: Error| {
            let is_cut_off = matches!(&error, Error::Io(error) if CUT_OFF.contains(&error.kind()));
            let why = match error {
                Error::Io(error) => error.to_string(),
                Error::Timeout(_) => format!("no answer within {:?}", self.timeout),
                Error::BodyExceedsLimit(_) => {
                    format!("the answer has more than {} bytes", self.answer_bytes_max)
                }
                // Its message would repeat the whole address.
                Error::BadUri(_) => "expected http://HOST or https://HOST".to_owned(),
                other => other.to_string(),
            };
            unreachable(why, is_cut_off)
        };
        let uri = http::Uri::try_from(url).map_err(|error| failed(http::Error::from(error).into()))?;
        let proxy =
            proxy::choose(&uri, |name| std::env::var(name).ok()).map_err(|why| unreachable(why, false))?;
        let agent = self.agent(uri.scheme_str() == Some("https"))?;
        let built = http::Request::builder().method(method).uri(uri);
        let built = headers.iter().fold(built, |built, (name, value)| built.header(*name, *value));
        let mut response = match body {
            None => run(agent, built.body(()), proxy),
            Some(body) => run(agent, built.body(body), proxy),
        }
        .map_err(failed)?;
        let text = |(name, value): (&http::HeaderName, &http::HeaderValue)| {
            (name.as_str().to_owned(), value.as_bytes().iter().copied().map(char::from).collect())
        };
        Ok(Response {
            status: response.status().as_u16(),
            headers: response.headers().iter().map(text).collect(),
            body: response
                .body_mut()
                .with_config()
                .limit(self.answer_bytes_max)
                .read_to_vec()
                .map_err(failed)?,
        })
    }

    fn agent(&self, is_encrypted: bool) -> Result<&Agent, PemError> {
        let slot = &self.agents[usize::from(is_encrypted)];
        if let Some(agent) = slot.get() {
            return Ok(agent);
        }
        let mut config = Agent::config_builder()
            .timeout_global(Some(self.timeout))
            .http_status_as_error(false)
            .max_redirects(0)
            .max_idle_connections(IDLE_CONNECTIONS_MAX)
            .max_idle_connections_per_host(IDLE_CONNECTIONS_MAX)
            .user_agent("milepost");
        if is_encrypted {
            config = config.tls_config(self.tls.config()?);
        }
        Ok(slot.get_or_init(|| config.build().new_agent()))
    }
}

fn run(
    agent: &Agent,
    request: Result<http::Request<impl AsSendBody>, http::Error>,
    proxy: Option<ureq::Proxy>,
) -> Result<http::Response<ureq::Body>, Error> {
    agent.run(agent.configure_request(request?).proxy(proxy).build())
}

fn misfit(error: &dyn std::error::Error) -> PemError {
    PemError::Certificate(format!("they do not fit the key: {error}"))
}

impl Tls {
    /// The same settings for a connection that is not HTTP.
    ///
    /// # Errors
    /// If a certificate or the key cannot be read, or they do not belong together.
    pub fn client_config(&self) -> Result<ClientConfig, PemError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.trusted()?);
        let identity = self.identity.as_ref().map(|Identity { certificates, key }| {
            certified_key(pem::certificates(certificates)?, &pem::private_key(key)?)
                .map_err(|error| misfit(&error))
        });
        Ok(milepost_keys::client_config(Verification::Full(roots), identity.transpose()?))
    }

    fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, PemError> {
        match &self.authorities {
            Authorities::System => Ok(system_authorities()),
            Authorities::Pem(text) => pem::certificates(text),
        }
    }

    fn config(&self) -> Result<TlsConfig, PemError> {
        let owned = |all: Vec<CertificateDer<'_>>| -> Vec<Certificate<'static>> {
            all.iter().map(|certificate| Certificate::from_der(certificate).to_owned()).collect()
        };
        let mut identity = None;
        if let Some(Identity { certificates, key }) = &self.identity {
            // ureq would panic if they did not belong together, or if rustls could not read the certificate.
            CertifiedKey::from_der(
                pem::certificates(certificates)?,
                pem::private_key(key)?,
                &milepost_keys::crypto_provider(),
            )
            .map_err(|error| misfit(&error))?;
            let key = PrivateKey::from_pem(key).map_err(|error| PemError::Key(error.to_string()))?;
            identity = Some(ClientCert::new_with_certs(&owned(pem::certificates(certificates)?), key));
        }
        Ok(TlsConfig::builder()
            .root_certs(RootCerts::from(owned(self.trusted()?)))
            .client_cert(identity)
            .unversioned_rustls_crypto_provider(Arc::new(milepost_keys::crypto_provider()))
            .build())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        for (value, seconds) in [
            ("60", Some(60)),
            ("Wed, 21 Oct 2015 07:30:00 GMT", Some(120)),
            ("Wed, 21 Oct 2015 07:00:00 GMT", None),
            ("-1", None),
            ("soon", None),
        ] {
            let headers = [("date", "Wed, 21 Oct 2015 07:28:00 GMT"), ("retry-after", value)];
            let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
            let response = Response { status: 429, headers, body: Vec::new() };
            assert_eq!(response.retry_after(), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
