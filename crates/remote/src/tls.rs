//! TLS to stores.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use milepost_login::certificate::Converted;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, SignatureVerificationAlgorithm, UnixTime};

use crate::address::OpenError;

/// Whose certificates are trusted.
#[derive(Debug)]
pub(crate) struct Authorities(RootCertStore);

impl Authorities {
    pub(crate) fn none() -> Self {
        Self(RootCertStore::empty())
    }

    /// Some certificates of a system may be unreadable, and it may have none. If one is missing, the handshake reports it.
    pub(crate) fn of_system() -> Self {
        let mut trusted = RootCertStore::empty();
        trusted.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Self(trusted)
    }

    /// Adds those in the PEM file that a setting names.
    pub(crate) fn and_file(mut self, setting: &'static str, path: &Path) -> Result<Self, OpenError> {
        for certificate in certificates(setting, path)? {
            self.0.add(certificate).map_err(|error| unreadable(setting, path, &error))?;
        }
        Ok(self)
    }
}

/// What the certificate of a server must prove.
#[derive(Debug)]
pub(crate) enum Verification {
    Nothing,
    /// One of these has signed it.
    Authority(Authorities),
    /// It also has the name of the server.
    Full(Authorities),
}

/// The PEM files with which a client logs in.
pub(crate) struct Identity {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

/// The settings of a client.
pub(crate) fn client(
    verification: Verification,
    identity: Option<Identity>,
) -> Result<ClientConfig, OpenError> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key = identity.map(|identity| certified_key(&identity, &provider)).transpose()?;
    let verifier = Verifier { verification, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring has suites for every version")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    })
}

/// The certificate is not parsed here, because webpki refuses the version 1 that PostgreSQL's manual creates.
fn certified_key(identity: &Identity, provider: &CryptoProvider) -> Result<CertifiedKey, OpenError> {
    let chain = certificates("sslcert", &identity.certificate)?;
    let refused = |why: String| {
        unreadable("sslkey", &identity.key, &format!("{why}. Use a PEM key without a password"))
    };
    let text = crate::input::read(&identity.key).map_err(|error| refused(error.to_string()))?;
    let key = PrivateKeyDer::from_pem_slice(&text).map_err(|error| refused(error.to_string()))?;
    let key = provider.key_provider.load_private_key(key).map_err(|error| refused(error.to_string()))?;
    Ok(CertifiedKey::new(chain, key))
}

fn certificates(setting: &'static str, path: &Path) -> Result<Vec<CertificateDer<'static>>, OpenError> {
    let text = crate::input::read(path).map_err(|error| unreadable(setting, path, &error))?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match found.map_err(|error| unreadable(setting, path, &error))? {
        found if found.is_empty() => Err(unreadable(setting, path, &"it has no certificate in the form PEM")),
        found => Ok(found),
    }
}

fn unreadable(name: &'static str, path: &Path, why: &dyn std::fmt::Display) -> OpenError {
    OpenError::Setting { name, why: format!("{}: {why}", path.display()) }
}

/// Lets webpki decide, also about the certificates that only OpenSSL would accept ([`Converted`]).
#[derive(Debug)]
struct Verifier {
    verification: Verification,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (Verification::Authority(trusted) | Verification::Full(trusted)) = &self.verification else {
            return Ok(ServerCertVerified::assertion());
        };
        let converted = Converted::of(certificate);
        let all = self.algorithms.all;
        let over_signed: Vec<_> = converted
            .iter()
            .flat_map(|converted| all.iter().map(|algorithm| converted.over_signed(*algorithm)))
            .collect();
        let over_signed: Vec<&dyn SignatureVerificationAlgorithm> =
            over_signed.iter().map(|algorithm| algorithm as _).collect();
        let (certificate, algorithms) = match &converted {
            Some(converted) => (&converted.certificate, over_signed.as_slice()),
            None => (certificate, all),
        };
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &trusted.0, intermediates, now, algorithms)?;
        if matches!(self.verification, Verification::Full(_)) {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let converted = Converted::of(certificate).map(|converted| converted.certificate);
        verify_tls12_signature(
            message,
            converted.as_ref().unwrap_or(certificate),
            signature,
            &self.algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let converted = Converted::of(certificate).map(|converted| converted.certificate);
        verify_tls13_signature(
            message,
            converted.as_ref().unwrap_or(certificate),
            signature,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
