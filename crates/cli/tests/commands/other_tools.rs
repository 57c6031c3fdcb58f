//! Command lines of users who know other tools.

use std::process::Command;

use crate::commands::group_changes::committed;
use crate::commands::group_describe::{commit, server};
use crate::commands::support::{PROGRAM, Ran, run_alone};

#[test]
fn flags_before_the_command_and_with_other_names_work() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let folder = server.folder.path();
    let bootstrap = server.bootstrap.as_str();
    for arguments in [
        ["--bootstrap", bootstrap, "group", "list", "--no-headers", "--columns", "group"],
        ["group", "list", "--bootstrap-server", bootstrap, "--no-headers", "--columns", "group"],
    ] {
        let ran = run_alone(&arguments, folder);
        assert_eq!((ran.code, ran.stdout.as_str(), ran.stderr.as_str()), (0, "g\n", ""));
    }
    let listed = run_alone(&["group", "list", "--bootstrap-server", bootstrap, "-o", "json"], folder).json();
    assert_eq!(listed["groups"][0]["group"], "g");
}

#[test]
fn reading_commands_are_run_and_changing_ones_are_shown() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let ran = server.run(&["kafka-consumer-groups", "--describe", "--group", "g"]);
    assert!(ran.code == 0 && ran.stdout.contains("never committed"), "{ran:?}");
    assert_eq!(ran.stderr, "milepost: running instead: milepost group describe g\n");
    let before = committed(&server, "g");
    let ran = server.run(&["group", "reset", "--group", "g", "--all-topics", "--to-earliest", "--execute"]);
    assert_eq!((ran.code, ran.stdout.as_str()), (2, ""));
    assert!(ran.stderr.ends_with(":\n  milepost group reset g earliest --all-topics --yes\n"), "{ran:?}");
    assert_eq!(committed(&server, "g"), before);
    // The printed command line works.
    let line = ran.stderr.lines().last().unwrap();
    server.run(&line.split_whitespace().skip(1).collect::<Vec<_>>()).ok();
    assert_eq!(committed(&server, "g")[0].1, 0);
}

#[test]
fn a_link_with_the_name_of_kafkas_tool_is_that_tool() {
    let server = server();
    let folder = server.folder.path();
    let topics = folder.join("kafka-topics.sh");
    std::os::unix::fs::symlink(PROGRAM, &topics).unwrap();
    let run = |words: &str| {
        let mut command = Command::new(&topics);
        Ran::from_output(
            &command.args(["--bootstrap-server", &server.bootstrap]).args(words.split(' ')).output().unwrap(),
        )
    };
    let create = "--create --if-not-exists --topic orders --partitions 2";
    assert_eq!(run(create).ok(), "created orders\n");
    assert_eq!(run(create).ok(), "unchanged orders\n");
    assert!(run("--list").ok().lines().any(|name| name == "orders"));
    assert_eq!(run("--delete --topic orders").ok(), "deleted orders\n");
    // The tool has no undo, so milepost's guess for that word must not run.
    for words in ["--nonsense", "--group g undo --execute", "group clone g other --yes"] {
        let unknown = run(words);
        assert!(unknown.code == 2 && unknown.stderr.contains("does not understand"), "{unknown:?}");
    }
}

#[test]
fn an_unknown_flag_is_refused() {
    let server = server();
    let ran = server.run(&["group", "describe", "--nonsense"]);
    assert!(ran.code == 2 && ran.stderr.contains("unexpected argument '--nonsense'"), "{ran:?}");
    let ran = server.run(&["--bootstrap", &server.bootstrap, "group", "list", "--nonsense"]);
    assert!(ran.code == 2 && ran.stderr.contains("unexpected argument '--nonsense'"), "{ran:?}");
}

#[test]
fn first_guesses_work_or_name_the_command() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let listed = server.run(&["group", "list", "--lag", "--format", "csv", "--columns", "GROUP,LAG"]).ok();
    assert_eq!(server.run(&["lag", "--csv", "--columns", "GROUP,LAG"]).stdout, listed);
    assert_eq!(server.run(&["group", "list", "--json"]).json()["groups"][0]["group"], "g");

    let before = committed(&server, "g");
    let refused = server.run(&["group", "delete", "g", "--topic", "t", "--yes"]);
    assert!(refused.code == 2 && refused.stderr.contains("milepost group delete-offsets"), "{refused:?}");
    assert_eq!(committed(&server, "g"), before);
}
