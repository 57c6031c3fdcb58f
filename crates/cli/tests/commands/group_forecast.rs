//! `milepost group forecast`, the forecast in plans, and the lag in time.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milepost_client::{Cluster, GroupEvent, GroupMember, GroupOptions, Options};
use milepost_history::{LogEnds, Members, NoContext, Position, Recorder, Settings, TopicPartition};
use milepost_kafka_admin::history::kept::{FolderWriter, Limits, Writer as _};
use milepost_model::{Budget, Instant, Now, Offset, PartitionIndex, Timestamp};
use serde_json::{Value, json};

use crate::commands::group_describe::{commit, server};
use crate::commands::support::{PROGRAM, Ran, Server};

/// Writes a history in which `g` read one record of its backlog each minute, and reached offset 4
/// `minutes_ago`.
fn record(server: &Server, folder: &Path, minutes_ago: i64) {
    let mut cluster = Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap();
    let cluster_id = cluster.metadata(Some(&[])).unwrap().cluster_id.unwrap();
    let mut recorder = Recorder::new(Settings::new(&cluster_id, 1));
    let (mut writer, _) = FolderWriter::open(folder, Limits::default()).unwrap();
    let now_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    for minute in 0..=4_i64 {
        let wall = Timestamp(now_ms + (minute - 4 - minutes_ago) * 60_000);
        let positions = [(TopicPartition::new("t", PartitionIndex(0)), Position::at(Offset(minute)))].into();
        recorder.observe("g", Members::Active, &positions, wall, &mut NoContext);
        recorder.note_log("t", PartitionIndex(0), LogEnds { start: Offset(0), end: Offset(10) }, wall);
        recorder.caught_up(wall);
        let now = Now { wall, monotonic: Instant::default().plus_ms(minute.unsigned_abs() * 60_000) };
        recorder.sample(now, &mut Budget::new(usize::MAX), &mut NoContext);
        while recorder.has_chunks() {
            writer.append(recorder.take_chunks()).unwrap();
        }
    }
}

fn forecast(server: &Server, words: &[&str]) -> Value {
    server.run(&[&["group", "forecast", "--format", "json"], words].concat()).json()
}

#[test]
fn the_forecast_uses_the_recorded_pace() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let folder = server.folder.path().join("recorded");
    record(&server, &folder, 1);
    let recorded = ["g", "--recorded", folder.to_str().unwrap()];
    let found = forecast(&server, &recorded);
    assert_eq!((&found["records"], &found["pace"]["basis"]), (&json!(6), &json!("backlog")), "{found}");
    assert_eq!(
        (&found["reading_ms"], &found["catch_up"]),
        (&json!(360_000), &json!({"never": false, "after_ms": 360_000}))
    );
    assert_eq!(found["partitions"][0]["loss_at_pace"]["never"], true);
    assert_eq!(forecast(&server, &[&recorded[..], &["-3"]].concat())["reading_ms"], 540_000);
    let plan = server
        .run(&[&["group", "reset"], &recorded[..], &["earliest", "--all-topics", "--dry-run"]].concat())
        .ok();
    assert!(plan.contains("\nforecast: reads "), "{plan}");
    let text = server.run(&[&["group", "forecast"], &recorded[..]].concat()).ok();
    assert!(
        text.contains("measured for 4m with a backlog") && text.contains("takes:       about 6m\n"),
        "{text}"
    );
}

#[test]
fn a_group_that_hangs_never_catches_up() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let folder = server.folder.path().join("recorded");
    record(&server, &folder, 4);
    let mut cluster = Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap();
    let mut member = GroupMember::new(&mut cluster, GroupOptions::new("g"), &["t".to_owned()]).unwrap();
    while !matches!(member.poll(&mut cluster, Duration::from_secs(1)).unwrap(), GroupEvent::Assigned(_)) {}

    let recorded = ["g", "--recorded", folder.to_str().unwrap()];
    for filter in [&[][..], &["--topic", "t:0"]] {
        let words = [&recorded[..], filter].concat();
        assert_eq!(forecast(&server, &words)["catch_up"], json!({"never": true, "after_ms": null}));
    }
    let text = server.run(&[&["group", "forecast"], &recorded[..]].concat()).ok();
    assert!(text.contains("never; where it is behind, it now reads 0 records/s, and 0 arrive\n"), "{text}");
    // After a reset, the group starts anew.
    let after_reset = forecast(&server, &[&recorded[..], &["-3", "--topic", "t:0"]].concat());
    assert_eq!(after_reset["catch_up"]["after_ms"], 540_000);
}

#[test]
fn a_group_that_has_not_started_needs_its_topics_and_has_no_pace() {
    let server = server();
    let unnamed = server.run(&["group", "forecast", "new"]);
    assert!(unnamed.code == 1 && unnamed.stderr.contains("specify its topics with --topic"), "{unnamed:?}");
    let found = forecast(&server, &["new", "--topic", "t"]);
    assert_eq!((&found["records"], &found["partitions"][0]["origin"]), (&json!(10), &json!("earliest")));
    assert_eq!([&found["pace"], &found["reading_ms"], &found["catch_up"]], [&Value::Null; 3]);
    assert_eq!(forecast(&server, &["new", "latest", "--topic", "t"])["records"], 0);
}

#[test]
fn an_offset_beyond_the_end_has_no_forecast() {
    let server = server();
    commit(&server, "g", &[(0, 25, None, "")]);
    let ran = server.run(&["group", "forecast", "g"]);
    assert!(ran.code == 1 && ran.stderr.contains("t:0: offset 25 is beyond the log end"), "{ran:?}");
    assert!(ran.stdout.contains("reads:       an unknown number of records"), "{ran:?}");
}

#[test]
fn a_plan_says_what_the_group_reads_afterwards_whatever_the_history_is() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let words = ["group", "reset", "g", "1", "--topic", "t:0", "--dry-run"];
    assert!(!server.run(&words).ok().contains("forecast"), "nine records are no reason to decide otherwise");
    let plan = server.run(&[&words[..], &["--format", "wide"]].concat()).lines();
    assert!(plan.last().unwrap().starts_with("forecast: reads 9 records (about "), "{plan:?}");
    // A file is no folder of a history.
    let file = server.folder.path().join("file");
    std::fs::write(&file, "x").unwrap();
    let words = [
        "group",
        "reset",
        "g",
        "2",
        "--topic",
        "t:0",
        "--no-snapshot",
        "--format=wide",
        "-b",
        &server.bootstrap,
    ];
    let run = |flag: &str| {
        let mut reset = Command::new(PROGRAM);
        Ran::from_output(&reset.args(words).arg(flag).env("MILEPOST_RECORDED", &file).output().unwrap()).ok()
    };
    let plan = run("--dry-run");
    assert!(plan.contains("forecast: reads 8 records") && plan.contains("; time unknown: "), "{plan}");
    let change = run("--yes");
    assert!(change.contains("g t:0: 2, verified") && !change.contains("forecast"), "{change}");
}

#[test]
fn the_lag_in_time_is_beside_the_lag_without_a_flag() {
    let server = server();
    for (group, offset) in [("a", 2), ("b", 7), ("even", 10)] {
        commit(&server, group, &[(0, offset, None, "")]);
    }
    for command in [&["describe", "a", "b", "even"][..], &["list", "--lag"], &["watch", "--count", "1"]] {
        let found = server.run(&[&["group"], command, &["--format", "json"]].concat()).json();
        let groups = found["groups"].as_array().unwrap().iter();
        let waits: Vec<_> =
            groups.map(|group| group["totals"]["time_lag_ms"].as_i64().map(i64::signum)).collect();
        assert_eq!(waits, [Some(1), Some(1), Some(0)], "{command:?}");
    }
    assert!(
        server.run(&["group", "list", "--lag", "--format", "csv"]).lines()[0].ends_with(",WAITING,TIME-LAG")
    );
    assert!(server.run(&["group", "list", "--time-lag"]).lines()[0].contains("TIME-LAG"));
}
