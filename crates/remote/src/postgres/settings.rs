//! The address of a database, completed by the variables that PostgreSQL's own programs use.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;

use tokio::sync::Semaphore;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::{Postgres, SESSIONS_MAX};
use crate::Surroundings;
use crate::address::OpenError;
use crate::limits::{CONNECT_TIME_MAX, Limits};
use crate::reasons::with_causes;
use crate::tls::{self, Authorities};

/// Opens a database. Nothing is sent yet.
pub(crate) fn open(address: &str, surroundings: &Surroundings) -> Result<Postgres, OpenError> {
    let variables = &surroundings.variables;
    let (address, options) = without_tls_options(address);
    let mut config: Config = address.parse().map_err(|error| OpenError::Address(with_causes(&error)))?;
    let option = |name: &str, variable: &str| {
        options.get(name).or_else(|| variables.get(variable)).map(String::as_str)
    };
    complete(&mut config, variables)?;
    config.ssl_mode(match option("sslmode", "PGSSLMODE") {
        None if is_local(&config) => SslMode::Disable,
        Some("disable") => SslMode::Disable,
        Some("allow" | "prefer") => SslMode::Prefer,
        None | Some("require" | "verify-ca" | "verify-full") => SslMode::Require,
        Some(other) => {
            let why = format!("{other:?} is unknown. Use disable, prefer or require");
            return Err(OpenError::Setting { name: "sslmode", why });
        }
    });
    config.application_name("milepost").connect_timeout(CONNECT_TIME_MAX);
    // Of several servers, only the primary can write.
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    let authorities = option("sslrootcert", "PGSSLROOTCERT").map_or(Authorities::System, Authorities::File);
    Ok(Postgres {
        place: place(&config),
        config,
        tls: MakeRustlsConnect::new(tls::client(&authorities)?),
        limits: Limits::new(surroundings.request_time_max),
        free: Semaphore::new(SESSIONS_MAX),
        idle: Mutex::default(),
    })
}

/// Takes the options `sslmode` and `sslrootcert` out of an address, because the library does not know all their values.
fn without_tls_options(address: &str) -> (String, BTreeMap<&str, String>) {
    let (base, query) = address.split_once('?').unwrap_or((address, ""));
    let options = query.split('&').filter_map(|option| option.split_once('='));
    let (ours, others): (Vec<_>, Vec<_>) =
        options.partition(|(name, _)| name.starts_with("sslmode") || *name == "sslrootcert");
    let others: Vec<String> = others.into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    let decoded = |value: &str| percent_encoding::percent_decode_str(value).decode_utf8_lossy().into_owned();
    let ours = ours.into_iter().map(|(name, value)| (name, decoded(value))).collect();
    (if others.is_empty() { base.to_owned() } else { format!("{base}?{}", others.join("&")) }, ours)
}

/// What the address leaves open.
fn complete(config: &mut Config, variables: &BTreeMap<String, String>) -> Result<(), OpenError> {
    let variable = |name: &str| variables.get(name).cloned();
    if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
        config.host(variable("PGHOST").unwrap_or_else(|| "localhost".to_owned()));
    }
    if let (true, Some(port)) = (config.get_ports().is_empty(), variable("PGPORT")) {
        let port = port
            .parse()
            .map_err(|_| OpenError::Setting { name: "PGPORT", why: format!("{port:?} is not a port") })?;
        config.port(port);
    }
    if config.get_user().is_none() {
        let user = variable("PGUSER").or_else(|| variable("USER"));
        let why = "it is missing. Use postgres://USER@HOST/DATABASE or set PGUSER".to_owned();
        config.user(user.ok_or(OpenError::Setting { name: "user", why })?);
    }
    if let (None, Some(password)) = (config.get_password(), variable("PGPASSWORD")) {
        config.password(password);
    }
    if let (None, Some(database)) = (config.get_dbname(), variable("PGDATABASE")) {
        config.dbname(database);
    }
    Ok(())
}

/// Whether nobody on a network can listen.
fn is_local(config: &Config) -> bool {
    config.get_hosts().iter().all(|host| match host {
        Host::Tcp(name) => {
            name == "localhost" || name.parse().is_ok_and(|address: IpAddr| address.is_loopback())
        }
        Host::Unix(_) => true,
    }) && config.get_hostaddrs().iter().all(IpAddr::is_loopback)
}

fn place(config: &Config) -> String {
    let hosts = config.get_hosts().iter().map(|host| match host {
        Host::Tcp(name) => name.clone(),
        Host::Unix(path) => path.display().to_string(),
    });
    let hosts = hosts.collect::<Vec<_>>().join(",");
    let user = config.get_user().unwrap_or_default();
    format!("postgres://{user}@{hosts}/{}", config.get_dbname().unwrap_or(user))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn opened(address: &str, variables: &[(&str, &str)]) -> Result<Postgres, OpenError> {
        let variables =
            variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        open(address, &Surroundings { variables, request_time_max: Duration::from_secs(1) })
    }

    #[test]
    fn variables_complete_the_address() {
        let variables = [
            ("PGHOST", "db"),
            ("PGUSER", "ann"),
            ("PGPASSWORD", "secret"),
            ("PGPORT", "1234"),
            ("PGDATABASE", "one"),
        ];
        let store = opened("postgres://", &variables).unwrap();
        assert_eq!(store.place, "postgres://ann@db/one");
        assert_eq!(store.config.get_ports(), [1234]);
        assert_eq!(store.config.get_password(), Some(b"secret".as_slice()));
        let store = opened("postgres://bob:word@a,b:5/two", &variables).unwrap();
        assert_eq!(store.place, "postgres://bob@a,b/two");
        assert_eq!(store.config.get_password(), Some(b"word".as_slice()));
    }

    #[test]
    fn connections_over_a_network_are_encrypted_unless_told_otherwise() {
        let mode = |address, variables: &[_]| opened(address, variables).unwrap().config.get_ssl_mode();
        assert_eq!(mode("postgres://a@host/b", &[]), SslMode::Require);
        assert_eq!(mode("postgres://a@host/b?sslmode=verify-full", &[]), SslMode::Require);
        assert_eq!(mode("postgres://a@host/b?sslmode=disable&application_name=x", &[]), SslMode::Disable);
        assert_eq!(mode("postgres://a@host/b", &[("PGSSLMODE", "prefer")]), SslMode::Prefer);
        assert_eq!(mode("postgres://a@127.0.0.1/b", &[]), SslMode::Disable);
        assert_eq!(mode("postgres://a@localhost,host/b", &[]), SslMode::Require);
    }

    #[test]
    fn wrong_settings_are_explained() {
        let error = |address, variables: &[_]| opened(address, variables).err().unwrap().to_string();
        assert_eq!(
            error("postgres://host/b", &[]),
            "invalid setting user of the store: it is missing. Use postgres://USER@HOST/DATABASE or set PGUSER"
        );
        assert!(
            error("postgres://a@host/b?sslmode=maybe", &[])
                .contains("\"maybe\" is unknown. Use disable, prefer or require")
        );
        assert!(error("postgres://a@host/b?sslrootcert=/none.pem", &[]).contains("/none.pem"));
        assert!(error("postgres://a:secret@host:port/b", &[]).starts_with("invalid address of a store: "));
        assert!(!error("postgres://a:secret@host:port/b", &[]).contains("secret"));
    }
}
