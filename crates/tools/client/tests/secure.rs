//! Connections with TLS and SASL to a broker that the test simulates.

use std::io::{Read, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use milepost_client::{
    Address, AwsSigner, ClientError, Connection, Deadline, Lease, Login, NameCheck, Options, Renewed, Roots,
    Security, Tls, TlsOptions, User,
};
use milepost_wire::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use milepost_wire::messages::sasl_authenticate::SaslAuthenticateResponse;
use milepost_wire::messages::sasl_handshake::SaslHandshakeResponse;
use milepost_wire::{ApiKey, ErrorCode, Response, encode_response};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

const CA: &[u8] = include_bytes!("fixtures/ca.pem");
const CERTIFICATE: &[u8] = include_bytes!("fixtures/server.pem");
const KEY: &[u8] = include_bytes!("fixtures/server-key.pem");
const PATIENCE: Duration = Duration::from_secs(30);

/// The header of a request: the API and the correlation id.
struct Asked {
    api: i16,
    version: i16,
    correlation_id: i32,
    frame: Vec<u8>,
}

/// Simulates a broker that answers ApiVersions, and PLAIN with `verdict`. Returns the token that it received.
fn broker(verdict: ErrorCode) -> (u16, JoinHandle<Option<Vec<u8>>>) {
    broker_with(CERTIFICATE, verdict)
}

/// Like [`broker`], with another certificate for the same key.
fn broker_with(certificate: &'static [u8], verdict: ErrorCode) -> (u16, JoinHandle<Option<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let thread = std::thread::spawn(move || {
        let provider = Arc::new(milepost_keys::crypto_provider());
        let certificates =
            CertificateDer::pem_slice_iter(certificate).collect::<Result<Vec<_>, _>>().unwrap();
        let key = PrivateKeyDer::from_pem_slice(KEY).unwrap();
        let key = provider.key_provider.load_private_key(key).unwrap();
        // This server does not check its certificate, like Java's servers.
        let shown = Arc::new(SingleCertAndKey::from(CertifiedKey::new(certificates, key)));
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(shown);
        let (stream, _) = listener.accept().unwrap();
        let mut stream = StreamOwned::new(ServerConnection::new(Arc::new(config)).unwrap(), stream);
        let mut token = None;
        while let Some(asked) = read(&mut stream) {
            let out = match asked.api {
                18 => answer(&asked, &versions()),
                17 => {
                    answer(&asked, &SaslHandshakeResponse { mechanisms: vec!["PLAIN"], ..Default::default() })
                }
                _ => {
                    token = Some(asked.frame.clone());
                    answer(&asked, &SaslAuthenticateResponse { error_code: verdict, ..Default::default() })
                }
            };
            if stream.write_all(&out).is_err() {
                break;
            }
        }
        token
    });
    (port, thread)
}

fn versions() -> ApiVersionsResponse<'static> {
    let api_version =
        |api: ApiKey, max_version| ApiVersion { api_key: api.code(), min_version: 0, max_version };
    ApiVersionsResponse {
        api_keys: vec![api_version(ApiKey::SaslHandshake, 1), api_version(ApiKey::SaslAuthenticate, 1)],
        ..ApiVersionsResponse::default()
    }
}

fn answer<'a>(asked: &Asked, response: &impl Response<'a>) -> Vec<u8> {
    let mut out = Vec::new();
    encode_response(&mut out, response, asked.version, asked.correlation_id).unwrap();
    out
}

fn read(stream: &mut impl Read) -> Option<Asked> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).ok()?;
    let number = |at: usize| i16::from_be_bytes([frame[at], frame[at + 1]]);
    let correlation_id = i32::from_be_bytes([frame[4], frame[5], frame[6], frame[7]]);
    Some(Asked { api: number(0), version: number(2), correlation_id, frame })
}

fn open(host: &str, port: u16, tls: &TlsOptions) -> Result<Connection, ClientError> {
    let user = User { name: "alice".to_owned(), password: "secret".to_owned() };
    open_with(host, port, tls, Login::Plain(user))
}

fn open_with(host: &str, port: u16, tls: &TlsOptions, login: Login) -> Result<Connection, ClientError> {
    let security = Security { tls: Some(Tls::new(tls).unwrap()), login: Some(login) };
    let options = Options { security, ..Options::default() };
    let address = Address { host: host.to_owned(), port };
    Connection::open(&address, &options, Deadline::after(&options.clock, PATIENCE))
}

fn trusting() -> TlsOptions {
    TlsOptions { roots: Roots::Pem(CA.to_vec()), ..TlsOptions::default() }
}

#[test]
fn a_trusted_broker_gets_the_login() {
    let (port, broker) = broker(ErrorCode::None);
    drop(open("localhost", port, &trusting()).unwrap());
    let token = broker.join().unwrap().unwrap();
    assert!(token.ends_with(b"\0alice\0secret"), "{}", token.escape_ascii());
}

#[test]
fn a_broker_of_aws_gets_the_message_that_the_caller_signs_for_it() {
    let signer: AwsSigner = Arc::new(|host| Ok(format!("signed for {host}")));
    let login = Login::Aws(Renewed::new(move |_| Ok(Lease { value: Arc::clone(&signer), lasts: None })));
    let (port, broker) = broker(ErrorCode::None);
    drop(open_with("localhost", port, &trusting(), login).unwrap());
    assert!(broker.join().unwrap().unwrap().ends_with(b"signed for localhost"));
}

#[test]
fn a_refused_login_is_reported_with_its_error_code() {
    let (port, broker) = broker(ErrorCode::SaslAuthenticationFailed);
    let error = open("localhost", port, &trusting()).unwrap_err();
    assert!(matches!(error, ClientError::Authentication { .. }), "{error}");
    assert!(error.to_string().contains("[SASL_AUTHENTICATION_FAILED]"), "{error}");
    broker.join().unwrap();
}

#[test]
fn a_broker_with_another_name_gets_no_password() {
    let (port, broker) = broker(ErrorCode::None);
    let error = open("127.0.0.1", port, &trusting()).unwrap_err();
    assert!(matches!(error, ClientError::Connect { .. }), "{error}");
    assert_eq!(broker.join().unwrap(), None);
}

#[test]
fn without_a_name_check_the_signature_is_still_checked() {
    let any_name = TlsOptions { name_check: NameCheck::Skipped, ..trusting() };
    let (port, trusted) = broker(ErrorCode::None);
    drop(open("127.0.0.1", port, &any_name).unwrap());
    trusted.join().unwrap().unwrap();
    // An authority that has not signed the broker's certificate.
    let (port, stranger) = broker(ErrorCode::None);
    let others = TlsOptions { roots: Roots::Pem(CERTIFICATE.to_vec()), ..any_name };
    assert!(open("localhost", port, &others).is_err());
    assert_eq!(stranger.join().unwrap(), None);
}

/// OpenSSL 3.0 and Java 17 accepted each of these for localhost, and refused them for other names and with
/// another authority of the same name.
#[test]
fn certificates_that_java_and_openssl_accept_are_accepted() {
    let authority = include_bytes!("fixtures/old-authority.pem").as_slice();
    let self_signed = include_bytes!("fixtures/self-signed.pem").as_slice();
    let of_the_same_name = include_bytes!("fixtures/old-authority-of-the-same-name.pem").as_slice();
    for (certificate, trusted) in [
        (include_bytes!("fixtures/version-1.pem").as_slice(), authority),
        (include_bytes!("fixtures/version-1-chain.pem"), authority),
        (include_bytes!("fixtures/common-name.pem"), authority),
        (self_signed, self_signed),
    ] {
        let trusting = |pem: &[u8]| TlsOptions { roots: Roots::Pem(pem.to_vec()), ..TlsOptions::default() };
        let any_name = |pem| TlsOptions { name_check: NameCheck::Skipped, ..trusting(pem) };
        for (host, options, is_accepted) in [
            ("localhost", trusting(trusted), true),
            ("127.0.0.1", trusting(trusted), false),
            ("127.0.0.1", any_name(trusted), true),
            ("localhost", any_name(of_the_same_name), false),
            ("localhost", any_name(CA), false),
        ] {
            let (port, broker) = broker_with(certificate, ErrorCode::None);
            let opened = open(host, port, &options);
            assert_eq!(opened.is_ok(), is_accepted, "{host} {options:?}: {opened:?}");
            drop(opened);
            assert_eq!(broker.join().unwrap().is_some(), is_accepted);
        }
    }
}

#[test]
fn a_refused_certificate_is_explained() {
    for (host, options, words) in [
        ("127.0.0.1", trusting(), ", not for 127.0.0.1; connect by"),
        (
            "localhost",
            TlsOptions { roots: Roots::Pem(CERTIFICATE.to_vec()), ..TlsOptions::default() },
            "ssl.ca.location",
        ),
    ] {
        let (port, broker) = broker(ErrorCode::None);
        let error = open(host, port, &options).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
        broker.join().unwrap();
    }
    for (certificate, trusted, words) in [
        (
            include_bytes!("fixtures/common-name.pem").as_slice(),
            include_bytes!("fixtures/old-authority-of-the-same-name.pem").as_slice(),
            "the CA file has a different key for the issuer",
        ),
        (
            include_bytes!("fixtures/below-no-authority.pem"),
            include_bytes!("fixtures/above-no-authority.pem"),
            "is not a CA certificate",
        ),
    ] {
        let (port, broker) = broker_with(certificate, ErrorCode::None);
        let options = TlsOptions { roots: Roots::Pem(trusted.to_vec()), ..TlsOptions::default() };
        let error = open("localhost", port, &options).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
        broker.join().unwrap();
    }
}

#[test]
fn an_invalid_certificate_is_refused() {
    for pem in [b"".as_slice(), b"no", KEY] {
        let options = TlsOptions { roots: Roots::Pem(pem.to_vec()), ..TlsOptions::default() };
        assert!(matches!(Tls::new(&options), Err(ClientError::Tls(_))));
    }
}

#[test]
fn a_broker_without_tls_causes_an_error_at_once() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let thread = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut some = [0; 16];
        let _ = stream.read(&mut some);
        // A broker that reads the TLS hello as the length of a frame closes the connection.
    });
    let error = open("localhost", port, &trusting()).unwrap_err();
    assert!(error.is_connection(), "{error}");
    thread.join().unwrap();
}

#[test]
fn a_login_that_msk_puts_off_is_repeated_and_a_refused_one_is_not() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address: Address = listener.local_addr().unwrap().to_string().parse().unwrap();
    let thread = std::thread::spawn(move || {
        for error_message in [Some("[7490]: Too many connects"), None, Some("[7491]: Access denied")] {
            let (mut stream, _) = listener.accept().unwrap();
            let error_code = error_message.map_or(ErrorCode::None, |_| ErrorCode::SaslAuthenticationFailed);
            while let Some(asked) = read(&mut stream) {
                let out = match asked.api {
                    18 => answer(&asked, &versions()),
                    17 => answer(&asked, &SaslHandshakeResponse::default()),
                    _ => answer(
                        &asked,
                        &SaslAuthenticateResponse { error_code, error_message, ..Default::default() },
                    ),
                };
                stream.write_all(&out).unwrap();
            }
        }
    });

    let login = Login::Plain(User { name: "ops".into(), password: "secret".into() });
    let options = Options { security: Security { tls: None, login: Some(login) }, ..Options::default() };
    let open = || Connection::open(&address, &options, Deadline::after(&options.clock, PATIENCE)).map(drop);
    open().unwrap();
    assert!(matches!(open(), Err(ClientError::Authentication { .. })));
    thread.join().unwrap();
}
