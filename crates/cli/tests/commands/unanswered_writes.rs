//! What a command reports about a change if the cluster does not answer.

use std::time::Duration;

use serde_json::Value;

use crate::commands::proxy::{
    CREATE_PARTITIONS, DELETE_GROUPS, Loss, OFFSET_COMMIT, OFFSET_DELETE, OFFSET_FETCH, Proxied,
};
use crate::commands::support::{Ran, eventually};

/// A topic with two partitions of ten records, and the group `g` with committed offset 2 in both.
fn proxied() -> Proxied {
    let proxied = Proxied::start();
    let server = &proxied.server;
    server.run(&["topic", "create", "t", "--partitions", "2"]).ok();
    let lines: String = (0..10).map(|number| format!("{number}\n")).collect();
    server.run_with(&["produce", "t"], &lines).ok();
    server.run(&["group", "create", "g", "2", "--topic", "t", "--yes"]).ok();
    proxied
}

/// Runs the command with a short timeout.
fn run(proxied: &Proxied, arguments: &[&str]) -> Ran {
    proxied.server.run(&[arguments, &["--timeout", "1"]].concat())
}

/// The committed offsets of the group after the connection works again.
fn committed(proxied: &Proxied) -> Vec<Option<i64>> {
    proxied.lose_nothing();
    let described = proxied.server.run(&["group", "describe", "g", "--format", "json"]);
    if described.code != 0 {
        return Vec::new();
    }
    let document = described.json();
    let partitions = document["groups"][0]["partitions"].as_array().cloned().unwrap_or_default();
    partitions.iter().map(|partition: &Value| partition["offset"].as_i64()).collect()
}

#[test]
fn a_write_with_a_lost_answer_is_verified() {
    let proxied = proxied();
    proxied.lose(OFFSET_COMMIT, Loss::Answer);
    let ran = run(&proxied, &["group", "reset", "g", "5", "--all", "--yes"]);
    assert!(ran.code == 0 && ran.stdout.contains("g: 2 partitions verified"), "{ran:?}");
    assert_eq!(committed(&proxied), [Some(5), Some(5)]);

    proxied.lose(OFFSET_DELETE, Loss::Answer);
    run(&proxied, &["group", "delete-offsets", "g", "--topic", "t:0", "--yes"]).ok();
    assert_eq!(committed(&proxied), [None, Some(5)]);

    proxied.lose(DELETE_GROUPS, Loss::Answer);
    run(&proxied, &["group", "delete", "g", "--yes"]).ok();
    assert_eq!(committed(&proxied), []);
}

#[test]
fn a_write_that_did_not_arrive_has_failed_and_the_undo_is_printed() {
    let proxied = proxied();
    proxied.lose(OFFSET_COMMIT, Loss::Request);
    let ran = run(&proxied, &["group", "reset", "g", "5", "--all", "--yes"]);
    assert!(ran.code == 6 && ran.stdout.contains("g: 2 partitions FAILED"), "{ran:?}");
    assert!(ran.stdout.contains("undo: milepost group snapshot restore"), "{ran:?}");
    assert!(ran.stderr.contains("the change is incomplete"), "{ran:?}");
    assert!(ran.stderr.contains("the outcome is unknown"), "the commit could still arrive: {ran:?}");
    assert_eq!(committed(&proxied), [Some(2), Some(2)]);

    proxied.lose(DELETE_GROUPS, Loss::Request);
    let ran = run(&proxied, &["group", "delete", "g", "--yes"]);
    assert!(ran.code == 6 && ran.stdout.contains("FAILED"), "{ran:?}");
    assert_eq!(committed(&proxied), [Some(2), Some(2)]);
}

#[test]
fn a_write_that_cannot_be_verified_is_reported_as_unknown() {
    let proxied = proxied();
    proxied.lose(OFFSET_COMMIT, Loss::Answer);
    let arguments = ["group", "reset", "g", "5", "--all", "--yes", "--timeout", "3"];
    let reset = proxied.server.spawn(&arguments);
    eventually("the commit is done, and its answer lost", || proxied.lost() > 0);
    proxied.lose(OFFSET_FETCH, Loss::Answer);
    let ran = reset.end();
    assert!(ran.code == 6 && ran.stderr.contains("the outcome is unknown"), "{ran:?}");
    assert_eq!(committed(&proxied), [Some(5), Some(5)]);
}

#[test]
fn a_failed_rebuild_is_reported_and_can_be_undone_with_the_printed_command() {
    let proxied = proxied();
    proxied.lose(OFFSET_COMMIT, Loss::Request);
    let rebuild = ["group", "delete-offsets", "g", "--topic", "t:0", "--rebuild", "--yes"];
    let ran = run(&proxied, &rebuild);
    assert_eq!(ran.code, 6, "{ran:?}");
    assert!(ran.stderr.contains("the group was deleted, but this offset was not committed again"), "{ran:?}");
    assert_eq!(committed(&proxied), []);
    let undo = ran.stdout.lines().find_map(|line| line.strip_prefix("undo: milepost ")).unwrap();
    proxied.server.run(&undo.split(' ').chain(["--yes"]).collect::<Vec<_>>()).ok();
    assert_eq!(committed(&proxied), [Some(2), Some(2)]);
}

#[test]
fn a_stop_during_the_write_reports_the_result() {
    let proxied = proxied();
    proxied.lose(OFFSET_COMMIT, Loss::Answer);
    let reset = proxied.server.spawn(&["group", "reset", "g", "5", "--all", "--yes"]);
    eventually("the commit is done, and its answer lost", || proxied.lost() > 0);
    reset.signal("INT");
    let ran = reset.end();
    assert!(ran.stdout.contains("g: 2 partitions verified"), "{ran:?}");
    assert_eq!(committed(&proxied), [Some(5), Some(5)]);
}

/// Adds groups that have the committed offset 2 in the partition `t:0`.
fn add_groups(proxied: &Proxied, count: usize) {
    let rows: String = (0..count).map(|number| format!("many-{number},t,0,2\n")).collect();
    proxied.server.run_with(&["group", "import", "-", "--begin-at", "earliest", "--yes"], &rows).ok();
    proxied.take_requests();
}

#[test]
fn a_stop_waits_for_the_commits_that_are_on_their_way() {
    let proxied = proxied();
    add_groups(&proxied, 8);
    proxied.slow_down_commits(Duration::from_millis(100));
    let reset = proxied.server.spawn(&["group", "reset", "--all-groups", "5", "--all", "--yes"]);
    eventually("the first commit is on its way", || proxied.take_requests().contains(&OFFSET_COMMIT));
    reset.signal("INT");
    let ran = reset.end();
    assert!(ran.stdout.contains("18 partitions verified") && !ran.stdout.contains("FAILED"), "{ran:?}");
    assert_eq!(committed(&proxied), [Some(5), Some(5)]);
}

#[test]
fn after_a_stop_no_further_part_of_the_groups_is_written() {
    let proxied = proxied();
    add_groups(&proxied, 250);
    proxied.lose(OFFSET_COMMIT, Loss::Answer);
    let renewal = proxied.server.spawn(&["group", "reset", "--all-groups", "5", "--all", "--renew", "--yes"]);
    eventually("a commit is done, and its answer lost", || proxied.lost() > 0);
    renewal.signal("INT");
    let ran = renewal.end();
    let commits = proxied.take_requests().into_iter().filter(|api| *api == OFFSET_COMMIT).count();
    assert!(ran.code != 0 && commits == 100, "{commits} commits: {ran:?}");
}

#[test]
fn added_partitions_are_found_if_the_answer_is_lost() {
    let proxied = proxied();
    proxied.lose(CREATE_PARTITIONS, Loss::Request);
    let ran = run(&proxied, &["topic", "alter", "t", "--partitions", "3", "--no-init-offsets", "--yes"]);
    assert!(ran.code == 4 && ran.stdout.is_empty(), "{ran:?}");

    proxied.lose(CREATE_PARTITIONS, Loss::Answer);
    let ran = run(&proxied, &["topic", "alter", "t", "--partitions", "3", "--no-init-offsets", "--yes"]);
    assert_eq!(ran.ok(), "t now has 3 partitions (before: 2)\n");
}

#[test]
fn a_plan_tells_of_a_killed_change_until_a_later_one_has_ended() {
    let proxied = proxied();
    proxied.lose(OFFSET_COMMIT, Loss::Answer);
    let reset = proxied.server.spawn(&["group", "reset", "g", "5", "--all", "--yes"]);
    eventually("the commit is done, and its answer lost", || proxied.lost() > 0);
    reset.signal("KILL");
    reset.end();
    proxied.lose_nothing();

    for (target, is_told) in [("4", true), ("3", false)] {
        let ran = proxied.server.run(&["group", "reset", "g", target, "--all", "--yes"]);
        assert_eq!(ran.stderr.contains("an earlier change was killed"), is_told, "{ran:?}");
    }
}
