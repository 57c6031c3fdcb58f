//! `milepost offsets history` and `milepost group undelete`.

use serde_json::{Value, json};

use crate::commands::group_describe::{commit, partitions, server};
use crate::commands::support::Server;

#[test]
fn the_commits_of_a_group_are_listed() {
    let server = server();
    commit(&server, "g", &[(0, 4, Some(0), "m")]);
    commit(&server, "other", &[(0, 1, None, "")]);
    commit(&server, "g", &[(0, 3, None, ""), (1, 0, None, "")]);
    server.run(&["group", "delete-offsets", "g", "--topic", "t:1", "--yes", "--no-snapshot"]).ok();
    let ran = server.run(&[
        "offsets",
        "history",
        "--group",
        "g",
        "--format",
        "csv",
        "--columns",
        "topic,partition,offset,moved,epoch",
    ]);
    assert_eq!(ran.stderr, "milepost: g: the history is complete\n");
    let lines = ran.lines();
    assert_eq!(
        lines,
        ["TOPIC,PARTITION,OFFSET,MOVED,EPOCH", "t,0,4,-,0", "t,0,3,-1,-", "t,1,0,-,-", "t,1,-,-,-"]
    );

    let document = server.run(&["offsets", "history", "--group", "g", "--format", "json"]).json();
    let events = document["events"].as_array().unwrap();
    assert_eq!((&document["complete"], &document["pending"], events.len()), (&json!("always"), &json!(0), 4));
    assert_eq!((&events[0]["metadata"], &events[3]["change"]), (&json!("m"), &json!("removed")));
    let at = |time: &str| {
        let ran = server.run(&["offsets", "history", "-g", "g", "--at", time, "--format", "json"]).json();
        let offsets = ran["events"].as_array().unwrap().iter().map(|event| event["offset"].clone());
        offsets.collect::<Vec<Value>>()
    };
    assert_eq!(at("1970-01-01T00:00:01Z"), Vec::<Value>::new());
    let named_first = server.run(&["offsets", "history", "g", "--format", "json"]).json();
    assert_eq!(named_first, document);
    let said =
        |flags: &[&str]| server.run(&[&["offsets", "history", "--format", "csv"], flags].concat()).stderr;
    let for_people = server.run(&["offsets", "history", "g"]).stderr;
    assert!(for_people.ends_with(": milepost group history g\n"), "{for_people}");
    assert_eq!(said(&["-g", "nobody"]), "milepost: nobody: no commits found\n");
    assert_eq!(
        said(&["-g", "g", "--at", "1970-01-01T00:00:01Z"]),
        "milepost: g: the history is complete\nmilepost: g: no commits found up to this time\n"
    );
    let of_other = said(&["-g", "g", "--topic", "other"]);
    assert!(of_other.ends_with("g: no commits found for these topics\n"), "{of_other}");
    assert_eq!(at("-0s"), [json!(3), Value::Null]);
}

#[test]
fn deleted_offsets_are_restored_from_the_log() {
    let server = server();
    commit(&server, "g", &[(0, 4, Some(0), "m"), (1, 0, None, "")]);
    let nothing = server.run(&["group", "undelete", "g", "--yes"]);
    assert!(nothing.code == 1 && nothing.stderr.contains("no deleted or expired offsets"), "{nothing:?}");
    server.run(&["group", "delete", "g", "--yes", "--no-snapshot"]).ok();
    let planned = server.run(&["group", "undelete", "g", "--dry-run", "--format", "json"]).json();
    assert_eq!(planned["groups"][0]["partitions"][0]["new_offset"], 4);
    assert_eq!(server.run(&["group", "list", "--no-headers"]).ok(), "", "a dry run changes nothing");

    server.run(&["group", "undelete", "g", "--topic", "t:0", "--yes", "--no-snapshot"]).ok();
    assert_eq!(partitions(&server, "g")[1]["standing"], "never committed");
    server.run(&["group", "undelete", "g", "--yes", "--no-snapshot"]).ok();
    let shown = partitions(&server, "g");
    assert_eq!(
        (&shown[0]["offset"], &shown[0]["leader_epoch"], &shown[0]["metadata"]),
        (&json!(4), &json!(0), &json!("m"))
    );
    assert_eq!(shown[1]["offset"], 0);
}

#[test]
fn nothing_is_restored_for_a_recreated_topic() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    server.run(&["topic", "delete", "t", "--yes"]).ok();
    server.run(&["topic", "create", "t"]).ok();
    crate::commands::support::eventually("the offsets of the deleted topic are removed", || {
        let dumped = server.run(&["offsets", "dump", "-g", "g", "--only", "offsets"]).lines();
        dumped.iter().any(|line| line.ends_with("deleted"))
    });
    let ran = server.run(&["group", "undelete", "g", "--yes", "--no-snapshot"]);
    assert_eq!(ran.code, 1);
    assert!(ran.stderr.contains("the topic was recreated since"), "{ran:?}");
}

/// Whether the commits of `g` in the server's files count as complete, and what the command says.
fn completeness_in_files(server: &Server) -> (Value, String) {
    let data = server.folder.path().join("data");
    let ran = server.run(&["offsets", "history", "g", data.to_str().unwrap(), "--format", "json"]);
    let said = ran.stderr.clone();
    (ran.json()["complete"].clone(), said)
}

#[test]
fn files_that_may_lack_the_newest_commits_are_never_complete() {
    let mut server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    server.stop();
    assert_eq!(
        completeness_in_files(&server),
        (json!("always"), "milepost: g: the history is complete\n".to_owned())
    );

    let folder = std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap());
    let mut server = Server::start_in(folder);
    commit(&server, "g", &[(0, 5, None, "")]);
    let (complete, said) = completeness_in_files(&server);
    assert!(complete == "unknown" && !said.contains("complete"), "{said}");
    assert!(said.contains("is in use, and its journal was not read"), "{said}");

    server.kill();
    let (complete, said) = completeness_in_files(&server);
    assert!(complete == "unknown" && said.contains("has newer writes, and was not read"), "{said}");
}
