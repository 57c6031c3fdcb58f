//! All shards of one topic: routing, loading one after the other, and lists of the shards that have something
//! to do.
//!
//! The driver's loop: [`Coordinators::submit`] for each request; [`Coordinators::flush`] before a round
//! begins; [`Coordinators::on_durable`] after it; [`Coordinators::load_step`] while
//! [`Coordinators::has_load_work`]; [`Coordinators::on_deadline`] at [`Coordinators::next_deadline`]; and
//! [`Coordinators::drain_answers`], [`Coordinators::drain_effects`], [`Coordinators::take_oversized`] and
//! [`Coordinators::drain_discarded`] after each of them.

use std::sync::Arc;

use milepost_batch::Marker;
use milepost_log::{AppendError, LogSet, MarkerEpoch};
use milepost_model::{
    Budget, DeletedTopic, Instant, Latencies, LeaderEpoch, Now, Offset, PartitionIndex, ProducerIdentity,
    Room, Shard, Ticket, TopicId, TopicPartition, partition_for,
};

use crate::limit::Oversized;
use crate::load::LoadProgress;
use crate::load_queue::LoadQueue;
use crate::output::{Discarded, Output};
use crate::{Answer, Failure, LoadJob, LoadJobResult, Refusal, Settings, ShardRuntime, ShardStatus};

/// Creates an empty shard for a partition that this process leads since an epoch.
pub(crate) type MakeShard<S> = dyn Fn(PartitionIndex, LeaderEpoch) -> S + Send + Sync;

/// The number of shards in each state (Kafka's `num-partitions` by `state`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionStates {
    /// Shards that are being loaded.
    pub loading: u64,
    /// Shards that serve requests.
    pub active: u64,
    /// Shards whose logs cannot be decoded.
    pub failed: u64,
}

/// The shards of a topic, one for each partition.
pub struct Coordinators<S: Shard> {
    topic: TopicId,
    shards: Vec<ShardRuntime<S>>,
    metadata: Arc<S::Metadata>,
    /// The `next_deadline` of each shard after its last call.
    deadlines: Vec<Option<Instant>>,
    /// The shard with which [`Coordinators::on_deadline`] begins.
    first_due: usize,
    loading: LoadQueue,
    /// Shards with an open batch, in the order in which they got it.
    dirty: Vec<usize>,
    is_dirty: Vec<bool>,
    out: Output<S>,
    load_time: Latencies,
    /// The size of each shard after its last call.
    sizes_bytes: Vec<usize>,
    /// Their sum.
    size_bytes: usize,
    room: Room,
}

impl<S: Shard> Coordinators<S> {
    /// The shards of the first `partition_count` partitions of `topic`. None is served before
    /// [`Coordinators::load`].
    pub fn new(
        topic: TopicId,
        partition_count: i32,
        settings: Settings,
        make: impl Fn(PartitionIndex, LeaderEpoch) -> S + Send + Sync + 'static,
    ) -> Self {
        let make: Arc<MakeShard<S>> = Arc::new(make);
        let shards: Vec<_> = (0..partition_count)
            .map(|index| TopicPartition { topic, partition: PartitionIndex(index) })
            .map(|id| ShardRuntime::new(id, settings, Arc::clone(&make)))
            .collect();
        let count = shards.len();
        Self {
            topic,
            shards,
            metadata: Arc::default(),
            deadlines: vec![None; count],
            first_due: 0,
            loading: LoadQueue::default(),
            dirty: Vec::new(),
            is_dirty: vec![false; count],
            out: Output::new(settings),
            load_time: Latencies::default(),
            sizes_bytes: vec![0; count],
            size_bytes: 0,
            room: Room::Plenty,
        }
    }

    /// The topic of the shards.
    pub fn topic(&self) -> TopicId {
        self.topic
    }

    /// The number of shards. Groups and transactional ids are distributed over them by their hash.
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.shards.len()).expect("it came from an i32")
    }

    /// The partition whose shard coordinates a group or a transactional id.
    pub fn partition_of(&self, id: &str) -> TopicPartition {
        let count = u32::try_from(self.shards.len()).expect("it came from an i32");
        TopicPartition { topic: self.topic, partition: partition_for(id, count) }
    }

    /// What the shard of a partition is doing; `None` if the partition does not exist.
    pub fn status(&self, partition: PartitionIndex) -> Option<ShardStatus<'_>> {
        Some(self.shards[self.index(partition)?].status())
    }

    /// The offset that the next record of a shard gets; `None` unless the shard is loaded.
    pub fn next_offset(&self, partition: PartitionIndex) -> Option<Offset> {
        self.shards[self.index(partition)?].next_offset()
    }

    /// The shards, in the order of their partitions.
    pub fn shards(&self) -> impl Iterator<Item = &ShardRuntime<S>> {
        self.shards.iter()
    }

    /// The shards that failed.
    pub fn failures(&self) -> impl Iterator<Item = (PartitionIndex, &Failure)> {
        self.shards.iter().filter_map(|shard| match shard.status() {
            ShardStatus::Failed(failure) => Some((shard.id().partition, failure)),
            _ => None,
        })
    }

    /// The number of shards in each state.
    pub fn partition_states(&self) -> PartitionStates {
        let mut states = PartitionStates::default();
        for shard in &self.shards {
            match shard.status() {
                ShardStatus::Loading => states.loading += 1,
                ShardStatus::Active => states.active += 1,
                ShardStatus::Failed(_) => states.failed += 1,
                ShardStatus::Unloaded => {}
            }
        }
        states
    }

    /// The counters of all shards since the start.
    pub fn counts(&self) -> &S::Counts {
        &self.out.counts
    }

    /// How long loads took (Kafka's `partition-load-time`).
    pub fn load_time(&self) -> &Latencies {
        &self.load_time
    }

    /// About how much memory all shards take.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Sets the memory that is left for the next requests and deadlines.
    pub fn set_room(&mut self, room: Room) {
        if std::mem::replace(&mut self.room, room) != room {
            // An idle shard must also learn that a shortage has ended, or it would apply its old margins to
            // the next one.
            for shard in &mut self.shards {
                shard.set_room(room);
            }
        }
    }

    /// Begins to serve a partition: its log is loaded, after those that are being loaded already. This
    /// process leads the partition since `epoch`. A call with an epoch that is not newer than the last known
    /// one is ignored.
    ///
    /// # Panics
    /// If the partition does not exist.
    pub fn load(&mut self, logs: &mut LogSet, partition: PartitionIndex, epoch: LeaderEpoch) {
        let index = self.index(partition).expect("only an existing partition gets a leader");
        self.loading.remove(index);
        self.shards[index].load(&mut self.out, logs, epoch);
        self.refresh_bookkeeping(index);
    }

    /// Begins to serve every partition.
    pub fn load_all(&mut self, logs: &mut LogSet, epoch: LeaderEpoch) {
        for partition in (0..self.partition_count()).map(PartitionIndex) {
            self.load(logs, partition, epoch);
        }
    }

    /// Stops serving a partition, because another process leads it since `epoch`: every open ticket is
    /// refused with [`Refusal::NotCoordinator`]. A call with an epoch that is not newer than the last known
    /// one is ignored.
    ///
    /// # Panics
    /// If the partition does not exist.
    pub fn unload(&mut self, logs: &mut LogSet, partition: PartitionIndex, epoch: LeaderEpoch) {
        let index = self.index(partition).expect("only an existing partition gets a leader");
        self.loading.remove(index);
        self.shards[index].unload(&mut self.out, logs, epoch);
        self.refresh_bookkeeping(index);
    }

    /// Stops serving all partitions, as [`Coordinators::unload`] does. For a clean stop the driver flushes
    /// and waits for the round first, so that parked answers still leave.
    pub fn close(&mut self, logs: &mut LogSet) {
        self.loading = LoadQueue::default();
        for index in 0..self.shards.len() {
            self.shards[index].stop(&mut self.out, logs);
            self.refresh_bookkeeping(index);
        }
    }

    /// Whether this process leads a partition since `epoch`, so that effects of that time still count.
    pub fn leads(&self, partition: PartitionIndex, epoch: LeaderEpoch) -> bool {
        self.index(partition).is_some_and(|index| self.shards[index].leads(epoch))
    }

    /// Whether no shard is being loaded.
    pub fn is_loaded(&self) -> bool {
        self.loading.is_empty()
    }

    /// Whether [`Coordinators::load_step`] has something to read now.
    pub fn has_load_work(&self) -> bool {
        self.loading.has_ready()
    }

    /// As [`Coordinators::load_briefly`], for a driver without other threads: this call also runs the job,
    /// however long that takes.
    pub fn load_step(&mut self, logs: &mut LogSet, now: Now, max_bytes: usize, budget: &mut Budget<'_>) {
        self.load_briefly(logs, now, max_bytes, budget);
        if let Some(job) = self.take_load_job() {
            self.finish_load_job(job.run());
        }
    }

    /// The job that the loads wait for. Call [`LoadJob::run`] on any thread, and then
    /// [`Coordinators::finish_load_job`].
    #[must_use]
    pub fn take_load_job(&mut self) -> Option<LoadJob> {
        let shard = &mut self.shards[self.loading.waiting_for_job()?];
        let partition = shard.id();
        shard.running_load()?.take_job(partition)
    }

    /// Lets the load continue that waits for this result. Ignores the result if that load has ended
    /// meanwhile.
    pub fn finish_load_job(&mut self, result: LoadJobResult) {
        if let Some(index) = self.index(result.partition().partition)
            && self.shards[index].running_load().is_some_and(|load| load.finish_job(result))
        {
            self.loading.on_job_finished(index);
        }
    }

    /// Loads up to about `max_bytes` of the next shard, as far as the budget allows. A compressed batch that
    /// takes long is left to a job ([`Coordinators::take_load_job`]).
    pub fn load_briefly(&mut self, logs: &mut LogSet, now: Now, max_bytes: usize, budget: &mut Budget<'_>) {
        let Some(index) = self.loading.next() else { return };
        budget.begin_next_work();
        match self.shards[index].load_step(&mut self.out, logs, now, max_bytes, budget) {
            LoadProgress::More => self.loading.go_on(index),
            LoadProgress::WaitingForDurable => self.loading.wait_for_durable(index),
            LoadProgress::WaitingForDownload => self.loading.wait_for_download(index),
            LoadProgress::WaitingForJob => self.loading.wait_for_job(index),
            LoadProgress::Finished => {
                let shard = &self.shards[index];
                if let (ShardStatus::Active, Some(loaded)) = (shard.status(), shard.loaded()) {
                    self.load_time.record_us(loaded.took_us);
                }
            }
        }
        self.refresh_bookkeeping(index);
    }

    /// Passes a request to the shard of a partition. The answer comes by [`Coordinators::drain_answers`], at
    /// once or later.
    pub fn submit(
        &mut self,
        logs: &mut LogSet,
        now: Now,
        partition: PartitionIndex,
        ticket: Ticket,
        request: S::Request<'_>,
    ) {
        let Some(index) = self.index(partition) else {
            self.out.answers.push((ticket, Answer::Refused(Refusal::NotCoordinator)));
            return;
        };
        self.shards[index].set_room(self.room);
        self.shards[index].submit(&mut self.out, logs, now, ticket, request);
        self.refresh_bookkeeping(index);
        self.prefer(partition);
    }

    /// Lets the driver exchange jobs with a shard, if that is active. `change` must only touch soft state; it
    /// may set deadlines.
    pub fn change_soft_state<T>(
        &mut self,
        partition: PartitionIndex,
        change: impl FnOnce(&mut S) -> T,
    ) -> Option<T> {
        let index = self.index(partition)?;
        let result = change(self.shards[index].shard_mut()?);
        self.refresh_bookkeeping(index);
        Some(result)
    }

    /// A client waits for this shard. If it is being loaded, it comes before the others.
    pub fn prefer(&mut self, partition: PartitionIndex) {
        if let Some(index) = self.index(partition)
            && self.shards[index].status() == ShardStatus::Loading
        {
            self.loading.prefer(index);
        }
    }

    /// Appends the marker that ends a producer's transaction to a shard's log, and lets the shard know.
    /// Returns its offset; it counts when that is durable.
    ///
    /// # Errors
    /// The errors of the log. Then nothing has changed.
    pub fn append_marker(
        &mut self,
        logs: &mut LogSet,
        now: Now,
        partition: PartitionIndex,
        producer: ProducerIdentity,
        marker: Marker,
        rule: MarkerEpoch,
    ) -> Result<Offset, AppendError> {
        let index = self.index(partition).ok_or(AppendError::UnknownPartition)?;
        let appended = self.shards[index].append_marker(&mut self.out, logs, now, producer, marker, rule);
        self.refresh_bookkeeping(index);
        appended
    }

    /// The cluster metadata that the shards have.
    pub fn metadata(&self) -> &S::Metadata {
        &self.metadata
    }

    /// Passes changed metadata to every shard. A shard that is being loaded gets it before it serves
    /// requests. Until the first call, the shards have the default.
    pub fn on_metadata_changed(&mut self, metadata: S::Metadata) {
        self.metadata = Arc::new(metadata);
        for shard in &mut self.shards {
            shard.on_metadata_changed(&self.metadata);
        }
    }

    /// Removes the shards' records about deleted topics. What exceeds the budget follows in
    /// [`Coordinators::on_deadline`]. A shard that is being loaded does this after its load.
    pub fn on_topics_deleted(
        &mut self,
        logs: &mut LogSet,
        now: Now,
        topics: &Arc<[DeletedTopic]>,
        budget: &mut Budget<'_>,
    ) {
        for index in 0..self.shards.len() {
            self.shards[index].on_topics_deleted(&mut self.out, logs, now, topics, budget);
            self.refresh_bookkeeping(index);
        }
    }

    /// Renews the budget for compression. A driver that has set a codec calls this at the beginning of each
    /// step.
    pub fn begin_step(&mut self) {
        self.out.compressor.refill_budget();
    }

    /// Whether [`Coordinators::flush`] has something to append.
    pub fn has_open_batches(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Appends every open batch. Call it right before a round begins.
    pub fn flush(&mut self, logs: &mut LogSet, now: Now) {
        let mut dirty = std::mem::take(&mut self.dirty);
        for index in dirty.drain(..) {
            self.is_dirty[index] = false;
            self.shards[index].flush(&mut self.out, logs, now);
            self.refresh_bookkeeping(index);
        }
        if self.dirty.is_empty() {
            self.dirty = dirty;
        }
    }

    /// Releases the answers and effects whose records have become durable. `advanced` are the partitions
    /// whose high watermark moved; those of other topics are ignored.
    pub fn on_durable(&mut self, logs: &LogSet, advanced: &[TopicPartition]) {
        let topic = self.topic;
        for id in advanced.iter().filter(|id| id.topic == topic) {
            let Some(index) = self.index(id.partition) else { continue };
            self.shards[index].on_durable(&mut self.out, logs);
            self.refresh_bookkeeping(index);
            self.loading.on_durable(index);
        }
    }

    /// Continues loads that waited for a download. `downloaded` are the partitions for which a download has
    /// ended.
    pub fn on_downloaded(&mut self, downloaded: &[TopicPartition]) {
        for id in downloaded.iter().filter(|id| id.topic == self.topic) {
            if let Some(index) = self.index(id.partition) {
                self.loading.on_downloaded(index);
            }
        }
    }

    /// When [`Coordinators::on_deadline`] has something to do next; in the past if there is more to do at
    /// once. Calling it earlier is harmless.
    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&self.deadlines)
    }

    /// Does what is due in all shards, as far as the budget allows.
    pub fn on_deadline(&mut self, logs: &mut LogSet, now: Now, budget: &mut Budget<'_>) {
        budget.begin_next_work();
        let first = self.first_due;
        let count = self.shards.len();
        for index in (first..count).chain(0..first) {
            if self.deadlines[index].is_some_and(|deadline| deadline <= now.monotonic) {
                self.shards[index].set_room(self.room);
                self.shards[index].on_deadline(&mut self.out, logs, now, budget);
                self.refresh_bookkeeping(index);
            }
            if budget.is_exceeded() {
                // The other shards come first in the next step.
                self.first_due = index + 1;
                return;
            }
        }
    }

    /// Returns the answers given since the last call, in the order in which they were given.
    pub fn drain_answers(&mut self) -> std::vec::Drain<'_, (Ticket, Answer<S::Reply>)> {
        self.out.answers.drain(..)
    }

    /// Returns the effects that the shards requested since the last call. An effect may come twice, but never
    /// too early. Submit its result as a request.
    pub fn drain_effects(&mut self) -> std::vec::Drain<'_, S::Effect> {
        self.out.effects.drain(..)
    }

    /// Returns the writes that were refused for their size since the last call.
    pub fn take_oversized(&mut self) -> Vec<Oversized<S::Record>> {
        std::mem::take(&mut self.out.oversized)
    }

    /// Returns the states of shards that were discarded since the last call. The driver must drop them;
    /// another thread can do that.
    pub fn drain_discarded(&mut self) -> std::vec::Drain<'_, Discarded<S>> {
        self.out.discarded.drain(..)
    }

    #[cfg(test)]
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.out.buffers.size_bytes()
    }

    fn index(&self, partition: PartitionIndex) -> Option<usize> {
        usize::try_from(partition.0).ok().filter(|&index| index < self.shards.len())
    }

    /// Updates the lists after a call to a shard.
    fn refresh_bookkeeping(&mut self, index: usize) {
        let shard = &self.shards[index];
        self.deadlines[index] = shard.next_deadline();
        self.size_bytes -= std::mem::replace(&mut self.sizes_bytes[index], shard.size_bytes());
        self.size_bytes += self.sizes_bytes[index];
        if shard.has_open_batch() && !self.is_dirty[index] {
            self.is_dirty[index] = true;
            self.dirty.push(index);
        }
        if shard.status() == ShardStatus::Loading {
            self.loading.add(index);
        }
    }
}
