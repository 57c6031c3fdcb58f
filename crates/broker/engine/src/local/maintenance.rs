//! Work beside the rounds: checkpoints, preparing and reusing journal files, the reserve file, freeing removed files. It has
//! a thread of its own, or runs in the caller's calls if the file system allows no threads.
//!
//! It must never delay the journal. All of it can wait; if the journal needs a file at once, the writer creates it.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;

use super::checkpoint::{self, CheckpointJob};
use super::core::{Core, LiveFile, locked};
use crate::Space;
use crate::file_system::{Concurrency, FileHandle, OpenMode};

/// The most removed files that wait to be closed. Each holds a file descriptor.
const TO_CLOSE_MAX: usize = 64;
/// Smaller files get only half of these places, so that many of them leave room for a large one.
const LARGE_FILE_BYTES: u64 = 1 << 20;

/// The open tasks. There is at most one of each kind, and no more files to retire than the journal has.
#[derive(Default)]
struct Work {
    retire: VecDeque<LiveFile>,
    prepare_spare: bool,
    /// The last handles of removed files.
    close: Vec<FileHandle>,
    make_reserve: bool,
    checkpoint: Option<CheckpointJob>,
    stop: bool,
    /// The thread has tasks, or performs one.
    is_busy: bool,
}

enum Task {
    Retire(LiveFile),
    PrepareSpare,
    MakeReserve,
    Close(FileHandle),
    Checkpoint(CheckpointJob),
    Stop,
}

impl Work {
    fn next(&mut self) -> Option<Task> {
        if self.stop {
            return Some(Task::Stop);
        }
        if let Some(file) = self.retire.pop_front() {
            return Some(Task::Retire(file));
        }
        if std::mem::take(&mut self.prepare_spare) {
            return Some(Task::PrepareSpare);
        }
        if let Some(file) = self.close.pop() {
            return Some(Task::Close(file));
        }
        if std::mem::take(&mut self.make_reserve) {
            return Some(Task::MakeReserve);
        }
        self.checkpoint.take().map(Task::Checkpoint)
    }
}

#[derive(Default)]
struct TaskQueue {
    work: Mutex<Work>,
    changed: Condvar,
}

/// Starts and performs the tasks. Dropping it ends the thread after its current task.
pub(super) struct Maintenance {
    core: Arc<Core>,
    queue: Arc<TaskQueue>,
    thread: Option<JoinHandle<()>>,
}

impl Maintenance {
    pub(super) fn start(core: Arc<Core>) -> io::Result<Self> {
        let queue = Arc::new(TaskQueue::default());
        let thread = match core.system.concurrency() {
            Concurrency::Inline => None,
            Concurrency::Threads => {
                let core = Arc::clone(&core);
                let queue = Arc::clone(&queue);
                let builder = std::thread::Builder::new().name("milepost-storage".into());
                Some(builder.spawn(move || work_until_stopped(&core, &queue))?)
            }
        };
        Ok(Self { core, queue, thread })
    }

    /// Prepares the files that are missing after a start.
    pub(super) fn make_ready(&self) {
        if let super::space::SpaceAhead::Prepare(meanwhile) = self.core.space_ahead() {
            self.prepare_spare(meanwhile);
        }
        if self.core.wants_reserve() {
            self.make_reserve();
        }
    }

    /// Whether a task or an early sync uses the disk, or is about to.
    pub(super) fn is_busy(&self) -> bool {
        let has_tasks = locked(&self.queue.work).is_busy;
        has_tasks || self.core.early_syncs.is_busy()
    }

    fn ask(&self, ask: impl FnOnce(&mut Work)) {
        let mut work = locked(&self.queue.work);
        ask(&mut work);
        work.is_busy = self.thread.is_some();
        drop(work);
        if self.thread.is_some() {
            self.queue.changed.notify_one();
            return;
        }
        loop {
            let task = locked(&self.queue.work).next();
            match task {
                None | Some(Task::Stop) => return,
                Some(task) => perform(&self.core, task),
            }
        }
    }

    /// Requests a spare file. Returns `meanwhile` if the other thread creates it.
    pub(super) fn prepare_spare(&self, meanwhile: Space) -> Space {
        self.ask(|work| work.prepare_spare = true);
        if self.thread.is_some() {
            return meanwhile;
        }
        if locked(&self.core.spares).ready.is_empty() { Space::Full } else { Space::Ready }
    }

    pub(super) fn make_reserve(&self) {
        self.ask(|work| work.make_reserve = true);
    }

    pub(super) fn retire(&self, files: Vec<LiveFile>) {
        self.ask(|work| work.retire.extend(files));
    }

    /// Removes the name of a file at once. The system frees its pages and blocks when the last handle closes, which takes some
    /// milliseconds for each megabyte. So the other thread closes one.
    pub(super) fn remove(&self, path: &str) -> io::Result<()> {
        let handle = self.handle_to_close(path);
        self.core.system.remove(path)?;
        if let Some(handle) = handle {
            self.ask(|work| work.close.push(handle));
        }
        Ok(())
    }

    /// `None` if the caller's thread frees the file. The removal reports what is wrong with a file that cannot be opened.
    fn handle_to_close(&self, path: &str) -> Option<FileHandle> {
        self.thread.as_ref()?;
        let handle = self.core.system.open(path, OpenMode::Existing).ok()?;
        let places = match handle.length().ok()? {
            0 => 0,
            1..LARGE_FILE_BYTES => TO_CLOSE_MAX / 2,
            _ => TO_CLOSE_MAX,
        };
        (locked(&self.queue.work).close.len() < places).then_some(handle)
    }

    pub(super) fn checkpoint(&self, job: CheckpointJob) {
        self.ask(|work| work.checkpoint = Some(job));
    }
}

/// After a failure nothing is changed any more. In particular, no file is retired after an older one could not be,
/// because that would leave a gap.
fn perform(core: &Core, task: Task) {
    let poisoned = core.poisoned().is_some();
    match task {
        // A checkpoint reports the failure itself.
        Task::Retire(_) | Task::PrepareSpare | Task::MakeReserve if poisoned => {}
        Task::Retire(file) => core.retire(&[file]),
        Task::PrepareSpare => core.prepare_spare(),
        Task::MakeReserve => core.make_reserve(),
        Task::Checkpoint(job) => checkpoint::perform(core, job),
        Task::Close(file) => drop(file),
        Task::Stop => {}
    }
}

fn work_until_stopped(core: &Core, queue: &TaskQueue) {
    loop {
        let mut work = locked(&queue.work);
        let task = loop {
            if let Some(task) = work.next() {
                break task;
            }
            work.is_busy = false;
            work = queue.changed.wait(work).unwrap_or_else(PoisonError::into_inner);
        };
        drop(work);
        if matches!(task, Task::Stop) {
            return;
        }
        perform(core, task);
    }
}

impl Drop for Maintenance {
    fn drop(&mut self) {
        locked(&self.queue.work).stop = true;
        self.queue.changed.notify_one();
        if let Some(thread) = self.thread.take() {
            // The panic hook has reported a panic of the thread.
            let _ended = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LocalSettings, RealFileSystem};

    #[test]
    fn the_other_thread_gets_a_bounded_number_of_removed_files_to_close() {
        let folder = tempfile::tempdir().unwrap();
        let system = Arc::new(RealFileSystem::new(folder.path()));
        let core = Arc::new(Core::new(system, LocalSettings::small(), Box::new(())));
        // This thread takes no task, like one that is busy.
        let maintenance =
            Maintenance { core, queue: Arc::default(), thread: Some(std::thread::spawn(|| {})) };
        let waiting = [0, 1, LARGE_FILE_BYTES].map(|bytes| {
            let path = folder.path().join("segment");
            for _ in 0..2 * TO_CLOSE_MAX {
                std::fs::File::create(&path).unwrap().set_len(bytes).unwrap();
                maintenance.remove("segment").unwrap();
                assert!(!path.exists());
            }
            locked(&maintenance.queue.work).close.len()
        });
        assert_eq!(waiting, [0, TO_CLOSE_MAX / 2, TO_CLOSE_MAX]);
        assert!(matches!(locked(&maintenance.queue.work).next(), Some(Task::Close(_))));
    }
}
