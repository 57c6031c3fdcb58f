//! Interprets the settings of Java's clients and of librdkafka: brokers, TLS and SASL.

use std::path::{Path, PathBuf};

use milepost_client::{NameCheck, Roots, Security, Tls, TlsOptions, is_pem};
use milepost_settings::Providers;

use super::login::{TOKEN_COMMAND, login};
use super::profile::CLIENT_CONFIG;
use super::{Properties, properties};
use crate::failure::Failure;
use crate::quote;

/// The names of the setting with the brokers; the first one counts.
const BROKERS: [&str; 2] = ["bootstrap.servers", "metadata.broker.list"];

/// The settings of a connection.
#[derive(Debug, Default)]
pub(crate) struct ClientSettings {
    /// The addresses of the brokers.
    pub(crate) bootstrap: Option<String>,
    /// The `client.id`.
    pub(crate) client_id: Option<String>,
    /// TLS and SASL.
    pub(crate) security: Security,
}

/// A folder of the user, according to the XDG base directory specification.
pub(crate) fn home_folder(variable: &str, below_home: &str) -> Option<PathBuf> {
    let settings = std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    settings.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(below_home)))
}

impl ClientSettings {
    /// Interprets settings. It ignores all that do not concern connections: such files also have settings of consumers
    /// and producers.
    pub(crate) fn of(settings: Properties) -> Result<Self, Failure> {
        let mut settings = with_client_config(settings)?;
        let providers = resolve(&mut settings, takes_placeholders)?;
        understand(&settings).map_err(|why| Failure::Usage(providers.hide(&why)))
    }
}

fn with_client_config(mut settings: Properties) -> Result<Properties, Failure> {
    let Some(path) = settings.remove(CLIENT_CONFIG) else { return Ok(settings) };
    let mut below = properties(Path::new(&path))?;
    below.append(&mut settings);
    Ok(below)
}

fn resolve(settings: &mut Properties, is_meant: impl Fn(&str) -> bool) -> Result<Providers, Failure> {
    let mut providers = Providers::new(settings.iter().map(|(name, value)| (&**name, &**value)));
    for (name, value) in settings.iter_mut().filter(|(name, _)| is_meant(name)) {
        *value = providers.resolve(value).map_err(|why| Failure::Usage(format!("{name}: {why}")))?;
    }
    Ok(providers)
}

/// Only these settings, with their placeholders resolved.
pub(crate) fn resolved(
    mut settings: Properties,
    is_meant: impl Fn(&str) -> bool,
) -> Result<Properties, Failure> {
    resolve(&mut settings, &is_meant)?;
    settings.retain(|name, _| is_meant(name));
    Ok(settings)
}

/// The brokers that settings name. It reads no key and starts no login.
pub(crate) fn brokers(settings: Properties) -> Result<Option<String>, Failure> {
    let found = resolved(with_client_config(settings)?, |name| BROKERS.contains(&name))?;
    Ok(found.into_values().next())
}

/// Whether a setting concerns connections. Others may have providers that only their own program knows. In a command, `${A:-b}` is
/// for the shell.
fn takes_placeholders(name: &str) -> bool {
    const NAMES: [&str; 4] = ["bootstrap.servers", "client.id", "metadata.broker.list", "security.protocol"];
    const PREFIXES: [&str; 4] = ["enable.ssl.", "https.", "sasl.", "ssl."];
    name != TOKEN_COMMAND && (NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix)))
}

fn understand(settings: &Properties) -> Result<ClientSettings, String> {
    let first = |names: &[&str]| names.iter().find_map(|name| settings.get(*name)).cloned();
    let protocol = first(&["security.protocol"]).unwrap_or_else(|| "PLAINTEXT".to_owned());
    let (encrypted, authenticated) = match protocol.to_ascii_uppercase().as_str() {
        "PLAINTEXT" => (false, false),
        "SSL" => (true, false),
        "SASL_PLAINTEXT" => (false, true),
        "SASL_SSL" => (true, true),
        _ => {
            return Err(format!(
                "security.protocol={protocol} is not supported; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            ));
        }
    };
    let tls = if encrypted { Some(tls(settings)?) } else { None };
    let login = if authenticated { Some(login(settings)?) } else { None };
    Ok(ClientSettings {
        bootstrap: first(&BROKERS),
        client_id: first(&["client.id"]),
        security: Security { tls, login },
    })
}

fn tls(settings: &Properties) -> Result<Tls, String> {
    if settings
        .get("enable.ssl.certificate.verification")
        .is_some_and(|value| value.eq_ignore_ascii_case("false"))
    {
        return Err(
            "enable.ssl.certificate.verification=false is not supported; set ssl.ca.location to the CA that signed the \
             brokers' certificates"
                .to_owned(),
        );
    }
    if settings.get("ssl.key.password").is_some_and(|password| !password.is_empty()) {
        return Err(
            "an encrypted private key is not supported (ssl.key.password); decrypt it into a file that only you can read"
                .to_owned(),
        );
    }
    let roots = match pem(settings, &["ssl.ca.pem", "ssl.truststore.certificates"], "ssl.ca.location")? {
        Some(pem) => Roots::Pem(pem),
        None => store(settings, "truststore")?.map_or(Roots::System, Roots::Pem),
    };
    let certificates = pem(
        settings,
        &["ssl.certificate.pem", "ssl.keystore.certificate.chain"],
        "ssl.certificate.location",
    )?;
    let key = pem(settings, &["ssl.key.pem", "ssl.keystore.key"], "ssl.key.location")?;
    let identity = match (certificates, key) {
        (Some(certificates), Some(key)) => Some((certificates, key)),
        (None, None) => store(settings, "keystore")?.map(|both| (both.clone(), both)),
        _ => return Err("the client's certificate or its private key is not set; set both".to_owned()),
    };
    let name_check = match settings.get("ssl.endpoint.identification.algorithm").map(String::as_str) {
        None | Some("https" | "HTTPS") => NameCheck::Required,
        Some("" | "none") => NameCheck::Skipped,
        Some(other) => {
            return Err(format!(
                "ssl.endpoint.identification.algorithm={other} is not supported; use https, or none to accept any host name"
            ));
        }
    };
    Tls::new(&TlsOptions { roots, identity, name_check }).map_err(|error| error.to_string())
}

/// PEM in the settings, or in a file that they name.
pub(super) fn pem(settings: &Properties, inline: &[&str], location: &str) -> Result<Option<Vec<u8>>, String> {
    if let Some(text) = inline.iter().find_map(|name| settings.get(*name)) {
        return Ok(Some(text.clone().into_bytes()));
    }
    settings.get(location).map(|path| file(path)).transpose()
}

/// A key store or trust store of Java, if it is a PEM file, whatever type the settings specify.
fn store(settings: &Properties, which: &str) -> Result<Option<Vec<u8>>, String> {
    let Some(path) = settings.get(&format!("ssl.{which}.location")) else { return Ok(None) };
    let bytes = file(path)?;
    if is_pem(&bytes) {
        return Ok(Some(bytes));
    }
    let quoted = quote::quoted(path);
    let export = match which {
        "truststore" => format!("keytool -list -rfc -keystore {quoted} > ca.pem"),
        _ => format!("openssl pkcs12 -nodes -in {quoted} -out client.pem"),
    };
    Err(format!("{path}: only PEM files are supported; export the store, then set the new file: {export}"))
}

pub(super) fn file(path: &str) -> Result<Vec<u8>, String> {
    // A properties file is read as Latin-1, but most editors save it as UTF-8.
    let path = if Path::new(path).exists() { path.to_owned() } else { properties::utf8(path) };
    milepost_broker::input::read(path.as_ref(), milepost_broker::input::FILE_BYTES_MAX)
        .map_err(|error| format!("{path}: {error}"))
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
