//! A segment store whose checkpoints a test counts, and whose work it makes fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use milepost_engine::{
    CheckpointState, Device, FileId, FileName, MemoryDisk, MemoryEngine, SegmentStore, StoreError, Waker,
};
use milepost_log::{LogSet, LogSettings};

use super::now;

/// The switches and the counters of the store.
#[derive(Default)]
pub(crate) struct Watch {
    /// Checkpoints fail without syncing anything.
    pub(crate) checkpoints_fail: AtomicBool,
    /// The store asks for a checkpoint, until one begins.
    pub(crate) wants_checkpoint: AtomicBool,
    pub(crate) is_behind_schedule: AtomicBool,
    /// Files in the folder `topic1-0` cannot be removed.
    pub(crate) removals_fail: AtomicBool,
    /// The checkpoints that were begun, and the size of their documents.
    pub(crate) checkpoints: AtomicUsize,
    pub(crate) document_bytes: AtomicUsize,
}

pub(crate) fn open_watched(disk: &MemoryDisk, settings: LogSettings) -> (LogSet, Arc<Watch>) {
    let mut engine = MemoryEngine::open(disk).expect("opens");
    let watch = Arc::new(Watch::default());
    engine.segments = Box::new(Watched { store: engine.segments, watch: Arc::clone(&watch), failed: false });
    (LogSet::open(engine, settings, now(0)).expect("opens").0, watch)
}

struct Watched {
    store: Box<dyn SegmentStore>,
    watch: Arc<Watch>,
    failed: bool,
}

impl SegmentStore for Watched {
    fn create(&mut self, name: &FileName) -> Result<FileId, StoreError> {
        self.store.create(name)
    }

    fn open(&mut self, name: &FileName, length_bytes: u64) -> Result<FileId, StoreError> {
        self.store.open(name, length_bytes)
    }

    fn write(&mut self, file: FileId, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.store.write(file, at, bytes)
    }

    fn read(&self, file: FileId, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        self.store.read(file, at, into)
    }

    fn close(&mut self, file: FileId) {
        self.store.close(file);
    }

    fn remove(&mut self, name: &FileName) -> Result<(), StoreError> {
        if self.watch.removals_fail.load(Ordering::Relaxed) && &*name.directory == "topic1-0" {
            let source = std::io::ErrorKind::PermissionDenied.into();
            return Err(StoreError::Io { action: format!("remove {name}"), source });
        }
        self.store.remove(name)
    }

    fn remove_directory(&mut self, directory: &str) -> Result<(), StoreError> {
        self.store.remove_directory(directory)
    }

    fn list(&self) -> Result<Vec<FileName>, StoreError> {
        self.store.list()
    }

    fn begin_checkpoint(&mut self, files: &[FileId], document: Vec<u8>) {
        self.watch.wants_checkpoint.store(false, Ordering::Relaxed);
        self.watch.checkpoints.fetch_add(1, Ordering::Relaxed);
        self.watch.document_bytes.fetch_add(document.len(), Ordering::Relaxed);
        self.failed = self.watch.checkpoints_fail.load(Ordering::Relaxed);
        if !self.failed {
            self.store.begin_checkpoint(files, document);
        }
    }

    fn wants_checkpoint(&self) -> bool {
        self.watch.wants_checkpoint.load(Ordering::Relaxed)
    }

    fn is_behind_schedule(&self) -> bool {
        self.watch.is_behind_schedule.load(Ordering::Relaxed)
    }

    fn poll_checkpoint(&mut self) -> CheckpointState {
        if std::mem::take(&mut self.failed) {
            return CheckpointState::Failed("no room for the document".into());
        }
        self.store.poll_checkpoint()
    }

    fn release_reserve(&mut self) {
        self.store.release_reserve();
    }

    fn device(&self) -> Device {
        self.store.device()
    }

    fn set_waker(&mut self, waker: Waker) {
        self.store.set_waker(waker);
    }
}
