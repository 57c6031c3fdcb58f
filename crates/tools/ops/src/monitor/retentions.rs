//! Learns when the logs of a cluster delete records: the settings of topics, and the sizes and times of
//! records.
//!
//! If the cluster hides the settings of a topic, the profile counts, and without that the deletions that the
//! polls have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, TopicPartition, stamps, topics};
use milepost_kafka_admin::checkup::TopicSettings;
use milepost_kafka_admin::forecast::Deletion;
use milepost_kafka_admin::{GroupFacts, PartitionFacts};
use milepost_model::{Offset, Timestamp};

use super::deletions::Deletions;
use super::timeline::Timeline;
use milepost_assess::{LimitSource, Lowered};

/// The settings of a topic are read again after this time.
const SETTINGS_RENEWAL: Duration = Duration::from_secs(60);
/// A refused request for settings is repeated less often, because the cluster logs each refusal.
const SETTINGS_RENEWAL_AFTER_REFUSAL: Duration = Duration::from_secs(900);
/// The times of the records in a log are learned again after this time. On tiered storage, each lookup is a
/// remote read.
const LOG_RENEWAL: Duration = Duration::from_secs(1_800);
/// The size of the records in a log is sampled again after this time.
const SAMPLE_RENEWAL: Duration = Duration::from_secs(300);
/// A lowered retention is news for this long.
const LOWERED_KEPT_MS: i64 = 86_400_000;
/// Kafka Streams itself deletes what it has read of the topics whose names end so.
const PURGED_SUFFIX: &str = "-repartition";
/// The most logs that one call samples for the size of their records.
const SAMPLES_MAX: usize = 256;
/// The longest time that one poll spends on lookups of times. The next poll continues them.
const LOOKUPS_MAX: Duration = Duration::from_secs(3);

/// What decides when a log deletes the record at a group's position. `None` means unknown.
#[derive(Clone, Copy, Default)]
pub(super) struct Retention {
    pub(super) deletion: Option<Deletion>,
    pub(super) source: LimitSource,
    pub(super) bytes_per_offset: Option<f64>,
    /// The earliest time from which retention may count for the next record.
    pub(super) since: Option<Timestamp>,
    /// The next record has waited at least so long.
    pub(super) waited_ms: Option<i64>,
}

impl Retention {
    /// Whether the topic is known to delete segments by age or by size.
    pub(super) fn has_limit(self) -> bool {
        self.deletion.is_some_and(Deletion::has_limit)
    }

    /// Whether the topic is known to be compacted. Only such a topic has a limit for tombstones.
    pub(super) fn is_compacted(self) -> bool {
        self.deletion.is_some_and(|deletion| deletion.tombstones_after_ms.is_some())
    }
}

/// How long a group's next record has been in its log.
#[derive(Clone, Copy)]
struct RecordWait {
    /// The earliest time from which retention may count.
    since: Timestamp,
    at_least_ms: i64,
}

/// What the settings of a topic say about deletion.
#[derive(Clone, Copy)]
struct Topic {
    /// This is `None` if the cluster refuses to show the settings, or lacks one of them.
    deletion: Option<Deletion>,
    stated: Option<Deletion>,
    renew_at: Instant,
}

/// A log with retention, in which a group has had lag.
struct Log {
    renew_at: Instant,
    offsets: Range<Offset>,
    timeline: Timeline,
    /// The lowest position of any group in this poll.
    lowest_position: Option<Offset>,
    /// Whether only lookups can tell the time of `lowest_position`.
    needs_precision: bool,
    sample_at: Instant,
    bytes_per_offset: Option<f64>,
}

/// What is known about the retention of the topics and logs of one cluster. All groups share it.
#[derive(Default)]
pub(super) struct Retentions {
    topics: BTreeMap<Arc<str>, Topic>,
    logs: BTreeMap<TopicPartition, Log>,
    /// The topics whose retention was lowered.
    lowered: BTreeMap<Arc<str>, Lowered>,
    /// The logs whose retention neither the cluster nor the profile tells.
    deletions: BTreeMap<TopicPartition, Deletions>,
    /// The time that this poll has spent on lookups of times.
    spent_on_lookups: Duration,
    /// Whether [`SAMPLES_MAX`] and [`LOOKUPS_MAX`] are off, because no later poll continues the work.
    pub(super) is_exhaustive: bool,
}

/// For each log, the positions of the groups that have lag in it.
type Positions<'a> = BTreeMap<&'a TopicPartition, BTreeSet<Offset>>;

impl Retentions {
    /// Returns what has been learned about the retention of a group's next record in one partition.
    pub(super) fn at_position(&self, facts: &PartitionFacts, now: Timestamp) -> Retention {
        let wait = self.wait_of_next_record(facts, now);
        Retention {
            deletion: self.deletion(&facts.partition),
            source: self.source(&facts.partition),
            bytes_per_offset: self.logs.get(&facts.partition).and_then(|log| log.bytes_per_offset),
            since: wait.map(|wait| wait.since),
            waited_ms: wait.map(|wait| wait.at_least_ms).filter(|waited_ms| *waited_ms > 0),
        }
    }

    /// Returns how long the group's next record has waited, or `None` if the lookups do not tell.
    fn wait_of_next_record(&self, facts: &PartitionFacts, now: Timestamp) -> Option<RecordWait> {
        let log = self.logs.get(&facts.partition)?;
        let offset = facts.position.next()?;
        let retention_ms = self.deletion(&facts.partition)?.after_ms?;

        let has_unread_record = match facts.next_record {
            // An age of 0 means that a fetch has found only markers of transactions.
            Some(next_record) => next_record.age_ms > 0,
            // Without a fetch, a lag of one may be such a marker, whose loss loses no record.
            None => facts.lag().behind().is_some_and(|lag| lag > 1),
        };
        if !has_unread_record {
            return None;
        }

        let since = log.timeline.time(offset, retention_ms, now)?;
        let latest_ms = log.timeline.bounds(offset, now).latest_ms;
        Some(RecordWait { since, at_least_ms: now.0 - latest_ms })
    }

    /// Returns the limits of a partition's topic, if they are known.
    pub(super) fn deletion(&self, partition: &TopicPartition) -> Option<Deletion> {
        let topic = self.topics.get(&partition.topic)?;
        let assumed = || self.deletions.get(partition)?.retention_ms().map(Deletion::by_age);
        topic.deletion.or(topic.stated).or_else(assumed)
    }

    /// Returns where the limits of a partition come from, or came from until an assumption ended.
    pub(super) fn source(&self, partition: &TopicPartition) -> LimitSource {
        let have_deletions_agreed = self.deletions.get(partition).is_some_and(Deletions::have_agreed);
        match self.topics.get(&partition.topic) {
            Some(Topic { deletion: None, stated: Some(_), .. }) => LimitSource::Profile,
            Some(Topic { deletion: None, .. }) if have_deletions_agreed => LimitSource::Deletions,
            _ => LimitSource::System,
        }
    }

    /// Forgets what is outdated, and refills the budget for lookups.
    pub(super) fn begin_poll(&mut self, now: Instant) {
        // Each attempt to renew settings moves `renew_at`, also one that fails. So settings that are long
        // overdue belong to a topic that no group reads.
        self.topics.retain(|_, topic| now < topic.renew_at + SETTINGS_RENEWAL_AFTER_REFUSAL);
        self.deletions.retain(|partition, _| self.topics.contains_key(&partition.topic));
        self.lowered.retain(|topic, _| self.topics.contains_key(topic));
        self.logs.retain(|_, log| now < log.renew_at && !log.timeline.is_full());

        for log in self.logs.values_mut() {
            log.lowest_position = None;
        }
        self.spent_on_lookups = Duration::ZERO;
    }

    /// Learns the limits of the logs that these groups read.
    pub(super) fn learn_limits(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let partitions = groups.iter().flat_map(|group| &group.partitions).filter(|facts| facts.log.is_ok());
        let topics = partitions.map(|facts| &*facts.partition.topic).collect();
        // An error about the settings of one topic must not keep the other topics from being learned, so it
        // is returned last.
        let settings_result = self.renew_settings(cluster, topics);
        self.watch_deletions(cluster, groups, now)?;
        settings_result
    }

    /// Notes the starts of the logs without known limits, and looks up the first record after a deletion.
    fn watch_deletions(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let mut shortened = BTreeSet::new();
        for PartitionFacts { partition, log, .. } in groups.iter().flat_map(|group| &group.partitions) {
            let Ok(log) = log else { continue };
            let is_untold =
                matches!(self.topics.get(&partition.topic), Some(Topic { deletion: None, stated: None, .. }));
            if !is_untold || partition.topic.ends_with(PURGED_SUFFIX) || shortened.contains(partition) {
                continue;
            }
            let start = log.start.offset;
            let deletions = self.deletions.entry(partition.clone()).or_insert(Deletions::new(start, now));
            if deletions.note_start(start, now) {
                shortened.insert(partition.clone());
            }
        }

        // A log that starts exactly at a committed offset was purged by its consumer, and not by retention.
        for facts in groups.iter().flat_map(|group| &group.partitions) {
            if facts.log.as_ref().is_ok_and(|log| facts.position.next() == Some(log.start.offset)) {
                shortened.remove(&facts.partition);
            }
        }

        for (partition, answer) in offsets::look_up_all(cluster, shortened, Moment::Time(Timestamp(0)))? {
            // Without an answer, this deletion teaches nothing, and the retention stays as unknown as it was.
            if let Ok(Some(first)) = answer
                && let Some(written) = first.timestamp
                && let Some(deletions) = self.deletions.get_mut(&partition)
            {
                deletions.note_first_record(written);
            }
        }
        Ok(())
    }

    /// Asks the cluster for the sizes of records, and for the times of the positions whose next records do
    /// not settle them.
    pub(super) fn learn_positions(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let mut positions = Positions::new();
        for facts in groups.iter().flat_map(|group| &group.partitions) {
            let Some(offset) = self.note_position(facts, cluster.clock().instant(), now) else { continue };
            let open = positions.entry(&facts.partition).or_default();
            if !self.is_far_from_retention(facts) {
                open.insert(offset);
            }
        }

        self.sample_record_sizes(cluster, &positions)?;
        self.look_up_times(cluster, positions, now)
    }

    /// Whether the next record has more than half of its retention left. Lookups could only show that it
    /// stays even longer.
    fn is_far_from_retention(&self, facts: &PartitionFacts) -> bool {
        let Some(next_record) = facts.next_record else { return false };
        let retention_ms = self.deletion(&facts.partition).and_then(|deletion| deletion.after_ms);
        retention_ms.is_none_or(|retention_ms| next_record.age_ms < retention_ms / 2)
    }

    /// Reads the settings that are missing or old. It fails only after a stop, or if a topic is left without
    /// settings for a reason that may pass.
    fn renew_settings(&mut self, cluster: &mut Cluster, topics: BTreeSet<&str>) -> Result<(), ClientError> {
        let now = cluster.clock().instant();
        let is_due = |name: &&str| self.topics.get(*name).is_none_or(|topic| now >= topic.renew_at);
        let due: Vec<&str> = topics.into_iter().filter(is_due).collect();
        let answers = match topics::settings_of_topics(cluster, &due) {
            Ok(answers) => answers,
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => due.iter().map(|name| ((*name).to_owned(), Err(error.clone()))).collect(),
        };
        self.take_settings(cluster, &answers)
    }

    /// Takes settings that were just read. It fails if a topic is left without settings for a reason that may
    /// pass.
    pub(super) fn take_settings(
        &mut self,
        cluster: &Cluster,
        answers: &TopicSettings,
    ) -> Result<(), ClientError> {
        let now = cluster.clock().instant();
        let mut result = Ok(());
        for (name, answer) in answers {
            let stated = cluster.options().stated.topic_retention_ms(name).map(Deletion::by_age);
            let topic = match answer {
                Ok(settings) => Topic {
                    deletion: Deletion::from_settings(settings),
                    stated,
                    renew_at: now + SETTINGS_RENEWAL,
                },
                // The broker has refused for good, as when a permission is missing.
                Err(error) if is_lasting_refusal(error) => {
                    Topic { deletion: None, stated, renew_at: now + SETTINGS_RENEWAL_AFTER_REFUSAL }
                }
                // The failure may pass, so the old settings stay in use.
                Err(error) => {
                    let Some(old) = self.topics.get(name.as_str()) else {
                        result = Err(error.clone());
                        continue;
                    };
                    Topic { deletion: old.deletion, stated, renew_at: now + SETTINGS_RENEWAL }
                }
            };
            if let Some(limits) = topic.deletion {
                self.note_limits(name, limits, cluster.clock().now().0);
            }
            self.topics.insert(name.as_str().into(), topic);
        }
        result
    }

    /// Notes the present limits of a known topic, and returns the higher ones that it has lately had.
    pub(super) fn note_limits(&mut self, topic: &str, limits: Deletion, now_ms: i64) -> Option<Lowered> {
        let before = self.topics.get_mut(topic)?.deletion.replace(limits)?;
        let earlier = self.lowered.remove(topic).filter(|lowered| now_ms - lowered.time_ms < LOWERED_KEPT_MS);
        let lowered =
            if is_lower(limits, before) { Lowered { from: before, time_ms: now_ms } } else { earlier? };
        if !is_lower(limits, lowered.from) {
            return None;
        }
        self.lowered.insert(topic.into(), lowered);
        Some(lowered)
    }

    /// Notes a group's position in a log. Returns the position if the group has unread records there that
    /// retention can delete.
    fn note_position(
        &mut self,
        facts: &PartitionFacts,
        now: Instant,
        wall_time: Timestamp,
    ) -> Option<Offset> {
        let bounds = facts.log.as_ref().ok()?;
        let offsets = bounds.start.offset..bounds.end.offset;

        // A log whose start or end has gone back was truncated or created again, so its offsets belong to
        // other records.
        if let Some(log) = self.logs.get(&facts.partition)
            && (offsets.start < log.offsets.start || offsets.end < log.offsets.end)
        {
            self.logs.remove(&facts.partition);
        }

        let position = facts.position.next()?;
        let deletion = self.deletion(&facts.partition)?;
        if !offsets.contains(&position) || !deletion.has_limit() {
            return None;
        }

        let log = self.logs.entry(facts.partition.clone()).or_insert_with(|| Log {
            renew_at: now + LOG_RENEWAL,
            offsets: offsets.clone(),
            timeline: Timeline::default(),
            lowest_position: None,
            needs_precision: false,
            sample_at: now,
            bytes_per_offset: None,
        });
        log.offsets = offsets;
        if log.lowest_position.is_none_or(|lowest| position <= lowest) {
            log.lowest_position = Some(position);
            // The age of a record says nothing if a clearly newer record precedes it.
            let earliest_ms = log.timeline.bounds(position, wall_time).earliest_ms;
            log.needs_precision = facts.next_record.is_none_or(|next| {
                earliest_ms.is_some_and(|earliest_ms| wall_time.0 - earliest_ms < next.age_ms / 10 * 9)
            });
        }
        Some(position)
    }

    /// Learns how many bytes an offset takes, in the logs that have a limit on their size.
    fn sample_record_sizes(
        &mut self,
        cluster: &mut Cluster,
        positions: &Positions<'_>,
    ) -> Result<(), ClientError> {
        let now = cluster.clock().instant();
        let samples_max = if self.is_exhaustive { usize::MAX } else { SAMPLES_MAX };
        let request = positions
            .keys()
            .filter_map(|&partition| Some((partition.clone(), self.offset_to_sample(partition, now)?)))
            .take(samples_max)
            .collect();

        for (partition, sample) in stamps::sizes_at(cluster, &request)? {
            let Some(log) = self.logs.get_mut(&partition) else { continue };
            // After a failure that may pass, the next call tries again.
            if !sample.as_ref().is_err_and(ClientError::is_transient) {
                log.sample_at = now + SAMPLE_RENEWAL;
            }
            if let Ok(Some(stamps::SizeSample { bytes, offsets: offset_count @ 1.., .. })) = sample {
                log.bytes_per_offset = Some(bytes as f64 / offset_count as f64);
            }
        }
        Ok(())
    }

    /// Returns the middle of the largest backlog in a log, or `None` if the log needs no sample.
    fn offset_to_sample(&self, partition: &TopicPartition, now: Instant) -> Option<Offset> {
        let has_size_limit = self.deletion(partition)?.above_bytes.is_some();
        let log = self.logs.get(partition)?;
        if !has_size_limit || now < log.sample_at {
            return None;
        }
        let lowest = log.lowest_position?;
        Some(Offset(lowest.0.midpoint(log.offsets.end.0)))
    }

    /// Looks up offsets by time, until the times of all `open` positions are precise enough, or this poll's
    /// budget is spent. Each round is one request, with one time for each log.
    fn look_up_times(
        &mut self,
        cluster: &mut Cluster,
        mut open: Positions<'_>,
        now: Timestamp,
    ) -> Result<(), ClientError> {
        while self.is_exhaustive || self.spent_on_lookups < LOOKUPS_MAX {
            let mut request = BTreeMap::new();
            for (&partition, positions) in &mut open {
                if let Some(time) = self.next_lookup(partition, positions, now) {
                    request.insert(partition.clone(), Moment::Time(time));
                }
            }
            if request.is_empty() {
                break;
            }

            let begun = cluster.clock().instant();
            for (partition, answer) in offsets::look_up(cluster, &request)? {
                let (Some(&Moment::Time(asked)), Some(log)) =
                    (request.get(&partition), self.logs.get_mut(&partition))
                else {
                    open.remove(&partition);
                    continue;
                };
                match answer {
                    // All records of the log are older than the time.
                    Ok(None) => log.timeline.note(asked, log.offsets.end, None),
                    Ok(Some(found)) if found.timestamp.is_some_and(|time| time >= asked) => {
                        log.timeline.note(asked, found.offset, found.timestamp);
                    }
                    // The lookup has failed, or the service answers only roughly, so more lookups would not
                    // help. The time of a position is then that of a fetched record, or unknown.
                    Ok(Some(_)) | Err(_) => {
                        open.remove(&partition);
                    }
                }
            }
            self.spent_on_lookups += cluster.clock().since(begun);
        }
        Ok(())
    }

    /// Returns the time to look up for the lowest of `positions` that still needs a lookup. It removes the
    /// lower ones, which are settled.
    fn next_lookup(
        &self,
        partition: &TopicPartition,
        positions: &mut BTreeSet<Offset>,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let log = self.logs.get(partition)?;
        let retention_ms = self.deletion(partition)?.after_ms?;
        if log.timeline.is_full() {
            return None;
        }

        while let Some(&position) = positions.first() {
            let is_lowest = log.needs_precision && log.lowest_position == Some(position);
            if let Some(time) = log.timeline.next_lookup(position, is_lowest, retention_ms, now) {
                return Some(time);
            }
            positions.pop_first();
        }
        None
    }
}

fn is_lasting_refusal(error: &ClientError) -> bool {
    matches!(error, ClientError::NoVersion { .. }) || (error.code().is_some() && !error.is_transient())
}

/// Whether either limit is lower than in `other`.
fn is_lower(limits: Deletion, other: Deletion) -> bool {
    let pairs = [(limits.after_ms, other.after_ms), (limits.above_bytes, other.above_bytes)];
    pairs.iter().any(|(limit, other)| limit.unwrap_or(i64::MAX) < other.unwrap_or(i64::MAX))
}

#[test]
fn each_lowering_has_its_own_time() {
    let topic = Topic {
        deletion: Some(Deletion::by_age(900)),
        stated: None,
        renew_at: milepost_client::Clock::default().instant(),
    };
    let mut retentions = Retentions { topics: [("t".into(), topic)].into(), ..Retentions::default() };
    for (limit_ms, now_ms, expected) in [(500, 1, (900, 1)), (500, 2, (900, 1)), (100, 3, (500, 3))] {
        let lowered = retentions.note_limits("t", Deletion::by_age(limit_ms), now_ms).unwrap();
        assert_eq!((lowered.from.after_ms.unwrap(), lowered.time_ms), expected);
    }
}
