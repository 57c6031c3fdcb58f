//! The table of background tasks. The log, the metrics and DescribeTasks all read it.
//!
//! A task is judged by how long its work has waited without progress, so that a cause that nobody has
//! foreseen shows too.
//!
//! | task | its backlog counts | while it is stalled |
//! | --- | --- | --- |
//! | `checkpoint` | bytes of the journal | Producers slow down. |
//! | `compaction` | logs | Compacted logs grow, and groups take longer to load. |
//! | `retention` | 1 during a check | Old records stay. |
//! | `file-removal` | removals | The files of deleted segments fill the disk. |
//! | `transaction-markers` | transactions | Consumers with `read_committed` wait. |
//! | `upload` | objects | The checkpoint does not finish. |
//! | `download` | downloads | Consumers of older records wait. |
//! | `eviction` | files that it could not remove | The cache fills its disk. |
//! | `erasure` | objects | The records of deleted topics stay in the store. |
//! | `garbage-collection` | objects | Expired records stay in the store. |
//! | `object-deletion`, `journal-deletion` | objects | Unneeded objects stay in the store. |
//! | `checkpoint-sweep`, `journal-sweep` | requests | Unneeded objects of earlier owners stay. |
//!
//! The tasks from `upload` to the end of the table exist only in a cluster, where the owner runs them.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_engine::{StoreUsage, Task, TaskRecord, TaskReport};
use milepost_log::LogSet;
use milepost_model::Instant;

use crate::owner::markers::MarkerWrites;

/// The shortest time between two updates of the table.
const UPDATE_MS: u64 = 1_000;
/// A task that fails is stalled after this time without progress.
const STALLED_WITH_ERROR_MS: u64 = 30_000;
/// The same for a task that reports no failure. The checkpoint of a very large server takes a minute.
const STALLED_MS: u64 = 300_000;
/// A failed task without a backlog still waits for this long, because its caller repeats the work after a
/// pause.
const REPEATED_WITHIN_MS: u64 = 20_000;
/// How often the log repeats that a task is stalled.
const REMINDER_MS: u64 = 600_000;

/// A background task at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskStatus {
    /// Its name.
    pub name: &'static str,
    /// How much work waits, in the unit of the task.
    pub backlog: u64,
    /// How long that work has waited without progress.
    pub waiting_ms: u64,
    /// Whether it has waited so long that somebody must look.
    pub is_stalled: bool,
    /// The time since its last progress; `None` if it has made none in this ownership.
    pub success_age_ms: Option<u64>,
    /// How often it has failed in this ownership.
    pub failures: u64,
    /// The reason of its last failure, and the time since.
    pub last_error: Option<(Arc<str>, u64)>,
}

/// The background work of an owner at one moment. Sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Background {
    /// The tasks.
    pub tasks: Vec<TaskStatus>,
    /// The journal that no checkpoint covers.
    pub journal_bytes: u64,
    /// Above this size of the journal, producers slow down.
    pub journal_bytes_max: u64,
    /// Whether the server refuses records because of that.
    pub refuses_producers: bool,
    /// The last checkpoint: its document, or in a cluster its manifest.
    pub checkpoint_bytes: u64,
    /// The documents of all checkpoints of this ownership.
    pub all_documents_bytes: u64,
    /// The objects that this ownership has created in the store; `None` without a cluster.
    pub store_written_bytes: Option<u64>,
    /// The space of the segment files in the store; `None` without a cluster, or while it is unknown.
    pub store_usage: Option<StoreUsage>,
}

/// The tasks of one ownership.
#[derive(Debug, Default)]
pub(crate) struct TaskTable {
    rows: BTreeMap<Task, Row>,
    next_update: Instant,
}

#[derive(Debug, Default)]
struct Row {
    backlog: u64,
    record: TaskRecord,
    succeeded_at: Option<Instant>,
    failed_at: Option<Instant>,
    waiting_since: Option<Instant>,
    /// When the log last said that the task is stalled, while it is.
    logged_at: Option<Instant>,
}

impl TaskTable {
    /// Asks the tasks for their reports if that is due, and logs those that are stalled.
    pub(crate) fn update(&mut self, logs: &LogSet, markers: &MarkerWrites, now: Instant) {
        if now < self.next_update {
            return;
        }
        self.next_update = now.plus_ms(UPDATE_MS);
        for TaskReport { task, backlog, record } in logs.report().tasks.into_iter().chain([markers.report()])
        {
            let row = self.rows.entry(task).or_default();
            row.update(backlog, record, now);
            row.log(task, now);
        }
    }

    pub(crate) fn background(&self, logs: &LogSet, now: Instant) -> Background {
        let store = logs.report();
        Background {
            tasks: self.rows.iter().map(|(task, row)| row.status(*task, now)).collect(),
            journal_bytes: logs.journal_bytes(),
            journal_bytes_max: logs.journal_bytes_max(),
            refuses_producers: logs.refuses_producers(),
            checkpoint_bytes: store.manifest_bytes.unwrap_or(logs.document_bytes()),
            all_documents_bytes: logs.all_documents_bytes(),
            store_written_bytes: store.written_bytes,
            store_usage: store.usage,
        }
    }
}

impl Row {
    fn update(&mut self, backlog: u64, record: TaskRecord, now: Instant) {
        if record.failures > self.record.failures {
            self.failed_at = Some(now);
        }
        if record.successes > self.record.successes {
            self.succeeded_at = Some(now);
            self.waiting_since = None;
        }
        self.backlog = backlog;
        self.record = record;

        let will_be_repeated = self.failed_at.is_some_and(|failed_at| {
            self.succeeded_at.is_none_or(|succeeded_at| succeeded_at < failed_at)
                && now.ms_since(failed_at) < REPEATED_WITHIN_MS
        });
        if backlog > 0 || will_be_repeated {
            self.waiting_since.get_or_insert(now);
        } else {
            self.waiting_since = None;
        }
    }

    /// The last error, if it came while the present work waited.
    fn present_error(&self) -> Option<&str> {
        if self.failed_at? < self.waiting_since? {
            return None;
        }
        self.record.last_error.as_deref()
    }

    fn status(&self, task: Task, now: Instant) -> TaskStatus {
        let waiting_ms = self.waiting_since.map_or(0, |since| now.ms_since(since));
        let limit_ms = if self.present_error().is_some() { STALLED_WITH_ERROR_MS } else { STALLED_MS };
        TaskStatus {
            name: task.name(),
            backlog: self.backlog,
            waiting_ms,
            is_stalled: waiting_ms >= limit_ms,
            success_age_ms: self.succeeded_at.map(|at| now.ms_since(at)),
            failures: self.record.failures,
            last_error: self.record.last_error.clone().zip(self.failed_at.map(|at| now.ms_since(at))),
        }
    }

    fn log(&mut self, task: Task, now: Instant) {
        let TaskStatus { name, backlog, waiting_ms, is_stalled, .. } = self.status(task, now);
        if !is_stalled {
            if self.logged_at.take().is_some() {
                tracing::info!("the task {name} is not stalled any more");
            }
            return;
        }
        if self.logged_at.is_some_and(|at| now.ms_since(at) < REMINDER_MS) {
            return;
        }
        self.logged_at = Some(now);
        let cause = self.present_error().unwrap_or("it reports no error");
        tracing::error!(
            backlog,
            "the task {name} has made no progress for {} s: {cause}",
            waiting_ms / 1_000
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second at which a task is stalled. `work` plays one second, and returns the backlog.
    fn stalled_at(mut work: impl FnMut(u64, &mut TaskRecord) -> u64) -> Option<u64> {
        let (mut row, mut record) = (Row::default(), TaskRecord::default());
        (0..1_000).find(|second| {
            let now = Instant::default().plus_ms(second * 1_000);
            let backlog = work(*second, &mut record);
            row.update(backlog, record.clone(), now);
            row.status(Task::Upload, now).is_stalled
        })
    }

    #[test]
    fn work_that_waits_is_stalled_by_its_age_and_sooner_with_an_error() {
        assert_eq!(stalled_at(|second, _| u64::from(second >= 100)), Some(400));
        let fails_once = |second, record: &mut TaskRecord| {
            if second == 100 {
                record.note_failure("refused");
            }
            u64::from(second >= 100)
        };
        assert_eq!(stalled_at(fails_once), Some(130));
    }

    #[test]
    fn work_that_its_caller_repeats_in_vain_is_stalled_without_a_backlog() {
        let fails_each = |pause_s| {
            stalled_at(|second, record| {
                if second % pause_s == 0 {
                    record.note_failure("refused");
                }
                0
            })
        };
        assert_eq!([15, 500].map(fails_each), [Some(30), None]);
    }

    #[test]
    fn a_busy_task_with_occasional_failures_and_an_idle_one_are_healthy() {
        let busy = |second, record: &mut TaskRecord| {
            match second % 20 {
                0 => record.note_success(),
                5 => record.note_failure("timeout"),
                _ => {}
            }
            1_000
        };
        assert_eq!([stalled_at(busy), stalled_at(|_, _| 0)], [None, None]);
    }
}
