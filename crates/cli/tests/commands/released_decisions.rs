//! What people decided with a release still holds: protections, acknowledgements, logged operations and saved
//! positions.
//!
//! `tests/released/make_team_data.py` says what the data contains.

use milepost_kafka_admin::snapshot::Store;
use milepost_ops::log::{Kind, Log, State};

use crate::commands::released_data::{open, releases, restart, rows, unpack};
use crate::commands::support::{Server, eventually};

const RELEASES: [&str; 6] = ["0.1.3", "0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.2.0"];
const FOLDER: &str = "folder-level-5";
/// A time before all releases, so that commands show their events at any age.
const SINCE: &str = "--since 2020-01-01T00:00:00Z";

/// The values of the skipped records that nobody has accepted. Unlike `doctor`, this command also knows skips
/// that are older than a week.
fn open_skips(server: &Server, group: &str, flags: &[&str]) -> Vec<String> {
    server.run(&[&["consume", "--skipped", group], flags].concat()).lines()
}

/// The users and reasons of the acknowledgements of the group `payroll`.
fn acknowledgements(server: &Server, flags: &[&str]) -> Vec<String> {
    let command = format!("group history payroll --format json {SINCE}");
    let words: Vec<&str> = command.split(' ').chain(flags.iter().copied()).collect();
    let history = server.run(&words).json();
    let entries = history["acknowledgements"].as_array().unwrap().iter();
    entries.map(|entry| format!("{}: {}", entry["user"], entry["reason"]).replace('"', "")).collect()
}

#[test]
fn retention_keeps_the_unread_records_of_a_protected_group() {
    for release in RELEASES {
        let server = restart(open(release, FOLDER), &["log.retention.check.interval.ms=50"]);
        eventually("retention has deleted records", || {
            rows(&server, "topic describe held", "START") != ["0"]
        });

        let kept = server.run(&["consume", "held", "--until-end"]).lines();
        assert_eq!(kept, ["held-0-2", "held-0-3", "held-0-4"]);
        assert_eq!(rows(&server, "group protect", "GROUP,PROTECTED-IN,LIMIT"), ["audit,held,5.0 MB"]);
        assert_eq!(rows(&server, "group retention audit", "RETENTION"), ["never"]);
    }
}

#[test]
fn a_jump_keeps_the_offsets_that_the_group_was_not_given() {
    for release in RELEASES {
        let server = open(release, FOLDER);
        let events = rows(&server, &format!("group history shipping {SINCE}"), "WHAT");
        assert!(events.contains(&"jump".to_owned()), "{events:?}");
        assert_eq!(open_skips(&server, "shipping", &[]), ["parcels-0-1", "parcels-0-2", "parcels-0-3"]);
    }
}

#[test]
fn skips_that_were_accepted_on_a_server_stay_accepted() {
    for release in RELEASES {
        let server = open(release, FOLDER);
        assert_eq!(open_skips(&server, "payroll", &[]), ["wages-2-1", "wages-2-2"]);
        assert_eq!(acknowledgements(&server, &[]), ["User:ANONYMOUS (ann): paid by hand"]);
    }
}

#[test]
fn skips_that_were_accepted_in_the_folder_of_a_recorder_stay_accepted() {
    for release in RELEASES {
        let server = open(release, FOLDER);
        let recorded = server.folder.path().join("recorded");
        unpack(release, "recorded-acknowledged", &recorded);

        let flags = ["--recorded", recorded.to_str().unwrap()];
        assert_eq!(open_skips(&server, "payroll", &flags), ["wages-2-1", "wages-2-2"]);
        assert_eq!(acknowledgements(&server, &flags), ["ann: paid in cash", "ann: test records"]);
    }
}

#[test]
fn the_log_of_operations_explains_events_and_leads_to_snapshots() {
    for release in RELEASES {
        let server = open(release, FOLDER);
        unpack(release, "operations", &server.folder.path().join("snapshots"));
        let expected = [
            "ann,create,audit,done,-",
            "ann,protect,audit,done,-",
            "ann,reset,payroll,done,test records",
            "ann,reset,search,done,build the index again",
            "ann,undo,search,done,-",
        ];
        assert_eq!(
            rows(&server, &format!("group operations {SINCE}"), "WHO,WHAT,GROUPS,STATE,REASON"),
            expected
        );

        let events = rows(&server, &format!("group history search {SINCE}"), "DETAILS");
        assert!(events.iter().any(|event| event.contains("build the index again")), "{events:?}");

        let log = server.run(&["group", "operations", "search", "--format", "json"]).json();
        let reset = &log["operations"][0];
        let undo = &log["operations"][1];
        assert_eq!(undo["undoes"].as_str().unwrap(), reset["id"]);
        server.run(&["group", "snapshot", "restore", undo["snapshot"].as_str().unwrap(), "--yes"]).ok();
        assert_eq!(rows(&server, "group describe search", "TOPIC,COMMITTED"), ["events,10"]);
    }
}

#[test]
fn fingerprints_find_the_next_record_in_a_mirror() {
    for release in RELEASES {
        let server = open(release, FOLDER);
        server.run(&["group", "delete", "search", "--yes"]).ok();
        let export = releases().join(release).join("export-fingerprints.jsonl");
        let import =
            ["group", "import", export.to_str().unwrap(), "--map-topic", "*=old.*", "--by-record", "--yes"];
        server.run(&import).ok();

        let unread = server.run(&["consume", "old.events", "--group", "search", "--until-end"]).lines();
        let expected: Vec<String> = (20..30).map(|number| format!("events-0-{number}")).collect();
        assert_eq!(unread, expected);
    }
}

/// Only Kafka has share groups, so `interop/stories/test_released_shares.py` restores the snapshot.
#[test]
fn a_snapshot_shows_the_start_offsets_of_a_share_group() {
    let server = Server::start();
    let snapshots = server.folder.path().join("snapshots");
    std::fs::create_dir(&snapshots).unwrap();
    let saved = releases().join("0.1.3").join("snapshot-share.jsonl");
    std::fs::copy(saved, snapshots.join("released.jsonl")).unwrap();

    let shown = rows(&server, "group snapshot show released", "GROUP,TOPIC,PARTITION,COMMITTED");
    assert_eq!(shown, ["workers,workers,0,4", "workers,workers,1,2"]);
}

/// `tests/released/make_deadline_data.py` says what these operations did.
#[test]
fn operations_of_version_2_keep_their_deadlines_and_known_results() {
    const YEAR_MS: i64 = 365 * 86_400_000;
    let folder = tempfile::tempdir().unwrap();
    let operations = folder.path().join("operations");
    unpack("0.1.5", "operations-2", &operations);
    let log = Log::read_folder(&Store::at(operations), None).unwrap();
    assert!(log.unreadable.is_empty(), "{log:?}");
    let [_, retention, _, reset] = &log.operations[..] else { panic!("{log:?}") };

    let expires_ms = retention.subjects[0].lanes[0].expires_ms.unwrap();
    assert_eq!((expires_ms - retention.time_ms) / YEAR_MS, 100);

    let partial = &reset.subjects[0];
    assert_eq!(partial.state, State::Incomplete);
    assert_eq!(Vec::from_iter(partial.lanes.iter().map(|lane| lane.has_known_result)), [true, true]);
}

/// `tests/released/make_history_data.py` says what this operation did.
#[test]
fn an_operation_that_added_partitions_keeps_its_topic_and_offsets() {
    // The first release has a file `ID.growth`, and the second one a file `ID.operation`.
    for release in ["0.1.6", "0.2.0"] {
        check_growth(release);
    }
}

fn check_growth(release: &str) {
    let folder = tempfile::tempdir().unwrap();
    let operations = folder.path().join("operations");
    unpack(release, "operations-growth", &operations);
    let log = Log::read_folder(&Store::at(operations), None).unwrap();
    assert!(log.unreadable.is_empty(), "{log:?}");
    let [growth] = &log.operations[..] else { panic!("{log:?}") };
    assert_eq!((growth.kind, growth.state), (Kind::InitOffsets, State::Done));

    let topic = growth.topic.as_ref().unwrap();
    assert_eq!((topic.name.as_str(), topic.old_partitions, topic.new_partitions), ("orders", 1, 3));
    assert!(topic.id.is_some());

    let billing = &growth.subjects[0];
    assert_eq!(billing.name, "billing");
    let targets = billing.lanes.iter().map(|lane| (lane.lane.as_str(), lane.to.as_deref()));
    assert_eq!(Vec::from_iter(targets), [("orders:1", Some("0")), ("orders:2", Some("0"))]);
}
