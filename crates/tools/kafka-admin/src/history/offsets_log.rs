//! What a recorder needs from a cluster to read `__consumer_offsets`: the ends of its partitions, and the
//! retention of offsets.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, Pending, Retention};
use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition, history, topics};
use milepost_history::{Context, Event, Recorder};
use milepost_model::{Offset, Timestamp};

use crate::collect;
use crate::offsets_topic::OffsetsTopic;
use crate::reason::Reason;

pub use crate::offsets_topic::TOPIC;

const RETENTION: &str = "offsets.retention.minutes";
pub(crate) const RETENTION_WITHIN_LOG: &str = "milepost.offsets.retention.within.log.minutes";
/// The most groups whose retention is remembered.
const GROUPS_MAX: usize = 10_000;
/// The most partitions whose first records are remembered.
const FIRST_RECORDS_MAX: usize = 200_000;

/// The ends of partitions.
pub(crate) type Ends = BTreeMap<TopicPartition, Offset>;

/// Returns the id by which a history names its cluster. Brokers before Kafka 0.10.1 have none.
#[must_use]
pub fn cluster_id(metadata: &Metadata) -> &str {
    metadata.cluster_id.as_deref().unwrap_or("unknown")
}

/// Whether the user lacks a right on a topic.
#[must_use]
pub fn is_forbidden(error: &ClientError) -> bool {
    Reason::from(error).code() == Some("TOPIC_AUTHORIZATION_FAILED")
}

/// Whether the user may not read the topic, or the cluster does not show it.
#[must_use]
pub fn is_hidden(error: &ClientError) -> bool {
    is_forbidden(error) || Reason::from(error).is_gone()
}

/// Returns the ends of the partitions of `__consumer_offsets` that hold these groups, or of all its
/// partitions. The result is empty until the first group creates the topic.
pub(crate) fn ends(
    cluster: &mut Cluster,
    metadata: &Metadata,
    groups: Option<&BTreeSet<String>>,
) -> Result<Ends, ClientError> {
    let topic = match OffsetsTopic::in_metadata(cluster, metadata) {
        Err(error) if Reason::from(&error).is_gone() => {
            if groups::list(cluster, &groups::ListFilter::default())?.groups.is_empty() {
                return Ok(Ends::new());
            }
            // Groups exist, so either the first one has just created the topic, or the cluster hides it.
            let metadata = cluster.fresh_metadata(Some(&[TOPIC]))?;
            OffsetsTopic::in_metadata(cluster, &metadata)?
        }
        found => found?,
    };
    let partitions: BTreeSet<_> = match groups {
        Some(groups) => groups.iter().map(|group| topic.partition_of(group)).collect(),
        None => topic.partitions().collect(),
    };

    let request =
        partitions.into_iter().map(|index| (TopicPartition::new(TOPIC, index), Moment::Latest)).collect();
    let mut ends = Ends::new();
    for (partition, end) in offsets::list(cluster, &request)? {
        let Some(end) = end else {
            return Err(ClientError::Incomplete { what: "ListOffsets".into(), lacks: partition.to_string() });
        };
        ends.insert(partition, end);
    }
    Ok(ends)
}

/// Makes the recorder start again in each partition that ends before what the recorder has seen of it, and so
/// was truncated or replaced. Returns whether there was such a partition.
pub(super) fn restart_truncated(recorder: &mut Recorder, ends: &Ends, now: Timestamp) -> bool {
    let truncated: Vec<_> =
        ends.iter().filter(|(log, end)| **end < recorder.seen_until(log.partition)).collect();
    for (log, _) in &truncated {
        recorder.restart_source(log.partition, now);
    }
    !truncated.is_empty()
}

/// What a [`ClusterContext`] remembers between the recorder's questions.
#[derive(Debug, Default)]
pub(super) struct LookupCache {
    /// The time of the record at the offset 0 of partitions, or `None` if there is no such record.
    first_records: BTreeMap<TopicPartition, Option<Timestamp>>,
    /// The broker's retention of offsets. The outer `None` means "not asked yet", and the inner one "the
    /// broker did not tell".
    broker_retention: Option<Option<Retention>>,
    /// The retention of each group that was asked about. `None` means that the cluster did not tell.
    group_retentions: BTreeMap<String, Option<Retention>>,
}

/// The context of a recorder that runs outside the cluster. It passes the recorder's questions to the
/// cluster, and collects the events.
pub(super) struct ClusterContext<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) cache: &'a mut LookupCache,
    pub(super) events: &'a mut Vec<Event>,
}

/// Returns the retention of the offsets of these groups, as far as the cluster tells it.
pub fn retentions(cluster: &mut Cluster, names: &[&str]) -> BTreeMap<String, Retention> {
    retentions_with(cluster, names, None)
}

/// The same for offsets that lie within their logs, which a milepost server may keep for longer.
pub fn retentions_within_log(cluster: &mut Cluster, names: &[&str]) -> BTreeMap<String, Retention> {
    let is_milepost = history::is_milepost(cluster).unwrap_or(false);
    let within_log = if is_milepost { read_broker_retention(cluster, RETENTION_WITHIN_LOG) } else { None };
    retentions_with(cluster, names, within_log)
}

fn retentions_with(
    cluster: &mut Cluster,
    names: &[&str],
    within_log: Option<Retention>,
) -> BTreeMap<String, Retention> {
    // Only milepost's server has a retention for each group. In Kafka, the broker's setting applies to all.
    if !history::is_milepost(cluster).unwrap_or(false) {
        let Some(retention) = broker_retention(cluster) else { return BTreeMap::new() };
        return names.iter().map(|name| ((*name).to_owned(), retention)).collect();
    }

    let mut retentions = BTreeMap::new();
    for (name, answer) in groups::retention(cluster, names).unwrap_or_default() {
        if let Ok(Some(retention)) = answer {
            let within_log = within_log.filter(|_| !milepost_model::is_throw_away_name(&name));
            retentions
                .insert(name, retention.overriding_default().or(within_log).unwrap_or(retention.default));
        }
    }
    retentions
}

/// Returns `offsets.retention.minutes`, or else what the profile states.
fn broker_retention(cluster: &mut Cluster) -> Option<Retention> {
    if let Some(retention) = read_broker_retention(cluster, RETENTION) {
        return Some(retention);
    }
    let minutes = cluster.options().stated.offsets_retention_ms?.unsigned_abs().div_ceil(60_000);
    Some(i32::try_from(minutes).map_or(Retention::Forever, Retention::Minutes))
}

/// The same in milliseconds.
pub(crate) fn broker_retention_ms(cluster: &mut Cluster) -> Option<i64> {
    read_broker_retention(cluster, RETENTION).map(to_ms).or(cluster.options().stated.offsets_retention_ms)
}

fn to_ms(retention: Retention) -> i64 {
    match retention {
        Retention::Minutes(minutes) => i64::from(minutes) * 60_000,
        Retention::Forever => i64::MAX,
    }
}

fn read_broker_retention(cluster: &mut Cluster, setting: &str) -> Option<Retention> {
    let brokers = cluster.metadata(Some(&[])).ok()?.brokers;
    let settings = topics::settings_of_a_broker(cluster, &brokers)?.ok()?;
    settings.get(setting)?.parse().ok().map(Retention::Minutes)
}

impl ClusterContext<'_> {
    /// Returns the retention of a group's offsets from the cache, or else from the cluster.
    fn cached_retention(&mut self, group: &str) -> Option<Retention> {
        // Emptying the cache bounds its memory, and only costs new requests.
        if self.cache.group_retentions.len() >= GROUPS_MAX {
            self.cache.group_retentions.clear();
        }
        if let Some(retention) = self.cache.group_retentions.get(group) {
            return *retention;
        }

        let retention = self.fetch_retention(group);
        self.cache.group_retentions.insert(group.to_owned(), retention);
        retention
    }

    /// Asks the cluster for the retention of a group's offsets. If the group has none of its own, the
    /// broker's applies.
    fn fetch_retention(&mut self, group: &str) -> Option<Retention> {
        let answer = groups::retention(self.cluster, &[group]).ok()?.remove(group)?;
        match answer {
            Ok(Some(retention)) => Some(retention.effective()),
            // Kafka has no such setting for groups, so a refusal to show it must not keep us from using the
            // broker's.
            Ok(None) | Err(_) => {
                *self.cache.broker_retention.get_or_insert_with(|| broker_retention(self.cluster))
            }
        }
    }
}

impl Context for ClusterContext<'_> {
    // Without an answer, the recorder calls the event a removal, which claims neither an expiry nor a
    // deletion.
    fn offsets_retention_ms(&mut self, group: &str) -> Option<i64> {
        self.cached_retention(group).map(to_ms)
    }

    fn is_newer(&mut self, partition: &TopicPartition, time: Timestamp) -> bool {
        if !self.cache.first_records.contains_key(partition) {
            if self.cache.first_records.len() >= FIRST_RECORDS_MAX {
                self.cache.first_records.clear();
            }
            // Without an answer, the record is not known to be newer.
            self.cache
                .first_records
                .extend(first_records(self.cluster, &partition.topic).unwrap_or_default());
        }
        self.cache.first_records.entry(partition.clone()).or_default().is_some_and(|first| first > time)
    }

    fn covered_by_commits(
        &mut self,
        group: &str,
        starts: &BTreeMap<TopicPartition, Offset>,
    ) -> BTreeSet<TopicPartition> {
        let answers = groups::committed(self.cluster, &[group], Pending::Refused);
        let stable = answers.and_then(|mut answers| answers.remove(group).unwrap_or(Ok(BTreeMap::new())));
        collect::covered_by_commits(stable.as_ref(), starts)
    }

    fn on_event(&mut self, event: &Event) {
        self.events.push(event.clone());
    }
}

/// Returns the time of the record at the offset 0 in each partition of a topic. A recorder that catches up
/// asks about all of them, for one group after the other.
fn first_records(
    cluster: &mut Cluster,
    topic: &str,
) -> Result<BTreeMap<TopicPartition, Option<Timestamp>>, ClientError> {
    let partitions = cluster.metadata(Some(&[topic]))?.partitions_of(topic)?;
    let mut times = BTreeMap::new();
    for (partition, found) in offsets::look_up_all(cluster, partitions, Moment::Time(Timestamp(0)))? {
        let first = found.ok().flatten().filter(|found| found.offset == Offset::ZERO);
        times.insert(partition, first.and_then(|found| found.timestamp));
    }
    Ok(times)
}
