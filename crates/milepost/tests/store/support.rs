//! Stores on a simulated disk, and helper functions of the tests.

use std::path::Path;
use std::sync::Arc;

use milepost::{
    CommittedOffset, Error, Generation, NextOffset, Offset, OffsetStore, OpenError, Options, PartitionIndex,
    Surroundings,
};
use milepost_engine::{FileSystem, LocalEngine, LocalSettings, SimulatedFileSystem};

pub(crate) fn open(system: &SimulatedFileSystem) -> OffsetStore {
    try_open(Arc::new(system.clone())).expect("the folder opens")
}

/// Uses small files and frequent checkpoints, so that short tests cover them.
pub(crate) fn try_open(system: Arc<dyn FileSystem>) -> Result<OffsetStore, OpenError> {
    let settings = LocalSettings { read_covered: Some(milepost_log::read_covered), ..LocalSettings::small() };
    let engine = LocalEngine::open(system, settings)?;
    let options = Options { checkpoint_journal_bytes: 8_000, timeout_ms: 20_000, ..Options::default() };
    OffsetStore::open_engine(engine, &options, Surroundings::system())
}

pub(crate) fn at(partition: i32, offset: i64) -> NextOffset {
    NextOffset::new("orders", PartitionIndex(partition), Offset(offset))
}

pub(crate) fn commit(
    store: &OffsetStore,
    group: &str,
    generation: Generation,
    offset: i64,
) -> Result<(), Error> {
    store.commit(group, generation, [at(0, offset)])
}

pub(crate) fn committed(store: &OffsetStore, group: &str, partition: i32) -> Option<i64> {
    let committed =
        store.committed(group, "orders", PartitionIndex(partition)).expect("the offset can be read");
    committed.as_ref().map(CommittedOffset::offset).map(|offset| offset.0)
}

/// The size of all files in a real folder.
pub(crate) fn folder_bytes(path: &Path) -> u64 {
    let size = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.unwrap().path();
        if path.is_dir() { folder_bytes(&path) } else { path.metadata().unwrap().len() }
    };
    std::fs::read_dir(path).unwrap().map(size).sum()
}
