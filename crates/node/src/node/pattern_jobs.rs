//! Regular expressions of clients that may be costly ([`NamePattern::is_cheap`]). The node never compiles them, and never compares a name
//! with them. Its driver does both on any thread, and no compiled expression outlives one turn of a job.
//!
//! Jobs come from requests, which wait here, and from the coordinators of groups. The two take turns. The node takes no further request
//! from the connection of one that waits, so the order stays.

use std::collections::VecDeque;
use std::sync::Arc;

use milepost_coordinator::{Coordinators, Refusal, ShardRuntime};
use milepost_groups::{GroupError, Groups, NamePattern, ScanJob};
use milepost_model::{Instant, Now, PartitionIndex};
use milepost_wire::RequestBody;

use super::Node;
use super::request::{ConnectionId, Context, HeldFrame, RequestKey};
use crate::access::GroupPermit;

/// The most requests that wait. Further ones are refused with a code on which clients try again.
const WAITING_MAX: usize = 64;
/// How long a request waits for the check of its pattern, in milliseconds. The driver does not read from a paused connection, so it would not
/// notice that the client has given up. A later heartbeat could then undo one that the client has sent over a new connection.
const CHECK_WAIT_MAX_MS: u64 = 5_000;

/// Whether each name matches, or that the pattern is invalid.
pub(crate) type Matches = Result<Vec<bool>, GroupError>;

/// Continues a request with the result of its job, or refuses it.
type Resume = Box<dyn FnOnce(&mut Node, Now, &RequestKey, Result<Matches, Refusal>)>;

/// Work with a regular expression; see [`Node::take_pattern_job`].
#[derive(Debug)]
pub struct PatternJob(Work);

#[derive(Debug)]
enum Work {
    Request(Comparison),
    Scan(PartitionIndex, ScanJob),
}

/// The job of a request.
#[derive(Debug)]
struct Comparison {
    client: ConnectionId,
    /// Shared with the request, and with no other.
    pattern: Arc<str>,
    names: Vec<Arc<str>>,
    /// For the first names.
    matches: Matches,
}

impl PatternJob {
    /// The connection that has asked for this work, for [`Node::note_request_time`]. The scan of a group has none.
    #[must_use]
    pub fn client(&self) -> Option<ConnectionId> {
        match &self.0 {
            Work::Request(comparison) => Some(comparison.client),
            Work::Scan(..) => None,
        }
    }

    /// Takes one turn: compiles the expression, and compares names with it. It asks `goes_on` after each name.
    pub fn run(&mut self, goes_on: &mut dyn FnMut() -> bool) {
        match &mut self.0 {
            Work::Request(comparison) => comparison.run(goes_on),
            Work::Scan(_, scan) => scan.run(goes_on),
        }
    }
}

impl Comparison {
    fn run(&mut self, goes_on: &mut dyn FnMut() -> bool) {
        let Ok(matches) = &mut self.matches else { return };
        let matcher = match NamePattern::compile(&self.pattern) {
            Ok(matcher) => matcher,
            Err(invalid) => {
                self.matches = Err(invalid);
                return;
            }
        };
        for name in &self.names[matches.len()..] {
            matches.push(matcher.matches(name));
            if !goes_on() {
                return;
            }
        }
    }
}

/// A request that waits for its job.
pub(super) struct PatternWait {
    key: RequestKey,
    pattern: Arc<str>,
    /// `None` while the driver has it.
    job: Option<Comparison>,
    /// It counts as an unsent answer.
    held_bytes: usize,
    /// A comparison of names has none: it changes nothing, and many names take long.
    deadline: Option<Instant>,
    resume: Resume,
}

impl PatternWait {
    /// Whether it only needs to know if this pattern is valid.
    fn only_checks(&self, pattern: &str) -> bool {
        self.job.as_ref().is_some_and(|job| job.names.is_empty()) && *self.pattern == *pattern
    }
}

/// The requests that wait, and whose job is next.
#[derive(Default)]
pub(super) struct PatternWaits {
    /// In the order of their turns.
    waiting: VecDeque<PatternWait>,
    is_scan_next: bool,
    /// Without this, every step would ask all shards.
    pub(super) may_have_scans: bool,
    /// The shard that is asked first.
    next_shard: i32,
}

impl PatternWaits {
    pub(super) fn take_all(&mut self) -> Vec<PatternWait> {
        self.waiting.drain(..).collect()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.waiting.iter().filter_map(|wait| wait.deadline).min()
    }

    pub(super) fn take_expired(&mut self, now: Instant) -> Option<PatternWait> {
        let index =
            self.waiting.iter().position(|wait| wait.deadline.is_some_and(|deadline| deadline <= now))?;
        self.waiting.remove(index)
    }

    /// A connection gets one place. It may have sent many listings before the first one paused it.
    fn has_room_for(&self, connection: ConnectionId) -> bool {
        self.waiting.len() < WAITING_MAX && self.waiting.iter().all(|wait| wait.key.connection != connection)
    }

    /// Drops the requests of a client that has disconnected. They have had no effect.
    pub(super) fn disconnect(&mut self, connection: ConnectionId) {
        self.waiting.retain(|wait| wait.key.connection != connection);
    }

    fn take_request(&mut self) -> Option<Work> {
        self.waiting.iter_mut().find_map(|wait| wait.job.take()).map(Work::Request)
    }

    fn take_scan(&mut self, shards: &mut Coordinators<Groups>) -> Option<Work> {
        if !self.may_have_scans {
            return None;
        }
        for shard in (self.next_shard..shards.partition_count()).chain(0..self.next_shard).map(PartitionIndex)
        {
            if let Some(job) = shards.change_soft_state(shard, Groups::take_scan_job).flatten() {
                self.next_shard = shard.0 + 1;
                return Some(Work::Scan(shard, job));
            }
        }
        self.may_have_scans = false;
        None
    }

    /// Takes a job back. Returns the requests that can continue, with their results.
    fn finish(&mut self, job: Comparison) -> Vec<(PatternWait, Matches)> {
        let index = self.waiting.iter().position(|wait| Arc::ptr_eq(&wait.pattern, &job.pattern));
        let Some(wait) = index.and_then(|index| self.waiting.remove(index)) else { return Vec::new() };
        if job.matches.as_ref().is_ok_and(|matches| matches.len() < job.names.len()) {
            self.waiting.push_back(PatternWait { job: Some(job), ..wait });
            return Vec::new();
        }
        // The members of a group often start together.
        let (same, others): (VecDeque<_>, _) =
            self.waiting.drain(..).partition(|other| other.only_checks(&job.pattern));
        self.waiting = others;
        let checked = job.matches.as_ref().map(|_| Vec::new()).map_err(|invalid| *invalid);
        let same = same.into_iter().map(|other| (other, checked.clone()));
        std::iter::once((wait, job.matches)).chain(same).collect()
    }
}

impl Node {
    /// Whether the coordinator of a group would check this expression. It does not if a member has it, or if it refuses all requests.
    pub(crate) fn is_new_regex(&self, group: &GroupPermit<'_>, regex: &str) -> bool {
        let index = usize::try_from(self.shard_of(group.id()).0).ok();
        let runtime = self.ownership.as_ref().and_then(|owned| owned.coordinators.shards().nth(index?));
        runtime.and_then(ShardRuntime::shard).is_some_and(|shard| !shard.has_regex(group.id(), regex))
    }

    /// Holds a request until another thread has found out whether a pattern is valid, and continues it with `resume`.
    pub(crate) fn check_pattern_later(
        &mut self,
        context: Context<'_>,
        pattern: &str,
        resume: impl FnOnce(&mut Self, Context<'_>, RequestBody<'_>, Result<Result<(), GroupError>, Refusal>)
        + 'static,
    ) {
        let frame = HeldFrame::new(context);
        self.match_later(context.now, context.key, pattern, Vec::new(), move |node, now, key, result| {
            let checked = result.map(|matches| matches.map(drop));
            let handled = frame.decode(now).map(|(context, body)| resume(node, context, body, checked));
            node.handled_later(key.connection, handled);
        });
    }

    /// Lets a request wait until another thread has compared names with a pattern, and continues it with `resume`.
    pub(crate) fn match_later(
        &mut self,
        now: Now,
        key: &RequestKey,
        pattern: &str,
        names: Vec<Arc<str>>,
        resume: impl FnOnce(&mut Self, Now, &RequestKey, Result<Matches, Refusal>) + 'static,
    ) {
        if self.has_ended(key.connection) {
            return;
        }
        let Some(waits) = self.ownership.as_mut().map(|owned| &mut owned.waits.patterns) else {
            return resume(self, now, key, Err(Refusal::NotCoordinator));
        };
        if !waits.has_room_for(key.connection) {
            return resume(self, now, key, Err(Refusal::Busy));
        }
        let held_bytes = names.iter().map(|name| size_of_val(name) + name.len()).sum();
        self.connections.get_mut().pause_request(key.connection, held_bytes);
        let pattern: Arc<str> = pattern.into();
        let deadline = names.is_empty().then(|| now.monotonic.plus_ms(CHECK_WAIT_MAX_MS));
        let client = key.connection;
        let job = Some(Comparison { client, pattern: Arc::clone(&pattern), names, matches: Ok(Vec::new()) });
        let (key, resume) = (key.clone(), Box::new(resume));
        waits.waiting.push_back(PatternWait { key, pattern, job, held_bytes, deadline, resume });
    }

    /// The job whose turn it is. The driver calls [`PatternJob::run`] once, on any thread, and then [`Node::finish_pattern_job`].
    #[must_use]
    pub fn take_pattern_job(&mut self) -> Option<PatternJob> {
        let owned = self.ownership.as_mut()?;
        let (waits, shards) = (&mut owned.waits.patterns, &mut owned.coordinators);
        let work = if waits.is_scan_next {
            waits.take_scan(shards).or_else(|| waits.take_request())
        } else {
            waits.take_request().or_else(|| waits.take_scan(shards))
        }?;
        waits.is_scan_next = matches!(work, Work::Request(_));
        Some(PatternJob(work))
    }

    /// Continues what waits for a job, if anything still does. An unfinished job waits behind the others.
    pub fn finish_pattern_job(&mut self, now: Now, PatternJob(work): PatternJob) {
        self.set_now(now);
        let Some(owned) = &mut self.ownership else { return };
        match work {
            Work::Request(job) => {
                for (wait, matches) in owned.waits.patterns.finish(job) {
                    self.end_pattern_wait(now, wait, Ok(matches));
                }
            }
            Work::Scan(shard, job) => {
                owned.coordinators.change_soft_state(shard, |groups| groups.finish_scan_job(job));
                owned.waits.patterns.may_have_scans = true;
            }
        }
    }

    pub(super) fn end_pattern_wait(&mut self, now: Now, wait: PatternWait, result: Result<Matches, Refusal>) {
        self.connections.get_mut().resume_request(wait.key.connection, wait.held_bytes);
        (wait.resume)(self, now, &wait.key, result);
    }
}
