//! Applies the limits of connections to a client, whichever server it has connected to.

use std::net::SocketAddr;

use milepost_cluster::Client;

use super::Shared;
use super::listen::Entrance;
use super::peers::{Place, Unproven};
use milepost_node::Principal;

/// The other end of a connection that is within the limits.
pub(super) struct Admitted {
    pub(super) peer: SocketAddr,
    /// Its user by TLS.
    pub(super) principal: Principal,
    /// Whether it is connected to another server.
    pub(super) is_forwarded: bool,
    pub(super) unproven: Option<Unproven>,
    _place: Place,
}

/// Admits a client of this server. An error is the reason for the log.
pub(super) fn admit(shared: &Shared, entrance: &Entrance, peer: SocketAddr) -> Result<Admitted, String> {
    let admitted = enter(shared, peer)?;
    Ok(Admitted { unproven: entrance.wants_proof().then(|| expect_proof(shared)).transpose()?, ..admitted })
}

/// Admits a client of another server. An error is the reason for the log.
pub(super) fn admit_forwarded(
    shared: &Shared,
    entrance: &Entrance,
    client: &Client,
) -> Result<Admitted, String> {
    let admitted = enter(shared, client.address)?;
    let charge = || shared.node.borrow_mut().charge_connection(shared.clock.now(), client.address.ip());
    if !client.was_served && charge() > 0 {
        return Err("its connection_creation_rate is exceeded".to_owned());
    }
    let must_log_in = entrance.request_max.is_some() && client.login.is_none();
    let unproven = must_log_in.then(|| expect_proof(shared)).transpose()?;
    Ok(Admitted { principal: Principal::user(&client.user), is_forwarded: true, unproven, ..admitted })
}

fn enter(shared: &Shared, peer: SocketAddr) -> Result<Admitted, String> {
    let node = shared.node.borrow();
    let open = shared.cluster.as_ref().map_or(node.connection_count(), |clustered| clustered.clients.get());
    let open = open + shared.handshakes.under_way();
    // A forwarded connection has a second socket, which leads to the owner.
    let forwarded = shared.cluster.as_ref().map_or(0, |clustered| clustered.clients.get());
    shared.peers.check_descriptors(open + forwarded.saturating_sub(node.connection_count()))?;
    let place = shared.peers.enter(&node.settings().connections, open, peer.ip())?;
    Ok(Admitted { peer, principal: Principal::default(), is_forwarded: false, unproven: None, _place: place })
}

fn expect_proof(shared: &Shared) -> Result<Unproven, String> {
    shared.peers.expect_proof(&shared.node.borrow().settings().connections)
}
