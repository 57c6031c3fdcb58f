//! A history in a topic: each log is a partition, and each chunk a record with the time at which it was
//! written.
//!
//! A history has three logs, one for each [`Tier`]: events, coarse samples and fine samples. A *chunk* is the
//! unit that is appended, with a header and a checksum. The *cursor*, which is stored among the samples, says
//! how far the recorder has read `__consumer_offsets`.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::thread;
use std::time::Duration;

use milepost_client::Branch;
use milepost_client::offsets::{self, Moment};
use milepost_client::topics::{self, NewTopic};
use milepost_client::{
    BatchCache, ClientError, Cluster, Isolation, OutgoingRecord, Producer, ProducerOptions, Reader,
    TopicPartition,
};
use milepost_history::{CHUNK_BYTES_MAX, Chunk, Damage, FormatError, Tier};
use milepost_model::{Offset, PartitionIndex, SteadyTime, Timestamp};

use super::{ChunkForwarder, HistoryError, Limits, Logs, Visit, Writer, verify_chunk};
use crate::reason::Reason;

const WAIT: Duration = Duration::from_millis(500);
/// How long each write may take after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Brokers remove only whole segments, so the topic's segments are small and end daily. The largest chunk
/// must fit into one.
const SEGMENT_BYTES: usize = 2 * CHUNK_BYTES_MAX;
const SEGMENT_MS: i64 = 86_400_000;
/// What a batch needs beside its chunk.
const BATCH_OVERHEAD_BYTES: usize = 1024;

pub(super) struct TopicLogs {
    cluster: Cluster,
    name: String,
    /// The offsets of each log when the history was opened, indexed by tier.
    offsets: [Range<Offset>; 3],
    newest: [Option<Timestamp>; 3],
    /// A watcher reads the history every few seconds, and must fetch only what is new.
    cache: BatchCache,
}

fn partition(name: &str, tier: Tier) -> TopicPartition {
    TopicPartition::new(name, PartitionIndex(tier.number().into()))
}

/// Asks ListOffsets for the offset of a moment in a log.
fn offset_at(
    cluster: &mut Cluster,
    log: TopicPartition,
    moment: Moment,
) -> Result<Option<Offset>, ClientError> {
    Ok(offsets::list(cluster, &[(log, moment)].into())?.into_values().next().flatten())
}

impl TopicLogs {
    /// Finds the ends of the logs. Returns `None` if the topic does not exist.
    pub(super) fn open(cluster: &mut Cluster, name: &str) -> Result<Option<Self>, HistoryError> {
        let partitions = match cluster.metadata(Some(&[name]))?.partitions_of(name) {
            Err(error) if Reason::from(&error).is_gone() => return Ok(None),
            found => found?.len(),
        };
        if partitions != Tier::ALL.len() {
            return Err(HistoryError::Unusable(format!(
                "the topic {name} is not a history of milepost, which has exactly three partitions; use another topic"
            )));
        }
        let mut logs = Self {
            cluster: cluster.share(cluster.options().stop.clone()),
            name: name.to_owned(),
            offsets: Default::default(),
            newest: [None; 3],
            cache: cluster.batch_cache().clone(),
        };

        // The events come last, so that they include all that a cursor among the samples promises.
        for tiers in [&[Tier::Fine, Tier::Coarse][..], &[Tier::Events]] {
            let found =
                offsets::ends(cluster, &Vec::from_iter(tiers.iter().map(|tier| partition(name, *tier))))?;
            for &tier in tiers {
                let (start, end) = found.get(&partition(name, tier)).copied().unwrap_or_default();
                logs.offsets[tier as usize] = start..end;
            }
        }

        let unchecked = &logs;
        let newest = thread::scope(|scope| {
            let find = |tier| cluster.spawn(scope, move |cluster| unchecked.find_newest(cluster, tier));
            Tier::ALL.map(find).map(Branch::join)
        });
        for (tier, newest) in Tier::ALL.into_iter().zip(newest) {
            logs.newest[tier as usize] = newest?;
        }
        Ok(Some(logs))
    }

    /// Usually the last record tells the time. If it is damaged, the whole log is read to find the last
    /// intact one.
    fn find_newest(&self, cluster: &mut Cluster, tier: Tier) -> Result<Option<Timestamp>, HistoryError> {
        let Range { start, end } = self.offsets[tier as usize];
        let last_cached = self.cache.resume_at(&partition(&self.name, tier), &(start..end));
        match self.newest_from(cluster, tier, last_cached.unwrap_or(start.max(end.plus(-1))))? {
            Some(newest) => Ok(Some(newest)),
            None => self.newest_from(cluster, tier, start),
        }
    }

    /// Returns when the last intact chunk at or after an offset was written.
    fn newest_from(
        &self,
        cluster: &mut Cluster,
        tier: Tier,
        from: Offset,
    ) -> Result<Option<Timestamp>, HistoryError> {
        let mut newest = None;
        self.read_from(cluster, tier, from, &mut |header, chunk| {
            // A stand-in chunk, which replaces a damaged part of the log, was never written and so does not
            // count.
            if Damage::from_stand_in(chunk).is_none() {
                newest = Some(header.written);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(newest)
    }

    /// Visits the chunks of a log, from the offset `next` to the end that the log had when it was opened.
    fn read_from(
        &self,
        cluster: &mut Cluster,
        tier: Tier,
        mut next: Offset,
        visit: Visit<'_>,
    ) -> Result<(), HistoryError> {
        let log = partition(&self.name, tier);
        let end = self.offsets[tier as usize].end;
        let ends = BTreeMap::from([(log.clone(), end)]);
        let mut reader = Reader::new(cluster.options(), Isolation::ReadUncommitted);
        reader.assign([(log.clone(), next)]);

        let mut forwarder = ChunkForwarder::new(tier, visit);
        // The search for the newest chunk comes first, and compares the cache with the log.
        let is_cache_checked = self.newest[tier as usize].is_some();
        while !reader.has_reached(&ends) {
            reader.check_progress(&ends)?;
            let outcome = if is_cache_checked && let Some(cached) = self.cache.get(&log, next) {
                reader.assign([(log.clone(), cached.next_offset())]);
                Ok(vec![cached])
            } else {
                reader.poll(cluster, WAIT).map(|polled| polled.fetched)
            };
            let batches = match outcome {
                // A batch cannot be decoded. The writer sends one chunk in each batch, so the next offset may
                // be readable again.
                Err(ClientError::Damaged { .. } | ClientError::Records { .. }) => {
                    forwarder.is_after_damage = true;
                    next = next.plus(1);
                    reader.assign([(log.clone(), next)]);
                    continue;
                }
                outcome => outcome?,
            };

            for fetched in batches {
                self.cache.add(&fetched);
                next = fetched.next_offset();
                let flow = fetched.each(|record| {
                    if record.offset >= end {
                        return Ok(ControlFlow::Break(()));
                    }
                    let chunk = record.value.unwrap_or_default();
                    let flow = match verify_chunk(tier, chunk) {
                        Ok(header) => forwarder.pass(&header, chunk),
                        Err(FormatError::Damaged(_)) => {
                            forwarder.is_after_damage = true;
                            Ok(ControlFlow::Continue(()))
                        }
                        Err(error) => Err(error),
                    };
                    flow.map_err(|source| HistoryError::Format {
                        place: format!("{log} at offset {}", record.offset),
                        source,
                    })
                })?;
                if flow.is_break() {
                    return forwarder.finish();
                }
            }
        }
        forwarder.finish()
    }
}

impl Logs for TopicLogs {
    fn newest(&self, tier: Tier) -> Option<Timestamp> {
        self.newest[tier as usize]
    }

    fn read(&mut self, tier: Tier, from: Option<Timestamp>, visit: Visit<'_>) -> Result<(), HistoryError> {
        let cluster = &mut self.cluster.share(self.cluster.options().stop.clone());
        let Range { start, end } = self.offsets[tier as usize];
        // ListOffsets gives negative times special meanings, and no chunk is from before 1970 anyway.
        let Some(time) = from.filter(|time| *time > Timestamp(0)) else {
            return self.read_from(cluster, tier, start, visit);
        };
        let found = offset_at(cluster, partition(&self.name, tier), Moment::Time(time))?;

        // The search by time passes over a chunk whose time is damaged, so reading begins one record earlier.
        let first_in_time = found.unwrap_or(end).min(end);
        self.read_from(cluster, tier, first_in_time.plus(-1).max(start), visit)
    }
}

pub(super) struct TopicWriter {
    cluster: Cluster,
    name: String,
    limits: Limits,
    producer: Producer,
    /// Where each log ends if nobody else writes to it, indexed by tier.
    ends: [Offset; 3],
    /// What the user has not been told yet.
    notes: Vec<String>,
}

impl TopicWriter {
    /// Opens the topic for appending, and creates it if necessary. Also returns the logs that it has, for
    /// reading.
    pub(super) fn open(
        cluster: &mut Cluster,
        name: &str,
        limits: Limits,
    ) -> Result<(Self, TopicLogs), HistoryError> {
        let mut notes = Vec::new();
        let logs = match TopicLogs::open(cluster, name)? {
            Some(logs) => logs,
            None => {
                notes.extend(create(cluster, new_topic(name, limits))?);
                let gone = || HistoryError::Unusable(format!("the new topic {name} is gone; try again"));
                TopicLogs::open(cluster, name)?.ok_or_else(gone)?
            }
        };
        let mut cluster = cluster.another(cluster.options().stop.clone())?;
        let producer = Producer::open(&mut cluster, name, ProducerOptions::default())?;
        let ends = logs.offsets.clone().map(|offsets| offsets.end);
        Ok((Self { cluster, name: name.to_owned(), limits, producer, ends, notes }, logs))
    }

    /// Deletes the chunks of a log that are older than its retention.
    fn delete_old(&mut self, tier: Tier, now: SteadyTime) -> Result<(), ClientError> {
        let log = partition(&self.name, tier);
        let oldest_kept = Timestamp(now.ms_since(Timestamp(0))).plus_ms(-self.limits.retention_ms(tier));
        let start = offset_at(&mut self.cluster, log.clone(), Moment::Earliest)?;

        // If all chunks are too old, the search finds none, and they all stay.
        let Some(first_kept) = offset_at(&mut self.cluster, log.clone(), Moment::Time(oldest_kept))? else {
            return Ok(());
        };
        if start.is_none_or(|start| first_kept > start) {
            topics::delete_records(&mut self.cluster, &log, first_kept)?;
        }
        Ok(())
    }

    /// Returns a note if the log of fine samples has more records than this writer has appended.
    fn check_other_writer(&mut self) -> Result<Option<String>, ClientError> {
        let name = &self.name;
        let Some(end) = offset_at(&mut self.cluster, partition(name, Tier::Fine), Moment::Latest)? else {
            return Ok(None);
        };
        if end <= self.ends[Tier::Fine as usize] {
            return Ok(None);
        }
        self.ends[Tier::Fine as usize] = end;
        Ok(Some(format!("another recorder seems to write to the topic {name}; stop one of them")))
    }

    /// Returns a note if the topic's own retention is shorter than the history's.
    fn check_retention(&mut self) -> Result<Option<String>, ClientError> {
        let name = &self.name;
        // A user who may not see the settings has got the topic from an administrator.
        let Some(Ok(settings)) = topics::settings_of_topics(&mut self.cluster, &[name])?.remove(name) else {
            return Ok(None);
        };
        let Some(kept_ms) = settings.get("retention.ms").and_then(|value| value.parse::<i64>().ok()) else {
            return Ok(None);
        };

        // A negative retention keeps records forever.
        let wanted_ms = self.limits.retention_ms;
        if kept_ms < 0 || kept_ms >= wanted_ms {
            return Ok(None);
        }
        Ok(Some(format!(
            "the topic {name} has retention.ms={kept_ms}, so it loses the history early; set it to {wanted_ms}"
        )))
    }
}

/// The settings that a cluster's policy may refuse, the least important first, and what it costs to go
/// without them.
const OPTIONAL: [(&[&str], &str); 3] = [
    (&["segment.bytes", "segment.ms"], "old samples are removed later"),
    (&["max.message.bytes"], "a group with megabytes of commit metadata can stop the recorder"),
    (
        &["retention.ms", "retention.bytes", "message.timestamp.type"],
        "the cluster's default retention applies",
    ),
];

/// Creates the topic with as many settings as the cluster accepts. Returns a note if some had to be left out.
fn create(cluster: &mut Cluster, mut topic: NewTopic) -> Result<Option<String>, ClientError> {
    let mut optional = OPTIONAL.iter();
    let mut costs = Vec::new();
    while let Err(error) = topics::create(cluster, &topic) {
        // Somebody else has created the topic since it was looked up, or a starting broker has not heard of
        // it yet.
        if error.is_existing_topic() {
            let deadline = cluster.deadline();
            topics::await_leaders(cluster, &topic.name, deadline)?;
            break;
        }
        let has_refused_settings =
            matches!(Reason::from(&error).code(), Some("POLICY_VIOLATION" | "INVALID_CONFIG"));
        if !has_refused_settings {
            return Err(error);
        }

        let Some((names, cost)) = optional.next() else { return Err(error) };
        topic.configs.retain(|(name, _)| !names.contains(&name.as_str()));
        costs.push(format!("without {}, {cost}", names.join(" and ")));
    }

    if costs.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!("the cluster refused settings for the topic {}: {}", topic.name, costs.join("; "))))
}

/// Returns the settings for the topic of a history, which has a partition for each log.
fn new_topic(name: &str, limits: Limits) -> NewTopic {
    let configs = [
        ("cleanup.policy", "delete".to_owned()),
        // The retention applies to all three logs, so it is the longest one. The writer deletes older chunks
        // of each log itself.
        ("retention.ms", limits.retention_ms.max(limits.fine_retention_ms).to_string()),
        // Kafka applies this limit to each partition.
        ("retention.bytes", (limits.size_bytes / Tier::ALL.len() as u64).to_string()),
        ("segment.bytes", SEGMENT_BYTES.to_string()),
        ("segment.ms", SEGMENT_MS.to_string()),
        ("max.message.bytes", (CHUNK_BYTES_MAX + BATCH_OVERHEAD_BYTES).to_string()),
        ("message.timestamp.type", "CreateTime".to_owned()),
    ];
    let configs = configs.map(|(name, value)| (name.to_owned(), value)).into();
    NewTopic { name: name.to_owned(), partitions: Some(Tier::ALL.len() as i32), replicas: None, configs }
}

impl Writer for TopicWriter {
    fn append(&mut self, chunks: Vec<Chunk>) -> Result<(), HistoryError> {
        // Chunks are sent one at a time. The producer goes on after a refused record, and a cursor must not
        // be stored without the chunks before it.
        for Chunk { tier, written, bytes } in chunks {
            let record = OutgoingRecord { timestamp: written, value: Some(bytes), ..Default::default() };
            let log = partition(&self.name, tier);
            self.producer.send_to(&mut self.cluster, Some(log.partition), record)?;
            self.producer.flush(&mut self.cluster)?;
            if let Some(why) = &self.producer.delivery().first_failure {
                return Err(HistoryError::Unusable(format!("cannot write the history to {log}: {why}")));
            }
            self.ends[tier as usize] = self.ends[tier as usize].plus(1);
        }
        Ok(())
    }

    fn thin(&mut self, now: Option<SteadyTime>) -> Result<Vec<String>, HistoryError> {
        let mut notes = Vec::new();
        notes.extend(self.check_other_writer()?);
        notes.extend(self.check_retention()?);

        let Some(now) = now else { return Ok(notes) };
        for tier in Tier::ALL {
            let Err(error) = self.delete_old(tier, now) else { continue };
            if error.code().is_none() {
                return Err(error.into());
            }

            // The broker has answered with a refusal, for example because the user may not delete records.
            // The recording can go on.
            let name = &self.name;
            notes.push(format!(
                "cannot delete old samples, so only the retention of the topic {name} removes them: {error}"
            ));
            break;
        }
        Ok(notes)
    }

    fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    fn ignore_stop(&mut self) {
        self.cluster.finish_within(STOP_TIMEOUT);
    }
}
