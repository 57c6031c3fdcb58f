//! What a recorder needs from a cluster to read `__consumer_offsets`: the ends of its partitions, and the retention of offsets.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, Retention};
use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition, history, stamps, topics};
use milepost_history::{Context, Event, Place, Recorder};
use milepost_model::{Offset, Timestamp};

use crate::offsets_topic::OffsetsTopic;
use crate::reason::Reason;

pub use crate::offsets_topic::TOPIC;

const RETENTION: &str = "offsets.retention.minutes";
/// The most groups whose retention is remembered.
const GROUPS_MAX: usize = 10_000;

/// The most partitions whose first record is looked up in one step.
const LOOKUPS_MAX: usize = 200;

/// The ends of partitions.
pub(super) type Ends = BTreeMap<TopicPartition, Offset>;

/// The id by which a history names its cluster. Brokers before Kafka 0.10.1 have none.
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
pub(super) fn is_hidden(error: &ClientError) -> bool {
    is_forbidden(error) || Reason::from(error).is_gone()
}

/// The ends of the partitions of these groups, or of all. There are none until the first group creates the topic.
pub(super) fn ends(
    cluster: &mut Cluster,
    metadata: &Metadata,
    groups: Option<&BTreeSet<String>>,
) -> Result<Ends, ClientError> {
    let topic = match OffsetsTopic::in_metadata(cluster, metadata) {
        Err(error) if Reason::from(&error).is_gone() => {
            if groups::list(cluster, &groups::ListFilter::default())?.groups.is_empty() {
                return Ok(Ends::new());
            }
            // The first group has just created it, or the cluster hides it.
            OffsetsTopic::find(cluster)?
        }
        found => found?,
    };
    let partitions: BTreeSet<_> = match groups {
        Some(groups) => groups.iter().map(|group| topic.partition_of(group)).collect(),
        None => topic.partitions().collect(),
    };
    let asked = partitions.into_iter().map(|index| (TopicPartition::new(TOPIC, index), Moment::Latest));
    let found = offsets::list(cluster, &asked.collect())?;
    let lacking =
        |one: &TopicPartition| ClientError::Incomplete { what: "ListOffsets".into(), lacks: one.to_string() };
    found.into_iter().map(|(one, end)| end.ok_or_else(|| lacking(&one)).map(|end| (one, end))).collect()
}

/// Fails unless the user may read the topic.
pub(super) fn check_right(cluster: &mut Cluster, ends: &Ends) -> Result<(), ClientError> {
    let first = ends.iter().take(1).map(|(one, end)| (one.clone(), *end)).collect();
    stamps::first_at(cluster, &first)?.into_values().try_for_each(|found| found.map(drop))
}

/// Fails unless the user may read the topic, or no group has created it yet.
///
/// # Errors
/// Why it cannot be read.
pub fn check_readable(cluster: &mut Cluster) -> Result<(), ClientError> {
    let metadata = cluster.metadata(Some(&[TOPIC]))?;
    let ends = ends(cluster, &metadata, None)?;
    check_right(cluster, &ends)
}

/// Begins the partitions again that have lost records which the recorder has seen. Returns whether there are any.
pub(super) fn restart_shorter(recorder: &mut Recorder, ends: &Ends, now: Timestamp) -> bool {
    let is_shorter = |(one, end): &(&TopicPartition, &Offset)| **end < recorder.seen_until(one.partition);
    let shorter: Vec<_> = ends.iter().filter(is_shorter).collect();
    shorter.iter().for_each(|(one, _)| recorder.restart_source(one.partition, now));
    !shorter.is_empty()
}

/// The retentions of offsets that the cluster has reported. `None` is one that it has not.
#[derive(Debug, Default)]
pub(super) struct Retentions {
    /// The number of questions about first records since then.
    lookups: usize,
    of_broker: Option<Option<Retention>>,
    of_groups: BTreeMap<String, Option<Retention>>,
}

/// The context of a recorder. It asks the cluster when a group loses offsets, and collects the events.
pub(super) struct Asking<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) retentions: &'a mut Retentions,
    pub(super) events: &'a mut Vec<Event>,
}

/// The retention of the offsets of these groups, as far as the cluster tells it.
pub fn retentions(cluster: &mut Cluster, names: &[&str]) -> BTreeMap<String, Retention> {
    if !history::is_milepost(cluster).unwrap_or(false) {
        let Some(retention) = of_broker(cluster) else { return BTreeMap::new() };
        return names.iter().map(|name| ((*name).to_owned(), retention)).collect();
    }
    let found = groups::retention(cluster, names).unwrap_or_default();
    found.into_iter().filter_map(|(name, retention)| Some((name, retention.ok()??.effective()))).collect()
}

fn of_broker(cluster: &mut Cluster) -> Option<Retention> {
    let brokers = cluster.metadata(Some(&[])).ok()?.brokers;
    let settings = topics::settings_of_a_broker(cluster, &brokers)?.ok()?;
    settings.get(RETENTION)?.parse().ok().map(Retention::Minutes)
}

impl Context for Asking<'_> {
    // Without an answer the event is a removal, which claims neither an expiry nor a deletion.
    fn offsets_retention_ms(&mut self, group: &str) -> Option<i64> {
        let (cluster, known) = (&mut *self.cluster, &mut *self.retentions);
        if known.of_groups.len() >= GROUPS_MAX {
            known.of_groups.clear();
        }
        let retention = known.of_groups.entry(group.to_owned()).or_insert_with(|| {
            match groups::retention(cluster, &[group]).ok()?.remove(group)? {
                Ok(Some(retention)) => Some(retention.effective()),
                // Kafka has no such setting for groups, so the user needs no right to see it.
                Ok(None) | Err(_) => *known.of_broker.get_or_insert_with(|| of_broker(cluster)),
            }
        });
        Some(match (*retention)? {
            Retention::Minutes(minutes) => i64::from(minutes) * 60_000,
            Retention::Forever => i64::MAX,
        })
    }

    fn is_newer(&mut self, place: &Place, time: Timestamp) -> bool {
        // Each answer takes a request, and a recorder that catches up would ask for every partition of every group.
        self.retentions.lookups += 1;
        let asked =
            [(TopicPartition::new(place.topic.clone(), place.partition), Moment::Time(time.plus_ms(1)))]
                .into();
        self.retentions.lookups <= LOOKUPS_MAX
            && offsets::list(self.cluster, &asked)
                .is_ok_and(|found| found.into_values().next() == Some(Some(Offset::ZERO)))
    }

    fn on_event(&mut self, event: &Event) {
        self.events.push(event.clone());
    }
}
