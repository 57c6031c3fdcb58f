//! Measures a store from outside: its parts, and the segment files that a backup gets out of them.

use std::sync::Arc;

use milepost_engine::{DocumentReader, LocalEngine, LocalSettings, NewFolder, SimulatedFileSystem};
use milepost_shared_store::{SimulatedStore, StoreFaults};

use crate::check::{Checked, Violation};

/// The size of the objects with bytes of segment files.
pub(crate) fn stored_bytes(store: &SimulatedStore) -> u64 {
    let parts = store.objects().into_iter().filter(|(key, _)| key.as_str().starts_with("segment/"));
    parts.map(|(_, bytes)| bytes.len() as u64).sum()
}

/// The size of the segment files in a backup.
pub(crate) fn live_bytes(store: &SimulatedStore) -> Checked<u64> {
    // No time passes in the store itself.
    let snapshot = SimulatedStore::new(0, StoreFaults::default());
    snapshot.go_back_to(store.objects());

    let disk = Arc::new(SimulatedFileSystem::new(0));
    let reader = DocumentReader { covered: |_| None, files: |_| None };
    let folder = NewFolder::begin(Arc::clone(&disk) as _, reader).map_err(no_backup)?;
    milepost_engine_shared::export(&mut *snapshot.connect(), folder, &mut |_| {}).map_err(no_backup)?;

    let files = disk.files();
    let backup = LocalEngine::open(disk, LocalSettings::small()).map_err(no_backup)?;
    let names = backup.segments.list().map_err(no_backup)?;
    Ok(names.iter().map(|name| files[&name.to_string()].len() as u64).sum())
}

fn no_backup(error: impl std::fmt::Display) -> Violation {
    Violation::new(format!("no backup: {error}"))
}
