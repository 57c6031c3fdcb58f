//! Makes a data folder from what is left of a store that has lost objects (ADR 52).
//!
//! A store holds a checkpoint with the older batches of all logs, and a journal of numbered *rounds* with the
//! writes since then. One round can write to many logs. So after a loss each log lacks something else, and
//! what remains may disagree. The salvage copies each batch that is still whole, with its offsets, and
//! readers pass a gap as they do in a compacted log. It fills in what the other logs prove:
//!
//! 1. The metadata comes first, because it names the other partitions. The logs of the history follow, and
//!    get a gap.
//! 2. `topics` creates or deletes the topics whose records are lost, if their partitions or the commits of
//!    groups show that.
//! 3. `__transaction_state` is next. Together with the markers in the journal, it gives the `outcomes` of
//!    transactions.
//! 4. `partition` copies each other log. A transaction whose marker may be lost gets a new marker at one of
//!    the lost offsets: with its outcome if a log knows that, and otherwise an abort. If `commits` show that
//!    a group had read beyond the end, the log is extended to there, so that the group does not skip the next
//!    records.
//! 5. The producers of all transactional ids are fenced, because they may have lost a part of a transaction.
//! 6. `moved_groups` tells the history which groups have lost commits.
//!
//! For example, round 44 is lost:
//!
//! ```text
//! round   log                   write
//! 41      __transaction_state   producer 7 begins a transaction
//! 42      orders-0              its records, at the offsets 100..110
//! 43      __transaction_state   producer 7 prepares the commit
//! 44      orders-0              LOST: the marker at 110, and other records at 111..130
//! 45      __consumer_offsets    the group `billing` commits offset 125 of orders-0
//! ```
//!
//! What remains of `orders-0` ends at 110, with an open transaction. Round 43 shows that the transaction was
//! committed, so offset 110 gets a commit marker. Round 45 shows that the log reached at least 125, so an
//! empty batch at 124 makes it end there. The salvage reports 110..125 as lost; nothing tells of 125..130.
//! Had round 43 been lost too, the transaction would be aborted, and reported.

mod commits;
mod moment;
mod moved_groups;
mod outcomes;
mod partition;
mod topics;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use milepost_batch::BatchView;
use milepost_config::BrokerSettings;
use milepost_config::topics::TRANSACTIONS_TOPIC;
use milepost_coordinator::Failure;
use milepost_engine::{AcquireError, FileName, RecoveredRound, SKIPPED_EPOCHS};
use milepost_history::{Gap, GapReason, Recorder, Settings, Tier};
use milepost_history_logs as history_logs;
use milepost_log::{AppendOrigin, LogKind, PartitionRemains, read_remains};
use milepost_metadata::{METADATA_DIRECTORY, METADATA_PARTITION, MetadataLog, MetadataRecord, OFFSETS_TOPIC};
use milepost_model::{Now, Offset, ProducerId, TopicPartition};

use super::error::append_error;
use super::target::{PRODUCER_ID_GAP, Target};
use super::{ImportError, Progress, Stage};
use commits::Commit;
use moment::{Journal, Moment};
use outcomes::Outcomes;
use topics::Topics;

/// Reads a file of the checkpoint in pieces; `None` stands for a piece that is lost.
pub type ReadFile<'a> = dyn FnMut(&FileName) -> Result<Vec<Option<Bytes>>, AcquireError> + 'a;

/// What is left of a store.
pub struct Damaged<'a> {
    /// The document of its newest checkpoint.
    pub document: Option<&'a [u8]>,
    /// The rounds after the checkpoint that still exist.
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

/// A transaction that is aborted in a partition, because no log knows its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The transactional id, unless that is lost too.
    pub transactional_id: Option<String>,
    /// The producer.
    pub producer_id: ProducerId,
    /// The name of the topic.
    pub topic: String,
    /// The number of the partition.
    pub partition: i32,
    /// The offsets from the transaction's first record to its last one. Records of other producers may lie
    /// between them.
    pub offsets: Range<Offset>,
}

/// What [`salvage`] has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Salvaged {
    /// The gaps in the logs. What a log has lost at its end leaves a gap only as far as a group has
    /// committed.
    pub lost: Vec<LostOffsets>,
    /// The topics that were created again, without their settings.
    pub recreated: Vec<String>,
    /// The topics that were deleted again, because other records prove their lost deletion.
    pub deleted: Vec<String>,
    /// The transactions whose outcome is unknown.
    pub aborted: Vec<AbortedTransaction>,
}

/// Writes a new data folder at `to` from what is left of a store, and returns what is lost. It holds one
/// segment file in memory at a time.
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
    // Clients may have seen epochs of which nothing remains, and they ignore an epoch that is lower than one
    // they have seen.
    let target = Target::open(to, epoch.saturating_add(SKIPPED_EPOCHS), settings, clock)?;
    let journal = Journal::new(document, rounds);
    let mut salvager = Salvager {
        target,
        read_file,
        journal,
        now: clock(),
        topics: Topics::default(),
        outcomes: Outcomes::new(),
        committed: BTreeMap::new(),
        found: Salvaged::default(),
        bytes: 0,
    };

    // The metadata comes first, because it names the cluster and the other partitions.
    let metadata = partitions.remove(&METADATA_PARTITION).unwrap_or_default();
    salvager.copy_log(METADATA_PARTITION, METADATA_DIRECTORY, LogKind::Internal, &metadata)?;
    salvager.target.metadata = MetadataLog::load(&mut salvager.target.logs)?;
    let cluster_id =
        salvager.target.metadata.image().cluster_id().ok_or(ImportError::NothingToSalvage)?.to_owned();
    salvager.copy_history(&mut partitions, &cluster_id, clock())?;

    // The commits after a lost round show which topics existed and how far their logs reached, so they are
    // read before the copy.
    let offsets_topic = salvager.target.metadata.image().topic(OFFSETS_TOPIC).map(|topic| topic.id);
    let offsets_partitions = partitions.iter().filter(|(id, _)| Some(id.topic) == offsets_topic);
    let commits = commits::read(journal, offsets_partitions)?;
    salvager.restore_topics(&partitions, &commits, settings)?;
    salvager.copy_topics(&partitions, &commits, tell)?;
    salvager.target.settle("the partitions")?;

    moved_groups::record(&mut salvager.target, &cluster_id, salvager.now)?;
    salvager.target.stop()?;
    Ok(Salvaged { recreated: salvager.topics.recreated, deleted: salvager.topics.deleted, ..salvager.found })
}

/// A salvage in progress.
struct Salvager<'a, 'r> {
    target: Target<'a>,
    read_file: &'r mut ReadFile<'r>,
    journal: Journal<'a>,
    now: Now,
    topics: Topics,
    outcomes: Outcomes,
    /// For each partition: the offsets that groups have committed after a lost round, and when.
    committed: BTreeMap<TopicPartition, Vec<(Offset, Moment)>>,
    found: Salvaged,
    /// The size of the batches that are copied so far.
    bytes: u64,
}

impl Salvager<'_, '_> {
    /// Copies the logs of the history, and removes them from `partitions`.
    fn copy_history(
        &mut self,
        partitions: &mut BTreeMap<TopicPartition, PartitionRemains>,
        cluster_id: &str,
        now: Now,
    ) -> Result<(), ImportError> {
        for tier in Tier::ALL {
            let id = history_logs::partition(tier);
            let directory = history_logs::directory(tier);
            let Some(remains) = partitions.remove(&id) else { continue };
            if remains.is_deleted {
                continue;
            }

            let whole_until = self.copy_log(id, &directory, history_logs::KIND, &remains)?;
            if tier != Tier::Events {
                continue;
            }

            // Events may also be lost at the end of their log, where nothing shows it. So the history gets a
            // gap until now.
            let gap = Gap {
                reason: GapReason::Replaced,
                from: whole_until,
                until: now.wall,
                source: None,
                group: None,
            };
            let mut recorder = Recorder::new(Settings::new(cluster_id, 0));
            recorder.mark_gap(&gap, now.wall);
            for batch in recorder.take_chunks().iter().map(history_logs::batch_of) {
                self.target
                    .logs
                    .append(id, &batch, AppendOrigin::Coordinator, now)
                    .map_err(append_error(&directory))?;
            }
        }
        Ok(())
    }

    /// Writes again what the lost records of the metadata must have said.
    fn restore_topics(
        &mut self,
        partitions: &BTreeMap<TopicPartition, PartitionRemains>,
        commits: &[Commit],
        settings: &BrokerSettings,
    ) -> Result<(), ImportError> {
        let image = self.target.metadata.image();
        // The record of the last block of producer ids may be lost, and no id may be given out twice.
        let next_producer_id = ProducerId(image.next_producer_id().0.saturating_add(PRODUCER_ID_GAP));
        let mut records = vec![MetadataRecord::ProducerIdBlock { next_producer_id }];
        records.extend(self.topics.lost_records(image, self.journal, partitions, commits, settings));
        self.target.write_metadata(records)
    }

    /// Copies the partitions of all topics, deletes the commits for topics that are gone, and fences the
    /// transactional producers.
    fn copy_topics(
        &mut self,
        partitions: &BTreeMap<TopicPartition, PartitionRemains>,
        commits: &[Commit],
        tell: &mut dyn FnMut(Progress),
    ) -> Result<(), ImportError> {
        // A marker in any log can show the outcome of a transaction in another log, so all markers are
        // collected first.
        for (id, remains) in partitions {
            for (at, batch) in self.journal.batches(remains) {
                self.outcomes.take_marker(*id, &batch, at);
            }
        }

        let image = self.target.metadata.image();
        let mut stale_commits = Vec::new();
        for commit in commits {
            match commit.find_partition(image) {
                Some(id) => self.committed.entry(id).or_default().push((commit.offset, commit.at)),
                None => stale_commits.push(commit),
            }
        }

        // `__transaction_state` comes first, because the other logs need its outcomes.
        let mut topics: Vec<_> = image.topics().cloned().collect();
        topics.sort_by_key(|topic| topic.name != TRANSACTIONS_TOPIC);

        let partition_count = topics.iter().map(|topic| topic.partitions().count()).sum();
        let mut progress =
            Progress { stage: Stage::Writing, partitions: 0, total: partition_count, bytes: 0 };
        for topic in topics {
            let kind = if topic.is_internal { LogKind::Internal } else { LogKind::User };
            for (id, directory) in topic.partitions() {
                // A partition of which nothing remains still needs a log if a commit shows where it ended.
                // The server creates the others.
                if let Some(remains) = partitions.get(&id) {
                    self.copy_log(id, &directory, kind, remains)?;
                } else if self.committed.contains_key(&id) {
                    self.copy_log(id, &directory, kind, &PartitionRemains::default())?;
                }
                progress.partitions += 1;
                progress.bytes = self.bytes;
                tell(progress);
            }
        }

        for commit in stale_commits {
            commit.delete(&mut self.target, self.now)?;
        }
        self.outcomes.fence(&mut self.target.logs, self.now)
    }
}

/// Calls `visit` with the key and the value of each record in a batch of an internal log. It leaves control
/// batches out.
fn for_each_record<E: Display>(
    batch: &BatchView<'_>,
    mut visit: impl FnMut(Option<&[u8]>, Option<&[u8]>) -> Result<(), E>,
) -> Result<(), ImportError> {
    if batch.is_control() {
        return Ok(());
    }

    let failure = |reason: &dyn Display| Failure {
        place: "an internal log".to_owned(),
        offset: batch.base_offset(),
        reason: reason.to_string(),
    };
    for record in &batch.records().map_err(|error| failure(&error))? {
        let record = record.map_err(|error| failure(&error))?;
        visit(record.key, record.value).map_err(|error| failure(&error))?;
    }
    Ok(())
}
