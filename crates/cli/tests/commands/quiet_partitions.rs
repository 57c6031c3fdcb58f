//! Findings and repairs cover the partitions and topics in which a group has never committed.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::groups::{self, Committed, Pending};
use milepost_client::{CommitOutcome, GroupEvent, GroupMember, GroupOptions, TopicPartition};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use serde_json::Value;

use crate::commands::group_describe::server;
use crate::commands::group_undo::{assert_says, client, delete, reset, run_printed, server_without_history};
use crate::commands::support::{Server, eventually};

/// Runs a member of `g` that subscribes to `t` and `quiet`, and commits only in `t:0`.
pub(crate) fn run_member(server: &Server, offset: i64, meanwhile: impl FnOnce()) {
    let mut cluster = client(server);
    let topics = ["t".to_owned(), "quiet".to_owned()];
    let mut member = GroupMember::new(&mut cluster, GroupOptions::new("g"), &topics).unwrap();
    while !matches!(member.poll(&mut cluster, Duration::from_secs(1)).unwrap(), GroupEvent::Assigned(_)) {}
    let committed =
        Committed { offset: Offset(offset), leader_epoch: Some(LeaderEpoch(0)), metadata: String::new() };
    let offsets = BTreeMap::from([(TopicPartition::new("t", PartitionIndex(0)), committed)]);
    assert!(matches!(member.commit(&mut cluster, &offsets).unwrap(), CommitOutcome::Stored));
    meanwhile();
    member.leave(&mut cluster).unwrap();
}

pub(crate) fn create_quiet_topic(server: &Server) {
    server.run(&["topic", "create", "quiet", "--partitions", "1"]).ok();
}

pub(crate) fn fill_quiet_partitions(server: &Server) {
    server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
    server.run_with(&["produce", "quiet"], "x\ny\n").ok();
}

pub(crate) fn offsets_of(server: &Server, group: &str) -> Vec<String> {
    let mut all = groups::committed(&mut client(server), &[group], Pending::Passed).unwrap();
    let commits = all.remove(group).unwrap().unwrap();
    commits
        .into_iter()
        .map(|(place, commit)| format!("{place} at {}", commit.unwrap().unwrap().offset))
        .collect()
}

pub(crate) fn findings(server: &Server, rule: &str) -> Vec<Value> {
    let ran = server.run(&["doctor", "--format", "json"]);
    let document: Value = serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{ran:?}"));
    document["findings"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|finding| finding["rule"] == rule)
        .cloned()
        .collect()
}

pub(crate) fn follow_fix(server: &Server, finding: &Value) {
    run_printed(server, finding["fix"].as_str().unwrap(), &["--yes"]).ok();
}

/// A server with a history and one without, each with a stopped group at `t:0` 3.
fn with_stopped_group() -> [Server; 2] {
    [server(), server_without_history()].map(|server| {
        create_quiet_topic(&server);
        run_member(&server, 3, || ());
        server
    })
}

#[test]
fn the_fix_of_a_skip_after_a_deletion_rewinds_the_whole_subscription() {
    for server in with_stopped_group() {
        delete(&server);
        fill_quiet_partitions(&server);
        run_member(&server, 10, || ());

        let found = findings(&server, "skipped-records");
        assert_eq!(found.len(), 1, "{found:?}");
        let planned = run_printed(&server, found[0]["fix"].as_str().unwrap(), &["--dry-run"]);
        assert_says(
            &planned,
            0,
            &["recovers up to 12 records", "no earlier offset is known in", "up to 5 records repeat"],
        );
        follow_fix(&server, &found[0]);
        assert_eq!(offsets_of(&server, "g"), ["quiet:0 at 0", "t:0 at 3", "t:1 at 0"]);
        assert_eq!(findings(&server, "skipped-records").len() + findings(&server, "lost-offsets").len(), 0);
    }
}

#[test]
fn the_finding_of_a_deletion_counts_the_records_of_quiet_partitions() {
    for server in with_stopped_group() {
        delete(&server);
        fill_quiet_partitions(&server);

        let found = findings(&server, "lost-offsets");
        let says = found[0]["says"].as_str().unwrap();
        assert!(
            says.contains("none is known in 2 other partitions") && says.contains("12 records"),
            "{says}"
        );
        follow_fix(&server, &found[0]);
        assert_eq!(offsets_of(&server, "g"), ["quiet:0 at 0", "t:0 at 3", "t:1 at 0"]);
    }
}

#[test]
fn a_partition_whose_first_record_came_after_the_return_is_not_rewound() {
    for server in with_stopped_group() {
        delete(&server);
        run_member(&server, 10, || ());
        fill_quiet_partitions(&server);
        server.run(&["group", "undo", "g", "--yes"]).ok();
        assert_eq!(offsets_of(&server, "g"), ["t:0 at 3"]);
    }
}

#[test]
fn the_fix_of_another_tools_reset_rewinds_the_offset_that_it_has_created() {
    for server in with_stopped_group() {
        fill_quiet_partitions(&server);
        reset(&server, &[(0, 10), (1, 3)]);
        follow_fix(&server, &findings(&server, "skipped-records")[0]);
        assert_eq!(offsets_of(&server, "g"), ["quiet:0 at 0", "t:0 at 3", "t:1 at 0"]);
    }
}

#[test]
fn a_partition_that_gets_records_between_a_reset_and_the_return_is_rewound() {
    for server in with_stopped_group() {
        reset(&server, &[(0, 9)]);
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
        run_member(&server, 10, || ());
        server.run_with(&["produce", "quiet"], "after the return\n").ok();
        follow_fix(&server, &findings(&server, "skipped-records")[0]);
        assert_eq!(offsets_of(&server, "g"), ["t:0 at 3", "t:1 at 0"]);
    }
}

#[test]
fn a_partition_that_gets_records_between_an_undo_and_the_return_is_rewound() {
    for server in with_stopped_group() {
        delete(&server);
        server.run(&["group", "undo", "g", "--yes"]).ok();
        server.run_with(&["produce", "t", "--partition", "1"], "a\nb\nc\n").ok();
        run_member(&server, 10, || ());
        follow_fix(&server, &findings(&server, "lost-offsets")[0]);
        assert_eq!(offsets_of(&server, "g"), ["t:0 at 10", "t:1 at 0"]);
    }
}

#[test]
fn a_plan_counts_the_records_before_a_first_offset() {
    for server in with_stopped_group() {
        fill_quiet_partitions(&server);
        let planned = server.run(&["group", "reset", "g", "latest", "--topic", "t", "--dry-run"]).ok();
        assert!(planned.contains("up to 10 "), "{planned}");
    }
}

#[test]
fn a_stopped_group_is_warned_of_its_quiet_topic() {
    for server in with_stopped_group() {
        fill_quiet_partitions(&server);
        let found = findings(&server, "partly-committed");
        assert!(found.iter().any(|finding| finding["topic"] == "quiet"), "{found:?}");
        for (command, code, words) in [
            ("group retention g 30d --dry-run", 0, "no usable offset in t:1"),
            ("group copy g copy --dry-run", 1, "and 1 more partition"),
        ] {
            let planned = server.run(&command.split(' ').collect::<Vec<_>>());
            assert_says(&planned, code, &["no usable offset in quiet:0", words]);
        }
    }
}

#[test]
fn a_group_with_assign_reads_only_the_partitions_of_its_offsets() {
    for server in [server(), server_without_history()] {
        create_quiet_topic(&server);
        fill_quiet_partitions(&server);
        let mut cluster = client(&server);
        for offset in 1..10 {
            let committed = Committed {
                offset: Offset(offset),
                leader_epoch: Some(LeaderEpoch(0)),
                metadata: String::new(),
            };
            let offsets = BTreeMap::from([(TopicPartition::new("t", PartitionIndex(0)), committed)]);
            groups::alter(&mut cluster, "g", &offsets).unwrap().into_values().for_each(Result::unwrap);
        }
        eventually("the history shows assign()", || findings(&server, "partly-committed").is_empty());

        delete(&server);
        let undone = server.run(&["group", "undelete", "g", "--yes", "--accept", "may-be-overwritten"]);
        undone.ok();
        assert_eq!(offsets_of(&server, "g"), ["t:0 at 9"]);
    }
}
