//! Fetches a little at many offsets, in a number of round trips that does not grow with them.
//!
//! A broker returns a batch that exceeds the limit of its partition only if it is the first of the answer. So
//! a few lookups each get a Fetch of their own. Many share Fetches at first, and those that got no whole
//! batch are repeated alone. All Fetches of a round are in flight together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milepost_model::{Offset, PartitionIndex};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::{ApiKey, ErrorCode};

use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::connection::{Answer, Connection};
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::isolation::Isolation;
use crate::leaders::{PerPartition, each_partition};
use crate::reader::Fetched;
use crate::reader::answer::{self, PartitionResult};
use crate::topic_partition::{TopicPartition, by_topic};

/// The most lookups at one broker that each get a Fetch from the start.
const ALONE_MAX: usize = 32;
/// The number of partitions in a shared Fetch.
const PARTITIONS_PER_REQUEST: usize = 50;
/// The most Fetches whose answers have not been searched yet.
const FETCHES_IN_FLIGHT_MAX: usize = 1024;
/// The maximum size of one response. Its first batch is always complete.
pub(crate) const ANSWER_BYTES: i32 = 4 << 20;
/// How long a broker may wait for records in each attempt. Tiered storage needs time. The attempts are few,
/// because compaction can leave a log without any batch before its end.
const WAITS_MS: [i32; 4] = [0, 250, 1000, 4000];
/// The pause before a thorough search repeats its last attempt, in case the broker has not waited.
const REPEAT_PAUSE: Duration = Duration::from_millis(250);

/// The offsets to look up in each partition.
pub(crate) type Offsets = BTreeMap<TopicPartition, BTreeSet<Offset>>;
/// The size of the Fetch at each such offset, in bytes.
pub(crate) type Sizes = BTreeMap<TopicPartition, BTreeMap<Offset, i32>>;
/// The result at each offset of a partition; `None` if the log ends before anything is found.
pub(crate) type PerOffset<T> = BTreeMap<Offset, Result<Option<T>, ClientError>>;
/// Finds something in the batches of the lookup at an offset; `None` if it must be looked for after them.
pub(crate) type Read<'a, T> = &'a (dyn Fn(Offset, &Fetched) -> Result<Option<T>, ClientError> + Sync);

/// What a Fetch asks of each partition.
#[derive(Clone, Copy)]
pub(crate) struct Portion {
    pub(crate) isolation: Isolation,
    pub(crate) bytes: i32,
}

/// How long a search goes on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effort {
    /// It gives up after a few empty answers, and takes at most the time of one operation.
    Brief,
    /// It gives up when nothing has arrived for the time of an operation.
    Thorough,
}

/// Fetches from each offset on, until `read` finds something.
pub(crate) fn read_at_each<T: Send>(
    cluster: &mut Cluster,
    asked: &Offsets,
    portion: Portion,
    read: Read<'_, T>,
) -> Result<PerPartition<PerOffset<T>>, ClientError> {
    let with_size =
        |offsets: &BTreeSet<Offset>| offsets.iter().map(|offset| (*offset, portion.bytes)).collect();
    let sizes = asked.iter().map(|(partition, offsets)| (partition.clone(), with_size(offsets))).collect();
    search(cluster, &sizes, portion.isolation, Effort::Brief, read)
}

/// Like [`read_at_each`], with a size for each lookup. If `read` returns [`ClientError::Stopped`], so does
/// the search.
pub(crate) fn search<T: Send>(
    cluster: &mut Cluster,
    asked: &Sizes,
    isolation: Isolation,
    effort: Effort,
    read: Read<'_, T>,
) -> Result<PerPartition<PerOffset<T>>, ClientError> {
    let end_of_work = cluster.end_of_work;
    each_partition(cluster, asked, |connection, partitions, deadline, found| {
        let mut lookups = Vec::new();
        for &(partition, offsets) in partitions {
            for (rank, (&offset, &bytes)) in offsets.iter().enumerate() {
                lookups.push(Lookup { partition, rank, offset, from: offset, bytes, result: None });
            }
        }
        // A Fetch may name a partition only once.
        lookups.sort_by_key(|lookup| lookup.rank);
        let clock = connection.clock().clone();
        let mut search = Search { isolation, effort, read, clock, deadline, end_of_work };
        let outcome = search.run(connection, &mut lookups);

        let mut by_partition: BTreeMap<&TopicPartition, PerOffset<T>> = BTreeMap::new();
        for Lookup { partition, offset, result, .. } in lookups {
            by_partition.entry(partition).or_default().extend(result.map(|result| (offset, result)));
        }
        for &(partition, offsets) in partitions {
            let results = by_partition.remove(partition).unwrap_or_default();
            if results.len() == offsets.len() {
                found.insert(partition.clone(), partition_result(results));
            }
        }
        outcome
    })
}

/// Like [`read_at_each`], for one offset in each partition.
pub(crate) fn read_at<T: Send>(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, Offset>,
    portion: Portion,
    read: &(dyn Fn(&Fetched) -> Result<Option<T>, ClientError> + Sync),
) -> Result<PerPartition<Option<T>>, ClientError> {
    let offsets = asked.iter().map(|(partition, offset)| (partition.clone(), [*offset].into())).collect();
    let found = read_at_each(cluster, &offsets, portion, &|_, fetched| read(fetched))?;
    let only = |results: PerOffset<T>| results.into_values().next().unwrap_or(Ok(None));
    Ok(found.into_iter().map(|(partition, results)| (partition, results.and_then(only))).collect())
}

/// An error that another leader may not have becomes that of the whole partition, which is then asked again.
fn partition_result<T>(results: PerOffset<T>) -> Result<PerOffset<T>, ClientError> {
    let is_single = results.len() == 1;
    for error in results.values().filter_map(|result| result.as_ref().err()) {
        let is_about_offset = error.code().is_none_or(|code| code == ErrorCode::OffsetOutOfRange);
        if is_single || !is_about_offset {
            return Err(error.clone());
        }
    }
    Ok(results)
}

struct Lookup<'a, T> {
    partition: &'a TopicPartition,
    /// The number of lower offsets that are looked up in the partition.
    rank: usize,
    offset: Offset,
    /// Where the next Fetch begins.
    from: Offset,
    bytes: i32,
    result: Option<Result<Option<T>, ClientError>>,
}

/// Splits lookups into Fetches of at most `count_max`, whose answers have room for all of them.
fn split<'s, 'l, 'p, T>(
    mut lookups: &'s mut [&'l mut Lookup<'p, T>],
    count_max: usize,
) -> Vec<&'s mut [&'l mut Lookup<'p, T>]> {
    let mut parts = Vec::new();
    while !lookups.is_empty() {
        let mut count = 1;
        let mut bytes = lookups[0].bytes;
        while count < count_max.min(lookups.len())
            && bytes.saturating_add(lookups[count].bytes) <= ANSWER_BYTES
        {
            bytes += lookups[count].bytes;
            count += 1;
        }
        let (part, rest) = lookups.split_at_mut(count);
        parts.push(part);
        lookups = rest;
    }
    parts
}

/// The lookups at one broker.
struct Search<'a, T> {
    isolation: Isolation,
    effort: Effort,
    read: Read<'a, T>,
    clock: Clock,
    deadline: Deadline,
    end_of_work: Option<Deadline>,
}

/// What the answers of one round have brought.
#[derive(Default)]
struct Round {
    has_progressed: bool,
    /// The pause that a quota demands.
    throttle: Duration,
}

impl<T> Search<'_, T> {
    /// Repeats the Fetches until every lookup has a result, or the attempts are used up. Only the end of a
    /// log proves that there is no record: an empty answer does not.
    fn run(&mut self, connection: &mut Connection, lookups: &mut [Lookup<'_, T>]) -> Result<(), ClientError> {
        let mut attempt = 0;
        let mut is_first_round = true;
        while attempt < WAITS_MS.len() {
            let mut open: Vec<_> = lookups.iter_mut().filter(|lookup| lookup.result.is_none()).collect();
            if open.is_empty() {
                return Ok(());
            }
            // A broker handles the requests of a connection in turn, so the waits of single ones would add
            // up.
            let is_shared = attempt > 0 || (is_first_round && open.len() > ALONE_MAX);
            let part_size = if is_shared { PARTITIONS_PER_REQUEST } else { 1 };
            let ranks = open.chunk_by_mut(|lookup, next| lookup.rank == next.rank);
            let mut parts: Vec<_> = ranks.flat_map(|rank| split(rank, part_size)).collect();
            let round = self.round(connection, &mut parts, WAITS_MS[attempt])?;
            if !round.throttle.is_zero() {
                // The broker ignores this socket during the pause, so other work gets a new one.
                connection.retire();
            }

            if self.is_too_long(round.throttle) {
                break;
            }
            if round.has_progressed {
                attempt = 0;
            } else if !round.throttle.is_zero() {
                // A quota explains the empty answer, so this attempt does not count.
                connection.pause(round.throttle)?;
            } else if attempt == WAITS_MS.len() - 1
                && self.effort == Effort::Thorough
                && !self.is_too_long(2 * REPEAT_PAUSE)
            {
                connection.pause(REPEAT_PAUSE)?;
            } else if !(is_first_round && is_shared) {
                attempt += 1;
            }
            is_first_round = false;
        }

        for Lookup { partition, from, result, .. } in lookups {
            let lacks = || {
                format!("the records of {partition} at offset {from}; a quota or slow storage can cause this")
            };
            result.get_or_insert_with(|| Err(ClientError::incomplete("Fetch", lacks())));
        }
        Ok(())
    }

    /// Sends one Fetch for each part, and then reads their answers.
    fn round(
        &mut self,
        connection: &mut Connection,
        parts: &mut [&mut [&mut Lookup<'_, T>]],
        wait_ms: i32,
    ) -> Result<Round, ClientError> {
        let version = connection.version(ApiKey::Fetch)?;
        let part_count = i32::try_from(parts.len()).unwrap_or(i32::MAX);
        let wait_ms = wait_ms.min(self.deadline.left_ms(&self.clock) / 2 / part_count);

        let mut round = Round::default();
        let mut sent = 0;
        for answered in 0..parts.len() {
            while sent < parts.len().min(answered + FETCHES_IN_FLIGHT_MAX) {
                connection.send(&self.request(parts[sent], wait_ms), version, self.deadline)?;
                sent += 1;
            }
            let answer = connection.receive(self.deadline)?;
            let has_progressed = self.take_answer(answer, parts[answered], &mut round.throttle)?;
            round.has_progressed |= has_progressed;
            if has_progressed && self.effort == Effort::Thorough {
                self.deadline = Deadline::no_later_than(&self.clock, self.end_of_work, self.deadline.whole());
            }
            // The broker ignores the connection during the pause, and with it the remaining Fetches.
            if self.is_too_long(round.throttle) {
                break;
            }
        }
        Ok(round)
    }

    fn is_too_long(&self, pause: Duration) -> bool {
        !pause.is_zero() && self.deadline.left(&self.clock).is_none_or(|left| left <= pause)
    }

    fn request<'p>(&self, part: &[&mut Lookup<'p, T>], max_wait_ms: i32) -> FetchRequest<'p> {
        let partition = |(index, (from, bytes)): (PartitionIndex, (Offset, i32))| FetchPartition {
            partition: index.0,
            fetch_offset: from.0,
            partition_max_bytes: bytes,
            ..FetchPartition::default()
        };
        let topics = by_topic(part.iter().map(|lookup| (lookup.partition, (lookup.from, lookup.bytes))));
        let topics = topics.into_iter().map(|(topic, offsets)| FetchTopic {
            topic,
            partitions: offsets.into_iter().map(partition).collect(),
            ..FetchTopic::default()
        });
        FetchRequest {
            max_wait_ms,
            // A broker waits for records only if the request demands some bytes.
            min_bytes: i32::from(max_wait_ms > 0),
            max_bytes: ANSWER_BYTES,
            isolation_level: self.isolation.on_the_wire(),
            topics: topics.collect(),
            ..FetchRequest::default()
        }
    }

    /// Returns whether the answer has brought a lookup further. `throttle` grows to the pause that it
    /// demands.
    fn take_answer(
        &self,
        answer: Answer<'_>,
        part: &mut [&mut Lookup<'_, T>],
        throttle: &mut Duration,
    ) -> Result<bool, ClientError> {
        let response: FetchResponse<'_> = answer.decode()?;
        *throttle =
            Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0)).max(*throttle);

        let mut has_progressed = false;
        for result in answer::partition_results(&response)? {
            let (PartitionResult::Refused { partition, .. } | PartitionResult::Records { partition, .. }) =
                &result;
            let is_asked =
                |lookup: &&mut &mut Lookup<'_, T>| lookup.partition == partition && lookup.result.is_none();
            let Some(lookup) = part.iter_mut().find(is_asked) else { continue };
            let from = lookup.from;
            let outcome = self.advance(lookup, result);
            if matches!(outcome, Err(ClientError::Stopped)) {
                return Err(ClientError::Stopped);
            }
            lookup.result = outcome.transpose().map(|result| result.map(Some));
            has_progressed |= lookup.result.is_some() || lookup.from > from;
        }

        for topic in &response.responses {
            for result in &topic.partitions {
                let partition = TopicPartition::new(topic.topic, PartitionIndex(result.partition_index));
                let end = answer::readable_end(result, self.isolation);
                let Some(lookup) = part.iter_mut().find(|lookup| *lookup.partition == partition) else {
                    continue;
                };
                if lookup.result.is_none() && (Offset::ZERO..=lookup.from).contains(&end) {
                    lookup.result = Some(Ok(None));
                    has_progressed = true;
                }
            }
        }
        Ok(has_progressed)
    }

    /// Returns what the answer for a partition has. Otherwise the lookup goes on after its batches.
    fn advance(&self, lookup: &mut Lookup<'_, T>, result: PartitionResult) -> Result<Option<T>, ClientError> {
        match result {
            PartitionResult::Refused { partition, code } => {
                Err(ClientError::refused(partition.to_string(), code, None))
            }
            PartitionResult::Records { partition, bytes, aborted } => {
                let Some(fetched) = Fetched::new(partition, lookup.from, bytes)? else { return Ok(None) };
                lookup.from = fetched.next_offset();
                (self.read)(lookup.offset, &fetched.without(&aborted))
            }
        }
    }
}
