//! `milepost consume` without a group.

use std::io::{BufRead as _, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use crate::commands::support::{Ran, Server, eventually};

fn server_with_ten() -> Server {
    let server = Server::start();
    server.run(&["topic", "create", "t", "--config", "retention.ms=-1"]).ok();
    let lines: String =
        (0..10).map(|n| format!("{{\"value\":\"v{n}\",\"timestamp\":{}}}\n", 1000 * (n + 1))).collect();
    server.run_with(&["produce", "t", "--format", "json"], &lines).ok();
    server
}

#[test]
fn a_topic_can_name_its_partitions() {
    let server = Server::start();
    server.run(&["topic", "create", "t", "--partitions", "2"]).ok();
    for partition in ["0", "1"] {
        server.run_with(&["produce", "t", "--partition", partition], &format!("in {partition}\n")).ok();
    }
    assert_eq!(server.run(&["consume", "t:1", "--until-end"]).lines(), ["in 1"]);
    assert_eq!(server.run(&["consume", "t:2", "--until-end"]).code, 1);
    assert_eq!(server.run(&["consume", "t:1", "--until-end", "--group", "g"]).code, 2);
}

#[test]
fn reading_starts_and_stops_as_requested() {
    let server = server_with_ten();
    let cases: [(&[&str], &[&str]); 8] = [
        (&["--count", "2"], &["v0", "v1"]),
        (&["--from", "8", "--until-end"], &["v8", "v9"]),
        (&["--from", "-2", "--until-end"], &["v8", "v9"]),
        (&["--from", "-100", "--count", "1"], &["v0"]),
        (&["--from", "@1970-01-01T00:00:08.001Z", "--until-end"], &["v8", "v9"]),
        (&["--from", "@1970-01-01T00:00:09Z", "--until-end"], &["v8", "v9"]),
        (&["--from", "@1970-01-01T00:00:10.001Z", "--until-end"], &[]),
        (&["--from", "latest", "--until-end"], &[]),
    ];
    for (flags, expected) in cases {
        let arguments = [&["consume", "t"], flags].concat();
        assert_eq!(server.run(&arguments).lines(), expected, "{flags:?}");
    }
}

#[test]
fn several_topics_are_read_to_their_ends() {
    let server = server_with_ten();
    server.run(&["topic", "create", "u", "-p", "3"]).ok();
    server.run_with(&["produce", "u"], "a\nb\nc\nd\n").ok();
    let mut lines = server.run(&["consume", "t", "u", "--until-end", "--format", "%t"]).lines();
    lines.sort();
    assert_eq!(lines, [vec!["t"; 10], vec!["u"; 4]].concat());
}

#[test]
fn topics_and_offsets_that_cannot_be_read_are_reported() {
    let server = server_with_ten();
    let cases: [(&[&str], i32, &str); 6] = [
        (&["consume", "gone"], 1, "gone: the topic or partition does not exist"),
        (&["consume", "t", "-p", "7"], 1, "t:7: the topic or partition does not exist"),
        (&["consume", "t", "--from", "11"], 1, "offset 11 is outside the log of t:0 (0 to 10)"),
        (&["consume", "t", "--from", "soon"], 2, "expected earliest, latest, an offset"),
        (
            &["consume", "t", "--group", "g", "--from", "3"],
            2,
            "move the group first:\n  milepost group reset g 3 --topic t\n",
        ),
        (&["consume", "t", "--group", "g", "-p", "0"], 2, "cannot be used with"),
    ];
    for (arguments, code, words) in cases {
        let ran = server.run(arguments);
        assert_eq!((ran.code, ran.stdout.as_str()), (code, ""), "{ran:?}");
        assert!(ran.stderr.contains(words), "{ran:?}");
    }
}

#[test]
fn new_records_are_printed_at_once_until_ctrl_c() {
    let server = server_with_ten();
    for (flags, code) in [(&[][..], 0), (&["--count", "100"][..], 130)] {
        let mut running = server.spawn(&[&["consume", "t", "--from", "-1"], flags].concat());
        let last = running.line();
        server.run_with(&["produce", "t"], "new").ok();
        assert_eq!(running.line(), "new", "after {last}");
        running.signal("INT");
        let ran = running.end();
        assert_eq!((ran.code, ran.stderr.as_str()), (code, ""), "{ran:?}");
    }
}

#[test]
fn a_closed_pipe_ends_the_command_even_without_new_records() {
    let server = server_with_ten();
    let mut running = server.spawn(&["consume", "t"]);
    assert_eq!(running.line(), "v0");
    let ran = running.abandon();
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran:?}");
}

/// Node gives its children sockets in place of pipes. Their end looks like that of a pipe on macOS.
#[test]
fn a_closed_socket_ends_the_command_even_without_new_records() {
    let server = server_with_ten();
    let (ours, theirs) = UnixStream::pair().unwrap();
    let mut child = server.command(&["consume", "t"]).stdout(OwnedFd::from(theirs)).spawn().unwrap();
    // Unread bytes would turn the hang-up into an error.
    assert_eq!(BufReader::new(ours).lines().nth(9).unwrap().unwrap(), "v9");
    eventually("the command has ended", || child.try_wait().unwrap().is_some());
    let ran = Ran::from_output(&child.wait_with_output().unwrap());
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran:?}");
}

#[test]
fn a_topic_that_is_deleted_meanwhile_is_reported() {
    let server = server_with_ten();
    let mut running = server.spawn(&["consume", "t", "--format", "%o"]);
    for offset in 0..10 {
        assert_eq!(running.line(), offset.to_string());
    }
    server.run(&["topic", "delete", "t", "--yes"]).ok();
    eventually("it ends", || running.child.try_wait().unwrap().is_some());
    let ran = running.end();
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("the topic or partition does not exist"), "{ran:?}");
}
