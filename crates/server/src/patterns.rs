//! Runs the jobs with costly regular expressions on another thread.

use std::rc::Rc;
use std::time::{Duration, Instant};

use super::{PanicGuard, Shared};
use milepost_node::PatternJob;

/// Any client can cause such jobs. So they get one thread, besides those of logins and batches, and one compiled expression exists at a time.
pub(super) const THREADS_MAX: usize = 1;
/// For how long a job compares names before the others get a turn. Each turn compiles again, which can take about as long.
const TURN: Duration = Duration::from_millis(200);

/// Gives the thread to the next job, if it is free.
pub(super) fn start(shared: &Rc<Shared>) {
    while shared.pattern_jobs.get() < THREADS_MAX {
        let Some(job) = shared.node.borrow_mut().take_pattern_job() else { return };
        shared.pattern_jobs.set(shared.pattern_jobs.get() + 1);
        tokio::task::spawn_local(run(Rc::clone(shared), job));
    }
}

async fn run(shared: Rc<Shared>, mut job: PatternJob) {
    let _guard = PanicGuard(Rc::clone(&shared));
    let work = tokio::task::spawn_blocking(move || {
        let started = Instant::now();
        // The turn begins after compiling, so that a turn also advances on a slow machine.
        let mut began = None;
        job.run(&mut || began.get_or_insert_with(Instant::now).elapsed() < TURN);
        (job, started.elapsed())
    });
    match work.await {
        Ok((job, took)) => {
            let now = shared.clock.now();
            if let Some(client) = job.client() {
                let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
                shared.node.borrow_mut().note_request_time(now, client, took_us);
            }
            shared.node.borrow_mut().finish_pattern_job(now, job);
            let work = || "requests with regular expressions".to_owned();
            shared.long_steps.note(now.monotonic, shared.clock.monotonic(), work);
        }
        Err(error) => {
            // Otherwise a request or a group would wait for ever.
            tracing::error!("cannot evaluate a regular expression: {error}");
            shared.panicked.set(true);
        }
    }
    shared.pattern_jobs.set(shared.pattern_jobs.get() - 1);
    shared.work.notify_one();
}
