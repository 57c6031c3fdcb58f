//! What a plan shows and warns of, and the flags that act on its warnings.

use serde_json::{Value, json};

use crate::commands::group_describe::{commit, partitions, server};
use crate::commands::support::{Ran, Server};

fn run(server: &Server, line: &str) -> Ran {
    server.run(&line.split(' ').collect::<Vec<_>>())
}

fn offsets(server: &Server, group: &str) -> Vec<Value> {
    partitions(server, group).iter().map(|partition| partition["offset"].clone()).collect()
}

fn codes(document: &Value, list: &str) -> Vec<String> {
    let remarks = document[list].as_array().unwrap();
    remarks.iter().map(|remark| format!("{} {}", remark["code"], remark["remedy"]).replace('"', "")).collect()
}

/// Both partitions of `t` have ten records. The group `g` has read two of the first, and eight of the second.
fn lagging() -> Server {
    let server = server();
    server.run_with(&["produce", "t", "--partition", "1"], &"x\n".repeat(10)).ok();
    commit(&server, "g", &[(0, 2, Some(0), ""), (1, 8, Some(0), "")]);
    server
}

#[test]
fn a_move_that_passes_unread_records_warns_and_strict_refuses_it() {
    let server = lagging();
    let plan = run(&server, "group reset g 5 --topic t --dry-run --format json").json();
    assert_eq!(codes(&plan, "warnings"), ["named-skip none"]);
    assert_eq!(plan["clusters"][0]["address"], json!(server.bootstrap));
    let asked = run(&server, "group reset g 5 --topic t");
    assert!(asked.stderr.contains("offsets of g, and SKIP 3 unread records?"), "{asked:?}");

    // The user has chosen this skip by naming its offset.
    run(&server, "group reset g 5 --topic t --yes").ok();
    assert_eq!(offsets(&server, "g"), [5, 5]);
}

#[test]
fn only_back_leaves_the_partitions_that_lag_and_gives_no_first_offset_after_records() {
    let server = lagging();
    for name in ["g".to_owned(), format!("kafka://{}/g", server.bootstrap)] {
        commit(&server, "g", &[(1, 8, Some(0), "")]);
        server.run(&["group", "reset", &name, "5", "--topic", "t", "--only-back", "--yes"]).ok();
        assert_eq!(offsets(&server, "g"), [2, 5]);
    }

    commit(&server, "half", &[(1, 8, Some(0), "")]);
    let refused = run(&server, "group reset half 5 --topic t --only-back --yes --format json");
    assert_eq!(codes(&serde_json::from_str(&refused.stdout).unwrap(), "refusals"), ["needs-begin begin-at"]);
    assert_eq!(offsets(&server, "half"), [Value::Null, json!(8)]);

    run(&server, "group reset half 5 --topic t --only-back --begin-at earliest --yes").ok();
    assert_eq!(offsets(&server, "half"), [0, 5]);
}

#[test]
fn a_printed_undo_moves_a_group_only_once() {
    let server = server();
    run(&server, "consume t --group g --count 2").ok();
    let moved = run(&server, "group reset g latest --topic t:0 --yes --format json").json();
    let undo = moved["undo"].as_str().unwrap().strip_prefix("milepost ").unwrap();
    for expected in [["2", "3"], ["4", "5"]] {
        run(&server, undo).ok();
        assert_eq!(run(&server, "consume t --group g --count 2").lines(), expected);
    }
}

#[test]
fn a_renewal_keeps_an_offset_outside_the_log() {
    let server = server();
    commit(&server, "g", &[(0, 99, None, "state")]);
    let renewed = run(&server, "group reset g +0 --topic t --renew --yes --format json").json();
    assert!(codes(&renewed, "warnings").contains(&"no-offset none".to_owned()), "{renewed}");
    assert_eq!(offsets(&server, "g")[0], 99);
    assert!(renewed["undo"].is_null(), "{renewed}");
    assert_eq!(partitions(&server, "g")[0]["metadata"], "state");
}

#[test]
fn a_plan_for_200_partitions_and_its_result_fit_on_a_screen() {
    let server = Server::start();
    run(&server, "topic create wide --partitions 200").ok();
    let lines: String =
        (0..1000).map(|number| format!("{{\"partition\":{},\"value\":\"x\"}}\n\n", number % 200)).collect();
    server.run_with(&["produce", "wide", "--format", "json", "--expect", "1000"], &lines).ok();
    run(&server, "group create g latest --topic wide --yes").ok();
    run(&server, "group reset g 0 --topic wide:17 --yes").ok();

    let all = run(&server, "group reset g 3 --topic wide --dry-run --format wide").lines();
    assert!(all.len() > 200);
    let ran = run(&server, "group reset g 3 --topic wide --yes");
    let height: usize =
        ran.stdout.lines().chain(ran.stderr.lines()).map(|line| line.chars().count().div_ceil(100)).sum();
    assert!(height <= 12 && ran.stdout.starts_with("cluster: "), "{ran:?}");
    assert!(ran.stdout.contains("398 in 199 partitions  3 in 1 partition"), "{ran:?}");
    assert!(ran.stderr.contains("SKIPS 3 unread records in g wide:17\n"), "{ran:?}");
}

#[test]
fn a_shell_pattern_and_a_mistyped_setting_are_warnings() {
    let server = lagging();
    commit(&server, "latest-prices", &[(0, 2, None, "")]);
    let refused = run(&server, "group delete --match test-* --yes");
    assert!(refused.code == 1 && refused.stderr.contains("use --match '^test-'"), "{refused:?}");
    assert_eq!(offsets(&server, "latest-prices")[0], 2);

    let file = server.folder.path().join("client.properties");
    std::fs::write(&file, "spring.kafka.security.protocol=SSL\n").unwrap();
    let line =
        format!("group reset g 0 --topic t --dry-run --format json --client-config {}", file.display());
    assert_eq!(codes(&run(&server, &line).json(), "warnings"), ["near-setting manual"]);
}

#[test]
fn the_undo_of_a_rewind_that_was_read_again_moves_nothing() {
    let server = server();
    run(&server, "consume t --group g --count 6").ok();
    run(&server, "group reset g 2 --topic t:0 --yes").ok();
    run(&server, "consume t --group g --count 7").ok();
    let ran = run(&server, "group undo g --yes");
    assert!(ran.code == 0 && ran.stderr.contains("has read those records again"), "{ran:?}");
    assert_eq!(offsets(&server, "g")[0], 9);
}

#[test]
fn a_skip_finds_its_partition_and_can_send_the_good_records_again() {
    let server = server();
    commit(&server, "g", &[(0, 2, Some(0), ""), (1, 0, None, "")]);
    let asked = run(&server, "group skip g --offset 5");
    assert!(asked.stderr.contains("and SKIP the bad record and 3 other unread records?"), "{asked:?}");
    assert_eq!(run(&server, "group skip g --offset 5 --yes").code, 2);

    let refused = run(&server, "group skip g --topic t:0 --offset 5 --yes");
    assert!(refused.code == 1 && refused.stderr.contains("--accept skips-records"), "{refused:?}");
    assert_eq!(offsets(&server, "g")[0], 2);

    let line = "group skip g --topic t:0 --offset 5 --yes --accept skips-records --format json";
    let skipped = run(&server, line).json();
    let resend = skipped["resend"].as_str().unwrap().replace("milepost produce TOPIC", "produce retry");
    let (command, file) = resend.split_once(" < ").unwrap();
    let command: Vec<&str> = command.split(' ').collect();
    let records = std::fs::read_to_string(file).unwrap();
    run(&server, "topic create retry").ok();
    server.run_with(&command, &records).ok();
    assert_eq!(run(&server, "consume retry --until-end").lines(), ["2", "3", "4"]);
    // With their old timestamps, the retention of the destination could delete the records at once.
    let times = |topic: &str| run(&server, &format!("consume {topic} --until-end --format %T")).lines();
    assert!(!times("t").contains(&times("retry")[0]));
    assert_eq!(server.run_with(&command, records.split_once('\n').unwrap().1).code, 1);

    let with_bad = run(&server, "consume --skipped g");
    assert!(with_bad.stdout.ends_with("5\n") && with_bad.stderr.contains("include offset 5"), "{with_bad:?}");
    assert_eq!(run(&server, "consume --skipped g --without-bad-record").lines(), ["2", "3", "4"]);
}

#[test]
fn a_skip_keeps_what_the_library_has_finished() {
    let server = server();
    let with_checksum =
        |text: &str| format!("{text}:{:08x}", crc32c::crc32c(format!("g:t:0:{text}").as_bytes()));
    // One record is unfinished, and six behind it are finished.
    commit(&server, "g", &[(0, 2, Some(0), &with_checksum("milepost:done=1:2:7:bg"))]);
    let skipped = run(&server, "group skip g --topic t:0 --offset 2 --yes --format json").json();
    assert!(codes(&skipped, "warnings").is_empty(), "{skipped}");
    assert_eq!(partitions(&server, "g")[0]["metadata"], json!(with_checksum("milepost:done=1:3:7:ag")));
}

#[test]
fn a_repeated_change_names_the_run_that_was_killed() {
    let server = server();
    commit(&server, "g", &[(0, 5, None, "")]);
    let done = run(&server, "group reset g 4 --topic t:0 --yes --format json").json();
    let snapshot = done["snapshot"].as_str().unwrap();
    let plan = || run(&server, "group reset g 3 --topic t:0 --dry-run").stderr;
    assert!(!plan().contains(snapshot));

    // A killed command leaves its operation without an end.
    let path = server.folder.path().join(format!("snapshots/{snapshot}.operation"));
    let unfinished = std::fs::read_to_string(&path).unwrap().replace("\"done\"", "\"started\"");
    std::fs::write(path, unfinished).unwrap();
    assert!(plan().contains(&format!("group snapshot restore {snapshot}")));
}

#[test]
fn a_late_first_offset_warns_by_name_and_by_address() {
    let server = lagging();
    commit(&server, "half", &[(1, 8, Some(0), "")]);
    for name in ["half".to_owned(), format!("kafka://{}/half", server.bootstrap)] {
        let plan = run(&server, &format!("group reset {name} 5 --topic t --dry-run --format json")).json();
        assert_eq!(codes(&plan, "warnings")[0], "named-skip none");
        run(&server, &format!("group reset {name} latest --topic t --dry-run")).ok();
    }
}

#[test]
fn a_printed_undo_moves_nothing_the_second_time() {
    let server = lagging();
    let moved = run(&server, "group reset g latest --topic t --yes --format json").json();
    let undo = moved["undo"].as_str().unwrap().strip_prefix("milepost ").unwrap();
    run(&server, undo).ok();
    assert_eq!(offsets(&server, "g"), [2, 8]);

    commit(&server, "g", &[(0, 6, Some(0), "")]);
    run(&server, undo).ok();
    assert_eq!(offsets(&server, "g"), [6, 8]);
}
