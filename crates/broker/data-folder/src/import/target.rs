//! The second pass: writes an ordinary data folder through the log.
//!
//! First it writes the batches, partition by partition. When all of them are durable, it writes the records
//! that create the topics. Without these, a start of the server removes the partitions, so a folder never has
//! a part of the data.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use milepost_batch::{BatchBuilder, BatchOptions, BatchView, Retained, retain_records, stamp};
use milepost_engine::{FlushMode, LocalEngine, LocalSettings, restore_epoch};
use milepost_log::{
    AppendOrigin, FirstBatch, IsolationLevel, LogKind, LogSet, PartitionConfig, read_covered,
};
use milepost_metadata::{
    BrokerConfigs, FORMAT_LEVEL_MAX, LOGIN_SECRET_BYTES, MetadataLog, MetadataRecord, STORED_SETTINGS_KEY,
    Topic, new_offsets_topic, offsets_partition_config,
};
use milepost_model::{LeaderEpoch, Now, Offset, ProducerId, Secret, Timestamp, TopicPartition};

use super::batches::Batches;
use super::batches::SourcePartition;
use super::error::{append_error, read_error};
use super::source::{Source, SourceTopic};
use super::survey::Survey;
use super::{ImportError, Progress, Stage};
use milepost_config::log_settings;
use milepost_config::random::{self, Random};
use milepost_config::{BrokerSettings, broker_setting};

/// The most bytes that wait for a round.
const ROUND_BYTES: u64 = 4 << 20;
/// The size of its records at which a batch of metadata ends.
const METADATA_BATCH_BYTES: usize = 256 << 10;
/// The distance between the highest known producer id and the first new one. Brokers reserve blocks of 1000
/// ids that no record shows yet, and the producers that have them may continue here.
pub(super) const PRODUCER_ID_GAP: i64 = 1_000_000;

/// Time, randomness, and the function that reports progress.
pub(super) struct ImportContext<'a> {
    pub(super) clock: &'a dyn Fn() -> Now,
    pub(super) random: &'a mut dyn Random,
    pub(super) tell: &'a mut dyn FnMut(Progress),
}

/// The data folder that is being written.
pub(super) struct Target<'a> {
    pub(super) logs: LogSet,
    pub(super) metadata: MetadataLog,
    clock: &'a dyn Fn() -> Now,
    /// The size of the batches that were appended since the last [`Target::settle`].
    waiting_bytes: u64,
}

/// Writes everything, and stops cleanly.
pub(super) fn write(
    folder: &Path,
    source: &Source,
    survey: &Survey,
    settings: &BrokerSettings,
    context: ImportContext<'_>,
) -> Result<(), ImportError> {
    let ImportContext { clock, random, tell } = context;
    let highest_epoch = survey.highest_epoch.and_then(|epoch| u32::try_from(epoch.0).ok());
    // Clients may have seen epochs that wrote nothing, and the epochs of an earlier import.
    let highest_epoch = highest_epoch.unwrap_or(0).max(restore_epoch(clock().wall.0));
    let mut target = Target::open(folder, highest_epoch, settings, clock)?;
    let topics = new_topics(source, settings, random);

    let mut progress = Progress { stage: Stage::Writing, partitions: 0, total: survey.partitions, bytes: 0 };
    for (from, topic) in source.all().zip(&topics) {
        for ((id, directory), partition) in topic.partitions().zip(&from.partitions) {
            progress.bytes += target.copy(topic, id, &directory, partition)?;
            progress.partitions += 1;
            tell(progress);
        }
    }
    target.settle("the partitions")?;

    for (from, topic) in source.all().zip(&topics) {
        target.advance_log_starts(from, topic)?;
    }
    let offsets_topic = topics[0].id;
    for (partition, batch) in &survey.stripped {
        let id = TopicPartition { topic: offsets_topic, partition: *partition };
        target
            .logs
            .append(id, batch, AppendOrigin::Coordinator, clock())
            .map_err(append_error("the committed offsets"))?;
    }
    target.settle("the partitions")?;

    target.write_metadata(settings_and_access(source, random))?;
    let cluster_id = source.cluster_id.clone().unwrap_or_else(|| random::uuid(random).to_string());
    target.make_topics(topics, cluster_id, survey.highest_producer)?;
    target.stop()
}

/// The new topics with their old ids, `__consumer_offsets` first.
fn new_topics(source: &Source, settings: &BrokerSettings, random: &mut dyn Random) -> Vec<Topic> {
    let segment_bytes = settings.values.get(broker_setting("offsets.topic.segment.bytes")).0;
    let count =
        |topic: &SourceTopic| i32::try_from(topic.partitions.len()).expect("folders are numbered in 31 bits");
    let mut id_of = |topic: &SourceTopic| topic.id.unwrap_or_else(|| random::uuid(random));
    let offsets = &source.offsets;
    let mut topics = vec![new_offsets_topic(id_of(offsets), count(offsets), segment_bytes)];
    topics.extend(source.topics.iter().map(|topic| Topic {
        id: id_of(topic),
        name: topic.name.clone(),
        partition_count: count(topic),
        replication_factor: None,
        is_internal: false,
        configs: match &topic.configs {
            Some(configs) => configs.accepted.clone(),
            None => without_limit(&["retention.bytes", "retention.ms"]),
        },
    }));
    topics
}

/// The records that come before the topics, so that no topic ever exists without its ACLs.
fn settings_and_access(source: &Source, random: &mut dyn Random) -> Vec<MetadataRecord> {
    let mut records = vec![MetadataRecord::FormatLevel(FORMAT_LEVEL_MAX)];
    let Some(metadata) = &source.metadata else { return records };

    // The retention in the broker's own configuration file is unknown, and may be longer than the default.
    let configs = without_limit(&["log.retention.ms"]);
    let stored = BrokerConfigs { broker: STORED_SETTINGS_KEY.to_owned(), configs };
    records.push(MetadataRecord::BrokerConfigs(Arc::new(stored)));
    records.extend(metadata.retention_record(source.node_id.as_deref()));
    records.extend(metadata.access_records());
    if metadata.user_count() > 0 {
        // A cluster insists on authentication only once its data has this secret.
        let mut secret = [0; LOGIN_SECRET_BYTES];
        random.fill(&mut secret);
        records.push(MetadataRecord::LoginSecret(Secret::new(secret)));
    }
    records
}

fn without_limit(names: &[&str]) -> BTreeMap<String, String> {
    names.iter().map(|name| ((*name).to_owned(), "-1".to_owned())).collect()
}

impl<'a> Target<'a> {
    /// Opens the folder, with a leader epoch above all those in the source.
    pub(super) fn open(
        folder: &Path,
        highest_epoch: u32,
        settings: &BrokerSettings,
        clock: &'a dyn Fn() -> Now,
    ) -> Result<Self, ImportError> {
        let local = LocalSettings {
            flush: FlushMode::Inline,
            read_covered: Some(read_covered),
            least_epoch: highest_epoch + 1,
            ..LocalSettings::default()
        };
        let engine = LocalEngine::open_folder(folder, local)?;
        let (mut logs, _) = LogSet::open(engine, log_settings(settings), clock())?;
        let metadata = MetadataLog::load(&mut logs)?;
        if metadata.image().topics().next().is_some() || metadata.image().cluster_id().is_some() {
            return Err(ImportError::NotEmpty(folder.to_owned()));
        }
        Ok(Self { logs, metadata, clock, waiting_bytes: 0 })
    }

    /// Copies the batches of a partition from the end of an earlier attempt on. Returns the size of all of
    /// them.
    fn copy(
        &mut self,
        topic: &Topic,
        id: TopicPartition,
        directory: &str,
        from: &SourcePartition,
    ) -> Result<u64, ImportError> {
        let (kind, config) = if topic.is_internal {
            (LogKind::Internal, offsets_partition_config(topic))
        } else {
            (LogKind::User, PartitionConfig::default())
        };
        self.logs.create_partition(id, directory, kind, config).map_err(append_error(directory))?;

        // An interrupted import has written the log up to here.
        let copied_end = self.log_end(id);
        let mut epoch = LeaderEpoch(0);
        let mut bytes = 0;
        let mut batches = Batches::open(from)?;
        while let Some((batch, _)) = batches.next_batch()? {
            bytes += batch.size_bytes() as u64;
            epoch = batch.leader_epoch().max(epoch);
            if batch.base_offset() >= copied_end {
                self.append(id, batch.bytes(), directory)?;
            } else if batch.next_offset() >= copied_end {
                self.check_same(id, batch, directory)?;
            }
        }

        // The source can end after its last batch, for example with an empty segment. New records must not
        // get the offsets before that end.
        let end = batches.end();
        if self.log_end(id) < end {
            self.append(id, &filler(end.plus(-1), epoch), directory)?;
        }
        Ok(bytes)
    }

    /// Appends a batch with the offsets that it has. Once enough bytes wait, it makes them durable. `place`
    /// names the log in errors.
    pub(super) fn append(
        &mut self,
        id: TopicPartition,
        batch: &[u8],
        place: &str,
    ) -> Result<(), ImportError> {
        let now = (self.clock)();
        self.logs.append(id, batch, AppendOrigin::OtherBroker, now).map_err(append_error(place))?;
        self.waiting_bytes += batch.len() as u64;
        if self.waiting_bytes >= ROUND_BYTES {
            self.settle(place)?;
        }
        Ok(())
    }

    /// Checks that an earlier attempt wrote the same data: its last batch must be the same.
    fn check_same(
        &mut self,
        id: TopicPartition,
        batch: BatchView<'_>,
        place: &str,
    ) -> Result<(), ImportError> {
        let offset = batch.base_offset();
        let present = self.logs.read(
            id,
            offset,
            batch.size_bytes(),
            FirstBatch::AlwaysWhole,
            IsolationLevel::ReadUncommitted,
        );
        if present.map_err(read_error(place))?.starts_with(batch.bytes()) {
            return Ok(());
        }
        Err(ImportError::OtherData { place: place.to_owned(), offset })
    }

    /// Moves the log start to that of the source.
    fn advance_log_starts(&mut self, from: &SourceTopic, topic: &Topic) -> Result<(), ImportError> {
        for ((id, directory), partition) in topic.partitions().zip(&from.partitions) {
            let start = Batches::open(partition)?.log_start().min(self.log_end(id));
            self.logs.advance_log_start(id, start).map_err(read_error(&directory))?;
        }
        Ok(())
    }

    /// Creates the topics, `__consumer_offsets` last, together with the cluster id. From here on the import
    /// is complete.
    fn make_topics(
        &mut self,
        topics: Vec<Topic>,
        cluster_id: String,
        highest_producer: Option<ProducerId>,
    ) -> Result<(), ImportError> {
        let mut records: Vec<_> =
            topics.into_iter().rev().map(|topic| MetadataRecord::Topic(Arc::new(topic))).collect();
        if let Some(highest) = highest_producer {
            let next_producer_id = ProducerId(highest.0.saturating_add(PRODUCER_ID_GAP));
            records.insert(0, MetadataRecord::ProducerIdBlock { next_producer_id });
        }
        records.push(MetadataRecord::ClusterId(cluster_id));
        self.write_metadata(records)
    }

    /// Appends records to the metadata log, and makes them durable.
    pub(super) fn write_metadata(&mut self, records: Vec<MetadataRecord>) -> Result<(), ImportError> {
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        for record in records {
            let (key, value) = record.encode().map_err(|error| ImportError::write("the metadata", error))?;
            batch_bytes += key.len() + value.map_or(0, |value| value.len());
            batch.push(record);
            if batch_bytes >= METADATA_BATCH_BYTES {
                self.metadata.propose(&mut self.logs, std::mem::take(&mut batch), (self.clock)())?;
                batch_bytes = 0;
            }
        }
        if !batch.is_empty() {
            self.metadata.propose(&mut self.logs, batch, (self.clock)())?;
        }
        self.settle("the metadata")
    }

    /// Runs rounds until everything that was appended is durable.
    pub(super) fn settle(&mut self, place: &str) -> Result<(), ImportError> {
        self.waiting_bytes = 0;
        loop {
            self.turn(place)?;
            if !self.logs.has_work() && !self.logs.is_flushing() {
                return Ok(());
            }
            if self.logs.space() == milepost_log::Space::Full {
                return Err(ImportError::write(place, "the disk is full"));
            }
        }
    }

    /// Lets the logs do their next piece of work, and fails if they have ended.
    fn turn(&mut self, place: &str) -> Result<(), ImportError> {
        let now = (self.clock)();
        self.logs.poll(now);
        self.logs.begin_round(now);
        self.logs.poll(now);
        self.metadata.on_durable(&self.logs);
        match self.logs.ended() {
            Some(reason) => Err(ImportError::write(place, reason)),
            None => Ok(()),
        }
    }

    /// Writes a last checkpoint, so that the start of the server has nothing to replay.
    pub(super) fn stop(mut self) -> Result<(), ImportError> {
        self.logs.begin_clean_stop((self.clock)());
        while !self.logs.is_cleanly_stopped() {
            self.turn("the checkpoint")?;
            std::thread::yield_now();
        }
        Ok(())
    }

    pub(super) fn log_end(&self, id: TopicPartition) -> Offset {
        self.logs.log(id).expect("it was created").log_end_offset()
    }
}

/// A batch without records at `offset`, as Kafka's cleaner keeps them. The log ends after it, so a log whose
/// records are all gone still ends at the same offset.
pub(super) fn filler(offset: Offset, epoch: LeaderEpoch) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(0), Some(&[]), None, &[]).expect("an empty record fits");
    let mut batch = builder.build(offset);
    stamp(&mut batch, offset, epoch);
    let (view, _) = BatchView::parse(&batch).expect("it was just built");
    match retain_records(&view, None, |_| false).expect("it was just built") {
        Retained::Rewritten(empty) => empty,
        Retained::Unchanged => unreachable!("its record was not kept"),
    }
}
