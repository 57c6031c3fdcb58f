//! `group history`, `group undo`, `position@TIME`, and what `doctor`, `describe` and `undelete` take from the
//! history.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milepost_client::groups::{self, Committed};
use milepost_client::{
    Cluster, CommitOutcome, GroupEvent, GroupMember, GroupOptions, Options, TopicPartition,
};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use serde_json::{Value, json};

use crate::commands::group_changes::committed;
use crate::commands::group_describe::{fill, server};
use crate::commands::support::{Ran, Server, eventually, run_alone};

/// A server that, like Kafka, has only `__consumer_offsets`.
pub(crate) fn server_without_history() -> Server {
    let server =
        Server::start_with(tempfile::tempdir().unwrap(), &["--set", "milepost.history.enable=false"]);
    fill(&server);
    server
}

/// A client that is not milepost.
pub(crate) fn client(server: &Server) -> Cluster {
    let options = Options { client_id: "their-tool".to_owned(), ..Options::default() };
    Cluster::connect(vec![server.bootstrap.parse().unwrap()], options).unwrap()
}

fn offsets(offsets: &[(i32, i64)], is_member: bool) -> BTreeMap<TopicPartition, Committed> {
    let commit_partition = |(partition, offset): &(i32, i64)| {
        let metadata = if is_member { format!("at {offset}") } else { String::new() };
        let committed = Committed {
            offset: Offset(*offset),
            leader_epoch: is_member.then_some(LeaderEpoch(0)),
            metadata,
        };
        (TopicPartition::new("t", PartitionIndex(*partition)), committed)
    };
    offsets.iter().map(commit_partition).collect()
}

/// A member of `g` commits these offsets of `t` for another program that has read them, and leaves.
pub(crate) fn consume(server: &Server, to: &[(i32, i64)]) {
    let config = server.folder.path().join("worker.properties");
    std::fs::write(&config, "client.id=worker\n").unwrap();
    server.run(&["consume", "t", "--until-end", "--client-config", config.to_str().unwrap()]).ok();
    let mut cluster = client(server);
    let mut member = GroupMember::new(&mut cluster, GroupOptions::new("g"), &["t".to_owned()]).unwrap();
    while !matches!(member.poll(&mut cluster, Duration::from_secs(1)).unwrap(), GroupEvent::Assigned(_)) {}
    assert!(matches!(member.commit(&mut cluster, &offsets(to, true)).unwrap(), CommitOutcome::Stored));
    member.leave(&mut cluster).unwrap();
}

/// Another tool moves `g`.
pub(crate) fn reset(server: &Server, to: &[(i32, i64)]) {
    let results = groups::alter(&mut client(server), "g", &offsets(to, false)).unwrap();
    results.into_values().for_each(Result::unwrap);
}

/// Another tool deletes `g`.
pub(crate) fn delete(server: &Server) {
    groups::delete(&mut client(server), &["g"]).unwrap().into_values().for_each(Result::unwrap);
}

/// The state of `g` after its member has committed this offset for `t:0` alone.
pub(crate) fn at(offset: i64) -> Vec<(Value, Value, Value, Value)> {
    vec![(json!(0), json!(offset), json!(0), json!(format!("at {offset}")))]
}

/// A time after all that has happened, and before all that follows.
fn moment() -> u128 {
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let moment = now() + 1;
    eventually("the clock goes on", || now() > moment);
    moment
}

pub(crate) fn skips(server: &Server) -> Vec<Value> {
    let ran = server.run(&["doctor", "g", "--format", "json"]);
    let document: Value = serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{ran:?}"));
    let findings = document["findings"].as_array().unwrap().iter();
    findings.filter(|finding| finding["rule"] == "skipped-records").cloned().collect()
}

/// Runs a command that the program has printed at the end of this text.
pub(crate) fn run_printed(server: &Server, text: &str, more: &[&str]) -> Ran {
    let (_, command) = text.rsplit_once("milepost ").unwrap_or_else(|| panic!("no command in {text}"));
    server.run(&[&command.split_whitespace().collect::<Vec<_>>(), more].concat())
}

#[track_caller]
pub(crate) fn assert_says(ran: &Ran, code: i32, parts: &[&str]) {
    assert_eq!(ran.code, code, "{ran:?}");
    for part in parts {
        assert!(ran.stderr.contains(part), "{part:?} is not in {ran:?}");
    }
}

pub(crate) fn line_with<'a>(text: &'a str, part: &str) -> &'a str {
    text.lines().find(|line| line.contains(part)).unwrap_or_else(|| panic!("{part:?} is not in {text}"))
}

#[test]
fn a_deletion_is_found_and_undone_after_the_consumer_has_committed_again() {
    undo_a_deletion(&server());
    undo_a_deletion(&server_without_history());
}

fn undo_a_deletion(server: &Server) {
    consume(server, &[(0, 3)]);
    delete(server);
    consume(server, &[(0, 8)]);
    consume(server, &[(0, 10)]);

    let undelete = server.run(&["group", "undelete", "g", "--yes"]);
    assert_says(
        &undelete,
        1,
        &["t:0: the group was at 3 before the deletion", " 5 records (offsets 3 to 7)"],
    );
    assert_eq!(committed(server, "g"), at(10), "undelete overwrites nothing");

    let found = skips(server);
    let says = found[0]["says"].as_str().unwrap();
    assert!(
        found.len() == 1 && says.contains(" 5 records of t:0 (offsets 3 to 7) with the deletion"),
        "{found:?}"
    );
    assert!(
        says.ends_with("; the undo repeats up to 2 other records") && says.contains("; they still exist; "),
        "{says}"
    );
    assert_eq!(
        run_printed(server, found[0]["read"].as_str().unwrap(), &[]).lines(),
        ["3", "4", "5", "6", "7"]
    );

    let undone = run_printed(server, line_with(&undelete.stderr, "group undo"), &["--yes", "--format=wide"]);
    assert_says(
        &undone,
        0,
        &["5 skipped records (offsets 3 to 7)", "repeats up to 2 others (offsets 8 to 9)"],
    );
    assert_eq!((committed(server, "g"), skips(server)), (at(3), Vec::new()));
    assert_says(&server.run(&["group", "undelete", "g", "--yes"]), 1, &["no deleted or expired offsets"]);
}

#[test]
fn the_reset_of_another_tool_is_found_and_undone_with_the_missing_offset() {
    undo_a_reset(&server());
    undo_a_reset(&server_without_history());
}

fn undo_a_reset(server: &Server) {
    server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
    consume(server, &[(0, 3)]);
    assert_says(
        &server.run(&["group", "undo", "g", "--yes"]),
        1,
        &["has no reset, rewind, deletion or expiry", "look for a fix with `milepost doctor g"],
    );
    reset(server, &[(0, 10), (1, 2)]);
    consume(server, &[(1, 3)]);
    server.run_with(&["produce", "t", "--partition", "1"], "d\n").ok();

    let found = skips(server);
    let says = found[0]["says"].as_str().unwrap();
    assert!(says.starts_with("skipped 7 records of t:0 (offsets 3 to 9; 9 in all 2 partitions)"), "{says}");
    let planned = run_printed(server, found[0]["fix"].as_str().unwrap(), &["--dry-run"]);
    assert_says(&planned, 0, &["recovers up to 9 records", "no earlier offset is known in t:1"]);

    let undone = server.run(&["group", "undo", "g", "--yes"]).ok();
    let restored = committed(server, "g");
    assert_eq!((&restored[..1], &restored[1].1, skips(server)), (&at(3)[..], &json!(0), Vec::new()));

    // The last event is now a part of the undo, and taking it back would skip the records again.
    let again = server.run(&["group", "undo", "g", "--yes"]);
    assert_says(
        &again,
        1,
        &[
            "would skip 9 records again, first in t:0 (offsets 3 to 9)",
            "repeats the reset",
            "nothing was changed",
            "add --event",
        ],
    );
    assert_eq!(committed(server, "g"), restored);
    let redo = line_with(&undone, "undo: ");
    assert_says(&run_printed(server, redo, &["--yes"]), 1, &["--accept skips-records"]);
    run_printed(server, redo, &["--yes", "--accept", "skips-records"]).ok();
    assert_eq!(committed(server, "g")[1].1, 3, "the snapshot of the undo has both offsets");
}

#[test]
fn the_fixes_of_two_skips_in_any_order_lose_no_record() {
    let server = server();
    consume(&server, &[(0, 1)]);
    reset(&server, &[(0, 4)]);
    consume(&server, &[(0, 5)]);
    reset(&server, &[(0, 8)]);
    let found = skips(&server);
    assert_eq!(found.len(), 2, "{found:?}");
    for finding in found {
        run_printed(&server, finding["fix"].as_str().unwrap(), &["--yes"]).ok();
        assert_eq!(committed(&server, "g"), at(1));
    }
    let history = server.run(&["group", "history", "g", "--format", "json"]).json();
    let undo = |index: usize| {
        server.run(&[
            "group",
            "undo",
            "g",
            "--yes",
            "--event",
            history["events"][index]["id"].as_str().unwrap(),
        ])
    };
    assert_says(&undo(2), 0, &["that is done already"]);
    assert_eq!(committed(&server, "g"), at(1));
    assert_says(&undo(3), 1, &["WARNING: the undo SKIPS up to 6 unread records", "--accept skips-records"]);
    assert_eq!(committed(&server, "g"), at(1));
}

#[test]
fn a_script_cannot_skip_the_records_that_another_event_has_brought_back() {
    let server = server();
    for (read_until, target) in [(1, 8), (9, 5), (6, 1)] {
        consume(&server, &[(0, read_until)]);
        reset(&server, &[(0, target)]);
    }
    let history = server.run(&["group", "history", "g", "--format", "json"]).json();
    let first_rewind = history["events"][2]["id"].as_str().unwrap();
    let refused = server.run(&["group", "undo", "g", "--yes", "--event", first_rewind]);
    assert_says(&refused, 1, &["would skip 6 records again", "leave out --yes"]);
    assert_eq!(committed(&server, "g")[0].1, 1);
}

#[test]
fn a_second_undelete_succeeds_and_moves_nothing() {
    for server in [server(), server_without_history()] {
        consume(&server, &[(0, 3)]);
        delete(&server);
        server.run(&["group", "undelete", "g", "--yes"]).ok();
        consume(&server, &[(0, 5)]);
        assert_says(&server.run(&["group", "undelete", "g", "--yes"]), 0, &["that is done already"]);
        assert_eq!(committed(&server, "g"), at(5));
    }
}

#[test]
fn a_late_copy_with_a_condition_moves_nothing_and_names_its_doubt() {
    let server = server();
    server.run(&["group", "create", "old", "3", "--topic", "t:0", "--yes"]).ok();
    let copy = ["group", "copy", "old", "g", "--if-at", "invalid", "--yes"];
    server.run(&copy).ok();
    assert_eq!(committed(&server, "g")[0].1, 3);
    consume(&server, &[(0, 8)]);
    assert_says(&server.run(&copy), 0, &["may have skipped some of the offsets 3 to 7"]);
    assert_eq!(committed(&server, "g"), at(8));
}

#[test]
fn an_empty_plan_notes_records_without_an_offset() {
    let server = server();
    consume(&server, &[(0, 3)]);
    let replay = ["group", "reset", "g", "3", "--topic", "t:0", "--only-back", "--yes"];
    server.run(&replay).ok();
    server.run_with(&["produce", "t", "--partition", "1"], "a\n").ok();
    assert_says(&server.run(&replay), 0, &["no usable offset in t:1"]);
}

#[test]
fn a_move_back_is_undone_without_a_warning() {
    let server = server();
    consume(&server, &[(0, 0)]);
    consume(&server, &[(0, 8)]);
    reset(&server, &[(0, 0)]);
    consume(&server, &[(0, 2)]);
    let undone = server.run(&["group", "undo", "g", "--yes"]);
    assert!(undone.code == 0 && !undone.stderr.contains("WARNING"), "{undone:?}");
    assert_eq!((committed(&server, "g"), skips(&server)), (at(8), Vec::new()));
}

#[test]
fn only_a_skip_that_nobody_has_confirmed_is_a_finding() {
    let server = server();
    consume(&server, &[(0, 3)]);
    // With another client id, only the snapshot tells that the reset was ours.
    let file = server.folder.path().join("client.properties");
    std::fs::write(&file, "client.id=ann\n").unwrap();
    let config = file.to_str().unwrap();
    server.run(&["group", "reset", "g", "6", "--topic", "t:0", "--yes", "--client-config", config]).ok();
    assert_eq!(skips(&server), Vec::<Value>::new());
    reset(&server, &[(0, 9)]);
    let found = skips(&server);
    assert!(found.len() == 1 && found[0]["says"].as_str().unwrap().contains("(offsets 6 to 8)"), "{found:?}");
}

#[test]
fn an_undo_refuses_a_topic_that_was_created_again() {
    let server = server();
    consume(&server, &[(0, 3)]);
    reset(&server, &[(0, 10)]);
    let history = server.run(&["group", "history", "g", "--format", "json"]).json();
    let id = history["events"][1]["id"].as_str().unwrap();
    server.run(&["topic", "delete", "t", "--yes"]).ok();
    fill(&server);
    assert_says(
        &server.run(&["group", "undo", "g", "--event", id, "--yes"]),
        1,
        &["the topic was recreated since"],
    );
    assert_says(&server.run(&["group", "undo", "g", "--event", "00000000"]), 1, &["has no event 00000000"]);
    assert_eq!(server.run(&["group", "undo", "g", "--event", "last"]).code, 2);
}

#[test]
fn the_history_has_events_and_progress() {
    show_the_history(&server());
    show_the_history(&server_without_history());
}

fn show_the_history(server: &Server) {
    consume(server, &[(0, 1)]);
    consume(server, &[(0, 3)]);
    reset(server, &[(0, 6)]);
    consume(server, &[(0, 9)]);
    let history = server.run(&["group", "history", "g", "--format", "json"]).json();
    let of = |array: &str, field: &str| {
        history[array].as_array().unwrap().iter().map(|entry| entry[field].clone()).collect::<Vec<_>>()
    };
    assert_eq!(of("events", "says"), ["t:0: first commit at 1", "t:0: from 3 to 6, 3 records forward"]);
    assert_eq!(history["events"][1]["partitions"][0]["old_metadata"], "at 3");
    assert_eq!(of("progress", "consumed").iter().filter_map(Value::as_u64).sum::<u64>(), 5, "{history}");
    assert_eq!((of("progress", "lag").pop(), &history["is_current"]), (Some(json!(1)), &json!(true)));
    let shown = server.run(&["group", "history", "g", "--limit", "1", "--columns", "what"]);
    assert_says(&shown, 0, &["reaches back to", "left out 1 older event"]);
    assert!(shown.stdout.contains("reset\nprogress\n") && !shown.stdout.contains("start"), "{shown:?}");

    delete(server);
    let all = server.run(&["group", "history", "--no-headers", "--columns", "group,what"]).lines();
    assert_eq!(all, ["g  reset", "g  deletion"]);
    assert_says(&server.run(&["group", "history", "nobody"]), 0, &["nobody: the history has no events"]);
}

#[test]
fn describe_and_doctor_say_how_a_group_comes_back() {
    explain_a_missing_group(&server());
    explain_a_missing_group(&server_without_history());
}

fn explain_a_missing_group(server: &Server) {
    consume(server, &[(0, 3)]);
    delete(server);
    let parts = ["g: the group went with the deletion", "does not exist [GROUP_ID_NOT_FOUND]"];
    assert_says(&server.run(&["doctor", "g"]), 11, &parts[..1]);
    let described = server.run(&["group", "describe", "g"]);
    assert_says(&described, 1, &parts);
    run_printed(server, line_with(&described.stderr, "group undo"), &["--yes"]).ok();
    assert_eq!((committed(server, "g"), skips(server)), (at(3), Vec::new()));
}

#[test]
fn a_position_at_a_time_is_a_target() {
    go_back_to_a_time(&server());
    go_back_to_a_time(&server_without_history());
}

fn go_back_to_a_time(server: &Server) {
    consume(server, &[(0, 3)]);
    let time = moment();
    reset(server, &[(0, 10), (1, 0)]);
    let (own, named) = (format!("position@{time}"), format!("position:g@{time}"));

    let read = server.run(&["consume", "t", "--from", &named, "--count", "2"]);
    assert_eq!(read.lines(), ["3", "4"]);
    assert_says(&server.run(&["consume", "t", "--from", &own]), 2, &["use position:GROUP@TIME"]);
    assert_says(
        &server.run(&["consume", "t", "--group", "g", "--from", &own]),
        2,
        &["group reset g position@2"],
    );
    server.run(&["group", "create", "new", &named, "--yes"]).ok();
    assert_eq!(committed(server, "new")[..1], at(3));

    let moved = server.run(&["group", "reset", "g", &own, "--all-topics", "--yes"]);
    assert_says(&moved, 0, &["the positions are exact", "no offset in t:1"]);
    assert_eq!(committed(server, "g"), committed(server, "new"));
    delete(server);
    server.run(&["group", "reset", "g", &own, "--all-topics", "--yes"]).ok();
    assert_eq!(committed(server, "g"), committed(server, "new"));

    let refused =
        |group: &str, target: &str| server.run(&["group", "reset", group, target, "--all-topics", "--yes"]);
    assert_says(&refused("g", "position@-30d"), 1, &["t:0: the history does not have the position at"]);
    assert_says(&refused("g", "position@2999-01-01T00:00Z"), 2, &["is in the future"]);
    assert_says(&refused("nobody", &own), 1, &["nobody: the history has no position of this group"]);
    assert_eq!(committed(server, "g"), committed(server, "new"));
}

#[test]
fn doctor_asks_for_a_history_once_and_uses_that_of_a_recorder() {
    let server = server_without_history();
    consume(&server, &[(0, 3)]);
    let hints = || server.run(&["doctor"]).stderr.matches("nothing records offsets").count();
    assert_eq!(hints(), 1);

    let mut recorder = server.spawn(&["record", "--format=json"]);
    reset(&server, &[(0, 5)]);
    while serde_json::from_str::<Value>(&recorder.line()).unwrap()["kind"] != "reset" {}
    recorder.signal("TERM");
    recorder.end().ok();
    // The first reset is in the folder, and the second one only in `__consumer_offsets`.
    reset(&server, &[(0, 9)]);
    assert_eq!((hints(), skips(&server).len()), (0, 2));
    run_printed(&server, skips(&server)[0]["fix"].as_str().unwrap(), &["--yes"]).ok();
    assert_eq!((committed(&server, "g"), skips(&server)), (at(3), Vec::new()));
}

#[test]
fn the_server_has_the_history_with_its_actors_and_so_has_a_backup() {
    let server = server();
    consume(&server, &[(0, 3)]);
    reset(&server, &[(0, 6)]);
    let history = |server: &Server| server.run(&["group", "history", "g", "--format", "json"]).json();
    let first = history(&server);
    assert_eq!((&first["sources"], &first["is_current"]), (&json!(["the server"]), &json!(true)));
    assert!(first["events"][1].to_string().contains("their-tool"), "{first}");

    let (data, copy) = (server.folder.path().join("data"), tempfile::tempdir().unwrap());
    run_alone(&["backup", "--data-dir", data.to_str().unwrap(), "data"], copy.path()).ok();
    let checked = run_alone(&["check", "data", "--format", "json"], copy.path()).ok();
    assert!(!checked.contains("deleted-topic"), "{checked}");
    assert_eq!(history(&Server::start_in(copy))["events"], first["events"]);
}

#[test]
fn a_missing_right_is_no_empty_history() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let server = Server::start_with(tempfile::tempdir().unwrap(), &["--set", authorizer]);
    for verb in ["history", "undo"] {
        let ran = server.run(&["group", verb, "g"]);
        assert_says(&ran, 1, &["[GROUP_AUTHORIZATION_FAILED]"]);
        assert!(!ran.stderr.contains("the history has no"), "{ran:?}");
    }
}

#[test]
fn an_undo_takes_back_only_the_last_command() {
    for server in [server(), server_without_history()] {
        let run = |line: &str| server.run(&line.split(' ').chain(["--yes"]).collect::<Vec<_>>()).ok();
        let offsets = || committed(&server, "g").into_iter().map(|commit| commit.1).collect::<Vec<_>>();
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\n").ok();
        run("group create g 5 --topic t:0");
        run("group reset g 1 --topic t:0");
        run("group reset g 2 --topic t:1");
        run("group undo g");
        assert_eq!(offsets(), [1, 0]);
        run("group reset g 1 --topic t:1");
        run("group reset g 0 --topic t:0");
        run("group reset g 2 --topic t:1");
        run("group undo g");
        assert_eq!(offsets(), [0, 1]);
    }
}

#[test]
fn the_printed_undo_of_a_finished_replay_repeats_nothing() {
    let server = server();
    consume(&server, &[(0, 5)]);
    let reset =
        server.run(&["group", "reset", "g", "0", "--topic", "t:0", "--yes", "--format", "json"]).json();
    consume(&server, &[(0, 9)]);
    server.run(&["group", "snapshot", "restore", reset["snapshot"].as_str().unwrap(), "--yes"]).ok();
    assert_eq!(server.run(&["group", "export", "g", "--as", "csv"]).lines(), ["t,0,9"]);
}

/// A server without a history, which allows whatever has no ACL.
pub(crate) fn server_with_acls() -> Server {
    let settings = [
        "milepost.history.enable=false",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    let flags: Vec<&str> = settings.into_iter().flat_map(|setting| ["--set", setting]).collect();
    let server = Server::start_with(tempfile::tempdir().unwrap(), &flags);
    fill(&server);
    server
}

/// A cluster like Kafka, on which nobody may read `__consumer_offsets`.
pub(crate) fn server_with_hidden_log() -> Server {
    let server = server_with_acls();
    let acl = "acl create --allow nobody --topic __consumer_offsets --operation Read --yes";
    server.run(&acl.split(' ').collect::<Vec<_>>()).ok();
    server
}

#[test]
fn without_any_history_an_undo_prints_the_reset_to_a_time() {
    let server = server_with_hidden_log();
    consume(&server, &[(0, 3)]);
    reset(&server, &[(0, 10)]);
    let refused = server.run(&["group", "undo", "g", "--yes"]);
    assert_says(&refused, 1, &["found no history"]);
    assert!(!refused.stderr.contains("AUTHORIZATION"), "{refused:?}");

    let advice = refused.stderr.lines().find_map(|line| line.split_once("run: milepost ")).unwrap().1;
    let command = advice.replace("TIME", "-1h").replace("TOPIC", "t") + " --yes";
    server.run(&command.split(' ').collect::<Vec<_>>()).ok();
    assert_eq!(committed(&server, "g")[0].1, 0);
}

#[test]
fn without_a_history_an_undo_asks_only_if_the_present_offsets_show_a_newer_change() {
    let server = server_with_hidden_log();
    server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
    consume(&server, &[(0, 3), (1, 1)]);
    server.run(&["group", "reset", "g", "latest", "--topic", "t:0", "--yes"]).ok();
    reset(&server, &[(1, 3)]);
    server.run(&["group", "undo", "g", "--dry-run"]).ok();

    reset(&server, &[(0, 5)]);
    let refused = server.run(&["group", "undo", "g", "--yes"]);
    assert_says(&refused, 1, &["cannot tell whether another tool has moved", "repeats no record", "--event"]);
    assert_eq!(committed(&server, "g")[0].1, 5);
}

#[test]
fn a_second_undo_says_which_change_it_repeats_and_needs_consent() {
    for server in [server(), server_without_history()] {
        consume(&server, &[(0, 8)]);
        reset(&server, &[(0, 0)]);
        server.run(&["group", "undo", "g", "--yes"]).ok();

        let retried = server.run(&["group", "undo", "g", "--yes"]);
        assert_says(&retried, 1, &["WARNING: g: this takes back an undo, and so repeats the reset "]);
        assert_eq!(committed(&server, "g")[0].1, 8);

        let elsewhere = server.folder.path().join("colleague").display().to_string();
        let by_colleague = server.run(&["group", "undo", "g", "--yes", "--snapshots", &elsewhere]);
        assert_says(&by_colleague, 1, &["and so repeats the reset "]);

        assert_says(&server.run(&["group", "undo", "g", "--yes"]), 1, &["--accept repeats-change"]);
        let second = server
            .run(&["group", "undo", "g", "--yes", "--accept", "repeats-change", "--format", "json"])
            .json();
        assert_eq!(second["warnings"][0]["code"], "repeats-change");
        assert_eq!(committed(&server, "g")[0].1, 0);
    }
}

#[test]
fn without_a_history_a_reset_by_address_is_undone_and_its_restore_is_not() {
    let server = server_with_hidden_log();
    let address = format!("kafka://{}/g", server.bootstrap);
    reset(&server, &[(0, 3)]);
    let skip = ["group", "reset", &address, "latest", "--topic", "t:0", "--yes", "--format", "json"];
    server.run(&skip).ok();
    server.run(&["group", "undo", "g", "--yes"]).ok();
    assert_eq!(committed(&server, "g")[0].1, 3);

    let skipped = server.run(&skip).json();
    server.run(&["group", "snapshot", "restore", skipped["snapshot"].as_str().unwrap(), "--yes"]).ok();
    reset(&server, &[(0, 5)]);
    let refused = server.run(&["group", "undo", "g", "--yes"]);
    assert!(refused.code == 1 && !refused.stderr.contains("if you mean"), "{refused:?}");
    assert_eq!(committed(&server, "g")[0].1, 5);
}
