//! `milepost offsets folder` on folders of the embedded library.

use std::path::Path;
use std::process::Command;

use milepost::{Error, LeaderEpoch, NextOffset, Offset, OffsetStore, PartitionIndex};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::commands::check::content;
use crate::commands::support::{Ran, run_alone};

/// Topics that no server would accept.
const PATH: &str = "/var/log/my app's.log";
const DASHED: &str = "-x:1,ü";

/// A folder `data` that the library still uses.
fn in_use() -> (TempDir, OffsetStore) {
    let folder = tempfile::tempdir().unwrap();
    let store = OffsetStore::open(folder.path().join("data")).unwrap();
    let first = NextOffset::new(PATH, PartitionIndex(0), Offset(42)).with_metadata("inode 7");
    let second = NextOffset::new(DASHED, PartitionIndex(3), Offset(5)).with_leader_epoch(LeaderEpoch(2));
    store.commit("tail", store.rebalance("tail").unwrap(), [first, second]).unwrap();
    store.rebalance("idle").unwrap();
    (folder, store)
}

fn run(folder: &TempDir, arguments: &[&str]) -> Ran {
    run_alone(&[&["offsets", "folder"], arguments].concat(), folder.path())
}

/// The topic, partition, offset, leader epoch and metadata of each offset of `tail`.
fn offsets(folder: &TempDir) -> Value {
    let listed = run(folder, &["list", "data", "tail", "--format", "json"]).json();
    let fields = |partition: &Value| {
        json!(["topic", "partition", "offset", "leader_epoch", "metadata"].map(|name| &partition[name]))
    };
    listed["groups"][0]["offsets"].as_array().unwrap().iter().map(fields).collect()
}

fn untouched() -> Value {
    json!([[DASHED, 3, 5, 2, ""], [PATH, 0, 42, null, "inode 7"]])
}

/// Changes offsets, and returns what the folder had then. Runs the printed commands in a shell to undo that.
fn changed_and_undone(folder: &TempDir, arguments: &[&str]) -> Value {
    let changed = run(folder, &[arguments, &["--yes", "--format", "json"]].concat()).json();
    let after = offsets(folder);
    let programs = Path::new(env!("CARGO_BIN_EXE_milepost")).parent().unwrap();
    for partition in changed["partitions"].as_array().unwrap() {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("{} --yes", partition["undo"].as_str().unwrap())]);
        Ran::from_output(&shell.env("PATH", programs).current_dir(folder.path()).output().unwrap()).ok();
    }
    assert_eq!(offsets(folder), untouched());
    after
}

#[test]
fn a_list_shows_the_last_commit_also_of_a_folder_in_use_and_changes_nothing() {
    let (folder, store) = in_use();
    assert_eq!(offsets(&folder), untouched());
    let refused = run(&folder, &["set", "data", "tail", "1", "--topic", PATH, "--yes"]);
    assert!(refused.stderr.contains("another program uses data; stop it first"), "{}", refused.stderr);
    // Without a close, only the journal has the commits.
    drop(store);
    let before = content(folder.path());
    assert_eq!(offsets(&folder), untouched());
    let rows =
        run(&folder, &["list", "data", "--format", "csv", "--columns", "group,generation,offset"]).lines();
    assert_eq!(rows, ["GROUP,GENERATION,OFFSET", "idle,1,-", "tail,1,5", "tail,1,42"]);
    assert!(
        run(&folder, &["delete", "data", "tail", "--dry-run"])
            .ok()
            .contains("offsets folder set data tail 42")
    );
    assert!(content(folder.path()) == before);
    run_alone(&["check", "data"], folder.path()).ok();
}

#[test]
fn offsets_of_any_topic_are_set_and_deleted_and_each_change_has_its_undo() {
    let (folder, store) = in_use();
    let old = store.generation("tail").unwrap().unwrap();
    store.close().unwrap();
    let [dashed, path] = [0, 1].map(|index| untouched()[index].clone());
    let cases: [(&[&str], Value); 5] = [
        (&["set", "data", "tail", "9", "--topic", PATH], json!([dashed, [PATH, 0, 9, null, "inode 7"]])),
        (
            &["set", "data", "tail", "1", "--topic=-x:1,ü", "--partition", "3", "--metadata", "m"],
            json!([[DASHED, 3, 1, null, "m"], path]),
        ),
        (&["set", "data", "tail", "0", "--topic", "new"], json!([dashed, path, ["new", 0, 0, null, ""]])),
        (&["delete", "data", "tail", "--topic", PATH, "--partition", "0"], json!([dashed])),
        (&["delete", "data", "tail"], json!([])),
    ];
    for (arguments, expected) in cases {
        assert_eq!(changed_and_undone(&folder, arguments), expected, "{arguments:?}");
    }
    let store = OffsetStore::open(folder.path().join("data")).unwrap();
    assert!(matches!(store.commit("tail", old, []), Err(Error::StaleGeneration { .. })));
}

#[test]
fn wrong_names_and_unconfirmed_changes_are_refused() {
    let (folder, store) = in_use();
    store.close().unwrap();
    let cases: [(&[&str], &str); 6] = [
        (&["list", "typo"], "typo is not a milepost data folder"),
        (&["set", "typo", "tail", "1", "--topic", "t", "--yes"], "typo is not a milepost data folder"),
        (&["list", "data", "tale"], "has no group \"tale\""),
        (&["delete", "data", "tale", "--yes"], "has no group \"tale\""),
        (&["delete", "data", "tail", "--topic", PATH, "--partition", "1", "--yes"], "has no such offset"),
        (&["delete", "data", "tail"], "use --yes"),
    ];
    for (arguments, words) in cases {
        let refused = run(&folder, arguments);
        assert!(refused.code != 0 && refused.stderr.contains(words), "{arguments:?}: {}", refused.stderr);
    }
    assert!(!folder.path().join("typo").exists());
    assert_eq!(offsets(&folder), untouched());
}

#[test]
fn a_change_and_its_undo_leave_out_the_map_of_our_library() {
    let (folder, store) = in_use();
    let mapped =
        NextOffset::new(PATH, PartitionIndex(0), Offset(42)).with_metadata("milepost:done=1:42:0:bb:0");
    store.commit("tail", store.rebalance("tail").unwrap(), [mapped]).unwrap();
    store.close().unwrap();
    let changed =
        run(&folder, &["set", "data", "tail", "42", "--topic", PATH, "--yes", "--format", "json"]).json();
    assert!(!changed["partitions"][0]["undo"].as_str().unwrap().contains("--metadata"));
    assert_eq!(offsets(&folder)[1], json!([PATH, 0, 42, null, ""]));
}
