//! How a server for tests starts.

use std::fmt::Display;
use std::path::PathBuf;

use milepost_config::{BrokerSettings, Listener, Loader, Security};

use crate::Error;

/// Groups form and change at once, and members that crash can be found soon. Offsets are as easy to lose
/// as in Kafka, because a test must show what happens there.
const DEFAULTS: [&str; 8] = [
    "group.initial.rebalance.delay.ms=0",
    "group.min.session.timeout.ms=1000",
    "group.consumer.min.session.timeout.ms=1000",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.heartbeat.interval.ms=100",
    "group.consumer.assignment.interval.ms=0",
    "offsets.retention.minutes=10080",
    "milepost.init.offsets.enable=false",
];

/// The user and the client id of test mode's own requests.
pub(crate) const INSPECTOR: &str = "milepost-test-mode";

/// The options of [`Server::start_with`](crate::Server::start_with).
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Settings of the server by their Kafka names, each as `NAME=VALUE`.
    pub settings: Vec<String>,
    /// The port for Kafka clients; 0 picks a free one.
    pub port: u16,
    /// The port for commands over HTTP; 0 picks a free one.
    pub control_port: u16,
    /// A folder for the data, which must not exist yet and stays after the test. `None`: the data is in
    /// memory.
    pub folder: Option<PathBuf>,
}

impl Options {
    /// Adds a setting, such as `num.partitions`.
    #[must_use]
    pub fn set(mut self, name: &str, value: impl Display) -> Self {
        self.settings.push(format!("{name}={value}"));
        self
    }

    /// The settings of a node on this port. Its second listener has no socket: it lets test mode ask without
    /// a login.
    pub(crate) fn broker_settings(&self, port: u16) -> Result<BrokerSettings, Error> {
        if self.setting("listeners").is_some() {
            return Err(Error::invalid(
                "a server for tests listens on 127.0.0.1; set its port instead of listeners",
            ));
        }

        let mut own = vec![format!("listeners=127.0.0.1:{port}")];
        if self.setting("authorizer.class.name").is_some_and(|class| !class.is_empty()) {
            // Test mode's own user is a super user, beside those that the test names.
            let other_users =
                self.setting("super.users").map(|users| format!(";{users}")).unwrap_or_default();
            own.push(format!("super.users=User:{INSPECTOR}{other_users}"));
        }

        // Many suites were written for three brokers, so the settings of a cluster and any replication factor
        // are accepted.
        let mut loader = Loader::for_cluster();
        for pair in DEFAULTS.into_iter().chain(self.settings.iter().chain(&own).map(String::as_str)) {
            loader.flag(pair).map_err(Error::invalid)?;
        }
        let mut settings = loader.finish().map_err(Error::invalid)?;
        settings.accepts_any_replication_factor = true;

        let listener = settings.listeners[0].clone();
        let unserved = [
            (listener.security.tls.is_some(), "TLS"),
            (listener.security.login.as_ref().is_some_and(|login| login.tokens.is_some()), "OAUTHBEARER"),
            (settings.monitoring.address.is_some(), "port for metrics"),
            (settings.audit.is_some(), "audit log"),
        ];
        if let Some((_, name)) = unserved.iter().find(|(is_set, _)| *is_set) {
            return Err(Error::Invalid(format!("a server for tests has no {name}; use `milepost serve`")));
        }
        settings.listeners.push(Listener {
            name: "INSPECTOR".to_owned(),
            security: Security::default(),
            ..listener
        });
        Ok(settings)
    }

    /// The value of a setting. If the test has set it several times, the last value counts.
    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        let mut newest_first = self.settings.iter().rev().filter_map(|pair| pair.split_once('='));
        let (_, value) = newest_first.find(|(key, _)| key.trim() == name)?;
        Some(value.trim())
    }
}
