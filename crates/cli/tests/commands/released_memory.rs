//! The subscriptions, polls and kept events of releases open whole.
//!
//! `tests/released/make_memory_data.py` says what the data contains.

use std::fs;

use milepost_client::{Cluster, Options};
use milepost_history::{Memory, merge};

use crate::commands::quiet_partitions::offsets_of;
use crate::commands::released_data::{open_with, unpack};
use crate::commands::released_history::{OpenSource, SINCE};

const RELEASE: &str = "0.1.7";

#[test]
fn the_undo_of_a_deletion_covers_the_stored_subscription() {
    for source in ["folder-subscribed hidden-log", "folder-subscribed recorded-subscribed hidden-log"] {
        let opened = OpenSource::open(RELEASE, source);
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
    let server = open_with(RELEASE, "folder-remembered", &["milepost.history.enable=false"]);
    let data = server.folder.path().join("milepost");
    unpack(RELEASE, "memory", &data);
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
