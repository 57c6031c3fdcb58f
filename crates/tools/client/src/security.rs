//! The protection of connections: TLS and the login.
//!
//! Certificates and keys are arguments, as the text of PEM files. The caller reads the files.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use milepost_keys::{KeyError, Verification, certified_key, client_config, system_authorities};
use milepost_login::pem;
pub use milepost_login::scram::Hash;
use rustls::{ClientConfig, Error as TlsError, RootCertStore};

use crate::error::ClientError;
use crate::renewed::Renewed;

/// The protection of every connection to a cluster. By default there is none.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// Encrypts connections and checks the certificates of brokers.
    pub tls: Option<Tls>,
    /// The login of the user.
    pub login: Option<Login>,
}

impl Security {
    /// Whether the client shows who it is, with a login or a certificate.
    #[must_use]
    pub fn has_credentials(&self) -> bool {
        let has_certificate = |tls: &Tls| tls.0.client_auth_cert_resolver.has_certs();
        self.login.is_some() || self.tls.as_ref().is_some_and(has_certificate)
    }
}

/// How the client shows who it is: a SASL mechanism with what it needs.
#[derive(Clone, Debug)]
pub enum Login {
    /// PLAIN: the broker gets the password.
    Plain(User),
    /// SCRAM with this hash: both sides prove that they know the password.
    Scram(Hash, User),
    /// OAUTHBEARER: an identity provider has issued a token.
    Token {
        /// The token.
        token: Renewed<String>,
        /// Further fields that the broker wants, by name.
        fields: Vec<(String, String)>,
    },
    /// AWS_MSK_IAM: AWS knows the keys.
    Aws(Renewed<AwsSigner>),
    /// GSSAPI: a KDC issues a ticket for each broker.
    Kerberos(Arc<dyn Gssapi>),
}

impl Login {
    /// The name of the mechanism.
    #[must_use]
    pub fn mechanism(&self) -> &'static str {
        match self {
            Self::Plain(_) => "PLAIN",
            Self::Scram(Hash::Sha256, _) => "SCRAM-SHA-256",
            Self::Scram(Hash::Sha512, _) => "SCRAM-SHA-512",
            Self::Token { .. } => "OAUTHBEARER",
            Self::Aws(_) => "AWS_MSK_IAM",
            Self::Kerberos(_) => "GSSAPI",
        }
    }
}

/// A user with a password.
#[derive(Clone)]
pub struct User {
    /// The name.
    pub name: String,
    /// The password. It is never printed.
    pub password: String,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Signs the message of AWS_MSK_IAM for a broker's host name, or returns the reason why it cannot.
pub type AwsSigner = Arc<dyn Fn(&str) -> Result<String, String> + Send + Sync>;

/// Makes the messages of the mechanism GSSAPI. The caller brings it, so that this crate needs no library for
/// Kerberos.
pub trait Gssapi: Send + Sync {
    /// Begins a login to the broker with this host name.
    ///
    /// # Errors
    /// Why there is no ticket for that broker within the timeout.
    fn begin(&self, host: &str, timeout: Duration) -> Result<Box<dyn Conversation>, String>;
}

impl fmt::Debug for dyn Gssapi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Gssapi")
    }
}

/// The client's side of one login with GSSAPI.
pub trait Conversation {
    /// Returns the message that follows the broker's answer, or `None` if the login is complete. The first
    /// answer is empty.
    ///
    /// # Errors
    /// Why the answer is not acceptable.
    fn next_message(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, String>;

    /// Notes that one side has refused the other for this reason, and returns the message for the user.
    fn fail(&self, why: &str) -> String;
}

/// The trusted certificate authorities.
#[derive(Clone, Debug, Default)]
pub enum Roots {
    /// The authorities that the operating system trusts.
    #[default]
    System,
    /// Only the authorities in this text of a PEM file.
    Pem(Vec<u8>),
}

/// Whether the certificate must match the host name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NameCheck {
    /// The certificate must match the host name.
    #[default]
    Required,
    /// Any certificate of a trusted authority is accepted.
    Skipped,
}

/// The options of TLS.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    /// The trusted authorities.
    pub roots: Roots,
    /// The certificates and keys of the client, as the text of PEM files. It shows the one that fits the
    /// broker.
    pub identities: Vec<(Vec<u8>, Vec<u8>)>,
    /// Whether the host name is checked.
    pub name_check: NameCheck,
}

/// A TLS configuration.
#[derive(Clone)]
pub struct Tls(Arc<ClientConfig>);

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}

impl Tls {
    /// Creates a configuration from certificates and keys.
    ///
    /// # Errors
    /// [`ClientError::Tls`] if they are invalid, or if there is no trusted authority.
    pub fn new(options: &TlsOptions) -> Result<Self, ClientError> {
        let roots = roots(&options.roots)?;
        let verification = match options.name_check {
            NameCheck::Required => Verification::Full(roots),
            NameCheck::Skipped => Verification::Authority(roots),
        };
        let identities = options.identities.iter().map(|(certificates, key)| {
            certified_key(pem::certificates(certificates)?, &pem::private_key(key)?)
        });
        let identities: Result<Vec<_>, KeyError> = identities.collect();
        let identities = identities.map_err(|error| ClientError::Tls(error.to_string()))?;
        Ok(Self(Arc::new(client_config(verification, identities))))
    }

    pub(crate) fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.0)
    }
}

fn failed(error: &TlsError) -> ClientError {
    ClientError::Tls(error.to_string())
}

fn roots(roots: &Roots) -> Result<RootCertStore, ClientError> {
    let mut store = RootCertStore::empty();
    match roots {
        Roots::System => {
            store.add_parsable_certificates(system_authorities());
            if store.is_empty() {
                return Err(ClientError::Tls(
                    "the system has no trusted certificates; specify a CA file (ssl.ca.location)".to_owned(),
                ));
            }
        }
        Roots::Pem(text) => {
            for certificate in pem::certificates(text)? {
                store.add(certificate).map_err(|error| failed(&error))?;
            }
        }
    }
    Ok(store)
}
