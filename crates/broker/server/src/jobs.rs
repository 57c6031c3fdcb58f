//! Runs the jobs of the node on other threads. The node limits how many of each queue there are.

use std::rc::Rc;

use milepost_model::Instant;
use milepost_node::{Job, JobQueue, Worker};

use super::{Shared, SystemClock};

/// The threads that jobs take, besides those of handshakes. Each ends when it has been idle for ten seconds.
pub(super) fn threads_max() -> usize {
    JobQueue::ALL.into_iter().filter_map(JobQueue::jobs_max).sum()
}

impl Worker for SystemClock {
    fn now(&self) -> Instant {
        self.monotonic()
    }
}

/// Gives threads to the jobs that the node has.
pub(super) fn start(shared: &Rc<Shared>) {
    while let Some(job) = shared.node.borrow_mut().take_job() {
        tokio::task::spawn_local(run(Rc::clone(shared), job));
    }
}

async fn run(shared: Rc<Shared>, mut job: Job) {
    let clock = shared.clock;
    let job = match job.token_listener() {
        Some(listener) => {
            let keys = shared.token_keys[listener.0].as_ref().expect("only such listeners accept tokens");
            keys.check(&shared.handshakes, clock, job).await
        }
        None => {
            let ran = tokio::task::spawn_blocking(move || {
                job.run(&clock);
                job
            });
            ran.await.ok()
        }
    };
    // A panic ends the process, so the runtime is being shut down.
    let Some(job) = job else { return };
    let now = clock.now();
    let queue = job.queue();
    let client = job.client();
    shared.node.borrow_mut().finish_job(now, job);
    shared.long_steps.note(now.monotonic, clock.monotonic(), || name(queue).to_owned());
    if let Some(sender) = client.and_then(|client| shared.senders.borrow().get(&client).cloned()) {
        sender.note_login(&shared.node.borrow());
        // The requests behind it on its connection need not wait for the next step.
        sender.wake_reader();
    }
    start(&shared);
    shared.work.notify_one();
}

/// The work that follows a job, for the report of a long step.
const fn name(queue: JobQueue) -> &'static str {
    match queue {
        JobQueue::Batches | JobQueue::LargeBatches | JobQueue::AbandonedBatches => {
            "requests with large batches"
        }
        JobQueue::Patterns => "requests with regular expressions",
        JobQueue::Tokens => "logins with tokens",
        JobQueue::Cleaning => "compaction",
        JobQueue::Loads | JobQueue::Disposal => "loading coordinators",
    }
}
