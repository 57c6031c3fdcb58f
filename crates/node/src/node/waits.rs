//! The register of every request that waits for something.
//!
//! Each kind of wait has a structure of its own, because each is woken by something else. This file is the only one that lists
//! them, and it takes each structure apart without a wildcard: a new kind of wait does not compile before it has a deadline, or a
//! reason to have none, and an end at a stop, at the deletion of a topic and at a lost ownership.
//!
//! Most waits are part of an ownership ([`Waits`]). These live as long as their connections: responses without a proof of ownership
//! (`proofs`), logins whose answers are held back (`logins`) or whose tokens are being checked (`token_checks`), and requests that have
//! not begun, because those before them have no responses (`order`). [`Node::end_all`] ends all of them.

use std::rc::Rc;

use milepost_coordinator::Refusal;
use milepost_groups::Reply as GroupsReply;
use milepost_model::{Budget, Instant, Now, TopicPartition};
use milepost_transactions::Reply as TransactionsReply;

use super::Node;
use super::batch_checks::{CheckWaits, HeldForChecks};
use super::coordinator_waits::CoordinatorWaits;
use super::disk_waits::{DurableWait, GivenUp, RefusalScope};
use super::durable_waits::DurableWaits;
use super::fetch_waits::{FetchWait, FetchWaits, WaitPolicy, WakeReason};
use super::group_waits::{GroupResults, GroupWait};
use super::load_waits::LoadWaits;
use super::logins::FailedLogin;
use super::long_responses::{Turn, Turns};
use super::pattern_jobs::{PatternWait, PatternWaits};
use super::request::{HeldFrame, RequestKey};
use super::transactions::{TransactionResults, TransactionWait};
use super::verification::{HeldRequest, HeldRequests};

/// All requests that wait.
#[derive(Default)]
pub(super) struct Waits {
    /// Requests right after a takeover, until their shards are loaded.
    pub(super) loads: LoadWaits,
    /// Requests of a transaction, until the producer's last transaction is complete.
    pub(super) held: HeldRequests,
    /// Produce and ListOffsets requests whose batches are being opened.
    pub(super) checks: CheckWaits,
    /// Requests with a costly regular expression.
    pub(super) patterns: PatternWaits,
    /// Requests whose response is sent when something is durable, and producers that wait for a producer id.
    pub(super) disk: DurableWaits<Box<dyn DurableWait>>,
    /// Requests to coordinators of groups.
    pub(super) groups: CoordinatorWaits<GroupWait, GroupsReply>,
    /// Requests to coordinators of transactions, also those of the node itself.
    pub(super) transactions: CoordinatorWaits<TransactionWait, TransactionsReply>,
    /// Fetches that wait for more records.
    pub(super) fetches: FetchWaits,
    /// Large requests, between two of their parts.
    pub(super) turns: Turns,
}

/// A request that must get a response although its wait has not ended.
pub(super) enum Unanswered {
    Load(HeldFrame),
    Held(Rc<HeldRequest>),
    Checks(HeldForChecks),
    Pattern(PatternWait),
    Disk(Box<dyn DurableWait>),
    Group(GroupWait, GroupResults),
    Transaction(TransactionWait, TransactionResults),
    Fetch(FetchWait),
    Turn(Turn),
    /// Its response has no proof of ownership.
    Unproven(HeldFrame),
    FailedLogin(FailedLogin),
    /// Its token is not checked.
    UncheckedLogin(RequestKey),
}

/// Why nobody may wait any longer.
pub(super) enum End<'a> {
    /// The node stops.
    Stop,
    /// Another server owns the journal. These are the waits of the ownership that has ended.
    Fenced(&'a mut Waits),
}

impl Waits {
    /// Takes all requests of the first kind that has any. A request that is given up may wait for something else then, so call this
    /// until it returns none.
    pub(super) fn take_next(&mut self) -> Vec<Unanswered> {
        let Self { loads, held, checks, patterns, disk, groups, transactions, fetches, turns } = self;
        let mut taken: Vec<Unanswered> = held.take_all().into_iter().map(Unanswered::Held).collect();
        if taken.is_empty() {
            taken.extend(loads.take_all().into_iter().map(Unanswered::Load));
        }
        if taken.is_empty() {
            taken.extend(checks.take_all().into_iter().map(Unanswered::Checks));
        }
        if taken.is_empty() {
            taken.extend(patterns.take_all().into_iter().map(Unanswered::Pattern));
        }
        if taken.is_empty() {
            taken.extend(disk.take_all().into_iter().map(Unanswered::Disk));
        }
        if taken.is_empty() {
            taken.extend(
                groups.take_all().into_iter().map(|(wait, answers)| Unanswered::Group(wait, answers)),
            );
        }
        if taken.is_empty() {
            let all = transactions.take_all().into_iter();
            taken.extend(all.map(|(wait, answers)| Unanswered::Transaction(wait, answers)));
        }
        if taken.is_empty() {
            taken.extend(fetches.take_all().into_iter().map(Unanswered::Fetch));
        }
        if taken.is_empty() {
            taken.extend(turns.drain(..).map(Unanswered::Turn));
        }
        taken
    }

    /// Takes a request whose time is up, if the budget allows another.
    fn take_due(&mut self, now: Instant, budget: &mut Budget<'_>) -> Option<Unanswered> {
        if !(self.is_due(now) && budget.take()) {
            return None;
        }
        // Another thread always finishes checks, coordinators have deadlines of their own, and each step gives a turn.
        let Self { loads, held, checks: _, patterns, disk, groups: _, transactions: _, fetches, turns: _ } =
            self;
        loads
            .take_released()
            .map(Unanswered::Load)
            .or_else(|| held.take_expired(now).map(Unanswered::Held))
            .or_else(|| patterns.take_expired(now).map(Unanswered::Pattern))
            .or_else(|| disk.take_expired(now).map(Unanswered::Disk))
            .or_else(|| {
                let fetch = fetches.take_expired(now)?;
                budget.spend(fetch.partition_entries());
                Some(Unanswered::Fetch(fetch))
            })
    }

    fn is_due(&self, now: Instant) -> bool {
        self.next_deadline().is_some_and(|deadline| deadline <= now)
    }

    /// Whether requests wait only for other clients, once all records are durable.
    pub(super) fn are_settled(&self) -> bool {
        // A request that waits for its pattern has had no effect, and must not delay a hand-over.
        let Self { loads, held, checks, patterns: _, disk, groups: _, transactions: _, fetches: _, turns: _ } =
            self;
        loads.next_deadline().is_none()
            && !self.has_writing_turn()
            && held.next_deadline().is_none()
            && checks.is_empty()
            && disk.next_deadline().is_none()
    }

    /// Whether a request will write more records in a later step.
    pub(super) fn has_writing_turn(&self) -> bool {
        self.turns.iter().any(Turn::writes)
    }

    /// When the time of the next request is up.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let Self { loads, held, checks: _, patterns, disk, groups: _, transactions: _, fetches, turns: _ } =
            self;
        [
            loads.next_deadline(),
            held.next_deadline(),
            patterns.next_deadline(),
            disk.next_deadline(),
            fetches.next_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// A partition is deleted. Wakes its fetches, and returns the other requests that waited for it and now wait for nothing else.
    pub(super) fn forget_partition(&mut self, partition: TopicPartition) -> Vec<Box<dyn DurableWait>> {
        // The others are refused when they continue and do not find the partition.
        let Self {
            loads: _,
            held: _,
            checks: _,
            patterns: _,
            disk,
            groups: _,
            transactions: _,
            fetches,
            turns: _,
        } = self;
        let refuse =
            |wait: &mut Box<dyn DurableWait>| wait.refuse(RefusalScope::In(partition), GivenUp::TopicDeleted);
        fetches.wake(&[partition], WakeReason::Deletion);
        disk.forget_partition(partition, refuse)
    }
}

impl Node {
    /// Ends the waits whose time is up, as far as the budget allows. The others stay due.
    pub(super) fn end_due_waits(&mut self, now: Now, budget: &mut Budget<'_>) {
        let Some(owned) = &mut self.ownership else { return };
        owned.waits.loads.end_if_due(now.monotonic);
        if !owned.waits.is_due(now.monotonic) {
            return;
        }
        budget.begin_next_work();
        while let Some(due) =
            self.ownership.as_mut().and_then(|owned| owned.waits.take_due(now.monotonic, budget))
        {
            self.give_up(now, due, GivenUp::TimedOut);
        }
    }

    /// Ends every wait: responds to all requests that have begun, and then begins those that waited for them. Returns whether there were
    /// any. They may have written something, or wait themselves.
    pub(super) fn end_all(&mut self, now: Now, mut end: End<'_>) -> bool {
        let why = match end {
            End::Stop => GivenUp::Stopped,
            End::Fenced(_) => GivenUp::Fenced,
        };
        loop {
            let unanswered = self.take_next_waiting(&mut end);
            if unanswered.is_empty() {
                return self.begin_waiting(now);
            }
            unanswered.into_iter().for_each(|one| self.give_up(now, one, why));
        }
    }

    /// Takes all requests of the next kind that has any, in whatever part of the node they wait.
    fn take_next_waiting(&mut self, end: &mut End<'_>) -> Vec<Unanswered> {
        let Self {
            connections,
            ownership,
            logins,
            settings: _,
            placement: _,
            authorizer: _,
            random: _,
            log_settings: _,
            waker: _,
            quotas: _,
            opening: _,
            last_known: _,
            // It waits for a coordinator, like a client.
            collecting: _,
            phase: _,
            stopping: _,
            work_left_at: _,
            disposal: _,
            start_values: _,
            audit: _,
            membership: _,
            room_log: _,
        } = self;
        let mut taken = match end {
            End::Stop => ownership.as_mut().map(|owned| owned.waits.take_next()).unwrap_or_default(),
            End::Fenced(waits) => waits.take_next(),
        };
        if taken.is_empty() {
            taken.extend(connections.get_mut().take_unproven().into_iter().map(Unanswered::Unproven));
        }
        // A login has nothing to do with the journal.
        if taken.is_empty() && matches!(end, End::Stop) {
            let (failed, unchecked) = logins.take_all();
            taken.extend(failed.into_iter().map(Unanswered::FailedLogin));
            taken.extend(unchecked.into_iter().map(Unanswered::UncheckedLogin));
        }
        taken
    }

    /// Responds to a request that waits no longer.
    pub(super) fn give_up(&mut self, now: Now, unanswered: Unanswered, why: GivenUp) {
        match unanswered {
            Unanswered::Load(request) => self.end_load_wait(now, &request),
            Unanswered::Held(held) => self.give_up_held(now, &held),
            Unanswered::Checks(held) => self.give_up_checks(now, held, why),
            Unanswered::Pattern(wait) => {
                let refusal = if why == GivenUp::TimedOut { Refusal::Busy } else { Refusal::NotCoordinator };
                self.end_pattern_wait(now, wait, Err(refusal));
            }
            Unanswered::Disk(mut wait) => {
                wait.refuse(RefusalScope::All, why);
                wait.finish(self, now);
            }
            Unanswered::Group(wait, results) => self.finish_group_wait(now, wait, results),
            Unanswered::Transaction(wait, results) => self.finish_transaction_wait(now, wait, results),
            // It gets the records that there are.
            Unanswered::Fetch(wait) => {
                let is_due = matches!(why, GivenUp::TimedOut);
                wait.read_again(
                    self,
                    if is_due { WaitPolicy::ReadAvailable } else { WaitPolicy::RespondNow },
                );
            }
            Unanswered::Turn(turn) => turn.take(self, now),
            Unanswered::Unproven(request) => self.refuse_unproven(now, &request),
            Unanswered::FailedLogin(login) => self.refuse_login(login),
            // The client tries again when the connection ends. It would not after an error.
            Unanswered::UncheckedLogin(key) => {
                self.respond_nothing(&key);
                self.connections.get_mut().close(key.connection);
            }
        }
    }
}
