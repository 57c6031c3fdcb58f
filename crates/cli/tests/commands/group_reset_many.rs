//! Resets of many groups at once, and ambiguous times.

use std::os::unix::ffi::OsStrExt as _;

use serde_json::Value;

use crate::commands::group_changes::{committed, undo};
use crate::commands::group_describe::{commit, server};
use crate::commands::support::{PROGRAM, Ran, Server};

fn offsets(server: &Server) -> Vec<Value> {
    ["a1", "a2", "b"].map(|group| committed(server, group)[0].1.clone()).to_vec()
}

#[test]
fn many_groups_are_moved_with_one_plan_and_one_undo() {
    let server = server();
    let refill = || ["a1", "a2", "b"].iter().for_each(|group| commit(&server, group, &[(0, 4, Some(0), "")]));
    for (chosen, after) in [
        (["--match", "^a"].as_slice(), [10, 10, 4]),
        (&["--all-groups"], [10, 10, 10]),
        (&["--idle", "--type", "classic"], [10, 10, 10]),
    ] {
        refill();
        let text = server.run(&[&["group", "reset", "latest", "--all", "--yes"], chosen].concat()).ok();
        assert_eq!(offsets(&server), after, "{chosen:?}: {text}");
        let undos: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("undo: ")).collect();
        assert_eq!(undos.len(), 1, "{text}");
        undo(&server, undos[0]);
        assert_eq!(offsets(&server), [4, 4, 4], "{chosen:?}");
    }
    server.run(&["group", "reset", "a1", "b", "-1", "--all", "--yes"]).ok();
    assert_eq!(offsets(&server), [3, 4, 3]);
}

#[test]
fn groups_that_do_not_use_a_topic_are_skipped() {
    let server = server();
    server.run(&["topic", "create", "u"]).ok();
    commit(&server, "a1", &[(0, 4, None, "")]);
    server.run(&["group", "create", "other", "earliest", "--topic", "u", "--yes"]).ok();
    let ran = server.run(&["group", "reset", "--all-groups", "latest", "--topic", "t:0", "--yes"]);
    assert!(ran.stderr.contains("skipped (they do not use these topics): other"), "{ran:?}");
    assert!(!ran.ok().contains("other t"));
    assert_eq!(committed(&server, "other").len(), 1);
}

#[test]
fn each_topic_must_be_used_by_a_selected_group() {
    let server = server();
    commit(&server, "a1", &[(0, 4, None, "")]);
    let reset = ["group", "reset", "--match", ".", "latest", "--topic", "t:0", "--topic", "ordrs", "--yes"];
    let ran = server.run(&reset);
    assert!(ran.code == 2 && ran.stderr.contains("--topic ordrs: none of these groups"), "{ran:?}");
    assert_eq!(committed(&server, "a1")[0].1, 4);
}

#[test]
fn skipped_groups_are_reported_with_the_reason_in_a_few_lines() {
    let server = server();
    let names: Vec<String> = (0..8).map(|number| format!("g{number}")).collect();
    for name in names.iter() {
        commit(&server, name, &[(0, 4, None, "")]);
    }
    let path = server.folder.path().join("x.csv");
    std::fs::write(&path, "g0,t,0,2\n").unwrap();
    let file = format!("file:{}", path.display());
    let ran = server.run(&["group", "reset", "--match", ".", &file, "--dry-run"]);
    let words = format!("skipped (no offsets in {}): g1, g2, g3, g4, g5 and 2 others", path.display());
    assert!(ran.stderr.contains(&words), "{ran:?}");
    server.run_with(&["produce", "t", "--partition", "1"], "unread\n").ok();
    let ran = server.run(&["group", "reset", "--match", ".", "2", "--all", "--dry-run"]);
    assert_eq!(ran.stderr.matches("would have no usable offset in t:1").count(), 1, "{ran:?}");
    assert!(ran.stderr.contains("and 7 more like this"), "{ran:?}");
}

#[test]
fn a_file_without_group_names_works_for_one_group_only() {
    let server = server();
    for group in ["a1", "a2", "b"].iter() {
        commit(&server, group, &[(0, 4, None, "")]);
    }
    let path = server.folder.path().join("o.csv");
    let file = format!("file:{}", path.display());
    for text in ["t,0,2\n", "t 0 2\n", "TOPIC,PARTITION,OFFSET\nt,0,2\n"] {
        std::fs::write(&path, text).unwrap();
        for chosen in [["--match", "."].as_slice(), &["--all-groups"], &["a1", "b"]] {
            let ran = server.run(&[&["group", "reset"], chosen, &[&file, "--yes"]].concat());
            assert!(ran.code == 2 && ran.stderr.contains("it works for one group only"), "{ran:?}");
        }
    }
    assert_eq!(offsets(&server), [4, 4, 4]);
    server.run(&["group", "reset", "b", &file, "--yes"]).ok();
    assert_eq!(offsets(&server), [4, 4, 2]);
}

#[test]
fn the_corrected_command_has_the_same_group() {
    let server = server();
    commit(&server, "1797513068", &[(0, 10, None, "")]);
    let ran = server.run(&["group", "reset", "1797513068", "@1797513068", "--all"]);
    let command = "  milepost group reset 1797513068 @2026-12-17T13:11:08Z --all\n";
    assert!(ran.code == 2 && ran.stderr.ends_with(command), "{ran:?}");
    // An argument that is not UTF-8 cannot be repeated.
    let mut program = std::process::Command::new(PROGRAM);
    program.args(["group", "reset", "g", "@1797513068", "--all", "--snapshots"]);
    let ran = Ran::from_output(&program.arg(std::ffi::OsStr::from_bytes(b"/tmp/\xff")).output().unwrap());
    assert!(ran.code == 2 && ran.stderr.ends_with("for one hour ago\n"), "{ran:?}");
}

#[test]
fn groups_are_selected_by_name_or_by_filters() {
    let server = server();
    for (words, message) in [
        (["latest"].as_slice(), "no group given"),
        (&["a1", "latest", "--all-groups"], "names or filters, not both"),
        (&["a1", "latest", "--match", "a"], "names or filters, not both"),
        (&["a1"], "no target for the group a1"),
        (&["a1", "b"], "invalid target \"b\""),
    ] {
        let ran = server.run(&[&["group", "reset", "--all", "--yes"], words].concat());
        assert!(ran.code == 2 && ran.stderr.contains(message), "{words:?}: {ran:?}");
    }
}

#[test]
fn an_incomplete_command_is_shown_with_a_target() {
    let server = server();
    commit(&server, "g", &[(0, 4, Some(0), "")]);
    for (typed, shown, offset) in [
        (["group", "reset", "g"].as_slice(), "group reset g earliest --all-topics", 0),
        (&["group", "reset", "g", "-1h", "--topic", "t:0"], "group reset g @-1h --topic t:0", 0),
        (&["group", "reset", "g", "now", "--all"], "group reset g @now --all", 10),
    ] {
        let ran = server.run(typed);
        assert_eq!(
            (ran.code, ran.stderr.lines().last()),
            (2, Some(&*format!("  milepost {shown}"))),
            "{ran:?}"
        );
        let shown: Vec<&str> = shown.split(' ').chain(["--yes"]).collect();
        server.run(&shown).ok();
        assert_eq!(committed(&server, "g")[0].1, offset);
    }
}

#[test]
fn an_ambiguous_time_is_refused_with_the_corrected_command() {
    let server = server();
    commit(&server, "g", &[(0, 10, None, "")]);
    for (time, words) in [
        ("1797513068", "2026-12-17T13:11:08Z if it is in seconds"),
        ("2026-12-17T13:07:52.000", "time zone"),
        ("2026-12-17", "time zone"),
    ] {
        let ran = server.run(&["group", "reset", "g", &format!("@{time}"), "--all", "--yes"]);
        assert!(ran.code == 2 && ran.stderr.contains(words), "{ran:?}");
        let command = ran.stderr.lines().last().unwrap().trim().to_owned();
        assert!(command.starts_with("milepost group reset g @2026-12-17T"), "{ran:?}");
        undo(&server, &command);
        for other in [
            ["consume", "t", "--until-end", "--from", &format!("@{time}")].as_slice(),
            &["offsets", "history", "--group", "g", "--at", time],
        ] {
            let ran = server.run(other);
            assert!(ran.code == 2 && ran.stderr.contains(words), "{ran:?}");
        }
    }
    server.run(&["group", "reset", "g", "Earliest", "--all", "--yes"]).ok();
    server.run(&["group", "reset", "g", "@now", "--all", "--yes"]).ok();
    assert_eq!(committed(&server, "g")[0].1, 10);
}

#[test]
fn a_reset_warns_about_a_group_that_only_flink_may_commit_to() {
    let server = server();
    let warns = |group: &str| {
        let ran = server.run(&["group", "reset", group, "earliest", "--all-topics", "--dry-run"]);
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.stderr.contains("keeps the position of its checkpoint")
    };
    for _ in 0..3 {
        commit(&server, "job", &[(0, 5, None, "")]);
        commit(&server, "assigned", &[(0, 5, Some(0), "")]);
    }
    commit(&server, "tool", &[(0, 5, None, "")]);
    server.run(&["group", "create", "ours", "5", "--topic", "t", "--yes"]).ok();
    assert_eq!(["job", "assigned", "tool", "ours"].map(warns), [true, false, false, false]);
}
