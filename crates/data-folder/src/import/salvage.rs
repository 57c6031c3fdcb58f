//! Makes a data folder from what is left of a store that has lost objects. Every batch that is still whole keeps its offsets, also behind a
//! gap, so readers pass a gap as in a compacted log.
//!
//! The metadata comes first, because it names the other partitions. If the record of a topic is lost and its partitions are not, the topic is
//! created again: a start would remove them otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use milepost_batch::BatchView;
use milepost_engine::{AcquireError, FileName, RecoveredRound};
use milepost_history::{Gap, GapReason, Recorder, Settings, Tier};
use milepost_log::{AppendOrigin, LogKind, PartitionConfig, PartitionRemains, read_remains};
use milepost_metadata::{METADATA_DIRECTORY, METADATA_PARTITION, MetadataLog, MetadataRecord, Topic};
use milepost_model::{LeaderEpoch, Now, Offset, ProducerId, Timestamp, TopicId, TopicPartition};

use super::error::{of_append, of_read};
use super::target::{PRODUCER_ID_GAP, TOPICS_PER_BATCH, Target, filler};
use super::{ImportError, Progress, Stage};
use milepost_config::BrokerSettings;
use milepost_config::topics::{TRANSACTIONS_TOPIC, check_name, new_transactions_topic};
use milepost_node::history_logs;

/// Clients ignore a leader epoch below one that they have seen, and the store may have lost the newest ones.
const SKIPPED_EPOCHS: u32 = 1_000;

/// Reads a file of the checkpoint in pieces; `None` stands for one that is lost.
pub type ReadFile<'a> = dyn FnMut(&FileName) -> Result<Vec<Option<Bytes>>, AcquireError> + 'a;

/// What is left of a store.
pub struct Damaged<'a> {
    /// The document of its newest checkpoint.
    pub document: Option<&'a [u8]>,
    /// The rounds behind it that still exist.
    pub rounds: &'a [RecoveredRound],
    /// The highest epoch of an owner.
    pub epoch: u32,
    /// Reads the files of the checkpoint.
    pub read_file: &'a mut ReadFile<'a>,
}

/// Offsets of a partition that have no records any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostOffsets {
    /// The name of the topic.
    pub topic: String,
    /// The number of the partition.
    pub partition: i32,
    /// The offsets.
    pub offsets: Range<Offset>,
}

/// What [`salvage`] has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Salvaged {
    /// The gaps in the logs. What a log has lost at its end leaves no gap.
    pub lost: Vec<LostOffsets>,
    /// The topics that were created again, without their settings.
    pub recreated: Vec<String>,
}

/// Writes the new data folder. It holds one segment file in memory at a time.
///
/// # Errors
/// [`ImportError`], also if the metadata has lost its first records.
pub fn salvage(
    Damaged { document, rounds, epoch, read_file }: Damaged<'_>,
    to: &Path,
    settings: &BrokerSettings,
    clock: &dyn Fn() -> Now,
    tell: &mut dyn FnMut(Progress),
) -> Result<Salvaged, ImportError> {
    let mut partitions = read_remains(document, rounds)?;
    let target = Target::open(to, epoch.saturating_add(SKIPPED_EPOCHS), settings, clock)?;
    let mut copy = Copy { target, read_file, found: Salvaged::default(), bytes: 0 };
    let metadata = partitions.remove(&METADATA_PARTITION).unwrap_or_default();
    copy.partition(METADATA_PARTITION, METADATA_DIRECTORY, LogKind::Internal, &metadata)?;
    copy.target.metadata = MetadataLog::load(&mut copy.target.logs)?;
    let cluster_id =
        copy.target.metadata.image().cluster_id().ok_or(ImportError::NothingToSalvage)?.to_owned();
    copy.history(&mut partitions, &cluster_id, clock())?;
    copy.restore_topics(&partitions, settings, clock())?;
    let topics: Vec<_> = copy.target.metadata.image().topics().cloned().collect();
    let mut progress = Progress { stage: Stage::Writing, partitions: 0, of: partitions.len(), bytes: 0 };
    for topic in topics {
        let kind = if topic.is_internal { LogKind::Internal } else { LogKind::User };
        for (id, directory) in topic.partitions() {
            let Some(remains) = partitions.get(&id) else { continue };
            copy.partition(id, &directory, kind, remains)?;
            (progress.partitions, progress.bytes) = (progress.partitions + 1, copy.bytes);
            tell(progress);
        }
    }
    copy.target.settle("the partitions")?;
    copy.target.stop()?;
    Ok(copy.found)
}

struct Copy<'a, 'r> {
    target: Target<'a>,
    read_file: &'r mut ReadFile<'r>,
    found: Salvaged,
    bytes: u64,
}

/// The copy of one partition.
struct Cursor<'a> {
    id: TopicPartition,
    directory: &'a str,
    log_start: Offset,
    epoch: LeaderEpoch,
    /// Whether offsets before the next batch are lost if it does not follow the last one. Otherwise compaction has removed them.
    is_gap_loss: bool,
    /// The time of the last batch before the first loss.
    whole_until: Option<Timestamp>,
    has_lost: bool,
}

impl Copy<'_, '_> {
    /// Copies the logs of the history, and removes them from `partitions`. Events may be lost also at the end of their log, so the history
    /// gets a gap until now.
    fn history(
        &mut self,
        partitions: &mut BTreeMap<TopicPartition, PartitionRemains>,
        cluster_id: &str,
        now: Now,
    ) -> Result<(), ImportError> {
        for tier in Tier::ALL {
            let (id, directory) = (history_logs::partition(tier), history_logs::directory(tier));
            let Some(remains) = partitions.remove(&id) else { continue };
            let from = self.partition(id, &directory, history_logs::KIND, &remains)?;
            if tier == Tier::Events {
                let mut recorder = Recorder::new(Settings::new(cluster_id, 0));
                let gap =
                    Gap { reason: GapReason::Unreadable, from, until: now.wall, source: None, group: None };
                recorder.mark_gap(&gap, now.wall);
                for batch in recorder.take_chunks().iter().map(history_logs::batch_of) {
                    self.target
                        .logs
                        .append(id, &batch, AppendOrigin::Coordinator, now)
                        .map_err(of_append(&directory))?;
                }
            }
        }
        Ok(())
    }

    /// Returns the time of the last batch before the first loss.
    fn partition(
        &mut self,
        id: TopicPartition,
        directory: &str,
        kind: LogKind,
        from: &PartitionRemains,
    ) -> Result<Option<Timestamp>, ImportError> {
        // The default settings delete nothing. The server gives each log those of its topic.
        self.target
            .logs
            .create_partition(id, directory, kind, PartitionConfig::default())
            .map_err(of_append(directory))?;
        let mut cursor = Cursor {
            id,
            directory,
            log_start: from.log_start,
            epoch: LeaderEpoch(0),
            is_gap_loss: false,
            whole_until: None,
            has_lost: false,
        };
        for file in &from.files {
            let pieces = (self.read_file)(file)?;
            for (index, run) in pieces.split(Option::is_none).enumerate() {
                cursor.is_gap_loss |= index > 0;
                let run: Vec<&[u8]> = run.iter().flatten().map(|piece| &piece[..]).collect();
                self.batches(&mut cursor, &run.concat(), Some(from.checkpoint_end))?;
            }
        }
        self.fill_up_to(&mut cursor, from.checkpoint_end)?;
        for batches in &from.journal {
            cursor.is_gap_loss = true;
            self.batches(&mut cursor, batches, None)?;
        }
        self.fill_up_to(&mut cursor, from.log_start)?;
        self.target.settle(directory)?;
        self.target.logs.advance_log_start(id, from.log_start).map_err(of_read(directory))?;
        Ok(cursor.whole_until)
    }

    /// Appends the whole batches in these bytes, which may begin and end anywhere. No real batch reaches beyond `end`.
    fn batches(
        &mut self,
        cursor: &mut Cursor<'_>,
        mut bytes: &[u8],
        end: Option<Offset>,
    ) -> Result<(), ImportError> {
        while !bytes.is_empty() {
            let log_end = self.target.log_end(cursor.id);
            // A record may contain a batch, but hardly one with such offsets.
            let fits = |batch: &BatchView<'_>| {
                let is_inside = |end| batch.base_offset() < end && batch.next_offset() <= end;
                batch.base_offset() >= log_end && end.is_none_or(is_inside) && batch.crc_matches()
            };
            let Some((batch, rest)) = BatchView::parse(bytes).ok().filter(|(batch, _)| fits(batch)) else {
                (bytes, cursor.is_gap_loss) = (&bytes[1..], true);
                continue;
            };
            self.note_gap(cursor, batch.base_offset());
            if !cursor.has_lost {
                cursor.whole_until = Some(batch.max_timestamp());
            }
            cursor.epoch = cursor.epoch.max(batch.leader_epoch());
            self.target.append(cursor.id, batch.bytes(), cursor.directory)?;
            self.bytes += batch.size_bytes() as u64;
            bytes = rest;
        }
        Ok(())
    }

    /// Lets the log end at this offset at least.
    fn fill_up_to(&mut self, cursor: &mut Cursor<'_>, end: Offset) -> Result<(), ImportError> {
        if self.target.log_end(cursor.id) >= end {
            return Ok(());
        }
        self.note_gap(cursor, end);
        self.target.append(cursor.id, &filler(end.plus(-1), cursor.epoch), cursor.directory)
    }

    /// The log continues at `next`.
    fn note_gap(&mut self, cursor: &mut Cursor<'_>, next: Offset) {
        let offsets = self.target.log_end(cursor.id).max(cursor.log_start)..next;
        if std::mem::take(&mut cursor.is_gap_loss) && !offsets.is_empty() {
            cursor.has_lost = true;
            let topic = name_in(cursor.directory).to_owned();
            self.found.lost.push(LostOffsets { topic, partition: cursor.id.partition.0, offsets });
        }
    }

    /// Writes what lost records of the metadata said, as far as the partitions show it.
    fn restore_topics(
        &mut self,
        partitions: &BTreeMap<TopicPartition, PartitionRemains>,
        settings: &BrokerSettings,
        now: Now,
    ) -> Result<(), ImportError> {
        let deleted: BTreeSet<_> =
            self.target.metadata.take_deleted_before().iter().map(|topic| topic.id).collect();
        let mut seen: BTreeMap<TopicId, (i32, Option<&str>)> = BTreeMap::new();
        for (id, remains) in partitions.iter().filter(|(id, _)| !deleted.contains(&id.topic)) {
            let (count, name) = seen.entry(id.topic).or_default();
            (*count, *name) = (id.partition.0 + 1, name.or(remains.directory.as_deref().map(name_in)));
        }
        let image = self.target.metadata.image();
        // The block that was given out last may be lost too.
        let next_producer_id = ProducerId(image.next_producer_id().0.saturating_add(PRODUCER_ID_GAP));
        let mut records = vec![MetadataRecord::ProducerIdBlock { next_producer_id }];
        for (id, (partition_count, name)) in seen {
            let topic = match image.topic_by_id(id) {
                Some(topic) if topic.partition_count >= partition_count => continue,
                Some(topic) => Topic::clone(topic),
                None => {
                    let is_free = |name: &&str| {
                        image.topic(name).is_none() && !self.found.recreated.iter().any(|taken| taken == name)
                    };
                    let topic = new_topic(id, name.filter(is_free), settings);
                    self.found.recreated.push(topic.name.clone());
                    topic
                }
            };
            records.push(MetadataRecord::Topic(Arc::new(Topic { partition_count, ..topic })));
        }
        for batch in records.chunks(TOPICS_PER_BATCH) {
            self.target.metadata.propose(&mut self.target.logs, batch.to_vec(), now)?;
        }
        self.target.settle("the metadata")
    }
}

/// A topic whose record is lost.
fn new_topic(id: TopicId, name: Option<&str>, settings: &BrokerSettings) -> Topic {
    if name == Some(TRANSACTIONS_TOPIC) {
        return new_transactions_topic(id, settings);
    }
    let name =
        name.filter(|name| check_name(name).is_ok()).map_or_else(|| format!("recovered-{id}"), str::to_owned);
    // Its settings are unknown, so nothing may be deleted by its age.
    let configs = BTreeMap::from([("retention.ms".to_owned(), "-1".to_owned())]);
    Topic { id, name, partition_count: 1, replication_factor: 1, is_internal: false, configs }
}

/// The name of the topic in that of a partition's folder.
fn name_in(directory: &str) -> &str {
    directory.rsplit_once('-').map_or(directory, |(topic, _)| topic)
}
