//! Connects to one host and logs in.

use std::path::PathBuf;
use std::time::Duration;

use milepost_shared_store::Failure;
use milepost_store_network::reasons::{failed, with_causes};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, Connection, Error, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::host::{DEFAULT_PORT, Host};
use crate::password_file;

/// The characters that would end a part of an address, or a word in the ready line.
const SEPARATORS: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',').add(b'/').add(b':').add(b'?').add(b'@');

/// The side of a connection that moves its bytes.
pub(crate) type Driver = Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>;

/// Why there is no connection.
#[derive(Debug)]
pub struct PostgresRefusal {
    /// The reason of each attempt. It never contains a password.
    pub reason: String,
    /// The code of the last error that a server sent.
    pub code: Option<SqlState>,
}

impl From<Failure> for PostgresRefusal {
    fn from(failure: Failure) -> Self {
        Self { reason: failure.reason, code: None }
    }
}

/// Everything that a connection needs.
pub struct Login {
    pub(crate) hosts: Vec<Host>,
    /// The settings that all hosts share.
    pub(crate) config: Config,
    /// The ways to connect, in the order in which they are tried.
    pub(crate) modes: &'static [SslMode],
    pub(crate) tls: MakeRustlsConnect,
    /// Where passwords are, unless the settings have one.
    pub(crate) password_file: Option<PathBuf>,
    /// `connect_timeout`.
    pub(crate) timeout: Option<Duration>,
    /// Whether a server with `fsync=off` is refused.
    pub(crate) needs_fsync: bool,
}

impl Login {
    pub(crate) async fn connect(&self, host: &Host) -> Result<(Client, Driver), PostgresRefusal> {
        self.connect_by(host, |config| async move {
            config.connect(self.tls.clone()).await.map_err(|error| refusal(&error))
        })
        .await
    }

    /// Calls `open` with the settings of each way to connect, until one works.
    pub(crate) async fn connect_by<T, F: Future<Output = Result<T, PostgresRefusal>>>(
        &self,
        host: &Host,
        open: impl Fn(Config) -> F,
    ) -> Result<T, PostgresRefusal> {
        let mut config = self.config.clone();
        let mut reasons = Vec::new();
        let mut code = None;
        config.host(&host.name).port(host.port);
        if let Some(address) = host.address {
            config.hostaddr(address);
        }
        // The file is read each time, so that a new password needs no restart.
        let (user, database) = self.user_and_database();
        let password =
            self.password_file.as_ref().map(|file| password_file::find(file, host, database, user));
        if let Some(Ok(Some(password))) = &password {
            config.password(password);
        }
        for mode in if host.is_socket() { &[SslMode::Disable] } else { self.modes } {
            match open(config.ssl_mode(*mode).clone()).await {
                Ok(connected) => return Ok(connected),
                Err(PostgresRefusal { reason, code: said }) => {
                    // The library has no code for a server that asks for a password in vain.
                    let missing = reason.ends_with("password missing").then_some(SqlState::INVALID_PASSWORD);
                    code = said.or(missing).or(code);
                    reasons.push(reason);
                }
            }
        }
        reasons.dedup();
        reasons.extend(password.and_then(Result::err));
        Err(PostgresRefusal { reason: reasons.join(", and "), code })
    }

    fn user_and_database(&self) -> (&str, &str) {
        let user = self.config.get_user().unwrap_or_default();
        (user, self.config.get_dbname().unwrap_or(user))
    }

    /// The address without its password and its parameters.
    pub fn place(&self) -> String {
        let encoded = |text: &str| utf8_percent_encode(text, SEPARATORS).to_string();
        let hosts = self.hosts.iter().map(|Host { name, port, .. }| {
            let name = if name.contains(':') && !name.starts_with('/') {
                format!("[{name}]")
            } else {
                encoded(name)
            };
            if *port == DEFAULT_PORT { name } else { format!("{name}:{port}") }
        });
        let (user, database) = self.user_and_database();
        format!("postgres://{}@{}/{}", encoded(user), Vec::from_iter(hosts).join(","), encoded(database))
    }
}

pub(crate) fn refusal(error: &Error) -> PostgresRefusal {
    PostgresRefusal { reason: failure(error).reason, code: error.code().cloned() }
}

/// What the server says, or why it does not answer.
pub fn failure(error: &Error) -> Failure {
    failed(error.as_db_error().map_or_else(|| with_causes(error), |said| said.message().to_owned()))
}
