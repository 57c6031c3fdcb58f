//! Searches by time on a broker whose remote readers take only some of them at once.

use serde_json::json;

use crate::commands::proxy::Proxied;

const PARTITIONS: usize = 150;
const WRITTEN_MS: i64 = 1_700_000_000_000;

/// Rewinds a group over one record in each partition. Returns the exit code, and how many records it then
/// gets.
fn rewind(proxied: &Proxied, free_places: &[usize]) -> (i32, usize) {
    let run = |line: &str| proxied.server.run(&line.split(' ').collect::<Vec<_>>());
    run(&format!("topic create t --partitions {PARTITIONS} --config retention.ms=-1")).ok();
    let record =
        |partition| format!("{}\n", json!({"value": "v", "partition": partition, "timestamp": WRITTEN_MS}));
    let records: String = (0..PARTITIONS).map(record).collect();
    proxied.server.run_with(&["produce", "t", "--format", "json"], &records).ok();
    run("group create g latest --topic t --yes").ok();

    proxied.limit_searches(WRITTEN_MS, free_places);
    let rewound = run("group reset g @2020-01-01T00:00Z --all-topics --yes");
    (rewound.code, run("consume t --group g --until-end").lines().len())
}

#[test]
fn searches_stay_within_the_queue_of_the_remote_readers() {
    let proxied = Proxied::start();
    assert_eq!(rewind(&proxied, &[100]), (0, PARTITIONS));
    assert_eq!(proxied.lost(), 0);
}

#[test]
fn rejected_searches_are_repeated() {
    assert_eq!(rewind(&Proxied::start(), &[10, 0, 10, 0, 100]), (0, PARTITIONS));
}

#[test]
fn nothing_is_written_if_some_searches_keep_failing() {
    assert_eq!(rewind(&Proxied::start(), &[100, 0]), (1, 0));
}
