//! Collects the facts for a forecast. What the user may not read stays unknown.
//!
//! A [`Start`] is the position from which a group will read a partition, with the ends of its log.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use milepost_client::offsets::{self, Found, Moment};
use milepost_client::{ClientError, Cluster, TopicPartition, stamps, topics};
use milepost_model::{Offset, Timestamp};

use super::present::SAMPLE_MS;
use super::{Deletion, Facts, PRODUCTION_MIN_MS, PRODUCTION_MS, Start, rate};

/// The most partitions whose records are sampled for their size. Any other partition gets the mean of its
/// topic.
const SAMPLES_MAX: usize = 64;

/// How many facts to collect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The facts for sizes and times. This fetches few records, however many partitions there are.
    Totals,
    /// Also the facts for losses to retention, and for the present rates. This fetches a record of each
    /// partition with lag.
    Losses,
}

/// Collects the facts about these partitions.
///
/// # Errors
/// If the cluster does not answer.
pub fn facts(
    cluster: &mut Cluster,
    starts: Vec<Start>,
    depth: Depth,
    now: Timestamp,
) -> Result<Vec<Facts>, ClientError> {
    let readable = || starts.iter().filter(|start| start.log.is_ok());
    let mut first_unread = BTreeMap::new();
    let mut topic_names = BTreeSet::new();
    if depth == Depth::Losses {
        for start in &starts {
            if let Some(unread) = start.unread()
                && !unread.is_empty()
            {
                first_unread.insert(start.partition.clone(), unread.start);
            }
        }
        topic_names.extend(readable().map(|start| &*start.partition.topic));
    }

    let hour_ago = Moment::Time(now.plus_ms(-PRODUCTION_MS));
    let minute_ago = Moment::Time(now.plus_ms(-SAMPLE_MS));
    let (sizes, mut first_recent, mut next_records, mut first_in_minute, settings) =
        thread::scope(|scope| {
            let first_recent = cluster.spawn(scope, |cluster| {
                offsets::look_up_all(cluster, readable().map(|start| start.partition.clone()), hour_ago)
            });
            let next_records = cluster.spawn(scope, |cluster| stamps::first_at(cluster, &first_unread));
            let first_in_minute = cluster.spawn(scope, |cluster| {
                offsets::look_up_all(cluster, first_unread.keys().cloned(), minute_ago)
            });
            let settings = cluster
                .spawn(scope, |cluster| topics::settings_of_topics(cluster, &Vec::from_iter(topic_names)));
            let sizes = sample_sizes(cluster, &starts)?;
            Ok::<_, ClientError>((
                sizes,
                first_recent.join()?,
                next_records.join()?,
                first_in_minute.join()?,
                settings.join()?,
            ))
        })?;

    let mut facts = Vec::new();
    for start in starts {
        let next_time = match next_records.remove(&start.partition) {
            Some(Ok(Some(next))) => next.timestamp,
            _ => None,
        };
        let stamped_per_second = match first_recent.remove(&start.partition) {
            Some(Ok(first)) => rate_by_timestamps(&start, first, now),
            _ => None,
        };
        let stamped_end_minute_ago = match first_in_minute.remove(&start.partition) {
            Some(Ok(Some(first))) => Some(first.offset),
            // The log has got no record since.
            Some(Ok(None)) => start.log.as_ref().ok().map(|log| log.end),
            _ => None,
        };
        let stated =
            cluster.options().stated.topic_retention_ms(&start.partition.topic).map(Deletion::by_age);
        let deletion = match settings.get(&*start.partition.topic) {
            Some(Ok(settings)) => Deletion::from_settings(settings).or(stated),
            Some(Err(_)) => stated,
            None => None,
        };
        let bytes_per_offset = sizes.bytes_per_offset(&start.partition);
        facts.push(Facts {
            start,
            bytes_per_offset,
            next_time,
            stamped_per_second,
            stamped_end_minute_ago,
            deletion,
        });
    }
    Ok(facts)
}

/// Returns the growth of a log in records a second. `first` is its first record of the last hour, or `None`
/// if it has got none.
fn rate_by_timestamps(start: &Start, first: Option<Found>, now: Timestamp) -> Option<f64> {
    let log = start.log.as_ref().ok()?;
    let Some(first) = first else { return Some(0.0) };

    // A log that begins within the hour may be younger than an hour, or have lost its earlier records. Only
    // the time since its first record counts then.
    let ms = if first.offset > log.start { PRODUCTION_MS } else { now.0 - first.timestamp?.0 };
    if ms < PRODUCTION_MIN_MS {
        return None;
    }
    // The end of the log was read before the search by time, so the record that was found may lie after it.
    Some(rate(first.offset.min(log.end), log.end, ms))
}

/// The stored size of some offsets of a log.
#[derive(Clone, Copy, Default)]
struct Sample {
    bytes: f64,
    offsets: f64,
}

/// The samples of single partitions, and their sums for each topic.
#[derive(Default)]
struct Sizes {
    partitions: BTreeMap<TopicPartition, Sample>,
    topics: BTreeMap<String, Sample>,
}

impl Sizes {
    /// Returns the mean size in the partition's own sample or, if it has none, in the samples of its topic.
    fn bytes_per_offset(&self, partition: &TopicPartition) -> Option<f64> {
        let sample = self.partitions.get(partition).or_else(|| self.topics.get(&*partition.topic))?;
        Some(sample.bytes / sample.offsets)
    }
}

/// Samples the size of records in at most [`SAMPLES_MAX`] partitions: first the largest backlog of each
/// topic, then the largest others.
fn sample_sizes(cluster: &mut Cluster, starts: &[Start]) -> Result<Sizes, ClientError> {
    let mut with_records: Vec<&Start> =
        starts.iter().filter(|start| start.log.as_ref().is_ok_and(|log| !log.is_empty())).collect();
    with_records.sort_by_key(|start| std::cmp::Reverse(start.records()));
    let mut seen_topics = BTreeSet::new();
    let (largest_in_topic, others): (Vec<&Start>, Vec<&Start>) =
        with_records.into_iter().partition(|start| seen_topics.insert(&start.partition.topic));

    let mut sample_offsets = BTreeMap::new();
    for start in largest_in_topic.into_iter().chain(others).take(SAMPLES_MAX) {
        let Some(unread) = start.unread() else { continue };
        // The sample is taken in the middle of the backlog. Without a backlog, it is taken at the last record
        // of the log.
        let middle = unread.start.0.midpoint(unread.end.0).min(unread.end.0 - 1);
        sample_offsets.insert(start.partition.clone(), Offset(middle));
    }

    let mut sizes = Sizes::default();
    for (partition, answer) in stamps::sizes_at(cluster, &sample_offsets)? {
        let Ok(Some(stamps::SizeSample { bytes, offsets: offsets @ 1.., .. })) = answer else { continue };
        let sample = Sample { bytes: bytes as f64, offsets: offsets as f64 };
        let topic_sum = sizes.topics.entry(partition.topic.to_string()).or_default();
        topic_sum.bytes += sample.bytes;
        topic_sum.offsets += sample.offsets;
        sizes.partitions.insert(partition, sample);
    }
    Ok(sizes)
}
