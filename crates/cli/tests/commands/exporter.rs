//! `milepost exporter`, and the port of the server itself: both show the same lag.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::commands::released::word;
use crate::commands::released_page::{BEYOND_END, server_with_groups};
use crate::commands::support::{Server, eventually};

/// The series with these beginnings, in the order of the page.
pub(crate) fn series(address: &str, beginnings: &[&str]) -> Vec<String> {
    let Ok(mut stream) = TcpStream::connect(address) else { return Vec::new() };
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: test\r\n\r\n").unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    let is_wanted = |line: &&str| beginnings.iter().any(|beginning| line.starts_with(beginning));
    page.lines().filter(is_wanted).map(str::to_owned).collect()
}

#[test]
fn the_exporter_shows_what_the_server_itself_shows() {
    let server = Server::start_with(tempfile::tempdir().unwrap(), &["--metrics", "0"]);
    let own = server.metrics.clone().expect("the server names the port");
    server.run(&["topic", "create", "t", "--partitions", "2"]).ok();
    server.run_with(&["produce", "t"], "a\nb\nc\n").ok();
    server.run(&["group", "create", "billing", "0", "--topic", "t", "--yes"]).ok();

    let mut exporter = server.spawn(&["exporter", "--listen", "0", "--interval", "0.2", "--timeout", "2"]);
    let ready = exporter.line();
    let exported =
        ready.strip_prefix("milepost exporter ready listen=").expect("it names the port").to_owned();
    let of_topic = [
        "kafka_consumergroup_lag",
        "kafka_consumergroup_current_offset",
        "kafka_consumergroup_members",
        "milepost_consumergroup_state",
        "kafka_topic_partition_current_offset{topic=\"t\"",
        "kafka_brokers",
    ];
    eventually("both show the lag", || {
        let shown = series(&exported, &of_topic);
        shown.contains(&"kafka_consumergroup_lag_sum{consumergroup=\"billing\",topic=\"t\"} 3".to_owned())
            && shown == series(&own, &of_topic)
    });

    let blind = series(&exported, &["milepost_exporter_history_blind{cause="]);
    assert!(blind.len() == 3 && blind.iter().all(|line| line.ends_with(" 0")), "{blind:?}");

    // Old numbers would look like new ones.
    drop(server);
    eventually("the exporter notices that the server is gone", || {
        series(&exported, &["milepost_exporter_up", "kafka_"]) == ["milepost_exporter_up 0"]
    });
    exporter.signal("TERM");
    assert_eq!(exporter.end().code, 0);
}

#[test]
fn a_finding_has_one_series_for_its_group_and_one_for_its_partition() {
    let server = server_with_groups(&[("ahead", BEYOND_END)]);
    let mut exporter = server.spawn(&["exporter", "--listen", "0", "--interval", "0.2"]);
    let address = word(&exporter.line(), "listen=");

    let labels = r#"system="kafka",reader="ahead",rule="beyond-log-end",severity="critical""#;
    let of_group = format!("milepost_finding{{{labels}}} 1");
    let of_partition = format!(r#"milepost_partition_finding{{{labels},topic="orders",partition="0"}} 1"#);
    eventually("the finding has both series", || series(&address, &[&of_group, &of_partition]).len() == 2);
    exporter.signal("TERM");
    exporter.end().ok();
}
