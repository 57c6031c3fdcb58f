//! The options of connections to a cluster.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Clock;
use crate::network::Network;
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
    /// The clock of the pauses between operations.
    pub clock: Clock,
    /// What opens connections in a test; `None` for TCP.
    pub network: Option<Arc<dyn Network>>,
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
        }
    }
}
