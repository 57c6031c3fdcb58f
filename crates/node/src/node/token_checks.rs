//! Tokens of OAUTHBEARER that another thread checks. A signature takes as long as dozens of commits, and the keys of an identity provider
//! may have to be fetched first.

use std::collections::BTreeMap;

use milepost_login::{Step, TokenError, TokenUser};
use milepost_model::{Now, Secret};

use super::Node;
use super::request::{ConnectionId, Handled, RequestKey};
use milepost_config::ListenerId;

/// A token that the driver must check. Its client waits.
#[derive(Debug)]
pub struct TokenCheck {
    /// The connection of the client.
    pub connection: ConnectionId,
    /// The listener whose settings say what the token must be like.
    pub listener: ListenerId,
    /// The token.
    pub token: Secret,
}

/// Continues a login with the result of the check.
type Resume = Box<dyn FnOnce(&mut Node, Now, &RequestKey, Step) -> Handled>;

/// The logins that wait for a check, at most one for each connection.
#[derive(Default)]
pub(super) struct TokenChecks {
    /// The driver has not taken these yet.
    wanted: Vec<TokenCheck>,
    waiting: BTreeMap<ConnectionId, (RequestKey, Resume)>,
}

impl TokenChecks {
    pub(super) fn disconnect(&mut self, connection: ConnectionId) {
        if self.waiting.remove(&connection).is_some() {
            self.wanted.retain(|check| check.connection != connection);
        }
    }

    /// Takes all logins that wait.
    pub(super) fn take_all(&mut self) -> Vec<RequestKey> {
        std::mem::take(self).waiting.into_values().map(|(key, _)| key).collect()
    }
}

impl Node {
    /// Lets a client wait until its token is checked. The node takes nothing from its connection meanwhile.
    pub(crate) fn check_token_later(
        &mut self,
        key: &RequestKey,
        token: Secret,
        resume: impl FnOnce(&mut Self, Now, &RequestKey, Step) -> Handled + 'static,
    ) {
        let connection = key.connection;
        self.connections.get_mut().hold(connection);
        let checks = &mut self.logins.checks;
        checks.waiting.insert(connection, (key.clone(), Box::new(resume)));
        checks.wanted.push(TokenCheck { connection, listener: key.session.listener, token });
    }

    /// The tokens to check since the last call. The driver calls [`Node::finish_token_check`] for each.
    pub fn take_token_checks(&mut self) -> Vec<TokenCheck> {
        std::mem::take(&mut self.logins.checks.wanted)
    }

    /// Continues the login whose token was checked. If the client has disconnected, there is none.
    pub fn finish_token_check(
        &mut self,
        now: Now,
        connection: ConnectionId,
        checked: Result<TokenUser, TokenError>,
    ) {
        let Some((key, resume)) = self.logins.checks.waiting.remove(&connection) else { return };
        self.connections.get_mut().resume(connection);
        let Some(login) = self.connections.get_mut().login_mut(connection) else { return };
        let was_logged_in = login.user().is_some();
        let step = login.finish_check(now, checked);
        // A refusal counts at once, because the client may leave instead of confirming it.
        let refused = login.refusal().cloned().map(Step::Refused);
        self.audit.set_now(now);
        self.note_step(&key, was_logged_in, refused.as_ref().unwrap_or(&step));
        let handled = resume(self, now, &key, step);
        self.handled_later(connection, handled);
    }
}
