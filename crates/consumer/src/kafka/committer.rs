//! Sends the commits of the tracker, one at a time. A thread of its own waits for each answer, because rdkafka does not report
//! the result of an asynchronous commit.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rdkafka::consumer::{CommitMode, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::context::Client;
use super::error::Error;
use super::settings::{Home, Settings};
use super::shared::Shared;
use crate::Commit;

/// How long nothing is committed after the group has refused the member. The client reports the loss of the partitions in that
/// time, unless the refusal was a passing one.
const FENCED_PAUSE: Duration = Duration::from_secs(5);
/// The longest pause after failed commits, unless the interval is longer.
const MAX_BACKOFF: Duration = Duration::from_secs(10);

enum Failure {
    Retriable,
    Fenced,
    Fatal,
}

fn classify(error: &KafkaError) -> Failure {
    match error.rdkafka_error_code() {
        Some(Code::UnknownMemberId | Code::IllegalGeneration | Code::AssignmentLost) => Failure::Fenced,
        _ if is_fatal(error) => Failure::Fatal,
        _ => Failure::Retriable,
    }
}

/// Whether only a person can remove the cause.
pub(super) fn is_fatal(error: &KafkaError) -> bool {
    matches!(error, KafkaError::MessageConsumptionFatal(_))
        || matches!(
            error.rdkafka_error_code(),
            Some(
                Code::Fatal
                    | Code::FencedInstanceId
                    | Code::GroupAuthorizationFailed
                    | Code::TopicAuthorizationFailed
                    | Code::OffsetMetadataTooLarge
                    | Code::InvalidGroupId
                    | Code::InvalidSessionTimeout
                    | Code::InconsistentGroupProtocol
            )
        )
}

pub(super) struct Committer<C: ClientContext> {
    client: Arc<Client<C>>,
    shared: Arc<Shared>,
    settings: Settings,
    requests: SyncSender<TopicPartitionList>,
    answers: Receiver<(KafkaResult<()>, Duration)>,
    in_flight: Option<Commit>,
    due: Instant,
    failures_in_a_row: u32,
    fenced_at: Option<Instant>,
}

impl<C: ClientContext + 'static> Committer<C> {
    /// The thread ends when the committer is dropped.
    pub(super) fn start(
        client: Arc<Client<C>>,
        shared: Arc<Shared>,
        settings: Settings,
    ) -> std::io::Result<(Self, JoinHandle<()>)> {
        let (requests, lists) = mpsc::sync_channel::<TopicPartitionList>(1);
        let (results, answers) = mpsc::sync_channel(1);
        let sender = Arc::clone(&client);
        let thread = thread::Builder::new().name("consumer-commit".to_owned()).spawn(move || {
            for list in lists {
                let begun = Instant::now();
                // The client does not check this for a commit of explicit offsets.
                let result = match sender.assignment_lost() {
                    true => Err(KafkaError::ConsumerCommit(Code::AssignmentLost)),
                    false => sender.commit(&list, CommitMode::Sync),
                };
                if results.send((result, begun.elapsed())).is_err() {
                    break;
                }
            }
        })?;
        let (in_flight, due, fenced_at) = (None, Instant::now(), None);
        let committer = Self {
            client,
            shared,
            settings,
            requests,
            answers,
            in_flight,
            due,
            failures_in_a_row: 0,
            fenced_at,
        };
        Ok((committer, thread))
    }

    /// Whether the member must assume that its partitions have another owner.
    pub(super) fn is_fenced(&self) -> bool {
        self.client.assignment_lost() || self.fenced_at.is_some_and(|at| at.elapsed() < FENCED_PAUSE)
    }

    /// The group knows the member again.
    pub(super) fn on_assignment(&mut self) {
        self.fenced_at = None;
    }

    /// Takes the answer to the commit in flight, and begins the next one when it is due. It waits for no broker.
    pub(super) fn tick(&mut self) -> Result<(), Error> {
        // `collect` has logged a failure and set the backoff.
        let _ = self.collect(Instant::now());
        if self.in_flight.is_none() && self.due <= Instant::now() && !self.is_fenced() {
            self.due = Instant::now() + self.settings.options.commit_interval;
            self.begin()?;
        }
        Ok(())
    }

    /// Waits for the commit in flight, and then commits once more, unless the member is fenced.
    pub(super) fn commit_last(&mut self) -> KafkaResult<()> {
        let deadline = Instant::now() + self.settings.call_timeout;
        let earlier = self.collect(deadline);
        if self.in_flight.is_some() {
            return earlier;
        }
        if !self.is_fenced() {
            self.begin()?;
        }
        self.collect(deadline)
    }

    fn begin(&mut self) -> KafkaResult<()> {
        let mut list = self.client.position()?;
        let positions = super::locate::entries(&list);
        self.in_flight = self.shared.with(|dispatch| {
            // After an error the client may have passed a record that was not delivered.
            if !matches!(dispatch.outcome, Some(Err(_))) {
                for (partition, offset) in &positions {
                    offset.inspect(|offset| dispatch.skip_to(partition, *offset));
                }
            }
            dispatch.tracker.begin_commit()
        });
        let Some(commit) = &self.in_flight else { return Ok(()) };

        // rdkafka can neither read nor set a leader epoch, but an entry of `position` has the right one for its offset.
        // The client leaves out the entries without an offset.
        list.set_all_offsets(Offset::Invalid)?;
        for position in commit.positions() {
            let (partition, offset) = (position.partition(), position.next_offset());
            let mut entry = match list.find_partition(partition.topic(), partition.index()) {
                Some(entry) if positions.contains(&(partition.clone(), Some(offset))) => entry,
                _ => list.add_partition(partition.topic(), partition.index()),
            };
            entry.set_offset(Offset::Offset(offset))?;
            if let Home::Database { mark } = self.settings.home {
                entry.set_metadata(mark);
            }
        }
        self.requests.send(list).map_err(|_| KafkaError::Canceled)
    }

    /// The result of the commit in flight. It stays in flight if it has none by the deadline.
    fn collect(&mut self, deadline: Instant) -> KafkaResult<()> {
        let Some(commit) = self.in_flight.take() else { return Ok(()) };
        let Ok((result, latency)) =
            self.answers.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        else {
            self.in_flight = Some(commit);
            return Err(KafkaError::ConsumerCommit(Code::OperationTimedOut));
        };
        let failure = result.as_ref().err().map(|error| (classify(error), error));
        self.shared.with(|dispatch| {
            dispatch.totals.commit_latency = Some(latency);
            match failure {
                None => dispatch.tracker.confirm(commit),
                Some((Failure::Retriable, _)) => dispatch.totals.retriable_commits += 1,
                Some((Failure::Fenced, _)) => dispatch.totals.fenced_commits += 1,
                Some((Failure::Fatal, error)) => dispatch.stop(Err(error.clone().into())),
            }
        });
        match failure {
            None => self.failures_in_a_row = 0,
            Some((failure, error)) => {
                log::warn!("a commit failed: {error}");
                self.back_off();
                if matches!(failure, Failure::Fenced) {
                    self.fenced_at = Some(Instant::now());
                }
            }
        }
        result
    }

    fn back_off(&mut self) {
        self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
        let interval = self.settings.options.commit_interval.max(Duration::from_millis(100));
        let longest = (interval * (1 << self.failures_in_a_row.min(7))).min(MAX_BACKOFF.max(interval));
        // The jitter keeps the members of a group from retrying together.
        let percent = 50 + (RandomState::new().hash_one(()) % 51) as u32;
        self.due = Instant::now() + longest / 100 * percent;
    }
}
