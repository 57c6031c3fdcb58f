//! Opens the batches of a Produce before the append, so that no other request waits for large ones.
//!
//! When the turn of a Produce comes, the node opens small batches at once, as long as its budget for the current step lasts. For
//! the others it holds the request, and its driver runs the checks on any thread ([`Node::take_checks`], [`Node::finish_checks`]).
//! An append never opens a batch. The result of a check is valid for the rules that the check started with; if they change before
//! the append, the batch is checked again.
//!
//! The batches in which a ListOffsets searches by time (`time_searches`) share that budget and those threads.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use milepost_batch::BatchView;
use milepost_log::{BatchCheck, BatchRules, ReadError, Searched, TimeSearch};
use milepost_model::{Now, TopicPartition};
use milepost_wire::{ErrorCode, RequestBody, decode_request};

use super::Node;
use super::disk_waits::GivenUp;
use super::request::{ConnectionId, Context, Handled, HeldFrame};

/// The estimated time that the node itself spends on opening batches between two steps, for all requests together. A few compressed
/// kilobytes may contain many megabytes.
const STEP_BUDGET_NS: usize = 1_000_000;
/// The estimated time of one call of [`BatchChecks::run`], unless a single batch takes longer.
const RUN_BUDGET_NS: usize = 32_000_000;
/// The most memory that the results for one request hold, besides the batch that exceeds it. The request then continues with the
/// batches that are open, and the others are opened afterwards.
const HELD_BYTES_MAX: usize = 32 << 20;

/// The results of checks, by the position of the batch in the request.
pub(crate) type Checked = BTreeMap<usize, BatchCheck>;

/// The results of the work of other threads: checks for a Produce, searches for a ListOffsets.
#[derive(Debug, Default)]
pub(super) struct Done {
    checked: Checked,
    pub(super) searched: Vec<(TopicPartition, Result<Searched, ReadError>)>,
}

/// The checks of one Produce, or the searches of one ListOffsets, that take long. The request waits for them.
#[derive(Debug)]
pub struct BatchChecks {
    connection: ConnectionId,
    frame: Bytes,
    /// In the order of the request.
    pending: VecDeque<(usize, BatchRules)>,
    searches: Vec<(TopicPartition, TimeSearch)>,
    done: Done,
    results: ResultsMemory,
    is_large: bool,
}

/// One call of [`BatchChecks::run`].
struct Run {
    budget_ns: usize,
    /// The next batch takes longer than a whole run should.
    is_large: bool,
}

impl Run {
    /// Opens the next batch, in one of two ways. `None`: it is left to the next run.
    fn open<T>(
        &mut self,
        large: impl FnOnce() -> T,
        if_short: impl FnOnce(&mut usize) -> Option<T>,
    ) -> Option<T> {
        if std::mem::take(&mut self.is_large) {
            self.budget_ns = 0;
            return Some(large());
        }
        let is_first = self.budget_ns == RUN_BUDGET_NS;
        let result = if_short(&mut self.budget_ns);
        self.is_large = is_first && result.is_none();
        result
    }
}

/// The memory that the results of checks and the batches of searches hold: for one request, and in a total that all threads share.
#[derive(Debug)]
struct ResultsMemory {
    bytes: usize,
    total_bytes: Arc<AtomicUsize>,
}

impl ResultsMemory {
    fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.total_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for ResultsMemory {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The requests that wait for their checks, at most one for each connection.
pub(super) struct CheckWaits {
    held: BTreeMap<ConnectionId, HeldForChecks>,
    /// Checks that the driver has not taken yet.
    wanted: Vec<BatchChecks>,
    /// What is left of [`STEP_BUDGET_NS`].
    budget_ns: usize,
    results_bytes: Arc<AtomicUsize>,
}

/// Continues a request with the results, or refuses what is left of it.
type Resume = Box<dyn FnOnce(&mut Node, Context<'_>, RequestBody<'_>, Result<Done, ErrorCode>) -> Handled>;

/// A request that waits for its checks.
pub(super) struct HeldForChecks {
    frame: HeldFrame,
    resume: Resume,
    answer: Answer,
}

/// Whether a producer expects an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Expected,
    /// With `acks=0`. Such a producer may disconnect right after it has sent its records.
    None,
}

/// A batch that must be opened before the append.
pub(crate) struct ClosedBatch<'a> {
    /// The position of the batch in the request.
    pub(crate) position: usize,
    pub(crate) rules: BatchRules,
    pub(crate) batch: BatchView<'a>,
}

/// The checks that are done, and those that take long.
pub(crate) struct OpenedBatches {
    done: Checked,
    /// In the order of the request.
    pending: VecDeque<(usize, BatchRules)>,
}

impl OpenedBatches {
    /// The checks, if none takes long.
    ///
    /// # Errors
    /// Itself, for [`Node::open_large_batches`].
    pub(crate) fn complete(self) -> Result<Checked, Self> {
        if self.pending.is_empty() { Ok(self.done) } else { Err(self) }
    }
}

impl Default for CheckWaits {
    fn default() -> Self {
        Self {
            held: BTreeMap::new(),
            wanted: Vec::new(),
            budget_ns: STEP_BUDGET_NS,
            results_bytes: Arc::default(),
        }
    }
}

impl CheckWaits {
    /// The node begins a step: it may open small batches again.
    pub(super) fn refill_budget(&mut self) {
        self.budget_ns = STEP_BUDGET_NS;
    }

    /// Searches a batch if the budget of the step allows it.
    pub(super) fn search_if_short(&mut self, search: &TimeSearch) -> Option<Result<Searched, ReadError>> {
        search.run_if_short(&mut self.budget_ns)
    }

    /// The memory that the results of all checks hold.
    pub(super) fn results_bytes(&self) -> usize {
        self.results_bytes.load(Ordering::Relaxed)
    }

    /// The request that waits for the checks of this frame.
    fn take(&mut self, connection: ConnectionId, frame: &Bytes) -> Option<HeldForChecks> {
        let is_same = |held: &HeldForChecks| held.frame.frame().as_ptr() == frame.as_ptr();
        self.held.get(&connection).is_some_and(is_same).then(|| self.held.remove(&connection))?
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Takes all requests. Their checks are of no use any more.
    pub(super) fn take_all(&mut self) -> Vec<HeldForChecks> {
        self.wanted.clear();
        std::mem::take(&mut self.held).into_values().collect()
    }

    /// Drops the request of a client that has disconnected, unless the client expected no answer. Nothing was promised, and a
    /// producer that still wants the records written sends them again.
    pub(super) fn disconnect(&mut self, connection: ConnectionId) {
        if self.held.get(&connection).is_some_and(|held| held.answer == Answer::Expected) {
            self.held.remove(&connection);
            self.wanted.retain(|checks| checks.connection != connection);
        }
    }
}

impl BatchChecks {
    /// The connection whose request waits.
    #[must_use]
    pub fn connection(&self) -> ConnectionId {
        self.connection
    }

    /// Whether the next run opens a single batch that takes longer than a run should. Such runs should not delay the others.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.is_large
    }

    /// Runs some of the checks. Returns whether the request can continue; if not, another run is needed.
    pub fn run(&mut self) -> bool {
        let mut run = Run { budget_ns: RUN_BUDGET_NS, is_large: self.is_large };
        let can_continue =
            if self.searches.is_empty() { self.check(&mut run) } else { self.search(&mut run) };
        self.is_large = run.is_large;
        can_continue
    }

    fn search(&mut self, run: &mut Run) -> bool {
        while let Some((id, search)) = self.searches.last() {
            let Some(result) = run.open(|| search.run(), |ns| search.run_if_short(ns)) else { return false };
            self.done.searched.push((*id, result));
            self.searches.pop();
        }
        true
    }

    fn check(&mut self, run: &mut Run) -> bool {
        let frame = self.frame.clone();
        let Ok((_, RequestBody::Produce(request))) = decode_request(&frame) else { return true };
        let batches: Vec<_> = request.topic_data.iter().flat_map(|topic| &topic.partition_data).collect();
        while let Some((position, rules)) = self.pending.front().copied()
            && self.results.bytes <= HELD_BYTES_MAX
        {
            let Some(batch) = batches.get(position).and_then(|data| batch(data.records)) else { return true };
            let Some(check) = run.open(|| rules.check(&batch), |ns| rules.check_if_short(&batch, ns)) else {
                return false;
            };
            self.pending.pop_front();
            self.results.add(check.held_bytes());
            self.done.checked.insert(position, check);
        }
        true
    }
}

impl Node {
    /// Opens the batches that are small, as far as the budget allows.
    pub(crate) fn open_small_batches(&mut self, batches: Vec<ClosedBatch<'_>>) -> OpenedBatches {
        let mut opened = OpenedBatches { done: Checked::new(), pending: VecDeque::new() };
        // Without an ownership there is no log to check the batches for.
        let Some(owned) = &mut self.ownership else { return opened };
        for ClosedBatch { position, rules, batch } in batches {
            match rules.check_if_short(&batch, &mut owned.waits.checks.budget_ns) {
                Some(check) => _ = opened.done.insert(position, check),
                None => opened.pending.push_back((position, rules)),
            }
        }
        opened
    }

    /// Holds a Produce until other threads have opened its large batches, and continues it with `resume`.
    pub(crate) fn open_large_batches(
        &mut self,
        context: Context<'_>,
        answer: Answer,
        OpenedBatches { done, pending }: OpenedBatches,
        resume: impl FnOnce(&mut Self, Context<'_>, RequestBody<'_>, Result<Checked, ErrorCode>) -> Handled
        + 'static,
    ) {
        let resume: Resume =
            Box::new(|node, context, body, done| resume(node, context, body, done.map(|done| done.checked)));
        let checks = self.hold_for_checks(context, answer, resume);
        (checks.pending, checks.done.checked) = (pending, done);
    }

    /// Holds a ListOffsets until other threads have searched these batches, and continues it with `resume`.
    pub(super) fn hold_for_searches(
        &mut self,
        context: Context<'_>,
        searches: Vec<(TopicPartition, TimeSearch)>,
        resume: impl FnOnce(&mut Self, Context<'_>, RequestBody<'_>, Result<Done, ErrorCode>) -> Handled + 'static,
    ) {
        let checks = self.hold_for_checks(context, Answer::Expected, Box::new(resume));
        checks.results.add(searches.iter().map(|(_, search)| search.held_bytes()).sum());
        checks.searches = searches;
    }

    /// Holds a request. The caller adds its work to the result.
    fn hold_for_checks(&mut self, context: Context<'_>, answer: Answer, resume: Resume) -> &mut BatchChecks {
        let owned = self.ownership.as_mut().expect("only an owner has a log to open batches for");
        let waits = &mut owned.waits.checks;
        let connection = context.key.connection;
        let held = HeldForChecks { frame: HeldFrame::new(context), resume, answer };
        let checks = BatchChecks {
            connection,
            frame: held.frame.frame().clone(),
            pending: VecDeque::new(),
            searches: Vec::new(),
            done: Done::default(),
            results: ResultsMemory { bytes: 0, total_bytes: Arc::clone(&waits.results_bytes) },
            is_large: false,
        };
        self.connections.get_mut().hold(connection);
        waits.held.insert(connection, held);
        waits.wanted.push_mut(checks)
    }

    /// The checks that requests have begun to wait for since the last call. The driver calls [`BatchChecks::run`] on any thread until
    /// that returns `true`, and then [`Node::finish_checks`].
    #[must_use]
    pub fn take_checks(&mut self) -> Vec<BatchChecks> {
        self.ownership
            .as_mut()
            .map(|owned| std::mem::take(&mut owned.waits.checks.wanted))
            .unwrap_or_default()
    }

    /// Whether a request of this connection still waits for its checks. If not, the driver can drop them.
    #[must_use]
    pub fn awaits_checks(&self, connection: ConnectionId) -> bool {
        self.ownership.as_ref().is_some_and(|owned| owned.waits.checks.held.contains_key(&connection))
    }

    /// Continues the request that waits for these checks.
    pub fn finish_checks(&mut self, now: Now, checks: BatchChecks) {
        // If there is no such request, the node has given it up or its client has disconnected.
        let waits = self.ownership.as_mut().map(|owned| &mut owned.waits.checks);
        let Some(held) = waits.and_then(|waits| waits.take(checks.connection, &checks.frame)) else { return };
        self.resume_checked(now, held, Ok(checks.done));
    }

    fn resume_checked(&mut self, now: Now, held: HeldForChecks, done: Result<Done, ErrorCode>) {
        let HeldForChecks { frame, resume, .. } = held;
        let connection = frame.key.connection;
        self.connections.get_mut().resume(connection);
        let decoded = frame.decode(now);
        let handled = decoded.and_then(|(context, body)| resume(self, context, body, done));
        self.handled_later(connection, handled);
    }

    /// Closes the connection whose checks ended in a panic.
    pub fn fail_checks(&mut self, connection: ConnectionId) {
        if let Some(owned) = &mut self.ownership {
            owned.waits.checks.held.remove(&connection);
        }
        self.connections.get_mut().close(connection);
    }

    /// Runs all checks and all other jobs in this thread, for a driver that has no others. Returns whether there were any.
    pub fn run_checks(&mut self, now: Now) -> bool {
        let mut any = false;
        for mut checks in self.take_checks() {
            any = true;
            while !checks.run() {}
            self.finish_checks(now, checks);
        }
        while let Some(mut job) = self.take_cleaning_job() {
            any = true;
            job.run();
            self.finish_cleaning_job(job);
        }
        while let Some(job) = self.take_load_job() {
            any = true;
            self.finish_load_job(job.run());
        }
        while let Some(mut job) = self.take_pattern_job() {
            any = true;
            job.run(&mut || true);
            self.finish_pattern_job(now, job);
        }
        any
    }

    /// Refuses the batches that are not written or searched.
    pub(super) fn give_up_checks(&mut self, now: Now, held: HeldForChecks, why: GivenUp) {
        let code = if why == GivenUp::Fenced {
            ErrorCode::NotLeaderOrFollower
        } else {
            ErrorCode::KafkaStorageError
        };
        self.resume_checked(now, held, Err(code));
    }
}

fn batch(records: Option<&[u8]>) -> Option<BatchView<'_>> {
    BatchView::parse(records?).ok().map(|(batch, _)| batch)
}
