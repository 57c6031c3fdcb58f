//! A group that has committed offsets for two of three partitions: every view also shows the third one.

use serde_json::{Value, json};

use crate::commands::doctor::mend;
use crate::commands::group_undo::assert_says;
use crate::commands::support::Server;

/// The topic `orders` with ten records in each of three partitions. The group `g` has read the whole first
/// one and eight records of the second, and has no members now.
fn server() -> Server {
    let server = Server::start();
    server.run(&["topic", "create", "orders", "--partitions", "3"]).ok();
    let input: String = (0..10).map(|number| format!("{number}\n")).collect();
    for partition in ["0", "1", "2"] {
        server.run_with(&["produce", "orders", "--partition", partition], &input).ok();
    }
    server.run(&["group", "create", "g", "latest", "--topic", "orders:0", "--yes"]).ok();
    server.run(&["group", "reset", "g", "8", "--topic", "orders:1", "--yes"]).ok();
    server
}

fn described(server: &Server) -> Value {
    server.run(&["group", "describe", "g", "--format", "json"]).json()["groups"][0].clone()
}

#[test]
fn every_view_shows_every_partition() {
    let server = server();
    assert_eq!(
        server.run(&["group", "describe", "g"]).lines(),
        [
            "GROUP  TOPIC   PARTITION  COMMITTED  LOG-END  LAG  WAITING  STATUS           HOST  CLIENT-ID",
            "g      orders  0          10         10       0    0        ok               -     -",
            "g      orders  1          8          10       2    2        under 1m behind  -     -",
            "g      orders  2          -          10       -    10       never committed  -     -",
            "total lag: 2 in 2 of 3 partitions; state: Empty, 0 members",
        ]
    );
    let listed = server.run(&[
        "group",
        "list",
        "--lag",
        "--no-headers",
        "--columns",
        "partitions,lag,never-committed,waiting",
    ]);
    assert_eq!(listed.lines(), ["3  2  1  12"]);
    let group = described(&server);
    assert_eq!((&group["totals"]["waiting"], &group["totals"]["lag"]), (&json!(12), &json!(2)));
    let third = &group["partitions"][2];
    assert_eq!(
        (&third["waiting"], &third["lag"], &third["offset"]),
        (&json!(10), &Value::Null, &Value::Null)
    );
    let watched = server.run(&["group", "watch", "--format", "json", "--count", "1"]).json();
    let watched = &watched["groups"][0];
    assert_eq!(
        (&watched["totals"]["never_committed"], &watched["partitions"][2]["waiting"]),
        (&json!(1), &json!(10))
    );
    let behind =
        server.run(&["group", "describe", "g", "--only-with-lag", "--no-headers", "--columns", "partition"]);
    assert_eq!(behind.lines(), ["1", "2"]);
}

#[test]
fn snapshots_and_exports_contain_partitions_without_a_commit() {
    let server = server();
    server.run(&["group", "snapshot", "create", "g", "--name", "s"]).ok();
    let shown = server.run(&["group", "snapshot", "show", "s", "--format", "json"]).json();
    let third = &shown["rows"][2];
    assert_eq!(
        (&third["partition"], &third["offset"], &third["log_end"]),
        (&json!(2), &Value::Null, &json!(10))
    );
    let exported = server.run(&["group", "export", "g"]).ok();
    let rows: Vec<Value> = exported.lines().skip(1).map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((rows.len(), &rows[2]["offset"]), (3, &Value::Null));
    assert_eq!(server.run(&["group", "export", "g", "--as", "rpk"]).ok(), "orders 0 10\norders 1 8\n");

    server.run(&["group", "reset", "g", "latest", "--topic", "orders", "--yes"]).ok();
    let restore = ["group", "snapshot", "restore", "s", "--yes"];
    assert_says(&server.run(&restore), 1, &["no usable offset in orders:2", "--begin-at earliest"]);
    server.run(&[&restore[..], &["--begin-at", "earliest"]].concat()).ok();
    let offsets: Vec<Value> = described(&server)["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|partition| partition["offset"].clone())
        .collect();
    assert_eq!(offsets, [10, 8, 0]);
    // If there was no commit, there is nothing to restore, even if the topic was recreated.
    server.run(&["group", "create", "only", "latest", "--topic", "orders:0", "--yes"]).ok();
    server.run(&["group", "snapshot", "create", "only", "--name", "t"]).ok();
    server.run(&["topic", "delete", "orders", "--yes"]).ok();
    let ran = server.run(&["group", "snapshot", "restore", "t", "--yes"]);
    assert!(ran.code == 1 && !ran.stderr.contains("orders:2"), "{ran:?}");
}

#[test]
fn doctor_finds_a_partition_that_a_restart_would_skip() {
    let server = server();
    let found = server.run(&["doctor", "g", "--format", "json"]);
    let found: Value = serde_json::from_str(&found.stdout).unwrap();
    let [finding] = found["findings"].as_array().unwrap().as_slice() else { panic!("{found}") };
    assert_eq!((&finding["rule"], &finding["severity"]), (&json!("partly-committed"), &json!("notice")));
    assert_eq!((&finding["topic"], &finding["partition"]), (&json!("orders"), &json!(2)));
    mend(&server, "g");
    assert_eq!(described(&server)["partitions"][2]["offset"], 0);
    assert_eq!(server.run(&["doctor", "g", "--fail-on=notice"]).code, 0);
}

#[test]
fn a_reset_of_all_topics_to_the_start_covers_the_partitions_without_an_offset() {
    let server = server();
    let ran = server.run(&["group", "reset", "g", "earliest", "--all", "--yes"]);
    assert_says(&ran, 0, &["g begins at the start of orders:2, so up to 10 records may repeat"]);
    let offsets: Vec<Value> = described(&server)["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|partition| partition["offset"].clone())
        .collect();
    assert_eq!(offsets, [0, 0, 0]);
}

#[test]
fn a_topic_that_the_group_does_not_use_is_reported() {
    let server = server();
    let ran = server.run(&["group", "describe", "g", "--topic", "ordrs"]);
    assert_eq!(
        (ran.code, ran.stderr.as_str()),
        (1, "milepost: ordrs: no group listed here has committed offsets for it or subscribes to it\n")
    );
    let ran = server.run(&["group", "describe", "--all", "--topic", "ordrs"]);
    assert!(ran.code == 0 && ran.stderr.contains("ordrs: no group"), "{ran:?}");
}

#[test]
fn a_copy_reads_every_unread_record_once_its_missing_offsets_are_set() {
    let server = server();
    let run = |line: &str| server.run(&line.split(' ').collect::<Vec<_>>());
    run("topic create refunds").ok();
    assert_says(&run("group copy g copy --yes"), 1, &["--begin-at earliest"]);
    run("group copy g copy --begin-at earliest --yes").ok();
    for _ in 0..2 {
        run("group reset copy earliest --topic orders --topic refunds --if-at invalid --yes").ok();
    }
    server.run_with(&["produce", "refunds"], "late").ok();

    let mut values = run("consume orders refunds --group copy --from latest --until-end").lines();

    values.sort();
    assert_eq!(values.join(" "), "0 1 2 3 4 5 6 7 8 8 9 9 late");

    let healthy = run("group reset copy earliest --topic orders --topic refunds --if-at invalid --yes");
    assert!(healthy.code == 0 && !healthy.stderr.contains("skipped"), "{healthy:?}");
    let late = run("group reset copy earliest --topic refunds --if-at 0 --yes");
    assert!(late.stderr.contains("may have skipped some of the offsets 0 to 0"), "{late:?}");
}

#[test]
fn a_copy_starts_an_empty_partition_without_a_word() {
    let server = Server::start();
    let run = |line: &str| server.run(&line.split(' ').collect::<Vec<_>>());
    run("topic create orders --partitions 2").ok();
    run("group create g latest --topic orders:0 --yes").ok();

    let copied = run("group copy g copy --yes");
    assert!(copied.code == 0 && !copied.stderr.contains("orders:1"), "{copied:?}");
    server.run_with(&["produce", "orders", "--partition", "1"], "late").ok();

    assert_eq!(run("consume orders --group copy --from latest --until-end").lines(), ["late"]);
}

#[test]
fn a_reset_in_place_gives_a_first_offset_if_the_user_says_where() {
    let server = server();
    server.run(&["group", "reset", "g", "+0", "--all-topics", "--begin-at", "earliest", "--yes"]).ok();
    let offsets =
        server.run(&["group", "describe", "g", "--columns", "committed", "--format", "csv", "--no-headers"]);
    assert_eq!(offsets.lines(), ["10", "8", "0"]);
}

#[test]
fn no_warning_names_a_target_that_begin_at_has_replaced() {
    let server = server();
    let ran =
        server.run_with(&["group", "import", "-", "--begin-at", "earliest", "--yes"], "g,orders,2,15\n");
    assert!(ran.code == 0 && !ran.stderr.contains("using 10"), "{ran:?}");
    assert_eq!(described(&server)["partitions"][2]["offset"], 0);
}
