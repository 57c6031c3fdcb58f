//! The folder of a released library opens whole. `tests/released/README.md` explains the files.

use std::process::Command;
use std::time::{Duration, Instant};

use milepost::{Error, Generation, LeaderEpoch, NextOffset, Offset, OffsetStore, PartitionIndex};

use crate::store::support::folder_bytes;

fn open_released() -> (OffsetStore, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released/34f7b88d/library-folder.tar.gz");
    assert!(Command::new("tar").args(["-xzf", archive, "-C"]).arg(folder.path()).status().unwrap().success());
    (OffsetStore::open(folder.path()).unwrap(), folder)
}

#[test]
fn a_folder_of_the_library_of_34f7b88d_opens_whole() {
    let (store, _folder) = open_released();
    let all = store.committed_all("billing").unwrap();
    let offsets = all.iter().map(|entry| {
        let committed = &entry.committed;
        (
            &*entry.topic,
            entry.partition.0,
            committed.offset().0,
            committed.leader_epoch(),
            committed.metadata(),
        )
    });
    let expected = [("orders", 0, 42, Some(LeaderEpoch(3)), "für später"), ("orders", 1, 7, None, "")];
    assert_eq!(Vec::from_iter(offsets), expected);
    let late =
        store.commit("billing", Generation(1), [NextOffset::new("orders", PartitionIndex(0), Offset(43))]);
    assert_eq!(late, Err(Error::StaleGeneration { current: Generation(2) }));
    assert_eq!(store.generation("emptied"), Ok(Some(Generation(1))));
    assert_eq!(store.committed_all("emptied"), Ok(Vec::new()));
}

#[test]
fn a_folder_of_34f7b88d_becomes_small() {
    let (store, folder) = open_released();
    store.rebalance("billing").unwrap();
    store.close().unwrap();
    let store = OffsetStore::open(folder.path()).unwrap();
    assert_eq!(store.groups().unwrap(), ["billing", "emptied"]);
    // Another thread removes the old files, and a close does not wait for it.
    let deadline = Instant::now() + Duration::from_secs(120);
    drop(store);
    while folder_bytes(folder.path()) > 2 << 20 {
        assert!(Instant::now() < deadline, "{} bytes", folder_bytes(folder.path()));
        OffsetStore::open(folder.path()).unwrap().close().unwrap();
    }
}
