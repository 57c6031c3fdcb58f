//! The subscriptions, polls, kept events and long stops of releases open whole.
//!
//! `tests/released/make_memory_data.py` says what the data contains.

use std::fs;

use milepost_client::{Cluster, Options};
use milepost_history::{Memory, merge};
use serde_json::Value;

use crate::commands::quiet_partitions::offsets_of;
use crate::commands::released_data::{open_with, unpack};
use crate::commands::released_history::{OpenSource, SINCE};
use crate::commands::support::Server;

/// The last release that has kept its polls and events in the folders `looks` and `events`.
const RELEASE_WITHOUT_CLUSTER_FOLDERS: &str = "0.1.7";

#[test]
fn the_undo_of_a_deletion_covers_the_stored_subscription() {
    for release in ["0.1.7", "0.2.0"] {
        check_subscription(release);
    }
}

fn check_subscription(release: &str) {
    for source in ["folder-subscribed hidden-log", "folder-subscribed recorded-subscribed hidden-log"] {
        let opened = OpenSource::open(release, source);
        let history = opened.run(&["group", "history", "billing", SINCE, "--format=json"]).json();
        let deletion = &history["events"][1];
        assert_eq!(deletion["kind"], "deletion", "{history}");

        opened.run(&["group", "undo", "billing", "--event", deletion["id"].as_str().unwrap(), "--yes"]).ok();
        assert_eq!(offsets_of(&opened.server, "billing"), ["orders:0 at 3", "quiet:0 at 0"], "{source}");
    }
}

/// `group history` stores nothing, and so forgets nothing that is older than 90 days.
#[test]
fn polls_and_kept_events_move_into_the_folder_of_their_cluster() {
    let server =
        open_with(RELEASE_WITHOUT_CLUSTER_FOLDERS, "folder-remembered", &["milepost.history.enable=false"]);
    let data = server.folder.path().join("milepost");
    unpack(RELEASE_WITHOUT_CLUSTER_FOLDERS, "memory", &data);
    let only_folder = |kind: &str| {
        let folders: Vec<_> =
            fs::read_dir(data.join(kind)).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(folders.len(), 1, "{folders:?}");
        folders[0].clone()
    };
    let mut cluster = Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap();
    let cluster_id = cluster.metadata(Some(&[])).unwrap().cluster_id.unwrap();
    let polls =
        Memory::decode(&fs::read(only_folder("looks").join("1.looks")).unwrap(), &cluster_id).unwrap();
    let events = fs::read(only_folder("events").join("1.events")).unwrap();
    let mut released = Memory::decode_events(&events, &cluster_id).unwrap();
    released.absorb(polls);

    server.run(&["group", "history", "billing", SINCE]).ok();
    let migrated =
        Memory::decode(&fs::read(only_folder("clusters").join("1.memory")).unwrap(), &cluster_id).unwrap();
    assert_eq!(migrated, released);
    for source in [migrated.polls(), migrated.earlier_log(|_| true)] {
        let history = merge(vec![source], Vec::new());
        assert_eq!(history.removed_offsets()[0].position.offset.0, 3);
    }
    for kind in ["looks", "events"] {
        assert_eq!(fs::read_dir(data.join(kind)).unwrap().count(), 0);
    }
}

/// The server of a released memory. It keeps no history, and the commands may not read `__consumer_offsets`.
/// So only a machine's memory can tell them of events.
fn server_with_hidden_log(release: &str) -> Server {
    let settings =
        ["milepost.history.enable=false", "super.users=User:nobody", "allow.everyone.if.no.acl.found=true"];
    let server = open_with(release, "folder-remembered", &settings);
    let denial = ["--deny=ANONYMOUS", "--operation=Read", "--topic=__consumer_offsets"];
    server.run(&[["acl", "create", "--yes"], denial].concat()).ok();
    server
}

fn events(server: &Server, group: &str) -> Vec<Value> {
    let history = server.run(&["group", "history", group, SINCE, "--format=json"]).json();
    history["events"].as_array().unwrap().clone()
}

/// This test runs no undo, which would store a poll, and so forget what is older than 90 days.
#[test]
fn the_folder_of_a_cluster_shows_a_deletion_and_a_loss_in_a_long_stop() {
    let server = server_with_hidden_log("0.2.0");
    unpack("0.2.0", "memory", &server.folder.path().join("milepost"));

    let [start, deletion] = &events(&server, "billing")[..] else { panic!("billing has two events") };
    assert_eq!(start["kind"], "start");
    assert_eq!(deletion["kind"], "deletion");
    assert_eq!(deletion["partitions"][0]["old_offset"], 3, "{deletion}");

    let [loss] = &events(&server, "lake")[..] else { panic!("lake has one event") };
    assert_eq!(loss["kind"], "overtaken");
    for (field, offset) in [("old_offset", 2), ("new_offset", 5), ("resumed_offset", 8)] {
        assert_eq!(loss["partitions"][0][field], offset, "{loss}");
    }
}

/// A command merges the polls with the kept events, so its output would not show that one of them is lost.
#[test]
fn the_folder_of_a_cluster_keeps_its_polls_and_its_events_with_their_subscriptions() {
    let data = tempfile::tempdir().unwrap();
    unpack("0.2.0", "memory", data.path());
    let folder = fs::read_dir(data.path().join("clusters")).unwrap().next().unwrap().unwrap();
    let cluster_id = folder.file_name().into_string().unwrap();
    let memory = Memory::decode(&fs::read(folder.path().join("1.memory")).unwrap(), &cluster_id).unwrap();

    for source in [memory.polls(), memory.earlier_log(|_| true)] {
        let history = merge(vec![source], Vec::new());
        assert_eq!(history.removed_offsets()[0].position.offset.0, 3);
        let topics = &history.subscriptions_of("billing")[0].topics;
        assert_eq!(Vec::from_iter(topics.iter().map(|topic| &**topic)), ["orders", "quiet"]);
    }
}
