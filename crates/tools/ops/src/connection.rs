//! The one way in which commands that run for long connect to their Kafka cluster again.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster, Login, Options};
use milepost_kafka_admin::Reason;

use crate::{Error, Session};

/// After this time, a kept connection logs in again, which ends the access of a removed user.
const LIFETIME: Duration = Duration::from_secs(60);

/// Why a command that runs for long cannot use its cluster at the moment.
#[derive(Clone, Debug)]
pub enum ClusterError {
    /// The settings or credentials cannot be read.
    Settings(Error),
    /// The cluster has not answered, or has refused.
    Client(ClientError),
}

impl ClusterError {
    /// Whether the cluster has refused the login.
    pub const fn is_denied(&self) -> bool {
        matches!(self, Self::Client(ClientError::Authentication { .. }))
    }
}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Settings(error) => error,
            ClusterError::Client(error) => error.into(),
        }
    }
}

impl From<ClusterError> for Reason {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Settings(error) => Self::other(error.to_string()),
            ClusterError::Client(error) => error.into(),
        }
    }
}

/// A connection that reads its settings and credentials again after each failure, and once a minute.
pub struct KeptConnection {
    session: Session,
    /// The limit for each step, unless the session has its own.
    timeout: Duration,
    cluster: Option<Cluster>,
    /// When the last login succeeded. This is `None` after a failure.
    logged_in_at: Option<Instant>,
}

impl KeptConnection {
    /// Makes a connection that connects when it is first used.
    pub fn new(session: &Session, timeout: Duration) -> Self {
        Self { session: session.clone(), timeout, cluster: None, logged_in_at: None }
    }

    /// Connects at once, for a command that ends if its cluster does not answer at the start.
    pub fn open(session: &Session, timeout: Duration) -> Result<Self, Error> {
        let cluster = session.connect_with_default_timeout(timeout)?;
        let logged_in_at = Some(session.clock.instant());
        Ok(Self { cluster: Some(cluster), logged_in_at, ..Self::new(session, timeout) })
    }

    pub(crate) const fn session(&self) -> &Session {
        &self.session
    }

    /// Returns the cluster, after a new login if one is due.
    pub fn cluster(&mut self) -> Result<&mut Cluster, ClusterError> {
        let is_fresh = self.logged_in_at.is_some_and(|at| self.session.clock.since(at) < LIFETIME);
        if !is_fresh {
            if let Some(cluster) = &mut self.cluster {
                reconnect(&self.session, cluster)?;
            } else {
                let connected = self.session.try_to_connect(self.timeout).map_err(ClusterError::Settings)?;
                self.cluster = Some(connected.map_err(ClusterError::Client)?);
            }
            self.logged_in_at = Some(self.session.clock.instant());
        }
        Ok(self.cluster.as_mut().expect("a login has made it"))
    }

    /// Runs `work` on the cluster. If the work fails, the next use logs in again.
    pub(crate) fn with<T>(
        &mut self,
        work: impl FnOnce(&mut Cluster) -> Result<T, ClientError>,
    ) -> Result<T, ClusterError> {
        let result = work(self.cluster()?);
        if result.is_err() {
            self.note_failure();
        }
        result.map_err(ClusterError::Client)
    }

    /// Runs an operation of this crate on the cluster. If it fails, the next use logs in again.
    pub fn run<T>(&mut self, operation: impl FnOnce(&mut Cluster) -> Result<T, Error>) -> Result<T, Error> {
        operation(self.cluster()?).inspect_err(|_| self.note_failure())
    }

    /// Makes the next use log in again.
    pub(crate) const fn note_failure(&mut self) {
        self.logged_in_at = None;
    }

    /// Returns the cluster without a new login, for the work that follows a stop.
    pub(crate) fn into_cluster(self) -> Option<Cluster> {
        self.cluster
    }
}

/// Reads the settings and credentials again, and logs in with them.
pub(crate) fn reconnect(session: &Session, cluster: &mut Cluster) -> Result<(), ClusterError> {
    let old_options = cluster.options().clone();

    let options = match read_options(session, cluster) {
        Ok(options) => options,
        // A script may remove or reuse its file after the start. That matters only once the old login fails.
        Err(unread) => {
            return cluster.reconnect(old_options).map_err(|error| match error {
                ClientError::Authentication { .. } => ClusterError::Settings(unread),
                // TLS reports a refused certificate as invalid data.
                ClientError::Connect { source, .. } | ClientError::Broken { source, .. }
                    if source.kind() == ErrorKind::InvalidData =>
                {
                    ClusterError::Settings(unread)
                }
                error => ClusterError::Client(error),
            });
        }
    };

    // Identity providers limit and bill tokens, so a token stays in use for as long as it works.
    let has_token = |options: &Options| matches!(options.security.login, Some(Login::Token { .. }));
    if has_token(&old_options) && has_token(&options) {
        let mut with_old_token = options.clone();
        with_old_token.security.login = old_options.security.login;
        match cluster.reconnect(with_old_token) {
            Err(ClientError::Authentication { .. }) => {}
            result => return result.map_err(ClusterError::Client),
        }
    }

    cluster.reconnect(options).map_err(ClusterError::Client)
}

/// Reads the options for a cluster again. A command never changes its cluster, and a password that is meant
/// for another one must not go to this one.
fn read_options(session: &Session, cluster: &Cluster) -> Result<Options, Error> {
    // The first connection has given the notes about the settings.
    let (quiet_session, _) = session.with_notes();
    let (bootstrap, options) = quiet_session.brokers_and_options(cluster.options().timeout)?;

    if !bootstrap.iter().any(|address| cluster.bootstrap().contains(address)) {
        let message =
            "the credentials are refused, and the settings name other brokers by now; restart the command";
        return Err(Error::Usage(message.to_owned()));
    }
    Ok(options)
}
