//! Mistyped commands and offsets of recreated topics change nothing, and a restore reproduces the previous
//! state.

use serde_json::{Value, json};

use crate::commands::group_changes::{committed, undo};
use crate::commands::group_describe::{commit, fill, server};
use crate::commands::support::Server;

/// Writes a file into the server's folder, and returns its path.
fn file(server: &Server, name: &str, text: &str) -> String {
    let path = server.folder.path().join(name);
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Runs a command that must be refused before it makes a plan.
#[track_caller]
fn assert_refused(server: &Server, verb: &[&str], words: &str) {
    let ran = server.run(&[&["group"], verb, &["--yes"]].concat());
    assert_eq!((ran.code, ran.stdout.as_str()), (2, ""), "{ran:?}");
    assert!(ran.stderr.contains(words), "{ran:?}");
}

#[test]
fn offsets_of_a_recreated_topic_are_skipped() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    server.run(&["group", "snapshot", "create", "g", "--name", "s"]).ok();
    let exported = file(&server, "g.jsonl", &server.run(&["group", "export", "g"]).ok());
    server.run(&["topic", "delete", "t", "--yes"]).ok();
    fill(&server);
    let of_file = format!("file:{exported}");
    for verb in [
        ["snapshot", "restore", "s"].as_slice(),
        &["import", &exported],
        &["reset", "g", "snapshot:s", "--all"],
        &["reset", "g", &of_file],
    ] {
        let ran = server.run(&[&["group"], verb, &["--yes", "--format", "json"]].concat());
        assert_eq!(ran.code, 1, "{ran:?}");
        assert!(ran.stderr.contains("t:0: the topic was recreated since"), "{ran:?}");
        let document: Value = serde_json::from_str(&ran.stdout).unwrap();
        let group = &document["groups"][0];
        assert_eq!((&document["stage"], &group["left_out"][0]["partition"]), (&json!("planned"), &json!(0)));
        assert_eq!(server.run(&["group", "list", "--no-headers"]).stdout, "");
    }
    // An offset that is found by its timestamp is still valid.
    server.run(&["group", "import", &exported, "--by-time", "--yes", "--accept", "uncertain-copy"]).ok();
    assert_eq!(committed(&server, "g")[0].1, 0);
}

#[test]
fn a_snapshot_of_another_cluster_is_refused() {
    let (ours, other) = (server(), server());
    for server in [&ours, &other] {
        commit(server, "g", &[(0, 4, None, "")]);
    }
    ours.run(&["group", "snapshot", "create", "g", "--name", "s"]).ok();
    let folder = ours.folder.path().join("snapshots");
    let at = ["--snapshots", folder.to_str().unwrap()];
    for verb in [
        ["reset", "g", "snapshot:s", "--all", "--yes"].as_slice(),
        &["snapshot", "restore", "s", "--yes"],
        &["snapshot", "diff", "s"],
    ] {
        let ran = other.run(&[&["group"], verb, &at].concat());
        assert_eq!((ran.code, ran.stdout.as_str()), (1, ""), "{ran:?}");
        assert!(ran.stderr.contains("the snapshot is from the cluster"), "{ran:?}");
    }
    other.run(&[["group", "snapshot", "create", "g", "--name", "theirs"].as_slice(), &at].concat()).ok();
    let ran = other.run(&[["group", "snapshot", "diff", "s", "theirs"].as_slice(), &at].concat());
    assert!(ran.code == 0 && ran.stderr.contains("snapshots are from different clusters"), "{ran:?}");
}

#[test]
fn mistyped_names_are_refused_before_a_plan_is_made() {
    let server = server();
    server.run(&["topic", "create", "orders"]).ok();
    server.run(&["group", "create", "g", "earliest", "--topic", "orders", "--topic", "t:0", "--yes"]).ok();
    let rows = file(&server, "rows.csv", "g,t,0,1\ng,orders,0,0\nh,t,0,2\n");
    let twice = file(&server, "twice.csv", "g,t,0,1\ng,t,0,2\n");
    let cases: [(&[&str], &str); 12] = [
        (&["import", &rows, "--map-group", "gg=x"], "gg=x: gg is not among"),
        (&["import", &rows, "--map-group", "g=h"], "g and h would both become h"),
        (&["import", &rows, "--map-group", "g=x", "--map-group", "g=y"], "g is mapped to both x and y"),
        (&["import", &rows, "--group", "zz"], "the file names its groups"),
        (&["import", &rows, "--topic", "order"], "no offsets for topic order"),
        (&["import", &rows, "--map-topic", "ordrs=small"], "ordrs=small: ordrs is not among"),
        (&["import", &rows, "--map-topic", "t=orders"], "orders and t would both become orders"),
        (&["import", &twice], "conflicting rows for g t:0: 1 and 2"),
        (&["copy", "g", "to", "--map-topic", "ordrs=small"], "ordrs=small: ordrs is not among"),
        (&["copy", "g", "to", "--map-topic", "t=orders"], "orders and t would both become orders"),
        (&["copy", "g", "to", "--map-topic", "t=a", "--map-topic", "t=b"], "t is mapped to both a and b"),
        (&["copy", "g", "to", "--topic", "ordrs"], "no offsets for topic ordrs"),
    ];
    for (verb, words) in cases {
        assert_refused(&server, verb, words);
    }
    server.run(&["group", "snapshot", "create", "g", "--name", "s"]).ok();
    assert_refused(&server, &["snapshot", "restore", "s", "--topic", "ordrs"], "no offsets for topic ordrs");
    assert_eq!(server.run(&["group", "list", "--no-headers", "--columns", "group"]).lines(), ["g"]);
}

#[test]
fn a_restore_reproduces_offsets_and_leaves_no_partition_without_one() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "m")]);
    let before = committed(&server, "g");
    server.run(&["group", "snapshot", "create", "g", "--name", "s"]).ok();
    commit(&server, "g", &[(0, 4, Some(0), "n"), (1, 0, Some(0), "")]);
    let diff = server.run(&["group", "snapshot", "diff", "s", "--no-headers"]).lines();
    assert_eq!(diff, ["g  t  0  4  4  epoch, metadata", "g  t  1  -  0  -"]);
    let text = server.run(&["group", "snapshot", "restore", "s", "--yes"]).ok();
    assert!(text.contains("g: 2 partitions verified"), "{text}");
    let restored = committed(&server, "g");
    assert_eq!(restored[..1], before, "an offset without an epoch is restored without one");
    assert_eq!(restored[1].1, 0, "the empty partition gets its start");
    let line = text.lines().find_map(|line| line.strip_prefix("undo: ")).unwrap();
    undo(&server, line);
    assert_eq!(committed(&server, "g").len(), 2);
}

#[test]
fn an_undo_changes_only_what_the_command_changed() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, ""), (1, 0, None, "")]);
    let text = server.run(&["group", "reset", "g", "latest", "--topic", "t:0", "--yes"]).ok();
    commit(&server, "g", &[(1, 0, None, "later")]);
    undo(&server, text.lines().find_map(|line| line.strip_prefix("undo: ")).unwrap());
    let of = |index: usize| committed(&server, "g")[index].clone();
    assert_eq!(of(0), (json!(0), json!(4), Value::Null, json!("")));
    assert_eq!(of(1).3, "later");
}

#[test]
fn nothing_is_written_if_the_source_group_lacks_a_partition() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, ""), (1, 0, None, "")]);
    commit(&server, "other", &[(0, 7, None, "")]);
    let ran = server.run(&["group", "reset", "g", "group:other", "--topic", "t", "--yes"]);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("the source has no offset for t:1"), "{ran:?}");
    assert_eq!((&committed(&server, "g")[0].1, &committed(&server, "g")[1].1), (&json!(4), &json!(0)));
}

#[test]
fn a_file_can_come_from_standard_input() {
    let server = server();
    server.run_with(&["group", "import", "-", "--group", "g", "--yes"], "t,0,6\n").ok();
    assert_eq!(committed(&server, "g")[0].1, 6);
    let ran = server.run_with(&["group", "import", "-", "--group", "g", "--yes"], "t,0,6\nt,zero,1\n");
    assert!(ran.code == 2 && ran.stderr.contains("standard input: line 2"), "{ran:?}");
}

#[test]
fn the_help_lists_undelete_and_the_history_of_offsets() {
    let folder = tempfile::tempdir().unwrap();
    let help = |words: &[&str]| super::support::run_alone(words, folder.path()).ok();
    for (parent, name) in [("group", "undelete"), ("offsets", "history")] {
        assert!(help(&[parent, "-h"]).contains(name), "{name}");
        assert!(help(&[parent, name, "-h"]).contains(&format!("Usage: milepost {parent} {name}")), "{name}");
    }
}

#[test]
fn a_mistaken_selection_changes_nothing() {
    let server = server();
    commit(&server, "latest", &[(0, 4, None, ""), (1, 0, None, "")]);
    for (line, code, words) in [
        ("group reset latest 8 --topic t:0,1,2", 1, "the target is missing in 1 partition"),
        ("group delete --match test-?", 1, "--accept shell-pattern"),
        ("group delete --match test-|", 2, "an empty alternative"),
        ("topic alter t --partitions 3 --exclude-group lateest", 1, "--accept unmatched-exclusion"),
    ] {
        let ran = server.run(&[line.split(' ').collect(), vec!["--yes"]].concat());
        assert!(ran.code == code && ran.stderr.contains(words), "{ran:?}");
        assert_eq!(server.run(&["group", "export", "latest", "--as", "csv"]).ok(), "t,0,4\nt,1,0\n");
    }
}
