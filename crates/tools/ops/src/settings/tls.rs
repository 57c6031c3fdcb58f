//! Interprets the settings of TLS: trusted certificates, and the client's own.
//!
//! If a key store has several keys, milepost presents the first certificate whose CA the broker trusts. Like
//! Java, milepost accepts a broker certificate even if it uses X.509 version 1, is marked as a CA, or has the
//! host name only in its common name (CN).

use std::io;
use std::path::Path;

use milepost_client::{NameCheck, Roots, Tls, TlsOptions};
use milepost_keys::{KeyError, Passwords};

use super::Properties;

pub(super) const KEYSTORE: &str = "ssl.keystore.location";
pub(super) const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
pub(super) const TRUSTSTORE: &str = "ssl.truststore.location";
pub(super) const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";
/// In place of a path, librdkafka takes this word for the authorities of the system.
const PROBE: &str = "probe";

/// Returns the TLS for connections to brokers: the certificates to trust, the client's own, and whether host
/// names are checked.
pub(super) fn tls(settings: &Properties) -> Result<Tls, String> {
    let verification = settings.get("enable.ssl.certificate.verification");
    if verification.is_some_and(|value| value.eq_ignore_ascii_case("false")) {
        return Err(
            "enable.ssl.certificate.verification=false is not supported; set ssl.ca.location to the CA that signed the \
             brokers' certificates"
                .to_owned(),
        );
    }

    let roots = trusted_authorities(settings)?.map_or(Roots::System, Roots::Pem);
    let identities = identities(settings)?;
    let name_check = match settings.get("ssl.endpoint.identification.algorithm").map(String::as_str) {
        None | Some("https" | "HTTPS") => NameCheck::Required,
        Some("" | "none") => NameCheck::Skipped,
        Some(other) => {
            return Err(format!(
                "ssl.endpoint.identification.algorithm={other} is not supported; use https, or none to accept any host name"
            ));
        }
    };
    Tls::new(&TlsOptions { roots, identities, name_check }).map_err(|error| error.to_string())
}

/// Returns the certificates that the usual settings of Java and librdkafka trust, as PEM. `None` stands for
/// those of the system.
pub(super) fn trusted_authorities(settings: &Properties) -> Result<Option<Vec<u8>>, String> {
    authorities(settings, &["ssl.ca.pem", "ssl.truststore.certificates"], &["ssl.ca.location", TRUSTSTORE])
}

/// Returns the trusted certificates as PEM. `None` stands for those of the system.
/// They come from the first `inline` setting, which has their text, or else from the first of `locations`,
/// which names a file or folder.
pub(super) fn authorities(
    settings: &Properties,
    inline: &[&str],
    locations: &[&str],
) -> Result<Option<Vec<u8>>, String> {
    if let Some(text) = inline.iter().find_map(|name| settings.get(*name)) {
        return Ok(Some(text.clone().into_bytes()));
    }

    let Some(location) = locations.iter().find_map(|name| settings.get(*name)) else { return Ok(None) };
    let path = Path::new(location);
    if path == Path::new(PROBE) && !path.exists() {
        return Ok(None);
    }

    let password = password(settings, TRUSTSTORE_PASSWORD);
    let found = milepost_keys::authorities_at(path, &password, TRUSTSTORE_PASSWORD, read)?;
    Ok(Some(milepost_keys::certificates_as_pem(&found)))
}

/// The client's certificates and its key, as PEM without encryption.
type Identity = (Vec<u8>, Vec<u8>);

/// Returns the client's own certificates with their keys: from separate settings for the two, or else all
/// that a key store has.
pub(super) fn identities(settings: &Properties) -> Result<Vec<Identity>, String> {
    let inline = ["ssl.certificate.pem", "ssl.keystore.certificate.chain"];
    let certificates = read_input(settings, &inline, "ssl.certificate.location")?;
    let key = read_input(settings, &["ssl.key.pem", "ssl.keystore.key"], "ssl.key.location")?;
    let store_password = password(settings, KEYSTORE_PASSWORD);
    let key_password = password(settings, "ssl.key.password");
    let passwords = Passwords { store: &store_password, key: &key_password };

    let found = match (certificates, key) {
        (Some(certificates), Some(key)) => {
            let chain = milepost_keys::chain(&certificates.bytes, &store_password)
                .map_err(|error| certificates.explain(&error))?;
            let private_key =
                milepost_keys::private_key(&key.bytes, passwords).map_err(|error| key.explain(&error))?;
            vec![(chain, private_key)]
        }
        (None, None) => match read_input(settings, &[], KEYSTORE)? {
            Some(store) => {
                milepost_keys::identities(&store.bytes, passwords).map_err(|error| store.explain(&error))?
            }
            None => Vec::new(),
        },
        _ => return Err("the client's certificate or its private key is not set; set both".to_owned()),
    };

    let as_pem = |(chain, key): &milepost_keys::Identity| {
        (milepost_keys::certificates_as_pem(chain), milepost_keys::key_as_pem(key))
    };
    Ok(found.iter().map(as_pem).collect())
}

/// Returns the password in a setting, which is empty if it is not set.
fn password(settings: &Properties, name: &str) -> String {
    settings.get(name).cloned().unwrap_or_default()
}

/// The content of a setting or a file.
struct Input {
    /// The name of the setting, or the path.
    origin: String,
    bytes: Vec<u8>,
}

impl Input {
    /// Returns the text of an error in this input, after its origin.
    fn explain(&self, error: &KeyError) -> String {
        format!("{}: {}", self.origin, error.with_setting(KEYSTORE_PASSWORD))
    }
}

/// Returns the text of the first `inline` setting that is set, or else the content of the file that the
/// setting `location` names.
fn read_input(settings: &Properties, inline: &[&str], location: &str) -> Result<Option<Input>, String> {
    if let Some((name, text)) = inline.iter().find_map(|name| settings.get_key_value(*name)) {
        return Ok(Some(Input { origin: name.clone(), bytes: text.clone().into_bytes() }));
    }
    let Some(path) = settings.get(location).map(Path::new) else { return Ok(None) };
    let origin = path.display().to_string();
    let bytes = read(path).map_err(|error| format!("{origin}: {error}"))?;
    Ok(Some(Input { origin, bytes }))
}

/// Reads bytes, because a key store is binary. The parser of PEM turns its own input into text.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    milepost_properties::input::read(path, milepost_properties::input::FILE_BYTES_MAX)
}
