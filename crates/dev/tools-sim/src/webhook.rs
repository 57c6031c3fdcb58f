//! The team's webhook, which receives the watcher's alerts over HTTP.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use serde_json::Value;

use crate::oracle::alerts::{Alert, DELIVERY_MS_MAX};
use crate::oracle::{list, text};
use crate::setup::CHECK_INTERVAL_MS;

/// Accepts one message, and returns its alerts.
pub(crate) fn receive(listener: &TcpListener, now_ms: i64) -> io::Result<Vec<Alert>> {
    let mut reader = BufReader::new(listener.accept()?.0);
    let mut body_bytes = 0;
    for line in reader.by_ref().lines() {
        let line = line?.to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(length) = line.strip_prefix("content-length:") {
            body_bytes = length.trim().parse().map_err(io::Error::other)?;
        }
    }
    let mut body = vec![0; body_bytes];
    reader.read_exact(&mut body)?;
    reader.get_mut().write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;

    let message: Value = serde_json::from_slice(&body)?;
    let mut alerts = Vec::new();
    for alert in list(&message["alerts"]) {
        let field = |name: &str| text(&alert[name]).to_owned();
        let alert = Alert {
            time_ms: now_ms,
            checked_since_ms: now_ms - CHECK_INTERVAL_MS - DELIVERY_MS_MAX,
            reader: field("reader"),
            rule: field("rule"),
            status: field("status"),
            cost: field("cost"),
            fix: field("fix"),
            read: field("read"),
        };
        alerts.push(alert.attributed());
    }
    // The order in a message depends on the broker's port, which differs between runs.
    alerts.sort_by(|first, second| first.rule.cmp(&second.rule));
    Ok(alerts)
}
