//! Runs the jobs of the log cleaner on other threads, and gives it extra steps when it is behind.

use std::rc::Rc;

use milepost_log::CleaningJob;

use super::{PanicGuard, Shared};

/// One for a user's log, and one for an internal log that interrupts it. Further jobs wait in the cleaner.
pub(super) const THREADS_MAX: usize = 2;
/// The most extra steps after one round of large requests. Their connection waits meanwhile.
const EXTRA_STEPS_MAX: usize = 8;

/// Gives threads to the jobs that the cleaner waits for.
pub(super) fn start(shared: &Rc<Shared>) {
    while shared.cleaning_jobs.get() < THREADS_MAX {
        let Some(job) = shared.node.borrow_mut().take_cleaning_job() else { return };
        shared.cleaning_jobs.set(shared.cleaning_jobs.get() + 1);
        tokio::task::spawn_local(run(Rc::clone(shared), job));
    }
}

async fn run(shared: Rc<Shared>, mut job: CleaningJob) {
    let _guard = PanicGuard(Rc::clone(&shared));
    let work = tokio::task::spawn_blocking(move || {
        job.run();
        job
    });
    match work.await {
        Ok(job) => shared.node.borrow_mut().finish_cleaning_job(job),
        // The cleaner notices that the job is gone, and gives the log up.
        Err(error) => tracing::error!("cannot compact a large batch: {error}"),
    }
    shared.cleaning_jobs.set(shared.cleaning_jobs.get() - 1);
    shared.work.notify_one();
}

/// Lets a cleaner that is behind take more steps, instead of longer ones. All other tasks get a turn after each.
pub(super) async fn catch_up(shared: &Shared) {
    for _ in 0..EXTRA_STEPS_MAX {
        let now = shared.clock.now();
        if shared.panicked.get() || !shared.node.borrow_mut().catch_up_cleaning(now) {
            return;
        }
        shared.long_steps.note(now.monotonic, shared.clock.monotonic(), || "compaction".to_owned());
        shared.work.notify_one();
        tokio::task::yield_now().await;
    }
}
