//! Sends requests to the leaders of all partitions at the same time, and repeats them for partitions with
//! temporary errors.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_wire::ErrorCode;

use crate::address::Address;
use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::metadata::Metadata;
use crate::metadata_cache::AGE_MAX;
use crate::topic_partition::TopicPartition;

/// A wait that is enough for another replica to become the leader.
const BRIEF_WAIT: Duration = Duration::from_secs(1);

/// For how long a request is repeated after temporary errors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retries {
    UntilDeadline,
    /// For [`BRIEF_WAIT`].
    Brief,
}

/// The result for each requested partition.
pub type PerPartition<T> = BTreeMap<TopicPartition, Result<T, ClientError>>;

/// A partition with the argument of its request.
pub(crate) type Asked<'a, A> = (&'a TopicPartition, &'a A);

/// Calls `ask` for each leader with its partitions. A result in the map is final, unless it is a temporary
/// error. The leaders are looked up again only after an error, or after a few seconds.
///
/// # Errors
/// If no broker answers, or the client was stopped. A partition that does not exist, or whose leader does not
/// answer, has its own error and does not affect others.
pub(crate) fn each_partition<A: Sync, T: Send>(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, A>,
    ask: impl Fn(&mut Connection, &[Asked<'_, A>], Deadline, &mut PerPartition<T>) -> Result<(), ClientError>
    + Sync,
) -> Result<PerPartition<T>, ClientError> {
    each_partition_with(cluster, asked, Retries::UntilDeadline, ask)
}

/// Works like [`each_partition`], with a choice of the retries.
pub(crate) fn each_partition_with<A: Sync, T: Send>(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, A>,
    retries: Retries,
    ask: impl Fn(&mut Connection, &[Asked<'_, A>], Deadline, &mut PerPartition<T>) -> Result<(), ClientError>
    + Sync,
) -> Result<PerPartition<T>, ClientError> {
    let deadline = cluster.deadline();
    let retry_deadline = cluster.known().silent_brokers.until(deadline, cluster.clock());
    let brief_deadline = retry_deadline.or_after(cluster.clock(), BRIEF_WAIT);
    let mut backoff = Backoff::default();
    let mut settled: PerPartition<T> = BTreeMap::new();

    loop {
        let pending: Vec<Asked<'_, A>> =
            asked.iter().filter(|(partition, _)| !settled.contains_key(*partition)).collect();
        if pending.is_empty() {
            return Ok(settled);
        }

        let mut topics: Vec<&str> = pending.iter().map(|(partition, _)| &*partition.topic).collect();
        topics.dedup();
        let cached = cluster.known().metadata_cache.get(&topics, cluster.clock().instant(), AGE_MAX);
        let (routes, is_cached) = match cached.map(|metadata| Routes::new(&metadata, &pending)) {
            Some(routes) if routes.without_leader.is_empty() => (routes, true),
            _ => (Routes::new(&cluster.fresh_metadata(Some(&topics))?, &pending), false),
        };

        let mut failed: BTreeMap<TopicPartition, ClientError> = BTreeMap::new();
        for (partition, outcome) in ask_leaders(cluster, asked, routes, deadline, &ask)? {
            match outcome {
                // The partition stays pending, so the next round asks its present leader.
                Err(error) if is_cached && may_be_from_former_leader(&error) => {
                    cluster.known().metadata_cache.clear();
                }
                Err(error) if error.is_transient() => {
                    cluster.known().metadata_cache.clear();
                    failed.insert(partition, error);
                }
                outcome => {
                    settled.insert(partition, outcome);
                }
            }
        }
        let Some(error) = failed.values().next().cloned() else { continue };

        // A partition may stay offline until a disk is repaired, so the wait for it is short.
        let is_brief = retries == Retries::Brief || failed.values().all(ClientError::is_offline);
        let until = if is_brief { brief_deadline } else { retry_deadline };
        match backoff.wait(until, cluster.options(), error) {
            Ok(()) => {}
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            // There is no time for another round, so each failed partition keeps its last error.
            Err(_) => {
                // A broker that hangs uses up the whole deadline, even without retries.
                if !is_brief || deadline.left(cluster.clock()).is_none() {
                    cluster.known().silent_brokers.give_up(cluster.clock().instant());
                }
                settled.extend(failed.into_iter().map(|(partition, error)| (partition, Err(error))));
            }
        }
    }
}

/// Whether a broker may give this permanent error only because it has lost the partition, or now follows it.
fn may_be_from_former_leader(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::OffsetOutOfRange)
    )
}

/// Where the requests for some partitions go.
struct Routes<'a, A> {
    by_leader: BTreeMap<Address, Vec<Asked<'a, A>>>,
    without_leader: Vec<(TopicPartition, ClientError)>,
}

impl<'a, A> Routes<'a, A> {
    fn new(metadata: &Metadata, partitions: &[Asked<'a, A>]) -> Self {
        let mut routes = Self { by_leader: BTreeMap::new(), without_leader: Vec::new() };
        for &(partition, argument) in partitions {
            match metadata.leader(&partition.topic, partition.partition) {
                Ok(leader) => routes.by_leader.entry(leader.clone()).or_default().push((partition, argument)),
                Err(error) => routes.without_leader.push((partition.clone(), error)),
            }
        }
        routes
    }
}

/// Asks each leader once. Every partition of the routes gets a result.
fn ask_leaders<A: Sync, T: Send>(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, A>,
    routes: Routes<'_, A>,
    deadline: Deadline,
    ask: &(
         impl Fn(&mut Connection, &[Asked<'_, A>], Deadline, &mut PerPartition<T>) -> Result<(), ClientError>
         + Sync
     ),
) -> Result<PerPartition<T>, ClientError> {
    let Routes { by_leader, without_leader } = routes;
    let mut outcomes: PerPartition<T> =
        without_leader.into_iter().map(|(partition, error)| (partition, Err(error))).collect();

    let answers = cluster.at_once(
        &by_leader,
        deadline,
        |connection, partitions: &Vec<Asked<'_, A>>, deadline, found: &mut PerPartition<T>| {
            ask(connection, partitions, deadline, found)
        },
    )?;

    for (partitions, (found, request_outcome)) in by_leader.into_values().zip(answers) {
        // An answer about a partition that the caller has not asked for is dropped.
        outcomes.extend(found.into_iter().filter(|(partition, _)| asked.contains_key(partition)));

        // A partition without an answer gets the error of the request, or else an error about the incomplete
        // response.
        let error = match request_outcome {
            Err(error) => error,
            Ok(()) => {
                let first = partitions.first().map(|(partition, _)| partition.to_string());
                ClientError::incomplete("leader's", first.unwrap_or_default())
            }
        };
        for (partition, _) in partitions {
            outcomes.entry(partition.clone()).or_insert_with(|| Err(error.clone()));
        }
    }
    Ok(outcomes)
}
