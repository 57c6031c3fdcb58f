//! One step of the node: completed rounds, deadlines, loading, the next round, and a part of each kind of
//! long work.

use milepost_engine::Space;
use milepost_history::Tier;
use milepost_history_logs as history_logs;
use milepost_log::LogSet;
use milepost_model::{Budget, Instant, Now};

use super::admission::begin_waiting;
use super::answers::{release_answers, write_due_markers};
use super::ending::{continue_stop, end_due_waits, next_timeout};
use super::progress::{complete, continue_woken, update_topic_logs};
use super::start::{OWNERSHIP_CHECK_MS, continue_opening, store_settings};
use crate::metrics::collecting::{Collecting, Sources};
use crate::node::state::Ownership;
use crate::node::{Node, Phase};
use crate::owner::opening::OpenedLogs;
use crate::schedule::budgets::{
    Budgets, CLEAN_BYTES_PER_STEP, METRICS_ENTRIES_PER_STEP, METRICS_MS_PER_STEP, ROUNDS_PER_STEP_MAX,
};
use crate::schedule::fetches::{WaitPolicy, WakeReason};
use crate::schedule::parked::Wake;

/// How often the node checks whether a full disk has room again.
const FULL_DISK_POLL_MS: u64 = 500;

/// How often the node polls the storage when nothing happens.
const IDLE_POLL_MS: u64 = 10_000;

/// How often the node polls the storage during a stop.
const STOP_POLL_MS: u64 = 10;

type Clock<'a> = &'a dyn Fn() -> Instant;
type Done<'a> = &'a mut dyn FnMut(&'static str);

pub(super) fn step(node: &mut Node, now: Now, clock: Clock<'_>, done: Done<'_>) -> bool {
    let mut budgets = begin_step(node, now, clock);
    if node.opening.is_some() {
        if let Err(error) = continue_opening(node, now, &mut budgets.upkeep) {
            tracing::error!("cannot lead the partitions of the journal: {error}");
        }
        done("loading the metadata");
    }
    complete(node, now, clock, &mut budgets, done);
    for _ in 0..ROUNDS_PER_STEP_MAX {
        if matches!(node.phase, Phase::Failed(_) | Phase::Stopped) {
            return false;
        }
        if !begin_round(node, now, clock, &mut budgets, done) {
            break;
        }
        // An engine that works inline is done already; the others call the waker later.
        complete(node, now, clock, &mut budgets, done);
        if budgets.upkeep.has_left_work() || budgets.waits.has_left_work() {
            // That work would fill further rounds, while the responses of this one wait.
            break;
        }
    }
    continue_history(node, now, clock, done);
    continue_paused_fetches(node, now, done);
    give_turn(node, now, clock, done);
    node.work_left_at = budgets.upkeep.work_left_at();
    if node.is_owner() {
        node.memory_log.note(&node.memory(), now.monotonic);
    }
    if let Some(Ownership { tasks, logs, markers, .. }) = &mut node.ownership {
        tasks.update(logs, markers, now.monotonic);
    }
    continue_collecting(node, now, clock, done);
    let cleans_on = logs_to_clean(node).is_some_and(|logs| logs.clean_briefly(now, CLEAN_BYTES_PER_STEP));
    done("compaction");
    continue_stop(node, now);
    done("stopping");
    assert_invariants(node);
    plan_next_step(node, now) || cleans_on || budgets.waits.has_left_work()
}

/// Gives each kind of work a new budget.
fn begin_step<'a>(node: &mut Node, now: Now, clock: Clock<'a>) -> Budgets<'a> {
    node.connections.get_mut().note_sent(|| now.monotonic);
    node.set_now(now);
    node.audit.log_due_sums();
    *node.jobs.inline_ns() = node.settings().turns.inline_batches_ns;
    node.fetch_waits.budget_mut().refill();
    let held_bytes = node.logs().map_or(0, |logs| node.jobs.batches_bytes() + logs.unwritten_bytes());
    node.connections.get_mut().begin_step(held_bytes);
    let is_awaited = node.ownership.as_mut().is_none_or(|owned| {
        owned.shards.groups_mut().begin_step();
        owned.shards.has_load_work()
            || owned.topic_logs.awaited_count() > 0
            || owned.markers.has_due(now.monotonic)
            || owned.logs.is_behind_with_segments()
    });
    let waited_us = node.work_left_at.map_or(0, |left_at| now.monotonic.us_since(left_at));
    // If rounds have an interval, any work that misses one waits for that long.
    let interval_us = node.settings.start_log_settings().round_interval_ms.saturating_mul(1_000);
    Budgets::new(clock, waited_us.max(interval_us), is_awaited)
}

/// Does what is due, and submits the next journal round. Returns whether there was one.
fn begin_round(
    node: &mut Node,
    now: Now,
    clock: Clock<'_>,
    budgets: &mut Budgets<'_>,
    done: Done<'_>,
) -> bool {
    expire(node, now, budgets, done);
    update_topic_logs(node, now, &mut budgets.upkeep);
    done("creating and deleting logs");
    let Some(owned) = &mut node.ownership else {
        begin_waiting(node, now);
        return false;
    };
    owned.shards.load_step(
        &mut owned.logs,
        now,
        node.settings.present().offsets_load_buffer_bytes,
        &mut budgets.upkeep,
    );
    done("loading coordinators");
    continue_woken(node, &mut budgets.waits);
    release_loaded(node, now, &mut budgets.waits);
    release_answers(node, now);
    done("answering requests");
    if let Some(owned) = &mut node.ownership {
        owned.shards.flush(&mut owned.logs, now);
    }
    done("writing the records of coordinators");
    release_answers(node, now);
    done("answering requests");
    let Some(owned) = &mut node.ownership else { return false };
    let begun = clock();
    let has_begun = owned.logs.begin_round(now);
    if has_begun {
        owned.round_times.note_begun(&owned.logs, begun);
    }
    done("writing the journal");
    has_begun
}

/// Does what is due: ends the waits whose time is up, and lets the coordinators act.
fn expire(node: &mut Node, now: Now, Budgets { upkeep, waits }: &mut Budgets<'_>, done: Done<'_>) {
    end_due_waits(node, now, waits);
    done("answering requests");
    let room = node.memory().room();
    // A stop and a hand-over wait until nothing is written any more.
    let may_write = node.phase == Phase::Running && !node.membership.is_paused();
    let Some(owned) = &mut node.ownership else { return };
    if may_write && owned.has_unstored_settings {
        store_settings(&node.settings, owned, now);
    }
    let Ownership { logs, metadata, shards, next_check, .. } = owned;
    if may_write {
        metadata.store_time(logs, now);
    }
    shards.groups_mut().set_room(room);
    shards.expire_groups(logs, now, upkeep);
    done("deadlines of groups");
    shards.expire_transactions(logs, now, upkeep);
    done("deadlines of transactions");
    if *next_check <= now.monotonic {
        // If another server has taken over, the next poll of the logs reports it.
        *next_check = now.monotonic.plus_ms(OWNERSHIP_CHECK_MS);
        logs.confirm();
    }
    if node.placement.me().is_some() {
        if may_write {
            node.membership.keep_roster(&node.placement, metadata, logs, now);
        }
        node.membership.check_store(logs, now.monotonic);
        shards.set_store_down(!node.membership.is_store_reachable(Some(logs), now.monotonic), now.monotonic);
    }
    write_due_markers(node, now, upkeep);
    done("writing markers");
}

/// Begins the requests whose shards are loaded, as far as the budget allows.
fn release_loaded(node: &mut Node, now: Now, budget: &mut Budget<'_>) {
    let first = |node: &Node| {
        let shards = &node.ownership.as_ref()?.shards;
        node.parked.first_loaded(|shard| shards.is_loading(shard))
    };
    if node.parked.is_empty() || first(node).is_none() {
        return;
    }
    budget.begin_next_work();
    while let Some(id) = first(node)
        && budget.take()
    {
        node.wake(now, id, Wake::Ready);
    }
}

/// Takes a step of the history, and wakes the readers that waited for it.
fn continue_history(node: &mut Node, now: Now, clock: Clock<'_>, done: Done<'_>) {
    // Clients wait for a load, and the history would take half of its time.
    let is_loading = node.ownership.as_ref().is_some_and(|owned| owned.shards.has_load_work());
    // A hand-over waits until nothing is written any more. The next owner reads the rest.
    let is_paused = node.membership.is_paused() && node.phase == Phase::Running;
    let Some((history, logs, known)) = node.history().filter(|(history, ..)| history.is_due(now.monotonic))
    else {
        return;
    };
    if is_loading && !history.cannot_wait() {
        return;
    }
    if is_paused {
        return history.postpone(now.monotonic);
    }
    let before = history.readable();
    history.step(logs, known, now, clock);
    if history.readable() != before {
        node.fetch_waits.wake(&[history_logs::partition(Tier::Events)], WakeReason::Growth);
    }
    done("the history of positions");
}

/// Continues the fetches that have read a part, as far as the budget allows.
fn continue_paused_fetches(node: &mut Node, now: Now, done: Done<'_>) {
    if !node.fetch_waits.has_paused() {
        return;
    }
    node.fetch_waits.budget_mut().begin_paused();
    while let Some(wait) = node.fetch_waits.take_paused() {
        node.resume_fetch(wait, WaitPolicy::UntilDeadline);
    }
    // Requests may have waited for these responses.
    release_answers(node, now);
    done("reading for fetches");
}

/// Gives the next large request its turn.
fn give_turn(node: &mut Node, now: Now, clock: Clock<'_>, done: Done<'_>) {
    let Some((id, connection)) = node.parked.next_turn() else { return };
    let begun = clock();
    node.wake(now, id, Wake::Ready);
    release_answers(node, now);
    node.charges().charge_time(now, connection, clock().us_since(begun));
    done("a part of a large request");
}

fn continue_collecting(node: &mut Node, now: Now, clock: Clock<'_>, done: Done<'_>) {
    if !node.collecting.as_ref().is_some_and(Collecting::has_work) {
        return;
    }
    let mut budget = Budget::new(METRICS_ENTRIES_PER_STEP);
    let until = clock().plus_ms(METRICS_MS_PER_STEP);
    while let Some(collecting) = node.collecting.as_mut().filter(|collecting| collecting.has_work())
        && budget.take()
        && clock() < until
    {
        let Some(Ownership { logs, metadata, shards, history, .. }) = &mut node.ownership else {
            return collecting.end();
        };
        let shard_count = shards.groups().partition_count();
        let mut sources =
            Sources { image: metadata.image(), logs, history, placement: &node.placement, shard_count };
        if let Some((shard, request)) = collecting.advance(&mut sources, now, &mut budget) {
            node.ask_internally(now, shard, request, move |node, _, answer| {
                if let Some(collecting) = &mut node.collecting {
                    collecting.note_answer(answer, shard_count);
                }
            });
            release_answers(node, now);
        }
    }
    done("collecting metrics");
}

/// Clients wait for a load, but nobody waits for the cleaner.
fn logs_to_clean(node: &mut Node) -> Option<&mut LogSet> {
    node.ownership.as_mut().filter(|owned| !owned.shards.has_load_work()).map(|owned| &mut owned.logs)
}

pub(super) fn catch_up_cleaning(node: &mut Node, now: Now) -> bool {
    let is_running = node.phase == Phase::Running;
    let logs = logs_to_clean(node).filter(|logs| is_running && logs.is_cleaning_behind());
    logs.map(|logs| logs.clean_briefly(now, CLEAN_BYTES_PER_STEP)).is_some()
}

/// The other side of what parking and the end of an ownership assert.
fn assert_invariants(node: &Node) {
    let holders = node.parked.hold_count() + node.fetch_waits.hold_count();
    assert_eq!(node.connections.borrow().hold_count(), holders, "each hold belongs to a request that waits");
    assert!(
        node.is_owner()
            || (node.disk_waits.next_deadline().is_none()
                && node.fetch_waits.is_empty()
                && node.group_waits.is_empty()
                && node.transaction_waits.is_empty()
                && node.parked.next_turn().is_none()),
        "a request waits for an ownership that has ended"
    );
}

/// Sets the time of the next poll. Returns whether a step would do more at once.
fn plan_next_step(node: &mut Node, now: Now) -> bool {
    let collects_on = node.collecting.as_ref().is_some_and(Collecting::has_work);
    let Some(owned) = &mut node.ownership else {
        return collects_on || node.opening.as_ref().is_some_and(OpenedLogs::can_continue);
    };

    let pause_ms = if node.phase == Phase::Stopping {
        STOP_POLL_MS
    } else {
        match owned.logs.space() {
            Space::Full => FULL_DISK_POLL_MS,
            Space::Ready => IDLE_POLL_MS,
        }
    };
    owned.next_poll = now.monotonic.plus_ms(pause_ms);

    collects_on
        || node.fetch_waits.has_woken()
        || node.fetch_waits.has_paused()
        || node.parked.next_turn().is_some()
        || owned.shards.has_load_work()
        || owned.shards.is_due(now)
        || owned.shards.has_open_batches()
        || owned.topic_logs.has_work()
        || owned.markers.has_due(now.monotonic)
        || owned.history.is_due(now.monotonic)
        || owned.logs.is_round_due(now)
        || owned.logs.is_due(now)
}

pub(super) fn next_deadline(node: &Node) -> Option<Instant> {
    let owned = node.ownership.as_ref().and_then(|owned| {
        let Ownership { next_poll, logs, shards, markers, history, .. } = owned;
        Instant::earliest(&[
            Some(*next_poll),
            logs.next_deadline(),
            shards.next_deadline(),
            markers.next_deadline(),
            history.next_deadline(),
        ])
    });
    Instant::earliest(&[
        node.connections.borrow().next_deadline(),
        owned,
        next_timeout(node),
        node.audit.next_deadline(),
    ])
}
