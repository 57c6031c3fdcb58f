//! A folder whose journal was removed.

use std::fs;

use milepost::{AcquireError, OffsetStore, OpenError, Options};

use crate::store::support::{commit, committed};

#[test]
fn commits_after_the_journal_was_removed_survive_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let store = OffsetStore::open(folder.path()).unwrap();
    let generation = store.rebalance("g").unwrap();
    (1..=10).for_each(|offset| commit(&store, "g", generation, offset).unwrap());
    store.close().unwrap();
    fs::remove_dir_all(folder.path().join("journal")).unwrap();

    let refused = OffsetStore::open(folder.path()).err();
    assert!(matches!(refused, Some(OpenError::Acquire(AcquireError::Corrupt { .. }))), "{refused:?}");
    let accepting = Options { accept_loss: true, ..Options::default() };
    let store = OffsetStore::open_with(folder.path(), &accepting).unwrap();
    assert_eq!(committed(&store, "g", 0), Some(10), "the offset is in the checkpoint");
    commit(&store, "g", generation, 11).unwrap();
    // The store is dropped without a checkpoint, as after a crash.
    drop(store);
    let store = OffsetStore::open(folder.path()).unwrap();
    assert_eq!(committed(&store, "g", 0), Some(11));
}
