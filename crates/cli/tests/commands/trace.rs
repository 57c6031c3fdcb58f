//! `milepost trace`, and the same answers in `group peek`.

use serde_json::{Value, json};

use crate::commands::group_describe::{commit, fill, server};
use crate::commands::group_undo::{
    assert_says, consume, delete, reset, run_printed, server_with_hidden_log, server_without_history,
};
use crate::commands::quiet_partitions::offsets_of;
use crate::commands::support::{Ran, Server};

fn run(server: &Server, line: &str) -> Ran {
    server.run(&line.split(' ').collect::<Vec<_>>())
}

fn record(server: &Server, offset: i64) -> Value {
    run(server, &format!("trace t:0 {offset} --group g --format json")).json()["records"][0].clone()
}

/// The answer of `g` for each offset of `t:0`, with the reason of an unknown one.
fn answers(server: &Server, offsets: &[i64]) -> Vec<String> {
    let answer = |offset: &i64| {
        let group = &record(server, *offset)["groups"][0];
        group["reason"].as_str().or(group["answer"].as_str()).unwrap().to_owned()
    };
    offsets.iter().map(answer).collect()
}

/// Takes `g` through its first commit at 2 to the offset 4.
fn read_four(server: &Server) {
    consume(server, &[(0, 2)]);
    consume(server, &[(0, 4)]);
}

#[test]
fn what_consume_was_given_before_its_first_commit_is_committed() {
    let server = Server::start();
    run(&server, "topic create t").ok();
    server.run_with(&["produce", "t"], &"record\n".repeat(20)).ok();
    run(&server, "consume t --group g --count 10").ok();
    assert_eq!(answers(&server, &[0, 5, 9, 10]), ["committed", "committed", "committed", "waiting"]);

    // Another group has the same client id, but was given nothing.
    run(&server, "consume t --group late --from latest --until-end").ok();
    run(&server, "group reset late 15 --topic t --yes").ok();
    let traced = run(&server, "trace t:0 5 --group late --format json").json();
    assert_eq!(traced["records"][0]["groups"][0]["answer"], "unknown");
}

#[test]
fn rows_fit_120_columns_and_name_the_consumer() {
    let server = Server::start();
    run(&server, "topic create orders").ok();
    server.run_with(&["produce", "orders"], &"record\n".repeat(20)).ok();
    for group in ["notifier", "search"] {
        run(&server, &format!("consume orders --group {group} --count 5")).ok();
    }
    let reason = "drop the backlog, because the mails of last night are outdated";
    server.run(&["group", "reset", "notifier", "latest", "--topic=orders", "--yes", "--reason", reason]).ok();

    for line in ["trace orders:0 3", "trace orders:0 9", "group history", "group history search"] {
        let rows = run(&server, line).lines();
        assert!(rows.iter().all(|row| row.chars().count() <= 120), "{rows:#?}");
    }
    let skipped = &run(&server, "trace orders:0 9").lines()[1];
    assert!(skipped.contains("  reset at ") && skipped.ends_with(" …"), "{skipped}");
    assert!(run(&server, "trace orders:0 9 --format wide").ok().contains(reason));
    assert!(run(&server, "group history --format wide").ok().contains(reason));

    let committed = run(&server, "trace orders:0 3").lines();
    assert!(committed[1..].iter().all(|row| row.contains(" by milepost on 127.0.0.1")), "{committed:#?}");
}

#[test]
fn a_skipped_record_is_committed_only_after_its_undo_and_its_reading() {
    let server = server_without_history();
    read_four(&server);
    assert_eq!(answers(&server, &[1, 2, 3, 4]), ["before-first-commit", "committed", "committed", "waiting"]);
    assert_eq!(record(&server, 7)["groups"][0]["ahead"], 3);

    reset(&server, &[(0, 8)]);
    assert_eq!(answers(&server, &[3, 4, 7, 8]), ["committed", "skipped", "skipped", "waiting"]);
    let skipped = record(&server, 5);
    assert_eq!(run_printed(&server, skipped["print"].as_str().unwrap(), &[]).lines(), ["5"]);
    run_printed(&server, skipped["groups"][0]["undo"].as_str().unwrap(), &["--yes"]).ok();
    assert_eq!(offsets_of(&server, "g"), ["t:0 at 4"]);
    assert_eq!(answers(&server, &[3, 5]), ["committed", "waiting"]);

    consume(&server, &[(0, 6)]);
    assert_eq!(answers(&server, &[5, 6]), ["committed", "waiting"]);
    let replayed = record(&server, 5)["groups"][0]["by_ms"].as_i64();
    assert!(replayed > skipped["groups"][0]["by_ms"].as_i64(), "the time is that of the reading");
}

#[test]
fn peek_calls_no_record_read_for_its_place_alone() {
    let places = |server: &Server| run(server, "group peek g --after 0 --columns place --no-headers").lines();
    for server in [server(), server_without_history(), server_with_hidden_log()] {
        read_four(&server);
        run(&server, "group reset g latest --topic t --yes").ok();
        assert_eq!(places(&server), ["skipped", "skipped"]);
        let shown = &run(&server, "group peek g --format json").json()["partitions"][0]["records"][0];
        assert_eq!((&shown["place"], &shown["answer"]), (&json!("before"), &json!("skipped")));
    }

    let server = server_with_hidden_log();
    read_four(&server);
    assert_eq!(places(&server), ["before the committed offset"; 2]);
    assert_eq!(answers(&server, &[3, 4]), ["no-history", "waiting"]);
    // Between two of our own changes, another tool may have moved the group.
    run(&server, "group reset g 5 --topic t:0 --yes").ok();
    reset(&server, &[(0, 8)]);
    run(&server, "group reset g 9 --topic t:0 --yes").ok();
    assert_eq!(answers(&server, &[4, 6, 8]), ["skipped", "no-history", "skipped"]);
    consume(&server, &[(0, 10)]);
    assert_eq!(answers(&server, &[8]), ["may-have-been-skipped"]);
    let says = record(&server, 8)["groups"][0]["says"].to_string();
    assert!(says.contains("may lack a later undo; its undo repeats up to 1 record"), "{says}");
}

#[test]
fn a_group_that_has_gone_back_or_lost_its_offsets_keeps_what_it_has_committed() {
    let server = server_without_history();
    read_four(&server);
    reset(&server, &[(0, 0)]);
    assert_eq!(answers(&server, &[1, 3, 5]), ["waiting", "committed", "waiting"]);
    let ran = run(&server, "trace t:0 3");
    assert!(ran.stdout.contains("the group has gone back since"), "{ran:?}");
    assert_says(&ran, 0, &["a commit does not prove"]);

    consume(&server, &[(0, 4)]);
    delete(&server);
    assert_eq!(answers(&server, &[3, 5]), ["committed", "no-offset"]);
    consume(&server, &[(0, 9)]);
    assert_eq!(answers(&server, &[3, 5, 9]), ["committed", "may-have-been-skipped", "waiting"]);
}

#[test]
fn the_commits_in_a_deleted_topic_say_nothing_about_the_new_one() {
    for server in [server(), server_without_history()] {
        read_four(&server);
        run(&server, "topic delete t --yes").ok();
        fill(&server);
        assert_eq!(answers(&server, &[3]), ["no-offset"]);
        commit(&server, "g", &[(0, 1, None, "")]);
        assert_eq!(answers(&server, &[3]), ["waiting"]);
    }
}

#[test]
fn a_topic_that_is_recreated_after_the_deletion_of_a_group_has_no_commits() {
    let server = server_without_history();
    read_four(&server);
    run(&server, "topic create other").ok();
    run(&server, "group reset g earliest --topic other --yes").ok();
    delete(&server);
    run(&server, "topic delete t --yes").ok();
    fill(&server);
    assert_eq!(answers(&server, &[3]), ["no-offset"]);
}

#[test]
fn each_group_of_the_topic_gets_a_row_and_filters_choose_among_them() {
    let server = server();
    read_four(&server);
    commit(&server, "late", &[(0, 0, None, "")]);
    run(&server, "topic create other").ok();
    run(&server, "group create elsewhere earliest --topic other --yes").ok();

    let rows = |flags: &str| {
        run(&server, &format!("trace t:0 3 --format csv --columns group,answer{flags}")).lines()
    };
    assert_eq!(rows(""), ["GROUP,ANSWER", "g,committed", "late,waiting"]);
    assert_eq!(rows(" --exclude ^g$")[1..], ["late,waiting"]);
    assert_eq!(rows(" --match ^g$")[1..], ["g,committed"]);
    assert_says(&run(&server, "trace t:0 3 --group nobody"), 1, &["nobody: the group does not exist"]);
    assert_says(&run(&server, "trace t:0 10"), 1, &["t:0 has no offset 10"]);
    assert_says(&run(&server, "trace t 3"), 2, &["an offset belongs to one partition"]);
}

#[test]
fn a_key_that_a_compacted_topic_lacks_may_have_been_deleted() {
    let server = server();
    run(&server, "topic create users --config cleanup.policy=compact").ok();

    assert_says(
        &run(&server, "trace users --key c"),
        1,
        &["users is compacted, so the key's records and its tombstone"],
    );
    assert!(!run(&server, "trace t --key c").stderr.contains("compacted"));
}

#[test]
fn a_search_finds_a_key_in_all_partitions_and_says_when_it_is_cut_short() {
    let server = server();
    read_four(&server);
    server.run_with(&["produce", "t", "--partition", "0", "-k", "="], "a=1\n{\"id\": 7}=2\n").ok();
    server.run_with(&["produce", "t", "--partition", "1", "-k", "="], "b=3\na=4\n").ok();

    let found = |key: &str| {
        run(&server, &format!("trace t --key {key} --format csv --columns partition,offset --no-headers"))
            .lines()
    };
    assert_eq!(found("a"), ["0,10", "1,1"]);
    assert_eq!(found("0x62"), ["1,0"]);
    assert_says(&run(&server, "trace t --key b"), 0, &["the search has read 14 records"]);
    assert_eq!(found(r#"{"id":7}"#), ["0,11"]);
    assert_says(&run(&server, "trace t --key c"), 1, &[r#"found no key "c" in 14 records"#]);
    assert_says(&run(&server, "trace t --key a --since -2h --until -1h"), 1, &["in 0 records"]);

    let cut = run(&server, "trace t --key c --limit 13 --format json");
    assert_says(&cut, 1, &["stopped at its limit of 13 records"]);
    assert_eq!(serde_json::from_str::<Value>(&cut.stdout).unwrap()["search"]["is_complete"], false);
    run(&server, "trace t --key a --limit 14").ok();
}

#[test]
fn a_search_finds_a_text_that_json_has_escaped() {
    let server = server();
    read_four(&server);
    let values = [r#"{"name": "M\u00fcller", "path": "a\/b"}"#, r#"{"name": "Muller \"jun.\""}"#];
    server.run_with(&["produce", "t", "--partition", "1"], &values.join("\n")).ok();

    let found = |text: &str| {
        let format = ["--format", "csv", "--columns", "offset", "--no-headers"];
        server.run(&[&["trace", "t", "--value", text], &format[..]].concat()).lines()
    };
    assert_eq!(found("Müller"), ["0"]);
    assert_eq!(found(r#""name": "Müller""#), ["0"]);
    assert_eq!(found("a/b"), ["0"]);
    assert_eq!(found(r#"Muller "jun.""#), ["1"]);
}

#[test]
fn a_search_finds_a_whole_header_or_a_part_of_a_value() {
    let server = server();
    read_four(&server);
    let records = [
        json!({"key": "a", "value": "paid (1.5 €)", "headers": [{"key": "id", "value": "7=x"}]}),
        json!({"key": "b", "value": "paid (125 €)", "headers": [{"key": "id", "value": "7"}]}),
        json!({"key": "b", "value": null, "headers": [{"key": "other", "value": "7"}, {"key": "id", "value": null}]}),
    ];
    let lines = records.map(|record| record.to_string()).join("\n");
    server.run_with(&["produce", "t", "--partition", "1", "--format", "json"], &lines).ok();

    let found = |flags: &str| {
        run(&server, &format!("trace t {flags} --format csv --columns offset --no-headers")).lines()
    };
    assert_eq!(found("--header id=7"), ["1"]);
    assert_eq!(found("--header id=7=x"), ["0"]);
    assert_eq!(found("--value paid"), ["0", "1"]);
    assert_eq!(found("--value (1.5"), ["0"]);
    assert_eq!(found("--value paid --key b"), ["1"]);

    let both = run(&server, "trace t --header id=7 --header other=7");
    assert_says(&both, 1, &[r#"found no header "id=7" together with a header "other=7" in 13 records"#]);
    assert_says(&run(&server, "trace t --value Paid"), 1, &[r#"found no value with "Paid""#]);
    assert_says(&run(&server, "trace t --header id"), 2, &["NAME=VALUE"]);
    assert_says(&run(&server, "trace t:1 0 --value paid"), 2, &["cannot be used with"]);
}
