//! The driver: lets all ready connections pass their frames to the node, takes one step of the node, and
//! sends the ready responses.

use std::pin::{Pin, pin};
use std::rc::Rc;

use milepost_node::Phase;
use tokio::time::Sleep;

use super::clock::processor_time;
use super::long_steps::StepParts;
use super::thread_load::ThreadLoad;
use super::{ServeError, Shared, audit, cleaning, jobs, monitoring};

/// How long a stop waits for clients to read their last responses, in milliseconds.
const STOP_FLUSH_MS: u64 = 2_000;
/// Requests of this size get a step of their own. They take a few hundred microseconds, about as long as a
/// quick sync.
const EARLY_STEP_BYTES: usize = 64 << 10;

/// Runs until the node has stopped.
///
/// The driver is a task like those of the connections, so it gets its turn after all that are ready. As the
/// main future, it would interrupt them after a fixed number.
pub(super) async fn run(shared: Rc<Shared>) -> Result<(), ServeError> {
    let driver = tokio::task::spawn_local(async move { drive(&shared).await });
    driver.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

async fn drive(shared: &Rc<Shared>) -> Result<(), ServeError> {
    let mut was_open = false;
    let mut timer = pin!(tokio::time::sleep(std::time::Duration::ZERO));
    let mut load = ThreadLoad::new(shared.clock.monotonic(), processor_time());
    loop {
        // The scheduler runs the tasks of all ready connections. Their requests then share one write to the
        // disk.
        tokio::task::yield_now().await;
        // This step does the work of all notifications so far. One that stayed would cause another step,
        // which finds nothing.
        pin!(shared.work.notified()).enable();
        let more = step(shared);
        if let Some(clustered) = &shared.cluster {
            let now = shared.clock.now();
            clustered.exchange(&mut shared.node.borrow_mut(), now);
            let expulsion = shared.node.borrow().cluster_status(now.monotonic).expulsion.map(str::to_owned);
            if let Some(why) = expulsion {
                send_rest(shared);
                audit::finish(shared, Some(&why));
                return Err(ServeError::Expelled(why));
            }
        }
        deliver(shared);
        if let Some(warning) = load.check(shared.clock.monotonic(), processor_time) {
            tracing::warn!("{warning}");
        }
        let is_open = shared.node.borrow().is_open();
        if !std::mem::replace(&mut was_open, is_open) && is_open {
            // Clients that connected before the first metadata was durable, or during a pause, are still
            // waiting.
            for sender in shared.senders.borrow().values() {
                sender.wake_reader();
            }
        }
        let phase = shared.node.borrow().phase();
        match phase {
            Phase::Failed(reason) => {
                send_rest(shared);
                audit::finish(shared, Some(&reason));
                return Err(ServeError::Poisoned(reason));
            }
            Phase::Stopped => {
                send_rest(shared);
                flush_all(shared).await;
                audit::finish(shared, None);
                return Ok(());
            }
            Phase::Running | Phase::Stopping => {}
        }
        if shared.node.borrow().needs_journal() {
            shared.journal_lost.notify_one();
        }
        if !more && shared.to_send.borrow().is_empty() {
            wait(shared, timer.as_mut()).await;
        }
    }
}

/// A connection has passed requests of this size to the node. If they are enough for a round, that begins now
/// and not after all ready connections had their turn. So the disk, the clients and the event loop work at
/// the same time.
pub(super) async fn note_admitted(shared: &Rc<Shared>, bytes: usize) {
    shared.work.notify_one();
    shared.admitted_bytes.set(shared.admitted_bytes.get() + bytes);
    // A store far away takes a fixed time and price for each round, so its rounds should be large.
    if shared.admitted_bytes.get() >= EARLY_STEP_BYTES && shared.cluster.is_none() {
        step(shared);
        deliver(shared);
        // The step has made room for more requests of this connection. Without a pause, it could keep the
        // thread for ever.
        tokio::task::yield_now().await;
    }
    if let steps @ 1.. = shared.cleaning.extra_steps(bytes) {
        cleaning::catch_up(shared, steps).await;
    }
}

/// Passes on the results of a step.
fn deliver(shared: &Rc<Shared>) {
    jobs::start(shared);
    monitoring::deliver(shared);
    audit::deliver(shared);
    let started = shared.clock.monotonic();
    send_ready(shared);
    shared.network.flush();
    shared.long_steps.note(started, shared.clock.monotonic(), || "sending responses".to_owned());
    shared.node.borrow_mut().note_sent(|| shared.clock.now());
}

/// Takes one step of the node, and measures the time of each part.
fn step(shared: &Shared) -> bool {
    shared.admitted_bytes.set(0);
    let now = shared.clock.now();
    let clock = || shared.clock.monotonic();
    let mut parts = StepParts::new(now.monotonic);
    let more = shared.node.borrow_mut().step(now, &clock, &mut |part| parts.note(part, clock()));
    shared.long_steps.note(now.monotonic, parts.ended(), || parts.to_string());
    more
}

/// Waits until there is work, or a deadline of the node has passed.
async fn wait(shared: &Rc<Shared>, mut timer: Pin<&mut Sleep>) {
    let deadline = shared.node.borrow().next_deadline();
    let Some(at) = deadline else { return shared.work.notified().await };
    // Setting a timer costs a system call, and nearly every request moves the deadline. A timer that fires
    // too early only costs a step.
    let at = shared.clock.tokio_instant(at);
    if timer.is_elapsed() || at < timer.deadline() {
        timer.as_mut().reset(at);
    }
    tokio::select! {
        biased;
        () = shared.work.notified() => {}
        () = timer => {}
    }
}

/// Sends the ready responses, with one write for each connection. If there are many, later steps send the
/// rest.
fn send_ready(shared: &Shared) {
    let mut node = shared.node.borrow_mut();
    let senders = shared.senders.borrow();
    let ready = node.take_with_output();
    shared
        .to_send
        .borrow_mut()
        .serve(ready, |id| senders.get(&id).map_or(0, |sender| sender.send(&mut node)));
}

/// Sends the responses that wait for a step, because none will follow.
fn send_rest(shared: &Shared) {
    while !shared.to_send.borrow().is_empty() {
        send_ready(shared);
    }
}

/// Waits until the clients have read their last responses, but not for ever.
async fn flush_all(shared: &Rc<Shared>) {
    let senders: Vec<_> = shared.senders.borrow().values().cloned().collect();
    let flushed = async {
        for sender in senders {
            sender.flushed().await;
        }
    };
    if tokio::time::timeout(std::time::Duration::from_millis(STOP_FLUSH_MS), flushed).await.is_err() {
        tracing::warn!("a client did not read its last responses within {STOP_FLUSH_MS} ms");
    }
}

#[cfg(test)]
pub(super) mod tests;
