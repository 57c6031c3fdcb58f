//! The commands that write offsets: their plans, their effects, and their undo.

use serde_json::{Value, json};

use crate::commands::group_describe::{commit, partitions, server};
use crate::commands::support::{Server, eventually};

/// The committed offsets of a group: partition, offset, leader epoch, metadata.
pub(crate) fn committed(server: &Server, group: &str) -> Vec<(Value, Value, Value, Value)> {
    let ran = server.run(&["group", "describe", group, "--format", "json"]);
    let described: Value = serde_json::from_str(&ran.stdout).unwrap();
    let all = described["groups"][0]["partitions"].as_array().unwrap().clone();
    all.into_iter()
        .filter(|partition| !partition["offset"].is_null())
        .map(|partition| {
            let field = |name: &str| partition[name].clone();
            (field("partition"), field("offset"), field("leader_epoch"), field("metadata"))
        })
        .collect()
}

fn offset(server: &Server, group: &str) -> Value {
    partitions(server, group)[0]["offset"].clone()
}

/// Runs the undo command that another command has printed.
pub(crate) fn undo(server: &Server, line: &str) {
    let words: Vec<&str> = line.split_whitespace().collect();
    assert_eq!(words[0], "milepost");
    let yes: &[&str] = if words.contains(&"--yes") { &[] } else { &["--yes"] };
    server.run(&[&words[1..], yes].concat()).ok();
}

#[test]
fn all_forms_of_a_target_work() {
    let server = server();
    commit(&server, "g", &[(0, 5, None, "")]);
    commit(&server, "other", &[(0, 3, Some(0), "theirs")]);
    let csv = server.folder.path().join("offsets.csv");
    std::fs::write(&csv, "t,0,2\n").unwrap();
    let file = format!("file:{}", csv.display());
    server.run(&["group", "snapshot", "create", "g", "--name", "five"]).ok();
    let targets = [
        ("earliest", 0),
        ("latest", 10),
        ("7", 7),
        ("-2", 5),
        ("+1", 6),
        ("group:other", 3),
        (file.as_str(), 2),
        ("snapshot:five", 5),
        ("@0", 0),
        ("@-0s", 10),
    ];
    for (target, expected) in targets {
        let reset = ["group", "reset", "g", target, "--topic", "t:0", "--yes", "--accept", "skips-records"];
        let document = server.run(&[&reset[..], &["--format", "json"]].concat()).json();
        let partition = &document["groups"][0]["partitions"][0];
        assert_eq!(
            (&partition["new_offset"], &partition["result"]),
            (&json!(expected), &json!("ok")),
            "{target}: {document}"
        );
        assert_eq!(offset(&server, "g"), expected, "{target}");
    }
    server.run(&["group", "reset", "g", "group:other", "--topic", "t:0", "--yes"]).ok();
    assert_eq!(committed(&server, "g"), committed(&server, "other"), "with epoch and metadata");
}

#[test]
fn the_printed_command_restores_the_previous_offsets() {
    let server = server();
    server.run_with(&["produce", "t", "--partition", "1"], "a\n").ok();
    // The group has an offset with a leader epoch and metadata, and a partition without a commit.
    commit(&server, "g", &[(0, 4, Some(0), "state of mine")]);
    let before = committed(&server, "g");
    let ran = server.run(&["group", "reset", "g", "latest", "--topic", "t", "--yes"]);
    let text = ran.ok();
    let line = text.lines().find_map(|line| line.strip_prefix("undo: ")).unwrap().to_owned();
    assert!(text.contains("skips 6") && text.contains("g: 2 partitions verified\nundo: "), "{text}");
    assert_eq!(committed(&server, "g").len(), 2);
    undo(&server, &line);
    let after = committed(&server, "g");
    assert_eq!((&after[0], &after[1].1), (&before[0], &json!(0)), "the record of t:1 waits again");
}

#[test]
fn a_dry_run_and_an_unconfirmed_change_have_no_effect() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let ran = server.run(&["group", "reset", "g", "earliest", "--yes"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("--all"), "{ran:?}");
    let ran = server.run(&["group", "reset", "g", "earliest", "--all"]);
    assert_eq!(ran.code, 2, "there is no terminal to ask on: {ran:?}");
    let plan = server.run(&["group", "reset", "g", "earliest", "--all", "--dry-run"]).lines();
    assert!(plan[2].contains("replays 4"), "{plan:?}");
    assert_eq!(offset(&server, "g"), 4);
    assert!(server.run(&["group", "snapshot", "list", "--no-headers"]).lines().is_empty());
}

#[test]
fn the_times_of_the_repeated_records_are_shown() {
    let server = server();
    commit(&server, "g", &[(0, 9, None, "")]);
    let plan = server.run(&["group", "reset", "g", "2", "--all", "--dry-run", "--format", "json"]).json();
    let partition = &plan["groups"][0]["partitions"][0];
    assert_eq!((&partition["change"], &partition["records"]), (&json!("replays"), &json!(7)));
    assert!(
        partition["from_time_ms"].as_i64().unwrap() <= partition["to_time_ms"].as_i64().unwrap(),
        "{partition}"
    );
    assert_eq!(
        partition["new_leader_epoch"],
        partition["old_leader_epoch"].as_i64().map_or(json!(1), |epoch| json!(epoch))
    );
}

#[test]
fn an_offset_outside_of_the_log_is_clamped_and_a_missing_partition_refuses_the_change() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let late = ["group", "reset", "g", "@2099-01-01T00:00Z", "--topic", "t", "--dry-run"];
    let ran = server.run(&late);
    assert!(
        ran.stderr.contains("g t:0 and 1 more: no record at this time or later; using the end"),
        "{ran:?}"
    );
    let ran = server.run(&["group", "reset", "g", "500", "--topic", "t:0,7", "--yes"]);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("t:0: offset 500 is outside the log; using 10"), "{ran:?}");
    assert!(ran.stderr.contains("t:7") && ran.stderr.contains("[UNKNOWN_TOPIC_OR_PARTITION]"), "{ran:?}");
    assert_eq!(offset(&server, "g"), 4);
    server.run(&["group", "reset", "g", "500", "--topic", "t:0", "--yes"]).ok();
    assert_eq!(offset(&server, "g"), 10);
}

#[test]
fn a_group_with_members_is_refused_before_anything_is_written() {
    let server = server();
    let mut member = server.spawn(&["consume", "t", "--group", "live"]);
    assert_eq!(member.line(), "0");
    for verb in [["reset", "live", "earliest", "--all"], ["delete", "live", "--no-snapshot", "--no-headers"]]
    {
        let arguments = [&["group"], verb.as_slice(), &["--yes"]].concat();
        let ran = server.run(&arguments);
        assert_eq!(ran.code, 1, "{ran:?}");
        assert!(ran.stderr.contains("1 member and") && ran.stderr.contains("[NON_EMPTY_GROUP]"), "{ran:?}");
    }
    member.signal("TERM");
    member.end().ok();
}

#[test]
fn a_plan_that_changes_nothing_writes_nothing() {
    let server = server();
    commit(&server, "g", &[(0, 9, None, "")]);
    // Use the leader epoch of the log.
    server.run(&["group", "reset", "g", "4", "--topic", "t:0", "--yes", "--no-snapshot"]).ok();
    let commits = || server.run(&["offsets", "history", "g", "--no-headers"]).lines().len();
    let before = commits();
    let ran = server.run(&["group", "reset", "g", "4", "--topic", "t:0", "--yes"]);
    assert_eq!(ran.stderr, "milepost: nothing to change: the positions are already there\n");
    assert!(ran.stdout.is_empty(), "{ran:?}");
    assert_eq!((ran.code, commits()), (0, before));
    assert!(server.run(&["group", "snapshot", "list", "--no-headers"]).lines().is_empty());
    // Of two partitions, only the one that changes is written.
    let document =
        server.run(&["group", "reset", "g", "4", "--topic", "t", "--yes", "--format", "json"]).json();
    let results: Vec<&Value> = document["groups"][0]["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|partition| &partition["result"])
        .collect();
    assert_eq!(results, [&Value::Null, &json!("ok")], "{document}");
    assert_eq!(commits(), before + 1);
}

#[test]
fn a_missing_group_is_reported_as_such() {
    let server = server();
    commit(&server, "there", &[(0, 4, None, "")]);
    let ran = server.run(&["group", "delete", "gone", "--yes", "--no-headers"]);
    assert_eq!((ran.code, ran.stdout.as_str()), (1, "gone  -  does not exist\n"), "{ran:?}");
    for verb in
        [["copy", "gone", "new"].as_slice(), &["delete-offsets", "gone", "--topic", "t"], &["peek", "gone"]]
    {
        let ran = server.run(&[&["group"], verb].concat());
        let unchanged = if verb[0] == "peek" { "" } else { "nothing was changed: " };
        let expected = format!("milepost: {unchanged}gone: the group does not exist [GROUP_ID_NOT_FOUND]\n");
        assert_eq!(ran.stderr, expected, "{verb:?}");
    }
    let pattern = server.run(&["group", "delete", "th*", "--yes"]);
    assert!(pattern.code == 1 && pattern.stderr.contains("--match"), "{pattern:?}");
}

#[test]
fn a_dry_run_has_the_exit_code_of_the_change() {
    let server = server();
    let mut member = server.spawn(&["consume", "t", "--group", "live"]);
    assert_eq!(member.line(), "0");
    eventually("the commit", || !committed(&server, "live").is_empty());
    for (verb, code) in [
        (["reset", "live", "earliest", "--all"], "[NON_EMPTY_GROUP]"),
        (["delete-offsets", "live", "--topic", "t:0"], "[GROUP_SUBSCRIBED_TO_TOPIC]"),
    ] {
        for end in ["--dry-run", "--yes"] {
            let ran = server.run(&[["group"].as_slice(), &verb, &[end]].concat());
            assert!(ran.code == 1 && ran.stderr.contains(code), "{ran:?}");
            assert!(!format!("{}{}", ran.stdout, ran.stderr).contains("snapshot restore"), "{ran:?}");
        }
    }
    member.signal("TERM");
    member.end().ok();
}

#[test]
fn a_reset_does_not_create_a_mistyped_group() {
    let server = server();
    commit(&server, "billing", &[(0, 4, None, "")]);
    for target in ["earliest", "group:billing"] {
        let ran = server.run(&["group", "reset", "biling", target, "--topic", "t", "--yes"]);
        assert_eq!((ran.code, ran.stdout.as_str()), (1, ""), "{ran:?}");
        assert!(ran.stderr.contains("biling: the group does not exist; similar: billing;"), "{ran:?}");
    }
    let pattern = server.run(&["group", "reset", "bil*", "earliest", "--topic", "t", "--yes"]);
    assert!(pattern.code == 1 && !pattern.stderr.contains("run:"), "{pattern:?}");
    assert_eq!(server.run(&["group", "list", "--no-headers", "--columns", "group"]).ok(), "billing\n");
}

#[test]
fn groups_are_created_copied_and_deleted() {
    let server = server();
    let ran = server.run(&["group", "create", "made", "6", "--topic", "t:0", "--yes"]);
    assert!(!ran.stderr.contains("does not exist"), "{ran:?}");
    ran.ok();
    let ran = server.run(&["group", "create", "made", "1", "--topic", "t:0", "--yes"]);
    assert!(ran.code == 1 && ran.stderr.contains("already exists"), "{ran:?}");

    server.run(&["topic", "create", "u"]).ok();
    server.run(&["group", "copy", "made", "copied", "--yes"]).ok();
    let copied = committed(&server, "copied");
    assert_eq!(copied[..1], committed(&server, "made"));
    assert_eq!(copied[1].1, 0, "the empty partition gets its start");
    // The other topic is empty, and no offset is ever written after its end.
    let ran = server.run(&[
        "group",
        "copy",
        "made",
        "mapped",
        "--map-topic",
        "t=u",
        "--yes",
        "--accept",
        "uncertain-copy",
        "--format",
        "json",
    ]);
    assert_eq!(ran.json()["groups"][0]["partitions"][0]["clamped_from"], 6);

    let text = server.run(&["group", "delete", "--match", "^(copied|mapped)$", "--yes"]).ok();
    let undo_line = text.lines().find_map(|line| line.strip_prefix("undo: ")).unwrap().to_owned();
    let names = || server.run(&["group", "list", "--no-headers", "--columns", "group"]).lines();
    assert_eq!(names(), ["made"]);
    undo(&server, &undo_line);
    assert_eq!(names(), ["copied", "made", "mapped"]);
    assert_eq!(committed(&server, "copied"), copied);
}

#[test]
fn offsets_of_topics_without_a_reader_are_deleted() {
    let server = server();
    server.run(&["topic", "create", "old"]).ok();
    server.run(&["group", "create", "g", "earliest", "--topic", "old", "--yes"]).ok();
    let ran = server.run(&["group", "delete-offsets", "g", "--unsubscribed", "--yes"]);
    assert!(ran.code == 1 && ran.stderr.contains("no members"), "{ran:?}");
    let mut member = server.spawn(&["consume", "t", "--group", "g"]);
    assert_eq!(member.line(), "0");
    eventually("the commit", || committed(&server, "g").len() > 1);
    server.run(&["group", "delete-offsets", "g", "--unsubscribed", "--yes"]).ok();
    let topics =
        server.run(&["group", "describe", "g", "--by", "topic", "--no-headers", "--columns", "topic"]);
    assert_eq!(topics.lines(), ["t"]);
    // Offsets of subscribed topics are not deleted.
    let ran = server.run(&["group", "delete-offsets", "g", "--topic", "t:0", "--yes"]);
    assert!(ran.code == 1 && ran.stderr.contains("[GROUP_SUBSCRIBED_TO_TOPIC]"), "{ran:?}");
    member.signal("TERM");
    member.end().ok();
}

#[test]
fn an_exclusion_alone_changes_nothing_and_one_that_matches_no_group_warns() {
    let server =
        crate::commands::released_page::server_with_groups(&[("audit", 1), ("billing", 1), ("test", 1)]);
    let run = |line: &str| server.run(&line.split(' ').collect::<Vec<_>>());

    for change in ["group delete", "group reset earliest --all-topics"] {
        let alone = run(&format!("{change} --exclude billing,audit --yes"));
        assert!(alone.code == 2 && alone.stderr.contains("--exclude alone selects nothing"), "{alone:?}");
        let mistaken = run(&format!("{change} --all-groups --exclude billing,audit --yes"));
        assert!(mistaken.code != 0 && mistaken.stderr.contains("leaves out no group"), "{mistaken:?}");
    }

    let right = run("group delete --all-groups --exclude billing|audit --yes");
    assert!(right.code == 0 && !right.stderr.contains("leaves out no group"), "{right:?}");
    let left = run("group list").ok();
    assert!(left.contains("audit") && left.contains("billing") && !left.contains("test"), "{left}");
}
