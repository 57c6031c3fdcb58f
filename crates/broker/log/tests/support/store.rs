//! The engine of clusters on a simulated store.

use std::cell::Cell;
use std::time::Duration;

use milepost_engine::{
    AcquireError, CheckpointState, Device, DownloadId, Engine, FileId, FileName, MemoryDisk, MemoryEngine,
    SegmentStore, StoreError, StoreReport, Waker,
};
use milepost_engine_shared::{Contender, VolumeSettings, take_over};
use milepost_shared_store::{SimulatedStore, StoreFaults};

/// A takeover fails if a request of the earlier owner arrives meanwhile, but not this often.
const ATTEMPTS_MAX: usize = 10;

/// A store, and the clock of a test.
pub(crate) struct FarStore {
    pub(crate) store: SimulatedStore,
    settings: VolumeSettings,
    attempts: Cell<u128>,
    /// The store's own clock is ahead of this one, because it also runs during takeovers and downloads.
    clock_ms: Cell<i64>,
}

impl FarStore {
    pub(crate) fn new(seed: u64, faults: StoreFaults) -> Self {
        // Only closed volumes are trimmed, so they are small.
        Self::with_settings(
            seed,
            faults,
            VolumeSettings { volume_rounds_max: 50, ..VolumeSettings::default() },
        )
    }

    pub(crate) fn with_settings(seed: u64, faults: StoreFaults, settings: VolumeSettings) -> Self {
        let store = SimulatedStore::new(seed, faults);
        store.limit_objects(settings.object_bytes_max);
        Self { store, settings, attempts: Cell::new(0), clock_ms: Cell::new(0) }
    }

    /// Takes the journal over, with an empty cache.
    pub(crate) fn open(&self) -> Result<Engine, AcquireError> {
        for _ in 1..ATTEMPTS_MAX {
            match self.attempt() {
                Err(AcquireError::Owned { .. } | AcquireError::Io { .. }) => {}
                taken => return taken,
            }
        }
        self.attempt()
    }

    fn attempt(&self) -> Result<Engine, AcquireError> {
        let attempt = self.attempts.get() + 1;
        self.attempts.set(attempt);
        let contender = Contender { node: format!("attempt {attempt}"), about: Vec::new().into(), attempt };
        let cache = MemoryEngine::open(&MemoryDisk::new())?.segments;
        let engine = take_over(&|| self.store.connect(), cache, &contender, self.settings)?;
        let segments = Box::new(BlockingReads { inner: engine.segments, store: self.store.clone() });
        Ok(Engine { segments, ..engine })
    }

    /// Completes the requests that end until then.
    pub(crate) fn advance_to(&self, clock_ms: i64) {
        let passed_ms = u64::try_from(clock_ms - self.clock_ms.replace(clock_ms)).expect("tests go forward");
        self.store.advance_to(self.store.now() + Duration::from_millis(passed_ms));
    }

    /// Takes the journal over, and returns the files of the last checkpoint.
    pub(crate) fn files_of_successor(&self) -> Vec<FileName> {
        self.open().expect("the store works").segments.list().expect("lists")
    }

    /// The number and the bytes of the objects whose keys begin with this.
    pub(crate) fn objects_below(&self, prefix: &str) -> (usize, usize) {
        let mut objects = self.store.objects();
        objects.retain(|key, _| key.as_str().starts_with(prefix));
        (objects.len(), objects.values().map(bytes::Bytes::len).sum())
    }
}

/// Segment files whose reads wait for their download, so that a test reads them like local ones.
struct BlockingReads {
    inner: Box<dyn SegmentStore>,
    store: SimulatedStore,
}

impl SegmentStore for BlockingReads {
    fn read(&self, file: FileId, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        loop {
            match (self.inner.read(file, at, into), self.store.next_event_at()) {
                (Err(StoreError::NotLocal(_)), Some(next)) => self.store.advance_to(next),
                (read, _) => return read,
            }
        }
    }

    fn create(&mut self, name: &FileName) -> Result<FileId, StoreError> {
        self.inner.create(name)
    }

    fn open(&mut self, name: &FileName, length_bytes: u64) -> Result<FileId, StoreError> {
        self.inner.open(name, length_bytes)
    }

    fn write(&mut self, file: FileId, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.inner.write(file, at, bytes)
    }

    fn take_downloaded(&mut self) -> Vec<DownloadId> {
        self.inner.take_downloaded()
    }

    fn close(&mut self, file: FileId) {
        self.inner.close(file);
    }

    fn remove(&mut self, name: &FileName) -> Result<(), StoreError> {
        self.inner.remove(name)
    }

    fn remove_directory(&mut self, directory: &str) -> Result<(), StoreError> {
        self.inner.remove_directory(directory)
    }

    fn list(&self) -> Result<Vec<FileName>, StoreError> {
        self.inner.list()
    }

    fn begin_checkpoint(&mut self, files: &[FileId], document: Vec<u8>) {
        self.inner.begin_checkpoint(files, document);
    }

    fn wants_checkpoint(&self) -> bool {
        self.inner.wants_checkpoint()
    }

    fn poll_checkpoint(&mut self) -> CheckpointState {
        self.inner.poll_checkpoint()
    }

    fn report(&self) -> StoreReport {
        self.inner.report()
    }

    fn release_reserve(&mut self) {
        self.inner.release_reserve();
    }

    fn device(&self) -> Device {
        self.inner.device()
    }

    fn set_waker(&mut self, waker: Waker) {
        self.inner.set_waker(waker);
    }
}
