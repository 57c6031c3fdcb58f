//! Runs the jobs of the log cleaner on other threads, and gives it extra steps when it is behind.

use std::cell::Cell;
use std::rc::Rc;

use milepost_log::CleaningJob;

use super::{PanicGuard, Shared};

/// One for a user's log, and one for an internal log that interrupts it. Further jobs wait in the cleaner.
pub(super) const THREADS_MAX: usize = 2;
/// A cleaner that is behind gets one extra step for this many bytes of requests. Their connection waits meanwhile.
const BYTES_PER_EXTRA_STEP: usize = 8 << 10;

/// What the driver knows about the cleaner.
#[derive(Debug, Default)]
pub(super) struct Cleaning {
    /// How many jobs other threads are running.
    jobs: Cell<usize>,
    /// The bytes of requests that have not counted for an extra step yet.
    request_bytes: Cell<usize>,
}

impl Cleaning {
    /// Returns the most extra steps that follow requests of this size.
    pub(super) fn extra_steps(&self, bytes: usize) -> usize {
        let bytes = self.request_bytes.get() + bytes;
        self.request_bytes.set(bytes % BYTES_PER_EXTRA_STEP);
        bytes / BYTES_PER_EXTRA_STEP
    }
}

/// Gives threads to the jobs that the cleaner waits for.
pub(super) fn start(shared: &Rc<Shared>) {
    while shared.cleaning.jobs.get() < THREADS_MAX {
        let Some(job) = shared.node.borrow_mut().take_cleaning_job() else { return };
        shared.cleaning.jobs.set(shared.cleaning.jobs.get() + 1);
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
    shared.cleaning.jobs.set(shared.cleaning.jobs.get() - 1);
    shared.work.notify_one();
}

/// Lets a cleaner that is behind take more steps, instead of longer ones. All other tasks get a turn after each.
pub(super) async fn catch_up(shared: &Shared, steps_max: usize) {
    for _ in 0..steps_max {
        let now = shared.clock.now();
        if shared.panicked.get() || !shared.node.borrow_mut().catch_up_cleaning(now) {
            return;
        }
        shared.long_steps.note(now.monotonic, shared.clock.monotonic(), || "compaction".to_owned());
        shared.work.notify_one();
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_requests_add_up_to_extra_steps_and_large_ones_get_many() {
        let cleaning = Cleaning::default();
        assert_eq!([5_000, 5_000, 5_000, 1 << 20].map(|bytes| cleaning.extra_steps(bytes)), [0, 1, 0, 128]);
    }
}
