//! Files of offsets from and for other programs, and unusual names.

use serde_json::{Value, json};

use crate::commands::group_changes::{committed, undo};
use crate::commands::group_describe::{commit, server};
use crate::commands::support::Server;

/// The first committed offset of each of these groups.
fn offsets(server: &Server, groups: &[&str]) -> Vec<Value> {
    groups
        .iter()
        .map(|group| committed(server, group).first().map_or(Value::Null, |commit| commit.1.clone()))
        .collect()
}

#[test]
fn a_name_with_a_blank_at_its_end_is_another_group() {
    let server = server();
    for (group, offset) in [("pay", 9), ("pay ", 2), ("zed", 1)] {
        commit(&server, group, &[(0, offset, None, "")]);
    }
    let exported = server.run(&["group", "export", "pay ", "zed", "--as", "csv"]).ok();
    assert_eq!(exported, "\"pay \",t,0,2\nzed,t,0,1\n");
    commit(&server, "pay ", &[(0, 5, None, "")]);
    server.run_with(&["group", "import", "-", "--yes"], &exported).ok();
    assert_eq!(offsets(&server, &["pay", "pay ", "zed"]), [9, 2, 1]);
    let path = server.folder.path().join("pay.csv");
    std::fs::write(&path, "\"pay \",t,0,7\npay,t,0,8\n").unwrap();
    let ran = server.run(&[
        "group",
        "reset",
        "pay ",
        &format!("file:{}", path.display()),
        "--yes",
        "--accept",
        "skips-records",
    ]);
    assert!(ran.stderr.contains("skipped the rows of pay, because case and blanks"), "{ran:?}");
    ran.ok();
    assert_eq!(offsets(&server, &["pay", "pay "]), [9, 7]);
}

#[test]
fn names_that_differ_by_a_blank_look_different_and_are_not_confused() {
    let server = server();
    for (group, offset) in [("pay", 9), ("pay ", 2), ("", 1)] {
        commit(&server, group, &[(0, offset, None, "")]);
    }
    for group in ["pay ", ""] {
        let table = server.run(&["group", "describe", group]).ok();
        let ran = server.run_with(&["group", "import", "-", "--yes"], &table);
        assert!(ran.code == 2 && ran.stderr.contains("tables escape some names"), "{ran:?}");
    }
    assert_eq!(offsets(&server, &["pay", "pay ", ""]), [9, 2, 1]);
    let plan = server.run(&["group", "reset", "pay ", "latest", "--topic", "t:0", "--yes"]).ok();
    assert!(plan.contains("\npay\\u{20}  t") && plan.contains("pay\\u{20} t:0: 10, verified"), "{plan}");
    let listed = server.run(&["group", "list", "--no-headers", "--columns", "group"]).lines();
    assert_eq!(listed, ["''", "pay", "pay\\u{20}"]);
    let ran = server.run(&["group", "describe", "gone "]);
    assert!(ran.stderr.contains("gone\\u{20}: the group does not exist"), "{ran:?}");
}

#[test]
fn a_heading_that_may_mean_the_group_is_not_ignored() {
    let server = server();
    commit(&server, "a", &[(0, 9, None, "")]);
    let path = server.folder.path().join("x.csv");
    let file = format!("file:{}", path.display());
    for (heading, words) in [
        ("Group Name", "has no offsets for the group a; it has offsets for b, c"),
        ("Owner Group", "line 1: unknown column \"Owner Group\"; rename it to GROUP"),
    ] {
        std::fs::write(&path, format!("{heading},Topic,Partition,Offset\nb,t,0,2\nc,t,1,4\n")).unwrap();
        let ran = server.run(&["group", "reset", "a", &file, "--yes"]);
        assert!(ran.code != 0 && ran.stderr.contains(words), "{ran:?}");
    }
    assert_eq!(offsets(&server, &["a"]), [9]);
}

#[test]
fn a_commented_row_is_skipped_and_a_name_in_quotes_may_begin_like_one() {
    let server = server();
    let ran = server.run_with(&["group", "import", "-", "--yes"], "#old,t,0,1\r\"#pay\",t,0,2\rpay,t,0,3\r");
    assert!(ran.stderr.contains("-: skipped 1 comment line"), "{ran:?}");
    ran.ok();
    assert_eq!(server.run(&["group", "list", "--no-headers", "--columns", "group"]).lines(), ["#pay", "pay"]);
    assert_eq!(offsets(&server, &["#pay", "pay"]), [2, 3]);
}

#[test]
fn our_own_csv_and_json_are_imported() {
    let server = server();
    for format in ["csv", "json"] {
        commit(&server, "#g", &[(0, 4, None, "")]);
        let described = server.run(&["group", "describe", "#g", "--format", format]).ok();
        let plan = server
            .run(&["group", "reset", "#g", "6", "--topic", "t:0", "--dry-run", "--format", format])
            .ok();
        for (file, offset) in [(plan, 6), (described, 4)] {
            server.run_with(&["group", "import", "-", "--yes", "--accept", "skips-records"], &file).ok();
            assert_eq!(offsets(&server, &["#g"]), [offset], "{file}");
        }
    }
}

#[test]
fn an_export_has_the_group_column_unless_a_single_group_was_named() {
    let server = server();
    commit(&server, "only", &[(0, 3, None, ""), (1, 0, None, "")]);
    for asked in [["--all"].as_slice(), &["--match", "^only$"], &["--idle"]] {
        let exported = server.run(&[&["group", "export", "--as", "csv"], asked].concat()).ok();
        assert_eq!(exported, "only,t,0,3\nonly,t,1,0\n", "{asked:?}");
        server.run_with(&["group", "import", "-", "--yes"], &exported).ok();
    }
    assert_eq!(server.run(&["group", "export", "only", "--as", "csv"]).ok(), "t,0,3\nt,1,0\n");
}

#[test]
fn files_of_other_programs_are_read() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, ""), (1, 0, None, "")]);
    let lines = server.run(&["group", "export", "g"]).ok();
    let table = server.run(&["group", "describe", "g", "--format", "csv"]).ok();
    let text = server.run(&["group", "describe", "g"]).ok();
    let mark = "\u{feff}";
    for file in [
        lines.clone(),
        format!("{mark}{lines}"),
        table.clone(),
        format!("{mark}{table}"),
        text,
        "# kept on monday\ng,t,0,4\ng,t,1,0\n".to_owned(),
        format!("{mark}Group;Topic;Partition;Offset\r\ng;t;0;4\r\ng;t;1;0\r\n"),
    ] {
        server.run(&["group", "reset", "g", "9", "--topic", "t:0", "--yes"]).ok();
        let ran = server.run_with(&["group", "import", "-", "--yes"], &file);
        assert_eq!(ran.code, 0, "{file}: {ran:?}");
        assert_eq!(offsets(&server, &["g"]), [4], "{file}");
    }
    // The byte order mark hides no row without a group either.
    let rows = format!("{mark}t 0 3\nt 1 0\n");
    server.run_with(&["group", "import", "-", "--group", "rpk", "--yes"], &rows).ok();
    assert_eq!(committed(&server, "rpk").len(), 2);
}

#[test]
fn an_invalid_row_stops_the_import() {
    let server = server();
    for file in ["g,t,0,4\ng,\u{200b}t,1,0\n", "g,t,0,4\n\"g,t,1,0\n", "g,t,0,4\ng,t,1\n"] {
        let ran = server.run_with(&["group", "import", "-", "--yes"], file);
        assert!(ran.code == 2 && ran.stderr.contains("standard input: line 2: "), "{ran:?}");
        assert!(!ran.stderr.contains('\u{200b}'), "{ran:?}");
    }
    assert!(server.run(&["group", "list", "--no-headers"]).lines().is_empty());
}

#[test]
fn a_file_without_the_requested_group_is_refused_with_its_groups() {
    let server = server();
    commit(&server, "only", &[(0, 3, None, "")]);
    let path = server.folder.path().join("other.csv");
    std::fs::write(&path, "other,t,0,2\nthird,t,0,2\n").unwrap();
    let file = format!("file:{}", path.display());
    for verb in ["reset", "create"] {
        let ran =
            server.run(&["group", verb, if verb == "reset" { "only" } else { "new" }, &file, "--dry-run"]);
        assert_eq!(ran.code, 1, "{ran:?}");
        assert!(ran.stderr.contains("it has offsets for other, third"), "{ran:?}");
    }
    server.run(&["group", "snapshot", "create", "only", "--name", "s"]).ok();
    let ran = server.run(&["group", "reset", "third", "snapshot:s", "--all", "--dry-run"]);
    assert!(
        ran.code == 1 && ran.stderr.contains("no offsets for the group third; it has offsets for only"),
        "{ran:?}"
    );
}

#[test]
fn a_group_may_have_an_empty_name() {
    let server = server();
    commit(&server, "", &[(0, 4, None, "")]);
    let offset = || committed(&server, "")[0].1.clone();
    assert_eq!(offset(), 4);
    let text = server.run(&["group", "reset", "", "6", "--topic", "t:0", "--yes"]).ok();
    assert_eq!(offset(), 6);
    assert!(text.contains("'' t:0: 6, verified"), "{text}");
    let line = text.lines().find_map(|line| line.strip_prefix("undo: ")).unwrap();
    undo(&server, line);
    assert_eq!(offset(), 4);
    server.run(&["group", "copy", "", "named", "--yes"]).ok();
    let exported = server.run(&["group", "export", "", "named", "--as", "csv"]).ok();
    assert_eq!(exported, ",t,0,4\nnamed,t,0,4\nnamed,t,1,0\n");
    server.run_with(&["group", "import", "-", "--map-group", "=new", "--yes"], &exported).ok();
    assert_eq!(offsets(&server, &["new", ""]), [4, 4]);
    for verb in [
        ["peek", ""].as_slice(),
        &["state", ""],
        &["members", ""],
        &["reset", "named", "group:", "--all", "--dry-run"],
    ] {
        server.run(&[&["group"], verb].concat()).ok();
    }
    // Kafka's coordinator refuses to delete single offsets of this group.
    server.run(&["group", "delete-offsets", "", "--topic", "t", "--rebuild", "--yes"]).ok();
    server.run(&["group", "undelete", "", "--yes"]).ok();
    server.run(&["group", "delete", "", "--yes"]).ok();
    assert_eq!(
        server.run(&["group", "list", "--no-headers", "--columns", "group"]).lines(),
        ["named", "new"]
    );
}

#[test]
fn no_command_creates_a_group_with_an_empty_name() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    for (verb, rows) in [
        (["copy", "g", ""].as_slice(), ""),
        (&["import", "-"], ",t,0,4\n"),
        (&["import", "-", "--group", ""], "t,0,4\n"),
        (&["import", "-", "--map-group", "g="], "g,t,0,4\n"),
        (&["create", "", "earliest", "--topic", "t"], ""),
    ] {
        let ran = server.run_with(&[&["group"], verb, &["--yes"]].concat(), rows);
        assert!(ran.code == 2 && ran.stderr.contains("the name of the new group is empty"), "{ran:?}");
    }
    assert_eq!(server.run(&["group", "list", "--no-headers", "--columns", "group"]).lines(), ["g"]);
}

#[test]
fn all_topics_are_renamed_with_a_pattern() {
    let server = server();
    for topic in ["u", "source.t", "source.u"] {
        server.run(&["topic", "create", topic]).ok();
    }
    server.run(&["group", "create", "g", "earliest", "--topic", "t:0", "--topic", "u", "--yes"]).ok();
    let copy = [
        "group",
        "copy",
        "g",
        "to",
        "--map-topic",
        "*=source.*",
        "--yes",
        "--accept",
        "uncertain-copy",
        "--format",
        "json",
    ];
    let document = server.run(&copy).json();
    let topics: Vec<&Value> = document["groups"][0]["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|partition| &partition["topic"])
        .collect();
    assert_eq!(topics, [&json!("source.t"), &json!("source.u")]);
}
