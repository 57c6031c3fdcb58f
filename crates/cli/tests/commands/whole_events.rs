//! The undo of a wide group's events is whole, and that of a group beyond its quota does not claim to be.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::groups::{self, Committed, Pending};
use milepost_client::{CommitOutcome, GroupEvent, GroupMember, GroupOptions, TopicPartition};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use serde_json::Value;

use crate::commands::doctor_history::{self, ago, server_with_offsets};
use crate::commands::group_describe::{commit, server};
use crate::commands::group_undo::{assert_says, client, delete, server_without_history};
use crate::commands::support::{Server, eventually};

type Offsets = BTreeMap<TopicPartition, Committed>;

/// Creates topics, and returns an offset at the start of each of their partitions.
fn create_topics(server: &Server, topic_count: usize, partition_count: i32) -> Offsets {
    let mut offsets = Offsets::new();
    for number in 0..topic_count {
        let topic = format!("billing.invoices.region-{number}");
        server.run(&["topic", "create", &topic, "--partitions", &partition_count.to_string()]).ok();
        for partition in 0..partition_count {
            let metadata = format!("of {partition}");
            let committed = Committed { offset: Offset::ZERO, leader_epoch: Some(LeaderEpoch(0)), metadata };
            offsets.insert(TopicPartition::new(topic.as_str(), PartitionIndex(partition)), committed);
        }
    }
    offsets
}

/// A member of `g` commits these offsets, in requests that fit a batch, and leaves.
fn commit_as_member(server: &Server, offsets: &Offsets) {
    let mut topics: Vec<String> = offsets.keys().map(|partition| partition.topic.to_string()).collect();
    topics.dedup();
    let mut cluster = client(server);
    let mut member = GroupMember::new(&mut cluster, GroupOptions::new("g"), &topics).unwrap();
    while !matches!(member.poll(&mut cluster, Duration::from_secs(1)).unwrap(), GroupEvent::Assigned(_)) {}
    for part in Vec::from_iter(offsets.clone()).chunks(5_000) {
        let outcome = member.commit(&mut cluster, &part.iter().cloned().collect()).unwrap();
        assert!(matches!(outcome, CommitOutcome::Stored));
    }
    member.leave(&mut cluster).unwrap();
}

fn committed(server: &Server, group: &str) -> Offsets {
    let mut by_group = groups::committed(&mut client(server), &[group], Pending::Refused).unwrap();
    let commits = by_group.remove(group).unwrap().unwrap();
    commits.into_iter().map(|(partition, commit)| (partition, commit.unwrap().unwrap())).collect()
}

/// Runs a plain undo of `g`, and checks that the history had no gap and that these offsets are back.
fn undo_to(server: &Server, expected: &Offsets, flags: &[&str]) {
    let ran = server.run(&[&["group", "undo", "g", "--yes"], flags].concat());
    assert!(ran.code == 0 && !ran.stderr.contains("gap"), "{}: {}", ran.code, ran.stderr);
    let found = committed(server, "g");
    assert!(found == *expected, "{} offsets of {}: {}", found.len(), expected.len(), ran.stderr);
}

#[test]
fn a_deletion_of_20_000_offsets_is_undone_whole() {
    for server in [Server::start(), server_without_history()] {
        let offsets = create_topics(&server, 4, 5_000);
        commit_as_member(&server, &offsets);
        delete(&server);
        assert_eq!(committed(&server, "g").len(), 0);
        undo_to(&server, &offsets, &[]);
    }
}

#[test]
fn the_twentieth_reset_of_1_000_partitions_is_undone_whole() {
    let server = Server::start();
    let offsets = create_topics(&server, 1, 1_000);
    commit_as_member(&server, &offsets);
    for round in 1..=20 {
        let forward = Committed { offset: Offset(round), leader_epoch: None, metadata: String::new() };
        let reset = offsets.keys().map(|partition| (partition.clone(), forward.clone())).collect();
        groups::alter(&mut client(&server), "g", &reset).unwrap().into_values().for_each(Result::unwrap);
        // Resets that follow each other so quickly look like the commits of a consumer.
        undo_to(&server, &offsets, &["--accept", "may-be-overwritten"]);
    }
}

/// A group that a tool has moved to and fro beyond its quota, with this pause between the moves.
struct NoisyGroup {
    server: Server,
    name: String,
    history: Value,
}

impl NoisyGroup {
    fn new(pause_ms: i64, last_offset: i64) -> Self {
        const MOVES: i64 = 700;
        /// After this time without a commit, the tool no longer looks like a running consumer.
        const QUIET_MS: i64 = 120_000;
        // Each event has the name of its group, so a long name uses up the quota soon.
        let name = "n".repeat(2_000);
        let begin = ago(MOVES * pause_ms + QUIET_MS);
        let offsets = (0..MOVES).map(|number| 4 + number % 2).chain([last_offset]);
        let log = (0..).zip(offsets).map(|(number, offset)| {
            (number, doctor_history::committed(&name, offset, begin.plus_ms(number * pause_ms), None))
        });
        let server = server_with_offsets(log);

        let mut history = Value::Null;
        eventually("the server has recorded the gap", || {
            history = server.run(&["group", "history", &name, "--format", "json"]).json();
            history["gaps"][0]["reason"] == "noisy-group"
        });
        Self { server, name, history }
    }

    fn with_hidden_log(self) -> Self {
        let server = hide_log(self.server);
        let history = server.run(&["group", "history", &self.name, "--format", "json"]).json();
        Self { server, history, ..self }
    }

    fn offset(&self) -> i64 {
        committed(&self.server, &self.name).into_values().next().unwrap().offset.0
    }
}

/// Restarts the server with an ACL that hides `__consumer_offsets`, which has the dropped events.
fn hide_log(mut server: Server) -> Server {
    let settings = [
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=allow.everyone.if.no.acl.found=true",
    ];
    server.stop();
    let server =
        Server::start_with(std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap()), &settings);
    server
        .run(&["acl", "create", "--allow=nobody", "--topic=__consumer_offsets", "--operation=Read", "--yes"])
        .ok();
    server
}

#[test]
fn a_plain_undo_takes_the_dropped_events_from_the_log() {
    let group = NoisyGroup::new(3_000, 2);
    group.server.run(&["group", "undo", &group.name, "--yes", "--accept", "skips-records"]).ok();
    assert_eq!(group.offset(), 5);
}

#[test]
fn a_plain_undo_fails_if_the_quota_has_dropped_later_events() {
    // With one of these offsets, the undo of the last recorded event would have nothing to change.
    for last_offset in [4, 5] {
        let group = NoisyGroup::new(3_000, last_offset).with_hidden_log();
        assert!(group.history["gaps"][0]["until_ms"].as_i64().unwrap() <= ago(0).0);

        let ran = group.server.run(&["group", "undo", &group.name, "--yes"]);
        assert_says(&ran, 1, &["nothing was changed", "its last change may be missing"]);
        assert_eq!(group.offset(), last_offset);
    }
}

#[test]
fn the_undo_of_an_event_that_may_be_incomplete_needs_consent_and_fails() {
    let group = NoisyGroup::new(1, 9).with_hidden_log();
    let event = group.history["events"].as_array().unwrap().last().unwrap();
    let undo = ["group", "undo", &group.name, "--event", event["id"].as_str().unwrap(), "--yes"];

    let refused = group.server.run(&undo);
    assert!(refused.code != 0 && refused.stderr.contains("incomplete-event"), "{refused:?}");
    assert_eq!(group.offset(), 9);

    let accepted = ["--accept", "incomplete-event", "--accept", "repeats-change"];
    let ran = group.server.run(&[&undo[..], &accepted].concat());
    assert_says(&ran, 1, &[]);
    assert!(ran.stderr.lines().last().unwrap().contains("the undo may be incomplete"), "{ran:?}");
    assert!([4, 5].contains(&group.offset()));
}

#[test]
fn an_undelete_needs_consent_and_fails_if_the_quota_may_have_dropped_a_removal() {
    let server = server();
    commit(&server, "g", &[(0, 7, None, "")]);
    delete(&server);
    let metadata = "m".repeat(4_000);
    for number in 0..400 {
        commit(&server, "g", &[(1, number % 2, None, &metadata)]);
    }
    eventually("the server has recorded the gap", || {
        server.run(&["group", "history", "g", "--format", "json"]).json()["gaps"][0].is_object()
    });

    let server = hide_log(server);
    let undelete = ["group", "undelete", "g", "--yes", "--accept", "may-be-overwritten"];
    assert_says(&server.run(&undelete), 1, &["--accept incomplete-event"]);
    assert_eq!(committed(&server, "g").len(), 1);

    let ran = server.run(&[&undelete[..], &["--accept", "incomplete-event"]].concat());
    assert_says(&ran, 1, &["the undo may be incomplete"]);
    assert_eq!(committed(&server, "g")[&TopicPartition::new("t", PartitionIndex(0))].offset, Offset(7));
}
