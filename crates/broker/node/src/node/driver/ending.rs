//! How waits end early: at their deadlines, at a stop, and with the ownership.

use milepost_config::PlantedBug;
use milepost_model::{Budget, Instant, Now};

use super::admission::{begin_waiting, refuse_unproven};
use super::answers::release_answers;
use crate::cluster::membership::TakeoverCause;
use crate::node::state::{Ownership, Stopping};
use crate::node::{Node, Phase};
use crate::owner::partitions::LastKnown;
use crate::schedule::disk::{DurableWait, GivenUp, RefusalScope};
use crate::schedule::fetches::{FetchWaits, WaitPolicy};
use crate::schedule::parked::Wake;

/// How long a stop waits for its checkpoint. Without one the next start replays the journal.
const STOP_CHECKPOINT_MS: u64 = 30_000;

/// Ends the waits whose time is up, as far as the budget allows. The others stay due. Coordinators have
/// deadlines of their own.
pub(super) fn end_due_waits(node: &mut Node, now: Now, budget: &mut Budget<'_>) {
    let is_due = |node: &Node| next_timeout(node).is_some_and(|deadline| deadline <= now.monotonic);
    if is_due(node) {
        budget.begin_next_work();
    }
    while is_due(node) && budget.take() {
        if let Some(id) = node.parked.first_expired(now.monotonic) {
            node.wake(now, id, Wake::Ended(GivenUp::TimedOut));
        } else if let Some(wait) = node.disk_waits.take_expired(now.monotonic) {
            refuse_durable(node, now, wait, GivenUp::TimedOut);
        } else if let Some(fetch) = node.fetch_waits.take_expired(now.monotonic) {
            budget.spend(fetch.partition_entries());
            node.resume_fetch(fetch, WaitPolicy::ReadAvailable);
        }
    }
    if node.connections.get_mut().awaits_proofs() {
        budget.begin_next_work();
        while let Some(request) = node.connections.get_mut().proofs().take_expired(now.monotonic, budget) {
            refuse_unproven(node, now, &request);
        }
    }
}

/// When the time of the next request is up.
pub(super) fn next_timeout(node: &Node) -> Option<Instant> {
    Instant::earliest(&[
        node.parked.next_deadline(),
        node.disk_waits.next_deadline(),
        node.fetch_waits.next_deadline(),
    ])
}

fn refuse_durable(node: &mut Node, now: Now, mut wait: Box<dyn DurableWait<Node>>, why: GivenUp) {
    wait.refuse(RefusalScope::All, why);
    wait.finish(node, now);
}

/// Ends every wait: responds to all requests that have begun, and then begins those that waited for them.
/// Returns whether there were any of the latter. They may have written something, or wait themselves.
fn end_all(node: &mut Node, now: Now, why: GivenUp) -> bool {
    /// A request that is given up may wait for something else then, so each end starts the search again.
    fn end_each<T>(node: &mut Node, waits: Vec<T>, end: impl Fn(&mut Node, T)) -> bool {
        let is_some = !waits.is_empty();
        for wait in waits {
            end(node, wait);
        }
        is_some
    }
    loop {
        let parked = node.parked.ended_by(why);
        if end_each(node, parked, |node, id| node.wake(now, id, Wake::Ended(why))) {
            continue;
        }
        let disk = node.disk_waits.take_all();
        let groups = node.group_waits.take_all();
        let transactions = node.transaction_waits.take_all();
        let has_ended = end_each(node, disk, |node, wait| refuse_durable(node, now, wait, why))
            | end_each(node, groups, |node, (asker, results)| node.finish_group_wait(now, asker, results))
            | end_each(node, transactions, |node, (asker, results)| {
                node.finish_transaction_wait(now, asker, results);
            })
            | answer_fetches(node);
        if has_ended {
            continue;
        }
        // These come last, because each response above may lack its proof.
        let unproven = node.connections.get_mut().proofs().take_all();
        if !end_each(node, unproven, |node, request| refuse_unproven(node, now, &request)) {
            return begin_waiting(node, now);
        }
    }
}

/// Gives all fetches the records that there are. Returns whether there were any.
fn answer_fetches(node: &mut Node) -> bool {
    let is_some = !node.fetch_waits.is_empty();
    for wait in node.fetch_waits.take_all() {
        node.resume_fetch(wait, WaitPolicy::RespondNow);
    }
    is_some
}

/// Admits no request until the pause ends, or the next ownership begins.
pub(super) fn pause(node: &mut Node, now: Now) {
    node.membership.set_paused(true);
    if let Some(owned) = &mut node.ownership {
        owned.logs.hurry(now.monotonic);
    }
}

/// Ends the ownership, and admits nothing until the next one. All admitted requests get their responses, and
/// connections stay open for a successor.
pub(super) fn resign(node: &mut Node, now: Now, successor: Option<&str>) {
    pause(node, now);
    answer_fetches(node);
    audit_loss(node, successor, successor.map_or(TakeoverCause::Failure, |_| TakeoverCause::HandOver));
    drop_ownership(node, now);
    if successor.is_none() {
        node.connections.get_mut().close_all();
    }
}

/// Another server owns the journal now, without a hand-over.
pub(super) fn end_ownership(node: &mut Node, now: Now) {
    if !node.is_owner() {
        return;
    }
    tracing::warn!("another server has taken over the journal");
    drop_ownership(node, now);
    if node.placement.me().is_some() {
        audit_loss(node, None, TakeoverCause::Failure);
        // Clients may have logged in with passwords that the new owner had removed.
        node.connections.get_mut().close_all();
    }
}

fn audit_loss(node: &Node, successor: Option<&str>, cause: TakeoverCause) {
    if let Some(me) = node.placement.me() {
        node.audit.note_owner(&me.name, [Some(&me.name), successor], cause.name());
    }
}

/// Responds to every request that waits, because none of them may be acknowledged any more, and drops the
/// state of the owner.
fn drop_ownership(node: &mut Node, now: Now) {
    let Some(Ownership { logs, mut metadata, shards, history, .. }) = node.ownership.take() else { return };
    let earlier = std::mem::replace(&mut node.last_known, LastKnown::capture(&mut metadata, &logs));
    end_all(node, now, GivenUp::Fenced);
    assert!(node.fetch_waits.is_empty(), "a fetch would be lost");
    node.fetch_waits = FetchWaits::default();
    node.jobs.dispose((earlier, logs, metadata, shards, history.into_large_parts()));
    if node.settings().planted.is(PlantedBug::JobAfterTakeover) {
        node.jobs.confuse_earlier_jobs();
    }
}

/// Continues a stop. Each stage begins when the disk has finished the one before.
pub(super) fn continue_stop(node: &mut Node, now: Now) {
    if node.phase != Phase::Stopping {
        return;
    }
    let Some(owned) = &mut node.ownership else {
        // Without an ownership there is nothing to write.
        end_all(node, now, GivenUp::Stopped);
        node.phase = Phase::Stopped;
        return;
    };
    if owned.is_writing() || node.parked.has_writing_turn() {
        return;
    }
    match node.stopping {
        Stopping::Draining => {
            owned.shards.close(&mut owned.logs);
            release_answers(node, now);
            if end_all(node, now, GivenUp::Stopped) {
                // It may have written something, or wait itself.
                return;
            }
            if milepost_model::IS_DEVELOPMENT_BUILD {
                assert!(
                    !node.connections.get_mut().owes_any_answer(),
                    "a request has no response at the stop"
                );
            }
            if let Some(owned) = &mut node.ownership
                && owned.history.finish(&owned.logs, now.monotonic)
            {
                node.stopping = Stopping::Checkpointing(now.monotonic.plus_ms(STOP_CHECKPOINT_MS));
                owned.logs.begin_clean_stop(now);
            }
        }
        Stopping::Checkpointing(_) if owned.logs.is_cleanly_stopped() => node.phase = Phase::Stopped,
        // Nothing that still waits for room on a full disk was acknowledged.
        Stopping::Checkpointing(give_up_at) if owned.logs.has_work() || give_up_at <= now.monotonic => {
            tracing::warn!("stopped without a final checkpoint; the next start replays the journal");
            node.phase = Phase::Stopped;
        }
        Stopping::Checkpointing(_) => {}
    }
}
