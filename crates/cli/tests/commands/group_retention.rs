//! `milepost group retention`, and everything that shows when offsets expire.

use serde_json::Value;

use crate::commands::exporter::series;
use crate::commands::group_describe::{commit, fill, server};
use crate::commands::support::{Server, eventually};

const DAY_MS: i64 = 86_400_000;

fn retention(server: &Server, words: &[&str]) -> String {
    server
        .run(&[&["group", "retention", "g", "--format", "csv", "--no-headers"], words].concat())
        .ok()
        .trim()
        .to_owned()
}

fn first_partition(server: &Server) -> Value {
    let described = server.run(&["group", "describe", "g", "--commit-times", "--format", "json"]).json();
    described["groups"][0]["partitions"][0].clone()
}

/// For how long after its commit the offset is kept.
fn kept_ms(server: &Server) -> Option<i64> {
    let partition = first_partition(server);
    Some(partition["expires_at_ms"].as_i64()? - partition["committed_at_ms"].as_i64().unwrap())
}

#[test]
fn the_retention_of_a_group_is_shown_set_and_cleared() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    assert_eq!(
        (retention(&server, &[]).as_str(), kept_ms(&server)),
        ("g,7d,cluster,7d,-", Some(400 * DAY_MS))
    );
    assert_eq!(
        (retention(&server, &["30d"]).as_str(), kept_ms(&server)),
        ("g,30d,group,7d,-", Some(30 * DAY_MS))
    );
    assert_eq!(retention(&server, &["never", "--dry-run"]), "g,never,group,7d,-");
    assert_eq!(retention(&server, &[]), "g,30d,group,7d,-");
    assert_eq!((retention(&server, &["never"]).as_str(), kept_ms(&server)), ("g,never,group,7d,-", None));

    server.run(&["group", "delete", "g", "--yes"]).ok();
    let gone = server.run(&["group", "retention", "g", "--format", "json"]);
    assert!(gone.stderr.contains("the group does not exist; the retention applies once it does"), "{gone:?}");
    assert_eq!(gone.json()["retention_minutes"], -1, "the setting outlasts the group");
    assert_eq!(retention(&server, &["default"]), "g,7d,cluster,7d,-");
    assert_eq!(retention(&server, &[]), "g,7d,cluster,7d,-");
}

#[test]
fn a_retention_that_lets_offsets_expire_at_once_needs_a_confirmation_and_leaves_a_snapshot() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    assert_eq!(retention(&server, &["1d"]), "g,1d,group,7d,-", "shorter, and harmless");
    let unasked = server.run(&["group", "retention", "g", "5m"]);
    assert_eq!(unasked.code, 2, "{unasked:?}");
    assert!(
        unasked.stderr.contains("g: this retention lets 1 committed offset expire at once"),
        "{unasked:?}"
    );
    assert_eq!(retention(&server, &[]), "g,1d,group,7d,-");
    let done = server
        .run(&["group", "retention", "g", "5m", "--yes", "--accept", "retention", "--format", "json"])
        .json();
    assert_eq!(done["retention_minutes"], 5);
    assert!(done["undo"].as_str().unwrap().contains("snapshot restore retention-g-"), "{done}");
}

#[test]
fn the_end_of_a_protection_warns_if_the_earlier_retention_lets_offsets_expire_at_once() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    server.run(&["group", "protect", "g", "--yes"]).ok();
    retention(&server, &["5m", "--yes"]);
    let done = server.run(&["group", "protect", "g", "--off", "--yes", "--accept", "retention"]);
    assert!(done.stderr.contains("get their earlier retention back: this retention lets 1"), "{done:?}");
    assert!(format!("{}{}", done.stdout, done.stderr).contains("snapshot restore"), "{done:?}");
}

#[test]
fn the_server_and_the_exporter_show_when_a_group_with_waiting_records_expires() {
    const EXPIRY: &str = "milepost_consumergroup_expiry_timestamp_seconds";
    let server = Server::start_with(tempfile::tempdir().unwrap(), &["--metrics", "0"]);
    fill(&server);
    for (group, offset) in [("g", 4), ("done", 10), ("kept", 4)] {
        commit(&server, group, &[(0, offset, None, "")]);
    }
    retention(&server, &["30d"]);
    server.run(&["group", "retention", "kept", "never"]).ok();
    let seconds = (first_partition(&server)["committed_at_ms"].as_i64().unwrap() + 30 * DAY_MS) / 1000;
    let expected = [format!("{EXPIRY}{{consumergroup=\"g\",topic=\"t\"}} {seconds}")];

    let mut exporter = server.spawn(&["exporter", "--listen", "0", "--interval", "0.2"]);
    let exported = exporter.line().strip_prefix("milepost exporter ready listen=").unwrap().to_owned();
    for address in [server.metrics.as_ref().unwrap(), &exported] {
        eventually("the page has the expiry", || series(address, &[EXPIRY]) == expected);
    }
    exporter.signal("TERM");
    assert_eq!(exporter.end().code, 0);
}
