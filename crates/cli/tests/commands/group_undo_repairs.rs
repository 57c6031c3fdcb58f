//! Undos that must neither cost records nor warn without a reason, with each kind of history.

use std::time::Duration;

use milepost_client::{GroupEvent, GroupMember, GroupOptions, TopicPartition, topics};
use milepost_model::{Offset, PartitionIndex};
use serde_json::Value;

use crate::commands::group_changes::committed;
use crate::commands::group_describe::server;
use crate::commands::group_undo::{
    assert_says, at, client, consume, delete, line_with, reset, run_printed, server_with_hidden_log,
    server_without_history,
};
use crate::commands::support::{Ran, Server};

fn servers() -> impl Iterator<Item = Server> {
    [server, server_without_history, server_with_hidden_log].into_iter().map(|start| start())
}

fn run(server: &Server, line: &str) -> Ran {
    server.run(&line.split(' ').collect::<Vec<_>>())
}

/// Makes a change, and returns the two commands that take it back.
fn change(server: &Server, line: &str) -> [String; 2] {
    let text = run(server, &format!("{line} --yes")).ok();
    let printed = line_with(&text, "undo: ");
    assert!(!printed.contains("--yes"), "{printed}");
    [printed.to_owned(), "milepost group undo g".to_owned()]
}

fn offsets(server: &Server) -> Vec<Value> {
    committed(server, "g").into_iter().map(|commit| commit.1).collect()
}

#[test]
fn a_deletion_on_purpose_gets_no_undo_as_a_fix_and_its_undo_counts_the_whole_replay() {
    for server in servers() {
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
        consume(&server, &[(0, 8), (1, 3)]);
        let undos = change(&server, "group delete g");
        let check = |parts: &[&str]| {
            for undo in &undos {
                assert_says(&run_printed(&server, undo, &["--live", "--dry-run"]), 0, parts);
            }
            let doctor = run(&server, "doctor g --format json");
            assert!(!doctor.stdout.contains("group undo"), "{doctor:?}");
        };
        check(&[]);

        let mut cluster = client(&server);
        let mut member = GroupMember::new(&mut cluster, GroupOptions::new("g"), &["t".to_owned()]).unwrap();
        while !matches!(member.poll(&mut cluster, Duration::from_secs(1)).unwrap(), GroupEvent::Assigned(_)) {
        }
        check(&["SKIPS up to 11 unread records", "ends a replay"]);
        member.leave(&mut cluster).unwrap();
        consume(&server, &[(0, 2)]);
        check(&["SKIPS up to 9 unread records", "ends a replay"]);
        assert_says(
            &run(&server, "group undelete g --dry-run"),
            0,
            &["SKIPS up to 3 unread records", "ends a replay"],
        );
    }
}

#[test]
fn offsets_that_have_vanished_are_a_newer_event() {
    let server = server_with_hidden_log();
    consume(&server, &[(0, 1)]);
    change(&server, "group reset g 3 --topic t:0");
    consume(&server, &[(0, 9)]);
    delete(&server);
    let refused = run(&server, "group undo g --yes");
    assert_says(&refused, 1, &["nothing was changed: g: its offsets were deleted or have expired"]);
    assert_says(&run_printed(&server, &refused.stderr, &["--yes"]), 1, &["would repeat all"]);
    run_printed(&server, &refused.stderr, &["--yes", "--accept", "uncertain-event"]).ok();
    assert_eq!(committed(&server, "g"), at(1));
}

#[test]
fn the_undo_of_a_rewind_warns_only_of_the_skipped_records_that_it_has_brought_back() {
    for server in servers() {
        consume(&server, &[(0, 6)]);
        for group in ["g".to_owned(), format!("kafka://{}/g", server.bootstrap)] {
            for way in 0..2 {
                let undos = change(&server, &format!("group reset {group} earliest --topic t:0"));
                run_printed(&server, &undos[way], &["--yes"]).ok();
                assert_eq!(offsets(&server), [6]);
            }
        }
        change(&server, "group reset g 9 --topic t:0");
        for undo in change(&server, "group reset g 2 --topic t:0") {
            assert_says(&run_printed(&server, &undo, &["--yes"]), 1, &["check that nobody needs them"]);
        }
        assert_eq!(offsets(&server), [2]);
    }
}

#[test]
fn an_undo_leaves_a_first_offset_at_the_start_of_its_log() {
    for way in 0..2 {
        for server in servers() {
            consume(&server, &[(0, 3)]);
            let undos = change(&server, "group reset g latest --topic t");
            let undone = run_printed(&server, &undos[way], &["--yes"]);
            assert_says(&undone, 0, &["keeps its first offset in t:1"]);
            assert_eq!(offsets(&server), [3, 0]);
        }
    }
}

#[test]
fn the_undo_of_a_skip_without_an_earlier_offset_goes_to_the_start_of_the_log() {
    for way in 0..2 {
        for server in servers() {
            consume(&server, &[(1, 0)]);
            let undos = change(&server, "group skip g --topic t:0 --offset 0");
            run_printed(&server, &undos[way], &["--yes"]).ok();
            assert_eq!(offsets(&server), [0, 0]);
        }
    }
}

#[test]
fn reading_in_another_partition_does_not_make_the_undo_of_an_own_change_ask() {
    for server in servers() {
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
        consume(&server, &[(0, 3), (1, 1)]);
        change(&server, "group reset g 8 --topic t:0");
        consume(&server, &[(0, 9), (1, 3)]);
        run(&server, "group undo g --yes").ok();
        assert_eq!(offsets(&server), [3, 3]);
    }
}

#[test]
fn among_unknown_steps_the_undo_lists_the_candidates() {
    let server = server_without_history();
    for offset in [1, 3, 8] {
        reset(&server, &[(0, offset)]);
    }
    let refused = run(&server, "group undo g --yes");
    assert_says(&refused, 1, &["from 1 to 3", "choose one with --event"]);
    run_printed(&server, line_with(&refused.stderr, "from 3 to 8"), &["--yes"]).ok();
    assert_says(&run(&server, "group undo g --yes"), 1, &["would skip 5 records again"]);
    assert_eq!(offsets(&server), [3]);
}

#[test]
fn every_fix_of_a_reset_beyond_the_end_is_its_undo() {
    for server in [server(), server_without_history()] {
        consume(&server, &[(0, 4)]);
        reset(&server, &[(0, 5_000)]);
        let found = run(&server, "doctor g --format csv --columns rule,fix").stdout;
        assert!(!found.contains("skipped-records"), "{found}");
        run_printed(&server, line_with(&found, "beyond-log-end"), &["--yes"]).ok();
        assert_eq!(committed(&server, "g"), at(4));
    }
}

#[test]
fn the_way_back_from_beyond_the_end_hides_no_skip() {
    let server = server();
    consume(&server, &[(0, 4)]);
    reset(&server, &[(0, 5_000)]);
    assert_says(
        &run(&server, "group reset g 7 --topic t:0 --dry-run"),
        0,
        &["SKIPS up to 7", "does not show what the group has read"],
    );
    consume(&server, &[(0, 10)]);
    run(&server, "group undo g --yes").ok();
    assert_eq!(committed(&server, "g"), at(4));
}

#[test]
fn commits_without_epochs_do_not_make_the_undo_of_an_own_change_ask() {
    for server in [server_without_history(), server_with_hidden_log()] {
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
        reset(&server, &[(0, 3), (1, 1)]);
        change(&server, "group reset g 8 --topic t:0");
        reset(&server, &[(0, 9), (1, 3)]);
        assert_says(&run(&server, "group undo g --yes"), 0, &["recovers up to "]);
        assert_eq!(offsets(&server), [3, 3]);
    }
}

#[test]
fn the_undo_of_a_backfill_warns() {
    for server in servers() {
        change(&server, "group create g 6 --topic t:0");
        for undo in change(&server, "group reset g earliest --topic t:0") {
            assert_says(&run_printed(&server, &undo, &["--dry-run"]), 0, &[" 6 ", "ends a replay"]);
        }
    }
}

#[test]
fn the_fix_of_a_negative_offset_is_its_undo() {
    let server = server();
    consume(&server, &[(0, 4)]);
    reset(&server, &[(0, -1)]);
    let found = run(&server, "doctor g --format csv --columns rule,fix").stdout;
    run_printed(&server, line_with(&found, "negative-offset"), &["--yes"]).ok();
    assert_eq!(committed(&server, "g"), at(4));
}

#[test]
fn the_undo_of_deleted_offsets_does_not_warn_of_the_records_before_the_group() {
    let server = server();
    change(&server, "group create g latest --topic t");
    change(&server, "group delete-offsets g --topic t:0");
    run(&server, "group undo g --yes").ok();
    assert_eq!(offsets(&server), [10, 0]);
}

#[test]
fn a_second_undo_is_refused_if_polls_and_the_offsets_topic_both_show_the_first() {
    let server = server_without_history();
    consume(&server, &[(0, 3)]);
    let mut recorder = server.spawn(&["record", "--poll", "--poll-interval=1", "--format=json"]);
    recorder.line();
    reset(&server, &[(0, 9)]);
    recorder.line();
    run(&server, "group undo g --yes").ok();
    recorder.line();
    assert_says(&run(&server, "group undo g --yes"), 1, &["would skip 6 records again"]);
    recorder.signal("TERM");
    recorder.end().ok();
}

#[test]
fn the_undo_of_an_own_rescue_warns_with_the_offsets_and_needs_consent() {
    for server in servers() {
        consume(&server, &[(0, 3)]);
        change(&server, "group reset g +1 --topic t:0");
        for undo in change(&server, "group reset g earliest --topic t:0") {
            assert_says(&run_printed(&server, &undo, &["--yes"]), 1, &["never have read t:0 (offset 3)"]);
        }
        assert_says(&run(&server, "group undo g --yes"), 1, &["--accept skips-records"]);
        run(&server, "group undo g --yes --accept skips-records").ok();
        assert_eq!(offsets(&server), [4]);
    }
}

#[test]
fn our_server_sees_where_a_new_group_begins() {
    for (from, parts) in [("earliest", &[][..]), ("latest", &["never have read t:0 (offsets 0 to 9)"])] {
        let server = server();
        let config = server.folder.path().join("app.properties");
        std::fs::write(&config, "client.id=their-tool\n").unwrap();
        // The client learns that its group has no offset, fetches, and commits.
        let command = format!("consume t --until-end --client-config {}", config.display());
        run(&server, &format!("{command} --group g --from {from}")).ok();
        consume(&server, &[(0, 10)]);
        change(&server, "group reset g earliest --topic t:0");
        assert_says(&run(&server, "group undo g --yes"), 0, parts);
    }
}

#[test]
fn an_empty_undo_lists_a_later_commit_that_is_not_checked() {
    let server = server_without_history();
    reset(&server, &[(0, 3)]);
    change(&server, "group reset g 1 --topic t:0");
    reset(&server, &[(0, 9)]);
    assert_says(&run(&server, "group undo g --yes"), 0, &["from 1 to 9", "repeats up to 8 records; run: "]);
}

/// Lets a recorder poll once, and store its samples.
fn poll(server: &Server) {
    let mut recorder = server.spawn(&["record", "--poll", "--poll-interval=1", "--format=json"]);
    recorder.line();
    recorder.signal("TERM");
    recorder.end().ok();
}

#[test]
fn polls_replace_no_exact_event_and_the_fixes_from_both_sources_work() {
    let server = server_without_history();
    consume(&server, &[(0, 1)]);
    poll(&server);
    consume(&server, &[(0, 3)]);
    reset(&server, &[(0, 9)]);
    let doctor = |flags| run(&server, &format!("doctor g{flags} --format csv --columns rule,fix")).stdout;
    let before = doctor("");
    poll(&server);
    assert_eq!(line_with(&doctor(""), "skipped-records"), line_with(&before, "skipped-records"));

    for (flags, count) in [("", 6), (" --history 0", 8)] {
        let plan = run_printed(&server, line_with(&doctor(flags), "skipped-records"), &["--dry-run"]);
        assert_says(&plan, 0, &[&format!("recovers up to {count} records")]);
    }
    run(&server, "group acknowledge g --reason test").ok();
    for flags in ["", " --history 0"] {
        assert!(!doctor(flags).contains("skipped-records"), "{flags}");
    }
    run(&server, "group undo g --yes").ok();
    assert_eq!(committed(&server, "g"), at(3));
}

#[test]
fn a_script_cannot_undo_another_tools_rewind_over_a_skip_by_accident() {
    for server in [server(), server_without_history()] {
        consume(&server, &[(0, 3)]);
        change(&server, "group reset g +1 --topic t:0");
        consume(&server, &[(0, 8)]);
        reset(&server, &[(0, 0)]);
        assert_says(
            &run(&server, "group undo g --yes"),
            1,
            &["1 record again, first in t:0 (offset 3)", "--event"],
        );
        assert_eq!(offsets(&server), [0]);
    }
}

#[test]
fn a_second_undo_is_refused_without_the_operation_log_of_the_first() {
    let server = server_without_history();
    consume(&server, &[(0, 3)]);
    reset(&server, &[(0, 9)]);
    let elsewhere = server.folder.path().join("elsewhere");
    run(&server, &format!("group undo g --yes --snapshots {}", elsewhere.display())).ok();
    assert_says(&run(&server, "group undo g --yes"), 1, &["would skip 6 records again"]);
}

#[test]
fn the_undo_of_another_tools_deletion_warns_before_it_ends_a_replay() {
    for server in [server(), server_without_history()] {
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
        consume(&server, &[(0, 8), (1, 3)]);
        delete(&server);
        run(&server, "group undo g --dry-run").ok();
        consume(&server, &[(0, 2)]);
        assert_says(
            &run(&server, "group undo g --dry-run"),
            0,
            &["SKIPS up to 9 unread records", "ends a replay"],
        );
        assert_says(
            &run(&server, "group undelete g --dry-run"),
            0,
            &["SKIPS up to 3 unread records", "ends a replay"],
        );
    }
}

/// The fixes of the group's skips, by partition.
fn fixes_of_skips(server: &Server) -> Vec<(Value, String)> {
    let document: Value = serde_json::from_str(&run(server, "doctor g --format json").stdout).unwrap();
    let findings = document["findings"].as_array().unwrap().iter();
    let skips = findings.filter(|finding| finding["rule"] == "skipped-records");
    skips.map(|skip| (skip["partition"].clone(), skip["fix"].as_str().unwrap().to_owned())).collect()
}

#[test]
fn the_advised_acknowledgement_leaves_the_skips_that_an_undo_repairs() {
    for is_deleted in [false, true] {
        let server = server_without_history();
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\nd\n").ok();
        consume(&server, &[(0, 3), (1, 1)]);
        if is_deleted {
            reset(&server, &[(0, 8), (1, 4)]);
            let partition = TopicPartition::new("t", PartitionIndex(0));
            topics::delete_records(&mut client(&server), &partition, Offset(8)).unwrap();
        } else {
            reset(&server, &[(0, 4)]);
            consume(&server, &[(0, 5)]);
            std::thread::sleep(Duration::from_millis(milepost_history::PARTS_WITHIN_MS.unsigned_abs()));
            reset(&server, &[(1, 4)]);
        }

        let fixes = fixes_of_skips(&server);
        let (_, advice) = fixes.iter().find(|(partition, _)| *partition == 0).unwrap();
        // `run_printed` is no shell, so it would split the quoted reason into words.
        let (acknowledge, _) = advice.split_once(" --reason").unwrap();
        run_printed(&server, acknowledge, &["--reason=handled"]).ok();
        let [(partition, fix)] = &fixes_of_skips(&server)[..] else { panic!("{fixes:?}") };
        assert!(*partition == 1 && fix.contains("group undo"), "{fix}");
    }
}

#[test]
fn an_undo_names_the_earlier_skip_in_another_partition_as_a_second_thing_to_undo() {
    let server = server_without_history();
    server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\nd\n").ok();
    consume(&server, &[(0, 3), (1, 1)]);
    reset(&server, &[(0, 8)]);
    std::thread::sleep(Duration::from_millis(milepost_history::PARTS_WITHIN_MS.unsigned_abs()));
    reset(&server, &[(1, 4)]);

    let refused = run(&server, "group undo g --yes");
    assert_says(&refused, 1, &["undo each event by its id, this one with --event "]);
    run_printed(&server, line_with(&refused.stderr, "; run: "), &["--yes"]).ok();
    let (_, id) = line_with(&refused.stderr, "this one with").rsplit_once(' ').unwrap();
    run(&server, &format!("group undo g --yes --event {id}")).ok();
    assert_eq!(offsets(&server), [3, 1]);
}
