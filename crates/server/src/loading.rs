//! Runs the jobs of coordinators that are being loaded on other threads.

use std::rc::Rc;

use milepost_coordinator::LoadJob;

use super::{PanicGuard, Shared};

/// The coordinators of groups and those of transactions each have one job at a time.
pub(super) const THREADS_MAX: usize = 2;

/// Gives threads to the jobs that loads wait for.
pub(super) fn start(shared: &Rc<Shared>) {
    while let Some(job) = shared.node.borrow_mut().take_load_job() {
        tokio::task::spawn_local(run(Rc::clone(shared), job));
    }
}

async fn run(shared: Rc<Shared>, job: LoadJob) {
    let _guard = PanicGuard(Rc::clone(&shared));
    match tokio::task::spawn_blocking(move || job.run()).await {
        Ok(result) => shared.node.borrow_mut().finish_load_job(result),
        Err(error) => {
            // Otherwise the loads would wait for ever.
            tracing::error!("cannot decompress a batch of a coordinator: {error}");
            shared.panicked.set(true);
        }
    }
    shared.work.notify_one();
}
