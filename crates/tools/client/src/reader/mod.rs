//! Reads partitions: there is one unanswered Fetch to each leader, and batches are returned as they arrive.
//!
//! The reader begins on the sockets of the [`Cluster`], with Fetches that do not wait. Once no leader has
//! records, it opens sockets of its own, because a Fetch that waits at the broker would delay other requests.
//! Each Fetch requests at most [`ANSWER_BYTES`] of records. [`Isolation`] decides whether uncommitted records
//! of transactions are returned. Markers are not records and are skipped.

pub(crate) mod answer;
mod fetched;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_model::Offset;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milepost_wire::{ApiKey, ErrorCode};

pub use fetched::{Fetched, Record};

use crate::address::Address;
use crate::at_once::run_at_once;
use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::isolation::Isolation;
use crate::metadata::{Metadata, OFFSETS_TOPIC};
use crate::metadata_cache::AGE_MAX;
use crate::offsets;
use crate::options::Options;
use crate::topic_partition::{TopicPartition, by_topic};
use answer::{PartitionResult, Received};

/// How long a broker may wait for records before it returns none. A stop is noticed meanwhile.
const WAIT_MS: i32 = 500;
/// The maximum size of the records in one response. The first batch is always complete.
const ANSWER_BYTES: i32 = 8 << 20;
/// The maximum size of the records of one partition.
const PARTITION_BYTES: i32 = 1 << 20;
/// The first version that supports readers of committed records.
const ISOLATION_FROM: i16 = 4;
/// How long to wait for one leader before the next one is checked, if there are several.
const WAIT_PER_LEADER: Duration = Duration::from_millis(5);
/// The pause after all leaders have answered without records, in case they have not waited for any.
const EMPTY_ANSWER_PAUSE: Duration = Duration::from_millis(1);
/// How long a broker may take for a Fetch beyond the requested wait.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// This many empty answers in a row are no accident.
const EMPTY_ANSWERS_MIN: u32 = 3;

/// A partition whose next record was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moved {
    /// The partition.
    pub partition: TopicPartition,
    /// The next offset to read.
    pub from: Offset,
    /// The first existing offset, where reading continues.
    pub to: Offset,
}

/// The result of a poll. Both lists may be empty.
#[derive(Debug, Default)]
pub struct Polled {
    /// Batches, by partition.
    pub fetched: Vec<Fetched>,
    /// Partitions with records that were deleted before they were read.
    pub moved: Vec<Moved>,
}

impl Polled {
    fn is_empty(&self) -> bool {
        self.fetched.is_empty() && self.moved.is_empty()
    }
}

#[derive(Debug)]
struct Position {
    next: Offset,
    /// The leader of the partition, as far as known.
    leader: Option<Address>,
    stall: Option<Stall>,
    /// The log has no batch from `next` to this offset. Fetches still begin at `next`, so they pass over
    /// nothing.
    empty_until: Offset,
}

/// A row of answers without a batch, although the log goes on.
#[derive(Debug)]
struct Stall {
    since: Instant,
    /// The end of the log in the first answer.
    end: Offset,
    answers: u32,
}

impl Position {
    /// Notes an answer without a batch from a log that ends at `end`.
    fn note_empty_answer(&mut self, topic: &str, end: Offset, now: Instant) {
        if end <= self.next {
            self.stall = None;
            return;
        }
        let stall = self.stall.get_or_insert(Stall { since: now, end, answers: 0 });
        stall.answers = stall.answers.saturating_add(1);

        // On Redpanda, the end of a transaction takes an offset in this topic, but no Fetch returns it.
        // Any other topic may have records in remote storage, which gives the same answers when it is slow.
        if topic == OFFSETS_TOPIC && stall.answers >= EMPTY_ANSWERS_MIN {
            self.empty_until = stall.end;
            self.stall = None;
        }
    }
}

/// The reader's connection to one leader.
#[derive(Debug)]
struct Fetcher {
    connection: Connection,
    isolation: Isolation,
    /// The deadline for the unanswered Fetch; `None` if no Fetch is unanswered.
    answer_deadline: Option<Deadline>,
}

/// How the reader fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// On the sockets of the cluster, without waiting at the broker.
    CatchingUp,
    /// On its own sockets, where a Fetch may wait for records.
    Waiting,
}

/// Reads partitions from given offsets on.
#[derive(Debug)]
pub struct Reader {
    options: Options,
    isolation: Isolation,
    mode: Mode,
    positions: BTreeMap<TopicPartition, Position>,
    fetchers: BTreeMap<Address, Fetcher>,
    /// The partition that comes first in a Fetch. It changes each time, so that every partition is served.
    turn: usize,
    backoff: Backoff,
    /// The deadline for the next success, while all requests fail.
    failing_until: Option<Deadline>,
}

impl Reader {
    /// A reader without partitions.
    #[must_use]
    pub fn new(options: &Options, isolation: Isolation) -> Self {
        Self {
            options: options.clone(),
            isolation,
            mode: Mode::CatchingUp,
            positions: BTreeMap::new(),
            fetchers: BTreeMap::new(),
            turn: 0,
            backoff: Backoff::default(),
            failing_until: None,
        }
    }

    /// Reads only these partitions, from these offsets on.
    pub fn assign(&mut self, positions: impl IntoIterator<Item = (TopicPartition, Offset)>) {
        let position =
            |(partition, next)| (partition, Position { next, leader: None, stall: None, empty_until: next });
        self.positions = positions.into_iter().map(position).collect();
        // Pending responses belong to the previous partitions.
        self.fetchers.retain(|_, fetcher| fetcher.answer_deadline.is_none());
    }

    /// Whether all records before these offsets were returned, for the partitions that are read.
    #[must_use]
    pub fn has_reached(&self, ends: &BTreeMap<TopicPartition, Offset>) -> bool {
        self.unfinished(ends).next().is_none()
    }

    fn unfinished(
        &self,
        ends: &BTreeMap<TopicPartition, Offset>,
    ) -> impl Iterator<Item = (&TopicPartition, &Position)> {
        self.positions.iter().filter(move |(partition, position)| {
            ends.get(*partition).is_some_and(|end| position.next.max(position.empty_until) < *end)
        })
    }

    /// Makes sure that a read up to these offsets ends.
    ///
    /// # Errors
    /// If all partitions that are not there yet have returned nothing for the time of an operation, although
    /// their logs go on.
    pub fn check_progress(&self, ends: &BTreeMap<TopicPartition, Offset>) -> Result<(), ClientError> {
        let is_lasting = |stall: &Stall| {
            stall.answers >= EMPTY_ANSWERS_MIN
                && self.options.clock.since(stall.since) >= self.options.timeout
        };
        let Some((partition, first)) = self.unfinished(ends).next() else { return Ok(()) };
        if !self.unfinished(ends).all(|(_, position)| position.stall.as_ref().is_some_and(is_lasting)) {
            return Ok(());
        }
        let lacks = format!(
            "the records of {partition} from offset {} on; either the last offsets of the log have none, \
             or its storage is slow and needs a longer --timeout",
            first.next
        );
        Err(ClientError::incomplete("Fetch", lacks))
    }

    /// Reads no further in the partitions that have reached these offsets.
    pub fn stop_at(&mut self, ends: &BTreeMap<TopicPartition, Offset>) {
        self.positions
            .retain(|partition, position| ends.get(partition).is_none_or(|end| position.next < *end));
    }

    /// Requests records, and waits up to `wait` for some.
    ///
    /// # Errors
    /// If a partition was deleted or its records are damaged, or if its leader was not reached within the
    /// time of an operation.
    pub fn poll(&mut self, cluster: &mut Cluster, wait: Duration) -> Result<Polled, ClientError> {
        let deadline = Deadline::after(&self.options.clock, wait);
        match self.poll_once(cluster, deadline) {
            Ok(polled) => {
                self.backoff = Backoff::default();
                self.failing_until = None;
                Ok(polled)
            }
            Err(error) if error.is_transient() => {
                // Any leader may have changed, so the next poll looks them all up again.
                cluster.known().metadata_cache.clear();
                for position in self.positions.values_mut() {
                    position.leader = None;
                }
                let Options { clock, timeout, .. } = &self.options;
                let until = *self.failing_until.get_or_insert_with(|| Deadline::after(clock, *timeout));
                self.backoff.wait(until, &self.options, error)?;
                Ok(Polled::default())
            }
            Err(error) => Err(error),
        }
    }

    /// Keeps a Fetch going to each leader, until one has records, a leader is unknown, or the deadline has
    /// passed.
    fn poll_once(&mut self, cluster: &mut Cluster, deadline: Deadline) -> Result<Polled, ClientError> {
        self.find_leaders(cluster)?;
        self.send_fetches(cluster)?;
        if self.mode == Mode::CatchingUp && !self.positions.is_empty() {
            return self.receive_round(cluster, deadline);
        }
        loop {
            let addresses: Vec<Address> = self.fetchers.keys().cloned().collect();
            let leader_deadline = if addresses.len() > 1 {
                deadline.or_after(&self.options.clock, WAIT_PER_LEADER)
            } else {
                deadline
            };
            for address in &addresses {
                let results = self.receive(address, leader_deadline)?;
                let polled = self.apply_results(cluster, results)?;
                if !polled.is_empty() {
                    return Ok(polled);
                }
            }

            if addresses.is_empty() {
                let left = deadline.left(&self.options.clock).unwrap_or_default();
                self.options.clock.pause(left, &self.options.stop);
            } else if self.fetchers.values().all(|fetcher| fetcher.answer_deadline.is_none()) {
                self.options.clock.pause(EMPTY_ANSWER_PAUSE, &self.options.stop);
            }
            if self.options.stop.is_set() {
                return Err(ClientError::Stopped);
            }
            let is_over = deadline.left(&self.options.clock).is_none();
            if is_over || self.positions.values().any(|position| position.leader.is_none()) {
                return Ok(Polled::default());
            }
            self.send_fetches(cluster)?;
        }
    }

    /// Waits for all leaders, because an abandoned Fetch would cost the cluster its socket.
    fn receive_round(&mut self, cluster: &mut Cluster, deadline: Deadline) -> Result<Polled, ClientError> {
        let addresses: Vec<Address> = self.fetchers.keys().cloned().collect();
        let mut results = Vec::new();
        for address in &addresses {
            results.extend(self.receive(address, deadline)?);
        }
        let polled = self.apply_results(cluster, results)?;

        let has_answer = self.fetchers.values().any(|fetcher| fetcher.answer_deadline.is_none());
        if polled.is_empty() && has_answer {
            self.mode = Mode::Waiting;
            self.fetchers.clear();
        }
        Ok(polled)
    }

    /// Looks up the leaders of all partitions if any is unknown, and closes the connections that are no
    /// longer needed or usable.
    fn find_leaders(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if self.positions.values().all(|position| position.leader.is_some()) {
            return Ok(());
        }
        let mut names: Vec<&str> = self.positions.keys().map(|partition| &*partition.topic).collect();
        names.dedup();
        let has_leaders = |metadata: &Metadata| {
            self.positions
                .keys()
                .all(|partition| metadata.leader(&partition.topic, partition.partition).is_ok())
        };
        let cached = cluster.known().metadata_cache.get(&names, cluster.clock().instant(), AGE_MAX);
        let metadata = match cached.filter(has_leaders) {
            Some(metadata) => metadata,
            None => cluster.fresh_metadata(Some(&names))?,
        };
        for (partition, position) in &mut self.positions {
            position.leader = Some(metadata.leader(&partition.topic, partition.partition)?.clone());
        }
        let leads = |address: &Address| {
            self.positions.values().any(|position| position.leader.as_ref() == Some(address))
        };
        self.fetchers.retain(|address, fetcher| leads(address) && fetcher.connection.is_usable());
        Ok(())
    }

    /// Opens the missing connections to leaders at the same time.
    fn connect_to_leaders(&mut self, cluster: &Cluster) -> Result<(), ClientError> {
        let leaders = self.positions.values().filter_map(|position| position.leader.as_ref());
        let missing: BTreeSet<&Address> =
            leaders.filter(|leader| !self.fetchers.contains_key(*leader)).collect();
        let mut attempts: Vec<_> = missing.into_iter().map(|leader| (leader, None)).collect();
        let Self { options, mode, .. } = &*self;
        let Cluster { pool, options: cluster_options, .. } = cluster;
        run_at_once(&mut attempts, |(leader, opened)| {
            let deadline = Deadline::after(&options.clock, options.timeout);
            *opened = Some(match mode {
                Mode::CatchingUp => pool.connect(leader, cluster_options, deadline),
                Mode::Waiting => Connection::open(leader, options, deadline),
            });
        });

        let mut outcome = Ok(());
        for opened in attempts.into_iter().filter_map(|(_, opened)| opened) {
            match opened {
                Ok(connection) => {
                    let fetcher = Fetcher { connection, isolation: self.isolation, answer_deadline: None };
                    self.fetchers.insert(fetcher.connection.address().clone(), fetcher);
                }
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        outcome
    }

    /// Sends a Fetch to every leader without an unanswered one.
    fn send_fetches(&mut self, cluster: &Cluster) -> Result<(), ClientError> {
        self.connect_to_leaders(cluster)?;
        let mut by_leader: BTreeMap<&Address, Vec<(&TopicPartition, Offset)>> = BTreeMap::new();
        for (partition, position) in &self.positions {
            if let Some(leader) = &position.leader {
                by_leader.entry(leader).or_default().push((partition, position.next));
            }
        }
        self.turn = self.turn.wrapping_add(1);
        for (leader, mut partitions) in by_leader {
            let Some(fetcher) = self.fetchers.get_mut(leader) else { continue };
            if fetcher.answer_deadline.is_some() {
                continue;
            }

            // The first partitions can fill a response, so each Fetch begins with another partition.
            let first = self.turn % partitions.len();
            partitions.rotate_left(first);
            if let Err(error) = fetcher.send(&partitions, self.mode) {
                self.fetchers.remove(leader);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns a leader's answer, or nothing if it has not arrived by the deadline. After an error, the
    /// connection is closed.
    fn receive(
        &mut self,
        address: &Address,
        deadline: Deadline,
    ) -> Result<Vec<PartitionResult>, ClientError> {
        let Some(fetcher) = self.fetchers.get_mut(address) else { return Ok(Vec::new()) };
        let Received { results, empty, is_throttled } = match fetcher.receive(deadline) {
            Ok(received) => received,
            Err(error) => {
                self.fetchers.remove(address);
                return Err(error);
            }
        };
        // The broker ignores a throttled socket for a while, so the cluster's other requests need a new one.
        if is_throttled && self.mode == Mode::CatchingUp {
            fetcher.connection.retire();
        }

        for (partition, end) in empty {
            let Some(position) = self.positions.get_mut(&partition) else { continue };
            position.note_empty_answer(&partition.topic, end, self.options.clock.instant());
        }
        Ok(results)
    }

    /// Advances the positions after the fetched batches, and handles errors.
    fn apply_results(
        &mut self,
        cluster: &mut Cluster,
        results: Vec<PartitionResult>,
    ) -> Result<Polled, ClientError> {
        let mut polled = Polled::default();
        let mut transient = None;
        for result in results {
            match result {
                PartitionResult::Records { partition, bytes, aborted } => {
                    let Some(position) = self.positions.get_mut(&partition) else { continue };
                    if let Some(fetched) = Fetched::new(partition, position.next, bytes)? {
                        position.next = fetched.next_offset();
                        position.stall = None;
                        polled.fetched.push(fetched.without(&aborted));
                    }
                }
                PartitionResult::Refused { partition, code: ErrorCode::OffsetOutOfRange } => {
                    polled.moved.extend(self.skip_deleted_records(cluster, &partition)?);
                }
                PartitionResult::Refused { partition, code } => {
                    let error = ClientError::refused(partition.to_string(), code, None);
                    // If a broker does not know the partition, another one may have become its leader.
                    if !error.is_transient() && code != ErrorCode::UnknownTopicOrPartition {
                        return Err(error);
                    }
                    if let Some(position) = self.positions.get_mut(&partition) {
                        position.leader = None;
                    }
                    cluster.known().metadata_cache.clear();
                    let code = ErrorCode::NotLeaderOrFollower;
                    transient = Some(ClientError::refused(partition.to_string(), code, None));
                }
            }
        }

        // Records that have arrived must not be dropped. The partition that failed has no leader, so the next
        // poll looks it up.
        match transient {
            Some(error) if polled.is_empty() => Err(error),
            _ => Ok(polled),
        }
    }

    /// Continues at the log start if the next records were deleted.
    fn skip_deleted_records(
        &mut self,
        cluster: &mut Cluster,
        partition: &TopicPartition,
    ) -> Result<Option<Moved>, ClientError> {
        let Some(position) = self.positions.get_mut(partition) else { return Ok(None) };
        let ends = offsets::ends(cluster, std::slice::from_ref(partition))?;
        let Some(&(start, end)) = ends.get(partition) else { return Ok(None) };
        let from = position.next;
        if from > end {
            return Err(ClientError::OutOfRange {
                partition: partition.to_string(),
                asked: from.0,
                start: start.0,
                end: end.0,
            });
        }
        if from >= start {
            return Ok(None);
        }
        position.next = start;
        position.stall = None;
        Ok(Some(Moved { partition: partition.clone(), from, to: start }))
    }
}

impl Fetcher {
    fn send(&mut self, partitions: &[(&TopicPartition, Offset)], mode: Mode) -> Result<(), ClientError> {
        let version = self.connection.version(ApiKey::Fetch)?;
        if self.isolation == Isolation::ReadCommitted && version < ISOLATION_FROM {
            let what = format!("{} cannot read committed records only", self.connection.address());
            return Err(ClientError::refused(what, ErrorCode::UnsupportedVersion, None));
        }
        let topics = by_topic(partitions.iter().map(|(partition, offset)| (*partition, *offset)));
        let partition = |(index, offset): (milepost_model::PartitionIndex, Offset)| FetchPartition {
            partition: index.0,
            fetch_offset: offset.0,
            partition_max_bytes: PARTITION_BYTES,
            ..FetchPartition::default()
        };
        let topics = topics.into_iter().map(|(topic, offsets)| FetchTopic {
            topic,
            partitions: offsets.into_iter().map(partition).collect(),
            ..FetchTopic::default()
        });
        let request = FetchRequest {
            max_wait_ms: if mode == Mode::Waiting { WAIT_MS } else { 0 },
            min_bytes: 1,
            max_bytes: ANSWER_BYTES,
            isolation_level: self.isolation.on_the_wire(),
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        let deadline = Deadline::after(self.connection.clock(), ANSWER_TIMEOUT);
        self.connection.send(&request, version, deadline)?;
        self.answer_deadline = Some(deadline);
        Ok(())
    }

    /// Waits for the answer until `deadline`. A missing answer is an error only after the Fetch's own, longer
    /// deadline.
    fn receive(&mut self, deadline: Deadline) -> Result<Received, ClientError> {
        let Some(answer_deadline) = self.answer_deadline else { return Ok(Received::default()) };
        let address = self.connection.address().clone();
        let clock = self.connection.clock().clone();
        match self.connection.receive_if_there(deadline)? {
            Some(answer) => {
                let received = answer::read(answer, self.isolation)?;
                self.answer_deadline = None;
                Ok(received)
            }
            None if answer_deadline.left(&clock).is_none() => {
                Err(ClientError::TimedOut { address, after: ANSWER_TIMEOUT })
            }
            None => Ok(Received::default()),
        }
    }
}
