//! The first pass: reads everything before anything is written.
//!
//! It passes every record of `__consumer_offsets` to a shard of groups, as a start of the server does. So it
//! finds what could not be served, with the file and the offset, and the totals are those of the groups
//! themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use milepost_batch::{BatchBuilder, BatchOptions, BatchView, ControlType};
use milepost_coordinator::{Failure, replay_batch};
use milepost_groups::{CollectGroups, GroupSettings, Groups, Reply, Request, partition_for};
use milepost_model::{LeaderEpoch, Now, Offset, PartitionIndex, ProducerId, Shard as _, Ticket};
use milepost_records::offsets::{DONE_MAP_PREFIX, OffsetCommitKey, OffsetCommitValue, Record};

use super::batches::SourcePartition;
use super::batches::{Batches, TornEnd};
use super::source::{Source, SourceTopic};
use super::{ImportError, Progress, Stage};

/// The totals of the source, and what the second pass needs.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The highest leader epoch of any batch or committed offset.
    pub(super) highest_epoch: Option<LeaderEpoch>,
    pub(super) highest_producer: Option<ProducerId>,
    pub(super) groups: usize,
    pub(super) committed_offsets: usize,
    /// Open transactions, one for each producer and partition.
    pub(super) open_transactions: usize,
    /// Topics that have committed offsets and are not imported.
    pub(super) missing_topics: BTreeSet<String>,
    /// Batches to append to partitions of `__consumer_offsets`: see [`without_done_map`].
    pub(super) stripped: Vec<(PartitionIndex, Vec<u8>)>,
    pub(super) torn_ends: Vec<TornEnd>,
    pub(super) partitions: usize,
    pub(super) bytes: u64,
}

/// Reads the whole source.
pub(super) fn survey(source: &Source, tell: &mut dyn FnMut(Progress)) -> Result<Survey, ImportError> {
    let mut survey = Survey::default();
    let partition_count = source.all().map(|topic| topic.partitions.len()).sum();
    for topic in source.all() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            if topic.name == source.offsets.name {
                survey.read_offsets_partition(topic, index)?;
            } else {
                survey.read_partition(partition, |_, _| Ok(()))?;
            }
            survey.partitions += 1;
            tell(Progress {
                stage: Stage::Checking,
                partitions: survey.partitions,
                total: partition_count,
                bytes: survey.bytes,
            });
        }
    }

    // So far, the list has all topics with committed offsets.
    for topic in &source.topics {
        survey.missing_topics.remove(&topic.name);
    }
    Ok(survey)
}

impl Survey {
    /// Reads one partition, adds it to the totals, and calls `visit` with each batch and the path of its
    /// segment.
    fn read_partition(
        &mut self,
        partition: &SourcePartition,
        mut visit: impl FnMut(&Path, BatchView<'_>) -> Result<(), ImportError>,
    ) -> Result<(), ImportError> {
        let mut producers_in_transaction = BTreeSet::new();
        let mut batches = Batches::open(partition)?;
        while let Some((batch, path)) = batches.next_batch()? {
            self.bytes += batch.size_bytes() as u64;
            raise(&mut self.highest_epoch, batch.leader_epoch());
            if let Some(producer) = batch.producer() {
                raise(&mut self.highest_producer, producer.id);
                if let Ok(Some(ControlType::Marker(_))) = batch.control_type() {
                    producers_in_transaction.remove(&producer.id);
                } else if batch.is_transactional() && !batch.is_control() {
                    producers_in_transaction.insert(producer.id);
                }
            }
            visit(path, batch)?;
        }

        self.torn_ends.extend(batches.torn().cloned());
        self.open_transactions += producers_in_transaction.len();
        Ok(())
    }

    /// Reads one partition of `__consumer_offsets`, and loads its groups as a server would.
    fn read_offsets_partition(&mut self, topic: &SourceTopic, index: usize) -> Result<(), ImportError> {
        let partition = PartitionIndex(i32::try_from(index).expect("folders are numbered in 31 bits"));
        let mut groups = Groups::new(GroupSettings::default(), 0);
        let mut commits = Commits::default();
        self.read_partition(&topic.partitions[index], |path, batch| {
            let place = path.display().to_string();
            replay_batch(&mut groups, &place, Offset::ZERO, batch)?;
            commits.take_batch(&place, batch, topic.partitions.len(), partition)
        })?;

        if let Some(epoch) = commits.highest_epoch {
            raise(&mut self.highest_epoch, epoch);
        }
        self.stripped.extend(commits.stripped.into_values().map(|batch| (partition, batch)));
        self.missing_topics.extend(committed_topics(&mut groups));
        self.groups += groups.group_count();
        self.committed_offsets += groups.offset_count();
        Ok(())
    }
}

/// Sets `highest` to a value, unless it has a higher one already.
fn raise<T: Ord + Copy>(highest: &mut Option<T>, value: T) {
    if highest.is_none_or(|known| known < value) {
        *highest = Some(value);
    }
}

/// The topics for which any group has committed offsets.
fn committed_topics(groups: &mut Groups) -> BTreeSet<String> {
    // A shard with many groups would answer a ListGroups only in later steps.
    let all = Request::CollectGroups(CollectGroups { after: None, entries_max: usize::MAX });
    let mut replies = groups.handle(Now::default(), Ticket(0), all).replies.into_iter();
    let Some((_, Reply::CollectGroups(collected))) = replies.next() else {
        panic!("a shard answers CollectGroups at once")
    };
    collected.groups.iter().flat_map(|group| &group.topics).map(|topic| topic.topic.to_string()).collect()
}

/// If the metadata of a commit is a map of finished records from `milepost-consumer`, returns a batch that
/// repeats the commit without that map. The import may lack the records that the map names.
fn without_done_map(key: &[u8], value: OffsetCommitValue<'_>) -> Option<Vec<u8>> {
    if !value.metadata.starts_with(DONE_MAP_PREFIX) {
        return None;
    }

    let mut encoded = Vec::new();
    OffsetCommitValue { metadata: "", ..value }.encode(&mut encoded).expect("it was decoded");
    let mut batch = BatchBuilder::new(BatchOptions::coordinator(None));
    batch.append(value.commit_timestamp, Some(key), Some(&encoded), &[]).expect("one commit fits");
    Some(batch.build(Offset::ZERO))
}

/// What the import needs to know about the commits in one partition of `__consumer_offsets`.
#[derive(Default)]
struct Commits {
    /// For the key of each offset whose last commit has a map of finished records: the batch that repeats the
    /// commit without it.
    stripped: BTreeMap<Vec<u8>, Vec<u8>>,
    highest_epoch: Option<LeaderEpoch>,
}

impl Commits {
    /// Notes the commits in a batch of the partition `here`, and checks that each group belongs there if the
    /// topic has this many `partitions`. `place` names the segment in errors.
    fn take_batch(
        &mut self,
        place: &str,
        batch: BatchView<'_>,
        partitions: usize,
        here: PartitionIndex,
    ) -> Result<(), ImportError> {
        if batch.is_control() {
            return Ok(());
        }

        let failed =
            |reason: String| Failure { place: place.to_owned(), offset: batch.base_offset(), reason };
        for record in &batch.records().map_err(|error| failed(error.to_string()))? {
            let record = record.map_err(|error| failed(error.to_string()))?;
            let decoded =
                Record::decode(record.key, record.value).map_err(|error| failed(error.to_string()))?;
            let group = match decoded {
                Record::OffsetCommit { key, value } => {
                    self.take_commit(key, value, batch.is_transactional());
                    key.group
                }
                Record::GroupMetadata { key, .. } => key.group,
                Record::ConsumerGroup { key, .. } => key.group,
                Record::Unknown { .. } => continue,
            };

            // If the folders of the last partitions are missing, the number of partitions is wrong, and
            // groups seem misplaced.
            let count = u32::try_from(partitions).expect("folders are numbered in 31 bits");
            let expected = partition_for(group, count);
            if expected != here {
                return Err(ImportError::OtherCount {
                    group: group.to_owned(),
                    place: place.to_owned(),
                    partitions,
                    expected,
                });
            }
        }
        Ok(())
    }

    /// Notes a commit, or without a value its tombstone.
    fn take_commit(
        &mut self,
        key: OffsetCommitKey<'_>,
        value: Option<OffsetCommitValue<'_>>,
        is_transactional: bool,
    ) {
        if let Some(epoch) = value.and_then(|value| value.leader_epoch) {
            raise(&mut self.highest_epoch, epoch);
        }

        let mut encoded_key = Vec::new();
        key.encode(&mut encoded_key).expect("it was decoded");
        // A transaction may be aborted, so its offset is never committed again.
        if !is_transactional
            && let Some(value) = value
            && let Some(batch) = without_done_map(&encoded_key, value)
        {
            self.stripped.insert(encoded_key, batch);
        } else {
            self.stripped.remove(&encoded_key);
        }
    }
}
