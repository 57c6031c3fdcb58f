//! Sends commits, one at a time, so that an older one cannot follow a newer one. Each is a blocking call, because rdkafka does
//! not report the result of an asynchronous commit.
//!
//! Before each commit it checks that the group still has offsets. Kafka deletes them with their topic, and that is the only
//! sign of a topic that was created again: rdkafka reveals no topic id.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::consumer::{CommitMode, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::{ClientContext, Offset};

use super::call::Call;
use super::context::Client;
use super::dispatch::{Entry, Lease};
use super::error::{Error, is_fatal};
use super::lists::entries;
use super::lookup;
use super::problem_log::Subject;
use super::settings::{Home, Settings};
use super::shared::Shared;

/// How long nothing is committed after the group has refused the member. The client reports the loss of the partitions in that
/// time, unless the refusal was a passing one.
const FENCED_PAUSE: Duration = Duration::from_secs(5);
/// The longest pause after failed commits, unless the interval is longer.
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// The pause after a failed commit for which a hand-over waits.
const HURRIED_BACKOFF: Duration = Duration::from_millis(200);
/// A consumer with nothing to commit may wait in vain in a topic that was created again.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

struct Answer {
    entries: Vec<Entry>,
    /// The client reports an error even if only one of the partitions has it.
    result: KafkaResult<()>,
    begun: Instant,
}

pub(super) struct Committer<C: ClientContext> {
    client: Arc<Client<C>>,
    shared: Arc<Shared>,
    interval: Duration,
    home: Home,
    check: Option<Call<KafkaResult<Vec<Lease>>>>,
    checked: Instant,
    in_flight: Option<Call<Answer>>,
    due: Instant,
    failures_in_a_row: u32,
    /// Why and when the last commit failed, if it did.
    failure: Option<(KafkaError, Instant)>,
    fenced_at: Option<Instant>,
    /// Since when the client waits for a hand-over. Its generation cannot change in that time.
    pub(super) revoking_since: Option<Instant>,
    /// Whether a commit has failed in a way that no retry repairs.
    pub(super) is_broken: bool,
}

impl<C: ClientContext + 'static> Committer<C> {
    pub(super) fn new(client: Arc<Client<C>>, shared: Arc<Shared>, settings: &Settings) -> Self {
        Self {
            client,
            shared,
            interval: settings.options.commit_interval,
            home: settings.home,
            check: None,
            checked: Instant::now(),
            in_flight: None,
            due: Instant::now(),
            failures_in_a_row: 0,
            failure: None,
            fenced_at: None,
            revoking_since: None,
            is_broken: false,
        }
    }

    /// Whether the member must assume that its partitions have another owner.
    pub(super) fn is_fenced(&self) -> bool {
        self.client.assignment_lost() || self.fenced_at.is_some_and(|at| at.elapsed() < FENCED_PAUSE)
    }

    /// The group knows the member again.
    pub(super) fn on_assignment(&mut self) {
        self.fenced_at = None;
    }

    /// Why something is not committed.
    pub(super) fn failure(&self) -> KafkaError {
        self.failure.clone().map_or(KafkaError::ConsumerCommit(Code::OperationTimedOut), |(error, _)| error)
    }

    /// Makes the next commit due, for a hand-over.
    pub(super) fn hurry(&mut self) {
        if self.is_idle() {
            self.due = self.failure.as_ref().map_or_else(Instant::now, |(_, at)| *at + HURRIED_BACKOFF);
        }
    }

    fn is_idle(&self) -> bool {
        self.check.is_none() && self.in_flight.is_none()
    }

    /// Begins the next commit, or the check before it, if it is due.
    pub(super) fn send(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        if !self.is_idle() || now < self.due || self.is_broken || self.is_fenced() {
            return Ok(());
        }
        self.due = now + self.interval;
        let positions = entries(&self.client.position()?);
        let (is_committed, leases) = self.shared.with(|dispatch| {
            dispatch.catch_up(&positions, now);
            (dispatch.uncommitted().is_empty(), dispatch.with_offset())
        });
        if is_committed && now < self.checked + IDLE_CHECK_INTERVAL {
            return Ok(());
        }
        self.checked = now;
        if leases.is_empty() || self.home != Home::Group {
            return self.commit();
        }
        let client = Arc::clone(&self.client);
        self.check = Some(Call::start("consumer-lookup", move || lookup::without_offset(&client, leases))?);
        Ok(())
    }

    fn collect_check(&mut self) -> Result<(), Error> {
        match Call::take(&mut self.check)? {
            None => return Ok(()),
            Some(Ok(leases)) => self.shared.with(|dispatch| {
                leases.iter().for_each(|lease| dispatch.offset_deleted(lease, Instant::now()));
            }),
            Some(Err(error)) => {
                self.shared.warn(
                    Subject::Group,
                    format!("the consumer commits without a check of the group's offsets: {error}"),
                );
            }
        }
        if self.is_fenced() { Ok(()) } else { self.commit() }
    }

    fn commit(&mut self) -> Result<(), Error> {
        let begun = Instant::now();
        let mut list = self.client.position()?;
        let positions = entries(&list);
        let entries = self.shared.with(|dispatch| {
            let entries = dispatch.uncommitted();
            dispatch.totals.counts.commits_begun += u64::from(!entries.is_empty());
            entries
        });
        if entries.is_empty() {
            return Ok(());
        }

        // rdkafka can neither read nor set a leader epoch, but an element of `position` has the right one for its offset.
        // The client leaves out the elements without an offset.
        list.set_all_offsets(Offset::Invalid)?;
        for entry in &entries {
            let partition = &entry.lease.partition;
            let mut element = match list.find_partition(partition.topic(), partition.index()) {
                Some(element) if positions.contains(&(partition.clone(), Some(entry.offset))) => element,
                _ => list.add_partition(partition.topic(), partition.index()),
            };
            element.set_offset(Offset::Offset(entry.offset))?;
            if !entry.metadata.is_empty() {
                element.set_metadata(&entry.metadata);
            }
        }
        let client = Arc::clone(&self.client);
        self.in_flight = Some(Call::start("consumer-commit", move || {
            // The client does not check this for a commit of explicit offsets.
            let result = match client.assignment_lost() {
                true => Err(KafkaError::ConsumerCommit(Code::AssignmentLost)),
                false => client.commit(&list, CommitMode::Sync),
            };
            Answer { entries, result, begun }
        })?);
        Ok(())
    }

    /// Takes the answer to the commit in flight, if it has come.
    pub(super) fn collect(&mut self) -> Result<(), Error> {
        self.collect_check()?;
        let Some(Answer { entries, result, begun }) = Call::take(&mut self.in_flight)? else { return Ok(()) };
        self.shared.with(|dispatch| dispatch.totals.commit_latency = Some(begun.elapsed()));
        let Err(error) = result else {
            (self.failures_in_a_row, self.failure) = (0, None);
            self.shared.with(|dispatch| dispatch.confirm(entries));
            return Ok(());
        };
        self.failure = Some((error.clone(), Instant::now()));
        self.back_off();
        let longest_bytes = entries.iter().map(|entry| entry.metadata.len()).max().unwrap_or_default();
        let is_fenced = match error.rdkafka_error_code() {
            Some(Code::UnknownMemberId | Code::AssignmentLost) => true,
            // A commit that crosses a cooperative rebalance gets this too, and the member keeps its partitions.
            Some(Code::IllegalGeneration) => {
                self.client.assignment_lost() || self.revoking_since.is_some_and(|since| since <= begun)
            }
            Some(Code::OffsetMetadataTooLarge | Code::InvalidCommitOffsetSize)
                if self.home == Home::Group && longest_bytes > 0 =>
            {
                self.shared.with(|dispatch| dispatch.max_metadata_bytes = longest_bytes / 2);
                self.hurry();
                false
            }
            _ if is_fatal(&error) => {
                self.is_broken = true;
                return Err(error.into());
            }
            _ => false,
        };
        self.fenced_at = is_fenced.then(Instant::now);
        self.shared.with(|dispatch| {
            dispatch.totals.fenced_commits += u64::from(is_fenced);
            dispatch.totals.retriable_commits += u64::from(!is_fenced);
        });
        let next =
            if is_fenced { "the group has removed this member" } else { "the consumer will commit again" };
        self.shared.warn(Subject::Group, format!("a commit failed: {error}; {next}"));
        Ok(())
    }

    fn back_off(&mut self) {
        self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
        let interval = self.interval.max(Duration::from_millis(100));
        let longest = (interval * (1 << self.failures_in_a_row.min(7))).min(MAX_BACKOFF.max(interval));
        // The jitter keeps the members of a group from retrying together.
        let percent = 50 + (RandomState::new().hash_one(()) % 51) as u32;
        self.due = Instant::now() + longest / 100 * percent;
    }
}
