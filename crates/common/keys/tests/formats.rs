//! Files of OpenSSL and keytool, and the certificates in them.

use std::fs;
use std::path::Path;

use milepost_keys::{
    ClientVerifier, KeyError, Passwords, Validity, Verification, authorities, authorities_at,
    certificates_as_pem, certified_key, chain, client_config, identities, key_as_pem, private_key,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::{RootCertStore, SignatureScheme};

const STORE: &str = "store-secret";
const KEY: &str = "key-secret";

fn file(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)).expect("a fixture")
}

fn certificate(name: &str) -> CertificateDer<'static> {
    chain(&file(name), "").expect("a certificate").remove(0)
}

/// The chain in a store, if its key fits.
fn identity(bytes: &[u8], store: &str, key: &str) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    Ok(certified_key(chain(bytes, store)?, &private_key(bytes, Passwords { store, key })?)?.cert)
}

#[test]
fn a_key_store_gives_its_key_and_its_chain() {
    let expected = vec![certificate("version-1.pem"), certificate("ca.pem")];
    for (name, store, key) in [
        ("keytool.jks", STORE, KEY),
        ("openssl.p12", STORE, ""),
        ("bouncy-castle.p12", STORE, ""),
        ("openssl-legacy.p12", STORE, "unused"),
        ("openssl-no-password.p12", "", ""),
        ("openssl-plain.p12", "", ""),
        ("openssl-umlaut.p12", "größe", ""),
    ] {
        assert_eq!(identity(&file(name), store, key).as_ref(), Ok(&expected), "{name}");
    }
    for name in ["keytool-ec.p12", "keytool-legacy-rsa.p12"] {
        assert_eq!(identity(&file(name), STORE, "").map(|chain| chain.len()), Ok(1), "{name}");
    }
}

#[test]
fn bytes_after_a_store_of_pkcs12_are_ignored() {
    for name in ["openssl.p12", "bouncy-castle.p12"] {
        let longer = [file(name), b"\r\n".to_vec()].concat();
        assert_eq!(identity(&longer, STORE, "").map(|chain| chain.len()), Ok(2), "{name}");
    }
}

#[test]
fn a_line_end_after_a_store_of_jks_or_a_file_in_der_is_ignored() {
    for line_end in [&b"\n"[..], b"\r\n"] {
        let store = [&file("keytool.jks"), line_end].concat();
        assert_eq!(identity(&store, STORE, KEY).map(|chain| chain.len()), Ok(2));
        assert_eq!(identity(&store, "wrong", KEY), Err(KeyError::StorePassword));

        for trusted in [&file("keytool-trust.jks")[..], &certificate("ca.pem")] {
            assert_eq!(authorities(&[trusted, line_end].concat(), STORE), Ok(vec![certificate("ca.pem")]));
        }
        let key = [&file("key-aes.der"), line_end].concat();
        assert!(private_key(&key, Passwords { store: "", key: KEY }).is_ok());
    }
}

#[test]
fn a_client_with_two_keys_shows_the_one_from_the_authority_of_the_server() {
    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca.pem")).expect("an authority");
    let subjects = roots.subjects();
    for name in ["two-keys.jks", "two-keys.p12"] {
        let found = identities(&file(name), Passwords { store: STORE, key: "" }).expect("two keys");
        let keys = found.into_iter().map(|(chain, key)| certified_key(chain, &key).expect("a pair"));
        let resolver = client_config(Verification::Nothing, keys).client_auth_cert_resolver;
        let shown = |authorities: &[&[u8]]| {
            resolver.resolve(authorities, &[SignatureScheme::ECDSA_NISTP256_SHA256]).expect("a key").cert[0]
                .clone()
        };
        assert_eq!(shown(&[subjects[0].as_ref()]), certificate("version-1.pem"), "{name}");
        assert_ne!(shown(&[]), certificate("version-1.pem"), "{name}: the other key comes first");
    }
}

#[test]
fn a_certificate_with_the_uses_of_openssl_is_read_unless_it_is_rejected() {
    assert_eq!(authorities(&file("ca-trusted.pem"), ""), Ok(vec![certificate("ca.pem")]));
    assert!(authorities(&file("ca-rejected.pem"), "").is_err_and(|why| why.to_string().contains("rejected")));
}

#[test]
fn an_encrypted_key_may_be_der() {
    let read = |key| private_key(&file("key-aes.der"), Passwords { store: "", key });
    assert!(certified_key(vec![certificate("version-1.pem")], &read(KEY).expect("a key")).is_ok());
    assert_eq!(read("wrong"), Err(KeyError::KeyPassword));
}

#[test]
fn a_trust_store_gives_what_java_trusts() {
    for (name, password, expected) in [
        ("keytool-trust.jks", STORE, "ca.pem"),
        ("keytool-trust.jks", "", "ca.pem"),
        ("keytool-trust.p12", STORE, "ca.pem"),
        ("openssl-trust.p12", STORE, "ca.pem"),
        ("keytool.jks", STORE, "version-1.pem"),
        ("openssl.p12", STORE, "version-1.pem"),
    ] {
        assert_eq!(authorities(&file(name), password), Ok(vec![certificate(expected)]), "{name}");
    }
}

#[test]
fn an_encrypted_key_needs_its_password() {
    for form in ["aes", "3des", "pkcs12-3des", "traditional-aes", "traditional-3des"] {
        let both = [file(&format!("key-{form}.pem")), file("version-1.pem")].concat();
        let one_line = String::from_utf8_lossy(&both).replace('\n', " ").into_bytes();
        for text in [both, one_line] {
            assert_eq!(identity(&text, "", KEY), Ok(vec![certificate("version-1.pem")]), "{form}");
            assert_eq!(identity(&text, "", "wrong"), Err(KeyError::KeyPassword), "{form}");
            let key = private_key(&text, Passwords { store: "", key: KEY }).expect("a key");
            assert_eq!(private_key(&key_as_pem(&key), Passwords::default()), Ok(key), "{form}");
        }
    }
}

#[test]
fn a_refusal_names_its_cause() {
    for (name, store, expected) in [
        ("keytool.jks", "wrong", KeyError::StorePassword),
        ("keytool.jks", STORE, KeyError::KeyPassword),
        ("openssl.p12", "", KeyError::StorePassword),
        ("openssl-legacy.p12", "wrong", KeyError::StorePassword),
        ("keytool-trust.jks", STORE, KeyError::NoKey),
        ("README.md", "", KeyError::Format),
    ] {
        assert_eq!(identity(&file(name), store, ""), Err(expected), "{name}");
    }
    assert_eq!(identity(&[file("ca.pem"), file("key.pem")].concat(), "", ""), Err(KeyError::Mismatch));
}

#[test]
fn a_damaged_store_causes_no_panic() {
    for (name, store) in [("keytool.jks", STORE), ("openssl-plain.p12", "")] {
        let whole = file(name);
        for at in 0..whole.len() {
            assert!(chain(&whole[..at], store).is_err(), "{name} cut at {at}");
            let mut changed = whole.clone();
            changed[at] ^= 0xff;
            // Without a password nothing checks the content.
            assert!(chain(&changed, store).is_err() || store.is_empty(), "{name} changed at {at}");
        }
    }
}

#[test]
fn a_certificate_may_be_der_or_utf_16() {
    let expected = vec![certificate("ca.pem")];
    let wide = certificates_as_pem(&expected).into_iter().flat_map(|byte| [byte, 0]);
    for bytes in [expected[0].to_vec(), [0xff, 0xfe].into_iter().chain(wide).collect()] {
        assert_eq!(authorities(&bytes, "").as_ref(), Ok(&expected));
    }
}

#[test]
fn a_folder_gives_the_certificates_of_all_its_files() {
    let folder = tempfile::tempdir().expect("a folder");
    let write = |name: &str, bytes: &[u8]| fs::write(folder.path().join(name), bytes).expect("a file");
    let found = || authorities_at(folder.path(), "", "", |path| fs::read(path));
    fs::create_dir(folder.path().join("..data")).expect("a folder");
    write("README", b"text");
    write("tls.key", &file("key.pem"));
    assert!(found().is_err_and(|why| why.contains("no file in the folder has a certificate")));
    for (name, fixture) in [("a.crt", "ca.pem"), ("1f2e3d4c.0", "ca.pem"), ("b.pem", "version-1.pem")] {
        write(name, &file(fixture));
    }
    assert_eq!(found().map(|all| all.len()), Ok(2));
    write("cut.pem", &file("ca.pem")[..100]);
    assert!(found().is_err_and(|why| why.contains("cut.pem")));
}

#[test]
fn a_converted_client_certificate_passes_all_other_checks() {
    let accepts = |trusted: &str, shown: &CertificateDer<'_>| {
        let mut roots = RootCertStore::empty();
        roots.add(certificate(trusted)).expect("an authority");
        let verifier = ClientVerifier::required(roots).expect("a verifier");
        verifier.verify_client_cert(shown, &[], UnixTime::now()).is_ok()
    };
    let valid = certificate("version-1.pem");
    assert!(accepts("ca.pem", &valid));
    assert!(accepts("ca.pem", &certificate("ca.pem")), "a trusted certificate that has signed itself");
    assert!(!accepts("expired.pem", &valid), "another authority");
    assert!(!accepts("ca.pem", &certificate("expired.pem")));
    assert!(!accepts("ca.pem", &certificate("only-for-servers.pem")));
    let mut renamed = valid.to_vec();
    let at = renamed.windows(9).position(|name| name == b"localhost").expect("the subject");
    renamed[at] = b'v';
    assert!(!accepts("ca.pem", &renamed.into()), "the signature is of another subject");
}

#[test]
fn the_time_left_is_negative_after_the_expiry() {
    let remaining = |name| {
        Validity::from_certificate(&certificate(name))
            .expect("a date")
            .remaining_seconds(std::time::SystemTime::now())
    };
    assert!(remaining("expired.pem") < 0 && remaining("version-1.pem") > 50 * 365 * 86400);
}

#[test]
fn a_certificate_is_invalid_before_its_start_and_after_its_end() {
    let validity = Validity::from_certificate(&certificate("not-yet-valid.pem")).expect("two dates");
    let at = |seconds| {
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
        validity.invalid_at(time).map(|why| why.to_string())
    };
    let (start, end) = (4_733_510_400, 4_922_899_200);
    assert_eq!(at(start - 1).as_deref(), Some("is not valid before 2120-01-01T00:00:00Z"));
    assert_eq!((at(start), at(end)), (None, None));
    assert_eq!(at(end + 1).as_deref(), Some("expired at 2126-01-01T00:00:00Z"));
}
