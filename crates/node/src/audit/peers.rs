//! What only the driver on real sockets sees: certificates of clients, and connections that it closes.

use std::net::{SocketAddr};

use milepost_config::{ListenerId};
use milepost_model::{Now};
use milepost_wire::{ErrorCode};

use crate::access::{Principal};
use crate::audit::{Action, Client, Event, Resource, cut};
use crate::node::{Node};
use super::notices::{Notice};

impl Node {
    /// Logs a line that a client can cause with each connection.
    pub fn log_of_peer(&mut self, now: Now, notice: Notice) {
        self.audit.set_now(now);
        self.audit.log(notice);
    }

    /// A certificate has shown who a client is, or was refused for this reason.
    pub fn note_certificate(
        &mut self,
        now: Now,
        (listener, peer): (ListenerId, SocketAddr),
        result: Result<&Principal, &str>,
    ) {
        self.audit.set_now(now);
        self.logins.counts.failed += u64::from(result.is_err());
        let Some(mut trail) = self.audit.trail() else { return };
        let client = Client {
            principal: cut(result.unwrap_or(&Principal::default()).as_str()).into_owned(),
            client_id: String::new(),
            address: peer.ip().to_string(),
            listener: trail.listener(listener),
        };
        let event =
            trail.event(client, Action::TlsHandshake, Resource::user(result.map_or("", Principal::name)));
        let detail = result.err().map(|why| cut(why).into_owned());
        trail.add(Event {
            error: result.err().map(|_| ErrorCode::SaslAuthenticationFailed),
            detail,
            ..event
        });
    }
}
