//! The changes that people have applied on this page, while they run and afterwards.
//!
//! An *operation* has the id of its plan, so each further click on that plan finds it. Its file is written
//! before the change begins, again when the snapshot is saved, and at the end. So its page, and its Undo,
//! outlast a restart at any moment.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use milepost_ops::Error;
use milepost_ops::state::{Files, Unread};
use serde::{Deserialize, Serialize};

use crate::people::is_same_secret;
use crate::summary::Summary;
use crate::{Cause, Log, Problem, lock};

/// The most operations that are kept. A further one removes the oldest.
const OPERATIONS_MAX: usize = 1_000;
/// The most operations that run at once. Each has a thread.
const RUNNING_MAX: usize = 16;
/// How long the end of the process waits for the running operations. A live move takes up to a minute.
const FINISH_TIMEOUT: Duration = Duration::from_secs(90);

/// The reader that an operation changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Changed {
    pub(crate) cluster: String,
    /// After a restart, the name of the cluster may stand for another address.
    pub(crate) address: String,
    pub(crate) reader: String,
}

/// An applied plan, as its file has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub(crate) changed: Changed,
    /// The query of the plan's view.
    pub(crate) query: String,
    pub(crate) user: Option<String>,
    pub(crate) reason: Option<String>,
    pub(crate) begun_ms: i64,
    /// The snapshot that takes the change back.
    pub(crate) snapshot: Option<String>,
    /// It is `None` while the change runs, and for ever if the process has ended meanwhile.
    pub(crate) result: Option<Summary>,
}

/// An operation as it is now.
pub(crate) struct Progress {
    pub(crate) operation: Operation,
    pub(crate) is_running: bool,
    pub(crate) has_busy_member: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The file has the whole operation. The memory does without the result, which can be large.
    Stored,
    /// The result could not be written, so only the memory has it.
    Unstored,
}

struct Entry {
    id: String,
    operation: Operation,
    phase: Phase,
    /// As in the [`Summary`] of its result.
    has_busy_member: bool,
}

/// All operations of a page.
pub(crate) struct Operations {
    /// A page without a folder for its state has an error here, and applies no plan.
    files: Result<Files, Error>,
    /// The oldest first.
    entries: Mutex<VecDeque<Entry>>,
    ended: Condvar,
    log: Log,
}

impl Operations {
    /// Reads the operations of earlier runs. A file that cannot be read is logged, and left as it is.
    pub(crate) fn load(files: Result<Files, Error>, log: &Log) -> Self {
        let operations = Self { files, entries: Mutex::default(), ended: Condvar::new(), log: log.clone() };
        let Ok(files) = &operations.files else { return operations };

        let mut entries = Vec::new();
        let ids = files.names().inspect_err(|why| operations.log_failure(why)).unwrap_or_default();
        for id in ids {
            match read(files, &id) {
                Ok(Some(operation)) => {
                    let operation = Operation { result: None, ..operation };
                    entries.push(Entry { id, operation, phase: Phase::Stored, has_busy_member: false });
                }
                Ok(None) => {}
                Err(why) => operations.log_failure(&why),
            }
        }
        entries.sort_by_key(|entry| entry.operation.begun_ms);
        *lock(&operations.entries) = entries.into();
        operations
    }

    fn log_failure(&self, why: &str) {
        self.log.event("result of a change not kept", &[("why", Some(why))]);
    }

    pub(crate) fn has(&self, id: &str) -> bool {
        lock(&self.entries).iter().any(|entry| is_same_secret(&entry.id, id))
    }

    /// Returns the operation with this id, if the page has it.
    pub(crate) fn find(&self, id: &str) -> Result<Option<Progress>, Problem> {
        let entries = lock(&self.entries);
        let Some(entry) = entries.iter().find(|entry| is_same_secret(&entry.id, id)) else { return Ok(None) };
        let has_busy_member = entry.has_busy_member;
        if entry.phase != Phase::Stored {
            let is_running = entry.phase == Phase::Running;
            return Ok(Some(Progress { operation: entry.operation.clone(), is_running, has_busy_member }));
        }

        let stored = read(&self.files.clone()?, &entry.id).map_err(Problem::new)?;
        Ok(stored.map(|operation| Progress { operation, is_running: false, has_busy_member }))
    }

    /// Returns the operation that is changing this reader now, with its id.
    pub(crate) fn running_on(&self, changed: &Changed) -> Option<(String, Operation)> {
        let entries = lock(&self.entries);
        let mut running = entries.iter().filter(|entry| entry.phase == Phase::Running);
        let entry = running.find(|entry| entry.operation.changed == *changed)?;
        Some((entry.id.clone(), entry.operation.clone()))
    }

    /// Returns the operation on this reader that has saved the snapshot, without its result.
    pub(crate) fn with_snapshot(&self, changed: &Changed, snapshot: &str) -> Option<Operation> {
        let entries = lock(&self.entries);
        let mut operations = entries.iter().map(|entry| &entry.operation);
        operations
            .find(|operation| {
                operation.changed == *changed && operation.snapshot.as_deref() == Some(snapshot)
            })
            .cloned()
    }

    /// Stores an operation that is about to run. If this fails, it must not run.
    pub(crate) fn begin(&self, id: &str, operation: Operation) -> Result<(), Problem> {
        let files = self.files.clone()?;
        let mut entries = lock(&self.entries);
        if entries.iter().filter(|entry| entry.phase == Phase::Running).count() >= RUNNING_MAX {
            let why = format!("nothing was changed, because {RUNNING_MAX} other changes are running");
            return Err(Problem::with_cause(Cause::Busy, why));
        }
        files.write(id, &operation).map_err(|why| {
            Problem::new(format!("nothing was changed, because no result can be kept: {why}"))
        })?;
        entries.push_back(Entry {
            id: id.to_owned(),
            operation,
            phase: Phase::Running,
            has_busy_member: false,
        });

        while entries.len() > OPERATIONS_MAX
            && let Some(oldest) = entries.pop_front_if(|oldest| oldest.phase != Phase::Running)
        {
            if let Err(why) = files.remove(&oldest.id) {
                self.log_failure(&why);
            }
        }
        Ok(())
    }

    /// Notes the snapshot of a running operation.
    pub(crate) fn note_snapshot(&self, id: &str, snapshot: &str) {
        let mut entries = lock(&self.entries);
        let Some(entry) = entries.iter_mut().find(|entry| entry.id == id) else { return };
        entry.operation.snapshot = Some(snapshot.to_owned());
        self.store(entry);
    }

    /// Ends an operation. `snapshot` is `None` if there is nothing to take back.
    pub(crate) fn end(&self, id: &str, snapshot: Option<String>, result: Summary) {
        let mut entries = lock(&self.entries);
        let Some(entry) = entries.iter_mut().find(|entry| entry.id == id) else { return };
        entry.operation.snapshot = snapshot;
        entry.has_busy_member = result.has_busy_member;
        entry.operation.result = Some(result);

        if self.store(entry) {
            entry.operation.result = None;
            entry.phase = Phase::Stored;
        } else {
            entry.phase = Phase::Unstored;
        }
        self.ended.notify_all();
    }

    /// Replaces the file of an operation, and returns whether that has worked. The change must go on in any
    /// case, so a failure is only logged.
    fn store(&self, entry: &Entry) -> bool {
        let Ok(files) = &self.files else { return false };
        files.write(&entry.id, &entry.operation).inspect_err(|why| self.log_failure(why)).is_ok()
    }

    /// Waits for the end of an operation, at most for this long.
    pub(crate) fn wait_for(&self, id: &str, timeout: Duration) {
        self.wait_while_running(timeout, |entry| entry.id == id);
    }

    /// Waits for all running operations, so that the end of the process cuts none short.
    pub(crate) fn finish(&self) {
        self.wait_while_running(FINISH_TIMEOUT, |_| true);
    }

    fn wait_while_running(&self, timeout: Duration, is_awaited: impl Fn(&Entry) -> bool) {
        let is_running = |entries: &mut VecDeque<Entry>| {
            entries.iter().any(|entry| entry.phase == Phase::Running && is_awaited(entry))
        };
        let waited = self.ended.wait_timeout_while(lock(&self.entries), timeout, is_running);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }
}

fn read(files: &Files, id: &str) -> Result<Option<Operation>, String> {
    files.read(id).map_err(|(Unread::Damaged(why) | Unread::Refused(why))| why)
}
