//! The subscriptions, looks and kept events of releases open whole.
//!
//! `tests/released/make_memory_data.py` says what the data contains.

use std::fs;
use std::path::{Path, PathBuf};

use milepost_client::{Cluster, Options};
use milepost_history::{HEADER_BYTES, Looks, Remembered};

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

/// Returns the only folder below this one.
fn only_folder(root: &Path) -> PathBuf {
    let folders: Vec<PathBuf> = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_eq!(folders.len(), 1, "{folders:?}");
    folders[0].clone()
}

/// Commands forget what is older than 90 days, so this test decodes the files itself.
#[test]
fn looks_and_kept_events_lose_nothing_and_lie_where_commands_look_for_them() {
    let server = open_with(RELEASE, "folder-remembered", &["milepost.history.enable=false"]);
    let memory = server.folder.path().join("milepost");
    unpack(RELEASE, "memory", &memory);
    let mut cluster = Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap();
    let cluster_id = cluster.metadata(Some(&[])).unwrap().cluster_id.unwrap();

    let stored = fs::read(only_folder(&memory.join("looks")).join("1.looks")).unwrap();
    let looks = Looks::decode(&stored, &cluster_id).unwrap();
    assert_eq!(Vec::from_iter(looks.changed_groups()), ["billing"]);
    // The header has the time of the write.
    let encoded = looks.encode(&cluster_id, looks.last("billing").unwrap().time());
    assert_eq!(encoded[HEADER_BYTES..], stored[HEADER_BYTES..]);

    let stored = fs::read(only_folder(&memory.join("events")).join("1.events")).unwrap();
    let remembered = Remembered::decode(&stored, &cluster_id).unwrap();
    assert!(!remembered.is_empty());
    assert_eq!(remembered.encode(&cluster_id), stored);

    // The check writes a look and an event. With other keys, it would create a second folder for each.
    server.run(&["group", "create", "new", "0", "--topic", "orders", "--yes"]).ok();
    server.run(&["group", "reset", "new", "4", "--topic", "orders", "--yes"]).ok();
    server.run(&["doctor"]);
    for kind in ["looks", "events"] {
        only_folder(&memory.join(kind));
    }
}
