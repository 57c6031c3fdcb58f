//! The coordinators of groups and of transactions, as one part.
//!
//! As in Kafka, the first lookup of a transactional id creates `__transaction_state`. Until then there are no
//! shards of transactions.

use milepost_config::BrokerSettings;
use milepost_coordinator::{
    BatchLimit, Coordinators, LoadJob, LoadJobResult, Settings as RuntimeSettings, ShardStatus,
};
use milepost_groups::{ClusterTopics, Groups, ScanJob};
use milepost_log::LogSet;
use milepost_metadata::Topic;
use milepost_model::{Budget, Instant, LeaderEpoch, Now, PartitionIndex, Shard, TopicPartition};
use milepost_transactions::Transactions;

use super::oversized::{self, RefusedWrite, RefusedWrites};
use crate::audit::cut;
use crate::audit::writer::Audit;
use crate::schedule::queues::Jobs;
use crate::topics::TRANSACTIONS_TOPIC;

/// Counts the sweeps for expired data that the coordinators skipped because of the clock, to log each once.
#[derive(Debug, Default)]
struct SkippedSweeps(u64);

impl SkippedSweeps {
    /// `skipped`: the count since the start.
    fn log(&mut self, skipped: u64, what: &str) {
        if skipped > self.0 {
            tracing::info!(
                coordinators = skipped - self.0,
                "the server has just started, or the wall clock has just been changed: {what}"
            );
            self.0 = skipped;
        }
    }
}

/// The shards of one ownership.
pub(crate) struct Shards {
    groups: Coordinators<Groups>,
    transactions: Option<Coordinators<Transactions>>,
    skipped_offset_sweeps: SkippedSweeps,
    skipped_transaction_sweeps: SkippedSweeps,
    /// Without this, every step would ask all shards for scans.
    may_have_scans: bool,
    /// The shard that is asked first.
    next_scanned: i32,
    refused_writes: RefusedWrites,
}

impl Shards {
    /// Creates the shards of `__consumer_offsets`, which then load.
    pub(crate) fn new(
        logs: &mut LogSet,
        offsets: &Topic,
        topics: ClusterTopics,
        settings: &BrokerSettings,
        is_in_cluster: bool,
        hash_key: u128,
    ) -> Self {
        let runtime = RuntimeSettings {
            commit_timeout_ms: settings.offsets_commit_timeout_ms,
            codec: settings.offsets_codec.unwrap_or_default(),
            // The store of a cluster is slower than the processor, and gets each byte several times.
            compresses_large_batches: is_in_cluster && settings.offsets_codec.is_none(),
            ..RuntimeSettings::default()
        };
        let settings = settings.groups.clone();
        let make = move |_, _| Groups::new(settings.clone(), hash_key);
        let mut groups = Coordinators::new(offsets.id, offsets.partition_count, runtime, make);
        groups.on_metadata_changed(topics);
        let epoch = logs.leader_epoch();
        groups.load_all(logs, epoch);
        Self {
            groups,
            transactions: None,
            skipped_offset_sweeps: SkippedSweeps::default(),
            skipped_transaction_sweeps: SkippedSweeps::default(),
            may_have_scans: false,
            next_scanned: 0,
            refused_writes: RefusedWrites::default(),
        }
    }

    /// Logs the writes that were refused for their size, and tells their groups.
    pub(crate) fn report_oversized(&mut self, audit: &Audit, now: Now) {
        for write in self.groups.take_oversized() {
            audit.log(self.refused_writes.note(&write, now.wall));
            self.groups.change_soft_state(write.shard, |groups| groups.on_oversized(now, &write.record));
        }
        for write in self.transactions.iter_mut().flat_map(Coordinators::take_oversized) {
            let what =
                format!("the transaction of {:?} cannot be stored", cut(&write.record.transactional_id));
            audit.log(oversized::notice(what, TRANSACTIONS_TOPIC, &write));
        }
    }

    /// The groups that have lately had a write that was too large.
    pub(crate) fn groups_with_refused_writes(&self) -> impl Iterator<Item = &str> {
        self.refused_writes.groups()
    }

    /// The last write of a group that was too large, with the present limit. `None` if it would fit now.
    pub(crate) fn refused_write(&self, logs: &LogSet, group: &str) -> Option<(&RefusedWrite, BatchLimit)> {
        let write = self.refused_writes.last_of_group(group)?;
        let limit = BatchLimit::for_partition(logs, self.groups.partition_of(group));
        (write.size_bytes > limit.bytes).then_some((write, limit))
    }

    /// Creates the shards of `__transaction_state` unless they exist. They then load.
    pub(crate) fn open_transactions(&mut self, logs: &mut LogSet, topic: &Topic, settings: &BrokerSettings) {
        self.transactions.get_or_insert_with(|| {
            let settings = settings.transactions.clone();
            let make = move |_, epoch| Transactions::new(settings.clone(), epoch);
            let mut shards =
                Coordinators::new(topic.id, topic.partition_count, RuntimeSettings::default(), make);
            let epoch = logs.leader_epoch();
            shards.load_all(logs, epoch);
            shards
        });
    }

    pub(crate) fn groups(&self) -> &Coordinators<Groups> {
        &self.groups
    }

    pub(crate) fn groups_mut(&mut self) -> &mut Coordinators<Groups> {
        &mut self.groups
    }

    pub(crate) fn transactions(&self) -> Option<&Coordinators<Transactions>> {
        self.transactions.as_ref()
    }

    pub(crate) fn transactions_mut(&mut self) -> Option<&mut Coordinators<Transactions>> {
        self.transactions.as_mut()
    }

    /// The coordinator's state of a group. `None` while it is being loaded.
    pub(crate) fn shard_for_group(&self, group_id: &str) -> Option<&Groups> {
        let index = usize::try_from(self.groups.partition_of(group_id).partition.0).ok()?;
        self.groups.shards().nth(index)?.shard()
    }

    /// Loads a part of the next coordinators.
    pub(crate) fn load_step(
        &mut self,
        logs: &mut LogSet,
        now: Now,
        max_bytes: usize,
        budget: &mut Budget<'_>,
    ) {
        self.groups.load_briefly(logs, now, max_bytes, budget);
        if let Some(transactions) = &mut self.transactions {
            transactions.load_briefly(logs, now, max_bytes, budget);
        }
    }

    /// Appends the open batches of the coordinators.
    pub(crate) fn flush(&mut self, logs: &mut LogSet, now: Now) {
        self.groups.flush(logs, now);
        if let Some(transactions) = &mut self.transactions {
            transactions.flush(logs, now);
        }
    }

    /// Releases the answers of coordinators whose records are durable.
    pub(crate) fn on_durable(&mut self, logs: &LogSet, advanced: &[TopicPartition]) {
        self.groups.on_durable(logs, advanced);
        if let Some(transactions) = &mut self.transactions {
            transactions.on_durable(logs, advanced);
        }
    }

    /// Whether the coordinator of a transactional id is the one that this process loaded for `epoch`. If not,
    /// its requests no longer count.
    pub(crate) fn leads_transaction(&self, transactional_id: &str, epoch: LeaderEpoch) -> bool {
        self.transactions.as_ref().is_some_and(|coordinators| {
            coordinators.leads(coordinators.partition_of(transactional_id).partition, epoch)
        })
    }

    /// Does what is due in groups.
    pub(crate) fn expire_groups(&mut self, logs: &mut LogSet, now: Now, budget: &mut Budget<'_>) {
        if is_due(&self.groups, now) {
            self.groups.on_deadline(logs, now, budget);
            self.may_have_scans = true;
            self.skipped_offset_sweeps.log(self.groups.counts().skipped_sweeps, "offsets do not expire yet");
        }
    }

    /// Does what is due in transactions.
    pub(crate) fn expire_transactions(&mut self, logs: &mut LogSet, now: Now, budget: &mut Budget<'_>) {
        if let Some(transactions) = &mut self.transactions
            && is_due(transactions, now)
        {
            transactions.on_deadline(logs, now, budget);
            let skipped = transactions.counts().skipped_sweeps;
            let what = "transactional ids do not expire yet; open transactions time out again within seconds";
            self.skipped_transaction_sweeps.log(skipped, what);
        }
    }

    /// Whether something is due in the coordinators that exceeded the budget of the last step.
    pub(crate) fn is_due(&self, now: Now) -> bool {
        is_due(&self.groups, now) || self.transactions.as_ref().is_some_and(|shards| is_due(shards, now))
    }

    /// Stops all coordinators. They refuse the requests that wait for them.
    pub(crate) fn close(&mut self, logs: &mut LogSet) {
        self.groups.close(logs);
        if let Some(transactions) = &mut self.transactions {
            transactions.close(logs);
        }
    }

    pub(crate) fn has_open_batches(&self) -> bool {
        self.groups.has_open_batches()
            || self.transactions.as_ref().is_some_and(Coordinators::has_open_batches)
    }

    pub(crate) fn has_load_work(&self) -> bool {
        self.groups.has_load_work() || self.transactions.as_ref().is_some_and(Coordinators::has_load_work)
    }

    /// Whether this shard of groups is being loaded. `None`: whether any shard of either kind is.
    pub(crate) fn is_loading(&self, shard: Option<PartitionIndex>) -> bool {
        match shard {
            Some(shard) => self.groups.status(shard) == Some(ShardStatus::Loading),
            None => !(self.groups.is_loaded() && self.transactions.iter().all(Coordinators::is_loaded)),
        }
    }

    pub(crate) fn loading_count(&self) -> u64 {
        let loading_transaction_shards =
            self.transactions.as_ref().map_or(0, |shards| shards.partition_states().loading);
        self.groups.partition_states().loading + loading_transaction_shards
    }

    /// Wakes the loads that waited for a download of old records.
    pub(crate) fn on_downloaded(&mut self, downloaded: &[TopicPartition]) {
        self.groups.on_downloaded(downloaded);
        if let Some(transactions) = &mut self.transactions {
            transactions.on_downloaded(downloaded);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.groups.next_deadline(),
            self.transactions.as_ref().and_then(Coordinators::next_deadline),
        ])
    }

    /// The settings of the broker have changed.
    pub(crate) fn apply_settings(&mut self, settings: &BrokerSettings) {
        let mut group_metadata = self.groups.metadata().clone();
        group_metadata.set_offsets_retention(&settings.groups);
        self.groups.on_metadata_changed(group_metadata);
        if let Some(transactions) = &mut self.transactions {
            transactions.on_metadata_changed(Some(settings.transactions.clone()));
        }
    }

    /// Stops the clock of groups while the store does not answer.
    pub(crate) fn set_store_down(&mut self, is_down: bool, now: Instant) {
        if self.groups.metadata().pauses.is_paused() == is_down {
            return;
        }
        if is_down {
            tracing::warn!("the store confirms nothing: commits are refused, and no session expires");
        } else {
            tracing::info!("commits are accepted again");
        }
        let mut metadata = self.groups.metadata().clone();
        metadata.pauses.toggle(now);
        self.groups.on_metadata_changed(metadata);
    }

    pub(crate) fn take_load_job(&mut self) -> Option<LoadJob> {
        self.groups.take_load_job().or_else(|| self.transactions.as_mut()?.take_load_job())
    }

    /// Lets a load continue in the next step, if it still waits for this result.
    pub(crate) fn finish_load_job(&mut self, result: LoadJobResult) {
        match &mut self.transactions {
            Some(transactions) if transactions.topic() == result.partition().topic => {
                transactions.finish_load_job(result);
            }
            _ => self.groups.finish_load_job(result),
        }
    }

    /// The next scan of all topics for the costly expression of a group. The shards take turns.
    pub(crate) fn take_scan_job(&mut self) -> Option<(PartitionIndex, ScanJob)> {
        if !self.may_have_scans {
            return None;
        }
        for shard in
            (self.next_scanned..self.groups.partition_count()).chain(0..self.next_scanned).map(PartitionIndex)
        {
            if let Some(job) = self.groups.change_soft_state(shard, Groups::take_scan_job).flatten() {
                self.next_scanned = shard.0 + 1;
                return Some((shard, job));
            }
        }
        self.may_have_scans = false;
        None
    }

    pub(crate) fn finish_scan_job(&mut self, shard: PartitionIndex, job: ScanJob) {
        self.groups.change_soft_state(shard, |groups| groups.finish_scan_job(job));
        self.may_have_scans = true;
    }

    /// Passes on the state of shards that were unloaded.
    pub(crate) fn dispose_discarded(&mut self, jobs: &mut Jobs) {
        for state in self.groups.drain_discarded() {
            jobs.dispose(state);
        }
        for state in self.transactions.iter_mut().flat_map(Coordinators::drain_discarded) {
            jobs.dispose(state);
        }
    }
}

fn is_due<S: Shard>(shards: &Coordinators<S>, now: Now) -> bool {
    shards.next_deadline().is_some_and(|deadline| deadline <= now.monotonic)
}
