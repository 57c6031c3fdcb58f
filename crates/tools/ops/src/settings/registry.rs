//! Interprets the settings of a schema registry, under the names of Confluent's clients.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_http::{Authorities, Identity, Tls};
use milepost_properties::Providers;
use milepost_schemas::Endpoint;
use percent_encoding::percent_decode_str;

use super::client::{resolve, with_client_config};
use super::{Properties, tls};
use crate::Error;

const PREFIX: &str = "schema.registry.";
const URL: &str = "url";
/// The most servers of one registry. Their number is limited because each gets only a part of the timeout.
const URLS_MAX: usize = 8;

/// An HTTP header, as its name and its value.
type Header = (&'static str, String);

/// The settings of a registry, without their prefix. They hold secrets.
pub(crate) struct RegistrySettings {
    pub(crate) values: Properties,
    providers: Providers,
}

impl RegistrySettings {
    /// Selects the registry's settings from all settings, and resolves their placeholders. The settings of
    /// the login also count without the prefix.
    pub(crate) fn new(settings: Properties) -> Result<Self, Error> {
        let is_login = |name: &str| name.starts_with("basic.auth.") || name.starts_with("bearer.auth.");
        let mut settings = with_client_config(settings)?;
        let providers = resolve(&mut settings, |name| is_login(name) || name.starts_with(PREFIX))?;

        let mut values = settings.clone();
        values.retain(|name, _| is_login(name));
        // A setting with the prefix replaces the same one without it.
        for (name, value) in settings {
            if let Some(name) = name.strip_prefix(PREFIX) {
                values.insert(name.to_owned(), value);
            }
        }
        values.retain(|_, value| !value.is_empty());
        Ok(Self { values, providers })
    }

    /// Returns the servers of the registry, and how to reach them. `named` has addresses that replace those
    /// of the settings.
    pub(crate) fn servers(&self, named: Option<&str>) -> Result<(Vec<Endpoint>, Tls), String> {
        // An error may repeat a value, and the values of placeholders are secrets.
        servers(&self.values, named).map_err(|why| self.providers.hide(&why))
    }
}

fn servers(settings: &Properties, named: Option<&str>) -> Result<(Vec<Endpoint>, Tls), String> {
    let mut configured = match settings.get(URL) {
        Some(urls) => parse_endpoints(urls)?,
        None => Vec::new(),
    };

    if let Some(named) = named {
        let named = parse_endpoints(named)?;
        // The login and the certificate of the settings must go only to the servers of the settings. An
        // address with a login of its own gets neither.
        let is_configured = |endpoint: &Endpoint| {
            endpoint.headers.is_empty() && configured.iter().any(|known| known.url == endpoint.url)
        };
        if !named.iter().all(is_configured) {
            return Ok((named, Tls::default()));
        }
        configured.retain(|known| named.iter().any(|endpoint| endpoint.url == known.url));
    }
    if configured.is_empty() {
        return Err(
            "no schema registry is named; set schema.registry.url in a profile, or use --schema-registry"
                .to_owned(),
        );
    }

    // A login in the settings replaces one in an address.
    let headers = login_headers(settings)?;
    for endpoint in &mut configured {
        endpoint.headers.retain(|(name, _)| headers.iter().all(|(other, _)| other != name));
        endpoint.headers.extend(headers.iter().cloned());
    }

    let authorities = tls::trusted_authorities(settings)?.map_or(Authorities::System, Authorities::Pem);
    let identity = tls::identities(settings)?.into_iter().next();
    let identity = identity.map(|(certificates, key)| Identity { certificates, key });
    Ok((configured, Tls { authorities, identity }))
}

/// Parses addresses with commas between them.
fn parse_endpoints(urls: &str) -> Result<Vec<Endpoint>, String> {
    let endpoints: Option<Vec<_>> =
        urls.split(',').filter(|url| !url.trim().is_empty()).map(parse_endpoint).collect();
    if let Some(endpoints) = endpoints
        && (1..=URLS_MAX).contains(&endpoints.len())
    {
        return Ok(endpoints);
    }

    // An address that may contain a secret is not repeated.
    let shown = if urls.contains(['@', '?']) { "with credentials".to_owned() } else { format!("{urls:?}") };
    Err(format!(
        "the schema registry's address {shown} is invalid; use http://HOST:PORT or https://HOST:PORT, \
         or up to {URLS_MAX} with commas between them"
    ))
}

/// Parses one address, or returns `None` if it is invalid. A login in the address becomes a header for that
/// server alone.
fn parse_endpoint(url: &str) -> Option<Endpoint> {
    let (scheme, mut host_and_path) = url.trim().split_once("://")?;
    let scheme = scheme.to_ascii_lowercase();
    if !matches!(scheme.as_str(), "http" | "https") {
        return None;
    }

    let mut headers = Vec::new();
    if let Some((login, rest)) = host_and_path.rsplit_once('@') {
        let login: Vec<u8> = percent_decode_str(login).collect();
        headers.push(basic_login(&login));
        host_and_path = rest;
    }

    let host_and_path = host_and_path.trim_end_matches('/');
    if host_and_path.is_empty() || host_and_path.contains(['?', '#', ' ']) {
        return None;
    }
    Some(Endpoint { url: format!("{scheme}://{host_and_path}"), headers })
}

/// Returns the header for a login in the form NAME:PASSWORD.
fn basic_login(login: &[u8]) -> Header {
    ("authorization", format!("Basic {}", BASE64.encode(login)))
}

/// Returns the headers with the login of the settings, and those with which Confluent Cloud finds the
/// registry and the identity.
fn login_headers(settings: &Properties) -> Result<Vec<Header>, String> {
    for (name, supported, instead) in [
        ("basic.auth.credentials.source", &["URL", "USER_INFO"][..], "USER_INFO and basic.auth.user.info"),
        ("bearer.auth.credentials.source", &["STATIC_TOKEN"], "STATIC_TOKEN and bearer.auth.token"),
    ] {
        if let Some(source) = settings.get(name)
            && !supported.contains(&source.to_ascii_uppercase().as_str())
        {
            return Err(format!("{name}={source} is not supported; use {instead}"));
        }
    }

    let mut headers = Vec::new();
    match (settings.get("basic.auth.user.info"), settings.get("bearer.auth.token")) {
        (Some(_), Some(_)) => {
            return Err("basic.auth.user.info and bearer.auth.token are both set; remove one".to_owned());
        }
        (Some(login), None) => headers.push(basic_login(login.as_bytes())),
        (None, Some(token)) => headers.push(("authorization", format!("Bearer {}", token.trim()))),
        (None, None) => {}
    }

    for (header, setting) in [
        ("target-sr-cluster", "bearer.auth.logical.cluster"),
        ("confluent-identity-pool-id", "bearer.auth.identity.pool.id"),
    ] {
        if let Some(value) = settings.get(setting) {
            headers.push((header, value.clone()));
        }
    }
    Ok(headers)
}
