//! Several callers share a flush.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use milepost::OffsetStore;
use milepost_engine::{
    Concurrency, File, FileHandle, FileSystem, Listed, LockGuard, OpenMode, Operation, SimulatedFileSystem,
};

use crate::store::support::{at, committed, try_open};

#[derive(Default)]
pub(crate) struct Woken(AtomicUsize);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl Woken {
    pub(crate) fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

pub(crate) fn poll<F: Future + Unpin>(future: &mut F, woken: &Arc<Woken>) -> Poll<F::Output> {
    let waker = Waker::from(Arc::clone(woken));
    Pin::new(future).poll(&mut Context::from_waker(&waker))
}

/// A disk whose syncs take time, as on a real one, so that calls overlap.
struct SlowDisk(SimulatedFileSystem);

struct SlowFile(FileHandle);

const SYNC: Duration = Duration::from_millis(5);

impl File for SlowFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        self.0.write_at(bytes, at)
    }

    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.read_at(into, at)
    }

    fn sync_data(&self) -> io::Result<()> {
        std::thread::sleep(SYNC);
        self.0.sync_data()
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn set_length(&self, length_bytes: u64) -> io::Result<()> {
        self.0.set_length(length_bytes)
    }
}

impl FileSystem for SlowDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<FileHandle> {
        Ok(Arc::new(SlowFile(self.0.open(path, mode)?)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.0.remove(path)
    }

    fn create_directory(&self, path: &str) -> io::Result<()> {
        self.0.create_directory(path)
    }

    fn remove_directory(&self, path: &str) -> io::Result<()> {
        self.0.remove_directory(path)
    }

    fn list(&self, path: &str) -> io::Result<Vec<Listed>> {
        self.0.list(path)
    }

    fn sync_directory(&self, path: &str) -> io::Result<()> {
        self.0.sync_directory(path)
    }

    fn lock(&self, path: &str) -> io::Result<Option<LockGuard>> {
        self.0.lock(path)
    }

    fn is_locked(&self, path: &str) -> io::Result<bool> {
        self.0.is_locked(path)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.0.total_bytes()
    }

    fn open_files_max(&self) -> Option<u64> {
        self.0.open_files_max()
    }

    fn place(&self, path: &str) -> String {
        self.0.place(path)
    }

    fn concurrency(&self) -> Concurrency {
        self.0.concurrency()
    }
}

const THREADS: i32 = 16;
const COMMITS: i64 = 10;

fn commit_from_many_threads(store: &OffsetStore) {
    let generation = store.rebalance("g").unwrap();
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            scope.spawn(move || {
                for offset in 1..=COMMITS {
                    store.commit("g", generation, [at(thread, offset)]).unwrap();
                    let read = store.committed("g", "orders", milepost::PartitionIndex(thread)).unwrap();
                    assert_eq!(read.unwrap().offset().0, offset, "a thread reads what it committed");
                }
            });
        }
    });
    assert!((0..THREADS).all(|thread| committed(store, "g", thread) == Some(COMMITS)));
}

#[test]
fn threads_that_commit_together_share_flushes() {
    let system = SimulatedFileSystem::new(3);
    let store = try_open(Arc::new(SlowDisk(system.clone()))).unwrap();
    let before = system.count(Operation::Sync);
    commit_from_many_threads(&store);
    let syncs = system.count(Operation::Sync) - before;
    let commits = u64::try_from(THREADS).unwrap() * u64::try_from(COMMITS).unwrap();
    assert!(syncs * 3 < commits, "{commits} commits took {syncs} syncs");
    assert!(syncs >= 10, "each of a thread's commits waits for a flush of its own: {syncs}");
}

#[test]
fn threads_on_a_real_disk_lose_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let store = OffsetStore::open(folder.path()).unwrap();
    commit_from_many_threads(&store);
    store.close().unwrap();
    let store = OffsetStore::open(folder.path()).unwrap();
    assert_eq!(store.recovery().rounds_replayed, 0);
    assert_eq!(store.committed_all("g").unwrap().len(), 16);
}

#[test]
fn tasks_and_threads_can_be_mixed() {
    let system = SimulatedFileSystem::new(4);
    let store = try_open(Arc::new(SlowDisk(system))).unwrap();
    let generation = store.rebalance("g").unwrap();
    std::thread::scope(|scope| {
        let (store, threads) = (&store, 0..8);
        for thread in threads {
            scope.spawn(move || {
                for offset in 1..=COMMITS {
                    let offsets = [at(thread, offset)];
                    match thread % 2 {
                        0 => store.commit("g", generation, offsets),
                        _ => block_on(store.commit_async("g", generation, offsets)),
                    }
                    .unwrap();
                }
            });
        }
    });
    assert!((0..8).all(|thread| committed(&store, "g", thread) == Some(COMMITS)));
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// An executor for one future. It polls only after a wake-up.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    let mut future = std::pin::pin!(future);
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut context = Context::from_waker(&waker);
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(result) => return result,
            Poll::Pending => std::thread::park(),
        }
    }
}
