//! The metrics of background tasks, checkpoints and the journal.

use std::fmt;
use std::time::Duration;

use milepost_metrics::{Metric, Page, Value};

use crate::owner::tasks::{Background, TaskStatus};

const STALLED: Metric = Metric::gauge(
    "milepost_task_stalled",
    &["task"],
    "1 while the work of a background task has waited too long without progress.",
);
const WAITING: Metric = Metric::gauge(
    "milepost_task_waiting_seconds",
    &["task"],
    "How long the work of a background task has waited without progress.",
);
const BACKLOG: Metric = Metric::gauge(
    "milepost_task_backlog",
    &["task"],
    "The work that waits for a background task, in its own unit.",
);
const SUCCESS_AGE: Metric = Metric::gauge(
    "milepost_task_success_age_seconds",
    &["task"],
    "Time since a background task last made progress, if it has.",
);
const FAILURES: Metric =
    Metric::counter("milepost_task_failures_total", &["task"], "Failures of a background task.");
const JOURNAL_SIZE: Metric = Metric::gauge(
    "milepost_journal_size_bytes",
    &[],
    "Size of the journal since the last checkpoint, which a start or a failover replays.",
);
const JOURNAL_LIMIT: Metric = Metric::gauge(
    "milepost_journal_limit_bytes",
    &[],
    "Size of the journal above which producers slow down.",
);
const JOURNAL_FULL: Metric = Metric::gauge(
    "milepost_journal_full",
    &[],
    "1 while the server refuses records because its checkpoints are behind.",
);
const CHECKPOINT_SIZE: Metric = Metric::gauge(
    "milepost_checkpoint_size_bytes",
    &[],
    "Size of the last checkpoint: its document, or in a cluster its manifest.",
);
const DOCUMENTS: Metric = Metric::counter(
    "milepost_checkpoint_written_bytes_total",
    &[],
    "Size of the documents that checkpoints have written, without records.",
);
const STORE_WRITTEN: Metric = Metric::counter(
    "milepost_store_written_bytes_total",
    &[],
    "Size of the objects that the owner has created in the store.",
);
const STORE_LIVE: Metric =
    Metric::gauge("milepost_store_live_bytes", &[], "Size of the segment files in the store.");
const STORE_STORED: Metric = Metric::gauge(
    "milepost_store_stored_bytes",
    &[],
    "Size of the objects that hold segment files, with their garbage.",
);
const STORE_COPIED: Metric = Metric::counter(
    "milepost_store_copied_bytes_total",
    &[],
    "Live bytes that the owner has copied to collect garbage.",
);

pub(super) const METRICS: &[Metric] = &[
    STALLED,
    WAITING,
    BACKLOG,
    SUCCESS_AGE,
    FAILURES,
    JOURNAL_SIZE,
    JOURNAL_LIMIT,
    JOURNAL_FULL,
    CHECKPOINT_SIZE,
    DOCUMENTS,
    STORE_WRITTEN,
    STORE_LIVE,
    STORE_STORED,
    STORE_COPIED,
];

/// Writes the metrics. They have no series unless the server owns the journal.
pub(super) fn write(page: &mut Page<'_>, background: Option<&Background>) -> fmt::Result {
    let tasks = background.map_or(&[][..], |background| &background.tasks);
    let mut write_tasks = |metric: &Metric, value: fn(&TaskStatus) -> Option<Value>| {
        page.write(metric, tasks.iter().filter_map(|task| Some(([task.name.into()], value(task)?))))
    };
    write_tasks(&STALLED, |task| Some(task.is_stalled.into()))?;
    write_tasks(&WAITING, |task| Some(seconds(task.waiting_ms)))?;
    write_tasks(&BACKLOG, |task| Some(task.backlog.into()))?;
    write_tasks(&SUCCESS_AGE, |task| task.success_age_ms.map(seconds))?;
    write_tasks(&FAILURES, |task| Some(task.failures.into()))?;

    let mut write_one = |metric: &Metric, value: fn(&Background) -> Option<u64>| {
        page.write(metric, background.and_then(value).map(|value| ([], value.into())))
    };
    write_one(&JOURNAL_SIZE, |background| Some(background.journal_bytes))?;
    write_one(&JOURNAL_LIMIT, |background| Some(background.journal_bytes_max))?;
    write_one(&JOURNAL_FULL, |background| Some(background.refuses_producers.into()))?;
    write_one(&CHECKPOINT_SIZE, |background| Some(background.checkpoint_bytes))?;
    write_one(&DOCUMENTS, |background| Some(background.all_documents_bytes))?;
    write_one(&STORE_WRITTEN, |background| background.store_written_bytes)?;
    write_one(&STORE_LIVE, |background| Some(background.store_usage?.live_bytes))?;
    write_one(&STORE_STORED, |background| Some(background.store_usage?.stored_bytes))?;
    write_one(&STORE_COPIED, |background| Some(background.store_usage?.copied_bytes))
}

fn seconds(ms: u64) -> Value {
    Duration::from_millis(ms).as_secs_f64().into()
}
