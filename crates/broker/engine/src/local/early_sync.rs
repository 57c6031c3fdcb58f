//! Syncs growing segment files in small portions, long before a checkpoint needs them (ADR 72).
//!
//! The journal's sync waits behind all writes that the disk has accepted. If a checkpoint passed it the records of several seconds
//! at once, every client would wait for them. A file that gets less than a portion between two checkpoints costs no early sync.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::thread::JoinHandle;

use super::core::{Core, locked};
use crate::file_system::{Concurrency, File, FileHandle};

/// A file that has received a portion. The list keeps no file open, so it adds nothing to the limit of descriptors.
struct DueFile {
    path: Arc<str>,
    handle: Weak<dyn File>,
}

#[derive(Default)]
struct State {
    /// The bytes that each file has received since its last sync began. A checkpoint or the removal of a file ends its entry.
    unsynced_bytes: BTreeMap<Arc<str>, u64>,
    /// The files of `unsynced_bytes` that have a whole portion, each once, the oldest first.
    due: VecDeque<DueFile>,
    is_syncing: bool,
    has_thread: bool,
}

impl State {
    fn forget(&mut self, path: &str) {
        self.unsynced_bytes.remove(path);
        self.due.retain(|file| *file.path != *path);
    }
}

/// What the segment files still have to sync.
#[derive(Default)]
pub(super) struct EarlySyncs {
    state: Mutex<State>,
    changed: Condvar,
    /// Held during each sync of a segment file, until its failure has poisoned the engine. The system reports a lost write to
    /// only one sync, so a checkpoint that synced at the same time could succeed.
    one_sync: Mutex<()>,
}

impl EarlySyncs {
    /// Whether an early sync uses the disk, or is about to.
    pub(super) fn is_busy(&self) -> bool {
        let state = locked(&self.state);
        state.is_syncing || !state.due.is_empty()
    }

    /// Forgets a file that is about to be removed or emptied.
    pub(super) fn forget(&self, path: &str) {
        locked(&self.state).forget(path);
    }
}

impl Core {
    /// Counts bytes that the system has accepted for a segment file, and has the file synced when they fill a portion.
    pub(super) fn note_segment_write(&self, path: &Arc<str>, handle: &FileHandle, size_bytes: u64) {
        let Some(portion_bytes) = self.settings.early_sync_bytes else { return };

        let mut state = locked(&self.early_syncs.state);
        let unsynced_bytes = state.unsynced_bytes.entry(Arc::clone(path)).or_default();
        let was_due = *unsynced_bytes >= portion_bytes;
        *unsynced_bytes += size_bytes;
        if was_due || *unsynced_bytes < portion_bytes {
            return;
        }
        state.due.push_back(DueFile { path: Arc::clone(path), handle: Arc::downgrade(handle) });
        drop(state);

        match self.system.concurrency() {
            Concurrency::Threads => self.early_syncs.changed.notify_one(),
            Concurrency::Inline => self.sync_oldest_due_file(),
        }
    }

    /// Makes the content of a segment file durable.
    ///
    /// # Errors
    /// The reason why the engine is poisoned, now or earlier. After a failure the system may treat the lost pages as clean, so a later
    /// sync would succeed and prove nothing, even if the device was only full.
    pub(super) fn sync_segment(&self, path: &str, file: &dyn File) -> Result<(), String> {
        let _one_sync = locked(&self.early_syncs.one_sync);
        self.early_syncs.forget(path);
        if self.poisoned().is_none()
            && let Err(error) = file.sync_data()
        {
            self.poison_by("sync", path, &error);
        }
        self.poisoned().map_or(Ok(()), Err)
    }

    fn sync_oldest_due_file(&self) {
        let mut state = locked(&self.early_syncs.state);
        let Some(DueFile { path, handle }) = state.due.pop_front() else { return };
        state.unsynced_bytes.remove(&path);
        state.is_syncing = true;
        drop(state);

        // A file that was closed meanwhile waits for the checkpoint.
        if let Some(file) = handle.upgrade() {
            // The journal and the next write report that the engine is poisoned.
            let _poisoned = self.sync_segment(&path, &*file);
        }
        locked(&self.early_syncs.state).is_syncing = false;
    }
}

/// The thread that performs early syncs. Dropping it ends the thread after its current sync.
pub(super) struct SyncThread {
    core: Arc<Core>,
    thread: Option<JoinHandle<()>>,
}

impl SyncThread {
    /// Returns `None` if the engine does not sync early, or its file system allows no threads.
    pub(super) fn start(core: &Arc<Core>) -> io::Result<Option<Self>> {
        if core.settings.early_sync_bytes.is_none() || core.system.concurrency() == Concurrency::Inline {
            return Ok(None);
        }
        locked(&core.early_syncs.state).has_thread = true;
        let shared = Arc::clone(core);
        let builder = std::thread::Builder::new().name("milepost-syncs".into());
        let thread = builder.spawn(move || sync_until_stopped(&shared))?;
        Ok(Some(Self { core: Arc::clone(core), thread: Some(thread) }))
    }
}

fn sync_until_stopped(core: &Core) {
    loop {
        let mut state = locked(&core.early_syncs.state);
        while state.has_thread && state.due.is_empty() {
            state = core.early_syncs.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        if !state.has_thread {
            return;
        }
        drop(state);
        core.sync_oldest_due_file();
    }
}

impl Drop for SyncThread {
    fn drop(&mut self) {
        locked(&self.core.early_syncs.state).has_thread = false;
        self.core.early_syncs.changed.notify_one();
        if let Some(thread) = self.thread.take() {
            // The panic hook has reported a panic of the thread.
            let _ended = thread.join();
        }
    }
}
