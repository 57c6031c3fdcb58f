//! The options of connections to a cluster.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Clock;
use crate::network::Network;
use crate::pattern;
use crate::security::Security;
use crate::stop::Stop;

/// The options of every connection to a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// The client id.
    pub client_id: String,
    /// How long an attempt to connect may take.
    pub connect_timeout: Duration,
    /// How long an operation may take, with all attempts and pauses.
    pub timeout: Duration,
    /// The encryption and the login.
    pub security: Security,
    /// Ends all waiting when it is set.
    pub stop: Stop,
    /// The clock of all deadlines and pauses.
    pub clock: Clock,
    /// What opens connections in a test; `None` for TCP.
    pub network: Option<Arc<dyn Network>>,
    /// What the user says about the cluster.
    pub stated: Stated,
}

/// Settings of a cluster that the user has stated. They count only where the cluster does not tell its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stated {
    /// For how long the cluster keeps the offsets of a stopped group.
    pub offsets_retention_ms: Option<i64>,
    /// Patterns of topics, each with its `retention.ms`.
    pub topic_retentions: Vec<(String, i64)>,
}

impl Stated {
    /// Returns the retention of the first pattern that matches the topic. As in Kafka, -1 means for ever.
    #[must_use]
    pub fn topic_retention_ms(&self, topic: &str) -> Option<i64> {
        let found = self.topic_retentions.iter().find(|(topics, _)| pattern::matches(topics, topic));
        found.map(|(_, retention_ms)| *retention_ms)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            client_id: "milepost".to_owned(),
            connect_timeout: Duration::from_secs(10),
            timeout: Duration::from_secs(30),
            security: Security::default(),
            stop: Stop::default(),
            clock: Clock::default(),
            network: None,
            stated: Stated::default(),
        }
    }
}
