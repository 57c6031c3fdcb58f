//! Which checks of clients a server makes, and which of them it may lack although its data has ACLs or users.

use super::listener_values::words;
use super::lookup::broker_setting;
use super::typed::BrokerSettings;

/// The setting with which a single server serves data without its ACLs or users.
pub const IGNORE_SETTING: &str = "milepost.security.ignore";

/// Checks of clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protection {
    /// An authorizer decides what they may do.
    pub authorizer: bool,
    /// A listener requires a login or a client certificate.
    pub logins: bool,
}

impl BrokerSettings {
    /// The checks that this server makes.
    #[must_use]
    pub fn protection(&self) -> Protection {
        Protection {
            authorizer: self.authorizer.is_some(),
            logins: self.listeners.iter().any(|listener| listener.security.identifies_clients()),
        }
    }

    /// The checks that the operator has declared unnecessary.
    pub fn waived_protection(&self) -> Protection {
        let has =
            |word| words(self.values.get(broker_setting(IGNORE_SETTING)).0).any(|listed| listed == word);
        Protection { authorizer: has("acls"), logins: has("users") }
    }
}
