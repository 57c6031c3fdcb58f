//! Learns when the logs of a cluster delete records: the settings of topics, and the sizes and times of records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, TopicPartition, stamps, topics};
use milepost_kafka_admin::forecast::Deletion;
use milepost_kafka_admin::{GroupFacts, PartitionFacts};
use milepost_model::{Offset, Timestamp};

use super::timeline::Timeline;

/// For how long settings count. A refused request is repeated less often, because the cluster logs each one.
const RENEWAL: Duration = Duration::from_secs(60);
const RENEWAL_AFTER_REFUSAL: Duration = Duration::from_secs(900);
/// For how long the sizes and times of a log count.
const LOG_RENEWAL: Duration = Duration::from_secs(300);
/// The most logs that one call samples for the size of their records.
const SAMPLES_MAX: usize = 256;
/// How long one poll looks up times. The next one continues.
const LOOKUPS_MAX: Duration = Duration::from_secs(3);

/// When a log deletes the records at a position. `None` is unknown.
#[derive(Clone, Copy, Default)]
pub(super) struct Retention {
    pub(super) deletion: Option<Deletion>,
    pub(super) bytes_per_offset: Option<f64>,
    /// The earliest time from which retention may count.
    pub(super) since: Option<Timestamp>,
    /// The next record has waited at least so long.
    pub(super) waited_ms: Option<i64>,
}

/// A log with retention, in which a group has had lag.
struct Log {
    until: Instant,
    offsets: Range<Offset>,
    timeline: Timeline,
    /// The lowest position in this poll.
    lowest: Option<Offset>,
    is_sampled: bool,
    bytes_per_offset: Option<f64>,
}

#[derive(Default)]
pub(super) struct Retentions {
    /// Each with the time until which it counts.
    topics: BTreeMap<Arc<str>, (Option<Deletion>, Instant)>,
    logs: BTreeMap<TopicPartition, Log>,
    looked_up_for: Duration,
}

type Positions<'a> = BTreeMap<&'a TopicPartition, BTreeSet<Offset>>;

impl Retentions {
    pub(super) fn of(&self, one: &PartitionFacts, now: Timestamp) -> Retention {
        let (deletion, log) = (self.deletion(&one.partition), self.logs.get(&one.partition));
        // A single offset may be the marker of a transaction, which only a fetch shows.
        let is_record = one.next_record.map_or(one.lag().behind() > Some(1), |next| next.age_ms > 0);
        let timed = log.zip(one.position.next()).filter(|_| is_record);
        let since = timed.and_then(|(log, offset)| log.timeline.time(offset, deletion?.after_ms?, now));
        let waited_ms = since.and(timed).map(|(log, offset)| now.0 - log.timeline.bounds(offset, now).1);
        Retention {
            deletion,
            bytes_per_offset: log.and_then(|log| log.bytes_per_offset),
            since,
            waited_ms: waited_ms.filter(|ms| *ms > 0),
        }
    }

    pub(super) fn deletion(&self, partition: &TopicPartition) -> Option<Deletion> {
        self.topics.get(&partition.topic)?.0
    }

    pub(super) fn begin_poll(&mut self) {
        let now = Instant::now();
        // Old settings stay while their renewal fails. Those that nobody has tried to renew belong to topics without groups.
        self.topics.retain(|_, (_, until)| now < *until + RENEWAL_AFTER_REFUSAL);
        self.logs.retain(|_, log| now < log.until && !log.timeline.is_full());
        self.logs.values_mut().for_each(|log| log.lowest = None);
        self.looked_up_for = Duration::ZERO;
    }

    pub(super) fn learn(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let partitions = || groups.iter().flat_map(|group| &group.partitions).filter(|one| one.log.is_ok());
        let renewed = self.renew(cluster, partitions().map(|one| &*one.partition.topic).collect());
        let mut positions = Positions::new();
        for one in partitions() {
            if let Some(offset) = self.note(one) {
                positions.entry(&one.partition).or_default().insert(offset);
            }
        }
        self.sample(cluster, &positions)?;
        self.look_up(cluster, positions, now)?;
        renewed
    }

    /// Reads the settings that are missing or old. It fails only if a topic is left without any, for a reason that may pass.
    fn renew(&mut self, cluster: &mut Cluster, mut due: BTreeSet<&str>) -> Result<(), ClientError> {
        let now = Instant::now();
        due.retain(|topic| self.topics.get(*topic).is_none_or(|(_, until)| now >= *until));
        let due = Vec::from_iter(due);
        let answers = match topics::settings_of_topics(cluster, &due) {
            Ok(answers) => answers,
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => due.iter().map(|topic| ((*topic).to_owned(), Err(error.clone()))).collect(),
        };

        let mut result = Ok(());
        for (topic, answer) in answers {
            let entry = match answer {
                Ok(settings) => (Deletion::of(&settings), now + RENEWAL),
                Err(error) if error.code().is_some() && !error.is_transient() => {
                    (None, now + RENEWAL_AFTER_REFUSAL)
                }
                Err(error) => {
                    let Some((deletion, _)) = self.topics.get(topic.as_str()) else {
                        result = Err(error);
                        continue;
                    };
                    (*deletion, now + RENEWAL)
                }
            };
            self.topics.insert(topic.into(), entry);
        }
        result
    }

    /// Returns the position if retention can reach records after it.
    fn note(&mut self, one: &PartitionFacts) -> Option<Offset> {
        let offsets = one.log.as_ref().ok().map(|log| log.start.offset..log.end.offset)?;
        if self
            .logs
            .get(&one.partition)
            .is_some_and(|log| offsets.start < log.offsets.start || offsets.end < log.offsets.end)
        {
            // It was truncated, or created again.
            self.logs.remove(&one.partition);
        }
        let offset = one.position.next().filter(|offset| offsets.contains(offset))?;
        self.deletion(&one.partition).filter(|deletion| deletion.has_limit())?;
        let log = self.logs.entry(one.partition.clone()).or_insert_with(|| Log {
            until: Instant::now() + LOG_RENEWAL,
            offsets: offsets.clone(),
            timeline: Timeline::default(),
            lowest: None,
            is_sampled: false,
            bytes_per_offset: None,
        });
        (log.offsets, log.lowest) = (offsets, Some(log.lowest.map_or(offset, |lowest| lowest.min(offset))));
        Some(offset)
    }

    /// Samples the middle of the largest backlog of each log with a limit on its size.
    fn sample(&mut self, cluster: &mut Cluster, positions: &Positions<'_>) -> Result<(), ClientError> {
        let middle = |one: &&TopicPartition| {
            self.deletion(one)?.above_bytes?;
            let log = self.logs.get(one).filter(|log| !log.is_sampled)?;
            Some(((*one).clone(), Offset(log.lowest?.0.midpoint(log.offsets.end.0))))
        };
        let asked = positions.keys().filter_map(middle).take(SAMPLES_MAX).collect();
        for (one, sample) in stamps::sizes_at(cluster, &asked)? {
            let Some(log) = self.logs.get_mut(&one) else { continue };
            log.is_sampled = !sample.as_ref().is_err_and(ClientError::is_transient);
            if let Ok(Some((bytes, offsets @ 1..))) = sample {
                log.bytes_per_offset = Some(bytes as f64 / offsets as f64);
            }
        }
        Ok(())
    }

    /// Each round asks about the lowest open position of every log.
    fn look_up(
        &mut self,
        cluster: &mut Cluster,
        mut open: Positions<'_>,
        now: Timestamp,
    ) -> Result<(), ClientError> {
        while self.looked_up_for < LOOKUPS_MAX {
            let question = |(one, offsets): (&&TopicPartition, &mut BTreeSet<Offset>)| {
                let (log, retention_ms) = (
                    self.logs.get(one).filter(|log| !log.timeline.is_full())?,
                    self.deletion(one)?.after_ms?,
                );
                loop {
                    let offset = *offsets.first()?;
                    if let Some(time) =
                        log.timeline.question(offset, log.lowest == Some(offset), retention_ms, now)
                    {
                        return Some(((*one).clone(), Moment::Time(time)));
                    }
                    offsets.pop_first();
                }
            };
            let (asked, begun): (BTreeMap<_, _>, _) =
                (open.iter_mut().filter_map(question).collect(), Instant::now());
            if asked.is_empty() {
                break;
            }
            for (one, answer) in offsets::look_up(cluster, &asked)? {
                match (answer, asked.get(&one), self.logs.get_mut(&one)) {
                    (Ok(None), Some(Moment::Time(time)), Some(log)) => {
                        log.timeline.note(*time, log.offsets.end, None);
                    }
                    (Ok(Some(found)), Some(Moment::Time(time)), Some(log))
                        if found.timestamp >= Some(*time) =>
                    {
                        log.timeline.note(*time, found.offset, found.timestamp);
                    }
                    // Some services answer only roughly. The time is then that of a fetched record, or unknown.
                    _ => drop(open.remove(&one)),
                }
            }
            self.looked_up_for += begun.elapsed();
        }
        Ok(())
    }
}
