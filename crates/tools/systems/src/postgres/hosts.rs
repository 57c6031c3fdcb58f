//! Compares the names by which programs reach a server.

use std::net::IpAddr;

pub(crate) const LOCALHOST: &str = "localhost";
const DEFAULT_PORT: u16 = 5432;

/// Returns one spelling for all the ways to write a host. Each loopback address becomes `localhost`.
pub(crate) fn normalize_host(host: &str) -> String {
    let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => LOCALHOST.to_owned(),
        Ok(address) => address.to_string(),
        Err(_) => host,
    }
}

/// Returns the server that the host and the port of a connection string name. Returns `None` for a list of
/// ports, which does not name one server.
pub(super) fn host_and_port(host: &str, port: Option<&str>) -> Option<(String, u16)> {
    let port = match port {
        Some(port) => port.parse().ok()?,
        None => DEFAULT_PORT,
    };
    // A path names the folder of a local socket.
    let host = if host.starts_with('/') { LOCALHOST.to_owned() } else { normalize_host(host) };
    Some((host, port))
}

/// Returns the servers in a list such as `inner:5433,other`.
pub(super) fn in_list(list: &str) -> impl Iterator<Item = (String, u16)> {
    list.split(',').filter_map(|entry| match entry.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => host_and_port(host, Some(port)),
        _ => host_and_port(entry, None),
    })
}
