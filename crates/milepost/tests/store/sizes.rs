//! The size of a folder on a real disk.

use milepost::OffsetStore;

use crate::store::support::{commit, committed, folder_bytes};

#[test]
fn a_folder_with_one_offset_takes_about_a_megabyte_however_often_it_is_opened() {
    let folder = tempfile::tempdir().unwrap();
    for offset in 0..6 {
        let store = OffsetStore::open(folder.path()).unwrap();
        commit(&store, "g", store.rebalance("g").unwrap(), offset).unwrap();
        if offset % 2 == 0 {
            store.close().unwrap();
        }
        drop(store);
        let bytes = folder_bytes(folder.path());
        assert!(bytes < 3 << 19, "{bytes} bytes after start {offset}");
    }
}

#[test]
fn a_folder_with_one_offset_stays_small_however_often_it_is_committed() {
    // Without checkpoints the journal alone would have 2.5 MiB, and without compaction the log 0.6 MiB.
    const COMMITS: i64 = 5_000;
    let folder = tempfile::tempdir().unwrap();
    let store = OffsetStore::open(folder.path()).unwrap();
    let generation = store.rebalance("g").unwrap();
    for offset in 1..=COMMITS {
        commit(&store, "g", generation, offset).unwrap();
    }
    drop(store);
    let (all, journal) = (folder_bytes(folder.path()), folder_bytes(&folder.path().join("journal")));
    assert!(all < 2 << 20 && all - journal < 600 << 10, "{all} bytes, of which {journal} are the journal");
    assert_eq!(committed(&OffsetStore::open(folder.path()).unwrap(), "g", 0), Some(COMMITS));
}
