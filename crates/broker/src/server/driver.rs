//! The driver: lets all ready connections pass their frames to the node, takes one step of the node, and sends the ready responses.

use std::rc::Rc;

use super::{ServeError, Shared, audit, checks, monitoring, takeover};
use crate::node::Phase;

/// How long a stop waits for clients to read their last responses, in milliseconds.
const STOP_FLUSH_MS: u64 = 2_000;

/// Runs until the node has stopped.
pub(super) async fn drive(shared: &Rc<Shared>) -> Result<(), ServeError> {
    let mut was_open = false;
    loop {
        // The scheduler runs the tasks of all ready connections. Their requests then share one write to the disk.
        tokio::task::yield_now().await;
        if shared.panicked.get() {
            return Err(ServeError::Panicked);
        }
        let more = step(shared);
        if let Some(clustered) = &shared.cluster {
            let mut node = shared.node.borrow_mut();
            clustered.exchange(&mut node);
            if let Some(why) = node.expulsion() {
                return Err(ServeError::Expelled(why.to_owned()));
            }
        }
        takeover::dispose(shared);
        checks::start(shared);
        monitoring::deliver(shared);
        audit::deliver(shared);
        let started = shared.clock.monotonic();
        send_ready(shared);
        shared.long_steps.note(started, shared.clock.monotonic(), || "sending responses".to_owned());
        shared.node.borrow_mut().note_sent(|| shared.clock.now());
        let is_open = shared.node.borrow().is_open();
        if !std::mem::replace(&mut was_open, is_open) && is_open {
            // Clients that connected before the first metadata was durable, or during a pause, are still waiting.
            shared.senders.borrow().values().for_each(|sender| sender.wake_reader());
        }
        let phase = shared.node.borrow().phase();
        match phase {
            Phase::Failed(reason) => {
                audit::finish(shared);
                return Err(ServeError::Poisoned(reason));
            }
            Phase::Stopped => {
                flush_all(shared).await;
                audit::finish(shared);
                return Ok(());
            }
            Phase::Running | Phase::Stopping => {}
        }
        if shared.node.borrow().needs_journal() {
            shared.journal_lost.notify_one();
        }
        if !more {
            wait(shared).await;
        }
    }
}

/// Takes one step of the node, and measures the time of each part.
fn step(shared: &Shared) -> bool {
    let now = shared.clock.now();
    let mut started = now.monotonic;
    shared.node.borrow_mut().step(now, &|| shared.clock.monotonic(), &mut |part| {
        let ended = shared.clock.monotonic();
        shared.long_steps.note(started, ended, || part.to_owned());
        started = ended;
    })
}

/// Waits until there is work, or a deadline of the node has passed.
async fn wait(shared: &Rc<Shared>) {
    let deadline = shared.node.borrow().next_deadline();
    match deadline {
        None => shared.work.notified().await,
        Some(at) => {
            tokio::select! {
                () = shared.work.notified() => {}
                () = tokio::time::sleep_until(shared.clock.tokio_instant(at)) => {}
            }
        }
    }
}

/// Sends the ready responses, with one write for each connection.
fn send_ready(shared: &Rc<Shared>) {
    let ready = shared.node.borrow_mut().take_with_output();
    if ready.is_empty() {
        return;
    }
    let senders = shared.senders.borrow();
    for id in ready {
        if let Some(sender) = senders.get(&id) {
            sender.send(&mut shared.node.borrow_mut());
        }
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
