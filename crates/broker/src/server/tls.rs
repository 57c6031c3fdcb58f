//! The certificates of a listener, and what the server demands of its clients'.
//!
//! Renewed files count for new connections, without a restart. Open connections keep what they agreed on.

use std::cell::{Cell, RefCell};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use milepost_login::{certificate_public_key, certificate_subject, pem};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{RootCertStore, ServerConfig, ServerConnection, version};

use crate::access::Principal;
use crate::config::{ClientAuth, Pem, TlsSettings, TlsVersion};

/// How often the server looks for renewed files.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// What tells a renewed file from the old one: its identity, size, and the time of the last change.
type Stamp = Option<(u64, u64, i64, i64)>;

/// TLS of one listener.
pub(super) struct Tls {
    settings: Arc<TlsSettings>,
    config: RefCell<Arc<ServerConfig>>,
    stamps: Cell<[Stamp; 3]>,
}

impl Tls {
    /// Reads the certificates.
    ///
    /// # Errors
    /// What is wrong with them, for people.
    pub(super) fn new(settings: &TlsSettings) -> Result<Self, String> {
        let stamps = stamps(settings);
        let config = configure(settings)?;
        Ok(Self {
            settings: Arc::new(settings.clone()),
            config: RefCell::new(Arc::new(config)),
            stamps: Cell::new(stamps),
        })
    }

    /// The server's side of a new connection.
    pub(super) fn accept(&self) -> Result<ServerConnection, String> {
        ServerConnection::new(Arc::clone(&self.config.borrow())).map_err(|error| error.to_string())
    }

    /// Who the client is by its certificate.
    ///
    /// # Errors
    /// Why the connection must be closed.
    pub(super) fn principal(&self, connection: &ServerConnection) -> Result<Principal, String> {
        let Some(certificate) = connection.peer_certificates().and_then(|chain| chain.first()) else {
            return Ok(Principal::default());
        };
        let subject =
            certificate_subject(certificate).ok_or("cannot read the subject of the client's certificate")?;
        let user = self.settings.principal_rules.apply(&subject);
        let user =
            user.ok_or_else(|| format!("no rule in ssl.principal.mapping.rules matches {subject:?}"))?;
        Ok(Principal::user(&user))
    }

    /// Takes renewed files for new connections, again and again. If they cannot be used, the old ones stay.
    pub(super) async fn follow_files(self: Rc<Self>, listener: String) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let (settings, known) = (Arc::clone(&self.settings), self.stamps.get());
            match tokio::task::spawn_blocking(move || renewed(&settings, known)).await {
                Ok(renewed) => self.take_renewed(&listener, renewed),
                Err(error) => {
                    tracing::error!("cannot read the certificates of the listener {listener}: {error}");
                }
            }
        }
    }

    fn take_renewed(&self, listener: &str, renewed: Option<Renewed>) {
        let Some((stamps, config)) = renewed else { return };
        self.stamps.set(stamps);
        match config {
            Ok(config) => {
                self.config.replace(Arc::new(config));
                tracing::info!("the listener {listener} uses renewed certificates for new connections");
            }
            Err(why) => tracing::error!("the listener {listener} keeps its old certificates: {why}"),
        }
    }
}

/// Files that have changed, and the configuration with them.
type Renewed = ([Stamp; 3], Result<ServerConfig, String>);

/// The configuration with the present files, if one of them has changed.
fn renewed(settings: &TlsSettings, known: [Stamp; 3]) -> Option<Renewed> {
    // The time of the change comes before the content, so a change in between is found next time.
    let stamps = stamps(settings);
    (stamps != known).then(|| (stamps, configure(settings)))
}

/// The authorities that may sign the certificates of clients.
fn trusted(settings: &TlsSettings) -> Option<&Pem> {
    match &settings.client_auth {
        ClientAuth::None => None,
        ClientAuth::Requested(trusted) | ClientAuth::Required(trusted) => Some(trusted),
    }
}

fn stamps(settings: &TlsSettings) -> [Stamp; 3] {
    [Some(&settings.key), Some(&settings.certificates), trusted(settings)].map(|pem| match pem {
        Some(Pem::File(path)) => stamp(path),
        Some(Pem::Text(_)) | None => None,
    })
}

/// Follows links, which Kubernetes replaces instead of the files.
fn stamp(path: &Path) -> Stamp {
    let file = std::fs::metadata(path).ok()?;
    Some((file.ino(), file.size(), file.mtime(), file.mtime_nsec()))
}

fn configure(settings: &TlsSettings) -> Result<ServerConfig, String> {
    let provider = Arc::new(ring::default_provider());
    let versions: Vec<_> = settings
        .versions
        .iter()
        .map(|version| match version {
            TlsVersion::V1_2 => &version::TLS12,
            TlsVersion::V1_3 => &version::TLS13,
        })
        .collect();
    let certificates = read(&settings.certificates, pem::certificates)?;
    let key = read(&settings.key, pem::private_key)?;
    let identity = identity(&provider, certificates, key)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions)
        .map_err(|error| error.to_string())?;
    let Some(trusted) = trusted(settings) else {
        let mut config = builder.with_no_client_auth().with_cert_resolver(identity);
        // Clients that come back need no new signature. The server keeps nothing for them.
        config.ticketer = ring::Ticketer::new().map_err(|error| error.to_string())?;
        return Ok(config);
    };
    let mut authorities = RootCertStore::empty();
    for certificate in read(trusted, pem::certificates)? {
        authorities.add(certificate).map_err(|error| format!("cannot use a trusted certificate: {error}"))?;
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(authorities), provider);
    let verifier = match &settings.client_auth {
        ClientAuth::Requested(_) => verifier.allow_unauthenticated(),
        ClientAuth::None | ClientAuth::Required(_) => verifier,
    };
    let verifier = verifier.build().map_err(|error| error.to_string())?;
    let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(identity);
    // Every connection shows its certificate again, so one that has expired or is no longer trusted ends there.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// The certificate with its key. The server does not judge its own certificate, because clients accept more than rustls does.
fn identity(
    provider: &CryptoProvider,
    certificates: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<SingleCertAndKey>, String> {
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|error| format!("cannot use the private key: {error}"))?;
    let certified = certificates.first().and_then(|certificate| certificate_public_key(certificate));
    if key.public_key().is_some_and(|own| certified != Some(own.as_ref())) {
        return Err("the private key does not belong to the first certificate".to_owned());
    }
    Ok(Arc::new(SingleCertAndKey::from(CertifiedKey::new(certificates, key))))
}

fn read<T>(pem: &Pem, parse: fn(&[u8]) -> Result<T, pem::PemError>) -> Result<T, String> {
    match pem {
        Pem::Text(text) => parse(text.expose()).map_err(|error| error.to_string()),
        Pem::File(path) => {
            let text = crate::input::read(path, crate::input::FILE_BYTES_MAX)
                .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
            if !pem::is_pem(&text) {
                return Err(format!(
                    "{} is not a PEM file; to convert a PKCS12 key store: openssl pkcs12 -nodes -in STORE -out NEW.pem",
                    path.display()
                ));
            }
            parse(&text).map_err(|error| format!("{}: {error}", path.display()))
        }
    }
}

#[cfg(test)]
mod tests;
