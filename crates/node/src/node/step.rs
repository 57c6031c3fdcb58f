//! One step of the node: completed rounds, deadlines, loading, the next round, compaction.

use milepost_engine::Space;
use milepost_model::{Budget, Instant, Now};

use super::opening::OpenedLogs;
use super::ownership::Ownership;
use super::release::Budgets;
use super::{Node, Phase};

/// The most journal rounds of one step, after which responses are sent.
const ROUNDS_PER_STEP_MAX: usize = 4;
/// For how long a step continues requests whose wait has ended, in microseconds. Clients wait for that, so it gets the most that a
/// [`Budget`] allows.
const WAITS_PER_STEP_US: u64 = 4_000;
/// How often the node checks whether a full disk has room again.
const FULL_DISK_POLL_MS: u64 = 500;
/// How often the node polls the storage when nothing happens.
const IDLE_POLL_MS: u64 = 10_000;
/// How often the node polls the storage during a stop.
const STOP_POLL_MS: u64 = 10;

impl Node {
    /// Does everything that can be done now. Returns whether another step would do more at once.
    ///
    /// Work that no client waits for shares one budget, and requests whose wait has ended share another. The next step continues what
    /// exceeds them. `clock` tells how long the work has taken. With a clock that stands still, steps depend only on their input.
    ///
    /// The node calls `done` after each part of the step, with the name of that part, so that the driver can find out what takes long.
    pub fn step(
        &mut self,
        now: Now,
        clock: &dyn Fn() -> Instant,
        done: &mut dyn FnMut(&'static str),
    ) -> bool {
        drop(self.take_disposal());
        let mut budgets = Budgets {
            upkeep: self.upkeep_budget(now, clock),
            waits: Budget::of_step(clock, WAITS_PER_STEP_US),
        };
        self.connections.get_mut().note_sent(|| now.monotonic);
        self.connections.get_mut().set_now(now.monotonic);
        self.audit.set_now(now);
        self.audit.log_due_sums();
        self.refill_budgets();
        if self.opening.is_some() {
            if let Err(error) = self.continue_opening(now, &mut budgets.upkeep) {
                tracing::error!("cannot lead the partitions of the journal: {error}");
            }
            done("loading the metadata");
        }
        self.refuse_due_logins(now.monotonic);
        self.complete(now, clock, &mut budgets, done);
        for _ in 0..ROUNDS_PER_STEP_MAX {
            if matches!(self.phase, Phase::Failed(_) | Phase::Stopped) {
                return false;
            }
            if !self.begin_round(now, clock, &mut budgets, done) {
                break;
            }
            // An engine that works inline is done already; the others call the waker later.
            self.complete(now, clock, &mut budgets, done);
            if budgets.upkeep.has_left_work() || budgets.waits.has_left_work() {
                // That work would fill further rounds, while the responses of this one wait.
                break;
            }
        }
        if self.ownership.as_ref().is_some_and(|owned| owned.history.is_due(now.monotonic)) {
            self.continue_history(now, clock);
            done("the history of positions");
        }
        self.continue_paused_fetches(now, done);
        self.continue_long_responses(now, clock, done);
        self.work_left_at = budgets.upkeep.work_left_at();
        self.log_room(now.monotonic);
        if self.has_metrics_to_collect() {
            self.continue_collecting(now, clock);
            done("collecting metrics");
        }
        let cleans_on = self.clean(now);
        done("compaction");
        self.continue_stop(now);
        done("stopping");
        let collects_on = self.has_metrics_to_collect();
        let Some(owned) = &mut self.ownership else {
            return self.opening.as_ref().is_some_and(OpenedLogs::can_continue);
        };
        let pause_ms = match owned.logs.space() {
            _ if self.phase == Phase::Stopping => STOP_POLL_MS,
            Space::Full => FULL_DISK_POLL_MS,
            Space::Ready => IDLE_POLL_MS,
        };
        owned.next_poll = now.monotonic.plus_ms(pause_ms);
        cleans_on
            || collects_on
            || budgets.waits.has_left_work()
            || owned.waits.fetches.has_woken()
            || owned.waits.fetches.has_paused()
            || !owned.waits.turns.is_empty()
            || owned.has_load_work()
            || owned.has_due_coordinators(now)
            || owned.has_open_batches()
            || owned.topic_logs.has_work()
            || owned.markers.has_due(now.monotonic)
            || owned.history.is_due(now.monotonic)
            || owned.logs.is_round_due(now)
            || owned.logs.is_due(now)
    }

    /// Gives the parts with a budget of their own a new one.
    fn refill_budgets(&mut self) {
        let held_bytes = self.ownership.as_mut().map_or(0, |owned| {
            owned.waits.checks.refill_budget();
            owned.coordinators.begin_step();
            owned.waits.fetches.budget.refill();
            owned.waits.checks.results_bytes() + owned.logs.unwritten_bytes()
        });
        self.connections.get_mut().begin_step(held_bytes);
    }

    /// The budget for upkeep. It grows with the time for which the work that exceeded the last one has waited.
    fn upkeep_budget<'a>(&self, now: Now, clock: &'a dyn Fn() -> Instant) -> Budget<'a> {
        let waited_us = self.work_left_at.map_or(0, |left_at| now.monotonic.us_since(left_at));
        // If rounds have an interval, any work that misses one waits for that long.
        let waited_us = waited_us.max(self.log_settings.round_interval_ms.saturating_mul(1_000));
        if self.ownership.as_ref().is_none_or(|owned| owned.has_awaited_upkeep(now)) {
            Budget::of_step(clock, waited_us)
        } else {
            Budget::of_background(clock, waited_us)
        }
    }

    /// Does what is due, and submits the next journal round. Returns whether there was one.
    fn begin_round(
        &mut self,
        now: Now,
        clock: &dyn Fn() -> Instant,
        budgets: &mut Budgets<'_>,
        done: &mut dyn FnMut(&'static str),
    ) -> bool {
        self.expire(now, budgets, done);
        self.update_topic_logs(now, &mut budgets.upkeep);
        done("creating and deleting logs");
        let Some(owned) = &mut self.ownership else {
            self.begin_waiting(now);
            return false;
        };
        owned.load_step(now, self.settings.offsets_load_buffer_bytes, &mut budgets.upkeep);
        done("loading coordinators");
        self.continue_woken(&mut budgets.waits);
        self.release_loaded(now, &mut budgets.waits);
        self.release_answers(now);
        done("answering requests");
        if let Some(owned) = &mut self.ownership {
            owned.flush_coordinators(now);
        }
        done("writing the records of coordinators");
        self.release_answers(now);
        done("answering requests");
        let Some(owned) = &mut self.ownership else { return false };
        let begun = clock();
        let has_begun = owned.logs.begin_round(now);
        if has_begun {
            owned.round_times.note_begun(&owned.logs, begun);
        }
        done("writing the journal");
        has_begun
    }

    /// When [`Node::step`] must be called next even if no request arrives.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let connections = self.connections.borrow().next_deadline();
        let owned = self.ownership.as_ref().and_then(Ownership::next_deadline);
        Instant::earliest(&[connections, owned, self.logins.next_deadline(), self.audit.next_deadline()])
    }
}
