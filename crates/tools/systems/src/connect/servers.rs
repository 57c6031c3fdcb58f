//! Whether a Debezium connector reads from a PostgreSQL server that the user has named.

use milepost_positions::{Address, Listing};

use super::debezium::Source;
use crate::postgres::hosts::{LOCALHOST, normalize_host};
use crate::postgres::{self, ServerFacts};

const POSTGRES_PORT: u16 = 5432;

/// Whether the connector certainly reads from the server of the listing `slots`.
///
/// The connector's host and port must be those by which milepost has reached the server, or an alias in the
/// listing's address.
pub(super) fn is_same_server(connector: &Address, source: &Source, slots: &Listing) -> bool {
    let Some(mut host) = source.host.as_deref().map(normalize_host) else { return false };
    let Some(port) = source.port else { return false };

    // The aliases have the form of the hosts of an address, so an address parses them.
    let aliases = slots.address.option(postgres::ALIAS).unwrap_or_default().to_owned();
    let aliases = hosts_and_ports(&Address { hosts: aliases, ..connector.clone() });
    if aliases.contains(&(host.clone(), port)) {
        return true;
    }

    // The worker's localhost is the machine that the user knows by the worker's name. With several workers,
    // that machine is unknown.
    if host == LOCALHOST {
        let [(worker, _)] = &hosts_and_ports(connector)[..] else { return false };
        host.clone_from(worker);
    }

    let Some(server) = slots.native.get::<ServerFacts>() else { return false };
    normalize_host(&server.host) == host && server.port == port
}

/// Returns the hosts of an address, with PostgreSQL's port where they have none.
fn hosts_and_ports(address: &Address) -> Vec<(String, u16)> {
    let split = |host: &String| {
        let (name, port) = host.rsplit_once(':')?;
        Some((normalize_host(name), port.parse().ok()?))
    };
    address.hosts_with_ports(POSTGRES_PORT).iter().filter_map(split).collect()
}

/// Returns the beginning of a sentence that holds only if the connector reads from the server of this
/// address.
pub(super) fn if_same_server(source: &Source, address: &Address) -> String {
    let server = address.server();
    let Source { host: Some(host), port: Some(port), .. } = source else {
        return format!("if the connector reads from {server}: ");
    };
    format!("if the connector's {host}:{port} is {server} (say so with ?{}={host}:{port}): ", postgres::ALIAS)
}
