//! How the connections of a listener are encrypted, and how its clients show who they are.

use std::sync::Arc;

use milepost_login::{LifetimeMs, Mechanism, Offer, Policy, PrincipalRules};
use milepost_model::Secret;

use super::error::ConfigError;
use super::listener_settings::{
    CERTIFICATE_CHAIN, CIPHER_SUITES, CLIENT_AUTH, FAILURE_DELAY_MS, KEY, KEY_PASSWORD, KEYSTORE,
    KEYSTORE_PASSWORD, MAX_REAUTH_MS, MAX_RECEIVE_SIZE, MECHANISMS, PRINCIPAL_RULES, TLS_VERSIONS,
    TRUSTED_CERTIFICATES, TRUSTSTORE, TRUSTSTORE_PASSWORD, listener_setting,
};
use super::listener_values::{Settings, number, words};
use super::pem::Pem;
use super::tokens::TokenSettings;
use super::value::Values;

/// The security protocol of a listener. The names are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    pub(super) const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }
}

/// Whether clients show a certificate. The certificates here are those of the authorities that may sign it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// The server does not ask for one.
    None,
    /// A client can connect without one, but not with an invalid one.
    Requested(Pem),
    /// A client needs one.
    Required(Pem),
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// How a listener encrypts its connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The server's private key.
    pub key: Pem,
    /// The server's certificate, then those that signed it.
    pub certificates: Pem,
    /// Decrypts the key. Like the other passwords, it is empty if it is not set.
    pub key_password: Secret,
    /// Opens the store with the key.
    pub keystore_password: Secret,
    /// Opens the store with the authorities.
    pub truststore_password: Secret,
    /// The cipher suites that clients can use, by their names in Java. If it is empty, they can use all.
    pub cipher_suites: Vec<String>,
    /// Whether clients show a certificate.
    pub client_auth: ClientAuth,
    /// The versions that clients can use.
    pub versions: Vec<TlsVersion>,
    /// How the subject of a client's certificate becomes the name of a user.
    pub principal_rules: PrincipalRules,
}

/// How the clients of a listener log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginSettings {
    /// The mechanisms, and the users of PLAIN.
    pub policy: Arc<Policy>,
    /// How the tokens of OAUTHBEARER are checked. `None` without this mechanism.
    pub tokens: Option<Arc<TokenSettings>>,
    /// How long the answer to a failed login is held back.
    pub failure_delay_ms: u64,
    /// Maximum size of a request frame before the login.
    pub request_max_bytes: usize,
}

/// How a listener is secured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// `None`: connections are not encrypted.
    pub tls: Option<TlsSettings>,
    /// `None`: clients do not log in.
    pub login: Option<LoginSettings>,
}

impl Security {
    /// Whether the server knows who its clients are.
    #[must_use]
    pub fn identifies_clients(&self) -> bool {
        let has_certificates =
            self.tls.as_ref().is_some_and(|tls| matches!(tls.client_auth, ClientAuth::Required(_)));
        self.login.is_some() || has_certificates
    }

    /// Whether clients send passwords or tokens that others on the network can read.
    #[must_use]
    pub fn reveals_passwords(&self) -> bool {
        let mut offers = self.login.iter().flat_map(|login| &login.policy.offers);
        self.tls.is_none() && offers.any(|offer| offer.mechanism.hash().is_none())
    }

    /// Reads the settings of a listener.
    pub(super) fn read(
        values: &Values,
        listener: &str,
        protocol: SecurityProtocol,
    ) -> Result<Self, ConfigError> {
        let settings = Settings { values, listener };
        let tls = match protocol {
            SecurityProtocol::Ssl => Some(settings.tls(settings.text(CLIENT_AUTH))),
            SecurityProtocol::SaslSsl => {
                let own = values.listener_override(listener_setting(CLIENT_AUTH), listener);
                // The login decides who the client is, whatever its certificate says.
                let tls = settings.tls(own.map_or("none", str::trim));
                Some(tls.map(|tls| TlsSettings { principal_rules: PrincipalRules::default(), ..tls }))
            }
            SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => None,
        };
        let login = match protocol {
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => Some(settings.login()),
            SecurityProtocol::Plaintext | SecurityProtocol::Ssl => None,
        };
        let (tls, login) = ConfigError::both(tls.transpose(), login.transpose())?;
        Ok(Self { tls, login })
    }
}

impl Settings<'_> {
    fn tls(&self, client_auth: &str) -> Result<TlsSettings, ConfigError> {
        let (key, certificates) = match (self.text(KEYSTORE), self.text(KEY), self.text(CERTIFICATE_CHAIN)) {
            ("", "", "") => {
                let why = format!(
                    "it needs a key and a certificate: set {KEYSTORE} to a JKS, PKCS12 or PEM file with both, or {KEY} and \
                     {CERTIFICATE_CHAIN} to one file each"
                );
                return Err(self.error(KEYSTORE, "", why));
            }
            (path, "", "") => (Pem::File(path.into()), Pem::File(path.into())),
            ("", key, chain) if !key.is_empty() && !chain.is_empty() => (Pem::new(key), Pem::new(chain)),
            (path, ..) => {
                let why = format!("set either {KEYSTORE}, or both {KEY} and {CERTIFICATE_CHAIN}");
                return Err(self.error(KEYSTORE, path, why));
            }
        };
        let trusted = match (self.text(TRUSTSTORE), self.text(TRUSTED_CERTIFICATES)) {
            ("", "") => None,
            (path, "") => Some(Pem::File(path.into())),
            ("", text) => Some(Pem::new(text)),
            (path, _) => {
                return Err(self.error(
                    TRUSTSTORE,
                    path,
                    format!("{TRUSTED_CERTIFICATES} is set too; use one of them"),
                ));
            }
        };
        let client_auth = match (client_auth, trusted) {
            ("none", _) => ClientAuth::None,
            (asked, None) => {
                let why = format!(
                    "set {TRUSTSTORE} to the certificates of the authorities that sign client certificates"
                );
                return Err(self.error(CLIENT_AUTH, asked, why));
            }
            ("required", Some(trusted)) => ClientAuth::Required(trusted),
            (_, Some(trusted)) => ClientAuth::Requested(trusted),
        };
        let rules = self.text(PRINCIPAL_RULES);
        let versions = self.text(TLS_VERSIONS);
        Ok(TlsSettings {
            key,
            certificates,
            key_password: Secret::new(self.text(KEY_PASSWORD)),
            keystore_password: Secret::new(self.text(KEYSTORE_PASSWORD)),
            truststore_password: Secret::new(self.text(TRUSTSTORE_PASSWORD)),
            cipher_suites: words(self.text(CIPHER_SUITES)).map(str::to_owned).collect(),
            client_auth,
            versions: [("TLSv1.2", TlsVersion::V1_2), ("TLSv1.3", TlsVersion::V1_3)]
                .into_iter()
                .filter_map(|(name, version)| words(versions).any(|word| word == name).then_some(version))
                .collect(),
            principal_rules: PrincipalRules::parse(rules)
                .map_err(|why| self.error(PRINCIPAL_RULES, rules, why))?,
        })
    }

    fn login(&self) -> Result<LoginSettings, ConfigError> {
        let enabled = self.text(MECHANISMS);
        let mechanisms: Vec<Mechanism> = words(enabled).filter_map(Mechanism::named).collect();
        if mechanisms.is_empty() {
            return Err(self.error(
                MECHANISMS,
                enabled,
                "it needs a mechanism other than GSSAPI, such as SCRAM-SHA-256",
            ));
        }
        let passwords = mechanisms.contains(&Mechanism::Plain).then(|| self.passwords()).transpose();
        let tokens = mechanisms.contains(&Mechanism::OauthBearer).then(|| self.tokens()).transpose();
        let scram_mechanisms = mechanisms.iter().filter(|mechanism| mechanism.hash().is_some());
        let scram =
            ConfigError::all(scram_mechanisms.filter_map(|mechanism| self.login_module(*mechanism).err()));
        let ((passwords, tokens), ()) = ConfigError::both(ConfigError::both(passwords, tokens), scram)?;
        let passwords = passwords.unwrap_or_default();
        let lifetime_ms = |mechanism| LifetimeMs::new(number(self.for_mechanism(MAX_REAUTH_MS, mechanism)));
        let offer = |mechanism| Offer { mechanism, lifetime_ms: lifetime_ms(mechanism) };
        let offers = mechanisms.into_iter().map(offer).collect();
        Ok(LoginSettings {
            policy: Arc::new(Policy { offers, passwords }),
            tokens: tokens.map(Arc::new),
            failure_delay_ms: number(self.text(FAILURE_DELAY_MS)),
            request_max_bytes: usize::try_from(number(self.text(MAX_RECEIVE_SIZE))).unwrap_or(usize::MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Loader;

    #[test]
    fn a_blank_after_required_does_not_make_client_certificates_optional() {
        let variables = [
            ("MILEPOST_LISTENERS", "SASL_SSL://h:1"),
            ("MILEPOST_SSL_KEYSTORE_LOCATION", "server.pem"),
            ("MILEPOST_SSL_TRUSTSTORE_LOCATION", "ca.pem"),
            ("MILEPOST_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "required "),
        ];
        let mut loader = Loader::default();
        loader.environment(variables.into_iter().map(|(name, value)| (name.into(), value.into()))).unwrap();
        let tls = loader.finish().unwrap().listeners.remove(0).security.tls.unwrap();
        assert_eq!(tls.client_auth, ClientAuth::Required(Pem::File("ca.pem".into())));
    }
}
